//! `examples/seats`: each bug is found and the correct service is valid, without root and under Compose.

use crate::common::{can, joined, results, run};
use std::{fs, os::unix::fs::PermissionsExt, process::Command};
use tempfile::TempDir;

/// A copy of the example and of the tester that any user can run.
fn example() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    for file in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/examples/seats")).unwrap().flatten() {
        if file.path().is_file() {
            fs::copy(file.path(), directory.path().join(file.file_name())).unwrap();
        }
    }
    fs::copy(env!("CARGO_BIN_EXE_tribunal"), directory.path().join("tribunal")).unwrap();
    fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o777)).unwrap();
    directory
}

fn without_root(example: &TempDir) -> Command {
    let mut command = Command::new("setpriv");
    if rustix::process::geteuid().is_root() {
        command.args(["--reuid=nobody", "--regid=nogroup", "--clear-groups"]);
    }
    command
        .args(["./tribunal", "run", "seats.yaml"])
        .current_dir(example.path())
        .env("PATH", crate::application::path());
    command
}

fn is_valid(command: &mut Command) {
    // Longer and lighter than the file says, so that slow restarts leave enough service for a pass.
    let (code, stdout, stderr) = run(command.args(["--seed", "1", "--rate", "30", "--time-limit", "35s"]));
    assert_eq!(code, 0, "{stdout}\n{stderr}");
    assert!(joined(&stdout).contains("4 of 4 took effect"), "{stdout}");
}

/// Which operations overlap is up to the machine, so the faults repeat until the first violation.
fn finds(bug: &str, example: &TempDir, command: impl Fn() -> Command) {
    let test: serde_json::Value =
        serde_yaml::from_str(&fs::read_to_string(example.path().join("seats.yaml")).unwrap()).unwrap();
    let plan = serde_json::json!({"steps": test["nemesis"]["steps"], "repeat-every": "20s"}).to_string();
    let args = [
        "--set",
        &format!("bug={bug}"),
        "--nemesis",
        &plan,
        "--time-limit",
        "2m",
        "--seed",
        "1",
        "--fail-fast",
    ];
    let (code, stdout, stderr) = run(command().args(args));
    assert_eq!(code, 1, "{bug}\n{stdout}\n{stderr}");
    assert_eq!(results(example.path())["checkers"]["linearizable"]["valid"], false, "{bug}");
}

mod nightly {
    use super::*;
    use crate::application::image::Image;

    #[test]
    fn under_compose() {
        if !can("docker", hosts::machine::docker()) {
            return;
        }
        let (example, image) = (example(), Image::of("seats"));
        // Each run builds the image, and the real base needs a registry.
        fs::write(example.path().join("Dockerfile"), format!("FROM {}\n", image.0)).unwrap();
        let command = || {
            let mut command = crate::common::tribunal(example.path());
            command.args(["run", "seats.yaml", "--compose", "compose.yaml"]).env("SEATS_IMAGE", &image.0);
            command.env("PATH", crate::application::path());
            command
        };
        is_valid(&mut command());
        let log = |node: &str| {
            fs::read_to_string(example.path().join(format!("store/latest/nodes/{node}.log"))).unwrap()
        };
        assert!(log("db").contains("ready to accept connections") && log("app2").contains("serving on"));
        finds("stale-cache", &example, command);

        // Without `roles` and `start`, every service is a role, with the replicas of the compose file.
        let read = |file: &str| fs::read_to_string(example.path().join(file)).unwrap();
        let mut test: serde_yaml::Value = serde_yaml::from_str(&read("seats.yaml")).unwrap();
        test["system"].as_mapping_mut().unwrap().retain(|key, _| key != "roles" && key != "settings");
        test["nemesis"] =
            serde_yaml::from_str("steps: [{at: 1s, for: 1s, do: {fault: kill, target: app}}]").unwrap();
        fs::write(example.path().join("seats.yaml"), serde_yaml::to_string(&test).unwrap()).unwrap();
        let project = read("compose.yaml")
            + "    scale: 2\n  once: {image: *image, network_mode: none, command: [sh, -c, echo done]}\n";
        fs::write(example.path().join("compose.yaml"), project).unwrap();
        let (code, stdout, stderr) =
            run(command().args(["--service", "app", "--rate", "30", "--time-limit", "35s"]));
        assert_eq!(code, 0, "{stdout}\n{stderr}");
        assert_eq!(results(example.path())["faults"][0]["on"], "app1 app2");
        assert!(log("db").contains("ready to accept connections") && log("once-1") == "done\n");
    }

    #[test]
    fn as_processes_without_root() {
        let example = example();
        is_valid(&mut without_root(&example));
        for bug in ["check-then-act", "stale-cache", "double-charge"] {
            finds(bug, &example, || without_root(&example));
        }
    }
}
