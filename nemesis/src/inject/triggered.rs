//! Carries out steps that have a trigger.
//!
//! ```text
//! step 1   at ─ armed ······ fires ─ hold ─ inject ─ `for` ─┬─ heal
//! step 2                          at ·······················┴─ armed ····· fires ─ …
//! ```
//! Steps with the same fault form a queue, and so do all steps at `crash-point`. The next step is
//! armed just before the previous one is healed, so it can fire while the node recovers. Steps at
//! `message-point` share a queue too, but each waits until the one before it has healed.

mod armed;
mod cue;
mod pace;

pub(super) use cue::Cue;

use super::{MS, Nemesis, Resource};
use crate::{AnyFault, AnyKind, NodeName, Receipt, Step, Target, Trigger, Tripwire};
use pace::Pace;
use parking_lot::Mutex;
use serde::Serialize;
use std::{sync::Arc, time::Duration};
use tokio::{sync::watch, task::JoinSet};
use tokio_util::sync::CancellationToken;

/// The time between two questions for the leader.
const LEADER_POLL: u64 = 50 * MS;
/// How long a call stays held while another fault still has its node.
const HANDOVER: u64 = 2_000 * MS;
/// The least time between two faults at `message-point`, so that an anomaly can be traced to one of them.
const MESSAGE_REST: u64 = 400 * MS;

/// Each call returns the next new line of a log that matches, if there is one yet.
pub type LogFollower = Box<dyn FnMut() -> Option<String> + Send + Sync>;

/// The nodes' logs, for `when: {log: …}`.
pub trait Logs: Send + Sync {
    /// Follows a node's log from its present end.
    ///
    /// # Errors
    /// If the pattern is invalid or the log cannot be read.
    fn follow(&self, node: &NodeName, pattern: &str) -> Result<LogFollower, String>;
}

/// A trigger that fired.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Firing {
    /// The step's number in the schedule.
    pub step: usize,
    /// The node that made the call, sent the request, logged the line or became the leader.
    pub node: String,
    /// When the trigger was armed, in nanoseconds since the run began.
    pub armed_ns: u64,
    /// When it fired.
    pub at_ns: u64,
    /// The trigger that aims at the same event again. Never [`Trigger::CrashPoint`] or
    /// [`Trigger::MessagePoint`].
    pub when: Trigger,
    /// How the exchange ended, if the fault dropped a message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub with: Option<crate::Ending>,
}

/// What triggers listen to, and what they have done.
#[derive(Clone, Default)]
pub(super) struct Triggers {
    tripwire: Option<Arc<Tripwire>>,
    logs: Option<Arc<dyn Logs>>,
    /// The last node that was seen to lead.
    leader: watch::Sender<Option<NodeName>>,
    pace: Arc<Mutex<Pace>>,
    firings: Arc<Mutex<Vec<Firing>>>,
}

/// The queues of a schedule. A step without a trigger is alone in its queue, except that restarts which
/// are rolling or change settings share one.
pub(super) fn queues(steps: &[Step<AnyFault>]) -> Vec<Vec<Step<AnyFault>>> {
    let mut queues: Vec<Vec<Step<AnyFault>>> = Vec::new();
    for step in steps {
        let together = |first: &Step<AnyFault>| match step.fault.trigger() {
            Some(Trigger::MessagePoint) => first.fault.trigger() == Some(&Trigger::MessagePoint),
            Some(_) => first.fault == step.fault || is_automatic(first) && is_automatic(step),
            // As tasks of their own, restarts that are due together would race for their turns.
            None => first.fault.restart().and(step.fault.restart()).is_some(),
        };
        match queues.iter_mut().find(|queue| together(&queue[0])) {
            Some(queue) => queue.push(step.clone()),
            None => queues.push(vec![step.clone()]),
        }
    }
    queues
}

fn is_automatic(step: &Step<AnyFault>) -> bool {
    step.fault.trigger() == Some(&Trigger::CrashPoint)
}

impl Nemesis {
    /// Lets faults be triggered by the file system calls that are reported to `tripwire`.
    #[must_use]
    pub fn with_tripwire(mut self, tripwire: Arc<Tripwire>) -> Self {
        self.triggers.tripwire = Some(tripwire);
        self
    }

    /// Lets faults be triggered by lines in the nodes' logs.
    #[must_use]
    pub fn with_logs(mut self, logs: Arc<dyn Logs>) -> Self {
        self.triggers.logs = Some(logs);
        self
    }

    /// The triggers that have fired, in that order.
    pub fn firings(&self) -> Vec<Firing> {
        self.triggers.firings.lock().clone()
    }

    /// Starts what the triggers of these steps listen to. It ends with the returned tasks.
    pub(super) fn listen(&self, steps: &[Step<AnyFault>], stop: &CancellationToken) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        *self.triggers.pace.lock() = Pace::new(steps.iter().map(|step| step.until.ns()).max().unwrap_or(0));
        self.cluster.tap().iter().for_each(|tap| tap.set_counting(true));
        if let Some(tripwire) = self.triggers.tripwire.clone() {
            tripwire.set_counting(true);
            let stop = stop.clone();
            tasks.spawn(async move {
                stop.cancelled().await;
                tripwire.set_counting(false);
            });
        }
        if steps.iter().any(|step| step.fault.trigger() == Some(&Trigger::LeaderChange)) {
            let (me, stop) = (self.clone(), stop.clone());
            tasks.spawn(async move { me.watch_leader(&stop).await });
        }
        tasks
    }

    async fn watch_leader(&self, stop: &CancellationToken) {
        loop {
            if let Some(leader) = self.cluster.leader().await {
                // Finding the first leader is no change.
                let changed =
                    |last: &mut Option<_>| last.replace(leader.clone()).is_some_and(|old| old != leader);
                self.triggers.leader.send_if_modified(changed);
            }
            if !self.wait(self.timeline.now() + LEADER_POLL, stop).await {
                return;
            }
        }
    }

    /// Carries out one queue. A step that was never armed has no receipt.
    pub(super) async fn run_queue(
        &self,
        steps: Vec<Step<AnyFault>>,
        origin: u64,
        stop: CancellationToken,
    ) -> Vec<Receipt<AnyKind>> {
        let (mut receipts, mut faults) = (Vec::<Option<Receipt<AnyKind>>>::new(), JoinSet::new());
        // While this is kept, the previous fault is not healed.
        let mut previous: Option<cue::Unhealed> = None;
        for step in steps {
            let at = origin + step.at.ns();
            let again = self.triggers.pace.lock().continues(&step, self.timeline.now());
            let new_burst = is_automatic(&step) && again.is_none();
            if new_burst || self.timeline.now() < at {
                previous = None;
            }
            if new_burst {
                receipts.extend(std::mem::take(&mut faults).join_all().await);
                let rested = self.triggers.pace.lock().end_burst();
                self.wait(rested, &stop).await;
            }
            if step.fault.trigger() == Some(&Trigger::MessagePoint) && !faults.is_empty() {
                drop(previous.take());
                receipts.extend(std::mem::take(&mut faults).join_all().await);
                // A node serves for as long as it was down: a run in which too little succeeds has no verdict.
                let now = self.timeline.now();
                let last = receipts.last().and_then(Option::as_ref).filter(|it| it.kind.built_in().is_some());
                let down = last.map_or(0, |receipt| now - receipt.start_ns);
                self.wait(now + down.max(MESSAGE_REST), &stop).await;
            }
            if !self.wait(at, &stop).await {
                break;
            }
            let armed = self.arm(&step, again).await;
            previous = None;
            let event = match armed {
                Ok(armed) => self.await_event(&step, armed, &stop).await,
                Err(why) => {
                    receipts.push(Some(Receipt { error: Some(why.clone()), ..self.skipped(&step, why) }));
                    break;
                }
            };
            let event = match event {
                Ok(event) => event,
                Err(why) => {
                    receipts.push(Some(self.skipped(&step, why)));
                    break;
                }
            };
            if is_automatic(&step) {
                self.triggers.pace.lock().crashed(&step, &event.firing);
            }
            if !matches!(step.fault.untriggered(), AnyFault::Message(_)) {
                self.await_release(&event.targets, &stop).await;
            }
            let (me, stop, fired_ns) = (self.clone(), stop.clone(), event.firing.at_ns);
            let mut now = step.with_fault(aimed(&step.fault, &event.targets).ending_with(event.firing.with));
            now.delay(Duration::from_nanos(self.timeline.now().saturating_sub(at)));
            let (cue, ending) = Cue::new(event, &step.fault);
            faults.spawn(async move {
                let receipt = me.dispatch(now, origin, stop, cue).await;
                if is_automatic(&step) && receipt.as_ref().is_some_and(|receipt| !receipt.majority) {
                    me.triggers.pace.lock().was_down(me.timeline.now() - fired_ns);
                }
                receipt
            });
            previous = Some(ending.wait().await);
        }
        drop(previous);
        receipts.extend(faults.join_all().await);
        receipts.into_iter().flatten().collect()
    }

    /// Waits a moment for nodes that another fault holds: it may be the one that has just started them.
    async fn await_release(&self, nodes: &[NodeName], stop: &CancellationToken) {
        let deadline = self.timeline.now() + HANDOVER;
        while nodes.iter().any(|node| self.is_held(node))
            && self.timeline.now() < deadline
            && self.wait(self.timeline.now() + MS, stop).await
        {}
    }

    pub(super) fn is_held(&self, node: &NodeName) -> bool {
        self.lock_held().contains_key(&(node.clone(), Resource::Node))
    }
}

/// The fault without its trigger, aimed at `targets` if the trigger has chosen any.
fn aimed(fault: &AnyFault, targets: &[NodeName]) -> AnyFault {
    let mut fault = fault.untriggered().clone();
    match &mut fault {
        _ if targets.is_empty() => {}
        AnyFault::BuiltIn(fault) => fault.target = Target::Named(targets.to_vec()),
        AnyFault::Custom(fault) => fault.target = Target::Named(targets.to_vec()),
        AnyFault::Message(fault) => fault.target = Target::Named(targets.to_vec()),
        AnyFault::Call(fault) => fault.target = Target::Named(targets.to_vec()),
        AnyFault::Damage(damage) => damage.fault.target = Target::Named(targets.to_vec()),
        AnyFault::Restart(_) | AnyFault::Triggered(_) | AnyFault::Surge(_) => {}
    }
    fault
}
