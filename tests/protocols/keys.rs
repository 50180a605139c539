//! No command changes a user's records, and tests that need small keys still get them.

use crate::protocols::drafts::{Draft, PRIVATE, REGISTER, SET, SHARED};
use std::{fs, net::TcpListener, process::Command};

const QUEUE: &str = r#"
workload: queue
system:
  init: [sh, -c, "echo migrated"]
  enqueue: {post: "/queues/{{ key }}", json: {item: "{{ value }}"}}
  dequeue: {delete: "/queues/{{ key }}", value: body.item}
"#;

const BY_ID: &str = "system.add: {put: '/items/{{ value }}', json: {list: '{{ key }}'}}";
const MIGRATES: &str = "system.init: [sh, -c, 'echo migrated']";
const UNNAMED: [&str; 2] = ["workload.name: null", "workload.mix: null"];

#[track_caller]
fn assert_unharmed(draft: &Draft, command: &str) {
    let harm = fs::read_to_string(draft.0.path().join("own.db.harm")).unwrap_or_default();
    assert!(
        harm.is_empty(),
        "`{command}` wrote to a user's record, or to a key that it had not read:\n{harm}"
    );
}

#[test]
fn a_client_program_spares_the_records_of_a_running_server_despite_a_migration() {
    let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let at = format!("system.at: ['{address}']");
    let unset = ["system.read: null", "system.write: null", "system.start: null", "system.env: null"];
    let set = [&at, MIGRATES, "system.operations: [read, write]", "system.client: [python3, client.py]"];
    let draft = Draft::new(REGISTER, SHARED, "", &[unset, set].concat());
    fs::write(draft.0.path().join("client.py"), include_str!("lists_client.py")).unwrap();
    let mut server = Command::new("python3");
    let mut server =
        server.args(["lists.py", &address, SHARED, "nulls"]).current_dir(&draft.0).spawn().unwrap();
    let (code, output) = draft.execute("try t.yaml");
    server.kill().unwrap();
    server.wait().unwrap();
    assert_eq!(code, 0, "{output}");
    assert_unharmed(&draft, "try");
}

#[test]
fn no_command_changes_the_records_in_a_users_database() {
    let draft = Draft::new(REGISTER, SHARED, "users", &["workload.ops-per-key: 10", "workload.preload: 20"]);
    for (command, text) in [
        ("try t.yaml", "Each operation was understood"),
        ("run t.yaml --seeds 1..2 --jobs 2", "2 runs"),
        ("run t.yaml --rate 0 --time-limit 1s", "closed loop"),
        ("explore t.yaml --phases probes --faults kill --budget 12s", "runs"),
        ("explore t.yaml --phases crash-images --budget 8s", "image"),
        ("bench t.yaml --rates 20 --warm-up 1s --step-time 1s", "served"),
        ("compare t.yaml --base build=1 --new build=2 --budget 10s", "pair"),
    ] {
        let (code, output) = draft.execute(command);
        assert!([0, 2].contains(&code) && output.contains(text), "{command}: exit code {code}\n{output}");
        assert_unharmed(&draft, command);
    }
}

#[test]
fn records_that_the_test_cannot_see_are_left_alone() {
    let wrong_field = "system.read: {get: '/docs/{{ key }}', ok: 'status in [200, 404]', value: body.data}";
    let draft = Draft::new(REGISTER, SHARED, "users", &[wrong_field]);
    draft.assert_ends("run t.yaml", 254, "`value: body.data` of `read` finds nothing");
    assert_unharmed(&draft, "a wrong field");
    let draft = Draft::new(REGISTER, SHARED, "users shapes round", &[]);
    draft.assert_passes();
    assert_unharmed(&draft, "records of another shape");
}

#[test]
fn a_service_that_only_migrates_its_database_keeps_away_from_the_users_queues() {
    let draft = Draft::new(QUEUE, SHARED, "users", &[]);
    draft.assert_passes();
    assert_unharmed(&draft, "run");
}

#[test]
fn values_that_are_ids_name_neither_a_users_records_nor_those_of_an_earlier_run() {
    let draft = Draft::new(SET, SHARED, "users", &[BY_ID]);
    draft.assert_ends("try t.yaml", 0, "Each operation was understood");
    draft.assert_passes();
    assert_unharmed(&draft, "try or run");
}

#[test]
fn concurrent_runs_on_an_empty_database_get_separate_keys() {
    let (code, output) = Draft::new(SET, SHARED, "", &[]).execute("run t.yaml --seeds 1..2 --jobs 2");
    assert!([0, 2].contains(&code) && output.contains("2 runs") && !output.contains("INVALID"), "{output}");
}

#[test]
fn a_service_that_has_only_small_keys_gets_them() {
    for traits in ["small", "fragile", "prepared"] {
        Draft::new(REGISTER, PRIVATE, traits, &[]).assert_passes();
    }
}

mod nightly {
    use super::*;

    #[test]
    fn try_finds_the_small_keys_too() {
        for traits in ["small", "fragile", "prepared"] {
            Draft::new(REGISTER, PRIVATE, traits, &[]).assert_ends(
                "try t.yaml",
                0,
                "Each operation was understood",
            );
        }
    }

    #[test]
    fn small_keys_that_hold_records_are_skipped() {
        let draft = Draft::new(REGISTER, SHARED, "users small", &[]);
        draft.assert_passes();
        assert_unharmed(&draft, "run");
    }

    #[test]
    fn small_keys_with_records_of_another_shape_are_skipped() {
        let draft = Draft::new(REGISTER, SHARED, "users small shapes", &[]);
        draft.execute("try t.yaml");
        draft.assert_passes();
        assert_unharmed(&draft, "try or run");
    }

    #[test]
    fn an_operation_that_only_looks_like_a_read_gets_no_small_key() {
        let operations =
            "workload.operations: {write: {value: unique}, clear: {}, read: {holds: result != 0}}";
        let clear = "system.clear: {put: '/docs/{{ key }}', json: {value: null}}";
        let draft = Draft::new(
            REGISTER,
            SHARED,
            "users",
            &["workload.name: null", "workload.mix: null", operations, clear],
        );
        let (code, output) = draft.execute("run t.yaml");
        assert!([0, 2].contains(&code), "{output}");
        let harm = fs::read_to_string(draft.0.path().join("own.db.harm")).unwrap_or_default();
        assert!(harm.lines().all(|line| line.len() > "PUT /docs/1000".len()), "{harm}");
    }

    #[test]
    fn templates_may_map_the_keys_to_a_few_names() {
        let named = REGISTER.replace("{{ key }}", "{{ [7, 8, 9][key]|default(6) }}");
        Draft::new(&named, PRIVATE, "", &["workload.keys: 3", "workload.ops-per-key: 100000"])
            .assert_passes();
    }

    #[test]
    fn queues_that_must_be_declared_get_the_small_keys_until_one_has_a_message() {
        Draft::new(QUEUE, SHARED, "declared", &[]).assert_passes();
        let draft = Draft::new(QUEUE, SHARED, "declared users", &[]);
        draft.assert_ends("run t.yaml", 254, r#"response 200 {"item": 4711}"#);
        assert_eq!(fs::read_to_string(draft.0.path().join("own.db.harm")).unwrap(), "DELETE /queues/1\n");
    }

    #[test]
    fn ids_stay_random_in_crash_images_and_become_small_if_they_must() {
        let draft = Draft::new(SET, SHARED, "users", &[BY_ID]);
        let (code, output) = draft.execute("explore t.yaml --phases crash-images --budget 15s");
        assert!([0, 2].contains(&code), "{output}");
        assert_unharmed(&draft, "explore");
        Draft::new(SET, PRIVATE, "narrow", &[BY_ID]).assert_passes();
    }

    #[test]
    fn a_bank_on_random_keys_is_not_accused() {
        let test =
            "{workload: bank, system: {client: [python3, client.py], operations: [cas, txn, transfer]}}";
        let draft = Draft::new(test, SHARED, "", &[]);
        fs::write(draft.0.path().join("client.py"), include_str!("lists_client.py")).unwrap();
        draft.assert_passes();
        let history = fs::read_to_string(draft.0.path().join("store/latest/history.jsonl")).unwrap();
        assert!(!history.contains(r#""key":0"#), "{history}");
    }

    #[test]
    fn records_that_init_has_filled_alike_are_tested() {
        let operations = "workload.operations: {write: {value: 1..5}, read: {holds: result.value != 0}}";
        let read = "system.read: {get: '/docs/{{ key }}', ok: 'status in [200, 404]', value: body}";
        let draft =
            Draft::new(REGISTER, SHARED, "nulls", &[UNNAMED[0], UNNAMED[1], operations, read, MIGRATES]);
        let (code, output) = draft.execute("run t.yaml");
        assert!([0, 2].contains(&code), "{output}");
        assert!(fs::read_to_string(draft.0.path().join("own.db.harm")).unwrap().contains("PUT /docs/0\n"));
    }

    #[test]
    fn records_in_a_nodes_own_data_are_tested_whatever_else_init_has_put_into_them() {
        let operations = "workload.operations: {write: {value: 1..5}, read: {holds: result != 0}}";
        let draft = Draft::new(REGISTER, PRIVATE, "nulls", &[UNNAMED[0], UNNAMED[1], operations, MIGRATES]);
        draft.assert_passes();
        let history = fs::read_to_string(draft.0.path().join("store/latest/history.jsonl")).unwrap();
        assert!(history.contains(r#""key":0"#), "{history}");
    }

    #[test]
    fn accounts_that_exist_already_need_consent() {
        let holds = [
            UNNAMED[0],
            UNNAMED[1],
            "workload.operations: {write: {value: 1..5}, read: {holds: result >= 0}}",
        ];
        let read = "system.read: {get: '/docs/{{ key }}', value: body.value}";
        let counter = [
            "workload.name: g-counter",
            "workload.mix: null",
            "system.write: null",
            "system.add: {put: '/docs/{{ key }}', json: {value: '{{ value }}'}}",
        ];
        for changes in [&holds[..], &counter] {
            let draft = Draft::new(REGISTER, SHARED, "accounts", &[changes, &[read]].concat());
            draft.assert_refused("`allow-side-effects: true`");
            assert_unharmed(&draft, "try or run");
        }
        let allowed = [&holds[..], &[read, "system.allow-side-effects: true"]].concat();
        let (code, output) = Draft::new(REGISTER, SHARED, "accounts", &allowed).execute("run t.yaml");
        assert!([0, 2].contains(&code), "{output}");
    }

    #[test]
    fn records_that_read_as_empty_are_not_taken_for_prepared_keys() {
        let draft = Draft::new(REGISTER, SHARED, "nulls", &[MIGRATES]);
        draft.assert_passes();
        assert_unharmed(&draft, "run");
    }

    #[test]
    fn a_client_program_that_reads_a_record_as_empty_does_not_get_its_key() {
        let client = [
            "system.read: null",
            "system.write: null",
            "system.operations: [read, write]",
            "system.client: [python3, client.py]",
        ];
        for init in [&[][..], &[MIGRATES]] {
            let draft = Draft::new(REGISTER, SHARED, "nulls", &[&client[..], init].concat());
            fs::write(draft.0.path().join("client.py"), include_str!("lists_client.py")).unwrap();
            draft.assert_passes();
            assert_unharmed(&draft, "run");
        }
    }

    #[test]
    fn a_declared_queue_leaves_the_users_messages_too() {
        let changes = [
            "workload.initial: []",
            "workload.operations: {enqueue: {value: unique, next: 'state + [value]'}, \
             dequeue: {returns: 'state[0] if state else none', next: 'state[1:]'}}",
        ];
        let draft = Draft::new(QUEUE, SHARED, "users", &changes);
        draft.assert_passes();
        assert_unharmed(&draft, "run");
        Draft::new(QUEUE, PRIVATE, "users", &changes).assert_ends("run t.yaml", 254, "has not sent");
    }

    #[test]
    fn shrinking_changes_no_record() {
        let kill = "nemesis.steps: [{at: 1s, for: 300ms, do: {fault: kill, target: n1}}]";
        let draft = Draft::new(SET, SHARED, "users capped", &["system.failover: 1s", kill]);
        draft.assert_ends("run t.yaml", 1, "lost");
        let (_, output) = draft.execute("shrink store/latest --budget 40s");
        assert!(output.contains("lost"), "{output}");
        assert_unharmed(&draft, "shrink");
    }
}
