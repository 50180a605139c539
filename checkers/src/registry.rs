//! The checkers by name: what `tribunal list` shows, `tribunal check` takes and workloads ask for.
//!
//! A new checker is a file with an [`Entry`], and a line in [`CHECKERS`].

use crate::{
    Checker, ModelName, Value, convergence, linearizability,
    properties::{
        availability, bank, causal_reverse, counter, echo, errors, final_counter, final_set, latency, lock,
        logs, long_fork, monotonic, nodes, offsets, queue, sessions, set_full, stats, total_queue,
        unique_ids,
    },
    sequential,
    transactions::{self, ConsistencyModel, KeyAssumptions},
};

/// All checkers, in the order in which people read them.
pub static CHECKERS: &[Entry] = &[
    linearizability::ENTRY,
    sequential::ENTRY,
    transactions::APPENDS,
    transactions::REGISTERS,
    transactions::predicate::ENTRY,
    convergence::ENTRY,
    final_set::ENTRY,
    set_full::ENTRY,
    queue::ENTRY,
    total_queue::ENTRY,
    unique_ids::ENTRY,
    counter::ENTRY,
    final_counter::ENTRY,
    offsets::ENTRY,
    echo::ENTRY,
    bank::ENTRY,
    bank::FINAL,
    stats::ENTRY,
    errors::ENTRY,
    logs::ENTRY,
    nodes::ENTRY,
    lock::ENTRY,
    availability::ENTRY,
    latency::ENTRY,
    long_fork::ENTRY,
    causal_reverse::ENTRY,
    monotonic::ENTRY,
    sessions::READ_YOUR_WRITES,
    sessions::MONOTONIC_READS,
    sessions::MONOTONIC_WRITES,
    sessions::WRITES_FOLLOW_READS,
    sessions::CAUSAL,
];

/// What a checker may be told. Each looks at its own settings only.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// By which model to judge; a register with compare-and-set unless told.
    pub model: Option<ModelName>,
    /// What is there at first.
    pub initial: Value,
    /// What the system claims of its transactions; strict serializability unless told.
    pub consistency_model: Option<ConsistencyModel>,
    /// What may be assumed of each key.
    pub keys: KeyAssumptions,
    /// How long replicas must have stood still, and differed, to have diverged for good; in ns.
    pub stand_still_ns: Option<u64>,
}

impl Settings {
    /// Those that were given.
    pub fn given(&self) -> impl Iterator<Item = Setting> {
        let given = [
            (Setting::Model, self.model.is_some()),
            (Setting::Initial, self.initial != Value::Nil),
            (Setting::ConsistencyModel, self.consistency_model.is_some()),
            (Setting::Keys, self.keys != KeyAssumptions::default()),
            (Setting::StandStill, self.stand_still_ns.is_some()),
        ];
        given.into_iter().filter(|(_, given)| *given).map(|(setting, _)| setting)
    }
}

/// One of the [`Settings`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setting {
    /// [`Settings::model`].
    Model,
    /// [`Settings::initial`].
    Initial,
    /// [`Settings::consistency_model`].
    ConsistencyModel,
    /// [`Settings::keys`].
    Keys,
    /// [`Settings::stand_still_ns`].
    StandStill,
}

impl Setting {
    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Setting::Model => "model",
            Setting::Initial => "initial",
            Setting::ConsistencyModel => "consistency-model",
            Setting::Keys => "keys",
            Setting::StandStill => "stand-still",
        }
    }
}

/// A checker that has a name.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    /// Its name in results and on the command line.
    pub name: &'static str,
    /// What it asks of a history, in one line.
    pub doc: &'static str,
    /// The settings that it looks at.
    pub takes: &'static [Setting],
    build: Build,
}

#[derive(Clone, Copy, Debug)]
enum Build {
    Plain(fn() -> Box<dyn Checker>),
    With(fn(&Settings) -> Result<Box<dyn Checker>, String>),
}

impl Entry {
    pub(crate) const fn new(name: &'static str, doc: &'static str, build: fn() -> Box<dyn Checker>) -> Self {
        Entry { name, doc, takes: &[], build: Build::Plain(build) }
    }

    pub(crate) const fn with(
        name: &'static str,
        doc: &'static str,
        takes: &'static [Setting],
        build: fn(&Settings) -> Result<Box<dyn Checker>, String>,
    ) -> Self {
        Entry { name, doc, takes, build: Build::With(build) }
    }

    /// The checker of this name.
    pub fn find(name: &str) -> Option<&'static Entry> {
        CHECKERS.iter().find(|entry| entry.name == name)
    }

    /// Makes the checker.
    ///
    /// # Errors
    /// Settings that do not go together.
    pub fn build(&self, settings: &Settings) -> Result<Box<dyn Checker>, String> {
        match self.build {
            Build::Plain(build) => Ok(build()),
            Build::With(build) => build(settings),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_checker_is_found_under_the_name_that_it_has() {
        for entry in CHECKERS {
            let found = Entry::find(entry.name).unwrap().build(&Settings::default()).unwrap();
            assert_eq!(found.name(), entry.name);
        }
    }
}
