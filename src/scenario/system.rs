//! [`Definition`]: the one interface behind every system under test.

use super::Test;
use crate::{
    adapter::{Adapter, Program, hooks::RunHooks, life_cycle::LifeCycle},
    fault::Fault,
};
use hosts::Role;
use nemesis::{FaultKind, NodeName};
use std::{any::Any, path::PathBuf, sync::Arc, time::Duration};
use workloads::{Config, ConfigError, Generator};

/// The default of [`Definition::failover`].
pub(crate) const FAILOVER: Duration = Duration::from_secs(10);

/// A system under test with its settings. A method without a comment is that of the public trait
/// [`System`](crate::System), which `user_system` converts to this one.
pub(crate) trait Definition: Any + Send + Sync {
    fn name(&self) -> &str;

    fn doc(&self) -> &str {
        ""
    }

    fn settings(&self) -> Config {
        Config::new()
    }

    fn with_settings(&self, _settings: &Config) -> Result<Arc<dyn Definition>, ConfigError> {
        Err(without_settings())
    }

    fn validate(&self, _test: &Test) -> Result<(), ConfigError> {
        Ok(())
    }

    fn apply_defaults(&self, _test: &mut Test, _given: &Given<'_>) {}

    fn roles(&self) -> Vec<Role> {
        Vec::new()
    }

    /// The nodes that listen on no port, and so take their work from others.
    fn workers(&self) -> Vec<nemesis::NodeName> {
        Vec::new()
    }

    fn faults(&self, _run: &RunContext) -> Vec<Arc<dyn Fault>> {
        Vec::new()
    }

    fn validate_restart(&self, _node: &NodeName, _settings: &Config) -> Result<(), ConfigError> {
        Err(fixed_settings(self.name()))
    }

    fn deployment_mistake(&self, _test: &Test) -> Option<String> {
        None
    }

    fn claims(&self) -> Option<String> {
        None
    }

    fn failover(&self) -> Duration {
        FAILOVER
    }

    fn tolerates(&self, _fault: FaultKind, _test: &Test) -> Result<(), ConfigError> {
        Ok(())
    }

    fn explored_faults(&self, _test: &Test) -> Option<Vec<String>> {
        None
    }

    /// Only built-in and declared systems have one.
    fn life_cycle(&self) -> LifeCycle {
        LifeCycle::default()
    }

    fn max_damaged_nodes(&self, _test: &Test) -> usize {
        1
    }

    fn deduplicates(&self) -> bool {
        false
    }

    fn warnings(&self, _test: &Test) -> Vec<crate::warning::Warning> {
        Vec::new()
    }

    fn adapter(&self, run: &RunContext) -> Arc<dyn Adapter>;

    fn profile(&self, _test: &Test) -> Profile {
        Profile::new(self.name())
    }

    fn program(&self, _run: &RunContext) -> Result<Option<Program>, ConfigError> {
        Ok(None)
    }

    fn generator(&self, test: &Test) -> Box<dyn Generator> {
        test.workload().generator(&test.workload.spec())
    }

    fn unused_keys(&self, _test: &Test) -> Vec<(&'static str, &'static str)> {
        Vec::new()
    }

    fn prepare(&self, _test: &Test, run: &RunContext) -> Result<Prepared, ConfigError> {
        Ok(Prepared::of(self.adapter(run)))
    }

    /// Its section in a stored test, if it has keys of its own.
    fn section(&self) -> Option<Result<serde_yaml::Value, serde_yaml::Error>> {
        None
    }

    /// What is wrong with its section, whatever the rest of the test is.
    fn mistake(&self) -> Option<String> {
        None
    }

    /// What would go wrong in a run, and does not keep a stored one from being checked.
    fn run_mistake(&self, _test: &Test) -> Option<String> {
        None
    }

    /// False if the requests of this operation are seen to name the same object for different keys.
    fn passes_key(&self, _operation: &str) -> bool {
        true
    }

    /// Whether the requests of this operation are seen to change an object that only its argument names.
    fn changes_object_of_value(&self, _operation: &str) -> bool {
        false
    }

    /// Whether it is the bundled cluster, and not another system of that name.
    fn is_bundled(&self) -> bool {
        false
    }

    /// How many nodes it has in addition to `cluster.nodes`. They neither vote nor serve clients.
    fn learners(&self) -> u32 {
        0
    }

    /// The `host:port` of each node, if the servers already run.
    fn addresses(&self) -> Vec<&str> {
        Vec::new()
    }

    /// Whether its settings differ from those of the built-in system that it started from.
    fn has_changed_settings(&self) -> bool {
        false
    }

    /// Whether its claim is the user's rather than that of a built-in system.
    fn has_own_claim(&self) -> bool {
        true
    }

    /// This system with another claim, if the claim is one of its own keys.
    fn with_claim(&self, _model: &str) -> Option<Result<Arc<dyn Definition>, String>> {
        None
    }

    /// This system with so many nodes in each role, if they can be changed.
    fn with_role_sizes(&self, _sizes: &[usize]) -> Option<Arc<dyn Definition>> {
        None
    }

    /// The data directories that several of its nodes are known to use.
    fn shared_directories(&self, _test: &Test) -> Vec<hosts::SharedDirectory> {
        Vec::new()
    }

    /// The HTTP statuses that may be injected between its nodes.
    fn error_statuses(&self) -> nemesis::Statuses {
        nemesis::Statuses::default()
    }

    /// Whether a file declares it under the name of a built-in system, of which it has nothing else.
    fn only_shares_name(&self) -> bool {
        false
    }

    /// Whether its nodes certainly use only the ports and directories that their run gives them.
    fn shares_nothing(&self) -> bool {
        false
    }

    /// Whether the test says so. That may be a mistake, so a failure beside another cluster still has to recur alone.
    fn claims_to_share_nothing(&self) -> bool {
        false
    }

    /// The lock by which runs take turns, if all of them use one instance of it with the same keys.
    fn instance_lock(&self) -> Option<&tokio::sync::Mutex<()>> {
        None
    }

    /// The programs and scripts that its commands name.
    fn program_files(&self) -> Vec<std::path::PathBuf> {
        Vec::new()
    }

    /// The commands that it may run on the tester's machine during this test.
    fn local_commands(&self, _test: &Test) -> Vec<Vec<String>> {
        Vec::new()
    }

    /// The forms among which its clients choose for each step of an operation, if they have several.
    fn forms(&self) -> Vec<&'static str> {
        Vec::new()
    }

    /// This system with only these forms, and the plainest for each step that has none among them.
    fn with_forms(&self, _forms: &[&str]) -> Option<Arc<dyn Definition>> {
        None
    }
}

/// The default error of [`Definition::with_settings`].
pub(crate) fn without_settings() -> ConfigError {
    ConfigError::Unsupported("it does not implement `with_settings`".to_owned())
}

/// The default error of [`Definition::validate_restart`].
pub(crate) fn fixed_settings(system: &str) -> ConfigError {
    ConfigError::Unsupported(format!("the settings of {system} cannot change during a run"))
}

/// A system that is ready for one run.
pub struct Prepared {
    pub(crate) adapter: Arc<dyn Adapter>,
    pub(crate) hooks: Arc<dyn RunHooks>,
}

impl Prepared {
    /// For a system that needs nothing but its adapter.
    pub(crate) fn of(adapter: Arc<dyn Adapter>) -> Self {
        Prepared { adapter, hooks: Arc::new(()) }
    }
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
    /// Whether built-in fault plans are lengthened to outlast [`System::failover`](crate::System::failover).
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
    /// Whether its clients need values that only its `init` gives them.
    pub(crate) init_keeps_values: bool,
    /// Whether its clients are Tribunal's own, for HTTP or gRPC. They never block their thread.
    pub(crate) sends_requests: bool,
    /// The fraction of operations that must succeed.
    pub(crate) availability: Option<f64>,
    /// Whether its settings reach nodes that Compose starts.
    pub(crate) configures_nodes_by_env: bool,
    /// Whether a file declares it, and names no way to find its leader.
    pub(crate) declared_without_leader: bool,
    /// Whether Tribunal has no probe of its own for that either.
    pub(crate) lacks_leader_probe: bool,
    /// Whether it is known that only a promotion replaces its leader.
    pub(crate) never_elects: bool,
    /// Whether its servers have no failover of their own, however they are deployed.
    pub(crate) lacks_failover: bool,
    /// Whether the user's own file declares it.
    pub(crate) users_may_add_roles: bool,
    pub(crate) has_settled_probes: bool,
    /// Whether all its nodes are embedded programs, which do not connect to each other.
    pub(crate) is_library: bool,
    /// Whether its clients keep to keys or tables of the run's own.
    pub(crate) has_key_prefix: bool,
    /// Whether a file declares it, and tells no node of another.
    pub(crate) names_no_peers: bool,
    /// Whether its clients are those for a built-in protocol, such as SQL.
    pub(crate) has_built_in_client: bool,
    /// Whether the test may change records that were there before it.
    pub(crate) allows_side_effects: bool,
    /// Whether random keys may hold such records.
    pub(crate) has_records: bool,
}

/// Whether a run may find data from an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Data {
    /// No: nodes start empty.
    Fresh,
    /// Possibly: the keys are read to find out.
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
            init_keeps_values: false,
            sends_requests: false,
            availability: None,
            configures_nodes_by_env: false,
            declared_without_leader: false,
            lacks_leader_probe: false,
            never_elects: false,
            lacks_failover: false,
            users_may_add_roles: false,
            has_settled_probes: false,
            is_library: false,
            has_key_prefix: false,
            names_no_peers: false,
            has_built_in_client: false,
            allows_side_effects: false,
            has_records: false,
        }
    }
}
