//! The model of one data directory: its inodes, and the changes of entries that are not durable yet. Pure.

use super::file::{File, Sequence};
use crate::FileSystem;
use rand::{Rng, RngExt};
use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    path::PathBuf,
    sync::Arc,
    time::SystemTime,
};

/// Older changes count as committed, as they would be by the file system's journal.
const MOST_UNCOMMITTED: usize = 4096;

/// An inode. Unlike the kernel's numbers, it is never used again.
pub(super) type Id = u64;
pub(super) const ROOT: Id = 0;

#[derive(Clone)]
pub(super) struct Inode {
    pub(super) kind: Kind,
    pub(super) attributes: Attributes,
}

#[derive(Clone)]
pub(super) enum Kind {
    File(File),
    Directory(BTreeMap<OsString, Id>),
    SymbolicLink(PathBuf),
    /// A socket, a named pipe or a device.
    Special,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) struct Attributes {
    /// With the type of the file, as in `st_mode`.
    pub(super) mode: u32,
    pub(super) owner: (u32, u32),
    pub(super) modified: SystemTime,
}

/// A name in a directory, and the inode that it leads to.
#[derive(Clone)]
pub(super) struct Entry {
    pub(super) directory: Id,
    pub(super) name: OsString,
    pub(super) inode: Option<Id>,
}

/// One atomic change of entries.
#[derive(Clone)]
struct Change {
    sequence: Sequence,
    before: Vec<Entry>,
    /// Whether it removes a directory or gives it another parent, which depends on every earlier change.
    detaches_directory: bool,
    adds_directory: bool,
}

#[derive(Clone)]
pub(super) struct Disk {
    model: FileSystem,
    inodes: BTreeMap<Id, Arc<Inode>>,
    uncommitted: Vec<Arc<Change>>,
    sequence: Sequence,
}

impl Disk {
    pub(super) fn new(model: FileSystem, attributes: Attributes) -> Disk {
        let root = Inode { kind: Kind::Directory(BTreeMap::new()), attributes };
        Disk { model, inodes: [(ROOT, Arc::new(root))].into(), uncommitted: Vec::new(), sequence: 0 }
    }

    /// A sync that begins now covers the changes up to this one.
    pub(super) fn sequence(&self) -> Sequence {
        self.sequence
    }

    pub(super) fn next_sequence(&mut self) -> Sequence {
        self.sequence += 1;
        self.sequence
    }

    pub(super) fn inode(&self, id: Id) -> &Inode {
        &self.inodes[&id]
    }

    pub(super) fn inode_mut(&mut self, id: Id) -> Option<&mut Inode> {
        self.inodes.get_mut(&id).map(Arc::make_mut)
    }

    pub(super) fn file_mut(&mut self, id: Id) -> Option<&mut File> {
        match &mut self.inode_mut(id)?.kind {
            Kind::File(file) => Some(file),
            _ => None,
        }
    }

    pub(super) fn entries(&self, id: Id) -> Option<&BTreeMap<OsString, Id>> {
        match &self.inodes.get(&id)?.kind {
            Kind::Directory(entries) => Some(entries),
            _ => None,
        }
    }

    /// Adds an inode that has no name yet.
    pub(super) fn add(&mut self, inode: Inode) -> Id {
        let id = self.next_sequence();
        self.inodes.insert(id, Arc::new(inode));
        id
    }

    /// Sets an entry durably, and returns it as it was.
    pub(super) fn set(&mut self, entry: Entry) -> Entry {
        let inode = match (self.inode_mut(entry.directory).map(|it| &mut it.kind), entry.inode) {
            (Some(Kind::Directory(entries)), Some(inode)) => entries.insert(entry.name.clone(), inode),
            (Some(Kind::Directory(entries)), None) => entries.remove(&entry.name),
            _ => None,
        };
        Entry { inode, ..entry }
    }

    /// Sets entries in one atomic change, which a power failure may undo.
    pub(super) fn change(&mut self, after: Vec<Entry>) {
        let before: Vec<Entry> = after.iter().map(|entry| self.set(entry.clone())).collect();
        if self.model == FileSystem::DurableEntries || before.is_empty() {
            return;
        }
        let detaches_directory = before.iter().any(|old| {
            old.inode.is_some_and(|inode| self.entries(inode).is_some())
                && !after.iter().any(|new| new.inode == old.inode && new.directory == old.directory)
        });
        let adds_directory =
            after.iter().any(|new| new.inode.is_some_and(|inode| self.entries(inode).is_some()));
        let sequence = self.next_sequence();
        self.uncommitted.push(Arc::new(Change { sequence, before, detaches_directory, adds_directory }));
        if self.uncommitted.len() > MOST_UNCOMMITTED {
            self.uncommitted.remove(0);
        }
    }

    /// Makes the changes of entries up to `sequence` durable.
    pub(super) fn commit(&mut self, sequence: Sequence) {
        self.uncommitted.retain(|change| change.sequence > sequence);
    }

    /// A sync of anything on this file system has returned.
    pub(super) fn synced_anything(&mut self, sequence: Sequence) {
        if self.model == FileSystem::Ordered {
            self.commit(sequence);
        }
    }

    /// A sync of a file or a directory has returned.
    pub(super) fn sync(&mut self, id: Id, sequence: Sequence) {
        self.file_mut(id).into_iter().for_each(|file| file.sync(sequence));
        self.synced_anything(sequence);
        // A change needs the earlier ones in each of its directories. A move also needs a path to its
        // destination, or the file would have neither name.
        let (mut directories, mut everything, mut has_move) = (BTreeSet::from([id]), false, false);
        self.uncommitted.reverse();
        self.uncommitted.retain(|change| {
            let touched: BTreeSet<Id> = change.before.iter().map(|entry| entry.directory).collect();
            let is_committed = change.sequence <= sequence
                && (everything || has_move && change.adds_directory || !touched.is_disjoint(&directories));
            if is_committed {
                everything |= change.detaches_directory;
                has_move |= touched.len() > 1;
                directories.extend(touched);
            }
            !is_committed
        });
        self.uncommitted.reverse();
    }

    /// `sync` or `syncfs` has returned.
    pub(super) fn sync_all(&mut self, sequence: Sequence) {
        self.commit(sequence);
        let is_dirty = |inode: &Inode| matches!(&inode.kind, Kind::File(file) if file.has_pending());
        let dirty: Vec<Id> = self.inodes.iter().filter(|(_, it)| is_dirty(it)).map(|(id, _)| *id).collect();
        dirty.into_iter().for_each(|id| self.sync(id, sequence));
    }

    /// Drops the inodes that no power failure can bring back. `named` are those that have a name.
    pub(super) fn drop_unreachable(&mut self, named: &BTreeSet<Id>) {
        if self.uncommitted.is_empty() {
            self.inodes.retain(|id, _| named.contains(id));
        }
    }

    /// Undoes the changes of entries that are not durable, or the last ones of them that `rng` draws.
    /// Returns how many.
    pub(super) fn lose_entries(&mut self, rng: Option<&mut (dyn Rng + '_)>) -> usize {
        let kept = rng.map_or(0, |rng| rng.random_range(0..=self.uncommitted.len()));
        let lost = self.uncommitted.split_off(kept);
        for entry in lost.iter().rev().flat_map(|change| change.before.iter().rev()) {
            self.set(entry.clone());
        }
        lost.len()
    }
}
