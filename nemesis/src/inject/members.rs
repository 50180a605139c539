//! Nodes that leave the cluster and join again.
//!
//! ```text
//! {n1 … n5} ─ remove n3 ─▶ {n1 n2 n4 n5} ─ the interval ─ add n3 ─▶ {n1 … n5}
//! ```
//! Several such faults at once add up. The effect is the cluster's own word that it has changed.

use super::{Effect, Nemesis, Resource, Running};
use crate::{
    cluster::{Capability, ClusterError, NodeName},
    kind::{Kind, Method},
    schedule::Step,
    target::Target,
};
use async_trait::async_trait;
use std::collections::BTreeSet;
use std::time::Duration;

pub(crate) const REMOVE: Kind = Kind {
    name: "remove-member",
    doc: "remove the target from the cluster; added again when the interval ends",
    needs: Some(Capability::Members),
    takes: &[],
    mistake: |_| None,
    takes_down: true,
    damages: false,
    method: &Membership,
};

/// How long a removal may take, beside the other faults.
const REMOVAL: Duration = Duration::from_secs(1);
/// How long the return may take: the node has to catch up first.
const RETURN: Duration = Duration::from_secs(10);
/// On real hosts a change may have to wait for elections, and for a process to start.
const REAL_REMOVAL: Duration = Duration::from_secs(15);
const REAL_RETURN: Duration = Duration::from_secs(30);

struct Membership;

#[async_trait]
impl Method for Membership {
    fn resource(&self) -> Resource {
        Resource::Membership
    }

    fn choose(
        &self,
        nemesis: &Nemesis,
        step: &Step,
        _: Option<&NodeName>,
        mut wanted: Vec<NodeName>,
        run: &mut Running,
    ) -> Result<(), String> {
        if !nemesis.cluster.is_simulated() {
            let is_away =
                |node: &&NodeName| nemesis.lock_held().contains_key(&((*node).clone(), Resource::Membership));
            let (all, away) = (nemesis.voters.len(), nemesis.voters.iter().filter(is_away).count());
            if away == 0 && wanted.len() >= all {
                return Err("skipped: no member would be left".to_owned());
            }
            // Otherwise removals pile up behind a slow return, until hardly any node serves.
            if away > 0 && 2 * (away + wanted.len()) >= all {
                return Err(format!("skipped: {away} of {all} members are away already"));
            }
            if let Some(learner) = wanted.iter().find(|node| !nemesis.voters.contains(node)) {
                return Err(format!("skipped: {learner} is not a member"));
            }
            // A real node may exit when it is removed, and be started anew: no other fault may do either.
            nemesis.take_hold(step.id, Resource::Node, true, wanted, run)?;
            wanted = run.targets.clone();
        }
        nemesis.take_hold(step.id, Resource::Membership, true, wanted, run)
    }

    async fn inject(&self, nemesis: &Nemesis, _: &Step, run: &mut Running) -> Result<(), ClusterError> {
        let mut guard = nemesis.removed.lock().await;
        let removed = guard.get_or_insert_default();
        // A removal that fails may still happen later: its nodes count as removed until they
        // return.
        removed.extend(run.targets.iter().cloned());
        nemesis.agree(removed, if nemesis.cluster.is_simulated() { REMOVAL } else { REAL_REMOVAL }).await?;
        run.conclude(vec![format!("{} left", run.targets.join(" "))], vec![]);
        Ok(())
    }

    async fn heal(&self, nemesis: &Nemesis, _: &Step, run: &mut Running) -> Result<(), ClusterError> {
        let mut guard = nemesis.removed.lock().await;
        let removed = guard.get_or_insert_default();
        removed.retain(|node| !run.targets.contains(node));
        nemesis.agree(removed, nemesis.return_time()).await
    }

    async fn healed(&self, nemesis: &Nemesis, _: &Step, run: &mut Running) -> Result<Effect, String> {
        if !nemesis.cluster.is_simulated() {
            let effect = nemesis.answers_again(run).await?;
            return Ok(Effect { what: format!("a member again; {}", effect.what), ..effect });
        }
        // The cluster has said so.
        Ok(Effect::seen("a member again"))
    }
}

impl Nemesis {
    /// The nodes among which a target is drawn. On real hosts a node can be away for seconds, and too
    /// many faults would be skipped for hitting it.
    pub(super) fn candidates(&self, target: &Target, nodes: &[NodeName]) -> Vec<NodeName> {
        let drawn = !matches!(target, Target::Named(_)) && !self.cluster.is_simulated();
        let held = self.lock_held();
        let away = |node: &NodeName| drawn && held.contains_key(&(node.clone(), Resource::Membership));
        let present: Vec<NodeName> = nodes.iter().filter(|node| !away(node)).cloned().collect();
        if present.is_empty() { nodes.to_vec() } else { present }
    }

    /// Makes all nodes members, if a fault has changed that.
    pub(super) async fn restore_members(&self) -> Result<(), ClusterError> {
        let mut guard = self.removed.lock().await;
        if guard.take().is_some() { self.agree(&BTreeSet::new(), self.return_time()).await } else { Ok(()) }
    }

    fn return_time(&self) -> Duration {
        if self.cluster.is_simulated() { RETURN } else { REAL_RETURN }
    }

    async fn agree(&self, removed: &BTreeSet<NodeName>, patience: Duration) -> Result<(), ClusterError> {
        let members: Vec<NodeName> =
            self.voters.iter().filter(|node| !removed.contains(*node)).cloned().collect();
        self.cluster.set_members(&members, patience).await
    }
}
