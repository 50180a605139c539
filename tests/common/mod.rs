//! What the end-to-end tests share: running the binary, and looking for what it left behind.

#![allow(dead_code)]

use std::{
    io::Write,
    path::{Path, PathBuf},
    process::{Command, Output},
    time::{Duration, Instant},
};

/// The binary under test, run in a folder of the test's own.
pub(crate) fn tribunal(folder: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tribunal"));
    command.current_dir(folder);
    command
}

/// Runs to the end. Returns exit code, stdout, stderr.
pub(crate) fn run(command: &mut Command) -> (i32, String, String) {
    let Output { status, stdout, stderr } = command.output().expect("the binary starts");
    let text = |b: Vec<u8>| String::from_utf8_lossy(&b).into_owned();
    (status.code().unwrap_or(-1), text(stdout), text(stderr))
}

/// The kinds of guard that a correct system trips on an overloaded machine, or in a load of under a hundred operations.
pub(crate) const STARVED: &[&str] =
    &["low-coverage", "long-outage", "clients-unserved", "tester-stalled", "no-overlap"];

/// The guards that a run tripped.
pub(crate) fn tripped(results: &serde_json::Value) -> &[serde_json::Value] {
    results["checkers"]["guards"]["stats"]["tripped"].as_array().expect("the guards are a list")
}

/// Whether a run tripped a guard of this kind, with this text in its message.
pub(crate) fn has_tripped(results: &serde_json::Value, kind: &str, text: &str) -> bool {
    tripped(results)
        .iter()
        .any(|guard| guard["kind"] == kind && joined(guard["message"].as_str().unwrap()).contains(text))
}

/// Asserts [`has_tripped`]. Other guards may have tripped as a consequence.
#[track_caller]
pub(crate) fn assert_tripped(results: &serde_json::Value, kind: &str, text: &str) {
    assert!(
        has_tripped(results, kind, text),
        "no `{kind}` with `{text}`: {:#}",
        results["checkers"]["guards"]
    );
}

/// Whether a run passed, or is unknown only because of guards of the `tolerated` kinds.
pub(crate) fn passed_except(
    results: &serde_json::Value,
    code: i32,
    tolerated: &[&str],
) -> Result<(), String> {
    for (name, verdict) in results["checkers"].as_object().expect("checkers are an object") {
        if name != "guards" && verdict["valid"] != true {
            return Err(format!("`{name}` is not valid: {}", verdict["reason"]));
        }
    }
    let guards = tripped(results);
    if let Some(guard) = guards.iter().find(|guard| !tolerated.contains(&guard["kind"].as_str().unwrap())) {
        return Err(format!("only {tolerated:?} may trip, not {guard}"));
    }
    match (code, guards.len()) {
        (0, 0) | (2, 1..) => Ok(()),
        (_, count) => Err(format!("exit code {code} with {count} tripped guards")),
    }
}

/// Asserts that the newest run in a folder passed, or tripped only the guards of [`STARVED`] and those in `also`.
#[track_caller]
pub(crate) fn assert_passed_unless_starved(folder: &Path, code: i32, also: &[&str], output: &str) {
    assert!(code == 0 || code == 2, "exit code {code}\n{output}");
    if let Err(why) = passed_except(&results(folder), code, &[STARVED, also].concat()) {
        panic!("{why}\n{output}");
    }
}

/// [`run`], up to three times while the only objection is that too little of the load was served:
/// that verdict is correct on an overloaded machine, and says nothing about what a test asserts.
pub(crate) fn run_until_served(command: &mut Command, folder: &Path) -> (i32, String, String) {
    for _ in 0..2 {
        let ended = run(command);
        if ended.0 != 2 || passed_except(&results(folder), 2, STARVED).is_err() {
            return ended;
        }
        count_retry("too little of the load was served");
    }
    run(command)
}

/// Adds a repeated run to the table at the end of `.ci/run`.
pub(crate) fn count_retry(why: &str) {
    let line = format!("{}: {why}\n", std::thread::current().name().unwrap_or_default());
    print!("retried: {line}");
    if let Some(path) = std::env::var_os("TRIBUNAL_RETRIES") {
        std::fs::File::options().append(true).open(path).unwrap().write_all(line.as_bytes()).unwrap();
    }
}

/// A report with its broken lines joined.
pub(crate) fn joined(report: &str) -> String {
    report.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// The results of the newest run in a folder.
pub(crate) fn results(folder: &Path) -> serde_json::Value {
    let path = folder.join("store/latest/results.json");
    let text = std::fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    assert!(text.trim_start_matches(['{', '\n', ' ']).starts_with("\"valid\""), "`valid` comes first");
    serde_json::from_str(&text).expect("results.json is JSON")
}

/// Processes whose command line mentions the folder: the nodes of a run have their data there.
pub(crate) fn processes_in(folder: &Path) -> Vec<String> {
    let canonical = folder.canonicalize().expect("the folder exists");
    let needle = canonical.to_string_lossy().into_owned();
    let out = Command::new("ps").args(["-eo", "pid=,stat=,args="]).output().expect("ps runs");
    let text = String::from_utf8_lossy(&out.stdout).into_owned();
    // A zombie has no command line, and disturbs nothing.
    text.lines().filter(|l| l.contains(&needle)).map(str::to_owned).collect()
}

/// Waits until a condition holds, or fails.
pub(crate) fn eventually(what: &str, limit: Duration, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + limit;
    while !holds() {
        assert!(Instant::now() < deadline, "not within {limit:?}: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// The folder of the only run of a test in a store.
pub(crate) fn run_folder(folder: &Path, test: &str) -> Option<PathBuf> {
    let mut entries = std::fs::read_dir(folder.join("store").join(test)).ok()?;
    Some(entries.next()?.ok()?.path())
}

/// Whether a test can be made here. In CI (`TRIBUNAL_REQUIRE_HOSTS=1`) it must be; elsewhere the
/// test says that it was left out, and why.
pub(crate) fn can(what: &str, answer: Result<(), String>) -> bool {
    let Err(why) = answer else { return true };
    assert!(std::env::var_os("TRIBUNAL_REQUIRE_HOSTS").is_none(), "{what} is required here: {why}");
    // Not by `eprintln`, of which the test harness shows nothing if the test passes.
    let said = writeln!(std::io::stderr(), "LEFT OUT, because {what} cannot be had here: {why}");
    said.expect("standard error is open");
    false
}

/// Whether a run of a correct system ended as it must: every checker but the guards found it valid,
/// and these object to nothing but kinds of faults that never bit, while others did. What a fault
/// finds to bite on is chance; that nothing wrong was found, and all was healed and judged, is not.
pub(crate) fn ended_well(folder: &Path, code: i32) -> Result<(), String> {
    if code != 0 && code != 2 {
        return Err(format!("exit code {code}"));
    }
    let results = results(folder);
    passed_except(&results, code, &["fault-without-effect"])?;
    let mut faults = results["faults"].as_array().into_iter().flatten();
    if code == 2 && !faults.any(|fault| fault["effect"]["seen"] == true) {
        return Err("no fault took effect".to_owned());
    }
    Ok(())
}

/// Kinds of faults that had an effect and were seen to be healed, in the newest run of a folder.
pub(crate) fn kinds_seen(folder: &Path) -> std::collections::BTreeSet<String> {
    let r = results(folder);
    let all = r["faults"].as_array().expect("faults are a list");
    let seen = all.iter().filter(|f| f["effect"]["seen"] == true && f["healed"]["seen"] == true);
    seen.map(|f| f["kind"].as_str().unwrap_or_default().to_owned()).collect()
}
