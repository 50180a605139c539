//! The third phase of a run: heals all faults, waits for the recovery, and takes the final reads.

use super::{
    Trial, all_ready, earlier_data, exits, interrupted,
    load::{End, Load},
    preload::sample,
    readiness::all_healthy,
    set_up::ActiveRun,
    settling::{loss_wait, note_awaited, read_final_state, wait_for_probes},
};
use crate::{
    runner::{
        deviations,
        doubt::{Cause, Doubt, Outage},
        hangs,
        journal::Book,
        progress::Progress,
        record::Record,
        restarts,
        worker::{self, Shared},
    },
    scenario::{bounds::Extensible, recovery::NodeAnomaly},
    time,
    warning::Warning,
};
use checkers::{Kind, Meta, Op, Process, Validity, properties::Waited};
use std::{sync::Arc, time::Duration};
use tokio::sync::watch;

pub(super) async fn heal(run: &ActiveRun<'_>, load: &Load, record: &mut Record) {
    let ActiveRun { trial, progress, shared, .. } = run;
    progress.phase("healing");
    run.note_returns();
    deviations::note(trial, &run.nemesis, record);
    run.restart_logs.learn(trial, shared, &run.exits, record);
    let (errors, faults) = (run.nemesis.heal_everything().await, record.all_faults());
    if errors.is_empty() && !faults.iter().any(|fault| fault.unhealed) {
        // A judge that has only the history needs this.
        let value = serde_json::json!({"faults": faults.len()});
        let op = Op::Custom { f: checkers::convergence::HEALED.into(), key: None, value };
        shared.journal.record(Process::Observer, Kind::Info, op, None, Meta::default());
    }
    errors.iter().for_each(|e| trial.doubt(Doubt::new(Cause::Tester, format!("healing: {e}"))));
    if !matches!(load.end, End::Planned | End::Exited(_)) {
        return;
    }
    let last_fault = faults.iter().map(|fault| fault.end_ns).max().unwrap_or(0);
    let watched = (!load.observers.samplers.is_empty()).then_some((&load.observers.sample_phase, last_fault));
    let recovery = async {
        let healthy = all_healthy(&*trial.defendant, &trial.plan.scenario.bounds, Extensible::Heal).await;
        let unstable = exits::await_stability(trial, &run.exits).await;
        if load.is_whole() && errors.is_empty() {
            record.hang = hangs::examine(trial, shared, record).await;
        }
        let checks = async {
            aftermath(trial, progress, shared, watched, record).await;
            if let Some(agreement) = run.agreement.as_ref().filter(|_| !record.lost_progress) {
                progress.phase("comparing replicas");
                agreement.conclude(trial).await;
            }
        };
        tokio::select! {
            biased;
            () = checks => {}
            () = exits::lasting_crash(trial, &run.exits, &faults) => {
                worker::note_cut_short(shared);
                record.lost_progress = true;
            }
        }
        if let Some(why) = unstable.or(healthy.err()).filter(|_| !record.lost_progress) {
            record.lost_progress = true;
            trial.doubt(why.reworded(|why| format!("after healing: {why}")));
        }
        if record.lost_progress && errors.is_empty() {
            trial.defendant.end_restarts().await;
            restarts::examine(trial, shared.clock, record).await;
        }
    };
    let mut interrupt = trial.interrupt.clone();
    tokio::select! {
        biased;
        _ = trial.defendant.lost_node() => {}
        () = recovery => return,
        () = interrupted(&mut interrupt) => record.interrupted = true,
    }
    worker::note_cut_short(shared);
}

/// After the faults: the cluster must recover, serve every kind of operation again, and be read
/// through every node. If replicas are `watched`, with the phase of their samples and the time of
/// the last fault, they are left alone as soon as that was seen.
async fn aftermath(
    trial: &Trial,
    progress: &Progress,
    shared: &Arc<Shared>,
    watched: Option<(&watch::Sender<Option<&'static str>>, u64)>,
    record: &mut Record,
) {
    let bounds = &trial.plan.scenario.bounds;
    record.lost_progress = record.hang.is_some();
    match &record.hang {
        // The final reads may still show a loss.
        Some(hang) if !hang.stops_reads() => {}
        Some(_) => return,
        None => {
            if let Err(why) = all_ready(&trial.defendant, &trial.adapter, bounds.heal.0).await {
                record.lost_progress = true;
                return trial.doubt(why.reworded(|why| format!("after healing: {why}")));
            }
            progress.phase("settling");
            let failures = settle(trial, shared, watched.map(|(_, last_fault)| last_fault)).await;
            record.lost_progress = !failures.is_empty();
            if record.lost_progress {
                note_lost_service(trial, failures).await;
            } else {
                note_raised_errors(trial, shared, record).await;
            }
        }
    }
    progress.phase("final reads");
    if let Some((phase, _)) = watched {
        if wait_for_probes(trial, shared).await == Some(false) {
            return;
        }
        let _ = phase.send(Some(worker::FINAL));
        agreement(trial, progress).await;
        return sample::check(trial, shared, record).await;
    }
    let scenario = &trial.plan.scenario;
    let rest = scenario.workload().rest().max(scenario.profile().rest);
    time::sleep(rest).await;
    if let Err(why) = trial.hooks.quiesce(rest, bounds.heal.0).await {
        return trial.doubt(Doubt::new(Cause::System, why));
    }
    read_final_state(trial, progress, shared, record).await;
    sample::check(trial, shared, record).await;
    earlier_data::check(trial, shared).await;
}

/// Notes it if clearly more operations keep failing than before the faults.
async fn note_raised_errors(trial: &Trial, shared: &Shared, record: &Record) {
    let (test, faults) = (&trial.plan.scenario, record.all_faults());
    let span = faults.iter().map(|it| it.start_ns).min().zip(faults.iter().map(|it| it.end_ns).max());
    let Some((start, end)) = span.filter(|_| !trial.defendant.is_simulated()) else { return };
    let allowed =
        test.objectives.availability.recover_within.map_or(Duration::ZERO, |it| Duration::from_nanos(it.0));
    let pace = (test.load.rate, hangs::patience(trial, record).max(allowed));
    let is_search = trial.options.pacing.is_some();
    let raised = match worker::raised_errors::examine(shared, start..end, pace, !is_search).await {
        None => worker::raised_errors::examine_keys(shared, pace).await,
        raised => raised,
    };
    trial.notes.lock().raised_errors =
        raised.map(|what| format!("{what}; if it needs longer, raise `bounds.heal`"));
}

/// Sends every kind of operation until it succeeds, and says which did not. Watched replicas are spared
/// the kinds that have succeeded since `last_fault`.
async fn settle(trial: &Trial, shared: &Arc<Shared>, last_fault: Option<u64>) -> Vec<String> {
    let limit = trial.plan.scenario.bounds.heal;
    let mut kinds = trial.plan.scenario.operations();
    kinds.extend(shared.arrivals.has_writing_txns().then_some(Op::WRITING_TXN));
    if let Some(last_fault) = last_fault {
        // What is written now puts off the moment from which on replicas are left alone.
        kinds.retain(|kind| !shared.arrivals.succeeded(kind, last_fault));
    }
    let failed =
        worker::each_kind(shared.clone(), worker::SETTLE, &kinds, shared.clock.now() + limit.ns()).await;
    let reason = |f| format!("after healing no {f} succeeded within {limit}{}", shared.last_error(f));
    failed.into_iter().map(reason).collect()
}

/// Notes the kinds of operation that no longer succeed. The last one has the logs of the nodes.
async fn note_lost_service(trial: &Trial, mut failures: Vec<String>) {
    let logs = hangs::quote_logs(&hangs::logs(trial, &[]).await);
    let last = failures.pop().unwrap_or_default();
    failures.into_iter().for_each(|why| trial.doubt(Doubt::new(Cause::System, why)));
    let outage = trial.plan.scenario.reports(NodeAnomaly::DoesNotRecover).then_some(Outage::Down);
    trial.doubt(Doubt { cause: Cause::System, message: last + &logs, outage });
}

/// Waits until replicas have converged, or have diverged for good, or the bound for final reads is
/// up. What decides is the checker itself, on what was written down so far. If effects may be late,
/// a violation is given all of `bounds.settle` to go away.
async fn agreement(trial: &Trial, progress: &Progress) {
    let (started, mut limit) = (time::now(), trial.plan.scenario.bounds.final_reads.ns());
    let (least, bound) = loss_wait(trial).unzip();
    let mut pause = Duration::from_millis(200);
    while time::now() - started < limit {
        let (book, plan, look) = (trial.book.clone(), trial.plan.clone(), time::now());
        let check = trial.checks.convergence;
        let judged = time::busy(move || check(&plan, &book));
        let (validity, waited) = (judged.await.flatten(), look - started);
        match (validity, least) {
            (Some(Validity::Invalid), Some(least)) if waited < least => {
                note_awaited(trial, progress, Some(waited));
                limit = limit.max(least.saturating_add(trial.plan.scenario.bounds.final_reads.ns()));
                pause = Duration::from_secs(1);
            }
            (Some(Validity::Invalid), Some(_)) => {
                let unchanged = trial.plan.scenario.bounds.stand_still.ns().min(waited);
                let notes = &mut *trial.notes.lock();
                notes.settling.given_up = Some(Waited::new(false, waited, unchanged).with_bound(bound));
                notes.settling.awaited_ns = None;
                return notes.warnings.extend(notes.settling.loss_in_words().map(Warning::information));
            }
            (Some(Validity::Valid | Validity::Invalid), _) => {
                let settling = &mut trial.notes.lock().settling;
                return settling.last_effect_ns = settling.awaited_ns.take();
            }
            _ => {}
        }
        // The longer the history, the less often it is looked at. In virtual time a look takes
        // none.
        if let Book::Memory(_) = trial.book {
            pause += pause / 4;
        }
        time::sleep(pause.max(Duration::from_nanos(time::now() - look))).await;
    }
}
