//! The templates leave the job's own variables alone, and need no more than BusyBox and `curl`.

use super::{action_script, common, gitlab_script, run_with_output, template};
use regex::Regex;
use std::{fs, process::Command};

const DRY_RUN: &str = "TRIBUNAL_ARGS='register --on sim --dry-run'";

#[test]
fn every_variable_that_a_template_sets_begins_with_tribunal() {
    let action = template("action.yml");
    let job = &template("docs/ci/gitlab.yml")[".tribunal"];
    let steps = action["runs"]["steps"].as_sequence().unwrap();
    let declared =
        steps.iter().filter_map(|step| step["env"].as_mapping()).chain(job["variables"].as_mapping());
    let mut names = Vec::from_iter(declared.flat_map(|all| all.keys()).map(|name| name.as_str().unwrap()));
    let gitlab = gitlab_script();
    let scripts = steps.iter().filter_map(|step| step["run"].as_str());
    let assignment = Regex::new(r"(?m)(?:^|[\s;])(\w+)=|\$\{(\w+):?=|read -r (\w+)|for (\w+) in ").unwrap();
    for script in scripts.chain([&*gitlab, job["after_script"][0].as_str().unwrap()]) {
        names.extend(assignment.captures_iter(script).map(|found| found.extract::<1>().1[0]));
    }
    assert!(
        ["TRIBUNAL_VERSION", "TRIBUNAL_PROGRAM", "TRIBUNAL_WORD"].iter().all(|name| names.contains(name))
    );
    // `IFS` is set only for the command `read`.
    names.retain(|name| !name.starts_with("TRIBUNAL_") && *name != "IFS");
    assert_eq!(names, [""; 0]);
}

#[test]
fn a_job_on_gitlab_that_has_only_the_old_names_is_refused() {
    for (variables, expected, text) in [
        ("unset TRIBUNAL_RELEASES TRIBUNAL_ARGS; RELEASES=x", 254, "'RELEASES:' to 'TRIBUNAL_RELEASES:'"),
        ("unset TRIBUNAL_ARGS; ARGS=test.yaml", 254, "'ARGS:' to 'TRIBUNAL_ARGS:'"),
        ("unset TRIBUNAL_RELEASES", 254, "add 'TRIBUNAL_RELEASES: URL'"),
        ("export VERSION=2.5.0 ARGS=--fast RELEASES=all", 0, "register"),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let (code, output) =
            run_with_output(&format!("{DRY_RUN}; {variables}\n{}", gitlab_script()), folder.path());
        assert!(code == expected && output.contains(text), "{variables}: {code} {output}");
    }
}

#[test]
fn both_templates_run_on_busybox() {
    let listed = Command::new("busybox").arg("--list").output();
    if !common::can("BusyBox", listed.map(drop).map_err(|error| error.to_string())) {
        return;
    }
    for script in [action_script("run"), gitlab_script()] {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("job.sh"), script).unwrap();
        let job = format!(
            "mkdir bin; busybox --install -s bin; ln -s \"$(command -v curl)\" bin; {DRY_RUN} PATH=$PWD/bin bin/sh -e ../job.sh"
        );
        let (code, output) = run_with_output(&job, folder.path());
        assert!(code == 0 && output.contains("register"), "{output}");
    }
}
