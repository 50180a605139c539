//! What the templates keep of a campaign of `explore`, and which later job continues it.

use super::{action_script, action_step, gitlab_script, run, run_with_output, template};
use serde_json::Value;
use std::{fs, path::PathBuf};
use tempfile::TempDir;

const SEARCH: &str = "--on sim --bug follower-reads --rate 20 --seed 1 --fail-fast --findings findings";

/// The script of each template that runs the test, and the one that runs after it.
fn scripts() -> [(String, String); 2] {
    let after = template("docs/ci/gitlab.yml")[".tribunal"]["after_script"][0].as_str().unwrap().to_owned();
    [(action_script("run"), action_script("keep")), (gitlab_script(), after)]
}

/// A job of `explore` that has ended.
struct Job {
    folder: TempDir,
    code: i32,
    output: String,
}

impl Job {
    /// Runs in a new checkout, into which the cache of an earlier job is restored.
    fn run((script, after): &(String, String), earlier: Option<&Job>, before: &str, args: &str) -> Job {
        let folder = tempfile::tempdir().unwrap();
        let restore = earlier.map(|job| format!("cp -a '{}' .", job.path(".tribunal-campaign").display()));
        let script = format!(
            "{}\n{before}\nTRIBUNAL_COMMAND=explore TRIBUNAL_ARGS='{args}'\n({script}) || code=$?\n{after}\nexit $code",
            restore.unwrap_or_default()
        );
        let (code, output) = run_with_output(&script, folder.path());
        Job { folder, code, output }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join("work").join(name)
    }

    /// How many campaigns its results add up.
    fn campaigns(&self) -> u64 {
        let results = fs::read(self.path("store/latest/explore.json")).expect(&self.output);
        serde_json::from_slice::<Value>(&results).unwrap()["progress"]["campaigns"].as_u64().unwrap()
    }
}

#[test]
fn both_templates_continue_the_campaign_of_the_same_test_and_offer_new_findings() {
    assert_eq!(action_step("save")["with"]["path"], ".tribunal-campaign");
    assert_eq!(action_step("new-findings")["with"]["path"], "tribunal-new-findings");
    let job = &template("docs/ci/gitlab.yml")[".tribunal"];
    assert_eq!(job["cache"]["paths"][0], ".tribunal-campaign");
    assert_eq!(job["artifacts"]["paths"][1], "tribunal-new-findings");
    for scripts in scripts() {
        let args = format!("register {SEARCH}");
        let first = Job::run(&scripts, None, "", &args);
        let second = Job::run(&scripts, Some(&first), "", &args);
        for (job, campaigns) in [(&first, 1), (&second, 2)] {
            assert_eq!((job.code, job.campaigns()), (1, campaigns), "{}", job.output);
            let names = |directory| {
                let mut all = Vec::from_iter(
                    fs::read_dir(job.path(directory)).unwrap().map(|it| it.unwrap().file_name()),
                );
                all.sort();
                all
            };
            assert!(!names("findings").is_empty());
            assert_eq!(names("tribunal-new-findings"), names("findings"));
            let summary = fs::read_to_string(job.folder.path().join("summary.md")).unwrap();
            assert!(summary.lines().nth(4).unwrap().starts_with("| new | "), "{summary}");
        }

        let commit = format!("cp -a '{}' findings", second.path("tribunal-new-findings").display());
        let gate = Job::run(&scripts, Some(&second), &commit, &format!("{args} --phases findings"));
        assert_eq!((gate.code, gate.campaigns()), (1, 1), "{}", gate.output);

        let damage = "find .tribunal-campaign -name explore.json -exec cp /dev/null {} ';'";
        let refused = Job::run(&scripts, Some(&second), damage, &args);
        assert_eq!((refused.code, refused.campaigns()), (1, 1), "{}", refused.output);
        assert!(refused.output.contains("a new one starts") && refused.path("store/not-continued").is_dir());
        assert_eq!(Job::run(&scripts, Some(&refused), "", &args).campaigns(), 2);
    }
}

#[test]
fn a_test_that_was_renamed_starts_a_campaign_of_its_own() {
    for scripts in scripts() {
        let args = format!("test.yaml {SEARCH}");
        let first = Job::run(&scripts, None, "echo 'name: before' >test.yaml", &args);
        let renamed = Job::run(&scripts, Some(&first), "echo 'name: after' >test.yaml", &args);
        assert_eq!((renamed.code, renamed.campaigns()), (1, 1), "{}", renamed.output);
        assert!(renamed.output.contains("a new one starts"), "{}", renamed.output);
    }
}

#[test]
fn on_gitlab_another_test_file_and_a_gate_leave_the_campaign_alone() {
    let [_, gitlab] = scripts();
    let files = "mkdir a b; echo 'name: register' | tee a/test.yaml >b/test.yaml";
    let first = Job::run(&gitlab, None, files, &format!("a/test.yaml {SEARCH}"));
    let other = Job::run(&gitlab, Some(&first), files, &format!("b/test.yaml {SEARCH}"));
    let commit = format!("{files}; cp -a '{}' findings", first.path("tribunal-new-findings").display());
    let gate = Job::run(&gitlab, Some(&other), &commit, &format!("a/test.yaml {SEARCH} --phases=findings"));
    let second = Job::run(&gitlab, Some(&gate), files, &format!("a/test.yaml {SEARCH}"));
    assert_eq!([first, other, gate, second].map(|job| job.campaigns()), [1, 1, 1, 2]);
}

#[test]
fn on_github_each_workflow_job_and_test_has_its_own_cache_and_a_gate_has_none() {
    let key = |workflow: &str, cache: &str, args: &str| {
        let folder = tempfile::tempdir().unwrap();
        let variables =
            format!("TRIBUNAL_WORKFLOW='{workflow}' TRIBUNAL_CACHE='{cache}' TRIBUNAL_ARGS='{args}'");
        let script =
            format!("GITHUB_OUTPUT=../output {variables}\ntouch ../output\n{}", action_script("campaign"));
        assert_eq!(run(&script, folder.path()), 0);
        fs::read_to_string(folder.path().join("output")).unwrap()
    };
    let nightly = "me/shop/.github/workflows/nightly.yml@refs/heads/main";
    let own = key(nightly, "test-0", "\"a, b.yaml\" --budget 5m");
    assert!(own.starts_with("key=tribunal-") && !own.contains(','), "{own}");
    assert_eq!(key(&nightly.replace("main", "topic"), "test-0", "\"a, b.yaml\" --budget 9m"), own);
    assert_eq!(key(nightly, "test-0", "--budget 5m"), key(nightly, "test-0", ""));
    assert_ne!(key(&nightly.replace("nightly", "weekly"), "test-0", "\"a, b.yaml\""), own);
    assert_ne!(key(nightly, "test-1", "\"a, b.yaml\""), own);
    assert_ne!(key(nightly, "test-0", "\"a, c.yaml\""), own);
    for (cache, args) in
        [("", "a.yaml"), ("test-0", "a.yaml --phases \"findings\""), ("test-0", "--phases=findings")]
    {
        assert_eq!(key(nightly, cache, args), "", "{args}");
    }
    assert_ne!(key(nightly, "test-0", "a.yaml --phases findings,swarm"), "");
}

#[test]
fn both_templates_pack_a_crash_image_whose_files_have_odd_names() {
    for (_, after) in scripts() {
        let folder = tempfile::tempdir().unwrap();
        let script = format!(
            "mkdir -p 'store/a b/1/findings/1-image/data/n1'; echo kept >'store/a b/1/findings/1-image/data/n1/log-12:00'\n\
             {after}\ntar -x -f 'store/a b/1/findings/1-image.tar'"
        );
        assert_eq!(run(&script, folder.path()), 0);
        assert_eq!(
            fs::read_to_string(folder.path().join("work/1-image/data/n1/log-12:00")).unwrap(),
            "kept\n"
        );
    }
}
