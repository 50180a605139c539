//! Keeps a [`Disk`] equal to a real directory.
//!
//! The effect of a traced call is read back from the file system, so no call has to be emulated. Any
//! other change is found by [`Mirror::scan`] and counts as durable, since its sync may be unseen too.

use super::{
    content::{self, Content, PAGE, Page},
    disk::{Attributes, Disk, Entry, Id, Inode, Kind, ROOT},
    file::{File, Sequence},
};
use crate::FileSystem;
use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    fs::{self, Metadata},
    io::{self, ErrorKind},
    ops::Range,
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
    time::SystemTime,
};

/// The most memory that the pages of all recordings may take.
pub(super) const MOST_MEMORY: u64 = 4 << 30;

/// A device and an inode number.
type Number = (u64, u64);

fn number(about: &Metadata) -> Number {
    (about.dev(), about.ino())
}

fn attributes(about: &Metadata) -> Attributes {
    let modified = about.modified().unwrap_or(SystemTime::UNIX_EPOCH);
    Attributes { mode: about.mode(), owner: (about.uid(), about.gid()), modified }
}

/// Treats a file that is gone as no error.
fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        other => other.map(Some),
    }
}

pub(super) struct Mirror {
    pub(super) root: PathBuf,
    pub(super) disk: Disk,
    /// The inodes that have a name.
    ids: BTreeMap<Number, Id>,
    /// The files that can change without a call, and are read again by every scan.
    unseen: BTreeMap<Id, Unseen>,
}

/// A file whose writes cannot be seen.
pub(super) struct Unseen {
    /// As crash points have it.
    pub(super) name: String,
    /// Whether that ends with its last writable mapping. Asynchronous writes have no end that can be seen.
    pub(super) is_only_mapped: bool,
}

impl Mirror {
    /// All that the directory has is durable.
    pub(super) fn new(root: &Path, model: FileSystem) -> io::Result<Mirror> {
        let (root, about) = (root.canonicalize()?, fs::metadata(root)?);
        if !about.is_dir() {
            return Err(ErrorKind::NotADirectory.into());
        }
        let (disk, ids) = (Disk::new(model, attributes(&about)), [(number(&about), ROOT)].into());
        let mut mirror = Mirror { root, disk, ids, unseen: BTreeMap::new() };
        mirror.scan()?;
        Ok(mirror)
    }

    pub(super) fn id(&self, about: &Metadata) -> Option<Id> {
        let id = *self.ids.get(&number(about))?;
        let type_of = |mode: u32| mode & 0o170_000;
        (type_of(self.disk.inode(id).attributes.mode) == type_of(about.mode())).then_some(id)
    }

    /// From now on the file is kept as it is in every image.
    pub(super) fn mark_unseen(&mut self, id: Id, mut unseen: Unseen) {
        unseen.is_only_mapped &= self.unseen.get(&id).is_none_or(|earlier| earlier.is_only_mapped);
        self.unseen.insert(id, unseen);
    }

    pub(super) fn is_unseen(&self, id: Id) -> bool {
        self.unseen.contains_key(&id)
    }

    pub(super) fn unseen_names(&self) -> impl Iterator<Item = &String> {
        self.unseen.values().map(|unseen| &unseen.name)
    }

    /// Follows files again whose inode numbers are no longer `mapped`. Call it right after a scan.
    pub(super) fn release_unmapped(&mut self, mapped: &BTreeSet<u64>) {
        let still: BTreeSet<Id> =
            self.ids.iter().filter(|((_, inode), _)| mapped.contains(inode)).map(|(_, id)| *id).collect();
        self.unseen.retain(|id, unseen| !unseen.is_only_mapped || still.contains(id));
    }

    pub(super) fn has_unseen(&self) -> bool {
        !self.unseen.is_empty()
    }

    /// Finds all changes that no traced call made. Returns whether the content of a file has changed.
    pub(super) fn scan(&mut self) -> io::Result<bool> {
        let (mut named, mut has_changed) = (BTreeSet::from([ROOT]), false);
        let mut open = vec![(ROOT, self.root.clone())];
        self.refresh(ROOT, &self.root.clone(), &fs::metadata(&self.root)?)?;
        while let Some((directory, path)) = open.pop() {
            let mut gone = self.disk.entries(directory).cloned().unwrap_or_default();
            let mut changes = Vec::new();
            for entry in if_present(fs::read_dir(&path))?.into_iter().flatten() {
                let (name, path) = entry.map(|entry| (entry.file_name(), entry.path()))?;
                let Some(about) = if_present(fs::symlink_metadata(&path))? else { continue };
                let id = self.adopt(&path, &about)?;
                if named.insert(id) {
                    has_changed |= self.refresh(id, &path, &about)?;
                    open.extend(about.is_dir().then_some((id, path)));
                }
                if gone.remove(&name) != Some(id) {
                    changes.push(Entry { directory, name, inode: Some(id) });
                }
            }
            changes.extend(gone.into_keys().map(|name| Entry { directory, name, inode: None }));
            for entry in changes {
                self.disk.set(entry);
                self.disk.commit(self.disk.sequence());
            }
        }
        self.forget_all_but(&named);
        Ok(has_changed)
    }

    fn forget_all_but(&mut self, named: &BTreeSet<Id>) {
        self.ids.retain(|_, id| named.contains(id));
        self.unseen.retain(|id, _| named.contains(id));
        self.disk.drop_unreachable(named);
    }

    /// The inode of a file, which is added with its present content if it is new.
    fn adopt(&mut self, path: &Path, about: &Metadata) -> io::Result<Id> {
        if let Some(id) = self.id(about) {
            return Ok(id);
        }
        let kind = match about.file_type() {
            kind if kind.is_dir() => Kind::Directory(BTreeMap::new()),
            kind if kind.is_symlink() => Kind::SymbolicLink(fs::read_link(path)?),
            kind if kind.is_file() => {
                Kind::File(File::durable(read(path, &Content::default())?.unwrap_or_default()))
            }
            _ => Kind::Special,
        };
        let id = self.disk.add(Inode { kind, attributes: attributes(about) });
        self.ids.insert(number(about), id);
        Ok(id)
    }

    /// Reads a file again if it may have changed without a traced call. Returns whether it has.
    pub(super) fn refresh(&mut self, id: Id, path: &Path, about: &Metadata) -> io::Result<bool> {
        let (known, now) = (self.disk.inode(id), attributes(about));
        let may_differ = matches!(&known.kind, Kind::File(file)
            if file.current().len() != about.len() || known.attributes.modified != now.modified);
        if known.attributes != now {
            self.disk.inode_mut(id).into_iter().for_each(|inode| inode.attributes = now);
        }
        if may_differ || self.is_unseen(id) { self.read_again(id, path) } else { Ok(false) }
    }

    /// Replaces a file's content, and takes it for durable, if it has changed or is unseen.
    pub(super) fn read_again(&mut self, id: Id, path: &Path) -> io::Result<bool> {
        let is_unseen = self.is_unseen(id);
        let Some(file) = self.disk.file_mut(id) else { return Ok(false) };
        let changed = read(path, file.current())?;
        let differs = changed.is_some();
        match changed {
            Some(content) => *file = File::durable(content),
            None if is_unseen => file.sync(Sequence::MAX),
            None => {}
        }
        Ok(differs)
    }

    /// A call has written these bytes of a file, or changed only its size.
    pub(super) fn written(&mut self, id: Id, real: &fs::File, bytes: Range<u64>) -> io::Result<()> {
        let (about, sequence) = (real.metadata()?, self.disk.next_sequence());
        if self.is_unseen(id) {
            return Ok(());
        }
        let mut pages = Vec::new();
        read_pages(real, bytes.start..bytes.end.min(about.len()), &mut |index, page| {
            pages.push((index, Page::new(page)));
        })?;
        let Some(Inode { kind: Kind::File(file), attributes: known }) = self.disk.inode_mut(id) else {
            return Ok(());
        };
        *known = attributes(&about);
        if !pages.is_empty() || about.len() != file.current().len() {
            file.change(sequence, about.len(), pages);
        }
        Ok(())
    }

    /// One call has changed these entries, each given by its directory, its name and a path to it.
    pub(super) fn entries_changed(&mut self, names: Vec<(Id, OsString, PathBuf)>) -> io::Result<()> {
        let (mut after, mut before, mut needs_scan) = (Vec::new(), Vec::new(), false);
        for (directory, name, path) in names {
            let about = if_present(fs::symlink_metadata(&path))?;
            // A directory may have been moved in with its contents.
            needs_scan |= about.as_ref().is_some_and(|it| it.is_dir() && self.id(it).is_none())
                && fs::read_dir(&path)?.next().is_some();
            let inode = about.map(|about| self.adopt(&path, &about)).transpose()?;
            let old = self.disk.entries(directory).and_then(|entries| entries.get(&name).copied());
            if old != inode {
                before.extend(old);
                after.push(Entry { directory, name, inode });
            }
        }
        before.retain(|old| after.iter().all(|entry| entry.inode != Some(*old)));
        self.disk.change(after);
        if needs_scan {
            self.scan()?;
        } else if !before.is_empty() {
            // The kernel reuses the number of a deleted file at once.
            let (mut named, mut open) = (BTreeSet::new(), vec![ROOT]);
            while let Some(id) = open.pop() {
                named.insert(id);
                open.extend(self.disk.entries(id).into_iter().flat_map(BTreeMap::values));
            }
            self.forget_all_but(&named);
        }
        Ok(())
    }
}

/// Reads a file, and returns its content unless that is still `old`, whose other pages it shares.
fn read(path: &Path, old: &Content) -> io::Result<Option<Content>> {
    let named = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
    let Some(real) = if_present(fs::File::open(path)).map_err(named)? else { return Ok(None) };
    let (len, mut at) = (real.metadata()?.len(), 0);
    // Large files are read for every snapshot, so an unchanged page must cost no more than a comparison.
    let (mut known, mut changed) = (old.pages().iter().peekable(), Vec::new());
    while let Some(data) = next_data(&real, at, len) {
        at = data.end;
        read_pages(&real, data, &mut |index, bytes| {
            while let Some((hole, _)) = known.next_if(|(other, _)| **other < index) {
                changed.push((*hole, Page::zeros()));
            }
            if known.next_if(|(other, _)| **other == index).is_none_or(|(_, page)| page.bytes != *bytes) {
                changed.push((index, Page::new(bytes)));
            }
        })
        .map_err(named)?;
    }
    changed.extend(known.map(|(hole, _)| (*hole, Page::zeros())).filter(|(index, _)| index * PAGE < len));
    if len == old.len() && changed.iter().all(|(index, page)| *old.page(*index) == page.bytes) {
        return Ok(None);
    }
    let mut content = old.clone();
    content.resize(len);
    changed.into_iter().for_each(|(index, page)| content.set_page(index, page));
    Ok(Some(content))
}

/// The next range below `len` that is no hole.
fn next_data(file: &fs::File, at: u64, len: u64) -> Option<Range<u64>> {
    use rustix::fs::{SeekFrom, seek};
    let start = match seek(file, SeekFrom::Data(at)) {
        Err(rustix::io::Errno::NXIO) => return None,
        found => found.unwrap_or(at),
    };
    Some(start..seek(file, SeekFrom::Hole(start)).unwrap_or(len).min(len)).filter(|data| !data.is_empty())
}

/// Reads the pages that overlap a range of bytes.
fn read_pages(
    file: &fs::File,
    bytes: Range<u64>,
    each: &mut dyn FnMut(u64, &content::Bytes),
) -> io::Result<()> {
    const BATCH: u64 = 64;
    let end = if bytes.is_empty() { 0 } else { bytes.end.div_ceil(PAGE) };
    let mut buffer = vec![0; (BATCH.min(end.saturating_sub(bytes.start / PAGE)) * PAGE) as usize];
    for first in (bytes.start / PAGE..end).step_by(BATCH as usize) {
        if content::memory() > MOST_MEMORY {
            let limit = MOST_MEMORY >> 30;
            return Err(io::Error::other(format!("the data does not fit into {limit} GiB of memory")));
        }
        let buffer = &mut buffer[..(BATCH.min(end - first) * PAGE) as usize];
        let mut filled = 0;
        while let count @ 1.. = file.read_at(&mut buffer[filled..], first * PAGE + filled as u64)? {
            filled += count;
        }
        buffer[filled..].fill(0);
        (first..).zip(buffer.as_chunks().0).for_each(|(index, page)| each(index, page));
    }
    Ok(())
}
