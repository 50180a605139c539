//! The fault `delete-pod`, for pods that Tribunal has attached to.

use super::{Fault, FaultContext, FaultError, Observation};
use async_trait::async_trait;
use futures_util::future::join_all;
use hosts::TestedCluster;
use nemesis::NodeState;
use std::{sync::Arc, time::Duration};

/// Its name in plans.
pub(crate) const DELETE_POD: &str = "delete-pod";

/// The fault. It has a cluster once there is a run.
#[derive(Default)]
pub(crate) struct DeletePod(pub(crate) Option<Arc<dyn TestedCluster>>);

impl DeletePod {
    fn cluster(&self) -> Result<&Arc<dyn TestedCluster>, FaultError> {
        Ok(self.0.as_ref().ok_or("there is no cluster")?)
    }
}

#[async_trait]
impl Fault for DeletePod {
    fn name(&self) -> &str {
        DELETE_POD
    }

    fn doc(&self) -> &str {
        "delete the target's pod, and follow its replacement"
    }

    fn takes_down(&self) -> bool {
        true
    }

    /// The data in an `emptyDir` is lost.
    fn is_reversible(&self) -> bool {
        false
    }

    /// The cluster has a limit of its own, which follows from the pod's grace period.
    fn timeout(&self) -> Duration {
        Duration::from_secs(3600)
    }

    async fn inject(&self, context: &FaultContext) -> Result<(), FaultError> {
        let cluster = self.cluster()?;
        let deleted = join_all(context.targets.iter().map(|node| cluster.delete_pod(&node.name))).await;
        Ok(deleted.into_iter().collect::<Result<(), String>>()?)
    }

    async fn observe(&self, context: &FaultContext) -> Result<Observation, FaultError> {
        let mut gone = Vec::new();
        for node in &context.targets {
            match self.cluster()?.state(&node.name).await {
                NodeState::Dead(how) => gone.push(format!("{}: {how}", node.name)),
                NodeState::Unknown(why) => return Err(why.into()),
                NodeState::Running | NodeState::Paused => {}
            }
        }
        Ok(match gone.is_empty() {
            true => Observation::new(false, "a pod runs for each target"),
            false => Observation::new(true, gone.join(", ")),
        })
    }

    /// The pod's controller replaces it, and the nemesis waits for that when it starts the node.
    async fn heal(&self, _: &FaultContext) -> Result<(), FaultError> {
        Ok(())
    }
}
