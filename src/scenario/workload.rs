//! The section `workload` of a test file, and the registered parts that it names.

use super::{Test, claims::LINEARIZABLE, registry::Entry};
use crate::padding;
use checkers::{DynModel, ReadMode};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use std::{collections::BTreeMap, sync::Arc};
use workloads::{
    CheckCommand, Config, Distribution, Generator, Mix, OperationSpec, SharedWorkload, ValueSize,
    WorkloadSpec, lock::Leases,
};

/// What the clients send, and how their history is checked.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case", expecting = "a workload")]
pub(crate) struct WorkloadSection {
    pub(crate) name: String,
    /// Keys in use at any moment.
    pub(crate) keys: u32,
    /// A key is replaced by a fresh one after this many operations, so that checking stays cheap.
    pub(crate) ops_per_key: u32,
    pub(crate) mix: Mix,
    #[serde(with = "read_mode")]
    pub(crate) read_mode: ReadMode,
    /// Values for the workload's own options.
    #[serde(skip_serializing_if = "Config::is_empty")]
    pub(crate) options: Config,
    /// The model to check linearizability against, in place of the workload's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) model: Option<String>,
    /// Checkers to run in addition to the workload's.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) checkers: Vec<String>,
    /// The test's own operations, in place of a named workload's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) operations: Option<BTreeMap<String, OperationSpec>>,
    /// The first state of each key in their model.
    #[serde(skip_serializing_if = "Json::is_null")]
    pub(crate) initial: Json,
    /// A program that checks the history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) check: Option<CheckCommand>,
    /// How operations are spread over the keys.
    #[serde(skip_serializing_if = "Distribution::is_uniform")]
    pub(crate) distribution: Distribution,
    /// The size to which written values are padded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) value_size: Option<ValueSize>,
    /// How many keys outside the checked ones are written before the load.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) preload: Option<u32>,
    /// How long the system keeps data that is not written again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expires_after: Option<nemesis::Span>,
}

/// Read modes by their names.
mod read_mode {
    use checkers::ReadMode;
    use serde::{Deserialize, Deserializer, Serializer, de};

    pub(super) fn serialize<S: Serializer>(mode: &ReadMode, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(mode.name())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<ReadMode, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

impl Default for WorkloadSection {
    fn default() -> Self {
        let WorkloadSpec { name, keys, ops_per_key, mix, read_mode } = WorkloadSpec::default();
        WorkloadSection {
            name,
            keys,
            ops_per_key,
            mix,
            read_mode,
            options: Config::new(),
            model: None,
            checkers: Vec::new(),
            operations: None,
            initial: Json::Null,
            check: None,
            distribution: Distribution::default(),
            value_size: None,
            preload: None,
            expires_after: None,
        }
    }
}

impl WorkloadSection {
    /// The keys that the trait [`workloads::Workload`] is given.
    pub(crate) fn spec(&self) -> WorkloadSpec {
        let WorkloadSection { keys, ops_per_key, mix, read_mode, .. } = *self;
        WorkloadSpec { name: self.name.clone(), keys, ops_per_key, mix, read_mode }
    }

    /// Replaces those keys, and keeps the others.
    pub(crate) fn set_spec(&mut self, spec: WorkloadSpec) {
        WorkloadSpec {
            name: self.name,
            keys: self.keys,
            ops_per_key: self.ops_per_key,
            mix: self.mix,
            read_mode: self.read_mode,
        } = spec;
    }
}

impl Test {
    /// The workload with its options applied.
    pub(crate) fn try_workload(&self) -> Result<SharedWorkload, String> {
        let workload: SharedWorkload = match &self.context.declared {
            Some(declared) => Arc::new(declared.clone()?),
            None => self.registry().workloads.find(&self.workload.name)?.part.clone(),
        };
        let options = &self.workload.options;
        if options.is_empty() {
            return Ok(workload);
        }
        let configured = workload.options().overridden(options).and_then(|all| workload.with_options(&all));
        configured.map_err(|error| format!("in the options of the workload {}: {error}", workload.name()))
    }

    /// The same for a test that has been validated or planned.
    pub(crate) fn workload(&self) -> SharedWorkload {
        self.try_workload().expect("the workload was validated")
    }

    /// The source of its operations.
    pub(crate) fn generator(&self) -> Box<dyn Generator> {
        let mut generator = self.system.definition().generator(self);
        generator.keys().into_iter().for_each(|keys| keys.distribute(self.workload.distribution));
        generator
    }

    /// Why the workload cannot have its key distribution or its value size.
    fn shape_mistake(&self) -> Option<String> {
        let WorkloadSection { distribution, value_size, name, .. } = &self.workload;
        if !distribution.is_uniform() && (self.workload.keys == 1 || self.generator().keys().is_none()) {
            return Some(format!(
                "`distribution` would have no effect: the workload `{name}` has no keys to choose from"
            ));
        }
        let is_padded = self.has_built_in_workload() && padding::WORKLOADS.contains(&name.as_str());
        (value_size.is_some() && !is_padded).then(|| {
            format!(
                "`value-size` applies to the workloads {}, not to `{name}`",
                padding::WORKLOADS.join(", ")
            )
        })
    }

    pub(crate) fn has_built_in_workload(&self) -> bool {
        self.own_operations().is_none()
            && self.registry().workloads.get(&self.workload.name).is_some_and(|entry| entry.built_in)
    }

    /// The options of the built-in workload `lock`, if the test sets any.
    pub(crate) fn leases(&self) -> Option<Leases> {
        let options = self.has_built_in_workload().then(|| self.workload().options())?;
        Leases::of(&options).ok().filter(|leases| *leases != Leases::default())
    }

    /// Why the workload sends operations that a correct system refuses, if it does.
    pub(crate) fn expected_refusals(&self) -> Option<&'static str> {
        self.leases().map(|_| "a lease may be taken or expired, and a token stale")
    }

    /// The operations that the workload sends.
    pub(crate) fn operations(&self) -> Vec<&'static str> {
        self.workload().operations(&self.workload.spec())
    }

    /// Whether every replica is sampled, so that its stale reads are checked as well.
    pub(crate) fn samples_replicas(&self) -> bool {
        self.workload().checkers().contains(&"convergence")
    }

    /// The checkers to run in addition to the workload's.
    pub(crate) fn extra_checkers(&self) -> Vec<String> {
        let mut all = self.workload.checkers.clone();
        all.extend(self.registry().general_checkers().map(str::to_owned));
        all.sort();
        all.dedup();
        all
    }

    /// The workload's name for clients. The built-in ones know only the built-in workloads, and get the name of the
    /// one with the same data.
    pub(crate) fn workload_for_clients(&self) -> &'static str {
        let workload = self.workload();
        let assumed = || self.workload_caveat().map(|_| &workloads::set::Set as &dyn workloads::Workload);
        self.resembled_workload().or_else(assumed).map_or(workload.name(), |it| it.name())
    }

    /// A warning if the built-in clients must guess what the `add` of the user's own workload means.
    pub(crate) fn workload_caveat(&self) -> Option<String> {
        let is_open = self.has_foreign_workload()
            && self.operations().contains(&"add")
            && self.resembled_workload().is_none();
        is_open.then(|| {
            format!(
                "the workload `{}` does not say what it adds to, so the clients use a set. For a number, return the \
                 workload `counter` from `Workload::resembles`",
                self.workload.name
            )
        })
    }

    /// Whether built-in clients run a workload that the user's program has registered.
    fn has_foreign_workload(&self) -> bool {
        self.profile().any_workload && self.own_operations().is_none() && !self.has_built_in_workload()
    }

    fn resembled_workload(&self) -> Option<&'static dyn workloads::Workload> {
        let workload = self.has_foreign_workload().then(|| self.workload())?;
        workload.resembles().or_else(|| workloads::resembling(&[], self.workload.model.as_deref()))
    }

    fn model_name(&self) -> Option<String> {
        let of_workload = |model: &str| match model {
            "cas-register" if self.operations().contains(&"delete") => "kv".to_owned(),
            model => model.to_owned(),
        };
        self.workload.model.clone().or_else(|| self.workload().model().map(of_workload))
    }

    /// The model that linearizability is checked against.
    pub(crate) fn model(&self) -> Option<Entry<DynModel>> {
        let Some(declared) = self.own_operations() else {
            return self.registry().models.get(&self.model_name()?).cloned();
        };
        Some(Entry {
            name: "declared".to_owned(),
            doc: String::new(),
            built_in: false,
            part: declared.checked_by(),
        })
    }

    /// What is wrong with the workload, its model or its checkers.
    pub(crate) fn workload_mistake(&self) -> Option<String> {
        let check = || -> Result<(), String> {
            let (workload, extra) = (self.try_workload()?, self.extra_checkers());
            self.declaration_mistake()
                .or_else(|| self.workload.spec().mistake_for(&*workload))
                .or_else(|| self.shape_mistake())
                .or_else(|| self.preload_mistake())
                .map_or(Ok(()), Err)?;
            let checkers: Vec<&str> =
                workload.checkers().iter().copied().chain(extra.iter().map(String::as_str)).collect();
            if checkers.is_empty() && self.own_operations().is_none() && self.check_command().is_none() {
                return Err(format!(
                    "the workload `{}` names no checker, so nothing would be checked",
                    workload.name()
                ));
            }
            if workload.operations(&self.workload.spec()).is_empty() {
                return Err(format!("the workload `{}` names no operation", workload.name()));
            }
            for name in &checkers {
                self.registry().checkers.find(name)?;
            }
            let Some(model) = self.model_name() else { return Ok(()) };
            let chosen = !self.registry().models.find(&model)?.built_in || self.workload.model.is_some();
            if chosen
                && !super::claims::is_checked_online(self)
                && !extra.iter().any(|name| name == LINEARIZABLE)
            {
                return Err(format!(
                    "the model `{model}` would have no effect: the checker `{LINEARIZABLE}` does not run in this test"
                ));
            }
            Ok(())
        };
        check().err()
    }
}
