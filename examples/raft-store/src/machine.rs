//! The replicated state: the values, and what is needed to apply a repeated proposal only once.

use crate::bug::Bug;
use anyhow::Result;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Deserialize, Serialize)]
pub enum Change {
    Put(i64),
    Delete,
    Swap { expected: Option<i64>, new: i64 },
}

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct Outcome {
    /// The value before the change.
    pub found: Option<i64>,
    pub changed: bool,
}

/// The content of a log entry.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Command {
    /// The process that proposed it. Every start of a node has a session of its own.
    pub session: u64,
    pub number: u64,
    /// The process waits for no command with a lower number.
    pub oldest_awaited: u64,
    pub key: String,
    pub change: Change,
}

#[derive(Default, Deserialize, Serialize)]
struct Session {
    oldest_awaited: u64,
    outcomes: BTreeMap<u64, Outcome>,
}

#[derive(Default, Deserialize, Serialize)]
pub struct Machine {
    values: BTreeMap<String, i64>,
    /// How many changes there have been.
    revision: u64,
    sessions: BTreeMap<u64, Session>,
}

impl Machine {
    pub fn get(&self, key: &str) -> Option<i64> {
        self.values.get(key).copied()
    }

    /// Returns nothing for a command that is dropped because its proposer has stopped waiting.
    pub fn apply(&mut self, command: &Command, bug: Bug) -> Option<Outcome> {
        let session = self.sessions.entry(command.session).or_default();
        session.oldest_awaited = session.oldest_awaited.max(command.oldest_awaited);
        session.outcomes = session.outcomes.split_off(&session.oldest_awaited);
        let earlier = session.outcomes.get(&command.number).copied();
        if (earlier.is_some() || command.number < session.oldest_awaited) && bug != Bug::RetryAppliedTwice {
            return earlier;
        }
        let found = self.values.get(&command.key).copied();
        let changed = !matches!(command.change, Change::Swap { expected, .. } if expected != found);
        match command.change {
            _ if !changed => None,
            Change::Put(new) | Change::Swap { new, .. } => self.values.insert(command.key.clone(), new),
            Change::Delete => self.values.remove(&command.key),
        };
        self.revision += u64::from(changed);
        let outcome = Outcome { found, changed };
        session.outcomes.insert(command.number, outcome);
        Some(outcome)
    }

    pub fn digest(&self) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&self.revision.to_le_bytes());
        for (key, value) in &self.values {
            hasher.update(&key.len().to_le_bytes());
            hasher.update(key.as_bytes());
            hasher.update(&value.to_le_bytes());
        }
        hasher.finalize()
    }

    pub fn to_snapshot(&self) -> Result<Vec<u8>> {
        Ok(serde_json::to_vec(self)?)
    }

    pub fn restore(&mut self, snapshot: &[u8], bug: Bug) -> Result<()> {
        let new: Machine = serde_json::from_slice(snapshot)?;
        if bug != Bug::SnapshotMerged {
            self.values.clear();
        }
        self.values.extend(new.values);
        (self.revision, self.sessions) = (new.revision, new.sessions);
        Ok(())
    }
}
