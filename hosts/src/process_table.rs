//! The process table, read from `/proc` on Linux and from ps(1) elsewhere.

use std::{fs, process::Command};

/// A live process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    pub(crate) pid: i32,
    pub(crate) parent: i32,
    pub(crate) group: i32,
    /// The state letter of proc_pid_stat(5).
    pub(crate) state: char,
    /// Start time, on Linux in clock ticks since boot. Tells apart two processes that had the same pid.
    pub(crate) started: u64,
    /// The CPU time of the process, in clock ticks. Linux only.
    pub(crate) ticks: u64,
    /// The same for the children that it has reaped.
    pub(crate) child_ticks: u64,
}

/// Reads one process. `None` once it has exited.
pub(crate) fn entry(pid: i32) -> Option<Entry> {
    if !cfg!(target_os = "linux") {
        return from_ps(&["-p", &pid.to_string()]).pop();
    }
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
        ticks: fields.get(11..13)?.iter().flat_map(|ticks| ticks.parse::<u64>()).sum(),
        child_ticks: fields.get(13..15)?.iter().flat_map(|ticks| ticks.parse::<u64>()).sum(),
    })
}

/// All live processes.
pub(crate) fn all() -> Vec<Entry> {
    if !cfg!(target_os = "linux") {
        return from_ps(&["-A"]);
    }
    let directories = fs::read_dir("/proc").into_iter().flatten().flatten();
    directories.filter_map(|directory| entry(directory.file_name().to_str()?.parse().ok()?)).collect()
}

/// The live processes that these arguments of ps(1) select. Empty if it cannot be run.
fn from_ps(selection: &[&str]) -> Vec<Entry> {
    let columns = ["pid=", "ppid=", "pgid=", "state=", "lstart="].map(|column| ["-o", column]);
    let mut ps = Command::new("/bin/ps");
    ps.args(selection).args(columns.as_flattened()).env_clear().env("TZ", "UTC");
    let listing = ps.output().map(|output| output.stdout).unwrap_or_default();
    String::from_utf8_lossy(&listing).lines().filter_map(parse_ps_line).collect()
}

/// The start time becomes the number YYYYMMDDhhmmss, since it is only compared.
fn parse_ps_line(line: &str) -> Option<Entry> {
    let fields = Vec::from_iter(line.split_ascii_whitespace());
    let [pid, parent, group, state, _, month, day, time, year] = fields[..] else { return None };
    let month = "JanFebMarAprMayJunJulAugSepOctNovDec".find(month)? / 3 + 1;
    Some(Entry {
        pid: pid.parse().ok()?,
        parent: parent.parse().ok()?,
        group: group.parse().ok()?,
        state: match state.chars().next()? {
            'Z' => return None,
            // Uninterruptible sleep, on macOS.
            'U' => 'D',
            letter => letter,
        },
        started: format!("{year}{month:02}{day:0>2}{}", time.replace(':', "")).parse().ok()?,
        ticks: 0,
        child_ticks: 0,
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_ps_gives_an_entry_unless_it_is_a_zombie() {
        let entry = parse_ps_line("  812     1   800 Us   Tue Feb  3 04:05:06 2026  ").unwrap();
        assert_eq!((entry.pid, entry.parent, entry.group, entry.state), (812, 1, 800, 'D'));
        assert_eq!(entry.started, 20_260_203_040_506);
        assert!(parse_ps_line("812 1 800 Z+ Tue Feb  3 04:05:06 2026").is_none());
    }

    /// A minimal Linux has no ps.
    #[test]
    #[cfg(feature = "slow-tests")]
    fn ps_lists_this_process() {
        let pid = std::process::id() as i32;
        for table in [from_ps(&["-A"]), from_ps(&["-p", &pid.to_string()])] {
            let own = table.iter().find(|entry| entry.pid == pid).unwrap();
            assert_eq!(own.parent, std::os::unix::process::parent_id() as i32);
        }
    }
}
