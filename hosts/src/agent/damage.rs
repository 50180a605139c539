//! Damages bytes that a node had synced: one bit, the last part of a file, or all of them.
//!
//! Damage keeps away from the end of the file: the node was killed, and what it wrote last may
//! never have been synced. To lose that breaks no promise.
//!
//! Works on the backing folder of a node that is down, and answers the request that undoes it.

use super::Request;
use rand::{RngExt, SeedableRng, seq::IndexedRandom};
use rand_chacha::ChaCha8Rng;
use std::{
    fs::{self, File, OpenOptions},
    io::{self, Read, Seek, SeekFrom},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

/// Damages one file below the folder and returns what was done, in words, and the request that
/// undoes it.
pub(super) fn damage(
    folder: &Path,
    pattern: Option<&str>,
    truncate: bool,
    seed: u64,
) -> Result<(String, Request), String> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut files = Vec::new();
    collect(folder, &mut files).map_err(|e| format!("cannot list {}: {e}", folder.display()))?;
    let marker = folder.join(crate::SET_UP_MARKER);
    let configuration = fs::read_to_string(&marker).unwrap_or_default();
    files.retain(|file| *file != marker && configuration.lines().all(|name| *file != folder.join(name)));
    files.sort();
    let file = match pattern {
        // The largest: what a node cannot do without, and not a hint beside it.
        None => files.iter().max_by_key(|file| file.metadata().map(|m| m.len()).unwrap_or(0)),
        Some(pattern) => {
            let is_selected = |name: &Path| nemesis::selects_file(pattern, &name.to_string_lossy());
            files.retain(|file| file.strip_prefix(folder).is_ok_and(is_selected));
            Some(files.choose(&mut rng).ok_or_else(|| format!("no file with data matches `{pattern}`"))?)
        }
    };
    let file = file.ok_or_else(|| format!("there are no bytes in {}", folder.display()))?;
    let failed = |e: std::io::Error| format!("cannot damage {}: {e}", file.display());
    let mut open = OpenOptions::new().read(true).write(true).open(file).map_err(failed)?;
    let length = open.metadata().map_err(failed)?.len();
    // A preallocated file ends in zeros that mean nothing yet: only written bytes are damaged.
    let written = written(&open, length).map_err(failed)?;
    if written == 0 {
        return Err(format!("{} holds nothing but zeros", file.display()));
    }
    let safe = (written * 3 / 4).max(1);
    let name = file.strip_prefix(folder).unwrap_or(file).display();
    let at = if truncate {
        rng.random_range((written / 2).min(safe - 1)..safe)
    } else {
        rng.random_range(0..safe)
    };
    // Beside the folder, where the node does not see it.
    let saved = folder.with_extension("taken");
    open.seek(SeekFrom::Start(at)).map_err(failed)?;
    let taken = if truncate { written - at } else { 1 };
    let save = File::create(&saved).and_then(|mut to| io::copy(&mut Read::take(&open, taken), &mut to));
    save.map_err(|e| format!("cannot save what is taken from {}: {e}", file.display()))?;
    let words = if truncate {
        open.set_len(at).map_err(failed)?;
        format!("{name} was cut off at byte {at} of {length}")
    } else {
        let (mut byte, bit) = ([0], rng.random_range(0..8u8));
        open.read_exact_at(&mut byte, at).map_err(failed)?;
        open.write_all_at(&[byte[0] ^ (1 << bit)], at).map_err(failed)?;
        format!("bit {bit} of byte {at} of {name} was flipped")
    };
    open.sync_all().map_err(failed)?;
    Ok((words, Request::WriteBack { file: file.clone(), length, offset: at, saved }))
}

/// The length of a file without the zeros at its end.
fn written(file: &File, length: u64) -> io::Result<u64> {
    let mut piece = vec![0; 1 << 16];
    let mut end = length;
    while end > 0 {
        let start = end.saturating_sub(piece.len() as u64);
        let part = &mut piece[..(end - start) as usize];
        file.read_exact_at(part, start)?;
        if let Some(last) = part.iter().rposition(|byte| *byte != 0) {
            return Ok(start + last as u64 + 1);
        }
        end = start;
    }
    Ok(0)
}

fn collect(folder: &Path, files: &mut Vec<PathBuf>) -> std::io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let kind = entry.file_type()?;
        if kind.is_dir() {
            collect(&entry.path(), files)?;
        } else if kind.is_file() && entry.metadata()?.len() > 0 {
            files.push(entry.path());
        }
    }
    Ok(())
}

/// Removes everything below the folder, and says how much that was.
pub(super) fn wipe(folder: &Path) -> Result<String, String> {
    let failed = |e: std::io::Error| format!("cannot empty {}: {e}", folder.display());
    let mut files = Vec::new();
    collect(folder, &mut files).map_err(failed)?;
    if files.is_empty() {
        return Err(format!("there are no bytes in {}", folder.display()));
    }
    for entry in fs::read_dir(folder).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let is_dir = entry.file_type().map_err(failed)?.is_dir();
        let path = entry.path();
        if is_dir { crate::store::remove_tree(&path) } else { fs::remove_file(&path) }.map_err(failed)?;
    }
    Ok(format!("all {} files were lost", files.len()))
}

/// Writes saved bytes back into a file, and forgets them.
pub(super) fn write_back(file: &Path, length: u64, offset: u64, saved: &Path) -> Result<(), String> {
    let repair = || {
        let mut open = OpenOptions::new().write(true).open(file)?;
        open.seek(SeekFrom::Start(offset))?;
        io::copy(&mut File::open(saved)?, &mut open)?;
        // The zeros at the end come back by themselves.
        open.set_len(length)?;
        open.sync_all()?;
        fs::remove_file(saved)
    };
    repair().map_err(|e| format!("cannot repair {}: {e}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_changes_one_file_and_can_be_undone() {
        for truncate in [false, true] {
            let parent = tempfile::tempdir().unwrap();
            let folder = parent.path().join("n1");
            let file = folder.join("wal/log");
            fs::create_dir_all(folder.join("wal")).unwrap();
            let original: Vec<u8> = (1..=200).chain([0; 100]).collect();
            fs::write(&file, &original).unwrap();
            let (words, undo) = damage(&folder, None, truncate, 3).unwrap();
            let damaged = fs::read(&file).unwrap();
            assert_ne!(damaged, original, "{words}");
            assert_eq!(damaged.len() < original.len(), truncate);
            let Request::WriteBack { file, length, offset, saved } = undo else { panic!("{undo:?}") };
            write_back(&file, length, offset, &saved).unwrap();
            assert!(!saved.exists());
            assert_eq!(fs::read(&file).unwrap(), original);
        }
    }

    /// What a killed node wrote last need not have been synced.
    #[test]
    fn damage_keeps_away_from_the_end() {
        for (seed, truncate) in (0..200).map(|seed| (seed, seed % 2 == 0)) {
            let parent = tempfile::tempdir().unwrap();
            let folder = parent.path().join("n1");
            fs::create_dir(&folder).unwrap();
            fs::write(folder.join("log"), [1; 1000]).unwrap();
            let (words, undo) = damage(&folder, None, truncate, seed).unwrap();
            let Request::WriteBack { offset, .. } = undo else { panic!("{undo:?}") };
            assert!(offset < 750 && (!truncate || offset >= 500), "{words}");
        }
        let parent = tempfile::tempdir().unwrap();
        let folder = parent.path().join("n1");
        fs::create_dir(&folder).unwrap();
        fs::write(folder.join("log"), [1, 1]).unwrap();
        assert!(damage(&folder, None, true, 1).is_ok() && damage(&folder, None, false, 1).is_err());
    }

    /// A file is looked at from its end, and only what is taken is kept.
    #[test]
    fn large_files_are_not_read_whole() {
        let parent = tempfile::tempdir().unwrap();
        let folder = parent.path().join("n1");
        fs::create_dir(&folder).unwrap();
        let file = File::create(folder.join("log")).unwrap();
        file.set_len(1 << 26).unwrap();
        file.write_all_at(&[1; 1000], (1 << 26) - 100_000).unwrap();
        for truncate in [false, true] {
            let (words, undo) = damage(&folder, None, truncate, 1).unwrap();
            let Request::WriteBack { file, length, offset, saved } = undo else { panic!("{undo:?}") };
            let taken = fs::metadata(&saved).unwrap().len();
            assert!(taken <= if truncate { 1 << 25 } else { 1 }, "{words}: {taken} bytes");
            write_back(&file, length, offset, &saved).unwrap();
            assert_eq!(fs::metadata(&file).unwrap().len(), 1 << 26);
        }
    }

    #[test]
    fn a_wiped_folder_is_empty_and_still_there() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("wal")).unwrap();
        fs::write(folder.path().join("wal/log"), [1; 10]).unwrap();
        fs::write(folder.path().join("lock"), []).unwrap();
        assert_eq!(wipe(folder.path()).unwrap(), "all 1 files were lost");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
        assert!(wipe(folder.path()).unwrap_err().contains("no bytes"), "there was nothing to lose");
    }

    #[test]
    fn nothing_to_damage_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        assert!(damage(folder.path(), None, false, 1).unwrap_err().contains("no bytes"));
    }

    #[test]
    fn configuration_is_not_damaged_even_if_it_is_the_largest_file() {
        let parent = tempfile::tempdir().unwrap();
        let data = parent.path().join("n1");
        fs::create_dir(&data).unwrap();
        fs::write(data.join(crate::SET_UP_MARKER), "./server.conf\n").unwrap();
        fs::write(data.join("server.conf"), [1; 1000]).unwrap();
        fs::write(data.join("log"), [1; 8]).unwrap();
        let (description, _) = damage(&data, None, true, 1).unwrap();
        assert!(description.starts_with("log was cut off"), "{description}");
    }
}
