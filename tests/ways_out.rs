//! However a run ends, it tears down, judges what there is, and says so by its exit code.

use crate::common::{assert_tripped, eventually, processes_in, results, run, run_folder, tribunal};
use std::{
    io::Read,
    path::Path,
    process::{Child, Stdio},
    time::Duration,
};

const LIMIT: Duration = Duration::from_secs(60);

/// A run without faults that lasts for so many seconds, once its load has begun.
fn under_load(folder: &Path, seconds: u32) -> Child {
    // The program that started this test may ignore signals, and so would the program.
    let mut command = std::process::Command::new("env");
    command.arg("--default-signal").arg(tribunal(folder).get_program()).current_dir(folder);
    command.args(["run", "--nemesis", "none", "--seed", "1", "--time-limit", &format!("{seconds}s")]);
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    eventually("the run is under load", LIMIT, || {
        let history = run_folder(folder, "register").map(|f| f.join("history.jsonl"));
        history.and_then(|h| std::fs::read_to_string(h).ok()).is_some_and(|t| t.lines().count() > 400)
    });
    child
}

fn signal(child: &Child, signal: &str) {
    let sent = std::process::Command::new("kill").args([signal, &child.id().to_string()]).status().unwrap();
    assert!(sent.success());
}

#[test]
fn readers_that_go_away_take_no_verdict_with_them() {
    let folder = tempfile::tempdir().unwrap();
    for args in [&["--json"][..], &[]] {
        let mut command = tribunal(folder.path());
        command.args(["run", "--nemesis", "none", "--time-limit", "2s"]).args(args);
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        // Neither standard output nor standard error is read.
        drop((child.stdout.take(), child.stderr.take()));
        assert_eq!(child.wait().unwrap().code(), Some(0), "{args:?}");
        assert_eq!(results(folder.path())["valid"], true);
    }
    assert_eq!(processes_in(folder.path()), Vec::<String>::new());
    for args in [["list"], ["doctor"]] {
        let mut child = tribunal(folder.path()).args(args).stdout(Stdio::piped()).spawn().unwrap();
        drop(child.stdout.take());
        assert_eq!(child.wait().unwrap().code(), Some(0), "{args:?}");
    }
}

/// `timeout` signals the process and then its group; a terminal that is closed sends SIGHUP.
#[test]
fn signals_that_come_together_are_one() {
    let folder = tempfile::tempdir().unwrap();
    for signals in [["-TERM", "-TERM"], ["-HUP", "-HUP"]] {
        let mut child = under_load(folder.path(), 60);
        signals.iter().for_each(|one| signal(&child, one));
        drop((child.stdout.take(), child.stderr.take()));
        assert_eq!(child.wait().unwrap().code(), Some(2), "{signals:?}");
        assert_tripped(&results(folder.path()), "interrupted", "the run was interrupted");
        assert_eq!(processes_in(folder.path()), Vec::<String>::new());
        std::fs::remove_dir_all(folder.path().join("store")).unwrap();
    }
}

/// Also before the nodes are ready.
#[test]
fn a_run_that_has_hardly_begun_ends_with_a_verdict() {
    let folder = tempfile::tempdir().unwrap();
    let mut child = tribunal(folder.path())
        .args(["run", "--nemesis", "none", "--verbose"])
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut said = String::new();
    let mut stderr = std::io::BufReader::new(child.stderr.take().unwrap());
    while !said.ends_with("setting up\n") {
        assert_ne!(std::io::BufRead::read_line(&mut stderr, &mut said).unwrap(), 0, "{said}");
    }
    signal(&child, "-TERM");
    std::io::copy(&mut stderr, &mut std::io::sink()).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(2));
    assert_tripped(&results(folder.path()), "interrupted", "the run was interrupted");
    assert_eq!(processes_in(folder.path()), Vec::<String>::new());
}

#[test]
fn a_tester_that_was_stopped_for_long_says_so() {
    let folder = tempfile::tempdir().unwrap();
    let mut child = under_load(folder.path(), 6);
    signal(&child, "-STOP");
    std::thread::sleep(Duration::from_secs(4));
    signal(&child, "-CONT");
    let (mut text, mut errors) = (String::new(), String::new());
    child.stdout.take().unwrap().read_to_string(&mut text).unwrap();
    child.stderr.take().unwrap().read_to_string(&mut errors).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(2), "{text}\n{errors}");
    assert_tripped(&results(folder.path()), "tester-stalled", "the tester itself stalled for");
}

#[test]
fn no_files_are_not_called_no_ports() {
    let folder = tempfile::tempdir().unwrap();
    let tribunal = tribunal(folder.path()).get_program().to_owned();
    let mut shell = std::process::Command::new("sh");
    shell.current_dir(folder.path()).args(["-c", "ulimit -n 20; exec \"$0\" run"]).arg(tribunal);
    let (code, stdout, stderr) = run(&mut shell);
    assert_eq!((code, stdout.as_str()), (255, ""), "{stderr}");
    assert!(stderr.contains("ulimit -n") && !stderr.contains("out of ports"), "{stderr}");
}
