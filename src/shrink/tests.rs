//! The search against scripted systems whose minimal failure is known.

use super::*;
use crate::{
    installed,
    lab::scripted::{Attempt, Scripted},
    runner::executed::Executed,
};
use nemesis::{FaultKind, Target};

const PLAN: &str = "{lanes: [{every: 500ms..1s, for: 1s..2s, faults: [{fault: pause}, {fault: restart}, \
    {fault: partition, shape: isolate-one}, {fault: kill}, {fault: slow, link: {delay: 5ms}}]}]}";

type Script = fn(&Attempt<'_>) -> Option<(&'static str, Span)>;

fn find<'a>(attempt: &Attempt<'a>, kind: FaultKind) -> Option<&'a Executed> {
    attempt.faults.iter().find(|fault| fault.planned.kind() == kind)
}

fn limits(seed: u64) -> Limits {
    Limits { deadline: Duration::from_secs(1200), confirmations: 10, jobs: 1, seed: seed * 1000 }
}

/// The first run from this seed on that fails.
fn failed(test: &str, script: Script, seed: u64) -> Original {
    let (lab, test) = (Scripted::new(script), installed::parse("test", test).unwrap());
    let mut runs = (seed * 100..).map(|seed| lab.run(&Test { seed: Some(seed), ..test.clone() }, ""));
    let run = runs.find(|run| !run.sightings.is_empty()).unwrap();
    Original::new(&test, &run, &run.sightings[0]).unwrap()
}

fn shrunk(script: Script, seed: u64) -> Shrunk {
    let original = failed(&format!("{{name: t, nemesis: {PLAN}}}"), script, seed);
    assert!(original.steps.len() >= 10);
    shrink(&Scripted::new(script), &original, &limits(seed))
}

fn kinds(shrunk: &Shrunk) -> Vec<String> {
    shrunk.test.plan().unwrap().steps.iter().map(|step| step.fault.kind().to_string()).collect()
}

fn killed_leader(attempt: &Attempt<'_>) -> Option<(&'static str, Span)> {
    let leader = Target::Named(vec!["n1".into()]);
    let kill =
        attempt.faults.iter().find(|f| f.planned.kind() == FaultKind::Kill && *f.done.target() == leader)?;
    (attempt.test.cluster.nodes >= 3).then_some(("lost", kill.at))
}

#[cfg(feature = "slow-tests")]
#[test]
fn one_fault_is_found_in_few_runs_and_stated_by_role() {
    for seed in 0..5 {
        let shrunk = shrunk(killed_leader, seed);
        assert!(shrunk.faults[0].starts_with("kill leader at "), "{shrunk:?}");
        assert_eq!((shrunk.after.faults, shrunk.after.nodes), (1, 3));
        assert_eq!(shrunk.reproduced, Rate { failures: 10, runs: 10 });
        assert!(shrunk.complete && shrunk.search_runs <= 6, "{shrunk:?}");
    }
}

#[test]
fn a_failure_without_faults_keeps_none() {
    let shrunk = shrunk(|_| Some(("stale", Span::ms(9000))), 1);
    assert_eq!((shrunk.after.faults, shrunk.after.nodes, shrunk.search_runs), (0, 1, 4));
}

/// The anomaly's time says nothing about its causes.
fn kill_after_partition(attempt: &Attempt<'_>) -> Option<(&'static str, Span)> {
    let partition = find(attempt, FaultKind::Partition)?;
    let kill = attempt.faults.iter().any(|f| f.planned.kind() == FaultKind::Kill && f.at > partition.at);
    kill.then_some(("lost", attempt.test.load.time_limit))
}

#[cfg(feature = "slow-tests")]
#[test]
fn two_faults_that_are_both_needed_are_kept_in_order() {
    for seed in 0..5 {
        let shrunk = shrunk(kill_after_partition, seed);
        assert_eq!(kinds(&shrunk), ["partition", "kill"], "seed {seed}");
        assert_eq!((shrunk.reproduced.failures, shrunk.after.nodes), (10, 2));
    }
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_failure_in_one_run_of_three_is_shrunk_and_its_rate_is_measured() {
    let rare: Script = |attempt| kill_after_partition(attempt).filter(|_| attempt.luck < 1.0 / 3.0);
    let results: Vec<Shrunk> = (0..12).map(|seed| shrunk(rare, seed)).collect();
    let minimal = results.iter().filter(|shrunk| kinds(shrunk) == ["partition", "kill"]).count();
    assert!(minimal >= 10, "{:?}", results.iter().map(kinds).collect::<Vec<_>>());
    let sum =
        |of: fn(&Rate) -> u32| f64::from(results.iter().map(|shrunk| of(&shrunk.reproduced)).sum::<u32>());
    assert!((0.22..0.45).contains(&(sum(|rate| rate.failures) / sum(|rate| rate.runs))));
}

#[cfg(feature = "slow-tests")]
#[test]
fn another_anomaly_is_not_accepted_in_place_of_the_original() {
    let script: Script = |attempt| {
        Some(match find(attempt, FaultKind::Kill) {
            Some(kill) => ("lost", kill.at),
            None => ("lost-unacknowledged", Span::ms(0)),
        })
    };
    assert_eq!(kinds(&shrunk(script, 1)), ["kill"]);
}

#[cfg(feature = "slow-tests")]
#[test]
fn faults_that_only_fill_time_are_removed() {
    let script: Script =
        |attempt| (attempt.test.load.time_limit >= Span::ms(25_000)).then_some(("stale", Span::ms(24_000)));
    let shrunk = shrunk(script, 1);
    assert_eq!((shrunk.after.faults, shrunk.reproduced.failures), (0, 10));
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_named_node_survives_the_removal_of_others() {
    let script: Script = |attempt| {
        let last = Target::Named(vec![format!("n{}", attempt.test.cluster.nodes).into()]);
        let hit = attempt.faults.iter().find(|fault| *fault.done.target() == last);
        hit.filter(|_| attempt.test.cluster.nodes >= 3).map(|fault| ("lost", fault.at))
    };
    let test = "{name: t, nemesis: {steps: [{at: 9s, for: 1s, do: {fault: power-failure, target: n5}}]}}";
    let shrunk = shrink(&Scripted::new(script), &failed(test, script, 0), &limits(0));
    assert_eq!(shrunk.faults, ["kill n3 at 2s for 1s"]);
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_failure_that_never_returns_leaves_the_original_test() {
    let original = failed(&format!("{{name: t, nemesis: {PLAN}}}"), killed_leader, 0);
    let shrunk = shrink(&Scripted::new(|_| None), &original, &limits(0));
    assert!(shrunk.last.is_none() && !shrunk.complete && shrunk.test == original.test);
    assert_eq!(shrunk.reproduced, Rate { failures: 0, runs: REPLAYS });
}

#[cfg(feature = "slow-tests")]
#[test]
fn the_budget_and_an_interrupt_end_it_with_the_best_so_far() {
    let original = failed(&format!("{{name: t, nemesis: {PLAN}}}"), killed_leader, 0);
    let (lab, deadline) = (Scripted::new(killed_leader), Duration::from_secs(45));
    let shrunk = shrink(&lab, &original, &Limits { deadline, ..limits(0) });
    assert!(
        lab.elapsed() <= deadline && shrunk.after.faults == 1 && shrunk.reproduced.runs > 0,
        "{shrunk:?}"
    );
    let mut lab = Scripted::new(killed_leader);
    lab.interrupted_at = Duration::from_secs(10);
    let shrunk = shrink(&lab, &original, &limits(0));
    assert_eq!((shrunk.after.faults, shrunk.complete, shrunk.reproduced.runs), (1, false, 0));
}
