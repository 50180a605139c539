//! What a first run does by default: its fault plan fits the system, and the user's files are neither ignored silently nor
//! replaced.

use super::{
    command,
    common::{self, results, run, tribunal},
};
use std::{fs, path::Path};
use tempfile::TempDir;

/// A short simulated run of the bundled cluster.
const QUICK: &str = "--on sim --nodes 3 --nemesis none --time-limit 2s --rate 100";

/// A directory with the starter service, which sleeps before it starts. Its replicas share one database.
fn server(start_seconds: u32, more: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("service.py"), include_str!("../../src/cli/init/starter_service.py")).unwrap();
    let test = format!(
        r#"{more}
workload:
  operations:
    reserve: {{value: unique, returns: state is none, next: value if state is none else state}}
    read: {{returns: state}}
system:
  name: seats
  start: [sh, -c, "sleep {start_seconds}; exec python3 service.py {{{{ node.main }}}} ."]
  reserve: {{put: "/seats/{{{{ key }}}}/{{{{ value }}}}", ok: "status in [200, 409]", value: status == 200}}
  read: {{get: "/seats/{{{{ key }}}}", value: body.holder}}
"#
    );
    fs::write(dir.path().join("t.yaml"), test).unwrap();
    dir
}

/// Runs its test, which must pass with these kinds of faults. Returns the output.
fn assert_passes_with(dir: &Path, kinds: &[&str]) -> String {
    let (code, output) = command(dir, "run t.yaml --seed 1");
    common::assert_passed_unless_starved(dir, code, &[], &output);
    assert_eq!(Vec::from_iter(common::kinds_seen(dir)), kinds, "{output}");
    output
}

#[test]
fn the_default_plan_waits_for_a_single_slow_server() {
    let dir = server(2, "cluster: {nodes: 1}\nload: {clients: 4, rate: 30, time-limit: 18s}");
    let output = assert_passes_with(dir.path(), &["kill", "pause"]);
    assert!(output.contains("`partition` was removed"), "{output}");
    let results = results(dir.path());
    for pair in results["faults"].as_array().unwrap().windows(2).filter(|pair| pair[0]["kind"] == "kill") {
        let gap = pair[1]["start_ns"].as_u64().unwrap() - pair[0]["end_ns"].as_u64().unwrap();
        assert!(gap >= 2_000_000_000, "{pair:#?}");
    }
}

#[test]
fn a_command_without_a_test_uses_the_test_file_of_its_directory() {
    let dir = tempfile::tempdir().unwrap();
    let dry_run = |line: &str| run(tribunal(dir.path()).args(line.split(' ')).arg("--dry-run"));
    assert!(dry_run("run").1.contains("paxos"));
    let (code, _, stderr) = run(tribunal(dir.path()).arg("try"));
    assert!(code == 254 && stderr.contains("tribunal init"), "{stderr}");
    for (file, name) in [("tribunal.yml", "second-choice"), ("tribunal.yaml", "first-choice")] {
        let system = "start: ['false', '{{ settings.a }}'], settings: {a: 1}, client: ['false'], operations: [read, write, cas]";
        fs::write(dir.path().join(file), format!("system: {{name: {name}, {system}}}")).unwrap();
        for line in ["run", "run --seeds 1..2 --nodes 1", "explore -w register", "bench", "compare --new a=2"]
        {
            let (code, stdout, stderr) = dry_run(line);
            assert!(code == 0 && stdout.contains(name), "{line}: {stdout}{stderr}");
            assert!(stderr.contains(&format!("using the test file {file}")), "{line}: {stderr}");
        }
    }
    for line in
        ["run register", "run --system paxos-kv", "explore --protocol basic-paxos", "bench --learners 1"]
    {
        let (code, stdout, stderr) = dry_run(line);
        assert!(
            code == 0 && !stdout.contains("choice") && !stderr.contains("tribunal.y"),
            "{line}: {stdout}{stderr}"
        );
    }
    let (code, _, stderr) = run(tribunal(dir.path()).arg("try"));
    assert!(code != 0 && stderr.contains("using the test file tribunal.yaml"), "{stderr}");
}

#[test]
fn the_files_of_the_user_stay_in_a_directory_that_is_used_for_output() {
    let dir = tempfile::tempdir().unwrap();
    let own = ["junit.xml", "latest", "seed-2.yaml"].map(|name| dir.path().join(name));
    own.iter().for_each(|file| fs::write(file, "mine").unwrap());
    for args in [
        &*format!("run {QUICK} --store ."),
        "explore --on sim --store .",
        "bench --store .",
        "compare --on sim --base protocol=raft --new protocol=multi-paxos --store .",
        "sim --seeds 1..3 --out .",
    ] {
        let (code, output) = command(dir.path(), args);
        assert!(code == 254 && output.contains("was not written by Tribunal"), "{args}: {output}");
    }
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), own.len());
    assert_eq!(own.each_ref().map(|file| fs::read_to_string(file).unwrap()), ["mine"; 3]);
    fs::remove_file(&own[0]).unwrap();
    for _ in 0..2 {
        let (code, output) = command(dir.path(), &format!("run {QUICK} --seed 1 --store ."));
        assert!(code == 0 && output.contains("latest is not Tribunal's"), "{output}");
    }
    assert_eq!(fs::read_to_string(&own[1]).unwrap(), "mine");
}

#[test]
fn a_throughput_is_met_at_the_rate_of_the_load_and_refused_above_it() {
    let dir = tempfile::tempdir().unwrap();
    for (throughput, expected, text) in [(100, 0, "6 runs: 6 valid"), (101, 254, "raise `load.rate`")] {
        fs::write(dir.path().join("t.yaml"), format!("objectives: {{throughput: {throughput}}}")).unwrap();
        let (code, output) = command(dir.path(), &format!("run t.yaml {QUICK} --seeds 1..6"));
        assert!(code == expected && output.contains(text), "{output}");
    }
}

mod nightly {
    use super::*;

    #[test]
    fn the_load_is_extended_for_a_very_slow_server_unless_its_length_is_given() {
        let dir = server(12, "cluster: {nodes: 1}\nload: {clients: 4, rate: 30}");
        let output = assert_passes_with(dir.path(), &["kill", "pause"]);
        assert!(output.contains("the load was extended"), "{output}");
        let (code, output) = command(dir.path(), "run t.yaml --seed 1 --nemesis kill --time-limit 15s");
        assert_eq!(code, 2, "{output}");
        common::assert_tripped(&results(dir.path()), "low-coverage", "slow to start");
    }

    #[test]
    fn replicas_that_never_connect_to_each_other_are_not_partitioned() {
        let dir = server(0, "cluster: {nodes: 3}\nload: {rate: 30, time-limit: 15s}");
        let output = assert_passes_with(dir.path(), &["kill", "pause"]);
        assert!(output.contains("no node connected to another"), "{output}");
    }

    #[test]
    fn a_partition_of_idle_links_is_followed_by_another() {
        let dir = tempfile::tempdir().unwrap();
        let (code, output) = command(dir.path(), "run --time-limit 12s --seed 1387961872");
        common::assert_passed_unless_starved(dir.path(), code, &[], &output);
        assert!(common::kinds_seen(dir.path()).contains("partition"), "{output}");
    }
}
