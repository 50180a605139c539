//! Keeps removed files and directories beside the backing directory, until their removal is committed.
//!
//! They keep their inodes, and so their content, undo log, mode, owner and other links.

use super::inodes::Inode;
use rustix::fs::{self, AtFlags, CWD, FileType, Stat};
use std::{
    collections::HashMap,
    ffi::OsStr,
    fs::DirBuilder,
    io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

pub(super) struct Stash {
    directory: PathBuf,
    added: u64,
    /// How many links to each inode are here, by device and inode number.
    links: HashMap<(u64, u64), u32>,
}

/// A link in the stash.
pub(super) struct Stashed {
    path: PathBuf,
    pub key: (u64, u64),
    pub bytes: u64,
    pub is_directory: bool,
}

pub(super) fn is_directory(stat: &Stat) -> bool {
    FileType::from_raw_mode(stat.st_mode) == FileType::Directory
}

impl Stash {
    pub(super) fn beside(backing: &Path) -> io::Result<Stash> {
        let mut directory = backing.canonicalize()?.into_os_string();
        directory.push(".removed");
        DirBuilder::new().mode(0o700).create(&directory)?;
        Ok(Stash { directory: directory.into(), added: 0, links: HashMap::new() })
    }

    /// Moves an entry here. A directory must be empty.
    pub(super) fn take(&mut self, parent: &Inode, name: &OsStr, stat: &Stat) -> io::Result<Stashed> {
        if is_directory(stat) && std::fs::read_dir(Path::new(&parent.path()).join(name))?.next().is_some() {
            return Err(rustix::io::Errno::NOTEMPTY.into());
        }
        self.add(stat, |path| fs::renameat(&parent.fd, name, CWD, path))
    }

    /// Adds a link to a file, which keeps its name.
    pub(super) fn link(&mut self, parent: &Inode, name: &OsStr, stat: &Stat) -> io::Result<Stashed> {
        self.add(stat, |path| fs::linkat(&parent.fd, name, CWD, path, AtFlags::empty()))
    }

    pub(super) fn restore(&mut self, stashed: Stashed, parent: &Inode, name: &OsStr) -> io::Result<()> {
        fs::renameat(CWD, &stashed.path, &parent.fd, name)?;
        self.subtract(stashed.key);
        Ok(())
    }

    pub(super) fn discard(&mut self, stashed: Stashed) {
        let flags = if stashed.is_directory { AtFlags::REMOVEDIR } else { AtFlags::empty() };
        // After an error the link stays hidden, and goes with the stash.
        if fs::unlinkat(CWD, &stashed.path, flags).is_ok() {
            self.subtract(stashed.key);
        }
    }

    /// Corrects a link count to what it would be without the stash.
    pub(super) fn hide(&self, stat: &mut Stat) {
        let Some(&links) = self.links.get(&(stat.st_dev, stat.st_ino)) else { return };
        stat.st_nlink = if is_directory(stat) { 0 } else { stat.st_nlink.saturating_sub(links as _) };
    }

    fn add(&mut self, stat: &Stat, put: impl FnOnce(&Path) -> rustix::io::Result<()>) -> io::Result<Stashed> {
        self.added += 1;
        let (path, key) = (self.directory.join(self.added.to_string()), (stat.st_dev, stat.st_ino));
        put(&path)?;
        *self.links.entry(key).or_default() += 1;
        Ok(Stashed { path, key, bytes: stat.st_blocks as u64 * 512, is_directory: is_directory(stat) })
    }

    fn subtract(&mut self, key: (u64, u64)) {
        if let Some(links @ 2..) = self.links.remove(&key) {
            self.links.insert(key, links - 1);
        }
    }
}

impl Drop for Stash {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}
