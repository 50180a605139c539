//! `tribunal init` and `tribunal try`.

use super::{PAYMENTS, READ, SEATS, command, shop};
use std::fs;

#[test]
fn each_template_can_be_tried_and_nothing_is_overwritten() {
    let dir = tempfile::tempdir().unwrap();
    for kind in ["http", "client", "grpc", "embedded"] {
        let (file, init) = (format!("new/{kind}.yaml"), format!("init {kind} --output new/{kind}.yaml"));
        let (code, output) = command(dir.path(), &init);
        assert!(code == 0 && output.contains(&format!("try {file}")), "{output}");
        let (code, output) = command(dir.path(), &format!("run {file} --dry-run"));
        assert_eq!(code, 0, "{output}");
        // Time enough for a starved machine.
        let text = fs::read_to_string(dir.path().join(&file))
            .unwrap()
            .replace("load: {", "load: {op-timeout: 30s, ");
        fs::write(dir.path().join(&file), &text).unwrap();
        let (code, output) = command(dir.path(), &format!("try {file}"));
        assert!(code == 0 && output.contains(&format!("explore {file}")), "{output}");
        assert_eq!(command(dir.path(), &init).0, 254);
        assert_eq!(fs::read_to_string(dir.path().join(&file)).unwrap(), text);
    }
    fs::write(dir.path().join("starter_service.py"), "mine").unwrap();
    let (code, output) = command(dir.path(), "init");
    assert!(code == 254 && !dir.path().join("tribunal.yaml").exists(), "{output}");
}

#[test]
fn try_compares_results_with_the_model() {
    let seats = format!("{SEATS}{READ}");
    for (workload, bug, expected, text) in [
        (&*seats, "none", 0, "Each operation was understood"),
        (&seats, "strings", 2, "the filter `int`"),
        (SEATS, "double-booking", 2, "returned true, and the model expects false"),
        (PAYMENTS, "loses-responses", 0, r#""id":""#),
        (PAYMENTS, "charges-twice", 2, "did a resend take effect once?"),
    ] {
        let (dir, _node) = shop(workload, bug);
        let (code, output) = command(dir.path(), "try tests/t.yaml");
        assert!(code == expected && output.contains(text), "{bug}: exit {code}: {output}");
    }
}

#[test]
fn try_uses_each_fault_and_the_checker_program() {
    let valid = r#"grep -q reserve && echo '{"valid":true}'"#;
    for (seen, check, expected, text) in [
        ("flag", valid, 0, "fault mark on n1"),
        ("other", valid, 2, "`mark` had no effect"),
        ("flag", "exit 1", 2, "`check` must print a verdict"),
    ] {
        let (dir, _node) = shop(&format!("{SEATS}\n  check: [sh, check.sh]"), "none");
        fs::write(dir.path().join("tests/check.sh"), check).unwrap();
        let faults = format!(
            "system: {{faults: {{mark: {{do: [touch, flag, done], undo: [rm, -f, flag], seen: [test, -e, {seen}]}}}}, "
        );
        let file = dir.path().join("tests/t.yaml");
        fs::write(&file, fs::read_to_string(&file).unwrap().replace("system: {", &faults)).unwrap();
        let (code, output) = command(dir.path(), "try tests/t.yaml");
        assert!(code == expected && output.contains(text), "exit {code}: {output}");
        assert!(dir.path().join("done").exists() && !dir.path().join("flag").exists());
    }
}
