//! The Raft log in memory: a snapshot, the entries after it, and the hard state.

use raft::{
    GetEntriesContext, RaftState, Storage, StorageError,
    prelude::{Entry, HardState, Snapshot},
};

pub struct Log {
    /// Its metadata has the members. Before the first snapshot, its index is 0.
    pub snapshot: Snapshot,
    pub entries: Vec<Entry>,
    pub state: HardState,
}

impl Log {
    pub fn snapshot_index(&self) -> u64 {
        self.snapshot.get_metadata().index
    }

    /// Makes a snapshot the start of the log. Later entries stay if they continue it.
    pub fn start_at(&mut self, snapshot: Snapshot) {
        let last = snapshot.get_metadata();
        if self.entries.first().is_some_and(|first| first.index <= last.index) {
            let at = self.entries.iter().position(|it| (it.index, it.term) == (last.index, last.term));
            self.entries.drain(..at.map_or(self.entries.len(), |at| at + 1));
        }
        self.snapshot = snapshot;
    }

    /// Adds entries, in place of all those from their first index on.
    pub fn append(&mut self, new: &[Entry]) {
        if let Some(first) = new.first() {
            self.entries.truncate(self.entries.partition_point(|it| it.index < first.index));
            self.entries.extend_from_slice(new);
        }
    }

    fn position(&self, index: u64) -> raft::Result<usize> {
        Ok(index.checked_sub(self.snapshot_index() + 1).ok_or(StorageError::Compacted)? as usize)
    }
}

impl Storage for Log {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.state.clone(), self.snapshot.get_metadata().get_conf_state().clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        let range = self.position(low)?..self.position(high)?;
        let mut entries = self.entries.get(range).ok_or(StorageError::Unavailable)?.to_vec();
        raft::util::limit_size(&mut entries, max_size.into());
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index == self.snapshot_index() {
            return Ok(self.snapshot.get_metadata().term);
        }
        Ok(self.entries.get(self.position(index)?).ok_or(StorageError::Unavailable)?.term)
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.snapshot_index() + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.snapshot_index() + self.entries.len() as u64)
    }

    fn snapshot(&self, at_least: u64, _to: u64) -> raft::Result<Snapshot> {
        if self.snapshot_index() < at_least.max(1) {
            return Err(StorageError::SnapshotTemporarilyUnavailable.into());
        }
        Ok(self.snapshot.clone())
    }
}
