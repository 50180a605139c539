//! The runs without faults, which find the rate and the operations under which each workload passes.

use super::Campaign;
use crate::{
    campaign::Outcome,
    explore::{
        choose::{
            rate::{self, Calibration},
            scheduler::{Health, MAIN, Turn},
            terrain::Experiment,
        },
        record::{Note, Observation},
        scope::{Phase, Skipped},
    },
    lab::Claim,
    scenario::Test,
    sort::CompactSort,
};
use nemesis::Span;
use std::sync::Arc;

/// The load of a run without faults.
const BASELINE: Span = Span::ms(5_000);
/// The same before images alone, whose recordings are further runs without faults.
const SHORT_BASELINE: Span = Span::ms(1_000);
/// The load of a baseline for a system that may be slow to start.
const LONG_BASELINE: Span = Span::ms(30_000);

impl Campaign<'_> {
    fn without_faults(&self, test: &Test, attempt: u32, load: Span) -> Experiment {
        let name = format!("{} ({})", test.workload.name, test.operations().join(", "));
        let role = format!("{} {attempt}", test.workload.name);
        let mut experiment = self.scheduler.lock().seeded(Experiment::new(&name, test.clone()), &role);
        experiment.test.load.time_limit = load;
        experiment.options.trusts_mapping = false;
        experiment.options.lists_messages = self.subject.explores_messages();
        experiment
    }

    /// The baseline of a campaign that has only images of one node. `None` if the whole one is needed.
    pub(super) fn short_baseline(&self) -> Option<Arc<Observation>> {
        let test = self.subject.test();
        if self.subject.is_live() || self.subject.image_models().is_empty() || test.node_names().len() > 1 {
            return None;
        }
        let experiment = self.without_faults(test, u32::MAX, SHORT_BASELINE);
        let observation = self.run(Turn::new(Phase::Baseline, experiment), false);
        let run = &observation.run;
        let is_sustained = rate::calibrate(test.load.rate, run, false) == Calibration::Sustained;
        let is_enough = run.outcome == Outcome::Valid && is_sustained;
        if is_enough {
            self.scheduler.lock().workloads[0].1 = Health::Passes;
        }
        (is_enough || matches!(run.outcome, Outcome::Refused | Outcome::Failed)).then_some(observation)
    }

    /// Runs a test without faults, at a lower rate if the system cannot keep up.
    fn calibrate(&self, test: &mut Test, deferred: bool) -> Option<(Arc<Observation>, Health)> {
        let (mut last, mut is_long) = (None, false);
        for attempt in 0..4 {
            let experiment =
                self.without_faults(test, attempt, if is_long { LONG_BASELINE } else { BASELINE });
            if self.is_over() || !self.lab.fits(experiment.load(), self.settings.budget) {
                break;
            }
            let observation = self.run(Turn::new(Phase::Baseline, experiment), deferred);
            let run = &observation.run;
            let (rate, was_long) = (test.load.rate, is_long);
            match rate::calibrate(rate, run, is_long) {
                Calibration::Sustained => {}
                Calibration::SlowStart => self.scheduler.lock().pace.has_slow_start = true,
                Calibration::Blocked => is_long = true,
                Calibration::Overloaded(lower) => {
                    self.subject.vary(test, &["load.rate"], |test| test.load.rate = lower);
                    is_long = false;
                }
            }
            let health = match run.outcome {
                Outcome::Invalid => Health::Fails,
                Outcome::Valid => Health::Passes,
                _ => Health::Inconclusive,
            };
            let again = run.outcome == Outcome::Unknown
                && (attempt == 0 || test.load.rate < rate || is_long && !was_long);
            last = Some((observation, health));
            if !again {
                break;
            }
        }
        last
    }

    pub(super) fn baseline(&self, at: usize) -> Option<Arc<Observation>> {
        let mut test = self.subject.workloads[at].clone();
        let main_rate = self.scheduler.lock().workloads[0].0.load.rate;
        self.subject.vary(&mut test, &["load.rate"], |test| test.load.rate = test.load.rate.min(main_rate));
        let (run, health) = self.calibrate(&mut test, at >= MAIN && !self.settings.fail_fast).unzip();
        self.scheduler.lock().workloads[at] = (test, health.unwrap_or(Health::Inconclusive));
        run
    }

    /// Leaves operations out of a workload that fails without faults until it passes, since that
    /// failure would hide all others.
    pub(super) fn unmask(&self, name: &str) {
        let mut scheduler = self.scheduler.lock();
        let Some(at) = scheduler.workloads.iter().position(|(test, _)| test.workload.name == name) else {
            return;
        };
        scheduler.workloads[at].1 = Health::Fails;
        let mut tests = vec![scheduler.workloads[at].0.clone()];
        drop(scheduler);
        let is_main = at < MAIN.max(self.subject.named_workloads.len());
        for _ in (0..2).filter(|_| is_main && !self.subject.is_fixed("workload.mix")) {
            // Conditional writes first, and plain writes last: without them little is tested.
            let fewer = |test: &Test| {
                let mut operations = test.operations();
                operations.compact_sort_by_key(|op| {
                    ["cas", "read"].iter().position(|first| first == op).unwrap_or(2)
                });
                let of_mix =
                    |op: &&str| test.own_operations().is_some() || ["cas", "read", "delete"].contains(op);
                operations
                    .into_iter()
                    .filter(of_mix)
                    .filter_map(|op| test.without_operation(op))
                    .collect::<Vec<_>>()
            };
            tests = tests.first().map(fewer).unwrap_or_default();
            for mut test in tests.clone() {
                let _slot = self.lab.claim(Claim::Search);
                if let Some((_, Health::Passes)) = self.calibrate(&mut test, true) {
                    let all = self.subject.workloads[at].operations();
                    let gone: Vec<&str> =
                        all.into_iter().filter(|op| !test.operations().contains(op)).collect();
                    let what = format!("{} under faults, in the workload {name}", gone.join(", "));
                    self.note(Note::Skipped(Skipped::new(what, "that fails without faults")));
                    self.scheduler.lock().replace_failing_workload(at, test, &self.ledger.lock());
                    return;
                }
            }
        }
    }
}
