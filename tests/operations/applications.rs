//! Asynchronous work, generated ids and invariants.

use super::{command, directory, history, results};
use serde_json::{Value as Json, json};
use std::{fs, net::TcpListener};
use tempfile::TempDir;

/// Nothing reads during the load, so all jobs are still waiting when it ends.
const JOBS: &str = "{keys: 1, ops-per-key: 1000, initial: [], operations: {
    submit: {value: unique, next: 'state + [value]'}, effects: {returns: state|sort, weight: 0}}}";
const JOBS_BY_PROGRAM: &str = "{keys: 1, ops-per-key: 1000, check: [python3, once.py], operations: {submit: {value: unique}, effects: {weight: 0}}}";
const ONCE: &str = "import json, sys
done = [e for e in map(json.loads, sys.stdin) if e.get('type') == 'ok']
last = [e['ret'] for e in done if e['f'] == 'effects'][-1]
print(json.dumps({'valid': last == sorted(e['value'] for e in done if e['f'] == 'submit')}))";
const PAYMENTS: &str = "{keys: 1, operations: {
    pay: {}, refund: {value: {id: {result-of: pay}}, weight: 3}, balances: {holds: result|sum == 100}}}";

/// The listener is the node, which only has to accept connections.
fn pipeline(workload: &str, bug: &str, has_probe: bool, bounds: &str) -> (TempDir, TcpListener) {
    let (dir, node) = (directory(""), TcpListener::bind("127.0.0.1:0").unwrap());
    let file = |name: &str| dir.path().join("tests").join(name);
    let client = json!(["python3", file("pipeline.py"), file("state.json"), bug]);
    let mut system = json!({"name": "pipeline", "at": [node.local_addr().unwrap()], "client": client});
    if workload == JOBS {
        system["claims"] = "eventual".into();
    }
    if has_probe {
        let probe = json!(["python3", file("pipeline.py"), file("state.json"), bug, "backlog"]);
        system["settled"] = json!([{"run": probe, "ok": "body == 0"}]);
    }
    let load = "{clients: 2, rate: 40, time-limit: 1s, op-timeout: 30s}";
    let test = format!("workload: {workload}\nload: {load}\nsystem: {system}\nbounds: {{{bounds}}}");
    for (name, text) in [("t.yaml", &*test), ("pipeline.py", include_str!("pipeline.py")), ("once.py", ONCE)]
    {
        fs::write(file(name), text).unwrap();
    }
    (dir, node)
}

/// The verdict of one checker and the output, of a run that must end with `expected`.
#[track_caller]
fn verdict(dir: &TempDir, checker: &str, expected: i32) -> (Json, String) {
    let (code, output) = command(dir.path(), "run tests/t.yaml --seed 1");
    if expected == 0 {
        crate::common::assert_passed_unless_starved(dir.path(), code, &[], &output);
    } else {
        assert_eq!(code, expected, "{output}");
    }
    (results(dir.path())["checkers"][checker].clone(), output)
}

#[test]
fn a_backlog_is_waited_for_with_and_without_a_probe() {
    for (workload, checker, has_probe) in
        [(JOBS, "eventual", true), (JOBS, "eventual", false), (JOBS_BY_PROGRAM, "check", false)]
    {
        let (dir, _node) = pipeline(workload, "none", has_probe, "");
        let (verdict, output) = verdict(&dir, checker, 0);
        assert_eq!(verdict["valid"], true, "{output}");
        assert_eq!(output.contains("writes were first read after"), workload == JOBS, "{output}");
        let stable =
            history(dir.path()).into_iter().find(|event| event["f"] == "final-reads-stable").unwrap();
        assert_eq!(stable["value"]["probes"], has_probe);
        assert_eq!(command(dir.path(), "check store/latest --run-programs").0, 0);
    }
}

#[test]
fn a_lost_job_is_named_with_the_time_that_was_waited() {
    let (dir, _node) = pipeline(JOBS, "loses", false, "final-reads: 9s, settle: 5s");
    let (verdict, output) = verdict(&dir, "eventual", 1);
    assert_eq!(verdict["anomalies"][0]["name"], "lost", "{output}");
    assert!(output.contains("1 acknowledged write lost") && output.contains("Tribunal waited"), "{output}");
    let reason = verdict["reason"].as_str().unwrap();
    assert!(
        ["after an hour", "`bounds.settle`", "`visibility_timeout`"].iter().all(|it| reason.contains(it)),
        "{reason}"
    );
    let stable = history(dir.path()).into_iter().find(|event| event["f"] == "final-reads-stable").unwrap();
    assert!(stable["value"]["waited_ns"].as_u64().unwrap() >= 5_000_000_000, "{stable}");
    assert_eq!(command(dir.path(), "check store/latest").0, 1);
}

#[test]
fn an_explicit_bound_for_the_final_reads_is_not_lengthened() {
    let (dir, _node) = pipeline(JOBS, "loses", true, "final-reads: 9s");
    let (verdict, output) = verdict(&dir, "eventual", 1);
    assert!(verdict["valid"] == false && output.contains("set `bounds.settle`"), "{output}");
}

#[test]
fn a_job_that_ran_twice_is_named() {
    let (dir, _node) = pipeline(JOBS, "repeats", true, "");
    let (verdict, output) = verdict(&dir, "eventual", 1);
    assert_eq!(verdict["anomalies"][0]["name"], "duplicated", "{output}");
}

#[test]
fn a_result_that_changes_with_every_read_is_no_backlog() {
    let workload = r#"{check: [python3, -c, 'print("{\"valid\": false}")'], operations: {ticket: {}}}"#;
    let (dir, _node) = pipeline(workload, "none", false, "final-reads: 9s, settle: 4s");
    let (verdict, output) = verdict(&dir, "check", 1);
    assert_eq!(verdict["valid"], false, "{output}");
}

#[test]
fn generated_ids_are_passed_on_and_an_invariant_is_checked() {
    let (dir, _node) = pipeline(PAYMENTS, "none", false, "");
    let (code, output) = command(dir.path(), "try tests/t.yaml");
    assert!(code == 0 && output.contains("payment-0"), "{output}");
    let (holds, output) = verdict(&dir, "holds", 0);
    assert_eq!(holds["valid"], true, "{output}");
    let mut issued = Vec::new();
    for event in history(dir.path()) {
        issued.extend((event["f"] == "pay" && event["type"] == "ok").then(|| event["ret"].clone()));
        assert!(event["f"] != "refund" || issued.contains(&event["value"]["id"]), "{event}");
    }

    let (dir, _node) = pipeline(PAYMENTS, "refunds-twice", false, "");
    let (holds, output) = verdict(&dir, "holds", 1);
    assert!(holds["valid"] == false && output.contains("`result|sum` is 1"), "{output}");
    assert_eq!(command(dir.path(), "check store/latest").0, 1);
}

#[test]
fn an_invariant_that_fails_at_once_is_named_by_try() {
    let (dir, _node) = pipeline(&PAYMENTS.replace("100", "400"), "none", false, "");
    let (code, output) = command(dir.path(), "try tests/t.yaml");
    assert!(code == 2 && output.contains("satisfies `holds`"), "{output}");
}

#[test]
fn mistakes_in_results_and_invariants_are_refused() {
    for (operations, expected) in [
        ("a: {value: {result-of: b}, holds: result}", "`b` is not an operation"),
        ("a: {value: {result-of: a}, holds: result}", "waits for a result itself"),
        ("a: {value: {result-of: b}, holds: result}, b: {weight: 0}", "has the weight 0"),
        ("a: {value: {result-of: b, n: 1}, holds: result}, b: {}", "must be alone in its map"),
        ("a: {holds: state == 1}", "`state` is not known here"),
        ("a: {holds: key == 1}", "does not use `result`"),
    ] {
        let (dir, _node) = pipeline(&format!("{{operations: {{{operations}}}}}"), "none", false, "");
        let (code, output) = command(dir.path(), "run tests/t.yaml --dry-run");
        assert!(code == 254 && output.contains(expected), "{operations}: {output}");
    }
}

mod nightly {
    use super::*;

    #[test]
    fn a_job_that_is_delivered_late_is_not_lost_although_the_probe_held() {
        let (dir, _node) = pipeline(JOBS, "late", true, "final-reads: 9s, settle: 1m");
        let (verdict, output) = verdict(&dir, "eventual", 0);
        assert!(verdict["valid"] == true && output.contains("so the probes missed it"), "{output}");
        let settling = &results(dir.path())["checkers"]["guards"]["stats"]["settling"];
        assert!((3e9..30e9).contains(&settling["last_effect_ns"].as_f64().unwrap()), "{settling}");
    }

    #[test]
    fn nothing_is_lost_if_the_probes_never_hold() {
        for (workload, checker) in [(JOBS, "eventual"), (JOBS_BY_PROGRAM, "check")] {
            let (dir, _node) = pipeline(workload, "stuck", true, "settle: 500ms");
            let (verdict, output) = verdict(&dir, checker, 2);
            assert_eq!(verdict["valid"], "unknown", "{output}");
            assert!(output.contains("did not hold within 500ms"), "{output}");
            crate::common::assert_tripped(&results(dir.path()), "trouble", "did not hold within 500ms");
        }
    }
}
