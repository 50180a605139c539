//! Arms the trigger of one step, and waits for its event.

use super::{Firing, LogFollower, MS};
use crate::{
    AnyFault, MessagePattern, NodeName, Planned, Step, Tap, Target, TrappedCall, Trigger, Tripwire,
    inject::{Nemesis, healing::LIMIT, role},
    point::Point,
    tap::{self, Aim, Search, TappedFault},
    trigger::HOLD,
    tripwire::Caught,
};
use std::sync::Arc;
use tokio::sync::{oneshot, watch};
use tokio_util::sync::CancellationToken;

/// How long a crash point or a message point is waited for before those that have fired more often will do.
const PATIENCE: u64 = 1_000 * MS;
/// After so many such waits, `target: one` may be any node.
const WAITS_FOR_ONE_NODE: u32 = 3;
/// The time between two reads of the logs.
const LOG_POLL: u64 = 5 * MS;

/// A trigger that is waiting.
pub(super) struct Armed {
    since_ns: u64,
    /// The step's fault in words, without the trigger.
    fault: String,
    has_random_target: bool,
    source: Source,
}

enum Source {
    Calls { tripwire: Arc<Tripwire>, nodes: Vec<NodeName>, caught: oneshot::Receiver<Caught> },
    Messages { tap: Arc<Tap>, caught: oneshot::Receiver<tap::Caught> },
    Logs(Vec<(NodeName, LogFollower)>),
    Leader(watch::Receiver<Option<NodeName>>),
}

/// A trigger that has fired.
pub(super) struct Event {
    pub(super) firing: Firing,
    /// The step's fault in words, without the trigger.
    pub(super) fault: String,
    pub(super) has_random_target: bool,
    /// Empty if the fault resolves its target as usual.
    pub(super) targets: Vec<NodeName>,
    pub(super) point: Option<Point>,
    pub(super) held: Option<Box<dyn TrappedCall>>,
    pub(super) message: Option<tap::Caught>,
}

impl Nemesis {
    /// `again` is the node that a step at `crash-point` stays with.
    pub(super) async fn arm(&self, step: &Step<AnyFault>, again: Option<NodeName>) -> Result<Armed, String> {
        let (plain, target) = (step.fault.untriggered(), step.fault.target());
        let mut fault = plain.describe();
        let mut has_random_target = false;
        let source = match step.fault.trigger().ok_or("the fault has no trigger")? {
            Trigger::LeaderChange => Source::Leader(self.triggers.leader.subscribe()),
            Trigger::Log { log } => {
                let logs = self.triggers.logs.as_ref().ok_or("this nemesis cannot read the nodes' logs")?;
                let nodes = if let Target::Named(names) = target { names } else { self.cluster.nodes() };
                let follow = |node: &NodeName| Ok((node.clone(), logs.follow(node, log)?));
                Source::Logs(nodes.iter().map(follow).collect::<Result<_, String>>()?)
            }
            when @ (Trigger::MessagePoint | Trigger::Message(_)) => {
                let tap = self.cluster.tap().ok_or("the messages between nodes are not read")?;
                let (side, with) = match plain {
                    AnyFault::Message(fault) => (Some(fault.fault.side()), fault.endings()),
                    _ => (None, None),
                };
                let aim = match when {
                    Trigger::Message(pattern) => {
                        let side = side.unwrap_or(pattern.side);
                        let knows_load = step.at.ns() >= PATIENCE;
                        Aim::Pattern(Search::new(MessagePattern { side, ..pattern.clone() }, knows_load))
                    }
                    _ => Aim::LeastFired(side),
                };
                Source::Messages {
                    caught: tap.arm(step.id, aim, TappedFault { kind: plain.kind(), with }),
                    tap,
                }
            }
            when @ (Trigger::CrashPoint | Trigger::Call(_)) => {
                let tripwire = self.triggers.tripwire.clone().ok_or("file system calls are not trapped")?;
                let pattern = if let Trigger::Call(pattern) = when { Some(pattern.clone()) } else { None };
                let leader = if plain.needs_leader() { self.cluster.leader().await } else { None };
                if plain.needs_leader() && leader.is_none() {
                    fault = role::describe_as_random(plain, "leader");
                    has_random_target = true;
                }
                let mut among = match target {
                    Target::Named(_) => self.cluster.nodes().to_vec(),
                    _ => self.candidates(target, &self.voters),
                };
                if *target == Target::One && among.iter().any(|node| tripwire.has_calls(node)) {
                    among.retain(|node| pattern.is_some() || tripwire.has_calls(node));
                }
                let nodes = match (target, again) {
                    (Target::One, Some(node)) => vec![node],
                    (Target::One, None) if pattern.is_some() || tripwire.patience().is_some() => among,
                    _ => target.resolve(&among, leader.as_ref(), &mut step.rng()),
                };
                let caught = tripwire.arm(step.id, nodes.clone(), pattern, plain.io_error());
                Source::Calls { tripwire, nodes, caught }
            }
        };
        Ok(Armed { since_ns: self.timeline.now(), fault, has_random_target, source })
    }

    /// Returns when the fault is due, or says that the run ended first.
    pub(super) async fn await_event(
        &self,
        step: &Step<AnyFault>,
        armed: Armed,
        stop: &CancellationToken,
    ) -> Result<Event, String> {
        let waited = stop.run_until_cancelled(self.event(step, armed)).await.flatten();
        self.triggers.tripwire.iter().for_each(|tripwire| tripwire.disarm(step.id));
        self.cluster.tap().iter().for_each(|tap| tap.disarm(step.id));
        waited.ok_or_else(|| "the trigger did not fire before the load ended".to_owned())
    }

    async fn event(&self, step: &Step<AnyFault>, armed: Armed) -> Option<Event> {
        let (when, Armed { since_ns, fault, has_random_target, source }) = (step.fault.trigger()?, armed);
        let any_one = *step.fault.target() == Target::One;
        let event = |node: &NodeName, when: Trigger, targets: Vec<NodeName>| {
            let at_ns = self.timeline.now();
            let firing =
                Firing { step: step.id, node: node.to_string(), armed_ns: since_ns, at_ns, when, with: None };
            Event { firing, fault, has_random_target, targets, point: None, held: None, message: None }
        };
        let is_open = matches!(&step.fault, AnyFault::Triggered(fault) if fault.has_open_target());
        let chosen = |node: &NodeName| Vec::from_iter(is_open.then(|| node.clone()));
        match source {
            Source::Leader(mut leader) => {
                leader.changed().await.ok()?;
                let node = leader.borrow().clone()?;
                Some(event(&node, when.clone(), vec![]))
            }
            Source::Logs(mut logs) => loop {
                if let Some(node) = logs.iter_mut().find_map(|(node, next)| next().map(|_| node.clone())) {
                    return Some(event(&node, when.clone(), chosen(&node)));
                }
                self.timeline.sleep_until(self.timeline.now() + LOG_POLL).await;
            },
            Source::Messages { tap, mut caught } => loop {
                tokio::select! {
                    biased;
                    caught = &mut caught => {
                        let caught = caught.ok()?;
                        let (sender, exact) = (&caught.link.from, caught.again.clone());
                        let mut event = event(sender, Trigger::Message(exact), chosen(sender));
                        event.firing.with = caught.ending;
                        return Some(Event { message: Some(caught), ..event });
                    }
                    () = self.timeline.sleep_until(self.timeline.now() + PATIENCE) => tap.relax(step.id),
                }
            },
            Source::Calls { tripwire, nodes, caught } => {
                let Caught { node, point, nth, held } = tokio::select! {
                    biased;
                    caught = caught => caught.ok()?,
                    () = self.lose_patience(step, &tripwire, &nodes), if *when == Trigger::CrashPoint => return None,
                };
                let hold = if let Trigger::Call(pattern) = when { pattern.hold } else { HOLD };
                let exact = Trigger::Call(tripwire.pattern_of(&point, nth, hold));
                let hits_caller = any_one || step.fault.io_error().is_some();
                let event = event(&node, exact, if hits_caller { vec![node.clone()] } else { nodes });
                self.timeline.sleep_until(event.firing.at_ns + hold.ns()).await;
                Some(Event { point: Some(point), held: Some(held), ..event })
            }
        }
    }

    /// Accepts ever more crash points, from when the nodes serve: however long a recovery takes, it is
    /// crashed only at the points that have fired least. Never returns.
    async fn lose_patience(&self, step: &Step<AnyFault>, tripwire: &Tripwire, nodes: &[NodeName]) {
        let deadline = self.timeline.now() + LIMIT;
        let is_down = |node: &NodeName| self.is_held(node) || self.recovering.lock().contains(node);
        while nodes.iter().any(is_down) && self.timeline.now() < deadline {
            self.timeline.sleep_until(self.timeline.now() + 50 * MS).await;
        }
        for waits in 1.. {
            let patience = tripwire.patience().filter(|_| waits == 1);
            let patience = patience.map_or(PATIENCE, |time| time.as_nanos() as u64);
            self.timeline.sleep_until(self.timeline.now() + patience).await;
            let any = waits >= WAITS_FOR_ONE_NODE && *step.fault.target() == Target::One;
            tripwire.relax(
                step.id,
                if any { self.candidates(&Target::One, &self.voters) } else { nodes.to_vec() },
            );
        }
    }
}
