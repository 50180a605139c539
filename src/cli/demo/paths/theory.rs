//! What each protocol costs by its papers, for one proposer at a time.

use crate::systems::Protocol;

/// What a commit costs.
pub(super) struct Theory {
    /// Message delays from the proposal until the proposer knows that it is chosen.
    pub(super) delays: f64,
    /// How much longer it may take than the links, in ms.
    pub(super) slack: f64,
    /// Messages for each commit, as a formula of N nodes.
    pub(super) formula: &'static str,
    /// The same as a number.
    pub(super) messages: f64,
    /// Kinds of messages that belong to it.
    pub(super) kinds: &'static [&'static str],
    /// Whether the leader answers reads from its memory.
    pub(super) lease_reads: bool,
    /// What it survives.
    pub(super) survives: &'static str,
}

/// Of a cluster with so many nodes.
pub(super) fn of(protocol: Protocol, nodes: u32) -> Theory {
    let n = f64::from(nodes);
    let minority = f64::from((nodes - 1) / 2);
    let paxos = Theory {
        delays: 2.0,
        slack: 1.0,
        formula: "2(N-1)",
        messages: 2.0 * (n - 1.0),
        kinds: &["accept", "accepted"],
        lease_reads: true,
        survives: "F crashes of 2F + 1",
    };
    match protocol {
        Protocol::MultiPaxos => paxos,
        Protocol::Raft => Theory { kinds: &["append-entries", "appended"], ..paxos },
        Protocol::CheapPaxos => Theory {
            formula: "2F, if N is 2F + 1",
            messages: 2.0 * minority,
            survives: "F crashes of 2F + 1, one by one",
            ..paxos
        },
        // A proposer asks all and is answered by all, as the leader is; then the leader tells all.
        Protocol::FastPaxos => Theory {
            formula: "4(N-1), 3(N-1) at the leader",
            messages: (n - 1.0) * (4.0 * (n - 1.0) + 3.0) / n,
            kinds: &["accept", "voted", "chosen"],
            lease_reads: false,
            survives: "F crashes of 2F + 1; is fast with 3N/4 nodes",
            ..paxos
        },
        Protocol::BasicPaxos => Theory {
            delays: 4.0,
            slack: 2.0,
            formula: "4(N-1)",
            messages: 4.0 * (n - 1.0),
            kinds: &["prepare", "promise", "accept", "accepted"],
            lease_reads: false,
            ..paxos
        },
        Protocol::Bft => Theory {
            delays: 3.0,
            slack: 3.0,
            formula: "(N-1)(2N+1)",
            messages: (n - 1.0) * (2.0 * n + 1.0),
            kinds: &["propose", "prevote", "precommit"],
            lease_reads: false,
            survives: "F Byzantine nodes of 3F + 1",
        },
        Protocol::Eventual => unreachable!("it has no commits, and cannot be named here"),
    }
}
