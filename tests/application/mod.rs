//! Applications with roles, own faults and rolling restarts, against real Redis and PostgreSQL.

mod compose;
mod endings;
pub(crate) mod image;
mod jobs;
mod libraries;
mod messages;
mod seats;
mod surges;
#[cfg(target_os = "linux")]
mod without_seccomp;

use crate::common;
use crate::common::{can, eventually, joined, processes_in, results, run, tribunal};
use serde_json::Value as Json;
use std::{
    fs,
    process::{Command, Stdio},
    time::Duration,
};
use tempfile::TempDir;

const LIMIT: Duration = Duration::from_secs(120);

/// The `PATH` with the system's Python first, which has the packages of `.ci/setup`.
fn path() -> String {
    format!("/usr/bin:{}", std::env::var("PATH").unwrap())
}

/// A directory with the shop and its test file, to whose `system` section `more` is added.
fn shop(more: &str) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("shop.py"), include_str!("shop.py")).unwrap();
    fs::write(directory.path().join("shop.yaml"), format!("{}{more}\n", include_str!("shop.yaml"))).unwrap();
    directory
}

fn command(shop: &TempDir, steps: &str, flags: &[&str]) -> Command {
    let mut command = tribunal(shop.path());
    command.args(["run", "shop.yaml", "--nemesis", &format!("{{steps: [{steps}]}}")]).args(flags);
    command.env("PATH", path());
    command
}

/// The report and the receipts of a run that ends with `expected`.
fn test(shop: &TempDir, steps: &str, flags: &[&str], expected: i32) -> (String, Vec<Json>) {
    let (code, stdout, stderr) = run(&mut command(shop, steps, flags));
    assert_eq!(code, expected, "{stdout}\n{stderr}");
    assert_eq!(processes_in(shop.path()), [""; 0]);
    (joined(&stdout), results(shop.path())["faults"].as_array().unwrap().clone())
}

fn read(shop: &TempDir, file: &str) -> String {
    fs::read_to_string(shop.path().join(file)).unwrap_or_else(|error| panic!("{file}: {error}"))
}

fn an_app_is_cut_off_from_its_database(on: &str) {
    let shop = shop("");
    let steps = "{at: 1s, for: 2s, do: {fault: partition, groups: [[app1], [db]]}}, \
                 {at: 5s, for: 500ms, do: {fault: kill, target: db}}";
    let (_, faults) = test(&shop, steps, &["--on", on, "--time-limit", "12s"], 0);
    assert_eq!(faults[0]["links"], serde_json::json!(["app1→db", "db→app1"]));
    assert_eq!(faults[1]["on"], "db");
    assert!(
        faults.iter().all(|fault| fault["effect"]["seen"] == true && fault["majority"] == false),
        "{faults:?}"
    );
    assert_eq!(read(&shop, "init.log"), "PONG\n", "it runs once, when the database listens");
    assert!(read(&shop, "store/latest/nodes/app2.log").contains("hello from app2"));
    assert!(read(&shop, "store/latest/nodes/db.log").contains("Ready to accept"));
    let history = read(&shop, "store/latest/history.jsonl");
    let served = |node: &str| {
        history.lines().any(|line| line.contains("invoke") && line.contains(&format!(r#""node":"{node}""#)))
    };
    assert_eq!(["app1", "app2", "db", "worker"].map(served), [true, true, false, false]);
    for arguments in [&["check", "store/latest"][..], &["run", "store/latest/test.yaml", "--dry-run"]] {
        let (code, stdout, stderr) = run(tribunal(shop.path()).args(arguments));
        assert_eq!(code, 0, "{stdout}\n{stderr}");
    }
}

#[test]
fn roles_run_as_processes() {
    an_app_is_cut_off_from_its_database("process");
}

#[test]
fn the_leader_is_found_by_a_command_or_by_the_client_program() {
    for probes in [
        "  leader: {run: [echo, '{{ node.id }}'], claims: body > 0, rank: body}",
        "  leader: client\n  ready: client\n  client: [python3, shop.py, client]",
    ] {
        let steps = "{at: 3s, for: 300ms, do: {fault: pause, target: leader}}";
        let (_, faults) = test(&shop(probes), steps, &[], 0);
        assert_eq!(
            (&faults[0]["fault"], &faults[0]["on"]),
            (&"pause leader".into(), &"app2".into()),
            "{probes}"
        );
    }
}

#[test]
fn a_failed_init_shows_its_output() {
    let shop = shop("");
    fs::write(shop.path().join("shop.yaml"), read(&shop, "shop.yaml").replace(">> init.log", "; exit 9"))
        .unwrap();
    let (code, _, stderr) = run(&mut command(&shop, "", &[]));
    assert_eq!(code, 255, "{stderr}");
    assert!(stderr.contains("`init` failed: `sh` ended with exit code 9: PONG"), "{stderr}");
}

#[test]
fn a_rolling_restart_upgrades_one_node_after_the_other() {
    let shop = shop("");
    fs::write(shop.path().join("v2.py"), include_str!("shop.py").replace("shop 1.0", "shop 2.0")).unwrap();
    let steps = "{at: 1s, do: {fault: restart, target: app, rolling: 1ms, set: {bin: v2.py, greeting: hi}}}";
    let (_, faults) = test(&shop, steps, &["--time-limit", "12s"], 0);
    assert!(faults[0]["end_ns"].as_u64() <= faults[1]["start_ns"].as_u64(), "{faults:?}");
    for (fault, node) in faults.iter().zip(["app1", "app2"]) {
        assert_eq!(fault["fault"], format!("restart {node}: shop 1.0 → shop 2.0 (bin=v2.py, greeting=hi)"));
        let log = read(&shop, &format!("store/latest/nodes/{node}.log"));
        assert!(log.contains("shop 1.0 hello") && log.contains(&format!("shop 2.0 hi from {node}")), "{log}");
    }
    assert!(read(&shop, "store/latest/report.html").contains("shop 1.0 → shop 2.0"));
}

#[test]
fn a_rolling_restart_that_is_not_completed_is_no_pass() {
    let shop = shop("");
    fs::write(
        shop.path().join("slow.py"),
        format!("import time; time.sleep(5)\n{}", include_str!("shop.py")),
    )
    .unwrap();
    let steps = "{at: 1s, do: {fault: restart, target: app, rolling: 1ms, set: {bin: slow.py}}}";
    let (report, _) = test(&shop, steps, &["--time-limit", "3s"], 2);
    assert!(report.contains("`rolling restart app2, bin=slow.py` was not completed"), "{report}");
    common::assert_tripped(&results(shop.path()), "trouble", "was not completed");
}

#[test]
fn a_fault_of_commands_is_confirmed_and_undone() {
    let steps = "{at: 1s, for: 1s, do: {fault: maintenance, target: app, options: {mode: drain}}}";
    let (_, faults) = test(&shop(""), steps, &[], 0);
    assert_eq!(faults[0]["on"], "app1 app2");
    assert_eq!((&faults[0]["effect"]["seen"], &faults[0]["healed"]["seen"]), (&true.into(), &true.into()));
}

#[test]
fn a_command_that_fails_or_hangs_is_undone_and_no_pass() {
    for (fault, why) in [("broken", "exit code 3: no luck"), ("hangs", "did not end within 3s")] {
        let shop = shop("");
        let steps = format!("{{at: 1s, for: 1s, do: {{fault: {fault}, target: db}}}}");
        let (report, _) = test(&shop, &steps, &["--time-limit", "3s"], 2);
        assert!(report.contains(why), "{report}");
        common::assert_tripped(&results(shop.path()), "fault-failed", why);
        assert!(!shop.path().join("marker").exists());
    }
}

#[test]
fn a_fault_is_undone_however_the_tester_ends() {
    for signal in ["-INT", "-TERM", "-KILL"] {
        let shop = shop("");
        let marker = shop.path().join("marker");
        let mut command = command(&shop, "{at: 0s, for: 500s, do: {fault: mark}}", &["--time-limit", "600s"]);
        let mut tester = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        eventually("the fault is in effect", LIMIT, || marker.exists());
        assert!(Command::new("kill").args([signal, &tester.id().to_string()]).status().unwrap().success());
        let code = tester.wait().unwrap().code();
        if signal == "-KILL" {
            assert_eq!(code, None);
        } else {
            assert_eq!(code, Some(2), "{signal}");
            common::assert_tripped(&results(shop.path()), "interrupted", "");
        }
        eventually("the fault is undone", LIMIT, || !marker.exists());
    }
}

mod nightly {
    use super::*;

    #[test]
    fn roles_run_in_namespaces() {
        if can("netns", hosts::machine::namespaces()) {
            an_app_is_cut_off_from_its_database("netns");
        }
    }

    #[test]
    fn a_pause_is_seen_on_nodes_without_a_readiness_probe() {
        let steps = "{at: 1s, for: 2s, do: {fault: pause, target: 'app1,worker'}}";
        let (_, faults) = test(&shop(""), steps, &[], 0);
        assert_eq!(faults[0]["effect"]["what"], "app1 is stopped, worker is stopped");
    }

    #[test]
    fn a_fault_of_commands_works_on_nodes_that_already_run() {
        let shop = shop("");
        // A listener is ready, and the client program stands in for the service behind it.
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || listener.incoming().for_each(drop));
        let text = format!(
            "workload: unique-ids
load: {{clients: 2, rate: 100, time-limit: 4s, op-timeout: 10s}}
system:
  name: ids
  at: ['{address}']
  client: [python3, shop.py, ids]
  operations: [generate]
  faults: {{mark: {{do: [touch, '{{{{ node.main }}}}'], undo: [rm, '{{{{ node.main }}}}'], seen: [ls, '{address}']}}}}"
        );
        fs::write(shop.path().join("shop.yaml"), text).unwrap();
        let (_, faults) = test(&shop, "{at: 1s, for: 1s, do: {fault: mark}}", &[], 0);
        assert_eq!(faults[0]["effect"]["what"], format!("`seen`: exit code 0: {address}"));
        assert!(!shop.path().join(address.to_string()).exists());
    }
}
