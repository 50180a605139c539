//! Waits for asynchronous work: polls the `settled` probes, and decides for how long the final reads are repeated.

use super::Trial;
use crate::{
    runner::{
        doubt::{Cause, Doubt, Outage},
        hangs::unreadable::{self, Suspects},
        journal::Book,
        options::Waits,
        progress::Progress,
        record::Record,
        witnesses::effects::{Effect, Effects},
        worker::{self, Lacks, LacksEffects, LossWait, Repeats, Shared},
    },
    scenario::{Test, recovery::NodeAnomaly},
    time,
    warning::Warning,
};
use checkers::{
    Budget, Header, History, Op, jsonl,
    properties::{AcknowledgedWrites, Ending, WaitBound, Waited},
    transactions::ConsistencyModel,
};
use futures_util::FutureExt;
use nemesis::{AnyKind, FaultKind, Receipt, Span};
use std::{fs::File, io::BufReader, sync::Arc, time::Duration};

/// The probes must hold so often in a row: a job may move between two stages while they are read in turn.
const CONSECUTIVE: u32 = 3;
/// The pause between polls that hold, and after one that does not.
const PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_millis(250));
/// One more round of final reads, in nanoseconds.
const ONE_REPEAT: u64 = 200_000_000;

/// Takes the final reads once the system has settled, and notes what keeps them from showing its final state.
pub(super) async fn read_final_state(
    trial: &Trial,
    progress: &Progress,
    shared: &Arc<Shared>,
    record: &mut Record,
) {
    let (test, began) = (&trial.plan.scenario, shared.clock.now());
    let bounds = &test.bounds;
    let lacks_effects = || lacks_effects(trial, shared).boxed();
    let needs_checker = needs_checker(test);
    let mut repeats = Repeats::within(bounds.final_reads.ns());
    repeats.lacks_effects = (is_real(trial) && needs_checker).then_some(&lacks_effects as LacksEffects<'_>);
    match wait_for_probes(trial, shared).await {
        Some(true) => repeats = repeats.after_probes(began),
        Some(false) => {
            read_unsettled(shared, repeats).await;
            return;
        }
        None if is_real(trial) && (needs_checker || test.is_eventual() && !test.has_built_in_system()) => {
            watch_without_probes(trial, progress, &mut repeats, record);
        }
        None => {}
    }
    let (left, limit) = await_late_effects(trial, progress, shared, repeats).await;
    if left.unanswered > 0 {
        let (count, error) = (left.unanswered, shared.last_error(worker::FINAL));
        let why = format!("{count} final reads got no response within {}{error}", bounds.final_reads);
        // Without an error, there were only too many reads for their time.
        let mut is_down =
            shared.errors.lock().contains_key(worker::FINAL) && test.reports(NodeAnomaly::DoesNotRecover);
        if is_down
            && !record.lost_progress
            && let Some(suspects) = unreadable_data(trial, shared).await
        {
            record.hang = unreadable::examine(trial, shared, record, suspects).await;
            is_down = record.hang.is_none();
        }
        trial.doubt(Doubt { outage: is_down.then_some(Outage::Down), ..Doubt::new(Cause::System, why) });
    } else if left.is_changing && repeats.watch.is_some() {
        let (key, seconds) =
            (if limit > repeats.round { "settle" } else { "final-reads" }, limit as f64 / 1e9);
        let why =
            format!("the final reads had not stopped changing after {seconds:.0} s; raise `bounds.{key}`");
        trial.doubt(Doubt::new(Cause::System, why));
    }
}

/// The final reads of acknowledged data that have never succeeded.
async fn unreadable_data(trial: &Trial, shared: &Shared) -> Option<Suspects> {
    let effects = Effects::of(&trial.plan.scenario);
    let mut others = shared.arrivals.final_ops();
    others.retain(|op| effects.effect(op) == Effect::None);
    let failed = move |history: &History| {
        Some(unreadable::failed_final_reads(history.paired().ok()?.iter(), &effects))
    };
    let failed = with_history(trial, shared, failed).await?;
    let index = |name: &str| shared.members.iter().position(|node| *node.name == *name);
    Some(Suspects {
        workload: shared.workload,
        since: failed.iter().map(|(.., call)| *call).max()?,
        failing: failed.into_iter().filter_map(|(node, op, _)| Some((index(&node)?, op))).collect(),
        others,
    })
}

/// Lengthens the final reads of a system that gives no other sign of its pending work.
fn watch_without_probes(trial: &Trial, progress: &Progress, repeats: &mut Repeats<'_>, record: &Record) {
    let (test, faults) = (&trial.plan.scenario, record.all_faults());
    repeats.limit = repeats.limit.saturating_add(test.bounds.late_wait().ns());
    repeats.watch = Some(ONE_REPEAT.min(repeats.patience));
    if faults.is_empty() {
        return;
    }
    // A worker that was started again may take this long to begin.
    repeats.first_patience *= 2;
    let waits_for_duplicates = match trial.options.waits {
        Waits::Full => true,
        Waits::ForLosses => test.bounds.settle.is_some(),
        Waits::Short => false,
    };
    // Work that a fault interrupted may be done again.
    let redelivery = redelivery(test, &faults);
    trial.notes.lock().settling.skipped_duplicates = redelivery.is_some() && !waits_for_duplicates;
    if let Some((worker, until)) = redelivery.filter(|_| waits_for_duplicates) {
        let why = format!(
            "{worker} crashed, and without `settled` probes its jobs are given {} (`bounds.settle`) to be delivered again",
            test.bounds.settle()
        );
        progress.phase(&format!("waiting: {why}"));
        (repeats.not_before, repeats.first_patience) = (until, repeats.patience);
        trial.warn(Warning::information(why));
    } else if test.is_eventual() && trial.options.pacing.is_none() {
        repeats.watch = Some(repeats.patience);
        trial.warn(Warning::less_coverage(format!(
            "without `settled` probes, a duplicate is not seen if it comes after a pause of over {:.0} s, such as \
             that of a job which a broker delivers again",
            repeats.patience as f64 / 1e9
        )));
    }
}

/// The final reads, which go on for all of `bounds.settle` while an effect is missing that may be late. Also
/// returns their limit.
async fn await_late_effects(
    trial: &Trial,
    progress: &Progress,
    shared: &Arc<Shared>,
    repeats: Repeats<'_>,
) -> (worker::Unfinished, u64) {
    let writes = await_transactions(trial, shared).await;
    let (left, limit) = read_and_wait(trial, progress, shared, repeats).await;
    let is_complete = left.unanswered == 0 && !left.is_changing && left.given_up.is_none();
    let Some(writes) = writes.filter(|it| is_complete && it.need_whole_state()) else { return (left, limit) };
    let contradiction = || {
        let writes = writes.clone();
        let found = with_history(trial, shared, move |history| Some(writes.contradict_final_state(history)));
        found.map(|it| if it == Some(false) { Lacks::No } else { Lacks::Yes }).boxed()
    };
    if contradiction().await == Lacks::No {
        return (left, limit);
    }
    // Any of the reads may be the old one, so all are repeated.
    let all = Repeats { watch: Some(0), lacks_effects: Some(&contradiction), ..repeats };
    read_and_wait(trial, progress, shared, all).await
}

async fn read_and_wait(
    trial: &Trial,
    progress: &Progress,
    shared: &Arc<Shared>,
    repeats: Repeats<'_>,
) -> (worker::Unfinished, u64) {
    let Some((least, bound)) = loss_wait(trial) else {
        return (final_reads(shared, repeats, None).await, repeats.limit);
    };
    let on_round = |awaited| note_awaited(trial, progress, awaited);
    let limit = repeats.limit.max(repeats.round.saturating_add(least));
    let loss_wait = Some(LossWait { least, bound, on_round: &on_round });
    let left = final_reads(shared, Repeats { limit, ..repeats }, loss_wait).await;
    let full = trial.plan.scenario.loss_wait().ns();
    let settling = &mut trial.notes.lock().settling;
    // A search has taken no shortcut if the reads took that long anyway.
    let is_full = |waited: &Waited| waited.bound == Some(WaitBound::Search) && waited.unchanged_ns >= full;
    settling.given_up =
        left.given_up.map(|it| if is_full(&it) { it.with_bound(Some(WaitBound::Settle)) } else { it });
    settling.awaited_ns = None;
    settling.last_effect_ns = left.last_change;
    settling.probes = repeats.probed.is_some();
    (left, limit)
}

/// Makes the final reads of transactions wait for exactly what the checker `durability` would report.
async fn await_transactions(trial: &Trial, shared: &Shared) -> Option<Arc<AcknowledgedWrites>> {
    let model = trial.plan.scenario.isolation_claim()?;
    let writes =
        move |history: &History| AcknowledgedWrites::of(history.paired().ok()?, model, &Budget::unlimited());
    let writes = with_history(trial, shared, writes).await.map(Arc::new);
    match &writes {
        Some(writes) => shared.arrivals.await_writes(writes.clone()),
        None => {
            trial.doubt(Doubt::new(Cause::Tester, "the history could not be read before the final reads"))
        }
    }
    writes
}

/// Examines the history so far. `None` if it cannot be read.
async fn with_history<T: Send + 'static>(
    trial: &Trial,
    shared: &Shared,
    examine: impl FnOnce(&History) -> Option<T> + Send + 'static,
) -> Option<T> {
    shared.journal.written().await;
    let book = trial.book.clone();
    let found = time::busy(move || {
        let history = match book {
            Book::File(path) => jsonl::read(BufReader::new(File::open(path).ok()?)).ok()?,
            Book::Memory(kept) => History::new(Header::new("", 0, "", vec![]), kept.lock().clone()),
        };
        examine(&history)
    });
    found.await.flatten()
}

/// For how many nanoseconds this run awaits a missing effect, and why no longer. `None` if none may be late.
pub(super) fn loss_wait(trial: &Trial) -> Option<(u64, WaitBound)> {
    let test = Some(&trial.plan.scenario).filter(|test| is_real(trial) && test.allows_late_effects())?;
    Some(match (test.loss_wait().ns(), trial.options.waits) {
        (0, _) if test.bounds.settle.is_none() => (0, WaitBound::FinalReads),
        (_, Waits::Short) => (0, WaitBound::Search),
        (least, Waits::Full | Waits::ForLosses) => (least, WaitBound::Settle),
    })
}

/// Notes for how long a missing effect has been awaited, in case the run is ended meanwhile.
pub(super) fn note_awaited(trial: &Trial, progress: &Progress, awaited: Option<u64>) {
    let before = std::mem::replace(&mut trial.notes.lock().settling.awaited_ns, awaited);
    if awaited.is_some() && before.is_none() {
        let limit = trial.plan.scenario.bounds.settle();
        progress.phase(&format!(
            "waiting: an effect is missing, and is given {limit} (`bounds.settle`) to arrive"
        ));
    }
}

/// Whether the run has real nodes and a stored history.
fn is_real(trial: &Trial) -> bool {
    matches!(trial.book, Book::File(_)) && !trial.defendant.is_simulated()
}

/// The final reads of a run that continues from a crash image. Returns how many got no response.
pub(super) async fn read_after_recovery(trial: &Trial, progress: &Progress, shared: &Arc<Shared>) -> usize {
    const BRIEF: u64 = 200_000_000;
    let (test, began) = (&trial.plan.scenario, shared.clock.now());
    let lacks_effects = || lacks_effects(trial, shared).boxed();
    let may_read_old = test.isolation_claim().is_some_and(|it| it != ConsistencyModel::strict_serializable());
    let plain = Repeats::within(test.bounds.final_reads.ns());
    let lacks_effects = needs_checker(test).then_some(&lacks_effects as LacksEffects<'_>);
    let repeats = match poll(trial, shared, test.bounds.settle().min(test.bounds.final_reads)).await {
        Some(Ok(())) => Repeats { lacks_effects, ..plain }.after_probes(began),
        Some(Err(_)) => return read_unsettled(shared, plain).await,
        None if (test.is_eventual() || test.allows_late_effects()) && lacks_effects.is_some() => {
            Repeats { lacks_effects, watch: Some(0), ..plain }
        }
        // One program that has opened its store has nothing left to catch up with, unless it may read old snapshots.
        None if !may_read_old && trial.image.as_ref().is_some_and(|run| run.image.manifest.has_no_leases) => {
            Repeats {
                patience: plain.patience.min(BRIEF),
                first_patience: plain.patience.min(BRIEF),
                ..plain
            }
        }
        None => plain,
    };
    await_late_effects(trial, progress, shared, repeats).await.0.unanswered
}

/// Whether the `settled` probes held in time, if there are any.
pub(super) async fn wait_for_probes(trial: &Trial, shared: &Shared) -> Option<bool> {
    let limit = trial.plan.scenario.bounds.settle();
    let Err(why) = poll(trial, shared, limit).await? else { return Some(true) };
    let why = format!("the `settled` probes did not hold within {limit} (`bounds.settle`): {why}");
    trial.doubt(Doubt::new(Cause::System, why));
    trial.notes.lock().settling.probes_timed_out = true;
    Some(false)
}

/// One round, which may still show a duplicate. Returns how many reads got no response.
async fn read_unsettled(shared: &Arc<Shared>, repeats: Repeats<'_>) -> usize {
    let left =
        final_reads(shared, Repeats { patience: 0, first_patience: 0, lacks_effects: None, ..repeats }, None)
            .await;
    worker::note_ending(shared, Ending::Unsettled);
    left.unanswered
}

/// The worker that was the last to crash, and until when a broker may deliver its jobs again.
/// Until then, reads cannot show that a job will not take effect twice.
fn redelivery(test: &Test, faults: &[Receipt<AnyKind>]) -> Option<(String, u64)> {
    let workers = (!test.bounds.late_wait().is_zero()).then(|| test.system.definition().workers())?;
    let crashes = faults.iter().filter(|fault| fault.kind.built_in().is_some_and(FaultKind::is_crash));
    let hit = crashes.flat_map(|fault| fault.targets.iter().map(|node| (fault.end_ns, node)));
    let (end, node) = hit.filter(|(_, node)| workers.iter().any(|worker| **worker == ***node)).max()?;
    Some((node.clone(), end.saturating_add(test.bounds.settle().ns())))
}

/// Whether only a checker can tell that an effect is missing.
fn needs_checker(test: &Test) -> bool {
    test.check_command().is_some() || test.own_operations().is_some() && test.is_eventual()
}

/// `None` if the system has no probes. The error says which did not hold last.
async fn poll(trial: &Trial, shared: &Shared, limit: Span) -> Option<Result<(), String>> {
    let until = shared.clock.now().saturating_add(limit.ns());
    let (mut held, mut why) = (0, "they got no response".to_owned());
    loop {
        // A series that has begun to hold may finish.
        let left = Duration::from_nanos(until.saturating_sub(shared.clock.now())).max(shared.op_timeout);
        match time::timeout(left, trial.hooks.settled(trial.defendant.uncut())).await {
            Some(None) => return None,
            Some(Some(Ok(()))) => held += 1,
            Some(Some(Err(error))) => (held, why) = (0, error),
            None => held = 0,
        }
        if held == CONSECUTIVE {
            return Some(Ok(()));
        }
        if held == 0 && shared.clock.now() >= until {
            return Some(Err(why));
        }
        time::sleep(if held > 0 { PAUSES.0 } else { PAUSES.1 }).await;
    }
}

async fn lacks_effects(trial: &Trial, shared: &Shared) -> Lacks {
    shared.journal.written().await;
    let (book, plan, check) = (trial.book.clone(), trial.plan.clone(), trial.checks.lacks_effects);
    time::busy(move || check(&plan, &book)).await.unwrap_or(Lacks::Perhaps)
}

/// Reads everything through every node, with a few connections to each.
async fn final_reads(
    shared: &Arc<Shared>,
    repeats: Repeats<'_>,
    loss_wait: Option<LossWait<'_>>,
) -> worker::Unfinished {
    let connections = if shared.client_programs { 2 } else { 8 };
    let ops = shared.arrivals.final_ops();
    // The reads of one key stay together, since they are repeated together.
    let keys: Vec<&[Op]> = ops.chunk_by(|a, b| a.key().is_some() && a.key() == b.key()).collect();
    let parts = || keys.chunks(keys.len().div_ceil(connections).max(1));
    let lists = (0..shared.voters).flat_map(|node| parts().map(move |part| (node, part.concat()))).collect();
    worker::read_until_stable(shared, lists, repeats, loss_wait).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        installed,
        runner::excuses::tests::{SECOND, run},
    };

    #[test]
    fn only_the_jobs_of_a_killed_worker_are_waited_for() {
        let roles = "{api: {clients: true, start: [cat]}, worker: {ports: [], start: [cat]}}";
        let wait = |bounds: &str, fault: &str, node: &str| {
            let system = format!("{{name: s, claims: eventual, client: [cat], roles: {roles}}}");
            let test = installed::parse(
                "test",
                &format!("{{workload: set, system: {system}, bounds: {{{bounds}}}}}"),
            );
            redelivery(&test.unwrap(), &run(&[(fault, node, true)]).2).map(|(_, until)| until / SECOND)
        };
        assert_eq!([wait("", "kill", "worker"), wait("settle: 5s", "kill", "worker")], [Some(182), Some(7)]);
        assert_eq!(
            [wait("", "kill", "api"), wait("", "pause", "worker"), wait("final-reads: 9s", "kill", "worker")],
            [None; 3]
        );
    }
}
