//! Brings the sections of a document into one form, and deserializes them.

use super::workload_name;
use crate::{
    diagnostic::Diagnostic,
    scenario::{
        SystemSection, Test, WorkloadSection,
        registry::Registry,
        system_section::{BUNDLED, Registered},
        yaml::{self, Document},
    },
};
use hosts::FileSystem;
use serde::Deserialize;
use serde_yaml::{Mapping, Value};
use std::sync::Arc;

/// The test in a normalized document, bound to a program's parts.
pub(super) fn deserialize(document: &Document, registry: &Arc<Registry>) -> Result<Test, Diagnostic> {
    #[derive(Deserialize)]
    struct Keys(#[serde(with = "Test")] Test);
    let Keys(mut test) = document.deserialize()?;
    let mut rest = document.clone();
    let file_system = take_file_system(&mut rest)?;
    test.system = system(rest, registry)?;
    test.system.file_system = file_system;
    if document.get("workload.name").is_none_or(Value::is_null) {
        let is_declared = test.workload.operations.is_some();
        test.workload.name =
            if is_declared { "declared".to_owned() } else { WorkloadSection::default().name };
    }
    test.compile_operations();
    test.workload.name = workload_name(&test.workload.name).to_owned();
    test.context.drawn_plan = std::mem::take(&mut test.drawn_plan).then(|| test.nemesis.clone());
    test.context.registry = registry.clone();
    test.context.names_system = document.get("system").is_some();
    Ok(test)
}

/// Removes `system.file-system`, which every kind of system has and none reads itself.
fn take_file_system(document: &mut Document) -> Result<FileSystem, Diagnostic> {
    let is_scalar =
        |name: &&str| document.root.get("system").and_then(|it| it.get(name)).is_some_and(Value::is_string);
    if let Some(name) = ["file_system", "filesystem"].into_iter().find(is_scalar) {
        return Err(document.error(format!("unknown field `{name}`; did you mean `file-system`?")));
    }
    let section = document.root.get_mut("system").and_then(Value::as_mapping_mut);
    let Some(value) = section.and_then(|section| section.shift_remove("file-system")) else {
        return Ok(FileSystem::default());
    };
    let model = value.as_str().unwrap_or_default().parse();
    model.map_err(|why| document.error(format!("`file-system` is not a known model; {why}")))
}

/// The section `system`, which names a system of the program, or else a built-in or declared one.
fn system(mut document: Document, registry: &Registry) -> Result<SystemSection, Diagnostic> {
    #[derive(Deserialize)]
    struct OnlySystem {
        system: Registered,
    }
    let name = document.get("system.name").and_then(Value::as_str);
    if let Some(own) = registry.systems.own().find(|system| Some(system.name.as_str()) == name) {
        let OnlySystem { system } = document.deserialize()?;
        return system.configure(own.part.clone()).map_err(|why| document.error(why));
    }
    if let Some(Value::Mapping(section)) = document.root.get_mut("system")
        && let Some(claim) = section.shift_remove("own-claim")
    {
        section.entry("claims".into()).or_insert(claim);
    }
    (registry.read_system)(&document)
}

/// The bundled cluster's settings are keys of its section. Accepts them under `settings` as well.
fn lift_settings(section: &mut Mapping) -> Result<(), String> {
    let Some(settings) = section.shift_remove("settings") else { return Ok(()) };
    for (key, value) in settings.as_mapping().ok_or("`settings` must be a mapping")? {
        yaml::ambiguous_duration(key, value, false).map_or(Ok(()), Err)?;
        if section.insert(key.clone(), value.clone()).is_some() {
            return Err(format!("`{}` is given twice", key.as_str().unwrap_or_default()));
        }
    }
    Ok(())
}

/// Expands `workload: NAME` and `system: NAME`, and moves the system's name to the front, where its
/// deserializer needs it.
pub(super) fn normalize(root: &mut Mapping) -> Result<(), String> {
    for key in ["workload", "system"] {
        let Some(section) = root.get_mut(key) else { continue };
        match section {
            Value::Null => return Err(format!("`{key}` is empty; remove it to take the default")),
            Value::String(_) => *section = Mapping::from_iter([("name".into(), section.clone())]).into(),
            Value::Mapping(map) if key == "system" => {
                let name = map.shift_remove_entry("name");
                let external = ["start", "at", "roles", "settings"].iter().any(|key| map.contains_key(key));
                if name.as_ref().map_or(external, |(_, name)| name.is_null() || name == "") {
                    return Err("`system` needs a `name`".to_owned());
                }
                *map = name.into_iter().chain(std::mem::take(map)).collect();
                if map.get("name").is_some_and(|name| name == BUNDLED) {
                    lift_settings(map)?;
                }
            }
            _ => {}
        }
    }
    Ok(())
}
