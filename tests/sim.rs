//! `tribunal sim` from outside: the same seed is the same history, planted bugs are found and
//! shrunk, correct clusters are not accused.

use crate::common::{run, tribunal};
use std::{collections::BTreeSet, path::Path};

/// Simulates in a folder. Returns exit code, stdout and stderr.
fn sim(folder: &Path, args: &str) -> (i32, String, String) {
    run(tribunal(folder).arg("sim").args(args.split_whitespace()))
}

#[test]
fn a_seed_is_a_history_byte_for_byte() {
    let folder = tempfile::tempdir().unwrap();
    let history = |seed: u64, more: &str| {
        let file = folder.path().join(format!("{seed}{more}.jsonl"));
        let args = format!(
            "register --plan storm --rate 60 --time-limit 20s --seeds {seed} --history {}",
            file.display()
        );
        let (code, stdout, stderr) = sim(folder.path(), &args);
        // One seed of a storm may serve little, and need not have every kind of fault.
        let tolerated = ["` took effect", "too little of the load was served"];
        let guards: Vec<&str> = stdout.lines().filter(|line| line.contains(" of the seeds: ")).collect();
        assert!(guards.iter().all(|line| tolerated.iter().any(|why| line.contains(why))), "{stdout}");
        assert!(code == 0 || code == 2 && !guards.is_empty(), "{stdout}{stderr}");
        std::fs::read(file).unwrap()
    };
    let first = history(7, "a");
    assert!(first.len() > 50_000, "{} bytes: hardly anything happened", first.len());
    assert_eq!(first, history(7, "b"));
    assert_ne!(first, history(8, ""));
    // Every machine makes this one, and every build of this version; another version of the core,
    // or of the plan, makes another.
    insta::assert_snapshot!(
        "history-of-seed-7",
        format!("{} bytes, CRC-32 {:08x}", first.len(), crc32fast::hash(&first))
    );
    // It can be judged like any other.
    let (code, stdout, _) = run(tribunal(folder.path()).args(["check", "7a.jsonl"]));
    assert_eq!((code, stdout.as_str()), (0, "linearizable: valid\n"));
}

#[test]
fn what_is_said_does_not_depend_on_the_number_of_jobs() {
    let folder = tempfile::tempdir().unwrap();
    for args in [
        "register --plan storm --rate 20 --time-limit 8s --seeds 1..12",
        "--bug lease-not-waited-out --time-limit 10s --rate 100 --seeds 1..40 --no-shrink",
    ] {
        let (code, one, stderr) = sim(folder.path(), &format!("{args} --jobs 1"));
        assert_eq!(sim(folder.path(), &format!("{args} --jobs 3")).1, one, "{stderr}");
        assert_eq!(code, i32::from(args.contains("bug")), "{one}");
    }
}

/// This seed draws Fast Paxos, slow links and hundreds of keys.
#[test]
fn a_drawn_test_leaves_time_for_final_reads_that_go_through_the_log() {
    let (code, stdout, _) = sim(tempfile::tempdir().unwrap().path(), "--seeds 1436 --no-shrink");
    assert_eq!(code, 0, "{stdout}");
}

/// Five proposers that meet are slow. Clients that gave up long before their commands did once left
/// them no time for anything but commands of clients that had gone.
#[test]
fn the_final_reads_of_a_slow_cluster_are_answered() {
    let folder = tempfile::tempdir().unwrap();
    let (code, stdout, stderr) =
        sim(folder.path(), "hunt-basic --plan duel --seeds 1..40 --jobs 2 --no-shrink");
    assert_eq!(code, 0, "{stdout}{stderr}");
}

#[test]
fn a_planted_bug_is_found_and_shrunk_and_what_is_left_finds_it_again() {
    let folder = tempfile::tempdir().unwrap();
    for bug in ["ack-before-quorum", "retry-applied-twice", "accept-below-promise"] {
        let (code, stdout, stderr) =
            sim(folder.path(), &format!("--bug {bug} --time-limit 12s --seeds 1..60 --jobs 2 --out out"));
        assert_eq!(code, 1, "{bug}: {stdout}{stderr}");
        assert!(stdout.starts_with("INVALID hunt") && stdout.contains("\nlinearizable: invalid"), "{stdout}");
        let line = |start: &str| {
            let line = stdout.lines().find(|line| line.starts_with(start));
            line.unwrap_or_else(|| panic!("no `{start}`: {stdout}")).to_owned()
        };
        let sizes: Vec<u64> = line("shrunk in ")
            .split_once("operations to ")
            .unwrap()
            .1
            .split(',')
            .take(1)
            .map(|n| n.trim().parse().unwrap())
            .collect();
        assert!(sizes[0] <= 40, "{stdout}");
        for (start, same_words) in
            [("to see it again: tribunal sim ", true), ("before it was shrunk: tribunal sim ", false)]
        {
            let args = line(start)[start.len()..].to_owned();
            let (code, again, _) = sim(folder.path(), &format!("{args} --no-shrink"));
            assert_eq!(code, 1, "{args}: {again}");
            let why = |text: &str| {
                text.split("not-linearizable").nth(1).map(|t| t.lines().nth(1).unwrap().to_owned())
            };
            assert!(!same_words || why(&again) == why(&stdout), "{args}: {again}\n{stdout}");
        }
    }
}

#[test]
fn a_broken_invariant_of_the_nodes_is_a_finding_although_no_client_saw_it() {
    let folder = tempfile::tempdir().unwrap();
    let args = "hunt-three --bug promise-not-written --plan storm --rate 2 --time-limit 6s --seeds 1..50 -v";
    let (code, stdout, _) = sim(folder.path(), args);
    assert_eq!(code, 1, "{stdout}");
    assert!(stdout.contains("invariants: invalid: promise-kept: node "), "{stdout}");
    assert!(stdout.contains("\nlinearizable: valid"), "{stdout}");
}

#[test]
fn correct_clusters_are_not_accused() {
    let folder = tempfile::tempdir().unwrap();
    for args in [
        "register --plan storm --rate 20 --seeds 1..6 --time-limit 15s",
        "register --nodes 3 --plan storm --rate 20 --seeds 1..6 --time-limit 15s",
        "register --seeds 1..3 --time-limit 20s",
        "register-basic --plan storm --rate 20 --seeds 1..6 --time-limit 15s",
        "hunt-retry --plan leader-pause --seeds 1..3 --time-limit 10s",
        "hunt-reads --plan skewed-split --seeds 1..2 --rate 100 --time-limit 14s",
        "convergence --seeds 1..3 --time-limit 12s --rate 50",
        "eventual --nodes 5 --copies 3 --plan storm --seeds 1..3 --time-limit 12s",
    ] {
        let (code, stdout, stderr) = sim(folder.path(), args);
        assert_eq!(code, 0, "{args}: {stdout}{stderr}");
    }
}

#[test]
fn a_run_without_faults_says_what_it_was() {
    let folder = tempfile::tempdir().unwrap();
    let (code, stdout, stderr) =
        sim(folder.path(), "register --plan none --rate 0.01 --time-limit 1s --seeds 1..2");
    // Nothing arrived: a pass would mean nothing.
    assert_eq!(code, 2, "{stdout}{stderr}");
    insta::assert_snapshot!("sim-vain", stdout);
    assert!(stderr.contains("simulated seconds and") && stderr.contains("events a second"), "{stderr}");
}

#[test]
fn what_a_simulator_cannot_do_is_refused_by_name() {
    let folder = tempfile::tempdir().unwrap();
    let mut said = String::new();
    let seeds = ["--seeds 3..1", "--seeds 1..5 --history x", "--operations 3,x --seeds 1"];
    let plans = ["netem", "limits", "disk", "lossy", "rest", "choas"].map(|plan| format!("--plan {plan}"));
    let mut distinct = BTreeSet::new();
    for args in plans.into_iter().chain(seeds.map(str::to_owned)) {
        let (code, stdout, stderr) = sim(folder.path(), &format!("register {args}"));
        assert_eq!((code, stdout.as_str()), (254, ""), "{args}: {stderr}");
        said += &format!("$ tribunal sim register {args}\n{stderr}\n");
        assert!(distinct.insert(stderr));
    }
    insta::assert_snapshot!("sim-refused", said);
}

/// The partition does not fit into the load.
const HALF_A_PLAN: &str = "cluster: {nodes: 3}\nload: {rate: 50, time-limit: 10s}\nnemesis:\n  steps:\n    \
    - {at: 2s, for: 1s, do: {fault: kill, target: one}}\n    - {at: 20s, for: 1s, do: {fault: partition, shape: halves}}\n";

#[test]
fn only_a_drawn_plan_passes_without_some_of_its_faults() {
    let folder = tempfile::tempdir().unwrap();
    let guards = |args: &str| {
        let words = ["run", "--on", "sim", "--seed", "1", "--json"].into_iter().chain(args.split(' '));
        let (_, stdout, stderr) = run(tribunal(folder.path()).args(words));
        let results: serde_json::Value = serde_json::from_str(&stdout).expect(&stderr);
        let tripped = results["checkers"]["guards"]["stats"]["tripped"].as_array().unwrap().iter();
        let tripped = tripped.map(|guard| format!("{} {}", guard["kind"], guard["fault"]));
        (tripped.collect::<Vec<_>>(), format!("{}/test.yaml", results["folder"].as_str().unwrap()))
    };
    let no_partition = [r#""fault-without-effect" "partition""#];
    let write = |file: &str, text: &str| std::fs::write(folder.path().join(file), text).unwrap();
    write("any.yaml", HALF_A_PLAN);
    let (tripped, stored) = guards("any.yaml");
    assert_eq!(tripped, no_partition);
    assert_eq!(guards(&stored).0, no_partition);

    write("drawn.yaml", &format!("{HALF_A_PLAN}drawn-plan: true\n"));
    let (tripped, stored) = guards("drawn.yaml");
    assert!(tripped.is_empty() && guards(&stored).0.is_empty(), "{tripped:?}");

    write("named.yaml", "nemesis: kill\ndrawn-plan: true\n");
    let is_drawn = |args: &str| std::fs::read_to_string(guards(args).1).unwrap().contains("drawn-plan: true");
    assert!(is_drawn("any --time-limit 3s") && !is_drawn("any --time-limit 3s --nemesis kill"));
    assert!(is_drawn("named.yaml --time-limit 3s"));
}

#[test]
fn seeds_that_all_serve_too_little_are_no_pass() {
    let folder = tempfile::tempdir().unwrap();
    let plan = "steps: [{at: 500ms, for: 9s, do: {fault: kill, target: all}}]";
    std::fs::write(folder.path().join("outage.yaml"), plan).unwrap();
    let (code, stdout, stderr) =
        sim(folder.path(), "register --nodes 3 --rate 50 --time-limit 11s --plan ./outage.yaml --seeds 1..2");
    assert_eq!(code, 2, "{stdout}{stderr}");
    assert!(stdout.contains("2 of the seeds: too little of the load was served"), "{stdout}");
}

#[test]
fn json_has_the_verdict_and_a_command_that_repeats_the_failure() {
    let folder = tempfile::tempdir().unwrap();
    let json = |args: &str| {
        let (code, stdout, stderr) = sim(folder.path(), &format!("{args} --json"));
        (code, serde_json::from_str::<serde_json::Value>(&stdout).expect(&stderr))
    };
    let (code, valid) = json("--workload set --nemesis power-failure --time-limit 5s --rate 20 --seeds 1..2");
    assert_eq!((code, &valid["test"], &valid["seeds"]), (0, &"set".into(), &2.into()), "{valid}");
    assert!(valid["faults"].as_u64() > Some(1) && valid["failure"].is_null(), "{valid}");
    let (code, invalid) = json("--bug follower-reads --time-limit 3s --keys 2 --seeds 1..5 --out out");
    assert_eq!(
        (code, &invalid["failure"]["anomalies"][0]["checker"]),
        (1, &"linearizable".into()),
        "{invalid}"
    );
    let again = invalid["failure"]["shrunk"]["again"].as_str().unwrap().strip_prefix("tribunal sim").unwrap();
    assert!(again.contains("--keys 2"), "{again}");
    assert_eq!(json(&format!("{again} --no-shrink")).1["valid"], false);
}
