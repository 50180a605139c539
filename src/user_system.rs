//! [`System`]: the public trait for a program's own systems, and its conversion to the internal one.

use crate::{
    adapter::{Adapter, Program},
    compat::scenario::Scenario,
    fault::Fault,
    scenario::{
        Test,
        system::{
            Definition, FAILOVER, Given, Prepared, Profile, RunContext, fixed_settings, without_settings,
        },
    },
};
use hosts::Role;
use nemesis::{FaultKind, NodeName};
use std::{any::Any, sync::Arc, time::Duration};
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
        Err(without_settings())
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
        Err(fixed_settings(self.name()))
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
        FAILOVER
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
        Test::from(test).workload().generator(&test.workload)
    }

    /// Keys that would have no effect in this test, each with the reason.
    #[doc(hidden)]
    fn unused_keys(&self, _test: &Scenario) -> Vec<(&'static str, &'static str)> {
        Vec::new()
    }

    /// What a run needs of it.
    #[doc(hidden)]
    fn prepare(&self, _test: &Scenario, run: &RunContext) -> Result<Prepared, ConfigError> {
        Ok(Prepared::of(self.adapter(run)))
    }
}

/// A program's own system, which sees each test as a [`Scenario`].
pub(crate) struct UserSystem(pub(crate) Arc<dyn System>);

impl Definition for UserSystem {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn doc(&self) -> &str {
        self.0.doc()
    }

    fn settings(&self) -> Config {
        self.0.settings()
    }

    fn with_settings(&self, settings: &Config) -> Result<Arc<dyn Definition>, ConfigError> {
        Ok(Arc::new(UserSystem(self.0.with_settings(settings)?)))
    }

    fn validate(&self, test: &Test) -> Result<(), ConfigError> {
        self.0.validate(&test.into())
    }

    fn apply_defaults(&self, test: &mut Test, given: &Given<'_>) {
        let mut scenario = Scenario::from(&*test);
        self.0.apply_defaults(&mut scenario, given);
        *test = Test::from(&scenario);
    }

    fn roles(&self) -> Vec<Role> {
        self.0.roles()
    }

    fn faults(&self, run: &RunContext) -> Vec<Arc<dyn Fault>> {
        self.0.faults(run)
    }

    fn validate_restart(&self, node: &NodeName, settings: &Config) -> Result<(), ConfigError> {
        self.0.validate_restart(node, settings)
    }

    fn deployment_mistake(&self, test: &Test) -> Option<String> {
        self.0.deployment_mistake(&test.into())
    }

    fn claims(&self) -> Option<String> {
        self.0.claims()
    }

    fn failover(&self) -> Duration {
        self.0.failover()
    }

    fn tolerates(&self, fault: FaultKind, test: &Test) -> Result<(), ConfigError> {
        self.0.tolerates(fault, &test.into())
    }

    fn explored_faults(&self, test: &Test) -> Option<Vec<String>> {
        self.0.explored_faults(&test.into())
    }

    fn max_damaged_nodes(&self, test: &Test) -> usize {
        self.0.max_damaged_nodes(&test.into())
    }

    fn deduplicates(&self) -> bool {
        self.0.deduplicates()
    }

    fn warnings(&self, test: &Test) -> Vec<crate::warning::Warning> {
        self.0.warnings(&test.into()).into_iter().map(crate::warning::Warning::less_coverage).collect()
    }

    fn adapter(&self, run: &RunContext) -> Arc<dyn Adapter> {
        self.0.adapter(run)
    }

    fn profile(&self, test: &Test) -> Profile {
        self.0.profile(&test.into())
    }

    fn program(&self, run: &RunContext) -> Result<Option<Program>, ConfigError> {
        self.0.program(run)
    }

    fn generator(&self, test: &Test) -> Box<dyn Generator> {
        self.0.generator(&test.into())
    }

    fn unused_keys(&self, test: &Test) -> Vec<(&'static str, &'static str)> {
        self.0.unused_keys(&test.into())
    }

    fn prepare(&self, test: &Test, run: &RunContext) -> Result<Prepared, ConfigError> {
        self.0.prepare(&test.into(), run)
    }
}
