//! Records nodes that exited unasked, with the end of their logs.

use nemesis::NodeName;
use parking_lot::Mutex;
use rustix::process::Signal;
use std::{
    collections::BTreeMap,
    os::unix::process::ExitStatusExt,
    path::{Path, PathBuf},
    process::ExitStatus,
};

/// The most exits whose output is kept. A node that cannot start exits at every attempt.
const MOST_EXITS: usize = 200;
/// How many bytes of its log are kept with an exit. A stack trace may follow the cause.
const OUTPUT: u64 = 64 << 10;

/// Added to the exit of a node whose trapped calls a signal can interrupt.
const INTERRUPTIBLE: &str =
    "; perhaps because crash points let a signal make its file system calls fail with EINTR";

/// The signals that a program gets for its own errors.
const FATAL: [(Signal, &str); 6] = [
    (Signal::SEGV, "SIGSEGV"),
    (Signal::ABORT, "SIGABRT"),
    (Signal::BUS, "SIGBUS"),
    (Signal::ILL, "SIGILL"),
    (Signal::FPE, "SIGFPE"),
    (Signal::TRAP, "SIGTRAP"),
];
/// Shells and containers add this to the number of a signal.
const SIGNALLED: i32 = 128;

/// How a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ending {
    /// By this signal.
    Signal(i32),
    /// With this exit code. Shells and containers report a signal as 128 plus its number.
    Code(i32),
    /// In another way, such as by a memory limit.
    Other,
}

impl Ending {
    /// A segmentation fault that no shell or container has passed on.
    pub const SEGFAULT: Ending = Ending::Signal(Signal::SEGV.as_raw());

    /// The name of the signal, if it is one that a program gets for its own errors.
    pub fn fatal_signal(self) -> Option<&'static str> {
        FATAL.iter().find(|(signal, _)| self.is_by(*signal)).map(|(_, name)| *name)
    }

    /// Whether the program chose its exit code, which stands for no signal.
    pub fn is_own_code(self) -> bool {
        matches!(self, Ending::Code(..=SIGNALLED | 255))
    }

    /// Whether it was told to end by SIGKILL or SIGTERM, which no program gets for its own errors.
    pub fn is_from_outside(self) -> bool {
        [Signal::KILL, Signal::TERM].into_iter().any(|signal| self.is_by(signal))
    }

    /// Whether a shell or a container engine reports that it could not run the program.
    pub fn is_unstartable(self) -> bool {
        matches!(self, Ending::Code(126 | 127))
    }

    fn is_by(self, signal: Signal) -> bool {
        [Ending::Signal(signal.as_raw()), Ending::Code(SIGNALLED + signal.as_raw())].contains(&self)
    }

    fn of(status: ExitStatus) -> Ending {
        status.signal().map(Ending::Signal).or(status.code().map(Ending::Code)).unwrap_or(Ending::Other)
    }

    /// Reads the form in which agents and engines report it; see [`crate::program::ended`].
    pub(crate) fn parse(how: &str) -> Ending {
        let after = |prefix| how.strip_prefix(prefix)?.split([',', ':', ';']).next()?.parse().ok();
        let signal = after("killed by signal ").map(Ending::Signal);
        signal.or(after("exit code ").map(Ending::Code)).unwrap_or(Ending::Other)
    }
}

/// An exit of a node that the tester did not ask for.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Exit {
    /// The node.
    pub node: NodeName,
    /// How it ended.
    pub ending: Ending,
    /// The same in words.
    pub how: String,
    /// Whether a fault allowed the node to exit at that time.
    pub is_excused: bool,
    /// Whether crash points let a signal make its file system calls fail with EINTR.
    pub was_interruptible: bool,
    /// Whether its restart policy starts it again.
    pub is_restarted: bool,
    /// The end of what it has logged since its previous exit.
    pub output: String,
    /// The last lines of that, without stack frames.
    pub tail: String,
    /// What a report shows: its panic with the top of the stack, or else `tail`.
    pub excerpt: String,
    log: PathBuf,
}

/// The exits in a cluster that nobody asked for.
#[derive(Default)]
pub(crate) struct Deaths {
    /// Those that no fault excuses, in words.
    unexpected: Mutex<Vec<(NodeName, String)>>,
    exits: Mutex<Vec<Exit>>,
    /// The size of each log at the last exit of its node.
    log_sizes: Mutex<BTreeMap<NodeName, u64>>,
    /// Added to the description of an exit with code 0 that no restart follows.
    advice_after_success: &'static str,
}

impl Deaths {
    pub(crate) fn with_advice_after_success(self, advice_after_success: &'static str) -> Self {
        Deaths { advice_after_success, ..self }
    }

    /// Records an exit that an agent or an engine has reported.
    pub(crate) fn exited(&self, node: &NodeName, how: &str, log: &Path, is_excused: bool) {
        self.container_exited(node, how, log, is_excused, false);
    }

    /// The same for a node that may have a restart policy.
    pub(crate) fn container_exited(
        &self,
        node: &NodeName,
        how: &str,
        log: &Path,
        is_excused: bool,
        is_restarted: bool,
    ) {
        self.record(node, (Ending::parse(how), how), log, is_excused, false, is_restarted);
    }

    /// Records the exit of a child of this process.
    pub(crate) fn child_exited(
        &self,
        node: &NodeName,
        status: ExitStatus,
        log: &Path,
        is_excused: bool,
        was_interruptible: bool,
    ) {
        let how = crate::program::ended(status) + if was_interruptible { INTERRUPTIBLE } else { "" };
        self.record(node, (Ending::of(status), &how), log, is_excused, was_interruptible, false);
    }

    /// Only a node's first exit is described: one that cannot start fails at every attempt.
    fn record(
        &self,
        node: &NodeName,
        (ending, how): (Ending, &str),
        log: &Path,
        is_excused: bool,
        was_interruptible: bool,
        is_restarted: bool,
    ) {
        let mut exits = self.exits.lock();
        let log_size = log.metadata().map_or(0, |file| file.len());
        let before = self.log_sizes.lock().insert(node.clone(), log_size).unwrap_or(0);
        let new = log_size.saturating_sub(before);
        let kept = if exits.len() < MOST_EXITS { OUTPUT } else { 0 };
        let output = crate::end_of(log, new, kept).unwrap_or_default();
        let excerpt = crate::excerpt(log, new);
        if !is_excused && self.of(node).is_none() {
            let advice =
                if ending == Ending::Code(0) && !is_restarted { self.advice_after_success } else { "" };
            self.push(node, describe(node, how, log, &excerpt) + advice);
        }
        exits.push(Exit {
            node: node.clone(),
            ending,
            how: how.to_owned(),
            is_excused,
            was_interruptible,
            is_restarted,
            output: crate::secrets::mask_output(&output).into_owned(),
            tail: crate::tail_within(log, new),
            excerpt,
            log: log.to_owned(),
        });
    }

    /// Forgets the first exits.
    pub(crate) fn forget(&self, count: usize) {
        let mut exits = self.exits.lock();
        let forgotten = Vec::from_iter(exits.extract_if(.., |_| true).take(count));
        self.unexpected.lock().retain(|(node, _)| forgotten.iter().all(|exit| exit.node != *node));
        for exit in exits.iter().filter(|exit| !exit.is_excused && self.of(&exit.node).is_none()) {
            self.push(&exit.node, describe(&exit.node, &exit.how, &exit.log, &exit.excerpt));
        }
    }

    pub(crate) fn exits(&self, skip: usize) -> Vec<Exit> {
        self.exits.lock().iter().skip(skip).cloned().collect()
    }

    pub(crate) fn push(&self, node: &NodeName, description: String) {
        self.unexpected.lock().push((node.clone(), description));
    }

    pub(crate) fn of(&self, node: &NodeName) -> Option<String> {
        self.unexpected
            .lock()
            .iter()
            .find(|(known, _)| known == node)
            .map(|(_, description)| description.clone())
    }

    pub(crate) fn all(&self) -> Vec<String> {
        self.unexpected.lock().iter().map(|(_, description)| description.clone()).collect()
    }
}

/// Says how a node exited and what it logged last.
pub(crate) fn describe(node: &str, how: &str, log: &Path, excerpt: &str) -> String {
    format!("{node} exited unexpectedly ({how}); see {}{}", log.display(), quote_log(excerpt))
}

/// Formats the last lines of a node's log for the end of an error message.
pub fn quote_log(tail: &str) -> String {
    let lines: String = tail.lines().map(|line| format!("\n    {line}")).collect();
    if lines.is_empty() { lines } else { format!("\n  the end of its log:{lines}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_exit_has_its_ending_and_its_own_output() {
        let (log, deaths, node) = (tempfile::NamedTempFile::new().unwrap(), Deaths::default(), "n1".into());
        let mut text = String::new();
        for how in ["killed by signal 6; perhaps", "exit code 139: oops", "out of memory, exit code 137"] {
            text += &format!("{how}\n");
            std::fs::write(&log, &text).unwrap();
            deaths.exited(&node, how, log.path(), how.starts_with("killed"));
        }
        let exits = deaths.exits(0);
        let endings = Vec::from_iter(exits.iter().map(|exit| exit.ending));
        assert_eq!(endings, [Ending::Signal(6), Ending::Code(139), Ending::Other]);
        assert!(exits.iter().all(|exit| exit.tail == exit.how));
        assert!(matches!(&deaths.all()[..], [only] if only.contains("(exit code 139")));
        deaths.forget(2);
        assert!(matches!(&deaths.all()[..], [only] if only.contains("(out of memory")));
        deaths.forget(1);
        assert!(deaths.all().is_empty() && deaths.exits(0).is_empty());
    }
}
