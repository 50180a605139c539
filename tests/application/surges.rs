//! Surges, against the example of a retry storm and the simulated cluster.

use crate::common::{assert_tripped, joined, results, run, tribunal};
use serde_json::Value as Json;
use std::{fs, os::unix::fs::PermissionsExt};

fn figures(results: &Json) -> &Json {
    &results["checkers"]["availability"]["stats"]["throughput"][0]
}

#[test]
fn a_retry_storm_outlasts_a_surge_unless_retries_have_a_budget() {
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/retry-storm/test.yaml");
    std::thread::scope(|scope| {
        for (setting, expected, outcome) in
            [("retry-budget=false", 3, "not-returned"), ("retry-budget=true", 0, "returned")]
        {
            scope.spawn(move || {
                let directory = tempfile::tempdir().unwrap();
                let (code, stdout, stderr) =
                    run(tribunal(directory.path()).args(["run", example, "--seed", "1", "--set", setting]));
                assert_eq!(code, expected, "{stdout}\n{stderr}");
                assert_eq!(figures(&results(directory.path()))["outcome"], outcome);
            });
        }
    });
}

/// Runs one step on the simulated cluster. Returns the exit code, the output and the directory.
fn simulate(rate: u32, step: &str) -> (i32, String, tempfile::TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let test = format!(
        "cluster: {{on: sim, nodes: 3}}\nload: {{clients: 4, rate: {rate}, time-limit: 4s}}\n\
         nemesis: {{links: {{delay: 10ms}}, steps: [{{at: 1s, {step}}}]}}\n\
         objectives: {{recovery: {{throughput-within: 1s}}}}"
    );
    fs::write(directory.path().join("test.yaml"), test).unwrap();
    let (code, stdout, stderr) = run(tribunal(directory.path()).args(["run", "test.yaml", "--seed", "1"]));
    (code, joined(&(stdout + &stderr)), directory)
}

#[test]
fn a_surge_multiplies_the_load_and_its_seed_repeats_it() {
    let measure = |rate, factor: f64| {
        let (code, output, directory) =
            simulate(rate, &format!("for: 1s, do: {{fault: surge, factor: {factor}}}"));
        assert_eq!(code, 0, "{output}");
        let results = results(directory.path());
        (results["load_operations"].as_u64().unwrap(), results["performance"].clone())
    };
    let open = measure(100, 10.0);
    assert!((1_200..1_400).contains(&open.0), "{}", open.0);
    assert_eq!(open, measure(100, 10.0));
    assert!(measure(0, 4.0).0 > measure(0, 1.1).0 * 5 / 4);
}

#[test]
fn a_surge_that_sent_nothing_does_not_pass() {
    let (code, output, directory) = simulate(100, "for: 1ms, do: {fault: surge, factor: 2}");
    assert_eq!(code, 2, "{output}");
    assert_tripped(&results(directory.path()), "fault-without-effect", "was not delivered");
}

#[test]
fn a_surge_that_cannot_be_honoured_is_refused() {
    for (fault, why) in [
        ("surge", "needs a `factor`"),
        ("surge, factor: 1", "more than 1"),
        ("surge, factor: .nan", "more than 1"),
        ("surge, factor: 1000", "exceeds the limit"),
        ("surge, factor: 2, target: n1", "takes no `target`"),
        ("surge, factor: 2, when: leader-change", "takes no `when`"),
        ("kill, factor: 2", "belongs to `surge`"),
    ] {
        let (code, output, _) = simulate(2_000, &format!("for: 1s, do: {{fault: {fault}}}"));
        assert!(code > 3 && output.contains(why), "{fault}: {code}, {output}");
    }
}

mod nightly {
    use super::*;

    #[test]
    fn a_closed_loop_is_limited_by_programs_but_not_by_a_server_that_refuses_connections() {
        for (system, expected, text) in [
            ("{name: own, start: [sleep, '9'], client: [cat]}", 254, "client programs"),
            ("{name: mysql, settings: {flags: --max-connections=12}}", 0, "took effect"),
        ] {
            let directory = tempfile::tempdir().unwrap();
            fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o755)).unwrap();
            let test = format!(
                "system: {system}\ncluster: {{nodes: 1}}\nload: {{clients: 3, rate: 0, time-limit: 10s}}\n\
                 nemesis: {{steps: [{{at: 1s, for: 8s, do: {{fault: surge, factor: 25}}}}]}}"
            );
            fs::write(directory.path().join("test.yaml"), test).unwrap();
            let (code, stdout, stderr) =
                run(tribunal(directory.path()).args(["run", "test.yaml", "--seed", "1"]));
            let output = joined(&(stdout + &stderr));
            assert!(code == expected && output.contains(text), "{code}: {output}");
        }
    }
}
