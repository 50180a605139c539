//! The phases of a run whose nodes start from a crash image.
//!
//! ```text
//! the image's history ─ recover ─┬─ final reads ─ a few operations ─ final reads      (check)
//!                                └─ a load, of which further images are taken         (record)
//! ```

use super::{
    Trial, interrupted,
    keys::Allocator,
    preload::preload,
    recorded_actions,
    recovery::{Recovery, Setback, classify_exits},
    settling::read_after_recovery,
    shared,
};
use crate::{
    adapter::{client_number, hooks::is_read},
    runner::{
        clock::Clock,
        doubt::{Cause, Doubt, Outage},
        hangs,
        image::{
            CrashImage, ImageRun, Recording, Task, may_refuse_writes,
            tape::{Tape, Taped, open_operations},
        },
        journal::{Book, Journal},
        log_times,
        progress::Progress,
        record::Record,
        responses::Responses,
        restarts::Failure,
        service::Access,
        worker::{self, FINAL, HOLD_BACK, Shared},
    },
    time,
};
use anyhow::Result;
use checkers::{Header, Kind, Meta, Op, Process, jsonl};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use workloads::Outcome;

/// The phase of the operations between the two rounds of final reads.
const SETTLE: &str = "settle";
/// How many of those must be answered, and how many must be successful writes.
const OPERATIONS: usize = 8;
const WRITES: usize = 2;
/// The most reads that a node gets before the load of a recording.
const FIRST_READS: usize = 200;
/// Held calls lengthen a recording to at most this many times its load.
const MOST_STRETCH: u64 = 3;
/// The load goes on for at most so many nanoseconds more, until each action has had a turn.
const LONGEST_ACTIONS: u64 = 60_000_000_000;
/// How long open operations are awaited when a recording ends early.
const LAST_OPERATIONS: Duration = Duration::from_millis(500);

pub(super) async fn phases(
    trial: &Trial,
    run: &ImageRun,
    progress: &Progress,
    record: &mut Record,
) -> Result<()> {
    let (test, image) = (&trial.plan.scenario, &*run.image);
    let clock = Clock::start_at(image.manifest.crashes.last().map_or(1, |crash| crash.end_ns));
    progress.starts(clock);
    let mut log_watch = JoinSet::new();
    if matches!(trial.book, Book::File(_)) {
        log_watch.spawn(log_times::watch(trial.logs.clone(), clock, true));
    }
    let header =
        Header::new(test.name.clone(), trial.plan.seed, trial.started.clone(), image.manifest.nodes.clone());
    let (journal, writer) = Journal::open(&trial.book, &header, clock, None)?;
    let shared = Arc::new(shared(trial, &journal, clock));
    let tape = if let Task::Record(recording) = &run.task { recording.tape.clone() } else { Tape::default() };
    let can_write = resume(trial, image, &shared, tape);
    record.faults = image.manifest.crashes.clone();
    record.load_start_ns = image.history.first().map_or(1, |first| first.time.max(1));
    record.load_end_ns = image.crash_ns().max(record.load_start_ns);
    let mut interrupt = trial.interrupt.clone();
    let work = async {
        match &run.task {
            Task::Check { leases_ns } => {
                check(Recovery::new(trial, image, *leases_ns), progress, &shared, can_write).await
            }
            Task::Record(recording) => load(Recovery::new(trial, image, 0), recording, &shared).await,
        }
    };
    let setback = tokio::select! {
        biased;
        () = interrupted(&mut interrupt) => {
            record.interrupted = true;
            None
        }
        ended = work => ended.err(),
    };
    let mut is_cut_short = setback.is_some();
    let after_error = match &run.task {
        Task::Record(recording) => {
            recording.recorder.stop();
            (recording.end)()
        }
        Task::Check { .. } => None,
    };
    // An isolation level allows old reads, so only final ones show that the running nodes have lost commits.
    let may_hide_loss =
        test.isolation_claim().is_some() && !test.is_eventual() && !test.allows_late_effects();
    if may_hide_loss
        && !is_cut_short
        && !record.interrupted
        && after_error.as_ref().is_some_and(|it| it.serves_reads)
    {
        is_cut_short = !matches!(
            Recovery::new(trial, image, 0).watch(read_after_recovery(trial, progress, &shared)).await,
            Ok(0)
        );
    }
    let failed_node = after_error.map(|it| it.node);
    match setback {
        Some(Setback::Failed(failed)) if failed_node.is_none() || failed.failure == Failure::DoesNotServe => {
            record.failed_restarts.push(*failed);
        }
        Some(Setback::Doubt(doubt)) if failed_node.is_none() => trial.doubt(doubt),
        // After an I/O error a system may stop or refuse. Its images show whether it can start again.
        _ => {}
    }
    classify_exits(trial, image, failed_node, clock.now(), record).await;
    // The bounds of a stored image are tight, so a slow start on a busy machine looks like no service.
    if matches!(trial.book, Book::File(_))
        && record.failed_restarts.iter().any(|failed| failed.failure == Failure::DoesNotServe)
        && let Some(busy) = hangs::busy_machine(trial, record).await
    {
        for failed in record.failed_restarts.drain(..) {
            let (error, log) = (failed.exit, hosts::quote_log(&failed.log));
            let why = format!(
                "the system does not serve ({error}), which is not counted as a violation: {busy}{log}"
            );
            trial.doubt(Doubt::of_outage(Cause::Machine, Outage::Down, why));
        }
    }
    // A recording has no final reads, so an effect that its last read lacks may still be on its way.
    let may_lag = matches!(run.task, Task::Record(_)) && (test.is_eventual() || test.allows_late_effects());
    if may_lag || record.interrupted || is_cut_short || !trial.notes.lock().doubts.is_empty() {
        worker::note_cut_short(&shared);
    }
    if !can_write {
        let why = "the workload now draws other operations than when the image was recorded";
        trial.doubt(Doubt::new(Cause::Tester, format!("nothing was written after the recovery: {why}")));
    }
    shared.responses.iter().for_each(Responses::flush);
    record.journal_failed = journal.failed();
    writer.close()
}

/// Continues the image's history and its workload. Returns whether the workload can go on writing.
fn resume(trial: &Trial, image: &CrashImage, shared: &Shared, tape: Tape) -> bool {
    let (manifest, history) = (&image.manifest, &image.history);
    shared.journal.resume(history);
    for open in open_operations(history) {
        let meta =
            Meta { error: Some("it was open at the crash".into()), intended: None, ..open.meta.clone() };
        shared.journal.record(open.process, Kind::Info, open.op.clone(), None, meta);
    }
    let processes = history.iter().filter_map(|event| match event.process {
        Process::Client(process) => Some(process + 1),
        _ => None,
    });
    shared.next_process.store(processes.max().unwrap_or(0), Relaxed);
    let reads = manifest.final_reads.iter().cloned().flat_map(jsonl::operation).collect();
    let generator = manifest.keys.apply(trial.plan.scenario.generator());
    trial.notes.lock().keys = manifest.keys.clone();
    let generator = Taped::resume(generator, manifest.seed, (&manifest.generator, history), reads, tape);
    let can_write = generator.can_continue();
    shared.arrivals.use_generator(Box::new(generator));
    can_write
}

async fn check(
    mut recovery: Recovery<'_>,
    progress: &Progress,
    shared: &Arc<Shared>,
    can_write: bool,
) -> Result<(), Setback> {
    let trial = recovery.trial;
    let test = &trial.plan.scenario;
    let read = || async move {
        time::sleep(test.workload().rest().max(test.profile().rest)).await;
        match read_after_recovery(trial, progress, shared).await {
            0 => Ok(()),
            left => Err(format!(
                "{left} reads got no response within {}{}",
                test.bounds.final_reads,
                shared.last_error(FINAL)
            )),
        }
    };
    progress.phase("recovering from the image");
    recovery.start(read).await?;
    // A second round would wait for the same lost effect again.
    if !can_write || trial.notes.lock().settling.given_up.is_some() {
        return Ok(());
    }
    progress.phase("writing and reading again");
    let is_write = |op: &Op| test.own_operations().map_or(!is_read(op), |own| !own.is_read(op.f()));
    let writes =
        test.operations().iter().any(|f| test.own_operations().map_or(*f != "read", |own| !own.is_read(f)));
    let wanted = if writes { WRITES } else { 0 };
    let until = shared.clock.now() + test.bounds.heal.ns();
    let error = || format!("no write succeeded within {}{}", test.bounds.heal, shared.last_error(SETTLE));
    match recovery.watch(write(shared, &is_write, wanted, until)).await? {
        Written::Some => {}
        Written::Refused => {
            let why = format!("after the recovery {}", error());
            return Err(Setback::Doubt(match may_refuse_writes(test) {
                true => Doubt::new(Cause::Tester, why),
                false => Doubt::of_outage(Cause::System, Outage::Down, why),
            }));
        }
        Written::Unanswered => return Err(recovery.failed(0, Failure::DoesNotServe, error())),
    }
    recovery.watch(read()).await?.map_err(|why| recovery.failed(0, Failure::DoesNotServe, why))
}

enum Written {
    Some,
    /// Every write definitely failed.
    Refused,
    Unanswered,
}

/// Sends the workload's next operations one by one, until `wanted` writes have succeeded.
async fn write(
    shared: &Shared,
    is_write: &(dyn Fn(&Op) -> bool + Sync),
    wanted: usize,
    until: u64,
) -> Written {
    let (mut answered, mut written, mut refused) = (0, 0, 0);
    for node in (0..shared.voters).cycle().take_while(|_| shared.clock.now() < until) {
        let session = shared.session(shared.new_process(), node, false);
        let (process, name) = (session.process, &session.home.name);
        let mut client = shared.connect(&session).await.ok();
        while let Some(open) = client.as_mut().filter(|_| shared.clock.now() < until) {
            let is_done = answered >= OPERATIONS && written >= wanted;
            let op = if is_done {
                shared.arrivals.parting(process)
            } else {
                Some(shared.arrivals.any(process, name))
            };
            let Some(op) = op else { return Written::Some };
            let (writes, meta) = (
                is_write(&op),
                Meta { node: Some(name.clone()), phase: Some(SETTLE.into()), ..Meta::default() },
            );
            match shared.ask(&mut **open, process, op, meta).await {
                _ if is_done => return Written::Some,
                Outcome::Ok(..) => (answered, written) = (answered + 1, written + usize::from(writes)),
                Outcome::Fail(_) => {
                    (answered, refused) = (answered + 1, refused + usize::from(writes));
                    // Another node may take it.
                    client.take_if(|_| refused % OPERATIONS == OPERATIONS - 1);
                }
                Outcome::Info(_) => client = None,
            }
        }
        time::sleep(HOLD_BACK).await;
    }
    match (written, refused) {
        (0, 0) if wanted > 0 => Written::Unanswered,
        (0, 1..) => Written::Refused,
        _ => Written::Some,
    }
}

/// Sends the workload's final reads to each node as ordinary reads, until one does not succeed there.
async fn read_once(shared: &Shared) {
    let reads = Vec::from_iter(
        shared.arrivals.final_ops().into_iter().filter(|op| shared.access(op) == Access::Read),
    );
    for node in 0..shared.voters {
        let session = shared.session(shared.new_process(), node, false);
        let Ok(mut client) = shared.connect(&session).await else { continue };
        for op in reads.iter().rev().take(FIRST_READS).cloned() {
            let meta = Meta { node: Some(session.home.name.clone()), ..Meta::default() };
            if !matches!(shared.ask(&mut *client, session.process, op, meta).await, Outcome::Ok(..)) {
                break;
            }
        }
    }
}

async fn load(
    mut recovery: Recovery<'_>,
    recording: &Recording,
    shared: &Arc<Shared>,
) -> Result<(), Setback> {
    let (trial, image, plan) = (recovery.trial, recovery.image, &recovery.trial.plan);
    recovery.start(|| async { Ok(()) }).await?;
    if !image.manifest.had_served {
        let prepare = async {
            let allocator = Allocator::begin(trial, shared, 0).await?;
            preload(trial, shared, &allocator).await?;
            // The history of an image may have open operations on its keys.
            if image.history.is_empty() {
                let generator = allocator.finish().await?.layout.apply(plan.scenario.generator());
                let taped =
                    Taped::resume(generator, image.manifest.seed, (&[], &[]), vec![], recording.tape.clone());
                shared.arrivals.use_generator(Box::new(taped));
            }
            anyhow::Ok(())
        };
        let prepared = recovery.watch(prepare).await?;
        trial.hooks.mapping().into_iter().for_each(|mapping| drop(mapping.finish()));
        prepared.map_err(|why| Setback::Doubt(Doubt::new(Cause::System, why.to_string())))?;
        // As in other runs, a power failure does not undo the set-up.
        recording.recorder.write_back();
    }
    if recording.reads_first {
        recovery.watch(read_once(shared)).await?;
    }
    let (start, length) = (shared.clock.now(), plan.scenario.load.time_limit.ns());
    let given_up = start + plan.scenario.bounds.heal.ns();
    shared.arrivals.open(start, given_up + MOST_STRETCH * length + LONGEST_ACTIONS);
    let (stop, mut workers) = (CancellationToken::new(), JoinSet::new());
    let earlier_successes = shared.journal.counts().ok.load(Relaxed);
    for (i, client) in plan.clients.iter().enumerate() {
        workers.spawn(client_number::with(i, worker::load(shared.clone(), client.clone(), stop.clone())));
    }
    let loaded = async {
        let tick = || time::sleep(Duration::from_millis(20));
        // Nodes may be ready long before they have recovered, or have elected a leader. Client programs have to
        // start too, so the reads before the load do not count.
        while shared.journal.counts().ok.load(Relaxed) == earlier_successes
            && shared.clock.now() < given_up
            && !(recording.is_done)()
        {
            tick().await;
        }
        let (served, held_before) = (shared.clock.now(), recording.held_ns.load(Relaxed));
        let end =
            || served + (MOST_STRETCH * length).min(length + recording.held_ns.load(Relaxed) - held_before);
        let has_acted = AtomicBool::new(recording.actions.is_empty());
        let is_due =
            || shared.clock.now() >= end() + if has_acted.load(Relaxed) { 0 } else { LONGEST_ACTIONS };
        let wait = async {
            while !is_due() && !recording.recorder.is_full() && !(recording.is_done)() {
                tick().await;
            }
        };
        tokio::select! {
            biased;
            () = wait => {}
            () = recorded_actions::repeat(trial, &image.manifest.run, recording, &has_acted) => {}
        }
        stop.cancel();
        // After an I/O error an operation may never return.
        let limit = if (recording.is_done)() {
            LAST_OPERATIONS
        } else {
            plan.scenario.load.op_timeout.0 + plan.scenario.bounds.heal.0
        };
        time::timeout(limit, workers.join_all()).await.unwrap_or_default()
    };
    let stints = recovery.watch(loaded).await?;
    match stints.iter().any(|stint| stint.ok > 0) {
        true => Ok(()),
        false => {
            let why = format!("no operation succeeded within {}", plan.scenario.bounds.heal);
            Err(Setback::Doubt(Doubt::new(Cause::System, why)))
        }
    }
}
