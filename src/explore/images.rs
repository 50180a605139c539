//! The phase `crash-images`: records the system, and checks its recovery from each crash point.
//!
//! ```text
//! record ─▶ control ─▶ next image ─▶ recover, read, write, read ─▶ a new failure ─▶ confirm ─▶ finding
//!    ▲                     └ passes: the start of a recording of recovery ┐
//!    └────────────────────────────────────────────────────────────────────┘
//! ```
//! Each job has its own directory and ports, and checks only what it has recorded there. The jobs share
//! the [`State`]. Reading order: `recording`, `coverage`, `cluster`, `groups`, `evidence`, `report`.

mod cluster;
mod coverage;
mod evidence;
mod groups;
mod recording;
pub(super) mod report;
#[cfg(test)]
mod tests;

use super::{Settings, outages::Outage, summary::Reported};
use crate::{
    analysis::restarts,
    campaign::{Runner, Symptom},
    lab::Lab,
    runner::image::CrashImage,
    scenario::{Test, plan::stream},
};
use cluster::{Checked, Cluster, Patience};
pub(crate) use coverage::Model;
use coverage::{Choice, Coverage, Stage};
pub(crate) use evidence::ImageEvidence;
use groups::{Class, Groups};
use parking_lot::Mutex;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use recording::{Recorded, Unusable};
pub(crate) use report::ImageSummary;
use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

/// The load of the first recording. Later ones are longer, to reach rare maintenance.
const FIRST_LOAD: Duration = Duration::from_secs(4);
const LONGEST_LOAD: Duration = Duration::from_secs(16);
/// The load of the first recording of a recovery, and of later ones.
const RECOVERY_LOADS: [Duration; 2] = [Duration::from_millis(1500), Duration::from_millis(300)];
/// Further occurrences are checked for this many times as long as their recording took.
const CHECKS_PER_RECORDING: u32 = 3;
/// After this many recordings that cannot be used, a job makes no more.
const MOST_UNUSABLE: u32 = 3;
/// How often progress is printed.
const PROGRESS: Duration = Duration::from_secs(10);

/// What the jobs have found out.
#[derive(Default)]
pub(super) struct State {
    coverage: Coverage,
    groups: Groups<Reported>,
    recordings: u32,
    identical: u32,
    unconfirmed: u32,
    /// The time that checks have taken, and how many there were, apart from first starts.
    checking: (Duration, u32),
    unseen: BTreeSet<String>,
    outside: BTreeSet<PathBuf>,
    warnings: BTreeSet<String>,
    /// Why the last image without a verdict had none.
    last_doubt: Option<String>,
    /// The failures that were neither confirmed nor refuted. They stand in the way of a pass.
    suspects: u32,
    pub(super) outages: Vec<Outage>,
    /// Why images prove nothing about this system.
    pub(super) obstacle: Option<String>,
    reported: Duration,
}

/// What the phase needs of its campaign.
pub(super) struct Phase<'a> {
    pub(super) lab: &'a dyn Lab,
    pub(super) runner: &'a Runner,
    pub(super) settings: &'a Settings,
    pub(super) name: &'a str,
    /// A test without faults for each workload.
    pub(super) tests: Vec<Test>,
    pub(super) models: &'a [Model],
    /// When further occurrences end, and when even unchecked points are left.
    pub(super) deadlines: (Duration, Duration),
    pub(super) state: &'a Mutex<State>,
    /// How many findings the campaign has numbered.
    pub(super) found: &'a AtomicUsize,
    pub(super) publish: &'a (dyn Fn() + Sync),
    /// Held while a failure is confirmed, since the next one may be its neighbour.
    pub(super) confirming: Mutex<()>,
}

/// An image that has been checked once.
struct Attempt {
    choice: Choice,
    seed: u64,
    image: Arc<CrashImage>,
    checked: Checked,
}

struct Job<'a> {
    phase: &'a Phase<'a>,
    cluster: Cluster<'a>,
    rng: ChaCha8Rng,
    /// The latest recording of each workload, and then the latest of a recovery.
    pool: Vec<Recorded>,
    /// Failures that are not filed yet.
    postponed: Vec<Attempt>,
    /// An image that passes, and its test. It must still pass when another one fails.
    control: Option<(Arc<CrashImage>, Test)>,
    /// Whether that image also passes in another directory, with other ports.
    is_movable: Option<bool>,
    /// Whether the workload fails without a crash unless it has only one client.
    is_sequential: bool,
    loads: u32,
    recoveries: u32,
    unusable: u32,
    /// When the next recording is due, and the next one of a load.
    due: (Duration, Duration),
    /// The time spent on images of the first start, and on others.
    spent: (Duration, Duration),
}

impl Phase<'_> {
    /// The work of one job.
    pub(super) fn work(&self, number: usize) {
        let role = format!("crash images {} {number}", self.settings.shard.0);
        let job = Cluster::new(self.runner, &self.settings.ignore, number).map(|cluster| Job {
            phase: self,
            cluster,
            rng: stream(self.settings.seed, &role),
            pool: Vec::new(),
            postponed: Vec::new(),
            control: None,
            is_movable: None,
            is_sequential: false,
            loads: 0,
            recoveries: 0,
            unusable: 0,
            due: Default::default(),
            spent: Default::default(),
        });
        let ended = job.map_err(|error| format!("{error:#}")).and_then(|mut job| job.run());
        if let Some(why) = ended.err().filter(|_| !self.runner.is_interrupted()) {
            self.lab.say(&format!("crash images: no verdict ({})", why.lines().next().unwrap_or_default()));
            self.state.lock().obstacle.get_or_insert(why);
        }
    }

    /// Whether no further finding is wanted, or could be trusted.
    fn is_decided(&self) -> bool {
        let state = self.state.lock();
        let has_finding = || !state.findings(self.settings).0.is_empty();
        self.runner.is_interrupted() || state.obstacle.is_some() || self.settings.fail_fast && has_finding()
    }

    fn is_over(&self) -> bool {
        self.is_decided() || self.lab.elapsed() >= self.deadlines.1
    }

    /// Shows the progress, and now and then prints and publishes it.
    pub(super) fn report(&self, is_urgent: bool) {
        let mut state = self.state.lock();
        let (text, now) = (state.progress(), self.lab.elapsed());
        let is_due = is_urgent || now >= state.reported + PROGRESS;
        state.reported = if is_due { now } else { state.reported };
        drop(state);
        self.lab.status(&text);
        if is_due {
            self.lab.say(&text);
            (self.publish)();
        }
    }
}

impl Job<'_> {
    fn run(&mut self) -> Result<(), String> {
        let phase = self.phase;
        while self.pool.len() < phase.tests.len() && !phase.is_over() {
            self.record_first(self.pool.len())?;
        }
        while !phase.is_over() {
            let now = phase.lab.elapsed();
            let mut state = phase.state.lock();
            let [first_start, other] =
                [true, false].map(|first| state.coverage.choose(&self.pool, phase.models, first));
            let is_new = |choice: &Option<Choice>| choice.is_some_and(|choice| choice.is_new);
            let can_record = self.unusable < MOST_UNUSABLE;
            let choice = match () {
                () if other.is_some_and(|it| it.precedes_first_start()) => other,
                // A first start can have hundreds of points, each as slow as a whole set-up.
                () if is_new(&first_start) && 2 * self.spent.0 < self.spent.1 => first_start,
                () if self.recoveries == 0
                    && can_record
                    && !other.is_some_and(|it| it.precedes_recovery()) =>
                {
                    None
                }
                () if is_new(&other) => other,
                () if is_new(&first_start) => first_start,
                () if now >= phase.deadlines.0 => break,
                () if other.is_some() && now < self.due.0 => other,
                () if can_record && now + 2 * self.pool[self.pool.len() - 1].took < phase.deadlines.0 => None,
                () if other.is_some() => other,
                () => break,
            };
            choice.inspect(|choice| state.coverage.start(&self.pool, choice));
            drop(state);
            match choice {
                Some(choice) => self.check(choice).and_then(|()| self.catch_up(false))?,
                None => self.catch_up(true).map(|()| self.record_further())?,
            }
            let is_first_start =
                choice.is_some_and(|it| self.pool[it.recording].shots[it.shot].stage == Stage::FirstStart);
            *if is_first_start { &mut self.spent.0 } else { &mut self.spent.1 } += phase.lab.elapsed() - now;
            phase.report(false);
        }
        self.catch_up(true)
    }

    fn record(
        &mut self,
        workload: usize,
        from: Option<CrashImage>,
        load: Duration,
    ) -> Result<Recorded, String> {
        loop {
            let mut test = self.phase.tests[workload].clone();
            test.load.clients = if self.is_sequential { 1 } else { test.load.clients };
            (test.load.time_limit.0, test.seed) = (load, Some(self.rng.random::<u32>().into()));
            match Recorded::make(&self.cluster, workload, &test, from.clone()) {
                Err(Unusable::Fails { .. }) if test.load.clients > 1 => {
                    self.is_sequential = true;
                    let warning =
                        "images were recorded with one client, since more give anomalies without a crash";
                    self.phase.state.lock().warnings.insert(warning.to_owned());
                }
                Err(Unusable::Fails { why, outside }) => {
                    self.phase.state.lock().outside.extend(outside);
                    let why = why.lines().next().unwrap_or_default();
                    return Err(format!("the workload fails without a crash: {why}"));
                }
                Err(Unusable::Trouble(why)) => {
                    return Err(format!("the system could not be recorded: {why}"));
                }
                Ok(recorded) => return Ok(recorded),
            }
        }
    }

    /// Adds a recording to the pool. A verdict needs all of its points if it `is_required`.
    fn adopt(&mut self, at: usize, recorded: Recorded, is_required: bool) {
        let (mut state, now) = (self.phase.state.lock(), self.phase.lab.elapsed());
        state.coverage.add(&recorded, is_required);
        state.recordings += 1;
        state.unseen.extend(recorded.unseen.iter().cloned());
        state.outside.extend(recorded.outside.iter().cloned());
        self.due.0 = now + CHECKS_PER_RECORDING * recorded.took;
        if at < self.phase.tests.len() {
            (self.loads, self.due.1) = (self.loads + 1, now + 2 * CHECKS_PER_RECORDING * recorded.took);
        }
        match self.pool.get_mut(at) {
            Some(old) => *old = recorded,
            None => self.pool.push(recorded),
        }
    }

    /// Records a workload, and makes sure that an image of it means what a real crash does.
    fn record_first(&mut self, workload: usize) -> Result<(), String> {
        self.phase.lab.status("crash images: recording");
        let recorded = self.record(workload, None, FIRST_LOAD)?;
        if !recorded.has_load_points() {
            let mut state = self.phase.state.lock();
            state.unseen.extend(recorded.unseen);
            state.outside.extend(recorded.outside);
            return Err("no system call changed a data directory during the load".to_owned());
        }
        let (test, rest) = (&self.phase.tests[workload], Arc::new(recorded.at_rest()));
        self.cluster.first_start = recorded.first_start;
        let control = match self.cluster.calibrate(test, &rest) {
            Checked::Passed => rest,
            // Either the system loses data at any kill, or its images are unfaithful.
            Checked::Failed(_, why) | Checked::Unknown(why, _) => {
                let again = Arc::new(self.record(workload, None, FIRST_LOAD / 4)?.at_rest());
                let is_at_fault =
                    |symptoms: &[Symptom]| symptoms.iter().all(|it| it.anomaly != "does-not-serve");
                let in_place = self.cluster.check_in_place(test, &again);
                if let Checked::Unknown(_, guards) = &in_place
                    && !self.phase.runner.is_interrupted()
                {
                    let what = "crash images: a kill of the idle system, on its real files".to_owned();
                    self.phase.state.lock().outages.extend(Outage::of(what, guards, None));
                }
                let is_real = matches!(in_place, Checked::Failed(all, _) if is_at_fault(&all));
                let empty = Arc::new(recorded.empty());
                if !is_real || self.cluster.calibrate(test, &empty) != Checked::Passed {
                    self.phase.state.lock().outside.extend(recorded.outside);
                    return Err(format!(
                        "an image of the idle system does not recover, so images prove nothing: {why}"
                    ));
                }
                self.is_movable = Some(false);
                empty
            }
        };
        self.control = Some((control, test.clone()));
        self.adopt(workload, recorded, true);
        self.phase.report(true);
        Ok(())
    }

    /// Records a recovery from an image that has passed, or now and then a longer load.
    fn record_further(&mut self) {
        let (phase, workloads) = (self.phase, self.phase.tests.len());
        let now = phase.lab.elapsed();
        let load = LONGEST_LOAD.min(FIRST_LOAD * (1 + self.loads));
        let wants_load = self.recoveries > 0 && now >= self.due.1 && now + 3 * load < phase.deadlines.0;
        let parent = phase.state.lock().coverage.choose_parent(&self.pool[..workloads], &mut self.rng);
        let is_required = self.recoveries == 0;
        let recorded = match parent.filter(|_| !wants_load) {
            Some((workload, image)) => self
                .record(workload, Some(image), RECOVERY_LOADS[usize::from(!is_required)])
                .map(|it| (workloads, it)),
            None if wants_load => {
                let workload = self.loads as usize % workloads;
                self.record(workload, None, load).map(|it| (workload, it))
            }
            None => Err("no image has passed, so no recovery was recorded".to_owned()),
        };
        match recorded {
            Ok((at, recorded)) => {
                self.recoveries += u32::from(at == workloads);
                self.adopt(at, recorded, is_required);
            }
            Err(_) if phase.runner.is_interrupted() => {}
            Err(why) => {
                self.unusable += 1;
                phase.state.lock().warnings.insert(why.lines().next().unwrap_or_default().to_owned());
            }
        }
    }

    fn check(&mut self, choice: Choice) -> Result<(), String> {
        let (phase, began, seed) = (self.phase, self.phase.lab.elapsed(), self.rng.random());
        let recorded = &self.pool[choice.recording];
        let (test, stage) = (&phase.tests[recorded.workload], recorded.shots[choice.shot].stage);
        let mut image = recorded.image(choice.shot, choice.model, seed);
        image.manifest.harmless_lines.extend(&self.cluster.harmless_lines.lock());
        let image = Arc::new(image);
        let known = recorded.identical(choice.shot, &image).map(|(_, checked)| checked);
        let checked = known.clone().unwrap_or_else(|| self.cluster.check(test, &image, Patience::Short));
        let took = phase.lab.elapsed() - began;
        let mut state = phase.state.lock();
        state.identical += u32::from(known.is_some());
        if checked == Checked::Passed && known.is_none() && stage != Stage::FirstStart {
            state.checking = (state.checking.0 + took, state.checking.1 + 1);
        }
        drop(state);
        // Its replay would wait until the node's leases have expired.
        let does_not_run =
            matches!(&checked, Checked::Failed(all, _) if all.iter().any(|it| it.checker == restarts::NAME));
        let must_wait = does_not_run && !recorded.lease_time(test).is_zero();
        let result = Attempt { choice, seed, image, checked };
        if must_wait {
            self.pool[choice.recording].shots[choice.shot].is_postponed = true;
            self.postponed.push(result);
            return Ok(());
        }
        self.conclude(result)
    }

    /// Concludes the postponed failures: all, or those that need not wait any longer.
    fn catch_up(&mut self, all: bool) -> Result<(), String> {
        let (pool, tests) = (&self.pool, &self.phase.tests);
        let is_due = |it: &mut Attempt| {
            let recorded = &pool[it.choice.recording];
            all || recorded.lease_time(&tests[recorded.workload]).is_zero()
        };
        let due: Vec<Attempt> = self.postponed.extract_if(.., is_due).collect();
        due.into_iter().try_for_each(|attempt| self.conclude(attempt))
    }

    fn conclude(&mut self, Attempt { choice, seed, image, mut checked }: Attempt) -> Result<(), String> {
        self.pool[choice.recording].shots[choice.shot].is_postponed = false;
        if let Checked::Failed(symptoms, evidence) = &checked {
            checked = self.file(choice, symptoms, evidence, &image)?.unwrap_or(checked);
        }
        let mut state = self.phase.state.lock();
        match &checked {
            Checked::Unknown(..) if self.phase.runner.is_interrupted() => return Ok(()),
            Checked::Unknown(why, guards) if image.manifest.had_served => {
                let what = format!(
                    "crash image: {}",
                    self.pool[choice.recording].describe(choice.shot, choice.model)
                );
                state.outages.extend(Outage::of(what, guards, None));
                state.last_doubt = Some(why.clone());
            }
            _ => {}
        }
        state.coverage.finish(&self.pool, &choice, &checked);
        self.pool[choice.recording].note(&choice, seed, &image, checked);
        Ok(())
    }

    /// Adds a failure to its finding, or confirms it as a new one. Returns its result if it is not confirmed.
    fn file(
        &mut self,
        choice: Choice,
        symptoms: &[Symptom],
        detail: &str,
        image: &CrashImage,
    ) -> Result<Option<Checked>, String> {
        let phase = self.phase;
        let _confirming = phase.confirming.lock();
        let recorded = &self.pool[choice.recording];
        let (shot, test) = (&recorded.shots[choice.shot], &phase.tests[recorded.workload]);
        let mut state = phase.state.lock();
        // A power failure may only return the files to a state in which a kill has failed.
        let origin = recorded.identical(choice.shot, image).map_or(choice, |(other, _)| other);
        let class = Class::of(symptoms, recorded, &origin);
        let mut neighbours =
            state.coverage.failing_neighbours(recorded, &choice, |point| state.groups.has(&class, point));
        neighbours.push(recorded.shots[origin.shot].key());
        if let Some(merged) = state.groups.join(&class, choice.model, shot.key(), &neighbours) {
            merged.iter().for_each(|finding| evidence::delete(finding, &phase.settings.directory));
            return Ok(None);
        }
        let weight = u32::from(class.had_served || phase.settings.fail_on_first_start);
        state.suspects += weight;
        drop(state);
        if phase.is_decided() {
            return Ok(Some(Checked::Unknown(
                "it failed once, and there was no time to confirm that".to_owned(),
                vec![],
            )));
        }
        let id = phase.found.fetch_add(1, Relaxed) + 1;
        phase.lab.say(&format!(
            "crash images: confirming a failure after {}",
            recorded.describe(choice.shot, choice.model)
        ));
        let (control, its_test) = self.control.clone().expect("the first recording has a control");
        let is_movable =
            *self.is_movable.get_or_insert_with(|| self.cluster.passes_elsewhere(&its_test, &control));
        let failure = evidence::Failure { id, test, recorded, choice, image, detail, is_movable };
        let confirmed = failure.confirm(phase, &self.cluster).map_err(|error| format!("{error:#}"))?;
        let finding = match confirmed {
            Ok(finding) => finding,
            Err(checked) => {
                if checked == Checked::Passed {
                    let mut state = phase.state.lock();
                    (state.unconfirmed, state.suspects) = (state.unconfirmed + 1, state.suspects - weight);
                }
                self.cluster.be_more_patient();
                return Ok(Some(checked));
            }
        };
        // State outside the data directories, or an overloaded machine, would make this one fail too.
        if let Checked::Failed(_, why) | Checked::Unknown(why, _) =
            self.cluster.check(&its_test, &control, Patience::Long)
        {
            evidence::delete(&finding, &phase.settings.directory);
            return Err(format!(
                "an image that had recovered no longer does, so images prove nothing: {why}"
            ));
        }
        phase.lab.say(&format!("finding {id}: {}; {}", finding.faults.join(", then "), finding.reproduced));
        let mut state = phase.state.lock();
        state.groups.add(class, shot.key(), finding);
        state.suspects -= weight;
        drop(state);
        (phase.publish)();
        Ok(None)
    }
}

impl State {
    /// Why no campaign can pass, whatever its phases are.
    pub(super) fn suspicion(&self) -> Option<String> {
        let why = self
            .obstacle
            .as_deref()
            .unwrap_or("its replay had no verdict, or no time was left; raise --budget");
        (self.suspects > 0).then(|| format!("a crash image failed, and that was not confirmed: {why}"))
    }

    /// The findings that decide the verdict, and the lesser ones.
    pub(super) fn findings(&self, settings: &Settings) -> (Vec<Reported>, Vec<Reported>) {
        let all =
            self.groups.iter().map(|group| evidence::completed(&group.finding, &group.points, group.images));
        all.partition(|finding| {
            settings.fail_on_first_start || !finding.image.as_ref().is_some_and(ImageEvidence::is_lesser)
        })
    }
}
