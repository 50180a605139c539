//! What a campaign knows so far, and which experiment comes next. Pure.

use super::{
    Settings,
    coverage::{Coverage, Entry, Points, Probes, State, unfired},
    earlier::Progress,
    findings::Findings,
    messages::{self, Messages},
    patterns::PATTERNS,
    probes::{self, Load, Probe},
    rate, replays,
    subject::Subject,
    summary::{Log, Phase, Reported, Skipped, Unit},
    swarm::{self, TURNS},
    terrain::{Experiment, Pace, Terrain},
};
use crate::{
    campaign::{Outcome, RunSummary},
    runner::options::{RunOptions, Waits},
    scenario::{Test, plan::stream},
    trial::swarm::one_of,
};
use nemesis::{FiredPoints, Span};
use rand::{RngExt, seq::SliceRandom};
use std::{collections::BTreeMap, time::Duration};

/// How often a turn of the swarm is drawn before it is given up.
const DRAWS: u32 = 8;
/// The first so many workloads get most of the time.
pub(super) const MAIN: usize = 2;
/// The first probes of a cluster: a partition, a kill, and a kill of all nodes.
const CLASSIC_PROBES: usize = 3;
const OWN_PLAN: &str = "the test's own plan";
const OUT_OF_TIME: &str = "no time was left";

/// About how long it takes to fire one more crash point.
const PER_POINT: Duration = Duration::from_secs(4);

/// An experiment that is due.
pub(super) struct Turn {
    pub(super) phase: Phase,
    pub(super) experiment: Experiment,
    pub(super) origin: Option<Origin>,
}

/// What has to learn how a run ended.
#[derive(Clone, Copy)]
pub(super) enum Origin {
    /// The probe with this index.
    Probe(usize),
    /// That sweep of the message points.
    Sweep(usize),
}

/// What the runs without faults say about a workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Health {
    Untested,
    Passes,
    Fails,
    Inconclusive,
}

pub(super) struct Agenda<'a> {
    subject: &'a Subject,
    settings: &'a Settings,
    /// With the rate and the operations under which each passes without faults.
    pub(super) workloads: Vec<(Test, Health)>,
    pub(super) pace: Pace,
    pub(super) findings: Findings,
    /// The findings of earlier campaigns that are not among `findings`: those of images, and those that have not recurred.
    pub(super) carried: Vec<Reported>,
    pub(super) earlier: Progress,
    pub(super) log: Log,
    pub(super) skipped: Vec<Skipped>,
    as_written: Option<Test>,
    probes: Probes,
    points: Points,
    /// Shared by all runs, so that each goes after the points that have fired least.
    fired_points: FiredPoints,
    /// By name, the other runs of the phase `probes`, and whether one has had a verdict.
    other_probes: BTreeMap<String, bool>,
    /// A run with the first outage, which nothing else would repeat.
    to_repeat: Option<(Phase, Experiment)>,
    pub(super) messages: Messages,
    /// Whether a cluster may serve several probes.
    reuses_clusters: bool,
    /// The turns that this shard has had, in all of its campaigns.
    swarm_turns: u64,
    /// Whether no turn of the swarm fits any more.
    is_swarm_over: bool,
}

impl<'a> Agenda<'a> {
    pub(super) fn new(subject: &'a Subject, settings: &'a Settings) -> Self {
        let earlier = settings.earlier.as_ref().map(|it| it.progress.clone()).unwrap_or_default();
        Agenda {
            subject,
            settings,
            workloads: subject.workloads.iter().map(|test| (test.clone(), Health::Untested)).collect(),
            pace: Pace { election: earlier.election_ms, ..Pace::new(subject.test()) },
            carried: settings.earlier.iter().flat_map(|it| &it.findings).map(replays::pending).collect(),
            findings: Findings::default(),
            log: Log::default(),
            skipped: subject.skipped.clone(),
            as_written: subject.as_written.clone().filter(|_| settings.shard.0 == 0),
            probes: Probes::default(),
            points: Points::default(),
            fired_points: FiredPoints::default(),
            other_probes: BTreeMap::new(),
            to_repeat: None,
            messages: Messages::default(),
            reuses_clusters: true,
            swarm_turns: earlier.swarm_turns,
            is_swarm_over: false,
            earlier,
        }
    }

    /// The workloads to use under faults. One that fails without them can still show other anomalies.
    pub(super) fn usable(&self) -> Vec<&Test> {
        let with =
            |wanted| self.workloads.iter().filter(move |(_, health)| *health == wanted).map(|(test, _)| test);
        let passing: Vec<&Test> = with(Health::Passes).collect();
        if passing.is_empty() { with(Health::Fails).take(1).collect() } else { passing }
    }

    fn terrain(&self, test: &Test) -> Terrain<'a> {
        Terrain { subject: self.subject, test: test.clone(), pace: self.pace }
    }

    /// Lists the probes, now that the baseline has shown whether the system has a leader.
    pub(super) fn plan_probes(&mut self) {
        let (skip, step) = self.settings.shard;
        self.probes.0 = probes::list(&self.terrain(self.subject.test()))
            .into_iter()
            .filter(|_| self.subject.runs(Phase::Probe))
            .enumerate()
            .skip(skip)
            .step_by(step)
            .map(|(position, probe)| {
                let load = self.experiment_of(&probe, u64::MAX).map(|it| it.load()).unwrap_or_default();
                Entry { position, probe, load, state: State::Pending, tries: 0 }
            })
            .collect();
        if self.main_terrain().is_cluster() {
            // Those that take no longer than the first keep their order, which is by how much they reveal.
            let first = self.probes.0.first().map(|entry| entry.load).unwrap_or_default();
            self.probes.0.sort_by_key(|entry| entry.load.max(first));
        }
        self.skip_decided_probes();
    }

    /// Replaces a workload that fails without faults by one that does not. That failure may have ended runs before
    /// their faults could show another, so the failed probes and the swarm's turns are due again.
    pub(super) fn replace_failing_workload(&mut self, at: usize, test: Test) {
        let runs = self.log.runs.iter().filter(|it| it.workload == test.workload.name);
        for failed in runs.filter(|it| it.run.outcome == Outcome::Invalid) {
            if failed.phase == Phase::Swarm {
                self.swarm_turns = self.earlier.swarm_turns;
            }
            self.probes.reopen(&failed.what);
        }
        self.workloads[at] = (test, Health::Passes);
    }

    /// Counts the verdicts of earlier campaigns. Without a swarm, the probes start over once all have one.
    fn skip_decided_probes(&mut self) {
        let decided = &mut self.earlier.probes;
        let is_open = |entry: &Entry| !entry.load.is_zero() && !decided.contains(&entry.probe.name);
        if !self.subject.runs(Phase::Swarm) && !self.probes.0.iter().any(is_open) {
            decided.clear();
        }
        for entry in self.probes.0.iter_mut().filter(|entry| decided.contains(&entry.probe.name)) {
            entry.state = State::Decided;
        }
        if self.as_written.take_if(|_| decided.contains(OWN_PLAN)).is_some() {
            self.other_probes.insert(OWN_PLAN.to_owned(), true);
        }
    }

    /// The work of the search so far, with that of earlier campaigns.
    pub(super) fn progress(&self) -> Progress {
        let mut progress = self.earlier.clone();
        let listed =
            self.probes.0.iter().filter(|entry| entry.state == State::Decided).map(|entry| &entry.probe.name);
        let others = self.other_probes.iter().filter(|(_, has_verdict)| **has_verdict).map(|(name, _)| name);
        progress.probes.extend(listed.chain(others).cloned());
        progress.faults.extend(
            self.log.faults.iter().filter(|(_, it)| it.took_effect > 0).map(|(kind, _)| kind.clone()),
        );
        Progress {
            identity: self.settings.identity.clone(),
            campaigns: progress.campaigns + 1,
            swarm_turns: self.swarm_turns,
            election_ms: self.pace.election,
            ..progress
        }
    }

    /// Whether the swarm has had a turn for each pattern, or will have no more.
    pub(super) fn has_tried_patterns(&self) -> bool {
        self.swarm_turns >= TURNS as u64 || self.is_swarm_over || !self.subject.runs(Phase::Swarm)
    }

    pub(super) fn has_probes(&self) -> bool {
        self.probes.next().is_some()
    }

    /// The experiment of a probe, with the workload that suits it best.
    fn experiment_of(&self, probe: &Probe, most: u64) -> Option<Experiment> {
        let preferred = match probe.load {
            Load::Durable => "set",
            Load::Flood => "watch",
            _ => "",
        };
        let usable = self.usable();
        let workload = usable.iter().find(|test| test.workload.name == preferred).or(usable.first());
        probe.experiment(self.terrain(workload.unwrap_or(&self.subject.test())), most)
    }

    fn probe(&mut self, left: u64, fits: &dyn Fn(Span) -> bool) -> Option<Turn> {
        while let Some(at) = self.probes.next() {
            let Entry { position, probe, tries, .. } = &self.probes.0[at];
            let (name, role) =
                (probe.name.clone(), format!("probe {position}{}", " again".repeat(*tries as usize)));
            let shares_cluster = self.reuses_clusters && *tries == 0;
            match self.experiment_of(probe, left / 3) {
                Some(mut experiment) if fits(experiment.load()) => {
                    experiment.options.shares_cluster = shares_cluster;
                    self.probes.0[at].state = State::Running;
                    let experiment = self.seeded(experiment, &role);
                    return Some(Turn { phase: Phase::Probe, experiment, origin: Some(Origin::Probe(at)) });
                }
                Some(_) => self.probes.0[at].state = State::OutOfTime,
                None => {
                    self.probes.0[at].state = State::Inapplicable;
                    self.skipped.push(
                        Skipped::new(format!("probe: {name}"), "it cannot be run on this cluster")
                            .counted(1, Unit::Probe),
                    );
                }
            }
        }
        None
    }

    /// A run that is after the crash points which were seen and have not fired.
    fn unfired_points(&mut self, left: u64, fits: &dyn Fn(Span) -> bool) -> Option<Experiment> {
        let probe = probes::crash_points(&self.terrain(self.subject.test()), "unfired crash points")?;
        let mut experiment = self
            .experiment_of(&probe, left / 2)
            .filter(|it| self.subject.runs(Phase::Probe) && fits(it.load()))?;
        let patience = self.points.next(&self.log.crash_points)?;
        experiment.options.fired_points = Some(self.fired_points.awaiting_unfired(patience));
        Some(self.seeded(experiment, &format!("points {} {}", self.settings.shard.0, self.log.runs.len())))
    }

    /// The main workload as it passes without faults.
    fn main_terrain(&self) -> Terrain<'a> {
        self.terrain(self.usable().first().copied().unwrap_or(self.subject.test()))
    }

    /// A run that is after message points, perhaps only among those that come before all other phases.
    fn sweep(&mut self, only_early: bool, left: u64, fits: &dyn Fn(Span) -> bool) -> Option<Turn> {
        self.usable().first().filter(|_| self.subject.explores_messages())?;
        let (terrain, shard) = (self.main_terrain(), self.settings.shard);
        let (at, experiment) = self.messages.next(&terrain, shard, (only_early, left / 2), fits)?;
        let experiment = self.seeded(experiment, &format!("messages {at} {}", self.log.runs.len()));
        Some(Turn { phase: Phase::Probe, experiment, origin: Some(Origin::Sweep(at)) })
    }

    /// Adds what depends on the earlier runs to the options of the next.
    pub(super) fn complete(&self, options: &mut RunOptions) {
        options.fired_points.get_or_insert_with(|| self.fired_points.clone());
        // Once a loss has outlasted the full wait, later ones get that only when they are confirmed.
        let is_loss = |run: &RunSummary| run.outcome == Outcome::Invalid && run.settling.given_up.is_some();
        if self.log.runs.iter().any(|it| is_loss(&it.run)) && !self.log.probes_miss_work() {
            options.waits = Waits::Short;
        }
    }

    /// Counts a run that is not among the listed probes. Call it before the run is logged.
    pub(super) fn note_probe(
        &mut self,
        phase: Phase,
        origin: Option<Origin>,
        experiment: &Experiment,
        run: &RunSummary,
    ) {
        if phase == Phase::Probe
            && !matches!(origin, Some(Origin::Probe(_)))
            && run.outcome != Outcome::NoEffect
        {
            *self.other_probes.entry(experiment.name.clone()).or_default() |=
                matches!(run.outcome, Outcome::Valid | Outcome::Invalid);
        }
        if phase != Phase::Baseline
            && origin.is_none()
            && !run.outages.is_empty()
            && self.log.outages().is_empty()
        {
            self.to_repeat = Some((phase, experiment.clone()));
        }
    }

    /// Learns the message points of any run.
    pub(super) fn note_messages(&mut self, origin: Option<Origin>, run: &RunSummary) {
        self.messages.note(if let Some(Origin::Sweep(at)) = origin { Some(at) } else { None }, run);
        self.log.message_points = self.messages.fired();
    }

    /// Learns from a run of this experiment under faults.
    pub(super) fn ended(&mut self, origin: Option<Origin>, experiment: &Experiment, run: &RunSummary) {
        let test = &experiment.test;
        if let Some(Origin::Probe(at)) = origin {
            self.probes.ended(at, run.outcome);
        }
        // The workload may have no fresh keys, or the system may not work with them.
        let is_refused = experiment.options.shares_cluster && run.outcome == Outcome::Refused;
        self.reuses_clusters &= !(is_refused || run.reused_cluster && run.outcome == Outcome::Invalid);
        let is_its = |(known, _): &(Test, Health)| known.workload.name == test.workload.name;
        if let Some(at) = self.workloads.iter().position(is_its) {
            let (known, asked) = (&mut self.workloads[at].0, self.subject.workloads[at].load.rate);
            // The workload was replaced during this run.
            if run.outcome == Outcome::Invalid
                && test.operations().iter().any(|op| !known.operations().contains(op))
            {
                self.probes.reopen(&experiment.name);
            }
            let rate = rate::adjust(known.load.rate, asked, test.load.rate, run);
            self.subject.vary(known, &["load.rate"], |test| test.load.rate = rate);
        }
    }

    /// `overhead` is what a run takes apart from its load.
    pub(super) fn coverage(&self, overhead: Duration) -> Coverage {
        let probes: Duration = self.probes.outstanding().map(|entry| entry.load.0 + overhead).sum();
        let points = unfired(&self.log.crash_points).filter(|point| !self.points.given_up.contains(*point));
        let sweeps = self.messages.outstanding(&self.main_terrain(), self.settings.shard);
        let mut others = self.other_probes.clone();
        let due = sweeps.iter().map(|(kind, ..)| messages::name_of(kind));
        for name in due.chain(self.as_written.iter().map(|_| OWN_PLAN.to_owned())) {
            others.entry(name).or_default();
        }
        let sweeps: Duration = sweeps.iter().map(|(.., load)| load.0 + overhead).sum();
        Coverage::new(&self.probes, &others, &self.log, probes + sweeps + PER_POINT * points.count() as u32)
    }

    /// The next experiment that `fits` into the `left` milliseconds.
    pub(super) fn next(&mut self, left: u64, fits: &dyn Fn(Span) -> bool) -> Option<Turn> {
        self.usable().first()?;
        let turn = |phase, experiment| Turn { phase, experiment, origin: None };
        if let Some((phase, experiment)) = self.to_repeat.take().filter(|(_, it)| fits(it.load())) {
            return Some(turn(phase, experiment));
        }
        // In an application, these find more than any other phase. A continued campaign has had them, and a system
        // with a leader gets its failover first.
        let is_early = self.earlier.probes.is_empty()
            && !(self.main_terrain().sees_elections() && self.probes.next() == Some(0));
        if let Some(sweep) = is_early.then(|| self.sweep(true, left, fits)).flatten() {
            return Some(sweep);
        }
        if let Some(test) = self.as_written.take_if(|test| fits(test.expected_load())) {
            return Some(turn(Phase::Probe, self.seeded(Experiment::new(OWN_PLAN, test), "as written")));
        }
        while self.is_pattern_due(left) {
            if let Some(experiment) = self.swarm(true, fits) {
                return Some(turn(Phase::Swarm, experiment));
            }
        }
        if let Some(probe) = self.probe(left, fits).or_else(|| self.sweep(false, left, fits)) {
            return Some(probe);
        }
        // Replication hides most of what the rare crash points of one node can break.
        let may_crash = self.has_tried_patterns() || !self.main_terrain().is_cluster();
        if let Some(experiment) = may_crash.then(|| self.unfired_points(left, fits)).flatten() {
            return Some(turn(Phase::Probe, experiment));
        }
        let (has_swarm, turns) = (
            left > swarm::SHORTEST && self.subject.runs(Phase::Swarm) && !self.is_swarm_over,
            self.swarm_turns,
        );
        // If every pattern repeats a known finding, those are run too.
        let novelty = [true, false].into_iter().filter(|_| has_swarm);
        let found = novelty.flat_map(|novel| [novel; TURNS]).find_map(|novel| self.swarm(novel, fits));
        if found.is_none() {
            // These turns are left to a campaign that continues this one.
            (self.swarm_turns, self.is_swarm_over) = (turns, true);
        }
        found.map(|experiment| turn(Phase::Swarm, experiment))
    }

    /// Whether a pattern goes before the next probe. In a cluster they alternate after the classic probes, as long as
    /// that leaves ample time for all probes.
    fn is_pattern_due(&self, left: u64) -> bool {
        let begun = self.probes.0.iter().filter(|entry| entry.state != State::Pending).count();
        let needed: Duration = self.probes.outstanding().map(|entry| entry.load.0).sum();
        (self.swarm_turns as usize) < (begun + 1).saturating_sub(CLASSIC_PROBES).min(PATTERNS.len())
            && 2 * needed + Duration::from_secs(60) < Duration::from_millis(left)
            && self.subject.runs(Phase::Swarm)
            && self.subject.test().has_replicas()
    }

    fn swarm(&mut self, novel: bool, fits: &dyn Fn(Span) -> bool) -> Option<Experiment> {
        let (shard, shards) = self.settings.shard;
        let (seed, number) = (self.settings.seed, shard as u64 + self.swarm_turns * shards as u64);
        self.swarm_turns += 1;
        // Each round has every turn once, so that a short campaign misses no pattern by chance.
        let mut turns: Vec<usize> = (0..TURNS).collect();
        // The first has the patterns before the random faults, which find less.
        if number >= TURNS as u64 {
            turns.shuffle(&mut stream(seed, &format!("round {}", number / TURNS as u64)));
        }
        let (turn, role) = (turns[number as usize % TURNS], format!("swarm {number}"));
        let (rng, usable) = (&mut stream(seed, &role), self.usable());
        let draw = |_| {
            let among = one_of(rng, &[1, 1, 1, MAIN, usable.len()]).min(usable.len());
            swarm::draw(self.terrain(one_of(rng, &usable[..among])), turn, rng)
        };
        let is_wanted =
            |drawn: &Experiment| fits(drawn.load()) && !(novel && self.findings.would_mask(&drawn.test));
        Some(self.seeded((0..DRAWS).filter_map(draw).find(is_wanted)?, &role))
    }

    /// An experiment with the seed that its role has in this campaign.
    pub(super) fn seeded(&self, mut experiment: Experiment, role: &str) -> Experiment {
        let seed: u32 = stream(self.settings.seed, &format!("seed of {role}")).random();
        experiment.test.seed = Some(seed.wrapping_add(self.earlier.campaigns).into());
        experiment
    }

    /// What was left out, and what has not had its turn.
    pub(super) fn not_tried(&self, finished: bool, early: bool) -> Vec<Skipped> {
        let pending = match () {
            () if !finished || early => "it has not had its turn",
            () if self.usable().is_empty() && !self.log.runs.is_empty() => {
                "no workload has a verdict without faults"
            }
            () => OUT_OF_TIME,
        };
        let usable: Vec<&String> = self.usable().into_iter().map(|test| &test.workload.name).collect();
        let workloads = self.workloads.iter().filter_map(|(test, health)| {
            let name = &test.workload.name;
            let (what, why) = match health {
                Health::Untested => (format!("workload {name}"), pending),
                _ if usable.contains(&name) => return None,
                Health::Fails => (format!("faults under the workload {name}"), "it fails without faults"),
                _ => (format!("faults under the workload {name}"), "it has no verdict without faults"),
            };
            Some(Skipped::new(what, why).counted(1, Unit::Workload))
        });
        let probes = self.probes.outstanding().filter(|entry| entry.tries == 0);
        let probes = probes.map(|entry| {
            Skipped::new(format!("probe: {}", entry.probe.name), pending).counted(1, Unit::Probe)
        });
        let points = unfired(&self.log.crash_points).map(|point| {
            let is_rare = self.points.given_up.contains(point);
            Skipped::new(
                format!("crash point: {point}"),
                if is_rare { "it was not reached again" } else { pending },
            )
            .counted(1, Unit::CrashPoint)
        });
        let sweeps = self.messages.outstanding(&self.main_terrain(), self.settings.shard);
        let sweeps = sweeps.into_iter().map(|(kind, count, _)| {
            Skipped::new(
                format!("{kind} at {count} message point{}", if count == 1 { "" } else { "s" }),
                pending,
            )
            .counted(count, Unit::MessageFault)
        });
        let own = self.as_written.iter().map(|_| Skipped::new(OWN_PLAN, pending));
        let patterns = PATTERNS
            .iter()
            .enumerate()
            .filter(|(_, (name, _))| self.log.runs.iter().all(|run| run.what != *name));
        let patterns =
            patterns.filter(|_| finished && self.subject.runs(Phase::Swarm)).map(|(turn, (name, _))| {
                let rng = &mut stream(0, name);
                let applies =
                    (0..DRAWS).any(|_| swarm::draw(self.terrain(self.subject.test()), turn, rng).is_some());
                let why = match applies {
                    true if self.earlier.swarm_turns > 0 => "it had no turn in this campaign",
                    true if self.swarm_turns >= TURNS as u64 => "it did not fit, or would repeat a finding",
                    true => pending,
                    false => "it needs several nodes, a leader or faults that this test lacks",
                };
                Skipped::new(format!("swarm: {name}"), why).counted(1, Unit::Pattern)
            });
        self.skipped
            .iter()
            .cloned()
            .chain(workloads)
            .chain(own)
            .chain(probes)
            .chain(sweeps)
            .chain(points)
            .chain(patterns)
            .collect()
    }
}
