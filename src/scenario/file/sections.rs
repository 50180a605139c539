//! Brings the sections of a document into one form, and deserializes them.

use super::workload_name;
use crate::{
    diagnostic::Diagnostic,
    scenario::{
        Scenario,
        registry::Registry,
        system_spec::{BUNDLED, Registered},
        yaml::{self, Document},
    },
};
use serde_yaml::{Mapping, Value};
use std::sync::Arc;

/// The test in a normalized document, bound to a program's parts.
pub(super) fn deserialize(document: &Document, registry: &Arc<Registry>) -> Result<Scenario, Diagnostic> {
    #[derive(serde::Deserialize)]
    struct OnlySystem {
        system: Registered,
    }
    let name = document.get("system.name").and_then(Value::as_str);
    let own = registry.systems.own().find(|system| Some(system.name.as_str()) == name);
    let mut rest = document.clone();
    if own.is_some() {
        rest.root.shift_remove("system");
    } else if let Some(Value::Mapping(section)) = rest.root.get_mut("system")
        && let Some(claim) = section.shift_remove("own-claim")
    {
        section.entry("claims".into()).or_insert(claim);
    }
    let mut scenario: Scenario = rest.deserialize()?;
    if let Some(own) = own {
        let OnlySystem { system } = document.deserialize()?;
        scenario.set_system(system.configure(own.part.clone()).map_err(|why| document.error(why))?);
    }
    scenario.workload.name = workload_name(&scenario.workload.name).to_owned();
    scenario.system.extensions.registry = Some(registry.clone());
    scenario.system.extensions.names_system = document.get("system").is_some();
    Ok(scenario)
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
