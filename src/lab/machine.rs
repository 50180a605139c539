//! Reads from Linux how much CPU time and memory the machine has to spare.

use super::concurrency::Headroom;
use crate::runner::cpu_time::CpuTime;
use std::{fs, path::Path};

/// The files of a memory cgroup in versions 2 and 1: its mount point, its limit, its use, and the key in `memory.stat`
/// of the page cache that counts as used but can be dropped.
const CGROUPS: [[&str; 4]; 2] = [
    ["/sys/fs/cgroup", "memory.max", "memory.current", "inactive_file"],
    ["/sys/fs/cgroup/memory", "memory.limit_in_bytes", "memory.usage_in_bytes", "total_inactive_file"],
];

/// What there was to spare since a reading, which it replaces by a new one.
pub(super) fn headroom(reading: &mut CpuTime) -> Option<Headroom> {
    let earlier = std::mem::replace(reading, CpuTime::now()?);
    Some(Headroom {
        cores: std::thread::available_parallelism().ok()?.get() as f64,
        idle: reading.available_since(earlier, 0)?,
        memory: available_memory()?,
    })
}

/// In bytes: the least that the machine and any cgroup of this process have left.
fn available_memory() -> Option<u64> {
    let mut least = number("/proc/meminfo".as_ref(), "MemAvailable:")? * 1024;
    let memberships = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let groups =
        memberships.lines().filter_map(|line| line.split_once("::/").or(line.split_once(":memory:/")));
    for group in groups.flat_map(|(_, path)| Path::new(path).ancestors()) {
        for [mount, limit, used, cache] in CGROUPS {
            let read = |file: &str, key: &str| number(&Path::new(mount).join(group).join(file), key);
            if let Some((limit, used)) = read(limit, "").zip(read(used, "")) {
                least = least
                    .min(limit.saturating_sub(used.saturating_sub(read("memory.stat", cache).unwrap_or(0))));
            }
        }
    }
    Some(least)
}

/// The number after `key`, in the first line of a file that begins with it.
fn number(file: &Path, key: &str) -> Option<u64> {
    let text = fs::read_to_string(file).ok()?;
    text.lines().find_map(|line| line.strip_prefix(key))?.split_whitespace().next()?.parse().ok()
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_reports_the_time_that_this_thread_computes() {
        let (mut reading, began) = (CpuTime::now().unwrap(), hosts::footprint::of_thread());
        while (hosts::footprint::of_thread() - began).as_millis() < 100 {}
        let headroom = headroom(&mut reading).unwrap();
        assert!((0.0..1.0).contains(&headroom.idle) && headroom.memory > 1 << 20, "{headroom:?}");
    }
}
