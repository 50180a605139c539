//! The section `workload` of a test file. [`WorkloadSpec`] is exhaustive and cannot gain fields, so
//! further keys are in [`Extras`].

use crate::{CheckCommand, Config, Distribution, Mix, OperationSpec, ValueSize, WorkloadSpec};
use checkers::ReadMode;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use std::collections::BTreeMap;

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
    /// The test's own operations, in place of a named workload's.
    pub operations: Option<BTreeMap<String, OperationSpec>>,
    /// The first state of each key in their model.
    pub initial: Json,
    /// A program that checks the history.
    pub check: Option<CheckCommand>,
    /// How operations are spread over the keys.
    pub distribution: Distribution,
    /// The size to which written values are padded.
    pub value_size: Option<ValueSize>,
}

/// The whole section, as it is written.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case", expecting = "a workload")]
pub struct Section {
    #[serde(default)]
    name: Option<String>,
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
    #[serde(skip_serializing_if = "Option::is_none")]
    operations: Option<BTreeMap<String, OperationSpec>>,
    #[serde(skip_serializing_if = "Json::is_null")]
    initial: Json,
    #[serde(skip_serializing_if = "Option::is_none")]
    check: Option<CheckCommand>,
    #[serde(skip_serializing_if = "Distribution::is_uniform")]
    distribution: Distribution,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_size: Option<ValueSize>,
}

impl Section {
    /// Joins the two parts.
    pub fn new(spec: WorkloadSpec, extras: Extras) -> Self {
        let WorkloadSpec { name, keys, ops_per_key, mix, read_mode } = spec;
        let Extras { options, model, checkers, operations, initial, check, distribution, value_size } =
            extras;
        let name = Some(name);
        Section {
            name,
            keys,
            ops_per_key,
            mix,
            read_mode,
            options,
            model,
            checkers,
            operations,
            initial,
            check,
            distribution,
            value_size,
        }
    }

    /// Separates them.
    pub fn split(self) -> (WorkloadSpec, Extras) {
        let Section {
            name,
            keys,
            ops_per_key,
            mix,
            read_mode,
            options,
            model,
            checkers,
            operations,
            initial,
            check,
            distribution,
            value_size,
        } = self;
        let usual =
            || if operations.is_some() { "declared".to_owned() } else { WorkloadSpec::default().name };
        (
            WorkloadSpec { name: name.unwrap_or_else(usual), keys, ops_per_key, mix, read_mode },
            Extras { options, model, checkers, operations, initial, check, distribution, value_size },
        )
    }
}

impl Default for Section {
    fn default() -> Self {
        Section::new(WorkloadSpec::default(), Extras::default())
    }
}
