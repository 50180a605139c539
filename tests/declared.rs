//! A correct service is never blamed for how it was declared, or for data from an earlier run.

use crate::common::{joined, results, run, tribunal};
use std::{
    collections::HashMap,
    io::{BufRead, BufReader, Write},
    net::{TcpListener, TcpStream},
    sync::Mutex,
};
use tempfile::TempDir;

/// A linearizable store: `PUT /w/KEY/VALUE`, and `GET /STYLE/KEY`. Returns its address.
fn serve() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        let store = &Mutex::default();
        std::thread::scope(|scope| {
            for stream in listener.incoming().flatten() {
                scope.spawn(move || respond(&stream, store));
            }
        });
    });
    address
}

fn respond(mut stream: &TcpStream, store: &Mutex<HashMap<String, u64>>) -> Option<()> {
    let head: Vec<String> =
        BufReader::new(stream).lines().map_while(Result::ok).take_while(|l| !l.is_empty()).collect();
    let has = |header: &str| head.iter().any(|line| line.eq_ignore_ascii_case(header));
    let path: Vec<&str> = head.first()?.split(' ').nth(1)?.split('/').skip(1).collect();
    let mut store = store.lock().unwrap();
    let (status, body) = match (&path[..], store.get(path[1]).copied()) {
        _ if !has("accept-encoding: identity") => (406, String::new()),
        (["w", ..], _) if !has("content-length: 0") => (411, String::new()),
        (["w", key, value], _) => {
            (store.insert((*key).to_owned(), value.parse().ok()?).map_or(201, |_| 204), String::new())
        }
        (["moved", _], _) => (301, String::new()),
        (["denied", _], _) => (403, "bad token".to_owned()),
        (["zero", _], None) => (200, r#"{"v":0}"#.to_owned()),
        (_, None) => (200, "{}".to_owned()),
        (["text", _], Some(v)) => (200, format!(r#"{{"v":"{v}"}}"#)),
        (["cut", _], Some(v)) if v % 7 == 0 && store.insert(format!("cut {v}"), 0).is_none() => {
            (200, r#"{"v"#.to_owned())
        }
        (_, Some(v)) => (200, format!(r#"{{"v":{v}.0}}"#)),
    };
    stream
        .write_all(format!("HTTP/1.0 {status} X\r\nLocation: ../plain/{}\r\n\r\n{body}", path[1]).as_bytes())
        .ok()
}

fn test(system: &str, args: &[&str]) -> (i32, String, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let text = format!(
        "workload: {{mix: {{cas: 0}}}}\nload: {{rate: 100, time-limit: 2}}\nbounds: {{set-up: 5}}\nsystem: {system}"
    );
    std::fs::write(dir.path().join("t.yaml"), text).unwrap();
    // Plain HTTP ignores proxy variables, and needs no CA certificates.
    let environment = [
        ("http_proxy", "http://127.0.0.1:1"),
        ("no_proxy", ""),
        ("NO_PROXY", ""),
        ("SSL_CERT_FILE", "absent"),
        ("SSL_CERT_DIR", "absent"),
    ];
    let (code, stdout, stderr) =
        run(tribunal(dir.path()).envs(environment).args(["run", "t.yaml", "--seed", "1"]).args(args));
    (code, joined(&(stdout + &stderr)), dir)
}

fn http(address: &str, style: &str, value: &str) -> String {
    let write = "/w/{{ key }}/{{ value }}";
    format!(
        "{{name: kv, at: ['{address}'], write: {{put: '{write}'}}, read: {{get: '/{style}/{{{{ key }}}}', value: '{value}'}}}}"
    )
}

#[test]
fn ordinary_responses_pass_and_mapping_mistakes_show_the_response() {
    for (style, value, expected, text) in [
        ("plain", "body.v", 0, "1 node of kv"),
        ("moved", "body.v", 0, "VALID"),
        ("cut", "body.v", 2, "could not be interpreted"),
        ("text", "body.v|int", 0, "VALID"),
        ("text", "body.v", 254, r#"response 200 {"v":""#),
        ("plain", "body.vv", 254, "`value: body.vv` of `read` finds nothing"),
        ("plain", "body.vv or none", 254, r#"response 200 {"v":"#),
        ("zero", "body.v", 254, "reads a missing key as nil"),
        ("denied", "body.v", 255, "403 bad token"),
    ] {
        let (code, output, _) = test(&http(&serve(), style, value), &[]);
        assert!(code == expected && output.contains(text), "{style}, {value}: exit {code}: {output}");
    }
}

#[test]
fn later_runs_take_keys_of_their_own_and_check_the_claim() {
    let system = http(&serve(), "plain", "body.v");
    for claim in ["linearizable", "causal", "read-your-writes"] {
        let (code, output, dir) = test(&system, &["--claims", claim]);
        assert_eq!(code, 0, "{output}");
        assert_eq!(results(dir.path())["checkers"][claim]["valid"], true);
    }
}

#[test]
fn a_users_key_beyond_the_first_few_is_not_overwritten() {
    let address = serve();
    let ask = |line: &str| {
        let mut stream = TcpStream::connect(&address).unwrap();
        write!(stream, "{line} HTTP/1.0\r\naccept-encoding: identity\r\ncontent-length: 0\r\n\r\n").unwrap();
        std::io::read_to_string(stream).unwrap()
    };
    ask("PUT /w/12/4711");
    let (code, output, _) = test(&http(&address, "plain", "body.v"), &["--keys", "20"]);
    assert_eq!(code, 0, "{output}");
    assert!(ask("GET /plain/12").ends_with(r#"{"v":4711.0}"#));
}

#[test]
fn a_client_program_may_start_slowly_and_its_errors_are_kept() {
    let client = |script: &str| {
        serde_json::json!({"name": "ids", "at": [serve()], "operations": ["generate"], "client": ["sh", "{{ ['-e', '-c'] }}", script]})
            .to_string()
    };
    let slow = r#"echo grumble >&2; sleep 1.2; read l; echo '{"hello":1}'
        while read l; do n=$((n + 1)); echo "{\"type\":\"ok\",\"value\":\"$$-$n\"}"; done"#;
    let (code, output, dir) = test(&client(slow), &["-w", "unique-ids"]);
    assert!(code == 0 && !output.contains("grumble"), "{output}");
    assert!(
        std::fs::read_to_string(dir.path().join("store/latest/clients.log")).unwrap().contains("grumble")
    );
    let (code, output, _) = test(&client("echo no driver >&2"), &["-w", "unique-ids"]);
    assert!(
        code == 255 && output.contains("last error: the client ended") && output.contains("no driver"),
        "{output}"
    );
}
