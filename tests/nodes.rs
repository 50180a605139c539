//! The checker `node-invariants` on real runs: it finds what clients rarely see, and leaves the
//! correct cluster alone.

use crate::common;
use crate::common::{results, run, tribunal};
use serde_json::Value;

/// What a run with these arguments came to.
fn run_of(args: &[&str]) -> (i32, Value) {
    let folder = tempfile::tempdir().unwrap();
    let (code, stdout, stderr) = run(tribunal(folder.path()).args(["run"]).args(args));
    assert!([0, 1, 2].contains(&code), "exit code {code}\n{stdout}\n{stderr}");
    (code, results(folder.path()))
}

/// Kinds of anomalies that were found on the nodes.
fn kinds(results: &Value) -> Vec<String> {
    let verdict = &results["checkers"]["node-invariants"];
    let counts = verdict["stats"]["anomaly_counts"].as_object().unwrap_or_else(|| panic!("{results:#}"));
    counts.keys().cloned().collect()
}

#[test]
fn a_promise_that_was_not_written_down_is_found_after_a_restart() {
    // Each kill of the leader makes the others promise, and they are then looked at, killed and restarted.
    let plan = "{repeat-every: 6s, steps: [{at: 1s, for: 1s, do: {fault: kill, target: leader}}, \
                {at: 4s, for: 300ms, do: {fault: kill, target: all}}]}";
    let args =
        ["register", "--bug", "promise-not-written", "--nemesis", plan, "--time-limit", "19s", "--seed", "2"];
    let (code, r) = run_of(&args);
    assert!(code == 1 && kinds(&r).contains(&"promise-went-back".to_owned()), "{:#}", r["checkers"]);
}

mod nightly {
    use super::*;

    #[test]
    fn the_correct_cluster_is_valid_with_nodes_that_come_and_go() {
        for (protocol, nemesis) in [("multi-paxos", "chaos"), ("basic-paxos", "kill")] {
            let args = [
                "register",
                "--protocol",
                protocol,
                "--nemesis",
                nemesis,
                "--time-limit",
                "12s",
                "--seed",
                "3",
            ];
            let (code, r) = run_of(&args);
            // The load is too short for every kind of fault in `chaos`, whose faults may also overlap.
            let tolerated =
                [common::STARVED, &["fault-without-effect", "no-success-during-faults"][..]].concat();
            assert_eq!(common::passed_except(&r, code, &tolerated), Ok(()), "{protocol} under {nemesis}");
            let verdict = &r["checkers"]["node-invariants"];
            assert_eq!(verdict["valid"], true, "{protocol} under {nemesis}: {verdict:#}");
            let stat = |name: &str| verdict["stats"][name].as_u64().unwrap();
            // It has seen something: states of all nodes, a part of the log, and the end. However much
            // the machine did: what was acknowledged to clients has slots of its own.
            let ok = |kind: &str| r["by_operation"][kind]["ok"].as_u64().unwrap();
            let acknowledged = ok("write") + ok("cas");
            assert!(stat("chosen_to") >= acknowledged && acknowledged >= 10, "{acknowledged} {verdict:#}");
            assert!(stat("durable_to") >= stat("chosen_to") && stat("last_looks") == 5, "{verdict:#}");
            println!("{protocol}: {acknowledged} acknowledged, {:#}", verdict["stats"]);
            let some = acknowledged.min(50);
            assert!(stat("compared") >= some && stat("slots") >= some, "{verdict:#}");
        }
    }
}
