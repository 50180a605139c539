//! Which live run comes next. Pure.

mod requirements;

use super::{
    life_cycle::{LifeCycle, Task},
    messages::{Among, Messages},
    patterns::PATTERNS,
    probes::{self, Load, Probe},
    queue::{Entry, Points, Probes, State},
    rate,
    swarm::{self, TURNS},
    terrain::{Experiment, Pace, Terrain},
};
use crate::{
    campaign::{Outcome, RunSummary},
    explore::{
        conclude::{
            evidence::Evidence,
            excuses,
            log::{self, Log},
            outages,
        },
        record::{Ledger, Note, OWN_PLAN, Observation, Requirement, findings::Findings},
        scope::{Phase, Settings, Subject},
    },
    runner::options::Waits,
    scenario::{Test, plan::stream},
    sort::CompactSort,
    trial::swarm::one_of,
};
use nemesis::{FaultKind, FiredPoints, Span};
use rand::{RngExt, seq::SliceRandom};
use requirements::Attempts;
use std::{collections::VecDeque, time::Duration};

/// How often a turn of the swarm is drawn before it is given up.
const DRAWS: u32 = 8;
/// The first so many workloads get most of the time.
pub(crate) const MAIN: usize = 2;
/// The first probes of a cluster: a partition, a kill, and a kill of all nodes.
const CLASSIC_PROBES: usize = 3;
const IMPOSSIBLE: &str = "it cannot be run on this cluster";

/// About how long it takes to fire one more crash point.
const PER_POINT: Duration = Duration::from_secs(4);

/// Half of this budget is too little for the probes and the patterns.
const SHORT_BUDGET: Duration = Duration::from_secs(15 * 60);

/// An experiment that is due.
pub(crate) struct Turn {
    pub(crate) phase: Phase,
    pub(crate) experiment: Experiment,
    origin: Option<Origin>,
    /// The open requirement for which it was chosen.
    aim: Option<Requirement>,
}

impl Turn {
    pub(crate) fn new(phase: Phase, experiment: Experiment) -> Turn {
        Turn { phase, experiment, origin: None, aim: None }
    }
}

/// The rest of the budget, and what a run takes apart from its load.
#[derive(Clone, Copy)]
pub(crate) struct TimeLeft {
    pub(crate) all: Duration,
    pub(crate) overhead: Duration,
}

impl TimeLeft {
    fn fits(self, load: Span) -> bool {
        load.0 + self.overhead <= self.all
    }

    fn ms(self) -> u64 {
        self.all.as_millis() as u64
    }
}

/// What has to learn how a run ended.
enum Origin {
    /// The probe with this index.
    Probe(usize),
    /// That sweep of the message points.
    Sweep(usize),
    LifeCycle(Task),
}

/// What the runs without faults say about a workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    Untested,
    Passes,
    Fails,
    Inconclusive,
}

pub(crate) struct Scheduler<'a> {
    subject: &'a Subject,
    settings: &'a Settings,
    /// With the rate and the operations under which each passes without faults.
    pub(crate) workloads: Vec<(Test, Health)>,
    pub(crate) pace: Pace,
    pub(crate) findings: Findings,
    attempts: Attempts,
    /// How many have ended.
    runs: usize,
    probes: Probes,
    points: Points,
    /// Shared by all runs, so that each goes after the points that have fired least.
    fired_points: FiredPoints,
    /// The runs without a verdict that are made again before any other.
    to_repeat: VecDeque<(Phase, Experiment)>,
    messages: Messages,
    life_cycle: LifeCycle,
    /// The load of the runs that were chosen so far: of all, and of the life cycle's.
    loads: (Duration, Duration),
    /// Whether a cluster may serve several probes.
    reuses_clusters: bool,
    /// The turns that this shard has had, in all of its campaigns.
    swarm_turns: u64,
    /// Whether no turn of the swarm fits any more.
    is_swarm_over: bool,
}

impl<'a> Scheduler<'a> {
    pub(crate) fn new(subject: &'a Subject, settings: &'a Settings) -> Self {
        let earlier = settings.earlier.as_ref().map(|it| it.progress.clone()).unwrap_or_default();
        Scheduler {
            subject,
            settings,
            workloads: subject.workloads.iter().map(|test| (test.clone(), Health::Untested)).collect(),
            pace: Pace::new(subject.test(), earlier.election_ms),
            findings: Findings::default(),
            attempts: Attempts::default(),
            runs: 0,
            probes: Probes::default(),
            points: Points::default(),
            fired_points: FiredPoints::default(),
            to_repeat: VecDeque::new(),
            messages: Messages::default(),
            life_cycle: LifeCycle::default(),
            loads: Default::default(),
            reuses_clusters: true,
            swarm_turns: earlier.swarm_turns,
            is_swarm_over: false,
        }
    }

    /// The workloads to use under faults. One that fails without them can still show other anomalies.
    pub(crate) fn usable(&self) -> Vec<&Test> {
        let with =
            |wanted| self.workloads.iter().filter(move |(_, health)| *health == wanted).map(|(test, _)| test);
        let passing: Vec<&Test> = with(Health::Passes).collect();
        if passing.is_empty() { with(Health::Fails).take(1).collect() } else { passing }
    }

    fn terrain(&self, test: &Test) -> Terrain<'a> {
        Terrain { subject: self.subject, test: test.clone(), pace: self.pace }
    }

    /// Lists the probes, now that the baseline has shown whether the system has a leader.
    pub(crate) fn plan_probes(&mut self, ledger: &mut Ledger) {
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
            self.probes.0.compact_sort_by_key(|entry| entry.load.max(first));
        }
        for entry in &self.probes.0 {
            let probe = Requirement::Probe(entry.probe.name.clone());
            ledger.plan(probe.clone(), false, entry.load.0);
            if entry.load.is_zero() {
                ledger.note(Note::Waived(probe, IMPOSSIBLE));
            }
        }
        self.skip_decided_probes(ledger);
        let (subject, terrain) = (self.subject, self.main_terrain());
        let is_worthwhile = subject.has_life_cycle()
            || subject.phases.contains(&Phase::LifeCycle)
            || terrain.test.has_replicas() && subject.repertoire.crash_points;
        if subject.runs(Phase::LifeCycle) && terrain.is_paced() && is_worthwhile {
            self.life_cycle = LifeCycle::plan(&terrain, self.settings.shard, ledger);
        }
    }

    /// Replaces a workload that fails without faults by one that does not. That failure may have ended runs before
    /// their faults could show another, so the failed probes and the swarm's turns are due again.
    pub(crate) fn replace_failing_workload(&mut self, at: usize, test: Test, ledger: &Ledger) {
        let runs = log::runs(ledger).filter(|it| it.workload == test.workload.name);
        for failed in runs.filter(|it| it.run.outcome == Outcome::Invalid) {
            if failed.purpose.phase == Phase::Swarm {
                self.swarm_turns = ledger.earlier().swarm_turns;
            }
            self.probes.reopen(&failed.purpose.what);
        }
        self.workloads[at] = (test, Health::Passes);
    }

    /// Counts the verdicts of earlier campaigns. Without a swarm, the probes start over once all have one.
    fn skip_decided_probes(&mut self, ledger: &mut Ledger) {
        let decided = &ledger.earlier().probes;
        let is_open = |entry: &Entry| !entry.load.is_zero() && !decided.contains(&entry.probe.name);
        if !self.subject.runs(Phase::Swarm) && !self.probes.0.iter().any(is_open) {
            return ledger.note(Note::ProbesStartOver);
        }
        for entry in self.probes.0.iter_mut().filter(|entry| decided.contains(&entry.probe.name)) {
            entry.state = State::Decided;
        }
    }

    /// Whether the swarm has had a turn for each pattern, or will have no more.
    pub(crate) fn has_tried_patterns(&self) -> bool {
        self.swarm_turns >= TURNS as u64 || self.is_swarm_over || !self.subject.runs(Phase::Swarm)
    }

    pub(crate) fn has_probes(&self) -> bool {
        self.probes.next().is_some()
    }

    /// The workload that suits a probe best.
    fn workload_of(&self, probe: &Probe) -> &Test {
        let preferred = match probe.load {
            Load::Durable => "set",
            Load::Flood => "watch",
            _ => "",
        };
        let usable = self.usable();
        let workload = usable.iter().find(|test| test.workload.name == preferred).or(usable.first());
        workload.copied().unwrap_or(self.subject.test())
    }

    fn experiment_of(&self, probe: &Probe, most: u64) -> Option<Experiment> {
        probe.experiment(self.terrain(self.workload_of(probe)), most)
    }

    /// The next of the listed probes that `is_wanted`.
    fn probe(&mut self, left: TimeLeft, is_wanted: &dyn Fn(&Self, &Probe) -> bool) -> Option<Turn> {
        while let Some(at) = self.probes.next_of(|probe| is_wanted(self, probe)) {
            let Entry { position, probe, tries, .. } = &self.probes.0[at];
            let role = format!("probe {position}{}", " again".repeat(*tries as usize));
            let shares_cluster = self.reuses_clusters && *tries == 0;
            match self.experiment_of(probe, left.ms() / 3) {
                Some(mut experiment) if left.fits(experiment.load()) => {
                    experiment.options.shares_cluster = shares_cluster;
                    self.probes.0[at].state = State::Running;
                    let turn = Turn::new(Phase::Probe, self.seeded(experiment, &role));
                    return Some(Turn { origin: Some(Origin::Probe(at)), ..turn });
                }
                Some(_) => self.probes.0[at].state = State::OutOfTime,
                None => self.probes.0[at].state = State::Inapplicable,
            }
        }
        None
    }

    /// A run that is after the crash points which were seen and have not fired.
    fn unfired_points(&mut self, left: TimeLeft, ledger: &mut Ledger) -> Option<Turn> {
        let probe = probes::crash_points(&self.terrain(self.subject.test()), "unfired crash points")?;
        let mut experiment = self
            .experiment_of(&probe, left.ms() / 2)
            .filter(|it| self.subject.runs(Phase::Probe) && left.fits(it.load()))?;
        let patience = self.points.next(&Log::of(ledger).crash_points)?;
        experiment.options.fired_points = Some(self.fired_points.awaiting_unfired(patience));
        ledger.plan(Requirement::Probe(probe.name), false, Duration::ZERO);
        let role = format!("points {} {}", self.settings.shard.0, self.runs);
        Some(Turn::new(Phase::Probe, self.seeded(experiment, &role)))
    }

    /// The main workload as it passes without faults.
    fn main_terrain(&self) -> Terrain<'a> {
        self.terrain(self.usable().first().copied().unwrap_or(self.subject.test()))
    }

    /// A run that is after message points.
    fn sweep(&mut self, among: Among<'_>, left: TimeLeft) -> Option<Turn> {
        self.usable().first().filter(|_| self.subject.explores_messages())?;
        let (terrain, shard) = (self.main_terrain(), self.settings.shard);
        let (at, experiment) =
            self.messages.next(&terrain, shard, (among, left.ms() / 2), &|load| left.fits(load))?;
        let experiment = self.seeded(experiment, &format!("messages {at} {}", self.runs));
        Some(Turn { origin: Some(Origin::Sweep(at)), ..Turn::new(Phase::Probe, experiment) })
    }

    /// Adds what depends on the earlier runs to the options of the next.
    pub(crate) fn complete(&self, Experiment { test, options, .. }: &mut Experiment, ledger: &Ledger) {
        options.fired_points.get_or_insert_with(|| self.fired_points.clone());
        // Starting a Compose project takes longer than most runs do.
        options.shares_cluster =
            self.reuses_clusters && (options.shares_cluster || test.cluster.compose.is_some());
        // Once a loss has outlasted the full wait, later ones get that only when they are confirmed.
        let is_loss = |it: &Observation| it.has_failed() && it.run.settling.given_up.is_some();
        if log::runs(ledger).any(is_loss) && !log::probes_miss_work(ledger) {
            options.waits = Waits::Short;
        }
    }

    /// Learns from a run, credits it with what it has tested, and plans the points that it has seen.
    pub(crate) fn ended(&mut self, turn: &Turn, observation: &Observation, ledger: &mut Ledger) {
        let (Turn { phase, experiment, origin, aim }, run) = (turn, &*observation.run);
        let mut tested = Requirement::of_run(observation, &experiment.test);
        let is_partition = |it: &Requirement| it.is_about(FaultKind::Partition);
        if tested.iter().any(is_partition) && !run.has_cut_nodes() && self.main_terrain().can_isolate() {
            tested.retain(|it| !is_partition(it));
        }
        if tested.contains(&Requirement::AnyFault) {
            tested.extend(self.subject.age.values_of(&experiment.test).into_iter().map(Requirement::Setting));
        }
        if let Some(Origin::LifeCycle(task)) = origin {
            tested.extend(self.life_cycle.ended(
                (task, experiment),
                &self.main_terrain(),
                observation,
                ledger,
            ));
        }
        // Reaching a state only prepares what the phase is for. A kill can be aimed at any state.
        if (self.subject.repertoire.has(FaultKind::Kill) || self.life_cycle.may_have_aims())
            && !tested.iter().any(|it| matches!(it, Requirement::Aim { .. }))
        {
            tested.retain(|it| *it != Requirement::Phase(Phase::LifeCycle));
        }
        let probe = Requirement::Probe(experiment.name.clone());
        self.runs += 1;
        self.pace.learn(&experiment.test, run);
        aim.iter().for_each(|aim| self.attempts.ended(aim));
        if let Some(Origin::Probe(at)) = *origin {
            let has_missed = run.outcome == Outcome::Valid && !tested.contains(&probe);
            self.probes.ended(at, if has_missed { Outcome::Unknown } else { run.outcome });
        }
        ledger.credit(tested, vec![observation.id]);
        if run.outcome == Outcome::NoEffect && experiment.name != OWN_PLAN && *phase != Phase::LifeCycle {
            ledger.note(Note::Waived(probe, "its faults had no effect"));
        }
        self.messages.note(if let Some(Origin::Sweep(at)) = *origin { Some(at) } else { None }, run, ledger);
        if self.subject.explores_messages() {
            self.messages.plan(&self.main_terrain(), self.settings.shard, ledger);
        }
        observation
            .crash_points()
            .for_each(|(it, _)| ledger.plan(Requirement::CrashPoint(it.clone()), false, PER_POINT));
        self.note_position(ledger);
        // The system may not work with the data or the state that earlier runs have left.
        let changes = ledger.observations().filter(|it| it.run.settling.changed_earlier_data).count();
        self.reuses_clusters &= !(changes > 1
            || run.settling.lacks_earlier_data
            || run.reused_cluster && run.outcome == Outcome::Invalid);
        if *phase != Phase::Baseline {
            // Neither a lack of rest nor the cost of maintenance says what rate the system sustains.
            if !run.lacks_rest() && (*phase != Phase::LifeCycle || run.starved) {
                self.adjust_workload(experiment, run);
            }
            let is_first_outage = !run.outages.is_empty() && outages::all(ledger).len() == 1;
            let may_have_lost = run.settling.changed_earlier_data && !observation.has_failed();
            let is_once = matches!(origin, None | Some(Origin::LifeCycle(_)));
            // The repetition of an outage or of a loss may turn it into a finding.
            if excuses::wants_repetition(ledger, observation)
                || may_have_lost
                || is_once && aim.is_none() && is_first_outage
            {
                self.to_repeat.push_back((*phase, experiment.clone()));
            }
        }
    }

    fn note_position(&self, ledger: &mut Ledger) {
        ledger.note(Note::Position { swarm_turns: self.swarm_turns, election_ms: self.pace.election });
    }

    fn adjust_workload(&mut self, experiment: &Experiment, run: &RunSummary) {
        let test = &experiment.test;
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

    /// The next experiment that fits into the budget. What a pass needs comes first.
    pub(crate) fn next(&mut self, left: TimeLeft, ledger: &mut Ledger) -> Option<Turn> {
        self.usable().first()?;
        let repetition = self.repetition(left);
        let is_repetition = repetition.is_some();
        let mut turn = repetition.or_else(|| self.choose(left, ledger))?;
        let load = turn.experiment.load().0;
        self.loads.0 += load;
        self.loads.1 += if turn.phase == Phase::LifeCycle { load } else { Duration::ZERO };
        // Only a pass needs long rests, and it does not need these runs.
        turn.experiment.options.is_hurried |= turn.phase == Phase::Swarm;
        turn.experiment.options.is_hurried &=
            !is_repetition && turn.aim.is_none() && Evidence::of(ledger).is_met(&Requirement::AnyFault);
        Some(turn)
    }

    /// The next run that is to be made again and fits, at the rate that its workload has now.
    fn repetition(&mut self, left: TimeLeft) -> Option<Turn> {
        self.to_repeat.retain(|(_, experiment)| left.fits(experiment.load()));
        let (phase, mut experiment) = self.to_repeat.pop_front()?;
        // A listed probe is made anew, with the pace that has been learned.
        let is_its = |_: &Self, probe: &Probe| phase == Phase::Probe && probe.name == experiment.name;
        self.probe(left, &is_its).or_else(|| {
            let test = &mut experiment.test;
            let known = self.workloads.iter().find(|(known, _)| known.workload.name == test.workload.name);
            if let Some(rate) = known.map(|(known, _)| known.load.rate).filter(|rate| *rate > 0.0) {
                self.subject.vary(test, &["load.rate"], |test| test.load.rate = test.load.rate.min(rate));
            }
            experiment.options.shares_cluster = false;
            Some(Turn::new(phase, experiment))
        })
    }

    fn choose(&mut self, left: TimeLeft, ledger: &mut Ledger) -> Option<Turn> {
        let evidence = Evidence::of(ledger);
        let is_tight = self.is_tight(&evidence, left);
        // In an application, these find more than any other phase. A continued campaign has had them, and a system
        // with a leader gets its failover first.
        let has_early_sweeps = ledger.earlier().probes.is_empty()
            && !(self.main_terrain().sees_elections() && self.probes.next() == Some(0));
        let early = |it: &mut Self, among| has_early_sweeps.then(|| it.sweep(among, left)).flatten();
        let urgent = match is_tight {
            true => self.for_open_requirement(&evidence, left).or_else(|| early(self, Among::First)),
            false => early(self, Among::Early).or_else(|| self.for_open_requirement(&evidence, left)),
        };
        if urgent.is_some() {
            return urgent;
        }
        if !is_tight
            && self.is_life_cycle_due(left.ms())
            && let Some(turn) = self.next_of_life_cycle(left)
        {
            return Some(turn);
        }
        while !is_tight && self.is_pattern_due(left.ms()) {
            if let Some(experiment) = self.swarm(true, left) {
                return Some(Turn::new(Phase::Swarm, experiment));
            }
        }
        let probe = self.probe(left, &|_, _| true).or_else(|| self.sweep(Among::All, left));
        // Replication hides most of what the rare crash points of one node can break.
        let may_crash = self.has_tried_patterns() || !self.main_terrain().is_cluster();
        probe
            .or_else(|| may_crash.then(|| self.unfired_points(left, ledger))?)
            .or_else(|| self.next_of_swarm(left))
            .or_else(|| self.next_of_life_cycle(left))
    }

    /// A life cycle that the test describes gets half of the time. A built-in one starts after the classic probes, if the
    /// others fit too, and in a short campaign gets a quarter until each pattern has run. Without one, the phase waits
    /// for both.
    fn is_life_cycle_due(&self, left: u64) -> bool {
        let ((all, own), subject) = (self.loads, self.subject);
        match () {
            () if subject.declares_life_cycle() => 2 * own < all,
            () if subject.has_life_cycle() => {
                let parts =
                    if self.has_tried_patterns() || self.settings.budget > SHORT_BUDGET { 2 } else { 4 };
                parts * own < all
                    && (!self.has_probes()
                        || self.begun_probes() >= CLASSIC_PROBES && self.has_time_for_probes(left))
            }
            () => 4 * own < all && !self.has_probes() && self.has_tried_patterns(),
        }
    }

    fn next_of_life_cycle(&mut self, left: TimeLeft) -> Option<Turn> {
        let (terrain, workloads) = (self.main_terrain(), Vec::from_iter(self.usable().into_iter().cloned()));
        let role = format!("life cycle {} {:?}", self.settings.shard.0, self.loads.1);
        let most = left.all.saturating_sub(left.overhead).as_millis() as u64;
        let (task, experiment) =
            self.life_cycle.next(&terrain, &workloads, most, &mut stream(self.settings.seed, &role))?;
        Some(Turn {
            origin: Some(Origin::LifeCycle(task)),
            ..Turn::new(Phase::LifeCycle, self.seeded(experiment, &role))
        })
    }

    fn begun_probes(&self) -> usize {
        self.probes.0.iter().filter(|entry| entry.state != State::Pending).count()
    }

    fn has_time_for_probes(&self, left: u64) -> bool {
        let needed: Duration = self.probes.outstanding().map(|entry| entry.load.0).sum();
        2 * needed + Duration::from_secs(60) < Duration::from_millis(left)
    }

    fn next_of_swarm(&mut self, left: TimeLeft) -> Option<Turn> {
        let turns = self.swarm_turns;
        let has_swarm = left.fits(swarm::SHORTEST) && self.subject.runs(Phase::Swarm) && !self.is_swarm_over;
        // If every pattern repeats a known finding, those are run too.
        let novelty = [true, false].into_iter().filter(|_| has_swarm);
        let found = novelty.flat_map(|novel| [novel; TURNS]).find_map(|novel| self.swarm(novel, left));
        if found.is_none() {
            // These turns are left to a campaign that continues this one.
            (self.swarm_turns, self.is_swarm_over) = (turns, true);
        }
        found.map(|experiment| Turn::new(Phase::Swarm, experiment))
    }

    /// Whether a pattern goes before the next probe. In a cluster they alternate after the classic probes, as long as
    /// that leaves ample time for all probes.
    fn is_pattern_due(&self, left: u64) -> bool {
        (self.swarm_turns as usize)
            < (self.begun_probes() + 1).saturating_sub(CLASSIC_PROBES).min(PATTERNS.len())
            && self.has_time_for_probes(left)
            && self.subject.runs(Phase::Swarm)
            && self.subject.test().has_replicas()
    }

    fn swarm(&mut self, novel: bool, left: TimeLeft) -> Option<Experiment> {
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
            |drawn: &Experiment| left.fits(drawn.load()) && !(novel && self.findings.would_mask(&drawn.test));
        Some(self.seeded((0..DRAWS).filter_map(draw).find(is_wanted)?, &role))
    }

    /// An experiment with the seed that its role has in this campaign.
    pub(crate) fn seeded(&self, mut experiment: Experiment, role: &str) -> Experiment {
        let seed: u32 = stream(self.settings.seed, &format!("seed of {role}")).random();
        experiment.test.seed = Some(seed.wrapping_add(self.settings.predecessors()).into());
        experiment
    }

    /// Notes the goals that have lacked something other than time.
    pub(crate) fn finish(&self, ledger: &mut Ledger) {
        self.note_position(ledger);
        for entry in self.probes.0.iter().filter(|it| it.state == State::Inapplicable && it.tries == 0) {
            ledger.note(Note::Waived(Requirement::Probe(entry.probe.name.clone()), IMPOSSIBLE));
        }
        for point in self.points.given_up.iter().cloned() {
            ledger.note(Note::Waived(Requirement::CrashPoint(point), "it was not reached again"));
        }
        for (turn, (name, _)) in PATTERNS.iter().enumerate() {
            if !self.subject.runs(Phase::Swarm) || log::runs(ledger).any(|it| it.purpose.what == *name) {
                continue;
            }
            let rng = &mut stream(0, name);
            let why = match (0..DRAWS)
                .any(|_| swarm::draw(self.terrain(self.subject.test()), turn, rng).is_some())
            {
                true if ledger.earlier().swarm_turns > 0 => "it had no turn in this campaign",
                true if self.swarm_turns >= TURNS as u64 => "it did not fit, or would repeat a finding",
                true => continue,
                false => "it needs several nodes, a leader or faults that this test lacks",
            };
            ledger.note(Note::Waived(Requirement::Pattern((*name).to_owned()), why));
        }
    }
}
