//! Test files for `lists.py`, as a new user would write them.

use crate::common::{joined, run, tribunal};
use serde_json::{Value as Json, json};
use std::fs;
use tempfile::TempDir;

pub(crate) const REGISTER: &str = r#"
workload: {name: register, mix: {cas: 0}}
system:
  read: {get: "/docs/{{ key }}", ok: "status in [200, 404]", value: body.value}
  write: {put: "/docs/{{ key }}", json: {value: "{{ value }}"}}
"#;

pub(crate) const SET: &str = r#"
workload: {name: set, keys: 2}
system:
  add: {post: "/lists/{{ key }}", json: {item: "{{ value }}"}}
  read: {get: "/lists/{{ key }}", value: "body['items']"}
"#;

/// A database that every node and every run uses, and one for each node.
pub(crate) const SHARED: &str = "own.db";
pub(crate) const PRIVATE: &str = "{{ node.data }}/db";

pub(crate) struct Draft(pub(crate) TempDir);

impl Draft {
    /// Each change is `SECTION.KEY: YAML`, and null removes the key.
    pub(crate) fn new(base: &str, database: &str, traits: &str, changes: &[&str]) -> Draft {
        let mut test: Json = serde_yaml::from_str(base).unwrap();
        let start = ["python3", "lists.py", "{{ node.main }}", database].into_iter().chain(traits.split(' '));
        (test["system"]["name"], test["system"]["start"]) = ("lists".into(), start.collect());
        test["system"]["settings"] = json!({"build": 1});
        test["system"]["env"] = json!({"BUILD": "{{ settings.build }}"});
        (test["cluster"], test["nemesis"]) = (json!({"nodes": 1}), "none".into());
        test["load"] = json!({"clients": 4, "rate": 40, "time-limit": "3s", "op-timeout": "10s"});
        for (path, value) in changes.iter().map(|change| change.split_once(": ").unwrap()) {
            let (section, key) = path.split_once('.').unwrap();
            if !test[section].is_object() {
                test[section] = json!({});
            }
            match serde_yaml::from_str(value).unwrap() {
                Json::Null => drop(test[section].as_object_mut().unwrap().remove(key)),
                value => test[section][key] = value,
            }
        }
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("t.yaml"), serde_json::to_string_pretty(&test).unwrap()).unwrap();
        fs::write(directory.path().join("lists.py"), include_str!("lists.py")).unwrap();
        Draft(directory)
    }

    pub(crate) fn execute(&self, command: &str) -> (i32, String) {
        let (code, stdout, stderr) = run(tribunal(self.0.path()).args(command.split(' ')));
        (code, joined(&(stdout + &stderr)))
    }

    #[track_caller]
    pub(crate) fn assert_ends(&self, command: &str, expected: i32, text: &str) {
        let (code, output) = self.execute(command);
        assert!(code == expected && output.contains(text), "{command}: exit code {code}\n{output}");
    }

    /// A busy machine may leave the run unknown, but only for its own slowness.
    #[track_caller]
    pub(crate) fn assert_passes(&self) {
        let (code, output) = self.execute("run t.yaml");
        assert!([0, 2].contains(&code), "exit code {code}\n{output}");
        crate::common::assert_passed_unless_starved(self.0.path(), code, &[], &output);
    }

    /// `try` and `run` both name the mistake.
    #[track_caller]
    pub(crate) fn assert_refused(&self, text: &str) {
        self.assert_ends("try t.yaml", 2, text);
        self.assert_ends("run t.yaml", 254, text);
    }
}

const CAS: &str = r#"system.cas: [
  {get: "/docs/{{ key }}", ok: "status in [200, 404]", keep: {tag: headers.etag}, done: body.value != expected, swapped: false},
  {put: "/docs/{{ key }}", headers: {If-Match: "{{ tag if tag }}", If-None-Match: "{{ '*' if not tag }}"},
   json: {value: "{{ new }}"}, fail: status == 412, swapped: true}]"#;

#[test]
fn a_mapping_that_could_hide_a_bug_is_refused_by_try_and_by_run() {
    let with = |changes: &[&str]| Draft::new(REGISTER, PRIVATE, "", changes);
    with(&["system.read: {get: '/docs/{{ key }}', value: body.value}"])
        .assert_refused("ok: status in [200, 404]");
    let never_creates = CAS.replace(r#"ok: "status in [200, 404]", "#, "");
    with(&["workload.mix: {cas: 1}", &never_creates]).assert_refused("a `cas` on a missing key always fails");
    with(&["workload.mix: {cas: 1}", CAS]).assert_ends("try t.yaml", 0, "Each operation was understood");
}

#[test]
fn a_case_that_always_gets_an_internal_error_is_refused_by_try_and_by_run() {
    let cas = "system.cas: {put: '/docs/{{ key }}', json: {value: '{{ new }}'}, swapped: true, fail: status == 412, \
               headers: {If-Match: \"{{ expected or 'None' }}\"}}";
    Draft::new(REGISTER, PRIVATE, "raises", &["workload.mix: {cas: 1}", cas])
        .assert_refused("always gets an internal error");
}

#[test]
fn servers_that_share_nothing_need_a_number_of_nodes() {
    Draft::new(REGISTER, PRIVATE, "", &["cluster.nodes: null"]).assert_refused("`cluster: {nodes: 1}`");
    Draft::new(REGISTER, SHARED, "", &["cluster.nodes: null"]).assert_ends("try t.yaml", 0, "understood");
}

#[test]
fn try_keeps_to_a_single_object() {
    let single = ["workload.keys: 1", "workload.ops-per-key: 100000"];
    let draft = Draft::new(&SET.replace("{{ key }}", "0"), PRIVATE, "", &single);
    draft.assert_ends("try t.yaml", 0, "Each operation was understood");
    draft.assert_passes();
}

mod nightly {
    use super::*;

    #[test]
    fn other_mappings_that_could_hide_a_bug_are_refused() {
        let with = |changes: &[&str]| Draft::new(REGISTER, PRIVATE, "", changes);
        with(&["system.read: {get: '/docs/{{ key }}', fail: status == 404, value: body.value}"])
            .assert_refused("fails for a missing key");
        let elsewhere =
            "system.read: {get: '/dcos/{{ key }}', ok: 'status in [200, 404]', value: body.value}";
        with(&[elsewhere, "bounds.set-up: 10s"]).assert_refused("no read has shown it");
        let unclassified = "system.cas: {put: '/docs/{{ key }}', json: {value: '{{ new }}'}, swapped: true, \
                            headers: {If-Match: \"{{ expected or 'None' }}\"}}";
        with(&["workload.mix: {cas: 1}", unclassified]).assert_refused("neither `ok` nor `fail`");
    }

    #[test]
    fn servers_that_share_nothing_are_recognised_without_a_read() {
        let test = "{workload: {initial: 0, operations: {ticket: {returns: state + 1, next: state + 1}}}, \
                    system: {ticket: {post: '/tickets/{{ key }}', value: body.value}}}";
        Draft::new(test, PRIVATE, "", &["cluster.nodes: null"]).assert_refused("`cluster: {nodes: 1}`");
        Draft::new(test, SHARED, "", &["cluster.nodes: null"]).assert_passes();
    }

    #[test]
    fn a_body_keeps_its_final_newline() {
        let write = r#"system.write: {put: '/docs/{{ key }}', body: "{\"value\": {{ value }} }\n"}"#;
        Draft::new(REGISTER, PRIVATE, "lines", &[write]).assert_ends("try t.yaml", 0, "understood");
    }

    #[test]
    fn a_cache_that_keeps_an_empty_result_is_a_violation() {
        Draft::new(REGISTER, PRIVATE, "cached", &[]).assert_ends("run t.yaml", 1, "INVALID");
    }
}

#[test]
fn a_system_that_tolerates_no_fault_of_the_default_plan_can_be_tried() {
    let draft = Draft::new(REGISTER, PRIVATE, "", &["system.tolerates: [restart]"]);
    let file = draft.0.path().join("t.yaml");
    let mut test: Json = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    test["nemesis"] = "pause".into();
    fs::write(&file, test.to_string()).unwrap();
    draft.assert_ends("try t.yaml", 254, "does not apply");
    test.as_object_mut().unwrap().remove("nemesis");
    fs::write(&file, test.to_string()).unwrap();
    draft.assert_ends("try t.yaml", 0, "tribunal explore t.yaml");
}
