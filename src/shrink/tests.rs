//! The search against scripted systems whose minimal failure is known.

mod clusters;

use super::*;
use crate::{
    installed,
    lab::{
        Lab,
        scripted::{Attempt, Scripted},
    },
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
    failed_in(&Scripted::new(script), test, seed)
}

fn failed_in(lab: &Scripted, test: &str, seed: u64) -> Original {
    let test = installed::parse("test", test).unwrap();
    let mut runs = (seed * 100..)
        .map(|seed| lab.run(&Test { seed: Some(seed), ..test.clone() }, &Default::default(), ""));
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
        assert!(shrunk.complete && shrunk.search_runs <= 16, "{shrunk:?}");
    }
}

#[test]
fn a_failure_without_faults_keeps_none() {
    let shrunk = shrunk(|_| Some(("stale", Span::ms(9000))), 1);
    assert_eq!((shrunk.after.faults, shrunk.after.nodes, shrunk.search_runs), (0, 1, 6));
}

#[test]
fn only_the_forms_that_matter_are_kept() {
    let script: Script = |attempt| {
        let forms = attempt.test.system.definition().forms();
        (forms.contains(&"savepoint") && forms.contains(&"delete-insert"))
            .then_some(("G2-item", Span::ms(900)))
    };
    let original =
        failed("{system: postgres, workload: append, cluster: {nodes: 1}, nemesis: kill}", script, 1);
    let shrunk = shrink(&Scripted::new(script), &original, &limits(1));
    let forms = "forms: [delete-insert, primary-key, unprepared, savepoint]";
    assert!(shrunk.file().unwrap().contains(forms), "{}", shrunk.file().unwrap());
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
    let original = Original { leaders: vec![], ..failed(test, script, 0) };
    assert_eq!(shrink(&Scripted::new(script), &original, &limits(0)).faults, ["kill n3 at 2s for 1s"]);
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_failure_that_never_returns_leaves_the_original_test() {
    let original = failed(&format!("{{name: t, nemesis: {PLAN}}}"), killed_leader, 0);
    let shrunk = shrink(&Scripted::new(|_| None), &original, &limits(0));
    assert!(shrunk.last.is_none() && !shrunk.complete && shrunk.test == original.test);
    assert!(shrunk.reproduced.failures == 0 && shrunk.reproduced.runs >= search::REPLAYS, "{shrunk:?}");
    assert_eq!(shrunk.caveats(), ["It did not appear again, so this is the original test."]);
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
    assert_eq!(shrunk.confirmation(), "not confirmed: interrupted");
}

/// A test of one node with these steps.
fn with_steps(steps: &[&str]) -> String {
    format!("{{name: t, cluster: {{nodes: 1}}, nemesis: {{steps: [{}]}}}}", steps.join(", "))
}

const KILL: &str = "{at: 5s, for: 300ms, do: {fault: kill, target: n1}}";
const AT_LOG: &str =
    "{at: 5100ms, for: 300ms, do: {fault: kill, target: n1, when: {call: write, file: log.db}}}";

fn at_crash_point(attempt: &Attempt<'_>) -> Option<(&'static str, Span)> {
    Some(("does-not-restart", attempt.faults.iter().find(|fault| fault.planned.is_triggered())?.at))
}

#[test]
fn without_time_for_a_replay_it_is_not_said_to_be_gone() {
    let original = failed(&format!("{{name: t, nemesis: {PLAN}}}"), kill_after_partition, 0);
    let shrunk =
        shrink(&Scripted::new(|_| None), &original, &Limits { deadline: Span::ms(5_000).0, ..limits(0) });
    assert_eq!((shrunk.unconfirmed, shrunk.reproduced.runs), (Some(Unconfirmed::OutOfTime), 0));
    assert_eq!(shrunk.caveats(), ["It was not confirmed: out of time.", "This is the original test."]);
    assert!(shrunk.file().unwrap().contains("Not confirmed: out of time."));
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_test_that_fails_only_in_the_search_is_not_confirmed() {
    let runs = std::sync::atomic::AtomicU32::new(0);
    let lab = Scripted::new(move |_| {
        (runs.fetch_add(1, std::sync::atomic::Ordering::Relaxed) < 4).then_some(("lost", Span::ms(0)))
    });
    let shrunk = shrink(&lab, &failed(&with_steps(&[KILL]), |_| Some(("lost", Span::ms(0))), 0), &limits(0));
    assert_eq!(shrunk.reproduced, Rate { failures: 0, runs: 10 });
    assert_eq!(shrunk.unconfirmed, Some(Unconfirmed::NotReproduced));
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_step_that_did_not_fire_or_came_after_the_anomaly_is_dropped_without_a_run() {
    let original = failed(&with_steps(&[KILL, AT_LOG]), at_crash_point, 0);
    // Only runs that have a step fail, so no run shows that it can be removed.
    let script: Script = |attempt| {
        let has_steps = !attempt.test.plan().unwrap().steps.is_empty();
        has_steps.then_some(("does-not-restart", Span::ms(1_000)))
    };
    for (noticed_at_once, faults) in [(true, 0), (false, 1)] {
        let mut lab = Scripted::new(script);
        (lab.noticed_at_once, lab.interrupted_at) = (noticed_at_once, Span::ms(8_000).0);
        lab.fires = |_, _| false;
        let shrunk = shrink(&lab, &original, &limits(0));
        assert_eq!((shrunk.search_runs, shrunk.after.faults), (2, faults), "{shrunk:?}");
        assert!(!shrunk.test.plan().unwrap().traps_files());
    }
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_step_that_did_not_fire_is_kept_if_the_test_never_fails_without_it() {
    let original = failed(&with_steps(&[AT_LOG]), at_crash_point, 0);
    let mut lab = Scripted::new(|attempt| {
        attempt.test.plan().unwrap().traps_files().then_some(("does-not-restart", Span::ms(1_000)))
    });
    lab.fires = |_, _| false;
    let shrunk = shrink(&lab, &original, &limits(0));
    assert!(shrunk.test.plan().unwrap().traps_files() && shrunk.reproduced.failures > 0, "{shrunk:?}");
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_crash_point_of_the_recovery_keeps_its_crash_and_is_run_alone_only_once() {
    let mut lab = Scripted::new(at_crash_point);
    lab.fires = |step, earlier| earlier.iter().any(|crash| crash.until > step.at);
    let original =
        failed(&with_steps(&["{at: 1s, for: 1s, do: {fault: pause}}", KILL, AT_LOG]), at_crash_point, 0);
    let shrunk = shrink(&lab, &original, &limits(0));
    assert_eq!((kinds(&shrunk), shrunk.reproduced.failures), (vec!["kill".to_owned(); 2], 10));
    let plans: Vec<_> = lab.tests.lock().iter().map(|test| test.plan().unwrap()).collect();
    assert_eq!(plans[1].steps.len(), 2);
    assert_eq!(plans.iter().filter(|plan| plan.steps.len() == 1 && plan.traps_files()).count(), 1);
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_crash_point_in_a_file_with_a_hexadecimal_name_fires_again() {
    for (points, pattern) in [(vec!["write log.# after write".to_owned()], "log.#"), (vec![], "log.*")] {
        let mut lab = Scripted::new(at_crash_point);
        lab.fires = |step, _| call_of(&step.fault).is_some_and(|call| call.file != "log.db");
        let original = Original { points, ..failed(&with_steps(&[AT_LOG]), at_crash_point, 0) };
        let shrunk = shrink(&lab, &original, &limits(0));
        assert_eq!(shrunk.faults, [format!("kill n1 at write {pattern} at 2s for 300ms")]);
    }
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_fault_is_shortened_unless_that_makes_the_failure_rare() {
    let script: Script = |attempt| {
        let pause = find(attempt, FaultKind::Pause)?;
        (pause.lasts >= Span::ms(2_000) || attempt.luck < 0.2).then_some(("stale", pause.at))
    };
    let original = failed(&with_steps(&["{at: 1s, for: 8s, do: {fault: pause, target: n1}}"]), script, 0);
    for seed in 0..4 {
        let shrunk = shrink(&Scripted::new(script), &original, &limits(seed));
        assert_eq!(shrunk.faults, ["pause n1 at 1s for 2s"], "seed {seed}");
    }
}

#[cfg(feature = "slow-tests")]
#[test]
fn every_name_of_one_loss_counts_towards_its_rate() {
    let script: Script = |attempt| {
        let names = ["G-single-realtime", "G-single-process", "G0-realtime", "incompatible-order"];
        Some((names[(attempt.luck * 4.0) as usize], find(attempt, FaultKind::Kill)?.at))
    };
    let shrunk = shrink(&Scripted::new(script), &failed(&with_steps(&[KILL]), script, 0), &limits(0));
    assert_eq!((shrunk.reproduced, shrunk.symptoms.len()), (Rate { failures: 10, runs: 10 }, 4));
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_rare_failure_is_repeated_within_a_run_and_keeps_its_roles() {
    // Each kill of the middle of a bridge has a chance of one in five.
    let script: Script = |attempt| {
        let of = |kind: FaultKind| attempt.faults.iter().filter(move |fault| fault.planned.kind() == kind);
        let is_bridged = |at: Span| of(FaultKind::Partition).any(|cut| (cut.at..cut.end()).contains(&at));
        let kills =
            of(FaultKind::Kill).filter(|it| *it.planned.target() == Target::Bridge && is_bridged(it.at));
        (1..).zip(kills).find(|(n, _)| attempt.luck > 0.8f64.powi(*n)).map(|(_, kill)| ("stale", kill.at))
    };
    let test = "{name: t, cluster: {nodes: 3}, nemesis: {steps: [\
        {at: 2s, for: 3s, do: {fault: partition, shape: leader-bridge}}, \
        {at: 2500ms, for: 1s, do: {fault: pause, target: leader}}, \
        {at: 3s, for: 500ms, do: {fault: kill, target: bridge}}]}}";
    for seed in 0..4 {
        let limits = Limits { deadline: Duration::from_secs(7_200), ..limits(seed) };
        let shrunk = shrink(&Scripted::new(script), &failed(test, script, seed), &limits);
        assert_eq!(kinds(&shrunk), ["partition", "kill"], "seed {seed}");
        assert!(shrunk.test.nemesis.rounds().unwrap().count > 1, "{shrunk:?}");
        assert!(shrunk.reproduced.failures >= 5, "{shrunk:?}");
    }
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_rare_failure_that_needs_no_fault_keeps_none() {
    // Once in 20 s of load, on average.
    let script: Script = |attempt| {
        let at = Span::ms((-20_000.0 * attempt.luck.ln()) as u64);
        (at < attempt.test.load.time_limit).then_some(("stale", at))
    };
    let results: Vec<Shrunk> = (0..8).map(|seed| shrunk(script, seed)).collect();
    let is_right = |shrunk: &&Shrunk| shrunk.after.faults == 0 && shrunk.reproduced.failures >= 5;
    assert!(results.iter().filter(is_right).count() >= 7, "{results:#?}");
}

#[test]
fn the_message_that_matters_is_kept_although_its_job_was_accepted_earlier() {
    let script: Script = |attempt| {
        let culprit = attempt.faults.iter().find(|fault| fault.planned.describe().contains("STEP11"))?;
        Some(("lost", Span(culprit.at.0 - Duration::from_millis(1_500))))
    };
    let step = |at: u32| {
        format!("{{at: {}ms, for: 50ms, do: {{fault: kill, when: {{reply: STEP{at}}}}}}}", 2_000 + 500 * at)
    };
    let steps = (0..24).map(step).collect::<Vec<_>>().join(", ");
    let original =
        failed(&format!("{{name: t, cluster: {{nodes: 3}}, nemesis: {{steps: [{steps}]}}}}"), script, 1);
    let lab = Scripted::new(script);
    let shrunk = shrink(&lab, &original, &limits(1));
    assert_eq!(shrunk.faults, ["kill the sender at the reply to STEP11 at 2s for 50ms"]);
    let sizes: Vec<usize> = lab.tests.lock().iter().map(|test| test.plan().unwrap().steps.len()).collect();
    assert!(sizes.iter().all(|size| *size <= 6), "{sizes:?}");
}
