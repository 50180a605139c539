//! The schema agrees with the parser.

use super::*;
use crate::{
    installed,
    scenario::{SystemSection, TESTS, Test},
};
use std::{collections::BTreeSet, sync::LazyLock};

static VALIDATOR: LazyLock<jsonschema::Validator> =
    LazyLock::new(|| jsonschema::draft7::new(&schema(installed::built_in())).unwrap());

fn errors(text: &str) -> Vec<String> {
    VALIDATOR.iter_errors(&serde_yaml::from_str(text).unwrap()).map(|error| error.to_string()).collect()
}

/// Both the text and its stored form.
fn assert_accepted(text: &str) {
    let test = installed::file("test", text).unwrap_or_else(|error| panic!("{text}: {error}"));
    for form in [text, &serde_yaml::to_string(&test.with_defaults()).unwrap()] {
        assert_eq!(errors(form), [""; 0], "{form}");
    }
}

#[test]
fn all_known_tests_plans_and_systems_are_accepted() {
    TESTS.iter().chain(workloads::files::ZOO).for_each(|(_, text)| assert_accepted(text));
    for (_, plan) in nemesis::all_plans() {
        assert_accepted(&json!({"nemesis": serde_yaml::from_str::<Json>(plan).unwrap()}).to_string());
    }
    for name in installed::built_in().systems.names() {
        assert_accepted(&format!("system: {name}"));
    }
    let mut pending = ["examples", "tests/compat"].map(std::path::PathBuf::from).to_vec();
    let mut files = 0;
    while let Some(path) = pending.pop() {
        if ["finding-1", "finding-2", "719fbabb/findings"].iter().any(|name| path.ends_with(name)) {
            // Saved findings are no test files.
        } else if path.is_dir() {
            pending.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
        } else if path.extension().is_some_and(|extension| extension == "yaml")
            && !path.ends_with("compose.yaml")
        {
            let text = std::fs::read_to_string(&path).unwrap();
            // A plan may name the faults that the test beside its directory declares.
            let as_plan = || {
                let test = std::fs::read_to_string(path.parent().unwrap().with_file_name("test.yaml"));
                let mut test = test.map_or(json!({}), |test| serde_yaml::from_str::<Json>(&test).unwrap());
                test["nemesis"] = serde_yaml::from_str(&text).unwrap();
                test.to_string()
            };
            assert_accepted(&if path.parent().unwrap().ends_with("plans") {
                as_plan()
            } else {
                text.clone()
            });
            files += 1;
        }
    }
    assert!(files >= 2);
}

#[test]
fn every_form_is_accepted() {
    for text in [
        "{name: 7, workload: lin-kv, system: etcd, nemesis: [kill, pause], seed: null}",
        "nemesis: power-failure",
        "{nemesis: 'kill,pause', load: {time-limit: 1m 30s, op-timeout: 0.5, max-wait: '2'}}",
        "load:\nnemesis: plans/mine.yaml",
        "{x-load: &load {rate: 5}, load: {<<: *load, x-note: 1}}",
        "{x-lane: &lane {every: 1, for: 1..2}, nemesis: {lanes: [{<<: *lane, faults: [{fault: kill}]}]}}",
        "cluster: {adapter: paxos-kv-http, lease: 1s, stand-ins: false}",
        "system: {name: paxos-kv, settings: {replicas: 3, timestamps: ordered}}",
        "system: {name: postgres, claims: Serializable, settings: {synchronous: true, tls: true}}",
        "system: {file-system: ordered}",
        "system: {name: etcd, file-system: strict}",
        "system: {name: mine, start: [[a, 1], [b]], client: [c]}",
        "{system: {name: mine, roles: {app: {clients: true, ready: client}, db: }, init: [a], client: [c], \
          faults: {leave: {do: [a], seen: [b]}}, leader: {run: [a]}}, \
          nemesis: {steps: [{at: 1, do: {fault: restart, target: app, rolling: 1}}, {at: 1, for: 1, do: {fault: leave}}]}}",
        "system: {name: mine, start: [a], http: {tls: true}, grpc: {proto: a.proto, tls: {ca: a}}, \
         own: [{head: /, keep: {a: b}}, {call: a/b, if: a}]}",
        "nemesis: {lanes: [{every: 1, for: 1, faults: [{fault: pause, when: {log: a}}, {fault: kill, when: leader-change}, \
         {fault: kill, when: {call: write, file: '*/log.#', after: start, nth: 2, hold: 1}}]}]}",
        "workload: {name: append, options: {max-txn-length: 2}, checkers: [stats]}",
        "objectives: {throughput: 5, latency: [{p99: 5ms}], availability: {recover-after: {kill: 1s}}}",
    ] {
        assert_accepted(text);
    }
}

#[test]
fn schema_and_parser_reject_the_same_errors() {
    for text in [
        "workload: regster",
        "workload: {model: nope}",
        "workload: {checkers: [nope]}",
        "workload: {name: append, options: {length: 2}}",
        "workload: {mix: {x-read: 1}}",
        "system: etdc",
        "system: {name: etdc}",
        "system: {protocol: paxos}",
        "system: {bug: nope}",
        "system: {file-system: ext4}",
        "system: {claims: nope}",
        "system: {name: etcd, protocol: raft}",
        "system: {name: etcd, settings: {serialisable: true}}",
        "system: {name: redis, settings: {wait: soon}}",
        "system: {name: postgres, settings: {isolation: none}}",
        "system: {name: mine, start: a b}",
        "cluster: {nodes: three}",
        "cluster: {on: mars}",
        "load: {clients: -1}",
        "load: {time-limit: 3 apples}",
        "fail-fast: 1",
        "nemesis: chaso",
        "nemesis: {lanes: [{every: 1s}]}",
        "nemesis: {steps: [{at: 1, do: {fault: kill}}]}",
        "nemesis: {steps: [{at: 1, for: 1, do: {fault: kil}}]}",
        "nemesis: {steps: [{at: 1, for: 1, do: {fault: kill, target: boss}}]}",
        "nemesis: {steps: [{at: 1, for: 1, do: {fault: kill, when: soon}}]}",
        "nemesis: {steps: [{at: 1, for: 1, do: {fault: kill, when: {call: write, log: a}}}]}",
        "nemesis: {steps: [{at: 1, for: 1, do: {fault: kill, when: {file: a}}}]}",
        "objectives: {availability: {recover-after: {kil: 1s}}}",
    ] {
        assert!(!errors(text).is_empty(), "the schema accepts {text}");
        assert!(installed::parse("test", text).is_err(), "the parser accepts {text}");
    }
}

#[test]
fn each_section_has_the_keys_that_the_parser_lists() {
    let in_fault =
        |keys: &str| format!("nemesis: {{steps: [{{at: 1, for: 1, do: {{fault: kill, {keys}}}}}]}}");
    for (name, definition) in sections().as_object().unwrap() {
        let Some(keys) = definition["properties"].as_object() else { continue };
        let text = match name.as_str() {
            "test" => "zzz: 1".to_owned(),
            "mix" => "workload: {mix: {zzz: 1}}".to_owned(),
            "operation" => "workload: {operations: {a: {zzz: 1}}}".to_owned(),
            "bundled" | "registered" => "system: {zzz: 1}".to_owned(),
            "declared" => "system: {name: etcd, zzz: 1}".to_owned(),
            "request" => "system: {name: etcd, read: {zzz: 1}}".to_owned(),
            "repeat" => "system: {name: etcd, read: {repeat: {zzz: 1}}}".to_owned(),
            "http" | "grpc" | "sql" => format!("system: {{name: x, {name}: {{zzz: 1}}}}"),
            "tls" => "system: {name: x, start: [x], http: {tls: {zzz: 1}}}".to_owned(),
            "role" => "system: {name: x, roles: {a: {zzz: 1}}}".to_owned(),
            "command-probe" => "system: {name: x, start: [x], ready: {run: [x], zzz: 1}}".to_owned(),
            "log-probe" => "system: {name: x, start: [x], ready: {log: x, zzz: 1}}".to_owned(),
            "command-fault" => "system: {name: x, start: [x], faults: {a: {zzz: 1}}}".to_owned(),
            "availability" | "recovery" => format!("objectives: {{{name}: {{zzz: 1}}}}"),
            "latency" => "objectives: {latency: [{zzz: 1}]}".to_owned(),
            "rounds" => "nemesis: {rounds: {zzz: 1}}".to_owned(),
            "focus" => "nemesis: {rounds: {focus: {zzz: 1}}}".to_owned(),
            "plan" => "nemesis: {zzz: 1}".to_owned(),
            "lane" | "step" => format!("nemesis: {{{name}s: [{{zzz: 1}}]}}"),
            "fault" => in_fault("zzz: 1"),
            "link" | "clock" | "disk" | "limit" | "when" => in_fault(&format!("{name}: {{zzz: 1}}")),
            _ => format!("{name}: {{zzz: 1}}"),
        };
        assert!(!errors(&text).is_empty(), "{text}");
        let error = match name.as_str() {
            "registered" => {
                serde_yaml::from_str::<crate::scenario::system_section::Registered>("zzz: 1").err()
            }
            _ if text.starts_with("system: ") => crate::systems::section::deserialize(
                serde_yaml::Deserializer::from_str(&text["system: ".len()..]),
            )
            .err(),
            _ => Test::deserialize(serde_yaml::Deserializer::from_str(&text)).err(),
        };
        let error = error.unwrap().to_string();
        let mut listed: BTreeSet<&str> = error.split('`').skip(3).step_by(2).collect();
        listed.extend((name == "declared").then_some("name"));
        // The schema has this key once, for all kinds of system.
        listed.remove("file-system");
        assert_eq!(listed, keys.keys().map(String::as_str).collect(), "{name}");
    }
}

#[test]
fn shapes_and_targets_are_those_of_the_parser() {
    let all = sections();
    let values = |name: &str| {
        let values = all[name]["anyOf"].as_array().unwrap().iter();
        values.map(|value| value["const"].as_str().unwrap()).collect::<Vec<_>>().join(", ")
    };
    assert_eq!(values("shape"), nemesis::Shape::names());
    let error = "zzz".parse::<nemesis::Target>().unwrap_err();
    assert!(error.contains(&format!("use {}, or", values("target"))), "{error}");
}

#[test]
fn the_parts_of_a_program_are_included() {
    let mut registry = Registry::clone(installed::built_in());
    registry.add_system(SystemSection::unregistered("mine").definition()).unwrap();
    registry.models.add("seats", "", checkers::ModelName::CasRegister.into()).unwrap();
    let own = jsonschema::draft7::new(&schema(&registry)).unwrap();
    for test in [
        json!({"system": {"name": "mine"}}),
        json!({"system": {"failover": "3s"}}),
        json!({"workload": {"model": "seats"}}),
    ] {
        assert!(own.is_valid(&test) && !VALIDATOR.is_valid(&test), "{test}");
    }
}
