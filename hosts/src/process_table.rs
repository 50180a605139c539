//! The process table, read from `/proc`. Empty on systems without `/proc`.

use std::fs;

/// A live process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    pub(crate) pid: i32,
    pub(crate) parent: i32,
    pub(crate) group: i32,
    /// The state letter of proc_pid_stat(5).
    pub(crate) state: char,
    /// Start time in clock ticks since boot. Tells apart two processes that had the same pid.
    pub(crate) started: u64,
    /// The CPU time of the process and of the children that it has reaped, in clock ticks.
    pub(crate) ticks: u64,
}

/// Reads one process. `None` once it has exited.
pub(crate) fn entry(pid: i32) -> Option<Entry> {
    let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    // The name is in parentheses and may contain any byte.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_ascii_whitespace().take(20).collect();
    let [state, parent, group, .., threads, _, started] = fields[..] else { return None };
    // A zombie with other threads left still holds its files and sockets.
    if matches!(state, "Z" | "X") && matches!(threads, "0" | "1") {
        return None;
    }
    Some(Entry {
        pid,
        parent: parent.parse().ok()?,
        group: group.parse().ok()?,
        state: state.chars().next()?,
        started: started.parse().ok()?,
        ticks: fields.get(11..15)?.iter().flat_map(|ticks| ticks.parse::<u64>()).sum(),
    })
}

/// All live processes.
pub(crate) fn all() -> Vec<Entry> {
    let directories = fs::read_dir("/proc").into_iter().flatten().flatten();
    directories.filter_map(|directory| entry(directory.file_name().to_str()?.parse().ok()?)).collect()
}

/// The processes that `is_root` selects, followed by their descendants.
pub(crate) fn with_descendants(table: &[Entry], is_root: impl Fn(&Entry) -> bool) -> Vec<Entry> {
    let (mut found, mut rest): (Vec<Entry>, Vec<Entry>) = table.iter().partition(|entry| is_root(entry));
    let mut next = 0;
    while let Some(parent) = found.get(next).map(|entry| entry.pid) {
        found.extend(rest.extract_if(.., |entry| entry.parent == parent));
        next += 1;
    }
    found
}
