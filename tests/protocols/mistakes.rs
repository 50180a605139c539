//! A mistake in a test of a correct store ends in a refusal or an unknown verdict that names it.

use crate::common::{joined, run, tribunal};
use serde_json::{Value as Json, json};
use std::fs;

/// Runs a command on the test of `store.py` with some keys replaced, given as `SECTION.KEY: YAML`.
fn changed(command: &str, changes: &[&str]) -> (i32, String, tempfile::TempDir) {
    let mut test: Json = serde_yaml::from_str(include_str!("store.yaml")).unwrap();
    for (path, value) in changes.iter().map(|change| change.split_once(": ").unwrap()) {
        let (section, key) = path.split_once('.').unwrap();
        match serde_yaml::from_str(value).unwrap() {
            Json::Null => drop(test[section].as_object_mut().unwrap().remove(key)),
            value => test[section][key] = value,
        }
    }
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("test.yaml"), serde_json::to_string_pretty(&test).unwrap()).unwrap();
    fs::write(directory.path().join("store.py"), include_str!("store.py")).unwrap();
    let (code, stdout, stderr) =
        run(tribunal(directory.path()).env("PASSWORD", "open-sesame").args([command, "test.yaml"]));
    (code, joined(&(stdout + &stderr)), directory)
}

fn assert_ends(command: &str, changes: &[&str], expected: i32, text: &str) {
    let (code, output, _) = changed(command, changes);
    assert!(code == expected && output.contains(text), "{command} {changes:?}: exit code {code}\n{output}");
}

#[test]
fn run_refuses_a_wrong_mapping_and_try_finds_it() {
    assert_ends("try", &[], 0, "Each operation was understood");
    assert_ends("run", &[], 0, "VALID");
    let cas = |rest: &str| format!("system.cas: {{put: '/kv?key={{{{ key }}}}', {rest}}}");
    let sent = "json: {expected: '{{ expected }}', value: '{{ new }}'}";
    let misspelt = [
        "system.read: {get: '/kv?kye={{ key }}', value: body.value}",
        "system.write: {put: '/kv?kye={{ key }}', json: {value: '{{ value }}'}}",
        "system.cas: null",
        "workload.mix: {cas: 0}",
    ];
    for (changes, of_run, of_try) in [
        (
            &["system.read: {get: '/kv?key={key}', value: body.value}"][..],
            "`read` never uses `key`",
            "never uses `key`",
        ),
        (
            &[&cas("json: {value: '{{ new }}'}, swapped: true")],
            "never uses `expected`",
            "never uses `expected`",
        ),
        (&[&cas(&format!("{sent}, swapped: body.written, found: new"))], "`found` is", "but `found` is"),
        (&misspelt, "returns what was written to key", "returns what was written to key"),
        (&[&cas(&format!("{sent}, swapped: true"))], "a `cas` that changed nothing", "`swapped` is true"),
        (
            &[&cas("json: {expected: '{{ expected or 0 }}', value: '{{ new }}'}, swapped: body.written")],
            "does not swap on a missing key",
            "the key held nil, but `swapped` is false",
        ),
        (
            &["system.read: {get: '/kv?key={{ key }}', value: body if body.value}"],
            "cannot be read",
            "cannot be read",
        ),
    ] {
        assert_ends("run", changes, 254, of_run);
        let (code, output, _) = changed("try", changes);
        assert!([2, 254].contains(&code) && output.contains(of_try), "{changes:?}: {output}");
    }
}

#[test]
fn a_single_register_needs_no_key() {
    let single = [
        "system.read: {get: /kv, value: body.value}",
        "system.write: {put: /kv, json: {value: '{{ value }}'}}",
        "system.allow-side-effects: true",
    ];
    let workload = ["workload.mix: {cas: 0}", "workload.keys: 1", "workload.ops-per-key: 100000"];
    assert_ends("run", &[&single[..], &workload].concat(), 0, "VALID");
}

#[test]
fn a_client_that_responds_twice_is_named() {
    let requests = ["system.read: null", "system.write: null", "system.cas: null", "workload.mix: {cas: 0}"];
    let with = |more: &[&str], code, text| assert_ends("run", &[&requests[..], more].concat(), code, text);
    with(&["system.client: [python3, store.py, client, once]"], 0, "VALID");
    // In a closed loop, the next request is sent before the surplus response arrives.
    for rate in ["load.rate: 60", "load.rate: 0"] {
        with(
            &["system.client: [python3, store.py, client, twice]", rate, "load.max-wait: null"],
            254,
            "client twice` printed more responses",
        );
    }
}

#[test]
fn a_conditional_without_else_makes_only_a_violation_unknown() {
    let with = |next: &str, code| {
        let claim = json!({"value": "unique", "returns": "state is none", "next": next});
        let operations =
            format!("workload.operations: {}", json!({"claim": claim, "read": {"returns": "state"}}));
        let request = "system.claim: {put: '/kv?key={{ key }}', json: {expected: null, value: '{{ value }}'}, value: body.written}";
        assert_ends("run", &[&operations, request], code, "has an `if` without `else`");
    };
    with("value if state is none", 2);
    with("state or (value if state is none)", 0);
}

#[test]
fn a_resend_that_finds_the_first_attempt_in_progress_has_no_result() {
    let changes = [
        "workload.initial: 0",
        "workload.operations: {buy: {idempotent: true, returns: state + 1, next: state + 1}, read: {returns: state}}",
        "load.op-timeout: 1s",
        "system.read: {get: '/kv?key={{ key }}', value: body.value|int(0)}",
        "system.buy: {post: '/kv?key={{ key }}', headers: {Idempotency-Key: '{{ id }}'}, value: body.value if status == 200 else none}",
    ];
    let (code, output, directory) = changed("run", &changes);
    crate::common::assert_passed_unless_starved(directory.path(), code, &[], &output);
    let results = crate::common::results(directory.path());
    assert!(
        results["checkers"]["linearizable"]["valid"] == true && results["operations"]["info"] != 0,
        "{output}"
    );
}

#[test]
fn a_password_stays_out_of_the_store() {
    let (code, output, directory) =
        changed("run", &["system.settings: {user: alice, password-env: PASSWORD}"]);
    let log = fs::read_to_string(directory.path().join("store/latest/nodes/n1.log")).unwrap();
    assert!(code == 0 && log.contains("Basic YWxpY2U6***") && log.contains("alice:***"), "{output}\n{log}");
}

#[test]
fn a_worker_is_ready_by_its_log_and_init_has_the_environment() {
    let app = "app: {nodes: 2, clients: true, start: [sh, -c, 'test $0 = 2 && exec sleep 600; exec python3 store.py $1', '{{ node.id }}', '{{ node.main }}']}";
    let roles = format!("system.roles: {{{app}}}");
    assert_ends(
        "run",
        &["cluster.nodes: null", "system.start: null", &roles, "bounds.set-up: 3s"],
        255,
        "in `roles`",
    );
    let worker = "worker: {ports: [], start: [sh, -c, 'sleep 1; touch warm; echo worker ready.; exec sleep 600'], ready: {log: 'ready\\.$'}}";
    let roles = format!(
        "system.roles: {{{worker}, app: {{clients: true, start: [sh, -c, 'test -e warm && exec python3 store.py $0', '{{{{ node.main }}}}']}}}}"
    );
    let init = ["system.env: {GREETING: hello}", "system.init: [sh, -c, 'test $GREETING = hello']"];
    assert_ends(
        "run",
        &[&["cluster.nodes: null", "system.start: null", &roles][..], &init].concat(),
        0,
        "VALID",
    );
    assert_ends("run", &["system.init: {post: /setup}"], 0, "VALID");
}
