//! The changes to directories that a power failure may still undo, and which of them a sync commits.
//!
//! No I/O happens here. The caller attaches a `T` to each change, and gets it back when the change is
//! committed or lost. The pending changes of any one directory are always its latest, so they can be
//! undone in reverse order whatever has been committed elsewhere.

use super::Sequence;
use crate::FileSystem;
use std::collections::{BTreeSet, VecDeque};

/// Beyond either bound the oldest changes are committed, as the kernel's writeback would.
pub(crate) const MAX_CHANGES: usize = 1024;
const MAX_BYTES: u64 = 512 << 20;

/// What a change means for the tree of directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The same directories exist, under the same parents.
    Entry,
    CreatesDirectory,
    /// A directory is removed, replaced or moved to another parent.
    DetachesDirectory,
}

/// One atomic change.
#[derive(Clone)]
pub(crate) struct Change<T> {
    /// The directories whose entries change. They differ only for a rename.
    pub directories: [u64; 2],
    pub kind: Kind,
    /// The storage that `undo` holds on to.
    pub bytes: u64,
    pub undo: T,
}

#[derive(Clone)]
pub(crate) struct Journal<T> {
    model: FileSystem,
    /// With their numbers, oldest first.
    pending: VecDeque<(Sequence, Change<T>)>,
}

impl<T> Journal<T> {
    pub(crate) fn new(model: FileSystem) -> Self {
        Journal { model, pending: VecDeque::new() }
    }

    /// Adds a change. Returns those that are committed to stay within the bounds.
    #[must_use]
    pub(crate) fn record(&mut self, sequence: Sequence, change: Change<T>) -> Vec<T> {
        if self.model == FileSystem::DurableEntries {
            return vec![change.undo];
        }
        self.pending.push_back((sequence, change));
        let mut bytes = 0;
        let fits = |(_, change): &&(Sequence, Change<T>)| {
            bytes += change.bytes;
            bytes <= MAX_BYTES
        };
        let kept = self.pending.iter().rev().take(MAX_CHANGES).take_while(fits).count();
        self.commit_oldest(self.pending.len() - kept)
    }

    /// The changes that are not committed, oldest first.
    pub(crate) fn pending(&self) -> impl ExactSizeIterator<Item = &T> {
        self.pending.iter().map(|(_, change)| &change.undo)
    }

    /// Whether the change with this sequence can still be lost.
    pub(crate) fn is_pending(&self, sequence: Sequence) -> bool {
        self.pending.iter().any(|(number, _)| *number == sequence)
    }

    /// A sync of this directory, or else of a file, that began at `sequence` has succeeded. Returns the
    /// changes that it commits.
    #[must_use]
    pub(crate) fn sync(&mut self, sequence: Sequence, directory: Option<u64>) -> Vec<T> {
        let covered = self.pending.partition_point(|(number, _)| *number <= sequence);
        match (self.model, directory) {
            (FileSystem::Strict, None) => Vec::new(),
            (FileSystem::Strict, Some(directory)) => self.commit_directory(covered, directory),
            (FileSystem::Ordered | FileSystem::DurableEntries, _) => self.commit_oldest(covered),
        }
    }

    /// Commits the changes up to `sequence` in every directory.
    #[must_use]
    pub(crate) fn commit(&mut self, sequence: Sequence) -> Vec<T> {
        self.commit_oldest(self.pending.partition_point(|(number, _)| *number <= sequence))
    }

    /// The power fails, and only the oldest pending changes are `kept`. Returns the others, newest first.
    #[must_use]
    pub(crate) fn lose(&mut self, kept: usize) -> Vec<T> {
        self.pending.drain(kept..).rev().map(|(_, change)| change.undo).collect()
    }

    fn commit_oldest(&mut self, count: usize) -> Vec<T> {
        self.pending.drain(..count).map(|(_, change)| change.undo).collect()
    }

    /// Commits the changes of a directory among the oldest `covered`, and all that they depend on.
    fn commit_directory(&mut self, covered: usize, directory: u64) -> Vec<T> {
        let mut directories = BTreeSet::from([directory]);
        let (mut committed, mut has_move) = (Vec::new(), false);
        for at in (0..covered).rev() {
            let Change { directories: [from, to], kind, .. } = self.pending[at].1;
            // A file that was moved into a directory that is then lost would have neither of its names.
            let may_hold_moved_file = has_move && kind == Kind::CreatesDirectory;
            if !directories.contains(&from) && !directories.contains(&to) && !may_hold_moved_file {
                continue;
            }
            if kind == Kind::DetachesDirectory {
                committed.extend(self.commit_oldest(at + 1));
                break;
            }
            directories.extend([from, to]);
            has_move |= from != to;
            committed.extend(self.pending.remove(at).map(|(_, change)| change.undo));
        }
        committed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(directories: [u64; 2], kind: Kind, undo: usize) -> Change<usize> {
        Change { directories, kind, bytes: 0, undo }
    }

    fn journal(model: FileSystem, changes: &[([u64; 2], Kind)]) -> Journal<usize> {
        let mut journal = Journal::new(model);
        for (number, (directories, kind)) in changes.iter().enumerate() {
            assert!(journal.record(number as u64, change(*directories, *kind, number)).is_empty());
        }
        journal
    }

    #[test]
    fn a_sync_commits_only_what_came_before_it_began() {
        for model in [FileSystem::Ordered, FileSystem::Strict] {
            let mut journal = journal(model, &[([1, 1], Kind::Entry)]);
            assert!(journal.record(1, change([1, 1], Kind::Entry, 1)).is_empty());
            assert_eq!(journal.sync(0, Some(1)), [0]);
        }
    }

    #[test]
    fn a_new_directory_needs_a_sync_of_its_parent_unless_a_file_was_moved() {
        for (last, committed) in [([2, 2], vec![1]), ([3, 2], vec![1, 0])] {
            let changes = [([1, 1], Kind::CreatesDirectory), (last, Kind::Entry)];
            let mut journal = journal(FileSystem::Strict, &changes);
            assert_eq!(journal.sync(1, Some(2)), committed);
        }
    }

    #[test]
    fn the_oldest_changes_are_committed_at_either_bound() {
        let mut journal = journal(FileSystem::Strict, &[([1, 1], Kind::Entry); MAX_CHANGES]);
        let large = |undo| Change { bytes: MAX_BYTES, ..change([1, 1], Kind::Entry, undo) };
        assert_eq!(journal.record(5000, large(5000)), [0]);
        assert_eq!(journal.record(5001, large(5001)).last(), Some(&5000));
        assert_eq!(journal.commit(5001), [5001]);
    }

    #[test]
    fn the_latest_changes_are_lost_first() {
        assert_eq!(journal(FileSystem::Ordered, &[([1, 1], Kind::Entry); 3]).lose(1), [2, 1]);
    }
}
