//! Which fault has which node, and which steps have missed a target because of that.

use super::{MS, Nemesis, Resource, Running, healing::LIMIT};
use crate::{AnyFault, FaultKind, NodeName, Planned, Step, Target};
use std::{collections::BTreeMap, time::Duration};
use tokio_util::sync::CancellationToken;

/// A fault's hold on a node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Held {
    pub(super) step: usize,
    pub(super) down: bool,
    kind: Option<FaultKind>,
    pub(super) stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// The fault is in force until this time.
    Until(u64),
    Healing,
    /// It could not be healed, so the node stays held until the load has ended.
    Stuck,
}

/// A step that was skipped, or that left out a node which its target names.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Miss {
    /// The step's number in the schedule.
    pub step: usize,
    /// Whether it reached no node at all.
    pub is_skipped: bool,
    /// The reason in words.
    pub why: String,
}

/// How the faults of a run have met each other.
#[derive(Default)]
pub(super) struct Overlaps {
    /// The step of each action that is under way, by its node and name.
    pub(super) actions: BTreeMap<(NodeName, String), usize>,
    /// How often each node has been taken down.
    pub(super) takedowns: BTreeMap<NodeName, u64>,
    pub(super) misses: Vec<Miss>,
    pub(super) stand_ins: Vec<(crate::AnyKind, NodeName)>,
    /// The same nodes, each with the fault and the length of its step.
    pub(super) turns: Vec<((String, u64), NodeName)>,
    /// The planned end and the nodes of each step that has had to wait for them, until it is healed.
    pub(super) delayed: BTreeMap<usize, (u64, Vec<NodeName>)>,
}

impl Held {
    /// Whether the node is in the state already that a fault of this kind would put it in.
    fn stands_in_for(&self, wanted: Option<FaultKind>) -> bool {
        let is_same = |(own, wanted): (FaultKind, FaultKind)| match wanted {
            FaultKind::Kill => own.is_crash(),
            FaultKind::Pause | FaultKind::Stop | FaultKind::PowerFailure | FaultKind::TornWrite => {
                own == wanted
            }
            _ => false,
        };
        matches!(self.stage, Stage::Until(_)) && self.kind.zip(wanted).is_some_and(is_same)
    }
}

impl Nemesis {
    /// The steps that have missed a target so far.
    #[doc(hidden)]
    pub fn misses(&self) -> Vec<Miss> {
        self.overlaps.lock().misses.clone()
    }

    /// Holds those of the wanted nodes that no other fault holds.
    pub(crate) fn take_hold(
        &self,
        step: usize,
        grip: Resource,
        down: bool,
        wanted: Vec<NodeName>,
        run: &mut Running,
    ) -> Result<(), String> {
        let (mut held, kind) = (self.lock_held(), run.receipt.kind.built_in());
        let holder = |node: &NodeName| held.get(&(node.clone(), grip));
        run.targets = wanted.iter().filter(|node| holder(node).is_none()).cloned().collect();
        if run.targets.is_empty() {
            let by = match grip {
                Resource::Node => "already down or held",
                Resource::Clock => "the clock is held",
                Resource::Membership => "already removed",
            };
            return Err(format!("skipped: {} {by} by another fault", wanted.join(" ")));
        }
        run.spared
            .extend(wanted.into_iter().filter(|node| holder(node).is_some_and(|it| !it.stands_in_for(kind))));
        for node in &run.targets {
            held.insert((node.clone(), grip), Held { step, down, kind, stage: Stage::Until(u64::MAX) });
            *self.overlaps.lock().takedowns.entry(node.clone()).or_default() += u64::from(down);
        }
        run.receipt.on = run.targets.join(" ");
        Ok(())
    }

    pub(super) fn set_stage(&self, step: usize, stage: Stage) {
        self.lock_held().values_mut().filter(|held| held.step == step).for_each(|held| held.stage = stage);
        if stage == Stage::Healing {
            self.overlaps.lock().delayed.remove(&step);
        }
    }

    pub(super) fn hold_on(&self, node: &NodeName) -> Option<Held> {
        self.lock_held().get(&(node.clone(), Resource::Node)).copied()
    }

    /// Records that a fault has left out nodes which its target names, if it has.
    pub(super) fn note_spared(&self, target: &Target, run: &mut Running) {
        if matches!(target, Target::All | Target::Named(_)) && !run.spared.is_empty() {
            let why = format!("it missed {}, which another fault held", run.spared.join(" "));
            run.receipt.effect.what += &format!("; {why}");
            self.overlaps.lock().misses.push(Miss { step: run.receipt.step, is_skipped: false, why });
        }
    }

    /// Records that a step has reached no node, unless all that it names are in the wanted state until its end.
    pub(super) fn note_skipped(&self, step: &Step<impl Planned>, origin: u64, why: &str) {
        let kind = step.fault.built_in().map(|it| it.fault);
        let outlasts =
            |held: Held| matches!(held.stage, Stage::Until(end) if end >= origin + step.until.ns());
        let is_reached = |node| self.hold_on(&node).is_some_and(|it| it.stands_in_for(kind) && outlasts(it));
        if !self.named_by(step.fault.target()).is_some_and(|nodes| nodes.into_iter().all(is_reached)) {
            self.overlaps.lock().misses.push(Miss { step: step.id, is_skipped: true, why: why.to_owned() });
        }
    }

    /// The nodes of a target that leaves no choice.
    fn named_by(&self, target: &Target) -> Option<Vec<NodeName>> {
        match target {
            Target::Named(names) => Some(names.clone()),
            _ => (*target == Target::All || self.voters.len() == 1).then(|| self.voters.clone()),
        }
    }

    /// Delays a step while a node that it names is held by a fault whose time is over. A plan cannot know how long
    /// healing takes on real nodes. Returns false if the run was stopped first.
    pub(super) async fn await_handover(
        &self,
        step: &mut Step<AnyFault>,
        origin: u64,
        stop: &CancellationToken,
    ) -> bool {
        let needs_node = step.fault.built_in().is_none_or(|fault| fault.fault.kind().takes_down);
        let Some(nodes) =
            self.named_by(step.fault.target()).filter(|_| needs_node && !self.cluster.is_simulated())
        else {
            return true;
        };
        let due = self.timeline.now();
        let is_over = |held: Held| match held.stage {
            Stage::Until(end) => end <= due,
            stage => stage == Stage::Healing,
        };
        let is_behind_another = || {
            let comes_first = |(end, others): &(u64, Vec<NodeName>)| {
                *end <= due && others.iter().any(|it| nodes.contains(it))
            };
            self.overlaps.lock().delayed.range(..step.id).any(|(_, other)| comes_first(other))
        };
        let mut now = due;
        while now < due + LIMIT
            && (is_behind_another() || nodes.iter().filter_map(|node| self.hold_on(node)).any(is_over))
        {
            self.overlaps.lock().delayed.insert(step.id, (origin + step.until.ns(), nodes.clone()));
            if !self.wait(now + 5 * MS, stop).await {
                self.overlaps.lock().delayed.remove(&step.id);
                return false;
            }
            now = self.timeline.now();
        }
        step.delay(Duration::from_nanos(now - due));
        true
    }
}
