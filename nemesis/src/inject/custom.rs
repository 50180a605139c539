//! Carries out user-defined faults.
//!
//! ```text
//! inject ─ observe until in effect ─ wait ─ heal ─ restart exited targets ─ observe until not in effect
//! ```
//! The targets are held throughout, so no other fault on them can be mistaken for this one.

use super::{MS, Nemesis, Running, all_of, healing::LIMIT};
use crate::{
    ClusterError, CustomFault, Effect, FaultError, Injector, NodeName, NodeState, Step, kind::Method,
};
use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

/// The time between two observations.
const POLL: u64 = 50 * MS;

pub(super) struct Custom<'a>(pub &'a dyn Injector);

fn failed(what: &'static str, run: &Running, why: impl ToString) -> ClusterError {
    ClusterError { what, node: run.receipt.on.clone(), why: why.to_string() }
}

/// Gives targets that were down time to serve again, since the user's code may connect to them.
async fn await_recovery(nemesis: &Nemesis, targets: &[NodeName]) {
    let deadline = nemesis.timeline.now() + LIMIT;
    for node in targets {
        let recovering = nemesis.recovering.lock().remove(node);
        let waits = || recovering && nemesis.timeline.now() < deadline && !*nemesis.interrupt.borrow();
        while waits() && !nemesis.cluster.answers(node).await {
            nemesis.timeline.sleep_until(nemesis.timeline.now() + POLL).await;
        }
    }
}

async fn bring_back(nemesis: &Nemesis, node: &NodeName) -> Result<(), ClusterError> {
    if let NodeState::Dead(_) = nemesis.cluster.state(node).await {
        nemesis.cluster.start(node).await?;
        nemesis.recovering.lock().insert(node.clone());
    }
    nemesis.cluster.excuse(node, false);
    Ok(())
}

/// Abandons a call of the user's code at an interrupt. Never for `heal`.
async fn unless_interrupted<T>(
    nemesis: &Nemesis,
    call: impl Future<Output = Result<T, FaultError>>,
) -> Result<T, FaultError> {
    let mut interrupt = nemesis.interrupt.clone();
    tokio::select! {
        biased;
        Ok(()) = async { interrupt.wait_for(|interrupted| *interrupted).await.map(drop) } => Err("the run was interrupted".into()),
        result = call => result,
    }
}

impl Custom<'_> {
    async fn undo(
        &self,
        nemesis: &Nemesis,
        step: &Step<CustomFault>,
        run: &mut Running,
    ) -> Result<(), ClusterError> {
        self.0.heal(step, &run.targets).await.map_err(|why| failed("heal", run, why))?;
        if self.0.takes_down(&step.fault) {
            // At the same time, since an orchestrator may take its whole bound for each.
            all_of(run.targets.iter().map(|node| Box::pin(bring_back(nemesis, node)) as _).collect()).await?;
            await_recovery(nemesis, &run.targets).await;
        }
        Ok(())
    }
}

#[async_trait]
impl Method<CustomFault> for Custom<'_> {
    fn takes_down(&self, fault: &CustomFault) -> bool {
        self.0.takes_down(fault)
    }

    async fn inject(
        &self,
        nemesis: &Nemesis,
        step: &Step<CustomFault>,
        run: &mut Running,
    ) -> Result<(), ClusterError> {
        await_recovery(nemesis, &run.targets).await;
        if self.0.takes_down(&step.fault) {
            run.targets.iter().for_each(|node| nemesis.cluster.excuse(node, true));
        }
        unless_interrupted(nemesis, self.0.inject(step, &run.targets))
            .await
            .map_err(|why| failed("inject into", run, why))
    }

    async fn last(
        &self,
        nemesis: &Nemesis,
        step: &Step<CustomFault>,
        run: &mut Running,
        until: u64,
        stop: &CancellationToken,
    ) {
        while run.receipt.error.is_none() {
            match unless_interrupted(nemesis, self.0.observe(step, &run.targets)).await {
                Ok(effect) => run.receipt.effect = effect,
                Err(why) => {
                    run.receipt.error = Some(failed("observe", run, why).to_string());
                    break;
                }
            }
            let now = nemesis.timeline.now();
            if run.receipt.effect.seen || now >= until || !nemesis.wait(until.min(now + POLL), stop).await {
                nemesis.wait(until, stop).await;
                return;
            }
        }
        // A fault that failed is healed at once.
        run.receipt.effect = Effect::missing(run.receipt.error.clone().unwrap_or_default());
    }

    async fn heal(
        &self,
        nemesis: &Nemesis,
        step: &Step<CustomFault>,
        run: &mut Running,
    ) -> Result<(), ClusterError> {
        if let Err(first) = self.undo(nemesis, step, run).await {
            // The run cannot pass any more, but a system that outlives it should not stay broken.
            run.receipt.error.get_or_insert(first.to_string());
            nemesis.timeline.sleep_until(nemesis.timeline.now() + 10 * POLL).await;
            self.undo(nemesis, step, run).await?;
        }
        let deadline = nemesis.timeline.now() + LIMIT;
        loop {
            let expired = nemesis.timeline.now() >= deadline;
            let effect =
                self.0.observe(step, &run.targets).await.map_err(|why| failed("observe", run, why))?;
            if !effect.seen {
                run.receipt.healed = Effect::seen(effect.what);
                return Ok(());
            }
            if expired {
                return Err(failed("heal", run, format!("still in effect ({})", effect.what)));
            }
            nemesis.timeline.sleep_until(nemesis.timeline.now() + POLL).await;
        }
    }

    async fn healed(
        &self,
        nemesis: &Nemesis,
        step: &Step<CustomFault>,
        run: &mut Running,
    ) -> Result<Effect, String> {
        if self.0.takes_down(&step.fault) {
            nemesis.answers_again(run).await?;
        }
        Ok(run.receipt.healed.clone())
    }
}
