//! What a node's log may excuse, and what `explore` makes of a node that stays down.

use super::{command, directory, results};
use serde_json::{Value as Json, json};
use std::fs;
use tempfile::TempDir;

/// The store, which is killed at these seconds.
fn store(bug: &str, kills: &[u32]) -> TempDir {
    let steps = kills
        .iter()
        .map(|at| json!({"at": format!("{at}s"), "for": "100ms", "do": {"fault": "kill", "target": "n1"}}));
    let mut test = json!({
        "workload": {"name": "register", "mix": {"cas": 0}},
        "cluster": {"nodes": 1},
        "load": {"clients": 4, "rate": 30, "time-limit": "12s", "op-timeout": "5s"},
        "nemesis": {"one-at-a-time": true, "steps": steps.collect::<Json>()},
        "system": {
            "name": "store",
            "failover": "1s",
            "tolerates": ["kill"],
            "start": ["python3", "tests/store.py", "{{ node.main }}", "{{ node.data }}", bug],
            "read": {"get": "/{{ key }}", "value": "body"},
            "write": {"put": "/{{ key }}", "json": "{{ value }}"},
        },
    });
    test.as_object_mut().unwrap().retain(|key, _| key != "nemesis" || !kills.is_empty());
    let dir = directory(&test.to_string());
    fs::write(dir.path().join("tests/store.py"), include_str!("banner_store.py")).unwrap();
    dir
}

#[test]
fn a_line_that_a_successful_start_printed_excuses_no_exit() {
    for (bug, kills) in [("corrupt", &[1][..]), ("recovered-once", &[1, 6])] {
        let dir = store(bug, kills);
        let (code, output) = command(dir.path(), "run tests/t.yaml --seed 1");
        assert_eq!(code, 1, "{bug}: {output}");
        assert_eq!(results(dir.path())["checkers"]["restarts"]["anomalies"][0]["name"], "does-not-restart");
    }
}

mod nightly {
    use super::*;

    fn explore(dir: &TempDir, phases: &str) -> (i32, Json) {
        let flags = format!("explore tests/t.yaml --seed 1 --budget 1m --fail-fast --phases {phases}");
        let (code, _) = command(dir.path(), &flags);
        (
            code,
            serde_json::from_slice(&fs::read(dir.path().join("store/latest/explore.json")).unwrap()).unwrap(),
        )
    }

    #[test]
    fn explore_shows_a_node_that_stays_down_and_does_not_pass() {
        let dir = store("stale-lock", &[]);
        let (code, campaign) = explore(&dir, "probes");
        assert!(code == 2 && campaign["reason"].as_str().unwrap().contains("stayed down"), "{campaign:#}");
        let page = fs::read_to_string(dir.path().join("store/latest/report.html")).unwrap();
        assert!(page.contains("fatal: the lock is held</pre>"), "{page}");
    }

    #[test]
    fn a_node_that_stays_down_before_the_first_crash_image_is_shown_with_its_log() {
        let dir = store("stale-lock", &[]);
        let (code, campaign) = explore(&dir, "crash-images");
        assert!(code == 2 && campaign["outages"][0]["cause"] == "system", "{campaign:#}");
        let page = fs::read_to_string(dir.path().join("store/latest/report.html")).unwrap();
        assert!(page.contains("the lock is held</pre>") && !page.contains("the lock is held</td>"), "{page}");
    }

    #[test]
    fn the_file_of_a_finding_behind_a_banner_fails_under_run() {
        let dir = store("corrupt", &[]);
        let (code, campaign) = explore(&dir, "probes");
        assert_eq!(code, 1, "{campaign:#}");
        let file = campaign["findings"][0]["test_file"].as_str().unwrap();
        let (code, output) = command(dir.path(), &format!("run store/latest/{file}"));
        assert_eq!(code, 1, "{output}");
    }

    #[test]
    fn a_stale_lock_after_such_a_line_is_unknown_and_an_outage_of_the_system() {
        let dir = store("stale-lock", &[1]);
        let (code, output) = command(dir.path(), "run tests/t.yaml --seed 1");
        assert!(
            code == 2 && output.contains("stale lock") && output.contains("the lock is held"),
            "{output}"
        );
        crate::common::assert_tripped(&results(dir.path()), "trouble", "stale lock");
        let tripped = results(dir.path())["checkers"]["guards"]["stats"]["tripped"].clone();
        let outages =
            Vec::from_iter(tripped.as_array().unwrap().iter().filter(|guard| guard["outage"] == true));
        assert!(!outages.is_empty() && outages.iter().all(|guard| guard["cause"] == "system"), "{tripped:#}");
        assert!(tripped.as_array().unwrap().iter().all(|guard| guard["cause"].is_string()), "{tripped:#}");
    }
}
