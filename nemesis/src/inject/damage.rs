//! Bit flip, truncation and loss of bytes that a node had synced.
//!
//! ```text
//! kill ─ damage ─ start ─┬─ refuses to start: as it should ─ put the bytes back ─ start
//!                        └─ serves: then only the history can tell whether it answers wrongly
//! kill ─ wipe ─── start ─── learns from the others what it had promised, before it votes
//! ```

use super::{MS, Nemesis, Running};
use crate::{
    cluster::{Capability, ClusterError, Damage, NodeState},
    fault::FaultKind,
    kind::{Kind, Method},
    schedule::Step,
};
use async_trait::async_trait;

pub(crate) const BIT_FLIP: Kind = Kind {
    name: "bit-flip",
    doc: "flip a synced bit of the target's data while it is down; it should refuse to start",
    needs: Some(Capability::Damage),
    takes: &[],
    mistake: |_| None,
    takes_down: true,
    damages: true,
    method: &Damages { file: None },
};
pub(crate) const TRUNCATE: Kind = Kind {
    name: "truncate",
    doc: "truncate synced bytes of the target's data while it is down; it should refuse to start",
    ..BIT_FLIP
};
pub(crate) const WIPE: Kind = Kind {
    name: "wipe",
    doc: "kill the target, empty its data directory, and start it; it should catch up before it votes",
    ..BIT_FLIP
};

pub(super) struct Damages<'a> {
    /// A pattern for the file. Without one, the largest is damaged.
    pub(super) file: Option<&'a str>,
}

#[async_trait]
impl Method for Damages<'_> {
    async fn inject(&self, nemesis: &Nemesis, step: &Step, run: &mut Running) -> Result<(), ClusterError> {
        let damage = match step.fault.fault {
            FaultKind::BitFlip => Damage::BitFlip,
            FaultKind::Wipe => Damage::Wipe,
            _ => Damage::Truncate,
        };
        for node in &run.targets {
            nemesis.cluster.kill(node).await?;
            nemesis.cluster.excuse(node, true);
            run.lost.push(match self.file {
                Some(file) => nemesis.cluster.damage_file(node, damage, file, step.choice).await?,
                None => nemesis.cluster.damage(node, damage, step.choice).await?,
            });
            nemesis.cluster.start(node).await?;
        }
        Ok(())
    }

    /// Waits until the node has either ended or answered.
    async fn observe_early(&self, nemesis: &Nemesis, step: &Step, run: &mut Running, until: u64) {
        let mut seen = std::mem::take(&mut run.lost);
        let mut missing = Vec::new();
        for node in run.targets.clone() {
            loop {
                if let NodeState::Dead(how) = nemesis.cluster.state(&node).await {
                    seen.push(format!("{node} refused to start ({how})"));
                    run.refused.insert(node);
                    break;
                }
                if nemesis.cluster.answers(&node).await {
                    let what = if step.fault.fault == FaultKind::Wipe { "without" } else { "on" };
                    seen.push(format!("{node} started {what} its damaged data and answers"));
                    break;
                }
                if nemesis.timeline.now() >= until {
                    let why = format!("{node} neither ended nor answered");
                    // The damage is done whether or not an election outlasts the fault.
                    if step.fault.fault == FaultKind::Wipe {
                        seen.push(why);
                    } else if nemesis.cluster.is_simulated() {
                        missing.push(why);
                    } else {
                        seen.push(why);
                        run.refused.insert(node);
                    }
                    break;
                }
                nemesis.timeline.sleep_until(nemesis.timeline.now() + 10 * MS).await;
            }
        }
        if run.receipt.error.is_some() {
            missing.push("the data could not be damaged".to_owned());
        }
        run.conclude(seen, missing);
    }

    async fn heal(&self, nemesis: &Nemesis, _: &Step, run: &mut Running) -> Result<(), ClusterError> {
        nemesis.revive(run).await
    }
}
