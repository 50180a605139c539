//! What a fault that picks its target by role becomes when no node has that role.

use crate::{any::Planned, fault::Fault, grudge::Shape, receipt::RANDOM_TARGET, target::Target};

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
