//! The model of one data directory: its inodes, and the changes of entries that are not durable yet. Pure.

use super::file::File;
use crate::{
    FileSystem,
    durability::{
        Sequence,
        journal::{self, Change, Journal},
        page::PAGE,
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    path::PathBuf,
    sync::Arc,
    time::SystemTime,
};

/// An inode. Unlike the kernel's numbers, it is never used again.
pub(super) type Id = u64;
pub(super) const ROOT: Id = 0;

#[derive(Clone)]
pub(super) struct Inode {
    pub(super) kind: Kind,
    pub(super) attributes: Attributes,
    /// Whether it has changed in a way that no traced call explains.
    pub(super) is_unexplained: bool,
}

impl Inode {
    pub(super) fn file(&self) -> Option<&File> {
        if let Kind::File(file) = &self.kind { Some(file) } else { None }
    }

    pub(super) fn file_mut(&mut self) -> Option<&mut File> {
        if let Kind::File(file) = &mut self.kind { Some(file) } else { None }
    }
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
    /// It tells a file from an earlier one with the same number. Not every file system has it.
    pub(super) born: Option<SystemTime>,
}

/// A name in a directory, and the inode that it leads to.
#[derive(Clone)]
pub(super) struct Entry {
    pub(super) directory: Id,
    pub(super) name: OsString,
    pub(super) inode: Option<Id>,
}

#[derive(Clone)]
pub(super) struct Disk {
    model: FileSystem,
    inodes: BTreeMap<Id, Arc<Inode>>,
    last_id: Id,
    /// Each change has its entries as they were before.
    journal: Journal<Arc<[Entry]>>,
}

impl Disk {
    pub(super) fn new(model: FileSystem, attributes: Attributes) -> Disk {
        let root = Inode { kind: Kind::Directory(BTreeMap::new()), attributes, is_unexplained: false };
        Disk { model, inodes: [(ROOT, Arc::new(root))].into(), last_id: ROOT, journal: Journal::new(model) }
    }

    pub(super) fn model(&self) -> FileSystem {
        self.model
    }

    pub(super) fn inode(&self, id: Id) -> &Inode {
        &self.inodes[&id]
    }

    pub(super) fn inode_mut(&mut self, id: Id) -> Option<&mut Inode> {
        self.inodes.get_mut(&id).map(Arc::make_mut)
    }

    pub(super) fn replace(&mut self, id: Id, inode: Inode) {
        self.inodes.insert(id, Arc::new(inode));
    }

    pub(super) fn entries(&self, id: Id) -> Option<&BTreeMap<OsString, Id>> {
        match &self.inodes.get(&id)?.kind {
            Kind::Directory(entries) => Some(entries),
            _ => None,
        }
    }

    /// Adds an inode that has no name yet.
    pub(super) fn add(&mut self, inode: Inode) -> Id {
        self.last_id += 1;
        self.replace(self.last_id, inode);
        self.last_id
    }

    /// One of the paths of an inode.
    pub(super) fn path(&self, id: Id) -> Option<PathBuf> {
        let mut open = vec![(ROOT, PathBuf::new())];
        while let Some((directory, path)) = open.pop() {
            for (name, inode) in self.entries(directory)? {
                if *inode == id {
                    return Some(path.join(name));
                }
                open.extend(self.entries(*inode).map(|_| (*inode, path.join(name))));
            }
        }
        None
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
    pub(super) fn change(&mut self, sequence: Sequence, after: Vec<Entry>) {
        let before: Arc<[Entry]> = after.iter().map(|entry| self.set(entry.clone())).collect();
        let Some((first, last)) = before.first().zip(before.last()) else { return };
        let is_directory = |entry: &Entry| entry.inode.is_some_and(|inode| self.entries(inode).is_some());
        let stays =
            |old: &Entry| after.iter().any(|new| new.inode == old.inode && new.directory == old.directory);
        let kind = if before.iter().any(|old| is_directory(old) && !stays(old)) {
            journal::Kind::DetachesDirectory
        } else if after.iter().any(is_directory) {
            journal::Kind::CreatesDirectory
        } else {
            journal::Kind::Entry
        };
        let removed = before.iter().filter(|old| after.iter().all(|new| new.inode != old.inode));
        let removed = removed.filter_map(|old| self.inode(old.inode?).file());
        let bytes = removed.map(|file| file.current().pages().len() as u64 * PAGE).sum();
        let directories = [first.directory, last.directory];
        drop(self.journal.record(sequence, Change { directories, kind, bytes, undo: before }));
    }

    /// Makes the changes of entries up to `sequence` durable.
    pub(super) fn commit(&mut self, sequence: Sequence) {
        drop(self.journal.commit(sequence));
    }

    /// A sync of this inode, or of another file on the same file system, has returned.
    pub(super) fn synced(&mut self, began: Sequence, id: Option<Id>) {
        let directory = id.filter(|id| self.entries(*id).is_some());
        drop(self.journal.sync(began, directory));
    }

    /// `sync` or `syncfs` has returned.
    pub(super) fn sync_all(&mut self, began: Sequence) {
        self.commit(began);
        let dirty =
            self.inodes.values_mut().filter(|it| it.file().is_some_and(|file| !file.unsynced.is_empty()));
        dirty.filter_map(|inode| Arc::make_mut(inode).file_mut()).for_each(|file| file.unsynced.sync(began));
    }

    /// Forgets which inodes have changed without a call.
    pub(super) fn explain_all(&mut self) {
        let marked = self.inodes.values_mut().filter(|inode| inode.is_unexplained);
        marked.for_each(|inode| Arc::make_mut(inode).is_unexplained = false);
    }

    /// Drops the inodes that no power failure can bring back. `named` are those that have a name.
    pub(super) fn drop_unreachable(&mut self, named: &BTreeSet<Id>) {
        if self.uncommitted() == 0 {
            self.inodes.retain(|id, _| named.contains(id));
        }
    }

    /// Whether a power failure can keep one part of a file's unsynced data and lose another.
    pub(super) fn can_tear(&self) -> bool {
        self.inodes.values().filter_map(|inode| inode.file()).any(|file| file.unsynced.spans_pages())
    }

    /// How many changes of entries a power failure can undo.
    pub(super) fn uncommitted(&self) -> usize {
        self.journal.pending().len()
    }

    /// Whether it can undo the change with this sequence.
    pub(super) fn can_undo(&self, sequence: Sequence) -> bool {
        self.journal.is_pending(sequence)
    }

    /// Undoes the uncommitted changes of entries, apart from the oldest that are `kept`.
    pub(super) fn lose_entries(&mut self, kept: usize) {
        for before in self.journal.lose(kept) {
            before.iter().rev().for_each(|entry| drop(self.set(entry.clone())));
        }
    }
}
