//! Declared operations, idempotent resends and checker programs, from the command line.

mod applications;
mod defaults;
mod evidence;
mod exits;
mod starting;

use crate::common;
use crate::common::{ended_well, joined, results, run, tribunal};
use serde_json::{Value as Json, json};
use std::{fs, net::TcpListener, path::Path};
use tempfile::TempDir;

const SEATS: &str = "
  operations:
    reserve: {value: unique, returns: state is none, next: value if state is none else state}
    cancel: {value: earlier, returns: state == value, next: none if state == value else state}";
const READ: &str = "\n    read: {returns: state}";
const PAYMENTS: &str = "
  initial: 0
  operations:
    pay: {value: 7..9, idempotent: true, returns: state + value, next: state + value}
    total: {returns: state}";

/// A directory with the test file `tests/t.yaml`.
fn directory(text: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("tests")).unwrap();
    fs::write(dir.path().join("tests/shop.py"), include_str!("shop.py")).unwrap();
    fs::write(dir.path().join("tests/t.yaml"), text).unwrap();
    dir
}

/// The listener is the node, which only has to accept connections.
fn shop(workload: &str, bug: &str) -> (TempDir, TcpListener) {
    let node = TcpListener::bind("127.0.0.1:0").unwrap();
    let system = json!({"name": "shop", "at": [node.local_addr().unwrap()], "client": ["python3", "shop.py", "shop.json", bug]});
    let load = "{clients: 3, rate: 0, time-limit: 2s, op-timeout: 30s}";
    (directory(&format!("workload:{workload}\nload: {load}\nsystem: {system}")), node)
}

fn command(dir: &Path, args: &str) -> (i32, String) {
    let (code, stdout, stderr) = run(tribunal(dir).args(args.split(' ')));
    (code, joined(&(stdout + &stderr)))
}

fn assert_passes(dir: &Path) -> String {
    let (code, output) = command(dir, "run tests/t.yaml --seed 1");
    common::assert_passed_unless_starved(dir, code, &[], &output);
    assert_eq!(results(dir)["checkers"]["linearizable"]["valid"], true, "{output}");
    output
}

fn history(dir: &Path) -> Vec<Json> {
    let text = fs::read_to_string(dir.join("store/latest/history.jsonl")).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn a_correct_system_passes_twice_and_is_read_at_the_end() {
    let (dir, _node) = shop(&format!("{SEATS}{READ}"), "none");
    assert_passes(dir.path());
    assert!(history(dir.path()).iter().any(|event| event["phase"] == "final" && event["f"] == "read"));
    // The first keys may all be free again.
    fs::write(dir.path().join("shop.json"), r#"{"seat 6": 7}"#).unwrap();
    assert_passes(dir.path());
    assert!(history(dir.path()).iter().filter_map(|event| event["key"].as_i64()).all(|key| key >= 1_000_000));
    for flags in ["", " --online"] {
        let (code, output) = command(dir.path(), &format!("check store/latest/history.jsonl{flags}"));
        assert_eq!(code, 0, "{output}");
    }
}

#[test]
fn a_double_booking_is_found_with_a_small_counterexample() {
    let (dir, _node) = shop(SEATS, "double-booking");
    for args in ["run tests/t.yaml --seed 1", "check store/latest", "run tests/t.yaml --seed 1 --fail-fast"] {
        let (code, output) = command(dir.path(), args);
        // If two bookings overlap, the first client may fail to cancel before the second booking returns.
        let is_named = output.contains("reserve of key") || output.contains("cancel of key");
        assert!(code == 1 && is_named, "{args}: {output}");
        let anomaly = &results(dir.path())["checkers"]["linearizable"]["anomalies"][0];
        let minimal = anomaly["operations"].as_array().unwrap();
        let is_booking = |op: &Json| op["f"] == "reserve" && minimal.contains(&op["id"]);
        assert!(minimal.len() <= 4, "{anomaly:#}");
        assert!(anomaly["details"]["window"].as_array().unwrap().iter().any(is_booking), "{anomaly:#}");
    }
}

#[test]
fn a_result_of_the_wrong_type_is_a_mapping_mistake() {
    let (dir, _node) = shop(&format!("{SEATS}{READ}"), "strings");
    let (code, output) = command(dir.path(), "run tests/t.yaml --seed 1");
    assert!(
        code == 254 && output.contains("where the model expects") && output.contains("`int`"),
        "{output}"
    );
}

#[test]
fn a_resent_operation_takes_effect_once() {
    let (dir, _node) = shop(PAYMENTS, "charges-twice");
    let (code, output) = command(dir.path(), "run tests/t.yaml --seed 1 --verbose");
    assert!(code == 1 && output.contains("resent"), "{output}");

    let (dir, _node) = shop(PAYMENTS, "loses-responses");
    assert_passes(dir.path());
    let lost = |dir: &Path| -> Vec<Json> {
        history(dir).into_iter().filter(|event| event["value"] == 9 && event["type"] != "invoke").collect()
    };
    let recovered = lost(dir.path());
    assert!(!recovered.is_empty());
    assert!(
        recovered.iter().all(|event| event["type"] == "ok" && event["path"] == "resent"),
        "{recovered:?}"
    );

    let (dir, _node) = shop(PAYMENTS, "refuses-resends");
    assert_passes(dir.path());
    let unknown = lost(dir.path());
    assert!(!unknown.is_empty() && unknown.iter().all(|event| event["type"] == "info"), "{unknown:?}");
}

const SIMULATED: &str = "cluster: {on: sim, nodes: 3}\nload: {time-limit: 2s}\nnemesis: none\nseed: 1";

#[test]
fn a_declared_register_tests_a_built_in_system() {
    let operations = "{read: {returns: state}, write: {value: unique, next: value}, cas: {value: [earlier, unique], \
        returns: 'state == value[0]', next: 'value[1] if state == value[0] else state'}}";
    let dir = directory(&format!("workload: {{operations: {operations}}}\n{SIMULATED}"));
    let (code, output) = command(dir.path(), "run tests/t.yaml");
    assert_eq!(ended_well(dir.path(), code), Ok(()), "{output}");
}

#[test]
fn only_a_well_formed_verdict_of_a_program_counts() {
    let found = r#"{"valid":false,"anomalies":[{"name":"odd-one","message":"<b>x</b> is odd","operations":[INDEX]}]}"#;
    let finds = format!(
        r#"i=$(grep -m1 '"type":"ok"' "$1" | sed 's/[^0-9]*\([0-9]*\).*/\1/'); echo '{found}' | sed "s/INDEX/$i/""#
    );
    for (script, expected, text) in [
        (r#"grep -q invoke && echo chatter && echo '{"valid":true}'"#, 0, "VALID"),
        (&*finds, 1, "<b>x</b> is odd"),
        (r#"echo '{"valid":false,"reason":"no good"}'; exit 1"#, 1, "no good"),
        ("echo Traceback >&2; exit 1", 2, "exit code 1 Traceback"),
        (r#"echo '{"valid":true}'; exit 1"#, 2, "exit code 1"),
        (r#"echo '{"valid":true}'; kill -9 $$"#, 2, "signal 9"),
        (r#"echo '{"valid":false}'; echo '{"valid":true}'"#, 2, "more than one verdict"),
        (r#"echo '{"valid":true,"anomalies":[{"message":"m"}]}'"#, 2, "`valid` is not false"),
        (r#"echo '{"vaild":true}'"#, 2, "unknown field `vaild`"),
        ("true", 2, "not a JSON object"),
    ] {
        let dir = directory(&format!("workload: {{check: [sh, check.sh]}}\n{SIMULATED}"));
        fs::write(dir.path().join("tests/check.sh"), script).unwrap();
        let (code, output) = command(dir.path(), "run tests/t.yaml");
        assert!(code == expected && output.contains(text), "{script}: exit {code}: {output}");
        if expected == 2 {
            let checkers = &results(dir.path())["checkers"];
            assert!(
                checkers["check"]["valid"] == "unknown" && checkers["guards"]["valid"] == true,
                "{output}"
            );
        }
        if script == finds {
            let anomaly = &results(dir.path())["checkers"]["check"]["anomalies"][0];
            assert_eq!(anomaly["operations"], json!([0]));
            for report in ["store/latest/report.html", "store/latest/junit.xml"] {
                let text = fs::read_to_string(dir.path().join(report)).unwrap();
                assert!(text.contains("is odd") && !text.contains("<b>x"), "{report}");
            }
        }
    }
}

#[test]
fn a_stored_program_runs_only_if_asked_and_only_for_its_time() {
    let dir = directory(&format!("workload: {{check: [sh, check.sh]}}\n{SIMULATED}"));
    let (script, mark) = (dir.path().join("tests/check.sh"), dir.path().join("ran"));
    fs::write(&script, r#"touch ran; echo '{"valid":true}'"#).unwrap();
    assert_eq!(command(dir.path(), "run tests/t.yaml").0, 0);
    fs::remove_file(&mark).unwrap();
    let (code, output) = command(dir.path(), "check store/latest");
    assert!(code == 2 && output.contains("--run-programs") && !mark.exists(), "{output}");
    assert!(command(dir.path(), "check store/latest --run-programs").0 == 0 && mark.exists());
    fs::write(&script, "sleep 600").unwrap();
    let (code, output) = command(dir.path(), "check store/latest --run-programs --time-limit 1s");
    assert!(code == 2 && output.contains("did not end within"), "{output}");
    let (code, output) = command(dir.path(), "sim tests/t.yaml");
    assert!(code == 254 && output.contains("`check`"), "{output}");
}

#[test]
fn mistakes_are_refused_with_their_line() {
    for (line, text) in [
        ("get: {returns: stat}", "did you mean `state`?"),
        ("get: {retruns: state}", "did you mean `returns`?"),
        ("get: {returns: 'state =='}", "in `returns` of `get`"),
        ("get: {returns: state + 1}", "unless `initial` is set"),
        ("get: {returns: state == value}", "has no argument"),
        ("put: {value: uniqe, next: value}", "did you mean `unique`?"),
        ("put: {value: 5..1, next: value}", "write 1..5"),
        ("put: {value: earlier, next: value}", "no operation has one"),
        ("get: {returns: state, idempotent: true}", "would test nothing"),
        ("leader: {returns: state}", "another name"),
    ] {
        let system = "system: {name: s, at: ['127.0.0.1:1'], client: [cat]}";
        let dir = directory(&format!(
            "{system}\nworkload:\n  operations:\n    read: {{returns: none}}\n    {line}"
        ));
        let (code, output) = command(dir.path(), "run tests/t.yaml --dry-run");
        assert!(code == 254 && output.contains("t.yaml:5:") && output.contains(text), "{line}: {output}");
    }
    for (workload, text) in [
        ("{operations: {put: {value: unique}}}", "nothing would be checked"),
        ("{operations: {read: {returns: state}}, mix: {read: 1}}", "its own `weight`"),
        ("{initial: 0}", "there is none"),
        (
            "{operations: {fetch: {returns: state}}}\nsystem: {name: s, at: ['127.0.0.1:1'], fetch: {get: /}}",
            "its request needs `value`",
        ),
        (
            "{operations: {pay: {returns: 1, next: 1, idempotent: true}}}\nsystem: {name: s, at: ['127.0.0.1:1'], pay: {post: /, value: 1}}",
            "does not send the key",
        ),
        ("{check: [python3, absent.py]}", "`absent.py` of `check` does not exist"),
        ("{check: python3 x.py}", "a list of words"),
    ] {
        let (code, output) =
            command(directory(&format!("workload: {workload}")).path(), "run tests/t.yaml --dry-run");
        assert!(code == 254 && output.contains("t.yaml:1:") && output.contains(text), "{workload}: {output}");
    }
}
