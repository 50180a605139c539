//! Runs the candidates of one shrink, and remembers how each fared.

use super::{
    Limits, Rate,
    candidate::{Candidate, Original},
};
use crate::{
    campaign::{Outcome, RunSummary, Symptom, run_jobs},
    lab::Lab,
    scenario::{Test, claims},
};
use std::{collections::BTreeSet, time::Duration};

/// The runs of one test.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) failures: u32,
    pub(super) misses: u32,
    /// Runs without a verdict that were repeated, and count neither way.
    repeated: u32,
    /// It cannot be run, or has lost to a more reliable test.
    pub(super) abandoned: bool,
    /// The latest run that failed.
    pub(super) last: Option<RunSummary>,
    /// All that its failed runs showed.
    pub(super) symptoms: BTreeSet<Symptom>,
}

impl Tally {
    /// The runs after the one for which it was accepted, which would bias the rate.
    pub(super) fn rate(&self) -> Rate {
        Rate {
            failures: self.failures.saturating_sub(1),
            runs: (self.failures + self.misses).saturating_sub(1),
        }
    }
}

pub(super) struct Trials<'a> {
    lab: &'a dyn Lab,
    original: &'a Original,
    limits: &'a Limits,
    /// Candidates that differ may be the same test, so these are by test.
    tallies: Vec<(Test, Tally)>,
    pub(super) runs: u32,
    /// Whether a run was not made for lack of time.
    pub(super) out_of_time: bool,
}

impl<'a> Trials<'a> {
    pub(super) fn new(lab: &'a dyn Lab, original: &'a Original, limits: &'a Limits) -> Self {
        Trials { lab, original, limits, tallies: vec![], runs: 0, out_of_time: false }
    }

    /// `None` if the candidate is no valid test.
    pub(super) fn tally(&mut self, c: &Candidate) -> Option<&mut Tally> {
        let test = self.original.test(c)?;
        let at = self.tallies.iter().position(|(known, _)| *known == test).unwrap_or_else(|| {
            self.tallies.push((test, Tally::default()));
            self.tallies.len() - 1
        });
        Some(&mut self.tallies[at].1)
    }

    /// Runs a candidate up to `wanted` times in parallel, if `reserve` is left afterwards. Returns
    /// whether it did. With `strict`, a run without a verdict is a miss at once.
    pub(super) fn sample(
        &mut self,
        c: &Candidate,
        wanted: u32,
        reserve: Duration,
        strict: bool,
        why: &str,
    ) -> bool {
        let (Some(mut test), Some(tally)) =
            (self.original.test(c), self.tally(c).filter(|tally| !tally.abandoned))
        else {
            return false;
        };
        let is_first = tally.failures + tally.misses + tally.repeated == 0;
        if !self.lab.fits(&test, self.limits.deadline.saturating_sub(reserve)) {
            self.out_of_time = true;
            return false;
        }
        let (lab, target) = (self.lab, &self.original.sighting.symptom);
        let label = format!("{why} {}", super::outline(&test));
        test.fail_fast = target.checker == claims::LINEARIZABLE;
        let first_seed = self.limits.seed.wrapping_add(u64::from(self.runs));
        let work = |i: usize| {
            // The original's seed has the best chance, above all in a simulation.
            let seed = self
                .original
                .test
                .seed
                .filter(|_| is_first && i == 0)
                .unwrap_or(first_seed.wrapping_add(i as u64));
            let run = lab.run(&Test { seed: Some(seed), ..test.clone() }, &label);
            run.delete_data();
            run
        };
        let jobs = self.limits.jobs;
        let runs = run_jobs(0..jobs.min(wanted as usize), jobs, work, |_| true);
        self.runs += runs.len() as u32;
        self.out_of_time |= runs.iter().any(|run| run.outcome == Outcome::CutShort);
        let Some(tally) = self.tally(c) else { return false };
        let mut counted = false;
        for run in runs.into_iter().filter(|run| run.outcome != Outcome::CutShort) {
            counted = true;
            let decided = matches!(run.outcome, Outcome::Valid | Outcome::Invalid | Outcome::NoEffect)
                || run.passed.contains(&target.checker);
            if run.sighting(target).is_some() {
                if tally.failures == 0 {
                    // Its rate is measured from here on.
                    tally.misses = 0;
                }
                tally.failures += 1;
                tally.symptoms.extend(run.sightings.iter().map(|seen| seen.symptom.clone()));
                tally.last = Some(run);
            } else if matches!(run.outcome, Outcome::Refused | Outcome::Failed) && tally.failures == 0 {
                tally.abandoned = true;
            } else if decided || strict || tally.repeated > tally.misses {
                tally.misses += 1;
            } else {
                tally.repeated += 1;
            }
        }
        counted
    }
}
