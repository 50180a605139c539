//! `examples/jobs`, as `init application` writes it: faults at the messages of Celery, Redis and PostgreSQL.

use crate::common::{joined, results, run, tribunal};
use std::{fs, os::unix::fs::PermissionsExt};
use tempfile::TempDir;

/// Each bug, with one fault that exposes it.
pub(super) const BUGS: [(&str, &str); 3] = [
    ("early-ack", "{fault: kill, when: {request: POST /charges, from: worker}}"),
    ("dual-write", "{fault: drop-request, when: {request: LPUSH, from: api}}"),
    ("blind-retry", "{fault: drop-reply, when: {request: POST /charges}}"),
];

pub(super) fn example() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o777)).unwrap();
    assert_eq!(run(tribunal(directory.path()).args(["init", "application"])).0, 0);
    directory
}

fn execute(example: &TempDir, command: &str, flags: &[&str], expected: i32) -> String {
    let mut program = tribunal(example.path());
    program
        .args([command, "tribunal.yaml", "--seed", "1"])
        .args(flags)
        .env("PATH", crate::application::path());
    let (code, stdout, stderr) = run(&mut program);
    assert_eq!(code, expected, "{flags:?}\n{stdout}\n{stderr}");
    stdout
}

pub(super) fn plan(faults: &[&str]) -> String {
    let steps = faults.iter().map(|fault| format!("{{at: 1s, for: 200ms, do: {fault}}}"));
    format!("{{one-at-a-time: true, steps: [{}]}}", steps.collect::<Vec<_>>().join(", "))
}

fn finds((bug, fault): (&str, &str)) {
    let (example, bug) = (example(), format!("bug={bug}"));
    execute(
        &example,
        "run",
        &["--set", &bug, "--nemesis", &plan(&[fault]), "--rate", "8", "--time-limit", "12s"],
        1,
    );
    assert_eq!(results(example.path())["checkers"]["set-full"]["valid"], false, "{bug}");
}

#[test]
fn a_retry_after_a_lost_reply_charges_twice() {
    finds(BUGS[2]);
}

#[test]
fn the_correct_pipeline_survives_each_fault_at_a_message() {
    let example = example();
    let faults = [
        BUGS[2].1,
        BUGS[1].1,
        "{fault: delay-reply, when: {request: COMMIT, after: INSERT, to: db}}",
        "{fault: pause, when: {reply: COMMIT, from: worker}}",
        BUGS[0].1,
    ];
    let report =
        execute(&example, "run", &["--nemesis", &plan(&faults), "--rate", "8", "--time-limit", "20s"], 0);
    assert!(joined(&report).contains("5 of 5 took effect"), "{report}");
    let results = results(example.path());
    assert_eq!(
        Vec::from_iter(
            results["faults"].as_array().unwrap().iter().map(|fault| fault["fault"].as_str().unwrap())
        ),
        [
            "drop the reply to POST /charges (worker→payments)",
            "drop the request LPUSH (api→broker)",
            "delay the reply to COMMIT after INSERT INTO outbox (api→db)",
            "pause the sender at the reply to COMMIT after DELETE FROM outbox (worker→db)",
            "kill the sender at the request POST /charges (worker→payments)",
        ]
    );
}

#[test]
fn a_message_that_cannot_be_selected_is_refused() {
    let example = example();
    for (fault, on, why) in [
        ("{fault: drop-reply}", "process", "needs a message"),
        ("{fault: kill, when: {request: COMMIT, to: bd}}", "process", "no role or node `bd`"),
        ("{fault: kill, when: {request: COMMIT}}", "netns", "`--on process`"),
    ] {
        let flags = ["run", "tribunal.yaml", "--on", on, "--nemesis", &plan(&[fault])];
        let (code, _, stderr) =
            run(tribunal(example.path()).args(flags).env("PATH", crate::application::path()));
        assert!(code == 254 && stderr.contains(why), "{fault}: {stderr}");
    }
}

mod nightly {
    use super::*;

    #[test]
    fn one_fault_exposes_each_of_the_other_bugs() {
        BUGS[..2].iter().copied().for_each(finds);
    }

    #[test]
    fn explore_finds_each_bug_and_shrinks_it_to_one_fault() {
        for (bug, _) in BUGS {
            let flags = ["--set", &format!("bug={bug}"), "--budget", "8m", "--fail-fast", "--json"];
            let summary: serde_json::Value =
                serde_json::from_str(&execute(&example(), "explore", &flags, 1)).unwrap();
            assert_eq!(summary["findings"][0]["faults"].as_array().unwrap().len(), 1, "{summary:#}");
        }
    }
}
