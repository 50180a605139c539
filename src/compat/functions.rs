//! Released functions that take a [`Scenario`], a [`TestPlan`] or one of their sections. Each converts its
//! arguments and calls the current function. Their modules re-export them.

use super::{
    plan::TestPlan,
    scenario::Scenario,
    sections::{Bounds, ClusterSpec, LogsSpec, Objectives},
};
use crate::{
    adapter::Adapter,
    analysis::{self, judge::Results},
    diagnostic::Diagnostic,
    report,
    runner::{self, record::Record},
    scenario::{SystemSection, Test},
    sim::{self, Judged, Means, Run, bugs::BugInfo, seeds::Summary, shrink::Size},
    systems::adapted::Adapted,
    trial::{self, Options},
};
use anyhow::Result;
use checkers::{Checker, History, Verdict};
use hosts::store::Store;
use nemesis::Capability;
use sorted::{Map, Set};
use std::{ops::RangeInclusive, path::Path, sync::Arc};

/// Runs a test against the system that it names.
pub async fn run_test(scenario: &Scenario, options: &Options) -> Result<Results> {
    trial::execute(&scenario.into(), options).await
}

/// Tests a system that is reached through an adapter. If the adapter starts nodes, they are child
/// processes; otherwise no fault can be injected, and the scenario's `nemesis` must be `none`.
///
/// # Errors
/// If the scenario is not valid, the cluster cannot be set up, or the results cannot be written.
pub async fn put_on_trial(
    scenario: &Scenario,
    adapter: Arc<dyn Adapter>,
    options: &Options,
) -> Result<Results> {
    trial::helper::serve_if_asked();
    let mut test = Test::from(scenario);
    if let Some(mistake) = test.mistake() {
        anyhow::bail!("in the scenario: {mistake}");
    }
    // What was run must not be taken for a run of the bundled cluster.
    let kept = (test.system.claims.take(), test.system.file_system);
    test.system = SystemSection::of(Arc::new(Adapted::new(adapter)));
    (test.system.claims, test.system.file_system) = kept;
    trial::execute(&test, options).await
}

/// The operations per second of the tester alone, against a store in its own process.
///
/// # Errors
/// If the run cannot be carried out or stored.
pub async fn drive_null(scenario: &Scenario, options: &Options) -> Result<f64> {
    trial::measure_tester(&scenario.into(), options).await
}

/// Why this machine cannot run a test, if that is known before anything is made.
pub fn machine_refusal(cluster: &ClusterSpec, needs: &Set<Capability>) -> Option<String> {
    trial::doctor::cluster_refusal(&cluster.section(), needs)
}

/// Refuses a workload with operations that an adapter does not support.
pub fn refuse_unspoken(plan: &TestPlan, adapter: &dyn Adapter) -> Result<()> {
    runner::run::refuse_unsupported_operations(&plan.into(), adapter)
}

/// Scans the logs of `nodes`, and adds the findings to the run's history.
///
/// # Errors
/// If a pattern is wrong or the history cannot be written.
pub fn record_logs(store: &Store, nodes: &[String], spec: &LogsSpec, quiet: bool) -> Result<()> {
    runner::logs::record_findings(store, nodes, &spec.section(), quiet, &[], &mut Default::default())
}

/// Runs a checker within limits of time and memory. Reaching either gives `Unknown`.
pub fn bounded(checker: &dyn Checker, history: &History, bounds: &Bounds) -> Verdict {
    analysis::judge::check_within(checker, history, &bounds.section())
}

/// A workload's checker, set up for a plan.
///
/// # Errors
/// If there is none of that name.
pub fn checker(name: &str, plan: &TestPlan) -> Result<Box<dyn Checker>> {
    analysis::judge::named_checker(name, &plan.into())
}

/// Checks a run from what is in its directory.
pub fn judge(history: &Path, plan: &TestPlan, record: Record, folder: &Path) -> Result<Results> {
    analysis::judge::check_stored(
        history,
        &plan.into(),
        record,
        &Default::default(),
        &Default::default(),
        folder,
    )
}

/// All objectives as one verdict; `None` if there are none, or other verdicts explain why they were missed.
pub fn objectives(wanted: &Objectives, verdicts: &Map<String, Verdict>, record: &Record) -> Option<Verdict> {
    analysis::objectives::together_with(None, (&wanted.section(), 0.0), verdicts, record)
}

/// Writes all reports but the text into the run's directory. Returns what could not be written.
pub fn draw(results: &Results, plan: &TestPlan, store: &Store) -> Vec<String> {
    report::write_all(results, &plan.into(), store)
}

/// The HTML report of a run. Reads the operations back from its history, for the charts.
pub fn render(results: &Results, plan: &TestPlan, store: &Store) -> Result<String> {
    report::html::of_run(results, &plan.into(), store)
}

/// Why a test cannot be simulated, if so.
pub fn refusal(plan: &TestPlan) -> Option<String> {
    sim::unsupported(&plan.into())
}

/// Simulates a test; `only` names the arrivals that are sent, in ascending order.
pub fn simulate(plan: &TestPlan, only: Option<Arc<[u64]>>) -> Run {
    sim::execute(&plan.into(), only)
}

/// Simulates a test, on this thread.
pub fn carry_out(plan: &TestPlan, means: Means<'_>) -> Run {
    sim::execute_with(&plan.into(), means)
}

/// Checks a simulated run.
///
/// # Errors
/// If the history is malformed, which is a bug of the tester.
pub fn judge_simulated(run: &Run, plan: &TestPlan) -> Result<Judged> {
    sim::check(run, &plan.into())
}

/// Simulates the test of each seed, `jobs` at a time.
///
/// # Errors
/// If a test cannot be made or simulated.
pub fn run_seeds(
    test: &(dyn Fn(u64) -> Result<Scenario> + Sync),
    seeds: RangeInclusive<u64>,
    jobs: usize,
    only: Option<Arc<[u64]>>,
    told: &(dyn Fn(u64) + Sync),
) -> Result<Summary> {
    sim::seeds::summarise(&|seed| Ok((&test(seed)?).into()), seeds, jobs, only, told)
}

/// The test that is named, or that of the bug, or the default; with the bug injected. `any` draws the test of
/// that name.
pub fn test_of(
    test: Option<&str>,
    bug: Option<&str>,
    default: &str,
    any: impl FnOnce() -> Scenario,
) -> Result<Scenario, Diagnostic> {
    Ok((&sim::bugs::file_of(test, bug, default, || (&any()).into())?.finish()?).into())
}

/// The test that reveals a bug; without the bug it is its control.
pub fn bug_scenario(bug: &BugInfo, planted: bool, seed: u64) -> Result<Scenario> {
    Ok((&sim::bugs::revealing_test(bug, planted, seed)?).into())
}

/// A simulated run that can be repeated.
#[derive(Clone, Debug)]
pub struct Case {
    /// The test, with its fault plan written out.
    pub scenario: Scenario,
    /// Its seed.
    pub seed: u64,
    /// The arrivals that are sent; all if there is no list.
    pub only: Option<Arc<[u64]>>,
}

/// A simulated run that was shrunk.
#[derive(Debug)]
pub struct Shrunk {
    /// What is left.
    pub case: Case,
    /// What it does.
    pub run: Run,
    /// What is found in it.
    pub judged: Judged,
    /// The seed of the first run. That of what is left may be another.
    pub seed: u64,
    /// Runs that were made to find it.
    pub trials: u32,
    /// The size of the first run, and of what is left.
    pub sizes: [Size; 2],
}

/// Shrinks a run in which something is `wrong`, as [`Judged::wrong`] says it, in at most `most` runs.
///
/// # Errors
/// If the run does not fail when it is repeated.
pub fn shrink(case: &Case, wrong: &str, most: u32) -> Result<Shrunk> {
    use sim::shrink::{Minimised, Replay};
    let replay = Replay { scenario: (&case.scenario).into(), seed: case.seed, only: case.only.clone() };
    let Minimised { case, run, judged, seed, trials, sizes } = sim::shrink::minimise(&replay, wrong, most)?;
    let case = Case { scenario: (&case.scenario).into(), seed: case.seed, only: case.only };
    Ok(Shrunk { case, run, judged, seed, trials, sizes })
}
