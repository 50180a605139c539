//! Whole runs of the binary: what verdicts and reports say about faults and failed nodes.

use crate::conformance::{
    bench::{available, directory},
    common::{eventually, joined, results, run, tribunal},
    observe,
};
use serde_json::Value;
use std::{
    fs,
    process::{Command, Stdio},
    time::Duration,
};
use tempfile::TempDir;

struct Run {
    code: i32,
    /// Standard output and standard error, on one line.
    output: String,
    directory: TempDir,
}

impl Run {
    fn of(test: &str) -> Run {
        let directory = directory();
        Run::by(tribunal(directory.path()), directory, test)
    }

    fn by(mut command: Command, directory: TempDir, test: &str) -> Run {
        let test = test.replace("ROOT", env!("CARGO_MANIFEST_DIR"));
        fs::write(directory.path().join("test.yaml"), test).unwrap();
        let (code, stdout, stderr) = run(command.args(["run", "./test.yaml", "--seed", "1"]));
        Run { code, output: joined(&format!("{stdout}\n{stderr}")), directory }
    }

    fn fault(&self, index: usize) -> Value {
        results(self.directory.path())["faults"][index].clone()
    }

    fn file(&self, name: &str) -> String {
        fs::read_to_string(self.directory.path().join("store/latest").join(name)).unwrap()
    }

    #[track_caller]
    fn assert(&self, code: i32, phrases: &[&str]) {
        assert_eq!(self.code, code, "{}", self.output);
        for phrase in phrases {
            assert!(self.output.contains(phrase), "no `{phrase}` in: {}", self.output);
        }
    }
}

/// A test of `examples/kv.py`, whose followers never talk to each other, without a leader probe.
/// Each node runs the shell commands in `prelude` first, with its data directory as `$0`.
fn kv(on: &str, prelude: &str, steps: &str) -> String {
    let test = r#"
cluster: {nodes: 3, on: HOST}
workload: {name: register, mix: {cas: 0}}
load: {rate: 50, time-limit: 6s}
nemesis: {steps: [STEPS]}
system:
  name: kv
  start: [sh, -c, 'PRELUDE; exec python3 "$@"', "{{ node.data }}", "ROOT/examples/kv.py",
    "{{ node.main }}", "{{ nodes[0].main }}", "{{ nodes[1].main }}", "{{ nodes[2].main }}"]
  read: {get: "/kv/{{ key }}", value: body.value}
  write: {post: "/kv/{{ key }}", json: {value: "{{ value }}"}}
"#;
    test.replace("HOST", on).replace("PRELUDE", prelude).replace("STEPS", steps)
}

#[test]
fn faults_on_links_that_only_probes_use_have_no_effect() {
    if !available("python3") {
        return;
    }
    let steps = "{at: 1s, for: 1s, do: {fault: partition, groups: [[n2], [n3]]}}, \
                 {at: 3s, for: 1s, do: {fault: loss, target: n2, peers: n3, link: {loss: 0.5}}}";
    let run = Run::of(&kv("netns", ":", steps));
    run.assert(2, &["0 of 2 took effect"]);
    for fault in ["`partition`", "`loss`"] {
        crate::common::assert_tripped(&results(run.directory.path()), "fault-without-effect", fault);
    }
}

#[test]
fn a_leader_fault_without_a_leader_probe_takes_the_nodes_in_turn() {
    if !available("python3") {
        return;
    }
    let run =
        Run::of(&kv("process", ":", "{at: 1s, for: 1s, do: {fault: partition, shape: isolate-leader}}"));
    // A node may have no traffic during its second.
    crate::common::assert_passed_unless_starved(
        run.directory.path(),
        run.code,
        &["fault-without-effect"],
        &run.output,
    );
    let name = "partition isolate-one (random target: no leader known)";
    assert_eq!(run.fault(0)["fault"], name);
    assert!(run.file("history.jsonl").contains(name) && run.file("report.html").contains(name));
    assert!(run.output.contains("warning: kv has no `leader` probe"), "{}", run.output);
    let sides = [0, 1, 2].map(|at| run.fault(at)["on"].to_string());
    assert_eq!(std::collections::BTreeSet::from(sides).len(), 3, "{}", run.output);
}

#[test]
fn set_up_reports_the_node_that_exited_while_others_wait_for_it() {
    if !available("python3") {
        return;
    }
    for on in ["process", "netns"] {
        let run = Run::of(&kv(on, "[ {{ node.id }} = 3 ] || sleep 600; echo bad flag; exit 7", ""));
        run.assert(255, &["n3 exited unexpectedly (exit code 7)", "the end of its log: bad flag"]);
    }
}

#[test]
fn a_node_that_does_not_restart_is_shown_with_its_log() {
    if !available("python3") {
        return;
    }
    let prelude = r#"mkdir "$0/lock" 2>/dev/null || { echo stale lock; exit 4; }"#;
    let run = Run::of(&kv("process", prelude, "{at: 3s, for: 1s, do: {fault: kill, target: n2}}"));
    run.assert(2, &["n2 exited unexpectedly (exit code 4)", "the end of its log: stale lock"]);
    crate::common::assert_tripped(&results(run.directory.path()), "trouble", "n2 exited unexpectedly");
}

#[test]
fn proxies_are_invisible_cover_all_local_addresses_and_admit_to_missing_udp() {
    if !available("python3") {
        return;
    }
    let test = r#"
cluster: {nodes: 2}
workload: {name: register, mix: {read: 0, cas: 0}}
load: {rate: 20, time-limit: 7s}
bounds: {final-reads: 1s}
nemesis: {steps: [{at: 2s, for: 3s, do: {fault: partition, shape: halves}}]}
system:
  name: sockets
  start: [python3, "ROOT/tests/conformance/sockets.py", "{{ node.main|port }}", "{{ peers[0].main|port }}"]
  write: {get: "/{{ key }}/{{ value }}"}
"#;
    let (mut isolated, directory) = (Command::new("unshare"), directory());
    isolated.args([
        "--net",
        "sh",
        "-c",
        r#"ip link set lo up && exec "$0" "$@""#,
        env!("CARGO_BIN_EXE_tribunal"),
    ]);
    isolated.current_dir(directory.path());
    let run = Run::by(isolated, directory, test);
    crate::common::assert_tripped(&results(run.directory.path()), "trouble", "1 fault affected only TCP");
    let log = run.file("nodes/n1.log");
    assert!(log.contains("address unchanged: True") && log.contains("datagram arrived"), "{log}");
    let ipv6 = fs::exists("/proc/net/if_inet6").unwrap().then_some("::1");
    for host in ["127.0.0.1", "0.0.0.0", "127.0.0.2"].into_iter().chain(ipv6) {
        assert!(log.contains(&format!("{host} connected, peer name correct: True")), "{log}");
        assert!(log.contains(&format!("{host} timed out")), "{log}");
    }
}

#[test]
fn a_server_that_requires_a_password_fails_set_up_at_once() {
    for (system, start) in [
        ("redis", "redis-server --bind 127.0.0.1 --port {{ node.main|port }} --requirepass secret"),
        ("nats", "nats-server -a 127.0.0.1 -p {{ node.client|port }} --auth secret"),
    ] {
        if available(system) {
            let start = serde_json::json!(["sh", "-c", start]);
            let run = Run::of(&format!(
                "{{cluster: {{nodes: 1}}, nemesis: none, system: {{name: {system}, start: {start}}}}}"
            ));
            run.assert(255, &["n1: the server requires a password"]);
            assert!(!run.output.contains("was not ready within"), "{}", run.output);
        }
    }
}

#[test]
fn paused_postgres_backends_do_not_outlive_a_killed_tester() {
    if !available("postgres") {
        return;
    }
    let (directory, limit) = (directory(), Duration::from_secs(60));
    let test = "{system: {name: postgres}, cluster: {nodes: 1}, load: {rate: 20, time-limit: 60s}, \
                nemesis: {steps: [{at: 1s, for: 50s, do: {fault: pause}}]}}";
    fs::write(directory.path().join("test.yaml"), test).unwrap();
    let mut tester =
        tribunal(directory.path()).args(["run", "./test.yaml"]).stderr(Stdio::null()).spawn().unwrap();
    let log = directory.path().join("store/latest/tribunal.log");
    eventually("the pause begins", limit, || {
        fs::read_to_string(&log).is_ok_and(|log| log.contains("started pause"))
    });
    tester.kill().unwrap();
    tester.wait().unwrap();
    eventually("no process is left", limit, || observe::users_of(directory.path()).is_empty());
}

mod full {
    use super::*;

    #[test]
    fn the_redis_primary_is_found_among_nodes_with_equal_ports() {
        if available("redis") {
            let test = include_str!("../../workloads/zoo/redis-lost-writes.yaml");
            let run = Run::of(&test.replace("nodes: 3", "nodes: 3, on: netns"));
            run.assert(1, &["lost"]);
            assert_eq!(run.fault(0)["on"], "n1 | n2 n3");
        }
    }

    #[test]
    fn a_power_failure_of_all_nodes_takes_only_what_was_not_synced() {
        // NATS syncs every two minutes.
        for (system, code) in [("etcd", 0), ("postgres", 0), ("nats", 1)] {
            if available(system) {
                let run = Run::of(&format!(
                    "{{system: {{name: {system}, claims: linearizable}}, cluster: {{nodes: 3, on: netns}}, \
                     workload: {{name: register, ops-per-key: 20, mix: {{cas: 0}}}}, \
                     load: {{rate: 50, time-limit: 20s}}, bounds: {{set-up: 2m}}, \
                     nemesis: {{steps: [{{at: 5s, for: 1s, do: {{fault: power-failure, target: all}}}}]}}}}"
                ));
                run.assert(code, &["1 of 1 took effect"]);
            }
        }
    }
}
