//! Where recordings and checks of images are executed. Like [`Lab`](crate::lab::Lab), it can be scripted in tests.

use super::sampler::{Sampler, SharedSampler, Trial};
use crate::{
    campaign::{Lack, Outcome, RunSummary, Runner},
    explore::record::{names::Names, recording::Recorded},
    runner::{
        image::{CrashImage, ImageRun, Manifest, Recording, Task},
        journal::Kept,
        notes::Notes,
    },
    scenario::{
        Test,
        plan::{RunPlan, stream},
    },
    time,
    trial::{
        Options,
        images::{execute_unstored, keep, now_ms},
    },
};
use anyhow::Result;
use hosts::{
    images::{Recorder, Site},
    store::Store,
};
use parking_lot::Mutex;
use std::{cell::Cell, path::PathBuf, sync::Arc, time::Duration};

/// Of a job's failed executions, so many keep their history and their logs.
const MOST_KEPT: u32 = 20;

pub(crate) trait ImageLab: Sync {
    fn options(&self) -> &Options;
    /// Starts nodes on an image, and reads and writes.
    fn check(&self, test: &Test, run: ImageRun, awaits_effects: bool, scratch: &Scratch) -> Execution;
    /// Runs a load while its calls are traced. The points of the recording are not named yet.
    fn record(&self, order: &Order, names: Names, scratch: &Scratch) -> (Execution, Option<Recorded>);
}

/// The directories that the executions of one job use in turn.
pub(crate) struct Scratch {
    pub(super) site: Arc<Site>,
    /// For the history and the nodes' logs.
    pub(super) store: Store,
    /// The anomalies for which those are not kept, and how often they have been.
    pub(super) ignore: Vec<String>,
    pub(super) kept: Cell<u32>,
}

/// What a run is to record.
#[derive(Clone)]
pub(crate) struct Order {
    /// The position of its test among those of the phase.
    pub(crate) workload: usize,
    pub(crate) test: Test,
    /// Without an image, the nodes are new.
    pub(crate) from: Option<CrashImage>,
    pub(crate) trial: Option<Trial>,
    /// Whether the reads before its first successful operation are recorded too.
    pub(crate) has_reads: bool,
    /// The names of the actions that run beside its load.
    pub(crate) actions: Vec<String>,
}

#[derive(Default)]
pub(crate) struct Execution {
    pub(crate) run: RunSummary,
    pub(crate) notes: Notes,
    /// Whether reads or writes had no answer after its I/O error.
    pub(crate) is_stuck: bool,
}

impl Order {
    /// The image that its nodes start from.
    pub(crate) fn start(&self) -> CrashImage {
        self.from.clone().unwrap_or_else(|| {
            let (test, seed) = (&self.test, self.test.seed.unwrap_or_default());
            let (run, nodes) = (format!("{}-{seed}-{}", test.slug(), std::process::id()), test.node_names());
            let manifest =
                Manifest { run, seed, workload: test.workload.name.clone(), nodes, ..Manifest::default() };
            CrashImage { manifest, ..CrashImage::default() }
        })
    }
}

fn execute(
    runner: &Runner,
    test: &Test,
    run: ImageRun,
    memory: Option<Kept>,
    scratch: &Scratch,
) -> Execution {
    let (test, seed) = (Test { recover_from: Some(PathBuf::new()), ..test.clone() }, run.image.manifest.seed);
    let attempt = || -> Result<Execution> {
        let (plan, options) = (RunPlan::new(&test, seed)?, &runner.options);
        let execution = execute_unstored(plan.clone(), run, memory, scratch.store.clone(), options.clone());
        let (mut results, notes) = runner.runtime.block_on(runner.runtime.spawn(execution))??;
        let mut run = RunSummary { folder: None, ..RunSummary::of(&results) };
        let mut heeded = run.clone();
        heeded.ignore(&scratch.ignore);
        // The verdict stands, whatever becomes of the files.
        if heeded.outcome == Outcome::Invalid
            && scratch.kept.replace(scratch.kept.get() + 1) < MOST_KEPT
            && keep(&mut results, &plan, &scratch.store, options).is_ok()
        {
            run.folder = Some(results.folder.into());
        }
        Ok(Execution { run, notes, is_stuck: false })
    };
    attempt().unwrap_or_else(|error| Execution {
        run: RunSummary::failed(&test.name, seed, &error),
        ..Execution::default()
    })
}

impl ImageLab for Runner {
    fn options(&self) -> &Options {
        &self.options
    }

    fn check(&self, test: &Test, run: ImageRun, awaits_effects: bool, scratch: &Scratch) -> Execution {
        execute(self, test, run, (!awaits_effects).then(Kept::default), scratch)
    }

    fn record(&self, order: &Order, names: Names, scratch: &Scratch) -> (Execution, Option<Recorded>) {
        let (test, from, began) = (&order.test, order.start(), time::now());
        let (file_system, rng) =
            (test.system.file_system(), stream(test.seed.unwrap_or_default(), "snapshots"));
        let sampler = Sampler::new(order, rng, names);
        let (history, tape, held_ns) =
            (sampler.history.clone(), sampler.tape.clone(), sampler.held_ns.clone());
        let sampler = Arc::new(Mutex::new(sampler));
        let recorder = Arc::new(Recorder::new(file_system, Box::new(SharedSampler(sampler.clone()))));
        let (polled, asked) = (sampler.clone(), sampler.clone());
        let recording = Recording {
            recorder: recorder.clone(),
            tape,
            actions: order.actions.clone(),
            is_acting: sampler.lock().is_acting.clone(),
            held_ns,
            reads_first: order.has_reads,
            is_done: Box::new(move || polled.lock().is_done()),
            end: Box::new(move || asked.lock().end()),
        };
        let manifest = Manifest { generator: Vec::new(), ..from.manifest.clone() };
        let (site, task) = (Some(scratch.site.clone()), Task::Record(Arc::new(recording)));
        let run = ImageRun { image: Arc::new(from), site, is_in_place: false, task };
        let mut execution = execute(self, test, run, Some(history), scratch);
        let (trace, sampler) = (recorder.finish(), &mut *sampler.lock());
        execution.is_stuck = sampler.is_stuck;
        let trace = match trace {
            Ok(trace) => trace,
            Err(error) => {
                execution.run.withhold_pass(Lack::Accident, format!("{error:#}"));
                return (execution, None);
            }
        };
        execution.run.warnings.extend(trace.refused_io_uring.then(|| hosts::IO_URING_REFUSED.to_owned()));
        sampler.rewind();
        sampler.count();
        sampler.shoot(sampler.stage, trace.calls.len(), false, trace.end);
        let history = std::mem::take(&mut *sampler.history.lock());
        let recorded = Recorded {
            calls: trace.calls,
            shots: std::mem::take(&mut sampler.shots),
            unseen: trace.unseen,
            outside: trace.outside,
            took: Duration::from_nanos(time::now() - began),
            first_start: Duration::from_nanos(history.first().map_or(0, |first| first.time)),
            served_from: sampler.served_from,
            injected: sampler.injected.clone(),
            file_system,
            manifest: Manifest { recorded_ms: now_ms(), keys: execution.notes.keys.clone(), ..manifest },
            history,
            steps: std::mem::take(&mut sampler.tape.lock()),
            ..Recorded::default()
        };
        (execution, Some(recorded))
    }
}
