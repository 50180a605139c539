//! The words of copies that agree later: versions, levels, and what copies say and write down.
//!
//! ```text
//! Store{a, 7 by node 2: "x"} →   ← Stored{a, 7}        a copy keeps the greater of two versions
//! Ask{a} →                       ← Tell{a, 7: "x"}
//! Digests →                      ← List{shard, keys}   → Store, Want
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use prost::bytes::Bytes;

use crate::core::{EntryId, NodeId};

/// Names a version for ever: no two writes get the same. The greater one is newer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Stamp {
    /// Nanoseconds since 1970, or more than that; see [`Stamps`].
    pub time: u64,
    /// The node that gave it.
    pub node: NodeId,
    /// That node's incarnation.
    pub epoch: u64,
}

/// What a key holds. Merging two versions is taking the greater one.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version {
    /// When it was written.
    pub stamp: Stamp,
    /// `None`: the key was deleted.
    pub value: Option<Bytes>,
}

impl Version {
    /// Bytes of the value.
    pub fn size(&self) -> usize {
        self.value.as_ref().map_or(0, Bytes::len)
    }
}

/// How many copies a client waits for.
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
pub enum Level {
    /// One replica or, for writes, a hint on the coordinator.
    Any,
    /// One replica.
    One,
    /// A majority of the replicas.
    #[default]
    Quorum,
    /// All replicas.
    All,
}

/// A way by which copies that differ come to agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, clap::ValueEnum, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Repair {
    /// A write is resent until every replica has acknowledged it (hinted handoff).
    Write,
    /// A read updates stale replicas, and waits for as many as its consistency level requires.
    Read,
    /// Read repair without waiting.
    ReadAsync,
    /// Replicas compare digests of their data (anti-entropy).
    Sync,
}

/// Where stamps come from.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, clap::ValueEnum, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "kebab-case")]
pub enum Stamps {
    /// A hybrid logical clock (Kulkarni et al., OPODIS 2014). One round; a write loses to an earlier
    /// one whose clock was ahead.
    #[default]
    Clock,
    /// Like `clock`, but a write that almost all replicas report as outdated gets a new timestamp. One
    /// round if clocks agree. Not linearizable: such a write can take effect twice.
    Raised,
    /// Greater than the newest timestamp of a quorum: an extra round, and no clock (multi-writer ABD;
    /// Attiya, Bar-Noy and Dolev, JACM 1995). Quorum reads and writes are then linearizable.
    Ordered,
}

/// How copies are kept. The same for all nodes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Settings {
    /// How many nodes have a copy of a key, at most.
    pub copies: usize,
    /// How copies come to agree.
    pub repairs: Vec<Repair>,
    /// Between two comparisons that a node begins.
    pub sync_every: Duration,
    /// Where stamps come from.
    pub stamps: Stamps,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            copies: usize::MAX,
            repairs: vec![Repair::Write, Repair::Read, Repair::Sync],
            sync_every: Duration::from_secs(1),
            stamps: Stamps::Clock,
        }
    }
}

/// What copies, and the node that serves a client, say to each other. Any message may be lost,
/// doubled or late. `id` names the client's request, if there is one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs)]
pub enum StoreMessage {
    /// Keep this, unless you have a newer one.
    Store { id: EntryId, key: String, version: Version },
    /// This version or a newer one is on my disk.
    Stored { id: EntryId, key: String, stamp: Stamp },
    /// What do you have?
    Ask { id: EntryId, key: String },
    /// This; it is on my disk.
    Tell { id: EntryId, key: String, version: Option<Version> },
    /// These are the digests of my shards. Do yours differ?
    Digests(Vec<u64>),
    /// Yes: this is what I have in one of them.
    List { shard: u32, keys: Vec<(String, Stamp)> },
    /// You have newer versions of these: send them.
    Want(Vec<String>),
}

impl StoreMessage {
    /// What it is called in counts.
    pub fn kind(&self) -> &'static str {
        match self {
            StoreMessage::Store { .. } => "store",
            StoreMessage::Stored { .. } => "stored",
            StoreMessage::Ask { .. } => "ask",
            StoreMessage::Tell { .. } => "tell",
            StoreMessage::Digests(_) => "digests",
            StoreMessage::List { .. } => "list",
            StoreMessage::Want(_) => "want",
        }
    }

    /// Bytes that it takes, roughly.
    pub fn size(&self) -> usize {
        64 + match self {
            StoreMessage::Store { key, version, .. } => key.len() + version.size(),
            StoreMessage::Tell { key, version, .. } => key.len() + version.as_ref().map_or(0, Version::size),
            StoreMessage::Stored { key, .. } | StoreMessage::Ask { key, .. } => key.len(),
            StoreMessage::Digests(digests) => digests.len() * 8,
            StoreMessage::List { keys, .. } => keys.iter().map(|(key, _)| key.len() + 24).sum(),
            StoreMessage::Want(keys) => keys.iter().map(|key| key.len() + 4).sum(),
        }
    }
}

/// What a node writes down.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs)]
pub enum StoreRecord {
    /// Its copy of a key.
    Copy { key: String, version: Version },
    /// A write that not all copies have confirmed yet.
    Open { key: String, version: Version },
    /// All have confirmed this version.
    Everywhere { key: String, stamp: Stamp },
}

/// What these records add up to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Kept {
    /// The node's copies.
    pub copies: BTreeMap<String, Version>,
    /// Writes that not all copies have confirmed yet.
    pub open: BTreeMap<String, Version>,
}

impl Kept {
    /// Takes one record in.
    pub fn apply(&mut self, record: StoreRecord) {
        match record {
            StoreRecord::Copy { key, version } => drop(self.copies.insert(key, version)),
            StoreRecord::Open { key, version } => drop(self.open.insert(key, version)),
            StoreRecord::Everywhere { key, stamp } => {
                if self.open.get(&key).is_some_and(|open| open.stamp <= stamp) {
                    self.open.remove(&key);
                }
            }
        }
    }
}
