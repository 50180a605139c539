//! Masks the secrets in files that nodes and other programs have written.
//!
//! Secrets become as many `*`, so that offsets stay valid. A file with several names is never written to,
//! because one of them may be the user's own. Its names here are replaced with a masked copy. Symbolic links
//! are not followed, and holes are neither read nor filled.

use super::{SECRETS, Spellings, TOKENS, literals, mask_message, own_words};
use rustix::{fs::SeekFrom, io::Errno};
use std::{
    borrow::Cow,
    collections::BTreeMap,
    fs::{self, File, Metadata, Permissions},
    io,
    ops::Range,
    os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown, symlink},
    path::{Path, PathBuf},
};

/// How many bytes of a file are searched at a time.
const BLOCK: usize = 1 << 20;
/// How far a credential may be from its name.
const LONGEST_LINE: usize = 4096;

/// Masks the secrets in a file, or in all files below a directory. Returns what failed.
pub fn scrub(path: &Path) -> Vec<String> {
    Scrub::default().run(path, usize::MAX, |_| false)
}

/// [`scrub`] that also masks the credentials which files named `*.log` spell out.
pub(crate) fn scrub_logs(path: &Path) -> Vec<String> {
    Scrub { reads_logs: true, ..Scrub::default() }.run(path, usize::MAX, |_| false)
}

/// [`scrub`] for a directory with a directory for each node. Below those, the nodes have chosen the names, so
/// it also masks names and the targets of symbolic links.
pub fn scrub_data(path: &Path) -> Vec<String> {
    Scrub::default().run(path, 2, |_| false)
}

/// [`scrub`] for a file of Tribunal's own messages, in which it leaves the words that [`mask_message`] leaves.
pub(crate) fn scrub_own_words(path: &Path) -> Vec<String> {
    let text = String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned();
    let is_own = |secret: &str| {
        text.contains(secret)
            && own_words::contains(secret)
            && !text
                .match_indices(secret)
                .any(|(at, _)| own_words::is_credential(&text, at..at + secret.len()))
    };
    Scrub::default().run(path, usize::MAX, is_own)
}

fn failure(path: &Path, error: &io::Error) -> String {
    mask_message(&format!("{} may still contain a secret: {error}", path.display())).into_owned()
}

#[derive(Default)]
struct Scrub {
    secrets: Spellings,
    reads_logs: bool,
    /// The names of each file, by device and inode.
    files: BTreeMap<(u64, u64), Vec<PathBuf>>,
    /// The directories that had to be made accessible, parents first, with their own permissions.
    opened: Vec<(PathBuf, Permissions)>,
    errors: Vec<String>,
}

impl Scrub {
    /// Names are masked from the depth `named_from` on.
    fn run(self, root: &Path, named_from: usize, is_spared: impl Fn(&str) -> bool) -> Vec<String> {
        let (mut secrets, all) = (Spellings::new(), SECRETS.read().secrets().to_vec());
        all.into_iter().filter(|secret| !is_spared(secret)).for_each(|secret| secrets.insert(secret));
        if secrets.longest() == 0 && TOKENS.read().longest() == 0 && !self.reads_logs {
            return vec![];
        }
        let (mut scrub, mut pending) = (Scrub { secrets, ..self }, vec![(root.to_owned(), 0)]);
        while let Some((path, depth)) = pending.pop() {
            match scrub.visit(&path, depth >= named_from) {
                Ok(entries) => pending.extend(entries.into_iter().map(|entry| (entry, depth + 1))),
                Err(error) => scrub.note(&path, &error),
            }
        }
        for names in std::mem::take(&mut scrub.files).into_values() {
            if let Err(error) = scrub.mask_file(&names) {
                scrub.note(&names[0], &error);
            }
        }
        for (directory, permissions) in scrub.opened.into_iter().rev() {
            let _ = fs::set_permissions(directory, permissions);
        }
        scrub.errors
    }

    fn note(&mut self, path: &Path, error: &io::Error) {
        if error.kind() != io::ErrorKind::NotFound {
            self.errors.push(failure(path, error));
        }
    }

    /// Returns the entries of a directory.
    fn visit(&mut self, path: &Path, masks_name: bool) -> io::Result<Vec<PathBuf>> {
        let about = fs::symlink_metadata(path)?;
        let path = if masks_name { mask_name(path)? } else { path.to_owned() };
        if about.is_dir() {
            if about.mode() & 0o700 != 0o700
                && fs::set_permissions(&path, Permissions::from_mode(about.mode() | 0o700)).is_ok()
            {
                self.opened.push((path.clone(), about.permissions()));
            }
            return Ok(fs::read_dir(&path)?.flatten().map(|entry| entry.path()).collect());
        }
        if about.is_file() && (masks_name || !is_index(&path)) {
            self.files.entry((about.dev(), about.ino())).or_default().push(path);
        } else if about.is_symlink()
            && masks_name
            && let Cow::Owned(target) = mask_message(&fs::read_link(&path)?.to_string_lossy())
        {
            fs::remove_file(&path)?;
            symlink(target, &path)?;
        }
        Ok(vec![])
    }

    fn mask_file(&self, names: &[PathBuf]) -> io::Result<()> {
        let file = File::open(&names[0])?;
        let about = file.metadata()?;
        let found =
            self.find(&file, about.len(), self.reads_logs && names[0].extension() == Some("log".as_ref()))?;
        if found.is_empty() {
            return Ok(());
        }
        // A read-only file is replaced too.
        let own = (about.nlink() == 1).then(|| File::options().write(true).open(&names[0]).ok()).flatten();
        if let Some(own) = own {
            return overwrite(&own, &found);
        }
        let temporary = unused(&names[0].with_file_name(".masked"));
        let replaced = masked_copy(&file, &about, &found, &temporary).and_then(|()| {
            for name in &names[1..] {
                fs::remove_file(name)?;
                fs::hard_link(&temporary, name)?;
            }
            fs::rename(&temporary, &names[0])
        });
        replaced.inspect_err(|_| drop(fs::remove_file(&temporary)))
    }

    /// The offset and the length of each secret in a file.
    fn find(&self, file: &File, length: u64, is_log: bool) -> io::Result<Vec<(u64, usize)>> {
        // Blocks overlap by the longest secret.
        let overlap = self.secrets.longest().max(TOKENS.read().longest()).max(LONGEST_LINE);
        let mut found = Vec::new();
        for_each_block(file, length, overlap, |start, block| {
            let tokens = TOKENS.read();
            found.extend(
                tokens.find(block).into_iter().map(|(at, token, _)| (start + at as u64, token.len())),
            );
            let places = self.secrets.find(block).into_iter();
            found.extend(places.map(|(place, _)| (start + place.start as u64, place.len())));
            let mut offset = start;
            for chunk in block.utf8_chunks().filter(|_| is_log) {
                let places = literals::in_output(chunk.valid()).into_iter();
                found.extend(places.map(|place| (offset + place.start as u64, place.len())));
                offset += (chunk.valid().len() + chunk.invalid().len()) as u64;
            }
            Ok(())
        })?;
        Ok(found)
    }
}

/// Whether a file holds only the times of a log's lines, which a numeric secret may match by chance.
fn is_index(path: &Path) -> bool {
    path.ends_with("nodes/zero") || path.extension().is_some_and(|extension| extension == "times")
}

/// Renames an entry whose name has a secret in it, and returns its path.
fn mask_name(path: &Path) -> io::Result<PathBuf> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let Cow::Owned(masked) = mask_message(&name) else { return Ok(path.to_owned()) };
    let renamed = unused(&path.with_file_name(masked));
    fs::rename(path, &renamed).map(|()| renamed)
}

/// The path, with a number added if it is taken.
fn unused(path: &Path) -> PathBuf {
    let (mut free, mut number) = (path.to_owned(), 1);
    while free.symlink_metadata().is_ok() {
        number += 1;
        free = path.with_added_extension(number.to_string());
    }
    free
}

fn overwrite(file: &File, found: &[(u64, usize)]) -> io::Result<()> {
    found.iter().try_for_each(|&(at, size)| file.write_all_at(&vec![b'*'; size], at))
}

fn masked_copy(file: &File, about: &Metadata, found: &[(u64, usize)], path: &Path) -> io::Result<()> {
    let copy = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    copy.set_len(about.len())?;
    for_each_block(file, about.len(), 0, |start, block| copy.write_all_at(block, start))?;
    overwrite(&copy, found)?;
    copy.set_modified(about.modified()?)?;
    // Only root may give a file away.
    let _ = fchown(&copy, Some(about.uid()), Some(about.gid()));
    copy.set_permissions(Permissions::from_mode(about.mode() & 0o777))
}

/// Visits the blocks of a file that are neither holes nor all zeros, each with its offset.
fn for_each_block(
    file: &File,
    length: u64,
    overlap: usize,
    mut visit: impl FnMut(u64, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut buffer = vec![0; length.min((BLOCK + overlap) as u64) as usize];
    let (zeros, mut at) = (buffer.clone(), 0);
    while let Some(data) = next_data(file, at, length) {
        for start in data.clone().step_by(BLOCK) {
            let size = (data.end - start).min(zeros.len() as u64) as usize;
            file.read_exact_at(&mut buffer[..size], start)?;
            // Databases preallocate large files.
            if buffer[..size] != zeros[..size] {
                visit(start, &buffer[..size])?;
            }
        }
        at = data.end;
    }
    Ok(())
}

/// The next range that is no hole. On a file system that does not report holes, that is all the rest.
fn next_data(file: &File, from: u64, length: u64) -> Option<Range<u64>> {
    let start = match rustix::fs::seek(file, SeekFrom::Data(from)) {
        Err(Errno::NXIO) => return None,
        start => start.unwrap_or(from),
    };
    let end = rustix::fs::seek(file, SeekFrom::Hole(start)).map_or(length, |end| end.min(length));
    (start < end).then_some(start..end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{secrets::add, store::without_privileges};

    /// The paths of a node's data and of a directory of the user's own, and the directory that has both.
    fn directories() -> (PathBuf, PathBuf, tempfile::TempDir) {
        add("hunter2".to_owned());
        let base = tempfile::tempdir().unwrap();
        let [node, own] = ["data/n1", "own"].map(|name| base.path().join(name));
        [&node, &own].into_iter().for_each(|path| fs::create_dir_all(path).unwrap());
        (node, own, base)
    }

    fn scrubbed(node: &Path) {
        assert_eq!(scrub_data(node.parent().unwrap()), [""; 0]);
    }

    fn read(path: PathBuf) -> String {
        fs::read_to_string(path).unwrap()
    }

    #[test]
    fn a_secret_is_masked_across_blocks() {
        let (node, _, _base) = directories();
        let padding = "x".repeat(BLOCK - 3);
        fs::write(node.join("log"), format!("{padding}hunter2 hunter2")).unwrap();
        scrubbed(&node);
        assert_eq!(read(node.join("log")).strip_prefix(&padding), Some("******* *******"));
    }

    #[test]
    fn a_log_of_own_messages_keeps_its_words_and_its_length() {
        let (_, own, _base) = directories();
        add("tearing".to_owned());
        fs::write(own.join("log"), "tearing down hunter2").unwrap();
        assert_eq!(scrub_own_words(&own.join("log")), [""; 0]);
        assert_eq!(read(own.join("log")), "tearing down *******");
    }

    #[test]
    fn linked_files_are_replaced_by_one_copy_and_the_users_own_is_untouched() {
        let (node, own, _base) = directories();
        fs::write(own.join("file"), "a hunter2").unwrap();
        fs::write(node.join("inner"), "hunter2 b").unwrap();
        symlink(own.join("file"), node.join("soft")).unwrap();
        for (file, name) in [(own.join("file"), "a"), (own.join("file"), "b"), (node.join("inner"), "c")] {
            fs::hard_link(file, node.join(name)).unwrap();
        }
        scrubbed(&node);
        assert_eq!([own.join("file"), node.join("soft")].map(read), ["a hunter2"; 2]);
        for (names, text) in [(["a", "b"], "a *******"), (["c", "inner"], "******* b")] {
            assert_eq!(names.map(|name| read(node.join(name))), [text; 2]);
            assert_eq!(names.map(|name| node.join(name).metadata().unwrap().nlink()), [2; 2]);
        }
        assert_eq!(fs::read_dir(&node).unwrap().count(), 5);
    }

    #[test]
    fn the_holes_of_a_terabyte_are_neither_read_nor_filled() {
        let (node, own, _base) = directories();
        for path in [node.join("single"), own.join("linked")] {
            let file = File::create(path).unwrap();
            file.set_len(1 << 40).unwrap();
            file.write_all_at(b"hunter2", 1 << 39).unwrap();
        }
        fs::hard_link(own.join("linked"), node.join("linked")).unwrap();
        scrubbed(&node);
        for name in ["single", "linked"] {
            let (file, mut bytes) = (File::open(node.join(name)).unwrap(), [1; 9]);
            file.read_exact_at(&mut bytes, (1 << 39) - 1).unwrap();
            let about = file.metadata().unwrap();
            assert!(bytes == *b"\0*******\0" && about.len() == 1 << 40 && about.blocks() < 10_000, "{name}");
        }
    }

    #[test]
    fn names_and_read_only_files_are_masked_in_read_only_directories() {
        without_privileges(|| {
            let (node, _, base) = directories();
            let directory = node.join("of-hunter2");
            fs::create_dir(&directory).unwrap();
            fs::write(directory.join("hunter2.key"), "hunter2").unwrap();
            fs::write(directory.join("***.key"), "taken").unwrap();
            symlink("of-hunter2", node.join("current")).unwrap();
            fs::set_permissions(directory.join("hunter2.key"), Permissions::from_mode(0o444)).unwrap();
            fs::set_permissions(&directory, Permissions::from_mode(0o555)).unwrap();
            scrubbed(&node);
            let [directory, taken, key] =
                ["of-***", "current/***.key", "current/***.key.2"].map(|it| node.join(it));
            assert_eq!([&directory, &key].map(|it| it.metadata().unwrap().mode() & 0o777), [0o555, 0o444]);
            assert_eq!([taken, key].map(read), ["taken", "*******"]);
            crate::store::remove_tree(base.path()).unwrap();
        });
    }
}
