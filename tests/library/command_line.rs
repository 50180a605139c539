//! The command line of a program with its own parts, and the flags that every system takes.

use crate::common::{run, tribunal};
use std::{path::Path, process::Command};

#[test]
fn the_workload_example_finds_its_bug_and_rechecks_the_run() {
    let program = Path::new(env!("CARGO_BIN_EXE_tribunal")).with_file_name("examples/own-workload");
    assert!(
        program.exists(),
        "build the examples first: `cargo test` does, `cargo test --test quick` does not"
    );
    let dir = tempfile::tempdir().unwrap();
    for (args, expected, text) in [
        ("list", 0, "--option requests-per-product=25"),
        ("run --option requests-per-product=0", 254, "nonzero"),
        ("explore --option requests-per-product=30 --dry-run --json", 0, r#""requests-per-product":30"#),
        ("bench --option requests-per-product=30 --dry-run --json", 0, r#""requests-per-product":30"#),
        ("run --system paxos-kv", 254, "`buy`"),
        ("sim", 254, "only the bundled"),
        ("run --time-limit 2s --set atomic=false --option requests-per-product=30", 1, "oversold"),
        ("run store/latest/test.yaml --dry-run --json", 0, r#""requests-per-product":30"#),
        ("check store/latest", 1, "never-negative"),
        ("check store/latest --checker never-negative", 1, "oversold"),
        ("check store/latest --model stock --online", 1, "linearizable"),
        ("check store/latest --model stock --initial 3", 254, "initial state"),
        ("run store/latest/test.yaml --set atomic=true", 0, "VALID"),
        ("check store/latest", 0, "never-negative"),
    ] {
        let (code, stdout, stderr) =
            run(Command::new(&program).args(args.split(' ')).current_dir(dir.path()));
        assert!(
            code == expected && format!("{stdout}{stderr}").contains(text),
            "{args}: {code}: {stdout}{stderr}"
        );
    }
    let (code, _, stderr) = run(tribunal(dir.path()).args(["check", "store/latest"]));
    assert!(code == 254 && stderr.contains("no workload `sale`"), "{stderr}");
}

#[test]
fn runs_that_share_an_adapter_do_not_overlap() {
    let program = Path::new(env!("CARGO_BIN_EXE_tribunal")).with_file_name("examples/own-fault");
    let (dir, began) = (tempfile::tempdir().unwrap(), std::time::Instant::now());
    let args = "run --time-limit 2s --rate 50 --seeds 1..2 --jobs 2".split(' ');
    let (code, stdout, stderr) = run(Command::new(program).args(args).current_dir(dir.path()));
    assert!(code == 0 && stderr.contains("one at a time"), "{code}: {stdout}{stderr}");
    assert!(began.elapsed().as_millis() > 3500, "the runs overlapped");
}

#[test]
fn the_bundled_cluster_takes_settings_and_claims() {
    let dir = tempfile::tempdir().unwrap();
    for (args, expected, text) in [
        ("--set protocol=raft", 0, "raft"),
        ("--claims sequential", 0, "sequential"),
        ("--set protocol=eventual --dry-run", 0, "eventual"),
        ("--set lease=600", 254, "without a unit"),
        ("--set lease=10ms", 254, "two heartbeats"),
        ("--set leas=1s", 254, "did you mean `lease`"),
        ("--set protocol=raft --protocol bft", 254, "twice"),
        ("--set bug=log-not-compared", 254, "no effect"),
    ] {
        let all = format!("run --on sim --nemesis none --time-limit 2s --seed 1 {args}");
        let (code, stdout, stderr) = run(tribunal(dir.path()).args(all.split(' ')));
        assert!(
            code == expected && format!("{stdout}{stderr}").contains(text),
            "{args}: {code}: {stdout}{stderr}"
        );
    }
}
