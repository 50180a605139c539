//! Maelstrom nodes get Maelstrom's environment and flags.

use crate::common::{can, joined, results, run, tribunal};
use std::{fs, process::Command};
use tempfile::TempDir;

fn has_python() -> bool {
    can("python3", Command::new("python3").arg("-V").output().map(drop).map_err(|error| error.to_string()))
}

/// Tests `node.py` with these flags, and expects an exit code and a text in the output.
#[track_caller]
fn expect(flags: &str, code: i32, text: &str) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("node.py"), include_str!("node.py")).unwrap();
    let objective =
        "{workload: broadcast, nemesis: none, objectives: {latency: [{operation: stable, max: 300ms}]}}";
    fs::write(directory.path().join("stable.yaml"), objective).unwrap();
    let mut command = tribunal(directory.path());
    let (actual, stdout, stderr) =
        run(command.args(["test", "--bin", "node.py", "--seed", "1"]).args(flags.split_whitespace()));
    let output = stdout + &stderr;
    assert!(actual == code && joined(&output).contains(text), "{flags}: exit {actual}\n{output}");
    directory
}

/// Runs cases at the same time: they mostly wait.
fn expect_all(common: &str, cases: &[(&str, i32, &str)]) {
    if has_python() {
        std::thread::scope(|scope| {
            for (flags, code, text) in cases {
                scope.spawn(move || expect(&format!("{common} {flags}"), *code, text));
            }
        });
    }
}

#[test]
fn broadcast_has_a_grid_and_loses_messages_only_to_partitions() {
    expect_all(
        "-w broadcast --time-limit 8 --rate 20",
        &[
            ("--node-count 1", 0, "Stable latency"),
            ("--node-count 2 -- busy", 0, ""),
            ("--node-count 3 -- one-hop", 1, "missing from the final read of node"),
            ("--node-count 3 --topology total -- one-hop", 0, ""),
            ("--node-count 3 --nemesis partition", 1, "missing from the final read of node"),
        ],
    );
}

#[test]
fn twenty_five_nodes_show_their_latency_in_the_stable_latency() {
    if has_python() {
        let flags = "stable.yaml --node-count 25 --time-limit 5 --rate 20 --latency 100";
        let results = results(expect(flags, 3, "max of the stable latency").path());
        assert_eq!(results["valid"], true);
        assert_eq!(results["nodes"].as_array().unwrap().len(), 25);
    }
}

#[test]
fn responses_have_five_seconds_and_must_have_the_right_type() {
    expect_all(
        "-w echo --node-count 1 --time-limit 5 --rate 5",
        &[
            ("--availability total --log-stderr -- slow", 0, "n0 stderr: started"),
            ("--clients 1 --availability 0.5 --log-net-send -- refuses", 0, r#"n0 send: {"body":{"code":11"#),
            ("--clients 1 --availability total -- refuses", 3, "`availability` is 1"),
            ("--clients 1 --availability total -- wrong-type", 3, "`availability` is 1"),
        ],
    );
}

#[test]
fn kafka_clients_commit_list_and_poll_several_logs() {
    expect_all(
        "-w kafka --concurrency 2n --time-limit 3 --rate 100",
        &[
            ("--node-count 2 --log-net-recv -- relays", 0, "list_committed_offsets"),
            ("--node-count 1 -- one-offset", 1, "went-back"),
            ("--node-count 1 -- commit-drops-first", 1, "two-values"),
        ],
    );
}

#[test]
fn transactions_have_the_requested_length() {
    if has_python() {
        let directory =
            expect("-w txn-rw-register --nodes n1 --time-limit 2 --rate 100 --max-txn-length 7", 0, "");
        let history = fs::read_to_string(directory.path().join("store/latest/history.jsonl")).unwrap();
        let length =
            |line| serde_json::from_str::<serde_json::Value>(line).unwrap()["value"].as_array().map(Vec::len);
        assert_eq!(history.lines().filter_map(length).max(), Some(7));
    }
}

#[test]
fn the_command_lines_of_gossip_glomers_are_accepted() {
    let txn = "txn-rw-register --node-count 2 --concurrency 2n --rate 1000 --consistency-models";
    for (flags, plan) in [
        ("echo --node-count 1", "1 node"),
        ("unique-ids --rate 1000 --node-count 3 --availability total --nemesis partition", "partition"),
        ("broadcast --node-count 25 --rate 100 --latency 100 --topology tree4", "25 clients"),
        ("g-counter --node-count 3 --rate 100 --nemesis partition --nemesis-interval 1", "partition"),
        ("kafka --node-count 2 --concurrency 2n --rate 1000", "4 clients"),
        (&format!("{txn} read-uncommitted --max-writes-per-key 16"), "faults none"),
        (&format!("{txn} read-committed --availability total --nemesis partition"), "partition"),
    ] {
        expect(&format!("--dry-run --time-limit 20 -w {flags}"), 0, plan);
    }
}

#[test]
fn flags_without_effect_are_refused_with_the_reason() {
    for (flags, reason) in [
        ("--topology line", "only to the workload broadcast"),
        ("--latency-dist uniform", "needs a `latency`"),
        ("--availability 2", "from 0 to 1"),
        ("--availability nan", "from 0 to 1"),
        ("--set topology=ring", "unknown variant"),
        ("--nemesis-interval 5", "needs random faults"),
        ("--max-txn-length 2", "only to txn-list-append"),
        ("--max-writes-per-key 2", "no effect"),
        ("--nodes-file hosts", "--node-count"),
        ("--password x", "SSH configuration"),
        ("--leave-db-running", "always end"),
        ("--logging-json", "--json"),
    ] {
        expect(&format!("-w echo {flags}"), 254, reason);
    }
    let directory = tempfile::tempdir().unwrap();
    for (flags, reason) in
        [("--latency 5", "links: {delay"), ("-w echo --bin missing.py", "no file or program")]
    {
        let (code, _, stderr) = run(tribunal(directory.path()).arg("test").args(flags.split(' ')));
        assert!(code == 254 && stderr.contains(reason), "{flags}: {stderr}");
    }
}
