//! One job: makes the recordings and checks the images that `schedule` asks for.

use super::{
    Deadlines, Phase,
    cluster::{Checked, Cluster, Patience},
    coverage::{Choice, Model, Stage},
    injection::Aim,
    recording::{Order, Recorded, Unusable},
    schedule::{self, Planned, Situation, Step},
};
use crate::{
    analysis::restarts,
    campaign::Symptom,
    explore::outages::Outage,
    lab::Overtime,
    runner::image::CrashImage,
    scenario::{Test, plan::stream},
};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use std::{sync::Arc, time::Duration};

/// The load of a first look, and how long its images are checked.
const LOOK_LOAD: Duration = Duration::from_millis(600);
const LOOK: Duration = Duration::from_secs(2);
/// The load whose points a pass needs. Later ones are longer, to reach rare maintenance.
pub(super) const FIRST_LOAD: Duration = Duration::from_secs(4);
const LONGEST_LOAD: Duration = Duration::from_secs(16);
/// The load of the first recording of a recovery, and of later ones.
const RECOVERY_LOADS: [Duration; 2] = [Duration::from_millis(1500), Duration::from_millis(300)];
/// Further occurrences are checked for this many times as long as their recording took.
const CHECKS_PER_RECORDING: u32 = 3;
/// After this many recordings that cannot be used, a job makes no more.
const MOST_UNUSABLE: u32 = 3;

/// An image that has been checked once.
pub(super) struct Attempt {
    pub(super) choice: Choice,
    seed: u64,
    pub(super) image: Arc<CrashImage>,
    pub(super) checked: Checked,
    /// A failure is confirmed even if the budget ends meanwhile.
    _overtime: Overtime,
}

pub(super) struct Job<'a> {
    pub(super) phase: &'a Phase<'a>,
    pub(super) number: usize,
    pub(super) cluster: Cluster<'a>,
    pub(super) rng: ChaCha8Rng,
    /// The latest recording of each workload, and then the latest of a recovery.
    pub(super) pool: Vec<Recorded>,
    /// Failures that are not filed yet.
    postponed: Vec<Attempt>,
    /// An image that passes, and its test. It must still pass when another one fails.
    pub(super) control: Option<(Arc<CrashImage>, Test)>,
    /// Whether that image also passes in another directory, with other ports.
    pub(super) is_movable: Option<bool>,
    /// Whether the workload fails without a crash unless it has only one client.
    is_sequential: bool,
    pub(super) first_look_ends: Option<Duration>,
    loads: u32,
    recoveries: u32,
    unusable: u32,
    recording_due: Duration,
    load_due: Duration,
}

impl<'a> Job<'a> {
    pub(super) fn new(phase: &'a Phase<'a>, number: usize) -> anyhow::Result<Self> {
        Ok(Job {
            phase,
            number,
            cluster: Cluster::new(phase.lab, phase.runner, &phase.settings.ignore, number)?,
            rng: stream(
                phase.settings.seed.wrapping_add(phase.settings.predecessors().into()),
                &format!("crash images {} {number}", phase.settings.shard.0),
            ),
            pool: Vec::new(),
            postponed: Vec::new(),
            control: None,
            is_movable: None,
            is_sequential: false,
            first_look_ends: None,
            loads: 0,
            recoveries: 0,
            unusable: 0,
            recording_due: Duration::ZERO,
            load_due: Duration::ZERO,
        })
    }

    /// The phase `crash-images`.
    pub(super) fn check_images(&mut self) -> Result<(), String> {
        let ended = self.follow_schedule();
        let (phase, state) = (self.phase, self.phase.state.lock());
        let left = state.time_for_verdict(phase.models, phase.settings.fail_on_first_start);
        drop(state);
        if phase.lab.elapsed() >= phase.deadlines.all {
            phase.note_needed_budget(left, phase.deadlines.all);
        }
        ended
    }

    fn follow_schedule(&mut self) -> Result<(), String> {
        let phase = self.phase;
        if phase.starts_quickly && phase.tests.len() == 1 && self.record_first(0, LOOK_LOAD)? {
            self.first_look_ends = Some(phase.lab.elapsed() + LOOK);
        }
        self.record_workloads(phase.deadlines)?;
        while !phase.is_over(phase.deadlines) {
            let mut state = phase.state.lock();
            let [first_start, image] =
                [true, false].map(|first| state.coverage.choose(&self.pool, phase.models, first));
            let step = schedule::next(&Situation {
                image: image.map(|(need, _)| need),
                first_start_image: first_start.map(|(need, _)| need),
                ..self.situation()
            });
            let choice = match step {
                Step::Check => image,
                Step::CheckFirstStart => first_start,
                Step::RecordLoad | Step::RecordRecovery => None,
                Step::Stop => break,
            };
            choice.inspect(|(_, choice)| state.coverage.start(&self.pool, choice));
            drop(state);
            match choice {
                Some((_, choice)) => self.check(choice).and_then(|()| self.catch_up(false))?,
                None => self.catch_up(true).and_then(|()| self.record_next(step))?,
            }
            phase.report(false);
        }
        self.catch_up(true)
    }

    /// The job's own part of it.
    fn situation(&self) -> Situation {
        let (phase, loads) = (self.phase, &self.pool[..self.phase.tests.len()]);
        let took = self.pool.last().map_or(Duration::ZERO, |last| last.took);
        Situation {
            now: phase.lab.elapsed(),
            deadline: phase.deadlines.further,
            first_start_counts: phase.settings.fail_on_first_start,
            first_look_ends: self.first_look_ends,
            has_recovery: self.recoveries > 0,
            has_passed_image: loads.iter().any(|recorded| recorded.passed_images().next().is_some()),
            can_record: self.unusable < MOST_UNUSABLE,
            next_recording: Planned { due: self.recording_due, needs: 2 * took },
            next_load: Planned { due: self.load_due, needs: 3 * self.next_load() },
            ..Situation::default()
        }
    }

    fn next_load(&self) -> Duration {
        LONGEST_LOAD.min(FIRST_LOAD * (1 + self.loads))
    }

    /// Records each workload that has no recording yet.
    pub(super) fn record_workloads(&mut self, deadlines: Deadlines) -> Result<(), String> {
        while self.pool.len() < self.phase.tests.len() && !self.phase.is_over(deadlines) {
            self.record_first(self.pool.len(), FIRST_LOAD)?;
        }
        Ok(())
    }

    pub(super) fn record(
        &mut self,
        workload: usize,
        from: Option<CrashImage>,
        load: Duration,
        aim: Option<(Aim, Duration)>,
    ) -> Result<Recorded, String> {
        loop {
            let mut test = self.phase.tests[workload].clone();
            test.load.clients = if self.is_sequential { 1 } else { test.load.clients };
            (test.load.time_limit.0, test.seed) = (load, Some(self.rng.random::<u32>().into()));
            let order = Order { workload, test: &test, from: from.clone(), aim: aim.clone() };
            let recorded = Recorded::make(&self.cluster, &self.phase.shared.names, order);
            if let Err(Unusable::Fails { .. }) = recorded {
                (self.phase.complete_baseline)(workload);
            }
            match recorded {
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
        if let Some(plan) = self.phase.errors.filter(|_| is_required) {
            state.injections.add(&recorded, &plan.errors);
        }
        (state.recordings, state.recording) = (state.recordings + 1, state.recording.max(recorded.took));
        state.unseen.extend(recorded.unseen.iter().cloned());
        state.outside.extend(recorded.outside.iter().cloned());
        self.recording_due = now + CHECKS_PER_RECORDING * recorded.took;
        if at < self.phase.tests.len() {
            self.load_due = now + 2 * CHECKS_PER_RECORDING * recorded.took;
        }
        match self.pool.get_mut(at) {
            Some(old) => *old = recorded,
            None => self.pool.push(recorded),
        }
    }

    /// Records a workload, and makes sure that an image of it means what a real crash does. Returns false if
    /// a first look has nothing to check.
    fn record_first(&mut self, workload: usize, load: Duration) -> Result<bool, String> {
        self.phase.lab.status("crash images: recording");
        let (mut recorded, is_whole) = (self.record(workload, None, load, None)?, load == FIRST_LOAD);
        if !recorded.has_load_points() {
            let mut state = self.phase.state.lock();
            if !is_whole {
                return Ok(false);
            } else if recorded.unseen.is_empty() {
                state.outside.extend(recorded.outside);
                return Err("no system call changed a data directory during the load".to_owned());
            }
            state.lacks_load_points = true;
        }
        let (test, rest) = (&self.phase.tests[workload], Arc::new(recorded.at_rest()));
        self.cluster.first_start = recorded.first_start;
        let control = match self.cluster.calibrate(test, &rest) {
            Checked::Passed => {
                self.cluster.has_no_leases = self.phase.may_lack_leases;
                recorded.manifest.has_no_leases = self.phase.may_lack_leases;
                rest
            }
            Checked::Failed(_, why) | Checked::Unknown(why, _) => self.empty_control(&recorded, &why)?,
        };
        self.control = Some((control, test.clone()));
        self.loads += u32::from(is_whole);
        self.adopt(workload, recorded, is_whole);
        self.phase.report(is_whole);
        Ok(true)
    }

    /// The image of the idle system has failed. Either the system loses data at any kill, and the control is
    /// the image of nodes that have never run, or its images are unfaithful.
    fn empty_control(&mut self, recorded: &Recorded, why: &str) -> Result<Arc<CrashImage>, String> {
        let test = &self.phase.tests[recorded.workload];
        let again = Arc::new(self.record(recorded.workload, None, FIRST_LOAD / 4, None)?.at_rest());
        let is_at_fault = |symptoms: &[Symptom]| symptoms.iter().all(|it| it.anomaly != "does-not-serve");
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
            self.phase.state.lock().outside.extend(recorded.outside.iter().cloned());
            return Err(format!(
                "an image of the idle system does not recover, so images prove nothing: {why}"
            ));
        }
        self.is_movable = Some(false);
        Ok(empty)
    }

    /// Records a load, or a recovery from an image that has passed.
    pub(super) fn record_next(&mut self, step: Step) -> Result<(), String> {
        let (phase, workloads) = (self.phase, self.phase.tests.len());
        if phase.is_decided() {
            return Ok(());
        } else if self.first_look_ends.take().is_some() {
            return self.record_first(0, FIRST_LOAD).map(drop);
        }
        let recorded = if step == Step::RecordLoad {
            let (workload, load) = (self.loads as usize % workloads, self.next_load());
            self.loads += 1;
            self.record(workload, None, load, None).map(|recorded| self.adopt(workload, recorded, false))
        } else {
            let parent = phase.state.lock().coverage.choose_parent(&self.pool[..workloads], &mut self.rng);
            let (Some((workload, image)), is_first) = (parent, self.recoveries == 0) else { return Ok(()) };
            self.record(workload, Some(image), RECOVERY_LOADS[usize::from(!is_first)], None).map(|recorded| {
                self.recoveries += 1;
                self.adopt(workloads, recorded, is_first);
            })
        };
        if let Some(why) = recorded.err().filter(|_| !phase.runner.is_interrupted()) {
            self.unusable += 1;
            phase.state.lock().warnings.insert(why.lines().next().unwrap_or_default().to_owned());
        }
        Ok(())
    }

    /// Recovers from an image, unless the result of an identical one holds for it.
    pub(super) fn attempt(&mut self, choice: Choice) -> Attempt {
        let (phase, began, seed) = (self.phase, self.phase.lab.elapsed(), self.rng.random());
        let recorded = &self.pool[choice.recording];
        let (test, stage) = (&phase.tests[recorded.workload], recorded.shots[choice.shot].stage);
        let mut image = recorded.image(choice.shot, choice.model, seed);
        image.manifest.harmless_lines.extend(&self.cluster.harmless_lines.lock());
        let image = Arc::new(image);
        let known = recorded.identical(choice.shot, &image).map(|(_, checked)| checked);
        let mut checked = known.clone().unwrap_or_else(|| self.cluster.check(test, &image, Patience::Short));
        let (took, mut state) = (phase.lab.elapsed() - began, phase.state.lock());
        state.identical += u32::from(known.is_some() && recorded.injected.is_none());
        if checked == Checked::Passed && known.is_none() && stage != Stage::FirstStart {
            state.checking = (state.checking.0 + took, state.checking.1 + 1);
        }
        drop(state);
        if checked == Checked::Passed && choice.model != Model::Kill {
            checked = self.audit(test, stage, &image);
        }
        let _overtime =
            if let Checked::Failed(..) = checked { phase.lab.overtime() } else { Overtime::default() };
        Attempt { choice, seed, image, checked, _overtime }
    }

    /// A power failure may do anything to a file whose changes were not seen. So an image with such files
    /// counts only if the system also recovers without them. Returns the result of the image, which has
    /// passed with them: it is unknown if the end of the budget interrupts this second check.
    fn audit(&self, test: &Test, stage: Stage, image: &CrashImage) -> Checked {
        let name = |path: &std::path::PathBuf| {
            nemesis::masked(&path.iter().skip(1).collect::<std::path::PathBuf>().to_string_lossy())
        };
        let names = Vec::from_iter(image.files.unexplained().iter().map(name));
        if names.is_empty() || self.phase.state.lock().uncovered.contains_key(&stage) {
            return Checked::Passed;
        }
        let without = Arc::new(CrashImage { files: image.files.without_unexplained(), ..image.clone() });
        let is_needed = match self.cluster.check(test, &without, Patience::Short) {
            unknown @ Checked::Unknown(..) if self.phase.runner.is_interrupted() => return unknown,
            checked => checked != Checked::Passed,
        };
        let mut state = self.phase.state.lock();
        state.unexplained.extend(names.iter().cloned());
        if is_needed {
            state.uncovered.entry(stage).or_default().extend(names);
        }
        Checked::Passed
    }

    pub(super) fn check(&mut self, choice: Choice) -> Result<(), String> {
        let attempt = self.attempt(choice);
        let does_not_run = matches!(&attempt.checked, Checked::Failed(all, _) if all.iter().any(|it| it.checker == restarts::NAME));
        // Its replay would wait until the node's leases have expired.
        if does_not_run && !self.lease_time(&attempt).is_zero() {
            self.pool[choice.recording].shots[choice.shot].is_postponed = true;
            self.postponed.push(attempt);
            return Ok(());
        }
        self.conclude(attempt).map(drop)
    }

    fn lease_time(&self, attempt: &Attempt) -> Duration {
        let recorded = &self.pool[attempt.choice.recording];
        recorded.lease_time(&self.phase.tests[recorded.workload])
    }

    /// Concludes the postponed failures: all, or those that need not wait any longer.
    pub(super) fn catch_up(&mut self, all: bool) -> Result<(), String> {
        while let Some(at) = self.postponed.iter().position(|it| all || self.lease_time(it).is_zero()) {
            let attempt = self.postponed.remove(at);
            self.conclude(attempt)?;
        }
        Ok(())
    }

    /// Files a failure, and notes the result. Returns that, unless the check was interrupted.
    pub(super) fn conclude(&mut self, mut attempt: Attempt) -> Result<Option<Checked>, String> {
        let choice = attempt.choice;
        self.pool[choice.recording].shots[choice.shot].is_postponed = false;
        if let Some(instead) = self.file(&attempt)? {
            attempt.checked = instead;
        }
        let (mut state, recorded) = (self.phase.state.lock(), &self.pool[choice.recording]);
        match &attempt.checked {
            Checked::Unknown(..) if self.phase.runner.is_interrupted() => return Ok(None),
            Checked::Unknown(why, guards) if attempt.image.manifest.had_served => {
                let what = format!("crash image: {}", attempt.image.manifest.faults().join(", then "));
                state.outages.extend(Outage::of(what, guards, None));
                state.last_doubt = Some(why.clone());
            }
            _ => {}
        }
        if recorded.injected.is_none() {
            state.coverage.finish(&self.pool, &choice, &attempt.checked);
        }
        self.pool[choice.recording].note(&choice, attempt.seed, &attempt.image, attempt.checked.clone());
        Ok(Some(attempt.checked))
    }
}
