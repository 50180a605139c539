//! The tests and faults that the bundled cluster does not support.

use crate::scenario::{ANY, Protocol, Scenario, TestFile, system_spec::Interface};
use checkers::ReadMode;

/// What the bundled cluster cannot do, if anything.
pub(super) fn mistake(s: &Scenario) -> Option<String> {
    let mode = s.workload.read_mode;
    if mode == ReadMode::UnsafeLeader {
        return Some(format!(
            "the bundled cluster serves no reads in the mode `{mode}`; it has lease, log, read-index, quorum and stale"
        ));
    }
    let names = s.node_names();
    if let Some(liar) = s.system.lies.keys().find(|liar| !names.contains(liar)) {
        return Some(format!("`lies` names `{liar}`; the nodes are {}", names.join(", ")));
    }
    if !s.system.protocol.trusts() && (s.system.interface == Interface::Http || !s.load.sessions) {
        return Some(format!(
            "under `{}` clients sign their commands, and number them: that takes the interface grpc, and `sessions`",
            s.system.protocol
        ));
    }
    mistake_about_copies(s)
}

/// What copies that agree later cannot do, if anything.
fn mistake_about_copies(s: &Scenario) -> Option<String> {
    if s.system.protocol.decides() {
        let halves = s.system.is_flexible() && s.system.claims.is_none() && s.workload.name != "bank";
        return halves.then(|| {
            "`style` lets clients see halves of transactions: only the workload bank can judge that"
                .to_owned()
        });
    }
    if let Some(op) = s.operations().into_iter().find(|op| !["read", "write", "delete"].contains(op)) {
        return Some(format!(
            "`{op}` takes a decision, and under the protocol eventual there is none: give the workload register or \
                 convergence a `mix` without cas, or take the test `eventual`"
        ));
    }
    if s.system.interface == Interface::Http {
        return Some("`interface: http` knows no levels: the protocol eventual takes grpc".to_owned());
    }
    if s.load.retries > 0 {
        return Some("`retries` would write a value again, and newer than what was written since".to_owned());
    }
    let judged = s.samples_replicas() || s.system.levels_meet() || s.system.claims.is_some();
    (!judged).then(|| {
            "these levels, repairs and stamps promise nothing that the workload register could judge; take the workload \
             convergence"
                .to_owned()
        })
}

/// Why this cluster does not claim to survive the loss of a disk, if so.
pub(super) fn bears_no_wipe(s: &Scenario) -> Option<&'static str> {
    let liars_at_most = s.system.protocol.liars_at_most(s.cluster.nodes as usize);
    match s.system.protocol {
        Protocol::CheapPaxos => {
            Some("while others are silent a single member decides, and its disk has the only copy")
        }
        _ if s.system.groups.is_some() => {
            Some("no node can tell another one what it has forgotten of its votes")
        }
        Protocol::Eventual => Some("a copy that has lost its disk has forgotten what it had confirmed"),
        Protocol::Bft if s.system.lies.len() >= liars_at_most => {
            Some("a node that has forgotten its votes counts as one that lies, and there is room for no more")
        }
        _ => None,
    }
}

/// Whether the planted bug belongs to another protocol, or to `groups` in a cluster without them.
pub(super) fn bug_is_dormant(s: &Scenario) -> bool {
    let Some(test) = s.system.test_of_bug().and_then(|test| TestFile::load(test).ok()) else { return false };
    let home = test.scenario.system;
    let runs = match home.protocol {
        // The other consensus protocols share much of this code.
        Protocol::MultiPaxos | Protocol::BasicPaxos => s.system.protocol.decides(),
        // Each seed of a drawn test has a protocol of its own.
        protocol => protocol == s.system.protocol || s.name == ANY,
    };
    !runs || home.groups.is_some() && s.system.groups.is_none()
}
