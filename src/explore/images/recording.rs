//! One recorded run: its calls, its history, and the snapshots from which images are derived.

use super::{
    cluster::{Checked, Cluster},
    coverage::{Choice, Model, PointKey, Stage},
    injection::Aim,
    names::Names,
    sampler::{Clients, HOLD, Injected, Sampler, SharedSampler},
};
use crate::{
    runner::image::{CrashImage, Manifest, Recording, Task, tape::Step},
    scenario::{Test, plan::stream},
    time,
    trial::images::now_ms,
};
use checkers::{Event, properties::Ending};
use hosts::{
    FileSystem,
    images::{CallRecord, Recorder, Snapshot},
};
use nemesis::{Effect, FaultKind, IoError, Receipt, Trigger};
use parking_lot::Mutex;
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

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
    pub(super) clients: Clients,
    /// The length of the tape.
    steps: usize,
    /// By model: how often it was checked, and the last result with its seed.
    pub(super) checks: BTreeMap<Model, (u32, Checked, u64)>,
}

impl Shot {
    /// Its point is named when the recording has ended.
    pub(super) fn new(
        stage: Stage,
        (call, is_under_way): (usize, bool),
        snapshot: Snapshot,
        clients: Clients,
        steps: usize,
    ) -> Shot {
        let (point, checks) = Default::default();
        Shot { stage, point, call, is_under_way, is_postponed: false, snapshot, clients, steps, checks }
    }

    pub(super) fn key(&self) -> PointKey {
        (self.stage, self.point.clone())
    }
}

#[derive(Default)]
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
    /// How many calls came before the first successful operation.
    pub(super) served_from: usize,
    /// The image that it started from, if it is of a recovery.
    pub(super) parent: Option<CrashImage>,
    pub(super) injected: Option<Injected>,
    /// Whether writes had no answer after that error, and whether its history has an anomaly before any crash.
    pub(super) is_stuck: bool,
    pub(super) has_anomaly: bool,
    file_system: FileSystem,
    /// What all its images have in common.
    pub(super) manifest: Manifest,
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

/// `file` is the call's path with generated parts masked.
pub(super) fn point_of(call: &CallRecord, file: &str) -> String {
    format!("{} {file} after {}", call.call.name(), <&str>::from(call.after))
}

/// The trigger of a live fault at the point of a call.
pub(super) fn trigger(call: &CallRecord, nth: u64) -> Option<Trigger> {
    // A running test knows only the generated parts that one name shows.
    let file = if call.file == nemesis::masked(&call.path) {
        call.file.clone()
    } else {
        call.file.replace('#', "*")
    };
    serde_json::from_value(json!({"call": call.call, "file": file, "after": call.after, "nth": nth})).ok()
}

/// What a run is to record.
pub(super) struct Order<'a> {
    /// The position of its test among those of the phase.
    pub(super) workload: usize,
    pub(super) test: &'a Test,
    /// Without an image, the nodes are new.
    pub(super) from: Option<CrashImage>,
    /// The I/O errors of which the first to be reached is injected, and how long that is waited for.
    pub(super) aim: Option<(Aim, Duration)>,
}

impl Recorded {
    /// Runs the test's load. `names` learns from its calls.
    pub(super) fn make(
        cluster: &Cluster<'_>,
        names: &Mutex<Names>,
        order: Order<'_>,
    ) -> Result<Recorded, Unusable> {
        let Order { workload, test, from: parent, aim } = order;
        let (began, seed, file_system) =
            (time::now(), test.seed.unwrap_or_default(), test.system.file_system());
        let from = parent.clone().unwrap_or_else(|| {
            let (run, nodes) = (format!("{}-{seed}-{}", test.slug(), std::process::id()), test.node_names());
            let manifest =
                Manifest { run, seed, workload: test.workload.name.clone(), nodes, ..Manifest::default() };
            CrashImage { manifest, ..CrashImage::default() }
        });
        let is_trial = aim.is_some();
        let sampler = Sampler::new(parent.as_ref(), stream(seed, "snapshots"), names.lock().clone(), aim);
        let (history, tape, held_ns) =
            (sampler.history.clone(), sampler.tape.clone(), sampler.held_ns.clone());
        let sampler = Arc::new(Mutex::new(sampler));
        let recorder = Arc::new(Recorder::new(file_system, Box::new(SharedSampler(sampler.clone()))));
        let shared = sampler.clone();
        let is_done = Box::new(move || shared.lock().is_done());
        let task = Task::Record(Arc::new(Recording { recorder: recorder.clone(), tape, held_ns, is_done }));
        let mut manifest = Manifest { generator: Vec::new(), ..from.manifest.clone() };
        let ran = cluster.record(test, from, task, history);
        let (trace, sampler) = (recorder.finish(), &mut *sampler.lock());
        let has_anomaly = matches!(ran, Err(Unusable::Fails { .. }));
        match (ran, trace.as_ref()) {
            // After its error a node may exit. What that has done to the data shows in the images.
            (Err(_), _) if sampler.injected.is_some() => {}
            (Err(Unusable::Fails { why, .. }), trace) => {
                let outside = trace.map(|trace| trace.outside.clone()).unwrap_or_default();
                return Err(Unusable::Fails { why, outside });
            }
            (Err(trouble), Ok(_)) => return Err(trouble),
            (Ok(()), _) | (Err(_), Err(_)) => {}
        }
        let trace = trace.map_err(|error| Unusable::Trouble(format!("{error:#}")))?;
        (manifest.recorded_ms, manifest.has_no_leases) = (now_ms(), cluster.has_no_leases);
        manifest.harmless_lines.extend(&cluster.harmless_lines.lock());
        // The history of an image goes on, and gets final reads of its own.
        sampler.history.lock().retain(|event| Some(&event.op) != Ending::CutShort.event().as_ref());
        sampler.count();
        sampler.shoot(sampler.stage, trace.calls.len(), false, trace.end);
        let history = std::mem::take(&mut *sampler.history.lock());
        let mut recorded = Recorded {
            workload,
            calls: trace.calls,
            shots: std::mem::take(&mut sampler.shots),
            unseen: trace.unseen,
            outside: trace.outside,
            took: Duration::from_nanos(time::now() - began),
            first_start: Duration::from_nanos(history.first().map_or(0, |first| first.time)),
            served_from: sampler.served_from,
            parent,
            injected: sampler.injected.clone(),
            is_stuck: sampler.is_stuck(),
            has_anomaly,
            file_system,
            manifest,
            history,
            steps: std::mem::take(&mut sampler.tape.lock()),
            ..Recorded::default()
        };
        let mut names = names.lock();
        // The points of a trial must keep the names by which it was aimed.
        names.learn(recorded.calls.iter().filter(|_| !is_trial).map(|call| &*call.path));
        recorded.name_points(&names);
        Ok(recorded)
    }

    pub(super) fn name_points(&mut self, names: &Names) {
        let mut files: BTreeMap<String, String> = BTreeMap::new();
        for call in &mut self.calls {
            call.file = files.entry(call.path.clone()).or_insert_with(|| names.mask(&call.path)).clone();
        }
        for at in 0..self.shots.len() {
            self.shots[at].point = self.key(self.shots[at].call).1;
        }
        for at in 0..=self.calls.len() {
            *self.seen.entry(self.key(at)).or_default() += 1;
        }
    }

    /// The stage and the point of a call.
    pub(super) fn key(&self, call: usize) -> PointKey {
        let last = self.shots[self.shots.len() - 1].stage;
        let stage = if call < self.served_from && last != Stage::Recovery { Stage::FirstStart } else { last };
        (stage, self.calls.get(call).map_or(AT_REST.to_owned(), |call| point_of(call, &call.file)))
    }

    pub(super) fn has_load_points(&self) -> bool {
        self.shots.iter().any(|shot| shot.stage == Stage::Load && shot.call < self.calls.len())
    }

    /// The images of its load that have passed: each snapshot with a model and a seed.
    pub(super) fn passed_images(&self) -> impl Iterator<Item = (usize, Model, u64)> {
        self.shots.iter().enumerate().filter(|(_, shot)| shot.stage == Stage::Load).flat_map(|(at, shot)| {
            let passed = shot.checks.iter().filter(|(_, (_, checked, _))| *checked == Checked::Passed);
            passed.map(move |(model, (.., seed))| (at, *model, *seed))
        })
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
        if let Some(Injected { target: ((_, point), error), call, occurrence, clients, .. }) = &self.injected
        {
            let kind = if *error == IoError::DiskFull { FaultKind::DiskFull } else { FaultKind::DiskError };
            let (call, fault) = (&self.calls[*call], format!("{error} at {point}"));
            let receipt = self.receipt(&manifest, clients, (kind, fault), vec![call.node.to_string()]);
            // It must have ended when the crash begins, which may be before the next event.
            manifest.crashes.push(Receipt {
                end_ns: receipt.start_ns + 1,
                effect: Effect::seen(error.effect()),
                ..receipt
            });
            manifest.triggers.push(trigger(call, *occurrence));
            manifest.io_error = Some(*error);
        }
        let crash = (model.fault(), self.describe(at, model));
        manifest.crashes.push(self.receipt(&manifest, &shot.clients, crash, manifest.nodes.clone()));
        manifest.triggers.push(self.calls.get(shot.call).and_then(|call| trigger(call, 1)));
        (manifest.had_served, manifest.generator) =
            (shot.stage != Stage::FirstStart, self.steps[..shot.steps].to_vec());
        let history = self.history[..shot.clients.events].to_vec();
        CrashImage { files: shot.snapshot.image(model.crash(seed)), history, manifest }
    }

    /// The receipt of a further fault, just after the last event that the clients had then.
    fn receipt(
        &self,
        manifest: &Manifest,
        clients: &Clients,
        (kind, fault): (FaultKind, String),
        targets: Vec<String>,
    ) -> Receipt {
        let earlier = manifest.crashes.last().map_or(0, |crash| crash.end_ns);
        let start_ns = self.history[..clients.events].last().map_or(0, |last| last.time).max(earlier) + 1;
        Receipt {
            step: manifest.crashes.len(),
            kind,
            fault,
            on: targets.join(" "),
            targets,
            links: Vec::new(),
            start_ns,
            end_ns: start_ns + HOLD.as_nanos() as u64,
            effect: Effect::seen("a crash image"),
            healed: Effect::seen("started on the image"),
            majority: false,
            error: None,
            unhealed: false,
        }
    }

    /// An identical image whose result holds for this one. More successful operations demand more.
    pub(super) fn identical(&self, shot: usize, image: &CrashImage) -> Option<(Choice, Checked)> {
        let acknowledged = |shot: usize| self.shots[shot].clients.acknowledged;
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
        self.manifest.crashes.iter().any(|crash| crash.kind.cuts_power())
    }

    pub(super) fn note(&mut self, choice: &Choice, seed: u64, image: &CrashImage, checked: Checked) {
        let shot = &mut self.shots[choice.shot];
        let same = self.results.entry(identity(image)).or_default();
        same.push((*choice, checked.clone()));
        let count = shot.checks.get(&choice.model).map_or(0, |(count, ..)| *count);
        shot.checks.insert(choice.model, (count + 1, checked, seed));
    }
}
