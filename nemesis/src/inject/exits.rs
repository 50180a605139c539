//! Notices nodes that exit by themselves: after a crash, or because a message was lost or late.

use super::{MS, Nemesis, healing::LIMIT};
use crate::{NodeName, NodeState};
use tokio_util::sync::CancellationToken;

/// The time between two looks at the nodes that are supervised.
const POLL: u64 = 50 * MS;
/// How long after its fault a node is still supervised once the load has ended.
const AT_THE_END: u64 = 1_000 * MS;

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
            let is_supervised = || self.supervised.lock().contains_key(&node);
            if !is_supervised() && self.exit_of(&node).await.is_some() && !is_supervised() {
                return Some(node);
            }
        }
        None
    }

    /// Lets a node exit once, from now until a while after `until`. Many workers do that when a request
    /// fails, and rely on a supervisor to start them again.
    pub(super) fn supervise(&self, node: &NodeName, until: u64) {
        self.cluster.excuse(node, true);
        self.supervised.lock().insert(node.clone(), until);
    }

    /// Starts supervised nodes that have exited. Returns once the steps are `done` and none is left.
    pub(super) async fn restart_supervised(&self, done: &CancellationToken, stop: &CancellationToken) {
        while !done.is_cancelled() || !self.supervised.lock().is_empty() {
            let (nodes, began) = (self.supervised.lock().clone(), self.timeline.now());
            for (node, until) in nodes {
                let has_exited = self.exit_of(&node).await.is_some();
                // A failure shows when everything is healed, since that starts the node too.
                let is_restarted = has_exited && self.cluster.start(&node).await.is_ok();
                let now = self.timeline.now();
                let is_over = now > until + if stop.is_cancelled() { AT_THE_END } else { LIMIT };
                let mut supervised = self.supervised.lock();
                if (is_restarted && now > until || is_over) && supervised.get(&node) == Some(&until) {
                    supervised.remove(&node);
                    self.cluster.excuse(&node, false);
                }
            }
            // Asking a Docker engine takes processor time from the nodes, so slow looks are rarer.
            let now = self.timeline.now();
            self.timeline.sleep_until(now + (8 * (now - began)).clamp(POLL, 10 * POLL)).await;
        }
    }
}
