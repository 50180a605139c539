//! The phase `life-cycle`, which aims faults at the states in which mature systems break. Pure.
//!
//! A *survey* provokes a state on an aged cluster, and learns the calls and log lines that belong to it. Later runs
//! provoke it again and inject a fault at each of those. In between, the state is repeated alone under other workloads.

mod aims;
mod states;

use super::{
    probes::Load,
    queue::TRIES,
    swarm::draw_value_size,
    terrain::{Experiment, LEAD, Rounds, Script, Terrain, length_of},
};
use crate::{
    campaign::{Outcome, RunSummary},
    explore::record::{Ledger, Note, Observation, Requirement, SNAPSHOT_INSTALL},
    runner::survey::{Activity, Survey},
    scenario::{Test, triggers},
    sort::CompactSort,
    trial::swarm::one_of,
};
use aims::Aim;
use nemesis::{Span, Trigger};
use parking_lot::Mutex;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use serde_json::json;
use states::{Absence, State};
use std::{collections::BTreeSet, ops::Range, sync::Arc, time::Duration};

/// About the load of a run, in milliseconds.
const LENGTH: u64 = 20_000;
/// The load without faults from which a survey learns what is usual.
const QUIET: u64 = 1_500;
/// The share that the rare states get before those that the probes reach too.
const HEAD_START: Duration = Duration::from_secs(20);
/// A state with a failure waits for so long, since its other moments tend to show the same bug.
const AFTER_FAILURE: Duration = Duration::from_secs(90);

#[derive(Default)]
pub(super) struct LifeCycle {
    entries: Vec<Entry>,
    /// Whether an aimed fault has a verdict, which a pass may need.
    has_verdict: bool,
    /// The files that nodes replace by themselves.
    routine_files: BTreeSet<String>,
}

/// The search in one state.
struct Entry {
    state: State,
    aims: Vec<Tracked>,
    /// The number of surveys, and of those that have reached the state. Each has the next values of the settings.
    surveys: usize,
    reached: usize,
    is_surveying: bool,
    /// The runs after the first survey.
    runs: usize,
    /// Its time so far.
    spent: Duration,
    has_failed: bool,
    has_snapshot: bool,
    /// Whether it creates, renames or deletes files that the background work does not.
    replaces_files: bool,
}

struct Tracked {
    aim: Aim,
    /// The number of the survey that found it.
    survey: usize,
    tries: u32,
    has_hit: bool,
}

/// The aims of a run, each with the numbers of its steps.
type AimSteps = Vec<(usize, Range<usize>)>;

/// What a run is for.
#[derive(Clone)]
pub(super) struct Task {
    entry: usize,
    aims: AimSteps,
}

impl LifeCycle {
    /// Lists the states of this shard.
    pub(super) fn plan(terrain: &Terrain<'_>, (shard, shards): (usize, usize), ledger: &mut Ledger) -> Self {
        let all = states::list(terrain);
        let own = Vec::from_iter(all.iter().skip(shard % all.len()).step_by(shards).cloned());
        let entry = |state| {
            let is_common = matches!(state, State::Election | State::CatchUp(Absence::Crash));
            let spent = if is_common { HEAD_START } else { Duration::ZERO };
            let (aims, surveys, reached, is_surveying, runs, has_failed, has_snapshot, replaces_files) =
                Default::default();
            Entry {
                state,
                aims,
                surveys,
                reached,
                is_surveying,
                runs,
                spent,
                has_failed,
                has_snapshot,
                replaces_files,
            }
        };
        let entries = Vec::from_iter(own.into_iter().map(entry));
        for entry in &entries {
            // Otherwise the probe of the test's own plan has the upgrade.
            let is_mandatory = entry.state == State::MixedVersions && terrain.subject.as_written.is_none();
            // The scheduler would reserve the load of a mandatory goal for a run of its own.
            let survey = entry.survey(terrain, LENGTH).filter(|_| !is_mandatory);
            let load = survey.map_or(Duration::ZERO, |it| it.load().0);
            ledger.plan(Requirement::State(entry.state.name().to_owned()), is_mandatory, load);
        }
        if entries.iter().any(|it| matches!(it.state, State::CatchUp(_))) {
            ledger.plan(Requirement::State(SNAPSHOT_INSTALL.to_owned()), false, Duration::ZERO);
        }
        LifeCycle { entries, ..Default::default() }
    }

    /// Whether some state has a moment to aim at, or has yet to be surveyed.
    pub(super) fn may_have_aims(&self) -> bool {
        self.entries.iter().any(|it| !it.aims.is_empty() || it.surveys == 0 || it.is_surveying)
    }

    /// The next run with at most `most` milliseconds of load. The first of the `workloads` is that of `terrain`.
    pub(super) fn next(
        &mut self,
        terrain: &Terrain<'_>,
        workloads: &[Test],
        most: u64,
        rng: &mut ChaCha8Rng,
    ) -> Option<(Task, Experiment)> {
        let mut order = Vec::from_iter(0..self.entries.len());
        order.compact_sort_by_key(|at| self.entries[*at].turn());
        order.into_iter().find_map(|at| {
            let entry = &mut self.entries[at];
            let (aims, mut experiment) = entry.next(terrain, workloads, most, rng)?;
            experiment.options.is_hurried &= aims.is_empty() || self.has_verdict;
            entry.spent += experiment.load().0;
            Some((Task { entry: at, aims }, experiment))
        })
    }

    /// Learns from a run, and returns the requirements that it has tested.
    pub(super) fn ended(
        &mut self,
        (task, experiment): (&Task, &Experiment),
        terrain: &Terrain<'_>,
        Observation { run, took, .. }: &Observation,
        ledger: &mut Ledger,
    ) -> Vec<Requirement> {
        let entry = &mut self.entries[task.entry];
        let name = entry.state.name().to_owned();
        entry.spent += took.saturating_sub(experiment.load().0);
        entry.spent +=
            if run.outcome == Outcome::Invalid { AFTER_FAILURE * entry.weight() } else { Duration::ZERO };
        entry.has_failed |= run.outcome == Outcome::Invalid;
        let mut tested = match &experiment.options.survey {
            Some(survey) => {
                let survey = survey.lock();
                for file in survey.events().iter().filter_map(Activity::replaced_file) {
                    entry.replaces_files |= !self.routine_files.contains(file);
                    self.routine_files.extend((entry.state == State::Background).then(|| file.to_owned()));
                }
                entry.surveyed(&survey, terrain, run, ledger)
            }
            None => vec![],
        };
        for (at, steps) in &task.aims {
            let Tracked { aim, tries, has_hit, .. } = &mut entry.aims[*at];
            // The faults that provoke the state may be of the same kind as the aimed one.
            let is_hit = run.effects.get(steps.clone()).is_some_and(|effects| {
                effects.iter().all(|(kind, is_seen)| *is_seen || *kind != aim.kind)
                    && entry.state.cause(terrain).is_none_or(|kind| effects.contains(&(kind, true)))
            });
            let goal = Requirement::Aim { state: name.clone(), fault: aim.name() };
            *has_hit |= is_hit;
            if is_hit {
                self.has_verdict |= run.outcome == Outcome::Valid;
                if entry.state == State::MixedVersions && run.outcome.is_verdict() {
                    ledger.note(Note::State { name: name.clone(), evidence: Ok(aim.name()) });
                }
                tested.extend([goal, Requirement::State(name.clone())]);
            } else if steps.start >= run.effects.len() && steps.start > 0 {
                // The run ended before its round.
                *tries -= 1;
            } else if *tries >= TRIES && !*has_hit {
                ledger.note(Note::Waived(goal, "the call, line or file did not appear again"));
            }
        }
        tested
    }
}

impl Entry {
    /// Maintenance and snapshots have more bugs than elections, which the other phases cover too.
    fn weight(&self) -> u32 {
        match self.state {
            State::CatchUp(_) if self.has_snapshot => 8,
            State::Action(_) if self.replaces_files => 4,
            State::MixedVersions => 4,
            State::Background if self.replaces_files => 2,
            _ => 1,
        }
    }

    /// The entry with the least goes next. After a promising survey, its first runs do not wait for the other surveys.
    fn turn(&self) -> Duration {
        let first_runs = if matches!(self.state, State::CatchUp(_)) { 3 } else { 2 };
        let is_promising =
            self.runs < first_runs && self.weight() >= 4 && !self.aims.is_empty() && !self.has_failed;
        if is_promising { Duration::ZERO } else { self.spent / self.weight() }
    }

    /// The aims that are still worth a try, those with the fewest first.
    fn open_aims(&self) -> Vec<usize> {
        let mut open = Vec::from_iter(
            (0..self.aims.len()).filter(|at| self.aims[*at].has_hit || self.aims[*at].tries < TRIES),
        );
        open.compact_sort_by_key(|at| self.aims[*at].tries);
        open
    }

    fn next(
        &mut self,
        main: &Terrain<'_>,
        workloads: &[Test],
        most: u64,
        rng: &mut ChaCha8Rng,
    ) -> Option<(AimSteps, Experiment)> {
        let (open, subject) = (self.open_aims(), main.subject);
        let aged = |test: &Test, number| Terrain {
            test: subject.age.applied(test, || number),
            subject,
            pace: main.pace,
        };
        let fits = |experiment: &Experiment| experiment.load() <= Span::ms(most);
        let values = subject.age.variations.values().map(Vec::len).max().unwrap_or(1);
        let has_tried_all = open.first().is_none_or(|at| self.aims[*at].tries > 0);
        let wanted_surveys = if self.reached == 0 { values.max(TRIES as usize) } else { values };
        if has_tried_all && !self.is_surveying && self.surveys < wanted_surveys {
            let experiment = self.survey(&aged(&main.test, self.surveys), most);
            // A survey whose faults cannot be injected here is not awaited.
            self.surveys += usize::from(experiment.is_none());
            let experiment = experiment.filter(fits)?;
            (self.is_surveying, self.surveys) = (true, self.surveys + 1);
            return Some((vec![], experiment));
        }
        let suits = |test: &&Test| test.action_obstacle(self.state.name()).is_none();
        let workloads = Vec::from_iter(workloads.iter().filter(suits));
        let repeats = self.reached > 0 && (self.has_snapshot || matches!(self.state, State::Action(_)));
        let (aims, experiment) = if repeats && (self.runs % 2 == 1 || open.is_empty()) {
            let number = if open.is_empty() { self.runs } else { self.runs / 2 };
            let mut terrain = aged(in_turn(&workloads, number)?, values - 1 + number);
            Load::Lasting.shape(&mut terrain);
            draw_value_size(subject, &mut terrain.test, rng);
            (vec![], self.repetition(&terrain, most)?)
        } else {
            let test = if has_tried_all { one_of(rng, &workloads) } else { most_revealing(&workloads)? };
            let mut terrain = aged(test, self.aims[*open.first()?].survey);
            Load::Durable.shape(&mut terrain);
            self.aimed(&terrain, &open, most, rng)?
        };
        let experiment = Some(experiment).filter(fits)?;
        aims.iter().for_each(|(at, _)| self.aims[*at].tries += 1);
        self.runs += 1;
        Some((aims, experiment))
    }

    /// Reaches the state a few times, on one node after another. Returns those nodes too.
    fn provocation(&self, terrain: &Terrain<'_>, most: u64) -> (Vec<Script>, Vec<String>) {
        let (mut scripts, mut targets, all) = (Vec::new(), Vec::new(), self.state.targets(terrain));
        let count = match self.state {
            // Perhaps only the leader accepts it.
            State::Action(_) => all.len().max(2),
            _ if self.state.is_lasting() => 1,
            _ => 2,
        };
        for target in all.iter().cycle().skip(self.surveys + self.runs).take(count) {
            let longer = [scripts.clone(), self.state.rounds(terrain, target)].concat();
            if targets.is_empty() || length(terrain, &longer) * 5 / 4 <= most {
                scripts = longer;
                targets.push(target.clone());
            }
        }
        (scripts, targets)
    }

    fn survey(&self, terrain: &Terrain<'_>, most: u64) -> Option<Experiment> {
        let ((scripts, targets), name) = (self.provocation(terrain, most), self.state.name());
        let mut experiment = match scripts.is_empty() {
            true => terrain.with_plan(name, &json!({}), 4 * QUIET)?,
            false => in_rounds(terrain, name, scripts)?,
        };
        experiment.options.pacing.iter_mut().for_each(|pacing| pacing.quiet = Span::ms(QUIET));
        terrain
            .subject
            .vary(&mut experiment.test, &["bounds.set-up"], |test| test.bounds.set_up = Span::ms(120_000));
        let (targets, traps) =
            (targets.into_iter().map(Into::into).collect(), terrain.subject.repertoire.crash_points);
        experiment.options.is_hurried = matches!(self.state, State::CatchUp(_));
        experiment.options.survey =
            Some(Arc::new(Mutex::new(Survey::new(self.state.window(terrain), targets, traps))));
        Some(experiment)
    }

    fn repetition(&self, terrain: &Terrain<'_>, most: u64) -> Option<Experiment> {
        match &self.state {
            State::Action(name) => {
                terrain.with_repeated(name, name, LENGTH.min(most / 1_000 * 1_000).max(LENGTH / 2))
            }
            state => {
                let mut experiment = in_rounds(terrain, state.name(), self.provocation(terrain, most).0)?;
                // Requests may succeed while the node is still behind, so each round also waits as long as the survey did.
                let delay =
                    self.aims.iter().map(|it| it.aim.delay()).max().unwrap_or(0).min(terrain.pace.failover);
                experiment.options.pacing.as_mut()?.quiet = Span::ms(delay);
                experiment.options.is_hurried = true;
                Some(experiment)
            }
        }
    }

    /// A run with as many of these aims as fit.
    fn aimed(
        &self,
        terrain: &Terrain<'_>,
        open: &[usize],
        most: u64,
        rng: &mut ChaCha8Rng,
    ) -> Option<(AimSteps, Experiment)> {
        let (mut scripts, mut aims, targets) = (Vec::new(), Vec::new(), self.state.targets(terrain));
        let (first, offset) = (&self.aims[*open.first()?], rng.random_range(0..targets.len()));
        // A simulated disk slows every round of its run.
        let is_alike = |it: &Tracked| {
            (it.survey, it.aim.kind.cuts_power()) == (first.survey, first.aim.kind.cuts_power())
        };
        let steps = |scripts: &[Script]| scripts.iter().map(Vec::len).sum::<usize>();
        for (&at, target) in
            open.iter().filter(|at| is_alike(&self.aims[**at])).zip(targets.iter().cycle().skip(offset))
        {
            let longer = [scripts.clone(), self.aims[at].aim.rounds(&self.state, terrain, target)].concat();
            let is_full = self.state.is_lasting()
                || length(terrain, &scripts) >= LENGTH
                || length(terrain, &longer) * 5 / 4 > most;
            if is_full && !aims.is_empty() {
                break;
            }
            aims.push((at, steps(&scripts)..steps(&longer)));
            scripts = longer;
        }
        let mut experiment = in_rounds(terrain, &format!("faults aimed at {}", self.state.name()), scripts)?;
        let delay = aims.iter().map(|(at, _)| self.aims[*at].aim.delay()).max()?;
        let pacing = experiment.options.pacing.as_mut()?;
        pacing.patience =
            Span::ms(if self.state == State::Background { 4 * QUIET } else { 1 + delay * 3 / 2 });
        experiment.test.load.time_limit.0 +=
            Duration::from_secs(pacing.patience.0.as_secs() + 3) * aims.len() as u32;
        // The first try looks for a failure, and the second has time for a verdict.
        experiment.options.is_hurried = first.tries != 1 && self.state != State::MixedVersions;
        Some((aims, experiment))
    }

    /// Plans the aims that a survey has shown, and returns the states that it has reached.
    fn surveyed(
        &mut self,
        survey: &Survey,
        terrain: &Terrain<'_>,
        run: &RunSummary,
        ledger: &mut Ledger,
    ) -> Vec<Requirement> {
        self.is_surveying = false;
        if run.outcome == Outcome::CutShort {
            return vec![];
        }
        let (mut events, cluster) = (survey.events(), &terrain.test.cluster);
        events.retain(|it| triggers::unsupported(&it.when, cluster.on, cluster.compose.is_some()).is_none());
        let (name, evidence) = (self.state.name().to_owned(), self.evidence(&events, terrain, run));
        self.reached += usize::from(evidence.is_ok());
        // A crash of an aged cluster is worth a try, whatever was seen of its background work.
        if evidence.is_ok() || self.state == State::Background {
            self.add_aims(aims::list(&self.state, terrain, &events), terrain, ledger);
        }
        let evidence = match self.state {
            // A new version that refuses to start leaves the run without a verdict.
            State::MixedVersions if !run.outcome.is_verdict() => evidence.and(Err(format!(
                "its run had no verdict: {}",
                run.objection.lines().next().unwrap_or_default()
            ))),
            State::CatchUp(_) | State::Wipe if run.settling.replicas_stayed_apart => {
                evidence.and(Err("the node did not catch up".to_owned()))
            }
            _ => evidence,
        };
        let mut states = vec![(name, evidence)];
        // A node that starts also restores a snapshot, and creates files.
        let stays_up =
            matches!(self.state, State::CatchUp(Absence::Partition | Absence::PartitionAndRestarts));
        if stays_up || matches!(self.state, State::Rejoin | State::Wipe) {
            let signs =
                events.iter().filter(|it| it.suggests_snapshot() && (stays_up || it.call().is_none()));
            let sign = signs
                .min_by_key(|it| it.call().is_some())
                .map(|it| format!("in {}, {}", self.state.name(), it.when));
            self.has_snapshot |= sign.is_some();
            states.push((
                SNAPSHOT_INSTALL.to_owned(),
                sign.ok_or("no follower was seen to install a snapshot".to_owned()),
            ));
        }
        let reached = Vec::from_iter(
            states.iter().filter(|it| it.1.is_ok()).map(|it| Requirement::State(it.0.clone())),
        );
        states.into_iter().for_each(|(name, evidence)| ledger.note(Note::State { name, evidence }));
        reached
    }

    fn add_aims(&mut self, aims: Vec<Aim>, terrain: &Terrain<'_>, ledger: &mut Ledger) {
        let target = self.state.targets(terrain).pop();
        for aim in aims {
            if self.aims.iter().all(|known| known.aim.name() != aim.name()) {
                let goal = Requirement::Aim { state: self.state.name().to_owned(), fault: aim.name() };
                let has_hit =
                    goal.stored_name().is_some_and(|name| ledger.earlier().evidence.contains(&name));
                let rounds =
                    target.as_ref().map(|it| aim.rounds(&self.state, terrain, it)).unwrap_or_default();
                ledger.plan(goal, false, Duration::from_millis(length(terrain, &rounds)));
                self.aims.push(Tracked { aim, survey: self.surveys - 1, tries: has_hit.into(), has_hit });
            }
        }
    }

    fn evidence(
        &self,
        events: &[Activity],
        terrain: &Terrain<'_>,
        run: &RunSummary,
    ) -> Result<String, String> {
        let lines = events.iter().filter(|it| matches!(it.when, Trigger::Log { .. })).count();
        match (&self.state, self.state.cause(terrain)) {
            (_, Some(kind)) if !run.effects.contains(&(kind.clone(), true)) => {
                Err(format!("no `{kind}` took effect: {}", run.objection.lines().next().unwrap_or_default()))
            }
            (State::Election, _) if run.election().is_none() => Err("no other node took over".to_owned()),
            (State::Background, _) if events.is_empty() => {
                Err("no node was seen to create or replace a file by itself".to_owned())
            }
            _ => Ok(format!("calls: {}, log lines: {lines}", events.len() - lines)),
        }
    }
}

/// The workload for the first try of an aim. Without a digest, a lost write shows best where no later write hides it.
/// A digest shows the loss of one replica anyway, and also a plain write that is applied twice. An `add` may be a
/// compare-and-set, which has no effect the second time.
fn most_revealing<'a>(workloads: &[&'a Test]) -> Option<&'a Test> {
    let main = workloads.first()?;
    let operation = if main.life_cycle().has_digest { "write" } else { "add" };
    workloads.iter().find(|test| test.operations().contains(&operation)).or(Some(main)).copied()
}

/// The workload of the run with this number. Every second run has a watch, which stays open across the state, or else
/// the main workload.
fn in_turn<'a>(workloads: &[&'a Test], number: usize) -> Option<&'a Test> {
    let mut workloads = workloads.to_vec();
    workloads.compact_sort_by_key(|test| !test.operations().contains(&"poll"));
    workloads.into_iter().cycle().nth(if number.is_multiple_of(2) { 0 } else { number.div_ceil(2) })
}

/// About how long rounds take with their recoveries, in milliseconds.
fn length(terrain: &Terrain<'_>, scripts: &[Script]) -> u64 {
    LEAD + scripts.iter().map(|script| length_of(script) + terrain.pace.quiet + 500).sum::<u64>()
}

fn in_rounds(terrain: &Terrain<'_>, name: &str, scripts: Vec<Script>) -> Option<Experiment> {
    let rounds =
        Rounds { length: length(terrain, &scripts), least: scripts.len(), heals_early: false, scripts };
    terrain.with_rounds(name, &rounds, json!({}))
}
