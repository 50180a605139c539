//! A node's first process and everything it started, signalled and observed as one.
//!
//! A process group is not enough: every PostgreSQL backend calls `setsid`, and so does every daemon.
//! The tree is the group, all descendants, and the orphans that still carry the node's mark. Without
//! `/proc` the mark cannot be read, so an orphan belongs to it only if it was seen with its parent.

use crate::{
    process_table::{self, Entry},
    program::state_letter,
};
use rustix::{
    io::Errno,
    process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, kill_process_group, waitid},
};
use std::{
    collections::BTreeSet,
    fs, io,
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    time::Duration,
};

/// The environment variable that marks a node's processes. Its value is the path of the node's log.
const MARK: &str = "TRIBUNAL_NODE_LOG";

/// How many times the rest of a crashed node is polled before it is left to the next call.
const CRASH_POLLS: u32 = 50;

/// Sends a node's output to `log` and marks its environment. Returns the canonical path of the log,
/// for [`ProcessTree::new`].
pub(crate) fn prepare(command: &mut Command, run: &str, log: &Path) -> Result<PathBuf, String> {
    let failed = |e| format!("cannot write {}: {e}", log.display());
    let file = crate::secrets::watchdog::open_log(log).map_err(failed)?;
    let log = log.canonicalize().map_err(failed)?;
    // We keep the pipe, so a node that watches it notices when we exit.
    command.stdin(Stdio::piped()).stdout(file.try_clone().map_err(failed)?).stderr(file);
    command.env("TRIBUNAL_RUN", run).env(MARK, &log);
    Ok(log)
}

/// The processes of one node. Dropping it kills them.
#[derive(Debug)]
pub(crate) struct ProcessTree {
    root: Child,
    /// Start time of the root. No older process belongs to the tree.
    started: u64,
    log: PathBuf,
    /// Pid and start time of the members at the last scan. They stay members when orphaned.
    known: BTreeSet<(i32, u64)>,
    phase: Phase,
    /// Whether it was sent SIGSTOP, and no SIGCONT since.
    is_signalled_to_stop: bool,
    /// How the root exited, once it is reaped.
    status: Option<ExitStatus>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Phase {
    Running,
    /// The process group was sent SIGTERM.
    TerminatingGroup,
    /// The processes that outlived the group were sent SIGTERM too.
    TerminatingRest,
    Killed,
    Exited(ExitStatus),
}

impl ProcessTree {
    /// `root` must lead a process group, and its command must have been through [`prepare`].
    pub(crate) fn new(root: Child, log: PathBuf) -> Self {
        let entry = |pid: u32| process_table::entry(pid as i32);
        // The root may have exited already.
        let started = entry(root.id()).or_else(|| entry(std::process::id())).map_or(0, |e| e.started);
        let (known, phase) = (BTreeSet::new(), Phase::Running);
        ProcessTree { root, started, log, known, phase, is_signalled_to_stop: false, status: None }
    }

    /// The pid of the first process.
    pub(crate) fn pid(&self) -> i32 {
        self.root.id() as i32
    }

    fn members(&mut self) -> Vec<Entry> {
        let mut table = process_table::all();
        table.retain(|entry| entry.started >= self.started);
        let adopted = |entry: &Entry| table.iter().all(|other| other.pid != entry.parent);
        let members = process_table::with_descendants(&table, |entry| {
            entry.pid == self.pid()
                || entry.group == self.pid()
                || self.known.contains(&(entry.pid, entry.started))
                || adopted(entry) && self.is_marked(entry.pid)
        });
        self.known = members.iter().map(|entry| (entry.pid, entry.started)).collect();
        members
    }

    /// Daemons close standard error, and servers that set a process title overwrite their
    /// environment, so either one counts.
    fn is_marked(&self, pid: i32) -> bool {
        let mark = [MARK.as_bytes(), b"=", self.log.as_os_str().as_bytes()].concat();
        fs::read_link(format!("/proc/{pid}/fd/2")).is_ok_and(|stderr| stderr == self.log)
            || fs::read(format!("/proc/{pid}/environ"))
                .is_ok_and(|all| all.split(|byte| *byte == 0).any(|variable| variable == mark))
    }

    /// Signals the process group only, which needs no scan of the process table.
    pub(crate) fn signal_group(&self, signal: Signal) -> io::Result<()> {
        match kill_process_group(Pid::from_child(&self.root), signal) {
            // macOS answers so for a group whose processes have exited but are not yet reaped.
            Err(Errno::PERM) if cfg!(target_os = "macos") => Ok(()),
            result => ignore_exited(result),
        }
    }

    /// Sends SIGSTOP to every process, including those forked meanwhile.
    pub(crate) fn pause(&mut self) -> io::Result<()> {
        self.signal_group(Signal::STOP)?;
        self.is_signalled_to_stop = true;
        let mut stopped = BTreeSet::new();
        loop {
            let mut new = self.members();
            new.retain(|entry| stopped.insert(entry.pid));
            signal_each(new.iter().map(|entry| entry.pid), Signal::STOP)?;
            if new.iter().all(|entry| entry.group == self.pid()) {
                return Ok(());
            }
        }
    }

    /// Sends SIGCONT to every process.
    pub(crate) fn resume(&mut self) -> io::Result<()> {
        self.is_signalled_to_stop = false;
        let members = signal_each(self.members().iter().rev().map(|entry| entry.pid), Signal::CONT);
        members.and(self.signal_group(Signal::CONT))
    }

    /// Sends SIGKILL to every process. All are stopped first, so that none reacts to another's death.
    pub(crate) fn kill(&mut self) -> io::Result<()> {
        self.phase = Phase::Killed;
        let paused = self.pause();
        let members = signal_each(self.known.iter().map(|(pid, _)| *pid), Signal::KILL);
        paused.and(members).and(self.signal_group(Signal::KILL))
    }

    /// Sends SIGTERM to the process group, which lets a server shut down its workers in its own
    /// order. [`ProcessTree::try_wait`] passes the signal on to processes that outlive the group.
    pub(crate) fn terminate(&mut self) -> io::Result<()> {
        self.phase = Phase::TerminatingGroup;
        // Remembers them while they still have their parents.
        self.members();
        self.signal_group(Signal::TERM)
    }

    /// Whether no process can run.
    pub(crate) fn is_paused(&mut self) -> bool {
        // A process in uninterruptible sleep stops before it returns from the kernel. One that waits
        // in `vfork` for a stopped child stays there for the whole pause.
        let root = state_letter(self.root.id());
        (matches!(root, Some('T' | 't')) || root == Some('D') && self.is_signalled_to_stop)
            && self.members().iter().all(|entry| matches!(entry.state, 'T' | 't' | 'D' | 'Z'))
    }

    /// `Child::try_wait` alone would take a stop of a traced root from its tracer, and call it an exit.
    fn reap_root(&mut self) -> io::Result<Option<ExitStatus>> {
        if self.status.is_none() {
            let peek = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
            let seen = waitid(WaitId::Pid(Pid::from_child(&self.root)), peek)?;
            if seen.is_some_and(|seen| seen.exited() || seen.killed() || seen.dumped()) {
                self.status = self.root.try_wait()?;
            }
        }
        Ok(self.status)
    }

    /// The root's exit status, once every process is gone. If the root exits unasked, the node has
    /// failed and the rest is killed.
    pub(crate) fn try_wait(&mut self) -> io::Result<Option<ExitStatus>> {
        if let Phase::Exited(status) = self.phase {
            return Ok(Some(status));
        }
        let Some(status) = self.reap_root()? else { return Ok(None) };
        let mut rest = self.members();
        if self.phase == Phase::Running {
            // Waits a moment, so that the first call after a crash reports it.
            for _ in 0..CRASH_POLLS {
                if rest.is_empty() {
                    break;
                }
                self.kill()?;
                std::thread::sleep(Duration::from_millis(2));
                rest = self.members();
            }
        }
        if rest.is_empty() {
            // In case the table is unreadable. The group is usually empty, which some report as EPERM.
            let _ = self.signal_group(Signal::KILL);
            self.phase = Phase::Exited(status);
            return Ok(Some(status));
        }
        match self.phase {
            Phase::Killed => self.kill()?,
            Phase::TerminatingGroup if rest.iter().all(|entry| entry.group != self.pid()) => {
                self.phase = Phase::TerminatingRest;
                signal_each(rest.iter().map(|entry| entry.pid), Signal::TERM)?;
            }
            _ => {}
        }
        Ok(None)
    }
}

impl Drop for ProcessTree {
    fn drop(&mut self) {
        if !matches!(self.phase, Phase::Exited(_)) {
            let _ = self.kill();
            let _ = self.root.wait();
        }
    }
}

/// Signals all of the processes, and returns the first error.
fn signal_each(pids: impl Iterator<Item = i32>, signal: Signal) -> io::Result<()> {
    let mut result = Ok(());
    for pid in pids.filter_map(Pid::from_raw) {
        result = result.and(ignore_exited(kill_process(pid, signal)));
    }
    result
}

fn ignore_exited(result: Result<(), Errno>) -> io::Result<()> {
    result.or_else(|error| if error == Errno::SRCH { Ok(()) } else { Err(error.into()) })
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;
    use crate::eventually;
    use std::os::unix::process::CommandExt;

    /// Starts a child in its own session, a daemon without standard error and a daemon without
    /// environment. The root exits with 7 when its input ends. Returns the pids of those three.
    fn start(directory: &Path) -> (ProcessTree, Vec<i32>) {
        let script = r#"w='echo $$; exec sleep 600'
            setsid sh -c "$w" &
            (setsid sh -c "$w" 2>/dev/null &)
            (env -i setsid sh -c "$w" &)
            read line; exit 7"#;
        let mut command = Command::new("sh");
        command.args(["-c", script]).process_group(0);
        let log = prepare(&mut command, "test", &directory.join("log")).unwrap();
        let tree = ProcessTree::new(command.spawn().unwrap(), log.clone());
        let pids =
            || -> Vec<i32> { fs::read_to_string(&log).unwrap().lines().flat_map(str::parse).collect() };
        eventually(|| pids().len() == 3);
        (tree, pids())
    }

    fn states(pids: &[i32]) -> String {
        pids.iter().filter_map(|pid| Some(process_table::entry(*pid)?.state)).collect()
    }

    #[test]
    fn pause_reaches_other_sessions_and_no_other_node() {
        let directories = [0; 2].map(|_| tempfile::tempdir().unwrap());
        let (mut tree, pids) = start(directories[0].path());
        let (_other, others) = start(directories[1].path());
        tree.signal_group(Signal::STOP).unwrap();
        eventually(|| states(&[tree.pid()]) == "T" && states(&pids) == "SSS");
        assert!(!tree.is_paused(), "three processes still run");
        tree.pause().unwrap();
        eventually(|| states(&pids) == "TTT" && states(&others) == "SSS" && tree.is_paused());
        tree.resume().unwrap();
        eventually(|| states(&pids) == "SSS");
    }

    #[test]
    fn a_root_that_waits_in_vfork_is_paused() {
        // The child blocks before `exec`, at opening a pipe that has no writer.
        let script = "import os; os.mkfifo('pipe'); \
            os.posix_spawn('/bin/true', ['true'], {}, file_actions=[(os.POSIX_SPAWN_OPEN, 0, 'pipe', os.O_RDONLY, 0)])";
        let directory = tempfile::tempdir().unwrap();
        let mut command = Command::new("python3");
        command.args(["-c", script]).current_dir(directory.path()).process_group(0);
        let log = prepare(&mut command, "test", &directory.path().join("log")).unwrap();
        let Ok(root) = command.spawn() else {
            assert!(std::env::var_os("TRIBUNAL_REQUIRE_HOSTS").is_none(), "python3 is required here");
            // The test harness would hide an `eprintln`.
            return std::io::Write::write_all(&mut std::io::stderr(), b"LEFT OUT: there is no python3\n")
                .unwrap();
        };
        let mut tree = ProcessTree::new(root, log);
        eventually(|| {
            directory.path().join("pipe").exists()
                && tree.members().len() == 2
                && states(&[tree.pid()]) == "D"
        });
        assert!(!tree.is_paused());
        tree.pause().unwrap();
        eventually(|| tree.is_paused());
        tree.resume().unwrap();
        assert!(!tree.is_paused());
    }

    #[test]
    fn no_process_is_left_however_the_node_exits() {
        for expected in ["killed by signal 9", "killed by signal 15", "exit code 7"] {
            let directory = tempfile::tempdir().unwrap();
            let (mut tree, pids) = start(directory.path());
            match expected {
                "killed by signal 9" => tree.kill().unwrap(),
                "killed by signal 15" => tree.terminate().unwrap(),
                _ => drop(tree.root.stdin.take()),
            }
            eventually(|| tree.try_wait().unwrap().is_some());
            assert_eq!(crate::program::ended(tree.try_wait().unwrap().unwrap()), expected);
            assert_eq!(states(&pids), "", "{expected}");
        }
    }
}
