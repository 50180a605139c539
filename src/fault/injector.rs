//! Calls user-defined faults for the nemesis, and turns their panics and hangs into errors.

use super::{Fault, FaultContext, FaultError, FaultOptions};
use crate::adapter::{
    Adapter,
    guarded::{caught, said},
};
use async_trait::async_trait;
use hosts::system::Node;
use nemesis::{CustomFault, Effect, Injector, NodeName, Step, custom::Options};
use std::{
    collections::BTreeMap,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    time::Duration,
};
use tokio::{runtime::Handle, sync::oneshot};

/// Checks a fault of a plan against its implementation.
pub(crate) fn validate(fault: &dyn Fault, planned: &CustomFault) -> Result<(), FaultError> {
    let options = FaultOptions(planned.options.clone());
    catch_unwind(AssertUnwindSafe(|| fault.validate(&options)))
        .map_err(|panic| format!("`validate` panicked: {}", said(&*panic)))?
}

struct Entry {
    fault: Arc<dyn Fault>,
    takes_down: bool,
    timeout: Duration,
}

/// The user-defined faults of one run.
pub(crate) struct CustomFaults {
    by_name: BTreeMap<String, Entry>,
    nodes: Vec<Node>,
    addresses: Vec<String>,
    adapter: Option<Arc<dyn Adapter>>,
}

impl CustomFaults {
    pub(crate) fn new(
        faults: impl Iterator<Item = Arc<dyn Fault>>,
        nodes: Vec<Node>,
        addresses: Vec<String>,
    ) -> Self {
        let entry = |fault: Arc<dyn Fault>| {
            (
                fault.name().to_owned(),
                Entry { takes_down: fault.takes_down(), timeout: fault.timeout(), fault },
            )
        };
        CustomFaults { by_name: faults.map(entry).collect(), nodes, addresses, adapter: None }
    }

    /// Lets restarts change the settings of this adapter's nodes.
    pub(crate) fn reconfiguring(self, adapter: Arc<dyn Adapter>) -> Self {
        CustomFaults { adapter: Some(adapter), ..self }
    }

    /// Makes one call on a thread of its own. Code that blocks then stalls neither the clients nor
    /// the timeout nor, as it would in tokio's blocking pool, the shutdown of the runtime.
    async fn call<T: Send + 'static>(
        &self,
        step: &Step<CustomFault>,
        targets: &[NodeName],
        method: impl AsyncFnOnce(Arc<dyn Fault>, FaultContext) -> Result<T, FaultError> + Send + 'static,
    ) -> Result<T, FaultError> {
        let entry = self.by_name.get(&step.fault.fault).ok_or("the fault is not registered")?;
        let context = FaultContext {
            targets: self.nodes.iter().filter(|node| targets.contains(&node.name)).cloned().collect(),
            nodes: self.nodes.clone(),
            options: FaultOptions(step.fault.options.clone()),
            seed: step.choice,
            step: step.id,
            duration: step.until.0 - step.at.0,
            addresses: self.addresses.clone(),
        };
        let (fault, runtime) = (entry.fault.clone(), Handle::current());
        let (mut sender, result) = oneshot::channel();
        std::thread::Builder::new().name("fault".to_owned()).spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    biased;
                    () = sender.closed() => {}
                    result = caught(method(fault, context)) => drop(sender.send(result)),
                }
            });
        })?;
        let result = tokio::time::timeout(entry.timeout, result).await;
        let result = result.map_err(|_| format!("timed out after {:?}", entry.timeout))??;
        result.map_err(|panic| format!("panicked: {panic}"))?
    }
}

#[async_trait]
impl Injector for CustomFaults {
    fn takes_down(&self, fault: &CustomFault) -> bool {
        self.by_name.get(&fault.fault).is_some_and(|entry| entry.takes_down)
    }

    fn is_maintenance(&self, fault: &CustomFault) -> bool {
        self.by_name.get(&fault.fault).is_some_and(|entry| entry.fault.is_maintenance())
    }

    async fn inject(&self, step: &Step<CustomFault>, targets: &[NodeName]) -> Result<(), FaultError> {
        self.call(step, targets, async |fault, context| fault.inject(&context).await).await
    }

    async fn observe(&self, step: &Step<CustomFault>, targets: &[NodeName]) -> Result<Effect, FaultError> {
        let found = self.call(step, targets, async |fault, context| fault.observe(&context).await).await?;
        Ok(Effect { seen: found.active, what: found.detail })
    }

    async fn heal(&self, step: &Step<CustomFault>, targets: &[NodeName]) -> Result<(), FaultError> {
        self.call(step, targets, async |fault, context| fault.heal(&context).await).await
    }

    async fn reconfigure(&self, node: &NodeName, settings: &Options) -> Result<String, FaultError> {
        let node = self.nodes.iter().find(|known| known.name == *node).ok_or("there is no such node")?;
        let adapter = self.adapter.as_ref().ok_or("there is no adapter")?;
        Ok(adapter.reconfigure(node, &settings.clone().into_iter().collect()).await?)
    }
}
