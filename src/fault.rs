//! The trait of user-defined faults.

pub(crate) mod action;
pub(crate) mod delete_pod;
pub(crate) mod injector;
pub(crate) mod rollout;

use async_trait::async_trait;
use checkers::{Op, jsonl};
use hosts::{TestedCluster, system::Node};
pub use nemesis::FaultError;
use serde::de::DeserializeOwned;
use std::{sync::Arc, time::Duration};

/// A user-defined fault. Register it with [`Tribunal::fault`](crate::Tribunal::fault), and name it in
/// a plan or with `--nemesis`.
///
/// For each step Tribunal calls `inject`, then `observe` until the fault is active. At the end of the
/// step it calls `heal`, then `observe` until the fault is inactive. A run cannot pass if the fault
/// was never active or stays active, or if a call fails, panics or times out.
///
/// ```
/// use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
/// use tribunal::{Fault, FaultContext, FaultError, Observation, Tribunal, async_trait};
///
/// /// A switch that the service under test reads.
/// static READ_ONLY: AtomicBool = AtomicBool::new(false);
///
/// struct ReadOnly;
///
/// #[async_trait]
/// impl Fault for ReadOnly {
///     fn name(&self) -> &str {
///         "read-only"
///     }
///     async fn inject(&self, _: &FaultContext) -> Result<(), FaultError> {
///         READ_ONLY.store(true, SeqCst);
///         Ok(())
///     }
///     async fn observe(&self, _: &FaultContext) -> Result<Observation, FaultError> {
///         Ok(READ_ONLY.load(SeqCst).into())
///     }
///     async fn heal(&self, _: &FaultContext) -> Result<(), FaultError> {
///         READ_ONLY.store(false, SeqCst);
///         Ok(())
///     }
/// }
///
/// # use tribunal::systems::null::Null as MyStore;
/// # #[tokio::main]
/// # async fn main() -> Result<(), tribunal::Error> {
/// # let directory = tempfile::tempdir().unwrap();
/// let tribunal = Tribunal::new().adapter(MyStore::default()).fault(ReadOnly).store(directory.path());
/// let results = tribunal.run(&tribunal.parse("{nemesis: read-only, load: {time-limit: 2s}}")?).await?;
/// let first = &results.record.all_faults()[0];
/// assert!(first.effect.seen && first.healed.seen);
/// # Ok(())
/// # }
/// ```
#[async_trait]
pub trait Fault: Send + Sync {
    /// Its name in plans and reports. It must not be that of a built-in fault or plan.
    fn name(&self) -> &str;

    /// One line for `list`.
    fn doc(&self) -> &str {
        "a user-defined fault"
    }

    /// Checks the `options` of a plan before the run. By default the fault takes none.
    ///
    /// # Errors
    /// If the options are wrong. The test is then refused.
    fn validate(&self, options: &FaultOptions) -> Result<(), FaultError> {
        options.only(&[]).map_err(|e| format!("{e}; a fault accepts options in `Fault::validate`").into())
    }

    /// Whether targets may stop serving. They then do not count towards a majority, and a target
    /// whose process exits is restarted after `heal`.
    fn takes_down(&self) -> bool {
        false
    }

    /// Whether `heal` restores what `inject` has changed. Otherwise the fault runs against nodes that exist
    /// already only if the user names it.
    fn is_reversible(&self) -> bool {
        true
    }

    /// Whether it is maintenance that must change no result, such as a compaction. It then excuses no crash, an
    /// `inject` that fails merely has no effect, and `explore` aims other faults at it.
    fn is_maintenance(&self) -> bool {
        false
    }

    /// The time limit of each call of `inject`, `observe` and `heal`.
    fn timeout(&self) -> Duration {
        Duration::from_secs(10)
    }

    /// Starts the fault on the targets.
    async fn inject(&self, context: &FaultContext) -> Result<(), FaultError>;

    /// Whether the fault is in effect on any target.
    async fn observe(&self, context: &FaultContext) -> Result<Observation, FaultError>;

    /// Ends the fault. Must be idempotent: it is also called after a failed `inject`, and a second
    /// time if it fails.
    async fn heal(&self, context: &FaultContext) -> Result<(), FaultError>;
}

/// One step of a fault. All calls for the step get the same values.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct FaultContext {
    /// The nodes to act on. Their addresses bypass partitions between clients and nodes.
    pub targets: Vec<Node>,
    /// All nodes. Those that Tribunal did not start have no ports and no data directory.
    pub nodes: Vec<Node>,
    /// The fault's `options` in the plan.
    pub options: FaultOptions,
    /// A seed for random choices, fixed by the run's seed and different for each step.
    pub seed: u64,
    /// The step's number in the history and the results.
    pub step: usize,
    /// The planned time between `inject` and `heal`.
    pub duration: Duration,
    /// The entries of `at:`.
    addresses: Vec<String>,
}

impl FaultContext {
    /// A node's `host:port`: its entry in `at:`, or else its port of this name.
    ///
    /// # Errors
    /// If it has neither.
    pub fn address(&self, node: &Node, port: &str) -> Result<String, FaultError> {
        let running = self.nodes.iter().zip(&self.addresses).find(|(known, _)| known.name == node.name);
        let address =
            running.map(|(_, at)| at.clone()).or_else(|| node.ports.get(port).map(ToString::to_string));
        let ports: Vec<_> = node.ports.keys().collect();
        address.ok_or_else(|| format!("{} has no port `{port}`; it has {ports:?}", node.name).into())
    }
}

/// The `options` of a fault in a plan: a map of JSON values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FaultOptions(pub(crate) nemesis::custom::Options);

impl FaultOptions {
    /// All options as one value, usually a struct.
    ///
    /// # Errors
    /// If they do not match `T`.
    pub fn parse<T: DeserializeOwned>(&self) -> Result<T, FaultError> {
        Ok(T::deserialize(&self.0)?)
    }

    /// One option, if it is set.
    ///
    /// # Errors
    /// If it does not match `T`.
    pub fn get<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, FaultError> {
        self.0.get(name).map(T::deserialize).transpose().map_err(|e| format!("`{name}`: {e}").into())
    }

    /// Refuses unknown options.
    ///
    /// # Errors
    /// If an option is not among `known`.
    pub fn only(&self, known: &[&str]) -> Result<(), FaultError> {
        let Some(name) = self.0.keys().find(|name| !known.contains(&name.as_str())) else { return Ok(()) };
        Err(format!("there is no option `{name}`{}", crate::diagnostic::did_you_mean(name, known)).into())
    }
}

/// What [`Fault::observe`] found. A `bool` converts into it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Observation {
    /// Whether the fault is in effect.
    pub active: bool,
    /// The evidence, for the report.
    pub detail: String,
}

impl Observation {
    /// An observation with its evidence.
    pub fn new(active: bool, detail: impl Into<String>) -> Self {
        Observation { active, detail: detail.into() }
    }
}

impl From<bool> for Observation {
    fn from(active: bool) -> Self {
        Observation::new(active, if active { "in effect" } else { "not in effect" })
    }
}

/// The faults that a test has when it attaches to pods. They have a cluster once there is a run.
pub(crate) fn of_pods(
    cluster: Option<&Arc<dyn TestedCluster>>,
    load_left: &[std::time::Duration],
) -> [Arc<dyn Fault>; 2] {
    [
        Arc::new(delete_pod::DeletePod(cluster.cloned())),
        Arc::new(rollout::Rollout::new(cluster.cloned(), load_left.to_vec())),
    ]
}

/// [`nemesis::FaultKind::ends_process`] for any kind, including the faults of pods.
pub(crate) fn ends_process(kind: &nemesis::AnyKind) -> bool {
    match kind.built_in() {
        Some(kind) => kind.ends_process(),
        None => [delete_pod::DELETE_POD, rollout::ROLLOUT].contains(&kind.name()),
    }
}

/// The `f` of a fault's events in the history. As in imported histories, a name that belongs to an
/// operation gets a prefix.
pub(crate) fn event_name(fault: &str) -> String {
    match jsonl::operation([("f".to_owned(), fault.into())].into_iter().collect()) {
        Ok(Op::Custom { .. }) => fault.to_owned(),
        _ => format!("nemesis-{fault}"),
    }
}
