//! `explore` and `shrink` against a service with a crash window.

use super::{
    can,
    common::{eventually, processes_in, run, tribunal},
};
use serde_json::Value as Json;
use std::{fs, path::Path, process::Stdio, time::Duration};

/// A directory with the example as `test.yaml`: without its plan, and with a load for a busy machine.
fn example() -> Option<tempfile::TempDir> {
    if !can("python3") || !super::common::can("trapping file system calls", hosts::trap::possible_for_files())
    {
        return None;
    }
    let directory = tempfile::tempdir().unwrap();
    let mut test: Json = serde_yaml::from_str(include_str!("../../examples/crash-window/test.yaml")).unwrap();
    test.as_object_mut().unwrap().remove("nemesis");
    test["load"] = serde_json::json!({"clients": 4, "rate": 40, "op-timeout": "5s", "max-wait": "30s"});
    fs::write(directory.path().join("test.yaml"), test.to_string()).unwrap();
    fs::write(directory.path().join("service.py"), include_str!("../../examples/crash-window/service.py"))
        .unwrap();
    Some(directory)
}

fn json(directory: &Path, args: &str, expected: i32) -> Json {
    let (code, stdout, stderr) = run(tribunal(directory).args(args.split(' ')).arg("--json"));
    assert_eq!(code, expected, "{args}\n{stdout}\n{stderr}");
    serde_json::from_str(&stdout).unwrap()
}

#[test]
fn the_crash_window_is_found_and_shrunk() {
    let Some(directory) = example() else { return };
    let (directory, latest) = (directory.path(), directory.path().join("store/latest"));
    let campaign = json(directory, "explore test.yaml --phases probes --fail-fast --seed 1", 1);
    let finding = &campaign["findings"][0];
    assert_eq!(
        (&finding["anomaly"], &finding["confirmed"]),
        (&"does-not-restart".into(), &true.into()),
        "{finding}"
    );
    let file = finding["test_file"].as_str().unwrap();
    let test: Json = serde_yaml::from_str(&fs::read_to_string(latest.join(file)).unwrap()).unwrap();
    let [step] = &test["nemesis"]["steps"].as_array().unwrap()[..] else { panic!("{test}") };
    assert_eq!(step["do"]["when"]["file"], "checkpoint.json");
    for report in ["report.html", "junit.xml", "explore.json"] {
        let text = fs::read_to_string(latest.join(report)).unwrap();
        assert!(
            text.contains(file) && text.contains("checkpoint.json") && text.contains("kill one node"),
            "{text}"
        );
    }
    let page = fs::read_to_string(latest.join("report.html")).unwrap();
    let (counterexample, _) = page.split_once("<h3>Test file</h3>").unwrap();
    assert!(counterexample.contains("The end of its log:</p><pre>"), "{page}");
    let has_data = |run: &Json| Path::new(run.as_str().unwrap()).join("data").exists();
    assert!(!has_data(&campaign["runs"][0]["folder"]) && has_data(&finding["first_run"]));

    let first = finding["first_run"].as_str().unwrap();
    let shrunk = json(directory, &format!("shrink {first} --confirm 1 --output small.yaml"), 0);
    assert_eq!((&shrunk["after"]["faults"], &shrunk["final"]["anomaly"]), (&1.into(), &finding["anomaly"]));
    assert_eq!(json(directory, "run small.yaml --time-limit 2m", 1)["checkers"]["restarts"]["valid"], false);

    let valid = campaign["runs"][0]["folder"].as_str().unwrap();
    for (args, why) in [
        (format!("shrink {valid}"), "nothing to shrink"),
        (format!("shrink {first} --anomaly lost"), "it has: does-not-restart"),
        (format!("shrink {first} --output {first}/test.yaml"), "part of the run"),
        ("shrink store".to_owned(), "no results.json"),
        ("explore test.yaml --faults promote".to_owned(), "how to promote"),
        ("explore test.yaml --budget 0s".to_owned(), "no time"),
    ] {
        let (code, _, stderr) = run(tribunal(directory).args(args.split(' ')));
        assert!(code == 254 && stderr.contains(why), "{args}: {stderr}");
    }
}

#[test]
fn ctrl_c_keeps_the_results_and_is_no_pass() {
    let Some(directory) = example() else { return };
    let mut command = tribunal(directory.path());
    let mut child =
        command.args(["explore", "test.yaml", "--set", "fixed=true"]).stdout(Stdio::null()).spawn().unwrap();
    let results = directory.path().join("store/latest/explore.json");
    eventually("the first run has ended", Duration::from_secs(120), || results.exists());
    rustix::process::kill_process(rustix::process::Pid::from_child(&child), rustix::process::Signal::INT)
        .unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(2));
    let campaign: Json = serde_json::from_slice(&fs::read(results).unwrap()).unwrap();
    assert_eq!((&campaign["interrupted"], &campaign["runs"][0]["phase"]), (&true.into(), &"baseline".into()));
    assert_eq!(campaign["reason"], "it was interrupted");
    assert_eq!(processes_in(directory.path()), Vec::<String>::new());
}

mod nightly {
    use super::*;

    #[test]
    fn the_gate_of_the_readme_passes_the_starter() {
        let Some(directory) = example() else { return };
        assert_eq!(run(tribunal(directory.path()).args(["init", "http"])).0, 0);
        let campaign = json(directory.path(), "explore tribunal.yaml --budget 5m --fail-fast", 0);
        assert!(campaign["faults"]["torn-write"]["took_effect"].as_u64() > Some(0), "{campaign}");
    }

    #[test]
    fn the_fix_survives_every_io_error() {
        let Some(directory) = example() else { return };
        json(
            directory.path(),
            "explore test.yaml --set fixed=true --phases io-errors --budget 5m --seed 1",
            0,
        );
    }

    #[test]
    fn the_fix_passes() {
        let Some(directory) = example() else { return };
        let campaign =
            json(directory.path(), "explore test.yaml --set fixed=true --budget 4m --jobs 2 --seed 1", 0);
        assert!(campaign["crash_points"].as_object().unwrap().values().any(|fired| fired != 0), "{campaign}");
    }
}
