//! Message points between the services of a Compose file.

use crate::application::{
    common::{can, joined, results, run, tribunal},
    image::Image,
    jobs::{BUGS, plan},
    read,
};
use std::fs;
use tempfile::TempDir;

const JOBS: &str = include_str!("../../examples/jobs/compose.yaml");

/// A directory with some files, and the image of the job pipeline.
struct Project(TempDir, Image);

impl Project {
    fn new(files: &[(&str, &str)]) -> Option<Project> {
        let directory = can("docker", hosts::machine::docker()).then(|| tempfile::tempdir().unwrap())?;
        files.iter().for_each(|(name, text)| fs::write(directory.path().join(name), text).unwrap());
        Some(Project(directory, Image::of("jobs")))
    }

    fn tribunal(&self, bug: &str, args: &[&str], expected: i32) -> String {
        let (code, stdout, stderr) =
            run(tribunal(self.0.path()).args(args).env("JOBS_IMAGE", &self.1.0).env("BUG", bug));
        assert_eq!(code, expected, "{args:?}\n{stdout}\n{stderr}");
        if stdout.is_empty() { stderr } else { stdout }
    }
}

#[test]
fn the_test_that_init_writes_finds_a_double_charge() {
    let Some(project) = Project::new(&[("compose.yaml", JOBS)]) else { return };
    project.tribunal("none", &["init", "compose"], 0);
    let test: serde_yaml::Value = serde_yaml::from_str(&read(&project.0, "tribunal.yaml")).unwrap();
    assert!(test["cluster"]["set-up"][0] == "migrate" && test["system"]["roles"]["migrate"].is_null());
    let text = read(&project.0, "tribunal.yaml") + "bounds: {set-up: 3m}\n";
    fs::write(project.0.path().join("tribunal.yaml"), text).unwrap();
    let (bug, fault) = (BUGS[2].0, "{fault: drop-reply, with: 502, when: {request: POST /charges}}");
    project.tribunal(
        bug,
        &["run", "tribunal.yaml", "--nemesis", &plan(&[fault]), "--rate", "8", "--time-limit", "15s"],
        1,
    );
    let results = results(project.0.path());
    assert_eq!(
        results["faults"][0]["fault"],
        "drop the reply to POST /charges (worker→payments) with status 502"
    );
    assert_eq!(results["checkers"]["set-full"]["valid"], false);
    assert_eq!(read(&project.0, "compose.yaml"), JOBS);
}

mod nightly {
    use super::*;

    #[test]
    fn services_see_each_other_as_without_proxies_and_no_connection_escapes_after_a_restart() {
        let files = [
            ("compose.yaml", include_str!("observer-compose.yaml")),
            ("observer.py", include_str!("observer.py")),
            ("test.yaml", include_str!("observer.yaml")),
        ];
        let Some(project) = Project::new(&files) else { return };
        let seen = |plan: &str| {
            let report = project.tribunal("", &["run", "test.yaml", "--nemesis", plan], 0);
            let log = read(&project.0, "store/latest/nodes/front.log");
            (
                joined(&report),
                Vec::from_iter(log.lines().filter(|line| line.starts_with("seen")).map(str::to_owned)),
            )
        };
        let (_, direct) = seen("none");
        assert!(direct[0].ends_with("True)] ConnectionRefusedError a$b: 'no' é 12e3 1234"), "{direct:?}");
        let (report, proxied) = seen(
            "{steps: [{at: 1s, for: 100ms, do: {fault: kill, when: {request: GET /kept}}}, \
             {at: 7s, for: 200ms, do: {fault: delay-reply, when: {request: GET /kept}}}, \
             {at: 11s, for: 1s, do: {fault: partition, groups: [[front], [back]]}}]}",
        );
        assert!(report.contains("3 of 3 took effect"), "{report}");
        assert_eq!(proxied, [direct[0].as_str(); 2]);
    }

    #[test]
    fn a_failed_migration_ends_the_run_with_its_log() {
        let Some(project) = Project::new(&[("compose.yaml", JOBS)]) else {
            return;
        };
        project.tribunal("none", &["init", "compose"], 0);
        let error = project.tribunal("typo", &["run", "tribunal.yaml"], 255);
        assert!(
            error.contains("migrate of `cluster.set-up` failed") && error.contains("no bug `typo`"),
            "{error}"
        );
    }

    #[test]
    fn explore_finds_each_bug_and_shrinks_it_to_one_fault() {
        let files =
            [("compose.yaml", JOBS), ("test.yaml", include_str!("../../examples/jobs/jobs-compose.yaml"))];
        let Some(project) = Project::new(&files) else { return };
        for (bug, _) in BUGS {
            let args = format!("explore test.yaml --set bug={bug} --seed 1 --budget 10m --fail-fast --json");
            let summary = project.tribunal("none", &Vec::from_iter(args.split(' ')), 1);
            let summary: serde_json::Value = serde_json::from_str(&summary).unwrap();
            assert_eq!(summary["findings"][0]["faults"].as_array().unwrap().len(), 1, "{summary:#}");
        }
    }
}
