//! Reports of invalid runs show the anomaly and its offending operation, in a terminal and in
//! headless Chromium at 1400 and 400 px.

use crate::common::{run, tribunal};
use std::{fs, process::Command};

const TEST: &str = r#"
cluster: {nodes: 1}
load: {clients: 3, rate: 200, time-limit: 4s, op-timeout: 5s}
nemesis: {steps: [{at: 1s, for: 300ms, do: {fault: pause}}]}
system:
  name: buggy
  start: [python3, service.py, "{{ node.main|port }}"]
  read: {post: /, json: {f: read, key: "{{ key }}"}, value: body.value}
  write: {post: /, json: {f: write, key: "{{ key }}", value: "{{ value }}"}}
  add: {post: /, json: {f: add, key: "{{ key }}", value: "{{ value }}"}}
  txn: {post: /, json: {f: txn, value: "{{ value }}"}, value: body.value}
"#;

fn shows_its_anomaly(workload: &str, names: &[&str]) {
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| fs::write(dir.path().join(name), text).unwrap();
    write("service.py", include_str!("service.py"));
    write("test.yaml", &format!("{TEST}workload: {workload}"));
    for args in [&["run", "test.yaml", "--seed", "1"][..], &["check", "store/latest"]] {
        let (code, report, stderr) = run(tribunal(dir.path()).args(args).arg("--verbose"));
        assert_eq!(code, 1, "{report}{stderr}");
        assert!(report.lines().take(12).any(|line| names.iter().any(|name| line.contains(name))), "{report}");
        for part in ["✗", "Raw responses", "dropping a request", "pause starts"] {
            assert!(report.contains(part), "{part}: {report}");
        }
    }
    let frames = [1400, 400]
        .map(|width| format!("<iframe src=store/latest/report.html width={width} height=900></iframe>"));
    write("measure.js", include_str!("measure.js"));
    write("frames.html", &format!("<script src=measure.js></script>{}", frames.concat()));
    let mut chromium = Command::new("chromium");
    chromium.args(["--headless", "--no-sandbox", "--allow-file-access-from-files", "--dump-dom"]);
    chromium.args(["--disable-background-networking", "--host-resolver-rules=MAP * ~NOTFOUND"]);
    chromium.arg(format!("--user-data-dir={}/profile", dir.path().display()));
    let (_, page, stderr) = run(chromium.arg(format!("file://{}/frames.html", dir.path().display())));
    assert!(page.contains("problems: []"), "{page}{stderr}");
}

#[test]
fn a_register() {
    shows_its_anomaly("{mix: {cas: 0}}", &["Stale read", "Lost write"]);
}

#[test]
fn a_set() {
    shows_its_anomaly("set", &["acknowledged writes lost, all at n1 between"]);
}

#[test]
fn transactions() {
    shows_its_anomaly("append", &["(G-single"]);
}
