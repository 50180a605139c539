//! `bench` against a service whose capacity and service time do not depend on the machine.

use super::{
    can,
    common::{joined, run, tribunal},
};
use serde_json::Value as Json;
use std::{fs, path::Path};

const TEST: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/bench/queue.yaml");

/// Runs four workers of 100 ms each, which serve 40 requests a second. Returns the exit code and the curve.
fn bench(directory: &Path, args: &str) -> (i32, Json) {
    let usual = [TEST, "--set", "service-ms=100", "--keys", "3", "--seed", "1", "--json"];
    let (code, stdout, stderr) = run(tribunal(directory).arg("bench").args(usual).args(args.split(' ')));
    let results: Json = serde_json::from_str(&stdout).unwrap_or_else(|_| panic!("{stdout}{stderr}"));
    (code, results["curves"][0].clone())
}

#[test]
fn an_overload_misses_the_required_rate_and_is_slower_in_a_comparison() {
    if !can("python3") {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let load = "--rates 12,60 --clients 24 --step-time 4s --value-size 1kB --distribution zipfian";
    let (code, curve) = bench(directory, &format!("{load} --objective p50=2s --min-rate 60"));
    // On an overloaded machine the tester may rightly blame itself.
    let reason = curve["reason"].as_str().unwrap_or_default();
    let is_missed = code == 3 && reason.ends_with("the objective is 60/s");
    let blames_tester = code == 2 && reason.contains("the objective is 60/s, but ");
    assert!(is_missed || blames_tester, "exit {code}: {curve}");
    assert_eq!((&curve["best_rate"], &curve["saturated"]), (&12.0.into(), &true.into()), "{curve}");
    assert!(
        curve["capacity"].as_f64().unwrap() <= 42.0 && curve["service_time_ns"].as_u64() >= Some(100_000_000)
    );
    assert_eq!(curve["steps"][0]["resources"][1]["name"], "n1");
    for file in ["report.html", "junit.xml", "hgrm/queue-12-24c-write.hgrm"] {
        assert!(fs::metadata(directory.join("store/latest").join(file)).unwrap().len() > 0, "{file}");
    }

    for (store, workers) in [("base", 8), ("new", 2)] {
        assert_eq!(
            bench(
                directory,
                &format!(
                    "--rates 10,100 --clients 24 --step-time 3s --store {store} --set workers={workers}"
                )
            )
            .0,
            0
        );
    }
    let compare = |sides: [&str; 2]| run(tribunal(directory).arg("compare").args(sides));
    let (code, table, _) = compare(["base/latest", "base/latest/bench.json"]);
    assert!(code == 0 && !table.contains("slower"), "{table}");
    // Whether the tester was the limit depends on the machine, so the test decides it.
    let file = directory.join("new/latest/bench.json");
    let mut new: Json = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    new["curves"][0]["tester_limit"] = Json::Null;
    fs::write(&file, new.to_string()).unwrap();
    let (code, table, _) = compare(["base/latest", "new/latest"]);
    assert!(code == 3 && joined(&table).contains("capacity, ops/s slower"), "{table}");
    assert_eq!(compare(["base/latest", "base/latest/runs"]).0, 254);
}

#[test]
fn a_fast_wrong_answer_does_not_count() {
    if !can("python3") {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let (code, curve) = bench(directory.path(), "--set bug=true --start-rate 20 --step-time 3s");
    assert_eq!((code, &curve["capacity"], &curve["best_rate"]), (1, &Json::Null, &Json::Null), "{curve}");
}

#[test]
fn a_fault_is_held_throughout_a_step() {
    let directory = tempfile::tempdir().unwrap();
    let args = "bench --nodes 3 --fault kill:follower --rates 60 --step-time 3s --warm-up 1s --json";
    let (code, stdout, stderr) = run(tribunal(directory.path()).args(args.split(' ')));
    assert_eq!(code, 0, "{stdout}{stderr}");
    let step = serde_json::from_str::<Json>(&stdout).unwrap()["curves"][0]["steps"][0].take();
    let running = step["resources"].as_array().unwrap().iter().filter(|process| process["cpu"].is_number());
    assert_eq!(running.count(), 3, "the tester and two nodes: {step}");
}

#[test]
fn what_cannot_be_measured_is_refused_before_anything_is_stored() {
    let directory = tempfile::tempdir().unwrap();
    for (args, why) in [
        ("--on sim", "no capacity"),
        ("--rates 0", "must be 0.001"),
        ("--rates 10 --min-rate 20", "none above 10"),
        ("--objective txn:p99=1s", "sends only"),
        ("--fault kil:one", "kil"),
        ("--fault restart:one", "cannot be held"),
        ("--system etcd -w counter --value-size 1kB", "`value-size` applies"),
        ("--keys 1 --distribution zipfian", "no effect"),
    ] {
        let (code, _, stderr) = run(tribunal(directory.path()).arg("bench").args(args.split(' ')));
        assert!(code == 254 && joined(&stderr).contains(why), "{args}: {code} {stderr}");
    }
    assert!(!directory.path().join("store").exists());
}
