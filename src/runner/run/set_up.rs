//! The first phase of a run: starts the nodes, opens the history, and warms the system up.

use super::{
    Tenancy, Trial,
    agreement::Agreement,
    all_ready,
    faults::observed_nemesis,
    interrupted,
    keys::Allocator,
    preload::{preload, sample},
    replicas, shared, start, warm_up,
    watchers::{Watched, watched},
};
use crate::{
    adapter::client_number,
    exit::Refused,
    runner::{
        clock::Clock,
        crashes::ExitWatch,
        journal::{Journal, Writer},
        log_times,
        progress::Progress,
        record::Record,
        starts::{self, RestartLogs},
        witnesses::Witnesses,
        worker::{self, Connection, Shared},
    },
    scenario::Environment,
    time,
    warning::Warning,
};
use anyhow::{Result, anyhow};
use checkers::Header;
use futures_util::{FutureExt, future::join_all};
use nemesis::Nemesis;
use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};
use tokio::task::JoinSet;

/// Those of the clients that connect before the load, in the order of the clients.
pub(super) type Connections = Vec<Option<Connection>>;

/// A run whose system serves. The later phases work with these parts.
pub(super) struct ActiveRun<'a> {
    pub(super) trial: &'a Trial,
    pub(super) progress: &'a Progress,
    pub(super) shared: Arc<Shared>,
    pub(super) nemesis: Nemesis,
    pub(super) exits: Arc<ExitWatch>,
    pub(super) restart_logs: Arc<RestartLogs>,
    /// The delay that probes measured on the links, in nanoseconds.
    pub(super) probed_delay: Option<u64>,
    pub(super) online: Option<Watched>,
    pub(super) agreement: Option<Arc<Agreement>>,
    pub(super) writer: Writer,
    /// These tasks end when it is dropped.
    _node_watchers: JoinSet<()>,
}

impl ActiveRun<'_> {
    /// Notes which nodes have served again so far, after the faults that excuse them until then.
    pub(super) fn note_returns(&self) {
        let name = |node: usize| self.shared.members[node].name.to_string();
        let all =
            self.shared.service.lock().returns().map(|(step, node, ns)| ((step, name(node)), ns)).collect();
        self.trial.notes.lock().returns = all;
    }
}

/// `None` if the run was interrupted. `exit_watch` is set once the system has served, even if this fails.
pub(super) async fn prepare<'a>(
    trial: &'a Trial,
    progress: &'a Progress,
    record: &mut Record,
    exit_watch: &mut Option<Arc<ExitWatch>>,
) -> Result<Option<(ActiveRun<'a>, Connections)>> {
    let (mut interrupt, began) = (trial.interrupt.clone(), time::now());
    progress.phase("setting up");
    if trial.plan.has_surge() {
        hosts::reserve_descriptors(worker::surge::DESCRIPTORS);
    }
    let mut still_ready = Ok(());
    tokio::select! {
        biased;
        ready = start_nodes(trial) => if trial.tenancy == Tenancy::Later { still_ready = ready } else { ready? },
        node = trial.defendant.lost_node() => return Err(anyhow!("{node} was lost during set-up")),
        () = interrupted(&mut interrupt) => record.interrupted = true,
    }
    record.set_up_ns = (time::now() - began).max(trial.earlier.set_up_ns);
    record.reused_cluster = trial.tenancy == Tenancy::Later;
    // The one zero of the run: of its history, its faults, its log and its charts.
    let clock = Clock::start();
    progress.starts(clock);
    let exits = ExitWatch::new(trial.defendant.clone(), clock);
    let _node_watchers = watch_nodes(trial, &exits, clock);
    let (online, see) = watched(trial);
    let (journal, writer) = Journal::open(&trial.book, &header(trial), clock, see)?;
    if record.interrupted {
        // An empty history is judged like any other.
        return writer.close().map(|()| None);
    }
    // A reused cluster has served, so it may have crashed since its last run.
    *exit_watch = record.reused_cluster.then(|| exits.clone());
    still_ready?;
    let restart_logs = Arc::new(RestartLogs::new(trial.logs.clone()));
    let (logs, watch) = (restart_logs.clone(), exits.clone());
    let shared = Arc::new(shared(trial, &journal, clock));
    let retire_keys = super::keys::retire_at_faults(&trial.plan.scenario, &shared);
    let (excuses, served) = (trial.excuses(), Arc::downgrade(&shared));
    let nemesis = observed_nemesis(trial, &journal, clock, progress, move |notice| {
        logs.on_fault(notice);
        watch.on_fault(notice);
        retire_keys(notice);
        let Some(shared) = served.upgrade() else { return };
        if let Some(mut witnesses) = shared.arrivals.witnesses() {
            witnesses.on_fault(notice.step, &notice.kind, notice.phase, clock.now());
        }
        let service = &mut *shared.service.lock();
        if let Some(traffic) = service.traffic.as_mut().filter(|_| notice.phase == "start") {
            traffic.injections.entry(notice.step).or_insert(clock.now());
            service.shares.iter_mut().for_each(|shares| shares.on_fault());
            service.stuck_keys.on_fault();
        }
        if excuses.awaits_return(notice) {
            service.await_returns(notice.step, clock.now());
        }
    });
    // Each preloaded key would take several round trips over slow links. A simulation must keep its histories.
    let preloads = trial.plan.scenario.workload.preload > Some(0) && !trial.defendant.is_simulated();
    let mut probed_delay = if preloads { None } else { nemesis.prepare().await? };
    progress.phase("warming up");
    let (agreement, connections) = tokio::select! {
        biased;
        warm = warm_clients(trial, &shared) => {
            // Only a node that has served can crash.
            let has_served = journal.counts().ok.load(Relaxed) > 0 || {
                let notes = trial.notes.lock();
                notes.has_served || notes.preloaded > 0
            };
            *exit_watch = (record.reused_cluster || has_served).then(|| exits.clone());
            warm?
        }
        why = trial.hooks.rejected() => return Err(Refused(why).into()),
        () = interrupted(&mut interrupt) => {
            record.interrupted = true;
            return Ok(None);
        }
    };
    if preloads {
        probed_delay = nemesis.prepare().await?;
    }
    if trial.tenancy != Tenancy::Later {
        starts::learn_from_first(trial).await;
    }
    let run = ActiveRun {
        trial,
        progress,
        shared,
        nemesis,
        exits,
        restart_logs,
        probed_delay,
        online,
        agreement,
        writer,
        _node_watchers,
    };
    Ok(Some((run, connections)))
}

/// A simulation has none: it checks the nodes' own state, and its seeds must keep their histories.
fn witnesses(trial: &Trial) -> Option<Witnesses> {
    let (plan, rest) = (&trial.plan, trial.options.expiry_check.as_ref().map(|check| check.rest));
    let has_faults = !plan.schedule.steps.is_empty()
        || trial.options.pacing.is_some()
        || plan.scenario.nemesis.rounds().is_some();
    let applies = (has_faults || rest.is_some())
        && !trial.defendant.is_simulated()
        && !super::keys::retires_at_faults(&plan.scenario);
    applies.then(|| Witnesses::new(&plan.scenario, trial.notes.lock().keys.clone(), rest))?
}

/// Starts every node and waits until all can serve clients.
async fn start_nodes(trial: &Trial) -> Result<()> {
    if trial.tenancy == Tenancy::Later {
        trial.notes.lock().harmless_lines.extend(&trial.earlier.harmless_lines);
        let limit = trial.plan.scenario.bounds.set_up.0;
        return Ok(all_ready(&trial.defendant, &trial.adapter, limit).await?);
    }
    start(&trial.plan.scenario, &trial.defendant, &trial.adapter).await?;
    // In a real deployment the kernel has long since written back what the first start created.
    trial.defendant.sync_disks().await;
    Ok(())
}

/// Starts the tasks that put the nodes' logs and exits on the run's clock.
fn watch_nodes(trial: &Trial, exits: &Arc<ExitWatch>, clock: Clock) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    if !trial.logs.is_empty() {
        let live = matches!(trial.plan.scenario.cluster.on, Environment::Process | Environment::Netns);
        tasks.spawn(log_times::watch(trial.logs.clone(), clock, live).map(drop).boxed());
        // Elsewhere a look is costly, and its time matters only next to faults.
        if live || !trial.plan.schedule.steps.is_empty() {
            tasks.spawn(exits.clone().watch(Duration::from_millis(if live { 100 } else { 2_000 })).boxed());
        }
        if trial.plan.scenario.cluster.compose.is_some() {
            tasks.spawn(exits.clone().follow().boxed());
        }
    }
    tasks
}

fn header(trial: &Trial) -> Header {
    let test = &trial.plan.scenario;
    // The convergence checker expects samples from every node of the header.
    let nodes = if test.samples_replicas() { replicas(trial) } else { trial.defendant.members().to_vec() };
    let nodes: Vec<String> = nodes.iter().map(|node| node.name.to_string()).collect();
    Header::new(test.name.clone(), trial.plan.seed, trial.started.clone(), nodes)
}

/// Logs in and sends the warm-up. Returns the connections that are made early.
async fn warm_clients(trial: &Trial, shared: &Arc<Shared>) -> Result<(Option<Arc<Agreement>>, Connections)> {
    let homes: Vec<_> = trial.plan.clients.iter().map(|client| &shared.members[client.home]).collect();
    let unknown_space = trial.hooks.check_space(trial.defendant.uncut()).await.map_err(Refused)?;
    trial.hooks.log_in(&homes).await;
    let allocator = Allocator::begin(trial, shared, 0).await?;
    // Before the keys are read, which shows if these writes have reached them.
    let preloaded = preload(trial, shared, &allocator).await?;
    let keys = allocator.finish().await?;
    if let Some(mut witnesses) = witnesses(trial) {
        let test = &trial.plan.scenario;
        let reserved = witnesses.reserve(test.workload.keys.into(), warm_up::scripted_key(test, &keys));
        reserved.into_iter().for_each(|index| shared.arrivals.rest_key(index));
        shared.arrivals.keep_witnesses(witnesses);
    }
    warm_up::warm_up(trial, shared, &keys).await?;
    unknown_space.into_iter().chain(keys.warning).for_each(|it| trial.warn(Warning::information(it)));
    sample::take(trial, shared, preloaded).await;
    let agreement = Agreement::begin(trial, shared).await?;
    // Client programs take time to start, which must not be taken from the load.
    let early = trial.plan.clients.iter().filter(|_| shared.client_programs);
    let early =
        early.enumerate().map(|(i, client)| client_number::with(i, worker::connect_early(shared, client)));
    Ok((agreement, join_all(early).await))
}
