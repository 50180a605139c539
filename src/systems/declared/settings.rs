//! Changes the settings of a system, and refuses values that it would misread or ignore.

use super::{Declared, template::Template};
use crate::systems::sql::SETTINGS;
use serde::{Serialize, Serializer};
use serde_json::Value as Json;
use std::{
    collections::BTreeMap,
    fmt,
    ops::{Deref, DerefMut},
};

/// Where a stored test and a printed command take the password from.
pub(crate) const PASSWORD_VARIABLE: &str = "TRIBUNAL_PASSWORD";

/// Settings by name. They are serialized and printed without the password.
#[derive(Clone, Default, PartialEq, serde::Deserialize)]
#[serde(transparent)]
pub(super) struct Settings(BTreeMap<String, Json>);

impl Settings {
    fn redacted(&self) -> BTreeMap<String, Json> {
        let mut all = self.0.clone();
        let literal = |text: &str| !text.is_empty() && super::env::template(text).is_none();
        if all.get("password").is_some_and(|value| value.is_number() || value.as_str().is_some_and(literal)) {
            all.remove("password");
            all.entry("password-env".to_owned()).or_insert(PASSWORD_VARIABLE.into());
        }
        all
    }
}

impl Deref for Settings {
    type Target = BTreeMap<String, Json>;
    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for Settings {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

impl Serialize for Settings {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.redacted().serialize(serializer)
    }
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.redacted().fmt(f)
    }
}

/// System, setting, and its values, for the built-in settings that are one of several words.
const CHOICES: [(&str, &str, &[&str]); 3] = [
    ("postgres", "synchronous", &["off", "on", "local", "remote_write", "remote_apply"]),
    ("nats", "reads", &["leader", "direct"]),
    ("zookeeper", "reads", &["quorum", "local"]),
];

/// Whether a template may read a setting.
pub(super) fn reads(template: &Template, name: &str) -> bool {
    template.paths().iter().any(|path| {
        let mut parts = path.split('.');
        parts.next() == Some("settings") && parts.next().is_none_or(|part| part == name)
    })
}

impl Declared {
    /// Changes a setting, if the new value is one that takes effect.
    pub(crate) fn set(&mut self, name: &str, value: Json) -> Result<(), String> {
        let old = self.replace(name, value)?;
        match name {
            "password" => drop(self.settings.remove("password-env")),
            "password-env" => drop(self.settings.remove("password")),
            _ => {}
        }
        if self.connection_settings().contains(&name) {
            return Ok(());
        }
        if self.built_in_speaker().is_none() && self.choices(name).is_none() && !self.uses(name) {
            return Err(format!(
                "the setting `{name}` would have no effect: no template of {} uses it",
                self.name
            ));
        }
        self.wrong_value(name, &old).map_or(Ok(()), Err)
    }

    /// Puts back the password of `original`, which this is the stored form of.
    pub(crate) fn restore_password(&mut self, original: &Declared) {
        for name in ["password", "password-env"] {
            self.settings.remove(name);
            self.settings.extend(original.settings.get(name).map(|value| (name.to_owned(), value.clone())));
        }
    }

    /// Changes a setting to any value, and returns the old one. Says which there are if this is none.
    pub(super) fn replace(&mut self, name: &str, value: Json) -> Result<Json, String> {
        let value = match (value.as_bool(), self.choices(name)) {
            // YAML 1.1 tools rewrite `on` and `off` as booleans.
            (Some(on), Some(words @ ["off", "on", ..])) => words[usize::from(on)].into(),
            _ if self.dialect().is_some() => super::sql::canonical(name, value),
            _ => value,
        };
        if self.connection_settings().contains(&name) || self.has_setting(name) {
            return Ok(self.settings.insert(name.to_owned(), value).unwrap_or_default());
        }
        let mut known: Vec<&str> = self.settings.keys().map(String::as_str).collect();
        known.extend(self.connection_settings().iter().filter(|name| !self.settings.contains_key(**name)));
        let hint = crate::diagnostic::did_you_mean(name, &known);
        Err(format!("{} has no setting `{name}`{hint} (available: {})", self.name, known.join(", ")))
    }

    pub(crate) fn has_changed_settings(&self) -> bool {
        let mut usual = self.built_in().unwrap_or_default().settings;
        let mut own = self.settings.clone();
        // These are known to apply to clients only.
        let of_clients = SETTINGS.iter().map(|(name, _)| name).chain(self.connection_settings());
        for name in of_clients.filter(|_| self.dialect().is_some()) {
            usual.remove(*name);
            own.remove(*name);
        }
        own != usual
    }

    /// The values of a setting that is one of several words.
    pub(crate) fn choices(&self, name: &str) -> Option<&'static [&'static str]> {
        let of_sql = SETTINGS.iter().find(|it| it.0 == name && self.dialect().is_some()).map(|it| it.1);
        let system = self.shipped().map(|system| system.name);
        of_sql.or_else(|| CHOICES.iter().find(|it| Some(it.0) == system && it.1 == name).map(|it| it.2))
    }

    /// A setting of a built-in system with a value that it does not know.
    pub(super) fn wrong_setting(&self) -> Option<String> {
        let optional = || self.optional_settings().find_map(|name| self.wrong_value(name, &0.into()));
        self.built_in()?
            .settings
            .iter()
            .find_map(|(name, default)| self.wrong_value(name, default))
            .or_else(optional)
    }

    pub(super) fn wrong_value(&self, name: &str, default: &Json) -> Option<String> {
        let value = self.settings.get(name)?;
        let expected = match self.choices(name) {
            Some(words) if !words.iter().any(|word| value == word) => format!("one of {}", words.join(", ")),
            _ if default.is_boolean() && !value.is_boolean() => "true or false".to_owned(),
            _ if self.built_in_speaker().is_some() && default.is_u64() && !value.is_u64() => {
                "a whole number, 0 or more".to_owned()
            }
            _ => return None,
        };
        Some(format!("the setting `{name}` of {} is {value}; it must be {expected}", self.name))
    }

    /// Changes the program of a node, or the folder of its programs.
    pub(crate) fn run(&mut self, bin: &str) -> Result<(), String> {
        if self.has_setting("bin") {
            return self.set("bin", bin.into());
        }
        self.path = Some(bin.into());
        Ok(())
    }

    /// Whether a template may read a setting. A client program is given all of them.
    pub(super) fn uses(&self, name: &str) -> bool {
        !self.client.is_empty()
            || self.has_embedded_nodes()
            || self.templates().iter().any(|template| reads(template, name))
    }

    fn templates(&self) -> Vec<Template> {
        let requests = self.all_requests();
        let in_requests = requests.iter().flat_map(|request| self.sent(request).chain(request.after()));
        let others =
            in_requests.chain(&self.claims).chain(self.fail.iter().chain(&self.logged_out).map(|e| &e.0));
        others.cloned().chain(self.command_templates()).collect()
    }

    /// The settings that templates name. Those that the file does not define can be given by `--set`.
    pub(super) fn mentioned_settings(&self) -> Vec<String> {
        let paths = self
            .templates()
            .into_iter()
            .filter(|_| self.built_in_speaker().is_none())
            .flat_map(|t| t.paths());
        let named =
            paths.filter_map(|path| Some(path.strip_prefix("settings.")?.split('.').next()?.to_owned()));
        named.chain(self.optional_settings().map(str::to_owned)).collect()
    }

    pub(super) fn has_setting(&self, name: &str) -> bool {
        self.settings.contains_key(name) || self.mentioned_settings().iter().any(|known| known == name)
    }

    /// A changed setting of a built-in system that cannot take effect with so few nodes.
    pub(super) fn setting_needs_more(&self, nodes: u32) -> Option<String> {
        // `at` need not list the replicas.
        let defaults = self.built_in().filter(|_| self.at.is_empty())?.settings;
        self.settings.iter().filter(|(name, value)| defaults.get(*name) != Some(value)).find_map(
            |(name, value)| {
                let needed = match (self.name.as_str(), name.as_str()) {
                    ("nats", "replicas") if *value == 0 => {
                        return Some("the setting `replicas` must be at least 1".to_owned());
                    }
                    ("nats", "replicas") => value.as_u64()?,
                    ("redis", "wait" | "min-replicas") => value.as_u64()?.saturating_add(1),
                    ("postgres", "synchronous") => 2,
                    ("postgres" | "mysql", "reads") if *value == "replicas" => 2,
                    _ => return None,
                };
                (needed > nodes.into()).then(|| {
                    format!("the setting `{name}` is {value}, which needs {needed} nodes, not {nodes}")
                })
            },
        )
    }
}
