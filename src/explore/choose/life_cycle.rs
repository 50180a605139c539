//! Dense runs, which keep a cluster in the states in which mature systems break, and crash it there. Pure.
//!
//! A run provokes one state again and again. Meanwhile all crash points are armed, and those that have not fired in
//! that state come first. Quiet runs have no such crashes, so that long operations finish and timeouts expire.

mod states;

use super::{
    probes::Load,
    swarm::draw_value_size,
    terrain::{Experiment, Rounds, Script, Terrain, fault, lane_of, length_of},
};
use crate::{
    campaign::RunSummary,
    explore::{
        record::{Ledger, Note, Requirement, SNAPSHOT_INSTALL},
        scope::Phase,
    },
    scenario::Test,
};
use nemesis::{
    FaultKind::{self, Kill, Partition, Pause, PowerFailure},
    FiredPoints, Planned, Span,
};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use serde_json::json;
use states::{Absence, State};
use std::{collections::BTreeMap, time::Duration};

/// About the load of a run, in milliseconds.
const LENGTH: u64 = 12_000;
/// The crashes that follow each other in one round. Each is armed before the node starts again.
const CRASHES: u64 = 12;
/// They are armed so many milliseconds before their state begins.
const ARMING: u64 = 50;
/// How long a run that is after the remaining points waits for one, before it crashes at another.
const PATIENCE: Duration = Duration::from_secs(3);

/// The fault that a run adds to its state.
#[derive(Clone, Copy, PartialEq)]
enum Strike {
    /// At the crash points, or at drawn times where calls cannot be trapped.
    During(FaultKind),
    /// A crash hits all nodes, so that none can make up for what another has lost.
    Afterwards(FaultKind),
    Never,
}

/// One state with one strike.
pub(super) struct Dense {
    state: State,
    strike: Strike,
    pub(super) phase: Phase,
    fired: FiredPoints,
    /// The points that its runs have seen, and whether each has fired.
    points: BTreeMap<String, bool>,
    /// Whether a run has left the system too little time to serve.
    has_starved: bool,
}

/// Whether a campaign has the phase `life-cycle`. Without it, the only dense run is the probe `crash points`.
pub(super) fn has_states(terrain: &Terrain<'_>) -> bool {
    let subject = terrain.subject;
    let is_worthwhile = subject.has_life_cycle()
        || subject.phases.contains(&Phase::LifeCycle)
        || terrain.test.has_replicas() && subject.repertoire.crash_points;
    subject.runs(Phase::LifeCycle) && terrain.is_paced() && is_worthwhile
}

/// The dense runs of a campaign, the most revealing first. `fired` has the counts of all other runs.
pub(super) fn list(terrain: &Terrain<'_>, fired: &FiredPoints) -> Vec<Dense> {
    let (subject, repertoire) = (terrain.subject, &terrain.subject.repertoire);
    let has_states = has_states(terrain);
    let crash = if repertoire.has(Kill) { Kill } else { PowerFailure };
    let mut all = Vec::new();
    for strike in [Strike::During(Kill), Strike::Never, Strike::During(PowerFailure)]
        .into_iter()
        .chain([Partition, Kill, PowerFailure, Pause].map(Strike::Afterwards))
    {
        for state in states::list(terrain) {
            let is_steady = matches!(state, State::Maintenance(_)) && strike == Strike::During(crash);
            let is_probe = is_steady && repertoire.crash_points && subject.runs(Phase::Probe);
            if is_probe || has_states && suits(&state, strike, terrain) {
                let phase = if is_probe { Phase::Probe } else { Phase::LifeCycle };
                let fired = if is_steady { fired.clone() } else { fired.with_own_counts() };
                all.push(Dense { state, strike, phase, fired, points: BTreeMap::new(), has_starved: false });
            }
        }
    }
    // A state that no crash can be aimed at is still worth reaching.
    for state in states::list(terrain).into_iter().filter(|it| has_states && it.cause(terrain).is_some()) {
        if all.iter().all(|it| it.state != state) {
            let (strike, phase, fired) = (Strike::Never, Phase::LifeCycle, fired.clone());
            all.push(Dense { state, strike, phase, fired, points: BTreeMap::new(), has_starved: false });
        }
    }
    all
}

/// Whether a strike is possible in a state, and does something that no probe and no other dense run does.
fn suits(state: &State, strike: Strike, terrain: &Terrain<'_>) -> bool {
    let (repertoire, has_actions) = (&terrain.subject.repertoire, !state.actions().is_empty());
    match (state, strike) {
        (_, Strike::During(kind) | Strike::Afterwards(kind)) if !repertoire.has(kind) => false,
        (State::MixedVersions, Strike::Afterwards(kind)) => kind != Partition || terrain.is_cluster(),
        (State::MixedVersions, _) => false,
        (State::Maintenance(_), Strike::During(_)) => repertoire.crash_points || has_actions,
        (State::Maintenance(_), Strike::Afterwards(kind)) => {
            kind.is_crash() && (has_actions || !terrain.subject.runs(Phase::Probe))
        }
        (State::Maintenance(_), Strike::Never) => has_actions,
        (State::CatchUp(absence), Strike::Never) => *absence != Absence::Crash,
        (State::CatchUp(Absence::Partition), Strike::Afterwards(kind)) => kind.is_crash(),
        // The deposed leader has entries that the others have replaced.
        (State::Election, Strike::Afterwards(kind)) => kind == Kill,
        (State::Election, Strike::Never) => true,
        (_, Strike::During(_)) => true,
        _ => false,
    }
}

impl Dense {
    pub(super) fn name(&self) -> String {
        let state = if self.state.actions().is_empty() { self.state.name() } else { "actions" };
        match self.strike {
            _ if self.phase == Phase::Probe => "crash points".to_owned(),
            Strike::During(kind) => format!("{kind} during {state}"),
            Strike::Afterwards(kind) => format!("{kind} after {state}"),
            Strike::Never => state.to_owned(),
        }
    }

    /// Whether it waits for long operations to finish. An election is over once the system serves again.
    fn is_quiet(&self) -> bool {
        self.strike == Strike::Never && self.state != State::Election
    }

    /// Its kind in the table.
    pub(super) fn kind(&self) -> String {
        let state = match self.state {
            State::CatchUp(Absence::PartitionAndRestarts) => SNAPSHOT_INSTALL,
            State::CatchUp(_) => "catch-up",
            State::Rejoin | State::Wipe => "new member",
            State::Maintenance(_) if self.strike == Strike::Never => return "action".to_owned(),
            State::Maintenance(_) | State::MixedVersions | State::Election => self.state.name(),
        };
        format!("{state}{}", if self.strike == Strike::Never { ", quiet" } else { "" })
    }

    /// The kinds that have nothing to add once this run has led to the install of a snapshot.
    pub(super) fn kinds_met_by_install(&self) -> Vec<String> {
        let kinds = [SNAPSHOT_INSTALL.to_owned(), format!("{SNAPSHOT_INSTALL}, quiet")];
        if self.state == State::CatchUp(Absence::Partition) { kinds.into() } else { vec![] }
    }

    /// How many probes come before it in the table.
    pub(super) fn place(&self, terrain: &Terrain<'_>) -> usize {
        // A cluster with no known life cycle has more bugs in its failover than in its files.
        let first = if terrain.is_cluster() && !terrain.subject.has_life_cycle() { 4 } else { 0 };
        match (&self.state, self.strike) {
            (State::CatchUp(Absence::Partition), Strike::During(Kill)) => first,
            (State::Maintenance(_), Strike::During(Kill)) if terrain.is_cluster() => first + 3,
            (State::Maintenance(_), Strike::During(Kill)) => 0,
            (State::Election, Strike::Afterwards(_) | Strike::Never) => first + 4,
            (State::CatchUp(Absence::PartitionAndRestarts), Strike::During(Kill) | Strike::Never) => {
                first + 5
            }
            (_, Strike::During(Kill) | Strike::Never) => 10,
            _ => usize::MAX,
        }
    }

    /// Whether it runs these actions, or reaches this state.
    pub(super) fn serves(&self, requirement: &Requirement) -> bool {
        match requirement {
            Requirement::Phase(Phase::LifeCycle) => true,
            Requirement::State(name) => self.state.name() == name,
            Requirement::Fault(name) => self.state.actions().contains(name),
            _ => false,
        }
    }

    fn state_names(&self) -> impl Iterator<Item = String> {
        [self.state.name().to_owned()].into_iter().chain(self.state.actions().iter().cloned())
    }

    /// Its fault in one of its states, unless it is quiet.
    fn aim(&self, state: String) -> Option<Requirement> {
        let fault = match self.strike {
            Strike::During(kind) => format!("{kind} during it"),
            Strike::Afterwards(kind) => format!("{kind} afterwards"),
            Strike::Never => return None,
        };
        Some(Requirement::Aim { state, fault })
    }

    pub(super) fn aims(&self) -> impl Iterator<Item = Requirement> {
        self.state_names().filter_map(|state| self.aim(state))
    }

    /// Makes goals of its states and its fault.
    pub(super) fn plan(&self, terrain: &Terrain<'_>, ledger: &mut Ledger) {
        // Otherwise the probe of the test's own plan has the upgrade.
        let is_mandatory = self.state == State::MixedVersions && terrain.subject.as_written.is_none();
        let install = matches!(self.state, State::CatchUp(_)).then(|| SNAPSHOT_INSTALL.to_owned());
        for state in self.state_names().chain(install) {
            ledger.plan(Requirement::State(state), is_mandatory, Duration::ZERO);
        }
        self.aims().for_each(|aim| ledger.plan(aim, false, Duration::ZERO));
    }

    /// Whether a workload suits its first run. Without a digest, a lost write shows best where no later write hides it.
    /// A digest shows the loss of one replica anyway, and also a plain write that is applied twice. A watch stays open
    /// across the whole state, unless its node crashes.
    pub(super) fn prefers(&self, test: &Test) -> bool {
        test.operations().contains(&match self.strike {
            _ if self.is_quiet() => "poll",
            _ if test.life_cycle().has_digest => "write",
            _ => "add",
        })
    }

    /// Whether the logs of its run can show that a node has installed a snapshot.
    pub(super) fn may_install_snapshot(&self) -> bool {
        matches!(self.state, State::CatchUp(_) | State::Rejoin | State::Wipe)
    }

    /// Its run with this number, with at most `most` milliseconds of load if that keeps its meaning.
    pub(super) fn experiment(
        &self,
        mut terrain: Terrain<'_>,
        (number, most): (usize, u64),
        rng: &mut ChaCha8Rng,
    ) -> Option<Experiment> {
        terrain.test = match self.state {
            // With frequent snapshots, a deposed leader would get one, and never have to repair its log.
            State::Election if number.is_multiple_of(2) => terrain.subject.age.preloaded(terrain.test),
            State::Election => terrain.subject.age.applied(&terrain.test, || number / 2),
            _ => terrain.subject.age.applied(&terrain.test, || number),
        };
        if self.is_quiet() { Load::Lasting } else { Load::Durable }.shape(&mut terrain);
        if self.state == State::Election {
            Load::Failover.shape(&mut terrain);
        }
        if number > 0 {
            draw_value_size(terrain.subject, &mut terrain.test, rng);
        }
        // An election has only the few requests that were under way, so its bugs need many rounds.
        let usual = if self.state == State::Election { LENGTH * 3 / 2 } else { LENGTH };
        let length = usual.max(6 * terrain.pace.quiet).min(most.max(LENGTH / 2));
        let mut experiment = match (&self.state, self.strike) {
            (State::Maintenance(_), Strike::Never) => {
                terrain.with_repeated(&self.name(), &terrain.actions(), length)
            }
            (State::Maintenance(_), Strike::During(kind)) if terrain.subject.repertoire.crash_points => {
                self.in_lanes(&terrain, kind, length)
            }
            _ => self.in_rounds(&terrain, (number, length), rng),
        }?;
        let has_remaining_points = self.points.values().any(|has_fired| !has_fired);
        experiment.options.fired_points = Some(match self.state {
            State::Maintenance(_) if !has_remaining_points => self.fired.clone(),
            State::Maintenance(_) => self.fired.awaiting_unfired(PATIENCE),
            // The state is over long before the patience is, so it is hit only at points that have not fired in it.
            _ => self.fired.awaiting_unfired(10 * PATIENCE),
        });
        experiment.options.is_hurried = self.state != State::MixedVersions;
        Some(experiment)
    }

    /// Crashes follow each other at the points that have fired least, while the actions repeat.
    fn in_lanes(&self, terrain: &Terrain<'_>, kind: FaultKind, length: u64) -> Option<Experiment> {
        let (crash, actions) = (json!({"fault": kind, "when": "crash-point"}), terrain.actions());
        let every = Span::ms(if self.has_starved { 2 * terrain.pace.quiet } else { 0 });
        let mut lanes = vec![json!({"every": every, "for": "50ms..200ms", "faults": [crash]})];
        lanes.extend((!actions.is_empty()).then(|| lane_of(&actions)));
        terrain.with_plan(&self.name(), &json!({"start-after": "1s", "lanes": lanes}), length)
    }

    fn in_rounds(
        &self,
        terrain: &Terrain<'_>,
        (number, length): (usize, u64),
        rng: &mut ChaCha8Rng,
    ) -> Option<Experiment> {
        let (targets, count) = match self.state {
            State::MixedVersions => (terrain.test.node_names(), terrain.subject.upgrade.len()),
            _ => (self.state.targets(terrain), if self.state.is_lasting() { 1 } else { 12 }),
        };
        let mut scripts = Vec::new();
        for round in 0..count {
            // A node that has been away is a follower, and can be sent away again without an election.
            let turn = number + if matches!(self.state, State::CatchUp(_)) { 0 } else { round };
            let (target, other) =
                (targets.get(turn % targets.len().max(1))?, &targets[(turn + 1) % targets.len()]);
            let (mut script, begins) = self.state.script(terrain, target, round);
            let mut after = Script::new();
            match self.strike {
                Strike::During(kind) => {
                    let victim = match self.state {
                        // A new member need not survive a crash before it has joined.
                        State::Rejoin => other,
                        State::Election => "follower",
                        _ => target,
                    };
                    script.extend(crashes(terrain, fault(kind, victim), begins, rng));
                }
                Strike::Afterwards(kind) if kind.is_crash() => after.push((0, 200, fault(kind, "all"))),
                Strike::Afterwards(kind) => {
                    // The others should move on without it.
                    let away = if kind == Partition { terrain.isolate(target) } else { fault(kind, target) };
                    after.push((0, terrain.pace.time_to_elect().min(4_000) + 500, away));
                }
                Strike::Never => {}
            }
            scripts.extend([script, after].into_iter().filter(|it| !it.is_empty()));
        }
        let least = match self.strike {
            _ if self.state.is_lasting() => scripts.len(),
            Strike::Afterwards(_) => 2,
            _ => 1,
        };
        let needed = scripts.iter().take(least).map(|it| length_of(it) + terrain.pace.quiet + 500).sum();
        let rounds = Rounds {
            length: if self.state.is_lasting() { needed } else { length.max(needed) },
            least,
            heals_early: false,
            scripts,
        };
        let mut experiment = terrain.with_rounds(&self.name(), &rounds, json!({}))?;
        let pacing = experiment.options.pacing.as_mut()?;
        // Requests may succeed while the node is still behind.
        pacing.quiet = Span::ms(if self.is_quiet() { terrain.pace.quiet } else { 0 });
        pacing.awaits_recovery = true;
        Some(experiment)
    }

    /// Learns from a run, and adds to what it has `tested`. `install` is a log message that suggests the install of a
    /// snapshot. Returns whether another run is likely to fire further points.
    pub(super) fn ended(
        &mut self,
        terrain: &Terrain<'_>,
        (run, install): (&RunSummary, Option<&str>),
        tested: &mut Vec<Requirement>,
        ledger: &mut Ledger,
    ) -> bool {
        let is_hit = self.has_hit(terrain, run, tested);
        let mut states = vec![(self.state.name().to_owned(), self.evidence(terrain, run))];
        for action in self.state.actions() {
            let times =
                run.effects.iter().filter(|(kind, is_seen)| *is_seen && kind.name() == action).count();
            let evidence =
                if times > 0 { Ok(format!("successes: {times}")) } else { Err(no_effect(action, run)) };
            states.push((action.clone(), evidence));
        }
        if self.may_install_snapshot() {
            let evidence = install.map(|line| format!("in {}, a node logged `{line}`", self.state.name()));
            states.push((
                SNAPSHOT_INSTALL.to_owned(),
                evidence.ok_or("no follower was seen to install a snapshot".to_owned()),
            ));
        }
        for (name, evidence) in states {
            if evidence.is_ok() {
                tested.push(Requirement::State(name.clone()));
                tested.extend(self.aim(name.clone()).filter(|_| is_hit));
            }
            ledger.note(Note::State { name, evidence });
        }
        self.has_starved |= run.starved;
        let mut has_progress = false;
        for (point, times) in &run.points {
            let has_fired = self.points.entry(point.clone()).or_default();
            has_progress |= *times > 0 && !std::mem::replace(has_fired, true);
        }
        let goes_on = has_progress && self.points.values().any(|has_fired| !has_fired);
        if !goes_on && !matches!(self.state, State::Maintenance(_)) {
            // A repetition goes through all points again.
            self.fired = self.fired.with_own_counts();
        }
        goes_on
    }

    /// The faults that provoke a state may be of the same kind as the strike, but have no trigger.
    fn has_hit(&self, terrain: &Terrain<'_>, run: &RunSummary, tested: &[Requirement]) -> bool {
        let (Strike::During(kind) | Strike::Afterwards(kind)) = self.strike else { return false };
        let needs_trigger = self.strike == Strike::During(kind) && terrain.subject.repertoire.crash_points;
        tested.contains(&Requirement::Fault(kind.to_string()))
            && (!needs_trigger || run.executed.iter().flatten().any(|step| step.planned.is_triggered()))
    }

    /// What shows that a run has reached the state, or why it has not.
    fn evidence(&self, terrain: &Terrain<'_>, run: &RunSummary) -> Result<String, String> {
        match (&self.state, self.state.cause(terrain)) {
            (_, Some(kind)) if !run.effects.contains(&(kind.clone(), true)) => {
                Err(no_effect(kind.name(), run))
            }
            (State::Election, _) if run.election().is_none() => Err("no other node took over".to_owned()),
            // A new version that refuses to start leaves the run without a verdict.
            (State::MixedVersions, _) if !run.outcome.is_verdict() => {
                Err(format!("its run had no verdict: {}", run.objection.lines().next().unwrap_or_default()))
            }
            (State::CatchUp(_) | State::Wipe, _) if run.settling.replicas_stayed_apart => {
                Err("the node did not catch up".to_owned())
            }
            _ => Ok(format!("in the run `{}`", self.name())),
        }
    }
}

/// The crashes of one round, in a state that begins at this time.
fn crashes(terrain: &Terrain<'_>, mut crash: serde_json::Value, begins: u64, rng: &mut ChaCha8Rng) -> Script {
    if !terrain.subject.repertoire.crash_points {
        return vec![(begins + rng.random_range(20..500), 200, crash)];
    }
    crash["when"] = "crash-point".into();
    (0..CRASHES).map(|nth| (begins.saturating_sub(ARMING) + nth, 50, crash.clone())).collect()
}

fn no_effect(kind: &str, run: &RunSummary) -> String {
    format!("no `{kind}` took effect: {}", run.objection.lines().next().unwrap_or_default())
}
