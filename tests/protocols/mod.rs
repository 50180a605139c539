//! Declared HTTPS and gRPC from the command line: mistakes are refused, and secrets stay out of the store.

mod django;
mod drafts;
mod first_drafts;
mod keys;
mod logins;
mod mistakes;
mod passwords;
mod repeats;
mod responses;
mod secret_routes;
mod secrets;
mod variety;

use crate::common;
use crate::common::{can, joined, results, run, tribunal};
use std::{fs, path::Path, process::Command};

const TOKEN: &str = "tiger/\"lily+9";

const TEST: &str = r#"
cluster: {nodes: 1}
load: {clients: 3, rate: 40, time-limit: 3s, op-timeout: 20s}
bounds: {set-up: 2m}
nemesis: none
system:
  name: leaky
  start: [python3, service.py, "{{ node.main|port }}", "{{ node.data }}", cert.pem, key.pem]
  env: {API_TOKEN: "{{ env.TOKEN }}"}
  http:
    tls: {ca: cert.pem, cert: cert.pem, key: key.pem, server-name: leaky.test}
    headers: {Authorization: "Bearer {{ env.TOKEN }}"}
  fail: status in [412, 429]
  read: {get: &path "/{{ key }}?t={{ env.TOKEN }}", value: body.value}
  write: {patch: *path, body: "{{ value }}"}
  cas:
    - {get: *path, keep: {tag: headers.etag}, done: body.value != expected, swapped: false, found: body.value}
    - {patch: *path, headers: {If-Match: "{{ tag }}"}, body: "{{ new }}", swapped: true}
"#;

fn assert_no_secret(place: &str, text: &str) {
    // Parts of the token, and of the base64 of `user:TOKEN`.
    assert!(
        ["tiger", "lily", "dGlnZXIv", "aWdlci8i", "Z2VyLyJs", "cjp0aWdl"]
            .iter()
            .all(|part| !text.contains(part)),
        "{place}: {text}"
    );
}

fn search(path: &Path) -> usize {
    if path.is_dir() {
        return path.read_dir().unwrap().map(|entry| search(&entry.unwrap().path())).sum();
    }
    let text = String::from_utf8_lossy(&fs::read(path).unwrap()).into_owned();
    assert_no_secret(&path.display().to_string(), &text);
    usize::from(text.contains("***"))
}

#[test]
fn a_service_with_mutual_tls_and_etags_is_tested_and_its_token_is_kept_secret() {
    if !can("python3", Command::new("python3").arg("-V").output().map(drop).map_err(|e| e.to_string())) {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let (root, own) = (directory.path(), directory.path().join("own"));
    let pair = rcgen::generate_simple_self_signed(["leaky.test".to_owned()]).unwrap();
    fs::create_dir(&own).unwrap();
    for (name, text) in [
        ("t.yaml", TEST),
        // Its reads return the token.
        ("wrong.yaml", &TEST.replace("value: body.value}", "value: body.debug}")),
        ("service.py", include_str!("service.py")),
        ("cert.pem", &pair.cert.pem()),
        ("key.pem", &pair.signing_key.serialize_pem()),
    ] {
        fs::write(own.join(name), text).unwrap();
    }
    let with_token = |arguments: &[&str]| {
        let (code, stdout, stderr) = run(tribunal(root).env("TOKEN", TOKEN).args(arguments));
        let output = stdout + &stderr;
        assert_no_secret(arguments[0], &output);
        (code, output)
    };
    let (code, output) = with_token(&["try", "own/t.yaml"]);
    assert!(code == 0 && output.contains("?t=$TOKEN"), "{output}");
    let (code, output) = with_token(&["run", "own/wrong.yaml"]);
    assert!(code == 254 && output.contains("not empty before any write"), "{output}");
    let (code, output) = with_token(&["run", "own/t.yaml", "--seed", "1"]);
    common::assert_passed_unless_starved(root, code, &[], &output);
    assert_eq!(results(root)["checkers"]["linearizable"]["valid"], true, "{output}");
    assert!(search(&root.join("store")) >= 4);
    assert_eq!(run(tribunal(root).env_remove("TOKEN").args(["check", "store/latest"])).0, code);
    let (code, _, stderr) = run(tribunal(root).env_remove("TOKEN").args(["run", "own/t.yaml"]));
    assert!(code == 254 && stderr.contains("t.yaml:9:") && stderr.contains("`TOKEN` is not set"), "{stderr}");
}

#[test]
fn a_declared_sql_system_takes_a_claim_and_the_settings_of_its_templates() {
    let directory = tempfile::tempdir().unwrap();
    let text = "system: {name: x, sql: {dialect: postgres}, settings: {buffers: 1}, start: [sh, '{{ settings.buffers }}']}";
    fs::write(directory.path().join("t.yaml"), text).unwrap();
    let (code, stdout, stderr) = run(tribunal(directory.path()).args([
        "run",
        "t.yaml",
        "--claims",
        "read-committed",
        "--dry-run",
        "--json",
    ]));
    assert!(code == 0 && stdout.contains("append") && stdout.contains("read-committed"), "{stdout}{stderr}");
}

#[test]
fn mistakes_are_refused_with_their_line() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("etcd.proto"), include_str!("../../examples/etcd-grpc/etcd.proto"))
        .unwrap();
    fs::write(directory.path().join("bad.proto"), "syntax = 'proto3';\nmessage A { B b = 1; }").unwrap();
    let call =
        |more: &str| format!("read: {{call: etcdserverpb.KV/Range, {more}}}\n  grpc: {{proto: etcd.proto}}");
    for (line, expected) in [
        ("raed: {get: /, value: body}".to_owned(), "did you mean `read`"),
        ("htpp: {headers: {a: b}}".to_owned(), "did you mean `http`"),
        ("file_system: strict".to_owned(), "did you mean `file-system`"),
        (
            "http: {cookies: true, headers: {X: '{{ cookies.XSRF-TOKEN }}'}}".to_owned(),
            "write cookies['XSRF-TOKEN']",
        ),
        ("reserve: {get: /}".to_owned(), "workload.operations"),
        (
            "read: [{get: /, keep: {tag: headers.etag}}, {get: '/{{ tga }}', value: body}]".to_owned(),
            "`tga` is not known",
        ),
        ("read: [{get: /, keep: {key: body}}, {get: /, value: body}]".to_owned(), "a variable already"),
        ("read: [{get: /, done: body}, {get: /, value: body}]".to_owned(), "needs `value`"),
        ("session: {post: '/{{ key }}'}".to_owned(), "`key` is not known"),
        ("session: {post: /, form: {a: b}, json: {}}".to_owned(), "neither `json` nor `body`"),
        ("logged-out: status == 403".to_owned(), "without `session`"),
        ("read: {get: '/{{ cookies.a }}', value: body}".to_owned(), "`cookies` is not known"),
        ("read: {get: /, keep: {tag: body}, value: body}".to_owned(), "`keep` would have no effect"),
        ("settled: {log: done}".to_owned(), "a probe for `ready`"),
        ("read: {method: propfind, path: /, value: body}".to_owned(), "capitals"),
        ("read: {get: '/{{ env.NO_SUCH_VARIABLE }}', value: body}".to_owned(), "is not set"),
        ("http: {tls: {ca: absent.pem}}".to_owned(), "cannot read absent.pem"),
        ("grpc: {proto: etcd.proto}".to_owned(), "no effect"),
        ("grpc: {proto: bad.proto}\n  read: {call: a/b, value: body}".to_owned(), "bad.proto:2:"),
        (call("value: body").replace("Range", "Rnage"), "did you mean `etcdserverpb.KV/Range`"),
        (call("message: {keys: ''}, value: body"), "did you mean `key`"),
        (call("message: {key: '{{ key }}'}, value: body"), "base64"),
        (call("value: 'body.kvs[0].valeu'"), "did you mean `value`"),
        (call("ok: \"status in ['OK', 'NotFound']\", value: body"), "did you mean `NOT_FOUND`"),
    ] {
        let text = format!("system:\n  name: x\n  {line}\n  start: [x]\n  write: {{put: /}}");
        fs::write(directory.path().join("t.yaml"), text).unwrap();
        let (code, _, stderr) = run(tribunal(directory.path()).args(["run", "t.yaml", "--dry-run"]));
        assert!(
            code == 254 && stderr.contains("t.yaml:3:") && joined(&stderr).contains(expected),
            "{line}: {stderr}"
        );
    }
}
