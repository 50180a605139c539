//! What releases stored and accepted keeps working. Each directory here is frozen: its run and node
//! data were written by that release's binary, with paths made relative. A new format version adds a directory.

#[path = "a20c754/additions.rs"]
mod additions;
#[path = "922b8b3d/additions.rs"]
mod additions_922b8b3d;
#[path = "9ded6939/additions.rs"]
mod additions_9ded6939;
#[cfg(target_os = "linux")]
#[path = "9abe0e2/paths.rs"]
mod paths;
mod release_719fbabb;

use crate::common;
use crate::common::{eventually, results, run, tribunal};
use serde_json::{Value as Json, json};
use std::{
    fs,
    path::Path,
    process::{Child, Command, Stdio},
    time::Duration,
};
use tempfile::TempDir;
use tribunal::Scenario;

const RELEASES: [&str; 6] = ["9abe0e2", "3ca2652", "1d1d7ef", "a20c754", "922b8b3d", "9ded6939"];

fn copy_of(release: &str) -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    let fixtures = format!("{}/tests/compat/{release}/.", env!("CARGO_MANIFEST_DIR"));
    assert!(Command::new("cp").args(["-R", &fixtures]).arg(copy.path()).status().unwrap().success());
    copy
}

fn read(path: &Path) -> Json {
    serde_yaml::from_str(&fs::read_to_string(path).unwrap()).unwrap()
}

#[test]
fn command_lines_work_or_name_their_replacement() {
    for copy in RELEASES.map(copy_of) {
        for line in fs::read_to_string(copy.path().join("commands.txt")).unwrap().lines().skip(1) {
            let [expected, args, text] = line.split('|').map(str::trim).collect::<Vec<_>>()[..] else {
                panic!("{line}")
            };
            let (code, stdout, stderr) = run(tribunal(copy.path()).args(args.split(' ')));
            let output = stdout + &stderr;
            assert!(code.to_string() == expected && output.contains(text), "{line}\nexit {code}\n{output}");
        }
    }
}

/// Asserts that every value of `old` is in `new`.
fn assert_kept(old: &Json, new: &Json, at: &str) {
    let range = |value: &Json| value.as_str()?.parse::<nemesis::Range>().ok();
    match old {
        Json::Object(map) => {
            map.iter().for_each(|(key, old)| assert_kept(old, &new[key], &format!("{at}.{key}")))
        }
        Json::Array(list) => list.iter().enumerate().for_each(|(i, old)| assert_kept(old, &new[i], at)),
        Json::Number(number) => assert_eq!(number.as_f64(), new.as_f64(), "{at}"),
        _ if range(old).is_some() => assert_eq!(range(old), range(new), "{at}"),
        _ => assert_eq!(old, new, "{at}"),
    }
}

#[test]
fn test_files_keep_every_value() {
    for copy in RELEASES.map(copy_of) {
        let files = fs::read_dir(copy.path().join("tests")).unwrap().map(|entry| entry.unwrap().path());
        for file in files.chain([copy.path().join("run/test.yaml")]) {
            let name = file.to_str().unwrap();
            let mut new =
                serde_json::to_value(Scenario::load(name).unwrap_or_else(|e| panic!("{e}"))).unwrap();
            for (key, value) in new["system"].as_object().unwrap().clone() {
                new["cluster"][key] = value;
            }
            new["cluster"]["adapter"] =
                format!("paxos-kv-{}", new["system"]["interface"].as_str().unwrap_or("")).into();
            assert_kept(&read(&file), &new, name);
        }
    }
}

#[test]
fn a_stored_run_is_read_whole_and_can_be_repeated() {
    for copy in RELEASES.map(copy_of) {
        let dir = copy.path();
        for args in [
            "check run",
            "compare run run",
            "convert run/history.jsonl again.jsonl",
            "run run/test.yaml --on sim --rate 200",
        ] {
            let (code, stdout, stderr) = run(tribunal(dir).args(args.split(' ')));
            assert_eq!(code, 0, "{args}\n{stdout}{stderr}");
        }
        let events = |file: &str| -> Vec<Json> {
            fs::read_to_string(dir.join(file))
                .unwrap()
                .lines()
                .map(|line| serde_json::from_str(line).unwrap())
                .collect()
        };
        assert_eq!(events("again.jsonl"), events("run/history.jsonl"));
        let (old, new) = (read(&dir.join("run/results.json")), results(dir));
        for at in ["", "/operations", "/performance", "/performance/total", "/faults/0", "/checkers/guards"] {
            // A simulation has no processes to measure.
            for field in
                old.pointer(at).unwrap().as_object().unwrap().keys().filter(|field| *field != "resources")
            {
                assert!(new.pointer(&format!("{at}/{field}")).is_some(), "results.json lost {at}/{field}");
            }
        }
    }
}

struct Node(Child);

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn a_data_directory_opens_with_every_key() {
    for copy in RELEASES.map(copy_of) {
        let claims = [(); 3].map(|()| hosts::ports::claim_any().unwrap());
        let [peer, client, http] = claims.each_ref().map(|claim| format!("127.0.0.1:{}", claim.port));
        let args = format!(
            "node --id 1 --data data --peer-listen {peer} --client-listen {client} --http-listen {http}"
        );
        let _node = Node(tribunal(copy.path()).args(args.split(' ')).stdin(Stdio::piped()).spawn().unwrap());
        for (key, value) in read(&copy.path().join("keys.json")).as_object().unwrap() {
            let mut response = Json::Null;
            eventually("the node serves reads", Duration::from_secs(60), || {
                let url = format!("http://{http}/v1/kv/{key}");
                let (code, body, _) = run(Command::new("curl").args(["-sf", "--noproxy", "*", &url]));
                response = serde_json::from_str(&body).unwrap_or_default();
                code == 0
            });
            assert_eq!(&response["result"]["value"], value, "{key}");
        }
    }
}

#[test]
fn the_example_of_each_release_builds_and_finds_its_bug() {
    let built = Path::new(env!("CARGO_BIN_EXE_tribunal")).parent().unwrap();
    for (release, args) in [
        ("own-service-9abe0e2", ""),
        ("own-service-3ca2652", "run --nodes 1 --rate 2000 --time-limit 2s"),
        ("own-parts-1d1d7ef", "run --set atomic=false --nemesis slow-payments --time-limit 5s --seed 1"),
    ] {
        let program = built.join(format!("examples/{release}"));
        if !program.exists() {
            // `cargo test` builds examples, but `cargo test --test quick` does not.
            let profile = built.file_name().unwrap().to_str().unwrap().replace("debug", "dev");
            assert!(
                Command::new(env!("CARGO"))
                    .args(["build", "--examples", "--profile", &profile])
                    .status()
                    .unwrap()
                    .success()
            );
        }
        let dir = tempfile::tempdir().unwrap();
        let (code, stdout, stderr) =
            run(Command::new(program).args(args.split_whitespace()).current_dir(dir.path()));
        assert!(code == 1 && stdout.contains("INVALID"), "{release}: {stdout}{stderr}");
    }
}

#[test]
fn a_stored_benchmark_can_be_compared() {
    let copy = copy_of("bench-1");
    let (code, table, stderr) = run(tribunal(copy.path()).args(["compare", ".", "bench.json"]));
    assert!(code == 0 && table.contains("capacity") && table.contains("p99 ≤ 100ms"), "{table}{stderr}");
}

#[test]
fn a_comparison_keeps_its_fields() {
    let (runs, fixture) = (copy_of("922b8b3d"), copy_of("compare-1"));
    let (_, stdout, stderr) = run(tribunal(runs.path()).args(["compare", "run", "run", "--json"]));
    let (old, new) =
        (read(&fixture.path().join("compare.json")), serde_json::from_str::<Json>(&stdout).expect(&stderr));
    for at in ["", "/sides/0", "/figures/0", "/distributions/0"] {
        for key in old.pointer(at).unwrap().as_object().unwrap().keys() {
            assert!(new.pointer(&format!("{at}/{key}")).is_some(), "{at}/{key}");
        }
    }
}

#[test]
fn a_stored_campaign_is_read_and_a_new_one_has_its_fields() {
    let copy = copy_of("1d1d7ef");
    let stored =
        fs::read_dir(copy.path().join("campaign/small-explore")).unwrap().next().unwrap().unwrap().path();
    let (old, finding) =
        (read(&stored.join("explore.json")), stored.join("findings/1-not-linearizable.yaml"));
    assert_kept(
        &read(&finding)["load"],
        &serde_json::to_value(Scenario::load(finding.to_str().unwrap()).unwrap()).unwrap()["load"],
        "load",
    );
    let args = "explore --on sim --bug follower-reads --nodes 3 --rate 20 --faults partition --seed 1 --fail-fast --json";
    let (code, stdout, stderr) = run(tribunal(copy.path()).args(args.split(' ')));
    assert_eq!(code, 1, "{stdout}{stderr}");
    let new: Json = serde_json::from_str(&stdout).unwrap();
    for at in ["", "/findings/0", "/runs/0"] {
        for field in old.pointer(at).unwrap().as_object().unwrap().keys() {
            assert!(new.pointer(&format!("{at}/{field}")).is_some(), "explore.json lost {at}/{field}");
        }
    }
}

#[test]
fn a_stored_campaign_can_be_continued() {
    let copy = copy_of("progress-1");
    let explore = |more: &str| {
        let args =
            format!("explore register --on sim --bug follower-reads --rate 20 --fail-fast --json {more}");
        let (code, stdout, stderr) = run(tribunal(copy.path()).args(args.split(' ')));
        (code, serde_json::from_str::<Json>(&stdout).expect(&stderr))
    };
    // The program under test is this build, so the stored hash cannot match.
    let file = copy.path().join("explore.json");
    let mut stored = read(&file);
    stored["progress"]["identity"]["program"] =
        explore("--budget 1s").1["progress"]["identity"]["program"].take();
    fs::write(file, stored.to_string()).unwrap();
    let (code, new) = explore("--continue .");
    assert_eq!((code, &new["progress"]["campaigns"]), (1, &json!(2)));
    assert_eq!(new["findings"][0]["test"], stored["findings"][0]["test"]);
}

#[cfg(target_os = "linux")]
fn has_python() -> bool {
    let python = Command::new("python3").arg("--version").output();
    common::can("python3", python.map(drop).map_err(|error| error.to_string()))
}

/// The programs have no version, so the findings are applied to them as to another build.
#[cfg(target_os = "linux")]
#[test]
fn a_released_campaign_is_continued_as_it_was_stored() {
    if !has_python() {
        return;
    }
    for copy in ["922b8b3d/campaign", "9ded6939/campaign"].map(copy_of) {
        let args = "explore test.yaml --phases crash-images --faults power-failure --fail-fast --json --continue stored";
        let (code, stdout, stderr) = run(tribunal(copy.path()).args(args.split(' ')));
        assert_eq!(code, 1, "{stdout}{stderr}");
        let (old, new): (_, Json) =
            (read(&copy.path().join("stored/explore.json")), serde_json::from_str(&stdout).unwrap());
        assert_eq!(new["progress"]["campaigns"], 2);
        assert_eq!(new["saved_findings"][0]["state"], "still-failing");
        assert_eq!(new["findings"][0]["anomaly"], old["findings"][0]["anomaly"]);
    }
}

/// That release ran a search with `--findings`, and then a gate.
#[cfg(target_os = "linux")]
#[test]
fn a_search_of_719fbabb_is_continued_with_its_image_and_its_saved_findings_still_fail() {
    if !has_python() {
        return;
    }
    let copy = copy_of("719fbabb");
    let explore = |args: &str, expected| {
        let args = format!("explore {args} --fail-fast --json");
        let (code, stdout, stderr) = run(tribunal(&copy.path().join("campaign")).args(args.split(' ')));
        assert_eq!(code, expected, "{stdout}{stderr}");
        serde_json::from_str::<Json>(&stdout).unwrap()
    };
    // The hash of the program includes that of this machine's `echo`.
    let (search, file) = (
        "test.yaml --phases crash-images --faults power-failure",
        copy.path().join("campaign/stored/20270109T181144.672Z/explore.json"),
    );
    let mut old = read(&file);
    old["progress"]["identity"]["program"] =
        explore(&format!("{search} --budget 1ms"), 2)["progress"]["identity"]["program"].take();
    fs::write(file, old.to_string()).unwrap();
    let new = explore(&format!("{search} --continue stored"), 1);
    assert_eq!(
        (&new["is_same_build"], &new["findings"][0]["test"]),
        (&json!(true), &old["findings"][0]["test"])
    );
    assert_kept(&old["findings"][0]["portable"], &new["findings"][0]["portable"], "portable");
    let gate = explore("test.yaml --findings ../findings --phases findings", 1);
    assert_eq!(gate["saved_findings"][0]["state"], "still-failing");
}

#[cfg(target_os = "linux")]
#[test]
fn a_test_with_a_life_cycle_runs_as_it_was_written_and_as_it_was_stored() {
    if !has_python() {
        return;
    }
    let copy = copy_of("9ded6939/life-cycle");
    let dir = copy.path();
    let (code, stdout, stderr) = run(tribunal(dir).args(["run", "stored.yaml"]));
    common::assert_passed_unless_starved(dir, code, &[], &(stdout + &stderr));
    assert_kept(&read(&dir.join("stored.yaml")), &read(&dir.join("store/latest/test.yaml")), "test");
    let (code, stdout, stderr) =
        run(tribunal(dir).args("run test.yaml --set compaction=forgets --seed 1".split(' ')));
    assert!(code == 1 && results(dir)["checkers"]["linearizable"]["valid"] == false, "{stdout}{stderr}");
}

#[test]
fn a_comparison_of_two_variants_keeps_its_fields_and_replaces_the_released_report() {
    let copy = copy_of("9ded6939/comparison");
    let old_report = fs::read(copy.path().join("junit.xml")).unwrap();
    let args = "compare register --on sim --nodes 3 --rate 50 --time-limit 1s --warm-up 100ms --seed 1 --budget 5s \
        --base protocol=multi-paxos --new protocol=basic-paxos --store . --json";
    let (_, stdout, stderr) = run(tribunal(copy.path()).args(args.split(' ')));
    let (old, new) =
        (read(&copy.path().join("compare.json")), serde_json::from_str::<Json>(&stdout).expect(&stderr));
    // How many runs fit into the budget depends on the machine, and so do the figures.
    for at in ["", "/sides/0", "/runs/0"] {
        for key in old.pointer(at).unwrap().as_object().unwrap().keys() {
            assert!(new.pointer(&format!("{at}/{key}")).is_some(), "{at}/{key}");
        }
    }
    assert_ne!(fs::read(copy.path().join("junit.xml")).unwrap(), old_report);
}

#[test]
fn a_compose_test_that_init_wrote_keeps_every_value() {
    let copy = copy_of("922b8b3d/compose");
    if !common::can(
        "Docker Compose",
        hosts::docker::services::list(&copy.path().join("compose.yaml")).map(drop),
    ) {
        return;
    }
    let (code, stdout, stderr) =
        run(tribunal(copy.path()).args("run tribunal.yaml --dry-run --seed 1 --json".split(' ')));
    assert_eq!(code, 0, "{stdout}{stderr}");
    let here = format!("{}/", copy.path().canonicalize().unwrap().display());
    let new: Json = serde_json::from_str(&stdout.replace(&here, "")).unwrap();
    assert_kept(&read(&copy.path().join("resolved.json")), &new["test"], "test");
}

#[test]
fn stored_shards_can_be_merged() {
    let copy = copy_of("shards-1");
    let (code, stdout, stderr) = run(tribunal(copy.path()).args(["merge", "."]));
    assert!(code == 2 && stdout.contains("3 runs: 2 valid, 1 unknown"), "{stdout}{stderr}");
}

#[cfg(target_os = "linux")]
#[test]
fn a_stored_crash_image_fails_as_it_did() {
    if !has_python() {
        return;
    }
    for (fixture, file) in [("image-1", "test.yaml"), ("a20c754/image", "1-not-linearizable.yaml")] {
        let copy = copy_of(fixture);
        let (code, stdout, stderr) = run(tribunal(copy.path()).args(["run", file]));
        assert!(
            code == 1 && results(copy.path())["checkers"]["linearizable"]["valid"] == false,
            "{fixture}: {stdout}{stderr}"
        );
    }
}

#[test]
fn a_dry_run_shows_a_stored_crash_image_and_refuses_a_changed_or_missing_one() {
    let copy = copy_of("a20c754/image");
    let dry_run = |expected: i32, text: &str| {
        let (code, stdout, stderr) =
            run(tribunal(copy.path()).args(["run", "1-not-linearizable.yaml", "--dry-run"]));
        let output = stdout + &stderr;
        assert!(code == expected && output.contains(text) && !output.contains("ops/s"), "{output}");
    };
    dry_run(0, "power-failure at rest");
    fs::remove_dir_all(copy.path().join("1-image/data")).unwrap();
    dry_run(254, "not those that were recorded");
    fs::remove_dir_all(copy.path().join("1-image")).unwrap();
    dry_run(254, "image.json");
}

#[test]
fn the_runs_of_a_stored_isolation_table_have_the_verdicts_that_it_gives() {
    let copy = copy_of("a20c754/isolation");
    let table = read(&copy.path().join("isolation.json"));
    let levels = table["levels"].as_array().unwrap();
    assert_eq!(levels.len(), 2);
    for level in levels {
        let folder = Path::new(level["report"].as_str().unwrap()).parent().unwrap();
        let (code, stdout, stderr) = run(tribunal(copy.path()).arg("check").arg(folder));
        assert!(code == 0 && level["valid"] == true, "{stdout}{stderr}");
        let test = Scenario::load(copy.path().join(folder).join("test.yaml").to_str().unwrap());
        assert!(json!(test.unwrap()).to_string().contains(level["level"].as_str().unwrap()), "{level}");
    }
}
