//! What a campaign knows so far, and which experiment comes next. Pure.

use super::{
    Settings,
    findings::Findings,
    patterns::PATTERNS,
    probes::{self, Load, Probe},
    subject::Subject,
    summary::{Log, Phase, Skipped},
    swarm::{self, TURNS},
    terrain::{Experiment, Pace, Terrain},
};
use crate::{
    scenario::{Test, plan::stream},
    trial::swarm::one_of,
};
use rand::{RngExt, seq::SliceRandom};
use std::collections::VecDeque;

/// How often a turn of the swarm is drawn before it is given up.
const DRAWS: u32 = 8;
/// The first so many workloads get most of the time.
pub(super) const MAIN: usize = 2;
const OUT_OF_TIME: &str = "no time was left";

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
    pub(super) log: Log,
    pub(super) skipped: Vec<Skipped>,
    as_written: Option<Test>,
    /// With their positions in the list, which decide their seeds and shards.
    probes: VecDeque<(usize, Probe)>,
    swarm_turn: u64,
}

impl<'a> Agenda<'a> {
    pub(super) fn new(subject: &'a Subject, settings: &'a Settings) -> Self {
        Agenda {
            subject,
            settings,
            workloads: subject.workloads.iter().map(|test| (test.clone(), Health::Untested)).collect(),
            pace: Pace::new(subject.test()),
            findings: Findings::default(),
            log: Log::default(),
            skipped: subject.skipped.clone(),
            as_written: subject.as_written.clone().filter(|_| settings.shard.0 == 0),
            probes: VecDeque::new(),
            swarm_turn: settings.shard.0 as u64,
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
        self.probes = probes::list(&self.terrain(self.subject.test()))
            .into_iter()
            .filter(|_| self.subject.runs(Phase::Probe))
            .enumerate()
            .skip(skip)
            .step_by(step)
            .collect();
    }

    pub(super) fn has_probes(&self) -> bool {
        !self.probes.is_empty()
    }

    /// The next experiment that `fits` into the `left` milliseconds.
    pub(super) fn next(&mut self, left: u64, fits: &dyn Fn(&Test) -> bool) -> Option<(Phase, Experiment)> {
        self.usable().first()?;
        if let Some(test) = self.as_written.take_if(|test| fits(test)) {
            let test = self.seeded(test, "as written");
            return Some((Phase::Probe, Experiment { name: "the test's own plan".to_owned(), test }));
        }
        while let Some((position, probe)) = self.probes.pop_front() {
            let usable = self.usable();
            let preferred = match probe.load {
                Load::Durable => "set",
                Load::Flood => "watch",
                _ => "",
            };
            let workload = usable.iter().find(|test| test.workload.name == preferred).or(usable.first())?;
            match probe.test(self.terrain(workload), left / 3) {
                Some(test) if fits(&test) => {
                    let test = self.seeded(test, &format!("probe {position}"));
                    return Some((Phase::Probe, Experiment { name: probe.name, test }));
                }
                Some(_) => self.skipped.push(Skipped::new(format!("probe: {}", probe.name), OUT_OF_TIME)),
                None => self
                    .skipped
                    .push(Skipped::new(format!("probe: {}", probe.name), "it cannot be run on this cluster")),
            }
        }
        // If every pattern repeats a known finding, those are run too.
        let novelty =
            [true, false].into_iter().filter(|_| left > swarm::SHORTEST && self.subject.runs(Phase::Swarm));
        let found = novelty.flat_map(|novel| [novel; TURNS]).find_map(|novel| self.swarm(novel, fits));
        found.map(|experiment| (Phase::Swarm, experiment))
    }

    fn swarm(&mut self, novel: bool, fits: &dyn Fn(&Test) -> bool) -> Option<Experiment> {
        let (seed, number) = (self.settings.seed, self.swarm_turn);
        self.swarm_turn += self.settings.shard.1 as u64;
        // Each round has every turn once, so that a short campaign misses no pattern by chance.
        let mut turns: Vec<usize> = (0..TURNS).collect();
        turns.shuffle(&mut stream(seed, &format!("round {}", number / TURNS as u64)));
        let (turn, role) = (turns[number as usize % TURNS], format!("swarm {number}"));
        let (rng, usable) = (&mut stream(seed, &role), self.usable());
        let draw = |_| {
            let among = one_of(rng, &[1, 1, 1, MAIN, usable.len()]).min(usable.len());
            swarm::draw(self.terrain(one_of(rng, &usable[..among])), turn, rng)
        };
        let is_wanted =
            |drawn: &Experiment| fits(&drawn.test) && !(novel && self.findings.would_mask(&drawn.test));
        let Experiment { name, test } = (0..DRAWS).filter_map(draw).find(is_wanted)?;
        Some(Experiment { name, test: self.seeded(test, &role) })
    }

    /// A test with the seed that its role has in this campaign.
    pub(super) fn seeded(&self, test: Test, role: &str) -> Test {
        let seed: u32 = stream(self.settings.seed, &format!("seed of {role}")).random();
        Test { seed: Some(seed.into()), ..test }
    }

    /// What was left out, and what has not had its turn.
    pub(super) fn not_tried(&self, finished: bool, early: bool) -> Vec<Skipped> {
        let pending = if finished && !early { OUT_OF_TIME } else { "it has not had its turn" };
        let usable: Vec<&String> = self.usable().into_iter().map(|test| &test.workload.name).collect();
        let workloads = self.workloads.iter().filter_map(|(test, health)| {
            let name = &test.workload.name;
            let (what, why) = match health {
                Health::Untested => (format!("workload {name}"), pending),
                _ if usable.contains(&name) => return None,
                Health::Fails => (format!("faults under the workload {name}"), "it fails without faults"),
                _ => (format!("faults under the workload {name}"), "it has no verdict without faults"),
            };
            Some(Skipped::new(what, why))
        });
        let probes =
            self.probes.iter().map(|(_, probe)| Skipped::new(format!("probe: {}", probe.name), pending));
        let own = self.as_written.iter().map(|_| Skipped::new("the test's own plan", pending));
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
                    true if self.swarm_turn > TURNS as u64 => "it did not fit, or would repeat a finding",
                    true => pending,
                    false => "it needs several nodes, a leader or faults that this test lacks",
                };
                Skipped::new(format!("swarm: {name}"), why)
            });
        self.skipped.iter().cloned().chain(workloads).chain(own).chain(probes).chain(patterns).collect()
    }
}
