//! Derives the files that a crash leaves from the model of the disks, and writes them out.

use super::{
    content::Content,
    disk::{Attributes, Disk, Id, Kind, ROOT},
    mirror::Mirror,
};
use crate::{
    FileSystem,
    durability::page::{self, PAGE},
};
use anyhow::{Context, Result};
use nemesis::NodeName;
use rand::{Rng, RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::{
    collections::BTreeMap,
    fs::{self, File, Permissions},
    io,
    os::unix::{
        ffi::OsStrExt,
        fs::{FileExt, PermissionsExt, lchown, symlink},
    },
    path::{Path, PathBuf},
    sync::Arc,
    time::SystemTime,
};

/// How the nodes crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Crash {
    /// Their processes are killed, and all that they wrote survives.
    Kill,
    /// Only what was synced survives.
    PowerFailure,
    /// Some of the rest survives too, as this seed draws it.
    Torn(u64),
}

/// The disks of all nodes at one instant.
#[derive(Clone, Default)]
pub struct Snapshot(pub(super) Vec<(NodeName, Disk)>);

/// The data directories of all nodes after a crash.
#[derive(Clone, Default)]
pub struct Image {
    /// Parents come first. Each path begins with the name of its node.
    pub(super) items: Vec<Item>,
    changed_files: Vec<String>,
    undone_entries: usize,
    unexplained: Vec<PathBuf>,
}

#[derive(Clone)]
pub(super) struct Item {
    pub(super) path: PathBuf,
    pub(super) body: Body,
    pub(super) attributes: Attributes,
    /// Its inode in the snapshot, if it comes from one.
    pub(super) inode: Option<Id>,
}

#[derive(Clone)]
pub(super) enum Body {
    Directory,
    File(Arc<Content>),
    /// Another name of an earlier item.
    HardLink(PathBuf),
    SymbolicLink(PathBuf),
    Special,
}

impl Snapshot {
    /// What a crash at this instant leaves.
    pub fn image(&self, crash: Crash) -> Image {
        let mut image = Image::default();
        let mut rng =
            if let Crash::Torn(seed) = crash { Some(ChaCha8Rng::seed_from_u64(seed)) } else { None };
        for (node, disk) in &self.0 {
            let (mut disk, mut rng) = (disk.clone(), rng.as_mut().map(|rng| rng as &mut dyn Rng));
            if crash != Crash::Kill {
                let all = disk.uncommitted();
                let kept = rng.as_mut().map_or(0, |rng| rng.random_range(0..=all));
                image.undone_entries += all - kept;
                disk.lose_entries(kept);
            }
            let mut first_names: BTreeMap<Id, PathBuf> = BTreeMap::new();
            let mut open = vec![(PathBuf::from(&**node), ROOT)];
            while let Some((path, id)) = open.pop() {
                let inode = disk.inode(id);
                let body = match (&inode.kind, first_names.get(&id)) {
                    (_, Some(first)) => Body::HardLink(first.clone()),
                    (Kind::Directory(entries), _) => {
                        open.extend(entries.iter().rev().map(|(name, id)| (path.join(name), *id)));
                        Body::Directory
                    }
                    (Kind::File(file), _) if crash == Crash::Kill => Body::File(file.current().clone()),
                    (Kind::File(file), _) => {
                        let left = file.after_power_failure(disk.model(), rng.as_deref_mut());
                        if !file.unsynced.is_empty() && left.digest() != file.current().digest() {
                            image.changed_files.push(path.to_string_lossy().into_owned());
                        }
                        Body::File(left)
                    }
                    (Kind::SymbolicLink(target), _) => Body::SymbolicLink(target.clone()),
                    (Kind::Special, _) => Body::Special,
                };
                image.unexplained.extend(inode.is_unexplained.then(|| path.clone()));
                first_names.entry(id).or_insert_with(|| path.clone());
                image.items.push(Item { path, body, attributes: inode.attributes, inode: Some(id) });
            }
        }
        image
    }
}

impl Image {
    /// Reads an image that was written to `directory`. A node whose directory is missing has an empty one,
    /// since Git and many archivers leave out empty directories.
    pub fn read(directory: &Path, nodes: &[NodeName]) -> Result<Image> {
        let mut image = Image::default();
        for node in nodes {
            let path = directory.join(&**node);
            match Mirror::new(&path, FileSystem::default()) {
                Ok(mirror) => {
                    image.items.extend(Snapshot(vec![(node.clone(), mirror.disk)]).image(Crash::Kill).items)
                }
                Err(_) if matches!(path.try_exists(), Ok(false)) => {
                    let owner = (rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw());
                    let attributes =
                        Attributes { mode: 0o040_700, owner, modified: SystemTime::now(), born: None };
                    image.items.push(Item {
                        path: PathBuf::from(&**node),
                        body: Body::Directory,
                        attributes,
                        inode: None,
                    });
                }
                Err(error) => return Err(error).with_context(|| format!("cannot read {}", path.display())),
            }
        }
        Ok(image)
    }

    /// The files that lost unsynced data.
    pub fn changed_files(&self) -> &[String] {
        &self.changed_files
    }

    /// How many creations, renames and deletions were undone.
    pub fn undone_entries(&self) -> usize {
        self.undone_entries
    }

    /// The files that have changed in a way that no traced call explains. The image has them as they were found.
    pub fn unexplained(&self) -> &[PathBuf] {
        &self.unexplained
    }

    /// The image without those files.
    #[must_use]
    pub fn without_unexplained(&self) -> Image {
        let is_kept = |item: &&Item| !self.unexplained.iter().any(|path| item.path.starts_with(path));
        Image { items: self.items.iter().filter(is_kept).cloned().collect(), ..Image::default() }
    }

    #[cfg(test)]
    pub(super) fn items(&self) -> &[Item] {
        &self.items
    }

    /// Equal for images with the same names and contents.
    pub fn digest(&self) -> [u8; 32] {
        let mut all = Vec::new();
        for Item { path, body, .. } in &self.items {
            let (tag, value) = match body {
                Body::Directory => (0, Default::default()),
                Body::File(content) => (1, content.digest()),
                Body::HardLink(target) => (2, page::digest(target.as_os_str().as_bytes())),
                Body::SymbolicLink(target) => (3, page::digest(target.as_os_str().as_bytes())),
                Body::Special => (4, Default::default()),
            };
            all.extend([path.as_os_str().as_bytes(), &[0, tag], &value].concat());
        }
        page::digest(&all)
    }

    /// Writes each node's data to `directory/NODE`, which must be empty or missing.
    pub fn write(&self, directory: &Path) -> Result<()> {
        let failed = |item: &Item| format!("cannot write {}", directory.join(&item.path).display());
        for item in &self.items {
            item.create(directory).with_context(|| failed(item))?;
        }
        // Last, since a directory may be read-only.
        for item in self.items.iter().rev() {
            item.set_attributes(&directory.join(&item.path)).with_context(|| failed(item))?;
        }
        Ok(())
    }
}

impl Item {
    pub(super) fn create(&self, directory: &Path) -> io::Result<()> {
        let path = directory.join(&self.path);
        match &self.body {
            Body::Directory => fs::create_dir_all(path),
            Body::File(content) => {
                let file = File::create_new(path)?;
                file.set_len(content.len())?;
                write_pages(&file, content)?;
                file.set_modified(self.attributes.modified)
            }
            Body::HardLink(first) => fs::hard_link(directory.join(first), path),
            Body::SymbolicLink(target) => symlink(target, path),
            #[cfg(target_os = "linux")]
            Body::Special => {
                use rustix::fs::{CWD, FileType, Mode, mknodat};
                Ok(mknodat(CWD, path, FileType::from_raw_mode(self.attributes.mode), Mode::RUSR, 0)?)
            }
            #[cfg(not(target_os = "linux"))]
            Body::Special => Ok(()),
        }
    }

    pub(super) fn set_attributes(&self, path: &Path) -> io::Result<()> {
        let Attributes { mode, owner: (user, group), .. } = self.attributes;
        // Other users cannot give files away, and their nodes cannot change the user either.
        if rustix::process::geteuid().is_root() {
            lchown(path, Some(user), Some(group))?;
        }
        match self.body {
            Body::SymbolicLink(_) | Body::HardLink(_) => Ok(()),
            Body::Directory => File::open(path)
                .and_then(|directory| directory.set_modified(self.attributes.modified))
                .and_then(|()| fs::set_permissions(path, Permissions::from_mode(mode & 0o7777))),
            _ => fs::set_permissions(path, Permissions::from_mode(mode & 0o7777)),
        }
    }
}

/// Writes adjacent pages with one call, and leaves the holes.
fn write_pages(file: &File, content: &Content) -> io::Result<()> {
    const BATCH: usize = 1 << 20;
    let (mut start, mut batch) = (0, Vec::new());
    for (index, page) in content.pages() {
        let offset = index * PAGE;
        if offset != start + batch.len() as u64 || batch.len() >= BATCH {
            file.write_all_at(&batch, start)?;
            batch.clear();
            start = offset;
        }
        batch.extend_from_slice(&page.bytes[..PAGE.min(content.len() - offset) as usize]);
    }
    file.write_all_at(&batch, start)
}
