//! All files that a recording follows, by their inode numbers: those in the data directories, and those that
//! may be moved there.
//!
//! Stores to a shared mapping are no system calls. Such a file is *polled*: it is read again before each sync
//! and snapshot and before it loses its name, and the pages that differ count as unsynced writes.

use super::{
    disk::{Id, Inode},
    file::File,
    inode::{Audit, Number, attributes, number},
    mirror::{Context, Mirror, Place},
    outside::Outside,
    readback::{self, WHOLE},
};
use crate::{FileSystem, durability::Sequence};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, Metadata},
    io,
    ops::Range,
    path::{Path, PathBuf},
    time::SystemTime,
};

/// The descriptors that the tester needs besides those of polled files.
const OTHER_DESCRIPTORS: u64 = 1024;

#[derive(Default)]
pub(super) struct Tracked {
    pub(super) mirrors: Vec<Mirror>,
    outside: Outside,
    polled: BTreeMap<Number, Polled>,
    sequence: Sequence,
    /// When everything last counted as synced.
    since: Option<SystemTime>,
}

struct Polled {
    real: fs::File,
    /// Whether polling ends with its last writable mapping. A `splice` has no end that is seen.
    is_only_mapped: bool,
}

/// A file of the model, and the real one. While that is open, its number is not reused.
pub(super) struct Opened {
    pub(super) number: Number,
    real: fs::File,
}

impl Tracked {
    pub(super) fn watch(&mut self, root: &Path, model: FileSystem) -> io::Result<()> {
        self.mirrors.push(Mirror::new(root, model)?);
        self.since = Some(SystemTime::now());
        Ok(())
    }

    /// Reads a directory again after a power failure, which has left all of it durable.
    pub(super) fn watch_again(&mut self, node: usize) -> io::Result<()> {
        let old = &self.mirrors[node];
        self.polled.retain(|number, _| old.by_number(*number).is_none());
        self.mirrors[node] = Mirror::new(&old.root, old.disk.model())?;
        Ok(())
    }

    /// A sync that begins now covers the changes up to this one.
    pub(super) fn sequence(&self) -> Sequence {
        self.sequence
    }

    fn next_sequence(&mut self) -> Sequence {
        self.sequence += 1;
        self.sequence
    }

    fn with_mirror<T>(
        &mut self,
        node: usize,
        is_deep: bool,
        work: impl FnOnce(&mut Mirror, &mut Context<'_>) -> T,
    ) -> T {
        let (sequence, audit) = (self.next_sequence(), Audit { since: self.since, is_deep });
        let is_polled = &|number| self.polled.contains_key(&number);
        work(&mut self.mirrors[node], &mut Context { audit, sequence, outside: &mut self.outside, is_polled })
    }

    /// The node and the inode, if it has a name in a data directory.
    pub(super) fn named(&self, number: Number) -> Option<(usize, Id)> {
        self.mirrors.iter().enumerate().find_map(|(node, mirror)| Some((node, mirror.by_number(number)?)))
    }

    /// The node and one of the names that a file has in its data directory.
    pub(super) fn name(&self, number: Number) -> Option<(usize, PathBuf)> {
        let (node, id) = self.named(number)?;
        Some((node, self.mirrors[node].disk.path(id)?))
    }

    fn inode(&self, number: Number) -> Option<&Inode> {
        self.named(number)
            .map(|(node, id)| self.mirrors[node].disk.inode(id))
            .or_else(|| self.outside.get(number))
    }

    fn inode_mut(&mut self, number: Number) -> Option<&mut Inode> {
        match self.named(number) {
            Some((node, id)) => self.mirrors[node].disk.inode_mut(id),
            None => self.outside.get_mut(number),
        }
    }

    fn change(&mut self, number: Number, change: impl FnOnce(&mut File, Sequence)) {
        let sequence = self.next_sequence();
        if let Some(file) = self.inode_mut(number).and_then(Inode::file_mut) {
            change(file, sequence);
        }
    }

    pub(super) fn is_followed(&self, number: Number) -> bool {
        self.inode(number).is_some()
    }

    /// The size of a file in the model.
    pub(super) fn len(&self, number: Number) -> u64 {
        self.inode(number).and_then(Inode::file).map_or(0, |file| file.current().len())
    }

    /// The node and the inode that a path leads to, if that is in a data directory.
    pub(super) fn resolve(&mut self, path: &Path, about: &Metadata) -> io::Result<Option<(usize, Id)>> {
        let find = |all: &[Mirror]| all.iter().enumerate().find_map(|(node, it)| Some((node, it.id(about)?)));
        if find(&self.mirrors).is_none()
            && let Ok(real) = path.canonicalize()
            && let Some(node) = self.mirrors.iter().position(|mirror| real.starts_with(&mirror.root))
        {
            // No traced call has made it.
            self.with_mirror(node, false, Mirror::scan)?;
        }
        Ok(find(&self.mirrors))
    }

    /// Opens a file that a call is about to change, if it is followed.
    pub(super) fn open(&mut self, path: &Path) -> io::Result<Option<Opened>> {
        let Some(about) = fs::metadata(path).ok().filter(Metadata::is_file) else { return Ok(None) };
        let (number, is_named) = (number(&about), self.resolve(path, &about)?.is_some());
        if !is_named && self.mirrors.iter().any(|mirror| mirror.has_device(number.0)) {
            self.outside.touch(&about);
        }
        let Some(known) = self.inode(number) else { return Ok(None) };
        let real = match fs::File::open(path) {
            Err(_) if !is_named => {
                self.outside.take(&about);
                return Ok(None);
            }
            real => real?,
        };
        if !self.polled.contains_key(&number)
            && let Some((found, _)) =
                (Audit { since: self.since, is_deep: false }).check(known, path, &about)?
            && let Some(inode) = self.inode_mut(number)
        {
            *inode = found;
        }
        Ok(Some(Opened { number, real }))
    }

    /// A call has changed a file, and so its modification time.
    fn changed(&mut self, file: &Opened, about: &Metadata, change: impl FnOnce(&mut File, Sequence)) {
        self.change(file.number, change);
        self.inode_mut(file.number).into_iter().for_each(|inode| inode.attributes = attributes(about));
    }

    pub(super) fn written(&mut self, file: &Opened, bytes: Range<u64>) -> io::Result<()> {
        let about = file.real.metadata()?;
        let bytes = bytes.start..bytes.end.min(about.len());
        let pages = readback::pages(&file.real, bytes.clone())?;
        if !pages.is_empty() {
            self.changed(file, &about, |file, sequence| file.write(sequence, bytes, pages));
        }
        Ok(())
    }

    /// `allocated` is the end of the blocks that the call has reserved.
    pub(super) fn resized(&mut self, file: &Opened, allocated: Option<u64>) -> io::Result<()> {
        let about = file.real.metadata()?;
        self.changed(file, &about, |file, sequence| {
            allocated.into_iter().for_each(|end| file.unsynced.allocate(end));
            file.truncate(sequence, about.len());
        });
        Ok(())
    }

    /// A call has changed unknown bytes of a file, by remapping them or else by writing them.
    pub(super) fn rewritten(&mut self, file: &Opened, is_remap: bool) -> io::Result<()> {
        let Some(known) = self.inode(file.number).and_then(Inode::file) else { return Ok(()) };
        if let Some(found) = readback::difference(&file.real, known.current(), WHOLE)? {
            let change = if is_remap { File::remap } else { File::store };
            self.changed(file, &file.real.metadata()?, |file, sequence| {
                change(file, sequence, found.len, found.pages)
            });
        }
        Ok(())
    }

    /// One call has changed these entries of a node. If files that have lost their names there `live_on`
    /// elsewhere, they are followed further.
    pub(super) fn entries_changed(
        &mut self,
        node: usize,
        places: Vec<Place>,
        live_on: bool,
    ) -> io::Result<()> {
        for (number, inode) in
            self.with_mirror(node, false, |mirror, context| mirror.entries_changed(places, context))?
        {
            match live_on {
                true => self.outside.insert(number, inode),
                false => drop(self.polled.remove(&number)),
            }
        }
        Ok(())
    }

    /// From now on the file can change without a call.
    pub(super) fn start_polling(&mut self, Opened { number, real }: Opened, is_only_mapped: bool) {
        crate::descriptors::reserve(OTHER_DESCRIPTORS + 2 * self.polled.len() as u64);
        // Readahead would fill the holes of a preallocated file with cached zeros, which are then read each time.
        #[cfg(target_os = "linux")]
        let _ = rustix::fs::fadvise(&real, 0, None, rustix::fs::Advice::Random);
        self.polled.entry(number).or_insert(Polled { real, is_only_mapped }).is_only_mapped &= is_only_mapped;
    }

    pub(super) fn polled(&self) -> impl Iterator<Item = Number> {
        self.polled.keys().copied()
    }

    /// A mapped file of this node whose size no call explains. A store to a mapping cannot change that.
    pub(super) fn resized_mapping(&self, node: usize) -> Option<PathBuf> {
        let is_resized = |(number, polled): &(&Number, &Polled)| {
            polled.is_only_mapped && polled.real.metadata().is_ok_and(|it| it.len() != self.len(**number))
        };
        let mut names = self.polled.iter().filter(is_resized).filter_map(|(number, _)| self.name(*number));
        names.find(|(owner, _)| *owner == node).map(|(_, name)| name)
    }

    /// Stops polling the files whose inode numbers are no longer `mapped`. Call it right after a poll.
    pub(super) fn release_unmapped(&mut self, mapped: &BTreeSet<u64>) {
        self.polled.retain(|(_, inode), polled| !polled.is_only_mapped || mapped.contains(inode));
    }

    /// Reads these bytes of a file again, if it is polled.
    pub(super) fn poll(&mut self, number: Number, bytes: Range<u64>) -> io::Result<()> {
        let Some(polled) = self.polled.get(&number) else { return Ok(()) };
        let Some(known) = self.inode(number).and_then(Inode::file) else {
            self.polled.remove(&number);
            return Ok(());
        };
        if let Some(found) = readback::difference(&polled.real, known.current(), bytes)? {
            self.change(number, |file, sequence| file.store(sequence, found.len, found.pages));
        }
        Ok(())
    }

    pub(super) fn poll_all(&mut self) -> io::Result<()> {
        Vec::from_iter(self.polled()).into_iter().try_for_each(|number| self.poll(number, WHOLE))
    }

    /// A sync of these bytes of a file, or of a directory, has succeeded. It `began` at this sequence.
    pub(super) fn synced(&mut self, number: Number, bytes: Range<u64>, began: Sequence) {
        if self.inode(number).and_then(Inode::file).is_some_and(|file| !file.unsynced.is_empty()) {
            self.change(number, |file, _| file.unsynced.sync_range(began, bytes));
        }
        match self.named(number) {
            Some((node, id)) => self.mirrors[node].disk.synced(began, Some(id)),
            // It may be on the same file system.
            None => self.mirrors.iter_mut().for_each(|mirror| mirror.disk.synced(began, None)),
        }
    }

    /// A sync of this file has failed, and its pages count as clean.
    pub(super) fn abandon(&mut self, number: Number) {
        self.change(number, |file, _| file.unsynced.abandon());
    }

    /// Makes the changes of entries up to `sequence` durable.
    pub(super) fn commit(&mut self, sequence: Sequence) {
        self.mirrors.iter_mut().for_each(|mirror| mirror.disk.commit(sequence));
    }

    /// `sync` or `syncfs` has returned.
    pub(super) fn synced_all(&mut self, began: Sequence) {
        self.mirrors.iter_mut().for_each(|mirror| mirror.disk.sync_all(began));
        self.outside.inodes().filter_map(Inode::file_mut).for_each(|file| file.unsynced.sync(began));
    }

    /// Takes all that has been written for durable, whoever wrote it.
    pub(super) fn write_back(&mut self) -> io::Result<()> {
        self.poll_all()?;
        self.synced_all(self.sequence);
        for mirror in &mut self.mirrors {
            mirror.disk.explain_all();
            mirror.has_assumed_commit = false;
        }
        self.since = Some(SystemTime::now());
        Ok(())
    }

    /// Makes the model equal to the directories, which no node may be able to change meanwhile.
    pub(super) fn audit(&mut self, is_deep: bool) -> io::Result<()> {
        (0..self.mirrors.len()).try_for_each(|node| self.audit_one(node, is_deep))
    }

    /// The same for one directory.
    pub(super) fn audit_one(&mut self, node: usize, is_deep: bool) -> io::Result<()> {
        const SCANS: usize = 20;
        let is_its = |number: &Number| self.named(*number).is_none_or(|(owner, _)| owner == node);
        Vec::from_iter(self.polled().filter(is_its))
            .into_iter()
            .try_for_each(|number| self.poll(number, WHOLE))?;
        // Two scans that agree show a state that has existed.
        let mut scans = 0;
        while self.with_mirror(node, is_deep && scans == 0, Mirror::scan)? {
            scans += 1;
            if scans == SCANS {
                return Err(io::Error::other("a process that is not part of a node keeps changing them"));
            }
        }
        Ok(())
    }
}
