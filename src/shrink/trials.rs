//! Runs the candidates of one shrink, and remembers how each fared.

use super::{Limits, Original, Rate, Suspects, call_of, candidate::Candidate, related_sighting};
use crate::{
    campaign::{Outcome, RunSummary, Symptom, run_jobs},
    lab::Lab,
    runner::options::RunOptions,
    scenario::{Test, claims},
};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// The runs of one test in the search.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) failures: u32,
    pub(super) misses: u32,
    /// Those of its runs that were made to see whether it fails reliably.
    pub(super) checked: Rate,
    /// Runs without a verdict that were repeated, and count neither way.
    repeated: u32,
    /// The load of its failures and misses. Where every moment is a new chance, only until the anomaly.
    pub(super) load: Duration,
    /// How long its latest runs took, on average.
    pub(super) takes: Option<Duration>,
    /// It cannot be run, or has lost to a more reliable test.
    pub(super) abandoned: bool,
    /// The latest run that failed.
    pub(super) last: Option<RunSummary>,
    /// All that its failed runs showed.
    pub(super) symptoms: BTreeSet<Symptom>,
}

/// Why a candidate is run.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Purpose {
    /// To see whether it can fail. A run without a verdict is repeated once.
    Trying,
    /// To see whether it fails reliably. A run without a verdict is a miss.
    Checking,
    Settling,
}

pub(super) struct Trials<'a> {
    pub(super) lab: &'a dyn Lab,
    pub(super) original: &'a Original,
    pub(super) limits: &'a Limits,
    /// Candidates that differ may be the same test, so these are by test.
    tallies: Vec<(Arc<Test>, Tally)>,
    /// The steps whose crash point was not reached when no crash came before them.
    need_crash: BTreeSet<usize>,
    /// The steps whose crash point was not reached although nothing was missing.
    unreached: BTreeSet<usize>,
    pub(super) runs: u32,
    /// Whether a run was not made for lack of time.
    pub(super) out_of_time: bool,
}

impl<'a> Trials<'a> {
    pub(super) fn new(lab: &'a dyn Lab, original: &'a Original, limits: &'a Limits) -> Self {
        let (tallies, need_crash, unreached, runs, out_of_time) = Default::default();
        Trials { lab, original, limits, tallies, need_crash, unreached, runs, out_of_time }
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

    /// A candidate in a form in which its crash points can be reached, as far as runs have shown.
    pub(super) fn reachable(&self, mut c: Candidate) -> Option<Candidate> {
        let lacks_crash = |at: usize| {
            let step = c.steps[at];
            self.need_crash.contains(&step.index) && !step.untriggered && !self.original.follows_crash(&c, at)
        };
        if (0..c.steps.len()).any(lacks_crash) {
            return None;
        }
        c.steps.iter_mut().for_each(|step| step.any_suffix |= self.unreached.contains(&step.index));
        Some(c)
    }

    /// A candidate without the steps that one of its runs did not execute before the anomaly.
    pub(super) fn trimmed(&self, c: &Candidate, run: &RunSummary) -> Candidate {
        let sighting = related_sighting(run, &self.original.sighting.symptom);
        let Some((executed, sighting)) = run.executed.as_ref().zip(sighting) else { return c.clone() };
        let (place, in_time) = (self.original.places(c), Suspects::new(executed, sighting).in_time());
        let used = in_time.into_iter().filter_map(|step| place(executed[step].step));
        c.keeping(&used.map(|at| c.steps[at].index).collect::<Vec<_>>())
    }

    /// Runs a candidate up to `wanted` times in parallel, if `reserve` is left afterwards. Returns
    /// whether it did.
    pub(super) fn sample(&mut self, c: &Candidate, wanted: u32, reserve: Duration, purpose: Purpose) -> bool {
        let (Some(test), Some(tally)) = (self.original.test(c), self.tally(c).filter(|it| !it.abandoned))
        else {
            return false;
        };
        // The original's seed has the best chance, above all in a simulation.
        let is_first = tally.failures + tally.misses + tally.repeated == 0;
        let first_seed = self.original.test.seed.filter(|_| is_first && purpose != Purpose::Checking);
        let why = match purpose {
            Purpose::Trying => "trying",
            Purpose::Checking => "checking",
            Purpose::Settling => "settling",
        };
        let began = self.lab.elapsed();
        let runs =
            self.run((&test, &RunOptions::of_search(self.original.waits)), wanted, reserve, first_seed, why);
        let (took, made) = (self.lab.elapsed() - began, !runs.is_empty());
        runs.iter().for_each(|run| self.note_crash_points(c, run));
        let (target, length) = (&self.original.sighting.symptom, test.load.time_limit.0);
        let Some(tally) = self.tally(c).filter(|_| made) else { return false };
        tally.takes = Some(tally.takes.map_or(took, |earlier| (earlier + took) / 2));
        for run in runs {
            if purpose == Purpose::Checking {
                tally.checked.runs += 1;
                tally.checked.failures += u32::from(related_sighting(&run, target).is_some());
            }
            let decided = matches!(run.outcome, Outcome::Valid | Outcome::Invalid | Outcome::NoEffect)
                || run.passed.contains(&target.checker);
            if let Some(sighting) = related_sighting(&run, target) {
                let seen = Suspects::new(run.executed.as_deref().unwrap_or_default(), sighting);
                let first = seen.moments().iter().map(|moment| moment.at.0).min();
                tally.load += first.filter(|_| c.is_repeated() || c.steps.is_empty()).unwrap_or(length);
                tally.failures += 1;
                tally.note(run);
            } else if matches!(run.outcome, Outcome::Refused | Outcome::Failed) && tally.failures == 0 {
                tally.abandoned = true;
            } else if decided || purpose != Purpose::Trying || tally.repeated > tally.misses {
                (tally.misses, tally.load) = (tally.misses + 1, tally.load + length);
            } else {
                tally.repeated += 1;
            }
        }
        true
    }

    /// Makes one batch of runs, and returns those that came to their end.
    pub(super) fn run(
        &mut self,
        (test, options): (&Test, &RunOptions),
        wanted: u32,
        reserve: Duration,
        first_seed: Option<u64>,
        why: &str,
    ) -> Vec<RunSummary> {
        if !self.lab.fits(test.load.time_limit, self.limits.deadline.saturating_sub(reserve)) {
            self.out_of_time = true;
            return vec![];
        }
        let (lab, jobs, label) = (self.lab, self.limits.jobs, format!("{why} {}", super::outline(test)));
        let fail_fast = self.original.sighting.symptom.checker == claims::LINEARIZABLE;
        let fresh = self.limits.seed.wrapping_add(u64::from(self.runs));
        let work = |i: usize| {
            let seed = test.seed.or(first_seed.filter(|_| i == 0)).unwrap_or(fresh.wrapping_add(i as u64));
            let run = lab.run(&Test { seed: Some(seed), fail_fast, ..test.clone() }, options, &label);
            run.delete_data();
            run
        };
        let mut runs = run_jobs(0..jobs.min(wanted as usize), jobs, work, |_| true);
        self.runs += runs.len() as u32;
        self.out_of_time |= runs.iter().any(|run| run.outcome == Outcome::CutShort);
        runs.retain(|run| run.outcome != Outcome::CutShort);
        runs
    }

    /// Learns from the crash points that a run did not reach.
    fn note_crash_points(&mut self, c: &Candidate, run: &RunSummary) {
        // A run that failed may have ended before them.
        let Some(executed) = run.executed.as_ref().filter(|_| run.outcome != Outcome::Invalid) else {
            return;
        };
        let (original, place) = (self.original, self.original.places(c));
        let fired: Vec<usize> = executed.iter().filter_map(|step| place(step.step)).collect();
        for (at, step) in c.steps.iter().enumerate() {
            if fired.contains(&at)
                || step.untriggered
                || call_of(&original.steps[step.index].planned).is_none()
            {
                continue;
            }
            match original.suspects().earlier_crash(step.index) {
                Some(_) if !original.follows_crash(c, at) => self.need_crash.insert(step.index),
                _ => self.unreached.insert(step.index),
            };
        }
    }
}

impl Tally {
    fn note(&mut self, failed: RunSummary) {
        self.symptoms.extend(failed.sightings.iter().map(|seen| seen.symptom.clone()));
        self.last = Some(failed);
    }
}
