//! What a fault that picks its target by role becomes when no node has that role.

use super::Nemesis;
use crate::{
    AnyKind, NodeName, Step, any::Planned, fault::Fault, grudge::Shape, receipt::RANDOM_TARGET,
    target::Target,
};
use rand::seq::SliceRandom;

/// Whether a fault is meant to hit the leader, rather than only to spare it.
#[doc(hidden)]
pub fn aims_at_leader(fault: &impl Planned) -> bool {
    use Shape::{IsolateLeader, LeaderDeaf, LeaderMinority, LeaderMute};
    *fault.target() == Target::Leader
        || fault.built_in().is_some_and(|it| {
            it.peers == Some(Target::Leader)
                || matches!(it.shape, Some(IsolateLeader | LeaderMinority | LeaderDeaf | LeaderMute))
        })
}

impl Nemesis {
    /// The nodes that faults of each kind have hit in place of an unknown leader, in order.
    #[doc(hidden)]
    pub fn stand_ins(&self) -> Vec<(AnyKind, NodeName)> {
        self.overlaps.lock().stand_ins.clone()
    }

    /// The node whose turn it is to stand in for an unknown leader. Random choices could miss the real one every time.
    pub(super) fn next_stand_in(&self, step: &Step<impl Planned>) -> Option<NodeName> {
        if self.cluster.is_simulated() || !aims_at_leader(&step.fault) {
            return None;
        }
        let (kind, earlier): (AnyKind, _) = (step.fault.kind().into(), self.stand_ins());
        let turns = |node: &NodeName| earlier.iter().filter(|it| it.0 == kind && it.1 == *node).count();
        let mut nodes = self.candidates(&Target::Leader, &self.voters);
        nodes.shuffle(&mut step.rng());
        // A script may have several steps of one kind, and each must reach every node.
        let (own, alike) = (signature(step), self.overlaps.lock().turns.clone());
        let own_turns = |node: &NodeName| alike.iter().filter(|it| it.0 == own && it.1 == *node).count();
        nodes.into_iter().min_by_key(|node| (self.is_held(node), own_turns(node), turns(node)))
    }
}

/// What the repetitions of one step have in common.
pub(super) fn signature(step: &Step<impl Planned>) -> (String, u64) {
    (step.fault.describe(), step.until.ns().saturating_sub(step.at.ns()))
}

/// Describes the fault as it is injected when a random node stands in for `role`.
pub(super) fn describe_as_random(fault: &impl Planned, role: &str) -> String {
    let injected = match fault.built_in() {
        Some(fault) => at_random(fault).describe(),
        None => format!("{} {}", fault.kind().into(), Target::One),
    };
    format!("{injected} ({RANDOM_TARGET}: no {role} known)")
}

fn at_random(fault: &Fault) -> Fault {
    let random = |target: &Target| match target {
        Target::Leader | Target::Follower | Target::Bridge => Target::One,
        other => other.clone(),
    };
    let shape = fault.shape.map(|shape| match shape {
        Shape::IsolateLeader | Shape::IsolateFollower => Shape::IsolateOne,
        Shape::LeaderMinority => Shape::MajorityMinority,
        Shape::LeaderBridge => Shape::Bridge,
        Shape::LeaderDeaf | Shape::LeaderMute => Shape::OneWay,
        other => other,
    });
    let (target, peers) = (random(&fault.target), fault.peers.as_ref().map(random));
    Fault { target, peers, shape, ..fault.clone() }
}
