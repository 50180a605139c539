//! Carries out restarts that are rolling or change settings.

use super::{Cue, MS, Nemesis, Resource, Running, process::RESTART};
use crate::{AnyKind, ClusterError, Receipt, Restart, Step, Target, kind::Method};
use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

const POLL: u64 = 50 * MS;

impl Nemesis {
    /// Restarts the targets once the previous such restart is over and no other fault holds them:
    /// skipping a node would leave an upgrade incomplete. `None` if the run ends first.
    pub(super) async fn restart(
        &self,
        step: Step,
        restart: &Restart,
        origin: u64,
        stop: CancellationToken,
    ) -> Option<Receipt<AnyKind>> {
        let _turn = stop.run_until_cancelled(self.restarting.lock()).await?;
        let targets = match &step.fault.target {
            Target::Named(names) => &names[..],
            Target::All => &self.voters,
            _ => &[],
        };
        while targets.iter().any(|node| self.lock_held().contains_key(&(node.clone(), Resource::Node))) {
            if !self.wait(self.timeline.now() + POLL, &stop).await {
                return None;
            }
        }
        Some(self.carry_out(step, &Reconfigure(restart), origin, stop, Cue::default()).await)
    }
}

struct Reconfigure<'a>(&'a Restart);

#[async_trait]
impl Method for Reconfigure<'_> {
    async fn inject(&self, nemesis: &Nemesis, step: &Step, run: &mut Running) -> Result<(), ClusterError> {
        let mut changes = Vec::new();
        for node in run.targets.iter().filter(|_| !self.0.set.is_empty()) {
            let changed = match &nemesis.injector {
                Some(injector) => {
                    injector.reconfigure(node, &self.0.set).await.map_err(|why| why.to_string())
                }
                None => Err("this nemesis has no injector".to_owned()),
            };
            changes.push(changed.map_err(|why| ClusterError {
                what: "reconfigure",
                node: node.to_string(),
                why,
            })?);
        }
        changes.dedup();
        if !changes.is_empty() {
            run.receipt.fault = format!("{}: {}", run.receipt.fault, changes.join("; "));
        }
        RESTART.method.inject(nemesis, step, run).await
    }

    async fn observe_early(&self, nemesis: &Nemesis, step: &Step, run: &mut Running, until: u64) {
        RESTART.method.observe_early(nemesis, step, run, until).await;
    }

    /// The fault lasts until its targets serve again, or as long as they might need for that.
    async fn last(
        &self,
        nemesis: &Nemesis,
        _: &Step,
        run: &mut Running,
        until: u64,
        stop: &CancellationToken,
    ) {
        let deadline = nemesis.timeline.now() + super::healing::LIMIT;
        while nemesis.timeline.now() < deadline
            && !nemesis.answers_again(run).await.is_ok_and(|effect| effect.seen)
        {
            if !nemesis.wait(nemesis.timeline.now() + POLL, stop).await {
                return;
            }
        }
        nemesis.wait(until, stop).await;
    }

    async fn heal(&self, nemesis: &Nemesis, step: &Step, run: &mut Running) -> Result<(), ClusterError> {
        RESTART.method.heal(nemesis, step, run).await
    }
}
