//! The tests and faults that the bundled cluster does not support.

use super::{Bundled, Interface};
use crate::scenario::{Protocol, Test, TestFile};
use checkers::ReadMode;

/// What the bundled cluster cannot do, if anything.
pub(super) fn mistake(system: &Bundled, s: &Test) -> Option<String> {
    let mode = s.workload.read_mode;
    if mode == ReadMode::UnsafeLeader {
        return Some(format!(
            "the bundled cluster serves no reads in the mode `{mode}`; it has lease, log, read-index, quorum and stale"
        ));
    }
    let names = s.node_names();
    if let Some(liar) = system.lies.keys().find(|liar| !names.contains(liar)) {
        return Some(format!("`lies` names `{liar}`; the nodes are {}", names.join(", ")));
    }
    if !system.protocol.trusts() && (system.interface == Interface::Http || !s.load.sessions) {
        return Some(format!(
            "under `{}` clients sign their commands, and number them: that needs the interface grpc, and `sessions`",
            system.protocol
        ));
    }
    mistake_about_copies(system, s)
}

/// What copies that agree later cannot do, if anything.
fn mistake_about_copies(system: &Bundled, s: &Test) -> Option<String> {
    if system.protocol.decides() {
        let halves = system.is_flexible() && s.system.claims.is_none() && s.workload.name != "bank";
        return halves.then(|| {
            "`style` exposes partial transactions: only the workload bank can check that".to_owned()
        });
    }
    if let Some(op) = s.operations().into_iter().find(|op| !["read", "write", "delete"].contains(op)) {
        return Some(format!(
            "`{op}` requires consensus, which the protocol eventual does not have: use the workload \
             register or convergence with `mix: {{cas: 0}}`, or the test `eventual`"
        ));
    }
    if system.interface == Interface::Http {
        return Some(
            "`interface: http` has no consistency levels: the protocol eventual needs grpc".to_owned(),
        );
    }
    if s.load.retries > 0 {
        return Some(
            "`retries` would repeat a write with a newer timestamp, overwriting later writes".to_owned(),
        );
    }
    let judged = s.samples_replicas() || system.levels_meet() || s.system.claims.is_some();
    (!judged).then(|| {
        "these consistency levels, repairs and timestamps guarantee nothing that the workload \
             register can check; use the workload convergence"
            .to_owned()
    })
}

/// Why this cluster does not claim to survive the loss of a disk, if so.
pub(super) fn bears_no_wipe(system: &Bundled, s: &Test) -> Option<&'static str> {
    let liars_at_most = system.protocol.liars_at_most(s.cluster.nodes as usize);
    match system.protocol {
        Protocol::CheapPaxos => {
            Some("while others are down a single member decides, and its disk is the only replica")
        }
        _ if system.groups.is_some() => Some("a node cannot recover lost votes from other nodes"),
        Protocol::Eventual => Some("a replica that loses its disk loses writes that it has acknowledged"),
        Protocol::Bft if system.lies.len() >= liars_at_most => Some(
            "a node that has lost its votes counts as Byzantine, and the cluster tolerates no more of those",
        ),
        _ => None,
    }
}

/// Whether the planted bug belongs to another protocol, or to `groups` in a cluster without them.
pub(super) fn bug_is_dormant(system: &Bundled, s: &Test) -> bool {
    let Some(test) = system.test_of_bug().and_then(|test| TestFile::load(test, s.registry()).ok()) else {
        return false;
    };
    let home = Bundled::of(&test.scenario);
    let runs = match home.protocol {
        // The other consensus protocols share much of this code.
        Protocol::MultiPaxos | Protocol::BasicPaxos => system.protocol.decides(),
        // Each seed of a drawn test has a protocol of its own.
        protocol => protocol == system.protocol || s.is_drawn(),
    };
    !runs || home.groups.is_some() && system.groups.is_none()
}
