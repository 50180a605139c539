//! `system.vary`, and the life cycle that a declared system has from its built-in client.

use super::{Declared, Steps, members::REMOVE_MEMBER, settings::reads};
use crate::adapter::life_cycle::LifeCycle;
use nemesis::FaultKind;
use serde::Deserialize;
use serde_json::Value as Json;

impl Declared {
    /// Reads `vary` or `agreement`, unless its value is the requests of an operation with that name.
    pub(super) fn read_unless_operation(
        &mut self,
        key: String,
        value: Json,
    ) -> Result<(), serde_json::Error> {
        let steps = Steps::deserialize(&value)
            .ok()
            .filter(|it| Steps::resembles(&value) && (it.listed || key == "vary"));
        match steps {
            Some(steps) => drop(self.requests.insert(key, steps)),
            None if key == "vary" => {
                let explained = |why| {
                    serde::de::Error::custom(format!("`vary` needs a list of values for each setting: {why}"))
                };
                self.vary = Option::deserialize(value).map_err(explained)?;
            }
            None => self.agreement = Option::deserialize(value)?,
        }
        Ok(())
    }

    pub(super) fn own_life_cycle(&self) -> LifeCycle {
        let mut all = self.built_in_speaker().map(|speaker| speaker.life_cycle()).unwrap_or_default();
        if let Some(own) = &self.vary {
            (all.variations, all.has_own_variations) = (own.clone(), true);
        }
        if self.faults.contains_key(REMOVE_MEMBER) && !all.further_faults.contains(&FaultKind::RemoveMember) {
            all.further_faults.push(FaultKind::RemoveMember);
        }
        all.has_digest = self.parts().iter().any(|part| part.agreement.is_some())
            || self.built_in_speaker().is_some_and(|speaker| speaker.hashes().is_some());
        all.removal_noise = self.speaker().and_then(|speaker| speaker.membership()?.removal_noise());
        all.further_faults.retain(|_| self.tolerates.is_none());
        all
    }

    /// The names of the built-in settings that have no default.
    pub(super) fn optional_settings(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.built_in_speaker()
            .into_iter()
            .flat_map(|speaker| speaker.optional_settings())
            .map(|(name, ..)| *name)
    }

    /// The environment variables for those of them that are set.
    pub(super) fn optional_variables(&self) -> impl Iterator<Item = (&'static str, String)> {
        let all = self.built_in_speaker().into_iter().flat_map(|speaker| speaker.optional_settings());
        all.filter_map(|(name, variable, prefix)| {
            Some((*variable, format!("{prefix}{}", self.settings.get(*name)?)))
        })
    }

    pub(super) fn wrong_variation(&self) -> Option<String> {
        self.vary.iter().flatten().find_map(|(name, values)| {
            let wrong_value = values.iter().find_map(|value| self.clone().set(name, value.clone()).err());
            let why = match wrong_value {
                Some(why) => why,
                None if values.is_empty() => format!("`{name}` has no values"),
                None if self.may_change_guarantee(name) => format!(
                    "`{name}` can change what the system guarantees; explore each of its values with --set"
                ),
                None if self.connection_settings().contains(&name.as_str()) => {
                    format!("`{name}` says how to connect")
                }
                None => return None,
            };
            Some(format!("in `vary`: {why}"))
        })
    }

    fn may_change_guarantee(&self, name: &str) -> bool {
        self.claims.as_ref().is_some_and(|claims| reads(claims, name))
            || self.choices(name).is_some()
            || self
                .built_in_speaker()
                .is_some_and(|speaker| !speaker.life_cycle().variations.contains_key(name))
    }
}
