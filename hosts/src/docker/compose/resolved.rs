//! Reads the output of `compose config` into a project that Compose accepts as input again. Pure.
//!
//! Its strings stay escaped for interpolation, with `$$` for `$`. [`text`] and [`escaped`] convert them.

use super::hooks;
use anyhow::{Context, Result};
use serde::de::{self, Deserialize, DeserializeSeed, Deserializer};
use serde_json::{Map, Value, json};
use std::fmt;

/// `profiles` are the active ones.
pub(crate) fn parse(config: &str, profiles: &[String]) -> Result<Value> {
    let mut project: Value = serde_yaml::from_str(config).context("`compose config` printed invalid YAML")?;
    // Only Compose 1 prints a `version`.
    let is_version_1 = project.get("version").is_some();
    if is_version_1 {
        RestoreText(&mut project).deserialize(serde_yaml::Deserializer::from_str(config))?;
    }
    let services =
        project.get_mut("services").and_then(Value::as_object_mut).context("it has no services")?;
    if is_version_1 {
        services.retain(|_, service| {
            let mut own = items(&service["profiles"]).peekable();
            own.peek().is_none()
                || own.any(|own| profiles.iter().any(|active| own == active || active == "*"))
        });
        for service in services.values_mut() {
            for mount in items_mut(service, "volumes").filter(|mount| mount.is_string()) {
                *mount = escaped(mount.as_str().unwrap_or_default());
            }
            for source in items_mut(service, "volumes_from") {
                let written = text(source);
                *source = json!(written.strip_prefix("service:").unwrap_or(&written));
            }
        }
    }
    // Compose leaves out a service of an inactive profile, but not the optional dependencies on it.
    let names = Vec::from_iter(services.keys().cloned());
    for needed in services.values_mut().filter_map(|service| service.get_mut("depends_on")?.as_object_mut()) {
        needed.retain(|name, dependency| names.contains(name) || dependency["required"] != false);
    }
    services.values_mut().for_each(hooks::remove_inherited);
    Ok(project)
}

/// A scalar as the container gets it. Anything else is empty.
pub(super) fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.replace("$$", "$"),
        Value::Number(_) | Value::Bool(_) => value.to_string(),
        _ => String::new(),
    }
}

pub(super) fn escaped(text: &str) -> Value {
    text.replace('$', "$$").into()
}

pub(super) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub(super) fn entries(map: &Value) -> impl Iterator<Item = (&String, &Value)> {
    map.as_object().into_iter().flatten()
}

pub(super) fn items_mut<'a>(of: &'a mut Value, key: &str) -> impl Iterator<Item = &'a mut Value> {
    of.get_mut(key).and_then(Value::as_array_mut).into_iter().flatten()
}

pub(super) fn entries_mut<'a>(
    of: &'a mut Value,
    key: &str,
) -> impl Iterator<Item = (&'a String, &'a mut Value)> {
    of.get_mut(key).and_then(Value::as_object_mut).into_iter().flatten()
}

/// Removes a key, and returns its value or `null`.
pub(super) fn remove(of: &mut Value, key: &str) -> Value {
    of.as_object_mut().and_then(|keys| keys.remove(key)).unwrap_or_default()
}

/// Adds to a list, which need not exist, unless it has the item.
pub(super) fn add(list: &mut Value, item: Value) {
    match list {
        Value::Array(all) if all.contains(&item) => {}
        Value::Array(all) => all.push(item),
        _ => *list = json!([item]),
    }
}

/// The networks that a service joins.
pub(super) fn networks(service: &Value) -> Vec<String> {
    match service["networks"].as_object() {
        _ if service.get("network_mode").is_some() => vec![],
        Some(all) if !all.is_empty() => all.keys().cloned().collect(),
        _ => vec!["default".to_owned()],
    }
}

pub(super) fn add_alias(service: &mut Value, alias: &str) {
    for network in networks(service) {
        add(&mut service["networks"][network]["aliases"], json!(alias));
    }
}

/// The texts in which a service, or a hook that runs in its container, may be told the address of another.
pub(super) fn settings(service: &Value) -> Vec<String> {
    let variables = entries(&service["environment"]).map(|(name, value)| format!("{name}={}", text(value)));
    let commands = ["command", "entrypoint"].map(|key| &service[key]);
    let hooks = ["post_start", "pre_stop"].into_iter().flat_map(|key| items(&service[key]));
    variables
        .chain(commands.into_iter().flat_map(|command| items(command).chain([command])).map(text))
        .chain(hooks.flat_map(settings))
        .collect()
}

/// The names and addresses of `extra_hosts`.
pub(super) fn extra_hosts(service: &Value) -> Vec<(String, String)> {
    let split = |line: String| line.split_once(['=', ':']).map(|(name, to)| (name.to_owned(), to.to_owned()));
    let mapped = entries(&service["extra_hosts"]).map(|(name, to)| (name.clone(), text(to)));
    items(&service["extra_hosts"]).map(text).filter_map(split).chain(mapped).collect()
}

/// An entry of `ports` or `expose`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Port {
    /// The host's address, which is empty for all of them.
    pub(super) address: String,
    /// `None` if the engine chooses it.
    pub(super) published: Option<u16>,
    pub(super) target: String,
    pub(super) protocol: String,
}

impl Port {
    pub(super) fn of(entry: &Value) -> Port {
        let [address, published, target, protocol] = if entry.is_object() {
            ["host_ip", "published", "target", "protocol"].map(|key| text(&entry[key]))
        } else {
            let short = text(entry);
            let (mapping, protocol) = short.split_once('/').unwrap_or((&short, ""));
            let (host, target) = mapping.rsplit_once(':').unwrap_or(("", mapping));
            let (address, published) = host.rsplit_once(':').unwrap_or(("", host));
            [address, published, target, protocol].map(str::to_owned)
        };
        let protocol = if protocol.is_empty() { "tcp".to_owned() } else { protocol };
        Port { address, published: published.parse().ok().filter(|port| *port > 0), target, protocol }
    }
}

/// An entry of a service's `volumes`. An anonymous volume and a tmpfs have no source.
#[derive(Clone, Debug)]
pub(super) struct Mount {
    pub(super) kind: String,
    pub(super) source: String,
    pub(super) target: String,
    pub(super) is_read_only: bool,
}

impl Mount {
    pub(super) fn of(entry: &Value) -> Mount {
        if entry.is_object() {
            let [kind, source, target] = ["type", "source", "target"].map(|key| text(&entry[key]));
            return Mount { kind, source, target, is_read_only: entry["read_only"] == true };
        }
        let short = text(entry);
        let (source, rest) = short.split_once(':').unwrap_or(("", &short));
        let (target, options) = rest.split_once(':').unwrap_or((rest, ""));
        Mount {
            kind: if source.starts_with(['/', '.', '~']) { "bind" } else { "volume" }.to_owned(),
            source: source.to_owned(),
            target: target.to_owned(),
            is_read_only: options.split(',').any(|option| option == "ro"),
        }
    }

    /// Changes the source of an entry, and keeps its options.
    pub(super) fn redirect(entry: &mut Value, source: &str) {
        match text(entry).split_once(':') {
            Some((_, rest)) => *entry = escaped(&format!("{source}:{rest}")),
            None => entry["source"] = escaped(source),
        }
    }
}

/// The host path of a named volume that is a bind mount.
pub(super) fn bound_device(volume: &Value) -> Option<String> {
    let options = &volume["driver_opts"];
    let is_bind = text(&options["o"]).split(',').any(|option| matches!(option.trim(), "bind" | "rbind"));
    (is_bind && matches!(&*text(&volume["driver"]), "" | "local")).then(|| text(&options["device"]))
}

/// Reads a document a second time, and turns numbers back into the text that they were. Compose 1 prints YAML 1.1, in
/// which `12e3` and `0o17` are text and need no quotes.
struct RestoreText<'a>(&'a mut Value);

impl<'de> DeserializeSeed<'de> for RestoreText<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<(), D::Error> {
        match self.0 {
            Value::Array(_) | Value::Object(_) => from.deserialize_any(self),
            Value::Number(number) => {
                let written = String::deserialize(from)?;
                if written != number.to_string() || written.contains(['e', 'E']) {
                    *self.0 = written.into();
                }
                Ok(())
            }
            _ => de::IgnoredAny::deserialize(from).map(drop),
        }
    }
}

impl<'de> de::Visitor<'de> for RestoreText<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list or a mapping")
    }

    fn visit_seq<A: de::SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        let mut items = self.0.as_array_mut().into_iter().flatten();
        items.try_for_each(|item| list.next_element_seed(RestoreText(item)).map(drop))
    }

    fn visit_map<A: de::MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(key) = map.next_key::<String>()? {
            map.next_value_seed(RestoreText(&mut self.0[key]))?;
        }
        Ok(())
    }
}

/// Keeps the entries of a mapping whose keys pass a test.
pub(super) fn retain(map: &mut Value, keeps: impl Fn(&str) -> bool) {
    map.as_object_mut().into_iter().for_each(|map: &mut Map<_, _>| map.retain(|key, _| keeps(key)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_of_compose_1_keeps_its_meaning_as_input() {
        let config = "version: '3.9'\nservices:
            a: {command: [12e3, 0o17], cpus: 0.5, scale: 2, volumes: ['/a$b:/b:rw'], volumes_from: ['service:b:rw']}
            b: {profiles: [used]}
            c: {profiles: [unused]}";
        let a = json!({"command": ["12e3", "0o17"], "cpus": 0.5, "scale": 2, "volumes": ["/a$$b:/b:rw"], "volumes_from": ["b:rw"]});
        let project = parse(config, &["used".to_owned()]).unwrap();
        assert_eq!(project["services"], json!({"a": a, "b": {"profiles": ["used"]}}));
        assert_eq!(parse("networks: {}", &[]).unwrap_err().to_string(), "it has no services");
    }

    #[test]
    fn an_optional_dependency_goes_with_its_service() {
        let config = "services: {a: {depends_on: {b: {required: false}, c: {required: false}}}, b: {}}";
        assert_eq!(
            parse(config, &[]).unwrap()["services"]["a"]["depends_on"],
            json!({"b": {"required": false}})
        );
    }
}
