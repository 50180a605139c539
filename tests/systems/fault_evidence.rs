//! What a pass needs from its faults: an effect, for which they may be tried again, and service during the long ones.

use super::{
    common::{assert_tripped, joined, results, run, tribunal},
    recovery::{directory, has_fuse},
};
use serde_json::{Value as Json, json};
use std::fs;

struct Run {
    code: i32,
    results: Json,
    report: String,
}

impl Run {
    /// Of `replica.py`, whose n1 stores what the other nodes forward.
    fn of(bug: &str, seconds: u32, nemesis: &str, change: impl FnOnce(&mut Json)) -> Option<Run> {
        let directory = directory().filter(|_| has_fuse())?;
        let mut test: Json = serde_yaml::from_str(include_str!("replica.yaml")).unwrap();
        test["system"]["tolerates"] = json!(["partition", "disk-error", "slow-disk", "power-failure"]);
        test["system"]["settings"]["bug"] = bug.into();
        test["load"]["time-limit"] = format!("{seconds}s").into();
        test["nemesis"] = serde_yaml::from_str(nemesis).unwrap();
        change(&mut test);
        fs::write(directory.path().join("test.yaml"), test.to_string()).unwrap();
        let (code, stdout, stderr) = run(tribunal(directory.path()).args(["run", "test.yaml"]));
        assert!(code <= 2, "{stdout}\n{stderr}");
        Some(Run { code, results: results(directory.path()), report: joined(&stdout) })
    }

    /// Whether each attempt at a kind of fault had an effect.
    fn effects(&self, kind: &str) -> Vec<bool> {
        let attempts = self.results["faults"].as_array().unwrap().iter().filter(|it| it["kind"] == kind);
        attempts.map(|it| it["effect"]["seen"] == true).collect()
    }
}

#[test]
fn a_disk_error_that_met_no_call_is_tried_again() {
    // No request reaches the node during the only fault of the lane.
    let plan = "{steps: [{at: 7s, for: 3500ms, do: {fault: partition, shape: clients, reset: true}}], \
                start-after: 0s, lanes: [{every: 8500ms, for: 700ms, faults: [{fault: disk-error}]}]}";
    let Some(run) = Run::of("abort-on-error", 17, plan, |test| test["cluster"]["nodes"] = 1.into()) else {
        return;
    };
    let effects = run.effects("disk-error");
    assert_eq!((run.code, effects.first(), effects.last()), (0, Some(&false), Some(&true)), "{}", run.report);
}

#[test]
fn a_fault_that_was_tried_again_excuses_no_later_crash() {
    // n2 never writes, so its power failure is tried again. The partition then makes it abort.
    let plan = "steps: [{at: 1s, for: 100ms, do: {fault: power-failure, target: n2}}, \
                {at: 10s, for: 4s, do: {fault: partition, groups: [[n1], [n2]]}}]";
    let Some(run) = Run::of("abort", 15, plan, |_| {}) else { return };
    assert_eq!(run.results["checkers"]["recovery"]["anomalies"][0]["name"], "crashed", "{}", run.report);
    assert!(run.effects("power-failure").len() > 1, "{}", run.report);
}

#[test]
fn a_sync_that_outlasts_a_slow_disk_is_its_effect() {
    let plan = "steps: [{at: 1s, for: 1500ms, do: {fault: slow-disk, target: n1, disk: {sync-delay: 9s}}}]";
    let Some(run) = Run::of("none", 7, plan, |_| {}) else { return };
    assert_eq!(run.effects("slow-disk").last(), Some(&true), "{}", run.report);
}

#[test]
fn neither_an_isolated_leader_nor_another_fault_makes_up_for_a_missed_failover() {
    let isolate = |at, node| {
        format!("{{at: {at}s, for: 4s, do: {{fault: partition, shape: isolate-one, target: {node}}}}}")
    };
    let plan = format!("steps: [{}, {}]", isolate(2, "n1"), isolate(7, "n2"));
    for has_probe in [true, false] {
        let three_nodes = |test: &mut Json| {
            (test["cluster"]["nodes"], test["load"]["clients"]) = (3.into(), 6.into());
            if has_probe {
                test["system"]["leader"] = json!({"get": "/", "claims": "node.name == 'n1'"});
            }
        };
        let Some(run) = Run::of("none", 13, &plan, three_nodes) else { return };
        let is_warned = run.report.contains("add a `leader` probe if the system should fail over");
        assert_eq!(is_warned, !has_probe, "{}", run.report);
        if has_probe {
            assert_tripped(&run.results, "no-success-during-faults", "the majority served no read");
        }
    }
}

mod nightly {
    use super::*;

    #[test]
    fn a_retry_does_not_restart_a_node_that_hangs() {
        let plan = "steps: [{at: 2s, for: 100ms, do: {fault: power-failure, target: n2}}]";
        let Some(run) = Run::of("second-start", 7, plan, |test| test["ignore"] = json!(["does-not-recover"]))
        else {
            return;
        };
        assert_eq!((run.code, run.effects("power-failure")), (2, vec![false]), "{}", run.report);
    }

    #[test]
    fn a_retry_does_not_overtake_a_written_step() {
        let plan = "steps: [{at: 1s, for: 100ms, do: {fault: power-failure, target: n2}}, \
                    {at: 1900ms, for: 1s, do: {fault: partition, groups: [[n1], [n2]]}}]";
        let Some(run) = Run::of("none", 7, plan, |_| {}) else { return };
        assert_eq!((run.code, run.effects("power-failure")), (2, vec![false]), "{}", run.report);
    }
}
