//! The section `workload` of a test file. [`WorkloadSpec`] is exhaustive and cannot gain fields, so
//! further keys are in [`Extras`].

use crate::{Config, Mix, WorkloadSpec};
use checkers::ReadMode;
use serde::{Deserialize, Serialize};

/// The keys that [`WorkloadSpec`] lacks.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Extras {
    /// Values for [`Workload::options`](crate::Workload::options).
    pub options: Config,
    /// The model to check linearizability against, in place of the workload's.
    pub model: Option<String>,
    /// Checkers to run in addition to the workload's.
    pub checkers: Vec<String>,
}

/// The whole section, as it is written.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case", expecting = "a workload")]
pub struct Section {
    name: String,
    keys: u32,
    ops_per_key: u32,
    mix: Mix,
    #[serde(with = "crate::mode")]
    read_mode: ReadMode,
    #[serde(skip_serializing_if = "Config::is_empty")]
    options: Config,
    #[serde(skip_serializing_if = "Option::is_none")]
    model: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    checkers: Vec<String>,
}

impl Section {
    /// Joins the two parts.
    pub fn new(spec: WorkloadSpec, Extras { options, model, checkers }: Extras) -> Self {
        let WorkloadSpec { name, keys, ops_per_key, mix, read_mode } = spec;
        Section { name, keys, ops_per_key, mix, read_mode, options, model, checkers }
    }

    /// Separates them.
    pub fn split(self) -> (WorkloadSpec, Extras) {
        let Section { name, keys, ops_per_key, mix, read_mode, options, model, checkers } = self;
        (WorkloadSpec { name, keys, ops_per_key, mix, read_mode }, Extras { options, model, checkers })
    }
}

impl Default for Section {
    fn default() -> Self {
        Section::new(WorkloadSpec::default(), Extras::default())
    }
}
