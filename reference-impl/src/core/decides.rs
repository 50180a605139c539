//! What decides the next slots: all that differs from protocol to protocol.
//!
//! ```text
//! Core      clients, disk before word, learner, catch-up, snapshots, who has a vote; a leader's lease, queue and reads
//!   ↓ command, message, tick, propose          ↑ persist, send_when_durable, learn, apply, answer
//! Decides   MultiPaxos     BasicPaxos     Raft
//! ```

use std::sync::Arc;

use super::ballot::{Ballot, Mono, NodeId, Slot};
use super::clients::Request;
use super::command::{Entry, Op, ReadMode};
use super::message::Message;
use super::{Core, Durable, Protocol, Record, Snapshot};

/// A protocol. It keeps its state in the [`Core`], in a type whose fields only its own module sees.
pub(super) trait Decides {
    /// A client's command has to be decided. With a leader that is the leader's task.
    fn command(&self, core: &mut Core, request: Request, now: Mono) {
        match request.command.op {
            Op::Get { mode: ReadMode::Quorum, .. } => core.quorum_read(request, now),
            _ => core.route(request, now),
        }
    }

    /// A message that only this protocol knows what to do with.
    fn message(&self, core: &mut Core, from: NodeId, message: Message, now: Mono);

    /// Time has passed.
    fn tick(&self, core: &mut Core, now: Mono);

    /// The next moment at which [`Decides::tick`] would do anything.
    fn wakeup(&self, core: &Core) -> Mono;

    /// A step is nearly over: does what has become possible by it.
    fn advance(&self, _core: &mut Core, _now: Mono) {}

    /// Stands for election at once. Nothing, where no node leads.
    fn stand(&self, _core: &mut Core, _now: Mono) {}

    /// This node leads, and has a value for the next slot. Nothing, where no node leads.
    fn propose(&self, _core: &mut Core, _slot: Slot, _entry: Arc<Entry>, _now: Mono) {}

    /// The leader of `ballot` says that everything up to `commit` is chosen.
    fn hear_commit(&self, core: &mut Core, from: NodeId, ballot: Ballot, commit: Slot, now: Mono);

    /// Whether the leader can do without the vote of this member at the moment, and may not be it.
    fn spares(&self, _core: &Core, _node: NodeId, _now: Mono) -> bool {
        false
    }

    /// A round for a candidate that has seen this one.
    fn round_after(&self, seen: u64) -> u64 {
        seen + 1
    }

    /// From which slot on any node may propose beside the leader, if that is so at the moment.
    fn any_from(&self, _core: &Core) -> Option<Slot> {
        None
    }

    /// Whether a node that has promised `promised` refuses the leader of `ballot`.
    fn outranks(&self, promised: Ballot, ballot: Ballot) -> bool {
        promised > ballot
    }

    /// Whether values that others know to be chosen can be learned one by one.
    fn takes_chosen(&self, _core: &Core) -> bool {
        true
    }

    /// This node has started with what its disk remembers.
    fn recovered(&self, _core: &mut Core, _durable: &Durable) {}

    /// A member has greeted this node again as an incarnation that is known here.
    fn greeted_again(&self, _core: &mut Core, _member: NodeId, _now: Mono) {}

    /// This node had lost its disk, has learned everything that its forgotten votes can have been
    /// about, and is about to vote again. Returns what has to be written with that; `None` if that
    /// is not known yet.
    fn votes_again(&self, _core: &mut Core) -> Option<Vec<Record>> {
        Some(Vec::new())
    }

    /// A node without a vote has learned everything up to an entry: under which ballot that was
    /// appended, and its slot.
    fn learned(&self, _core: &mut Core, _end: (Ballot, Slot)) {}

    /// A snapshot of another node, ahead of what was applied here, was put in place.
    fn installed(&self, _core: &mut Core, _snapshot: &Snapshot) {}

    /// The log is about to forget everything up to `floor`.
    fn forgets(&self, _core: &mut Core, _floor: Slot) {}

    /// Under which ballot the entry of an applied slot was appended, if that has to outlive the
    /// log.
    fn ballot_of(&self, _core: &Core, _slot: Slot) -> Ballot {
        Ballot::ZERO
    }
}

impl Protocol {
    pub(super) fn decider(self) -> &'static dyn Decides {
        match self {
            Protocol::MultiPaxos => &super::paxos::MultiPaxos,
            Protocol::BasicPaxos => &super::basic::BasicPaxos,
            Protocol::FastPaxos => &super::fast::FastPaxos,
            Protocol::CheapPaxos => &super::cheap::CheapPaxos,
            Protocol::Raft => &super::raft::Raft,
            Protocol::Bft => &super::bft::Byzantine,
            Protocol::Eventual => unreachable!("a kernel of consensus is not made for it"),
        }
    }
}
