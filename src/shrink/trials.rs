//! Runs the candidates of one shrink, and remembers how each fared.

use super::{Limits, Original, Rate, Suspects, call_of, candidate::Candidate, related_sighting};
use crate::{
    campaign::{Outcome, RunSummary, Symptom, run_jobs},
    lab::{Claim, Lab},
    runner::options::RunOptions,
    scenario::{Test, claims},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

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
    /// The same in rounds. A test without them has one.
    pub(super) rounds: u32,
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

/// A moment between two steps of a shrink, at which its campaign may do other work.
pub(crate) struct Interlude {
    pub(crate) has_recurred: bool,
    /// Work that takes longer than until then would cost the shrink its next step.
    pub(crate) until: Duration,
}

pub(super) type Between<'a> = &'a (dyn Fn(Interlude) + Sync);

pub(super) struct Trials<'a> {
    /// `None` outside a campaign.
    pub(super) between: Option<Between<'a>>,
    pub(super) lab: &'a dyn Lab,
    pub(super) original: &'a Original,
    pub(super) limits: &'a Limits,
    /// Candidates that differ may be the same test, so these are by test.
    tallies: Vec<(Arc<Test>, Candidate, Tally)>,
    /// The steps whose crash point was not reached when no crash came before them.
    need_crash: BTreeSet<usize>,
    /// The steps whose crash point was not reached although nothing was missing.
    unreached: BTreeSet<usize>,
    /// For each size of cluster that has been run, whether it has ever started.
    starts: BTreeMap<Vec<usize>, bool>,
    /// See [`Shrunk::other`](super::Shrunk::other).
    pub(super) other: Option<Box<(Test, RunSummary)>>,
    pub(super) runs: u32,
    /// Whether a run was not made for lack of time.
    pub(super) out_of_time: bool,
}

impl<'a> Trials<'a> {
    pub(super) fn new(
        lab: &'a dyn Lab,
        original: &'a Original,
        limits: &'a Limits,
        between: Option<Between<'a>>,
    ) -> Self {
        let (tallies, need_crash, unreached, starts, runs, out_of_time) = Default::default();
        Trials {
            other: None,
            between,
            lab,
            original,
            limits,
            tallies,
            need_crash,
            unreached,
            starts,
            runs,
            out_of_time,
        }
    }

    /// `None` if the candidate is no valid test.
    pub(super) fn tally(&mut self, c: &Candidate) -> Option<&mut Tally> {
        let test = self.original.test(c)?;
        let at = self.tallies.iter().position(|(known, ..)| *known == test).unwrap_or_else(|| {
            self.tallies.push((test, c.clone(), Tally::default()));
            self.tallies.len() - 1
        });
        let tally = &mut self.tallies[at].2;
        tally.abandoned |= self.starts.get(&c.nodes) == Some(&false);
        Some(tally)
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

    /// The candidates so far, one for each distinct test.
    pub(super) fn tallies(&self) -> impl Iterator<Item = (&Candidate, &Tally)> {
        self.tallies.iter().map(|(_, c, tally)| (c, tally))
    }

    /// Runs a candidate up to `wanted` times in parallel, if `reserve` is left afterwards. Returns
    /// whether it did.
    pub(super) fn sample(&mut self, c: &Candidate, wanted: u32, reserve: Duration, purpose: Purpose) -> bool {
        self.sample_each(&vec![c.clone(); wanted as usize], reserve, purpose)
    }

    /// The same for the first few of these candidates, as many as can run at once.
    pub(super) fn sample_each(&mut self, all: &[Candidate], reserve: Duration, purpose: Purpose) -> bool {
        let longest = all.iter().filter_map(|c| self.original.test(c)).map(|test| test.expected_load()).max();
        let Some(needed) = longest.map(|load| reserve + self.lab.estimate(load)) else { return false };
        if let Some(between) = self.between.filter(|_| purpose != Purpose::Settling) {
            let has_recurred = self.tallies().any(|(_, tally)| tally.failures > 0);
            between(Interlude { has_recurred, until: self.limits.deadline.saturating_sub(needed) });
        }
        let (mut batch, width) = (Vec::new(), self.limits.jobs.min(self.lab.width()));
        for c in all {
            let runs = self.tally(c).filter(|tally| !tally.abandoned).map(|tally| tally.runs());
            let Some((test, runs)) = self.original.test(c).zip(runs) else { continue };
            if batch.len() < width && self.fits(&test, reserve) {
                // The original's seed has the best chance, above all in a simulation.
                let is_first =
                    runs == 0 && purpose != Purpose::Checking && batch.iter().all(|(other, _)| *other != c);
                batch.push((c, self.seeded(&test, self.original.test.seed.filter(|_| is_first))));
            }
        }
        let why = match purpose {
            Purpose::Trying => "trying",
            Purpose::Checking => "checking",
            Purpose::Settling => "settling",
        };
        let options = RunOptions {
            ends_at_divergence: self.seeks_divergence(),
            ..RunOptions::of_search(self.original.waits)
        };
        let runs = run_jobs(batch.iter(), width, |(_, test)| self.run(test, &options, why), |_| true);
        self.out_of_time |= runs.iter().any(Option::is_none);
        let has_run = runs.iter().any(Option::is_some);
        for ((c, test), (run, took)) in batch.iter().zip(runs).filter_map(|(made, run)| Some((made, run?))) {
            self.note_crash_points(c, &run);
            self.count((c, test), run, took, purpose);
        }
        has_run
    }

    fn count(&mut self, (c, test): (&Candidate, &Test), run: RunSummary, took: Duration, purpose: Purpose) {
        let (target, length) = (&self.original.sighting.symptom, test.expected_load().0);
        let is_other = run.outcome == Outcome::Invalid && related_sighting(&run, target).is_none();
        if is_other && test.cluster.nodes == self.original.test.cluster.nodes {
            self.other = Some(Box::new((test.clone(), run.clone())));
        }
        // Each attempt to start too few nodes may take all of `bounds.set-up`.
        let is_smaller = test.node_names().len() < self.original.test.node_names().len();
        *self.starts.entry(c.nodes.clone()).or_default() |= run.outcome != Outcome::Failed || !is_smaller;
        let Some(tally) = self.tally(c) else { return };
        tally.takes = Some(tally.takes.map_or(took, |earlier| (earlier + took) / 2));
        if purpose == Purpose::Checking {
            tally.checked.runs += 1;
            tally.checked.failures += u32::from(related_sighting(&run, target).is_some());
        }
        let decided = matches!(run.outcome, Outcome::Valid | Outcome::Invalid | Outcome::NoEffect)
            || run.passed.contains(&target.checker);
        let executed = run.executed.as_deref().unwrap_or_default();
        let rounds_until = |time: Duration| {
            let last = executed.iter().rfind(|step| step.start().0 <= time);
            last.and_then(|step| step.step.checked_div(c.steps.len())).map_or(1, |round| round as u32 + 1)
        };
        if let Some(sighting) = related_sighting(&run, target) {
            let first = Suspects::new(executed, sighting).moments().iter().map(|moment| moment.at.0).min();
            tally.load += first.filter(|_| c.is_repeated() || c.steps.is_empty()).unwrap_or(length);
            tally.rounds += rounds_until(first.unwrap_or(Duration::MAX));
            tally.failures += 1;
            tally.note(run);
        } else if matches!(run.outcome, Outcome::Refused | Outcome::Failed) && tally.failures == 0 {
            tally.abandoned = true;
        } else if decided || purpose != Purpose::Trying || tally.repeated > tally.misses {
            (tally.misses, tally.load) = (tally.misses + 1, tally.load + length);
            tally.rounds += rounds_until(Duration::MAX);
        } else {
            tally.repeated += 1;
        }
    }

    /// Whether its runs end at their first violation.
    pub(super) fn fails_fast(&self) -> bool {
        self.original.sighting.symptom.checker == claims::LINEARIZABLE
    }

    pub(super) fn seeks_divergence(&self) -> bool {
        self.original.sighting.symptom.anomaly == "states-differ"
    }

    /// Whether a run of this test would leave `reserve`.
    pub(super) fn fits(&mut self, test: &Test, reserve: Duration) -> bool {
        let fits = self.lab.fits(test.expected_load(), self.limits.deadline.saturating_sub(reserve));
        self.out_of_time |= !fits;
        fits
    }

    /// The test of the next run. Unless it has a seed, it gets this one or a fresh one.
    pub(super) fn seeded(&mut self, test: &Test, seed: Option<u64>) -> Test {
        let fresh = self.limits.seed.wrapping_add(u64::from(self.runs));
        self.runs += 1;
        let fail_fast = self.fails_fast();
        Test { seed: test.seed.or(seed).or(Some(fresh)), fail_fast, ..test.clone() }
    }

    /// A run and the time that it took, if it came to its end.
    pub(super) fn run(&self, test: &Test, options: &RunOptions, why: &str) -> Option<(RunSummary, Duration)> {
        let (_slot, began) = (self.lab.claim(Claim::Shrink), self.lab.elapsed());
        let run = self.lab.run(test, options, &format!("{why} {}", super::outline(test)));
        run.delete_data();
        (run.outcome != Outcome::CutShort).then(|| (run, self.lab.elapsed() - began))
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
    pub(super) fn runs(&self) -> u32 {
        self.failures + self.misses + self.repeated
    }

    fn note(&mut self, failed: RunSummary) {
        self.symptoms.extend(failed.sightings.iter().map(|seen| seen.symptom.clone()));
        self.last = Some(failed);
    }
}
