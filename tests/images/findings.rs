//! One repository through its commits, each in a new checkout: from a finding to a green build, and back.

use crate::common;
use serde_json::Value as Json;
use std::{collections::BTreeMap, fs, path::PathBuf, process::Stdio, time::Duration};

const START: &str = r#"/usr/bin/python3, -S, PROGRAM"#;
const NODE: &str = r#""{{ node.main }}", "{{ node.data }}""#;

struct Repository {
    top: tempfile::TempDir,
    test: String,
    /// The flags of a night.
    search: &'static str,
    program: &'static str,
    findings: BTreeMap<String, String>,
    commits: u32,
}

impl Repository {
    /// `system` has the keys that start the nodes.
    fn new(nodes: &str, system: &str, search: &'static str) -> Option<Repository> {
        if !common::can("tracing", hosts::trap::possible_for_files()) {
            return None;
        }
        let test = format!(
            "name: shop\nworkload: set\nload: {{clients: 3, rate: 40, time-limit: 6s}}\n{nodes}\nsystem:\n  name: shop\n  failover: 1s\n  \
             add: {{post: '/sets/{{{{ key }}}}', json: '{{{{ value }}}}'}}\n  read: {{get: '/sets/{{{{ key }}}}', value: body}}\n  {system}\n"
        );
        let (top, findings) = (tempfile::tempdir().unwrap(), BTreeMap::new());
        Some(Repository { top, test, search, program: "shop.py", findings, commits: 0 })
    }

    fn checkout(&mut self, parts: &str, broken: &str) -> PathBuf {
        self.commits += 1;
        let checkout = self.top.path().join(format!("checkout-{}", self.commits));
        fs::create_dir_all(checkout.join("findings")).unwrap();
        let program = include_str!("shop.py")
            .replace(r#"PARTS = ["even", "odd"]"#, &format!("PARTS = {parts:?}.split()"));
        fs::write(
            checkout.join(self.program),
            program.replace("BROKEN = []", &format!("BROKEN = {broken:?}.split()")),
        )
        .unwrap();
        fs::write(checkout.join("test.yaml"), self.test.replace("PROGRAM", self.program)).unwrap();
        self.findings
            .iter()
            .for_each(|(name, text)| fs::write(checkout.join("findings").join(name), text).unwrap());
        checkout
    }

    /// Explores a commit, and commits the findings that it has saved. Returns the states in order.
    fn explore(&mut self, (parts, broken): (&str, &str), flags: &str, expected: i32) -> Vec<String> {
        let checkout = self.checkout(parts, broken);
        let args = format!("explore test.yaml --findings findings --json --seed {} {flags}", self.commits);
        let (code, stdout, stderr) = common::run(common::tribunal(&checkout).args(args.split(' ')));
        let campaign: Json = serde_json::from_str(&stdout).expect(&stderr);
        let states = &campaign["saved_findings"];
        println!("commit {}, {} s: {states:#}", self.commits, campaign["seconds"]);
        assert_eq!(code, expected, "commit {}: {}\n{stderr}", self.commits, campaign["gaps"]);
        for entry in fs::read_dir(checkout.join("findings")).unwrap().flatten() {
            let (name, text) =
                (entry.file_name().into_string().unwrap(), fs::read_to_string(entry.path()).unwrap());
            assert!(
                !text.contains("/tmp") && !text.contains("python") && text.lines().count() < 40,
                "{text}"
            );
            // Only the mark grows, and a file that lacks its extent.
            let old = self.findings.insert(name.clone(), text.clone());
            let may_grow = |old: &String| name == "searched.txt" || !old.contains("extent:");
            assert!(old.is_none_or(|old| old == text || may_grow(&old)), "{name} was overwritten");
        }
        let junit = fs::read_to_string(checkout.join("store/junit.xml")).unwrap();
        let all = Vec::from_iter(
            states.as_array().unwrap().iter().map(|it| it["state"].as_str().unwrap().to_owned()),
        );
        assert_eq!(
            junit.matches("<skipped message=\"known: ").count(),
            all.iter().filter(|it| *it == "known").count()
        );
        all
    }

    /// Adds a line to each file that has this part in its name.
    fn append(&mut self, part: &str, line: &str) {
        self.findings.iter_mut().filter(|(name, _)| name.contains(part)).for_each(|(_, text)| *text += line);
    }

    fn walk(mut self) {
        let (night, gate) = (format!("{} --fail-fast --budget 8m", self.search), "--phases findings");
        let only = |states: Vec<String>, state: &str| {
            assert!(!states.is_empty() && states.iter().all(|it| it == state), "{states:?}")
        };

        only(self.explore(("even odd", "even"), &night, 1), "new");
        self.append(".yaml", "known: issue 1\n");
        only(self.explore(("even odd", "even"), gate, 0), "known");

        let second = self.explore(("even odd", "even odd"), &night, 1);
        assert_eq!((&*second[0], &*second[second.len() - 1]), ("new", "known"));
        let moved = self.explore(("even uneven", "even uneven"), gate, 1);
        assert!(
            moved.contains(&"still-failing".to_owned()) && !moved.contains(&"fixed".to_owned()),
            "{moved:?}"
        );

        // Nothing touches the odd part any more, so its bug may only be postponed.
        let repaired = self.explore(("even uneven", ""), gate, 2);
        assert_eq!((&*repaired[0], &*repaired[repaired.len() - 1]), ("undecided", "fixed"));
        self.append("-odd", "gone: true\n");
        self.program = "renamed.py";
        only(self.explore(("even uneven", ""), gate, 0), "fixed");
        assert_eq!(
            self.explore(("even odd", "even odd"), &format!("{gate} --fail-fast"), 1)[0],
            "still-failing"
        );
    }
}

#[test]
fn a_bug_that_became_rarer_or_moved_to_the_recovery_is_not_fixed() {
    let system = format!("start: [{START}, checkpoint, {NODE}]");
    let Some(mut repository) = Repository::new("cluster: {nodes: 1}", &system, "") else { return };
    repository.test = repository.test.replace("6s", "10s");
    let finding = include_str!("../compat/finding-1/does-not-restart-kill-even-json.yaml");
    repository.findings.insert("checkpoint.yaml".to_owned(), finding.to_owned());
    for broken in ["even late", "even in-recovery"] {
        assert_eq!(repository.explore(("even odd", broken), "--phases findings", 1), ["still-failing"]);
    }
}

#[test]
fn a_bug_that_needs_the_operations_of_one_seed_still_fails() {
    let system = format!("start: [{START}, checkpoint, {NODE}]\n  env: {{RUN: '{{{{ run }}}}'}}");
    let Some(mut repository) = Repository::new("cluster: {nodes: 1}", &system, "") else { return };
    let finding = include_str!("../compat/finding-1/does-not-restart-kill-even-json.yaml");
    repository.findings.insert("checkpoint.yaml".to_owned(), format!("{finding}seed: 77\n"));
    assert_eq!(repository.explore(("even odd", "even seed-77"), "--phases findings", 1), ["still-failing"]);
}

#[test]
fn a_finding_whose_fault_has_no_point_left_is_undecided() {
    let system = format!("start: [{START}, plain, {NODE}]");
    let Some(mut repository) = Repository::new("cluster: {nodes: 1}", &system, "") else { return };
    repository.test =
        repository.test.replace("6s", "2s") + "  tolerates: [kill, power-failure, sync-error]\n";
    let finding = "{finding: 1, checker: set-full, anomaly: lost, workload: set, differs: {load: {time-limit: 2s}}, \
        crashes: [{io-error: sync-error, crash: power-failure, at: sync odd.wal after write, stage: load}], failed: {failures: 5, runs: 5}}";
    repository.findings.insert("lost.yaml".to_owned(), finding.to_owned());
    assert_eq!(repository.explore(("even odd", ""), "--phases findings", 2), ["undecided"]);
    repository
        .findings
        .insert("lost.yaml".to_owned(), finding.replace("finding: 1,", "finding: 1, gone: true,"));
    assert_eq!(repository.explore(("even odd", ""), "--phases findings", 0), ["fixed"]);
}

#[test]
fn a_known_finding_excuses_the_loss_that_it_has_measured_and_no_greater_one() {
    let system = format!("start: [{START}, plain, {NODE}]");
    let Some(mut repository) = Repository::new("cluster: {nodes: 1}", &system, "") else { return };
    repository.test = repository.test.replace("6s", "2s");
    let finding = "{finding: 1, known: issue 1, checker: set-full, anomaly: lost, workload: set, differs: {load: {time-limit: 1s}}, \
        crashes: [{crash: kill, at: at rest, stage: load}], failed: {failures: 5, runs: 5}}";
    repository.findings.insert("lost.yaml".to_owned(), finding.to_owned());
    for _ in 0..2 {
        assert_eq!(repository.explore(("even odd", "forgets"), "--phases findings", 0), ["known"]);
    }
    let file = repository.findings.get_mut("lost.yaml").unwrap();
    *file = format!("{}extent: {{writes: 1, of: 100}}\n", file.split_once("extent:").unwrap().0);
    assert_eq!(repository.explore(("even odd", "forgets"), "--phases findings", 1), ["still-failing"]);
}

#[test]
fn a_killed_campaign_has_saved_its_finding_and_no_other_directory_or_test_takes_its_place() {
    let top = tempfile::tempdir().unwrap();
    let explore = |more: &str| {
        let mut command = common::tribunal(top.path());
        command.args(format!("explore --on sim --bug follower-reads --rate 20 --seed 1 {more}").split(' '));
        command
    };
    let mut campaign = explore("register --findings findings").stderr(Stdio::null()).spawn().unwrap();
    let results = top.path().join("store/latest/explore.json");
    common::eventually("a finding is saved", Duration::from_secs(300), || {
        fs::read_to_string(&results).is_ok_and(|it| it.contains("It is saved as"))
    });
    campaign.kill().unwrap();
    campaign.wait().unwrap();
    fs::create_dir(top.path().join("empty")).unwrap();
    for (args, expected, text) in [
        ("set --continue store/latest", 254, "a campaign of the test `register`"),
        ("register --findings finding", 254, "did you mean findings?"),
        ("register --findings empty --phases findings", 254, "add the line `test: register`"),
        ("register --findings findings --phases findings --fail-fast", 1, "still failing"),
    ] {
        let (code, stdout, stderr) = common::run(&mut explore(args));
        assert!(code == expected && (stdout.clone() + &stderr).contains(text), "{args}: {stdout}{stderr}");
    }
    let files = fs::read_dir(top.path().join("findings")).unwrap().flatten();
    let saved = String::from_iter(files.map(|file| fs::read_to_string(file.path()).unwrap()));
    assert!(saved.contains("rate: "), "a gate without `--rate` would replay another load:\n{saved}");
    fs::write(top.path().join("findings/searched.txt"), "test: shop\n").unwrap();
    let (code, _, stderr) = common::run(&mut explore("register --findings findings --phases findings"));
    assert!(code == 254 && stderr.contains("those of the test shop"), "{stderr}");
}

#[test]
fn a_postponed_bug_still_fails_under_a_timed_fault_and_under_an_io_error() {
    let system = format!("start: [{START}, swallow, {NODE}]");
    let Some(mut repository) = Repository::new("cluster: {nodes: 1}", &system, "") else { return };
    repository.test = repository.test.replace("6s", "10s");
    for (broken, faults) in [
        ("forgets late", "nemesis: {steps: [{at: 1s, for: 200ms, do: {fault: kill}}]}"),
        (
            "even late",
            "crashes: [{io-error: disk-error, crash: kill, at: write even.wal after write, stage: load}]",
        ),
    ] {
        let finding = format!(
            "{{finding: 1, checker: set-full, anomaly: lost, workload: set, {faults}, \
             differs: {{load: {{time-limit: 3s}}}}, failed: {{failures: 20, runs: 20}}}}"
        );
        repository.findings.insert("lost.yaml".to_owned(), finding);
        assert_eq!(repository.explore(("even odd", broken), "--phases findings", 1), ["still-failing"]);
    }
}

mod nightly {
    use super::*;

    #[test]
    fn a_finding_of_crash_images_is_followed_through_commits() {
        let system = format!("start: [{START}, checkpoint, {NODE}]");
        Repository::new("cluster: {nodes: 1}", &system, "--phases crash-images --faults kill")
            .into_iter()
            .for_each(Repository::walk);
    }

    #[test]
    fn a_finding_at_rest_is_not_fixed_by_a_delay_and_excuses_no_crash_point_once_it_is_fixed() {
        let system = format!("start: [{START}, plain, {NODE}]");
        let Some(mut repository) = Repository::new("cluster: {nodes: 1}", &system, "") else { return };
        repository.test = repository.test.replace("6s", "8s");
        let finding = "{finding: 1, checker: set-full, anomaly: lost, workload: set, differs: {load: {time-limit: 600ms}}, \
        crashes: [{crash: kill, at: at rest, stage: load}], failed: {failures: 5, runs: 5}}";
        repository.findings.insert("lost.yaml".to_owned(), finding.to_owned());
        assert_eq!(
            repository.explore(("even odd", "forgets late"), "--phases findings", 1),
            ["still-failing"]
        );
        repository
            .findings
            .insert("lost.yaml".to_owned(), finding.replace("finding: 1,", "finding: 1, known: issue 1,"));
        assert_eq!(repository.explore(("even odd", "truncates"), "--phases findings", 1), ["new", "fixed"]);
    }

    #[test]
    fn a_finding_of_io_errors_is_followed_through_commits() {
        let system = format!("start: [{START}, swallow, {NODE}]");
        Repository::new("cluster: {nodes: 1}", &system, "--phases io-errors --faults disk-error,kill")
            .into_iter()
            .for_each(Repository::walk);
    }

    #[test]
    fn a_finding_of_message_points_is_followed_through_commits() {
        let system = format!(
            "roles:\n    db: {{start: [{START}, plain, {NODE}]}}\n    \
             api: {{clients: true, start: [{START}, retry, {NODE}, '{{{{ roles.db[0].main }}}}']}}"
        );
        Repository::new("", &system, "--phases probes --faults drop-reply")
            .into_iter()
            .for_each(Repository::walk);
    }

    #[test]
    fn a_finding_of_a_cluster_is_followed_through_commits() {
        let peers = Vec::from_iter((0..3).map(|at| format!("'{{{{ nodes[{at}].main }}}}'"))).join(", ");
        let system = format!("start: [{START}, checkpoint, {NODE}, {peers}]");
        Repository::new("cluster: {nodes: 3}", &system, "--phases life-cycle --faults kill")
            .into_iter()
            .for_each(Repository::walk);
    }
}
