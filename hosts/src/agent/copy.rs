//! `tribunal agent --copy`: copies the bind mounts of a Compose project into a volume of the run.
//!
//! It runs in a container that mounts the originals read-only. There it can read the files of every user and keep their
//! owners, and the engine can later delete whatever the services have added.

use crate::store::is_run_directory;
use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fs::{self, File, Metadata},
    io::{self, ErrorKind, Read},
    os::unix::fs::{MetadataExt, lchown, symlink},
    path::{Path, PathBuf},
};
use walkdir::{DirEntry, WalkDir};

/// Where the container has the originals, each named by its position.
pub(crate) const ORIGINALS: &str = "/originals";
pub(crate) const COPIES: &str = "/copies";
/// How often files that have changed are copied again.
const PASSES: usize = 10;

/// A host path to copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tree {
    pub(crate) source: PathBuf,
    pub(crate) exists: bool,
    /// The paths within it whose content is not copied.
    pub(crate) left_out: Vec<PathBuf>,
    /// The paths within it that services mount, and that must therefore exist in the copy.
    pub(crate) mounted: Vec<PathBuf>,
}

impl Tree {
    pub(crate) fn leaves_out(&self, path: &Path) -> bool {
        let Ok(part) = path.strip_prefix(&self.source) else { return false };
        // SQLite's journals belong to their database.
        let database = ["-journal", "-shm", "-wal"].iter().find_map(|end| part.to_str()?.strip_suffix(end));
        self.left_out.iter().any(|out| {
            part.starts_with(out) || database.is_some_and(|it| Path::new(it) == out && path.is_file())
        })
    }

    /// The entries that the copy has at and below a path, parents first. Stored runs are left out too.
    pub(crate) fn walk<'a>(
        &'a self,
        from: &Path,
    ) -> impl Iterator<Item = walkdir::Result<DirEntry>> + use<'a> {
        WalkDir::new(from).follow_root_links(false).into_iter().filter_entry(|entry| {
            let path = entry.path();
            let is_emptied =
                || entry.file_type().is_dir() && !path.parent().is_some_and(|it| self.leaves_out(it));
            !is_run_directory(path) && (!self.leaves_out(path) || is_emptied())
                || self.mounted.iter().any(|part| self.source.join(part).starts_with(path))
        })
    }
}

/// Copies the trees that standard input lists, with their limit in MiB.
///
/// # Errors
/// If they are too large, keep changing, or cannot be copied.
#[doc(hidden)]
pub fn copy() -> Result<()> {
    let (trees, limit_mb): (Vec<Tree>, u64) = serde_json::from_reader(io::stdin())?;
    let mut room = limit_mb.saturating_mul(1 << 20);
    for (number, tree) in trees.into_iter().enumerate() {
        let [source, target] = [ORIGINALS, COPIES].map(|base| Path::new(base).join(number.to_string()));
        let name = tree.source.display().to_string();
        room = Copier { tree: &Tree { source, ..tree }, target, room, copied: BTreeMap::new() }
            .run()
            .context(name)?;
    }
    Ok(())
}

struct Copier<'a> {
    tree: &'a Tree,
    target: PathBuf,
    /// The bytes that may still be copied.
    room: u64,
    /// Each original as it was just before it was copied.
    copied: BTreeMap<PathBuf, Metadata>,
}

impl Copier<'_> {
    /// Returns the room that is left.
    fn run(mut self) -> Result<u64> {
        let root = self.tree.source.clone();
        self.update(&root)?;
        let mut changed = self.update(&root)?;
        for _ in 0..PASSES {
            changed = changed.iter().map(|path| self.update(path)).collect::<Result<Vec<_>>>()?.concat();
        }
        if let Some(path) = changed.first() {
            bail!(
                "{} keeps changing, so a copy would not be consistent",
                path.strip_prefix(&root)?.display()
            );
        }
        for path in self.tree.mounted.iter().map(|part| self.copy_of(&root.join(part))) {
            // The engine would follow a link out of the copy.
            ensure!(
                !path.ancestors().take_while(|it| it.starts_with(&self.target)).any(Path::is_symlink),
                "a mount in it is a symbolic link that Tribunal may not read"
            );
            if !path.exists() {
                fs::create_dir_all(path)?;
            }
        }
        Ok(self.room)
    }

    fn copy_of(&self, original: &Path) -> PathBuf {
        self.target.iter().chain(original.strip_prefix(&self.tree.source).into_iter().flatten()).collect()
    }

    /// Brings the copy of a path up to date, and returns the files that were not.
    fn update(&mut self, from: &Path) -> Result<Vec<PathBuf>> {
        let known = self
            .copied
            .range(from.to_owned()..)
            .map(|(path, _)| path)
            .take_while(|path| path.starts_with(from));
        for gone in
            Vec::from_iter(known.filter(|path| path.symlink_metadata().is_err()).cloned()).iter().rev()
        {
            self.remove(gone)?;
        }
        let mut changed = Vec::new();
        for entry in self.tree.walk(from) {
            let updated = entry.map_err(io::Error::from).and_then(|entry| {
                let now = entry.metadata()?;
                if !self.is_current(entry.path(), &now)? {
                    changed.extend(now.is_file().then(|| entry.path().to_owned()));
                    self.remove(entry.path())?;
                    self.add(entry.path(), now)?;
                }
                Ok(())
            });
            match updated {
                // It was deleted meanwhile.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                other => other?,
            }
        }
        Ok(changed)
    }

    /// A file that has only grown, such as a log, counts as current: its copy is one of its earlier states.
    fn is_current(&self, path: &Path, now: &Metadata) -> io::Result<bool> {
        let Some(then) = self.copied.get(path) else { return Ok(false) };
        let version = |it: &Metadata| (it.ino(), it.len(), it.ctime(), it.ctime_nsec());
        if now.is_dir() && then.is_dir() || version(now) == version(then) || self.tree.leaves_out(path) {
            return Ok(true);
        }
        Ok(now.is_file() && then.is_file() && then.len() > 0 && begins_with(path, &self.copy_of(path))?)
    }

    fn remove(&mut self, original: &Path) -> io::Result<()> {
        let (Some(was), copy) = (self.copied.remove(original), self.copy_of(original)) else { return Ok(()) };
        self.room += if was.is_file() { copy.metadata()?.len() } else { 0 };
        if was.is_dir() { fs::remove_dir_all(copy) } else { fs::remove_file(copy) }
    }

    fn add(&mut self, path: &Path, original: Metadata) -> io::Result<()> {
        let copy = self.copy_of(path);
        if original.is_dir() {
            fs::create_dir(&copy)?;
        } else if original.is_symlink() {
            symlink(fs::read_link(path)?, &copy)?;
        } else if original.is_file() {
            let length = if self.tree.leaves_out(path) { 0 } else { original.len() };
            self.room = self
                .room
                .checked_sub(length)
                .ok_or_else(|| io::Error::other("the mounts exceed `bounds.copy-mb`"))?;
            let (from, mut to) = (File::open(path)?, File::create_new(&copy)?);
            io::copy(&mut from.take(length), &mut to)?;
            to.set_modified(original.modified()?)?;
        } else {
            // A socket or a pipe would lead to the user's own programs.
            return Ok(());
        }
        match lchown(&copy, Some(original.uid()), Some(original.gid())) {
            // A rootless engine has no id for some owners.
            Err(error) if error.kind() == ErrorKind::InvalidInput => {}
            other => other?,
        }
        if !original.is_symlink() {
            fs::set_permissions(&copy, original.permissions())?;
        }
        self.copied.insert(path.to_owned(), original);
        Ok(())
    }
}

fn begins_with(file: &Path, prefix: &Path) -> io::Result<bool> {
    let (mut file, mut prefix) = (File::open(file)?, File::open(prefix)?);
    let (mut found, mut expected) = (vec![0; 1 << 16], vec![0; 1 << 16]);
    loop {
        let length = prefix.read(&mut expected)?;
        if length == 0
            || file.read_exact(&mut found[..length]).is_err()
            || found[..length] != expected[..length]
        {
            return Ok(length == 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_follows_changes_and_lacks_what_is_left_out() {
        let directory = tempfile::tempdir().unwrap();
        let [source, target] = ["from", "to"].map(|name| directory.path().join(name));
        let write = |file: &str, text: &str| {
            fs::create_dir_all(source.join(file).parent().unwrap()).unwrap();
            fs::write(source.join(file), text).unwrap();
        };
        for file in
            ["log", "state", "tmp/a", "pg/data", "db", "db-wal", "store/20260101T000000.000Z/nodes/n1.log"]
        {
            write(file, "old");
        }
        symlink("/etc", source.join("link")).unwrap();
        let tree = Tree {
            source: source.clone(),
            exists: true,
            left_out: vec!["pg".into(), "db".into()],
            mounted: vec!["new".into()],
        };
        let copier = |target: &Path, room| Copier {
            tree: &tree,
            target: target.to_owned(),
            room,
            copied: BTreeMap::new(),
        };
        let mut first = copier(&target, 100);
        first.update(&source).unwrap();
        write("log", "old, and more");
        write("state", "newer");
        fs::remove_dir_all(source.join("tmp")).unwrap();
        assert_eq!(first.run().unwrap(), 92);
        let entries = WalkDir::new(&target).min_depth(1).sort_by_file_name().into_iter().flatten();
        let show = |it: DirEntry| {
            format!("{}={}", it.file_name().display(), fs::read_to_string(it.path()).unwrap_or_default())
        };
        assert_eq!(
            Vec::from_iter(entries.map(show)),
            ["link=", "log=old", "new=", "pg=", "state=newer", "store="]
        );
        assert!(
            copier(&directory.path().join("small"), 9).run().unwrap_err().to_string().contains("copy-mb")
        );
    }
}
