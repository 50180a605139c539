//! Which probes have a verdict and which crash points have fired, and what is still to do. Pure.

use super::{probes::Probe, summary::Log};
use crate::campaign::Outcome;
use nemesis::Span;
use serde::Serialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// How often a probe is run to get a verdict.
const TRIES: u32 = 2;
/// How long successive runs that fire nothing new wait for an unfired point before they crash at another.
const PATIENCE: [Duration; 2] = [Duration::from_secs(3), Duration::from_secs(12)];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Pending,
    Running,
    Decided,
    Undecided,
    OutOfTime,
    /// It cannot be run, or its faults do nothing to this system. More time would not help.
    Inapplicable,
}

pub(super) struct Entry {
    /// Its place in the list of all shards, which decides its seed.
    pub(super) position: usize,
    pub(super) probe: Probe,
    /// About how long its load takes.
    pub(super) load: Span,
    pub(super) state: State,
    pub(super) tries: u32,
}

/// The probes of one shard.
#[derive(Default)]
pub(super) struct Probes(pub(super) Vec<Entry>);

impl Probes {
    /// The index of the next one. Repeats come after all first runs.
    pub(super) fn next(&self) -> Option<usize> {
        (0..self.0.len()).filter(|at| self.0[*at].state == State::Pending).min_by_key(|at| self.0[*at].tries)
    }

    pub(super) fn ended(&mut self, at: usize, outcome: Outcome) {
        let entry = &mut self.0[at];
        entry.tries += 1;
        entry.state = match outcome {
            Outcome::Valid | Outcome::Invalid => State::Decided,
            Outcome::NoEffect => State::Inapplicable,
            Outcome::CutShort => State::OutOfTime,
            _ if entry.tries < TRIES => State::Pending,
            _ => State::Undecided,
        };
    }

    /// Makes a probe that has a verdict due again.
    pub(super) fn reopen(&mut self, name: &str) {
        for entry in self.0.iter_mut().filter(|it| it.probe.name == name && it.state == State::Decided) {
            (entry.state, entry.tries) = (State::Pending, 0);
        }
    }

    /// Those that more time would give a run.
    pub(super) fn outstanding(&self) -> impl Iterator<Item = &Entry> {
        self.0
            .iter()
            .filter(|entry| matches!(entry.state, State::Pending | State::Running | State::OutOfTime))
    }
}

/// Decides how long to go after the crash points that have not fired.
#[derive(Default)]
pub(super) struct Points {
    /// Those that the last run was after.
    wanted: BTreeSet<String>,
    /// The runs in a row that have fired none of theirs.
    idle: usize,
    pub(super) given_up: BTreeSet<String>,
}

impl Points {
    /// The patience of the next run, if one is due. `fired` has the count of each point that was seen.
    pub(super) fn next(&mut self, fired: &BTreeMap<String, u64>) -> Option<Duration> {
        if !self.wanted.is_empty() {
            let has_progress = self.wanted.iter().any(|point| fired[point] > 0);
            self.idle = if has_progress { 0 } else { self.idle + 1 };
        }
        if self.idle == PATIENCE.len() {
            self.given_up.extend(unfired(fired).cloned());
            self.idle -= 1;
        }
        self.wanted = unfired(fired).filter(|point| !self.given_up.contains(*point)).cloned().collect();
        (!self.wanted.is_empty()).then_some(PATIENCE[self.idle])
    }
}

pub(super) fn unfired(fired: &BTreeMap<String, u64>) -> impl Iterator<Item = &String> {
    fired.iter().filter(|(_, count)| **count == 0).map(|(point, _)| point)
}

/// How much of the systematic part of a campaign is done.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Coverage {
    /// Those that apply to the system.
    pub(crate) probes: usize,
    pub(crate) probes_with_verdict: usize,
    pub(crate) points_seen: usize,
    pub(crate) points_fired: usize,
    pub(crate) message_points_seen: usize,
    pub(crate) message_points_fired: usize,
    /// An estimate of the further budget for the probes and points that time did not suffice for.
    pub(crate) rest_needs: Span,
}

impl Coverage {
    /// `others` are the remaining runs of the phase `probes`, such as those at message points, by name. Each says
    /// whether it has a verdict.
    pub(super) fn new(probes: &Probes, others: &BTreeMap<String, bool>, log: &Log, rest: Duration) -> Self {
        let (fired, messages) = (&log.crash_points, &log.message_points);
        let count = |holds: fn(State) -> bool| probes.0.iter().filter(|entry| holds(entry.state)).count();
        Coverage {
            probes: count(|state| state != State::Inapplicable) + others.len(),
            probes_with_verdict: count(|state| state == State::Decided)
                + others.values().filter(|it| **it).count(),
            points_seen: fired.len(),
            points_fired: fired.len() - unfired(fired).count(),
            message_points_seen: messages.len(),
            message_points_fired: messages.values().filter(|faults| !faults.is_empty()).count(),
            rest_needs: Span::ms(rest.as_secs().div_ceil(60) * 60_000),
        }
    }

    /// Why it is too little for a pass.
    pub(super) fn doubt(&self) -> Option<String> {
        (2 * self.probes_with_verdict < self.probes).then(|| {
            "fewer than half of the probes, which try each fault by itself, have a verdict".to_owned()
        })
    }

    /// The counts in words, unless there is nothing to cover.
    pub(super) fn done(&self) -> Option<String> {
        let Coverage { probes, probes_with_verdict, points_seen, points_fired, .. } = self;
        let probes =
            (*probes > 0).then(|| format!("{probes_with_verdict} of {probes} probes have a verdict"));
        let points =
            (*points_seen > 0).then(|| format!("{points_fired} of {points_seen} crash points fired"));
        let messages = (self.message_points_seen > 0).then(|| {
            format!("{} of {} message points fired", self.message_points_fired, self.message_points_seen)
        });
        probes
            .into_iter()
            .chain(messages)
            .chain(points)
            .reduce(|probes, points| format!("{probes}, and {points}"))
    }

    /// The same as a sentence for the headline.
    pub(super) fn words(&self) -> Option<String> {
        let (done, rest_needs) = (self.done()?, self.rest_needs);
        Some(match rest_needs.is_zero() {
            true => format!("{done}."),
            false => format!("{done}; the rest needs about {rest_needs} more of --budget."),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn points_are_pursued_until_two_runs_in_a_row_fire_none() {
        let mut fired = BTreeMap::from(["a", "b"].map(|point| (point.to_owned(), 0)));
        let mut points = Points::default();
        let mut next = |change: Option<(&str, u64)>| {
            fired.extend(change.map(|(point, count)| (point.to_owned(), count)));
            points.next(&fired).map(|patience| patience.as_secs())
        };
        let changes = [None, None, Some(("a", 1)), None, None, None, Some(("c", 0)), None];
        assert_eq!(
            changes.map(&mut next),
            [Some(3), Some(12), Some(3), Some(12), None, None, Some(12), None]
        );
    }
}
