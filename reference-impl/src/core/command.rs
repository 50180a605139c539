//! What clients ask for, what consensus chooses (an [`Entry`] of the log), and what clients are
//! told.
//!
//! ```text
//! Command { client: 7, seq: 3, op: Put { key: "a", value: "1" } }  →  Entry { id: 2/1/41, command }  →  Reply { Done, … }
//! ```
//!
//! Not the wire format: that is `proto/paxos_kv.proto`, translated in `codec`.

use std::time::Duration;

use prost::bytes::Bytes;

use super::ballot::{Ballot, NodeId, Slot};
use super::keys::Seal;
use super::members::Nodes;
use crate::eventual::{Level, Stamp};

/// How a read may be answered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ReadMode {
    /// Linearizable; by the leader's lease without a round trip, else through the log.
    #[default]
    Lease,
    /// Linearizable; as an entry of the log.
    Log,
    /// Linearizable; from the leader's memory, once a majority has confirmed that it still leads.
    ReadIndex,
    /// Linearizable; from this node's memory, once all that a majority has voted for is applied.
    Quorum,
    /// Whatever the node has applied; not linearizable.
    Stale,
}

/// One operation on the store.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs)]
pub enum Op {
    /// Reads a key.
    Get { key: String, mode: ReadMode },
    /// Writes a key.
    Put { key: String, value: Bytes },
    /// Writes `new` if the value is `expected` (`None`: if the key is absent).
    Cas { key: String, expected: Option<Bytes>, new: Bytes },
    /// Appends to the value; an absent one counts as empty.
    Append { key: String, value: Bytes },
    /// Removes a key.
    Delete { key: String },
    /// All steps in this order with nothing in between, or none.
    Txn { steps: Vec<Step> },
    /// Ends configuration `from`, and begins the next one with these nodes.
    Reconfigure { from: u64, nodes: Nodes },
    /// What this group of nodes does in a transaction of several. Not for clients.
    Part(Part),
}

/// How a transaction over several groups keeps its promise: see `core/machine/votes.rs`.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    clap::ValueEnum,
    serde::Serialize,
    serde::Deserialize,
)]
#[serde(rename_all = "kebab-case")]
pub enum Style {
    /// Two-phase commit: keys stay locked until the outcome is known.
    #[default]
    Rigid,
    /// Try, confirm, cancel: money is set aside first.
    Tcc,
    /// Shards commit one after another, and compensate if one refuses.
    Saga,
}

/// What a group is told about a transaction. Each may be told any number of times.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs)]
pub enum Part {
    /// Vote on your part; all of these groups have one.
    Vote { txn: EntryId, with: Vec<u32>, style: Style, steps: Vec<Step> },
    /// Vote no, unless you have voted.
    Refuse { txn: EntryId },
    /// It is committed, or aborted.
    Finish { txn: EntryId, commit: bool },
    /// All transactions of this incarnation up to this one are over everywhere.
    Forget { upto: EntryId },
}

/// What a group has voted. The first vote stands.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs)]
pub enum Voted {
    /// With what its reads have found.
    Yes(Vec<Option<Bytes>>),
    No,
    /// It was ended already.
    Over {
        commit: bool,
        found: Vec<Option<Bytes>>,
    },
    /// It is over, and how is forgotten.
    Gone,
    /// There was nothing to vote on.
    Noted,
}

/// A step of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs)]
pub enum Step {
    /// Reads a key.
    Get { key: String },
    /// Writes a key.
    Put { key: String, value: Bytes },
    /// Appends to the value; an absent one counts as empty.
    Append { key: String, value: Bytes },
    /// Adds to a number; an absent one counts as 0. The transaction is not done if less than
    /// `least` would be left.
    Add { key: String, amount: i64, least: Option<i64> },
    /// Removes the first line of the value, and reads it.
    Take { key: String },
}

impl Step {
    /// Bytes of its value.
    fn size(&self) -> usize {
        match self {
            Step::Put { value, .. } | Step::Append { value, .. } => value.len(),
            Step::Get { .. } | Step::Add { .. } | Step::Take { .. } => 0,
        }
    }

    /// The key that it concerns.
    pub fn key(&self) -> &str {
        match self {
            Step::Get { key }
            | Step::Put { key, .. }
            | Step::Append { key, .. }
            | Step::Add { key, .. }
            | Step::Take { key } => key,
        }
    }
}

impl Op {
    /// The key that it concerns; empty if it concerns several, or the cluster.
    pub fn key(&self) -> &str {
        match self {
            Op::Get { key, .. }
            | Op::Put { key, .. }
            | Op::Cas { key, .. }
            | Op::Append { key, .. }
            | Op::Delete { key } => key,
            Op::Txn { .. } | Op::Reconfigure { .. } | Op::Part(_) => "",
        }
    }

    /// Whether it only looks.
    pub fn is_read(&self) -> bool {
        matches!(self, Op::Get { .. })
    }

    /// Bytes of the key and the values.
    pub fn size(&self) -> usize {
        self.key().len()
            + match self {
                Op::Get { .. } | Op::Delete { .. } => 0,
                Op::Reconfigure { nodes, .. } => nodes.values().map(|member| 16 + member.address.len()).sum(),
                Op::Put { value, .. } | Op::Append { value, .. } => value.len(),
                Op::Cas { expected, new, .. } => expected.as_ref().map_or(0, Bytes::len) + new.len(),
                Op::Part(Part::Vote { steps, .. }) => Op::Txn { steps: steps.clone() }.size(),
                Op::Part(_) => 0,
                Op::Txn { steps } => steps.iter().map(|step| 16 + step.key().len() + step.size()).sum(),
            }
    }
}

/// An operation of a client. `(client, seq)` is applied once; `seq` 0 means "no session".
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Command {
    /// Who asks.
    pub client: u64,
    /// The client's own count, from 1; a retry keeps it.
    pub seq: u64,
    /// What to do.
    pub op: Op,
}

impl Command {
    /// Whether running it twice cannot be told from running it once: reads, whatever the session
    /// table guards, and changes of membership, which name what they replace.
    pub fn may_be_sent_again(&self) -> bool {
        self.seq != 0 || self.op.is_read() || matches!(self.op, Op::Reconfigure { .. } | Op::Part(_))
    }
}

/// How a client wants its command to be served.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Terms {
    /// How long the node may keep trying (`None`: `Timing::deadline`).
    pub deadline: Option<Duration>,
    /// Rather refuse than forward to the leader.
    pub no_forward: bool,
    /// The client's signature (Byzantine agreement).
    pub seal: Seal,
    /// How many copies it waits for, where copies agree later.
    pub level: Level,
    /// How a transaction over several groups keeps its promise.
    pub style: Style,
    /// The newest that the client has been shown by any node, where copies agree later.
    pub seen: Stamp,
}

/// Names one proposal, or one forwarded command, for ever.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EntryId {
    /// Node that made it.
    pub node: NodeId,
    /// That node's incarnation.
    pub epoch: u64,
    /// A counter within the incarnation.
    pub n: u64,
}

/// A value that consensus can choose for a slot.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Entry {
    /// Tells two proposals of equal commands apart.
    pub id: EntryId,
    /// `None` is a no-op: it fills a gap, or serves as a new leader's barrier.
    pub command: Option<Command>,
}

impl Entry {
    /// Whether it is a change of membership, whether or not that counts.
    pub fn is_change(&self) -> bool {
        matches!(&self.command, Some(Command { op: Op::Reconfigure { .. }, .. }))
    }

    /// Whether it is the stop-sign of configuration `config`.
    pub fn ends(&self, config: u64) -> bool {
        let op = self.command.as_ref().map(|command| &command.op);
        matches!(op, Some(Op::Reconfigure { from, .. }) if *from == config)
    }

    /// Bytes it takes, roughly.
    pub fn size(&self) -> usize {
        48 + self.command.as_ref().map_or(0, |command| command.op.size())
    }
}

/// `command 7 of client 3 (2.1.41)`: the last three numbers are its [`EntryId`].
impl std::fmt::Display for Entry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let EntryId { node, epoch, n } = self.id;
        match &self.command {
            None => write!(f, "a no-op ({node}.{epoch}.{n})"),
            Some(Command { client, seq, .. }) => {
                write!(f, "command {seq} of client {client} ({node}.{epoch}.{n})")
            }
        }
    }
}

/// What a command came to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs)]
pub enum Output {
    /// Of a read.
    Value(Option<Bytes>),
    /// Of a compare-and-set: whether it swapped, and what it found.
    Cas { swapped: bool, found: Option<Bytes> },
    /// Of a transaction: whether it was done, and what each [`Step::Get`] and [`Step::Take`] found.
    Txn { done: bool, found: Vec<Option<Bytes>> },
    /// Of a part in a transaction.
    Voted(Voted),
    /// Of everything else.
    Done,
}

/// Why there is no output.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Failure {
    /// Definitely not applied: this node does not lead and did not forward.
    NotLeader,
    /// Definitely not applied: the request is malformed; why.
    Invalid(String),
    /// Definitely not applied: there was no room, or no time, to propose it; which.
    Overloaded(&'static str),
    /// Whether it was or will be applied is unknown; why.
    Unknown(&'static str),
    /// A newer command of this client was applied; the reply to this one is no longer kept.
    StaleSeq,
}

impl Failure {
    /// Whether the command certainly has no effect, now or later.
    pub fn is_definite(&self) -> bool {
        matches!(self, Failure::NotLeader | Failure::Invalid(_) | Failure::Overloaded(_))
    }
}

/// The way by which a command was served.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Path {
    /// Not served.
    #[default]
    None,
    /// Proposed under a ballot that was already prepared.
    OneRtt,
    /// Waited for its own prepare phase.
    TwoRtt,
    /// Decided by a proposal and two votes of each node (Byzantine agreement).
    ThreeDelays,
    /// From the leader's state, under its lease.
    LeaseRead,
    /// From the leader's state, after a round of heartbeats.
    ReadIndex,
    /// From this replica's state, after a majority was asked.
    QuorumRead,
    /// From this replica's state.
    StaleRead,
    /// A duplicate, answered from the session table.
    Retry,
    /// By one copy, or a note, where copies agree later.
    Any,
    /// By one copy.
    One,
    /// By more than half of the copies.
    Quorum,
    /// By all copies.
    All,
}

impl Path {
    /// All but [`Path::None`].
    pub const SERVED: [Path; 12] = [
        Path::OneRtt,
        Path::TwoRtt,
        Path::ThreeDelays,
        Path::LeaseRead,
        Path::ReadIndex,
        Path::QuorumRead,
        Path::StaleRead,
        Path::Retry,
        Path::Any,
        Path::One,
        Path::Quorum,
        Path::All,
    ];

    /// Name on the wire.
    pub fn name(self) -> &'static str {
        match self {
            Path::None => "",
            Path::OneRtt => "1-rtt",
            Path::TwoRtt => "2-rtt",
            Path::ThreeDelays => "1.5-rtt",
            Path::LeaseRead => "lease-read",
            Path::ReadIndex => "read-index",
            Path::QuorumRead => "quorum-read",
            Path::StaleRead => "stale-read",
            Path::Retry => "retry",
            Path::Any => "any",
            Path::One => "one",
            Path::Quorum => "quorum",
            Path::All => "all",
        }
    }

    /// The path called `name`; [`Path::None`] for any other.
    pub fn named(name: &str) -> Path {
        Path::SERVED.into_iter().find(|path| path.name() == name).unwrap_or_default()
    }
}

/// How a command was served; durations were measured at the proposer.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Served {
    /// By which way.
    pub path: Path,
    /// It reached the proposer through another node.
    pub forwarded: bool,
    /// Where it is in the log, or for a local read the newest applied slot.
    pub slot: Slot,
    /// Under which ballot it was proposed.
    pub ballot: Ballot,
    /// Node that proposed or answered.
    pub node: NodeId,
    /// Waiting before it was proposed.
    pub queue: Duration,
    /// From the proposal (Basic Paxos: from the first prepare) until it was known to be chosen.
    pub commit: Duration,
    /// Of `commit`: until its own prepare phase was over, zero under a ballot that was already
    /// prepared.
    pub phase1: Duration,
    /// The proposer's own fsync of the entry; zero if the others were faster.
    pub fsync: Duration,
    /// From known-chosen until applied.
    pub apply: Duration,
    /// Prepare rounds that this command needed.
    pub rounds: u32,
    /// Of the version that was written or found, where copies agree later.
    pub stamp: Stamp,
}

/// The answer to a command.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Reply {
    /// What came of it.
    pub result: Result<Output, Failure>,
    /// How it was served.
    pub served: Served,
    /// Believed leader, 0 if none; meaningful with [`Failure::NotLeader`].
    pub leader_hint: NodeId,
}
