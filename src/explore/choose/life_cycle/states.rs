//! The states of a life cycle, and the faults that bring a cluster into each. Pure.

use crate::explore::choose::terrain::{Script, Terrain, fault};
use nemesis::{AnyKind, FaultKind};
use serde_json::{Value as Json, json};

/// How long a node misses writes before it has to catch up, in milliseconds.
const LAG: u64 = 2_500;
/// The same if the others then run actions, which may make them discard their logs.
const LAG_BEFORE_ACTIONS: u64 = 800;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum State {
    /// The snapshots and compactions that nodes start by themselves, and these actions.
    Maintenance(Vec<String>),
    CatchUp(Absence),
    Election,
    Rejoin,
    Wipe,
    /// The test's own upgrade is under way.
    MixedVersions,
}

/// Why a node has to catch up.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Absence {
    Partition,
    /// The others restart meanwhile, and so forget the log entries that they keep in memory for slow followers.
    PartitionAndRestarts,
    Crash,
}

/// The states that a system has, and that its faults can provoke. The most revealing come first.
pub(super) fn list(terrain: &Terrain<'_>) -> Vec<State> {
    use FaultKind::{Kill, Partition, RemoveMember, Wipe};
    let (subject, has) = (terrain.subject, |kind| terrain.subject.repertoire.has(kind));
    let is_replicated = terrain.test.has_replicas();
    let all = [
        (State::MixedVersions, !subject.upgrade.is_empty()),
        (State::CatchUp(Absence::Partition), is_replicated && has(Partition)),
        (State::Maintenance(subject.repertoire.actions.clone()), true),
        (State::CatchUp(Absence::Crash), is_replicated && has(Kill)),
        (State::CatchUp(Absence::PartitionAndRestarts), is_replicated && has(Partition) && has(Kill)),
        (State::Rejoin, has(RemoveMember)),
        (State::Wipe, is_replicated && has(Wipe)),
        (State::Election, terrain.expects_failover() && (has(Partition) || has(Kill))),
    ];
    all.into_iter().filter_map(|(state, applies)| applies.then_some(state)).collect()
}

impl State {
    pub(super) fn name(&self) -> &str {
        match self {
            State::Maintenance(_) => "background work",
            State::CatchUp(Absence::Partition) => "catch-up after a partition",
            State::CatchUp(Absence::PartitionAndRestarts) => "catch-up from restarted nodes",
            State::CatchUp(Absence::Crash) => "catch-up after a crash",
            State::Election => "election",
            State::Rejoin => "rejoining member",
            State::Wipe => "catch-up after a wipe",
            State::MixedVersions => "mixed versions",
        }
    }

    /// Each of these is reported as a state of its own.
    pub(super) fn actions(&self) -> &[String] {
        if let State::Maintenance(actions) = self { actions } else { &[] }
    }

    /// Whether a run can reach it only once.
    pub(super) fn is_lasting(&self) -> bool {
        matches!(self, State::Wipe | State::MixedVersions)
    }

    /// The kind of fault that provokes it.
    pub(super) fn cause(&self, terrain: &Terrain<'_>) -> Option<AnyKind> {
        Some(AnyKind::from(match self {
            State::Maintenance(_) => return None,
            State::CatchUp(Absence::Crash) => FaultKind::Kill,
            State::Election if !terrain.subject.repertoire.has(FaultKind::Partition) => FaultKind::Kill,
            State::CatchUp(_) | State::Election => FaultKind::Partition,
            State::Rejoin => FaultKind::RemoveMember,
            State::Wipe => FaultKind::Wipe,
            State::MixedVersions => FaultKind::Restart,
        }))
    }

    /// The nodes that can be brought into it.
    pub(super) fn targets(&self, terrain: &Terrain<'_>) -> Vec<String> {
        let all = terrain.test.node_names();
        match self {
            State::Election => vec!["leader".to_owned()],
            State::CatchUp(_) | State::Wipe => {
                // A primary that is never replaced does not catch up.
                let primary =
                    terrain.pace.leader.filter(|_| !terrain.expects_failover()).and_then(|at| all.get(at));
                let replicas =
                    terrain.test.node_groups().into_iter().filter(|group| group.len() > 1).flatten();
                replicas.map(|node| node.to_string()).filter(|node| Some(node) != primary).rev().collect()
            }
            _ => all,
        }
    }

    /// The faults that bring a node into it in the round with this number, and the time at which it begins.
    pub(super) fn script(&self, terrain: &Terrain<'_>, target: &str, round: usize) -> (Script, u64) {
        let cause = match self.cause(terrain) {
            // Messages that are only held up would bring the node up to date without any catch-up.
            Some(kind) if kind == FaultKind::Partition && *self != State::Election => {
                terrain.disconnect(target)
            }
            Some(kind) if kind == FaultKind::Partition => terrain.isolate(target),
            Some(kind) => json!({"fault": kind, "target": target}),
            None => {
                return (
                    actions(terrain, target).map(|it| (0, 50, it)).cycle().skip(round).take(1).collect(),
                    0,
                );
            }
        };
        let election = if terrain.expects_failover() { terrain.pace.time_to_elect() } else { 0 };
        let lasts = match self {
            State::CatchUp(absence) => {
                return catch_up(terrain, (*absence, round), (target, cause), election);
            }
            State::Election if terrain.pace.election.is_none() => terrain.pace.long(),
            State::Election => election + 600,
            State::MixedVersions => {
                let step = terrain.subject.upgrade.get(round);
                return (Vec::from_iter(step.map(|it| (0, it.lasts.ns() / 1_000_000, json!(it.fault)))), 0);
            }
            State::Rejoin => 1_000,
            _ => 50,
        };
        // The writes that the followers were making when their leader went away are not part of the election.
        (vec![(0, lasts, cause)], if *self == State::Election { 200 } else { lasts })
    }
}

/// The others carry out their actions while the target is away, so that they discard what it has missed. After every
/// second crash they do not, and the target returns early enough to catch up from their logs.
fn catch_up(
    terrain: &Terrain<'_>,
    (absence, round): (Absence, usize),
    (target, away): (&str, Json),
    election: u64,
) -> (Script, u64) {
    let group =
        terrain.test.node_groups().into_iter().find(|group| group.iter().any(|node| **node == *target));
    let others =
        Vec::from_iter(group.iter().flatten().filter(|node| ***node != *target).map(|it| &**it)).join(",");
    let is_brief = absence == Absence::Crash && round.is_multiple_of(2);
    let actions = Vec::from_iter(actions(terrain, &others).filter(|_| !is_brief));
    // Not every action shortens the log, so some rounds also wait for the snapshots that the load causes.
    let is_short =
        is_brief || !actions.is_empty() && round % 3 != 2 && absence != Absence::PartitionAndRestarts;
    let mut end = if is_short { LAG_BEFORE_ACTIONS } else { LAG } + if round == 0 { election / 2 } else { 0 };
    let mut script = Vec::from_iter(actions.into_iter().map(|action| (end, 50, action)));
    end += if script.is_empty() { 0 } else { 600 };
    if absence == Absence::PartitionAndRestarts {
        script.push((end, 100, fault(FaultKind::Kill, &others)));
        end += terrain.pace.quiet + election;
    }
    script.insert(0, (0, end, away));
    (script, end)
}

/// The actions that suit the workload, on these nodes.
fn actions(terrain: &Terrain<'_>, target: &str) -> impl Iterator<Item = Json> + Clone + use<> {
    Vec::from_iter(terrain.actions().iter().map(|name| json!({"fault": name, "target": target}))).into_iter()
}
