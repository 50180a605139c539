//! Shards of simulated campaigns, merged; and what `--pods` refuses before it needs a cluster.

use crate::common::{joined, run, tribunal};
use serde_json::Value as Json;
use std::{
    fs,
    path::{Path, PathBuf},
};

const CAMPAIGN: &str = "run register --on sim --nodes 3 --nemesis none --rate 100 --time-limit 2s";

/// The exit code, and both outputs with broken lines joined.
fn said(directory: &Path, arguments: &str) -> (i32, String) {
    let (code, stdout, stderr) = run(tribunal(directory).args(arguments.split_whitespace()));
    (code, joined(&(stdout + &stderr)))
}

#[track_caller]
fn expect(directory: &Path, arguments: &str, code: i32, text: &str) {
    let (actual, output) = said(directory, arguments);
    assert!(actual == code && output.contains(text), "{arguments}: exit {actual}: {output}");
}

/// The stores `a` and `b`, with two runs each.
fn two_shards() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    for shard in ["1/2 --store a", "2/2 --store b"] {
        expect(directory.path(), &format!("{CAMPAIGN} --seeds 1..4 --shard {shard}"), 0, "2 runs: 2 valid");
    }
    directory
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect()
}

#[test]
fn shards_become_one_store_with_one_verdict() {
    let directory = two_shards();
    let here = directory.path();
    // Neither a store that is named twice nor a second merge adds runs.
    for arguments in ["merge a b", "merge a b a", "merge store", "merge store --store again"] {
        expect(here, arguments, 0, "4 runs: 4 valid");
        assert_eq!(entries(&here.join("store/register")).len(), 4);
    }
    let junit = fs::read_to_string(here.join("store/junit.xml")).unwrap();
    assert!(
        (1..=4).all(|seed| junit.contains(&format!("<testsuite name=\"register seed {seed}\""))),
        "{junit}"
    );
    let document: Json = serde_json::from_str(&said(here, "merge b a --json").1).unwrap();
    assert_eq!(document["valid"], true);
    for (outcome, seed) in document["outcomes"].as_array().unwrap().iter().zip(1..) {
        let folder = Path::new(outcome["folder"].as_str().unwrap());
        let results: Json = serde_json::from_slice(&fs::read(folder.join("results.json")).unwrap()).unwrap();
        assert_eq!((&results["seed"], &results["folder"]), (&seed.into(), &outcome["folder"]));
    }
    expect(here, "check store/latest", 0, "");
}

#[test]
fn what_is_missing_or_retried_is_unknown() {
    let directory = two_shards();
    let here = directory.path();
    expect(here, "merge a", 2, "4 runs: 2 valid, 2 unknown UNKNOWN shard 2/2: no store has its record");
    assert!(fs::read_to_string(here.join("store/junit.xml")).unwrap().contains("<error message=\"no store"));

    expect(here, &format!("{CAMPAIGN} --seeds 1..4 --shard 2/2 --store retry"), 0, "");
    expect(here, "merge a b retry", 2, "shard 2/2: it was run 2 times");

    fs::remove_file(here.join("retry/latest/results.json")).unwrap();
    expect(here, "merge a retry --store lacking", 2, "results.json is missing");

    let record = &entries(&here.join("b/shards"))[0];
    let text = fs::read_to_string(record).unwrap();
    fs::write(record, &text[..text.len() - 10]).unwrap();
    expect(here, "merge a b --store killed", 2, "shard 2/2: it ended early; no result for seed 4");
}

#[test]
fn stores_that_do_not_belong_together_are_refused() {
    let directory = two_shards();
    let here = directory.path();
    expect(here, &format!("{CAMPAIGN} --seeds 2..3 --shard 2/2 --store seeds"), 0, "");
    expect(here, &format!("{CAMPAIGN} --seeds 1..4 --shard 2/2 --clients 4 --store flags"), 0, "");
    fs::write(here.join("b/shards/other.jsonl"), "nonsense\n").unwrap();
    for (stores, why) in [
        ("a seeds", "the seeds are 1..4 and 2..3"),
        ("a flags", "different campaigns"),
        ("a absent", "cannot read the store absent"),
        ("a a/register", "has no record"),
        ("a b", "other.jsonl: line 1 is not a header"),
    ] {
        expect(here, &format!("merge {stores}"), 254, why);
        assert!(!here.join("store").exists());
    }
}

#[test]
fn a_finding_in_one_shard_outranks_the_loss_of_another() {
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path();
    let explore = "explore register --on sim --bug follower-reads --seed 1 --budget 10m --fail-fast";
    expect(here, &format!("{explore} --shard 1/2 --store a"), 1, "");
    let (code, summary) = said(here, "merge a");
    assert!(code == 1 && summary.contains("2 shards: 1 invalid, 1 unknown"), "{summary}");
    let finding = summary.split(' ').find(|word| word.contains("/findings/")).unwrap();
    assert!(finding.contains("/store/") && Path::new(finding).is_file(), "{summary}");
    let report = std::fs::read_to_string(Path::new(finding).with_extension("md")).unwrap();
    let directory =
        report.split_once("(cd ").unwrap().1.split_once(" && tribunal run reproduce.yaml").unwrap().0;
    expect(&Path::new(finding).with_file_name(directory), "run reproduce.yaml --dry-run", 0, "");
}

#[test]
fn pods_are_listed_or_refused_without_a_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path();
    let pods = "--pods 2 --context c --namespace n --image i";
    for (arguments, why) in [
        ("run --seeds 1..4 --pods 2 --namespace n --image i".to_owned(), "needs `--context`"),
        ("run --copy x".to_owned(), "--pods"),
        (format!("run {pods}"), "more than the number of runs"),
        (format!("run {pods} --seeds 1..4 --shard 1/2"), "cannot be used with"),
        (format!("run {pods} --seeds 1..4 --copy absent"), "--copy absent"),
        (format!("run register {pods} --seeds 1..4 --on docker"), "use `--on process`"),
        (format!("run register {pods} --seeds 1..4 --on kubernetes"), "use `--on process`"),
        (format!("run register {pods} --seeds 1..4 --nemesis disk"), "unprivileged"),
        (format!("explore {pods} --on netns"), "use `--on process`"),
    ] {
        expect(here, &format!("{arguments} --store refused"), 254, why);
    }
    let listed = "pod shard 1/2: register seed 1, register seed 3 pod shard 2/2: register seed 2 ";
    expect(here, &format!("run register {pods} --seeds 1..3 --dry-run"), 0, listed);
    assert!(entries(here).is_empty());
}
