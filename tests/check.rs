//! `tribunal check` and `tribunal convert`: inputs, run directories and flags.

use crate::common::{joined, run, tribunal};
use flate2::{Compression, write::GzEncoder};
use std::{fs, io::Write};

const STALE: &str = "[0 :invoke :write 1] [0 :ok :write 1] [1 :invoke :read nil] [1 :ok :read nil]\n";
const WRITE_SKEW: &str =
    "[0 :invoke :txn [[:r 1 nil] [:append 2 1]]] [1 :invoke :txn [[:r 2 nil] [:append 1 1]]]
    [0 :ok :txn [[:r 1 []] [:append 2 1]]] [1 :ok :txn [[:r 2 []] [:append 1 1]]]";

struct Scratch(tempfile::TempDir);

impl Scratch {
    fn new() -> Scratch {
        Scratch(tempfile::tempdir().unwrap())
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    /// The exit code and the output of a command line.
    fn run(&self, line: &str) -> (i32, String) {
        let (code, stdout, stderr) = run(tribunal(self.0.path()).args(line.split_whitespace()));
        (code, joined(&(stdout + &stderr)))
    }

    #[track_caller]
    fn expect(&self, line: &str, code: i32, text: &str) {
        let (actual, output) = self.run(line);
        assert!(actual == code && output.contains(text), "{line}: exit {actual}: {output}");
    }
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn every_format_is_read_in_every_encoding_and_from_standard_input() {
    let scratch = Scratch::new();
    scratch.write("stale", STALE);
    for format in ["jsonl", "edn", "json"] {
        scratch.expect(&format!("convert stale plain --to {format}"), 0, &format!("to {format}"));
        let text = format!("\u{feff}{}", fs::read_to_string(scratch.0.path().join("plain")).unwrap());
        let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<_>>();
        for bytes in
            [text.clone().into(), gzip(text.as_bytes()), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
        {
            scratch.write("encoded", bytes);
            scratch.expect("check encoded", 1, "linearizable: invalid");
            let stdin = fs::File::open(scratch.0.path().join("encoded")).unwrap();
            assert_eq!(run(tribunal(scratch.0.path()).args(["check", "-"]).stdin(stdin)).0, 1);
        }
    }
}

#[test]
fn unreadable_and_hostile_files_are_refused_with_the_reason() {
    let (scratch, packed) = (Scratch::new(), gzip(STALE.as_bytes()));
    for (bytes, reason) in [
        (b"JEPSEN\0\0\0\x01".to_vec(), "history.edn"),
        ([packed.clone(), gzip(&[b' '; 1 << 20]).repeat(1000)].concat(), "at most 400-fold"),
        (packed[..packed.len() - 10].to_vec(), "gzip"),
        (gzip(&packed), "twice"),
        (b"[".repeat(100_000), "512 deep"),
        (b"#:a ".repeat(100_000), "512 deep"),
    ] {
        scratch.write("file", bytes);
        scratch.expect("check file", 254, reason);
    }
}

#[test]
fn a_stored_run_is_checked_by_its_workload_its_claim_and_its_guards() {
    let scratch = Scratch::new();
    scratch.write("skew", WRITE_SKEW);
    let test = |claim| {
        format!("workload: {{name: append}}\nsystem: {{name: postgres, claims: {claim}, path: gone}}")
    };
    scratch.write("run/test.yaml", test("serializable"));
    scratch.expect("convert skew run/history.jsonl", 0, "4 events");
    scratch.expect("check run", 1, "not serializable");
    scratch.write("run/test.yaml", test("snapshots"));
    scratch.expect("check run", 254, "unknown consistency model");
    scratch.write("run/test.yaml", test("snapshot-isolation"));
    scratch.expect("check run", 0, "found 1 G2-item, which snapshot-isolation allows");
    scratch.expect("check run --checker list-append", 0, "--consistency-model snapshot-isolation");
    scratch.expect("check run --consistency-model serializable", 1, "G2-item");
    scratch.expect("check run --online", 254, "this run needs list-append");
    let guards =
        r#"{"checkers": {"guards": {"valid": "unknown", "checker": "guards", "reason": "no fault"}}}"#;
    scratch.write("run/results.json", guards);
    scratch.expect("check run", 2, "guards: unknown: no fault");
    scratch.expect("check run --json", 2, r#""other_verdicts":[{"valid":true,"checker":"list-append""#);
    scratch.expect("check run --checker list-append", 0, "the run itself did not pass");
}

#[test]
fn a_jepsen_directory_supplies_the_parameters_of_its_test() {
    let scratch = Scratch::new();
    scratch.write("txn/history.edn.gz", gzip(WRITE_SKEW.as_bytes()));
    scratch.expect("check txn", 1, "--checker list-append --consistency-model strict-serializable");
    scratch.write("txn/jepsen.log", "{:workload :txn-list-append\n :consistency-models\n (:read-committed)}");
    scratch.expect("check txn", 0, "--consistency-model read-committed");

    scratch.write("zero/history.txt", "0\t:invoke\t:read\tnil\n0\t:ok\t:read\t0\n");
    scratch.expect("check zero", 1, "pass --initial 0");
    scratch.write("zero/results.edn", "{:perf {:valid? true},\n :valid? true}");
    scratch.expect("check zero", 0, "using --initial 0");

    scratch.write("idle/history.edn", "[0 :invoke :write 1] [0 :info :write 1]");
    scratch.expect("check idle", 2, "unknown: there is no operation to check");
    scratch.expect("check idle/history.edn --model mutex", 2, "linearizable: unknown: ");
    scratch.write("faults", "[:nemesis :info :start nil]");
    scratch.expect("check faults", 2, "unknown: there is no operation to check");
    scratch.expect("check txn idle zero", 2, "==> zero <==");
    scratch.expect("check . txn", 254, "==> txn <==");
}

#[test]
fn each_checker_refuses_the_flags_that_it_does_not_use() {
    let scratch = Scratch::new();
    scratch.write("stale", STALE);
    scratch.expect("convert stale h.jsonl", 0, "4 events");
    let sessions = "rw-register read-your-writes monotonic-reads monotonic-writes writes-follow-reads causal";
    let specific = [
        ("--model kv", "linearizable"),
        ("--initial 0", "linearizable sequential rw-register"),
        ("--consistency-model serializable", "list-append rw-register predicate"),
        ("--keys linearizable", sessions),
        ("--keys wfr", "rw-register"),
        ("--stand-still 1s", "convergence"),
        ("--total-amount 5", "bank final-bank"),
        ("--allow-negative-balances", "bank final-bank"),
        ("--online", "linearizable"),
        ("--keyed true", ""),
    ];
    let general = "--json --html page.html --time-limit 1m --memory 100 --run-programs";
    for name in checkers::CHECKERS.iter().map(|entry| entry.name) {
        for (flag, users) in specific {
            let (code, output) = scratch.run(&format!("check h.jsonl --checker {name} {flag}"));
            let used = users.split(' ').any(|user| user == name);
            assert!(if used { code <= 2 } else { code == 254 }, "{name} {flag}: exit {code}: {output}");
        }
        let (_, output) = scratch.run(&format!("check h.jsonl --checker {name} {general}"));
        assert!(output.contains(&format!("\"checker\":\"{name}\"")), "{output}");
        fs::remove_file(scratch.0.path().join("page.html")).expect("the page was written");
    }
    let tested =
        format!("--checker --help --to --verbose {general} {}", specific.map(|(flag, _)| flag).join(" "));
    for command in ["check", "convert"] {
        let (_, help, _) = run(tribunal(scratch.0.path()).args([command, "--help"]));
        let options = help.lines().filter(|line| line.find('-').is_some_and(|indent| indent <= 6));
        for flag in options.filter_map(|line| line.split(' ').find(|word| word.starts_with("--"))) {
            assert!(tested.split(' ').any(|word| word == flag), "{command} {flag} is not in the table");
        }
    }
}

#[test]
fn flags_change_the_verdict() {
    let scratch = Scratch::new();
    let bank = |last| {
        format!("[0 :invoke :read nil] [0 :ok :read {{0 5, 1 5}}] [0 :invoke :read nil] [0 :ok :read {last}]")
    };
    let pairs =
        "[0 :invoke :write [1 5]] [0 :ok :write [1 5]] [0 :invoke :read [2 nil]] [0 :ok :read [2 nil]]";
    let zero = "[0 :invoke :txn [[:r 1 nil] [:w 1 1]]] [0 :ok :txn [[:r 1 0] [:w 1 1]]]";
    let back_to_zero = format!("{zero} [0 :invoke :txn [[:r 1 nil]]] [0 :ok :txn [[:r 1 0]]]");
    for (history, base, without, flag, with) in [
        (&*bank("{0 -1, 1 11}"), "-m bank", 1, "--allow-negative-balances", 0),
        (&bank("{0 4, 1 6}"), "-m bank", 0, "--total-amount 11", 1),
        (zero, "", 1, "--initial 0", 0),
        (&back_to_zero, "", 1, "--initial 0", 1),
        (WRITE_SKEW, "--model list-append", 1, "--consistency-models read-committed", 0),
        (WRITE_SKEW, "-c read-committed", 0, "-c read-uncommitted,serializable", 1),
        (WRITE_SKEW, "", 1, "--memory 0", 2),
        (STALE, "", 1, "--checker sequential", 0),
        (STALE, "", 1, "--total-amount 1", 254),
        (STALE, "h", 1, "--html page.html", 254),
        (pairs, "", 0, "--keyed false", 1),
    ] {
        scratch.write("h", history);
        scratch.expect(&format!("check h {base}"), without, "");
        let why = if flag == "--memory 0" { "MB of memory" } else { "" };
        scratch.expect(&format!("check h {base} {flag}"), with, why);
    }
    scratch.expect("convert h - --to jsonl --keyed false", 0, r#""value":[1,5]"#);
    scratch.expect("convert h h.jsonl --keyed true", 0, "4 events");
    scratch.expect("convert h.jsonl h.edn --keyed true", 254, "--keyed does not apply");
}
