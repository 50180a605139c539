//! From a [`SystemSpec`] to its [`System`] and back. The section has three forms, and only this
//! module and its parent tell them apart.

use crate::{
    scenario::{
        aliases,
        system::System,
        system_spec::{BUNDLED, Other, SystemSpec},
    },
    systems::{
        adapted::{Adapted, Unregistered},
        declared::Declared,
        paxos_kv::Bundled,
    },
};
use std::{any::Any, sync::Arc};
use workloads::{Config, ConfigError};

fn downcast<T: System>(system: &dyn System) -> Option<&T> {
    (system as &dyn Any).downcast_ref()
}

impl PartialEq for Other {
    fn eq(&self, other: &Self) -> bool {
        let (a, b) = (&*self.system, &*other.system);
        (downcast::<Declared>(a), a.settings(), self.failover) == (downcast(b), b.settings(), other.failover)
    }
}

impl SystemSpec {
    /// The section that stands for a system.
    pub(crate) fn of(system: Arc<dyn System>) -> SystemSpec {
        if let Some(Bundled(spec)) = downcast(&*system) {
            return spec.clone();
        }
        let named = SystemSpec::named(system.name());
        SystemSpec { other: Some(Other { system, changed: Config::new(), failover: None }), ..named }
    }

    /// The system that the section stands for.
    pub(crate) fn definition(&self) -> Arc<dyn System> {
        match &self.other {
            Some(other) => other.system.clone(),
            None if self.is_bundled() => Arc::new(Bundled(self.clone())),
            None => Arc::new(Adapted(Arc::new(Unregistered(self.name.clone())))),
        }
    }

    /// Whether the public fields apply.
    pub(crate) fn is_bundled(&self) -> bool {
        self.other.is_none() && self.name == BUNDLED
    }

    pub(crate) fn declared(&self) -> Option<&Declared> {
        downcast(&*self.other.as_ref()?.system)
    }

    /// Changes the declaration, if there is one.
    pub(crate) fn edit_declared<T>(&mut self, edit: impl FnOnce(&mut Declared) -> T) -> Option<T> {
        let mut declared = self.declared()?.clone();
        let result = edit(&mut declared);
        self.other.as_mut()?.system = Arc::new(declared);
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
        let system = self.definition();
        let system = system.settings().overridden(changes).and_then(|all| system.with_settings(&all));
        let system = system.map_err(|error| match &error {
            ConfigError::Unknown { name, known, .. } => {
                let known: Vec<&str> = known.iter().map(String::as_str).collect();
                let hint = crate::diagnostic::did_you_mean(name, &known);
                let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
                format!("{} has no setting `{name}`{hint} (available: {known})", self.name)
            }
            _ => format!("in the settings of {}: {error}", self.name),
        })?;
        if let Some(other) = &mut self.other {
            let all = other.changed.iter().chain(changes.iter());
            other.changed = all.map(|(name, value)| (name.to_owned(), value.clone())).collect();
            other.system = system;
        } else {
            let (claims, extensions) = (self.claims.take(), self.extensions.clone());
            *self = SystemSpec { claims, extensions, ..SystemSpec::of(system) };
        }
        Ok(())
    }

    /// Replaces the system's own claim.
    pub(crate) fn claim(&mut self, model: &str) -> Result<(), String> {
        self.edit_declared(|declared| declared.claim(model)).unwrap_or_else(|| {
            self.claims = Some(model.to_owned());
            Ok(())
        })
    }

    /// Whether the claim is the user's rather than that of a built-in system.
    pub(crate) fn has_own_claim(&self) -> bool {
        self.declared().map_or(self.claims.is_some() || !self.is_bundled(), Declared::has_own_claim)
    }

    /// Whether it has settings other than a built-in system's defaults.
    pub(crate) fn has_changed_settings(&self) -> bool {
        match (self.declared(), &self.other) {
            (Some(declared), _) => declared.has_changed_settings(),
            (None, Some(other)) => !other.changed.is_empty(),
            (None, None) => {
                let usual = SystemSpec { interface: self.interface, ..SystemSpec::named(&self.name) };
                self.definition().settings() != usual.definition().settings()
            }
        }
    }

    /// What does not fit together, if anything.
    pub fn mistake(&self) -> Option<String> {
        match &self.other {
            Some(_) => self.declared()?.mistake(),
            None if self.is_bundled() => self.settings_mistake(),
            None => Some(format!("there is no system `{}` (available: {BUNDLED})", self.name)),
        }
    }
}
