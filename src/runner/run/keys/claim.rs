//! Reserves keys among the runs of this machine, by a locked file for each reservation.

use crate::scenario::life_cycle::FIRST_PRELOADED;
use parking_lot::Mutex;
use std::{
    fs::{self, File, TryLockError},
    ops::Range,
    path::{Path, PathBuf},
    time::Duration,
};

/// Random ranges begin at multiples of this. They end below the preloaded keys, and so fit a 32-bit column.
const STRIDE: i64 = 10_000;
/// Few tables count this far.
pub(super) const LOWEST: i64 = 1_000_000_000;
/// The most numbers of one range.
pub(super) const LONGEST: i64 = 40_000_000;

/// The ranges that this process has drawn. Their runs may have ended, but their data has not.
static DRAWN: Mutex<Vec<Range<i64>>> = Mutex::new(Vec::new());

/// Released when it is dropped, or when the process ends.
#[derive(Debug)]
pub(crate) struct Claim {
    /// Without a usable directory there is none, and only chance separates the runs of different processes.
    file: Option<(PathBuf, File)>,
}

impl Claim {
    /// A random range of at least `count` keys that no run of this machine is using.
    pub(super) fn random_range(count: i64) -> (Claim, Range<i64>) {
        Claim::random_range_within(LOWEST..FIRST_PRELOADED, count)
    }

    /// The same for `preload`, above the keys of any load.
    pub(super) fn for_preload(count: i64) -> (Claim, Range<i64>) {
        Claim::random_range_within(FIRST_PRELOADED..i32::MAX.into(), count)
    }

    fn random_range_within(bounds: Range<i64>, count: i64) -> (Claim, Range<i64>) {
        let length = (count.min(LONGEST) / STRIDE + 1) * STRIDE;
        let mut drawn = DRAWN.lock();
        let (mut attempts, directory) = (0, directory());
        loop {
            let first = rand::random_range(bounds.start / STRIDE..(bounds.end - length) / STRIDE) * STRIDE;
            let range = first..first + length;
            let overlaps = |other: &Range<i64>| other.start < range.end && range.start < other.end;
            // It is taken first, so that of two processes at least one sees the other.
            let claim = Claim::named(&directory, &format!("{first}-{}", range.end));
            let is_free = !drawn.iter().any(overlaps)
                && !ranges_in(&directory).iter().any(|other| *other != range && overlaps(other));
            attempts += 1;
            if let Some(claim) = claim.filter(|_| is_free || attempts > 100) {
                drawn.push(range.clone());
                return (claim, range);
            }
        }
    }

    /// The small keys of the servers at these addresses. `None` if another run is using them.
    pub(super) fn small_keys(addresses: &[String]) -> Option<Claim> {
        Claim::named(
            &directory(),
            &format!(
                "small-{:08x}",
                crc32fast::hash(addresses.join(" ").replace("localhost", "127.0.0.1").as_bytes())
            ),
        )
    }

    /// `None` if it is taken.
    fn named(directory: &Path, name: &str) -> Option<Claim> {
        let path = directory.join(name);
        let Ok(file) = File::options().create(true).append(true).open(&path) else {
            return Some(Claim { file: None });
        };
        match file.try_lock() {
            Ok(()) => Some(Claim { file: Some((path, file)) }),
            Err(TryLockError::WouldBlock) => None,
            Err(TryLockError::Error(_)) => Some(Claim { file: None }),
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.file.iter().for_each(|(path, _)| drop(fs::remove_file(path)));
    }
}

fn directory() -> PathBuf {
    let user = std::env::var("USER").unwrap_or_default().replace('/', "");
    let directory = std::env::temp_dir().join(format!("tribunal-keys-{user}"));
    let _ = fs::create_dir(&directory);
    directory
}

/// Also removes the files that killed runs have left.
fn ranges_in(directory: &Path) -> Vec<Range<i64>> {
    let in_use = |entry: fs::DirEntry| {
        let name = entry.file_name();
        let (first, end) = name.to_str()?.split_once('-')?;
        let (range, file) = (first.parse().ok()?..end.parse().ok()?, File::open(entry.path()).ok()?);
        // A new file may not be locked yet.
        let is_old =
            file.metadata().ok()?.modified().ok()?.elapsed().is_ok_and(|it| it > Duration::from_secs(60));
        if is_old && file.try_lock().is_ok() {
            let _ = fs::remove_file(entry.path());
            return None;
        }
        Some(range)
    };
    fs::read_dir(directory).into_iter().flatten().flatten().filter_map(in_use).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_separate_and_visible_while_they_are_held() {
        let all = Vec::from_iter((0..40).map(|_| Claim::random_range(5_000_000)));
        let mut ranges = Vec::from_iter(all.iter().map(|(_, range)| range.clone()));
        ranges.sort_by_key(|range| range.start);
        assert!(ranges.windows(2).all(|pair| pair[0].end <= pair[1].start), "{ranges:?}");
        assert!(ranges.iter().all(|it| it.end - it.start >= 5_000_000 && it.end <= FIRST_PRELOADED));
        assert!(ranges_in(&directory()).contains(&ranges[0]));
        drop(all);
        assert!(!ranges_in(&directory()).contains(&ranges[0]));
    }

    #[test]
    fn the_small_keys_of_a_server_go_to_one_run() {
        let address = [format!("test-{}:1", std::process::id())];
        let first = Claim::small_keys(&address);
        assert!(first.is_some() && Claim::small_keys(&address).is_none());
    }
}
