//! Resolves the names in a [`Scenario`] to registered parts.

use super::{
    NemesisSpec, Scenario,
    claims::LINEARIZABLE,
    registry::{Entry, Registry},
    system::Profile,
    system_spec::SystemSpec,
};
use crate::{operations::Declared, padding};
use checkers::DynModel;
use std::{
    fmt,
    panic::{RefUnwindSafe, UnwindSafe},
    sync::Arc,
};
use workloads::{Extras, Generator, SharedWorkload};

/// What a test has beyond the public fields of [`Scenario`].
#[derive(Clone, Default)]
pub(crate) struct Extensions {
    /// Where its names are looked up, if not in [`Registry::installed`].
    pub(crate) registry: Option<Arc<Registry>>,
    /// Whether its file has a `system` section.
    pub(crate) names_system: bool,
    /// Whether the user chose its `nemesis`.
    pub(crate) names_nemesis: bool,
    /// Whether its seed drew it, so that another seed gives another test.
    pub(crate) drawn: bool,
    /// Its `nemesis`, if that was drawn at random. A plan that replaces it is not.
    pub(crate) drawn_plan: Option<NemesisSpec>,
    pub(crate) names_bounds: NamedBounds,
    /// Where a stored test was run from.
    pub(super) working_directory: Option<std::path::PathBuf>,
    /// How often each crash point has fired in the runs that share this handle. Without one, a run
    /// counts by itself.
    pub(crate) fired_points: Option<nemesis::FiredPoints>,
    /// Whether every client fails over, instead of half of them.
    pub(crate) all_fail_over: bool,
    pub(crate) workload: Extras,
    pub(crate) kubernetes: super::kubernetes::Keys,
    /// `workload.operations`, compiled.
    pub(super) declared: Option<Result<Declared, String>>,
}

/// The bounds that the user set. The defaults are too short for what Kubernetes may need.
#[derive(Clone, Copy, Default)]
pub(crate) struct NamedBounds {
    pub(crate) set_up: bool,
    pub(crate) heal: bool,
}

// A registry is not modified once it is shared.
impl UnwindSafe for Extensions {}
impl RefUnwindSafe for Extensions {}

impl PartialEq for Extensions {
    fn eq(&self, other: &Self) -> bool {
        self.workload == other.workload && self.kubernetes == other.kubernetes
    }
}

impl fmt::Debug for Extensions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Extensions").field("workload", &self.workload).finish_non_exhaustive()
    }
}

impl Scenario {
    pub(crate) fn registry(&self) -> &Arc<Registry> {
        self.system.extensions.registry.as_ref().unwrap_or_else(|| Registry::installed())
    }

    /// The workload's options, model and further checkers.
    pub(crate) fn extras(&self) -> &Extras {
        &self.system.extensions.workload
    }

    /// Whether its seed drew its settings and load.
    pub(crate) fn is_drawn(&self) -> bool {
        self.system.extensions.drawn
    }

    /// Whether nobody asked for its particular faults, so that a pass needs only one to take effect.
    pub(crate) fn has_drawn_plan(&self) -> bool {
        self.system.extensions.drawn_plan.as_ref() == Some(&self.nemesis)
    }

    /// Replaces `nemesis` by another form of the same plan, which is drawn if that was.
    pub(crate) fn restate_plan(&mut self, nemesis: NemesisSpec) {
        self.system.extensions.drawn_plan = self.has_drawn_plan().then(|| nemesis.clone());
        self.nemesis = nemesis;
    }

    /// Replaces the system and nothing else.
    pub(crate) fn set_system(&mut self, system: SystemSpec) {
        self.system = SystemSpec { extensions: std::mem::take(&mut self.system.extensions), ..system };
    }

    pub(crate) fn profile(&self) -> Profile {
        self.system.definition().profile(self)
    }

    /// The workload with its options applied.
    pub(crate) fn try_workload(&self) -> Result<SharedWorkload, String> {
        let workload: SharedWorkload = match &self.system.extensions.declared {
            Some(declared) => Arc::new(declared.clone()?),
            None => self.registry().workloads.find(&self.workload.name)?.part.clone(),
        };
        let options = &self.extras().options;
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
        generator.keys().into_iter().for_each(|keys| keys.distribute(self.extras().distribution));
        generator
    }

    /// Why the workload cannot have its key distribution or its value size.
    fn shape_mistake(&self) -> Option<String> {
        let (Extras { distribution, value_size, .. }, name) = (self.extras(), &self.workload.name);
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

    /// The operations that the workload sends.
    pub(crate) fn operations(&self) -> Vec<&'static str> {
        self.workload().operations(&self.workload)
    }

    /// Whether every replica is sampled, so that its stale reads are checked as well.
    pub(crate) fn samples_replicas(&self) -> bool {
        self.workload().checkers().contains(&"convergence")
    }

    /// The checkers to run in addition to the workload's.
    pub(crate) fn extra_checkers(&self) -> Vec<String> {
        let mut all = self.extras().checkers.clone();
        all.extend(self.registry().general_checkers().map(str::to_owned));
        all.sort();
        all.dedup();
        all
    }

    fn model_name(&self) -> Option<String> {
        self.extras().model.clone().or_else(|| self.workload().model().map(str::to_owned))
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
                .or_else(|| self.workload.mistake_for(&*workload))
                .or_else(|| self.shape_mistake())
                .map_or(Ok(()), Err)?;
            let checkers: Vec<&str> =
                workload.checkers().iter().copied().chain(extra.iter().map(String::as_str)).collect();
            if checkers.is_empty() && self.check_command().is_none() {
                return Err(format!(
                    "the workload `{}` names no checker, so nothing would be checked",
                    workload.name()
                ));
            }
            if workload.operations(&self.workload).is_empty() {
                return Err(format!("the workload `{}` names no operation", workload.name()));
            }
            for name in &checkers {
                self.registry().checkers.find(name)?;
            }
            let Some(model) = self.model_name() else { return Ok(()) };
            let chosen = !self.registry().models.find(&model)?.built_in || self.extras().model.is_some();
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
