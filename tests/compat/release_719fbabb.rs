//! What release 719fbabb stored. Its shards and comparisons have the formats of `shards-1` and `9ded6939/comparison`.

use super::{assert_kept, copy_of, read};
use crate::common::{results, run, tribunal};
use serde_json::{Value as Json, json};
use std::{fs, path::Path};
use tribunal::Scenario;

/// Asserts that today's build reads every value of a run's test and every event of its history, and gives its verdict.
fn assert_run_opens_whole(directory: &Path) {
    let file = directory.join("test.yaml");
    let mut stored = read(&file);
    // It is resolved when the file is read.
    stored.as_object_mut().unwrap().remove("working-directory");
    assert_kept(&stored, &json!(Scenario::load(file.to_str().unwrap()).unwrap()), "test");

    let (code, stdout, stderr) = run(tribunal(directory).args(["convert", "history.jsonl", "again.jsonl"]));
    assert_eq!(code, 0, "{stdout}{stderr}");
    let events = |file: &str| -> Vec<Json> {
        let text = fs::read_to_string(directory.join(file)).unwrap();
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    };
    assert_eq!(events("again.jsonl"), events("history.jsonl"));

    let old = read(&directory.join("results.json"));
    let (code, stdout, stderr) = run(tribunal(directory).args(["check", ".", "--json"]));
    assert_eq!(code, 0, "{stdout}{stderr}");
    let new: Json = serde_json::from_str(&stdout).unwrap();
    let old = &old["checkers"][new["checker"].as_str().unwrap()];
    assert_eq!(new["valid"], old["valid"]);
    assert_eq!(new["anomalies"], old["anomalies"]);
}

#[test]
fn a_run_opens_whole_and_can_be_compared() {
    let copy = copy_of("719fbabb/run");
    assert_run_opens_whole(copy.path());
    let (code, stdout, stderr) = run(tribunal(copy.path()).args(["compare", ".", "."]));
    assert!(code == 0 && stdout.contains("p50"), "{stdout}{stderr}");
}

/// Of the table's runs, only those of its last level are kept.
#[test]
fn the_runs_of_an_isolation_table_open_whole() {
    let copy = copy_of("719fbabb/isolation");
    let table = read(&copy.path().join("isolation.json"));
    for key in ["report", "predicate_report"] {
        let report = copy.path().join(table["levels"][3][key].as_str().unwrap());
        assert_run_opens_whole(report.parent().unwrap());
    }
}

#[test]
fn a_benchmark_can_be_compared() {
    let copy = copy_of("719fbabb/bench");
    let (code, table, stderr) = run(tribunal(copy.path()).args(["compare", ".", "bench.json"]));
    assert!(code == 0 && table.contains("p99 ≤ 100ms"), "{table}{stderr}");
}

#[cfg(target_os = "linux")]
#[test]
fn a_crash_image_fails_as_it_did() {
    if !super::has_python() {
        return;
    }
    let copy = copy_of("719fbabb/image");
    let (code, stdout, stderr) = run(tribunal(copy.path()).args(["run", "1-not-linearizable.yaml"]));
    assert_eq!(code, 1, "{stdout}{stderr}");
    assert_eq!(results(copy.path())["checkers"]["linearizable"]["valid"], false);
}
