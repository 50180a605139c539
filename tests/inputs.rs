//! Every flag and test-file key is honoured or refused with 254, for every kind of system.

// Some helpers serve only the slow tests.
#![cfg_attr(not(feature = "slow-tests"), allow(unused))]

use crate::common;
use crate::common::{joined, results, run, tribunal};
use serde_json::{Value as Json, json};
use std::{fs, io::Write, os::unix::fs::PermissionsExt, process::Stdio};
use tempfile::TempDir;

const REQUESTS: &str = r#"read: {get: "/{{ key }}", value: body.v}, write: {put: "/{{ key }}/{{ value }}"}, cas: {post: "/{{ key }}", json: "{{ value }}", swapped: body.ok}"#;

/// The `system` section of a kind: bundled, etcd, Maelstrom, HTTP, client program, `at`.
fn system(kind: char) -> Json {
    yaml(&match kind {
        'b' => "{name: paxos-kv}".to_owned(),
        'e' => "{name: etcd}".to_owned(),
        'm' => "{name: maelstrom, settings: {bin: cat}}".to_owned(),
        'h' => format!("{{name: kv, start: [cat], {REQUESTS}}}"),
        'p' => "{name: kv, start: [cat], client: [cat]}".to_owned(),
        _ => format!("{{name: kv, at: ['127.0.0.1:1'], {REQUESTS}}}"),
    })
}

fn yaml(text: &str) -> Json {
    serde_yaml::from_str(text).unwrap_or_else(|e| panic!("{text}: {e}"))
}

fn with_file(text: impl AsRef<[u8]>) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("t.yaml"), text).unwrap();
    fs::create_dir(dir.path().join("empty")).unwrap();
    dir
}

/// The resolved tests of `run ARGS --dry-run`, or the error.
fn planned(dir: &TempDir, args: &str) -> Result<Vec<Json>, String> {
    let (code, stdout, stderr) =
        run(tribunal(dir.path()).args(["run", "--dry-run", "--json"]).args(args.split_whitespace()));
    match code {
        0 => Ok(stdout
            .lines()
            .map(|line| serde_json::from_str::<Json>(line).unwrap()["test"].take())
            .collect()),
        254 => Err(stderr),
        _ => panic!("{args}: exit {code}: {stderr}"),
    }
}

/// Flags of `run` | the key that they set | its value | the kinds that honour it. All others refuse.
/// A row is tried with the key in the file, and with its flags if it has any.
const TABLE: &str = "
                          | name                     | my tést           | bemhpa
                          | doc                      | text              | bemhpa
--workload set            | workload.name            | set               | be
--keys 2                  | workload.keys            | 2                 | bemhpa
--distribution zipfian:2  | workload.distribution    | zipfian:2         | behpa
--distribution normal     | workload.distribution    | normal            |
--value-size 64           | workload.value-size      | 64                | bemhpa
--value-size 8            | workload.value-size      | 8                 |
                          | workload.ops-per-key     | 9                 | bemhpa
                          | workload.preload         | 100               | bemhp
                          | workload.preload         | 20000000          |
                          | workload.mix.cas         | 0                 | bemhpa
                          | workload.read-mode       | quorum            | bp
--on sim                  | cluster.on               | sim               | b
--on netns                | cluster.on               | netns             | behp
--on docker               | cluster.on               | docker            | b
--nodes 3                 | cluster.nodes            | 3                 | bemhp
--node-count 25           | cluster.nodes            | 25                | emhp
--nodes 51                | cluster.nodes            | 51                |
                          | cluster.base-port        | 20000             | bemhp
                          | cluster.ports.main       | 20000             |
                          | cluster.image            | kv                |
                          | cluster.hosts            | [h]               |
                          | cluster.ssh-key          | k                 |
                          | cluster.ssh-options      | [o]               |
--on kubernetes           | cluster.on               | kubernetes        |
--context c               | cluster.context          | c                 |
--namespace test          | cluster.namespace        | test              |
--image t                 | cluster.tribunal-image   | t                 |
--node-image kv           | cluster.image            | kv                |
--attach app=kv           | cluster.attach           | app=kv            |
--container kv            | cluster.container        | kv                |
                          | cluster.proxy-peers      | true              | bemhpa
                          | cluster.set-up           | [a]               |
                          | cluster.relay            | true              |
--service a               | cluster.services         | [a]               |
--compose c.yaml          | cluster.compose          | c.yaml            |
--clients 4               | load.clients             | 4                 | bemhpa
--rate 7.5                | load.rate                | 7.5               | bemhpa
--rate 1e12               | load.rate                | 1e12              |
--time-limit 20           | load.time-limit          | 20s               | bemhpa
--time-limit 10000h       | load.time-limit          | 10000h            |
                          | load.all-fail-over       | true              | bemhpa
                          | bounds.fixed             | [heal]            |
                          | load.pace                | constant          | bemhpa
                          | load.op-timeout          | 3s                | bemhpa
                          | load.attempt-timeout     | 100ms             |
                          | load.retries             | 2                 | bemhpa
                          | load.sessions            | false             | bemhpa
                          | load.max-wait            | 1s                | bemhpa
                          | nemesis.steps            | [{at: 1s, for: 1s, do: {fault: remove-member, target: one}}] | be
                          | nemesis.steps            | [{at: 1s, for: 1s, do: {fault: kill, target: one, when: crash-point}}] | bemhp
                          | workload.check           | [cat]             | bemhpa
                          | workload.initial         | 1                 |
                          | system.http.headers.A    | text              | ha
                          | nemesis.links.delay      | 5ms               | bemhp
                          | objectives.converge-within | 5s              |
                          | objectives.answers-per-second | 5.0          | bemhpa
                          | objectives.messages-per-operation | 5.0      | m
                          | objectives.recovery.throughput-within | 5s   | bemhpa
                          | objectives.recovery.max-drop | 0.5           | bemhpa
                          | objectives.recovery.max-drop | 50.0          |
                          | nemesis.steps            | [{at: 1s, for: 1s, do: {fault: surge, factor: 2.5}}] | bemhpa
                          | fail-fast                | true              | bemhpa
                          | drawn-plan               | true              |
                          | working-directory        | /usr              | bemhpa
--online                  | online                   | true              | bemhpa
--seed 9                  | seed                     | 9                 | bemhpa
                          | bounds.set-up            | 5s                | bemhpa
                          | bounds.heal              | 5s                | bemhpa
                          | bounds.final-reads       | 5s                | bemhpa
                          | bounds.stand-still       | 5s                |
                          | bounds.check             | 5s                | bemhpa
                          | bounds.check-memory-mb   | 5                 | bemhpa
                          | bounds.store-mb          | 5                 | bemhpa
--protocol raft           | system.protocol          | raft              | b
--fsync none              | system.fsync             | none              | b
--bug follower-reads      | system.bug               | follower-reads    | b
--bug log-not-compared    | system.bug               | log-not-compared  |
--learners 1              | system.learners          | 1                 | b
--copies 2                | system.copies            | 2                 |
--repair read             | system.repair            | [read]            |
--stamps ordered          | system.stamps            | ordered           |
--write-level all         | system.write-level       | all               |
--read-level all          | system.read-level        | all               |
                          | system.interface         | http              | b
                          | system.heartbeat         | 20ms              | b
--set lease=1s            | system.lease             | 1s                | b
                          | system.election          | 1s..2s            | b
                          | system.snapshot-every    | 5                 | b
                          | system.keep              | 5                 | b
                          | system.groups            | 2                 | b
                          | system.style             | saga              |
--claims causal           | system.claims            | causal            | bemhpa
--file-system strict      | system.file-system       | strict            | bemhp
--file-system ext4        | system.file-system       | ext4              |
--claims eventual         | system.claims            | eventual          |
                          | system.path              | empty             |
                          | system.failover          | 3s                | emhpa
                          | system.allow-side-effects | true             | hpa
                          | system.user              | nobody            | emhp
                          | system.files.a           | text              | emhp
                          | system.before            | [cat]             | emhp
                          | system.env.A             | text              | emhp
                          | system.init              | [cat]             | emhpa
                          | system.faults.mine.do    | [cat]             | emhpa
                          | system.roles.app.nodes   | 2                 |
                          | system.ready.run         | [cat]             | hpa
                          | system.leader            | client            | pa
                          | system.agreement         | client            | p
                          | system.vary.snapshot-count | [5]             | e
                          | system.promote           | client            | p
                          | system.ready.get         | /up               | hpa
                          | system.ready.get         | http://a/up       |
                          | system.fail              | status == 503     | ha
                          | system.client            | [cat]             | p
                          | system.operations        | [reserve]         |
                          | system.read.swapped      | body.ok           |
                          | system.write.post        | /                 |
                          | system.at                | ['http://[::1]:1'] | ea
                          | system.at                | ['u:p@[::1]:1']   |
                          | system.max-damaged-nodes | 2                 | emhp
                          | system.tolerates         | [kill, pause]     | emhpa
--set password-env=PATH   | system.settings.password-env | PATH              | ehpa
--set password-env=UNSET_ | system.settings.password-env | UNSET_            |
--set tls=maybe           | system.settings.tls      | maybe             | p
--set tls-ca=absent       | system.settings.tls-ca   | absent            | p
--set tls-key=t.yaml      | system.settings.tls-key  | t.yaml            | p
--set user=alice          | system.settings.user     | alice             | p
";

fn rows() -> impl Iterator<Item = [&'static str; 4]> {
    TABLE.lines().skip(1).map(|row| row.split('|').map(str::trim).collect::<Vec<_>>().try_into().unwrap())
}

#[cfg(feature = "slow-tests")]
#[test]
fn each_flag_and_key_is_honoured_or_refused_by_each_kind_of_system() {
    let mut wrong = Vec::new();
    for ([flags, key, value, kinds], kind) in
        rows().flat_map(|row| "bemhpa".chars().map(move |kind| (row, kind)))
    {
        let plain = json!({"system": system(kind)});
        let mut with_key = plain.clone();
        *key.split('.').fold(&mut with_key, |at, key| &mut at[key]) = yaml(value);
        for (file, flags) in [(with_key, "")].into_iter().chain((!flags.is_empty()).then_some((plain, flags)))
        {
            let got = planned(&with_file(file.to_string()), &format!("t.yaml {flags}"));
            let got = got.map(|tests| key.split('.').fold(&tests[0], |at, key| &at[key]).clone());
            if got.clone().ok() != kinds.contains(kind).then(|| yaml(value)) {
                wrong.push(format!("{kind}: {key}={value} {flags}: {got:?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn the_file_system_outlasts_a_change_of_system_and_needs_a_real_disk() {
    let dir = with_file("system: {file-system: strict}");
    fs::write(dir.path().join("kv.yaml"), json!({"system": system('h')}).to_string()).unwrap();
    let model = |args: &str| planned(&dir, args).map(|tests| tests[0]["system"]["file-system"].clone());
    for flags in ["", "--system etcd", "--system kv.yaml", "--set lease=1s"] {
        assert_eq!(model(&format!("t.yaml {flags}")), Ok(json!("strict")), "{flags}");
    }
    assert_eq!(model("set --system t.yaml"), Ok(json!("strict")));
    assert_eq!(model("t.yaml --file-system durable-entries"), Ok(Json::Null));
    assert!(model("t.yaml --on sim").unwrap_err().contains("`file-system` cannot be strict"));
}

/// This covers a new key without a row in the table.
#[test]
fn no_key_of_a_stored_test_is_dropped() {
    let stored = serde_json::to_value(tribunal::Scenario::default()).unwrap();
    let mut honoured = 0;
    for (section, keys) in stored.as_object().unwrap() {
        for (key, default) in keys.as_object().into_iter().flatten() {
            let other = match default {
                Json::Bool(truth) => json!(!truth),
                Json::Number(number) => number.as_u64().map_or(json!(0.5), |number| json!(number + 1)),
                _ => json!("7s"),
            };
            if let Ok(tests) = planned(&with_file(json!({section: {key: other}}).to_string()), "t.yaml") {
                assert_eq!(tests[0][section][key], other, "{section}.{key}");
                honoured += 1;
            }
        }
    }
    assert!(honoured > 10, "{honoured}");
}

#[test]
fn what_would_be_substituted_or_is_beyond_a_limit_is_refused() {
    let deep = format!("name: {}", "[".repeat(50_000));
    let three = "system: {name: kv, client: [cat], start: [cat, '{{ nodes[2].main }}']}";
    for (args, file, error) in [
        ("sim zoo/redis-lost-writes", "", "only the bundled cluster"),
        ("sim t.yaml", three, "only the bundled cluster"),
        ("sim --seeds 1..99999999999", "", "limit"),
        ("sim --protocol eventual --plan clock", "", "does not apply to this cluster"),
        ("run --protocol eventual --nemesis clock", "", "does not apply to this cluster"),
        ("run --protocol eventual --copies 9", "", "fewer nodes"),
        ("run zoo/etcd-stale-reads --set serializable=yes", "", "true or false"),
        ("run zoo/postgres-stale-standby --set reads=standby", "", "primary, local"),
        ("run --system redis --set wait=all", "", "whole number"),
        ("run --system nats --nodes 3 --set replicas=5", "", "needs 5 nodes"),
        ("run --system nats --bin empty", "", "does not contain nats-server"),
        ("try zookeeper --bin empty", "", "does not contain"),
        ("try t.yaml --nodes 1", three, "nodes[2].main"),
        ("run --bin empty", "", "needs `--system`"),
        ("run --system etcd --claims read-committed", "", "does not apply"),
        ("run queue --system etcd --claims causal", "", "does not apply"),
        ("run append --online", "", "only linearizability"),
        ("run unique-ids --keys 3", "", "does not use it"),
        ("run --compose c.yaml --service a --on process", "", "on: docker"),
        ("run --repeat 4000000000", "", "limit"),
        ("zoo --repeat 0", "", "--repeat"),
        ("paths --nodes 1000", "", "--nodes"),
        ("transactions --plan limits", "", "a simulated cluster cannot"),
        ("repairs --plan limits", "", "a simulated cluster cannot"),
        ("lies --plan limits", "", "a simulated cluster cannot"),
        ("run --jobs 99999", "", "1 to 1024"),
        ("run --system t.yaml", "name: t", "declares no system"),
        ("run --nemesis t.yaml", "# nothing\n", "is empty"),
        ("run t.yaml", "\n# nothing\n", "is empty"),
        ("run t.yaml", "system:\n", "is empty"),
        ("run t.yaml", "system: {name: , start: [cat]}", "needs a `name`"),
        ("run t.yaml", "load:\n\trate: 5", "indented with a tab"),
        ("run t.yaml", "name:\u{a0}a\nseed: 1", "non-breaking space"),
        ("run t.yaml", &deep, "128 levels"),
        ("run t.yaml", "system: {name: etcd, user: a, user: b}", "duplicate"),
        ("run t.yaml", "workload: {name: queue, mix: {read: 9}}", "does not use it"),
        ("run t.yaml", "{cluster: {protocol: raft}, system: {protocol: bft}}", "contradicts"),
        ("run t.yaml", "matrix: {system: [etcd], protocol: [raft]}", "matrix.protocol"),
        ("run t.yaml", "nemesis: {lanes: [{every: 1us, for: 1us, faults: [{fault: kill}]}]}", "limit"),
        ("run t.yaml", "x-a: 1\n\nload:\n  rate: []\n", "t.yaml:4:"),
    ] {
        let dir = with_file(file);
        let (code, stdout, stderr) = run(tribunal(dir.path()).args(args.split(' ')));
        assert!(code == 254 && stderr.contains(error), "{args}: exit {code}\n{stdout}{stderr}");
    }
}

#[test]
fn bin_is_refused_if_the_test_would_start_another_build() {
    for (start, script, is_refused) in [
        ("[old/server]", "", true),
        ("[sh, -c, 'exec ./old/server']", "", true),
        ("[./start.sh]", "exec old/server", true),
        ("[server]", "", false),
        ("[new/server]", "", false),
        ("[./start.sh]", "exec server # unlike old/server", false),
        ("[./start.sh]", "exec $PROGRAM", false),
        ("[./start.sh]", "old/tool && exec server", false),
    ] {
        let dir = with_file(format!("system: {{name: kv, client: [cat], start: {start}}}"));
        for file in ["old/server", "new/server", "old/tool", "new/tool", "start.sh"] {
            let text = if file == "start.sh" { script } else { "" };
            let file = dir.path().join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(&file, format!("#!/bin/sh\n{text}\n")).unwrap();
            fs::set_permissions(file, fs::Permissions::from_mode(0o755)).unwrap();
        }
        match planned(&dir, "t.yaml --bin new") {
            Ok(_) => assert!(!is_refused, "{start} {script}"),
            Err(error) => {
                assert!(is_refused && error.contains("would still run"), "{start} {script}: {error}")
            }
        }
    }
}

#[test]
fn files_are_read_as_editors_and_scripts_write_them() {
    let plain = "system: {name: etcd, failover: 2s}\nworkload: {name: append}\nload: {rate: 5, time-limit: 30s}\nnemesis: kill,pause\n";
    let test = |text: &[u8]| planned(&with_file(text), "t.yaml --seed 1").unwrap();
    let expected = test(plain.as_bytes());
    let marked = format!("\u{feff}{}", plain.replace('\n', "\r\n"));
    assert_eq!(test(marked.as_bytes()), expected);
    assert_eq!(test(&marked.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()), expected);
    let other = "x-a: &a {rate: 5, time-limit: 1}\nx-b: &b {<<: *a, time-limit: 30}\nload: {<<: [*b]}\n\
                 nemesis: [kill, pause]\nsystem: {failover: 2, name: etcd}\nworkload: txn-list-append";
    assert_eq!(test(other.as_bytes()), expected);
}

#[test]
fn a_pipe_serves_every_run() {
    for (args, text, expected) in [
        ("/dev/stdin", "system: etcd", "nodes, etcd"),
        ("-", "system: etcd", "nodes, etcd"),
        ("set --system /dev/stdin", "system: etcd", "nodes, etcd"),
        (
            "register --nemesis /dev/stdin",
            "steps: [{at: 1, for: 1, do: {fault: kill, target: n2}}]",
            "kill n2",
        ),
    ] {
        let dir = with_file("");
        let mut command = tribunal(dir.path());
        command.args(["run", "--dry-run", "--repeat", "2"]).args(args.split(' '));
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
        let stdout = String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap();
        assert_eq!(stdout.matches(expected).count(), 2, "{args}: {stdout}");
    }
}

#[test]
fn a_system_file_keeps_its_other_sections_and_finds_files_next_to_it() {
    let dir = with_file("");
    let text = "{cluster: {nodes: 2}, load: {rate: 7}, nemesis: plan.yaml, \
                system: {name: db, start: [sh, db.sh], client: [cat], operations: [txn]}}";
    for (name, text) in [("db.yaml", text), ("db.sh", ""), ("plan.yaml", "doc: mine")] {
        fs::write(dir.path().join("empty").join(name), text).unwrap();
    }
    let test = &planned(&dir, "append --system empty/db.yaml --concurrency 3n").unwrap()[0];
    let got = json!([
        test["workload"]["name"],
        test["load"]["clients"],
        test["load"]["rate"],
        test["nemesis"]["doc"]
    ]);
    assert_eq!(got, json!(["append", 6, 7.0, "mine"]));
    assert!(test["system"]["start"][1].as_str().unwrap().ends_with("/empty/db.sh"));
}

/// Simulates a test. Returns the exit code, the report and the directory.
fn simulated(test: &str) -> (i32, String, TempDir) {
    let dir = with_file(test);
    let (code, stdout, stderr) =
        run(tribunal(dir.path()).args(["run", "t.yaml", "--on", "sim", "--seed", "1"]));
    assert!(code < 254, "{stderr}");
    (code, joined(&stdout), dir)
}

#[test]
fn a_backlog_is_not_coverage() {
    for (fault, lasts) in [("kill", 9.8), ("pause", 9.8), ("pause", 8.5)] {
        let (code, report, dir) = simulated(&format!(
            "{{load: {{time-limit: 10, rate: 100, op-timeout: 20}}, \
             nemesis: {{steps: [{{at: 0.1, for: {lasts}, do: {{fault: {fault}, target: majority}}}}]}}}}"
        ));
        assert!(code == 2 && report.contains("no operation succeeded during"), "{report}");
        common::assert_tripped(&results(dir.path()), "long-outage", "");
    }
}

#[test]
fn the_report_says_what_was_not_tested() {
    let steps = |second: &str| {
        format!(
            "load: {{time-limit: 4, rate: 100}}\nnemesis: {{steps: [{{at: 1, for: 0.1, do: {{fault: kill, target: leader}}}}, {second}]}}\n"
        )
    };
    let (code, report, dir) = simulated(&steps("{at: 9, for: 1, do: {fault: kill}}"));
    assert!(code == 2 && report.contains("it is left out"), "{report}");
    common::assert_tripped(&results(dir.path()), "step-left-out", "");
    let (code, report, _) =
        simulated(&(steps("{at: 2, for: 1, do: {fault: wipe}}") + "system: {protocol: cheap-paxos}"));
    assert!(code == 0 && report.contains("Warning: the fault `wipe` was removed"), "{report}");
    let (code, report, dir) = simulated(&steps("").replace("kill", "pause"));
    assert!(code == 0 && report.contains("no leader was replaced"), "{report}");
    assert!(report.contains(results(dir.path())["program"]["version"].as_str().unwrap()));
}

#[test]
fn every_node_gets_load() {
    for clients in [2, 10] {
        let (code, report, dir) = simulated(&format!(
            "{{nemesis: none, cluster: {{nodes: 7}}, load: {{clients: {clients}, time-limit: 2}}}}"
        ));
        assert_eq!(code, 0, "{report}");
        let history = fs::read_to_string(dir.path().join("store/latest/history.jsonl")).unwrap();
        for node in 1..=7 {
            let loads = |line: &&str| line.contains("intended") && line.contains(&format!("\"n{node}\""));
            assert!(history.lines().filter(loads).count() > 20, "{clients} clients, n{node}");
        }
    }
}

#[test]
fn running_servers_refuse_what_their_clients_cannot_honour() {
    for (system, error) in [
        ("postgres, at: ['localhost:1'], settings: {synchronous: 'on'}", "would have no effect"),
        ("redis, at: ['localhost:1'], settings: {min-replicas: 1}", "would have no effect"),
        ("etcd, at: ['localhost:1'], settings: {snapshot-count: 1}", "would have no effect"),
        ("postgres, at: ['localhost:1'], user: postgres", "belongs in `settings`"),
        ("redis, at: ['localhost:1'], settings: {database: shop}", "whole number"),
        ("etcd, at: ['http://localhost:1', 'https://localhost:2']", "all nodes use TLS, or none"),
        ("etcd, at: ['https://localhost'], settings: {tls: false}", "`tls` is false"),
        ("nats, at: ['localhost:1']", "not supported"),
        ("zookeeper, settings: {tls: true}", "no setting `tls`"),
    ] {
        let refusal = planned(&with_file(format!("system: {{name: {system}}}")), "t.yaml").unwrap_err();
        assert!(refusal.contains(error), "{system}: {refusal}");
    }
}

#[test]
fn an_explicitly_empty_mapping_takes_the_defaults() {
    let dir = with_file("{}");
    assert_eq!(planned(&dir, "t.yaml").unwrap()[0]["workload"]["name"], "register");
    assert_eq!(planned(&dir, "--nemesis t.yaml").unwrap()[0]["nemesis"]["lanes"], json!([]));
}
