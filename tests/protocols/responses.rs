//! Mistakes in the responses of an embedded program are explained, and never held against its engine.

use crate::common::{joined, run, tribunal};
use std::fs;

/// A correct register in Python, which ends each request with the statement `respond`.
fn responding(respond: &str, rest: &str) -> String {
    let script = format!(
        "import json, sys\nsay = lambda it: print(json.dumps(it), flush=True)\ninput(); say(dict(hello=1)); held = dict()\n\
         for op in map(json.loads, sys.stdin):\n\
         \tout, old = dict(request=op['request'], type='ok'), held.get(op['key'])\n\
         \tif op['f'] == 'read': out['value'] = old\n\
         \tif op['f'] == 'write': held[op['key']] = op['value']\n\
         \tif op['f'] == 'cas': out['swapped'] = old == op['value'][0]\n\
         \tif out.get('swapped'): held[op['key']] = op['value'][1]\n\
         \t{respond}"
    );
    let system = serde_json::json!({"embedded": ["python3", "-E", "-c", script]});
    format!("system: {system}\nnemesis: none\n{rest}")
}

/// Checks that each mistake ends a command without a verdict, and with these texts. Most of a case is waiting.
fn assert_explained(args: &str, rest: &str, cases: &[(&str, &[&str])]) {
    std::thread::scope(|scope| {
        for (respond, expected) in cases {
            scope.spawn(move || {
                let directory = tempfile::tempdir().unwrap();
                fs::write(directory.path().join("t.yaml"), responding(respond, rest)).unwrap();
                let (code, stdout, stderr) = run(tribunal(directory.path()).args(args.split(' ')));
                let output = joined(&(stdout + &stderr));
                let is_explained = expected.iter().all(|text| output.contains(text));
                let has_wrong_advice = ["classify", "filter", "select"].iter().any(|it| output.contains(it));
                assert!(code > 1 && is_explained && !has_wrong_advice, "{respond}: exit {code}: {output}");
            });
        }
    });
}

const DICT: (&str, &[&str]) = ("print(out, flush=True)", &["not JSON", "stdout: {'request':"]);

#[test]
fn a_response_in_the_wrong_form_is_shown_with_its_cause() {
    let misplaced = "say(dict(op, type='ok', result=old) if op['f'] == 'read' else out)";
    assert_explained("try t.yaml", "bounds: {set-up: 20s}\nload: {op-timeout: 500ms}", &[DICT]);
    assert_explained(
        "run t.yaml",
        "bounds: {set-up: 2m}\nload: {op-timeout: 20s, time-limit: 1s}",
        &[(misplaced, &["has a result in `value`", "\"result\":"])],
    );
}

mod nightly {
    #[test]
    fn each_wrong_form_is_explained_by_run_and_try() {
        let cases: [(&str, &[&str]); 8] = [
            super::DICT,
            ("print(json.dumps(out, indent=1), flush=True)", &["several lines", "stdout: {"]),
            ("del out['type']; say(out)", &["no `type`", "stdout: {\"request\":"]),
            ("print(json.dumps(out))", &["flush"]),
            ("say(dict(out, note='x' * (17 << 20)) if op['f'] == 'cas' else out)", &["limit of 16 MiB"]),
            ("say(dict(out, request=str(op['request'])))", &["a string as `request`"]),
            ("say(dict(out, value=str(old)) if out.get('value') else out)", &["number"]),
            ("say(dict(out, swapped=1) if 'swapped' in out else out)", &["true or false", "\"swapped\":1"]),
        ];
        for args in ["run t.yaml", "try t.yaml"] {
            super::assert_explained(args, "bounds: {set-up: 20s}\nload: {op-timeout: 3s}", &cases);
        }
    }
}
