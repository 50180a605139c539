//! Defects that a campaign could miss because it reuses clusters. The keys of a cluster's second run begin at
//! 1,000,000, and those of its third at 2,000,000.

mod nightly {
    use crate::matrix::{
        commands::{Column, test_file},
        common::{joined, run, tribunal},
    };
    use serde_json::{Value as Json, json};
    use std::fs;
    use tempfile::TempDir;

    const STORE: &str = r#""$0" "$@""#;

    /// The correct store within a shell script, in which `$4` is its log.
    fn wrapped(script: &str) -> Json {
        let mut test: Json = test_file(Column::Explore("probes"), None).parse().unwrap();
        test["system"]["embedded"].as_array_mut().unwrap().splice(..0, ["sh", "-c", script].map(Into::into));
        test["system"]["tolerates"] = json!(["pause", "restart"]);
        test["bounds"]["final-reads"] = "6s".into();
        test
    }

    fn use_workload(test: &mut Json, workload: Json, operations: &[&str]) {
        test["workload"] = workload;
        (test["system"]["claims"], test["system"]["operations"]) = ("linearizable".into(), operations.into());
    }

    #[track_caller]
    fn assert_campaign(test: &Json, expected: i32, text: &str) -> TempDir {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("test.yaml"), test.to_string()).unwrap();
        let words = "explore test.yaml --seed 1 --rate 50 --budget 90s --phases probes --fail-fast";
        let (code, out, err) = run(tribunal(folder.path()).args(words.split(' ')));
        assert!(code == expected && joined(&out).contains(text), "exit code {code}\n{out}{err}");
        folder
    }

    #[test]
    fn the_loss_of_the_oldest_data_is_found() {
        let script = format!(r#"[ ! -f "$4" ] || echo '[[0,null]]' >>"$4"; exec {STORE}"#);
        assert_campaign(&wrapped(&script), 1, "lost");
    }

    #[test]
    fn a_restart_that_rolls_back_the_oldest_counter_is_found() {
        let script = r#"[ ! -f "$4" ] || echo '[[0,1]]' >>"$4"; exec "$0" "$1" counter "$3" "$4""#;
        let mut test = wrapped(script);
        use_workload(&mut test, json!("counter"), &["add", "read"]);
        assert_campaign(&test, 1, "INVALID");
    }

    #[test]
    fn if_operations_remove_data_a_kill_of_all_nodes_gets_a_new_cluster() {
        let mut test = wrapped(&format!("exec {STORE}"));
        let with_deletes = json!({"name": "register", "mix": {"delete": 1}});
        use_workload(&mut test, with_deletes, &["read", "write", "cas", "delete"]);
        test["system"]["tolerates"] = json!(["pause", "kill"]);
        let folder = assert_campaign(&test, 0, "VALID");
        let runs = fs::read_dir(folder.path().join("store/latest/runs/test-explored")).unwrap();
        let logs = runs.filter_map(|run| fs::read_to_string(run.ok()?.path().join("tribunal.log")).ok());
        let (new, reused): (Vec<_>, Vec<_>) = logs.partition(|log| log.contains("preparing run"));
        let kills = |logs: &[String]| logs.iter().any(|log| log.contains("kill"));
        assert!(kills(&new) && !reused.is_empty() && !kills(&reused), "{reused:#?}");
    }

    #[test]
    fn data_that_cannot_be_read_after_a_restart_is_a_finding() {
        // After a restart, the transactions fail that only read the first key of a run.
        let filter = r#"/"value":\[\["r",(0|[0-9]+000000),(null|\[[0-9,]*\])\]\]/s/"ok"/"fail"/"#;
        let script = format!(r#"[ -f "$4" ] || exec {STORE}; {STORE} | sed -uE '{filter}'"#);
        assert_campaign(&wrapped(&script), 1, "reads of acknowledged data fail");
    }

    #[test]
    fn a_crash_before_the_load_of_a_later_run_prevents_a_pass() {
        let script = format!("(sed -u '/1000000/Q5'; [ $? != 5 ] || kill -SEGV $$) | {STORE}");
        assert_campaign(&wrapped(&script), 2, "not confirmed");
    }

    #[test]
    fn a_cluster_that_stops_serving_after_one_run_prevents_a_pass() {
        let script = format!(r#"{STORE} | sed -u '/1000000/,$s/"ok"/"fail"/'"#);
        assert_campaign(&wrapped(&script), 2, "on the cluster of the previous run: no read");
    }

    #[test]
    fn a_store_that_accepts_only_small_keys_or_values_passes() {
        for too_large in [r#""key":[0-9]{7}"#, r#""key":([2-9]|[0-9]{2})[0-9]{6}"#, r#""value":[0-9]{7}"#] {
            let mut test = wrapped(&format!("sed -uE '/{too_large}/d' | {STORE}"));
            use_workload(&mut test, json!("set"), &["add", "read"]);
            test["system"]["tolerates"] = json!(["pause", "restart", "stop"]);
            assert_campaign(&test, 0, "VALID");
        }
    }

    #[test]
    fn data_under_keys_that_no_run_has_written_prevents_a_pass() {
        let script = format!(r#"[ -f "$4" ] || echo '[[2000000,[7]]]' >"$4"; exec {STORE}"#);
        let mut test = wrapped(&script);
        test["system"]["tolerates"] = json!(["pause", "restart", "stop"]);
        assert_campaign(&test, 2, "keys that no run has written hold data");
    }
}
