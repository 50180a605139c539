//! An I/O error at a file system call. The step's cue makes the calls fail, so this has the node
//! supervised: it may exit because of the error, and is then started again.

use super::{Nemesis, Resource, Running};
use crate::{CallFault, ClusterError, NodeName, Step, kind::Method};
use async_trait::async_trait;

pub(super) struct FailedCall;

#[async_trait]
impl Method<CallFault> for FailedCall {
    fn takes_down(&self, _: &CallFault) -> bool {
        true
    }

    fn choose(
        &self,
        nemesis: &Nemesis,
        step: &Step<CallFault>,
        _: Option<&NodeName>,
        wanted: Vec<NodeName>,
        run: &mut Running,
    ) -> Result<(), String> {
        nemesis.take_hold(step.id, Resource::Node, true, wanted, run)?;
        run.targets.iter().for_each(|node| nemesis.supervise(node, u64::MAX / 2));
        Ok(())
    }

    async fn inject(&self, _: &Nemesis, _: &Step<CallFault>, _: &mut Running) -> Result<(), ClusterError> {
        Ok(())
    }

    async fn heal(
        &self,
        nemesis: &Nemesis,
        _: &Step<CallFault>,
        run: &mut Running,
    ) -> Result<(), ClusterError> {
        run.targets.iter().for_each(|node| nemesis.supervise(node, run.receipt.end_ns));
        Ok(())
    }
}
