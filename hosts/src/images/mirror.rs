//! Keeps a [`Disk`] equal to a real directory.
//!
//! The effect of a traced call is read back from the file system, so no call has to be emulated. Any
//! other change is found by [`Mirror::scan`].

use super::{
    disk::{Disk, Entry, Id, Inode, Kind, ROOT},
    inode::{Audit, Number, attributes, if_present, number},
    outside::Outside,
};
use crate::{FileSystem, durability::Sequence};
use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    fs::{self, Metadata},
    io::{self, ErrorKind},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

pub(super) struct Mirror {
    pub(super) root: PathBuf,
    pub(super) disk: Disk,
    /// The inodes that have a name.
    ids: BTreeMap<Number, Id>,
    /// Whether a change that no call explains has made earlier changes of entries count as durable.
    pub(super) has_assumed_commit: bool,
}

/// What a mirror needs of the rest of the recording.
pub(super) struct Context<'a> {
    pub(super) audit: Audit,
    pub(super) sequence: Sequence,
    pub(super) outside: &'a mut Outside,
    /// Whether a file changes without calls, and is read by other means than the audit.
    pub(super) is_polled: &'a dyn Fn(Number) -> bool,
}

/// An entry that a call may change: its directory, its name and a path to it.
pub(super) type Place = (Id, OsString, PathBuf);

impl Mirror {
    /// All that the directory has is durable.
    pub(super) fn new(root: &Path, model: FileSystem) -> io::Result<Mirror> {
        let (root, about) = (root.canonicalize()?, fs::metadata(root)?);
        if !about.is_dir() {
            return Err(ErrorKind::NotADirectory.into());
        }
        let (disk, ids) = (Disk::new(model, attributes(&about)), [(number(&about), ROOT)].into());
        let (mut mirror, audit) =
            (Mirror { root, disk, ids, has_assumed_commit: false }, Audit { since: None, is_deep: false });
        mirror.scan(&mut Context {
            audit,
            sequence: 0,
            outside: &mut Outside::default(),
            is_polled: &|_| false,
        })?;
        Ok(mirror)
    }

    pub(super) fn by_number(&self, number: Number) -> Option<Id> {
        self.ids.get(&number).copied()
    }

    pub(super) fn id(&self, about: &Metadata) -> Option<Id> {
        let id = self.by_number(number(about))?;
        let type_of = |mode: u32| mode & 0o170_000;
        (type_of(self.disk.inode(id).attributes.mode) == type_of(about.mode())).then_some(id)
    }

    /// Whether a file on this device can be renamed into the directory.
    pub(super) fn has_device(&self, device: u64) -> bool {
        self.ids.range((device, 0)..=(device, u64::MAX)).next().is_some()
    }

    /// Finds all changes that no traced call made. Returns whether the content of a file has changed.
    pub(super) fn scan(&mut self, context: &mut Context<'_>) -> io::Result<bool> {
        let root = self.root.clone();
        self.audit(ROOT, &root, &fs::metadata(&root)?, context)?;
        let has_changed = self.scan_below(ROOT, root, context, false)?;
        self.forget_unnamed();
        Ok(has_changed)
    }

    /// `has_moved_in` says that a traced call has brought the directory here, with all that is in it.
    fn scan_below(
        &mut self,
        top: Id,
        path: PathBuf,
        context: &mut Context<'_>,
        has_moved_in: bool,
    ) -> io::Result<bool> {
        let (mut seen, mut has_changed, mut open) = (BTreeSet::from([top]), false, vec![(top, path)]);
        while let Some((directory, path)) = open.pop() {
            let mut gone = self.disk.entries(directory).cloned().unwrap_or_default();
            let mut changes = Vec::new();
            for entry in if_present(fs::read_dir(&path))?.into_iter().flatten() {
                let (name, path) = entry.map(|entry| (entry.file_name(), entry.path()))?;
                let Some(about) = if_present(fs::symlink_metadata(&path))? else { continue };
                let id = self.adopt(&path, &about, context)?;
                if seen.insert(id) {
                    has_changed |= self.audit(id, &path, &about, context)?;
                    open.extend(about.is_dir().then_some((id, path)));
                }
                if gone.remove(&name) != Some(id) {
                    changes.push(Entry { directory, name, inode: Some(id) });
                }
            }
            changes.extend(gone.into_keys().map(|name| Entry { directory, name, inode: None }));
            for entry in changes {
                // `bind` makes a socket, and is not traced.
                let is_socket =
                    entry.inode.is_some_and(|id| matches!(self.disk.inode(id).kind, Kind::Special));
                if !has_moved_in && !is_socket {
                    self.has_assumed_commit |= self.disk.uncommitted() > 0;
                    entry.inode.into_iter().for_each(|id| self.note_unexplained_name(id, context.audit));
                    self.disk.commit(context.sequence);
                }
                self.disk.set(entry);
            }
        }
        Ok(has_changed)
    }

    /// It matters only if names can be lost. Sockets and pipes hold no data.
    fn note_unexplained_name(&mut self, id: Id, audit: Audit) {
        let can_be_lost = self.disk.model() != FileSystem::DurableEntries;
        if let Some(inode) = self.disk.inode_mut(id).filter(|inode| !matches!(inode.kind, Kind::Special)) {
            inode.is_unexplained |= can_be_lost && audit.is_recent(&inode.attributes);
        }
    }

    /// Returns the files that have lost their last name. The kernel may reuse their numbers at once.
    fn forget_unnamed(&mut self) -> Vec<(Number, Inode)> {
        let (mut named, mut open) = (BTreeSet::new(), vec![ROOT]);
        while let Some(id) = open.pop() {
            if named.insert(id) {
                open.extend(self.disk.entries(id).into_iter().flat_map(BTreeMap::values));
            }
        }
        let gone = self.ids.extract_if(.., |_, id| !named.contains(id));
        let files =
            gone.map(|(number, id)| (number, self.disk.inode(id))).filter(|(_, it)| it.file().is_some());
        let files = files.map(|(number, inode)| (number, inode.clone())).collect();
        self.disk.drop_unreachable(&named);
        files
    }

    /// The inode of a file, which is added if it is new here.
    fn adopt(&mut self, path: &Path, about: &Metadata, context: &mut Context<'_>) -> io::Result<Id> {
        if let Some(id) = self.id(about) {
            return Ok(id);
        }
        let inode = context.outside.take(about).map_or_else(|| context.audit.discover(path, about), Ok)?;
        let id = self.disk.add(inode);
        self.ids.insert(number(about), id);
        self.audit(id, path, about, context).map(|_| id)
    }

    /// Compares an inode with the real one. Returns whether its content had changed.
    fn audit(&mut self, id: Id, path: &Path, about: &Metadata, context: &Context<'_>) -> io::Result<bool> {
        let known = self.disk.inode(id);
        let found = match (context.is_polled)(number(about)) {
            true if known.attributes == attributes(about) => None,
            true => Some((Inode { attributes: attributes(about), ..known.clone() }, false)),
            false => context.audit.check(known, path, about)?,
        };
        let Some((inode, differs)) = found else { return Ok(false) };
        self.disk.replace(id, inode);
        Ok(differs)
    }

    /// One call has changed these entries. Returns the files that have lost their last name here.
    pub(super) fn entries_changed(
        &mut self,
        places: Vec<Place>,
        context: &mut Context<'_>,
    ) -> io::Result<Vec<(Number, Inode)>> {
        let (mut after, mut before) = (Vec::new(), Vec::new());
        for (directory, name, path) in places {
            let about = if_present(fs::symlink_metadata(&path))?;
            let is_new_directory = about.as_ref().is_some_and(|it| it.is_dir() && self.id(it).is_none());
            let inode = about.map(|about| self.adopt(&path, &about, context)).transpose()?;
            if let Some(id) = inode.filter(|_| is_new_directory) {
                self.scan_below(id, path, context, true)?;
            }
            let old = self.disk.entries(directory).and_then(|entries| entries.get(&name).copied());
            if old != inode {
                before.extend(old);
                after.push(Entry { directory, name, inode });
            }
        }
        before.retain(|old| after.iter().all(|entry| entry.inode != Some(*old)));
        self.disk.change(context.sequence, after);
        Ok(if before.is_empty() { Vec::new() } else { self.forget_unnamed() })
    }
}
