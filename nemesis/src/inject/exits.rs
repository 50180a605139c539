//! Notices nodes that exit by themselves after a crash.

use super::Nemesis;
use crate::{NodeName, NodeState};

impl Nemesis {
    /// How a node exited, if it is dead although no fault keeps it down.
    pub(super) async fn exit_of(&self, node: &NodeName) -> Option<String> {
        // Before and after: a fault may begin or end while the cluster is asked.
        if self.is_held(node) {
            return None;
        }
        match self.cluster.state(node).await {
            NodeState::Dead(how) if !self.is_held(node) => Some(how),
            _ => None,
        }
    }

    /// A node that was started again after a kill or a power failure, and has exited since.
    pub async fn exited_after_crash(&self) -> Option<NodeName> {
        let crashed = self.crashed.lock().clone();
        for node in crashed {
            if self.exit_of(&node).await.is_some() {
                return Some(node);
            }
        }
        None
    }
}
