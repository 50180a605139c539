//! Searches a system for violations without a hand-written plan, and shrinks what it finds.
//!
//! ```text
//! replays ─▶ baseline ─▶ message points ─▶ probes ─▶ swarm: drawn plans ─▶ crash images, I/O errors ─▶ swarm
//!                └────────────── a failed run that no finding explains ─▶ shrink ─▶ finding
//! ```
//! Crash images that are cheap come right after the baseline.
//!
//! Reading order: `subject` and `repertoire` (what is explored), `workers`, `agenda` (what runs next), `probes`,
//! `messages`, `swarm` and `patterns` (the experiments), `images`, `rate`, `coverage`, `findings`, `outages`, `verdict`,
//! `summary`, `report`, `brief`. `earlier`, `identity` and `replays` continue another campaign.

mod agenda;
pub(crate) mod brief;
mod coverage;
pub(crate) mod earlier;
mod findings;
mod identity;
mod images;
mod messages;
mod outages;
mod page;
mod patterns;
mod probes;
mod rate;
mod repertoire;
mod replays;
pub(crate) mod report;
mod role_traffic;
mod subject;
pub(crate) mod summary;
mod swarm;
mod terrain;
#[cfg(test)]
mod tests;
mod verdict;
mod workers;

use crate::{
    campaign::{Outcome, RunSummary, Sighting, run_jobs},
    exit::Refused,
    lab::{Claim, Lab, MOST_CLUSTERS},
    scenario::{Test, claims},
};
use agenda::{Agenda, Health, MAIN, Turn};
use anyhow::{Result, anyhow};
use earlier::{Earlier, Identity};
use findings::{Exposure, Finding, Stage};
use images::Deadlines;
use nemesis::Span;
use parking_lot::Mutex;
use rate::Calibration;
use std::{
    path::PathBuf,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    time::Duration,
};
pub(crate) use subject::Subject;
use summary::{Phase, Skipped, Summary};
use terrain::Experiment;

/// The load of a run without faults.
const BASELINE: Span = Span::ms(5_000);
/// The same before images alone, whose recordings are further runs without faults.
const SHORT_BASELINE: Span = Span::ms(1_000);
/// Nodes that are ready within this time get a short recording first.
const QUICK_START: Duration = Duration::from_secs(1);
/// The load of a baseline for a system that may be slow to start.
const LONG_BASELINE: Span = Span::ms(30_000);
/// The images of a single node that is ready within this time come before the probes.
const CHEAP_IMAGE: Duration = Duration::from_secs(2);
/// How long crash images or I/O errors without other phases go on with further occurrences, unless it has a `--budget`.
const QUICK: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) budget: Duration,
    pub(crate) seed: u64,
    /// The clusters at once. `None` for as many as the machine has room for.
    pub(crate) jobs: Option<usize>,
    /// This shard, from 0, and the number of shards.
    pub(crate) shard: (usize, usize),
    /// The checkers and anomalies that are no findings.
    pub(crate) ignore: Vec<String>,
    /// Ends it once a finding has been shrunk.
    pub(crate) fail_fast: bool,
    /// Whether a failure to recover from the first start decides the verdict.
    pub(crate) fail_on_first_start: bool,
    pub(crate) has_default_budget: bool,
    /// The campaign's directory.
    pub(crate) directory: PathBuf,
    pub(crate) identity: Identity,
    /// The campaign that it continues.
    pub(crate) earlier: Option<Earlier>,
}

impl Settings {
    /// The most clusters at once.
    fn workers(&self) -> usize {
        self.jobs.unwrap_or(MOST_CLUSTERS)
    }

    /// Crash images keep a core busy instead of waiting, and each job has to make its own recordings.
    fn image_jobs(&self) -> usize {
        self.jobs.unwrap_or(1)
    }

    /// How many campaigns it continues.
    fn predecessors(&self) -> u32 {
        self.earlier.as_ref().map_or(0, |earlier| earlier.progress.campaigns)
    }
}

/// Explores until the budget is spent or the lab is interrupted. `publish` gets the results so far
/// after every run.
///
/// # Errors
/// If the first run cannot be made.
pub(crate) fn explore(
    lab: &dyn Lab,
    subject: &Subject,
    settings: &Settings,
    publish: &(dyn Fn(&Summary) + Sync),
) -> Result<Summary> {
    let agenda = Mutex::new(Agenda::new(subject, settings));
    let found = agenda.lock().carried.iter().map(|finding| finding.id).max().unwrap_or(0).into();
    let (images, has_short_baseline, workers) = Default::default();
    let campaign =
        Campaign { lab, subject, settings, publish, agenda, found, images, has_short_baseline, workers };
    campaign.replay_earlier();
    let first = campaign.short_baseline().or_else(|| campaign.baseline(0));
    let start_up = first.as_ref().and_then(|run| run.start_up);
    if let Some(RunSummary { outcome, objection: reason, .. }) = first {
        match outcome {
            Outcome::Refused => return Err(Refused(reason).into()),
            Outcome::Failed if !lab.is_interrupted() => return Err(anyhow!(reason)),
            _ => {}
        }
    }
    let next = AtomicUsize::new(1);
    let on_all_workers =
        |work: &(dyn Fn() + Sync)| run_jobs(0..settings.workers(), settings.workers(), |_| work(), |()| true);
    on_all_workers(&|| {
        // Workloads that were not asked for must leave most of the time to faults.
        let is_due =
            |at: &usize| *at < MAIN.max(subject.demanded.0.len()) || lab.elapsed() < settings.budget / 5;
        let is_decided = || settings.fail_fast && !campaign.agenda.lock().findings.0.is_empty();
        let due = std::iter::repeat_with(|| (lab.claim(Claim::Search), next.fetch_add(1, Relaxed)))
            .take_while(|(_, at)| *at < subject.workloads.len() && is_due(at) && !is_decided());
        due.for_each(|(_slot, at)| drop(campaign.baseline(at)));
    });
    campaign.agenda.lock().plan_probes();
    let replayed =
        Vec::from_iter(campaign.agenda.lock().findings.0.iter().filter_map(Finding::masked_workload));
    replayed.iter().for_each(|workload| campaign.unmask(workload));
    // A failure without faults would end every run under faults, so it is dealt with before them.
    let search = |is_due: &(dyn Fn() -> bool + Sync)| {
        while campaign.investigate(false) {}
        on_all_workers(&|| campaign.search(is_due));
    };
    // Each image costs a start of all nodes.
    let is_single = subject.test().node_names().len() == 1;
    let images_wait = subject.is_live() && !(is_single && start_up.is_some_and(|time| time < CHEAP_IMAGE));
    if images_wait && lab.runner().is_some() && subject.has_images() {
        search(&|| campaign.are_images_due());
    }
    campaign.check_images(start_up.is_some_and(|time| time < QUICK_START), images_wait);
    search(&|| false);
    Ok(campaign.summary(&campaign.agenda.lock(), true))
}

struct Campaign<'a> {
    lab: &'a dyn Lab,
    subject: &'a Subject,
    settings: &'a Settings,
    publish: &'a (dyn Fn(&Summary) + Sync),
    agenda: Mutex<Agenda<'a>>,
    found: AtomicUsize,
    /// Never held while `agenda` is taken.
    images: Mutex<images::State>,
    /// Whether the main workload has had only a short baseline.
    has_short_baseline: AtomicBool,
    workers: workers::Workers,
}

impl Campaign<'_> {
    fn is_over(&self) -> bool {
        let is_done = |finding: &Finding| finding.stage == Stage::Done && self.stands(finding);
        let has_finding = || self.agenda.lock().findings.0.iter().any(is_done);
        let has_image = || !self.images.lock().findings(self.settings).0.is_empty();
        let has_replay = || self.agenda.lock().carried.iter().any(|finding| finding.confirmed);
        self.lab.is_interrupted() || self.settings.fail_fast && (has_finding() || has_image() || has_replay())
    }

    /// Whether expensive images have waited long enough: for the probes, and for one turn of each pattern.
    fn are_images_due(&self) -> bool {
        let (agenda, spent) = (self.agenda.lock(), self.lab.elapsed().div_duration_f64(self.settings.budget));
        match self.subject.phases.is_empty() {
            true => !agenda.has_probes() && (agenda.has_tried_patterns() && spent > 0.5 || spent > 0.8),
            // A pass needs the phases that were named.
            false => !agenda.has_probes() || spent > 0.5,
        }
    }

    /// Runs the phases `crash-images` and `io-errors`. They leave most of the budget to later phases, if there are any.
    fn check_images(&self, starts_quickly: bool, is_late: bool) {
        let (subject, settings, models) = (self.subject, self.settings, self.subject.image_models());
        let agenda = self.agenda.lock();
        let is_decided = settings.fail_fast && !agenda.findings.0.is_empty();
        let tests =
            agenda.workloads.iter().take(subject.demanded.0.len().max(1)).map(|(test, _)| test.clone());
        let tests: Vec<Test> = tests.collect();
        drop(agenda);
        let (errors, has_images) = (subject.io_errors(), !models.is_empty());
        let Some(runner) = self.lab.runner().filter(|_| (has_images || errors.is_some()) && !is_decided)
        else {
            return;
        };
        let (now, budget) = (self.lab.elapsed(), settings.budget);
        if is_late && !self.lab.fits(LONG_BASELINE.min(Span(budget / 10)), budget) || self.is_over() {
            return;
        }
        let after = |now: Duration, part: u32| budget.min(now + budget / part);
        // Alone, a phase has until `all`. Without a budget it does only a minute of optional work.
        let alone = |from: Duration, further: Duration, all| Deadlines {
            further: if settings.has_default_budget { from + QUICK } else { further },
            all,
        };
        let deadlines = match (subject.is_live(), errors) {
            (true, _) if is_late && subject.phases.is_empty() => {
                Deadlines { further: now, all: after(now, 6) }
            }
            (true, _) => Deadlines { further: after(now, 10), all: after(now, 3) },
            (false, Some(_)) => alone(Duration::ZERO, budget / 3, budget / 2),
            (false, None) => alone(Duration::ZERO, budget, budget),
        };
        let error_deadlines = &|now: Duration| match subject.is_live() {
            true if subject.phases.is_empty() => Deadlines { further: now, all: after(now, 10) },
            true => Deadlines { further: now, all: after(now, 3) },
            false => alone(if has_images { now } else { Duration::ZERO }, budget, budget),
        };
        let complete_baseline = &|at| {
            if at == 0 && self.has_short_baseline.swap(false, Relaxed) {
                let _slot = self.lab.claim(Claim::Search);
                self.baseline(0);
            }
        };
        let phase = images::Phase {
            lab: self.lab,
            runner,
            settings,
            name: &subject.name,
            tests,
            models,
            deadlines,
            errors,
            error_deadlines,
            starts_quickly,
            may_lack_leases: subject.test().profile().is_library && !subject.is_fixed("system.failover"),
            complete_baseline,
            state: &self.images,
            found: &self.found,
            publish: &|| (self.publish)(&self.summary(&self.agenda.lock(), false)),
            shared: Default::default(),
        };
        run_jobs(1..settings.image_jobs() + 1, settings.image_jobs(), |job| phase.work(job), |()| true);
        if self.images.lock().obstacle.is_none() {
            phase.report(true);
        }
    }

    fn left(&self) -> Duration {
        self.settings.budget.saturating_sub(self.lab.elapsed())
    }

    /// The anomalies of a run that are not ignored.
    fn heeded<'r>(&self, run: &'r RunSummary) -> Vec<&'r Sighting> {
        let is_ignored =
            |seen: &Sighting| self.settings.ignore.iter().any(|name| seen.symptom.is_called(name));
        run.sightings.iter().filter(|seen| !is_ignored(seen)).collect()
    }

    fn without_faults(&self, test: &Test, attempt: u32, load: Span) -> Experiment {
        let name = format!("{} ({})", test.workload.name, test.operations().join(", "));
        let role = format!("{} {attempt}", test.workload.name);
        let mut experiment = self.agenda.lock().seeded(Experiment::new(&name, test.clone()), &role);
        experiment.test.load.time_limit = load;
        experiment.options.trusts_mapping = false;
        experiment.options.lists_messages = self.subject.explores_messages();
        experiment
    }

    /// The baseline of a campaign that has only images of one node. `None` if the whole one is needed.
    fn short_baseline(&self) -> Option<RunSummary> {
        let test = self.subject.test();
        if self.subject.is_live() || self.subject.image_models().is_empty() || test.node_names().len() > 1 {
            return None;
        }
        let experiment = self.without_faults(test, u32::MAX, SHORT_BASELINE);
        let run = self.run(Turn { phase: Phase::Baseline, experiment, origin: None }, false);
        let is_sustained = rate::calibrate(test.load.rate, &run, false) == Calibration::Sustained;
        let is_enough = run.outcome == Outcome::Valid && is_sustained;
        self.has_short_baseline.store(is_enough, Relaxed);
        if is_enough {
            self.agenda.lock().workloads[0].1 = Health::Passes;
        }
        (is_enough || matches!(run.outcome, Outcome::Refused | Outcome::Failed)).then_some(run)
    }

    /// Runs a test without faults, at a lower rate if the system cannot keep up.
    fn calibrate(&self, test: &mut Test, deferred: bool) -> Option<(RunSummary, Health)> {
        let (mut last, mut is_long) = (None, false);
        for attempt in 0..4 {
            let experiment =
                self.without_faults(test, attempt, if is_long { LONG_BASELINE } else { BASELINE });
            if self.is_over() || !self.lab.fits(experiment.load(), self.settings.budget) {
                break;
            }
            let run = self.run(Turn { phase: Phase::Baseline, experiment, origin: None }, deferred);
            let (rate, was_long) = (test.load.rate, is_long);
            match rate::calibrate(rate, &run, is_long) {
                Calibration::Sustained => {}
                Calibration::SlowStart => self.agenda.lock().pace.has_slow_start = true,
                Calibration::Blocked => is_long = true,
                Calibration::Overloaded(lower) => {
                    self.subject.vary(test, &["load.rate"], |test| test.load.rate = lower);
                    is_long = false;
                }
            }
            let health = match run.outcome {
                Outcome::Invalid if !self.heeded(&run).is_empty() => Health::Fails,
                Outcome::Valid | Outcome::Invalid => Health::Passes,
                _ => Health::Inconclusive,
            };
            let again = run.outcome == Outcome::Unknown
                && (attempt == 0 || test.load.rate < rate || is_long && !was_long);
            last = Some((run, health));
            if !again {
                break;
            }
        }
        last
    }

    fn baseline(&self, at: usize) -> Option<RunSummary> {
        let mut test = self.subject.workloads[at].clone();
        let main_rate = self.agenda.lock().workloads[0].0.load.rate;
        self.subject.vary(&mut test, &["load.rate"], |test| test.load.rate = test.load.rate.min(main_rate));
        let (run, health) = self.calibrate(&mut test, at >= MAIN && !self.settings.fail_fast)?;
        self.agenda.lock().workloads[at] = (test, health);
        Some(run)
    }

    /// Leaves operations out of a workload that fails without faults until it passes, since that
    /// failure would hide all others.
    fn unmask(&self, name: &str) {
        let mut agenda = self.agenda.lock();
        let Some(at) = agenda.workloads.iter().position(|(test, _)| test.workload.name == name) else {
            return;
        };
        agenda.workloads[at].1 = Health::Fails;
        let mut tests = vec![agenda.workloads[at].0.clone()];
        drop(agenda);
        let is_main = at < MAIN.max(self.subject.demanded.0.len());
        for _ in (0..2).filter(|_| is_main && !self.subject.is_fixed("workload.mix")) {
            // Conditional writes first, and plain writes last: without them little is tested.
            let fewer = |test: &Test| {
                let mut operations = test.operations();
                operations
                    .sort_by_key(|op| ["cas", "read"].iter().position(|first| first == op).unwrap_or(2));
                let of_mix =
                    |op: &&str| test.own_operations().is_some() || ["cas", "read", "delete"].contains(op);
                operations
                    .into_iter()
                    .filter(of_mix)
                    .filter_map(|op| test.without_operation(op))
                    .collect::<Vec<_>>()
            };
            tests = tests.first().map(fewer).unwrap_or_default();
            for mut test in tests.clone() {
                let _slot = self.lab.claim(Claim::Search);
                if let Some((_, Health::Passes)) = self.calibrate(&mut test, true) {
                    let all = self.subject.workloads[at].operations();
                    let gone: Vec<&str> =
                        all.into_iter().filter(|op| !test.operations().contains(op)).collect();
                    let what = format!("{} under faults, in the workload {name}", gone.join(", "));
                    let mut agenda = self.agenda.lock();
                    agenda.skipped.push(Skipped::new(what, "that fails without faults"));
                    agenda.replace_failing_workload(at, test);
                    return;
                }
            }
        }
    }

    /// Runs an experiment, and learns from it.
    fn run(&self, Turn { phase, mut experiment, origin }: Turn, deferred: bool) -> RunSummary {
        self.agenda.lock().complete(&mut experiment.options);
        let Experiment { name, test, options } = &experiment;
        let workload = &test.workload.name;
        let label = match phase {
            Phase::Baseline => format!("baseline: {name}"),
            _ => format!("{}: {name} [{workload}]", phase.name()),
        };
        // An early end would hide other anomalies behind one that is known or ignored.
        let is_known = self
            .agenda
            .lock()
            .workloads
            .iter()
            .any(|(known, health)| known.workload.name == *workload && *health == Health::Fails);
        let is_ignored = self.settings.ignore.iter().any(|name| name.ends_with(claims::LINEARIZABLE));
        let fail_fast = phase != Phase::Baseline && !is_known && !is_ignored;
        let run = self.lab.run(&Test { fail_fast, ..test.clone() }, options, &label);
        let mut agenda = self.agenda.lock();
        agenda.pace.learn(test, &run);
        if phase != Phase::Baseline {
            agenda.ended(origin, &experiment, &run);
        }
        agenda.note_messages(origin, &run);
        agenda.note_probe(phase, origin, &experiment, &run);
        agenda.log.note(phase, name, workload, &run);
        for name in &self.settings.ignore {
            *agenda.log.ignored.entry(name.clone()).or_default() +=
                u32::from(run.sightings.iter().any(|seen| seen.symptom.is_called(name)));
        }
        let paced = run.paced.as_ref().filter(|_| options.pacing.is_some());
        self.file(&mut agenda, paced.map_or(test.clone(), |paced| test.as_executed(paced)), &run, deferred);
        (self.publish)(&self.summary(&agenda, false));
        run
    }

    /// Files the failure of a run if no finding explains it.
    fn file(&self, agenda: &mut Agenda<'_>, test: Test, run: &RunSummary, deferred: bool) {
        let (heeded, exposure) = (self.heeded(run), Exposure::of(&test, Some(run)));
        if let Some(sighting) = agenda.findings.attribute(&heeded, &exposure) {
            let comment = format!("{} ({}). Seen once, with this seed.", sighting.title, sighting.symptom);
            agenda.findings.0.push(Finding {
                id: self.found.fetch_add(1, Relaxed) + 1,
                stage: if deferred { Stage::Deferred } else { Stage::Waiting },
                sighting: sighting.clone(),
                symptoms: heeded.iter().map(|seen| seen.symptom.clone()).collect(),
                exposure,
                file: test.brief(&comment).unwrap_or_else(|error| format!("# {error}\n")),
                test,
                run: run.clone(),
                found_after: self.lab.elapsed(),
                shrunk: None,
                replays: None,
                occurrences: 1,
            });
        } else {
            run.delete_data();
        }
    }
}
