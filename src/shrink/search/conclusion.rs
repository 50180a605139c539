//! Ends a search: confirms its best candidate, and describes the result.

use super::{MOST_PATIENCE, REPLAYS, Search};
use crate::{
    campaign::RunSummary,
    scenario::{Environment, Test},
    shrink::{
        Rate, Shrunk, Size, Unconfirmed,
        candidate::Candidate,
        confirm::{Confirmation, confirm},
        executed_in_words, faults_in_words, related_sighting,
        trials::Purpose,
    },
};
use nemesis::Span;
use std::time::Duration;

impl Search<'_> {
    /// Checks that the anomaly is not just a recovery which the shorter test cuts off.
    fn settle(&mut self) -> Option<bool> {
        let best = self.best();
        let settling = Candidate { settles: true, ..best.clone() };
        if self.original.test(&settling) == self.original.test(&best) {
            return None;
        }
        let (failures, misses) = self.counts(&best);
        for _ in 0..(2 + 2 * misses / failures.max(1)).min(MOST_PATIENCE) {
            if !self.trials.sample(&settling, 1, Duration::ZERO, Purpose::Settling) {
                return None;
            }
            if self.counts(&settling).0 > 0 {
                return Some(true);
            }
        }
        Some(false)
    }

    /// Why runs that did not fail are all there is. `all_made` says whether those that were due were made.
    fn unconfirmed(&self, all_made: bool) -> Unconfirmed {
        match all_made {
            true => Unconfirmed::NotReproduced,
            false if self.lab.is_interrupted() => Unconfirmed::Interrupted,
            false => Unconfirmed::OutOfTime,
        }
    }

    /// The result if no candidate failed.
    pub(super) fn unreproduced(&mut self) -> Shrunk {
        let original = self.original;
        let runs = match original.suits_rounds() {
            true => self.trials.tallies().map(|(_, tally)| tally.misses).sum(),
            false => self.replays().iter().map(|form| self.counts(form).1).sum(),
        };
        let size = size(&original.test, original.steps.len());
        Shrunk {
            test: original.test.clone(),
            run: None,
            other: self.trials.other.clone(),
            symptoms: Default::default(),
            faults: executed_in_words(&original.steps, &original.sighting),
            reproduced: Rate { failures: 0, runs },
            unconfirmed: Some(self.unconfirmed(!self.trials.out_of_time || runs >= REPLAYS)),
            shorter_replays: Rate::default(),
            smaller_was_late: false,
            after_settling: None,
            complete: false,
            smaller_failed_once: false,
            search_runs: self.trials.runs.saturating_sub(runs),
            before: size.clone(),
            after: size,
            original: original.sighting.clone(),
            last: None,
        }
    }

    /// Measures the best candidate. If that leads to another choice, its rate is measured anew.
    pub(super) fn conclude(mut self, complete: bool) -> Shrunk {
        let (original, best) = (self.original, self.best());
        let (Some(test), Some((_, evidence))) = (original.test(&best), self.accepted.last().cloned()) else {
            return self.unreproduced();
        };
        // A simulation repeats exactly.
        let failed_seed = self.trials.tally(&best).and_then(|tally| Some(tally.last.as_ref()?.seed));
        let seed = failed_seed.filter(|_| test.cluster.on == Environment::Sim);
        let test = Test { seed, ..Test::clone(&test) };
        let confirmation = confirm(&mut self.trials, &test);
        if confirmation.failed.is_none() && confirmation.runs() > 0 && evidence.settling.is_cut() {
            return self.fall_back();
        }
        // The load of other clusters may have been what made the smaller test fail.
        let larger =
            self.accepted.iter().rposition(|(c, _)| c.rounds.is_some() && c.steps.len() > best.steps.len());
        let larger = larger.filter(|_| !confirmation.is_cut_short);
        let proven = (confirmation.runs() > 0).then(|| self.proven_predecessor()).flatten();
        if let Some(at) = proven.or(larger).filter(|_| confirmation.failed.is_none()) {
            self.go_back_to(at);
            return self.conclude(complete);
        }
        let (test, confirmation) = self.lengthen(test, confirmation);
        let best = self.best();
        // Rounds end only once the system serves again, so only a recent write that the final reads miss may be late.
        let failover = test.system.failover_ns();
        let may_be_unsettled = |run: &RunSummary| {
            let mut moments =
                related_sighting(run, &original.sighting.symptom).into_iter().flat_map(|it| &it.moments);
            run.paced.as_ref().is_none_or(|paced| {
                moments.all(|it| it.until > paced.length && it.until.ns() < it.at.ns() + failover)
            })
        };
        let after_settling =
            if confirmation.failed.as_ref().is_some_and(may_be_unsettled) { self.settle() } else { None };
        let tally = self.trials.tally(&best).map(std::mem::take).unwrap_or_default();
        let mut shrunk = Shrunk {
            faults: faults_in_words(&test),
            symptoms: tally.symptoms,
            after_settling,
            complete,
            smaller_failed_once: self.given_up.iter().any(|steps| steps.len() < best.steps.len()),
            after: size(&test, best.steps.len()),
            test,
            ..self.unreproduced()
        };
        self.add(confirmation, Some(tally.last.unwrap_or(evidence)), &mut shrunk);
        shrunk
    }

    /// The position of the latest candidate that has failed in a run of its own, unless the best one has. The best may
    /// only have been inferred from a run in which some steps did not fire, although arming them had an effect.
    fn proven_predecessor(&mut self) -> Option<usize> {
        let all = Vec::from_iter(self.accepted.iter().map(|(c, _)| c.clone()));
        all.iter().rposition(|c| self.counts(c).0 > 0).filter(|at| at + 1 < all.len())
    }

    /// Adds rounds to a file that fails too rarely. A file that has failed is not given up for one that has not.
    fn lengthen(&mut self, mut test: Test, mut confirmation: Confirmation) -> (Test, Confirmation) {
        while !confirmation.is_cut_short
            && let Some(longer) = self.with_more_rounds(confirmation.exact)
            && let Some(file) = self.original.test(&longer)
        {
            let file = Test { seed: test.seed, ..Test::clone(&file) };
            let again = confirm(&mut self.trials, &file);
            if again.failed.is_none() && confirmation.failed.is_some() {
                break;
            }
            self.accept_longer(longer);
            (test, confirmation) = (file, again);
        }
        (test, confirmation)
    }

    /// The original test, since the smaller one failed only for lack of patience.
    fn fall_back(mut self) -> Shrunk {
        let mut shrunk = Shrunk { smaller_was_late: true, ..self.unreproduced() };
        let confirmation = confirm(&mut self.trials, &self.original.test);
        self.add(confirmation, None, &mut shrunk);
        shrunk
    }

    /// Completes a result with the runs of its file. `evidence` is a run of the search in which its test failed.
    fn add(&self, confirmation: Confirmation, evidence: Option<RunSummary>, shrunk: &mut Shrunk) {
        let unconfirmed = self.unconfirmed(!confirmation.is_cut_short);
        shrunk.unconfirmed = confirmation.failed.is_none().then_some(unconfirmed);
        shrunk.search_runs = self.trials.runs.saturating_sub(confirmation.runs());
        shrunk.reproduced = confirmation.exact;
        shrunk.shorter_replays = confirmation.shorter;
        shrunk.symptoms.extend(confirmation.symptoms);
        shrunk.run = confirmation.failed.or(evidence);
        if let Some(run) = &shrunk.run {
            shrunk.symptoms.extend(run.sightings.iter().map(|seen| seen.symptom.clone()));
            shrunk.last = related_sighting(run, &self.original.sighting.symptom).cloned();
        }
    }
}

fn size(test: &Test, faults: usize) -> Size {
    Size {
        faults,
        nodes: test.node_names().len(),
        time_limit: Span::ms(test.expected_load().0.as_millis() as u64),
    }
}
