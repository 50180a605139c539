//! What a node writes down before it speaks, and what it knows again after a restart.
//!
//! ```text
//! Start{epoch 3} Promised{7.2} Accepted{slot 41, 7.2, e} Accepted{slot 42, 7.2, e'} Commit{41}
//!                            fold
//! Durable { epoch: 3, promised: 7.2, votes: {41: e, 42: e'}, chosen: {}, commit: 41 }
//! ```
//!
//! [`Record::Commit`] is a hint and never waited for: it may be old, but what it says is true,
//! because the records before it are in the log too. No file format: that is `wal`.

use std::sync::Arc;
use std::time::Duration;

use sorted::Map;

use super::ballot::{Ballot, NodeId, Slot};
use super::block::BftRecord;
use super::command::Entry;
use super::config::Config;
use super::joining::Forgotten;
use super::message::{Scope, Vote};
use super::snapshot::Snapshot;
use crate::eventual::{Kept, StoreRecord};

/// One line of a node's diary.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs)]
pub enum Record {
    /// A new incarnation, which may grant leases of this length.
    Start { epoch: u64, lease: Duration },
    /// No ballot below this one will be helped in these slots.
    Promised { ballot: Ballot, scope: Scope },
    /// Voted.
    Accepted(Vote),
    /// The votes from this slot on are gone: another leader's log takes their place (Raft).
    Cut { from: Slot },
    /// Learned from others; the own vote differs or is missing.
    Chosen { slot: Slot, entry: Arc<Entry> },
    /// All slots up to here are chosen, with the values of the records before this one.
    Commit { slot: Slot },
    /// The log begins behind this slot: what was before is in the snapshot, which reaches at least
    /// to here.
    Truncated { slot: Slot },
    /// This incarnation of another node has greeted this one.
    Known { node: NodeId, epoch: u64 },
    /// This node has lost what it had written, up to these bounds, and has no vote; or (`None`) it
    /// has one again.
    Forgotten(Option<Forgotten>),
    /// Only under Byzantine agreement.
    Bft(BftRecord),
    /// Only of copies that agree later.
    Store(StoreRecord),
    /// Of one of several groups.
    Group(u32, Box<Record>),
}

/// All that survives a crash.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Durable {
    /// Number of starts so far. (The first of a node that joins is drawn, so that no other disk has
    /// had it.)
    pub epoch: u64,
    /// The first incarnation of this disk, as far as it knows.
    pub first: u64,
    /// Longest lease that an earlier incarnation may have granted.
    pub lease: Duration,
    /// Highest promise for all slots.
    pub promised: Ballot,
    /// Highest promise for single slots (Basic Paxos).
    pub promised_at: Map<Slot, Ballot>,
    /// The newest vote for each slot.
    pub votes: Map<Slot, Vote>,
    /// Values learned from others.
    pub chosen: Map<Slot, Arc<Entry>>,
    /// All up to here is chosen.
    pub commit: Slot,
    /// The log begins behind this slot.
    pub truncated: Slot,
    /// The newest incarnations of the others that were heard of.
    pub known: Map<NodeId, u64>,
    /// What was lost, if this node has no vote for that reason.
    pub forgotten: Option<Forgotten>,
    /// The blocks that are decided, in their order (Byzantine agreement).
    pub blocks: Vec<BftRecord>,
    /// What was said of the next one.
    pub said: Vec<BftRecord>,
    /// Copies that agree later.
    pub store: Kept,
    /// The logs of several groups.
    pub groups: Map<u32, Durable>,
    /// The newest snapshot beside the log.
    pub snapshot: Option<Arc<Snapshot>>,
}

impl Durable {
    /// Takes one record in.
    pub fn apply(&mut self, record: Record) {
        match record {
            Record::Start { epoch, lease } => {
                self.epoch = self.epoch.max(epoch);
                self.first = if self.first == 0 { epoch } else { self.first.min(epoch) };
                self.lease = self.lease.max(lease);
            }
            Record::Promised { ballot, scope: Scope::From(_) } => self.promised = self.promised.max(ballot),
            Record::Promised { ballot, scope: Scope::Only(slot) } => {
                let promised = self.promised_at.entry(slot).or_default();
                *promised = (*promised).max(ballot);
            }
            Record::Accepted(vote) => {
                // The raise of the promise that comes with a vote is done by the acceptor, who
                // knows the protocol.
                self.votes.insert(vote.slot, vote);
            }
            Record::Cut { from } => drop(self.votes.split_off(&from)),
            Record::Chosen { slot, entry } => {
                self.chosen.insert(slot, entry);
            }
            Record::Commit { slot } => self.commit = self.commit.max(slot),
            Record::Known { node, epoch } => {
                let known = self.known.entry(node).or_default();
                *known = (*known).max(epoch);
            }
            Record::Forgotten(forgotten) => self.forgotten = forgotten,
            Record::Bft(record @ BftRecord::Decided { .. }) => {
                self.blocks.push(record);
                self.said.clear();
            }
            Record::Bft(record) => self.said.push(record),
            Record::Store(record) => self.store.apply(record),
            Record::Group(group, record) => self.groups.entry(group).or_default().apply(*record),
            // It begins a log that takes the place of the one before.
            Record::Truncated { slot } => {
                *self = Durable { truncated: slot, snapshot: self.snapshot.take(), ..Durable::default() };
            }
        }
    }

    /// The value of `slot`, if these records prove that it is chosen.
    pub fn known(&self, slot: Slot) -> Option<&Arc<Entry>> {
        let voted = || self.votes.get(&slot).filter(|_| slot <= self.commit).map(|vote| &vote.entry);
        self.chosen.get(&slot).or_else(voted)
    }

    /// Begins an incarnation, unless the directory is empty and there are others to ask first
    /// whether they know this node: see `joining`.
    pub fn start(&mut self, config: &Config) -> Option<Record> {
        if self.epoch == 0 && (config.groups > 1 || !config.protocol.remembers_for_others()) {
            // No answer could be believed, or helped. A node that has lost its disk begins as an
            // incarnation that no other disk had, so that it is heard, and repeats no stamp.
            self.epoch = config.nonce >> 12;
            return Some(self.begin_incarnation(config.timing.lease));
        }
        let asks = self.epoch == 0 && config.others().next().is_some();
        (!asks).then(|| self.begin_incarnation(config.timing.lease))
    }

    /// Counts a new start. The record must be on disk before the node says a word: the epoch is in
    /// every [`super::EntryId`], and two incarnations with one epoch could take each other's
    /// answers.
    pub fn begin_incarnation(&mut self, lease: Duration) -> Record {
        self.epoch += 1;
        Record::Start { epoch: self.epoch, lease }
    }
}

impl FromIterator<Record> for Durable {
    fn from_iter<T: IntoIterator<Item = Record>>(records: T) -> Self {
        let mut durable = Durable::default();
        records.into_iter().for_each(|record| durable.apply(record));
        durable
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::Protocol::{Bft, MultiPaxos};

    #[test]
    fn a_node_with_an_empty_disk_asks_the_others_or_draws_its_incarnation() {
        let starts_as = |epoch, nodes, protocol, groups| {
            let config = Config { groups, nonce: 77 << 12, ..Config::new(1, 1..=nodes, protocol) };
            let mut disk = Durable { epoch, ..Durable::default() };
            disk.start(&config).map(|_| disk.epoch)
        };
        assert_eq!(starts_as(0, 3, MultiPaxos, 1), None);
        assert_eq!(starts_as(0, 1, MultiPaxos, 1), Some(1));
        assert_eq!([starts_as(0, 3, MultiPaxos, 2), starts_as(0, 4, Bft, 1)], [Some(78); 2]);
        assert_eq!([starts_as(5, 3, MultiPaxos, 1), starts_as(5, 4, Bft, 1)], [Some(6); 2]);
    }
}
