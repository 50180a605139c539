//! Mistakes of a user, one clear error each: what is wrong, with what, and the way out. Nothing is
//! left running.

use crate::common;
use crate::common::{processes_in, run, tribunal};
use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    os::unix::fs::PermissionsExt,
    path::Path,
    time::{Duration, Instant},
};
use tribunal::{Options, Scenario, trial::try_bundled};

/// Runs in a folder of its own, in which `test.yaml` has this text. Returns exit code and stderr.
fn with_test(yaml: &str, args: &[&str]) -> (i32, String) {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("test.yaml"), yaml).unwrap();
    let (code, stdout, stderr) = run(tribunal(folder.path()).args(args));
    assert_eq!(stdout, "", "nothing was checked");
    assert_eq!(processes_in(folder.path()), Vec::<String>::new());
    if code == 254 {
        assert!(!folder.path().join("store").exists(), "something was started");
    }
    (code, stderr)
}

#[test]
fn a_mistake_in_a_test_file_is_shown_where_it_stands() {
    let cases = [
        ("unknown-field", "name: mine\nload:\n  clients: 5\n  op-timout: 1s\n"),
        ("wrong-type", "name: mine\nload:\n  clients: five\n"),
        ("no-unit", "nemesis:\n  links: {delay: 30}\n"),
        ("unknown-workload", "workload:\n  name: regster\n"),
        ("unknown-plan", "nemesis: chaoz\n"),
        (
            "unknown-shape",
            "nemesis:\n  steps:\n    - {at: 1s, for: 1s, do: {fault: partition, shape: halfs}}\n",
        ),
        ("no-such-node", "nemesis:\n  steps:\n    - {at: 1s, for: 1s, do: {fault: kill, target: n9}}\n"),
        (
            "no-such-end",
            "nemesis:\n  steps:\n    - {at: 1s, for: 1s, do: {fault: partition, cut: [n1>n2, client>n3]}}\n",
        ),
        ("no-link", "nemesis:\n  steps:\n    - {at: 1s, for: 1s, do: {fault: partition, cut: [n1-n2]}}\n"),
        ("unknown-bug", "system:\n  bug: ignore-acepted\n"),
        ("not-yaml", "name: [unclosed\n"),
        ("short-lease", "system:\n  heartbeat: 400ms\n"),
        ("no-such-mode", "workload: {read-mode: unsafe-leader}\n"),
        ("bad-name", "name: ../mine\n"),
        ("no-clients", "load: {clients: 0}\n"),
        ("unknown-system", "system: {name: etdc}\n"),
        ("system-field", "system:\n  name: kv\n  start: [./kv]\n  reed: {get: /}\n"),
        ("system-path", "system:\n  name: kv\n  start: [./kv]\n  read: {value: body}\n"),
        ("system-name", "system:\n  name: kv\n  start: [./kv]\n  read: {get: \"/{{ kee }}\", value: body}\n"),
        ("system-setting", "system:\n  name: etcd\n  settings: {serialisable: true}\n"),
        ("system-syntax", "system:\n  name: kv\n  start: [./kv, \"{{ node.main | }}\"]\n"),
    ];
    for (name, yaml) in cases {
        let (code, stderr) = with_test(yaml, &["run", "./test.yaml"]);
        assert_eq!(code, 254, "{name}: {stderr}");
        insta::assert_snapshot!(name, stderr);
    }
}

#[test]
fn wrong_arguments_are_told_what_there_is() {
    let cases: [(&str, &[&str]); 16] = [
        ("arg-unknown-setting", &["run", "--system", "redis", "--set", "wiat=1"]),
        ("arg-unknown-test", &["run", "regster"]),
        ("arg-no-such-file", &["run", "./missing.yaml"]),
        ("arg-unknown-nemesis", &["run", "--nemesis", "choas"]),
        ("arg-unknown-bug", &["run", "--bug", "ignore-acepted"]),
        ("arg-bad-duration", &["run", "--time-limit", "soon"]),
        ("arg-unknown-model", &["check", "test.yaml", "--model", "regsiter"]),
        ("arg-not-a-history", &["check", "test.yaml"]),
        ("arg-unknown-checker", &["check", "test.yaml", "--checker", "list-apend"]),
        (
            "arg-unknown-consistency",
            &["check", "test.yaml", "--checker", "list-append", "--consistency-model", "x"],
        ),
        ("arg-needless-model", &["check", "test.yaml", "--checker", "rw-register", "--model", "kv"]),
        ("arg-bad-initial", &["check", "test.yaml", "--initial", "x"]),
        ("arg-no-such-format", &["convert", "test.yaml", "out.xml"]),
        ("arg-no-jobs", &["sim", "register", "--jobs", "0"]),
        ("arg-no-seeds", &["bugs", "ignore-accepted", "--seeds", "0"]),
        ("arg-unknown-format", &["convert", "test.yaml", "out", "--to", "xml"]),
    ];
    for (name, args) in cases {
        let (code, stderr) = with_test("name: x\n", args);
        assert_eq!(code, 254, "{name}: {stderr}");
        insta::assert_snapshot!(name, stderr);
    }
    let (code, stderr) = with_test("", &["run", "--tmie-limit", "3s"]);
    assert_eq!(code, 254);
    assert!(stderr.contains("--time-limit"), "{stderr}");
}

/// With 254 nothing was made: see [`with_test`].
#[test]
fn a_plan_that_cannot_be_carried_out_is_refused_before_anything_is_made() {
    let plan = "{steps: [{at: 1s, for: 1s, do: {fault: loss, target: one, link: {loss: 0.2}}}]}";
    let (code, stderr) = with_test(&format!("nemesis: {plan}\n"), &["run", "./test.yaml"]);
    assert_eq!(code, 254, "{stderr}");
    assert!(stderr.contains("packet loss") && stderr.contains("TCP proxies"), "{stderr}");
}

#[test]
fn a_taken_port_is_named() {
    let taken = (20_000..30_000).find_map(|p| TcpListener::bind(("127.0.0.1", p)).ok()).unwrap();
    let port = taken.local_addr().unwrap().port();
    let (code, stderr) = with_test(&format!("cluster: {{base-port: {port}}}\n"), &["run", "./test.yaml"]);
    assert_eq!(code, 255, "{stderr}");
    assert!(
        stderr.contains(&format!("port {port} on 127.0.0.1 is taken")) && stderr.contains("base-port"),
        "{stderr}"
    );
}

#[test]
fn an_engine_that_does_not_answer_is_named_in_time() {
    let folder = tempfile::tempdir().unwrap();
    let docker = folder.path().join("docker");
    std::fs::write(&docker, "#!/bin/sh\nsleep 300\n").unwrap();
    std::fs::set_permissions(&docker, std::fs::Permissions::from_mode(0o755)).unwrap();
    let path = format!("{}:{}", folder.path().display(), std::env::var("PATH").unwrap());
    let began = Instant::now();
    let (code, stdout, stderr) = run(tribunal(folder.path()).args(["clean", "--dry-run"]).env("PATH", &path));
    assert_eq!(code, 0, "{stdout}\n{stderr}");
    assert!(stderr.contains("Docker was not inspected") && stderr.contains("did not end within"), "{stderr}");
    assert_ne!(stdout, "no leftovers found\n", "the engine was not asked");
    let (code, stdout, stderr) = run(tribunal(folder.path()).arg("doctor").env("PATH", &path));
    assert_eq!(code, 0, "{stderr}");
    assert!(stdout.contains("no Docker engine responds"), "{stdout}");
    assert!(began.elapsed() < Duration::from_secs(150), "{:?}", began.elapsed());
}

#[test]
fn a_store_that_cannot_be_written_is_named() {
    let (code, stderr) = with_test("", &["run", "--store", "test.yaml"]);
    assert_eq!(code, 255, "{stderr}");
    assert!(stderr.contains("test.yaml/register") && stderr.contains("--store"), "{stderr}");
}

#[tokio::test]
async fn a_node_that_does_not_start_is_named_with_its_log() {
    let scenario = Scenario::parse("t", "{name: t, nemesis: none, bounds: {set-up: 20s}}").unwrap();
    let folder = tempfile::tempdir().unwrap();
    let program = folder.path().join("node");
    std::fs::write(&program, "#!/bin/sh\necho no disk today >&2\nexit 3\n").unwrap();
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
    let options = |program: &Path| Options {
        quiet: true,
        program: program.to_owned(),
        ..Options::new(folder.path()).unwrap()
    };
    let error = try_bundled(&scenario, &options(&program)).await.unwrap_err().to_string();
    assert!(
        error.contains(" exited unexpectedly (exit code 3)") && error.contains("no disk today"),
        "{error}"
    );
    let error = try_bundled(&scenario, &options(Path::new("/nonexistent"))).await.unwrap_err().to_string();
    assert!(error.contains("start n1: cannot run `/nonexistent`"), "{error}");
    assert_eq!(processes_in(folder.path()), Vec::<String>::new());
}

#[test]
fn a_stored_history_is_judged() {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("checkers/tests/histories");
    let mut judged = 0;
    for entry in std::fs::read_dir(corpus).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if !name.ends_with(".jsonl") || !name.contains("cas-register") {
            continue;
        }
        let expected = if name.contains("invalid") {
            1
        } else if name.contains("unknown") {
            2
        } else {
            0
        };
        let folder = tempfile::tempdir().unwrap();
        let (code, stdout, stderr) = run(tribunal(folder.path()).arg("check").arg(&path));
        assert_eq!(code, expected, "{name}\n{stdout}\n{stderr}");
        judged += 1;
    }
    assert!(judged > 0, "the corpus was not found");
}

#[test]
fn a_history_of_others_is_judged_and_converted() {
    let folder = tempfile::tempdir().unwrap();
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("checkers/tests/formats");
    let judged = run(tribunal(folder.path()).arg("check").arg(corpus.join("lines.edn")));
    assert_eq!((judged.0, judged.2.as_str()), (0, ""), "{}", judged.1);
    for (from, to) in [("lines.edn", "a.json"), ("a.json", "b.jsonl"), ("b.jsonl", "c.edn")] {
        let from = if from == "lines.edn" { corpus.join(from) } else { from.into() };
        let (code, stdout, stderr) = run(tribunal(folder.path()).arg("convert").arg(from).arg(to));
        assert_eq!((code, stdout.as_str()), (0, ""), "{stderr}");
        assert!(stderr.starts_with("8 events converted from "), "{stderr}");
        assert_eq!(run(tribunal(folder.path()).arg("check").arg(to)), judged, "{to}");
    }
    let (code, stdout, _) = run(tribunal(folder.path()).args(["convert", "c.edn", "-", "--to", "jsonl"]));
    let expected = std::fs::read_to_string(folder.path().join("b.jsonl")).unwrap();
    assert_eq!((code, stdout), (0, expected));
    let left: Vec<_> = std::fs::read_dir(folder.path()).unwrap().map(|e| e.unwrap().file_name()).collect();
    assert_eq!(left.len(), 3, "{left:?}");

    let started = "[0 :invoke :read nil] [0 :ok :read 0] [0 :invoke :read nil] [0 :ok :read nil]";
    std::fs::write(folder.path().join("started.edn"), started).unwrap();
    for (initial, expected) in [("0", 0), ("1", 1)] {
        let args = ["check", "started.edn", "--initial", initial];
        assert_eq!(run(tribunal(folder.path()).args(args)).0, expected, "{initial}");
    }
    std::fs::write(folder.path().join("idle.edn"), "[0 :invoke :write 1] [0 :fail :write 1]").unwrap();
    let (code, stdout, _) = run(tribunal(folder.path()).args(["check", "idle.edn"]));
    assert_eq!(code, 0, "{stdout}");
    assert!(stdout.contains("no operation took effect"), "{stdout}");
    // That is Knossos's own rule. For others, and for a file without operations, nothing was
    // tested.
    std::fs::write(folder.path().join("empty.edn"), "[]").unwrap();
    let failed = [("idle.edn", "set-full"), ("idle.edn", "list-append"), ("idle.edn", "counter")];
    let empty = [("empty.edn", "set-full"), ("empty.edn", "linearizable"), ("empty.edn", "rw-register")];
    for (file, checker) in failed.into_iter().chain(empty) {
        let (code, stdout, stderr) = run(tribunal(folder.path()).args(["check", file, "--checker", checker]));
        assert_eq!((code, stderr.as_str()), (2, ""), "{file} {checker}: {stdout}");
        assert!(stdout.starts_with(&format!("{checker}: unknown: ")), "{stdout}");
    }
    std::fs::write(folder.path().join("broken.edn"), "{:process 0, :type :invoke}\n{:process 0 :type]}")
        .unwrap();
    let (code, _, stderr) = run(tribunal(folder.path()).args(["check", "broken.edn"]));
    assert_eq!(code, 254);
    insta::assert_snapshot!("arg-broken-edn", stderr);
}

#[test]
fn a_file_is_judged_event_by_event() {
    let folder = tempfile::tempdir().unwrap();
    let histories = Path::new(env!("CARGO_MANIFEST_DIR")).join("checkers/tests/histories");
    let (valid, invalid) = ("valid", histories.join("invalid-register-stale-read.jsonl"));
    let events = "[0 :invoke :write 1] [0 :ok :write 1] [1 :invoke :read nil] [1 :ok :read 1]";
    std::fs::write(folder.path().join("valid.edn"), events).unwrap();
    assert_eq!(run(tribunal(folder.path()).args(["convert", "valid.edn", valid, "--to", "jsonl"])).0, 0);
    std::fs::write(folder.path().join("idle.edn"), "[0 :invoke :write 1] [0 :info :write 1]").unwrap();
    assert_eq!(run(tribunal(folder.path()).args(["convert", "idle.edn", "idle", "--to", "jsonl"])).0, 0);
    let check = |file: &Path, more: &[&str]| {
        run(tribunal(folder.path()).arg("check").arg("--online").arg(file).args(more))
    };
    for (name, file, expected) in [
        ("online-valid", Path::new(valid), 0),
        ("online-invalid", &*invalid, 1),
        ("online-idle", Path::new("idle"), 2),
    ] {
        let (code, stdout, stderr) = check(file, &[]);
        assert_eq!((code, stderr.as_str()), (expected, ""), "{name}: {stdout}");
        insta::assert_snapshot!(name, stdout);
        let (code, stdout, _) = check(file, &["--json"]);
        let json: serde_json::Value = serde_json::from_str(&stdout).unwrap();
        assert_eq!((code, &json["stats"]["online"]), (expected, &true.into()), "{name}");
    }
    let (code, stdout, stderr) = check(Path::new("valid.edn"), &[]);
    assert_eq!((code, stdout.as_str()), (254, ""));
    assert!(stderr.contains("valid.edn (--online reads jsonl only)"), "{stderr}");
    let refused: [&[&str]; 4] =
        [&["--initial", "0"], &["--keyed", "true"], &["--html", "page.html"], &["--checker", "counter"]];
    for more in refused {
        let (code, stdout, stderr) = check(Path::new(valid), more);
        assert_eq!((code, stdout.as_str()), (254, ""), "{more:?}");
        assert!(stderr.contains("--online "), "{stderr}");
    }
}

#[test]
fn a_history_may_come_through_a_pipe_that_has_a_writer() {
    let folder = tempfile::tempdir().unwrap();
    let pipe = folder.path().join("pipe");
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let writer = std::thread::spawn({
        let pipe = pipe.clone();
        move || {
            std::fs::write(
                pipe,
                "[0 :invoke :write 1] [0 :ok :write 1] [0 :invoke :read nil] [0 :ok :read 1]",
            )
        }
    });
    let (code, stdout, stderr) = run(tribunal(folder.path()).args(["check", "pipe"]));
    assert_eq!((code, stderr.as_str()), (0, ""), "{stdout}");
    writer.join().unwrap().unwrap();
    let (code, _, stderr) = run(tribunal(folder.path()).args(["check", "pipe"]));
    assert_eq!(code, 254, "{stderr}");
    assert!(stderr.contains("is a pipe, and nothing was written to it"), "{stderr}");
}

/// What is wrong with each of these is told so that a person sees it at once; the page is written
/// besides.
#[test]
fn evidence_is_told_and_drawn() {
    let folder = tempfile::tempdir().unwrap();
    let queue = "[0 :invoke :enqueue 1] [1 :invoke :enqueue 2] [0 :ok :enqueue 1] [1 :ok :enqueue 2]
        [0 :invoke :dequeue nil] [1 :invoke :dequeue nil] [0 :ok :dequeue 2] [1 :ok :dequeue 2]";
    let keys = "[0 :invoke :write [1 1]] [0 :ok :write [1 1]] [0 :invoke :write [2 1]] [0 :ok :write [2 1]]
        [1 :invoke :read [1 nil]] [1 :ok :read [1 2]] [1 :invoke :read [2 nil]] [1 :ok :read [2 nil]]";
    let crashed =
        "[0 :invoke :write 1] [0 :ok :write 1] [1 :invoke :write 2] [2 :invoke :read nil] [1 :info :write 2]
        [2 :ok :read 2] [3 :invoke :read nil] [3 :ok :read 1] [3 :invoke :write 3] [3 :ok :write 3]";
    let skew = "[0 :invoke :txn [[:r 1 nil] [:append 2 1]]] [1 :invoke :txn [[:r 2 nil] [:append 1 1]]]
        [0 :ok :txn [[:r 1 []] [:append 2 1]]] [1 :ok :txn [[:r 2 []] [:append 1 1]]]
        [0 :invoke :txn [[:r 1 nil] [:r 2 nil]]] [0 :ok :txn [[:r 1 [1]] [:r 2 [1]]]]";
    let orders =
        "[0 :invoke :txn [[:append 1 1]]] [1 :invoke :txn [[:append 1 2]]] [2 :invoke :txn [[:r 1 nil]]]
        [3 :invoke :txn [[:r 1 nil]]] [0 :ok :txn [[:append 1 1]]] [1 :ok :txn [[:append 1 2]]]
        [2 :ok :txn [[:r 1 [1 2]]]] [3 :ok :txn [[:r 1 [2 1]]]]";
    let cases: [(&str, &str, &[&str]); 5] = [
        ("told-queue", queue, &["--model", "fifo-queue"]),
        ("told-keys", keys, &["--model", "register", "--keyed", "true"]),
        ("told-crashed", crashed, &[]),
        ("told-write-skew", skew, &["--checker", "list-append"]),
        ("told-orders", orders, &["--checker", "list-append"]),
    ];
    for (name, history, args) in cases {
        std::fs::write(folder.path().join("history.edn"), history).unwrap();
        let check =
            |more: &[&str]| run(tribunal(folder.path()).args(["check", "history.edn"]).args(args).args(more));
        let told = check(&[]);
        assert_eq!((told.0, told.2.as_str()), (1, ""), "{name}: {}", told.1);
        assert_eq!(check(&["--html", "page.html"]), told, "the page comes besides");
        let page = std::fs::read_to_string(folder.path().join("page.html")).unwrap();
        assert!(page.contains("<svg") && page.contains("INVALID") && page.contains("history.edn"), "{name}");
        assert_eq!(check(&["--html", "json.html", "--json"]).1, check(&["--json"]).1);
        assert_eq!(std::fs::read_to_string(folder.path().join("json.html")).unwrap(), page);
        insta::assert_snapshot!(name, told.1);
    }
    let (code, stdout, stderr) =
        run(tribunal(folder.path()).args(["check", "history.edn", "--html", "no/page.html"]));
    assert_eq!((code, stdout.as_str()), (254, ""));
    assert!(stderr.contains("cannot write no/page.html"), "{stderr}");
}

/// The status and the body of an answer to `GET`.
fn fetch(address: &str, host: &str, path: &str) -> (String, String) {
    let mut server = TcpStream::connect(address).unwrap();
    write!(server, "GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n").unwrap();
    let mut answer = String::new();
    server.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head[9..12].to_owned(), body.to_owned())
}

#[test]
fn the_store_is_served_to_this_machine_until_it_is_interrupted() {
    let folder = tempfile::tempdir().unwrap();
    let stored = folder.path().join("store/mine/a run");
    std::fs::create_dir_all(&stored).unwrap();
    std::fs::write(stored.join("test.yaml"), "name: mine\n").unwrap();
    std::fs::write(folder.path().join("secret"), "").unwrap();
    let mut server = tribunal(folder.path())
        .args(["serve", "--port", "0"])
        .stdout(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    let mut line = String::new();
    BufReader::new(server.stdout.take().unwrap()).read_line(&mut line).unwrap();
    let address = line.trim().trim_start_matches("http://");
    let get = |path| fetch(address, address, path);

    let (status, list) = get("/?q=min%65");
    assert!(status == "200" && list.contains("mine/a run") && list.contains("1 of 1"), "{list}");
    assert!(get("/?q=other").1.contains("0 of 1"));
    assert!(get("/run/mine/a%20run/test.yaml").1.contains("name: mine"));
    assert!(get("/run/mine/a%20run/").1.contains("There is no report yet"));
    for (path, status) in
        [("/run/../secret", "404"), ("/run/", "404"), ("/other", "404"), ("/compare", "400")]
    {
        assert_eq!(get(path).0, status, "{path}");
    }
    assert_eq!(fetch(address, "evil.example", "/").0, "403");

    let pid = rustix::process::Pid::from_child(&server);
    rustix::process::kill_process(pid, rustix::process::Signal::INT).unwrap();
    assert_eq!(server.wait().unwrap().code(), Some(0));
}

#[test]
fn a_dry_run_starts_nothing_and_prints_the_same_plan_each_time() {
    let folder = tempfile::tempdir().unwrap();
    let plan = || run(tribunal(folder.path()).args(["run", "--seed", "5", "--dry-run"]));
    let (code, first, stderr) = plan();
    assert_eq!((code, stderr.as_str()), (0, ""));
    assert_eq!(first, plan().1);
    assert!(first.contains("partition") && first.contains("seed 5"), "{first}");
    assert!(!folder.path().join("store").exists());
}

/// Runs a command that writes no files, in a terminal of 80 columns.
fn output(arguments: &str, filter: &str) -> (i32, String, String) {
    run(tribunal(&std::env::temp_dir())
        .args(arguments.split_whitespace())
        .env("COLUMNS", "80")
        .env("RUST_LOG", filter))
}

#[test]
fn help_is_grouped_and_wraps() {
    for command in ["", "run", "try", "check", "sim", "demo"] {
        let (code, help, _) = output(&format!("{command} -h"), "");
        assert!(code == 0 && help.lines().all(|line| line.chars().count() <= 80), "{help}");
        insta::assert_snapshot!(format!("help-{command}").trim_end_matches('-'), help);
    }
}

#[test]
fn hidden_commands_keep_working() {
    for name in ["paths", "repairs", "transactions", "lies", "bugs", "zoo"] {
        let (code, help, _) = output(&format!("{name} -h"), "");
        assert_eq!(
            (code, help),
            (0, output(&format!("demo {name} -h"), "").1.replace("tribunal demo", "tribunal"))
        );
    }
    assert_eq!(output("node -h", "").0, 0);
}

#[test]
fn completions_offer_the_visible_commands() {
    for shell in ["bash", "zsh", "fish"] {
        let (code, script, _) = output(&format!("completions {shell}"), "");
        assert!(code == 0 && script.contains("time-limit") && !script.contains("peer-listen"), "{shell}");
    }
    assert_eq!(output("completions other", "").0, 254);
}

#[test]
fn rust_log_filters_the_diagnostic_log() {
    let stderr = |filter| output("run register --system etcd --dry-run", filter).2;
    assert!(stderr("tribunal::systems=debug").contains("client configuration"));
    assert!(!stderr("other=debug").contains("client configuration"));
    assert!(stderr("tribunal=loud").contains("RUST_LOG is not a valid filter"));
}

#[test]
fn short_help_leaves_out_special_flags() {
    for command in ["run", "explore", "bench", "try"] {
        let [short, long] = ["-h", "--help"].map(|flag| output(&format!("{command} {flag}"), "").1);
        assert!(short.contains("--compose") && !short.contains("--attach"), "{short}");
        assert!(long.contains("--compose") && long.contains("--attach"), "{long}");
    }
}

#[test]
fn list_takes_a_section() {
    let (all, faults) = (output("list", "").1, output("list faults", "").1);
    assert!(all.contains(&faults) && all.contains("Checkers") && !faults.contains("Checkers"), "{faults}");
    assert!(faults.contains("delete-pod") && faults.contains("rolling"), "{faults}");
    let (code, _, stderr) = output("list falts", "");
    assert!(code == 254 && stderr.contains("workloads") && stderr.contains("bugs"), "{stderr}");
}

#[test]
fn dry_runs_print_what_the_flags_ask_for_and_store_nothing() {
    let folder = tempfile::tempdir().unwrap();
    for (args, expected, text) in [
        (
            "explore -w register,set --faults kill --shard 2/3 --seed 5",
            0,
            "workloads register, set\nfaults    kill\n",
        ),
        ("explore --faults kill --nodes 5 --clients 2n --json", 0, r#""clients":10"#),
        ("explore --option size=1", 254, "size"),
        ("bench --rates 100,200 --fault kill:follower", 0, "rates     100, 200 ops/s"),
        ("bench --start-rate 70 --max-rate 900 --min-rate 500", 0, "from 70 ops/s"),
        ("bench --fsync none --json", 0, r#""fsync":"none""#),
        ("bench --option size=1", 254, "size"),
        ("bench --system etcd --fsync none", 254, "for the bundled cluster"),
        ("bench -w set -w register", 254, "multiple times"),
        ("run --nemesis power-failure,slow,partition", 0, "slow "),
        ("run --nemesis bit-flip --time-limit 2s", 0, "bit-flip"),
        ("run --nemesis delete-pod", 254, "`attach`"),
        ("run --nemesis power-falure", 254, "did you mean `power-failure`"),
    ] {
        let (code, stdout, stderr) = run(tribunal(folder.path()).args(args.split(' ')).arg("--dry-run"));
        assert!(code == expected && format!("{stdout}{stderr}").contains(text), "{args}: {stdout}{stderr}");
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0, "{args}");
    }
}

#[test]
fn try_reads_the_compose_file_of_its_flag() {
    let (code, stderr) = with_test("", &["try", "etcd", "--compose", "absent.yaml", "--service", "a"]);
    assert!(code == 254 && stderr.contains("absent.yaml"), "{stderr}");
}

#[test]
fn a_dry_run_refuses_what_no_machine_could_inject() {
    let folder = tempfile::tempdir().unwrap();
    for flags in
        ["--nemesis loss", "--nemesis cpu-limit", "--nemesis twin --on sim", "--nemesis twin --on netns"]
    {
        let (code, _, stderr) =
            run(tribunal(folder.path()).args(["run", "--dry-run"]).args(flags.split(' ')));
        assert!(code == 254 && stderr.contains("cannot do here"), "{flags}: {stderr}");
    }
}

#[test]
fn the_budget_of_shrink_has_one_default() {
    let (_, help, _) = run(tribunal(".".as_ref()).args(["shrink", "--help"]));
    assert!(help.contains("[default: 10m]") && !help.contains("15m"), "{help}");
}

/// The exit code and the summary of a simulated run, without the time in its directory's name.
fn summary_of(folder: &Path, flags: &str) -> (i32, String) {
    let (code, stdout, stderr) = run(tribunal(folder).args(["run", "--on", "sim"]).args(flags.split(' ')));
    assert!(stderr.lines().count() <= 2, "{stderr}");
    let time = regex::Regex::new(r"\d{8}T[\d.]+Z").unwrap();
    (code, time.replace_all(&stdout, "TIME").replace(env!("CARGO_PKG_VERSION"), "VERSION"))
}

#[test]
fn a_pass_is_short_unless_the_tables_are_asked_for() {
    let (folder, flags) =
        (tempfile::tempdir().unwrap(), "--nemesis partition --rate 50 --time-limit 10s --seed 7");
    let (code, summary) = summary_of(folder.path(), flags);
    assert!(code == 0 && summary.lines().count() <= 20, "{summary}");
    insta::assert_snapshot!("summary-valid", summary);
    let (_, full, _) = run(tribunal(folder.path()).args(["run", "store/latest/test.yaml", "--verbose"]));
    for title in ["Latency", "Operations", "Faults", "Checkers"] {
        assert!(full.lines().any(|line| line == title), "{title}: {full}");
    }
}

#[test]
fn a_failure_begins_with_its_cause_and_ends_with_a_command() {
    let folder = tempfile::tempdir().unwrap();
    let (code, summary) = summary_of(folder.path(), "--bug quorum-off-by-one --seed 1");
    assert_eq!(code, 1, "{summary}");
    insta::assert_snapshot!("summary-invalid", summary);
    let (_, _, progress) = run(tribunal(folder.path()).args(["shrink", "store/latest", "--budget", "1s"]));
    assert!(progress.contains("Stale read on key 8"), "it shrinks another anomaly: {progress}");
}

#[test]
fn an_unknown_begins_with_what_was_not_tested() {
    let folder = tempfile::tempdir().unwrap();
    let plan = "steps: [{at: 1s, for: 8s, do: {fault: kill, target: all}}]";
    std::fs::write(folder.path().join("plan.yaml"), plan).unwrap();
    let (code, summary) =
        summary_of(folder.path(), "--nemesis plan.yaml --rate 50 --time-limit 10s --seed 1");
    let guards = &common::results(folder.path())["checkers"]["guards"]["stats"]["tripped"];
    assert_eq!((code, guards[0]["kind"].as_str()), (2, Some("low-coverage")), "{summary}");
    insta::assert_snapshot!("summary-unknown", summary);
}

#[test]
fn check_takes_the_claims_of_run() {
    let folder = tempfile::tempdir().unwrap();
    let check =
        |history: &str, claim: &str| run(tribunal(folder.path()).args(["check", history, "--claims", claim]));
    // Another client's stale read is sequentially consistent, but not linearizable.
    let stale = "{:process 0 :type :invoke :f :write :value 1} {:process 0 :type :ok :f :write :value 1}
        {:process 0 :type :invoke :f :write :value 2} {:process 0 :type :ok :f :write :value 2}
        {:process 1 :type :invoke :f :read :value nil} {:process 1 :type :ok :f :read :value 1}";
    std::fs::write(folder.path().join("h.edn"), stale).unwrap();
    assert_eq!(["linearizable", "sequential"].map(|claim| check("h.edn", claim).0), [1, 0]);
    assert_eq!(summary_of(folder.path(), "--nemesis none --rate 50 --time-limit 3s --seed 1").0, 0);
    assert_eq!(check("store/latest", "sequential").1, "sequential: valid\n");
    for (history, claim, why) in [
        ("h.edn", "regular", "does not apply to this history"),
        ("h.edn", "causal,sequential", "name one"),
        ("store/latest", "snapshot-isolation", "does not apply to the workload"),
        ("store/latest", "eventual", "did not wait for late effects"),
    ] {
        let (code, _, stderr) = check(history, claim);
        assert!(code == 254 && stderr.contains(why), "{claim}: {stderr}");
    }
}

#[test]
fn a_file_of_the_latest_run_serves_every_seed() {
    let folder = tempfile::tempdir().unwrap();
    assert_eq!(summary_of(folder.path(), "--bug follower-reads --seed 1").0, 1);
    let latest = folder.path().join("store/latest");
    std::fs::rename(latest.join("test.yaml"), latest.join("shrunk.yaml")).unwrap();
    let (_, summary) = summary_of(folder.path(), "store/latest/shrunk.yaml --seeds 1..2");
    assert!(summary.contains("2 runs: 2 invalid") && summary.matches("Next: ").count() == 2, "{summary}");
}
