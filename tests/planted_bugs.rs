//! Every planted bug is found, and the correct cluster is left alone under the very same tests and
//! plans: all in virtual time, and a few on real processes.
//!
//! `tribunal bugs` measures how often each bug is found over many seeds; see `docs/paxos-kv/injected-bugs.md`.

use crate::common::{ended_well, processes_in, results, run, tribunal};
use checkers::Validity;
use std::{collections::BTreeSet, sync::Mutex};
use tribunal::{
    bugs::{BugInfo, catalogue, scenario, test_of},
    plan::TestPlan,
    scenario::{NemesisSpec, Scenario},
    sim,
};
use workloads::WORKLOADS;

/// A run of a bug, or of the correct cluster, under the bug's test: what is wrong, and whether that
/// is decided.
fn simulated(bug: &BugInfo, planted: bool, plan: &str, seed: u64) -> (Option<String>, Validity) {
    let mut scenario = scenario(bug, planted, seed).expect("the bug's test is there");
    scenario.nemesis = NemesisSpec::Named(plan.to_owned());
    let plan = TestPlan::new(&scenario, seed).expect("they make a plan");
    let judged = sim::judge(&sim::simulate(&plan, None), &plan).expect("a history that can be judged");
    (judged.wrong().map(str::to_owned), judged.validity())
}

/// Does a job for each of the bugs, two at a time, and fails with all that went wrong.
fn for_each<T: Send>(bugs: Vec<T>, job: impl Fn(&T) -> Result<(), String> + Sync) {
    let (queue, wrong) = (Mutex::new(bugs), Mutex::new(Vec::new()));
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                loop {
                    let Some(bug) = queue.lock().unwrap().pop() else { return };
                    if let Err(why) = job(&bug) {
                        wrong.lock().unwrap().push(why);
                    }
                }
            });
        }
    });
    let wrong = wrong.into_inner().unwrap();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Only a schedule that is written down shows these: see `reference-impl/src/core/raft/tests.rs`.
const SCRIPTED: [&str; 2] = ["longest-log-wins", "tail-not-cut"];

/// Finding these takes longer than finding all the others.
const SLOW: [&str; 5] = [
    "recovery-takes-any-vote",
    "undecided-is-shown",
    "signed-vote-forgotten",
    "gaps-not-filled",
    "doubt-is-failure",
];

#[test]
fn planted_bugs_are_found_in_virtual_time() {
    find_in_virtual_time(|name| !SCRIPTED.contains(&name) && !SLOW.contains(&name));
}

fn find_in_virtual_time(is_wanted: fn(&str) -> bool) {
    let hunted = catalogue().iter().filter(|bug| is_wanted(bug.name));
    for_each(hunted.collect(), |bug| {
        // What its own plan shows on real processes may need the hardest one here.
        for (plan, patience) in [(bug.plan, 20), ("storm", 300)] {
            let found = (1..=patience).find_map(|seed| Some((seed, simulated(bug, true, plan, seed).0?)));
            if let Some((seed, wrong)) = found {
                println!("{}: {wrong}, {plan}, seed {seed}", bug.name);
                return Ok(());
            }
        }
        Err(format!("{} survived", bug.name))
    });
}

/// The bug that a workload finds and `register` misses, and the plan under which it does.
fn own_bug(workload: &str) -> (&'static str, &'static str) {
    match workload {
        "wr" | "long-fork" => ("undecided-is-shown", "partition"),
        "convergence" => ("never-catches-up", "kill"),
        _ => ("computed-on-arrival", "none"),
    }
}

/// One that is found wherever clients are, and one that a killed leader reveals.
#[test]
fn real_processes_are_found_out_too() {
    for bug in ["follower-reads", "ack-before-quorum"] {
        // The plan repeats the faults that reveal it, and the run ends at the first violation.
        let folder = tempfile::tempdir().unwrap();
        let args = ["run", "--bug", bug, "--seed", "1", "--time-limit", "3m"];
        let (code, stdout, stderr) = run(tribunal(folder.path()).args(args));
        assert_eq!(processes_in(folder.path()), Vec::<String>::new());
        let r = results(folder.path());
        let anomaly = &r["checkers"]["linearizable"]["anomalies"][0];
        let evidence = anomaly["details"]["minimal"].as_array().is_some_and(|ids| !ids.is_empty());
        assert!(code == 1 && evidence && anomaly["picture"].is_string(), "{bug}\n{stdout}{stderr}");
    }
}

mod nightly {
    use super::*;

    #[test]
    fn the_slow_bugs_are_found_in_virtual_time() {
        find_in_virtual_time(|name| SLOW.contains(&name));
    }

    #[test]
    fn the_correct_cluster_is_left_alone_under_the_same_plans() {
        let mut seen = BTreeSet::new();
        let different = catalogue().iter().filter(|bug| seen.insert((bug.workload, bug.plan))).collect();
        for_each(different, |bug| {
            for seed in 1..=3 {
                if let (wrong, Validity::Invalid | Validity::Unknown) = simulated(bug, false, bug.plan, seed)
                {
                    return Err(format!("{} under {}, seed {seed}: {wrong:?}", bug.workload, bug.plan));
                }
            }
            Ok(())
        });
    }

    #[test]
    fn each_workload_finds_a_bug_that_register_misses() {
        // The bundled cluster keeps nothing of an echo, and has no predicates.
        let others = WORKLOADS
            .iter()
            .map(|workload| workload.name())
            .filter(|name| !["register", "echo", "predicate"].contains(name));
        let cases = others.flat_map(|name| [(name, own_bug(name)), ("register", own_bug(name))]);
        let cases: BTreeSet<_> = cases.collect();
        for_each(cases.into_iter().collect(), |(workload, (bug, plan))| {
            for seed in 1..=2 {
                let mut scenario = test_of(Some(workload), Some(bug), "", || unreachable!()).unwrap();
                scenario.nemesis = NemesisSpec::Named((*plan).to_owned());
                let test = TestPlan::new(&scenario, seed).expect("they make a plan");
                let validity = sim::judge(&sim::simulate(&test, None), &test).expect("a history").validity();
                let expected = if *workload == "register" { Validity::Valid } else { Validity::Invalid };
                if validity != expected {
                    return Err(format!("{workload}, {bug}, {plan}, seed {seed}: {validity:?}"));
                }
            }
            Ok(())
        });
    }

    #[test]
    fn every_workload_finds_the_correct_cluster_valid() {
        let names = WORKLOADS
            .iter()
            .map(|workload| workload.name())
            .filter(|name| !["echo", "predicate"].contains(name));
        for_each(names.collect(), |workload| {
            for (seed, plan) in (1..).zip(["none", "chaos", "storm"]) {
                let mut scenario = Scenario::load(workload).unwrap();
                scenario.nemesis = NemesisSpec::Named(plan.to_owned());
                let test = TestPlan::new(&scenario, seed).expect("they make a plan");
                let judged = sim::judge(&sim::simulate(&test, None), &test).expect("a history");
                if judged.validity() != Validity::Valid {
                    return Err(format!(
                        "{workload}, {plan}, seed {seed}: {:?} {:?}",
                        judged.validity(),
                        judged.wrong()
                    ));
                }
            }
            Ok(())
        });
    }

    #[test]
    fn a_correct_cluster_of_real_processes_is_left_alone() {
        for plan in ["kill-all", "split-long"] {
            let folder = tempfile::tempdir().unwrap();
            let args = ["run", "hunt", "--nemesis", plan, "--seed", "1"];
            let (code, stdout, stderr) = run(tribunal(folder.path()).args(args));
            assert_eq!(processes_in(folder.path()), Vec::<String>::new());
            // Which faults bite in a run of this length depends on the machine, and is not what is
            // tested here.
            ended_well(folder.path(), code)
                .unwrap_or_else(|why| panic!("hunt under {plan}: {why}\n{stdout}\n{stderr}"));
        }
    }
}
