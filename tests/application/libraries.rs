//! Embedded programs as several nodes, on one directory or beside a server.

use crate::common::{assert_passed_unless_starved, can, joined, results, run, tribunal};
use serde_json::Value as Json;
use std::fs;

const SHARED: &str = include_str!("../../examples/engines/sqlite-shared.yaml");
const POWER_FAILURE: &str = "{fault: power-failure, target: n2}";

/// The results of a test that has the files of the embedded starter.
fn execute(test: &str, faults: &[&str], is_correct: bool) -> Json {
    let directory = tempfile::tempdir().unwrap();
    assert_eq!(run(tribunal(directory.path()).args(["init", "embedded"])).0, 0);
    fs::write(directory.path().join("t.yaml"), test).unwrap();
    let flags = [
        "run",
        "t.yaml",
        "--seed",
        "1",
        "--rate",
        "40",
        "--nemesis",
        &crate::application::jobs::plan(faults),
    ];
    let (code, stdout, stderr) =
        run(tribunal(directory.path()).args(flags).env("PATH", crate::application::path()));
    let output = joined(&(stdout + &stderr));
    if is_correct {
        // A power failure has no effect if all was synced.
        assert_passed_unless_starved(directory.path(), code, &["fault-without-effect"], &output);
    } else {
        assert_eq!(code, 1, "{output}");
    }
    results(directory.path())
}

#[test]
fn a_shared_directory_is_set_up_once_and_a_trigger_fires_for_any_of_its_nodes() {
    let test = format!("{SHARED}  before: [mkdir, '{{{{ node.data }}}}/once']\n");
    let results = execute(&test, &["{fault: kill, target: n3, when: {call: sync}}"], true);
    assert!(results["triggers"]["fired"][0]["node"] == "n3" && results["faults"][0]["on"] == "n3");
}

mod nightly {
    use super::*;

    #[test]
    fn a_power_failure_takes_down_all_users_of_a_directory_even_if_the_test_does_not_name_them() {
        if !can("fuse", hosts::machine::fuse()) {
            return;
        }
        let unnamed = SHARED
            .replace("shared-directory: true", "shared-directory: false")
            .replace("embedded: [", "embedded: [env, 'TRIBUNAL_DATA={{ node.data }}/../n1', ");
        assert_eq!(execute(&unnamed, &[POWER_FAILURE], true)["faults"][0]["on"], "n1 n2 n3");
        let unsynced = SHARED.replace("synchronous: full", "synchronous: 'off'");
        assert_eq!(execute(&unsynced, &[POWER_FAILURE], false)["faults"][0]["on"], "n1 n2 n3");
    }

    #[test]
    fn a_message_of_one_node_of_an_embedded_role_triggers_a_fault() {
        let test = r#"
workload: unique-ids
load: {clients: 4, time-limit: 5s, op-timeout: 10s}
system:
  name: ids
  operations: [generate]
  roles:
    db: {start: [redis-server, --port, "{{ node.main|port }}", --dir, "{{ node.data }}"]}
    library:
      nodes: 2
      embedded:
        - python3
        - -c
        - |
          import embedded, redis
          embedded.settings()
          db = redis.Redis("127.0.0.1", {{ roles.db[0].main|port }})
          embedded.serve(lambda op: dict(value=db.incr("id")))
"#;
        let results = execute(
            test,
            &["{fault: drop-reply, with: close, when: {request: INCR*, from: library2}}"],
            true,
        );
        assert_eq!(results["faults"][0]["on"], "library2");
    }
}
