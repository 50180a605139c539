//! The runs that are listed in advance: the probes and the dense runs.

use super::{Health, Next, Origin, Scheduler, TRIES, TimeLeft, Turn};
use crate::{
    campaign::{Outcome, RunSummary},
    explore::{
        choose::{
            life_cycle::{self, Dense},
            probes::{self, Load, Probe},
            swarm::takes_large_values,
            table::Status,
            terrain::Experiment,
        },
        conclude::evidence::Evidence,
        record::{Ledger, Note, Requirement},
        scope::Phase,
    },
    scenario::{Test, plan::stream},
    sort::CompactSort,
};
use nemesis::Span;

const IMPOSSIBLE: &str = "it cannot be run on this cluster";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Pending,
    Running,
    /// It has a verdict, or has had its tries for one.
    Done,
    /// It cannot be run, or its faults do nothing to this system. More time would not help.
    Inapplicable,
}

pub(super) enum Recipe {
    Probe(Probe),
    Dense(Box<Dense>),
}

pub(super) struct Entry {
    pub(super) recipe: Recipe,
    pub(super) name: String,
    pub(super) kind: String,
    /// Its place in the list of all shards, which decides its seed.
    position: usize,
    /// About how long its load takes.
    pub(super) load: Span,
    pub(super) state: State,
    pub(super) runs: u32,
    /// Those of its runs that had no verdict.
    undecided: u32,
    /// Those that were made after it was done.
    repetitions: usize,
}

impl Entry {
    pub(super) fn dense(&self) -> Option<&Dense> {
        if let Recipe::Dense(dense) = &self.recipe { Some(dense) } else { None }
    }

    pub(super) fn probe(&self) -> Option<&Probe> {
        if let Recipe::Probe(probe) = &self.recipe { Some(probe) } else { None }
    }

    /// Whether it is a dense one whose runs have left crash points that another may fire.
    pub(super) fn seeks_further_points(&self) -> bool {
        self.dense().is_some() && self.state == State::Pending && self.runs > self.undecided
    }

    pub(super) fn phase(&self) -> Phase {
        self.dense().map_or(Phase::Probe, |dense| dense.phase)
    }

    /// Whether a workload is the one that suits it best.
    fn prefers(&self, test: &Test) -> bool {
        match &self.recipe {
            Recipe::Probe(Probe { load: Load::Durable, .. }) => test.workload.name == "set",
            Recipe::Probe(Probe { load: Load::Flood, .. }) => test.workload.name == "watch",
            Recipe::Probe(Probe { load: Load::Lasting, .. }) => takes_large_values(test),
            Recipe::Probe(_) => false,
            Recipe::Dense(dense) => dense.prefers(test),
        }
    }
}

impl Scheduler<'_> {
    /// Lists the runs of this shard, now that the baseline has shown whether the system has a leader.
    pub(crate) fn list_runs(&mut self, ledger: &mut Ledger) {
        let (subject, terrain, (shard, shards)) = (self.subject, self.main_terrain(), self.settings.shard);
        let probes = probes::list(&terrain).into_iter().filter(|_| subject.runs(Phase::Probe));
        let probes = probes.enumerate().skip(shard).step_by(shards);
        let dense = life_cycle::list(&terrain, &self.fired_points);
        // Each shard gets some, since a pass may need one.
        let skipped = shard % dense.len().max(1);
        let dense = dense.into_iter().enumerate().skip(skipped).step_by(shards);
        let dense = dense.map(|(position, it)| (it.place(&terrain), position, Recipe::Dense(it.into())));
        let mut all =
            Vec::from_iter(dense.chain(probes.map(|(position, it)| (position, position, Recipe::Probe(it)))));
        all.compact_sort_by_key(|(place, ..)| *place);
        for (_, position, recipe) in all {
            let (name, kind) = match &recipe {
                Recipe::Probe(probe) => (probe.name.clone(), probe.table_kind()),
                Recipe::Dense(dense) => (dense.name(), dense.kind()),
            };
            let (load, runs, undecided, repetitions) = Default::default();
            let state = State::Pending;
            let mut entry = Entry { recipe, name, kind, position, load, state, runs, undecided, repetitions };
            entry.load =
                self.experiment_of(&entry, &terrain.test, u64::MAX).map(|it| it.load()).unwrap_or_default();
            entry.state = if entry.load.is_zero() { State::Inapplicable } else { state };
            if entry.phase() == Phase::Probe {
                ledger.plan(Requirement::Probe(entry.name.clone()), false, entry.load.0);
            }
            if let Some(dense) = entry.dense().filter(|_| life_cycle::has_states(&terrain)) {
                dense.plan(&terrain, ledger);
            }
            self.entries.push(entry);
        }
        self.waive_listed(ledger);
        self.skip_decided(ledger);
    }

    /// Counts the verdicts of earlier campaigns. Without a swarm, the probes start over once all have one.
    fn skip_decided(&mut self, ledger: &mut Ledger) {
        let is_open = |it: &Entry| it.state == State::Pending && !ledger.earlier().probes.contains(&it.name);
        if !self.subject.runs(Phase::Swarm)
            && !self.entries.iter().any(|it| it.phase() == Phase::Probe && is_open(it))
        {
            ledger.note(Note::ProbesStartOver);
        }
        let evidence = Evidence::of(ledger);
        for entry in self.entries.iter_mut().filter(|it| it.state == State::Pending) {
            let goal = match entry.dense().filter(|it| it.phase != Phase::Probe) {
                Some(dense) => dense.aims().next(),
                None => Some(Requirement::Probe(entry.name.clone())),
            };
            if goal.is_some_and(|it| evidence.is_met(&it)) {
                (entry.state, entry.runs) = (State::Done, 1);
            }
        }
    }

    pub(crate) fn has_probes(&self) -> bool {
        self.entries.iter().any(|it| it.phase() == Phase::Probe && it.state == State::Pending)
    }

    /// Makes a run that has a verdict due again.
    pub(super) fn reopen(&mut self, name: &str) {
        for entry in self.entries.iter_mut().filter(|it| it.name == name && it.state == State::Done) {
            (entry.state, entry.undecided) = (State::Pending, 0);
        }
    }

    /// The position of the workload that an entry is to run next, which may lack a baseline. Repetitions take them in turn.
    pub(super) fn workload_of(&self, entry: &Entry) -> Option<usize> {
        let positions = || 0..self.workloads.len();
        let passing = Vec::from_iter(positions().filter(|at| self.workloads[*at].1 == Health::Passes));
        let may_pass = |at: &usize| !matches!(self.workloads[*at].1, Health::Fails | Health::Inconclusive);
        let preferred = positions().filter(may_pass).find(|at| entry.prefers(&self.workloads[*at].0));
        match entry.repetitions {
            // Every second one has the preferred or the main workload.
            number if number.is_multiple_of(2) => preferred.or(passing.first().copied()),
            number => passing.iter().copied().cycle().nth(number / 2),
        }
    }

    fn experiment_of(&self, entry: &Entry, test: &Test, most: u64) -> Option<Experiment> {
        let role = format!("{} {} {}", entry.name, entry.position, entry.runs);
        let experiment = match &entry.recipe {
            Recipe::Probe(probe) => {
                probe.experiment(self.terrain(&self.subject.age.configured(test, || 0)), most / 3)
            }
            Recipe::Dense(dense) => {
                let rng = &mut stream(self.settings.seed, &role);
                dense.experiment(self.terrain(test), (entry.runs as usize, most / 2), rng)
            }
        };
        Some(self.seeded(experiment?, &format!("{role} {}", self.settings.shard.0)))
    }

    /// The run of an entry if it fits, or the baseline that has to come first.
    pub(super) fn start_listed(&mut self, at: usize, left: TimeLeft) -> Option<Next> {
        let is_repetition = self.entries[at].state == State::Done;
        self.entries[at].repetitions += usize::from(is_repetition);
        let workload = self.workload_of(&self.entries[at]);
        // A baseline is not worth the last of the time.
        let has_time = left.fits(Span(3 * self.entries[at].load.0));
        let workload = workload.filter(|it| has_time || self.workloads[*it].1 == Health::Passes);
        let test = match workload.map(|it| self.baselined(it)) {
            Some(Err(instead)) => return instead,
            Some(Ok(Some(test))) => test,
            _ => self.main_terrain().test,
        };
        let Some(mut experiment) = self.experiment_of(&self.entries[at], &test, left.ms()) else {
            self.entries[at].state =
                if self.entries[at].runs == 0 { State::Inapplicable } else { State::Done };
            return None;
        };
        let entry = Some(&mut self.entries[at]).filter(|_| left.fits(experiment.load()))?;
        experiment.options.shares_cluster = entry.probe().is_some() && entry.undecided == 0;
        entry.state = State::Running;
        Some(Turn { origin: Some(Origin::Listed(at)), ..Turn::new(entry.phase(), experiment) }.into())
    }

    /// A new run of an entry, if that is a probe which is due.
    pub(super) fn pending_probe(&mut self, at: usize, left: TimeLeft) -> Option<Turn> {
        let entry =
            Some(&self.entries[at]).filter(|it| it.probe().is_some() && it.state == State::Pending)?;
        self.workload_of(entry).filter(|it| self.workloads[*it].1 == Health::Passes)?;
        if let Next::Run(turn) = self.start_listed(at, left)? { Some(*turn) } else { None }
    }

    /// Notes that the last run of an entry is made again. Returns whether it is a dense one.
    pub(super) fn resume_dense(&mut self, at: usize) -> bool {
        let entry =
            Some(&mut self.entries[at]).filter(|it| it.dense().is_some() && it.state != State::Running);
        entry.map(|it| it.state = State::Running).is_some()
    }

    pub(super) fn entry_ended(
        &mut self,
        at: usize,
        (run, install): (&RunSummary, Option<&str>),
        tested: &mut Vec<Requirement>,
        ledger: &mut Ledger,
    ) {
        let terrain = self.main_terrain();
        let entry = &mut self.entries[at];
        for kind in
            entry.dense().filter(|_| install.is_some()).into_iter().flat_map(Dense::kinds_met_by_install)
        {
            self.picked.add(&kind, Status::Untried);
        }
        let has_missed =
            entry.phase() == Phase::Probe && !tested.contains(&Requirement::Probe(entry.name.clone()));
        let goes_on = match &mut entry.recipe {
            Recipe::Dense(dense) if run.outcome != Outcome::CutShort => {
                dense.ended(&terrain, (run, install), tested, ledger)
            }
            _ => false,
        };
        // The images of a single node have each of its points already.
        let goes_on = goes_on && (terrain.is_cluster() || self.subject.image_models().is_empty());
        let is_decided = run.outcome == Outcome::Invalid || run.outcome == Outcome::Valid && !has_missed;
        (entry.runs, entry.undecided) = (entry.runs + 1, entry.undecided + u32::from(!is_decided));
        entry.state = match run.outcome {
            Outcome::CutShort => State::Pending,
            Outcome::NoEffect if entry.runs == 1 => State::Inapplicable,
            Outcome::Valid if goes_on && entry.repetitions == 0 => State::Pending,
            _ if !is_decided && entry.undecided < TRIES && entry.repetitions == 0 => State::Pending,
            _ => State::Done,
        };
    }

    /// Gives up the goals of the entries that more time would not reach.
    pub(super) fn waive_listed(&self, ledger: &mut Ledger) {
        for entry in self.entries.iter().filter(|it| it.state == State::Inapplicable) {
            let probe = (entry.phase() == Phase::Probe).then(|| Requirement::Probe(entry.name.clone()));
            let why = if entry.runs == 0 { IMPOSSIBLE } else { "its faults had no effect" };
            let goals = probe.into_iter().chain(entry.dense().into_iter().flat_map(Dense::aims));
            goals.for_each(|goal| ledger.note(Note::Waived(goal, why)));
        }
        let done = self.entries.iter().filter(|it| it.state == State::Done).filter_map(Entry::dense);
        for aim in done.flat_map(Dense::aims) {
            ledger.note(Note::Waived(aim, "its state was not reached, or its fault did not fire"));
        }
        let is_over =
            |it: &Entry| it.dense().is_none() || matches!(it.state, State::Done | State::Inapplicable);
        let points = ledger.goals().iter().map(|goal| goal.requirement.clone());
        let points =
            points.filter(|it| matches!(it, Requirement::CrashPoint(_)) && self.entries.iter().all(is_over));
        for point in Vec::from_iter(points) {
            ledger.note(Note::Waived(point, "it was not reached again"));
        }
    }
}
