//! Triggered faults, and nodes that do not restart.

use super::{
    can,
    common::{joined, results, run, tribunal},
};
use serde_json::{Value as Json, json};

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/crash-window");

fn is_possible() -> bool {
    can("python3") && super::common::can("trapping file system calls", hosts::trap::possible_for_files())
}

struct Run {
    code: i32,
    report: String,
    results: Json,
    page: String,
}

fn run_test(test: &Json) -> Run {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("test.yaml"), test.to_string()).unwrap();
    let seed = test["seed"].as_u64().unwrap_or(1).to_string();
    let (code, stdout, stderr) = run(tribunal(directory.path()).args(["run", "test.yaml", "--seed", &seed]));
    assert!(code <= 2, "{stdout}\n{stderr}");
    let results = results(directory.path());
    let schema = serde_json::from_str(include_str!("../../docs/results.schema.json")).unwrap();
    jsonschema::validate(&schema, &results).unwrap();
    let page = std::fs::read_to_string(directory.path().join("store/latest/report.html")).unwrap();
    Run { code, report: joined(&stdout), results, page }
}

/// The example at a low rate.
fn example(fixed: bool, time_limit: &str) -> Json {
    let text = std::fs::read_to_string(format!("{EXAMPLE}/test.yaml")).unwrap();
    let mut test: Json =
        serde_yaml::from_str(&text.replace("service.py", &format!("{EXAMPLE}/service.py"))).unwrap();
    test["system"]["settings"]["fixed"] = fixed.into();
    test["load"] =
        json!({"clients": 4, "rate": 40, "time-limit": time_limit, "op-timeout": "5s", "max-wait": "30s"});
    test
}

/// The fixed example, with a shell script that runs in the data directory before every start.
fn example_after(script: &str, time_limit: &str, steps: Json) -> Json {
    let mut test = example(true, time_limit);
    let script = format!("cd \"$1\"\n{script}\nexec python3 {EXAMPLE}/service.py \"$0\" \"$1\" true");
    test["system"]["start"] = json!(["sh", "-c", script, "{{ node.main }}", "{{ node.data }}"]);
    test["nemesis"] = json!({"steps": steps});
    test
}

fn fired(run: &Run) -> &[Json] {
    run.results["triggers"]["fired"].as_array().map_or(&[], Vec::as_slice)
}

#[test]
fn crash_points_find_the_window_and_its_trigger_finds_it_again() {
    if !is_possible() {
        return;
    }
    // The load ends when the node has exited.
    let found = run_test(&example(false, "5m"));
    let anomaly = &found.results["checkers"]["restarts"]["anomalies"][0];
    assert_eq!((found.code, &anomaly["name"]), (1, &json!("does-not-restart")), "{}", found.report);
    for text in [&found.report, &found.page] {
        for part in ["write checkpoint.json after create", "JSONDecodeError", "crash points seen"] {
            assert!(text.contains(part), "no `{part}` in {text}");
        }
    }
    let when = &fired(&found).last().unwrap()["when"];
    assert_eq!(*when, json!({"call": "write", "file": "checkpoint.json", "after": "create", "hold": "50ms"}));
    assert_eq!(anomaly["details"]["when"], *when);

    let mut again = example(false, "5m");
    again["nemesis"] =
        json!({"steps": [{"at": "100ms", "for": "100ms", "do": {"fault": "kill", "when": when}}]});
    let again = run_test(&again);
    assert_eq!((again.code, fired(&again).len()), (1, 1), "{}", again.report);
}

#[test]
fn the_fix_passes_and_is_also_crashed_during_recovery() {
    if !is_possible() {
        return;
    }
    let run = run_test(&example(true, "12s"));
    assert_eq!(run.code, 0, "{}", run.report);
    let (first, second) = (&run.results["faults"][0], &fired(&run)[1]);
    assert!(second["armed_ns"].as_u64() <= first["end_ns"].as_u64(), "armed after the start: {}", run.report);
    assert_eq!(second["when"], json!({"call": "create", "file": "log", "after": "start", "hold": "50ms"}));
}

#[test]
fn a_log_line_and_each_class_of_call_are_seen_and_a_trigger_that_never_fires_is_no_pass() {
    if !is_possible() {
        return;
    }
    let script = "mkdir dir7; echo x > dir7/a; truncate -s 0 dir7/../dir7/a; mv dir7/a b; rmdir dir7; rm b; echo x > /dev/null\n\
                  (while sleep 0.2; do echo tick 42; done) &";
    let steps = json!([
        {"at": "100ms", "for": "100ms", "do": {"fault": "kill", "when": {"log": r"^tick \d+$"}}},
        {"at": "100ms", "for": "300ms", "do": {"fault": "pause", "when": {"call": "unlink", "file": "b", "hold": "0s"}}},
        {"at": "100ms", "for": "100ms", "do": {"fault": "kill", "when": {"call": "write", "file": "*.wal"}}},
    ]);
    let run = run_test(&example_after(script, "6s", steps));
    let faults = run.results["faults"].as_array().unwrap();
    let took_effect =
        |text: &str| faults.iter().any(|fault| fault["fault"] == text && fault["effect"]["seen"] == true);
    assert!(took_effect(r"kill one at the log line /^tick \d+$/"), "{}", run.report);
    assert!(took_effect("pause one at unlink b after rename"), "{}", run.report);
    let points = run.results["triggers"]["points"].as_array().unwrap();
    for name in [
        "create dir# after start",
        "write dir#/a after create",
        "truncate dir#/a after create",
        "rename b after truncate",
    ] {
        assert!(points.iter().any(|point| point["name"] == name), "no `{name}` in {points:?}");
    }
    assert!(points.iter().all(|point| !point["name"].to_string().contains("null")), "{points:?}");
    assert_eq!(run.code, 2, "{}", run.report);
    crate::common::assert_tripped(&run.results, "trigger-unfired", "`kill one at write *.wal`");
    assert!(run.report.contains("the trigger of `kill one at write *.wal` never fired"), "{}", run.report);
}

#[test]
fn a_node_that_refuses_to_start_for_a_while_or_for_a_pid_file_is_not_accused() {
    if !can("python3") {
        return;
    }
    for (script, failover, said) in [
        // Repairs its data and asks for another start.
        ("echo >> starts; [ $(wc -l < starts) != 2 ] || exit 1", "1s", "exited after a crash"),
        // Waits for something of its previous process to expire.
        (
            "echo >> starts; n=$(wc -l < starts); [ $n = 1 ] || [ $n -gt 5 ] || exit 1",
            "10m",
            "exited after a crash",
        ),
        (
            "[ ! -e app.pid ] || { echo app.pid exists; exit 1; }; touch app.pid",
            "1s",
            "stale lock or pid file",
        ),
    ] {
        let mut test =
            example_after(script, "5m", json!([{"at": "300ms", "for": "100ms", "do": {"fault": "kill"}}]));
        test["system"]["failover"] = failover.into();
        let run = run_test(&test);
        assert!(run.code == 2 && run.report.contains(said), "{script}: {}", run.report);
        crate::common::assert_tripped(&run.results, "trouble", said);
    }
}

#[test]
fn triggers_that_cannot_be_served_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    let plan = |when: &str| format!("{{steps: [{{at: 1s, for: 1s, do: {{fault: kill, when: {when}}}}}]}}");
    for (cluster, nemesis, why) in [
        ("{on: docker}", "crash-points".to_owned(), "use `--on process` or `netns`"),
        ("{on: ssh, nodes: 1, hosts: [localhost]}", plan("{log: x}"), "not read during a run"),
        ("{on: sim}", plan("leader-change"), "cannot be simulated"),
        ("{on: process}", plan("{log: '('}"), "not a regular expression"),
        ("{on: process}", plan("{call: open}"), "unknown variant `open`"),
    ] {
        std::fs::write(
            directory.path().join("t.yaml"),
            format!("{{cluster: {cluster}, nemesis: {nemesis}}}"),
        )
        .unwrap();
        let (code, _, stderr) = run(tribunal(directory.path()).args(["run", "t.yaml", "--dry-run"]));
        assert!(code == 254 && joined(&stderr).contains(why), "{cluster} {nemesis}: {stderr}");
    }
}

/// Runs one node of `file_store.py`, with these steps.
fn file_store(how: &str, steps: Json) -> Run {
    let store = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/systems/file_store.py");
    let start = json!(["python3", store, "{{ node.main }}", "{{ node.data }}", how]);
    let mut test = file_store_test(start, json!({"steps": steps}));
    if how == "not-at-all" {
        // No later write hides the loss of a retired key.
        test["workload"]["ops-per-key"] = 4.into();
    }
    run_test(&test)
}

fn file_store_test(start: Json, nemesis: Json) -> Json {
    json!({
        "workload": {"name": "register", "keys": 2, "mix": {"cas": 0}},
        "cluster": {"nodes": 1},
        "load": {"clients": 4, "rate": 25, "time-limit": "5s", "op-timeout": "5s"},
        "nemesis": nemesis,
        "system": {
            "name": "files",
            "start": start,
            "read": {"get": "/k{{ key }}", "value": "body"},
            "write": {"put": "/k{{ key }}", "json": "{{ value }}"},
        },
    })
}

#[test]
#[cfg(target_arch = "x86_64")]
fn a_signal_does_not_make_a_trapped_call_fail() {
    if !is_possible() {
        return;
    }
    let pause = json!({"at": "500ms", "for": "400ms", "do": {"fault": "pause"}});
    let kill = json!({"at": "2500ms", "for": "200ms", "do": {"fault": "kill", "when": {"call": "rename"}}});
    let run = file_store("signals", json!([pause, kill]));
    assert_eq!(run.code, 0, "{}", run.report);
}

#[test]
fn a_rename_is_lost_unless_it_is_synced_and_the_finding_names_the_model() {
    if !is_possible() || !super::common::can("FUSE", hosts::machine::fuse()) {
        return;
    }
    let run = |how: &str| {
        let store = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/systems/file_store.py");
        let start = json!(["python3", store, "{{ node.main }}", "{{ node.data }}", how]);
        let steps = json!([{"at": "1s", "for": "700ms", "do": {"fault": "power-failure"}}]);
        let mut test = file_store_test(start, json!({"steps": steps}));
        test["system"]["file-system"] = "strict".into();
        // With this seed the power failure undoes every unsynced rename.
        test["seed"] = 2.into();
        test["workload"]["ops-per-key"] = 4.into();
        run_test(&test)
    };
    let lost = run("fsync");
    let finding = &lost.results["checkers"]["linearizable"]["anomalies"][0]["details"]["finding"];
    assert_eq!((lost.code, &finding["file_system"]), (1, &json!("strict")), "{}", lost.report);
    for text in [&lost.report, &lost.page] {
        assert!(text.contains("(file-system: strict)"), "{text}");
    }
    assert!(
        lost.results["faults"][0].to_string().contains("directory changes"),
        "{}",
        lost.results["faults"]
    );
    let kept = run("syncfs");
    // Between two writes this store has nothing unsynced, so the power failure may have no effect.
    let has_effect = kept.results["faults"][0]["effect"]["seen"] == true;
    assert_eq!(kept.code, if has_effect { 0 } else { 2 }, "{}", kept.report);
    assert_eq!(kept.results["checkers"]["linearizable"]["valid"], true, "{}", kept.report);
}

#[test]
fn a_stored_test_runs_from_another_directory() {
    if !can("python3") {
        return;
    }
    let [home, elsewhere] = [0; 2].map(|_| tempfile::tempdir().unwrap());
    let write = |file: &str, text: &str| std::fs::write(home.path().join(file), text).unwrap();
    write("file_store.py", include_str!("file_store.py"));
    write("quiet.yaml", "{}");
    let start = json!(["python3", "-m", "file_store", "{{ node.main }}", "{{ node.data }}", "fsync"]);
    let mut test = file_store_test(start, json!(["./quiet.yaml", "none"]));
    test["load"] = json!({"clients": 4, "rate": 200, "time-limit": "1s", "op-timeout": "5s"});
    write("test.yaml", &test.to_string());
    let stored = home.path().join("store/latest/test.yaml");
    for (directory, file) in [(&home, "test.yaml"), (&elsewhere, stored.to_str().unwrap())] {
        let (code, stdout, stderr) = run(tribunal(directory.path()).args(["run", file]));
        assert_eq!(code, 0, "{stdout}{stderr}");
    }
}

mod nightly {
    use super::*;

    #[test]
    fn paxos_kv_syncs_a_log_that_it_had_renamed_before_a_kill() {
        if !is_possible() || !crate::common::can("FUSE", hosts::machine::fuse()) {
            return;
        }
        let kill = json!({"fault": "kill", "when": {"call": "sync", "file": ".", "nth": 2}});
        let ended = run_test(&json!({
            "workload": "set",
            "system": {"snapshot-every": 150, "keep": 5, "file-system": "strict"},
            "cluster": {"nodes": 1},
            "load": {"rate": 60, "clients": 4, "time-limit": "11s"},
            "nemesis": {"steps": [
                {"at": "1s", "for": "200ms", "do": kill},
                {"at": "8s", "for": "200ms", "do": {"fault": "power-failure"}},
            ]},
        }));
        // The log may be fully synced when the power fails.
        let tolerated = [crate::common::STARVED, &["fault-without-effect"][..]].concat();
        let outcome = crate::common::passed_except(&ended.results, ended.code, &tolerated);
        assert_eq!(outcome, Ok(()), "{}", ended.report);
        let passed = ended.results["checkers"]["set-full"]["valid"] == true;
        assert!(passed && ended.results["triggers"]["fired"][0].is_object(), "{}", ended.report);
    }

    #[test]
    fn syncfs_makes_writes_survive_a_power_failure() {
        if !is_possible() || !crate::common::can("FUSE", hosts::machine::fuse()) {
            return;
        }
        for (how, code) in [("syncfs", 0), ("not-at-all", 1)] {
            // On a busy machine one of them may meet no write, and so have no effect.
            let steps =
                ["1s", "3s"].map(|at| json!({"at": at, "for": "200ms", "do": {"fault": "power-failure"}}));
            let run = file_store(how, json!(steps));
            assert_eq!(run.code, code, "{how}: {}", run.report);
        }
    }

    #[test]
    fn the_bundled_cluster_is_crashed_at_a_call_and_partitioned_at_the_leader_change() {
        if !is_possible() {
            return;
        }
        let steps = json!([
            {"at": "1s", "for": "4s", "do": {"fault": "kill", "target": "leader", "when": {"call": "sync", "nth": 2}}},
            {"at": "1s", "for": "500ms", "do": {"fault": "partition", "shape": "isolate-leader", "when": "leader-change"}},
        ]);
        let load = json!({"rate": 30, "time-limit": "8s", "op-timeout": "3s"});
        let run = run_test(&json!({"cluster": {"nodes": 3}, "load": load, "nemesis": {"steps": steps}}));
        // A slow election may use up the kill, and leave the partition no load to act on.
        let tolerated =
            [crate::common::STARVED, &["fault-without-effect", "no-success-during-faults"][..]].concat();
        assert_eq!(
            crate::common::passed_except(&run.results, run.code, &tolerated),
            Ok(()),
            "{}",
            run.report
        );
        assert_eq!(fired(&run).len(), 2, "{}", run.report);
        for firing in fired(&run) {
            let receipt = &run.results["faults"][firing["step"].as_u64().unwrap() as usize];
            assert!(receipt["start_ns"].as_u64() >= firing["at_ns"].as_u64(), "{receipt} {firing}");
            assert!(
                receipt["on"].as_str().unwrap().contains(firing["node"].as_str().unwrap()),
                "{receipt} {firing}"
            );
        }
        assert!(fired(&run).iter().any(|firing| firing["when"] == "leader-change"));
    }

    #[test]
    fn a_reset_of_clients_takes_effect_without_a_readiness_probe() {
        if !can("python3") {
            return;
        }
        let cut = json!({"fault": "partition", "shape": "clients", "target": "n1", "reset": true});
        let run = file_store("fsync", json!([{"at": "1s", "for": "1s", "do": cut}]));
        assert_eq!(run.code, 0, "{}", run.report);
    }
}
