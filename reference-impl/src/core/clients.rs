//! Clients' commands on their way to a leader, through the log, and back.
//!
//! ```text
//!            ┌─ this node leads ────→ lead() ─→ waiting[entry id] ─ applied ─→ reply
//!  route() ──┼─ another node does  ─→ forwarded[id] ── ForwardReply ─────────→ reply (forwarded = true)
//!            └─ no node does ───────→ parked ─ a leader appears → route(), or too long → NOT_LEADER
//! ```
//! Once a command has left this node, or was proposed, no answer says "not applied" any more
//! ([`Request::offered`]): if its fate is not known in time, the answer is UNKNOWN.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::ballot::{Ballot, Mono, NodeId, Slot};
use super::command::{Command, EntryId, Failure, Op, Output, Path, ReadMode, Reply, Served, Step, Terms};
use super::keys::Seal;
use super::machine::Applied;
use super::members;
use super::message::Message;
use super::{Call, Core, Effect, KEY_MAX, Role, VALUE_MAX};

/// Whom to answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Origin {
    Local(Call),
    Peer {
        node: NodeId,
        id: EntryId,
    },
    /// The node itself, which waits for no answer.
    Own,
}

/// A client's command, and how long there is to serve it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Request {
    origin: Origin,
    pub(super) command: Command,
    /// The client's signature (Byzantine agreement).
    pub(super) seal: Seal,
    pub(super) arrived: Mono,
    pub(super) deadline: Mono,
    no_forward: bool,
    /// It was forwarded or proposed: from now on it may be applied, whatever happens here.
    pub(super) offered: bool,
}

impl Request {
    /// What a node asks for by itself.
    pub(super) fn own(command: Command, now: Mono, deadline: Mono) -> Self {
        Request {
            origin: Origin::Own,
            command,
            seal: Seal::new(),
            arrived: now,
            deadline,
            no_forward: true,
            offered: false,
        }
    }

    pub(super) fn may_be_forwarded(&self) -> bool {
        !self.no_forward && matches!(self.origin, Origin::Local(_))
    }
}

/// A command that was proposed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Waiter {
    request: Request,
    ballot: Ballot,
    path: Path,
    rounds: u32,
    proposed: Mono,
    chosen: Option<Mono>,
    synced: Duration,
    /// How long its own prepare phase took.
    phase1: Duration,
}

impl Waiter {
    pub(super) fn proposed(mut request: Request, ballot: Ballot, path: Path, now: Mono) -> Self {
        request.offered |= path != Path::TwoRtt;
        Waiter {
            request,
            ballot,
            path,
            rounds: 0,
            proposed: now,
            chosen: None,
            synced: Duration::ZERO,
            phase1: Duration::ZERO,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Forwarded {
    request: Request,
    to: NodeId,
    again_at: Mono,
    again_after: Duration,
    /// It was sent more than once, or proposed before.
    again: bool,
}

/// Everybody who waits.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Clients {
    waiting: BTreeMap<EntryId, Waiter>,
    forwarded: BTreeMap<EntryId, Forwarded>,
    parked: Vec<(Mono, Request)>,
    /// Before this no request is too old, and none is to be asked again.
    due: Mono,
}

impl Default for Clients {
    fn default() -> Self {
        Clients { waiting: BTreeMap::new(), forwarded: BTreeMap::new(), parked: Vec::new(), due: Mono::NEVER }
    }
}

impl Clients {
    pub(super) fn wait(&mut self, id: EntryId, waiter: Waiter) {
        self.look_at(waiter.request.deadline);
        self.waiting.insert(id, waiter);
    }

    /// A request becomes too old, or is to be asked again, at this moment.
    pub(super) fn look_at(&mut self, due: Mono) {
        self.due = self.due.min(due);
    }

    /// When that is, or a moment before it.
    pub(super) fn wakeup(&self) -> Mono {
        self.due
    }

    fn park(&mut self, until: Mono, request: Request) {
        self.look_at(until);
        self.parked.push((until, request));
    }

    /// What this node's clients have asked for, and were not answered.
    fn undecided(&self) -> impl Iterator<Item = &Command> {
        let waiting = self.waiting.values().map(|waiter| &waiter.request);
        waiting
            .chain(self.forwarded.values().map(|forwarded| &forwarded.request))
            .map(|request| &request.command)
    }

    pub(super) fn waits_for(&self, id: EntryId) -> bool {
        self.waiting.contains_key(&id)
    }

    /// The entry is known to be chosen.
    pub(super) fn chosen(&mut self, id: EntryId, now: Mono) {
        if let Some(waiter) = self.waiting.get_mut(&id) {
            waiter.chosen.get_or_insert(now);
        }
    }

    /// The request behind an entry that is certainly not chosen.
    pub(super) fn withdraw(&mut self, id: EntryId) -> Option<Request> {
        self.waiting.remove(&id).map(|waiter| waiter.request)
    }

    /// When the entry was proposed, if a client waits for it.
    pub(super) fn proposed(&self, id: EntryId) -> Option<Mono> {
        self.waiting.get(&id).map(|waiter| waiter.proposed)
    }

    /// The proposer's own vote for the entry is on disk.
    pub(super) fn synced(&mut self, id: EntryId, took: Duration) {
        if let Some(waiter) = self.waiting.get_mut(&id) {
            waiter.synced = took;
        }
    }

    /// The entry is proposed in a slot of the fast round.
    pub(super) fn offered_once_more(&mut self, id: EntryId) {
        if let Some(waiter) = self.waiting.get_mut(&id) {
            waiter.rounds += 1;
        }
    }

    /// A Basic Paxos round for the entry begins.
    pub(super) fn round(&mut self, id: EntryId, ballot: Ballot, rounds: u32) {
        if let Some(waiter) = self.waiting.get_mut(&id) {
            waiter.ballot = ballot;
            waiter.rounds = rounds;
        }
    }

    /// The entry was sent in an accept: it may be chosen from now on.
    pub(super) fn offered(&mut self, id: EntryId, now: Mono) {
        if let Some(waiter) = self.waiting.get_mut(&id) {
            waiter.request.offered = true;
            waiter.phase1 = now.since(waiter.proposed);
        }
    }
}

impl Core {
    pub(super) fn on_client(&mut self, call: Call, command: Command, terms: Terms, now: Mono) {
        let Terms { deadline, no_forward, seal, .. } = terms;
        let mut request = Request {
            origin: Origin::Local(call),
            command,
            seal,
            arrived: now,
            deadline: now + deadline.unwrap_or(self.config.timing.deadline),
            no_forward,
            offered: false,
        };
        if let Err(why) = validate(&request.command.op) {
            return self.answer(request, Err(Failure::Invalid(why)), Served::default());
        }
        if self.is_asking() {
            return self.answer(request, Err(Failure::NotLeader), Served::default());
        }
        if let Op::Get { mode: ReadMode::Stale, .. } = request.command.op {
            return self.answer_locally(request, Path::StaleRead);
        }
        let learns = if self.config.protocol.has_leader() {
            !self.is_member() && matches!(self.role, Role::Follower)
        } else {
            !self.votes()
        };
        if learns {
            return self.answer(request, Err(Failure::NotLeader), Served::default());
        }
        if let Op::Reconfigure { .. } = request.command.op
            && !self.config.protocol.changes_members()
        {
            let why = format!("under {} the members cannot be changed", self.config.protocol);
            return self.answer(request, Err(Failure::Invalid(why)), Served::default());
        }
        if let Op::Cas { .. } = request.command.op
            && !self.config.hooks.decides_every_cas()
            && matches!(
                self.learner.machine().preview(&request.command.op),
                Output::Cas { swapped: false, .. }
            )
        {
            return self.answer_locally(request, Path::OneRtt);
        }
        self.leave_to_the_log(&mut request.command.op);
        if let Some(output) = self.undecided(&request.command.op) {
            return self.answer(request, Ok(output), Served::default());
        }
        self.decider().command(self, request, now);
    }

    fn answer_locally(&mut self, request: Request, path: Path) {
        let output = self.learner.machine().preview(&request.command.op);
        let served = Served { path, slot: self.learner.applied(), node: self.config.id, ..Served::default() };
        self.answer(request, Ok(output), served);
    }

    /// An update is computed where it stands in the log, not here.
    fn leave_to_the_log(&self, op: &mut Op) {
        if !self.config.hooks.computes_in_order() {
            self.learner.machine().compute_now(op);
        }
    }

    /// What a command is answered with before it is decided: nothing.
    fn undecided(&self, op: &Op) -> Option<Output> {
        if self.config.hooks.decides_every_transaction() {
            return None;
        }
        self.learner.machine().look(self.clients.undecided(), op)
    }

    /// Brings a command to the leader.
    pub(super) fn route(&mut self, request: Request, now: Mono) {
        if matches!(self.role, Role::Leader(_)) {
            return self.lead(request, now);
        }
        if request.command.op.is_read() && !self.config.hooks.forwards_reads() {
            return self.answer_locally(request, Path::LeaseRead);
        }
        let local = matches!(request.origin, Origin::Local(_));
        match self.follows {
            Some(leader) if local && !request.no_forward && leader.node != self.config.id => {
                let id = self.fresh_id();
                self.forward(id, request, leader.node, now);
            }
            None if local && !request.no_forward => {
                let until = (now + self.config.timing.leader_wait).min(request.deadline);
                self.clients.park(until, request);
            }
            _ => self.answer(request, Err(Failure::NotLeader), Served::default()),
        }
    }

    fn forward(&mut self, id: EntryId, mut request: Request, to: NodeId, now: Mono) {
        let again = std::mem::replace(&mut request.offered, true);
        let (command, ttl) = (request.command.clone(), request.deadline.since(now));
        let again_after = self.config.timing.resend;
        self.clients.look_at(request.deadline.min(now + again_after));
        self.clients
            .forwarded
            .insert(id, Forwarded { request, to, again_at: now + again_after, again_after, again });
        self.send(to, Message::Forward { id, command, ttl }, None);
    }

    pub(super) fn on_forward(
        &mut self,
        from: NodeId,
        id: EntryId,
        command: Command,
        ttl: Duration,
        now: Mono,
    ) {
        let request = Request::own(command, now, now + ttl);
        self.route(Request { origin: Origin::Peer { node: from, id }, ..request }, now);
    }

    pub(super) fn on_forward_reply(&mut self, id: EntryId, mut reply: Reply, now: Mono) {
        let Some(forwarded) = self.clients.forwarded.remove(&id) else { return };
        let mut request = forwarded.request;
        match &reply.result {
            Err(Failure::Invalid(_)) if !forwarded.again => {
                // It was sent once, and refused.
                request.offered = false;
                self.answer(request, reply.result, reply.served);
            }
            Err(failure) if failure.is_definite() => {
                if request.command.may_be_sent_again() && now < request.deadline {
                    let until = (now + self.config.timing.leader_wait).min(request.deadline);
                    self.clients.park(until, request);
                } else {
                    self.answer(request, Err(Failure::Unknown("the leader did not take it")), reply.served);
                }
            }
            _ => {
                reply.served.forwarded = true;
                self.answer(request, reply.result, reply.served);
            }
        }
    }

    /// There is a leader (perhaps this node): requests that wait for one can go on.
    pub(super) fn leader_known(&mut self, now: Mono) {
        for (_, request) in std::mem::take(&mut self.clients.parked) {
            self.route(request, now);
        }
        // What was asked of this leader before may be asked again.
        self.clients.look_at(now);
        let Some(leader) = self.follows else { return };
        let moved: Vec<EntryId> = self
            .clients
            .forwarded
            .iter()
            .filter(|(_, forwarded)| {
                forwarded.to != leader.node && forwarded.request.command.may_be_sent_again()
            })
            .map(|(id, _)| *id)
            .collect();
        for id in moved {
            let Some(forwarded) = self.clients.forwarded.remove(&id) else { continue };
            if leader.node == self.config.id {
                self.lead(forwarded.request, now);
            } else {
                self.forward(id, forwarded.request, leader.node, now);
            }
        }
    }

    /// Gives up what has waited for too long, and asks again where that is harmless.
    pub(super) fn clients_tick(&mut self, now: Mono) {
        if now < self.clients.due {
            return;
        }
        let late: Vec<EntryId> = expired(&self.clients.waiting, |waiter| now >= waiter.request.deadline);
        for id in late {
            self.answer_unknown(id, "the time ran out after it was proposed");
        }
        let late: Vec<EntryId> =
            expired(&self.clients.forwarded, |forwarded| now >= forwarded.request.deadline);
        for id in late {
            if let Some(forwarded) = self.clients.forwarded.remove(&id) {
                let why = Failure::Unknown("the time ran out after it was forwarded");
                self.answer(forwarded.request, Err(why), Served::default());
            }
        }
        let (late, parked) =
            std::mem::take(&mut self.clients.parked).into_iter().partition(|(until, _)| now >= *until);
        self.clients.parked = parked;
        for (_, request) in Vec::from_iter::<Vec<(Mono, Request)>>(late) {
            self.answer(request, Err(Failure::NotLeader), Served::default());
        }
        if let Role::Leader(leader) = &mut self.role {
            let (late, queue) =
                std::mem::take(&mut leader.queue).into_iter().partition(|request| now >= request.deadline);
            leader.queue = queue;
            for request in Vec::from_iter::<VecDeque<Request>>(late) {
                self.answer(
                    request,
                    Err(Failure::Overloaded("no room to propose it in time")),
                    Served::default(),
                );
            }
        }
        self.forward_again(now);
        self.clients.due = self.next_due();
    }

    fn next_due(&self) -> Mono {
        let clients = &self.clients;
        let waiting = clients.waiting.values().map(|waiter| waiter.request.deadline);
        let forwarded = clients.forwarded.values().map(|forwarded| {
            let request = &forwarded.request;
            let again = self.follows.is_some() && request.command.may_be_sent_again();
            if again { forwarded.again_at.min(request.deadline) } else { request.deadline }
        });
        let parked = clients.parked.iter().map(|(until, _)| *until);
        let queue = match &self.role {
            Role::Leader(leader) => Some(leader.queue.iter().map(|request| request.deadline)),
            _ => None,
        };
        let all = waiting.chain(forwarded).chain(parked).chain(queue.into_iter().flatten());
        all.min().unwrap_or(Mono::NEVER)
    }

    /// Forwards commands again if their answers are late and they may be sent twice. Any other
    /// command is forwarded once.
    fn forward_again(&mut self, now: Mono) {
        let Some(leader) = self.follows else { return };
        let mut again = Vec::new();
        for (id, forwarded) in &mut self.clients.forwarded {
            if now >= forwarded.again_at && forwarded.request.command.may_be_sent_again() {
                forwarded.again = true;
                forwarded.again_after *= 2;
                forwarded.again_at = now + forwarded.again_after;
                let (command, ttl) =
                    (forwarded.request.command.clone(), forwarded.request.deadline.since(now));
                again.push(Message::Forward { id: *id, command, ttl });
            }
        }
        for message in again {
            if leader.node != self.config.id {
                self.send(leader.node, message, None);
            }
        }
    }

    /// Answers a request, once. A failure that claims "not applied" is weakened if the command was
    /// offered to anyone.
    pub(super) fn answer(&mut self, request: Request, result: Result<Output, Failure>, served: Served) {
        let result = match result {
            Err(failure) if failure.is_definite() && request.offered && self.config.hooks.admits_doubt() => {
                Err(Failure::Unknown("it was offered to a leader that may have taken it"))
            }
            other => other,
        };
        // Who is no member hears of no leader.
        let likely = if self.is_member() { None } else { self.config.nodes.first().copied() };
        let leader_hint = self.follows.map(|ballot| ballot.node).or(likely).unwrap_or(0);
        let reply = Box::new(Reply { result, served, leader_hint });
        match request.origin {
            Origin::Local(call) => self.effects.push(Effect::Reply { call, reply }),
            Origin::Peer { node, id } => self.send(node, Message::ForwardReply { id, reply }, None),
            Origin::Own => {}
        }
    }

    /// Answers the client that waits for this very entry, now that it is applied at `slot`.
    pub(super) fn answer_applied(&mut self, slot: Slot, id: EntryId, applied: Applied, now: Mono) {
        let Some(waiter) = self.clients.waiting.remove(&id) else { return };
        let chosen = waiter.chosen.unwrap_or(now);
        let served = Served {
            path: if applied.duplicate { Path::Retry } else { waiter.path },
            forwarded: false,
            slot,
            ballot: waiter.ballot,
            node: self.config.id,
            queue: waiter.proposed.since(waiter.request.arrived),
            commit: chosen.since(waiter.proposed),
            phase1: waiter.phase1,
            fsync: waiter.synced,
            apply: now.since(chosen),
            rounds: waiter.rounds,
            ..Served::default()
        };
        self.answer(waiter.request, applied.result, served);
    }

    /// Gives up waiting for an entry. Only if it never left this node does that say anything about
    /// its fate.
    pub(super) fn answer_unknown(&mut self, id: EntryId, why: &'static str) {
        let Some(waiter) = self.clients.waiting.remove(&id) else { return };
        let failure = if waiter.request.offered && self.config.hooks.admits_doubt() {
            Failure::Unknown(why)
        } else {
            Failure::Overloaded("no majority answered the prepare in time; it was not proposed")
        };
        let served = Served {
            ballot: waiter.ballot,
            node: self.config.id,
            rounds: waiter.rounds,
            ..Served::default()
        };
        self.answer(waiter.request, Err(failure), served);
    }
}

fn expired<T>(map: &BTreeMap<EntryId, T>, is_late: impl Fn(&T) -> bool) -> Vec<EntryId> {
    map.iter().filter(|(_, item)| is_late(item)).map(|(id, _)| *id).collect()
}

pub(crate) fn validate(op: &Op) -> Result<(), String> {
    if let Op::Reconfigure { nodes, .. } = op {
        return members::validate(nodes);
    }
    let keys = match op {
        Op::Part(_) => return Ok(()),
        Op::Txn { steps } if steps.is_empty() => return Err("the transaction is empty".to_owned()),
        Op::Txn { steps } => steps.iter().map(Step::key).collect(),
        _ => vec![op.key()],
    };
    if keys.iter().any(|key| key.is_empty()) {
        return Err("the key is empty; name one".to_owned());
    }
    let longest = keys.iter().map(|key| key.len()).max().unwrap_or(0);
    if longest > KEY_MAX {
        return Err(format!("the key has {longest} bytes; at most {KEY_MAX} are allowed"));
    }
    let size = op.size() - op.key().len();
    if size > VALUE_MAX {
        return Err(format!("the values have {size} bytes; at most {VALUE_MAX} are allowed"));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
