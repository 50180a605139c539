//! [`System`]: the one interface behind every system under test.

use super::Scenario;
use crate::{
    adapter::{Adapter, Program, hooks::RunHooks},
    fault::Fault,
};
use hosts::Role;
use nemesis::{FaultKind, NodeName};
use std::{any::Any, path::PathBuf, sync::Arc, time::Duration};
use workloads::{Config, ConfigError, Generator};

/// A system under test with its settings: what it claims, what it tolerates, and how to reach it.
///
/// A system without settings needs only an [`Adapter`]: see [`Tribunal::adapter`](crate::Tribunal::adapter).
///
/// ```
/// use std::sync::Arc;
/// use tribunal::{Adapter, Config, ConfigError, RunContext, System, Tribunal};
/// # use tribunal::systems::null::Null as StoreAdapter;
///
/// struct Store {
///     local_reads: bool,
/// }
///
/// impl System for Store {
///     fn name(&self) -> &str {
///         "store"
///     }
///     fn settings(&self) -> Config {
///         Config::new().with("local-reads", self.local_reads)
///     }
///     fn with_settings(&self, settings: &Config) -> Result<Arc<dyn System>, ConfigError> {
///         Ok(Arc::new(Store { local_reads: settings.get("local-reads")? }))
///     }
///     fn claims(&self) -> Option<String> {
///         self.local_reads.then(|| "sequential".to_owned())
///     }
///     fn adapter(&self, _: &RunContext) -> Arc<dyn Adapter> {
///         Arc::new(StoreAdapter::default())
///     }
/// }
///
/// let tribunal = Tribunal::new().system(Store { local_reads: false });
/// assert!(tribunal.parse("system: {name: store, settings: {local-reads: true}}").is_ok());
/// assert!(tribunal.parse("system: {name: store, settings: {local-reads: 7}}").is_err());
/// ```
#[diagnostic::on_unimplemented(note = "to add a plain `Adapter`, use `Tribunal::adapter`")]
pub trait System: Any + Send + Sync {
    /// Its name in test files, in `--system` and in reports.
    fn name(&self) -> &str;

    /// What it is, in one line, for `tribunal list`.
    fn doc(&self) -> &str {
        ""
    }

    /// The names that `--set` and `system.settings` may change, with their current values. They are
    /// stored with each run.
    fn settings(&self) -> Config {
        Config::new()
    }

    /// This system with other settings. `settings` has exactly the names of [`System::settings`].
    ///
    /// # Errors
    /// If a value is not valid.
    fn with_settings(&self, _settings: &Config) -> Result<Arc<dyn System>, ConfigError> {
        Err(ConfigError::Unsupported("it does not implement `with_settings`".to_owned()))
    }

    /// Refuses a test that it cannot run, before anything starts.
    ///
    /// # Errors
    /// What is wrong with the test.
    fn validate(&self, _test: &Scenario) -> Result<(), ConfigError> {
        Ok(())
    }

    /// Changes the defaults of a test. Keys that are `given` must be left alone.
    fn apply_defaults(&self, _test: &mut Scenario, _given: &Given<'_>) {}

    /// Its roles, if its nodes run different programs. They decide the nodes' number, names and ports.
    fn roles(&self) -> Vec<Role> {
        Vec::new()
    }

    /// Faults of its own, which plans can name. It is also called to inspect them.
    fn faults(&self, _run: &RunContext) -> Vec<Arc<dyn Fault>> {
        Vec::new()
    }

    /// Checks the `set` of a restart before the run. [`Adapter::reconfigure`] applies it.
    ///
    /// # Errors
    /// If the node cannot be restarted with these settings.
    fn validate_restart(&self, _node: &NodeName, _settings: &Config) -> Result<(), ConfigError> {
        Err(ConfigError::Unsupported(format!("the settings of {} cannot change during a run", self.name())))
    }

    /// What is wrong with its roles in this test. Asked before the fault plan, which depends on them.
    #[doc(hidden)]
    fn deployment_mistake(&self, _test: &Scenario) -> Option<String> {
        None
    }

    /// The consistency model that it guarantees with these settings, as `--claims` names it. `None`
    /// is the strictest model that the workload can check.
    fn claims(&self) -> Option<String> {
        None
    }

    /// How long it may take to serve again after losing its leader.
    fn failover(&self) -> Duration {
        Duration::from_secs(10)
    }

    /// Whether its guarantees hold under a kind of fault. Other kinds are removed from the plan with
    /// a warning, and a plan with none left is refused.
    ///
    /// # Errors
    /// Why they do not hold.
    fn tolerates(&self, _fault: FaultKind, _test: &Scenario) -> Result<(), ConfigError> {
        Ok(())
    }

    /// The names of the faults that `explore` draws from. `None` is kills, pauses, restarts, power
    /// failures, partitions, slow links, promotions and its own faults. Kinds that it does not
    /// [tolerate](System::tolerates) are left out either way.
    fn explored_faults(&self, _test: &Scenario) -> Option<Vec<String>> {
        None
    }

    /// How many nodes may lose synced data in one run.
    fn max_damaged_nodes(&self, _test: &Scenario) -> usize {
        1
    }

    /// Whether its clients apply [`Session::retries`](crate::Session::retries) themselves, under a
    /// request id that the system deduplicates. Otherwise the tester retries, and only operations
    /// that definitely did not happen.
    fn deduplicates(&self) -> bool {
        false
    }

    /// What limits the meaning of this test's verdict. Shown next to it.
    fn warnings(&self, _test: &Scenario) -> Vec<String> {
        Vec::new()
    }

    /// The adapter for one run, which also lists the supported operations. It is also called to
    /// inspect the system, so it must not start anything.
    fn adapter(&self, run: &RunContext) -> Arc<dyn Adapter>;

    /// Details that most systems leave at their defaults.
    fn profile(&self, _test: &Scenario) -> Profile {
        Profile::new(self.name())
    }

    /// The program that its nodes run on this machine, for reports.
    #[doc(hidden)]
    fn program(&self, _run: &RunContext) -> Result<Option<Program>, ConfigError> {
        Ok(None)
    }

    /// The workload's operations as its clients issue them.
    #[doc(hidden)]
    fn generator(&self, test: &Scenario) -> Box<dyn Generator> {
        test.workload().generator(&test.workload)
    }

    /// Keys that would have no effect in this test, each with the reason.
    #[doc(hidden)]
    fn unused_keys(&self, _test: &Scenario) -> Vec<(&'static str, &'static str)> {
        Vec::new()
    }

    /// What a run needs of it.
    #[doc(hidden)]
    fn prepare(&self, _test: &Scenario, run: &RunContext) -> Result<Prepared, ConfigError> {
        Ok(Prepared { adapter: self.adapter(run), hooks: Arc::new(()) })
    }
}

/// A system that is ready for one run.
pub struct Prepared {
    pub(crate) adapter: Arc<dyn Adapter>,
    pub(crate) hooks: Arc<dyn RunHooks>,
}

/// The run that an adapter is made for. Empty if the system is only inspected.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RunContext {
    /// A name that tells it from other runs on this machine.
    pub name: String,
    /// Its seed.
    pub seed: u64,
    /// The names of its nodes.
    pub nodes: Vec<NodeName>,
    /// The path of the tester's own program where the nodes run.
    pub program: PathBuf,
}

/// Which keys a test sets explicitly.
pub struct Given<'a>(pub(crate) &'a super::TestFile);

impl Given<'_> {
    /// Whether the test file or a flag sets a key, such as `load.rate`.
    pub fn contains(&self, key: &str) -> bool {
        self.0.sets(key)
    }
}

/// Details of how a system is run, checked and described.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Profile {
    /// Its name in reports.
    pub title: String,
    /// Its configuration in a few words, for `--dry-run`.
    pub summary: String,
    /// The largest supported cluster.
    pub max_nodes: u32,
    /// How long it is left idle before the final reads.
    pub rest: Duration,
    /// Whether built-in fault plans are lengthened to outlast [`System::failover`].
    pub stretches_faults: bool,
    /// Whether a pass needs operations that overlap in time.
    pub needs_overlap: bool,
    /// Whether a node may write no log at all.
    pub logs_may_be_empty: bool,
    /// Whether to report which weaker consistency models hold even if no violation is found.
    pub reports_weaker_models: bool,
    /// Whether a run may find data from an earlier one.
    pub data: Data,
    /// Whether its nodes are part of the tester's program, which can simulate and deploy them.
    pub(crate) embedded: bool,
    /// Whether its clients support every built-in workload whose operations they list.
    pub(crate) any_workload: bool,
    /// Whether each client is a process.
    pub(crate) client_programs: bool,
    /// The fraction of operations that must succeed.
    pub(crate) availability: Option<f64>,
}

/// Whether a run may find data from an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Data {
    /// No: nodes start empty.
    Fresh,
    /// Possibly: the first keys are read to find out.
    Unknown,
    /// Yes: the servers outlive the run.
    Persistent,
}

impl Profile {
    /// The defaults for a system of this name.
    pub fn new(name: &str) -> Self {
        Profile {
            title: name.to_owned(),
            summary: name.to_owned(),
            max_nodes: 50,
            rest: Duration::ZERO,
            stretches_faults: true,
            needs_overlap: true,
            logs_may_be_empty: true,
            reports_weaker_models: false,
            data: Data::Unknown,
            embedded: false,
            any_workload: false,
            client_programs: false,
            availability: None,
        }
    }
}
