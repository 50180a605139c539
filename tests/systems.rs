//! Systems that are not ours, end to end: a service of the author's, nodes of Maelstrom, etcd,
//! Redis, PostgreSQL.
//!
//! ```console
//! $ cargo test --test slow systems:: -- --test-threads 1 --nocapture
//! ```

mod bench;
mod clusters;
mod compare;
mod explore;
mod fault_evidence;
mod life_cycle;
mod recovery;
mod triggers;

use crate::common;
use crate::common::{run, tribunal};
use std::{fs::Permissions, os::unix::fs::PermissionsExt, path::Path};

/// Whether a program is there. In `.ci/run` it must be.
fn can(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let postgres = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let mut folders = std::env::split_paths(&path).chain(postgres.map(|version| version.path().join("bin")));
    let there = folders.any(|folder| folder.join(program).exists());
    common::can(program, there.then_some(()).ok_or_else(|| "it is not installed".to_owned()))
}

/// Runs a test file and returns the exit code and the report.
fn put_on_trial(test: &str) -> (i32, String) {
    let folder = tempfile::tempdir().unwrap();
    // Others than root may run the nodes.
    std::fs::set_permissions(folder.path(), Permissions::from_mode(0o755)).unwrap();
    std::fs::write(folder.path().join("test.yaml"), test).unwrap();
    let (code, stdout, stderr) =
        run(tribunal(folder.path()).args(["run", "./test.yaml", "--seed", "1", "--verbose"]));
    println!("{test}\nexit code {code}\n{stdout}");
    (code, format!("{stdout}\n{stderr}"))
}

#[test]
fn a_service_that_a_file_declares_is_partitioned_and_its_lost_update_found() {
    if !can("python3") {
        return;
    }
    let root = env!("CARGO_MANIFEST_DIR");
    let test = std::fs::read_to_string(Path::new(root).join("examples/kv.yaml")).unwrap();
    let (code, said) = put_on_trial(&test.replace("examples/kv.py", &format!("{root}/examples/kv.py")));
    assert_eq!(code, 1, "{said}");
    // Which of the updates that were lost is told first is chance.
    assert!(said.contains("but the key holds") && said.contains("links"), "{said}");
}

#[test]
fn the_example_client_program_is_understood_from_any_directory() {
    if !can("python3") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/kv-client.yaml");
    let (code, stdout, stderr) = run(tribunal(folder.path()).args(["try", file]));
    assert!(code == 0 && stdout.contains("ok: swapped"), "{stdout}\n{stderr}");
}

#[test]
fn etcd_is_right_and_its_serializable_reads_are_stale() {
    if !can("etcd") {
        return;
    }
    let test = |more: &str| {
        format!("{{name: etcd, cluster: {{nodes: 3}}, load: {{rate: 200, time-limit: 16s}}, {more}}}")
    };
    let (code, said) = put_on_trial(&test("system: {name: etcd}, nemesis: partition"));
    assert_eq!(code, 0, "{said}");
    let stale = "system: {name: etcd, settings: {serializable: true}}, nemesis: {steps: [{at: 3s, for: 10s, do: \
                 {fault: partition, shape: isolate-leader}}]}";
    assert_eq!(put_on_trial(&test(stale)).0, 1);
}

#[test]
fn redis_loses_acknowledged_writes() {
    if !can("redis-server") {
        return;
    }
    let test = "{name: redis, workload: {name: set}, cluster: {nodes: 3}, load: {rate: 200, time-limit: 18s}, \
                system: {name: redis}, nemesis: {steps: [{at: 3s, for: 10s, do: {fault: partition, shape: \
                isolate-leader}}]}}";
    let (code, said) = put_on_trial(test);
    assert!(code == 1 && said.contains("lost"), "{said}");
}

/// Each node tells a random other one all that it knows, again and again.
const GOSSIP: &str = r#"
import json, random, sys, threading, time
lock, seen, me, nodes = threading.Lock(), set(), None, []
def send(dest, body):
    with lock:
        print(json.dumps({"src": me, "dest": dest, "body": body}), flush=True)
def tell():
    while True:
        time.sleep(0.2)
        if len(nodes) > 1 and TELLS:
            send(random.choice([n for n in nodes if n != me]), {"type": "gossip", "messages": list(seen)})
threading.Thread(target=tell, daemon=True).start()
for line in sys.stdin:
    message = json.loads(line)
    body = message["body"]
    kind, answer = body["type"], {"in_reply_to": body.get("msg_id"), "type": body["type"] + "_ok"}
    if kind == "gossip":
        seen |= set(body["messages"])
        continue
    if kind == "init":
        me, nodes = body["node_id"], body["node_ids"]
    elif kind == "broadcast":
        seen.add(body["message"])
    elif kind == "read":
        answer["messages"] = list(seen)
    send(message["src"], answer)
"#;

#[test]
fn nodes_of_maelstrom_run_unchanged() {
    if !can("python3") {
        return;
    }
    for (tells, expected) in [("True", 0), ("False", 1)] {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("gossip.py"), GOSSIP.replace("TELLS", tells)).unwrap();
        let args =
            ["run", "broadcast", "--system", "maelstrom", "--bin", "python3 gossip.py", "--nodes", "3"];
        let load = ["--rate", "50", "--time-limit", "8s", "--nemesis", "partition", "--seed", "1"];
        let (code, stdout, stderr) = run(tribunal(folder.path()).args(args).args(load));
        println!("gossip: {tells}, exit code {code}\n{stdout}");
        assert_eq!(code, expected, "{stdout}\n{stderr}");
    }
}

/// Asserts that the run in `folder` was valid, and that each of its faults was seen and healed.
fn assert_members_changed(folder: &Path, (code, stdout, stderr): (i32, String, String)) {
    common::assert_passed_unless_starved(folder, code, &[], &format!("{stdout}\n{stderr}"));
    assert_eq!(common::results(folder)["checkers"]["linearizable"]["valid"], true, "{stdout}");
    let faults = common::results(folder)["faults"].clone();
    let seen = |fault: &serde_json::Value| fault["effect"]["seen"] == true && fault["healed"]["seen"] == true;
    assert!(faults.as_array().is_some_and(|all| !all.is_empty() && all.iter().all(seen)), "{faults}");
}

#[test]
fn a_leader_leaves_and_joins_again() {
    for system in ["paxos-kv", "etcd"].into_iter().filter(|system| *system != "etcd" || can("etcd")) {
        let folder = tempfile::tempdir().unwrap();
        let test = format!(
            "{{system: {system}, cluster: {{nodes: 3}}, load: {{rate: 50, time-limit: 7s}}, \
             nemesis: {{steps: [{{at: 1s, for: 2s, do: {{fault: remove-member, target: leader}}}}]}}}}"
        );
        std::fs::write(folder.path().join("t.yaml"), test).unwrap();
        assert_members_changed(
            folder.path(),
            run(tribunal(folder.path()).args(["run", "t.yaml", "--seed", "1"])),
        );
    }
}

#[test]
fn fixed_members_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    for more in [["--system", "redis"], ["--protocol", "raft"]] {
        let arguments = ["run", "register", "--nemesis", "members", "--dry-run"];
        let (code, _, stderr) = run(tribunal(folder.path()).args(arguments).args(more));
        assert!(code == 254 && stderr.contains("its members"), "{stderr}");
    }
}

#[test]
fn try_names_the_port_that_only_resets() {
    if !can("python3") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let server = "import socket, sys\nhost, port = sys.argv[1].split(':')\n\
        listener = socket.create_server((host, int(port)))\nwhile True: listener.accept()[0].close()";
    let test = "workload: {mix: {cas: 0}}\nbounds: {set-up: 10s}\n\
        system: {name: kv, ports: [main, bus], start: [python3, bus.py, '{{ node.bus }}'], ready: {run: [sleep, '1']}, \
        read: {get: '/{{ key }}', value: body}, write: {put: '/{{ key }}', json: '{{ value }}'}}";
    std::fs::write(folder.path().join("bus.py"), server).unwrap();
    std::fs::write(folder.path().join("kv.yaml"), test).unwrap();
    let (code, stdout, stderr) = run(tribunal(folder.path()).args(["try", "--system", "kv.yaml"]));
    assert!(
        code == 2 && stdout.contains("no request got a response: clients used the port `bus`"),
        "{stdout}{stderr}"
    );
    assert!(stdout.contains("if they belong on `main`") && !stdout.contains("classify"), "{stdout}");
}

#[test]
fn a_known_violation_names_its_release_if_the_server_has_the_fix() {
    if !can("postgres") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    std::fs::set_permissions(folder.path(), Permissions::from_mode(0o755)).unwrap();
    let command = "run zoo/postgres-serializable-g2 --rate 50 --time-limit 2s";
    let (code, stdout, stderr) = run(tribunal(folder.path()).args(command.split(' ')));
    assert_eq!(code, 0, "{stdout}{stderr}");
    for output in [stdout, stderr] {
        assert!(common::joined(&output).contains("an affected release such as PostgreSQL 12.3"), "{output}");
    }
}

mod nightly {
    use super::*;

    #[test]
    fn etcd_is_valid_through_declared_grpc_with_mutual_tls_while_members_change() {
        if !["etcd", "etcdctl", "openssl", "flock"].into_iter().all(can) {
            return;
        }
        let folder = tempfile::tempdir().unwrap();
        let (example, copy) =
            (Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/etcd-grpc"), folder.path().join("etcd"));
        std::fs::create_dir(&copy).unwrap();
        for name in ["test.yaml", "etcd.proto", "certs.sh", "member.sh"] {
            std::fs::copy(example.join(name), copy.join(name)).unwrap();
        }
        let (code, _, stderr) = run(std::process::Command::new("sh").arg(copy.join("certs.sh")));
        assert_eq!(code, 0, "{stderr}");
        assert_members_changed(
            folder.path(),
            run(tribunal(folder.path()).args(["run", "etcd/test.yaml", "--seed", "1"])),
        );
    }

    #[test]
    fn postgres_is_judged_by_its_isolation() {
        if !can("postgres") {
            return;
        }
        let test = |system: &str| {
            format!(
                "{{name: postgres, workload: {{name: append}}, cluster: {{nodes: 1}}, nemesis: none, load: {{rate: 200, \
                 time-limit: 8s}}, system: {{name: postgres, {system}}}}}"
            )
        };
        assert_eq!(put_on_trial(&test("settings: {isolation: serializable}")).0, 0);
        let (code, said) =
            put_on_trial(&test("settings: {isolation: repeatable read}, claims: serializable"));
        assert!(code == 1 && said.contains("G2-item"), "{said}");
    }
}
