//! A surge multiplies the load for a while. It acts on the tester's clients, so every cluster supports it.

use crate::{AnyKind, Effect, Fault, Planned, Step, Target, fault};
use async_trait::async_trait;
use serde::Serialize;
use tokio_util::sync::CancellationToken;

/// A surge in a plan: `{fault: surge, factor: 5}`.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(tag = "fault", rename = "surge")]
#[non_exhaustive]
pub struct Surge {
    /// What the rate is multiplied by, or in a closed loop the number of clients.
    pub factor: f64,
    /// How often it is drawn, relative to the others of its lane.
    #[serde(skip_serializing_if = "fault::is_one")]
    pub weight: u32,
}

impl Surge {
    /// Its name in plans. Without a `factor`, the name is free for a user-defined fault.
    pub const NAME: &str = "surge";
    /// What it does, in one line.
    pub const DOC: &str = "multiply the load, with additional clients (factor: 5)";
    const MAX_FACTOR: f64 = 1_000.0;
}

impl Planned for Surge {
    type Kind = AnyKind;

    fn kind(&self) -> AnyKind {
        AnyKind::Custom(Surge::NAME.to_owned())
    }
    fn target(&self) -> &Target {
        &Target::All
    }
    fn weight(&self) -> u32 {
        self.weight
    }
    fn built_in(&self) -> Option<&Fault> {
        None
    }
    fn mistake(&self) -> Option<String> {
        let (factor, most) = (self.factor, Surge::MAX_FACTOR);
        match factor > 1.0 && factor <= most {
            true => (self.weight == 0).then(|| fault::ZERO_WEIGHT.to_owned()),
            false => Some(format!("`factor` is {factor}; it must be more than 1 and at most {most}")),
        }
    }
    fn describe(&self) -> String {
        format!("{} x{}", Surge::NAME, self.factor)
    }
    fn surge(&self) -> Option<&Surge> {
        Some(self)
    }
}

/// Sends the additional load of surges. The controller implements it, since it has the clients.
#[async_trait]
pub trait SurgeSender: Send + Sync {
    /// Sends until the timeline reaches `until` or `stop` is cancelled. Returns whether the load was delivered.
    async fn send(&self, step: &Step<Surge>, until: u64, stop: &CancellationToken) -> Effect;
}
