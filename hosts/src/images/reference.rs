//! Compares the model of power failures with a simple file system that keeps every version of everything.

use super::{
    content::Content,
    disk::{Attributes, Disk, Entry, Id, Inode, Kind, ROOT},
    file::File,
    image::{Body, Crash, Snapshot},
};
use crate::{
    FileSystem,
    durability::page::{Bytes, PAGE, Page, SECTOR},
};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::SystemTime,
};

const MOST: usize = 3 * PAGE as usize;
const ATTRIBUTES: Attributes =
    Attributes { mode: 0o700, owner: (0, 0), modified: SystemTime::UNIX_EPOCH, born: None };

fn inode(kind: Kind) -> Inode {
    Inode { kind, attributes: ATTRIBUTES, is_unexplained: false }
}

fn bytes(content: &Content) -> Vec<u8> {
    let mut all = Vec::from_iter((0..=3).map(|index| &content.page(index).bytes[..])).concat();
    assert!(all[content.len() as usize..].iter().all(|byte| *byte == 0), "data beyond the end");
    all.truncate(content.len() as usize);
    all
}

fn padded(version: &[u8]) -> Vec<u8> {
    [version, &vec![0; MOST - version.len()]].concat()
}

/// Every version of a file. Version `n` is the one after the change with the sequence `n`.
struct Versions {
    all: Vec<Vec<u8>>,
    /// For each page, the oldest version that the disk can still have.
    floors: [usize; 3],
    /// The last version that was synced as a whole.
    synced: usize,
}

impl Versions {
    /// Whether these bytes keep what was synced: they have the size of a later version or of a part of an
    /// append, and each sector has a version that is no older than the sync of its page.
    fn allow(&self, left: &[u8]) -> bool {
        let (last, size) = (self.all.len() - 1, |version: usize| self.all[version].len());
        let is_cut = |at: usize| {
            left.len().is_multiple_of(PAGE as usize) && (size(at - 1)..size(at)).contains(&left.len())
        };
        let has_size =
            (self.synced..=last).any(|at| left.len() == size(at) || at > self.synced && is_cut(at));
        let sector_is_allowed = |(at, sector): (usize, &[u8])| {
            let start = at * SECTOR as usize;
            (self.floors[start / PAGE as usize]..=last).any(|version| {
                // A truncation that reached the disk has zeroed what it cut off.
                (version..=last)
                    .map(|later| size(later).min(size(version)))
                    .any(|kept| padded(&self.all[version][..kept])[start..start + sector.len()] == *sector)
            })
        };
        // A synced page is within the file, unless it has been cut off since.
        let has_page = |(page, floor): (usize, &usize)| {
            let least = (*floor..=last).map(size).min().unwrap();
            least <= page * PAGE as usize || left.len() >= least.min((page + 1) * PAGE as usize)
        };
        has_size
            && self.floors.iter().enumerate().all(has_page)
            && left.chunks(SECTOR as usize).enumerate().all(sector_is_allowed)
    }
}

#[test]
fn every_image_keeps_what_was_synced_and_invents_nothing() {
    let (mut torn, mut lost) = (0, 0);
    for (seed, model) in (0..150).zip(FileSystem::ALL.iter().cycle()) {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let (mut file, mut versions) =
            (File::default(), Versions { all: vec![vec![]], floors: [0; 3], synced: 0 });
        for step in 1..=8usize {
            let (mut now, sequence) = (versions.all[step - 1].clone(), step as u64);
            match rng.random_range(0..10) {
                0 => {
                    now.resize(rng.random_range(0..MOST), 0);
                    file.truncate(sequence, now.len() as u64);
                }
                kind @ (1 | 2) => {
                    // A sync that began before the last change does not cover it.
                    let began = step.saturating_sub(kind);
                    file.unsynced.sync(began as u64);
                    (versions.synced, versions.floors) =
                        (versions.synced.max(began), versions.floors.map(|it| it.max(began)));
                }
                kind => {
                    let start =
                        if kind < 6 && now.len() < MOST { now.len() } else { rng.random_range(0..MOST) };
                    let end = rng.random_range(start + 1..=MOST);
                    now.resize(now.len().max(end), 0);
                    now[start..end].fill(step as u8);
                    let (touched, whole) = (start / PAGE as usize..end.div_ceil(PAGE as usize), padded(&now));
                    let pages: &[Bytes] = whole.as_chunks().0;
                    let written = touched.clone().map(|at| (at as u64, Page::new(&pages[at]))).collect();
                    file.write(sequence, start as u64..end as u64, written);
                    if kind == 9 {
                        file.unsynced.sync_range(sequence, start as u64..end as u64);
                        versions.floors[touched].fill(step);
                    }
                }
            }
            assert!(bytes(file.current()) == now, "seed {seed}");
            versions.all.push(now.clone());
            let least = bytes(&file.after_power_failure(*model, None));
            assert!(versions.allow(&least), "seed {seed}, step {step}: only synced data");
            let is_simple = versions.floors == [versions.synced; 3];
            assert!(
                !is_simple || least == versions.all[versions.synced],
                "seed {seed}: unsynced data survives"
            );
            let left = bytes(&file.after_power_failure(*model, Some(rng)));
            assert!(versions.allow(&left), "seed {seed}, step {step}: torn");
            lost += usize::from(least != now);
            torn += usize::from(!versions.all.contains(&left));
        }
    }
    assert!(lost > 300 && torn > 100, "{lost} losses and {torn} torn files");
}

#[test]
fn only_the_strict_model_tears_an_append_within_a_page() {
    for &model in FileSystem::ALL {
        let mut file = File::durable(500, vec![(0, Page::padded(&[1; 500]))]);
        file.write(1, 500..520, vec![(0, Page::padded(&[1; 520]))]);
        let left = |seed| bytes(&file.after_power_failure(model, Some(&mut ChaCha8Rng::seed_from_u64(seed))));
        let zeros =
            BTreeSet::from_iter((0..200).map(|seed| left(seed).iter().filter(|byte| **byte == 0).count()));
        let expected: &[usize] = if model == FileSystem::Strict { &[0, 8, 12, 20] } else { &[0, 20] };
        assert_eq!(Vec::from_iter(zeros), expected, "{model}");
    }
}

/// Paths, each with the one byte in its file. A directory has 0.
type Tree = BTreeMap<String, u8>;

fn tree(disk: &Disk, crash: Crash) -> Tree {
    let image = Snapshot(vec![("n".into(), disk.clone())]).image(crash);
    let mut all = Tree::new();
    for item in image.items() {
        let value = match &item.body {
            Body::File(content) => content.page(0).bytes[0],
            Body::HardLink(first) => all[first.to_str().unwrap()],
            _ => 0,
        };
        all.insert(item.path.to_str().unwrap().to_owned(), value);
    }
    all
}

#[test]
fn entries_are_lost_as_each_model_allows() {
    let mut lost = BTreeSet::new();
    let models = [FileSystem::DurableEntries, FileSystem::Ordered, FileSystem::Strict];
    for (seed, model) in (0..300).zip(models.into_iter().cycle()) {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let mut disk = Disk::new(model, ATTRIBUTES);
        let directories: Vec<(String, Id)> = ["a", "b"]
            .map(|name| {
                let id = disk.add(inode(Kind::Directory(BTreeMap::new())));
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
                    disk.synced(step.into(), Some(entry.directory));
                    floors = std::array::from_fn(|of| {
                        if of == at || model == FileSystem::Ordered { states.len() - 1 } else { floors[of] }
                    });
                }
                (_, None) => {
                    let file = File::durable(PAGE, vec![(0, Page::new(&[step; PAGE as usize]))]);
                    let inode = Some(disk.add(inode(Kind::File(file))));
                    disk.change(step.into(), vec![Entry { inode, ..entry }]);
                    now.insert(path, step);
                }
                (1, _) => {
                    disk.change(step.into(), vec![Entry { inode: None, ..entry }]);
                    now.remove(&path);
                }
                (_, inode) if path != other_path => {
                    disk.change(step.into(), vec![Entry { inode: None, ..entry }, Entry { inode, ..other }]);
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
    let mut disk = Disk::new(FileSystem::Strict, ATTRIBUTES);
    let [old, new] = [(); 2].map(|()| disk.add(inode(Kind::Directory(BTreeMap::new()))));
    let file = disk.add(inode(Kind::File(File::default())));
    let entry = |directory, name: &str, inode| Entry { directory, name: name.into(), inode };
    disk.set(entry(ROOT, "old", Some(old)));
    disk.set(entry(old, "file", Some(file)));
    disk.change(1, vec![entry(ROOT, "new", Some(new))]);
    disk.change(2, vec![entry(old, "file", None), entry(new, "file", Some(file))]);
    disk.synced(2, Some(old));
    assert!(tree(&disk, Crash::PowerFailure).contains_key("n/new/file"));
}

#[test]
fn a_real_directory_becomes_the_image_of_a_power_failure() {
    for (seed, model) in (0..150).zip(FileSystem::ALL.iter().cycle()) {
        let (rng, mut disk) = (&mut ChaCha8Rng::seed_from_u64(seed), Disk::new(*model, ATTRIBUTES));
        let mut directories = vec![ROOT];
        for step in 1..=14_u8 {
            let mut place = || {
                let directory = directories[rng.random_range(0..directories.len())];
                let name = ["x", "y", "z"][rng.random_range(0..3)].into();
                Entry { inode: disk.entries(directory).unwrap().get(&name).copied(), directory, name }
            };
            let ((entry, other), at) = ((place(), place()), u64::from(step));
            let is_file = |id: Option<Id>| id.is_some_and(|id| disk.inode(id).file().is_some());
            let can_move = is_file(entry.inode) && other.inode.is_none();
            match (rng.random_range(0..6), entry.inode) {
                (0, _) => disk.synced(at, Some(entry.inode.unwrap_or(entry.directory))),
                (choice, None) => {
                    let kind = if choice == 1 {
                        Kind::Directory(BTreeMap::new())
                    } else {
                        Kind::File(File::default())
                    };
                    let id = disk.add(inode(kind));
                    directories.extend((choice == 1).then_some(id));
                    disk.change(at, vec![Entry { inode: Some(id), ..entry }]);
                }
                (1, inode) if can_move => disk.change(at, vec![Entry { inode, ..other }]),
                (2, inode) if can_move => {
                    disk.change(at, vec![Entry { inode: None, ..entry }, Entry { inode, ..other }]);
                }
                (3, inode) if is_file(inode) => disk.change(at, vec![Entry { inode: None, ..entry }]),
                (_, Some(id)) if is_file(Some(id)) => {
                    let (file, index) =
                        (disk.inode_mut(id).unwrap().file_mut().unwrap(), rng.random_range(0..3));
                    let page = Page::new(&[step; PAGE as usize]);
                    file.write(at, index * PAGE..(index + 1) * PAGE, vec![(index, page)]);
                }
                _ => {}
            }
        }
        let (top, crash) =
            (tempfile::tempdir().unwrap(), [Crash::PowerFailure, Crash::Torn(seed)][seed as usize % 2]);
        let image = |name: &str, crash| Snapshot(vec![(name.into(), disk.clone())]).image(crash);
        image("n", Crash::Kill).write(top.path()).unwrap();
        image("", crash).replace(&image("", Crash::Kill), &top.path().join("n")).unwrap();
        let found = super::Image::read(top.path(), &["n".into()]).unwrap();
        assert_eq!(found.digest(), image("n", crash).digest(), "seed {seed}");
    }
}
