//! The last phase of a run: ends its observers, completes the record, and closes the history.

use super::{
    Trial,
    load::{Load, Observers},
    set_up::ActiveRun,
};
use crate::{
    runner::{
        doubt::{Cause, Doubt},
        record::{LinkDelay, Record},
        responses::Responses,
        witnesses::Outages,
        worker::Shared,
    },
    scenario::retention::OldData,
    warning::Warning,
};
use std::sync::atomic::Ordering::Relaxed;

pub(super) async fn close(run: ActiveRun<'_>, load: Load, record: &mut Record) {
    let (trial, shared, is_whole) = (run.trial, &run.shared, load.is_whole());
    // A replay of selected operations leaves the others out on purpose.
    if is_whole && trial.only.is_none() {
        record.planned = shared.arrivals.planned();
        record.closed_loop = trial.plan.scenario.load.rate == 0.0;
        record.refuses_by_design.clone_from(&shared.refuses_by_design);
    }
    let Observers { sample_phase, samplers, nodes, leaders, mut tasks } = load.observers;
    let _ = sample_phase.send(None);
    samplers.join_all().await;
    if let Some(nodes) = nodes {
        let has_recovered = !record.interrupted && record.failed_restarts.is_empty() && record.hang.is_none();
        nodes.close(is_whole && has_recovered).await;
    }
    tasks.shutdown().await;
    record.leaders = std::mem::take(&mut *leaders.lock());
    note_witnesses(trial, shared);
    record.arrived = shared.arrivals.arrived();
    record.dropped_arrivals = shared.arrivals.dropped();
    record.late_starts = shared.lateness.late.load(Relaxed);
    record.latest_start_ns = shared.lateness.max_ns.load(Relaxed);
    record.links = link_delay(trial, run.probed_delay).await;
    shared.responses.iter().for_each(Responses::flush);
    record.journal_failed = shared.journal.failed();
    run.progress.phase("tearing down");
    if let Err(error) = run.writer.close() {
        trial.doubt(Doubt::new(Cause::Machine, format!("{error:#}")));
    }
    let is_wanted = trial.online || trial.plan.scenario.online || record.stopped_early;
    record.online = run.online.filter(|_| is_wanted).map(|online| online.judge.lock().finish());
}

fn note_witnesses(trial: &Trial, shared: &Shared) {
    const UNNOTICED: &str =
        "no key was known to hold a value through an outage, so a loss could have gone unnoticed";
    let seen = shared.arrivals.witnesses().map(|it| (it.vanished(), it.oldest_seen(), it.outages()));
    let Some((vanished, oldest_seen, outages)) = seen else { return };
    trial.notes.lock().vanished = vanished;
    if let Some(check) = &trial.options.expiry_check {
        check.seen.lock().learn(OldData::Witness, oldest_seen, false);
    }
    match outages {
        Outages::None | Outages::Witnessed => {}
        Outages::WithoutWitness if trial.plan.scenario.workload.expires_after.is_none() => {
            trial.doubt(Doubt::new(Cause::Tester, format!("{UNNOTICED}; use more `keys`, or more faults")));
        }
        Outages::WithoutWitness | Outages::WithoutData => trial.warn(Warning::less_coverage(UNNOTICED)),
    }
}

/// The mean over all links of how long they really kept bytes, if a delay was asked for; by the
/// links' own counters, or, where they have none, as probes found at the beginning.
async fn link_delay(trial: &Trial, probed: Option<u64>) -> Option<LinkDelay> {
    let asked = Some(trial.plan.faults.links.delay.ns()).filter(|asked| *asked > 0)?;
    let cluster = trial.defendant.clone().as_cluster();
    let (mut chunks, mut ns) = (0, 0);
    for link in nemesis::inject::all_links(cluster.nodes()) {
        let stats = cluster.link_stats(&link).await;
        chunks += stats.delayed_chunks;
        ns += stats.delayed_ns;
    }
    Some(LinkDelay { asked_ns: asked, measured_ns: ns.checked_div(chunks).or(probed).unwrap_or(0) })
}
