//! `system.embedded`: a program that is the only node. Needs python3.

use crate::common;
use crate::common::{joined, results, run, tribunal};
use std::{fs, path::Path};

/// A test of a program that responds to hello, and then runs `rest`.
fn after_hello(rest: &str) -> String {
    let script = format!(r#"read line; echo noise; echo '{{"hello":1}}'; {rest}"#);
    format!("system: {{embedded: {}}}", serde_json::json!(["sh", "-c", script]))
}

fn command(directory: &Path, args: &str) -> (i32, String) {
    let (code, stdout, stderr) = run(tribunal(directory).args(args.split(' ')));
    (code, joined(&(stdout + &stderr)))
}

fn with_file(text: &str, args: &str) -> (i32, String) {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("t.yaml"), text).unwrap();
    command(directory.path(), args)
}

#[test]
fn the_starter_keeps_its_data_through_a_kill_a_stop_and_a_pause() {
    let directory = tempfile::tempdir().unwrap();
    assert_eq!(command(directory.path(), "init embedded").0, 0);
    let steps = [("300ms", "kill"), ("1s", "stop"), ("2s", "pause")]
        .map(|(at, fault)| format!("{{at: {at}, for: 100ms, do: {{fault: {fault}, target: n1}}}}"));
    fs::write(directory.path().join("plan.yaml"), format!("steps: [{}]", steps.join(", "))).unwrap();
    let args = "run tribunal.yaml --nemesis plan.yaml --time-limit 3s --seed 1";
    let (code, output) = command(directory.path(), args);
    // After a slow restart, the short load may end before the next fault.
    common::assert_passed_unless_starved(directory.path(), code, &["fault-without-effect"], &output);
    let results = results(directory.path());
    assert_eq!(results["checkers"]["list-append"]["valid"], true, "{output}");
    assert_eq!(results["faults"][0]["effect"]["seen"], true, "{output}");
}

#[test]
fn the_node_ends_as_its_program_does() {
    for (command, expected) in [
        (r#"[sh, -c, "test -d $TRIBUNAL_DATA && exit 7"]"#, "exit code 7"),
        (r#"[sh, -c, "ulimit -c 0; kill -SEGV $$"]"#, "killed by signal 11"),
        (r#"[sh, -c, "sleep 60 & kill $$"]"#, "killed by signal 15"),
        (r#"[sh, -c, "echo damaged $0; exit 1", "{{ node.name }}"]"#, "stdout: damaged n1"),
        ("[no-such-program]", "cannot run `no-such-program`"),
    ] {
        let (code, output) = with_file(&format!("system: {{embedded: {command}}}"), "run t.yaml");
        assert!(code >= 254 && output.contains(expected), "{command}: exit {code}: {output}");
    }
}

#[test]
fn a_response_to_another_request_is_not_held_against_the_engine() {
    let program = after_hello(r#"while read line; do echo '{"request":1,"type":"ok","value":9}'; done"#);
    let (code, output) = with_file(&program, "try t.yaml");
    assert!(code == 2 && output.contains("responded twice to one request"), "exit {code}: {output}");
}

#[test]
fn keys_that_contradict_it_are_refused() {
    for (system, rest, expected) in [
        ("embedded: []", "", "`embedded` is empty"),
        ("embedded: [a], start: [b]", "", "`start` cannot be used with `embedded`"),
        ("embedded: [a], client: [b]", "", "`client` cannot be used with `embedded`"),
        ("embedded: [a], read: {get: /}", "", "`read` cannot be used with `embedded`"),
        ("embedded: [a], error-statuses: [502]", "", "`error-statuses` would have no effect"),
        ("embedded: [a], name: redis", "", "give your system another `name`"),
        ("embedded: [a, '{{ nod.data }}']", "", "`nod` is not known here"),
        ("embedded: [a]", "cluster: {nodes: 3}", "a store of its own"),
        ("embedded: [a]", "cluster: {on: docker, image: a}", "`on` must be `process` or `netns`"),
    ] {
        let (code, output) = with_file(&format!("system: {{{system}}}\n{rest}"), "run t.yaml --dry-run");
        assert!(code == 254 && output.contains(expected), "{system} {rest}: exit {code}: {output}");
    }
}
