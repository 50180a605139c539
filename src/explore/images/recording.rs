//! One recorded run: its calls, its history, and the snapshots from which images are derived.

use super::{
    cluster::{Checked, Cluster},
    coverage::{Choice, Model, PointKey, Stage},
};
use crate::{
    runner::{
        image::{
            CrashImage, Manifest, Recording, Task,
            tape::{Step, Tape},
        },
        journal::Kept,
    },
    scenario::{Test, plan::stream},
    time,
    trial::images::now_ms,
};
use checkers::{Event, Kind, Process};
use hosts::{
    FileSystem,
    images::{CallRecord, Capture, Observer, Recorder, Snapshot},
};
use nemesis::{Effect, FaultKind, Receipt, Trigger};
use parking_lot::Mutex;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

/// How long a call is held, so that a reply that was sent too early reaches its client.
const HOLD: Duration = Duration::from_millis(10);
/// Bounds the time and the memory that a node with endless new file names can take.
const MOST_SHOTS: usize = 5_000;
/// A point that has been reached more often gets snapshots at random too.
const FREQUENT: u64 = 16;
/// How much snapshots may delay a first start, which can create hundreds of large files.
const FIRST_START_NS: u64 = 5_000_000_000;
/// The point after the last call.
pub(super) const AT_REST: &str = "at rest";

/// A snapshot, with the state of the clients at its instant.
pub(super) struct Shot {
    pub(super) stage: Stage,
    pub(super) point: String,
    /// The position of its call. That is the number of calls if it is at rest.
    pub(super) call: usize,
    pub(super) is_under_way: bool,
    /// Whether it has failed in a way that is not confirmed yet.
    pub(super) is_postponed: bool,
    snapshot: Snapshot,
    /// The lengths of the history and of the tape, and the number of successful operations.
    events: usize,
    steps: usize,
    acknowledged: usize,
    /// By model: how often it was checked, and the last result with its seed.
    pub(super) checks: BTreeMap<Model, (u32, Checked, u64)>,
}

impl Shot {
    pub(super) fn key(&self) -> PointKey {
        (self.stage, self.point.clone())
    }
}

pub(super) struct Recorded {
    /// Its position among the phase's tests.
    pub(super) workload: usize,
    pub(super) calls: Vec<CallRecord>,
    /// In order. The last one is at rest.
    pub(super) shots: Vec<Shot>,
    /// How often each point was reached.
    pub(super) seen: BTreeMap<PointKey, u64>,
    pub(super) unseen: BTreeSet<String>,
    pub(super) outside: BTreeSet<PathBuf>,
    pub(super) took: Duration,
    /// The time until its first operation.
    pub(super) first_start: Duration,
    /// How many calls belong to the first start.
    served_from: usize,
    file_system: FileSystem,
    /// What all its images have in common.
    manifest: Manifest,
    history: Vec<Event>,
    steps: Vec<Step>,
    /// The images that have been checked.
    results: BTreeMap<Identity, Vec<(Choice, Checked)>>,
}

/// The digest of an image's files, and whether the system had served.
type Identity = ([u8; 32], bool);

fn identity(image: &CrashImage) -> Identity {
    (image.files.digest(), image.manifest.had_served)
}

/// Why a recording has no images.
pub(super) enum Unusable {
    /// Its history has an anomaly, which every later image would show too.
    Fails {
        why: String,
        outside: BTreeSet<PathBuf>,
    },
    Trouble(String),
}

pub(super) fn point_of(call: &CallRecord) -> String {
    format!("{} {} after {}", call.call.name(), call.file, <&str>::from(call.after))
}

/// Takes snapshots at the first calls of each point, and then ever more rarely.
struct Sampler {
    history: Kept,
    tape: Tape,
    held_ns: Arc<AtomicU64>,
    rng: ChaCha8Rng,
    stage: Stage,
    /// How many events have been counted, and among them the open and the successful operations.
    counted: usize,
    open: usize,
    acknowledged: usize,
    served_from: usize,
    /// The point of the call that is held, and since when the nodes have waited for its snapshot.
    current: Option<(PointKey, u64)>,
    seen: BTreeMap<PointKey, u64>,
    shots: Vec<Shot>,
}

impl Sampler {
    fn count(&mut self) {
        let history = self.history.lock();
        for event in
            history[self.counted..].iter().filter(|event| matches!(event.process, Process::Client(_)))
        {
            self.open = if event.kind == Kind::Invoke { self.open + 1 } else { self.open.saturating_sub(1) };
            self.acknowledged += usize::from(event.kind == Kind::Ok);
        }
        self.counted = history.len();
        if self.stage == Stage::FirstStart && self.acknowledged > 0 {
            self.stage = Stage::Load;
        }
    }

    fn shoot(&mut self, (stage, point): PointKey, call: usize, is_under_way: bool, snapshot: Snapshot) {
        // The tape must have every operation that the history has, so it is measured second.
        self.count();
        let (events, steps, acknowledged) = (self.counted, self.tape.lock().len(), self.acknowledged);
        // The first success may have come while the call was held.
        if stage == self.stage {
            let checks = BTreeMap::new();
            self.shots.push(Shot {
                stage,
                point,
                call,
                is_under_way,
                is_postponed: false,
                snapshot,
                events,
                steps,
                acknowledged,
                checks,
            });
        }
    }
}

struct SharedSampler(Arc<Mutex<Sampler>>);

impl Observer for SharedSampler {
    fn wants(&mut self, call: &CallRecord) -> Option<Duration> {
        let sampler = &mut *self.0.lock();
        sampler.count();
        sampler.served_from += usize::from(sampler.stage == Stage::FirstStart);
        let key = (sampler.stage, point_of(call));
        let seen = sampler.seen.entry(key.clone()).or_default();
        *seen += 1;
        let is_wanted = match sampler.stage {
            _ if sampler.shots.len() >= MOST_SHOTS => false,
            Stage::FirstStart => *seen == 1 && sampler.held_ns.load(Relaxed) < FIRST_START_NS,
            // The points of one sequence of calls are reached equally often, so it is taken as a whole.
            _ => seen.is_power_of_two() || *seen > FREQUENT && sampler.rng.random_range(0..*seen) < 2,
        };
        sampler.current = is_wanted.then(|| (key, time::now()));
        let hold = if sampler.open > 0 && sampler.stage != Stage::FirstStart { HOLD } else { Duration::ZERO };
        is_wanted.then_some(hold)
    }

    fn captured(&mut self, capture: Capture) {
        let mut sampler = self.0.lock();
        if let Some((key, since)) = sampler.current.take() {
            sampler.held_ns.fetch_add(time::now() - since, Relaxed);
            sampler.current = Some((key.clone(), time::now()));
            sampler.shoot(key, capture.call, capture.is_under_way, capture.snapshot);
        }
    }
}

impl Recorded {
    /// Runs the test's load, on new nodes or on those of an image.
    pub(super) fn make(
        cluster: &Cluster<'_>,
        workload: usize,
        test: &Test,
        from: Option<CrashImage>,
    ) -> Result<Recorded, Unusable> {
        let (began, seed, file_system) =
            (time::now(), test.seed.unwrap_or_default(), test.system.file_system());
        let stage = if from.is_some() { Stage::Recovery } else { Stage::FirstStart };
        let from = from.unwrap_or_else(|| {
            let (run, nodes) = (format!("{}-{seed}-{}", test.slug(), std::process::id()), test.node_names());
            let manifest =
                Manifest { run, seed, workload: test.workload.name.clone(), nodes, ..Manifest::default() };
            CrashImage { manifest, ..CrashImage::default() }
        });
        let (history, tape, held_ns) = <(Kept, Tape, Arc<AtomicU64>)>::default();
        let sampler = Arc::new(Mutex::new(Sampler {
            history: history.clone(),
            tape: tape.clone(),
            held_ns: held_ns.clone(),
            rng: stream(seed, "snapshots"),
            stage,
            counted: 0,
            open: 0,
            acknowledged: 0,
            served_from: 0,
            current: None,
            seen: BTreeMap::new(),
            shots: Vec::new(),
        }));
        let recorder = Arc::new(Recorder::new(file_system, Box::new(SharedSampler(sampler.clone()))));
        let task =
            Task::Record(Arc::new(Recording { recorder: recorder.clone(), tape: tape.clone(), held_ns }));
        let mut manifest = Manifest { generator: Vec::new(), ..from.manifest.clone() };
        let ran = cluster.record(test, from, task, history.clone());
        let trace = recorder.finish();
        match ran {
            Err(Unusable::Fails { why, .. }) => {
                let outside = trace.map(|trace| trace.outside).unwrap_or_default();
                return Err(Unusable::Fails { why, outside });
            }
            other => other?,
        }
        let trace = trace.map_err(|error| Unusable::Trouble(format!("{error:#}")))?;
        manifest.recorded_ms = now_ms();
        manifest.harmless_lines.extend(&cluster.harmless_lines.lock());
        let sampler = &mut *sampler.lock();
        sampler.count();
        let rest = (sampler.stage, AT_REST.to_owned());
        sampler.seen.insert(rest.clone(), 1);
        sampler.shoot(rest, trace.calls.len(), false, trace.end);
        let history = std::mem::take(&mut *history.lock());
        Ok(Recorded {
            workload,
            calls: trace.calls,
            shots: std::mem::take(&mut sampler.shots),
            seen: std::mem::take(&mut sampler.seen),
            unseen: trace.unseen,
            outside: trace.outside,
            took: Duration::from_nanos(time::now() - began),
            first_start: Duration::from_nanos(history.first().map_or(0, |first| first.time)),
            served_from: sampler.served_from,
            file_system,
            manifest,
            history,
            steps: std::mem::take(&mut tape.lock()),
            results: BTreeMap::new(),
        })
    }

    /// The stage and the point of a call.
    pub(super) fn key(&self, call: usize) -> PointKey {
        let rest = &self.shots[self.shots.len() - 1];
        let stage = if call < self.served_from { Stage::FirstStart } else { rest.stage };
        (stage, self.calls.get(call).map_or(AT_REST.to_owned(), point_of))
    }

    pub(super) fn has_load_points(&self) -> bool {
        self.shots.iter().any(|shot| shot.stage == Stage::Load && shot.call < self.calls.len())
    }

    /// The image of a kill after the load.
    pub(super) fn at_rest(&self) -> CrashImage {
        self.image(self.shots.len() - 1, Model::Kill, 0)
    }

    /// The image of nodes that have never run.
    pub(super) fn empty(&self) -> CrashImage {
        CrashImage { manifest: self.manifest.clone(), ..CrashImage::default() }
    }

    /// A crash in words, such as `kill at sync wal after write`.
    pub(super) fn describe(&self, shot: usize, model: Model) -> String {
        let Shot { point, is_under_way, call, .. } = &self.shots[shot];
        let place = match () {
            () if *call == self.calls.len() => point.clone(),
            () if *is_under_way => format!("during {point}"),
            () => format!("at {point}"),
        };
        match model {
            Model::Kill => format!("kill {place}"),
            _ => format!("{} {place} (file system: {})", model.fault().name(), self.file_system),
        }
    }

    /// What a crash at a snapshot leaves. `seed` draws what is torn.
    pub(super) fn image(&self, at: usize, model: Model, seed: u64) -> CrashImage {
        let (shot, mut manifest) = (&self.shots[at], self.manifest.clone());
        let history = self.history[..shot.events].to_vec();
        let earlier = manifest.crashes.last().map_or(0, |crash| crash.end_ns);
        let start_ns = history.last().map_or(0, |last| last.time).max(earlier) + 1;
        manifest.crashes.push(Receipt {
            step: manifest.crashes.len(),
            kind: model.fault(),
            fault: self.describe(at, model),
            targets: manifest.nodes.clone(),
            links: Vec::new(),
            on: manifest.nodes.join(" "),
            start_ns,
            end_ns: start_ns + HOLD.as_nanos() as u64,
            effect: Effect::seen("a crash image"),
            healed: Effect::seen("started on the image"),
            majority: false,
            error: None,
            unhealed: false,
        });
        let trigger = |call: &CallRecord| {
            serde_json::from_value::<Trigger>(
                json!({"call": call.call, "file": call.file, "after": call.after}),
            )
            .ok()
        };
        manifest.triggers.push(self.calls.get(shot.call).and_then(trigger));
        (manifest.had_served, manifest.generator) =
            (shot.stage != Stage::FirstStart, self.steps[..shot.steps].to_vec());
        CrashImage { files: shot.snapshot.image(model.crash(seed)), history, manifest }
    }

    /// An identical image whose result holds for this one. More successful operations demand more.
    pub(super) fn identical(&self, shot: usize, image: &CrashImage) -> Option<(Choice, Checked)> {
        let acknowledged = |shot: usize| self.shots[shot].acknowledged;
        let applies = |(other, checked): &&(Choice, Checked)| match checked {
            Checked::Passed => acknowledged(shot) <= acknowledged(other.shot),
            Checked::Failed(..) => acknowledged(shot) >= acknowledged(other.shot),
            Checked::Unknown(..) => false,
        };
        self.results.get(&identity(image))?.iter().find(applies).cloned()
    }

    /// How long the leases of its nodes may still last.
    pub(super) fn lease_time(&self, test: &Test) -> Duration {
        self.manifest.lease_time(test, now_ms())
    }

    /// Whether it started from the image of a power failure.
    pub(super) fn follows_power_failure(&self) -> bool {
        self.manifest.crashes.iter().any(|crash| crash.kind != FaultKind::Kill)
    }

    pub(super) fn note(&mut self, choice: &Choice, seed: u64, image: &CrashImage, checked: Checked) {
        let shot = &mut self.shots[choice.shot];
        let same = self.results.entry(identity(image)).or_default();
        same.push((*choice, checked.clone()));
        let count = shot.checks.get(&choice.model).map_or(0, |(count, ..)| *count);
        shot.checks.insert(choice.model, (count + 1, checked, seed));
    }
}
