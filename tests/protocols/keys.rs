//! No command changes a user's records, and a test that needs small keys is told which line to add.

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
const BY_OTHER_NAME: &str = "system.add: {post: '/lists/{{ key }}', json: {member: '{{ value }}'}}";
const CONSENT: &str = "system.allow-side-effects: true";
const RECORDS: &str = "system.has-records: true";
const ADVICE: &str = "add `allow-side-effects: true` to `system`";
const UNNAMED: [&str; 2] = ["workload.name: null", "workload.mix: null"];

#[track_caller]
fn assert_unharmed(draft: &Draft, command: &str) {
    let harm = fs::read_to_string(draft.0.path().join("own.db.harm")).unwrap_or_default();
    assert!(
        harm.is_empty(),
        "`{command}` wrote to a user's record, or to a key that it had not read:\n{harm}"
    );
}

/// The draft of a client program, with this `operations` line and further changes.
fn with_client(base: &str, operations: &str, changes: &[&str]) -> Draft {
    let client = [
        "system.read: null",
        "system.write: null",
        "system.add: null",
        "system.client: [python3, client.py]",
    ];
    let draft = Draft::new(base, SHARED, "users", &[&client[..], &[operations], changes].concat());
    fs::write(draft.0.path().join("client.py"), include_str!("lists_client.py")).unwrap();
    draft
}

/// Neither the terminal nor the store has what the user's keys hold.
#[track_caller]
fn assert_unquoted(draft: &Draft, command: &str, expected: i32, text: &str) {
    let (code, output) = draft.execute(command);
    assert!(code == expected && output.contains(text), "{command}: exit code {code}\n{output}");
    let stored =
        Command::new("grep").args(["-r", "card-of-ada", "store"]).current_dir(&draft.0).output().unwrap();
    assert!(!output.contains("card-of-ada") && stored.stdout.is_empty(), "{output}\n{stored:?}");
}

#[test]
fn no_command_changes_the_records_in_a_users_database() {
    let draft =
        Draft::new(REGISTER, SHARED, "users", &[RECORDS, "workload.ops-per-key: 10", "workload.preload: 20"]);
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
    // These look as if they had data of their own, and as if `init` prepared the small keys.
    let hints = [
        "system.init: [sh, -c, 'for key in $(seq 0 4); do :; done']",
        "system.env: {UPLOADS: '{{ node.data }}'}",
    ];
    let with =
        |change| [&hints[..], &[change, RECORDS, "system.settings: null", "load.time-limit: 1s"]].concat();
    for (name, draft) in [
        ("registers", Draft::new(REGISTER, SHARED, "users", &with("workload.keys: 5"))),
        ("ids in a path", Draft::new(SET, SHARED, "users", &with(BY_ID))),
        ("ids under another name", Draft::new(SET, SHARED, "users", &with(BY_OTHER_NAME))),
        ("a queue", Draft::new(QUEUE, SHARED, "users", &with("load.clients: 4"))),
        ("a client program", with_client(SET, "system.operations: [add, read]", &with("workload.keys: 2"))),
    ] {
        draft.assert_ends("try t.yaml", 0, "Each operation");
        draft.assert_passes();
        assert_unharmed(&draft, name);
    }
}

#[test]
fn a_service_that_has_only_small_keys_is_refused_until_the_test_allows_them() {
    Draft::new(REGISTER, PRIVATE, "fragile", &[]).assert_refused(ADVICE);
    let refused = Draft::new(SET, SHARED, "users narrow", &[BY_ID]);
    refused.assert_refused(ADVICE);
    assert_unharmed(&refused, "a refusal");
    let allowed = Draft::new(REGISTER, SHARED, "used small", &[CONSENT]);
    assert_unquoted(&allowed, "try t.yaml", 0, "Each operation was understood");
    allowed.assert_passes();
    assert_unharmed(&allowed, "a run on the empty ones");
    allowed.assert_ends("run t.yaml --seeds 1..2 --jobs 2", 254, "`shares-nothing: true`");
}

#[test]
fn what_a_key_held_before_the_run_is_never_quoted() {
    let unreadable = "system.read: {get: '/docs/{{ key }}', value: body}";
    for changes in [&[][..], &[unreadable], &[CONSENT]] {
        let draft = Draft::new(REGISTER, SHARED, "ignores", &[changes, &["bounds.set-up: 5s"]].concat());
        assert_unquoted(&draft, "try t.yaml", 2, "before any write");
        assert_unquoted(&draft, "run t.yaml", 254, "before any write");
        assert_unharmed(&draft, "a refusal");
    }
}

#[test]
fn records_that_the_test_cannot_see_are_left_alone() {
    let wrong_field = "system.read: {get: '/docs/{{ key }}', ok: 'status in [200, 404]', value: body.data}";
    let draft = Draft::new(REGISTER, SHARED, "users", &[wrong_field]);
    draft.assert_ends("run t.yaml", 254, "`value: body.data` of `read` finds nothing");
    assert_unharmed(&draft, "a wrong field");
    for traits in ["users shapes round", "users round"] {
        let draft = Draft::new(REGISTER, SHARED, traits, &[RECORDS]);
        draft.assert_passes();
        assert_unharmed(&draft, traits);
        let results = fs::read_to_string(draft.0.path().join("store/latest/results.json")).unwrap();
        assert!(results.contains("were left out"), "{results}");
    }
}

#[test]
fn concurrent_runs_on_an_empty_database_get_separate_keys() {
    let (code, output) = Draft::new(SET, SHARED, "", &[]).execute("run t.yaml --seeds 1..2 --jobs 2");
    assert!([0, 2].contains(&code) && output.contains("2 runs") && !output.contains("INVALID"), "{output}");
}

#[test]
fn requests_without_the_whole_key_replace_and_remove_nothing() {
    let single = ["workload.keys: 1", "workload.ops-per-key: 100000"];
    let queue = QUEUE.replace("workload: queue", "workload: {name: queue}");
    let declared = [
        "workload.initial: null",
        "workload.operations: {write: {value: unique, next: value}, read: {returns: state}}",
    ];
    let declared = [&single[..], &UNNAMED, &declared].concat();
    for (base, key, changes) in [
        (&*queue, "1", &single[..]),
        (&*queue, "{{ key % 8 }}", &[]),
        (
            &*queue,
            "{{ key }}",
            &["system.dequeue: {delete: /queues/1, value: body.item if body.queue == key}"],
        ),
        (
            &*queue,
            "{{ key }}",
            &["system.dequeue: [{delete: /queues/1, value: body.item}, {post: '/acks/{{ key }}'}]"],
        ),
        (
            SET,
            "{{ key }}",
            &[
                UNNAMED[0],
                BY_ID,
                "workload.operations: {add: {value: 1..5}, read: {holds: result|length < 6}}",
            ],
        ),
        // The record 3 is archived, so that it reads as missing.
        (REGISTER, "3", &single),
        (REGISTER, "3", &declared),
        (REGISTER, "{{ key % 30 * 3 * settings.build }}", &[]),
    ] {
        let draft = Draft::new(&base.replace("{{ key }}", key), SHARED, "users", changes);
        draft.assert_refused("does not send the whole key");
        let harm = fs::read_to_string(draft.0.path().join("own.db.harm")).unwrap_or_default();
        assert!(harm.lines().all(|line| line.starts_with("GET")), "{key}: {harm}");
    }
}

#[test]
fn a_response_with_the_records_of_all_keys_is_not_shown() {
    let all = "system.read: {get: /all/0, value: \"(body['/docs/' ~ key] or '0')|int or none\"}";
    let draft = Draft::new(REGISTER, SHARED, "", &[all]);
    assert_unquoted(&draft, "try t.yaml", 0, "not shown");
    assert_unquoted(&draft, "run t.yaml", 0, "VALID");
    let filtered =
        "system.read: {get: '/all/0?key={{ key }}', value: \"(body['/docs/' ~ key] or '0')|int or none\"}";
    let patches = "system.write: {post: /all/0, json: {'/docs/{{ key }}': '{{ value }}'}}";
    assert_unquoted(&Draft::new(REGISTER, SHARED, "", &[filtered, patches]), "try t.yaml", 0, "not shown");
    let replaces = "system.write: {put: /all/0, json: {'{{ key }}': '{{ value }}'}}";
    Draft::new(REGISTER, SHARED, "", &[all, replaces]).assert_refused("does not send the whole key");
    for shape in [0, 1] {
        let unfiltered =
            format!("system.read: {{get: '/notes/{shape}?list={{{{ key }}}}', value: body.results}}");
        assert_unquoted(&Draft::new(SET, SHARED, "", &[&unfiltered]), "run t.yaml", 254, r#"{"notes": "#);
    }
}

#[test]
fn messages_of_another_shape_end_the_warm_up() {
    for value in ["body.item", "body.item|default(none)", "none if body.empty else body.item"] {
        let draft = Draft::new(&QUEUE.replace("body.item", value), SHARED, "ignorant", &[]);
        assert_unquoted(&draft, "run t.yaml", 254, "recognise it by one of its fields");
        assert_eq!(fs::read_to_string(draft.0.path().join("own.db.harm")).unwrap().lines().count(), 2);
    }
}

#[test]
fn an_empty_queue_may_give_a_different_response_each_time() {
    Draft::new(QUEUE, PRIVATE, "stamped", &[]).assert_passes();
    let small = Draft::new(QUEUE, PRIVATE, "stamped", &[CONSENT]);
    small.assert_ends("try t.yaml", 2, "`value: none if body.empty else body.item`");
    let advised = QUEUE.replace("body.item", "none if body.empty else body.item");
    Draft::new(&advised, PRIVATE, "stamped", &[CONSENT]).assert_ends("try t.yaml", 0, "Each operation");
}

#[test]
fn keys_at_which_the_system_is_wrong_are_not_just_left_out() {
    Draft::new(REGISTER, PRIVATE, "bleeding", &[]).assert_refused("what was written to another key");
    for (traits, text) in
        [("flaky", "gave no result"), ("misdirected", "gave no result"), ("zeros", "returned 0")]
    {
        Draft::new(REGISTER, PRIVATE, traits, &["bounds.set-up: 5s"]).assert_ends("run t.yaml", 2, text);
    }
}

#[test]
fn data_at_an_unwritten_key_prevents_a_pass_until_the_test_says_that_it_has_records() {
    // With `round`, the record is at the candidate for the first key.
    for traits in ["users", "round"] {
        let draft = Draft::new(REGISTER, SHARED, traits, &[]);
        assert_unquoted(&draft, "run t.yaml", 2, "add `has-records: true` to `system`");
        assert_unharmed(&draft, traits);
    }
    let zeros = Draft::new(REGISTER, PRIVATE, "zeros", &[RECORDS]);
    zeros.assert_ends("run t.yaml", 2, "returned 0");
}

#[test]
fn a_sum_that_only_random_values_overflow_is_no_violation() {
    let test = r#"
workload:
  initial: 0
  operations: {deposit: {value: unique, next: state + value}, read: {returns: state}}
system:
  deposit: {post: "/sums/{{ key }}", json: {amount: "{{ value }}"}}
  read: {get: "/sums/{{ key }}", value: body.value}
"#;
    Draft::new(test, PRIVATE, "wraps", &[]).assert_refused(ADVICE);
    Draft::new(test, PRIVATE, "raises", &[]).assert_refused(ADVICE);
    let one_key = ["workload.keys: 1"];
    for (kind, limit) in [("stops", "stopped at 9999999999"), ("capped", "stopped at 12000000000")] {
        Draft::new(test, PRIVATE, kind, &one_key).assert_ends("run t.yaml", 2, limit);
    }
    Draft::new(test, PRIVATE, "rounds", &one_key).assert_ends("run t.yaml", 1, "INVALID");
    let limited = test.replace("state + value", "state + value if value < 1000 else state");
    Draft::new(&limited, PRIVATE, "", &[]).assert_refused("`deposit` would never change the state");
    Draft::new(test, PRIVATE, "wraps", &[CONSENT]).assert_passes();
    Draft::new(test, PRIVATE, "", &[]).assert_passes();
}

#[test]
fn try_does_not_release_a_lock_that_it_was_refused() {
    let test = "{workload: lock, system: {acquire: {put: '/locks/{{ key }}'}, release: {delete: '/locks/{{ key }}'}}}";
    let draft = Draft::new(test, SHARED, "", &["bounds.set-up: 3s"]);
    let (_, output) = draft.execute("try t.yaml");
    assert!(output.contains("response 409"), "{output}");
    assert_unharmed(&draft, "try");
}

mod nightly {
    use super::*;

    #[test]
    fn a_fixed_record_is_not_overwritten_without_a_model_either() {
        let operations = "workload.operations: {write: {value: 1..5}, read: {holds: result != 0}}";
        let test = REGISTER.replace("{{ key }}", "1");
        let draft = Draft::new(&test, SHARED, "used", &[UNNAMED[0], UNNAMED[1], operations]);
        assert_unquoted(&draft, "run t.yaml", 254, ADVICE);
        assert_unharmed(&draft, "run");
    }

    #[test]
    fn a_queue_that_shortens_keys_or_values_is_not_accused() {
        for (whole, short) in
            [("{{ key }}", "{{ key // 100 }}"), ("{{ value }}", "{{ value // 64 * 64 + 2 }}")]
        {
            Draft::new(&QUEUE.replace(whole, short), PRIVATE, "", &[]).assert_refused(ADVICE);
        }
    }

    #[test]
    fn a_client_program_spares_the_records_of_a_running_server() {
        let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
        let at = format!("system.at: ['{address}']");
        let changes = [&at, MIGRATES, RECORDS, "system.start: null", "system.env: null"];
        let draft = with_client(REGISTER, "system.operations: [read, write]", &changes);
        let mut server = Command::new("python3");
        let mut server =
            server.args(["lists.py", &address, SHARED, "users"]).current_dir(&draft.0).spawn().unwrap();
        let (code, output) = draft.execute("try t.yaml");
        server.kill().unwrap();
        server.wait().unwrap();
        assert_eq!(code, 0, "{output}");
        assert_unharmed(&draft, "try");
    }

    #[test]
    fn each_way_of_rejecting_random_numbers_leads_to_the_same_line() {
        for (base, traits) in
            [(REGISTER, "small"), (REGISTER, "fragile"), (REGISTER, "prepared"), (QUEUE, "declared")]
        {
            Draft::new(base, PRIVATE, traits, &["bounds.set-up: 12s"]).assert_refused(ADVICE);
            let allowed = Draft::new(base, PRIVATE, traits, &[CONSENT]);
            allowed.assert_ends("try t.yaml", 0, "Each operation was understood");
            allowed.assert_passes();
        }
        Draft::new(REGISTER, PRIVATE, "rounds", &[]).assert_refused(ADVICE);
        let operations = "workload.operations: {write: {value: unique, next: value}, read: {returns: state}}";
        Draft::new(REGISTER, PRIVATE, "rounds", &[UNNAMED[0], UNNAMED[1], operations]).assert_refused(ADVICE);
        let late = ["system.claims: eventual", "bounds.set-up: 5s", "bounds.settle: 5s"];
        Draft::new(SET, PRIVATE, "prepared", &late).assert_ends("run t.yaml", 254, ADVICE);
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
        let few = ["workload.keys: 3", "workload.ops-per-key: 100000", CONSENT];
        Draft::new(&named, PRIVATE, "", &few[..2]).assert_ends("run t.yaml", 254, ADVICE);
        Draft::new(&named, PRIVATE, "", &few).assert_passes();
    }

    #[test]
    fn a_small_queue_with_a_message_is_refused() {
        let draft = Draft::new(QUEUE, SHARED, "declared used", &[CONSENT]);
        assert_unquoted(&draft, "run t.yaml", 254, "has not sent");
        assert_eq!(fs::read_to_string(draft.0.path().join("own.db.harm")).unwrap(), "DELETE /queues/1\n");
    }

    #[test]
    fn ids_stay_random_in_crash_images() {
        let draft = Draft::new(SET, SHARED, "users", &[BY_ID]);
        let (code, output) = draft.execute("explore t.yaml --phases crash-images --budget 15s");
        assert!([0, 2].contains(&code), "{output}");
        assert_unharmed(&draft, "explore");
        Draft::new(SET, PRIVATE, "narrow", &[BY_ID, CONSENT]).assert_passes();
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
            draft.assert_refused(ADVICE);
            assert_unharmed(&draft, "try or run");
        }
        let allowed = [&holds[..], &[read, CONSENT]].concat();
        let (code, output) = Draft::new(REGISTER, SHARED, "accounts", &allowed).execute("run t.yaml");
        assert!([0, 2].contains(&code), "{output}");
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
        Draft::new(QUEUE, PRIVATE, "used", &[&changes[..], &[CONSENT]].concat()).assert_ends(
            "run t.yaml",
            254,
            "has not sent",
        );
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
