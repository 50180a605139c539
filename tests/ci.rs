//! The templates for CI do what they say: their commands run in a clean folder, and leave what they
//! keep.

mod common;

use serde_yaml::Value;
use std::{collections::BTreeSet, fs, path::Path, process::Command};

/// Runs commands as a CI machine would, with a release in a folder of this machine.
fn run(script: &str, folder: &Path) -> i32 {
    let release = folder.join("releases/v1.2.3");
    let work = folder.join("work");
    fs::create_dir_all(&release).unwrap();
    fs::create_dir_all(&work).unwrap();
    fs::copy(env!("CARGO_BIN_EXE_tribunal"), release.join("tribunal-x86_64-linux")).unwrap();
    let sum = "sha256sum tribunal-x86_64-linux > tribunal-x86_64-linux.sha256";
    assert!(Command::new("sh").args(["-c", sum]).current_dir(&release).status().unwrap().success());
    fs::write(work.join("my $(test).yaml"), "name: register").unwrap();
    let mut shell = Command::new("bash");
    shell.args(["-e", "-c", script]).current_dir(&work);
    shell
        .env("VERSION", "1.2.3")
        .env("ARGS", "\"./my $(test).yaml\" --on 'sim' --nemesis partition\n--time-limit 15s --seeds 1..2");
    shell.env("RELEASES", format!("file://{}", folder.join("releases").display()));
    shell.env("GITHUB_STEP_SUMMARY", folder.join("summary.md"));
    common::run(&mut shell).0
}

fn template(file: &str) -> Value {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(file);
    serde_yaml::from_str(&fs::read_to_string(path).unwrap()).unwrap()
}

#[test]
fn the_action_for_github_keeps_the_store_and_writes_a_summary() {
    let folder = tempfile::tempdir().unwrap();
    let steps = &template("action.yml")["runs"]["steps"];
    assert_eq!(run(steps[0]["run"].as_str().unwrap(), folder.path()), 0);
    let paths: Vec<&str> = steps[1]["with"]["path"].as_str().unwrap().lines().collect();
    assert_eq!(paths[1..], ["!store/latest", "!store/*/*/data"]);
    let kept = folder.path().join("work").join(paths[0]);
    assert!(kept.join("latest/report.html").is_file());
    let summary = fs::read_to_string(folder.path().join("summary.md")).unwrap();
    assert_eq!(summary.matches("| VALID | register |").count(), 2, "{summary}");
}

#[test]
fn the_template_for_gitlab_leaves_the_artifacts_that_it_names() {
    let folder = tempfile::tempdir().unwrap();
    let job = &template("docs/ci/gitlab.yml")[".tribunal"];
    let lines = job["script"].as_sequence().unwrap().iter().map(|line| line.as_str().unwrap());
    assert_eq!(run(&lines.collect::<Vec<_>>().join("\n"), folder.path()), 0);
    for kept in [&job["artifacts"]["paths"][0], &job["artifacts"]["reports"]["junit"]] {
        assert!(folder.path().join("work").join(kept.as_str().unwrap()).exists(), "{kept:?}");
    }
}

#[test]
fn the_release_workflow_publishes_the_files_that_the_action_downloads() {
    let files = |step: &Value| -> BTreeSet<String> {
        let words = step["run"].as_str().unwrap().split([' ', '\n', '/', '"']);
        words.filter(|word| word.starts_with("tribunal-x86")).map(str::to_owned).collect()
    };
    let release = template(".github/workflows/release.yml");
    let published = files(release["jobs"]["release"]["steps"].as_sequence().unwrap().last().unwrap());
    assert_eq!(published.len(), 2);
    assert_eq!(published, files(&template("action.yml")["runs"]["steps"][0]));
}

#[test]
fn the_workflows_run_every_stage() {
    let (_, list, _) =
        common::run(Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.ci/run")).arg("--list"));
    for (file, is_nightly) in [("ci.yml", false), ("nightly.yml", true)] {
        let lines = list.lines().filter(|line| line.contains("(nightly") == is_nightly);
        let names = lines.filter_map(|line| line.split(' ').next());
        // Each job installs and builds what its stage needs.
        let expected: Vec<&str> = names.filter(|name| !["setup", "build"].contains(name)).collect();
        let stages =
            &template(&format!(".github/workflows/{file}"))["jobs"]["stage"]["strategy"]["matrix"]["stage"];
        assert_eq!(serde_yaml::from_value::<Vec<String>>(stages.clone()).unwrap(), expected, "{file}");
    }
}
