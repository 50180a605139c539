//! The release workflow: the order of its jobs, and its scripts with stand-ins for `gh` and `docker`.

use super::{action_script, common, gitlab_script, template};
use serde_yaml::Value;
use std::{collections::BTreeSet, fs, path::Path, process::Command};

const TAG: &str = concat!("v", env!("CARGO_PKG_VERSION"));

fn jobs() -> Value {
    template(".github/workflows/release.yml")["jobs"].clone()
}

/// The jobs that must succeed before this one starts.
fn awaited(job: &str) -> BTreeSet<String> {
    let direct: Vec<String> = match jobs()[job]["needs"].clone() {
        Value::Null => Vec::new(),
        Value::String(one) => vec![one],
        several => serde_yaml::from_value(several).unwrap(),
    };
    direct.iter().flat_map(|it| awaited(it)).chain(direct.clone()).collect()
}

/// Runs the last script of a job after some lines of shell, and returns its exit code and output.
fn run_job(job: &str, before: &str, folder: &Path) -> (i32, String) {
    let steps = jobs()[job]["steps"].as_sequence().unwrap().clone();
    let script = steps.iter().rev().find_map(|step| step["run"].as_str()).unwrap();
    let mut shell = Command::new("bash");
    shell.args(["-eo", "pipefail", "-c", &format!("{before}\n{script}")]).current_dir(folder);
    shell.env("GITHUB_REF_NAME", TAG).env("GITHUB_REPOSITORY", "me/copy");
    let (code, out, err) = common::run(shell.env("GITHUB_SERVER_URL", "https://git.example"));
    (code, out + &err)
}

#[test]
fn a_release_waits_for_the_tests_and_the_api_check_but_not_for_macos() {
    assert_eq!(Vec::from_iter(awaited("release")), ["api", "ci", "linux", "notes"]);
    assert_eq!(jobs()["api"]["with"]["stage"], "semver");
    assert_eq!(template(".github/workflows/ci.yml")["jobs"]["macos"]["if"], "github.ref_type != 'tag'");
    for upload in ["pypi", "crates", "image"] {
        assert!(awaited(upload).contains("release") && !awaited(upload).contains("macos"), "{upload}");
    }
}

#[test]
fn each_upload_needs_a_variable_that_the_contributors_guide_names() {
    for upload in ["pypi", "pypi-macos", "crates", "image"] {
        let condition = jobs()[upload]["if"].as_str().unwrap().to_owned();
        let (variable, test) = condition.strip_prefix("vars.").unwrap().split_once(' ').unwrap();
        assert!(["== 'true'", "!= ''"].contains(&test), "{condition}");
        assert!(include_str!("../../docs/development/contributing.md").contains(variable), "{variable}");
    }
}

#[test]
fn the_tag_must_be_this_version_and_the_changelog_must_have_it() {
    let folder = tempfile::tempdir().unwrap();
    let copy = format!("cp '{}'/{{Cargo.toml,CHANGELOG.md}} .", env!("CARGO_MANIFEST_DIR"));
    assert_eq!(run_job("notes", &copy, folder.path()), (0, String::new()));
    let notes = fs::read_to_string(folder.path().join("notes.md")).unwrap();
    assert!(
        notes.contains(&format!("](https://git.example/me/copy/blob/{TAG}/docs/upgrading.md")),
        "{notes}"
    );
    assert!(!notes.contains("\n## ") && !notes.contains("](docs"), "{notes}");
    for (mistake, error) in [
        ("GITHUB_REF_NAME=v0.0.1", "Cargo.toml has the version"),
        ("echo '## Unreleased' >CHANGELOG.md", "has no section"),
    ] {
        let (code, output) = run_job("notes", mistake, folder.path());
        assert!(code == 1 && output.contains(error), "{output}");
    }
}

#[test]
fn the_release_has_the_files_that_the_templates_download_on_each_processor() {
    let folder = tempfile::tempdir().unwrap();
    let (code, attached) =
        run_job("release", &format!("mkdir {TAG}; gh() {{ echo \"$@\"; }}"), folder.path());
    assert_eq!(code, 0, "{attached}");
    let attached: BTreeSet<_> = attached.split_whitespace().collect();
    let action = action_script("run");
    for processor in ["x86_64", "aarch64"] {
        assert!(attached.contains(format!("tribunal-{processor}-image.tar.gz").as_str()), "{attached:?}");
        for script in [&action, &gitlab_script()] {
            let stand_ins = format!(
                "TRIBUNAL_RELEASES=x; unset ARGS; uname() {{ echo {processor}; }}; curl() {{ basename \"$2\"; }}; sha256sum() {{ exit; }}"
            );
            let (_, asked, _) =
                common::run(Command::new("bash").args(["-c", &format!("{stand_ins}\n{script}")]));
            let binary = format!("tribunal-{processor}-linux");
            assert_eq!(asked, format!("{binary}\n{binary}.sha256\n"));
            assert!(asked.lines().all(|file| attached.contains(file)), "{attached:?}");
        }
    }
}

#[test]
fn an_image_goes_only_to_a_registry_that_was_named() {
    let folder = tempfile::tempdir().unwrap();
    let push = |repository: &str| {
        run_job(
            "image",
            &format!("REPOSITORY={repository}; docker() {{ echo docker \"$@\"; }}"),
            folder.path(),
        )
    };
    let (code, calls) = push("registry.example/me/tribunal");
    assert!(code == 0 && calls.starts_with("docker login registry.example "), "{calls}");
    assert_eq!(calls.matches("docker push registry.example/me/tribunal:").count(), 2, "{calls}");
    assert!(
        calls.ends_with(&format!("manifest push registry.example/me/tribunal:{}\n", &TAG[1..])),
        "{calls}"
    );
    for unqualified in ["me/tribunal", "tribunal.example"] {
        let (code, calls) = push(unqualified);
        assert!(code == 1 && !calls.contains("docker"), "{calls}");
    }
}

/// Like Cargo with crates.io, it refuses a package that exists, and accepts only as many new ones as `allowed` has lines.
const CARGO: &str = r#"
cargo() {
  [ "$1" != tree ] || { printf '%s v1.0.0\n\n' a b c d; return; }
  local name wanted=()
  for name in a b c d; do [[ " $* " = *" --exclude=$name "* ]] || wanted+=("$name"); done
  for name in "${wanted[@]}"; do
    if grep -qx "$name" uploaded; then echo "error: crate $name@1.0.0 already exists on crates.io index"; return 101; fi
  done
  for name in "${wanted[@]}"; do
    if [ -e "forbidden-$name" ]; then echo "an error (status 403 Forbidden)"; return 101; fi
    if [ "$(wc -l <uploaded)" = "$(wc -l <allowed)" ]; then echo "an error (status 429 Too Many Requests)"; return 101; fi
    echo "$name" >>uploaded
  done
}
sleep() { [ "$1" -lt 600 ] || echo >>allowed; }
export -f cargo sleep
"#;

#[test]
fn the_upload_of_the_crates_waits_for_the_rate_limit_and_can_be_repeated() {
    let folder = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(concat!(env!("CARGO_MANIFEST_DIR"), "/.ci"), folder.path().join(".ci"))
        .unwrap();
    for (before, expected, uploaded) in [
        ("touch uploaded forbidden-c; echo >allowed", 1, "a b"),
        ("rm forbidden-c", 0, "a b c d"),
        ("", 0, "a b c d"),
    ] {
        let (code, output) = run_job("crates", &format!("{CARGO}{before}"), folder.path());
        assert_eq!(code, expected, "{output}");
        assert_eq!(common::joined(&fs::read_to_string(folder.path().join("uploaded")).unwrap()), uploaded);
    }
}

#[test]
fn a_stage_that_was_asked_for_fails_if_it_can_run_no_test() {
    let folder = tempfile::tempdir().unwrap();
    let script = format!(
        "mkdir -p .ci tests/kubernetes && cp '{}/.ci/run' .ci
         printf '#!/bin/sh\\necho no cgroups\\n' >tests/kubernetes/unsupported.sh && chmod +x tests/kubernetes/*
         .ci/run --allow-no-kubernetes kubernetes",
        env!("CARGO_MANIFEST_DIR")
    );
    let (code, out, _) = common::run(Command::new("bash").args(["-c", &script]).current_dir(folder.path()));
    assert!(code == 1 && out.contains("can run no test"), "{out}");
}
