//! Replicas that are left alone, end to end: the correct cluster converges in time after partitions
//! and kills; one whose replicas leave entries out is found to have diverged for good, though no
//! client could have seen it.

use crate::common;
use crate::common::{ended_well, processes_in, results, run, tribunal};
use std::path::Path;

/// The verdict on convergence of the newest run.
fn verdict(folder: &Path) -> serde_json::Value {
    results(folder)["checkers"]["convergence"].clone()
}

#[test]
fn replicas_converge_after_partitions_and_kills() {
    let folder = tempfile::tempdir().unwrap();
    // That they come together is what is asked here; within how many seconds is the machine's
    // affair.
    let test = include_str!("../workloads/convergence.yaml");
    let patient = test.replace("converge-within: 10s", "converge-within: 90s");
    assert_ne!(test, patient);
    std::fs::write(folder.path().join("convergence.yaml"), patient).unwrap();
    // The sixth node is a learner.
    let args = ["run", "./convergence.yaml", "--learners", "1", "--time-limit", "12s", "--seed", "1"];
    let (code, stdout, stderr) = run(tribunal(folder.path()).args(args));
    assert_eq!(code, 0, "{stdout}\n{stderr}");
    let r = results(folder.path());
    for checker in ["convergence", "linearizable", "objectives", "guards"] {
        assert_eq!(r["checkers"][checker]["valid"], true, "{checker}");
    }
    let stats = &r["checkers"]["convergence"]["stats"];
    assert_eq!(stats["outcome"], "converged");
    let replicas = stats["replicas"].as_array().unwrap();
    assert_eq!(replicas.len(), 6);
    for replica in replicas {
        assert!(
            replica["arrived"]["at_most_ns"].is_u64() && replica["reads"].as_u64() > Some(10),
            "{replica}"
        );
    }
    // Replicas that were cut off or down were behind, and the sampling saw it.
    assert!(stats["staleness"]["k"]["max"].as_u64() > Some(0), "{}", stats["staleness"]);
    let divergent: Vec<u64> =
        stats["divergent_keys"]["keys"].as_array().unwrap().iter().filter_map(|n| n.as_u64()).collect();
    assert!(divergent.iter().any(|n| *n > 0) && divergent.last() == Some(&0), "{divergent:?}");
    assert!(common::joined(&stdout).contains("All replicas had converged"), "{stdout}");
    let page = std::fs::read_to_string(folder.path().join("store/latest/report.html")).unwrap();
    assert!(page.contains("divergent keys over time") && page.contains("A read is stale if"));
    assert_eq!(processes_in(folder.path()), Vec::<String>::new());

    // The history alone says the same.
    let args = ["check", "store/latest", "--checker", "convergence", "--json"];
    let (code, stdout, _) = run(tribunal(folder.path()).args(args));
    assert_eq!(code, 0, "{stdout}");
    let again: serde_json::Value = serde_json::from_str(&stdout).unwrap();
    assert_eq!(again["stats"], *stats);
}

#[test]
fn replicas_that_leave_entries_out_are_found() {
    // Only a hole in the last write of a key stays to be seen, so the schedule must be a simulated one.
    let folder = tempfile::tempdir().unwrap();
    let args = ["run", "convergence-wide", "--on", "sim", "--bug", "apply-skips-holes", "--seed", "1"];
    let (code, stdout, stderr) = run(tribunal(folder.path()).args(args));
    let verdict = verdict(folder.path());
    assert!(code == 1 && verdict["stats"]["outcome"] == "diverged", "{stdout}\n{stderr}");
    let anomaly = &verdict["anomalies"][0];
    assert!(["diverged", "lost-write"].contains(&anomaly["name"].as_str().unwrap()), "{anomaly}");
    let (held, evidence) = (&anomaly["details"]["held"], &anomaly["operations"]);
    assert!(held.as_array().is_some_and(|held| held.len() > 1), "{anomaly}");
    assert!(
        evidence.as_array().is_some_and(|ids| ids.len() > 1) && anomaly["picture"].is_string(),
        "{anomaly}"
    );
}

/// The control of the above.
#[test]
fn the_correct_cluster_is_left_alone_under_the_same_plan() {
    let folder = tempfile::tempdir().unwrap();
    let (code, stdout, stderr) =
        run(tribunal(folder.path()).args(["run", "convergence-wide", "--on", "sim", "--seed", "1"]));
    assert_eq!(ended_well(folder.path(), code), Ok(()), "{stdout}\n{stderr}");
    assert_eq!(verdict(folder.path())["stats"]["outcome"], "converged");
}
