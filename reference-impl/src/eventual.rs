//! Copies that agree later: no leader, no log that all share, and any node serves any client.
//!
//! ```text
//! client ─ put a=1 ─→ node ─ Store ─→ copies ─ Stored ─→ node ─ ok ─→ client    as soon as the client's level is reached
//!                                        ↑ later: write repair, read repair, anti-entropy
//! ```
//!
//! After DeCandia et al., "Dynamo: Amazon's highly available key-value store" (SOSP 2007), with
//! stamps in place of version vectors: of two concurrent writes one supersedes the other. The same
//! inputs always give the same effects, as those of [`crate::core`].

mod copies;
mod repair;
mod requests;
mod words;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub use copies::SHARDS;
pub use requests::NO_COPY;
pub use words::{Kept, Level, Repair, Settings, Stamp, Stamps, StoreMessage, StoreRecord, Version};

use copies::Copies;
use repair::Open;
use requests::Request;

use crate::core::{
    Call, Checkpoint, Config, Durable, Effect, Failure, Input, Message, Mono, NodeId, Output, Record, Reply,
    Served, Status, Token,
};

/// One node, without its surroundings.
///
/// A node that has lost its disk starts without copies, and with an incarnation that no disk had.
/// What it had confirmed is on fewer copies then than clients were told, until the others have
/// repaired it.
#[derive(Clone, Debug)]
pub struct Eventual {
    config: Config,
    epoch: u64,
    /// The highest time of any stamp that this node has given or heard of.
    last: u64,
    copies: Copies,
    open: Open,
    requests: BTreeMap<u64, Request>,
    /// When they run out of time.
    dues: BTreeSet<(Mono, u64)>,
    next_id: u64,
    /// When this node compares its copies with those of another one, and with which.
    sync_at: Mono,
    turn: usize,
    issued: Token,
    persisted: Token,
    /// Own messages that wait for the own disk.
    loopback: BTreeMap<Token, Vec<StoreMessage>>,
    inbox: VecDeque<StoreMessage>,
    /// What is written with the next record.
    unhurried: Vec<StoreRecord>,
    /// Records in the log, at least.
    records: usize,
    effects: Vec<Effect>,
}

impl Eventual {
    /// A node with what its disk remembers. [`Durable::start`] must have been called, and its
    /// record be on disk.
    pub fn new(config: Config, durable: Durable, now: Mono) -> Self {
        let mut node = Eventual {
            epoch: durable.epoch,
            last: 0,
            copies: Copies::new(config.hooks),
            open: Open::default(),
            requests: BTreeMap::new(),
            dues: BTreeSet::new(),
            next_id: 1,
            sync_at: Mono::NEVER,
            turn: config.id as usize,
            issued: 0,
            persisted: 0,
            loopback: BTreeMap::new(),
            inbox: VecDeque::new(),
            unhurried: Vec::new(),
            records: durable.store.copies.len() + durable.store.open.len(),
            effects: Vec::new(),
            config,
        };
        for (key, version) in durable.store.copies {
            node.hear(version.stamp);
            node.copies.put(key, version);
        }
        for (key, version) in durable.store.open {
            node.hear(version.stamp);
            if node.config.hooks.reads_notes() {
                let homes = node.homes(&key);
                node.open.note(&key, (&version, 0), &homes, now, node.config.timing.resend);
            }
        }
        if node.does(Repair::Sync) && node.config.others().next().is_some() {
            node.sync_at = now + node.config.eventual.sync_every;
        }
        node
    }

    /// Takes one input at `now`, by the node's own clock. `effects`, which must be empty, becomes
    /// what is to be done, in order.
    pub fn step_into(&mut self, now: Mono, input: Input, effects: &mut Vec<Effect>) {
        std::mem::swap(&mut self.effects, effects);
        match input {
            Input::Message { from, message: Message::Store(message) } if from != self.config.id => {
                self.on_message(from, message, now);
            }
            Input::Client { call, command, terms, day } => self.on_client(call, command, terms, day, now),
            Input::Tick => {
                self.give_up(now);
                self.resend(now);
                if self.sync_at <= now {
                    self.compare(now);
                }
            }
            Input::Persisted(token) => {
                self.persisted = self.persisted.max(token);
                let later = self.loopback.split_off(&(token + 1));
                let ready = std::mem::replace(&mut self.loopback, later);
                self.inbox.extend(ready.into_values().flatten());
            }
            // There is no leader to hand over, no snapshot, and nothing else to be told.
            Input::Message { .. } | Input::HandOver | Input::SnapshotSaved(_) => {}
        }
        while let Some(message) = self.inbox.pop_front() {
            self.on_message(self.config.id, message, now);
        }
        self.compact_if_due();
        std::mem::swap(&mut self.effects, effects);
    }

    /// The next moment at which a tick would do anything.
    pub fn wakeup(&self) -> Option<Mono> {
        let due = self.dues.first().map_or(Mono::NEVER, |(due, _)| *due);
        let due = due.min(self.open.wakeup()).min(self.sync_at);
        (due != Mono::NEVER).then_some(due)
    }

    /// What this node believes. `applied_hash` is the digest of its copies.
    pub fn status(&self) -> Status {
        let digest = self.copies.digest();
        Status {
            node: self.config.id,
            role: "replica",
            epoch: self.epoch,
            open: self.open.len() as u64,
            applied_hash: digest,
            here: Checkpoint { state: digest, ..Checkpoint::default() },
            unsynced: self.issued - self.persisted,
            members: self.config.members.clone(),
            ..Status::default()
        }
    }

    fn on_message(&mut self, from: NodeId, message: StoreMessage, now: Mono) {
        match message {
            StoreMessage::Store { id, key, version } => {
                self.hear(version.stamp);
                let mut stamp = version.stamp;
                if self.copies.lacks(&key, &version) {
                    self.keep(key.clone(), version);
                } else if self.config.eventual.stamps == Stamps::Raised {
                    stamp = self.copies.get(&key).map_or(stamp, |own| own.stamp);
                }
                // No request waits for what anti-entropy brings.
                if id.node != 0 {
                    self.send_when_durable(from, StoreMessage::Stored { id, key, stamp });
                }
            }
            StoreMessage::Stored { id, key, stamp } => self.on_stored(from, id, key, stamp, now),
            StoreMessage::Ask { id, key } => {
                let version = self.copies.get(&key).cloned();
                self.send_when_durable(from, StoreMessage::Tell { id, key, version });
            }
            StoreMessage::Tell { id, version, .. } => self.on_tell(from, id, version, now),
            StoreMessage::Digests(theirs) => self.on_digests(from, theirs),
            StoreMessage::List { shard, keys } => self.on_list(from, shard as usize, keys),
            StoreMessage::Want(keys) => self.on_want(from, keys),
        }
    }

    fn keep(&mut self, key: String, version: Version) {
        self.persist(vec![StoreRecord::Copy { key: key.clone(), version: version.clone() }]);
        if version.value.is_some() || self.config.hooks.remembers_deletes() {
            self.copies.put(key, version);
        } else {
            self.copies.remove(&key);
        }
    }

    // --- time ------------------------------------------------------------------------------------

    /// No stamp that this node gives is earlier than one that it has heard of.
    fn hear(&mut self, stamp: Stamp) {
        self.last = self.last.max(stamp.time);
    }

    /// A new stamp, at the time of day `day`.
    fn stamp(&mut self, day: u64) -> Stamp {
        self.last = day.max(self.last + 1);
        Stamp { time: self.last, node: self.config.id, epoch: self.epoch }
    }

    // --- places ----------------------------------------------------------------------------------

    /// Whether a node has a copy of what is in this shard.
    fn holds(&self, node: NodeId, shard: usize) -> bool {
        let nodes = self.config.nodes.len();
        let Some(place) = self.config.nodes.iter().position(|other| *other == node) else { return false };
        (place + nodes - shard % nodes) % nodes < self.config.eventual.copies
    }

    fn is_home(&self, node: NodeId, key: &str) -> bool {
        self.holds(node, copies::shard(key))
    }

    /// The nodes that have a copy of this key.
    fn homes(&self, key: &str) -> Vec<NodeId> {
        let shard = copies::shard(key);
        self.config.nodes.iter().copied().filter(|node| self.holds(*node, shard)).collect()
    }

    fn copies_of(&self, key: &str) -> usize {
        self.homes(key).len()
    }

    // --- plumbing --------------------------------------------------------------------------------

    fn answer(&mut self, call: Call, result: Result<Output, Failure>, served: Served) {
        let reply = Box::new(Reply { result, served, leader_hint: 0 });
        self.effects.push(Effect::Reply { call, reply });
    }

    fn persist(&mut self, mut records: Vec<StoreRecord>) {
        records.append(&mut self.unhurried);
        self.issued += 1;
        self.records += records.len();
        let records = records.into_iter().map(Record::Store).collect();
        self.effects.push(Effect::Persist { token: self.issued, records });
    }

    /// Sends a message; with `after`, once that token is on disk.
    fn send(&mut self, to: NodeId, message: StoreMessage, after: Option<Token>) {
        if to != self.config.id {
            self.effects.push(Effect::Send { to, message: Message::Store(message), after });
        } else if let Some(token) = after.filter(|token| *token > self.persisted) {
            self.loopback.entry(token).or_default().push(message);
        } else {
            self.inbox.push_back(message);
        }
    }

    /// Sends once everything that this node has decided to write is on its disk.
    fn send_when_durable(&mut self, to: NodeId, message: StoreMessage) {
        let waits = self.issued > self.persisted && self.config.hooks.answers_after_disk();
        self.send(to, message, waits.then_some(self.issued));
    }

    /// Writes the log anew when most of it is of no use any more.
    fn compact_if_due(&mut self) {
        let every = self.config.snapshot_every as usize;
        let live = self.copies.len() + self.open.len();
        if every == 0 || self.records < every.max(2 * live) {
            return;
        }
        let copy = |(key, version): (&String, &Version)| {
            Record::Store(StoreRecord::Copy { key: key.clone(), version: version.clone() })
        };
        let open = |(key, version): (&String, &Version)| {
            Record::Store(StoreRecord::Open { key: key.clone(), version: version.clone() })
        };
        let lease = self.config.timing.lease;
        let mut records = vec![Record::Truncated { slot: 0 }, Record::Start { epoch: self.epoch, lease }];
        records.extend(self.copies.all().map(copy));
        records.extend(self.open.all().map(open));
        self.unhurried.clear();
        self.issued += 1;
        self.records = live;
        self.effects.push(Effect::Truncate { token: self.issued, records });
    }
}
