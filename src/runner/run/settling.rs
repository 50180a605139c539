//! Waits for asynchronous work: polls the `settled` probes, and decides for how long the final reads are repeated.

use super::Trial;
use crate::{
    runner::{
        doubt::{Cause, Doubt},
        journal::Book,
        progress::Progress,
        record::Record,
        worker::{self, LacksEffects, Repeats, Shared},
    },
    scenario::{BoundsSection, Test},
    time,
};
use checkers::{Op, properties::Ending};
use futures_util::FutureExt;
use nemesis::{AnyKind, FaultKind, Receipt, Span};
use std::{sync::Arc, time::Duration};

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
    let is_real = matches!(trial.book, Book::File(_)) && !trial.defendant.is_simulated();
    let lacks_effects = || lacks_effects(trial, shared).boxed();
    let needs_checker = needs_checker(test);
    let mut repeats = Repeats::within(bounds.final_reads.ns());
    repeats.lacks_effects = (is_real && needs_checker).then_some(&lacks_effects as LacksEffects<'_>);
    match wait_for_probes(trial, shared).await {
        Some(true) => repeats = repeats.after_probes(began),
        Some(false) => {
            read_unsettled(shared, repeats).await;
            return;
        }
        None if is_real && (needs_checker || test.is_eventual() && !test.has_built_in_system()) => {
            repeats.limit = repeats.limit.saturating_add(further_time(bounds));
            repeats.watch = Some(ONE_REPEAT.min(repeats.patience));
            let had_faults = !record.all_faults().is_empty();
            if had_faults {
                // A worker that was started again may take this long to begin.
                repeats.first_patience *= 2;
            }
            // Work that a fault interrupted may be done again. A search has no time to wait for that.
            if let Some((worker, until)) = redelivery(test, &record.all_faults())
                .filter(|_| trial.options.waits == crate::runner::options::Waits::Full)
            {
                let why = format!(
                    "{worker} crashed, and without `settled` probes its jobs are given {} (`bounds.settle`) to be \
                     delivered again",
                    bounds.settle()
                );
                progress.phase(&format!("waiting: {why}"));
                time::sleep(Duration::from_nanos(until.saturating_sub(shared.clock.now()))).await;
                (repeats.since, repeats.first_patience) = (Some(began), repeats.patience);
                record.warnings.push(why);
            } else if had_faults && test.is_eventual() && record.paced.is_none() {
                repeats.watch = Some(repeats.patience);
                record.warnings.push(format!(
                    "without `settled` probes, an effect is not seen if it comes after a pause of over {:.0} s, \
                     such as that of a job which a broker delivers again",
                    repeats.patience as f64 / 1e9
                ));
            }
        }
        None => {}
    }
    let left = final_reads(shared, repeats).await;
    if left.unanswered > 0 {
        let (count, error) = (left.unanswered, shared.last_error(worker::FINAL));
        let why = format!("{count} final reads got no response within {}{error}", bounds.final_reads);
        trial.doubt(Doubt::new(Cause::System, why));
    } else if left.is_changing && repeats.watch.is_some() {
        let key = if repeats.limit > repeats.round { "settle" } else { "final-reads" };
        let seconds = repeats.limit as f64 / 1e9;
        let why =
            format!("the final reads had not stopped changing after {seconds:.0} s; raise `bounds.{key}`");
        trial.doubt(Doubt::new(Cause::System, why));
    }
}

/// The final reads of a run that continues from a crash image. Returns how many got no response.
pub(super) async fn read_after_recovery(trial: &Trial, shared: &Arc<Shared>) -> usize {
    let (test, began) = (&trial.plan.scenario, shared.clock.now());
    let lacks_effects = || lacks_effects(trial, shared).boxed();
    let plain = Repeats::within(test.bounds.final_reads.ns());
    let lacks_effects = needs_checker(test).then_some(&lacks_effects as LacksEffects<'_>);
    let repeats = match poll(trial, shared, test.bounds.settle().min(test.bounds.final_reads)).await {
        Some(Ok(())) => Repeats { lacks_effects, ..plain }.after_probes(began),
        Some(Err(_)) => return read_unsettled(shared, plain).await,
        None if test.is_eventual() && lacks_effects.is_some() => {
            Repeats { lacks_effects, watch: Some(0), ..plain }
        }
        None => plain,
    };
    final_reads(shared, repeats).await.unanswered
}

/// Whether the `settled` probes held in time, if there are any.
pub(super) async fn wait_for_probes(trial: &Trial, shared: &Shared) -> Option<bool> {
    let limit = trial.plan.scenario.bounds.settle();
    let Err(why) = poll(trial, shared, limit).await? else { return Some(true) };
    let why = format!("the `settled` probes did not hold within {limit} (`bounds.settle`): {why}");
    trial.doubt(Doubt::new(Cause::System, why));
    Some(false)
}

/// One round, which may still show a duplicate. Returns how many reads got no response.
async fn read_unsettled(shared: &Arc<Shared>, repeats: Repeats<'_>) -> usize {
    let left =
        final_reads(shared, Repeats { patience: 0, first_patience: 0, lacks_effects: None, ..repeats }).await;
    worker::note_ending(shared, Ending::Unsettled);
    left.unanswered
}

/// The worker that was the last to crash, and until when a broker may deliver its jobs again.
/// Reads show nothing meanwhile: neither that a job is late, nor that it will take effect twice.
fn redelivery(test: &Test, faults: &[Receipt<AnyKind>]) -> Option<(String, u64)> {
    let is_short = test.bounds.settle.is_none() && further_time(&test.bounds) == 0;
    let applies = !is_short;
    let workers = applies.then(|| test.system.definition().workers())?;
    let crashes = faults.iter().filter(|fault| fault.kind.built_in().is_some_and(FaultKind::is_crash));
    let hit = crashes.flat_map(|fault| fault.targets.iter().map(|node| (fault.end_ns, node)));
    let (end, node) = hit.filter(|(_, node)| workers.iter().any(|worker| **worker == ***node)).max()?;
    Some((node.clone(), end.saturating_add(test.bounds.settle().ns())))
}

/// Whether only a checker can tell that an effect is missing.
fn needs_checker(test: &Test) -> bool {
    test.check_command().is_some() || test.own_operations().is_some() && test.is_eventual()
}

/// Without probes, `bounds.settle` is for final reads that still change. Its default does not lengthen a
/// bound that the test has chosen.
fn further_time(bounds: &BoundsSection) -> u64 {
    let is_chosen = bounds.final_reads != BoundsSection::default().final_reads;
    if is_chosen && bounds.settle.is_none() { 0 } else { bounds.settle().ns() }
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

async fn lacks_effects(trial: &Trial, shared: &Shared) -> bool {
    shared.journal.written().await;
    let (book, plan, check) = (trial.book.clone(), trial.plan.clone(), trial.checks.lacks_effects);
    time::busy(move || check(&plan, &book)).await.unwrap_or(true)
}

/// Reads everything through every node, with a few connections to each.
async fn final_reads(shared: &Arc<Shared>, repeats: Repeats<'_>) -> worker::Unfinished {
    let connections = if shared.client_programs { 2 } else { 8 };
    let ops = shared.arrivals.final_ops();
    // The reads of one key stay together, since they are repeated together.
    let keys: Vec<&[Op]> = ops.chunk_by(|a, b| a.key().is_some() && a.key() == b.key()).collect();
    let parts = || keys.chunks(keys.len().div_ceil(connections).max(1));
    let lists = (0..shared.voters).flat_map(|node| parts().map(move |part| (node, part.concat()))).collect();
    worker::read_until_stable(shared, lists, repeats).await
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
