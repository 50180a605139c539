//! Carries out user-defined faults.
//!
//! ```text
//! inject ─ observe until in effect ─ wait ─ heal ─ restart exited targets ─ observe until not in effect
//! ```
//! A fault that may take its targets down holds them throughout. For the others, see `action`.

use super::{MS, Nemesis, Running, all_of, healing::LIMIT};
use crate::{
    ClusterError, CustomFault, Effect, FaultError, Injector, NodeName, NodeState, Step, kind::Method,
};
use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

/// The time between two observations.
const POLL: u64 = 50 * MS;

const DISRUPTED: &str = "it was under way when another fault took its node down";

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
        while let Err(why) = self.0.heal(step, &run.targets).await {
            if !nemesis.is_disrupted(run) {
                return Err(failed("heal", run, why));
            }
            nemesis.await_return(run).await;
        }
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

    fn is_maintenance(&self, fault: &CustomFault) -> bool {
        self.0.is_maintenance(fault)
    }

    fn choose(
        &self,
        nemesis: &Nemesis,
        step: &Step<CustomFault>,
        _: Option<&NodeName>,
        wanted: Vec<NodeName>,
        run: &mut Running,
    ) -> Result<(), String> {
        match self.0.takes_down(&step.fault) {
            true => nemesis.take_hold(step.id, self.resource(), true, wanted, run),
            false => nemesis.begin_action(step, wanted, run),
        }
    }

    async fn inject(
        &self,
        nemesis: &Nemesis,
        step: &Step<CustomFault>,
        run: &mut Running,
    ) -> Result<(), ClusterError> {
        await_recovery(nemesis, &run.targets).await;
        nemesis.await_return(run).await;
        if self.0.takes_down(&step.fault) {
            run.targets.iter().for_each(|node| nemesis.cluster.excuse(node, true));
        }
        match unless_interrupted(nemesis, self.0.inject(step, &run.targets)).await {
            Err(why) if nemesis.is_disrupted(run) => {
                run.receipt.effect = Effect::seen(format!("{DISRUPTED} ({why})"));
                Ok(())
            }
            Err(why) if self.0.is_maintenance(&step.fault) => {
                (run.receipt.effect, run.was_declined) = (Effect::missing(why.to_string()), true);
                Ok(())
            }
            done => done.map_err(|why| failed("inject into", run, why)),
        }
    }

    async fn last(
        &self,
        nemesis: &Nemesis,
        step: &Step<CustomFault>,
        run: &mut Running,
        until: u64,
        stop: &CancellationToken,
    ) {
        if run.was_declined {
            return;
        }
        let mut is_first = true;
        while run.receipt.error.is_none() {
            match unless_interrupted(nemesis, self.0.observe(step, &run.targets)).await {
                _ if run.receipt.effect.seen => {}
                Ok(effect) if effect.seen || !nemesis.is_disrupted(run) => run.receipt.effect = effect,
                // Its effect went with the node before anybody could look.
                _ if is_first && nemesis.is_disrupted(run) => run.receipt.effect = Effect::seen(DISRUPTED),
                Ok(_) => {}
                Err(_) if nemesis.is_disrupted(run) => {}
                Err(why) => {
                    run.receipt.error = Some(failed("observe", run, why).to_string());
                    break;
                }
            }
            is_first = false;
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
        let mut deadline = nemesis.timeline.now() + LIMIT;
        loop {
            let expired = nemesis.timeline.now() >= deadline;
            let effect = self.0.observe(step, &run.targets).await;
            if !effect.as_ref().is_ok_and(|effect| !effect.seen) && nemesis.is_disrupted(run) {
                nemesis.await_return(run).await;
                deadline = nemesis.timeline.now() + LIMIT;
                continue;
            }
            let effect = effect.map_err(|why| failed("observe", run, why))?;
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
