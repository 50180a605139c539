//! The CPU time and memory of processes, read from `/proc`. Unknown on systems without it.

use crate::process_table::{self, Entry};
use serde::{Deserialize, Serialize};
use std::{fs, path::Path};

/// What some processes use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Footprint {
    /// CPU time since they started, in nanoseconds.
    pub cpu_ns: u64,
    /// Resident memory in bytes. What they share is counted once.
    pub memory: u64,
}

/// The unit of CPU times in `/proc`: `USER_HZ` is 100.
const TICK_NS: u64 = 10_000_000;

/// The resident bytes of a process: private ones, and those of files and shared memory.
fn resident(pid: i32) -> Option<(u64, u64)> {
    let status = fs::read(format!("/proc/{pid}/status")).ok()?;
    let status = String::from_utf8_lossy(&status);
    let bytes = |name: &str| {
        let value = status.lines().find_map(|line| line.strip_prefix(name))?;
        Some(value.trim_end_matches("kB").trim().parse::<u64>().ok()? * 1024)
    };
    let private = bytes("RssAnon:")?;
    Some((private, bytes("VmRSS:")?.saturating_sub(private)))
}

/// The CPU time of all threads of a process. A lightly loaded node uses only a few ticks in a short run.
#[cfg(target_os = "linux")]
#[allow(unsafe_code)]
fn exact_cpu_ns(pid: i32) -> Option<u64> {
    let (mut clock, mut time) = (0, libc::timespec { tv_sec: 0, tv_nsec: 0 });
    // SAFETY: each call only writes to the live local variable that it is given.
    let is_read = unsafe {
        libc::clock_getcpuclockid(pid, &mut clock) == 0 && libc::clock_gettime(clock, &mut time) == 0
    };
    is_read.then(|| time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64)
}

#[cfg(not(target_os = "linux"))]
fn exact_cpu_ns(_: i32) -> Option<u64> {
    None
}

fn sum(processes: &[Entry], cpu_ns: u64) -> Option<Footprint> {
    let (private, shared): (Vec<u64>, Vec<u64>) =
        processes.iter().filter_map(|entry| resident(entry.pid)).unzip();
    Some(Footprint { cpu_ns, memory: private.iter().sum::<u64>() + shared.iter().max()? })
}

fn of_trees(table: &[Entry], is_root: impl Fn(&Entry) -> bool) -> Option<Footprint> {
    let members = process_table::with_descendants(table, is_root);
    let own = |entry: &Entry| exact_cpu_ns(entry.pid).unwrap_or(entry.ticks * TICK_NS);
    sum(&members, members.iter().map(|entry| own(entry) + entry.child_ticks * TICK_NS).sum())
}

/// For each process: it, its process group and their descendants.
pub(crate) fn of_each(roots: &[Option<i32>]) -> Vec<Option<Footprint>> {
    let table = process_table::all();
    let of = |root: i32| of_trees(&table, |entry| entry.pid == root || entry.group == root);
    roots.iter().map(|root| root.and_then(of)).collect()
}

/// [`of_each`], where it holds up no task.
pub(crate) async fn measure(roots: Vec<Option<i32>>) -> Vec<Option<Footprint>> {
    let count = roots.len();
    tokio::task::spawn_blocking(move || of_each(&roots)).await.unwrap_or_else(|_| vec![None; count])
}

/// Whether a local process belongs to the container of this id.
pub(crate) fn is_in_container(pid: i32, id: &str) -> bool {
    fs::read_to_string(format!("/proc/{pid}/cgroup")).is_ok_and(|groups| groups.contains(id))
}

/// This process, without its children.
pub fn own() -> Option<Footprint> {
    let cpu = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    let memory = sum(&[process_table::entry(std::process::id() as i32)?], 0)?.memory;
    Some(Footprint { cpu_ns: cpu.tv_sec as u64 * 1_000_000_000 + cpu.tv_nsec as u64, memory })
}

/// The CPU time of the calling thread.
#[doc(hidden)]
pub fn of_thread() -> std::time::Duration {
    rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

/// The children of this process whose standard error goes to a file, and their descendants.
pub fn of_children_logging_to(log: &Path) -> Option<Footprint> {
    let logs = |pid: i32| fs::read_link(format!("/proc/{pid}/fd/2")).is_ok_and(|stderr| stderr == log);
    of_trees(&process_table::all(), |entry| entry.parent == std::process::id() as i32 && logs(entry.pid))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_finer_than_a_tick() {
        let (before, exact, after) =
            (own().unwrap(), exact_cpu_ns(std::process::id() as i32), own().unwrap());
        assert!((before.cpu_ns..=after.cpu_ns).contains(&exact.unwrap()));
    }

    #[test]
    fn the_work_of_a_descendant_counts() {
        let script = "timeout 20 sh -c 'while kill -0 $0; do :; done' $$ 2>/dev/null; exit";
        let mut shell = std::process::Command::new("sh").args(["-c", script]).spawn().unwrap();
        let roots = [Some(shell.id() as i32), None];
        crate::eventually(|| {
            of_each(&roots)[0].is_some_and(|used| used.cpu_ns >= 50_000_000 && used.memory > 0)
        });
        assert_eq!(of_each(&roots)[1], None);
        shell.kill().unwrap();
        shell.wait().unwrap();
        assert!(own().unwrap().memory > 1 << 20);
    }
}
