//! User-defined faults: how a plan states one, and the interface through which the nemesis runs it.

use crate::{AnyKind, Effect, Fault, NodeName, Planned, Step, Target, fault};
use async_trait::async_trait;
use serde::Serialize;

/// The `options` of a user-defined fault.
pub type Options = serde_json::Map<String, serde_json::Value>;

/// The name of the rolling update on Kubernetes. The tester provides it like a user-defined fault.
pub const ROLLOUT: &str = "rollout";
/// Its option, which a plan may also write beside `fault`.
pub const IMAGE: &str = "image";

/// A user-defined fault in a plan: `{fault: drop-cache, target: leader, options: {mb: 8}}`.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct CustomFault {
    /// Its name.
    pub fault: String,
    /// The nodes that it is aimed at.
    pub target: Target,
    /// Passed to its implementation unchanged.
    #[serde(skip_serializing_if = "Options::is_empty")]
    pub options: Options,
    /// How often it is drawn, relative to the others of its lane.
    #[serde(skip_serializing_if = "fault::is_one")]
    pub weight: u32,
    /// Keys of built-in faults that it was given. Left to validation, since the real error may be a
    /// misspelt built-in name.
    #[serde(flatten)]
    pub(crate) misplaced: Options,
}

impl CustomFault {
    /// The fault of this name on one random node, without options.
    pub fn new(name: impl Into<String>) -> Self {
        CustomFault {
            fault: name.into(),
            target: Target::One,
            options: Options::new(),
            weight: 1,
            misplaced: Options::new(),
        }
    }
}

impl Planned for CustomFault {
    type Kind = AnyKind;

    fn kind(&self) -> AnyKind {
        AnyKind::Custom(self.fault.clone())
    }
    fn target(&self) -> &Target {
        &self.target
    }
    fn weight(&self) -> u32 {
        self.weight
    }
    fn built_in(&self) -> Option<&Fault> {
        None
    }
    fn mistake(&self) -> Option<String> {
        let misplaced = self
            .misplaced
            .keys()
            .next()
            .map(|key| format!("`{}` takes no `{key}`; its settings go under `options`", self.fault));
        misplaced.or_else(|| (self.weight == 0).then(|| fault::ZERO_WEIGHT.to_owned()))
    }
}

/// Why a user-defined fault failed. `?` converts any error or string into it.
#[derive(Debug)]
pub struct FaultError(Box<dyn std::error::Error + Send + Sync>);

impl FaultError {
    /// Wraps an error or a message.
    pub fn new(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        FaultError(error.into())
    }

    /// The underlying error.
    pub fn into_inner(self) -> Box<dyn std::error::Error + Send + Sync> {
        self.0
    }
}

impl<E: Into<Box<dyn std::error::Error + Send + Sync>>> From<E> for FaultError {
    fn from(error: E) -> Self {
        FaultError::new(error)
    }
}

impl std::fmt::Display for FaultError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.0)?;
        std::iter::successors(self.0.source(), |cause| cause.source())
            .try_for_each(|cause| write!(f, ": {cause}"))
    }
}

/// Runs user-defined faults, as a [`Cluster`](crate::Cluster) runs built-in ones. The controller
/// implements it, since the nemesis knows nodes only by name. Calls must not panic or hang.
#[async_trait]
pub trait Injector: Send + Sync {
    /// Whether the fault's targets may stop serving, or exit.
    fn takes_down(&self, fault: &CustomFault) -> bool;
    /// Whether it is maintenance that changes no result. An attempt that fails has then merely had no effect.
    fn is_maintenance(&self, _fault: &CustomFault) -> bool {
        false
    }
    /// Starts the fault.
    async fn inject(&self, step: &Step<CustomFault>, targets: &[NodeName]) -> Result<(), FaultError>;
    /// Whether the fault is in effect.
    async fn observe(&self, step: &Step<CustomFault>, targets: &[NodeName]) -> Result<Effect, FaultError>;
    /// Ends the fault.
    async fn heal(&self, step: &Step<CustomFault>, targets: &[NodeName]) -> Result<(), FaultError>;
    /// Changes the settings with which a node starts from now on. Returns the change, for the timeline.
    async fn reconfigure(&self, _node: &NodeName, _settings: &Options) -> Result<String, FaultError> {
        Err("the settings of a node cannot be changed".into())
    }
}
