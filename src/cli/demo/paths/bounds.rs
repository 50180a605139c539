//! What theory demands of the figures, and whether it holds.
//!
//! ```text
//! a leader (Multi-Paxos, Raft) commits within [2d, 2D + 1 ms]   2(N − 1) messages for each commit
//! Basic Paxos commits at the proposer within [4d, 4D + 2 ms]    4(N − 1), and N − 1 to tell what was chosen
//! a read under the lease takes less than 0.3 ms, whatever d     (the others: `theory`)
//! ```
//! d is the delay that the links were told, D the mean of what the proxies measured. No message is
//! faster than d. Many are faster than D, and a commit waits for the fastest majority only, so that
//! D is no lower bound.
//!
//! The milliseconds on top assume an optimised build and an idle machine. A figure above them still agrees with theory
//! unless it leaves time for one more message. On a machine so busy that the links themselves are late, messages wait and
//! are sent again, so only the lower bounds apply.

use super::{
    measure::Measured,
    show::at,
    theory::{self, Theory},
};
use crate::{exit, report::columns::table, systems::Protocol};
use nemesis::Span;

/// One demand.
#[derive(Debug)]
pub(super) struct Bound {
    what: String,
    low: f64,
    high: f64,
    /// What a slow machine may add to `high`.
    tolerance: f64,
    /// Nothing if there is no sample of it.
    measured: Option<f64>,
}

impl Bound {
    fn holds(&self) -> Option<bool> {
        self.measured.map(|m| (self.low..=self.high + self.tolerance).contains(&m))
    }
}

/// How far a count of messages may be off: an election or a lost race would cost a few.
const MESSAGES: f64 = 0.02;

/// A machine is overloaded if its links take so many times their delay.
const OVERLOADED: f64 = 1.2;

/// All demands on the two headline measurements.
pub(super) fn of(all: &[(Protocol, Measured)], nodes: u32, told: Span) -> Vec<Bound> {
    let mut bounds = Vec::new();
    for (protocol, m) in all {
        let (least, mean) = (told.ns() as f64 / 1e6, m.delay_ns as f64 / 1e6);
        // Without links nothing is delayed; with links that delayed nothing there is nothing to
        // compare with.
        let delayed = m.delay_ns > 0 || nodes == 1;
        let usual =
            |tolerance: f64| if mean > OVERLOADED * least { f64::INFINITY } else { tolerance.max(0.0) };
        let p50 = |view: &str| {
            let views = m.views();
            let (_, values) = views.iter().find(|(name, _)| *name == view)?;
            Some(at(values, 0.5)? as f64 / 1e6)
        };
        let commit = p50("at the proposer").filter(|_| delayed);
        let messages = |kinds: &[&str]| {
            let direct: Vec<_> = m.sent.iter().filter(|s| !s.forwarded && s.commits > 0).collect();
            let commits: usize = direct.iter().map(|s| s.commits).sum();
            let counted =
                |s: &super::measure::Sent| kinds.iter().filter_map(|kind| s.kinds.get(*kind)).sum::<u64>();
            (commits > 0).then(|| direct.iter().map(|s| counted(s)).sum::<u64>() as f64 / commits as f64)
        };
        let theory = theory::of(*protocol, nodes);
        let Theory { delays, slack, formula, messages: each, kinds, .. } = theory;
        bounds.push(Bound {
            what: format!("{protocol} commit, {delays}d to {delays}D + {slack}"),
            low: delays * least,
            high: delays * mean + slack,
            tolerance: usual(least - slack),
            measured: commit,
        });
        if theory.lease_reads {
            bounds.push(Bound {
                what: format!("{protocol} lease read at its client, 0.3"),
                low: 0.0,
                high: 0.3,
                tolerance: usual(least - 0.3),
                measured: p50("lease read, direct"),
            });
        }
        bounds.push(Bound {
            what: format!("{protocol} messages, {formula}"),
            low: each * (1.0 - MESSAGES),
            high: each * (1.0 + MESSAGES),
            tolerance: usual(0.0),
            measured: messages(kinds),
        });
    }
    bounds
}

pub(super) fn table_of(bounds: &[Bound]) -> String {
    let row = |b: &Bound| {
        let holds = match b.holds() {
            Some(true) if b.measured > Some(b.high) => "slowly",
            Some(true) => "yes",
            Some(false) => "MISSED",
            None => "NOT MEASURED",
        };
        let number = |x: f64| format!("{x:.2}");
        let measured = b.measured.map_or("-".to_owned(), number);
        vec![b.what.clone(), number(b.low), number(b.high), measured, holds.to_owned()]
    };
    let rows: Vec<_> = bounds.iter().map(row).collect();
    let is_slow = bounds.iter().any(|b| b.holds() == Some(true) && b.measured > Some(b.high));
    let note = "  slowly: above the figure for an optimised build on an idle machine.\n";
    table(&["demand", "from", "to", "measured", "holds"], &rows, 4) + if is_slow { note } else { "" }
}

/// As for a verdict: a missed bound is a finding, and one that was not measured is not known to
/// hold.
pub(super) fn exit_code(bounds: &[Bound]) -> u8 {
    if bounds.iter().any(|b| b.holds() == Some(false)) {
        exit::INVALID
    } else if bounds.iter().any(|b| b.holds().is_none()) {
        exit::UNKNOWN
    } else {
        exit::VALID
    }
}

#[cfg(test)]
mod tests {
    use super::super::show::tests::measured;
    use super::*;

    const PHASES: [&str; 4] = ["prepare", "promise", "accept", "accepted"];

    fn judged(multi_ms: u64, basic_ms: u64, reads: &[u64], basic_kinds: &[&str]) -> (u8, String) {
        let mut multi = measured(&[multi_ms], false, &PHASES[2..]);
        multi.lease_reads = reads.to_vec();
        multi.delay_ns = 10_000_000;
        let mut basic = measured(&[basic_ms], false, basic_kinds);
        basic.delay_ns = 10_000_000;
        let bounds = of(&[(Protocol::MultiPaxos, multi), (Protocol::BasicPaxos, basic)], 5, Span::ms(10));
        (exit_code(&bounds), table_of(&bounds))
    }

    #[test]
    fn what_holds_is_valid_and_each_miss_is_a_finding() {
        let good = judged(21, 42, &[200_000], &PHASES);
        assert_eq!(good.0, exit::VALID, "{}", good.1);
        for bad in [
            judged(19, 42, &[200_000], &PHASES),
            judged(31, 42, &[200_000], &PHASES),
            judged(21, 39, &[200_000], &PHASES),
            judged(21, 51, &[200_000], &PHASES),
            judged(21, 42, &[10_100_000], &PHASES),
            judged(21, 42, &[200_000], &PHASES[2..]),
        ] {
            assert_eq!((bad.0, bad.1.matches("MISSED").count()), (exit::INVALID, 1), "{}", bad.1);
        }
        insta::assert_snapshot!(good.1);
    }

    #[test]
    fn a_slow_machine_does_not_contradict_the_theory() {
        let (code, text) = judged(22, 45, &[900_000], &PHASES);
        let slow = text.lines().filter(|line| line.ends_with("slowly")).count();
        assert_eq!((code, slow), (exit::VALID, 3), "{text}");
        for (commit_ms, holds) in [(60, true), (19, false)] {
            let overloaded = Measured { delay_ns: 18_000_000, ..measured(&[commit_ms], false, &PHASES[2..]) };
            assert_eq!(of(&[(Protocol::MultiPaxos, overloaded)], 5, Span::ms(10))[0].holds(), Some(holds));
        }
    }

    /// The mean of all delays is above what most messages take.
    #[test]
    fn a_commit_may_be_faster_than_the_mean_of_the_links() {
        let mut multi = measured(&[20], false, &PHASES[2..]);
        multi.delay_ns = 10_400_000;
        let bounds = of(&[(Protocol::MultiPaxos, multi)], 5, Span::ms(10));
        assert_eq!(bounds[0].holds(), Some(true), "{}", table_of(&bounds));
    }

    #[test]
    fn what_was_not_measured_is_unknown() {
        let (code, text) = judged(21, 42, &[], &PHASES);
        assert_eq!(code, exit::UNKNOWN, "{text}");
        assert!(text.contains("NOT MEASURED"), "{text}");
    }
}
