//! The section `system` of a test file: a [`Definition`], and what the user has changed about it.

use super::{
    aliases,
    system::{Definition, RunContext},
};
use crate::{
    adapter::{Adapter, Session},
    diagnostic::did_you_mean,
};
use async_trait::async_trait;
use hosts::FileSystem;
use nemesis::{NodeName, Span};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::IgnoredAny, ser};
use std::{any::Any, fmt, path::PathBuf, sync::Arc};
use workloads::{Client, Config, ConfigError};

/// The bundled cluster's name.
pub const BUNDLED: &str = "paxos-kv";

/// The system under test.
#[derive(Clone)]
pub(crate) struct SystemSection {
    pub(crate) name: String,
    /// The consistency model that the user asks for, in place of the system's own claim.
    pub(crate) claims: Option<String>,
    definition: Arc<dyn Definition>,
    /// The settings that the user has changed, of a system that has no keys of its own.
    changed: Config,
    failover: Option<Span>,
    /// The consent of a test whose system has no keys of its own.
    pub(super) allows_side_effects: bool,
    /// Whether such a test says that random keys may hold records.
    pub(super) has_records: bool,
    pub(crate) file_system: FileSystem,
}

impl SystemSection {
    pub(crate) fn of(definition: Arc<dyn Definition>) -> Self {
        let name = definition.name().to_owned();
        let (changed, file_system) = Default::default();
        SystemSection {
            name,
            claims: None,
            definition,
            changed,
            failover: None,
            allows_side_effects: false,
            has_records: false,
            file_system,
        }
    }

    /// A system that is known by name only. It supports nothing.
    pub(crate) fn unregistered(name: &str) -> Self {
        SystemSection::of(Arc::new(Unregistered(name.to_owned())))
    }

    pub(crate) fn is_unregistered(&self) -> bool {
        self.get::<Unregistered>().is_some()
    }

    /// Passes over the section while the rest of a test is read.
    pub(super) fn skip<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        IgnoredAny::deserialize(deserializer).map(|_| SystemSection::default())
    }

    pub(crate) fn definition(&self) -> Arc<dyn Definition> {
        self.definition.clone()
    }

    /// Replaces the definition by a variant of the same system.
    pub(super) fn replace(&mut self, definition: Arc<dyn Definition>) {
        self.definition = definition;
    }

    /// The definition, if it is a `D`.
    pub(crate) fn get<D: Definition>(&self) -> Option<&D> {
        (&*self.definition as &dyn Any).downcast_ref()
    }

    /// Changes the definition, if it is a `D`.
    pub(crate) fn edit<D: Definition + Clone, T>(&mut self, edit: impl FnOnce(&mut D) -> T) -> Option<T> {
        let mut definition = self.get::<D>()?.clone();
        let result = edit(&mut definition);
        self.definition = Arc::new(definition);
        Some(result)
    }

    /// Changes settings.
    pub(crate) fn set(&mut self, changes: &Config) -> Result<(), String> {
        if changes.is_empty() {
            return Ok(());
        }
        let key = |name| if self.is_bundled() { aliases::canonical("system", name) } else { name };
        let changes: &Config =
            &changes.iter().map(|(name, value)| (key(name).to_owned(), value.clone())).collect();
        let system = &self.definition;
        let system = system.settings().overridden(changes).and_then(|all| system.with_settings(&all));
        self.definition = system.map_err(|error| match &error {
            ConfigError::Unknown { name, known, .. } => {
                let known: Vec<&str> = known.iter().map(String::as_str).collect();
                let hint = did_you_mean(name, &known);
                let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
                format!("{} has no setting `{name}`{hint} (available: {known})", self.name)
            }
            _ => format!("in the settings of {}: {error}", self.name),
        })?;
        if self.definition.section().is_none() {
            let all = self.changed.iter().chain(changes.iter());
            self.changed = all.map(|(name, value)| (name.to_owned(), value.clone())).collect();
        }
        Ok(())
    }

    /// What the user has asked for, applied to another system.
    pub(crate) fn rebound(&self, definition: Arc<dyn Definition>) -> Result<Self, String> {
        let section =
            Registered { settings: self.changed.clone(), ..Registered::of(self) }.configure(definition)?;
        Ok(SystemSection { file_system: self.file_system, ..section })
    }

    /// What a power failure does to the entries of its data directories.
    pub(crate) fn file_system(&self) -> FileSystem {
        self.file_system
    }

    /// Replaces the system's own claim.
    pub(crate) fn claim(&mut self, model: &str) -> Result<(), String> {
        match self.definition.with_claim(model) {
            Some(changed) => self.definition = changed?,
            None => self.claims = Some(model.to_owned()),
        }
        Ok(())
    }

    /// The consistency model to check, if not the strictest.
    pub(crate) fn claims(&self) -> Option<String> {
        self.claims.clone().or_else(|| self.definition.claims())
    }

    /// Whether the claim is the user's rather than that of a built-in system.
    pub(crate) fn has_own_claim(&self) -> bool {
        self.claims.is_some() || self.definition.has_own_claim()
    }

    /// Whether it has settings other than the system's defaults.
    pub(crate) fn has_changed_settings(&self) -> bool {
        !self.changed.is_empty() || self.definition.has_changed_settings()
    }

    pub(crate) fn is_bundled(&self) -> bool {
        self.definition.is_bundled()
    }

    pub(crate) fn learners(&self) -> u32 {
        self.definition.learners()
    }

    /// The `host:port` of each node, if the servers already run.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.definition.addresses().into_iter().map(str::to_owned).collect()
    }

    /// How long a healthy system may need until it serves again without its leader, in nanoseconds.
    pub(crate) fn failover_ns(&self) -> u64 {
        self.failover.unwrap_or_else(|| Span(self.definition.failover())).ns()
    }

    /// The adapter for the run of this name, whose bundled nodes are started by `program`.
    pub(crate) fn adapter(
        &self,
        program: PathBuf,
        run: String,
        seed: u64,
        nodes: &[NodeName],
    ) -> Arc<dyn Adapter> {
        self.definition.adapter(&RunContext { name: run, seed, nodes: nodes.to_vec(), program })
    }

    /// An adapter that is only asked what it supports.
    pub(crate) fn inspect(&self) -> Arc<dyn Adapter> {
        self.definition.adapter(&RunContext::default())
    }

    /// The section as a test file has it.
    fn written(&self) -> Result<serde_yaml::Value, serde_yaml::Error> {
        let mut section =
            self.definition.section().unwrap_or_else(|| serde_yaml::to_value(Registered::of(self)))?;
        if let Some(claims) = &self.claims {
            section["claims"] = claims.as_str().into();
        }
        if self.file_system != FileSystem::default() {
            section["file-system"] = self.file_system.to_string().into();
        }
        Ok(section)
    }
}

impl Default for SystemSection {
    fn default() -> Self {
        SystemSection::unregistered("")
    }
}

impl Serialize for SystemSection {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.written().map_err(ser::Error::custom)?.serialize(serializer)
    }
}

impl PartialEq for SystemSection {
    fn eq(&self, other: &Self) -> bool {
        self.written().ok() == other.written().ok()
    }
}

impl fmt::Debug for SystemSection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// The section of a system that a program has registered.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct Registered {
    name: String,
    #[serde(skip_serializing_if = "Config::is_empty")]
    settings: Config,
    #[serde(skip_serializing_if = "Option::is_none")]
    claims: Option<String>,
    /// The system's own claim, stored for programs that check the run without knowing the system.
    #[serde(skip_serializing_if = "Option::is_none")]
    own_claim: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    failover: Option<Span>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    allow_side_effects: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    has_records: bool,
}

impl Registered {
    fn of(section: &SystemSection) -> Self {
        Registered {
            name: section.name.clone(),
            settings: section.definition.settings(),
            claims: section.claims.clone(),
            own_claim: section.definition.claims(),
            failover: section.failover,
            allow_side_effects: section.allows_side_effects,
            has_records: section.has_records,
        }
    }

    /// Applies the section to a system.
    pub(super) fn configure(self, system: Arc<dyn Definition>) -> Result<SystemSection, String> {
        let mut section = SystemSection {
            claims: self.claims,
            failover: self.failover,
            allows_side_effects: self.allow_side_effects,
            has_records: self.has_records,
            ..SystemSection::of(system)
        };
        section.set(&self.settings)?;
        Ok(section)
    }
}

#[derive(Clone)]
struct Unregistered(String);

impl Definition for Unregistered {
    fn name(&self) -> &str {
        &self.0
    }

    fn adapter(&self, _: &RunContext) -> Arc<dyn Adapter> {
        Arc::new(self.clone())
    }

    fn mistake(&self) -> Option<String> {
        Some(format!("there is no system `{}` (available: {BUNDLED})", self.0))
    }
}

#[async_trait]
impl Adapter for Unregistered {
    fn name(&self) -> &str {
        &self.0
    }

    fn operations(&self) -> &[&str] {
        &[]
    }

    async fn connect(&self, _: &Session) -> Result<Box<dyn Client>, String> {
        Err(format!("there is no system `{}`", self.0))
    }
}
