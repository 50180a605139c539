//! Tells crashes from deliberate exits.
//!
//! ```text
//! exit ─┬─ a fault may have broken the node, or the machine is the cause ─▶ unknown
//!       ├─ on purpose, at an I/O error or a lost message ─▶ fine, if the node starts again
//!       ├─ a fatal signal or a panic ─▶ Crash
//!       ├─ its restart policy applies, with code 0 or while others were away ─▶ fine, if the node then stays up
//!       └─ any other exit code ─▶ unknown
//! ```

use super::{
    clock::Clock,
    excuses::{AFTERMATH, Excuses, Leeway, hit},
    explanations::{Evidence, HarmlessLines},
};
use crate::{scenario::logs, time};
use hosts::{Ending, Exit, TestedCluster};
use nemesis::{AnyKind, NodeName, Notice, Receipt};
use parking_lot::Mutex;
use regex::{Regex, bytes::RegexSet};
use std::{
    ops::Range,
    sync::{Arc, LazyLock},
    time::Duration,
};

/// How many nanoseconds may pass until an exit is noticed.
const NOTICED_WITHIN: u64 = 2_500_000_000;

/// A node that died of an error of its own.
#[derive(Clone, Debug)]
pub struct Crash {
    pub(crate) node: NodeName,
    /// When it was noticed.
    pub(crate) at_ns: u64,
    /// The name of the signal, if it did not panic.
    pub(crate) signal: Option<&'static str>,
    pub(crate) exit: String,
    pub(crate) log: String,
}

/// Puts the exits of nodes on the run's clock.
pub(super) struct ExitWatch {
    cluster: Arc<dyn TestedCluster>,
    clock: Clock,
    seen: Mutex<Vec<(u64, Exit)>>,
    /// The step and the time of each fault. Unlike in a receipt, this includes its injection, such as a slow shutdown.
    faults: Mutex<Vec<(usize, Range<u64>)>>,
}

impl ExitWatch {
    pub(super) fn new(cluster: Arc<dyn TestedCluster>, clock: Clock) -> Arc<Self> {
        // The exits during set-up have the time 0.
        let seen = Mutex::new(cluster.exits(0).into_iter().map(|exit| (0, exit)).collect());
        Arc::new(ExitWatch { cluster, clock, seen, faults: Mutex::default() })
    }

    /// Looks until it is dropped.
    pub(super) async fn watch(self: Arc<Self>, every: Duration) {
        loop {
            time::sleep(every).await;
            self.cluster.deaths().await;
            self.note();
        }
    }

    /// Times the exits that the cluster notices by itself, until it is dropped.
    pub(super) async fn follow(self: Arc<Self>) {
        loop {
            self.note();
            time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// The latest failure that a restart policy has answered, if its node is still within its [`probation`].
    pub(super) fn recent_failure(&self) -> Option<(Exit, u64)> {
        self.note();
        let first_fault = self.faults.lock().first().map_or(u64::MAX, |(_, time)| time.start);
        let seen = self.seen.lock();
        // A wrapper may turn any failure into the code 0, so that is normal only for a node that does it without faults.
        let is_periodic = |node| {
            seen.iter()
                .any(|(at_ns, it)| it.node == node && it.ending == Ending::Code(0) && *at_ns < first_fault)
        };
        let is_failure =
            |it: &Exit| it.is_restarted && !(it.ending == Ending::Code(0) && is_periodic(it.node.clone()));
        let failures = Vec::from_iter(seen.iter().filter(|(_, exit)| is_failure(exit)));
        failures.iter().rev().find_map(|(at_ns, exit)| {
            let of_node = failures.iter().filter(|(_, other)| other.node == exit.node);
            let probation = probation(&Vec::from_iter(of_node.map(|(at_ns, _)| *at_ns)));
            (self.clock.now() <= at_ns + probation).then(|| (exit.clone(), probation))
        })
    }

    pub(super) fn on_fault(&self, notice: &Notice<AnyKind>) {
        let mut faults = self.faults.lock();
        match (notice.phase, faults.iter_mut().rfind(|(step, _)| *step == notice.step)) {
            ("start", _) => faults.push((notice.step, self.clock.now()..u64::MAX)),
            ("stopped", Some((_, time))) => time.end = self.clock.now(),
            _ => {}
        }
    }

    /// Whether a fault was in force, or a node exited, during an operation.
    pub(super) fn was_disturbed(&self, during: &Range<u64>) -> bool {
        self.faults.lock().iter().any(|(_, time)| time.start <= during.end && during.start <= time.end)
            || self.all().iter().any(|(at_ns, _)| (during.start..during.end + NOTICED_WITHIN).contains(at_ns))
    }

    /// When each fault began, and when it had been healed.
    pub(super) fn fault_times(&self) -> Vec<Range<u64>> {
        self.faults.lock().iter().map(|(_, time)| time.clone()).collect()
    }

    /// When the run's clock started, by [`time::now`].
    pub(super) fn zero(&self) -> u64 {
        time::now().saturating_sub(self.clock.now())
    }

    fn note(&self) {
        let mut seen = self.seen.lock();
        let new = self.cluster.exits(seen.len());
        seen.extend(new.into_iter().map(|exit| (self.clock.now(), exit)));
    }

    /// Whether a node has exited although no fault allowed it.
    pub(super) fn has_unexpected(&self) -> bool {
        self.seen
            .lock()
            .iter()
            .any(|(_, exit)| !(exit.is_excused || exit.is_restarted && exit.ending.is_own_code()))
    }

    pub(super) fn all(&self) -> Vec<(u64, Exit)> {
        self.note();
        self.seen.lock().clone()
    }
}

/// For how many nanoseconds a node that has failed at these times must stay up. A crash loop with long lives shows
/// only when the node has had the time of its last life again.
fn probation(failures: &[u64]) -> u64 {
    const LONGEST: u64 = 120_000_000_000;
    // The exits during set-up have no time.
    let life = if let [.., before @ 1..=u64::MAX, last] = failures { last - before } else { 0 };
    (life + life / 4).clamp(hosts::STABLE_AFTER.as_nanos() as u64, LONGEST)
}

/// Whether a node that relies on its restart policy may have exited at `at_ns` because another node was away during
/// some time. Afterwards that explains only the end of a process that has lived through it, and has not been serving
/// since. `previous` is the node's last exit, and `served` its first success after a time.
pub(super) fn explains_exit(
    away: &Range<u64>,
    at_ns: u64,
    previous: u64,
    served: impl Fn(u64) -> Option<u64>,
) -> bool {
    let since_return = at_ns.saturating_sub(away.end);
    let has_served_long =
        || served(away.end).is_some_and(|first| first + NOTICED_WITHIN + 500_000_000 < at_ns);
    away.start <= at_ns
        && (since_return <= NOTICED_WITHIN
            || since_return <= AFTERMATH && previous <= away.end && !has_served_long())
}

/// What an exit means.
#[derive(Debug)]
pub(super) enum Meaning {
    Crash(Crash),
    /// The node stopped itself because its disk or one of its requests failed.
    Deliberate,
    Unclear,
}

/// The parts of an [`Exit`] that tell its cause.
#[derive(Clone, Copy)]
pub(super) struct Symptoms<'a> {
    node: &'a NodeName,
    ending: Ending,
    is_excused: bool,
    was_interruptible: bool,
    how: &'a str,
    output: &'a str,
    tail: &'a str,
    excerpt: &'a str,
}

impl<'a> From<&'a Exit> for Symptoms<'a> {
    fn from(exit: &'a Exit) -> Self {
        Symptoms {
            node: &exit.node,
            ending: exit.ending,
            is_excused: exit.is_excused,
            was_interruptible: exit.was_interruptible,
            how: &exit.how,
            output: &exit.output,
            tail: &exit.tail,
            excerpt: &exit.excerpt,
        }
    }
}

/// What explains the exits of one run.
pub(super) struct Context<'a> {
    pub(super) excuses: &'a Excuses,
    pub(super) faults: &'a [Receipt<AnyKind>],
    /// The patterns of `logs.ignore`.
    pub(super) allowed: &'a [String],
    pub(super) harmless: &'a HarmlessLines,
}

impl Context<'_> {
    fn is_allowed(&self, panic: &str) -> bool {
        let matches = |set: RegexSet| panic.lines().any(|line| set.is_match(line.as_bytes()));
        logs::set(self.allowed).is_ok_and(matches)
    }

    /// Whether an exit within a tolerated wipe or removal rules out a pass. A member may exit in an orderly way when it
    /// is removed, or when it reaches no member that knows of its return.
    pub(super) fn is_failed_return(&self, at_ns: u64, exit: &Exit) -> bool {
        let is_violent = exit.ending.fatal_signal().is_some()
            || panic_in(&exit.output).is_some_and(|it| !self.is_allowed(it));
        match self.excuses.absence(&exit.node, at_ns, self.faults).and_then(AnyKind::built_in) {
            Some(nemesis::FaultKind::Wipe) => true,
            Some(nemesis::FaultKind::RemoveMember) => is_violent,
            _ => {
                self.excuses.at(&exit.node, at_ns, self.faults) == Leeway::None
                    && self.excuses.was_back_early(&exit.node, at_ns, self.faults)
            }
        }
    }

    pub(super) fn meaning(&self, at_ns: u64, exit: Symptoms<'_>) -> Meaning {
        let (signal, is_code) = (exit.ending.fatal_signal(), exit.ending.is_own_code());
        match self.excuses.at(exit.node, at_ns, self.faults) {
            // An exit is excused while the power is being cut.
            Leeway::None
                if !exit.is_excused || self.excuses.was_back_early(exit.node, at_ns, self.faults) => {}
            // Programs abort or trap on purpose, and a mapped file that cannot be read gives SIGBUS. In a
            // container even `abort` may end as SIGSEGV.
            Leeway::Stop if exit.ending == Ending::SEGFAULT => {}
            Leeway::Stop if is_code || signal.is_some() => return Meaning::Deliberate,
            _ => return Meaning::Unclear,
        }
        let panic = panic_in(exit.output).filter(|_| exit.ending != Ending::Code(0));
        if signal.is_none() && (panic.is_none() || !is_code) || panic.is_some_and(|it| self.is_allowed(it)) {
            return Meaning::Unclear;
        }
        let log = match panic.filter(|panic| !exit.tail.contains(panic)) {
            Some(panic) => format!("{panic}\n…\n{}", exit.tail),
            None => exit.tail.to_owned(),
        };
        let last = self.faults.iter().filter(|fault| hit(fault, exit.node) && fault.start_ns <= at_ns);
        let is_starting = last.max_by_key(|fault| fault.start_ns).is_some_and(|fault| !fault.healed.seen);
        let Symptoms { ending, was_interruptible, .. } = exit;
        let evidence =
            Evidence { ending: Some(ending), was_interruptible, was_starting: is_starting, log: &log };
        if evidence.explanation(self.harmless).is_some() {
            return Meaning::Unclear;
        }
        let log = exit.excerpt.to_owned();
        Meaning::Crash(Crash { node: exit.node.clone(), at_ns, signal, exit: exit.how.to_owned(), log })
    }
}

/// The last panic message of a Rust or Go program.
fn panic_in(output: &str) -> Option<&str> {
    static PANIC: LazyLock<Regex> = LazyLock::new(|| {
        let pattern =
            r"(?m)thread '.*' (\([0-9]+\) )?panicked at .{0,500}(\n.{0,500})?|^(panic|fatal error): .{0,500}";
        Regex::new(pattern).expect("the pattern is valid")
    });
    PANIC.find_iter(output).last().map(|found| found.as_str().trim_end())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runner::excuses::tests::{SECOND, run};

    const RUST: &str = "thread 'main' panicked at src/wal.rs:7:5:\nthe log has a hole";

    /// `fault` hits n1 and is healed three seconds before the exit.
    fn meaning(fault: &str, ending: Ending, log: &str) -> &'static str {
        let (_, excuses, faults) = run(&[(fault, "n1", true)]);
        let mut harmless = HarmlessLines::default();
        harmless.learn("warning: unable to bind IPv6");
        let context = Context {
            excuses: &excuses,
            faults: &faults,
            allowed: &["known".to_owned()],
            harmless: &harmless,
        };
        match context.meaning(
            5 * SECOND,
            Symptoms {
                node: &"n1".into(),
                ending,
                is_excused: fault == "power-failure",
                was_interruptible: false,
                how: "",
                output: log,
                tail: log,
                excerpt: log,
            },
        ) {
            Meaning::Crash(_) => "crash",
            Meaning::Deliberate => "deliberate",
            Meaning::Unclear => "unclear",
        }
    }

    #[test]
    fn only_fatal_signals_and_panics_without_an_excuse_are_crashes() {
        use Ending::{Code, Other, Signal};
        for (fault, ending, log, expected) in [
            ("pause", Signal(6), "", "crash"),
            ("pause", Code(139), "took the lock", "crash"),
            ("pause", Signal(11), "warning: unable to bind IPv6", "crash"),
            ("pause", Signal(6), "error: unable to bind", "unclear"),
            ("pause", Code(101), RUST, "crash"),
            ("pause", Code(2), "panic: nil map", "crash"),
            ("pause", Code(2), "panic: a known bug", "unclear"),
            ("pause", Code(2), "fatal error: runtime: out of memory", "unclear"),
            ("pause", Code(1), "lost the lease", "unclear"),
            ("pause", Code(0), RUST, "unclear"),
            ("pause", Signal(9), RUST, "unclear"),
            ("pause", Code(137), RUST, "unclear"),
            ("pause", Other, "", "unclear"),
            ("disk-error", Signal(6), "", "deliberate"),
            ("disk-error", Code(101), RUST, "deliberate"),
            ("disk-full", Code(139), "", "deliberate"),
            ("disk-error", Signal(9), "", "unclear"),
            ("disk-error", Signal(11), "", "crash"),
            ("power-failure", Signal(7), "", "unclear"),
            ("bit-flip", Signal(11), "", "unclear"),
            ("my-own", Signal(6), "", "unclear"),
        ] {
            assert_eq!(meaning(fault, ending, log), expected, "{fault}, {ending:?}: {log}");
        }
    }

    #[test]
    fn a_fault_explains_only_the_exits_of_processes_that_it_has_met() {
        for (at, previous, served, expected) in [
            (2, 0, None, false),
            (4, 3, None, true),
            (6, 5, Some(5), true),
            (12, 0, None, true),
            (12, 0, Some(11), true),
            (12, 0, Some(5), false),
            (12, 7, None, false),
            (16, 0, None, false),
        ] {
            let served = |_| served.map(|seconds: u64| seconds * SECOND);
            let explains = explains_exit(&(3 * SECOND..5 * SECOND), at * SECOND, previous * SECOND, served);
            assert_eq!(explains, expected, "at {at} s, after {previous} s");
        }
    }

    #[test]
    fn a_node_that_has_failed_twice_must_outlast_its_last_life() {
        for (failures, expected) in
            [(&[40][..], 10), (&[0, 40], 10), (&[3, 19], 20), (&[3, 19, 20], 10), (&[1, 900], 120)]
        {
            assert_eq!(probation(&Vec::from_iter(failures.iter().map(|at| at * SECOND))), expected * SECOND);
        }
    }
}
