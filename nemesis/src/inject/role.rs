//! Faults that pick their target by role, and what they become when no node has that role.

use crate::{fault::Fault, grudge::Shape, receipt::RANDOM_TARGET, target::Target};

fn depends_on_leader(target: &Target) -> bool {
    matches!(target, Target::Leader | Target::Follower)
}

/// Whether the fault has to know the leader.
pub(super) fn needs_leader(fault: &Fault) -> bool {
    depends_on_leader(&fault.target)
        || fault.peers.as_ref().is_some_and(depends_on_leader)
        || fault.shape.is_some_and(Shape::needs_leader)
}

/// Describes the fault as it is injected when a random node stands in for `role`.
pub(super) fn describe_as_random(fault: &Fault, role: &str) -> String {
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
    let injected = Fault { target, peers, shape, ..fault.clone() };
    format!("{} ({RANDOM_TARGET}: no {role} known)", injected.describe())
}
