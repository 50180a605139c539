//! The ways in which a dropped message ends: a reset, an orderly close or an HTTP status.

use crate::application::{
    common::{assert_passed_unless_starved, joined, results, run, tribunal},
    read,
};
use std::fs;
use tempfile::TempDir;

const COUNTERS: &str = r#"
workload: {initial: 0, keys: 1, ops-per-key: 6, operations: {increment: {next: state + 1}, total: {returns: state}}}
load: {clients: 3, rate: 30, time-limit: 6s, op-timeout: 10s}
bounds: {set-up: 2m}
system:
  name: counters
  increment: {post: "/counters/{{ key }}"}
  total: {get: "/counters/{{ key }}", value: body.n}
"#;

/// An API that repeats a request which has ended in this way, and passes any other status on.
fn api(retried: &str) -> String {
    r#"
  roles:
    store: {start: [python3, gateway.py, store, "{{ node.main }}"]}
    api: {clients: true, start: [python3, gateway.py, api, "{{ node.main }}", "{{ roles.store[0].main }}", "RETRIED"]}
"#
    .replace("RETRIED", retried)
}

/// Runs the counters with further keys of `system`.
fn execute(keys: &str, plan: &str, time: &str) -> (TempDir, i32, String) {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("gateway.py"), include_str!("gateway.py")).unwrap();
    fs::write(directory.path().join("t.yaml"), [COUNTERS, keys].concat()).unwrap();
    let mut command = tribunal(directory.path());
    command.args(["run", "t.yaml", "--seed", "1", "--nemesis", plan, "--time-limit", time]);
    let (code, stdout, stderr) = run(command.env("PATH", crate::application::path() + ":/usr/sbin"));
    (directory, code, joined(&(stdout + &stderr)))
}

fn replies_to_writes(with: &str) -> String {
    format!(
        "{{lanes: [{{every: 300ms, for: 10ms, faults: [{{fault: drop-reply, {with} when: {{request: POST}}}}]}}]}}"
    )
}

fn endings(directory: &TempDir) -> String {
    let results = results(directory.path());
    let all = results["triggers"]["fired"].as_array().unwrap().iter().map(|it| it["with"].to_string());
    Vec::from_iter(std::collections::BTreeSet::from_iter(all)).join(" ").replace('"', "")
}

#[test]
fn the_built_in_plan_finds_a_retry_that_no_reset_causes() {
    let (_, code, output) = execute(&api("502"), "message-points", "12s");
    assert_eq!(code, 1, "{output}");
    let (directory, code, output) = execute(&api("502"), &replies_to_writes(""), "4s");
    assert_passed_unless_starved(directory.path(), code, &[], &output);
    assert_eq!(endings(&directory), "reset");
}

#[test]
fn no_reply_gets_a_status_that_is_unlisted_or_taken_for_a_failure() {
    let keys = api("503") + "  fail: status == 502\n  error-statuses: [502, 503, 504]";
    let (directory, code, output) = execute(&keys, &replies_to_writes("with: any,"), "8s");
    assert_passed_unless_starved(directory.path(), code, &[], &output);
    assert_eq!(endings(&directory), "close reset 504");
    assert!(output.contains("drop-reply with 502 is not tried"), "{output}");
    let (_, code, output) = execute(&keys, &replies_to_writes("with: 502,"), "8s");
    assert!(code == 254 && output.contains("cannot send 502"), "{output}");
}

#[test]
fn a_client_sees_what_it_sees_when_a_server_dies_behind_nginx_or_without_it() {
    let keys = r#"
  roles:
    store: {clients: true, start: [python3, gateway.py, store, "{{ node.main }}"]}
    observer:
      clients: false
      ports: [upstream, main]
      files:
        nginx.conf: |
          daemon off; master_process off; pid pid; events {}
          http {
            access_log off; client_max_body_size 0;
            {% for it in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"] %}{{ it }}_temp_path tmp; {% endfor %}
            server { listen {{ node.main }}; location / { proxy_pass http://{{ node.upstream }}; } }
          }
      start:
        - [nginx, -e, stderr, -p, "{{ node.data }}", -c, nginx.conf]
        - [python3, gateway.py, observer, "{{ roles.store[0].main }}", "{{ node.main }}", "{{ node.upstream }}"]
      ready: {log: compared}
"#;
    let plan = crate::application::jobs::plan(&[
        "{fault: drop-reply, with: 502, when: {request: POST /small}}",
        "{fault: drop-reply, with: 502, when: {request: HEAD, nth: 2}}",
        "{fault: drop-request, with: 502, when: {request: POST /large, nth: 2}}",
        "{fault: drop-reply, with: close, when: {request: POST /close}}",
    ]);
    let (directory, _, output) = execute(keys, &plan, "15s");
    let log = read(&directory, "store/latest/nodes/observer.log");
    let seen = |prefix| Vec::from_iter(log.lines().filter_map(|line| line.strip_prefix(prefix)));
    assert_eq!(seen("real ").len(), 4, "{log}\n{output}");
    assert_eq!(seen("injected "), seen("real "), "{output}");
}
