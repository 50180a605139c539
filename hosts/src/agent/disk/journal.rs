//! The changes to directories that a power failure may still undo, and which of them a sync commits.
//!
//! No I/O happens here. The caller attaches a `T` to each change, and gets it back when the change is
//! committed or lost. The pending changes of any one directory are always its latest, so they can be
//! undone in reverse order whatever has been committed elsewhere.

use super::undo::dice;
use crate::FileSystem;
use std::collections::{BTreeSet, VecDeque};

/// Beyond either bound the oldest changes are committed, as the kernel's writeback would.
pub(super) const MAX_CHANGES: usize = 1024;
const MAX_BYTES: u64 = 512 << 20;

/// What a change means for the tree of directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The same directories exist, under the same parents.
    Entry,
    CreatesDirectory,
    /// A directory is removed, replaced or moved to another parent.
    DetachesDirectory,
}

/// One atomic change.
pub(super) struct Change<T> {
    /// The directories whose entries change. They differ only for a rename.
    pub directories: [u64; 2],
    pub kind: Kind,
    /// The storage that `undo` holds on to.
    pub bytes: u64,
    pub undo: T,
}

/// A sync under way, which covers the changes with lower numbers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ticket(u64);

pub(super) struct Journal<T> {
    model: FileSystem,
    recorded: u64,
    /// With their numbers, oldest first.
    pending: VecDeque<(u64, Change<T>)>,
}

impl<T> Journal<T> {
    pub(super) fn new(model: FileSystem) -> Self {
        Journal { model, recorded: 0, pending: VecDeque::new() }
    }

    /// Adds a change. Returns those that are committed to stay within the bounds.
    #[must_use]
    pub(super) fn record(&mut self, change: Change<T>) -> Vec<T> {
        self.pending.push_back((self.recorded, change));
        self.recorded += 1;
        let mut bytes = 0;
        let fits = |(_, change): &&(u64, Change<T>)| {
            bytes += change.bytes;
            bytes <= MAX_BYTES
        };
        let kept = self.pending.iter().rev().take(MAX_CHANGES).take_while(fits).count();
        self.commit_oldest(self.pending.len() - kept)
    }

    pub(super) fn sync_begin(&self) -> Ticket {
        Ticket(self.recorded)
    }

    /// A sync of this directory, or else of a file, has succeeded. Returns the changes that it commits.
    #[must_use]
    pub(super) fn sync_end(&mut self, ticket: Ticket, directory: Option<u64>) -> Vec<T> {
        let covered = self.pending.partition_point(|(number, _)| *number < ticket.0);
        match (self.model, directory) {
            (FileSystem::Strict, None) => Vec::new(),
            (FileSystem::Strict, Some(directory)) => self.commit_directory(covered, directory),
            (FileSystem::Ordered | FileSystem::DurableEntries, _) => self.commit_oldest(covered),
        }
    }

    #[must_use]
    pub(super) fn commit_all(&mut self) -> Vec<T> {
        self.commit_oldest(self.pending.len())
    }

    /// Removes a seeded suffix of the pending changes, usually all, and returns it newest first.
    #[must_use]
    pub(super) fn lose(&mut self, seed: u64) -> Vec<T> {
        let choices = self.pending.len() as u64 + 1;
        let kept = if dice(seed, 0).is_multiple_of(3) { dice(seed, 1) % choices } else { 0 };
        self.pending.drain(kept as usize..).rev().map(|(_, change)| change.undo).collect()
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
            assert!(journal.record(change(*directories, *kind, number)).is_empty());
        }
        journal
    }

    #[test]
    fn a_sync_commits_only_what_came_before_it_began() {
        for model in [FileSystem::Ordered, FileSystem::Strict] {
            let mut journal = journal(model, &[([1, 1], Kind::Entry)]);
            let ticket = journal.sync_begin();
            assert!(journal.record(change([1, 1], Kind::Entry, 1)).is_empty());
            assert_eq!(journal.sync_end(ticket, Some(1)), [0]);
        }
    }

    #[test]
    fn a_new_directory_needs_a_sync_of_its_parent_unless_a_file_was_moved() {
        for (last, committed) in [([2, 2], vec![1]), ([3, 2], vec![1, 0])] {
            let changes = [([1, 1], Kind::CreatesDirectory), (last, Kind::Entry)];
            let mut journal = journal(FileSystem::Strict, &changes);
            assert_eq!(journal.sync_end(journal.sync_begin(), Some(2)), committed);
        }
    }

    #[test]
    fn the_oldest_changes_are_committed_at_either_bound() {
        let mut journal = journal(FileSystem::Strict, &[([1, 1], Kind::Entry); MAX_CHANGES]);
        let large = |undo| Change { bytes: MAX_BYTES, ..change([1, 1], Kind::Entry, undo) };
        assert_eq!(journal.record(large(5000)), [0]);
        assert_eq!(journal.record(large(5001)).last(), Some(&5000));
        assert_eq!(journal.commit_all(), [5001]);
    }

    #[test]
    fn every_suffix_may_be_lost_and_the_longest_usually_is() {
        let mut times = [0; 4];
        for seed in 0..200 {
            let lost = journal(FileSystem::Ordered, &[([1, 1], Kind::Entry); 3]).lose(seed);
            assert_eq!(lost, [2, 1, 0][..lost.len()]);
            times[lost.len()] += 1;
        }
        assert!(!times.contains(&0) && times[3] > 120, "{times:?}");
    }
}
