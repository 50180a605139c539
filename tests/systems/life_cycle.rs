//! Actions, age, agreement and changes of members, against a store with switchable defects and real servers.

use super::{
    can,
    common::{results, run, run_until_served, tribunal},
};
use serde_json::Value as Json;
use std::{fs, os::unix::fs::PermissionsExt};
use tempfile::TempDir;

const COMPACT: &str = "{at: 2s, for: 2s, do: {fault: compact, target: n1}}";
const WIPE: &str = "{at: 3s, for: 100ms, do: {fault: wipe, target: n2}}";

struct Case(TempDir);

impl Case {
    fn of(test: &str) -> Case {
        let directory = tempfile::tempdir().unwrap();
        fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o755)).unwrap();
        fs::write(directory.path().join("test.yaml"), test).unwrap();
        fs::write(directory.path().join("aging_store.py"), include_str!("aging_store.py")).unwrap();
        Case(directory)
    }

    fn with_bug(bug: &str) -> Case {
        Case::of(include_str!("aging_store.yaml")).set("system.settings.bug", bug)
    }

    fn set(self, key: &str, value: &str) -> Case {
        let file = self.0.path().join("test.yaml");
        let mut test: Json = serde_yaml::from_slice(&fs::read(&file).unwrap()).unwrap();
        *key.split('.').fold(&mut test, |at, key| &mut at[key]) = serde_yaml::from_str(value).unwrap();
        fs::write(file, test.to_string()).unwrap();
        self
    }

    fn steps(self, steps: &[&str]) -> Case {
        self.set("nemesis", &format!("steps: [{}]", steps.join(", ")))
    }

    #[track_caller]
    fn run(&self, expected: i32) -> Json {
        let mut command = tribunal(self.0.path());
        command.args(["run", "test.yaml", "--seed", "1"]);
        let (code, stdout, stderr) =
            if expected == 0 { run_until_served(&mut command, self.0.path()) } else { run(&mut command) };
        assert_eq!(code, expected, "{stdout}\n{stderr}");
        results(self.0.path())
    }

    #[track_caller]
    fn fails_with(&self, anomaly: &str) {
        let results = self.run(1);
        let checkers = results["checkers"].as_object().unwrap().values();
        let mut anomalies = checkers.filter_map(|it| it["anomalies"].as_array()).flatten();
        assert!(anomalies.any(|it| it["name"] == anomaly), "{results}");
    }

    #[track_caller]
    fn is_refused(&self, why: &str) {
        let (code, _, stderr) = run(tribunal(self.0.path()).args(["run", "test.yaml"]));
        assert!(code == 254 && stderr.contains(why), "{stderr}");
    }

    #[track_caller]
    fn explore(&self, flags: &str, expected: i32) -> Json {
        let args = ["explore", "test.yaml", "--seed", "1", "--json"];
        let (code, stdout, stderr) = run(tribunal(self.0.path()).args(args).args(flags.split(' ')));
        assert_eq!(code, expected, "{stdout}\n{stderr}");
        serde_json::from_str(&stdout).unwrap()
    }
}

#[test]
fn replicas_pass_only_with_equal_digests_at_one_position() {
    if !can("python3") {
        return;
    }
    let results = Case::with_bug("none").set("workload.preload", "30").steps(&[COMPACT]).run(0);
    assert!(results["checkers"]["node-invariants"]["stats"]["positions_compared"].as_u64() > Some(0));
    Case::with_bug("diverges").fails_with("states-differ");
    let results = Case::with_bug("stuck").set("bounds", "{heal: 5s, final-reads: 5s}").run(2);
    assert!(results["troubles"].to_string().contains("did not reach one position"), "{results}");
}

#[test]
fn an_action_excuses_nothing_and_a_tolerated_wipe_only_its_node() {
    if !can("python3") {
        return;
    }
    let kill = "{at: 3s, for: 100ms, do: {fault: kill, target: all}}";
    Case::with_bug("forgets").steps(&[COMPACT, kill]).fails_with("lost");
    Case::with_bug("rejoin").set("load.time-limit", "10s").steps(&[WIPE]).fails_with("crashed");
}

#[test]
fn a_life_cycle_that_cannot_be_honoured_is_refused() {
    let store = || Case::with_bug("none");
    store().set("system.vary", "{kept: [1]}").is_refused("kept");
    store().set("system.vary", "{keep: []}").is_refused("has no values");
    store().set("system.agreement", "{get: /state, position: body.applied}").is_refused("`digest`");
    store().set("system.agreement", "{run: [date], position: body, digest: body}").is_refused("one replica");
    store().steps(&["{at: 1s, for: 1s, do: {fault: kill, target: n1, file: log}}"]).is_refused("file");
    Case::of("system: {name: etcd, vary: {serializable: [true]}}").is_refused("guarantees");
}

mod nightly {
    use super::*;

    #[test]
    fn a_digest_that_says_nothing_is_no_pass() {
        let digest = |expression| Case::with_bug("diverges").set("system.agreement.digest", expression);
        digest("body.misspelt").is_refused("`digest` is null");
        digest("'[body.applied, body.misspelt]'").is_refused("`digest` is null");
        assert!(digest("body|length").run(2)["troubles"].to_string().contains("never changed"));
        let case = Case::with_bug("none").set("system.agreement.position", "body|length");
        case.run(2);
        let reason = case.explore("--budget 30s", 2)["reason"].to_string();
        assert!(reason.contains("replicas may have diverged"), "{reason}");
    }

    #[test]
    fn try_offers_an_action_to_each_node_until_one_accepts_it() {
        for (accepting, expected) in [("n2", true), ("none", false)] {
            let command = format!("[test, '{{{{ node.name }}}}', '=', {accepting}]");
            let case = Case::with_bug("none").set("system.faults.compact.do", &command);
            let (code, stdout, stderr) = run(tribunal(case.0.path()).args(["try", "test.yaml"]));
            assert_eq!(
                (code == 0, stdout.contains("had no effect")),
                (expected, !expected),
                "{stdout}\n{stderr}"
            );
        }
    }

    #[test]
    fn preloaded_keys_reveal_a_bug_of_large_stores() {
        let case = Case::with_bug("large").set("cluster.nodes", "1").steps(&[COMPACT]);
        case.run(0);
        case.set("workload.preload", "200").fails_with("lost");
    }

    #[test]
    fn a_refusal_to_start_after_an_upgrade_is_unknown() {
        let upgrade = "{at: 2s, for: 100ms, do: {fault: restart, target: n2, set: {bug: refuses}}}";
        Case::with_bug("none").set("bounds", "{heal: 5s, final-reads: 5s}").steps(&[upgrade]).run(2);
    }

    #[test]
    fn a_member_is_removed_with_declared_commands() {
        let commands = "{do: [curl, -fsS, --noproxy, '*', 'http://{{ via.main }}/remove/{{ node.main }}']}";
        let case =
            Case::with_bug("none").set("system.faults.remove-member", commands).set("cluster.nodes", "3");
        let case = case.steps(&["{at: 2s, for: 500ms, do: {fault: remove-member, target: n2}}"]);
        let case = case.set("system.tolerates", "[remove-member]");
        case.run(0);
        assert!(
            fs::read_to_string(case.0.path().join("store/latest/nodes/n1.log")).unwrap().contains("removed")
        );
        case.set("system.settings.bug", "aborts-if-empty").run(2);
    }

    #[test]
    fn a_member_that_serves_without_having_joined_is_no_pass() {
        let commands = r#"{do: [curl, -fsS, --noproxy, '*', 'http://{{ via.main }}/remove/{{ node.main }}'],
            seen: [sh, -c, '! curl -fsS --noproxy "*" "http://$0/members" | grep -q "$1"', '{{ via.main }}', '{{ node.main }}']}"#;
        for (when_joining, expected) in [("none", 0), ("never-joins", 2)] {
            let start = format!(
                "[python3, -S, aging_store.py, '{{{{ node.main }}}}', '{{{{ nodes[0].main }}}}', '{{{{ node.data }}}}', \
                 \"{{{{ '{when_joining}' if node.joining else settings.bug }}}}\", '{{{{ settings.keep }}}}']"
            );
            let case = Case::with_bug("none")
                .set("system.faults.remove-member", commands)
                .set("system.start", &start);
            let case = case.set("system.tolerates", "[remove-member]").set("bounds", "{heal: 5s}");
            let results =
                case.steps(&["{at: 2s, for: 500ms, do: {fault: remove-member, target: n2}}"]).run(expected);
            assert_eq!(results.to_string().contains("has not joined"), expected == 2, "{results}");
        }
    }

    #[test]
    fn preloaded_values_differ_from_those_of_the_workload() {
        Case::with_bug("unique-values").set("workload.preload", "20").run(0);
    }

    #[test]
    fn a_probe_whose_output_is_cut_gives_no_digest() {
        let probe = "{run: [sh, -c, 'seq 20000 # {{ node.name }}'], position: body|length, digest: body}";
        Case::with_bug("none").set("system.agreement", probe).is_refused("64 KiB");
    }

    #[test]
    fn a_digest_that_only_differs_between_nodes_has_not_changed() {
        let probe = "{run: [echo, '{{ node.name }}'], position: body, digest: body}";
        let case = Case::with_bug("none")
            .set("system.agreement", probe)
            .set("bounds", "{heal: 3s, final-reads: 3s}");
        assert!(case.run(2)["troubles"].to_string().contains("never changed"));
    }

    #[test]
    fn an_action_that_is_only_interrupted_has_not_been_tested() {
        let case = Case::with_bug("none").set("system.faults.compact.do", "[sh, -c, 'sleep 3; exit 1']");
        let case = case.steps(&[COMPACT, "{at: 3s, for: 100ms, do: {fault: kill, target: n1}}"]);
        let campaign = case.set("system.tolerates", "[kill, compact]").explore("--budget 1m", 2);
        assert!(campaign["gaps"].to_string().contains("`compact`"), "{campaign}");
    }

    #[test]
    fn a_fault_with_undo_that_is_only_interrupted_has_not_been_tested() {
        let fault = "{do: [sh, -c, 'sleep 3; exit 1'], undo: ['true'], takes-down: false}";
        let case = Case::with_bug("none").set("system.faults.compact", fault);
        let case = case.steps(&[COMPACT, "{at: 3s, for: 100ms, do: {fault: kill, target: n1}}"]);
        let campaign = case.explore("--faults kill,compact --phases probes --budget 1m", 2);
        let evidence = campaign["progress"]["evidence"].as_array().unwrap();
        assert!(evidence.contains(&"fault kill".into()), "{campaign}");
        assert!(!evidence.contains(&"fault compact".into()), "{campaign}");
    }

    #[test]
    fn a_node_that_aborts_once_after_a_tolerated_wipe_is_no_pass() {
        let results = Case::with_bug("aborts-if-empty").steps(&[WIPE]).run(2);
        assert!(results["troubles"].to_string().contains("n2 exited"), "{results}");
    }

    #[test]
    fn damage_hits_the_chosen_file_or_nothing() {
        let damage = |file| {
            let step = format!("{{at: 3s, for: 100ms, do: {{fault: truncate, target: n2, file: {file}}}}}");
            Case::with_bug("none").set("system.tolerates", "[truncate]").steps(&[&step])
        };
        let faults = damage("id").run(0)["faults"].to_string();
        assert!(faults.contains("id") && !faults.contains("log"), "{faults}");
        damage("absent").run(2);
    }

    #[test]
    fn crash_images_include_those_of_an_action() {
        let flags = "--nodes 1 --phases crash-images --budget 3m --fail-fast";
        assert!(Case::with_bug("in-place").explore(flags, 1)["findings"][0].is_object());
    }

    #[test]
    fn a_crash_in_a_snapshot_install_is_found_without_a_plan() {
        let flags = "--phases life-cycle --faults kill,partition --budget 15m --fail-fast";
        let campaign = Case::with_bug("install").explore(flags, 1);
        assert_eq!(campaign["findings"][0]["title"], "Diverged replicas", "{campaign}");
    }

    #[test]
    fn every_built_in_action_takes_effect_on_preloaded_data_and_changes_no_result() {
        for (system, actions) in [
            ("etcd", &["compact", "defragment", "transfer-leader"][..]),
            ("postgres", &["checkpoint", "reindex", "vacuum"]),
            ("mysql", &["rebuild"]),
            ("redis", &["compact", "snapshot"]),
            ("nats", &["transfer-leader"]),
        ] {
            let step =
                |(at, name)| format!("{{at: {at}s, for: 50ms, do: {{fault: {name}, target: leader}}}}");
            let steps = Vec::from_iter((2..).step_by(2).zip(actions).map(step)).join(", ");
            let case =
                Case::of("{workload: {name: register, preload: 300}, load: {rate: 30, time-limit: 10s}}");
            // NATS 2.9.10 can accept two conditional writes on one version, as `zoo/nats-double-cas` shows.
            let case = if system == "nats" { case.set("workload.mix", "{cas: 0}") } else { case };
            let results = case.set("system", system).set("bounds.set-up", "2m").steps(&[&steps]).run(0);
            let faults = results["faults"].as_array().unwrap();
            assert_eq!(faults.len(), actions.len(), "{results}");
            assert!(faults.iter().all(|it| it["effect"]["seen"] == true), "{results}");
        }
    }
}
