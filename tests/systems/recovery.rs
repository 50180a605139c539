//! Nodes that crash, and systems that no longer serve.

use super::{
    can,
    common::{assert_tripped, joined, results, run, tribunal},
};
use serde_json::{Value as Json, json};
use std::{fs, path::Path};

const DISK_ERROR: &str =
    "{\"steps\":[{\"at\":2s,\"for\":300ms,\"do\":{\"fault\":disk-error,\"target\":n1}}]}";

pub(super) fn directory() -> Option<tempfile::TempDir> {
    let directory = can("python3").then(|| tempfile::tempdir().unwrap())?;
    fs::write(directory.path().join("replica.py"), include_str!("replica.py")).unwrap();
    fs::write(directory.path().join("test.yaml"), include_str!("replica.yaml")).unwrap();
    Some(directory)
}

pub(super) fn has_fuse() -> bool {
    crate::common::can("FUSE", hosts::machine::fuse())
}

/// The first anomaly of `recovery`, and the report.
fn check(directory: &Path, flags: &str, expected: i32) -> (Json, String) {
    let (code, stdout, stderr) = run(tribunal(directory).args(["run", "test.yaml"]).args(flags.split(' ')));
    assert_eq!(code, expected, "{flags}\n{stdout}\n{stderr}");
    let results = results(directory);
    let schema = serde_json::from_str(include_str!("../../docs/results.schema.json")).unwrap();
    jsonschema::validate(&schema, &results).unwrap();
    (results["checkers"]["recovery"]["anomalies"][0].clone(), joined(&stdout))
}

#[test]
fn a_silent_abort_is_a_crash_and_a_plain_exit_is_not() {
    let Some(directory) = directory() else { return };
    let (anomaly, report) = check(directory.path(), "--set bug=abort", 1);
    assert_eq!((&anomaly["name"], &anomaly["details"]["node"]), (&json!("crashed"), &json!("n2")));
    assert!(report.contains("n2 died of SIGABRT"), "{report}");
    assert_eq!(run(tribunal(directory.path()).args(["check", "store/latest"])).0, 1);
    for flags in ["--set bug=abort --ignore crashed", "--set bug=exit"] {
        assert!(check(directory.path(), flags, 2).1.contains("n2 exited unexpectedly"));
        assert_tripped(&results(directory.path()), "trouble", "n2 exited unexpectedly");
    }
}

/// These need a machine that is not busy, since a busy one leaves a hang unknown.
mod nightly {
    use super::*;

    #[test]
    fn writes_that_hang_at_one_node_are_a_finding_if_that_recurs() {
        let Some(directory) = directory() else { return };
        let (anomaly, report) = check(directory.path(), "--set bug=deadlock", 1);
        assert_eq!(anomaly["details"]["failing"], json!({"writes": ["n2"]}));
        assert!(report.contains("waiting for the store") && report.contains("timed out"), "{report}");
        fs::write(directory.path().join("armed"), "").unwrap();
        assert!(check(directory.path(), "--set bug=deadlock-once", 2).1.contains("did not recur"));
        assert_tripped(&results(directory.path()), "trouble", "did not recur");
    }

    #[test]
    fn a_hang_after_a_disk_error_is_a_finding() {
        let Some(directory) = directory().filter(|_| has_fuse()) else { return };
        let flags = format!("--nodes 1 --set bug=hang-on-error --nemesis {DISK_ERROR}");
        assert_eq!(check(directory.path(), &flags, 1).0["name"], "does-not-recover");
    }

    #[test]
    fn explore_shrinks_a_crash_and_a_hang_to_one_fault() {
        for (bug, anomaly) in [("abort", "crashed"), ("deadlock", "does-not-recover")] {
            let Some(directory) = directory() else { return };
            let flags = format!("explore test.yaml --faults partition --fail-fast --json --set bug={bug}");
            let (code, stdout, stderr) = run(tribunal(directory.path()).args(flags.split(' ')));
            assert_eq!(code, 1, "{stdout}\n{stderr}");
            let finding = &serde_json::from_str::<Json>(&stdout).unwrap()["findings"][0];
            assert_eq!(
                (&finding["anomaly"], &finding["shrink"]["after"]["faults"]),
                (&json!(anomaly), &json!(1))
            );
        }
    }
}

/// A busy machine leaves a hang unknown, so `.ci/run` runs nothing beside this test.
#[test]
fn writes_that_hang_at_one_node_are_invalid() {
    let Some(directory) = directory() else { return };
    let (code, stdout, stderr) =
        run(tribunal(directory.path()).args(["run", "test.yaml", "--set", "bug=deadlock"]));
    assert!(code == 1 && joined(&stdout).contains("writes fail at n2"), "exit {code}\n{stdout}\n{stderr}");
    let anomaly = &results(directory.path())["checkers"]["recovery"]["anomalies"][0];
    assert_eq!(anomaly["name"], "does-not-recover");
    assert_eq!(anomaly["details"]["failing"], json!({"writes": ["n2"]}));
}

#[test]
fn a_panic_at_a_disk_error_with_a_clean_restart_is_valid() {
    let Some(directory) = directory().filter(|_| has_fuse()) else {
        return;
    };
    check(directory.path(), &format!("--nodes 1 --set bug=abort-on-error --nemesis {DISK_ERROR}"), 0);
    let log = fs::read_to_string(directory.path().join("store/latest/nodes/n1.log")).unwrap();
    assert!(log.contains("panic: "), "{log}");
}
