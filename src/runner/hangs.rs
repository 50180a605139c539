//! Finds a system that runs but no longer serves, although all faults are healed.
//!
//! ```text
//! healed ─ fresh connections try what worked before ─┬─ all of it succeeds ─▶ recovered
//!                                                    └─ the patience ends ─▶ Hang, with a doubt if the machine was busy
//! ```
//! A hang is a finding only if it recurs on a new cluster, which is the caller's job.

mod strain;
pub(super) mod unreadable;

use super::{
    doubt::{Cause, Doubt, Outage},
    record::Record,
    restarts::is_dead,
    run::Trial,
    service::{Access, Duty},
    worker::{HOLD_BACK, SETTLE, Shared},
};
use crate::{adapter::Session, sort::CompactSort, time};
use checkers::Meta;
use futures_util::{
    FutureExt,
    future::{BoxFuture, join_all},
};
use nemesis::{AnyKind, IoError, NodeName, Receipt, Span};
use parking_lot::Mutex;
use std::{collections::BTreeSet, time::Duration};
use strain::Strain;
use workloads::{Client, Outcome};

const SECOND: u64 = 1_000_000_000;
/// A system gets so many times its `failover` and its start-up time to recover.
const FACTOR: u64 = 3;
/// The least that it gets after a full disk. Some programs, such as MySQL, sleep for a minute before they try again.
pub(crate) const AFTER_FULL_DISK: Duration = Duration::from_secs(90);
/// The longest pause between two attempts.
const PAUSE: Duration = Duration::from_millis(500);
/// How many operations are drawn in search of a read or a write.
const DRAWS: usize = 200;
/// The most logs that a finding quotes.
const LOGS: usize = 3;

/// Reads or writes that no longer succeed.
#[derive(Clone, Debug)]
pub struct Hang {
    /// What fails, with the nodes at which it does. Without nodes, it fails at all.
    pub(crate) failing: Vec<(Access, Vec<NodeName>)>,
    /// The keys whose reads fail, if those of other keys succeed.
    pub(crate) keys: Vec<i64>,
    /// Since when it fails, and when the last fault was healed.
    pub(crate) since_ns: u64,
    pub(crate) healed_ns: u64,
    pub(crate) waited: Span,
    pub(crate) errors: Vec<String>,
    pub(crate) logs: Vec<(NodeName, String)>,
    /// Why it is no finding.
    pub(crate) doubt: Option<Doubt>,
    /// Whether it was seen on another cluster too.
    pub(crate) has_recurred: bool,
}

impl Hang {
    /// `writes fail at n2`.
    pub(crate) fn what(&self) -> String {
        let at =
            |nodes: &[NodeName]| if nodes.is_empty() { "every node".to_owned() } else { nodes.join(", ") };
        match &self.failing[..] {
            [(_, nodes)] if !self.keys.is_empty() => {
                format!("reads of acknowledged data fail at {}", at(nodes))
            }
            [(_, reading), (_, writing)] if reading == writing => {
                format!("reads and writes fail at {}", at(reading))
            }
            all => Vec::from_iter(
                all.iter().map(|(what, nodes)| format!("{} fail at {}", what.plural(), at(nodes))),
            )
            .join(" and "),
        }
    }

    /// The reason for an unknown verdict, if it is no finding.
    pub(crate) fn unconfirmed(&self) -> Option<Doubt> {
        let error = self.errors.first().map(|error| format!("; last error: {error}")).unwrap_or_default();
        let (what, waited, doubt) = (self.what(), self.waited, self.doubt.as_ref()?);
        let logs = quote_logs(&self.logs);
        let message = format!(
            "after healing {what} for {waited}, which is not counted as a violation: {doubt}{error}{logs}"
        );
        Some(Doubt::of_outage(doubt.cause, Outage::Down, message))
    }

    pub(super) fn stops_reads(&self) -> bool {
        self.failing.iter().any(|(access, _)| *access == Access::Read)
    }
}

/// Why the machine may be the reason that a system does not serve, if it is busy now.
pub(super) async fn busy_machine(trial: &Trial, record: &Record) -> Option<String> {
    Strain::default().doubt(record, trial.logs.first().and_then(|log| log.parent())).await
}

/// How long a healed system may take to serve again.
pub(super) fn patience(trial: &Trial, record: &Record) -> Duration {
    let was_full = |fault: &Receipt<AnyKind>| {
        fault.effect.seen && IoError::named(fault.kind.name()).is_some_and(IoError::is_lack_of_space)
    };
    let usual = patience_of(&trial.plan.scenario, record.set_up_ns);
    if record.all_faults().iter().any(was_full) { usual.max(AFTER_FULL_DISK) } else { usual }
}

/// The same for a system whose set-up takes so long, and whose disk was not full.
pub(crate) fn patience_of(test: &crate::scenario::Test, set_up_ns: u64) -> Duration {
    let ns = test.bounds.heal.ns().max(FACTOR.saturating_mul(test.system.failover_ns().max(set_up_ns)));
    Duration::from_millis(ns / 1_000_000)
}

/// Whether the system must serve again after the faults of this run.
fn applies(trial: &Trial, shared: &Shared, record: &Record) -> bool {
    trial.plan.scenario.checks_hangs()
        && !trial.defendant.is_simulated()
        && shared.adapter.refuses_by_design().is_none()
        && trial.excuses().are_tolerated(&record.all_faults())
}

/// Waits until the system serves what it served before the faults. Call it when they are all healed.
/// Returns `None` also if nothing can be demanded, or a node has exited.
pub(super) async fn examine(trial: &Trial, shared: &Shared, record: &Record) -> Option<Hang> {
    let faults = record.all_faults();
    let first = faults.iter().map(|fault| fault.start_ns).min().unwrap_or(u64::MAX);
    let duties = shared.service.lock().duties(shared.voters, first);
    let healed_ns = faults.iter().map(|fault| fault.end_ns).max().unwrap_or(record.load_end_ns);
    // What succeeded in the last second of the load need not be tried again.
    let since = record.load_end_ns.saturating_sub(SECOND);
    let since = if faults.is_empty() { since } else { since.max(healed_ns) };
    let unmet = || shared.service.lock().unmet(&duties, since);
    if !applies(trial, shared, record) || unmet().is_empty() {
        return None;
    }
    let (patience, mut strain) = (patience(trial, record), Strain::default());
    let is_owed = |node: usize, access: Access| {
        unmet().iter().any(|it| it.0 == access && it.1.is_none_or(|at| at == node))
    };
    let steps = trial.steps();
    // After an I/O error a node may refuse to serve until it is restarted. It must answer, though.
    let has_failed_call = |fault: &&Receipt<AnyKind>| {
        fault.effect.seen && steps.get(fault.step).is_some_and(|step| step.fault.io_error().is_some())
    };
    let may_refuse = Mutex::new(BTreeSet::from_iter(
        faults.iter().filter(has_failed_call).flat_map(|it| it.targets.clone()),
    ));
    let on_refusal = || {
        let nodes = std::mem::take(&mut *may_refuse.lock());
        async move {
            for node in nodes.iter().map(|node| NodeName::from(node.as_str())) {
                // If this fails, the node is found dead or still refusing.
                let _ = trial.defendant.kill(&node).await.and(trial.defendant.start(&node).await);
            }
        }
        .boxed()
    };
    let attempts = (0..shared.voters).flat_map(|node| [(node, Access::Read), (node, Access::Write)]);
    let attempts = join_all(attempts.map(|(node, access)| {
        keep_trying(shared, node, access, patience, move || is_owed(node, access), &on_refusal)
    }));
    tokio::select! {
        biased;
        _ = attempts => return None,
        () = exit(trial) => return None,
        () = strain.watch(patience) => {}
    }
    let mut unmet = unmet();
    unmet.retain(|duty| !shared.service.lock().errors(&[*duty]).is_empty());
    let (since_ns, errors, backlog) = {
        let service = shared.service.lock();
        (unmet.iter().map(|duty| service.last(*duty)).min()?, service.errors(&unmet), service.backlog())
    };
    // If the last success was just before a fault, the failures began with that fault.
    let starts = faults.iter().map(|fault| fault.start_ns);
    let since_ns =
        starts.filter(|start| (since_ns..since_ns + SECOND).contains(start)).min().unwrap_or(since_ns);
    let doubt = match Duration::from_nanos(backlog) > patience {
        _ if trial.plan.has_surge() => {
            Some(Doubt::new(Cause::System, "a surge may have left the system overloaded"))
        }
        true => Some(Doubt::new(
            Cause::Tester,
            "the system may still be working off requests that timed out; lower the rate",
        )),
        false => strain
            .doubt(record, trial.logs.first().and_then(|log| log.parent()))
            .await
            .map(|why| Doubt::new(Cause::Machine, why)),
    };
    let failing = failing(shared, &unmet);
    let logs = logs(trial, &failing).await;
    Some(Hang {
        failing,
        keys: Vec::new(),
        since_ns,
        healed_ns,
        waited: Span(patience),
        errors,
        logs,
        doubt,
        has_recurred: false,
    })
}

/// Sends reads or writes to one node for as long as they are owed, each on a new connection. Their
/// timeouts grow, so that a slow answer counts too. `on_refusal` runs after each error that is no timeout.
async fn keep_trying<'a>(
    shared: &Shared,
    node: usize,
    access: Access,
    patience: Duration,
    is_owed: impl Fn() -> bool,
    on_refusal: &(dyn Fn() -> BoxFuture<'a, ()> + Sync),
) {
    let (mut limit, mut pause, name) = (shared.op_timeout, HOLD_BACK, &shared.members[node].name);
    for attempt in (0..).take_while(|_| is_owed()) {
        let mut session = shared.session(shared.new_process(), node, false);
        (session.op_timeout, session.attempt_timeout) = (limit, limit);
        let began = shared.clock.now();
        let error = match shared.connect(&session).await {
            Err(why) => Some(format!("connecting to {name}: {why}")),
            Ok(mut client) => match send(shared, &mut *client, &session, access, attempt % 2 == 1).await {
                Some(result) => result.err(),
                None if attempt == 0 => return,
                None => {
                    time::sleep(pause).await;
                    continue;
                }
            },
        };
        let now = shared.clock.now();
        let Some(error) = error else {
            return shared.service.lock().succeeded(access, Some(node), began, now);
        };
        shared.service.lock().failed(access, node, hosts::secrets::mask_output(&error).into_owned());
        if Duration::from_nanos(now - began) >= limit {
            limit = (2 * limit).min(patience / 3).max(limit);
        } else if Duration::from_nanos(now - began) < limit * 9 / 10 {
            on_refusal().await;
        }
        time::sleep(pause).await;
        pause = PAUSE.min(pause + pause / 4);
    }
}

/// Sends the workload's next read or write. It may need the operations before it, such as a write to its key,
/// so `in_order` sends those too. `None` if one of them failed, or there is no such operation.
async fn send(
    shared: &Shared,
    client: &mut dyn Client,
    session: &Session,
    access: Access,
    in_order: bool,
) -> Option<Result<(), String>> {
    let (process, name) = (session.process, &session.home.name);
    let meta = || Meta { node: Some(name.clone()), phase: Some(SETTLE.into()), ..Meta::default() };
    for op in (0..DRAWS).map(|_| shared.arrivals.any(process, name)) {
        if shared.access(&op) != access {
            if in_order && !matches!(shared.ask(client, process, op, meta()).await, Outcome::Ok(..)) {
                return None;
            }
            continue;
        }
        let kind = op.f().to_owned();
        if let Outcome::Fail(why) | Outcome::Info(why) =
            shared.ask_within(client, process, op, meta(), session.op_timeout).await
        {
            return Some(Err(format!("{kind} at {name}: {why}")));
        }
        if let Some(parting) = shared.arrivals.parting(process) {
            shared.ask(client, process, parting, meta()).await;
        }
        return Some(Ok(()));
    }
    None
}

/// Returns when a node is not running.
async fn exit(trial: &Trial) {
    loop {
        time::sleep(PAUSE).await;
        for node in trial.defendant.uncut() {
            if is_dead(trial, node).await && !trial.defendant.is_restarting(&node.name) {
                return;
            }
        }
    }
}

fn failing(shared: &Shared, unmet: &[Duty]) -> Vec<(Access, Vec<NodeName>)> {
    let of = |duties: &[Duty]| {
        let nodes = duties.iter().filter_map(|(_, node)| Some(shared.members[(*node)?].name.clone()));
        (duties[0].0, nodes.filter(|_| duties.len() < shared.voters || shared.voters == 1).collect())
    };
    unmet.chunk_by(|a, b| a.0 == b.0).map(of).collect()
}

/// The ends of the logs of the nodes that fail, and then of those behind them. If none is named, any may fail.
pub(super) async fn logs(trial: &Trial, failing: &[(Access, Vec<NodeName>)]) -> Vec<(NodeName, String)> {
    let fails = |name: &NodeName| {
        failing.is_empty() || failing.iter().any(|(_, nodes)| nodes.is_empty() || nodes.contains(name))
    };
    if trial.defendant.is_simulated() {
        return Vec::new();
    }
    let (serving, mut logs) = (trial.plan.scenario.client_nodes(), Vec::new());
    let nodes = trial.defendant.uncut().iter().enumerate();
    for (_, node) in nodes.filter(|(at, node)| fails(&node.name) || !serving.contains(at)) {
        trial.defendant.fetch_log(node).await;
        logs.push((node.name.clone(), trial.defendant.log_tail(node)));
    }
    logs.retain(|(_, log)| !log.is_empty());
    logs.compact_sort_by_key(|(name, _)| !fails(name));
    logs.truncate(LOGS);
    logs
}

/// The ends of several logs, for the end of a message.
pub(super) fn quote_logs(logs: &[(NodeName, String)]) -> String {
    let quote = |(node, log): &(NodeName, String)| {
        log.lines().fold(format!("\n  the end of the log of {node}:"), |all, line| all + "\n    " + line)
    };
    logs.iter().map(quote).collect()
}
