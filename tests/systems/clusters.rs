//! Plans with `rounds`, and campaigns whose findings must fail again on new clusters, against real servers.

use super::{
    can,
    common::{run, tribunal},
};
use serde_json::Value as Json;
use std::{fs, path::Path};

const ETCD: &str = "system: etcd\ncluster: {nodes: 3}\nload: {rate: 40, time-limit: 3m, max-wait: 30s}";

/// Runs a command, and returns its JSON output.
fn json(directory: &Path, args: &str, expected: i32) -> Json {
    let (code, stdout, stderr) = run(tribunal(directory).args(args.split(' ')).arg("--json"));
    assert_eq!(code, expected, "{args}\n{stdout}\n{stderr}");
    serde_json::from_str(&stdout).unwrap()
}

fn directory_with(test: &str) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("test.yaml"), test).unwrap();
    directory
}

#[test]
fn a_round_waits_for_the_election_and_kills_the_node_that_was_deposed() {
    if !can("etcd") {
        return;
    }
    // No election takes only 100 ms, so the plan's clock has to wait.
    let directory = directory_with(&format!(
        "{ETCD}\nnemesis:\n  rounds: {{count: 2, await-leader: [2100ms], rest: 8s}}\n  steps:\n    \
         - {{at: 2s, for: 600ms, do: {{fault: partition, shape: isolate-one, target: 1st-leader}}}}\n    \
         - {{at: 2200ms, for: 200ms, do: {{fault: kill, target: 1st-leader}}}}"
    ));
    let results = json(directory.path(), "run test.yaml", 0);
    let executed = results["executed"].as_array().unwrap();
    assert_eq!(executed.len(), 4, "{executed:?}");
    for [partition, kill] in executed.as_chunks().0 {
        let node = kill["do"]["target"].as_str().unwrap();
        assert_eq!(partition["situation"]["roles"][node], "leader", "{partition}");
        assert_eq!(kill["situation"]["roles"][node], "former-leader", "{kill}");
    }
    let stored = fs::read_to_string(directory.path().join("store/latest/test.yaml")).unwrap();
    assert!(stored.contains("1st-leader") && stored.contains("await-leader"), "{stored}");
}

#[test]
fn rounds_whose_roles_no_node_has_are_no_pass_and_a_focus_moves_clients() {
    if !can("python3") {
        return;
    }
    let mut test: Json = serde_yaml::from_str(include_str!("replica.yaml")).unwrap();
    test["load"]["time-limit"] = "1m".into();
    test["load"]["all-fail-over"] = true.into();
    test["nemesis"]["rounds"] =
        serde_yaml::from_str("{await-leader: [3s], focus: {node: n2, at: 4s, for: 6s}}").unwrap();
    let directory = directory_with(&test.to_string());
    fs::write(directory.path().join("replica.py"), include_str!("replica.py")).unwrap();
    let results = json(directory.path(), "run test.yaml", 2);
    assert!(results["troubles"].to_string().contains("needs a `leader` probe"), "{results}");
    crate::common::assert_tripped(&results, "trouble", "needs a `leader` probe");

    let healed = results["faults"][0]["end_ns"].as_u64().unwrap();
    let history = fs::read_to_string(directory.path().join("store/latest/history.jsonl")).unwrap();
    let events = history.lines().map(|line| serde_json::from_str::<Json>(line).unwrap());
    let in_focus = |event: &Json| {
        event["type"] == "invoke"
            && (3..5).contains(&(event["time"].as_u64().unwrap().saturating_sub(healed) / 1_000_000_000))
    };
    let nodes = Vec::from_iter(events.filter(in_focus).map(|event| event["node"].clone()));
    assert!(!nodes.is_empty() && nodes.iter().all(|node| node == "n2"), "{nodes:?}");
}

#[test]
fn only_a_campaign_of_the_same_test_and_program_keeps_its_evidence() {
    if !can("python3") {
        return;
    }
    let directory = directory_with(include_str!("replica.yaml"));
    let (directory, script) = (directory.path(), directory.path().join("replica.py"));
    fs::write(&script, include_str!("replica.py")).unwrap();
    let reason = json(directory, "explore test.yaml --budget 1s", 2)["reason"].to_string();
    // The second is for a baseline that the budget cut short.
    assert!(["within the budget", "runs had no verdict"].iter().any(|why| reason.contains(why)), "{reason}");
    let plan = json(directory, "explore test.yaml --continue store/latest --dry-run", 0);
    assert!(plan["continues"].is_string() && plan["adapts_jobs"] == false, "{plan}");
    let again = |args: &str| {
        json(directory, &format!("explore test.yaml --budget 1s --continue store/replica-explore{args}"), 2)
    };
    assert_eq!(again("")["is_same_build"], false, "it has no version");
    let test = include_str!("replica.yaml")
        .replace("\nsystem:\n", "\nsystem:\n  version: [sh, -c, 'cat VERSIO?']\n");
    fs::write(directory.join("test.yaml"), test).unwrap();
    for (version, is_same) in [("1", false), ("1", true), ("2", false)] {
        fs::write(directory.join("VERSION"), version).unwrap();
        assert_eq!(again("")["is_same_build"], is_same, "{version}");
    }
    for changed in [" --set bug=exit", " --ignore crashed", ""] {
        assert_eq!(again(changed)["is_same_build"], false, "{changed}");
    }
    fs::write(&script, format!("{}# changed\n", include_str!("replica.py"))).unwrap();
    assert_eq!(again("")["is_same_build"], false);
    json(directory, "explore test.yaml --store new --continue new/replica-explore --dry-run", 0);
    let (code, _, stderr) =
        run(tribunal(directory).args("explore test.yaml --continue store/rpelica-explore".split(' ')));
    assert!(code == 254 && stderr.contains("no such directory"), "{stderr}");
}

mod nightly {
    use super::*;

    #[test]
    fn a_loss_on_an_isolated_primary_gets_a_file_that_fails_again_and_outlives_its_campaign() {
        if !can("redis-server") {
            return;
        }
        let directory = directory_with("{system: redis, workload: set, load: {rate: 50}}");
        let (directory, explore) =
            (directory.path(), "explore test.yaml --faults partition --fail-fast --seed 1");
        let first = json(directory, explore, 1);
        let finding = first["findings"].as_array().unwrap().iter().find(|it| it["finished"] == true).unwrap();
        let file: Json = serde_yaml::from_str(finding["test"].as_str().unwrap()).unwrap();
        let [step] = &file["nemesis"]["steps"].as_array().unwrap()[..] else { panic!("{file}") };
        // Both lose writes, and either may be found first.
        assert!(matches!(step["do"]["shape"].as_str(), Some("isolate-leader" | "leader-deaf")), "{step}");
        let page = fs::read_to_string(directory.join("store/latest/report.html")).unwrap();
        for part in ["partition starts", "is seen to lead", "class=\"s1\"", "of-operation"] {
            assert!(page.contains(part), "{part}");
        }

        let no_time = json(directory, &format!("{explore} --continue store/latest --budget 1s"), 2);
        assert_eq!(no_time["reason"], "a failure was seen, and not confirmed");
        assert!(no_time["unconfirmed"].as_array().unwrap().iter().any(|it| it["test"] == finding["test"]));
        fs::remove_dir_all(directory.join(first["folder"].as_str().unwrap())).unwrap();
        let third = json(directory, &format!("{explore} --continue store/test-explore"), 1);
        assert_eq!(
            (&third["runs"][0]["phase"], &third["progress"]["campaigns"]),
            (&"replay".into(), &3.into())
        );
    }
}
