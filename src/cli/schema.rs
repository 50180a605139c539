//! `tribunal schema`: the JSON Schema (draft-07) of test files, with the names that this program knows.
//!
//! It covers keys, types and names. Rules that relate several keys are left to validation.

use super::{Failure, list::described};
use crate::{
    exit, installed,
    scenario::{Environment, SystemSection, aliases::ALIASES, legacy, registry::Registry},
    sim::bugs,
    systems::{
        BUNDLED, EVENTUAL, Fsync, Level, Lie, Protocol, Repair, Stamps, Style, declared::Declared,
        declared::OPERATIONS,
    },
};
use checkers::{ReadMode, transactions::ConsistencyModel};
use clap::ValueEnum;
use serde_json::{Value as Json, json};
use workloads::Config;

/// The definitions that may have `x-` keys: the file and its sections.
const EXTENSIBLE: [&str; 12] = [
    "test",
    "workload",
    "bundled",
    "registered",
    "declared",
    "cluster",
    "load",
    "plan",
    "objectives",
    "matrix",
    "logs",
    "bounds",
];

pub(super) fn main() -> Result<u8, Failure> {
    out!("{:#}\n", schema(installed::registry()));
    Ok(exit::VALID)
}

pub(super) fn schema(registry: &Registry) -> Json {
    let mut all = sections();
    add_rewritten_keys(&mut all);
    for (name, definition) in all.as_object_mut().into_iter().flatten() {
        if definition.get("properties").is_some() {
            close(definition, EXTENSIBLE.contains(&name.as_str()));
        }
    }
    // Any other key may be an operation of the workload.
    all["declared"]["additionalProperties"] = reference("requests");
    for (name, definition) in names(registry).into_iter().chain(durations()) {
        all[name] = definition;
    }
    all["availability"]["properties"]["recover-after"]["propertyNames"] = reference("fault-name");
    all["system-section"] = system_section(registry);
    all["workload"]["allOf"] = registry
        .workloads
        .iter()
        .map(|workload| {
            json!({
                "if": named(&[&workload.name]),
                "then": {"properties": {"options": config(&workload.part.options(), workload.built_in)}},
            })
        })
        .collect();
    let mut root = all.as_object_mut().and_then(|all| all.remove("test")).expect("`test` is defined");
    root["$schema"] = "http://json-schema.org/draft-07/schema#".into();
    root["title"] = "Tribunal test file".into();
    root["definitions"] = all;
    root.sort_all_objects();
    root
}

/// The definitions, with exactly the keys that each section's deserializer takes.
pub(super) fn sections() -> Json {
    let text = concat!(
        include_str!("schema/definitions.yaml"),
        include_str!("schema/workload.yaml"),
        include_str!("schema/roles.yaml")
    );
    let mut all: Json = serde_yaml::from_str(text).expect("the definitions are YAML");
    for (section, alias, key) in ALIASES {
        let keys = &mut all[if section == "system" { "bundled" } else { section }]["properties"];
        keys[alias] = keys[key].clone();
    }
    for operation in OPERATIONS {
        let key = &mut all["declared"]["properties"][operation];
        *key = reference("requests");
        key["description"] = format!("The request or requests for the operation `{operation}`.").into();
    }
    all
}

/// Adds the keys that are moved or renamed before a file is deserialized.
fn add_rewritten_keys(all: &mut Json) {
    for section in ["bundled", "declared", "registered"] {
        all[section]["properties"]["file-system"] = json!({
            "description": "Which unsynced creations, renames and deletions a power failure undoes: none, \
                those since any sync (ordered), or those since a sync of their directory (strict).",
            "enum": hosts::FileSystem::ALL,
        });
    }
    let bundled = all["bundled"]["properties"].clone();
    for key in legacy::MOVED.into_iter().chain(["stand-ins"]) {
        let old = &mut all["cluster"]["properties"][key];
        *old = match key {
            "adapter" => json!({"enum": ["paxos-kv-grpc", "paxos-kv-http"]}),
            "stand-ins" => json!({"type": "boolean"}),
            _ => bundled[key].clone(),
        };
        old["description"] = "Deprecated; see docs/upgrading.md.".into();
        old["doNotSuggest"] = true.into();
    }
    all["bundled"]["properties"]["settings"] = reference("bundled");
    all["bundled"]["dependencies"] = json!({"settings": ["name"]});
    for section in ["bundled", "declared"] {
        all[section]["properties"]["own-claim"] = all["registered"]["properties"]["own-claim"].clone();
    }
}

/// Forbids unknown keys, except for merge keys, which not every editor resolves.
fn close(object: &mut Json, extensible: bool) {
    object["type"] = "object".into();
    object["additionalProperties"] = false.into();
    object["patternProperties"] = json!({"^<<$": {"type": ["object", "array"]}});
    if extensible {
        object["patternProperties"]["^x-"] = true.into();
    }
    if let Some(required) = object.as_object_mut().and_then(|object| object.remove("required")) {
        object["anyOf"] = json!([{"required": required}, {"required": ["<<"]}]);
    }
    // Draft-07 ignores a description next to `$ref`.
    for (_, key) in object["properties"].as_object_mut().into_iter().flatten() {
        if let Some(target) = key.as_object_mut().and_then(|key| key.remove("$ref")) {
            key["allOf"] = json!([{"$ref": target}]);
        }
    }
}

/// The section `system`, whose name decides which keys it has.
fn system_section(registry: &Registry) -> Json {
    let has_any =
        |keys: &[&str]| json!({"anyOf": Json::from_iter(keys.iter().map(|key| json!({"required": [key]})))});
    let mut unnamed = reference("bundled");
    if registry.default_system().is_some() {
        let own = has_any(&["settings", "claims", "failover"]);
        unnamed = json!({"if": own, "then": reference("registered"), "else": unnamed});
    }
    unnamed = json!({"if": has_any(&["embedded"]), "then": reference("declared"), "else": unnamed});
    let mut rules = vec![
        json!({"if": {"not": has_any(&["name", "<<"])}, "then": unnamed}),
        json!({
            "if": {"required": ["name"], "not": named(&registry.systems.names())},
            "then": {"allOf": [reference("declared"), has_any(&["start", "at", "roles", "client", "embedded", "sql", "<<"].into_iter().chain(OPERATIONS).collect::<Vec<_>>())]},
        }),
    ];
    for system in registry.systems.iter() {
        let (spec, defaults) = (SystemSection::of(system.part.clone()), system.part.settings());
        let mut settings = config(&defaults, system.built_in);
        for (name, _) in defaults.iter() {
            let Some(words) = spec.get::<Declared>().and_then(|declared| declared.choices(name)) else {
                continue;
            };
            // YAML 1.1 tools read `on` and `off` as booleans.
            let booleans = [true, false].into_iter().filter(|_| words.contains(&"on")).map(Json::from);
            settings["properties"][name]["enum"] =
                words.iter().map(|word| json!(word)).chain(booleans).collect();
        }
        let with_settings = |form| json!({"allOf": [reference(form)], "properties": {"settings": settings}});
        let form = match (system.built_in, system.name.as_str()) {
            (true, BUNDLED) => reference("bundled"),
            // A user's own database may have such a name, and settings of its own.
            (true, _) if spec.get::<Declared>().is_some_and(|it| it.dialect().is_some()) => {
                let own = has_any(&["start", "roles", "client", "embedded"]);
                json!({"if": own, "then": reference("declared"), "else": with_settings("declared")})
            }
            (true, _) => with_settings("declared"),
            (false, _) => with_settings("registered"),
        };
        rules.push(json!({"if": named(&[&system.name]), "then": form}));
    }
    json!({"type": "object", "allOf": rules})
}

/// Settings or options. Only those of built-in parts are known to have the type of their default.
fn config(defaults: &Config, typed: bool) -> Json {
    let mut object =
        json!({"properties": {}, "patternProperties": {"^<<$": true}, "additionalProperties": false});
    for (name, default) in defaults.iter() {
        object["properties"][name] = match default {
            Json::Bool(_) if typed => json!({"type": "boolean", "default": default}),
            Json::Number(_) if typed => json!({"type": "integer", "minimum": 0, "default": default}),
            _ => json!({}),
        };
    }
    object
}

fn names(registry: &Registry) -> Vec<(&'static str, Json)> {
    let workloads = described(&registry.workloads).chain(
        workloads::ALIASES.iter().map(|(alias, name)| (*alias, format!("Maelstrom's name for {name}"))),
    );
    let faults = registry.faults.iter().filter(|fault| nemesis::all_plans().all(|plan| plan.0 != fault.name));
    let faults = faults
        .map(|fault| (fault.name.clone(), fault.doc.clone()))
        .chain(super::list::actions(registry).map(|(name, doc)| (name.to_owned(), doc)));
    let plans =
        [false, true].into_iter().flat_map(super::list::plans).map(|(name, doc)| (name.to_owned(), doc));
    let list_or_literal = json!({"type": "string", "pattern": ",|^\\{"});
    vec![
        ("workload-name", choice(workloads)),
        ("system-name", choice(described(&registry.systems))),
        ("model-name", choice(described(&registry.models))),
        ("checker-name", choice(described(&registry.checkers))),
        ("fault-name", choice(super::list::faults(registry))),
        ("plan-name", json!({"anyOf": [choice(plans.chain(faults)), reference("file"), list_or_literal]})),
        ("bug-name", choice(bugs::catalogue().iter().map(|bug| (bug.name, bug.breaks.to_owned())))),
        ("read-mode", json!({"enum": ReadMode::ALL.map(ReadMode::name)})),
        ("claim", claim()),
        ("environment", variants::<Environment>()),
        ("protocol", variants::<Protocol>()),
        ("fsync", variants::<Fsync>()),
        ("behaviour", variants::<Lie>()),
        ("style", variants::<Style>()),
        ("repair", variants::<Repair>()),
        ("timestamps", variants::<Stamps>()),
        ("level", variants::<Level>()),
    ]
}

/// Consistency models. The pattern adds their synonyms, and ignores case as the parser does.
fn claim() -> Json {
    let names = || ConsistencyModel::all().map(ConsistencyModel::name);
    let synonyms = ConsistencyModel::all().flat_map(|model| model.entry().synonyms).copied();
    let any_case = |c: char| match c.is_alphabetic() {
        true => format!("[{}{}]", c.to_lowercase(), c.to_uppercase()),
        false => format!("[{c}]"),
    };
    let patterns: Vec<String> =
        names().chain(synonyms).map(|name| name.chars().map(any_case).collect()).collect();
    json!({"anyOf": [
        {"enum": Json::from_iter(names().chain([crate::scenario::claims::REGULAR, EVENTUAL]))},
        {"type": "string", "pattern": format!("^({})$", patterns.join("|"))},
    ]})
}

fn durations() -> [(&'static str, Json); 3] {
    let number = r"\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([eE][+-]?[0-9]+)?";
    let unit =
        "[nuµm]s|[smhdwMy]|[num]sec|nanos|millis|(sec|second|min|minute|hr|hour|day|wk|week|month|yr|year)s?";
    let with_unit = format!(" *({number} *({unit}) *)+");
    let any = format!("({with_unit}| *{number} *)");
    let or_seconds =
        |pattern: String| json!({"type": ["string", "number"], "minimum": 0, "pattern": pattern});
    [
        ("duration", or_seconds(format!("^{any}$"))),
        ("range", or_seconds(format!(r"^{any}(\.\.{any})?$"))),
        ("duration-with-unit", json!({"type": "string", "pattern": format!("^{with_unit}$")})),
    ]
}

fn reference(name: &str) -> Json {
    json!({"$ref": format!("#/definitions/{name}")})
}

/// Matches a section that has one of these names.
fn named(names: &[&str]) -> Json {
    json!({"required": ["name"], "properties": {"name": {"enum": names}}})
}

/// One of these names. Editors show `enumDescriptions` next to completions.
fn choice(values: impl Iterator<Item = (impl Into<Json>, String)>) -> Json {
    let (names, docs): (Vec<Json>, Vec<String>) = values.map(|(name, doc)| (name.into(), doc)).unzip();
    json!({"enum": names, "enumDescriptions": docs})
}

fn variants<T: ValueEnum>() -> Json {
    let values = T::value_variants().iter().filter_map(T::to_possible_value);
    choice(values.map(|value| {
        (value.get_name().to_owned(), value.get_help().map(ToString::to_string).unwrap_or_default())
    }))
}

#[cfg(test)]
mod tests;
