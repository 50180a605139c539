//! The failed run that is shrunk, and the first guesses at its cause. Pure.

use super::{
    candidate::{Candidate, Kept},
    suspects::{Suspects, call_of},
};
use crate::{
    campaign::{RunSummary, Sighting},
    runner::{executed::Executed, notes::Settling, options::Waits},
    scenario::{Environment, ObjectivesSection, Test},
};
use nemesis::{LinkShape, NodeName, Span};
use parking_lot::Mutex;
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// A candidate and its test, if it can be run.
type LaidOut = (Candidate, Option<Arc<Test>>);

/// A failed run.
pub(crate) struct Original {
    pub(super) test: Test,
    pub(super) steps: Vec<Executed>,
    pub(super) sighting: Sighting,
    /// How long the runs of smaller tests wait. They may do without a wait that this run did not need.
    pub(super) waits: Waits,
    /// Whether a search goes on afterwards, with the time that is left.
    pub(crate) shares_budget: bool,
    /// Whether somebody waits for the result, and prefers a good file soon to the smallest one.
    pub(crate) is_urgent: bool,
    pub(super) links: LinkShape,
    pub(super) one_at_a_time: bool,
    pub(super) leaders: Vec<(Span, NodeName)>,
    /// The nodes of each role, or all of them as one group.
    pub(super) groups: Vec<Vec<NodeName>>,
    /// The load before the first of several rounds.
    pub(super) lead: Duration,
    /// The names of the crash points that its nodes reached.
    pub(super) points: Vec<String>,
    /// The tests that were laid out so far; the search asks for each many times.
    pub(super) tests: Mutex<Vec<LaidOut>>,
}

impl Original {
    /// The run of a test, in which `sighting` is to be kept.
    pub(crate) fn new(test: &Test, run: &RunSummary, sighting: &Sighting) -> Result<Original, String> {
        let plan = test.plan()?;
        // A paced run has waited for a slow start, and an unpaced one may have idled.
        let first = run.executed.iter().flatten().next().filter(|_| run.paced.is_some());
        let lead = first.map_or(2, |step| step.at.0.as_secs().max(1));
        Ok(Original {
            test: Test { seed: Some(run.seed), objectives: ObjectivesSection::default(), ..test.clone() },
            steps: run.executed.clone().ok_or("the run does not have its executed plan")?,
            sighting: sighting.clone(),
            shares_budget: false,
            is_urgent: false,
            waits: match run.settling {
                Settling { given_up: Some(_), .. } if sighting.symptom.may_be_late() => Waits::Short,
                Settling { skipped_duplicates: true, .. } => Waits::ForLosses,
                _ => Waits::Full,
            },
            links: plan.links,
            one_at_a_time: plan.one_at_a_time,
            leaders: run.leaders.clone(),
            groups: test.node_groups(),
            lead: Duration::from_secs(lead),
            points: run.points.keys().cloned().collect(),
            tests: Mutex::default(),
        })
    }

    /// Does without the shorter wait, for a system whose effects are known to come after a pause.
    pub(crate) fn await_losses_in_full(&mut self) {
        if self.waits == Waits::Short {
            self.waits = Waits::ForLosses;
        }
    }

    pub(super) fn suspects(&self) -> Suspects<'_> {
        Suspects::new(&self.steps, &self.sighting)
    }

    /// These steps as they were executed, without idle time.
    pub(super) fn only(&self, indexes: impl IntoIterator<Item = usize>) -> Candidate {
        let kept = |index: usize| Kept {
            index,
            lasts: self.steps[index].lasts.0,
            untriggered: false,
            as_kill: false,
            any_suffix: false,
        };
        Candidate {
            steps: indexes.into_iter().map(kept).collect(),
            // Without a known leader, or with roles, a random node is not as good as another.
            by_name: self.leaders.is_empty() || self.groups.len() > 1,
            recorded: None,
            links: true,
            stretch: 1,
            repeat_for: Duration::ZERO,
            rounds: None,
            settles: false,
            nodes: self.groups.iter().map(Vec::len).collect(),
            forms: self.test.system.definition().forms(),
        }
    }

    /// All that was executed, at the recorded times.
    pub(super) fn everything(&self) -> Candidate {
        Candidate { recorded: Some(self.test.expected_load().0), ..self.only(0..self.steps.len()) }
    }

    /// What was executed until the anomaly first appeared, at the recorded times.
    pub(super) fn until_anomaly(&self) -> Candidate {
        let (suspects, full) = (self.suspects(), self.test.expected_load().0);
        let load = suspects.first_complete().map_or(full, |at| full.min(at + at / 4));
        Candidate { recorded: Some(load), ..self.only(suspects.in_time()) }
    }

    /// Small tests that are likely to fail, the likeliest for its cost first.
    pub(super) fn guesses(&self) -> Vec<Candidate> {
        let suspects = self.suspects();
        let ranked = suspects.ranked_in_time();
        let of = |ranks: std::ops::Range<usize>| {
            self.only(suspects.with_earlier_crashes(ranked.iter().copied().take(ranks.end).skip(ranks.start)))
        };
        if suspects.are_at_messages() {
            return [4, 12].map(|count| of(0..count)).to_vec();
        }
        let longer = Candidate { stretch: 2, ..of(0..1) };
        let in_state = ranked.first().map(|prime| self.in_its_state(*prime)).unwrap_or_default().into_iter();
        // Any other small test of a real cluster is less likely to fail, so it is tried only once one of these has.
        if self.test.has_replicas() && self.test.cluster.on != Environment::Sim {
            return in_state.chain([self.pattern()]).collect();
        }
        let first = [of(0..0)].into_iter().chain(in_state.take(1));
        first.chain([of(0..1), self.pattern(), of(1..2), of(0..2), longer, of(2..3), of(0..4)]).collect()
    }

    /// A fault at a crash point with only the steps that lead to its state. Crashes follow each other so closely that the
    /// damage of one may show only after the next, so the same follows for the first crash in that state, and for all.
    fn in_its_state(&self, index: usize) -> Vec<Candidate> {
        let (suspects, state) = (self.suspects(), self.suspects().state_of(index));
        let mut crashes = suspects.with_earlier_crashes([index]);
        crashes.retain(|it| !state.contains(it) && (*it == index || Some(it) > state.first()));
        let with = |crashes: &[usize]| {
            let steps = BTreeSet::from_iter(state.iter().chain(crashes).copied());
            Candidate { by_name: true, ..self.only(steps) }
        };
        let all = [with(&[index]), with(&crashes[..1]), with(&crashes)];
        call_of(&self.steps[index].planned).map(|_| all.into()).unwrap_or_default()
    }

    /// The faults around the anomaly, as a whole that can be repeated.
    pub(super) fn pattern(&self) -> Candidate {
        /// Random faults may overlap from the beginning of a run to its end.
        const MOST: usize = 6;
        let suspects = self.suspects();
        let episode = suspects.episode();
        let nearest = suspects.ranked().into_iter().filter(|step| episode.contains(step)).take(MOST);
        self.only(suspects.with_earlier_crashes(nearest))
    }
}
