//! `examples/django`: a session login with CSRF protection, without a client program.

use crate::common::{can, joined, results, run, tribunal};
use std::{fs, path::Path, process::Command};

const PASSWORD: &str = "open sesame&co";

/// Runs the example with some of its text replaced. `None` without Django.
fn example(folder: &Path, changes: &[(&str, &str)], arguments: &[&str]) -> Option<(i32, String)> {
    let has_django = |python: &&str| {
        Command::new(python).args(["-c", "import django"]).output().is_ok_and(|it| it.status.success())
    };
    let python = ["python3", "/usr/bin/python3"].into_iter().find(has_django);
    if !can("Django", python.map(drop).ok_or("install python3-django".to_owned())) {
        return None;
    }
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/django");
    for name in ["counters.py", "login.html"] {
        fs::copy(example.join(name), folder.join(name)).unwrap();
    }
    let test = fs::read_to_string(example.join("test.yaml")).unwrap().replace("python3", python?);
    let test = changes.iter().fold(test, |test, (old, new)| {
        assert!(test.contains(old), "{old}");
        test.replace(old, new)
    });
    fs::write(folder.join("test.yaml"), test + "bounds: {set-up: 3m}\n").unwrap();
    let (code, out, err) =
        run(tribunal(folder).env("PASSWORD", PASSWORD).args(["run", "test.yaml"]).args(arguments));
    Some((code, joined(&(out + &err))))
}

const QUICK: [&str; 6] = ["--nemesis", "none", "--time-limit", "5s", "--seed", "1"];

#[test]
fn a_lost_update_is_found() {
    let folder = tempfile::tempdir().unwrap();
    let changes = [("bug: none", "bug: lost-update"), ("rate: 60", "rate: 0")];
    let Some((code, output)) = example(folder.path(), &changes, &QUICK) else { return };
    assert_eq!(code, 1, "{output}");
}

#[test]
fn a_wrong_password_is_an_error_and_no_verdict() {
    let folder = tempfile::tempdir().unwrap();
    let changes = [(r#"password: "{{ env.PASSWORD }}"}"#, r#"password: "not {{ env.PASSWORD }}"}"#)];
    let Some((code, output)) = example(folder.path(), &changes, &QUICK) else { return };
    assert!(
        code == 254 && output.contains("is the password right?") && !output.contains("sesame"),
        "{output}"
    );
}

mod nightly {
    use super::*;

    #[test]
    fn the_correct_application_is_not_accused_although_its_sessions_expire() {
        let folder = tempfile::tempdir().unwrap();
        let Some((code, output)) = example(folder.path(), &[("expiry: 3600", "expiry: 4")], &QUICK) else {
            return;
        };
        crate::common::assert_passed_unless_starved(folder.path(), code, &[], &output);
        assert_eq!(results(folder.path())["checkers"]["counter"]["valid"], true, "{output}");
        let log = fs::read_to_string(folder.path().join("store/latest/nodes/n1.log")).unwrap();
        assert!(log.matches("POST /login/").count() > 4, "{log}");
    }
}
