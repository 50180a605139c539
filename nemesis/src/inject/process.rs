//! Kill, pause, restart, stop, power failure, torn write: what is done to a node's process.
//!
//! A kill is not a power failure: what a killed process has written, the kernel keeps. Only a power
//! failure loses what was not synced, and it has an effect only if there was something to lose.

use super::{Effect, MS, Nemesis, Running, all_of};
use crate::{
    NodeName,
    cluster::{Capability, ClusterError, NodeState},
    fault::FaultKind,
    kind::{Kind, Method},
    schedule::Step,
};
use async_trait::async_trait;
use futures_util::future::join_all;

pub(crate) const KILL: Kind = Kind {
    name: "kill",
    doc: "SIGKILL the target's process group; started again when the interval ends",
    needs: Some(Capability::Processes),
    takes: &[],
    mistake: |_| None,
    takes_down: true,
    damages: false,
    method: &Processes,
};
pub(crate) const PAUSE: Kind =
    Kind { name: "pause", doc: "SIGSTOP the target; SIGCONT when the interval ends", ..KILL };
pub(crate) const RESTART: Kind = Kind {
    name: "restart",
    doc: "SIGTERM the target and start it again as soon as it is gone; node by node with rolling: 2s",
    ..KILL
};
pub(crate) const STOP: Kind = Kind {
    name: "stop",
    doc: "SIGTERM the target, for a graceful shutdown; started again when the interval ends",
    ..KILL
};
pub(crate) const POWER_FAILURE: Kind = Kind {
    name: "power-failure",
    doc: "kill the target and lose what it had not synced; start it when the interval ends",
    needs: Some(Capability::PowerFailure),
    ..KILL
};
pub(crate) const TORN_WRITE: Kind = Kind {
    name: "torn-write",
    doc: "a power failure that loses only some of the sectors that were not synced",
    ..POWER_FAILURE
};

/// A pause shorter than this is not probed by a request, which would outlast it.
const PROBE_FROM: u64 = 600 * MS;
/// How long a node may take to stop after SIGSTOP.
const STOPS_WITHIN: u64 = 1000 * MS;

/// The state of a node that was told to pause. A thread that was waiting for a tracer or in a held call has to
/// be scheduled once more before it stops, so the kernel may still report it as running.
async fn state_after_pause(nemesis: &Nemesis, node: &NodeName, deadline: u64) -> NodeState {
    loop {
        let state = nemesis.cluster.state(node).await;
        if state != NodeState::Running || nemesis.timeline.now() >= deadline {
            return state;
        }
        nemesis.timeline.sleep_until(nemesis.timeline.now() + 5 * MS).await;
    }
}

/// How each of these nodes has ended, if none of them is left for a signal to end.
async fn earlier_ends(nemesis: &Nemesis, nodes: &[NodeName]) -> Option<Vec<String>> {
    let mut ends = Vec::new();
    for node in nodes {
        let NodeState::Dead(how) = nemesis.cluster.state(node).await else { return None };
        ends.push(format!("{node} was already down ({how})"));
    }
    Some(ends)
}

struct Processes;

#[async_trait]
impl Method for Processes {
    async fn inject(&self, nemesis: &Nemesis, step: &Step, run: &mut Running) -> Result<(), ClusterError> {
        let c = &nemesis.cluster;
        if step.fault.fault.is_crash() {
            nemesis.crashed.lock().extend(run.targets.iter().cloned());
        }
        // A power failure still takes the unsynced writes of a node that is down.
        if step.fault.fault.ends_process() && !step.fault.fault.cuts_power() {
            run.already_down = earlier_ends(nemesis, &run.targets).await.unwrap_or_default();
        }
        match step.fault.fault {
            FaultKind::Pause => all_of(run.targets.iter().map(|x| c.pause(x)).collect()).await,
            FaultKind::Restart | FaultKind::Stop => {
                all_of(run.targets.iter().map(|x| c.stop(x)).collect()).await?;
                for node in &run.targets {
                    match c.state(node).await {
                        NodeState::Dead(how) => run.lost.push(format!("{node} {how}")),
                        other => run.receipt.error = Some(format!("{node} is {other:?} after SIGTERM")),
                    }
                }
                if step.fault.fault == FaultKind::Stop {
                    return Ok(());
                }
                all_of(run.targets.iter().map(|x| c.start(x)).collect()).await
            }
            FaultKind::PowerFailure | FaultKind::TornWrite => {
                let torn = (step.fault.fault == FaultKind::TornWrite).then_some(step.choice);
                run.machines.retain(|nodes| nodes.iter().any(|node| run.targets.contains(node)));
                let lost = join_all(run.machines.iter().map(|x| c.power_failure_of_all(x, torn))).await;
                for (nodes, lost) in run.machines.iter().zip(lost) {
                    let (node, (bytes, words)) = (nodes.join(" "), lost?);
                    match bytes {
                        0 => run.unlost.push(format!("{node} lost {words}")),
                        _ => run.lost.push(format!("{node} lost {words}")),
                    }
                }
                Ok(())
            }
            _ => all_of(run.targets.iter().map(|x| c.kill(x)).collect()).await,
        }
    }

    async fn observe_early(&self, nemesis: &Nemesis, step: &Step, run: &mut Running, until: u64) {
        let (mut seen, mut missing) = (Vec::new(), std::mem::take(&mut run.already_down));
        let kind = step.fault.fault;
        let deadline = until.min(run.receipt.start_ns + STOPS_WITHIN);
        for node in &run.targets {
            let state = match kind {
                FaultKind::Pause => state_after_pause(nemesis, node, deadline).await,
                _ => nemesis.cluster.state(node).await,
            };
            match (kind, &state) {
                (_, NodeState::Dead(how)) if kind.is_crash() => {
                    seen.push(format!("{node} {how}"));
                }
                (FaultKind::Restart, NodeState::Running) | (FaultKind::Stop, NodeState::Dead(_)) => {}
                (FaultKind::Pause, NodeState::Paused) => {
                    let probe = until.saturating_sub(nemesis.timeline.now()) >= PROBE_FROM
                        && !nemesis.cluster.only_connects(node);
                    if probe && nemesis.cluster.answers(node).await {
                        missing.push(format!("{node} is stopped, yet it answers"));
                    } else {
                        let silent = if probe { " and does not answer" } else { "" };
                        seen.push(format!("{node} is stopped{silent}"));
                    }
                }
                _ => missing.push(format!("{node} is {state:?}")),
            }
        }
        if kind.cuts_power() && run.lost.is_empty() {
            missing.append(&mut run.unlost);
        }
        seen.append(&mut run.lost);
        run.conclude(seen, missing);
    }

    async fn heal(&self, nemesis: &Nemesis, step: &Step, run: &mut Running) -> Result<(), ClusterError> {
        let c = &nemesis.cluster;
        match step.fault.fault {
            FaultKind::Pause => all_of(run.targets.iter().map(|x| c.resume(x)).collect()).await,
            FaultKind::Restart => Ok(()),
            _ => all_of(run.targets.iter().map(|x| c.start(x)).collect()).await,
        }
    }

    async fn healed(&self, nemesis: &Nemesis, _: &Step, run: &mut Running) -> Result<Effect, String> {
        let answers = nemesis.answers_again(run).await;
        // A node that has exited will not answer, however long it is waited for.
        for node in run.targets.iter().filter(|_| answers.is_err() && !nemesis.cluster.is_simulated()) {
            if let Some(how) = nemesis.exit_of(node).await {
                return Ok(Effect::missing(format!("{node} exited ({how})")));
            }
        }
        answers
    }
}
