//! Replays a saved finding of crash images or I/O errors, and measures the rate of a new one in the same way.
//!
//! Each replay has a new recording of today's program, since an image of the old one would keep its damage.

use super::{
    ImageLab, Measured, Shared,
    job::{FIRST_LOAD, Job, RECOVERY_LOADS},
};
use crate::{
    campaign::{Outcome, Symptom},
    explore::{
        choose::injection::Injections,
        execute::{
            Campaign,
            saved::{Turn, unchecked},
        },
        record::{
            Note, ObservationId, Replayed, Requirement,
            attribution::{Certainty, sites_in_plan},
            recording::{Choice, Recorded},
        },
        scope::{
            Model, Phase, Stage,
            saved::{Place, Point, Replay, Site},
        },
    },
    scenario::{NemesisSection, Test},
    shrink::{Rate, related_sighting},
};
use nemesis::IoError;
use rand::seq::SliceRandom;
use std::{collections::BTreeMap, time::Duration};

/// The most occurrences of a point that one replay checks, and how many torn images it draws from each.
const OCCURRENCES: usize = 3;
const DRAWS: usize = 4;
/// How many replays measure a rate, and how many more are made if none of them has failed.
const MEASURED: (u32, u32) = (5, 10);
/// No further one begins after this time.
const MEASURING_TIME: Duration = Duration::from_secs(60);

/// The least load of a replay of a finding of running nodes.
const LEAST_LOAD: Duration = Duration::from_secs(2);

/// Makes a replay of the saved finding at a position.
type ReplayFn<'a> = dyn FnMut(usize, Turn) -> Replayed + 'a;

/// The points that a replay tries beside the finding's own.
#[derive(Clone, Copy, PartialEq)]
enum Others {
    None,
    /// Those with the same call, if its own is gone.
    IfGone,
    All,
}

/// How long the recordings of the replays of a finding are.
#[derive(Clone, Copy)]
struct Loads {
    next: Duration,
    least: Duration,
    /// That of the recording which looks for a missing point, until that has been made.
    longest: Option<Duration>,
    /// Whether the next replay has that load, and its fault near the end of it.
    is_late: bool,
}

/// What the executions of one replay have shown so far.
struct Progress<'a> {
    symptom: &'a Symptom,
    /// Whether the finding's own point is gone.
    is_gone: bool,
    /// See [`Loads::is_late`].
    is_late: bool,
    /// Whether the program has any point for its fault.
    has_tried: bool,
    has_passed: bool,
    result: Option<Replayed>,
}

impl<'c> Campaign<'c> {
    fn for_replay<'a>(
        &'a self,
        lab: &'a dyn ImageLab,
        test: Test,
        replayed: Option<usize>,
    ) -> Shared<'a, 'c> {
        let (tests, confirming) = (vec![test], Default::default());
        Shared { campaign: self, lab, tests, starts_quickly: false, confirming, replayed }
    }

    /// Gives `work` the means to replay saved findings with images.
    pub(in crate::explore::execute) fn with_image_replays(
        &self,
        lab: Option<&dyn ImageLab>,
        work: &mut dyn FnMut(&mut ReplayFn<'_>),
    ) {
        let saved = &self.settings.saved;
        let of_one = |at: usize| {
            let mut test = saved[at].replay.as_ref().ok()?.test.clone();
            test.nemesis = NemesisSection::Named("none".to_owned());
            Some(self.for_replay(lab?, test, Some(at)))
        };
        let (shared, mut jobs) = (Vec::from_iter((0..saved.len()).map(of_one)), BTreeMap::new());
        work(&mut |at, Turn { is_first, is_last }| {
            let (Some(shared), Ok(Replay { test, models, longest_load })) = (&shared[at], &saved[at].replay)
            else {
                return Replayed::Missed("images need real nodes".to_owned());
            };
            // A failure at another point is a new one only once the crash at rest has passed often enough.
            let tries_all = if saved[at].fails_anywhere() { is_last } else { is_first };
            let (file, others) = (&saved[at].file, if tries_all { Others::All } else { Others::IfGone });
            let (job, loads) = jobs.entry(at).or_insert_with(|| {
                let (own, longest) = (test.load.time_limit.0, FIRST_LOAD.max(*longest_load));
                // A finding of running nodes gets here once it has missed its point.
                let (next, least) = if file.crashes.is_empty() { (longest, LEAST_LOAD) } else { (own, own) };
                let job = Job::new(shared, at + 1).map_err(|why| format!("{why:#}"));
                (job, Loads { next, least, longest: Some(longest), is_late: false })
            });
            loads.is_late = is_last && saved[at].needs_long_replay() && loads.longest.is_some();
            if loads.is_late {
                loads.next = loads.longest.unwrap_or(loads.next);
            }
            let all = if file.crashes.is_empty() { sites_in_plan(&saved[at]) } else { file.crashes.clone() };
            let sites = if is_first { &all[..] } else { &all[..1] };
            let result = job.as_mut().map_err(|why| why.clone()).and_then(|job| {
                job.alternate_seed(file.seed);
                let result = job.replay(&file.symptom(), sites, models, others, loads);
                job.pool.truncate(1);
                result
            });
            match result {
                _ if shared.is_stopped() && !matches!(result, Ok(Replayed::Failed)) => Replayed::CutShort,
                result => result.unwrap_or_else(Replayed::Missed),
            }
        });
        drop(jobs);
        lab.into_iter().for_each(|lab| self.measure_new_findings(lab));
    }

    /// Finds out how often a replay fails, for each finding that is going to be saved. That its image fails again says
    /// nothing about how often the program leaves such an image.
    pub(super) fn measure_new_findings(&self, lab: &dyn ImageLab) {
        let next = || self.images.lock().take_unmeasured();
        while let Some((id, symptom, source, _overtime)) = next() {
            let site = &source.sites[..1];
            let usual = || vec![site[0].crash.unwrap_or(Model::Kill)];
            let models = self.subject.io_errors().map_or_else(usual, |plan| plan.models.clone());
            let shared = self.for_replay(lab, Test::clone(&source.test), None);
            let Ok(mut job) = Job::new(&shared, self.settings.image_jobs() + id) else { continue };
            self.lab.say(&format!("finding {id}: measuring how often a new recording fails"));
            let (mut rate, began) = (Rate::default(), shared.now());
            let own = source.test.load.time_limit.0;
            let loads = &mut Loads { next: own, least: own, longest: None, is_late: false };
            while rate.runs < MEASURED.0 + if rate.failures == 0 { MEASURED.1 } else { 0 } {
                job.alternate_seed(source.seed.filter(|_| rate.runs >= MEASURED.0));
                let result = job.replay(&symptom, site, &models, Others::None, loads);
                job.pool.truncate(1);
                if shared.is_stopped() {
                    break;
                }
                rate.runs += 1;
                rate.failures += u32::from(matches!(result, Ok(Replayed::Failed)));
                if shared.now() > began + MEASURING_TIME {
                    break;
                }
            }
            let measured =
                Measured { rate, is_whole: rate.runs >= MEASURED.0, needs_seed: job.fixed_seed.is_some() };
            self.images.lock().rates.insert(id, measured);
        }
    }
}

impl Job<'_, '_> {
    /// Gives every other replay this seed. Some failures need a rare order of operations, which the seed repeats. The
    /// replays in between still find the bug if a change to the test has given that seed other operations.
    fn alternate_seed(&mut self, seed: Option<u64>) {
        self.fixed_seed = seed.filter(|_| self.fixed_seed.is_none());
    }

    fn replay(
        &mut self,
        symptom: &Symptom,
        sites: &[Site],
        models: &[Model],
        others: Others,
        loads: &mut Loads,
    ) -> Result<Replayed, String> {
        let mut is_elsewhere = false;
        self.cluster.phase = Phase::Replay;
        // The trial of an I/O error is a new recording itself.
        if self.pool.is_empty() || sites[0].io_error.is_none() {
            self.record_load(loads.next)?;
        }
        for (at, site) in sites.iter().enumerate() {
            let is_same_fault = |it: &Site| (it.fault_name(), it.stage) == (site.fault_name(), site.stage);
            let others = if sites[..at].iter().any(is_same_fault) { Others::None } else { others };
            self.record_longer(site, others, loads)?;
            let mut progress = Progress {
                symptom,
                is_gone: false,
                is_late: loads.is_late,
                has_tried: false,
                has_passed: false,
                result: None,
            };
            self.replay_site(site, models, others, &mut progress)?;
            is_elsewhere |= progress.is_gone;
            // The code may have moved between the load and the recovery.
            if progress.is_gone && others == Others::All && site.stage != Stage::FirstStart {
                let stage = if site.stage == Stage::Load { Stage::Recovery } else { Stage::Load };
                if progress.result.is_none() && site.io_error != Some(IoError::ReadError) {
                    self.replay_site(&Site { stage, ..site.clone() }, models, others, &mut progress)?;
                }
            }
            if let Some(result) = progress.result {
                return Ok(result);
            } else if !progress.has_passed && at == 0 {
                let why = format!("no `{}` could be tried in the {}", site.fault_name(), site.stage.name());
                return Ok(if progress.has_tried { Replayed::Missed(why) } else { Replayed::NoPoint(why) });
            }
        }
        Ok(Replayed::Passed { is_elsewhere })
    }

    /// Replaces a recording that has not reached the point of a site, or is too short to have all the others.
    fn record_longer(&mut self, site: &Site, others: Others, loads: &mut Loads) -> Result<(), String> {
        let has_point = self.pool[0].seen.keys().any(|(_, point)| Some(Point::new(point)) == site.at);
        let is_missing = site.stage == Stage::Load && others != Others::None && !has_point;
        let has_begun_long = loads.longest == Some(loads.next);
        let longest = loads.longest.take_if(|_| is_missing || has_begun_long);
        let load = longest.or((others == Others::All).then_some(FIRST_LOAD));
        if let Some(load) = load.filter(|it| *it > self.pool[0].load) {
            self.record_load(load)?;
        }
        if longest.is_some() {
            loads.next = loads.least.max(self.pool[0].load_to_reach(&|_| true));
        }
        Ok(())
    }

    fn replay_site(
        &mut self,
        site: &Site,
        models: &[Model],
        others: Others,
        progress: &mut Progress<'_>,
    ) -> Result<(), String> {
        self.pool.truncate(1);
        let result = match site.io_error {
            Some(error) => self.replay_error(site, error, models, others, progress),
            None => self.replay_crash(site, others, progress),
        };
        self.note_places();
        result
    }

    /// Enters the files that the recordings of a replay have touched.
    fn note_places(&self) {
        let Some(saved) = self.shared.replayed else { return };
        let of_point = |(stage, point): &(Stage, String)| {
            let file = Point::new(point).file()?.to_owned();
            Some(if *stage == Stage::FirstStart { Place::AnyFile(file) } else { Place::File(file) })
        };
        let places = self.pool.iter().flat_map(|it| it.seen.keys()).filter_map(of_point).collect();
        self.shared.campaign.note(Note::Reached { saved, places });
    }

    fn record_load(&mut self, load: Duration) -> Result<(), String> {
        let (observation, mut recorded) = self.record(0, None, load)?;
        if self.control.is_none() {
            self.choose_control(&mut recorded, load)?;
        }
        if !recorded.has_load_points() && !recorded.unseen.is_empty() {
            return Err(
                "the load changes its files only through mappings, which have no crash points".to_owned()
            );
        }
        let mut ledger = self.shared.campaign.ledger.lock();
        ledger.credit(vec![Requirement::AnyRun], vec![observation.id]);
        ledger.note(Note::Points { seen: recorded.seen.clone(), are_required: false });
        self.pool = vec![recorded];
        Ok(())
    }

    /// Adds the recording of a recovery to the pool. If the point of the earlier crash is gone, another takes its place.
    fn record_recovery(&mut self, site: &Site, progress: &mut Progress<'_>) -> Result<(), String> {
        let mut shots = Vec::from_iter(
            (0..self.pool[0].shots.len()).filter(|at| self.pool[0].shots[*at].stage == Stage::Load),
        );
        match progress.is_late {
            true => shots.reverse(),
            false => shots.shuffle(&mut self.rng),
        }
        shots.sort_by_key(|at| Some(Point::new(&self.pool[0].shots[*at].point)) != site.recovers_from_at);
        for shot in shots.into_iter().take(OCCURRENCES) {
            let attempt =
                self.attempt(Choice { recording: 0, shot, model: site.recovers_from.unwrap_or(Model::Kill) });
            let image = attempt.image.clone();
            let check = self.conclude(attempt)?;
            if check.outcome == Outcome::Valid {
                let (_, recorded) = self.record(0, Some((*image).clone()), RECOVERY_LOADS[0])?;
                self.pool.push(recorded);
                return Ok(());
            } else if check.outcome == Outcome::CutShort {
                progress.result = Some(Replayed::CutShort);
                return Ok(());
            }
        }
        Err("no image passes from which its recovery could start".to_owned())
    }

    fn replay_crash(
        &mut self,
        site: &Site,
        others: Others,
        progress: &mut Progress<'_>,
    ) -> Result<(), String> {
        if site.stage == Stage::Recovery {
            self.record_recovery(site, progress)?;
        }
        let (recording, model) = (self.pool.len() - 1, site.crash.unwrap_or(Model::Kill));
        let (mut own, rest) = shots(&self.pool[recording], site);
        // The last occurrence has the most data to lose.
        let last = own.pop();
        own.shuffle(&mut self.rng);
        let own = Vec::from_iter(last.into_iter().chain(own).take(OCCURRENCES));
        progress.is_gone |= own.is_empty();
        let points = rest.into_iter().map(|at| (Point::new(&self.pool[recording].shots[at].point), at));
        let rest = wanted(points.collect(), site, others, progress.is_gone);
        let draws =
            |is_own: bool| if model == Model::TornWrite && (is_own || progress.is_gone) { DRAWS } else { 1 };
        let all = own.iter().map(|at| (*at, true)).chain(rest.into_iter().map(|at| (at, false)));
        for (shot, is_own) in Vec::from_iter(all.flat_map(|it| std::iter::repeat_n(it, draws(it.1)))) {
            if progress.result.is_some() {
                break;
            }
            let attempt = self.attempt(Choice { recording, shot, model });
            let check = self.conclude(attempt)?;
            progress.has_tried = true;
            self.count(progress, is_own, check.outcome, check.observation.id);
        }
        Ok(())
    }

    fn replay_error(
        &mut self,
        site: &Site,
        error: IoError,
        models: &[Model],
        others: Others,
        progress: &mut Progress<'_>,
    ) -> Result<(), String> {
        let mildest = *models.first().ok_or("the system no longer claims to tolerate a crash")?;
        if error == IoError::ReadError {
            let reads = self.record_reads(mildest)?;
            self.pool.push(reads);
        } else if site.stage == Stage::Recovery {
            self.record_recovery(site, progress)?;
        }
        let mut injections = Injections::default();
        let targets = injections.add(&self.pool[self.pool.len() - 1], &[error]);
        let targets = targets.into_iter().filter(|((stage, _), _)| *stage == site.stage);
        let (own, rest): (Vec<_>, Vec<_>) = targets
            .map(|it| (Point::new(&it.0.1), it))
            .partition(|(point, _)| Some(point) == site.at.as_ref());
        progress.is_gone |= own.is_empty();
        let own = Vec::from_iter(own.into_iter().map(|(_, target)| target));
        for (targets, is_own) in [(own, true), (wanted(rest, site, others, progress.is_gone), false)] {
            let mut open = injections.only(&targets);
            while let Some(aim) = open.open(0).filter(|_| progress.result.is_none()) {
                let aim = match is_own {
                    true if progress.is_late && site.stage == Stage::Load => aim.starting_late(),
                    true => aim.starting_at(site.nth.unwrap_or(1)),
                    false => aim,
                };
                let tested = self.trial(aim.clone(), site.long && (is_own || progress.is_gone), models)?;
                progress.has_tried = true;
                open.learn(&aim, tested.hit.as_ref(), tested.outcome);
                if tested.hit.is_some() || tested.outcome != Outcome::Valid {
                    self.count(progress, is_own, tested.outcome, tested.last);
                }
            }
            if is_own && !progress.is_gone && !progress.has_passed {
                break;
            }
        }
        Ok(())
    }

    /// Whether an execution has failed only as a known finding does, whose damage is less than that of the replayed one.
    fn shows_only_lesser(&self, id: ObservationId) -> bool {
        let ledger = self.shared.campaign.ledger.lock();
        let execution = Some(ledger.get(id)).filter(|it| ledger.is_known_failure(it));
        let owner =
            execution.and_then(|it| Some(ledger.attribution(it, &it.run.sightings[0].symptom)?.saved));
        drop(ledger);
        owner.is_some_and(|at| self.is_lesser(at))
    }

    /// Counts an execution. One at another point matters only if the finding's own is gone.
    fn count(&self, progress: &mut Progress<'_>, is_own: bool, outcome: Outcome, id: ObservationId) {
        let outcome = if self.shows_only_lesser(id) { Outcome::Valid } else { outcome };
        let ledger = self.shared.campaign.ledger.lock();
        let (execution, matters) = (ledger.get(id), is_own || progress.is_gone);
        let seen = related_sighting(&execution.run, progress.symptom);
        let attribution = seen.and_then(|seen| ledger.attribution(execution, &seen.symptom));
        let owner = attribution.filter(|it| it.certainty == Certainty::Certain).map(|it| it.saved);
        let is_new = seen.is_some() && owner.is_none();
        let mut all = execution.run.sightings.iter();
        let is_unexplained = all.any(|it| ledger.attribution(execution, &it.symptom).is_none());
        progress.result = match outcome {
            Outcome::CutShort => Some(Replayed::CutShort),
            Outcome::Valid if execution.has_failed() => None,
            Outcome::Valid => unchecked(progress.symptom, &execution.run).map(Replayed::Missed),
            _ if owner.is_some() && owner == self.shared.replayed => Some(Replayed::Failed),
            _ if is_new && is_own && self.shared.replayed.is_none() => Some(Replayed::Failed),
            Outcome::Invalid if is_new && matters => Some(Replayed::Moved(id)),
            Outcome::Invalid if is_own || matters && is_unexplained => {
                Some(Replayed::Missed("another failure hides it".to_owned()))
            }
            Outcome::Invalid => None,
            _ => matters.then(|| Replayed::Missed(execution.run.objection.clone())),
        };
        progress.has_passed |= outcome == Outcome::Valid && matters;
    }
}

/// The snapshots at the point of a site, and the last one of each other point and occasion.
fn shots(recorded: &Recorded, site: &Site) -> (Vec<usize>, Vec<usize>) {
    let all = recorded.shots.iter().enumerate().filter(|(_, shot)| shot.stage == site.stage);
    let (own, rest): (Vec<_>, Vec<_>) = all.partition(|(_, shot)| Some(Point::new(&shot.point)) == site.at);
    let rest =
        BTreeMap::from_iter(rest.into_iter().map(|(at, it)| ((&it.point, it.is_under_way, it.occasion), at)));
    (own.into_iter().map(|(at, _)| at).collect(), rest.into_values().collect())
}

/// Those of the other points that a replay tries. The ones with the finding's call come first.
fn wanted<T>(points: Vec<(Point, T)>, site: &Site, others: Others, is_gone: bool) -> Vec<T> {
    let call = site.at.as_ref().and_then(Point::call);
    let (mut all, rest): (Vec<_>, Vec<_>) = points.into_iter().partition(|(point, _)| point.call() == call);
    match others {
        Others::All => all.extend(rest),
        Others::IfGone if is_gone && all.is_empty() => all = rest,
        Others::IfGone if is_gone => {}
        Others::IfGone | Others::None => all.clear(),
    }
    all.into_iter().map(|(_, it)| it).collect()
}
