//! What happens in a world, event by event.
//!
//! ```text
//! (time, order) → Deliver │ Tick │ Synced │ Saved │ Request ─→ a step of a node ─→ its effects, one by one, until it crashes
//!                 Answer │ Timer ─→ the user
//! ```
//!
//! An effect is carried out in the moment of its step; the link or the disk says when it arrives.
//! Nothing random but delays, losses and copies: faults are the user's.

use rand::{Rng, RngExt};

use prost::Message as _;

use super::link::{CLIENTS, Cut, Way};
use super::node::{Loss, Node};
use super::oracle::{Broken, Check, Invariant};
use super::world::{Answer, Happened, Passing, World};
use crate::codec;
use crate::core::{
    Call, Command, Effect, Input, Keys, Message, Mono, NodeId, Note, RaftMessage, Scope, Terms, Token, Vote,
};
use crate::kernel::Kernel;

/// Between two ticks without a request, in nanoseconds.
pub(super) const IDLE_TICK: u64 = 10_000_000;
/// How long it takes to write a snapshot, at least and at most, in nanoseconds.
const SAVE: (u64, u64) = (1_000_000, 100_000_000);
/// A copy of a message is so many times as late, at most.
const COPY_DELAYS: u64 = 20;

/// Something that is going to happen.
pub(super) enum Event {
    Deliver { from: NodeId, to: NodeId, message: Message },
    Tick { node: NodeId, life: u32 },
    IdleTick { node: NodeId, life: u32 },
    Synced { node: NodeId, life: u32, token: Token },
    Saved { node: NodeId, life: u32 },
    Request { node: NodeId, life: u32, request: Box<Request> },
    Answer(Answer),
    Crash { node: NodeId, life: u32 },
    Timer(u64),
}

/// A call on its way.
pub(super) struct Request {
    pub(super) call: Call,
    pub(super) command: Command,
    pub(super) terms: Terms,
}

impl World {
    /// The next thing that a user has to know; `None` when nothing is left to happen, which is
    /// never while a node runs.
    #[allow(clippy::should_implement_trait)]
    pub fn next(&mut self) -> Option<Happened> {
        loop {
            if let Some(happened) = self.happened.pop_front() {
                return Some(happened);
            }
            let (at, event) = self.queue.pop()?;
            self.now = at;
            self.events += 1;
            match event {
                Event::Timer(id) => return Some(Happened::Timer(id)),
                Event::Answer(answer) => return Some(Happened::Answer(answer)),
                event => self.handle(event),
            }
        }
    }

    fn handle(&mut self, event: Event) {
        let (target, life) = match &event {
            Event::Deliver { to, .. } => (*to, None),
            Event::Tick { node, life }
            | Event::IdleTick { node, life }
            | Event::Synced { node, life, .. }
            | Event::Saved { node, life }
            | Event::Request { node, life, .. }
            | Event::Crash { node, life } => (*node, Some(*life)),
            Event::Answer(_) | Event::Timer(_) => return,
        };
        let node = &mut self.nodes[target as usize];
        if node.core.is_none() || life.is_some_and(|life| life != node.life) {
            return;
        }
        if node.paused && !matches!(event, Event::Crash { .. }) {
            return node.waiting.push(event);
        }
        match event {
            Event::Deliver { from, to, message } => self.step(to, Input::Message { from, message }),
            Event::Tick { node, .. } => self.tick(node),
            Event::IdleTick { node, life } => {
                self.queue.push(self.now + IDLE_TICK, Event::IdleTick { node, life });
                self.idle_tick(node);
            }
            Event::Synced { node, token, .. } => self.synced(node, token),
            Event::Saved { node, .. } => self.saved(node),
            Event::Request { node, request, .. } => {
                let Request { call, command, mut terms } = *request;
                terms.seal = Keys::simulated_client(&command);
                if let Some(agreement) = &mut self.agreement {
                    agreement.asked(call, command.op.key());
                }
                let day = self.nodes[node as usize].clock.day(self.now);
                self.step(node, Input::Client { call, command, terms, day });
            }
            Event::Crash { node, .. } => {
                if let Some(fuse) = self.nodes[node as usize].fuse {
                    self.crash(node, fuse.loss);
                }
            }
            Event::Answer(_) | Event::Timer(_) => {}
        }
    }

    /// A tick was due; or it was, until something was heard meanwhile.
    fn tick(&mut self, id: NodeId) {
        let node = &mut self.nodes[id as usize];
        if node.wake_at > self.now {
            // Another tick was found to be due before this one, and has come.
            return;
        }
        let now = node.clock.read(self.now);
        (node.wake_at, node.wake_due) = (u64::MAX, Mono::NEVER);
        let due = node.core.as_ref().and_then(Kernel::wakeup);
        if due.is_some_and(|due| due <= now) {
            self.step(id, Input::Tick);
            let node = &self.nodes[id as usize];
            if let Some(due) = node.core.as_ref().and_then(Kernel::wakeup)
                && due <= now
            {
                let what = format!("node {id} was ticked at {} and wants a tick at {}", now.0, due.0);
                self.check(Err((Invariant::Wakeup, what)));
                // The next tick is put off, or the time of the world would stand still.
                let node = &mut self.nodes[id as usize];
                node.wake_at = self.now + IDLE_TICK;
                self.queue.push(node.wake_at, Event::Tick { node: id, life: node.life });
            }
        } else {
            self.wake(id);
        }
    }

    /// A tick without a request.
    fn idle_tick(&mut self, id: NodeId) {
        let node = &mut self.nodes[id as usize];
        let now = node.clock.read(self.now);
        let Some(core) = &mut node.core else { return };
        if core.wakeup().is_some_and(|due| due <= now) {
            // The tick that was asked for comes in this moment.
            return;
        }
        let effects = core.step(now, Input::Tick);
        if !effects.is_empty() {
            let what = format!("node {id} was ticked before it wanted to, and did {effects:?}");
            self.check(Err((Invariant::Wakeup, what)));
        }
    }

    /// Sees to it that the core is ticked when it wants to be.
    pub(super) fn wake(&mut self, id: NodeId) {
        let node = &mut self.nodes[id as usize];
        let Some(due) = node.core.as_ref().and_then(Kernel::wakeup) else { return };
        if due < node.wake_due {
            node.wake_due = due;
            node.wake_at = node.clock.when(self.now, due);
            self.queue.push(node.wake_at, Event::Tick { node: id, life: node.life });
        }
    }

    pub(super) fn step(&mut self, id: NodeId, input: Input) {
        let node = &mut self.nodes[id as usize];
        let Some(core) = node.core.as_mut() else { return };
        let mut effects = std::mem::take(&mut self.effects);
        core.step_into(node.clock.read(self.now), input, &mut effects);
        if let (Some(oracle), Some(core)) = (&mut self.oracle, core.consensus()) {
            let checked = oracle.stepped(id, core);
            if checked.is_err() {
                self.check(checked);
            }
        }
        self.wake(id);
        for effect in effects.drain(..) {
            if !self.may_go_on(id, matches!(effect, Effect::Persist { .. } | Effect::Truncate { .. })) {
                break;
            }
            self.effect(id, effect);
        }
        self.effects = effects;
    }

    /// Whether a node lives to carry out its next effect, which may be a write.
    fn may_go_on(&mut self, id: NodeId, write: bool) -> bool {
        let node = &mut self.nodes[id as usize];
        let Some(fuse) = &mut node.fuse else { return node.core.is_some() };
        if fuse.in_write {
            // The write itself is begun.
            (fuse.in_write, fuse.writing) = (!write, write);
            return true;
        }
        if fuse.effects > 0 {
            fuse.effects -= 1;
            return true;
        }
        let loss = fuse.loss;
        self.crash(id, loss);
        false
    }

    fn effect(&mut self, id: NodeId, effect: Effect) {
        match effect {
            Effect::Persist { token, records } | Effect::Truncate { token, records } => {
                let Node { failing, disk, .. } = &mut self.nodes[id as usize];
                let failing = *failing;
                *if failing { &mut disk.errors } else { &mut disk.writes } += 1;
                if failing {
                    // What is on the disk is unknown: the process ends itself.
                    return self.crash(id, Loss::Process);
                }
                let records = if failing { Vec::new() } else { records };
                let (shortest, longest) = self.nodes[id as usize].sync;
                let at = self.now + shortest + self.draw(longest.saturating_sub(shortest));
                let node = &mut self.nodes[id as usize];
                node.unsynced.push_back((token, records));
                node.last_sync = node.last_sync.max(at);
                if let Some(passing) = &mut self.passing {
                    passing.push(Passing {
                        what: "disk",
                        from: id,
                        to: id,
                        at: (self.now, node.last_sync),
                        bytes: 0,
                    });
                }
                self.queue.push(node.last_sync, Event::Synced { node: id, life: node.life, token });
            }
            Effect::Snapshot(snapshot) => {
                if self.nodes[id as usize].failing {
                    self.nodes[id as usize].disk.errors += 1;
                    return self.crash(id, Loss::Process);
                }
                let at = self.now + SAVE.0 + self.draw(SAVE.1 - SAVE.0);
                let node = &mut self.nodes[id as usize];
                node.saving = Some(snapshot);
                self.queue.push(at, Event::Saved { node: id, life: node.life });
            }
            Effect::Send { after: Some(token), to, message } => {
                self.nodes[id as usize].hold(token, to, message);
            }
            Effect::Send { after: None, to, message } => self.send(id, to, message),
            Effect::Reply { call, reply } => {
                let judge = self.agreement.as_mut();
                let checked = judge.map_or(Ok(()), |agreement| agreement.answered(call, &reply));
                self.check(checked);
                self.pass(id, CLIENTS, Event::Answer(Answer { call, node: id, reply }));
            }
            Effect::Note(Note::Conflict { slot }) => {
                let what = format!("node {id} learned two values for slot {slot}");
                self.check(Err((Invariant::OneValue, what)));
            }
            Effect::Note(Note::VotesAgain { .. }) => {
                if let Some(oracle) = &mut self.oracle {
                    let checked = oracle.votes_again(id);
                    self.check(checked);
                }
            }
            Effect::Note(Note::Configuration { config, member: true, .. }) => {
                self.configuration = self.configuration.max(config);
            }
            Effect::Note(_) | Effect::Incarnation(_) | Effect::Members(_) => {}
        }
    }

    fn saved(&mut self, id: NodeId) {
        let node = &mut self.nodes[id as usize];
        if let Some(slot) = node.saved() {
            if let Some(oracle) = &mut self.oracle {
                oracle.saved(id, slot);
            }
            self.step(id, Input::SnapshotSaved(slot));
        }
    }

    fn synced(&mut self, id: NodeId, token: Token) {
        if let Some(fuse) = self.nodes[id as usize].fuse.filter(|fuse| fuse.writing) {
            return self.crash(id, fuse.loss);
        }
        let hooks = self.cluster.hooks;
        if let Some(oracle) = &mut self.oracle {
            self.nodes[id as usize].syncing(token).for_each(|records| oracle.synced(id, records));
        }
        if let Some(agreement) = &mut self.agreement {
            let checked =
                self.nodes[id as usize].syncing(token).try_for_each(|records| agreement.synced(id, records));
            self.check(checked);
        }
        let usual = self.nodes[CLIENTS as usize].sync.0;
        let node = &mut self.nodes[id as usize];
        node.disk.syncs += 1;
        if node.sync.0 > usual {
            node.disk.delayed += 1;
            node.disk.delay_ns += node.sync.0 - usual;
        }
        node.synced(token, hooks);
        while self.may_go_on(id, false)
            && let Some((to, message)) = self.nodes[id as usize].release(token)
        {
            self.send(id, to, message);
        }
        self.step(id, Input::Persisted(token));
    }

    fn send(&mut self, from: NodeId, to: NodeId, message: Message) {
        if let Some(oracle) = &mut self.oracle {
            match &message {
                Message::Promise { ballot, scope, .. } => oracle.promised(from, *scope, *ballot),
                Message::Accepted { ballot, slot }
                | Message::Voted(Vote { ballot, slot, .. })
                | Message::Raft(RaftMessage::Appended { ballot, taken: true, slot }) => {
                    let scope = self.cluster.protocol.scope(*ballot, *slot);
                    oracle.promised(from, scope, *ballot);
                }
                Message::Raft(RaftMessage::Vote { pre: false, ballot, granted: true, .. }) => {
                    oracle.promised(from, Scope::From(1), *ballot);
                }
                _ => {}
            }
        }
        self.pass(from, to, Event::Deliver { from, to, message });
    }

    /// Sends something over a link.
    pub(super) fn pass(&mut self, from: NodeId, to: NodeId, event: Event) {
        let at = self.way(from, to);
        let way = &mut self.ways[at];
        way.passed.sent += 1;
        match way.link.cut {
            Cut::Open => {}
            Cut::Hold => {
                way.passed.stopped += 1;
                return way.held.push(event);
            }
            Cut::Drop => {
                way.passed.stopped += 1;
                return;
            }
        }
        let link = way.link;
        if link.loss > 0.0 && self.chance(link.loss) {
            self.ways[at].passed.lost += 1;
            return;
        }
        if let Event::Deliver { message, .. } = &event
            && link.duplicate > 0.0
            && !matches!(message, Message::Forward { .. })
            && self.chance(link.duplicate)
        {
            let copy = Event::Deliver { from, to, message: message.clone() };
            let (delay, _) = self.delay(at);
            self.ways[at].passed.doubled += 1;
            self.queue.push(self.now + delay * COPY_DELAYS, copy);
        }
        let (delay, hurried) = self.delay(at);
        let Way { passed, slow, .. } = &mut self.ways[at];
        if *slow {
            passed.delayed += 1;
            passed.delay_ns += delay;
        }
        passed.hurried += u64::from(hurried);
        if let Some(passing) = &mut self.passing {
            let (what, bytes) = match &event {
                Event::Deliver { message, .. } => {
                    (message.kind(), codec::message_to(message.clone()).encoded_len())
                }
                Event::Request { .. } => ("asks", 0),
                _ => ("answers", 0),
            };
            passing.push(Passing { what, from, to, at: (self.now, self.now + delay), bytes: bytes as u64 });
        }
        self.queue.push(self.now + delay, event);
    }

    /// Draws a delay; and whether it is none because the message overtakes others.
    pub(super) fn delay(&mut self, at: usize) -> (u64, bool) {
        let ((shortest, more), hurry) = (self.ways[at].delay, self.ways[at].link.hurry);
        if hurry > 0.0 && self.chance(hurry) {
            return (1, true);
        }
        (shortest + self.draw(more), false)
    }

    /// Draws between 0 and `most`, both possible. One multiplication: what is left of a bias is too
    /// small to be measured.
    pub(super) fn draw(&mut self, most: u64) -> u64 {
        ((u128::from(self.rng.next_u64()) * (u128::from(most) + 1)) >> 64) as u64
    }

    fn chance(&mut self, probability: f64) -> bool {
        self.rng.random_bool(probability.clamp(0.0, 1.0))
    }

    pub(super) fn check(&mut self, checked: Check) {
        if let Err((invariant, what)) = checked
            && self.cluster.look_inside
        {
            // What follows from it would be no news.
            self.cluster.look_inside = false;
            (self.oracle, self.agreement) = (None, None);
            self.happened.push_back(Happened::Broken(Broken { invariant, what, at: self.now }));
        }
    }
}
