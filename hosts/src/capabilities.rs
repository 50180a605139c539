//! Optional abilities of a system, passed through every wrapper as one value.
//!
//! A new capability is a trait, a field and a method in this file. Wrappers need no change.

use crate::Node;
use async_trait::async_trait;
use futures_util::FutureExt;
use std::{any::Any, collections::BTreeMap, panic::AssertUnwindSafe, time::Duration};

/// Makes a node the leader, for the fault `promote`.
#[async_trait]
pub trait Promotion: Send + Sync {
    /// Tells a node to lead.
    async fn promote(&self, node: &Node) -> Result<(), String>;
}

/// Forms a cluster or creates a schema.
#[async_trait]
pub trait Initialization: Send + Sync {
    /// Runs once when all nodes listen, for at most `limit`.
    async fn init(&self, nodes: &[Node], limit: Duration) -> Result<(), String>;
}

/// Settings by name.
pub type Settings = BTreeMap<String, serde_json::Value>;

/// Changes the settings with which a node starts, for a `restart` with `set`.
#[async_trait]
pub trait Reconfiguration: Send + Sync {
    /// Returns the change in a few words, for the timeline.
    async fn reconfigure(&self, node: &Node, settings: Settings) -> Result<String, String>;
}

/// Is told of the panics of capabilities.
pub trait PanicHandler: Sync {
    /// Returns the error with which the call of `method` fails.
    fn panicked(&self, method: &str, panic: &(dyn Any + Send)) -> String;
}

/// The capabilities of a system. By default it has none.
#[derive(Clone, Copy, Default)]
#[non_exhaustive]
pub struct Capabilities<'a> {
    /// For the fault `promote`.
    pub promotion: Option<&'a dyn Promotion>,
    /// For set-up.
    pub initialization: Option<&'a dyn Initialization>,
    /// For a `restart` with `set`.
    pub reconfiguration: Option<&'a dyn Reconfiguration>,
    panics: Option<&'a dyn PanicHandler>,
}

impl<'a> Capabilities<'a> {
    /// Turns a panic in any of the calls below into an error.
    pub fn guarded(self, panics: &'a dyn PanicHandler) -> Self {
        Capabilities { panics: Some(panics), ..self }
    }

    /// Calls [`Promotion::promote`]. `system` is the name in the error if there is none.
    pub async fn promote(self, system: &str, node: &Node) -> Result<(), String> {
        let missing = || format!("{system} does not define how to promote {}", node.name);
        self.call("promote", async { self.promotion.ok_or_else(missing)?.promote(node).await }).await
    }

    /// Calls [`Initialization::init`], if the system needs that.
    pub async fn init(self, nodes: &[Node], limit: Duration) -> Result<(), String> {
        let Some(initialization) = self.initialization else { return Ok(()) };
        self.call("init", async { initialization.init(nodes, limit).await }).await
    }

    /// Calls [`Reconfiguration::reconfigure`]. `system` is the name in the error if there is none.
    pub async fn reconfigure(self, system: &str, node: &Node, settings: Settings) -> Result<String, String> {
        let missing = || format!("{system} does not define how to reconfigure {}", node.name);
        let changed = async { self.reconfiguration.ok_or_else(missing)?.reconfigure(node, settings).await };
        self.call("reconfigure", changed).await
    }

    async fn call<T>(self, method: &str, work: impl Future<Output = Result<T, String>>) -> Result<T, String> {
        let Some(panics) = self.panics else { return work.await };
        let result = AssertUnwindSafe(work).catch_unwind().await;
        result.unwrap_or_else(|panic| Err(panics.panicked(method, &*panic)))
    }
}
