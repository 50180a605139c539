//! The probes and the crash points that are still due. Pure.

use super::probes::Probe;
use crate::campaign::Outcome;
use nemesis::Span;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// How often a probe is run to get a verdict.
pub(super) const TRIES: u32 = 2;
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
        self.next_of(|_| true)
    }

    pub(super) fn next_of(&self, is_wanted: impl Fn(&Probe) -> bool) -> Option<usize> {
        let due =
            self.0.iter().enumerate().filter(|(_, it)| it.state == State::Pending && is_wanted(&it.probe));
        due.min_by_key(|(_, entry)| entry.tries).map(|(at, _)| at)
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

fn unfired(fired: &BTreeMap<String, u64>) -> impl Iterator<Item = &String> {
    fired.iter().filter(|(_, count)| **count == 0).map(|(point, _)| point)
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
