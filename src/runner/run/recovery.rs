//! Starts nodes on the files of a crash image, and decides whether they have failed to recover.

use super::{Trial, all_ready, start};
use crate::{
    runner::{
        crashes::{Context, Meaning},
        doubt::{Cause, Doubt, Outage},
        explanations::{Evidence, Explanation},
        image::CrashImage,
        record::Record,
        restarts::{self, FailedRestart, Failure, STARTS},
        starts,
    },
    scenario::recovery::NodeAnomaly,
    time,
};
use hosts::Ending;
use nemesis::{NodeName, NodeState};
use std::time::Duration;

const POLL: Duration = Duration::from_millis(10);
/// The pause between starts while a lease may still last.
const PAUSE: Duration = Duration::from_millis(250);

/// Why a run from an image ended early.
pub(super) enum Setback {
    Failed(Box<FailedRestart>),
    /// Something other than the image may be the cause.
    Doubt(Doubt),
}

pub(super) struct Recovery<'a> {
    pub(super) trial: &'a Trial,
    pub(super) image: &'a CrashImage,
    /// When leases of the crashed nodes have expired.
    expired: u64,
    starts: u32,
    /// The length of each node's log before its last start.
    logged: Vec<u64>,
}

impl<'a> Recovery<'a> {
    pub(super) fn new(trial: &'a Trial, image: &'a CrashImage, leases_ns: u64) -> Self {
        // Their exits are noticed here, and a node may exit once to repair its data.
        trial.plan.nodes.iter().for_each(|node| trial.defendant.excuse(node, true));
        Recovery {
            trial,
            image,
            expired: time::now() + leases_ns,
            starts: 0,
            logged: vec![0; trial.logs.len()],
        }
    }

    /// Starts the nodes, again if one exits, until they are ready and `serve` has succeeded.
    pub(super) async fn start<F>(&mut self, serve: impl Fn() -> F) -> Result<(), Setback>
    where
        F: Future<Output = Result<(), String>>,
    {
        let Trial { plan, defendant: cluster, adapter, .. } = self.trial;
        let test = &plan.scenario;
        loop {
            let is_conclusive = time::now() >= self.expired;
            let mut is_blocked = false;
            for (at, node) in cluster.uncut().iter().enumerate() {
                if matches!(cluster.state(&node.name).await, NodeState::Dead(_)) {
                    self.logged[at] = self.log_length(at);
                    is_blocked |= restarts::has_port_in_use(node);
                }
            }
            self.starts += 1;
            start::launch(test, cluster, adapter)
                .await
                .map_err(|error| Setback::Doubt(Doubt::new(Cause::Tester, format!("{error:#}"))))?;
            let served = async {
                if !self.image.manifest.had_served {
                    // An `init` that was interrupted may fail if it is repeated, and still have done its work.
                    let _ = start::initialize(test, cluster, adapter).await;
                }
                all_ready(cluster, adapter, test.bounds.set_up.0).await.map_err(|why| why.message)?;
                serve().await
            };
            let setback = match self.until_exit(served).await {
                Ok(Ok(())) => {
                    for (at, before) in self.logged.iter().enumerate().take(plan.nodes.len()) {
                        starts::learn(self.trial, at, *before..self.log_length(at));
                    }
                    return Ok(());
                }
                Ok(Err(why)) => self.failed(0, Failure::DoesNotServe, why),
                Err(_) if !is_conclusive => {
                    time::sleep(PAUSE).await;
                    continue;
                }
                Err(_) if self.starts < STARTS => continue,
                Err((at, how)) => self.failed(at, Failure::Exits, how),
            };
            if !is_blocked {
                return Err(setback);
            }
            let why = "the nodes did not recover, but a port of theirs was in use";
            return Err(Setback::Doubt(Doubt::of_outage(Cause::Machine, Outage::Down, why)));
        }
    }

    /// Does work for which the nodes must keep running.
    pub(super) async fn watch<T>(&self, work: impl Future<Output = T>) -> Result<T, Setback> {
        self.until_exit(work).await.map_err(|(at, how)| self.failed(at, Failure::Crashes, how))
    }

    /// The result of `work`, or which node has exited and how.
    async fn until_exit<T>(&self, work: impl Future<Output = T>) -> Result<T, (usize, String)> {
        let exit = async {
            loop {
                time::sleep(POLL).await;
                if let Some(exit) = self.exited().await {
                    return exit;
                }
            }
        };
        tokio::select! {
            biased;
            done = work => self.exited().await.map_or(Ok(done), Err),
            exit = exit => Err(exit),
        }
    }

    async fn exited(&self) -> Option<(usize, String)> {
        for (at, node) in self.trial.plan.nodes.iter().enumerate() {
            if let NodeState::Dead(how) = self.trial.defendant.state(node).await {
                return Some((at, how));
            }
        }
        None
    }

    fn log_length(&self, at: usize) -> u64 {
        starts::length(&self.trial.logs[at])
    }

    /// A failure of a node. `how` is its exit, or the error of the clients.
    pub(super) fn failed(&self, at: usize, failure: Failure, how: String) -> Setback {
        let (node, manifest) = (self.trial.plan.nodes[at].clone(), &self.image.manifest);
        let new = self.log_length(at).saturating_sub(self.logged[at]);
        let log = hosts::tail_within(&self.trial.logs[at], new);
        let ending = (failure != Failure::DoesNotServe).then(|| restarts::last_ending(self.trial, &node));
        let what = match failure {
            Failure::DoesNotServe => format!("the system does not serve ({how})"),
            _ => format!("{node} exited ({how})"),
        };
        let doubt = |cause, what: String| {
            Setback::Doubt(Doubt::of_outage(cause, Outage::Down, what + &hosts::quote_log(&log)))
        };
        match (
            manifest.crashes.last(),
            Evidence::at_start(ending, &log).explanation(&manifest.harmless_lines),
        ) {
            (None, _) => doubt(Cause::System, what),
            (_, Some(Explanation { cause, words })) => {
                doubt(cause, format!("{what}, which is not counted as a violation: {words}"))
            }
            (Some(crash), None) => Setback::Failed(Box::new(FailedRestart {
                node,
                crash: crash.clone().with_kind(crash.kind.into()),
                when: manifest.triggers.last().cloned().flatten(),
                failure,
                had_served: manifest.had_served,
                starts: self.starts,
                exit: how,
                log: hosts::excerpt(&self.trial.logs[at], new),
            })),
        }
    }
}

/// Records the crashes among the exits of a run from an image, by the rules of any other run. `failed_node` has had
/// an I/O error, so it may have stopped on purpose.
pub(super) async fn classify_exits(
    trial: &Trial,
    image: &CrashImage,
    failed_node: Option<NodeName>,
    now_ns: u64,
    record: &mut Record,
) {
    let (test, harmless) = (&trial.plan.scenario, &image.manifest.harmless_lines);
    let excuses = trial.excuses();
    let context = Context { excuses: &excuses, faults: &[], allowed: &test.logs.ignore, harmless };
    trial.defendant.deaths().await;
    // A recording knows the directory of a call, but not which of its users has made it.
    let mut failed_nodes = Vec::new();
    if let Some(node) = &failed_node {
        failed_nodes = trial.defendant.nodes_on_disk_of(node).await;
    }
    for mut exit in trial.defendant.exits(0) {
        // The excuse only served to start the node again.
        exit.is_excused = false;
        let is_reported = record.failed_restarts.iter().any(|failed| failed.node == exit.node)
            || record.crashes.iter().any(|crash| crash.node == exit.node);
        if failed_nodes.contains(&exit.node) {
            if exit.ending != Ending::SEGFAULT {
                record.deliberate_exits.push(exit);
                continue;
            }
            // Its last words are probably about the injected error, which is no shortage of the machine.
            exit.tail.clear();
        }
        if let Meaning::Crash(crash) = context.meaning(now_ns, (&exit).into())
            && test.reports(NodeAnomaly::Crashed)
            && !is_reported
            && Evidence::of(&exit).explanation(harmless).is_none()
        {
            record.crashes.push(crash);
        }
    }
    // An I/O error explains the exit of its own node, and of those that cannot run without that one.
    if let Some(failed) =
        failed_node.filter(|_| record.deliberate_exits.is_empty() && record.crashes.is_empty())
    {
        for node in trial.plan.nodes.iter().filter(|node| !failed_nodes.contains(node)) {
            if let NodeState::Dead(how) = trial.defendant.state(node).await {
                let why = format!("{node} exited ({how}) after an I/O error on {failed}");
                trial.doubt(Doubt::of_outage(Cause::System, Outage::Exit(node.clone()), why));
            }
        }
    }
}
