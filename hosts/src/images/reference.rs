//! Compares the model of power failures with a simple file system that keeps every version of everything.

use super::{
    content::{Bytes, Content, PAGE, Page, SECTOR},
    disk::{Attributes, Disk, Entry, Id, Inode, Kind, ROOT},
    file::File,
    image::{Body, Crash, Snapshot},
};
use crate::FileSystem;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::SystemTime,
};

const PAGES: usize = 3;

fn bytes(content: &Content) -> Vec<u8> {
    let mut all: Vec<u8> =
        (0..=PAGES as u64).map(|index| &content.page(index)[..]).collect::<Vec<_>>().concat();
    assert!(
        all[content.len() as usize..] == vec![0; all.len() - content.len() as usize],
        "data beyond the end"
    );
    all.truncate(content.len() as usize);
    all
}

fn padded(version: &[u8]) -> Vec<u8> {
    [version, &vec![0; PAGES * PAGE as usize - version.len()]].concat()
}

/// Every version of a file since its last sync, each with the pages that were durable once it was the size.
struct Versions {
    all: Vec<(Vec<u8>, Vec<usize>)>,
    /// The oldest version whose size the disk can still have.
    oldest: usize,
}

impl Versions {
    /// Whether Linux could leave these bytes: the size of one version or an append cut at a page, and in
    /// each sector a version that is not older than the last write that had to reach the disk.
    fn allow(&self, left: &[u8]) -> bool {
        (self.oldest..self.all.len()).any(|last| {
            let size = |version: usize| self.all[version].0.len();
            let is_cut = last > self.oldest
                && left.len().is_multiple_of(PAGE as usize)
                && (size(last - 1) + 1..size(last)).contains(&left.len());
            let sector_is_allowed = |(at, sector): (usize, &[u8])| {
                let (start, page) = (at * SECTOR, at * SECTOR / PAGE as usize);
                let floor = self.all[..=last].iter().rposition(|(_, forced)| forced.contains(&page));
                // A truncation that reached the disk has zeroed what it cut off.
                (floor.unwrap_or(0)..=last).any(|version| {
                    let kept = (version..=last).map(size).min().unwrap();
                    padded(&self.all[version].0[..kept])[start..start + sector.len()] == *sector
                })
            };
            (left.len() == size(last) || is_cut) && left.chunks(SECTOR).enumerate().all(sector_is_allowed)
        })
    }
}

#[test]
fn a_power_failure_leaves_only_what_the_reference_allows() {
    let (mut torn, mut lost) = (0, 0);
    for seed in 0..150 {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let (mut file, mut versions) =
            (File::default(), Versions { all: vec![Default::default()], oldest: 0 });
        let (mut synced, mut is_simple) = (0, true);
        for sequence in 1..=8 {
            let mut now = versions.all.last().unwrap().0.clone();
            let (old_len, most) = (now.len(), PAGES * PAGE as usize);
            match rng.random_range(0..10) {
                0 => {
                    now.resize(rng.random_range(0..most), 0);
                    file.change(sequence, now.len() as u64, vec![]);
                    versions.all.push((now, vec![]));
                }
                kind @ (1 | 2) => {
                    // A sync that began before the last change does not cover it.
                    let covered = synced.max(versions.all.len().saturating_sub(kind));
                    file.sync(if kind == 1 { sequence } else { sequence.saturating_sub(2) });
                    versions.all[covered].1 = (0..PAGES).collect();
                    (versions.oldest, synced) = (versions.oldest.max(covered), covered);
                    versions.all.push((now, vec![]));
                }
                kind => {
                    let start = if kind < 6 && old_len < most { old_len } else { rng.random_range(0..most) };
                    let end = rng.random_range(start + 1..=most);
                    now.resize(old_len.max(end), 0);
                    now[start..end].fill(sequence as u8);
                    let touched = start / PAGE as usize..end.div_ceil(PAGE as usize);
                    let whole = padded(&now);
                    let pages: &[Bytes] = whole.as_chunks().0;
                    let written = touched.clone().map(|at| (at as u64, Page::new(&pages[at]))).collect();
                    file.change(sequence, now.len() as u64, written);
                    let is_appended = |page: &usize| end > old_len && (page + 1) * PAGE as usize > old_len;
                    versions.all.push((now, touched.filter(|page| kind == 9 || is_appended(page)).collect()));
                    if kind == 9 {
                        file.sync_last();
                        (versions.oldest, is_simple) = (versions.all.len() - 1, false);
                    }
                }
            }
            let current = &versions.all.last().unwrap().0;
            assert!(bytes(file.current()) == *current, "seed {seed}");
            let least = bytes(&file.after_power_failure(None));
            assert!(versions.allow(&least), "seed {seed}, step {sequence}: only synced data");
            assert!(!is_simple || least == versions.all[synced].0, "seed {seed}: unsynced data survives");
            let left = bytes(&file.after_power_failure(Some(rng)));
            assert!(versions.allow(&left), "seed {seed}, step {sequence}: torn");
            lost += usize::from(least != *current);
            torn += usize::from(versions.all.iter().all(|(version, _)| *version != left));
        }
    }
    assert!(lost > 300 && torn > 100, "{lost} losses and {torn} torn files");
}

/// Paths, each with the one byte in its file. A directory has 0.
type Tree = BTreeMap<String, u8>;

fn tree(disk: &Disk, crash: Crash) -> Tree {
    let image = Snapshot(vec![("n".into(), disk.clone())]).image(crash);
    let mut all = Tree::new();
    for item in image.items() {
        let value = match &item.body {
            Body::File(content) => content.page(0)[0],
            Body::HardLink(first) => all[first.to_str().unwrap()],
            _ => 0,
        };
        all.insert(item.path.to_str().unwrap().to_owned(), value);
    }
    all
}

#[test]
fn entries_are_lost_as_each_model_allows() {
    let attributes = Attributes { mode: 0o700, owner: (0, 0), modified: SystemTime::UNIX_EPOCH };
    let mut lost = BTreeSet::new();
    let models = [FileSystem::DurableEntries, FileSystem::Ordered, FileSystem::Strict];
    for (seed, model) in (0..300).zip(models.into_iter().cycle()) {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let mut disk = Disk::new(model, attributes);
        let directories: Vec<(String, Id)> = ["a", "b"]
            .map(|name| {
                let id = disk.add(Inode { kind: Kind::Directory(BTreeMap::new()), attributes });
                disk.set(Entry { directory: ROOT, name: name.into(), inode: Some(id) });
                (format!("n/{name}"), id)
            })
            .into();
        // Every state so far, and for each directory the first one that it can return to.
        let (mut states, mut floors) = (vec![tree(&disk, Crash::Kill)], [0, 0]);
        for step in 1..=12 {
            let mut now = states.last().unwrap().clone();
            let mut place = || {
                let (at, name) = (rng.random_range(0..2), ["x", "y"][rng.random_range(0..2)]);
                let (path, directory) = &directories[at];
                let inode = disk.entries(*directory).unwrap().get(std::ffi::OsStr::new(name)).copied();
                (at, format!("{path}/{name}"), Entry { directory: *directory, name: name.into(), inode })
            };
            let ((at, path, entry), (_, other_path, other)) = (place(), place());
            match (rng.random_range(0..5), entry.inode) {
                (0, _) => {
                    disk.sync(entry.directory, disk.sequence());
                    floors = std::array::from_fn(|of| {
                        if of == at || model == FileSystem::Ordered { states.len() - 1 } else { floors[of] }
                    });
                }
                (_, None) => {
                    let mut content = Content::default();
                    content.resize(PAGE);
                    content.set_page(0, Page::new(&[step; PAGE as usize]));
                    let inode =
                        Some(disk.add(Inode { kind: Kind::File(File::durable(content)), attributes }));
                    disk.change(vec![Entry { inode, ..entry }]);
                    now.insert(path, step);
                }
                (1, _) => {
                    disk.change(vec![Entry { inode: None, ..entry }]);
                    now.remove(&path);
                }
                (_, inode) if path != other_path => {
                    disk.change(vec![Entry { inode: None, ..entry }, Entry { inode, ..other }]);
                    let moved = now.remove(&path).unwrap();
                    now.insert(other_path, moved);
                }
                _ => {}
            }
            assert_eq!(tree(&disk, Crash::Kill), now, "seed {seed}");
            states.push(now.clone());
            for crash in [Crash::PowerFailure, Crash::Torn(rng.random())] {
                let left = tree(&disk, crash);
                let within = |tree: &Tree, at: usize| -> Tree {
                    tree.clone()
                        .into_iter()
                        .filter(|(path, _)| path.starts_with(&directories[at].0))
                        .collect()
                };
                let is_allowed = match model {
                    FileSystem::DurableEntries => left == now,
                    FileSystem::Ordered if crash == Crash::PowerFailure => left == states[floors[0]],
                    FileSystem::Ordered => states[floors[0]..].contains(&left),
                    FileSystem::Strict => {
                        // Each directory is in one of its states, and no rename is done by half.
                        let files: Vec<&u8> = left.values().filter(|value| **value != 0).collect();
                        let was =
                            |at| states[floors[at]..].iter().any(|it| within(it, at) == within(&left, at));
                        was(0) && was(1) && BTreeSet::from_iter(&files).len() == files.len()
                    }
                };
                assert!(is_allowed, "seed {seed}, {model}, {crash:?}: {left:?} after {states:?}");
                lost.extend((left != now).then_some((model, !states.contains(&left))));
            }
        }
    }
    // Only `strict` leaves a tree that never existed.
    let expected = [(FileSystem::Ordered, false), (FileSystem::Strict, false), (FileSystem::Strict, true)];
    assert_eq!(lost, expected.into());
}

#[test]
fn a_file_that_is_moved_to_a_new_directory_keeps_a_name() {
    let attributes = Attributes { mode: 0o700, owner: (0, 0), modified: SystemTime::UNIX_EPOCH };
    let mut disk = Disk::new(FileSystem::Strict, attributes);
    let [old, new] = [(); 2].map(|()| disk.add(Inode { kind: Kind::Directory(BTreeMap::new()), attributes }));
    let file = disk.add(Inode { kind: Kind::File(File::default()), attributes });
    let entry = |directory, name: &str, inode| Entry { directory, name: name.into(), inode };
    disk.set(entry(ROOT, "old", Some(old)));
    disk.set(entry(old, "file", Some(file)));
    disk.change(vec![entry(ROOT, "new", Some(new))]);
    disk.change(vec![entry(old, "file", None), entry(new, "file", Some(file))]);
    disk.sync(old, disk.sequence());
    assert!(tree(&disk, Crash::PowerFailure).contains_key("n/new/file"));
}
