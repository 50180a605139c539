//! What the clients ask of a cluster: workloads, the generators behind them, and what a client is.
//!
//! ```text
//!   WorkloadSpec ─▶ dyn Workload ─▶ dyn Generator ── next ──▶ Op ──▶ dyn Client ──▶ Outcome
//!                                        ▲                                          │
//!                                        └──────────────── completed ───────────────┘
//! ```
//!
//! Reading order: [`client`], [`generator`], [`pace`], [`register`], [`convergence`]. Generators
//! are pure: they never see a clock, and randomness is an argument.

pub mod append;
pub mod bank;
pub mod broadcast;
mod built_in;
pub mod client;
mod config;
pub mod convergence;
pub mod counter;
mod declaration;
pub mod echo;
pub mod files;
pub mod generator;
mod keys;
pub mod lock;
pub mod log;
pub mod long_fork;
pub mod maelstrom;
pub mod pace;
mod predicate;
pub mod queue;
pub mod register;
mod section;
pub mod set;
mod shape;
pub mod unique_ids;
pub mod wr;

pub use built_in::BuiltIn;
pub use client::{Client, Outcome, Served};
pub use config::{Config, ConfigError};
pub use convergence::Convergence;
pub use declaration::{CheckCommand, OperationSpec};
pub use generator::{Asker, Generator};
pub use keys::Keys;
pub use pace::Pace;
pub use register::Register;
pub use section::{Extras, Section};
pub use shape::{Distribution, ValueSize};

use checkers::{ModelName, ReadMode, Settings};
use serde::{Deserialize, Serialize};
use std::{sync::Arc, time::Duration};

/// A workload: what the clients ask, and how the answers are judged.
pub trait Workload: Sync {
    /// The name that test files use.
    fn name(&self) -> &'static str;
    /// What it is, in one line.
    fn doc(&self) -> &'static str;
    /// The checkers that judge it, by their names in [`checkers::CHECKERS`] or as registered.
    fn checkers(&self) -> &'static [&'static str];
    /// What these checkers are told.
    fn settings(&self) -> Settings {
        Settings::default()
    }
    /// What is wrong with a test file's settings, if anything.
    fn mistake(&self, _spec: &WorkloadSpec) -> Option<String> {
        None
    }
    /// The operations that it asks for.
    fn operations(&self, spec: &WorkloadSpec) -> Vec<&'static str>;
    /// For how long the nodes are left alone before the last reads.
    fn rest(&self) -> Duration {
        Duration::ZERO
    }
    /// The stream of its operations.
    fn generator(&self, spec: &WorkloadSpec) -> Box<dyn Generator>;
    /// The name of the model for the checker `linearizable`: a built-in or a registered one.
    fn model(&self) -> Option<&str> {
        self.settings().model.map(checkers::ModelName::name)
    }
    /// The names that `workload.options` may set, with their current values.
    fn options(&self) -> Config {
        Config::new()
    }
    /// This workload with other options. `options` has exactly the names of [`Workload::options`].
    ///
    /// # Errors
    /// If a value is not valid.
    fn with_options(&self, _options: &Config) -> Result<SharedWorkload, ConfigError> {
        Err(ConfigError::Unsupported("it does not implement `with_options`".to_owned()))
    }
    /// Whether every key starts empty and integer keys may be offset. The tester then moves the
    /// workload to unused keys if the system holds data from an earlier run.
    fn is_relocatable(&self) -> bool {
        false
    }
    /// The built-in workload whose data it has. From that, the built-in clients know whether `add` and `read` are on
    /// a number or a set. By default it follows from the checkers and the model.
    fn resembles(&self) -> Option<&'static dyn Workload> {
        resembling(self.checkers(), self.model())
    }
}

/// The first built-in workload whose data these checkers, or this model, can check.
#[doc(hidden)]
pub fn resembling(checkers: &[&str], model: Option<&str>) -> Option<&'static dyn Workload> {
    let others = WORKLOADS.iter().copied().filter(|it| !it.checkers().contains(&"linearizable"));
    let by_model: [(ModelName, &'static dyn Workload); 2] =
        [(ModelName::Counter, &counter::COUNTER), (ModelName::Set, &set::Set)];
    let of_model = by_model.into_iter().filter(|(name, _)| Some(name.name()) == model).map(|(_, it)| it);
    others.filter(|it| it.checkers().iter().any(|name| checkers.contains(name))).chain(of_model).next()
}

/// A workload that threads can share.
pub type SharedWorkload = Arc<dyn Workload + Send>;

/// All workloads. A new one is a file, and a line here.
pub const WORKLOADS: &[&dyn Workload] = &[
    &register::Register,
    &append::Append,
    &wr::Wr,
    &set::Set,
    &counter::COUNTER,
    &queue::Queue,
    &bank::Bank,
    &lock::Lock,
    &log::LOG,
    &log::WATCH,
    &unique_ids::UniqueIds,
    &long_fork::LongFork,
    &broadcast::BROADCAST,
    &broadcast::G_SET,
    &counter::PN_COUNTER,
    &counter::G_COUNTER,
    &echo::Echo,
    &convergence::Convergence,
    &predicate::Predicate,
];

/// What Maelstrom calls some of them.
pub const ALIASES: &[(&str, &str)] =
    &[("lin-kv", "register"), ("txn-list-append", "append"), ("txn-rw-register", "wr"), ("kafka", "log")];

/// The `workload` section of a test file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct WorkloadSpec {
    /// Which workload; see [`WORKLOADS`].
    pub name: String,
    /// Keys in use at any moment. Few, so that operations meet.
    pub keys: u32,
    /// A key is retired after this many operations and a fresh one takes its place, so that judging
    /// stays cheap. The keys of the workload `convergence` stay.
    pub ops_per_key: u32,
    /// How often each operation is asked for, relative to the others.
    pub mix: Mix,
    /// What reads ask for.
    #[serde(with = "mode")]
    pub read_mode: ReadMode,
}

/// Read modes by their names.
mod mode {
    use checkers::ReadMode;
    use serde::{Deserialize, Deserializer, Serializer, de};

    pub(super) fn serialize<S: Serializer>(mode: &ReadMode, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_str(mode.name())
    }
    pub(super) fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<ReadMode, D::Error> {
        String::deserialize(d)?.parse().map_err(de::Error::custom)
    }
}

impl Default for WorkloadSpec {
    fn default() -> Self {
        WorkloadSpec {
            name: "register".to_owned(),
            keys: 5,
            ops_per_key: 150,
            mix: Mix::default(),
            read_mode: ReadMode::Default,
        }
    }
}

/// Relative frequencies of the operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Mix {
    /// Reads.
    pub read: u32,
    /// Writes.
    pub write: u32,
    /// Compare-and-sets.
    pub cas: u32,
    /// Deletes, in the workloads register and convergence.
    #[serde(skip_serializing_if = "is_zero")]
    pub delete: u32,
}

fn is_zero(share: &u32) -> bool {
    *share == 0
}

impl Default for Mix {
    fn default() -> Self {
        Mix { read: 4, write: 3, cas: 3, delete: 0 }
    }
}

impl WorkloadSpec {
    /// What is wrong with it, if anything.
    pub fn mistake(&self) -> Option<String> {
        let Some(workload) = WORKLOADS.iter().find(|w| w.name() == self.name) else {
            let names: Vec<&str> = WORKLOADS.iter().map(|w| w.name()).collect();
            let near = names.iter().find(|n| strsim::jaro_winkler(n, &self.name) > 0.7);
            let hint = near.map(|n| format!("; did you mean `{n}`?")).unwrap_or_default();
            return Some(format!(
                "there is no workload `{}` (available: {}){hint}",
                self.name,
                names.join(", ")
            ));
        };
        self.mistake_for(*workload)
    }

    /// The same for a workload that need not be built in.
    pub fn mistake_for(&self, workload: &dyn Workload) -> Option<String> {
        if self.keys == 0 || self.ops_per_key == 0 {
            return Some("`keys` and `ops-per-key` must be at least 1".to_owned());
        }
        if self.mix.read + self.mix.write == 0 && !workload.operations(self).contains(&"cas") {
            return Some(format!(
                "a `mix` without read and write generates no operations in the workload {}",
                self.name
            ));
        }
        if self.mix.read + self.mix.write + self.mix.cas == 0 {
            return Some(
                "a `mix` of zeros generates no operations; give one of read, write, cas a weight".to_owned(),
            );
        }
        workload.mistake(self)
    }

    /// The workload. Only for a spec without [`WorkloadSpec::mistake`].
    pub fn workload(&self) -> &'static dyn Workload {
        *WORKLOADS.iter().find(|w| w.name() == self.name).unwrap_or(&WORKLOADS[0])
    }

    /// Whether every replica is sampled, so that its stale reads are judged as well.
    pub fn samples_replicas(&self) -> bool {
        self.workload().checkers().contains(&"convergence")
    }

    /// The operations that this spec asks for.
    pub fn ops(&self) -> Vec<&'static str> {
        self.workload().operations(self)
    }
}

impl Mix {
    /// Of the names for reads and writes, those that have a share.
    pub(crate) fn named(self, [read, write]: [&'static str; 2]) -> Vec<&'static str> {
        let shares = [(read, self.read), (write, self.write)];
        shares.into_iter().filter(|(_, share)| *share > 0).map(|(name, _)| name).collect()
    }

    /// The operations that have a share.
    pub fn operations(self) -> Vec<&'static str> {
        let shares = [("read", self.read), ("write", self.write), ("cas", self.cas), ("delete", self.delete)];
        shares.into_iter().filter(|(_, share)| *share > 0).map(|(op, _)| op).collect()
    }
}
