//! Correct services whose sessions expire, with the logins and redirects of the usual web frameworks. None is
//! accused, `logged-out` gives every write an outcome, and a lost write is still found.

use crate::common::{joined, results, run_until_served, tribunal};
use serde_json::json;
use std::fs;

/// A style of `logins.py`, and the `logged-out` that the manual has for it.
const STYLES: [(&str, Option<&str>); 8] = [
    ("django", Some("status == 302 and '/login' in headers.location")),
    ("flask-login", Some("status == 302 and '/login' in headers.location")),
    ("devise", Some("status == 302 and '/users/sign_in' in headers.location")),
    ("spring", Some("status == 302 and '/login' in headers.location or status == 403")),
    ("in-place", Some("'csrf_token' in body")),
    ("other-page", Some("status == 302 and '/welcome/' in headers.location")),
    ("single-sign-on", Some("status == 302 and '/oauth2/' in headers.location")),
    ("after-effect", None),
];

/// The exit code and the output. Without a bug, the run must pass.
fn verdict(style: &str, bug: &str, logged_out: Option<&str>) -> (i32, String) {
    let (page, csrf, user, password) = match style {
        "django" => ("/accounts/login/", "csrfmiddlewaretoken", "username", "password"),
        "devise" => ("/users/sign_in", "authenticity_token", "user[email]", "user[password]"),
        "spring" => ("/login", "_csrf", "username", "password"),
        _ => ("/login", "csrf_token", "username", "password"),
    };
    let test = json!({
        "workload": {"name": "counter", "keys": 1},
        "cluster": {"nodes": 1},
        "load": {"clients": 3, "rate": 150, "time-limit": "2s", "op-timeout": "20s", "max-wait": "20s"},
        "bounds": {"set-up": "2m"},
        "nemesis": "none",
        "seed": 1,
        "system": {
            "name": style,
            "start": ["python3", "logins.py", "{{ node.main }}", style, bug],
            "http": {"cookies": true},
            "session": [
                {"get": page, "keep": {"csrf": format!("body|field('{csrf}')")}},
                {"post": page, "form": {csrf: "{{ csrf }}", user: "user{{ client }}", password: "open sesame"}},
                {"get": "/counters/"},
            ],
            "logged-out": logged_out,
            "add": {"post": "/counters/{{ key }}", "form": {"amount": "{{ value }}"}, "ok": "status < 400"},
            "read": {"get": "/counters/{{ key }}", "value": "body.total"},
        },
    });
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("test.yaml"), test.to_string()).unwrap();
    fs::write(directory.path().join("logins.py"), include_str!("logins.py")).unwrap();
    let (code, stdout, stderr) =
        run_until_served(tribunal(directory.path()).args(["run", "test.yaml"]), directory.path());
    let output = joined(&(stdout + &stderr));
    if bug == "none" {
        crate::common::assert_passed_unless_starved(directory.path(), code, &[], &output);
        assert_eq!(results(directory.path())["checkers"]["counter"]["valid"], true, "{output}");
    }
    (code, output)
}

/// Most of a case is waiting, so all run at once.
fn for_each_style(case: fn(&str, Option<&str>)) {
    std::thread::scope(|scope| {
        for (style, logged_out) in STYLES {
            scope.spawn(move || case(style, logged_out));
        }
    });
}

#[test]
fn a_doubtful_response_is_an_unknown_outcome_and_no_violation() {
    for_each_style(|style, _| {
        let (_, output) = verdict(style, "none", None);
        assert!(output.contains("add `logged-out:"), "{style}: {output}");
    });
}

mod nightly {
    use super::*;

    #[test]
    fn a_declared_refusal_is_repeated() {
        for_each_style(|style, logged_out| {
            if logged_out.is_some() {
                let (_, output) = verdict(style, "none", logged_out);
                assert!(!output.contains("logged-out"), "{style}: {output}");
            }
        });
    }

    #[test]
    fn a_lost_write_is_found() {
        for_each_style(|style, logged_out| {
            let (code, output) = verdict(style, "lost", logged_out);
            assert_eq!(code, 1, "{style}: {output}");
        });
    }
}
