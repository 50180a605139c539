//! Lets other faults reach the nodes of an action, which is a user-defined fault that takes no node down.
//!
//! An action holds no node, so its commands may fail because another fault has killed or paused their target.

use super::{MS, Nemesis, Running, healing::LIMIT, holds::Stage};
use crate::{CustomFault, NodeName, Step};

const POLL: u64 = 50 * MS;

impl Nemesis {
    /// Chooses those of the wanted nodes that are up and not under the same action, which its `undo` would end.
    pub(super) fn begin_action(
        &self,
        step: &Step<CustomFault>,
        wanted: Vec<NodeName>,
        run: &mut Running,
    ) -> Result<(), String> {
        for node in wanted {
            let key = (node.clone(), step.fault.fault.clone());
            let is_free = !self.is_down(&node)
                && *self.overlaps.lock().actions.entry(key).or_insert(step.id) == step.id;
            if is_free { run.targets.push(node) } else { run.spared.push(node) }
        }
        if run.targets.is_empty() {
            return Err(format!("skipped: {} already down or under the same action", run.spared.join(" ")));
        }
        run.receipt.on = run.targets.join(" ");
        run.takedowns = Some(self.takedowns(&run.targets));
        Ok(())
    }

    fn is_down(&self, node: &NodeName) -> bool {
        self.hold_on(node).is_some_and(|held| held.down)
    }

    fn takedowns(&self, nodes: &[NodeName]) -> u64 {
        let overlaps = self.overlaps.lock();
        nodes.iter().filter_map(|node| overlaps.takedowns.get(node)).sum()
    }

    /// Whether this is an action, and another fault has taken one of its nodes down since they were last seen up.
    pub(super) fn is_disrupted(&self, run: &Running) -> bool {
        run.takedowns.is_some_and(|before| self.takedowns(&run.targets) > before)
    }

    /// Waits until the faults that have disrupted an action are healed, and its nodes have had time to answer.
    pub(super) async fn await_return(&self, run: &mut Running) {
        while self.is_disrupted(run) {
            run.takedowns = Some(self.takedowns(&run.targets));
            for node in &run.targets {
                while self.hold_on(node).is_some_and(|held| held.down && held.stage != Stage::Stuck) {
                    self.timeline.sleep_until(self.timeline.now() + POLL).await;
                }
                // Also after an interrupt, since `undo` needs the node.
                let deadline = self.timeline.now() + LIMIT;
                while self.timeline.now() < deadline && !self.cluster.answers(node).await {
                    self.timeline.sleep_until(self.timeline.now() + POLL).await;
                }
            }
        }
    }
}
