//! Finds out whether a node that exited after a crash can be started at all.
//!
//! ```text
//! all is healed, n1 is dead ─ start ─ exits ─ pause ─ start ─ exits ─ … until `failover` has passed ─▶ FailedRestart
//!                                       └ serves: no finding
//! ```
//! A correct node may exit once to repair its data, or until a lease of its previous process has
//! expired. So two starts in a row must fail, the last one `failover` after the crash.

mod rules;

use crate::{
    adapter::Node,
    runner::{
        clock::Clock,
        doubt::{Cause, Doubt, Outage},
        explanations::{Evidence, Explanation},
        record::Record,
        run::Trial,
    },
    scenario::recovery::NodeAnomaly,
    time,
};
use futures_util::future::join_all;
use hosts::Ending;
use nemesis::{AnyKind, Nemesis, NodeName, NodeState, Receipt, Trigger};
use std::{io::ErrorKind, net::TcpListener, time::Duration};

const POLL: Duration = Duration::from_millis(50);
/// How long a node must stay up after its first answer.
const STABLE: u64 = 1_000_000_000;
/// The pause between two starts doubles within these bounds.
const PAUSES: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(4));
/// So many starts in a row must fail.
pub(super) const STARTS: u32 = 2;

/// How a node fails to recover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// At every start.
    Exits,
    /// It starts, answers, and then exits.
    Crashes,
    DoesNotServe,
}

/// A node that does not recover from a crash.
#[derive(Clone, Debug)]
pub struct FailedRestart {
    pub(crate) node: NodeName,
    pub(crate) crash: Receipt<AnyKind>,
    /// The event at which it crashed, if that was triggered.
    pub(crate) when: Option<Trigger>,
    pub(crate) failure: Failure,
    /// Whether the system had served before the crash.
    pub(crate) had_served: bool,
    /// How many starts failed in a row.
    pub(crate) starts: u32,
    /// How the last one ended, or the clients' error.
    pub(crate) exit: String,
    pub(crate) log: String,
}

/// Returns a node that has exited after a crash, if the rest of the load would then test nothing:
/// it was the only node, or triggers wait for it. Otherwise never returns.
pub(super) async fn exit_after_crash(trial: &Trial, nemesis: &Nemesis) -> NodeName {
    let in_vain = trial.plan.nodes.len() == 1 || trial.tripwire.is_some();
    let excuses = trial.excuses();
    if !in_vain || trial.defendant.is_simulated() || !excuses.has_none() {
        return std::future::pending().await;
    }
    loop {
        time::sleep(4 * POLL).await;
        if let Some(node) = nemesis.exited_after_crash().await.filter(|it| !trial.defendant.is_restarting(it))
        {
            return node;
        }
    }
}

/// A node that has not recovered from a crash.
struct Suspect<'a> {
    at: usize,
    node: &'a Node,
    crash: &'a Receipt<AnyKind>,
    /// The starts in a row that failed with no other cause in sight.
    failures: u32,
    outcome: Outcome,
}

enum Outcome {
    /// It serves, or at least runs.
    Runs,
    Exited {
        how: String,
        log: String,
    },
    /// It exited, perhaps for this reason.
    Excused {
        why: Explanation,
        log: String,
    },
}

/// Starts the nodes that have exited since a crash again, and records those that always exit. Call it
/// when all faults are healed and the cluster does not serve.
pub(super) async fn examine(trial: &Trial, clock: Clock, record: &mut Record) {
    let (cluster, faults) = (&trial.defendant, record.all_faults());
    if cluster.is_simulated() || cluster.deaths().await.is_empty() {
        return;
    }
    let firing = |step: usize| record.triggers.fired.iter().find(|firing| firing.step == step);
    let (excuses, mut suspects) = (trial.excuses(), Vec::new());
    for (at, node) in cluster.uncut().iter().enumerate() {
        let only_connects = cluster.only_connects(&node.name);
        let crash =
            rules::fatal_crash(&node.name, only_connects, &excuses, &faults, |step| firing(step).is_some());
        suspects.extend(crash.map(|crash| Suspect { at, node, crash, failures: 0, outcome: Outcome::Runs }));
    }
    let Some(last_crash) = suspects.iter().map(|suspect| suspect.crash.start_ns).max() else { return };
    let expired = last_crash + trial.plan.scenario.system.failover_ns();
    let deadline = expired.max(clock.now()) + trial.plan.scenario.bounds.heal.ns();
    let mut pause = PAUSES.0;
    let mut conclusive = false;
    for round in 1.. {
        conclusive = clock.now() >= expired;
        // Other nodes may have exited for want of a suspect, and a suspect may need them.
        for (at, node) in cluster.uncut().iter().enumerate() {
            if suspects.iter().all(|suspect| suspect.at != at) && is_dead(trial, node).await {
                let _ = cluster.start(&node.name).await;
            }
        }
        join_all(suspects.iter_mut().map(|suspect| suspect.attempt(trial, clock, deadline))).await;
        let open = |suspect: &Suspect<'_>| match suspect.outcome {
            Outcome::Runs => false,
            Outcome::Exited { .. } => !conclusive || suspect.failures < STARTS,
            Outcome::Excused { .. } => !conclusive || round <= 2 * STARTS,
        };
        if !suspects.iter().any(open) || clock.now() >= deadline {
            break;
        }
        let left = Duration::from_nanos(expired.saturating_sub(clock.now()));
        time::sleep(pause.min(left).max(PAUSES.0)).await;
        pause = PAUSES.1.min(2 * pause);
    }
    let mut failed = Vec::new();
    for Suspect { node, crash, failures, outcome, .. } in suspects {
        match outcome {
            Outcome::Exited { how, log } if conclusive && failures >= STARTS => failed.push(FailedRestart {
                node: node.name.clone(),
                crash: crash.clone(),
                when: firing(crash.step).map(|firing| firing.when.clone()),
                failure: Failure::Exits,
                had_served: true,
                starts: failures,
                exit: how,
                log,
            }),
            Outcome::Excused { why: Explanation { cause, words }, log } => {
                let (name, log) = (&node.name, hosts::quote_log(&log));
                let message =
                    format!("{name} does not restart, which is not counted as a violation: {words}{log}");
                let outage = trial.plan.scenario.reports(NodeAnomaly::DoesNotRestart).then_some(Outage::Down);
                trial.doubt(Doubt { cause, message, outage });
            }
            Outcome::Exited { .. } | Outcome::Runs => {}
        }
    }
    record.failed_restarts = failed;
}

/// Also finds connections in TIME_WAIT, if the node did not set `SO_REUSEADDR`. An address of another
/// host or namespace cannot be tried; there the node's log has to tell.
pub(super) fn has_port_in_use(node: &Node) -> bool {
    let in_use =
        |address| TcpListener::bind(address).is_err_and(|error| error.kind() == ErrorKind::AddrInUse);
    node.ports.values().any(in_use)
}

/// How a node that is dead has ended.
pub(super) fn last_ending(trial: &Trial, node: &NodeName) -> Ending {
    trial.defendant.exits(0).iter().rfind(|exit| exit.node == *node).map_or(Ending::Other, |exit| exit.ending)
}

pub(super) async fn is_dead(trial: &Trial, node: &Node) -> bool {
    matches!(trial.defendant.state(&node.name).await, NodeState::Dead(_))
}

impl Suspect<'_> {
    /// Starts the node if it is dead, and waits until it serves or exits.
    async fn attempt(&mut self, trial: &Trial, clock: Clock, deadline: u64) {
        let (cluster, name) = (&trial.defendant, &self.node.name);
        // Only a start whose circumstances are known can count.
        let obstacle = match is_dead(trial, self.node).await {
            false => Some((Cause::System, "it exited by itself after it had started")),
            true if !self.has_its_peers(trial).await => {
                Some((Cause::System, "it may need other nodes, which do not serve"))
            }
            true => has_port_in_use(self.node).then_some((Cause::Machine, "a port of it is in use")),
        };
        let obstacle = obstacle.map(|(cause, words)| Explanation::new(cause, words));
        let logged = self.log_length(trial).await;
        let exit = match cluster.start(name).await {
            Ok(()) => self.exit(trial, clock, deadline).await.ok_or(Outcome::Runs),
            Err(_) => {
                let why = Explanation::new(Cause::Tester, "the tester could not start it");
                Err(Outcome::Excused { why, log: String::new() })
            }
        };
        self.outcome = match exit {
            Ok(how) => {
                let new = self.log_length(trial).await.saturating_sub(logged);
                let log = trial.logs.get(self.at).map(|log| hosts::tail_within(log, new)).unwrap_or_default();
                let evidence = Evidence::at_start(Some(last_ending(trial, name)), &log);
                match obstacle.or(evidence.explanation(&trial.notes.lock().harmless_lines)) {
                    Some(why) => Outcome::Excused { why, log },
                    None => Outcome::Exited {
                        how,
                        log: trial.logs.get(self.at).map_or(log, |file| hosts::excerpt(file, new)),
                    },
                }
            }
            Err(outcome) => outcome,
        };
        self.failures = if let Outcome::Exited { .. } = self.outcome { self.failures + 1 } else { 0 };
    }

    /// How the node exits, unless it serves or still runs at the deadline.
    async fn exit(&self, trial: &Trial, clock: Clock, mut deadline: u64) -> Option<String> {
        loop {
            if let NodeState::Dead(how) = trial.defendant.state(&self.node.name).await {
                return Some(how);
            }
            if clock.now() >= deadline {
                return None;
            }
            if trial.defendant.answers(&self.node.name).await {
                deadline = deadline.min(clock.now() + STABLE);
            }
            time::sleep(POLL).await;
        }
    }

    /// Backing roles were first started without the nodes that clients talk to, so they do not need those.
    async fn has_its_peers(&self, trial: &Trial) -> bool {
        let (test, nodes) = (&trial.plan.scenario, trial.defendant.uncut());
        let (equals, front) = (test.roles().is_empty(), test.client_nodes());
        let needed =
            |at: &usize| *at != self.at && (equals || front.contains(&self.at) || !front.contains(at));
        let answers = (0..nodes.len()).filter(needed).map(|at| trial.defendant.answers(&nodes[at].name));
        let answers = join_all(answers).await;
        rules::has_its_peers(answers.len(), answers.iter().filter(|answers| **answers).count(), equals)
    }

    async fn log_length(&self, trial: &Trial) -> u64 {
        trial.defendant.fetch_log(self.node).await;
        trial.logs.get(self.at).map_or(0, |log| super::starts::length(log))
    }
}
