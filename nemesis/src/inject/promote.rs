//! A node that is told to lead, as an operator does it where nodes do not elect one.
//!
//! Nothing undoes it. The effect is that the node claims to lead.

use super::{Effect, Nemesis, Running};
use crate::{
    cluster::{Capability, ClusterError},
    kind::{Kind, Method},
    schedule::Step,
};
use async_trait::async_trait;

pub(crate) const PROMOTE: Kind = Kind {
    name: "promote",
    doc: "promote the target to leader, as an operator would; use the target `follower`",
    needs: Some(Capability::Promote),
    takes: &[],
    mistake: |_| None,
    takes_down: false,
    damages: false,
    method: &Promotion,
};

struct Promotion;

#[async_trait]
impl Method for Promotion {
    async fn inject(&self, nemesis: &Nemesis, _: &Step, run: &mut Running) -> Result<(), ClusterError> {
        for node in &run.targets {
            nemesis.cluster.promote(node).await?;
        }
        Ok(())
    }

    async fn observe_late(&self, nemesis: &Nemesis, _: &Step, run: &mut Running) {
        let leader = nemesis.cluster.leader().await;
        let (leads, not): (Vec<_>, Vec<_>) =
            run.targets.iter().partition(|node| leader.as_ref() == Some(*node));
        run.conclude(
            leads.iter().map(|node| format!("{node} leads")).collect(),
            not.iter().map(|node| format!("{node} does not lead")).collect(),
        );
    }

    async fn heal(&self, _: &Nemesis, _: &Step, _: &mut Running) -> Result<(), ClusterError> {
        Ok(())
    }

    async fn healed(&self, _: &Nemesis, _: &Step, _: &mut Running) -> Result<Effect, String> {
        Ok(Effect::seen("goes on leading"))
    }
}
