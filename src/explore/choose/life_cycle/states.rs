//! The states of a life cycle, and the faults that bring a cluster into each. Pure.

use crate::{
    explore::choose::terrain::{Script, Terrain, fault},
    runner::survey::Window,
};
use nemesis::{AnyKind, FaultKind};
use serde_json::{Value as Json, json};

/// How long a node misses writes before it has to catch up, in milliseconds.
const LAG: u64 = 2_500;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum State {
    Action(String),
    /// The snapshots and compactions that nodes start by themselves.
    Background,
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
    let others = [
        (State::CatchUp(Absence::Partition), is_replicated && has(Partition)),
        (State::CatchUp(Absence::PartitionAndRestarts), is_replicated && has(Partition) && has(Kill)),
        (State::Rejoin, has(RemoveMember)),
        (State::Wipe, is_replicated && has(Wipe)),
        (State::Election, terrain.expects_failover() && (has(Partition) || has(Kill))),
        (State::CatchUp(Absence::Crash), is_replicated && has(Kill)),
    ];
    let others = others.into_iter().filter_map(|(state, applies)| applies.then_some(state));
    let upgrade = (!subject.upgrade.is_empty()).then_some(State::MixedVersions);
    upgrade
        .into_iter()
        // It comes early, so that its calls are not mistaken for those of an action.
        .chain([State::Background])
        .chain(subject.repertoire.actions.iter().cloned().map(State::Action))
        .chain(others)
        .collect()
}

impl State {
    pub(super) fn name(&self) -> &str {
        match self {
            State::Action(name) => name,
            State::Background => "background work",
            State::CatchUp(Absence::Partition) => "catch-up after a partition",
            State::CatchUp(Absence::PartitionAndRestarts) => "catch-up from restarted nodes",
            State::CatchUp(Absence::Crash) => "catch-up after a crash",
            State::Election => "election",
            State::Rejoin => "rejoining member",
            State::Wipe => "catch-up after a wipe",
            State::MixedVersions => "mixed versions",
        }
    }

    /// Whether a run can reach it only once.
    pub(super) fn is_lasting(&self) -> bool {
        matches!(self, State::Wipe | State::MixedVersions)
    }

    /// The kind of fault that provokes it.
    pub(super) fn cause(&self, terrain: &Terrain<'_>) -> Option<AnyKind> {
        Some(AnyKind::from(match self {
            State::Action(name) => return Some(name.clone().into()),
            State::Background => return None,
            State::CatchUp(Absence::Crash) => FaultKind::Kill,
            State::Election if !terrain.subject.repertoire.has(FaultKind::Partition) => FaultKind::Kill,
            State::CatchUp(_) | State::Election => FaultKind::Partition,
            State::Rejoin => FaultKind::RemoveMember,
            State::Wipe => FaultKind::Wipe,
            State::MixedVersions => FaultKind::Restart,
        }))
    }

    pub(super) fn window(&self, terrain: &Terrain<'_>) -> Window {
        self.cause(terrain).map_or(
            Window::Background,
            match self {
                State::CatchUp(_) => Window::AfterHealing,
                State::Election => Window::During,
                _ => Window::FromStart,
            },
        )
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

    /// The faults that bring a node into it, and the time at which it begins.
    pub(super) fn script(&self, terrain: &Terrain<'_>, target: &str) -> (Script, u64) {
        let cause = match self.cause(terrain) {
            Some(kind) if kind == FaultKind::Partition => terrain.isolate(target),
            Some(kind) => json!({"fault": kind, "target": target}),
            None => return (vec![], 0),
        };
        let election = if terrain.expects_failover() { terrain.pace.time_to_elect() } else { 0 };
        let lasts = match self {
            State::CatchUp(absence) => return catch_up(terrain, *absence, (target, cause), election),
            State::Election if terrain.pace.election.is_none() => terrain.pace.long(),
            State::Election => election + 1_000,
            State::Rejoin => 1_000,
            _ => 50,
        };
        (vec![(0, lasts, cause)], 0)
    }

    /// The rounds that reach it once, with no further fault.
    pub(super) fn rounds(&self, terrain: &Terrain<'_>, target: &str) -> Vec<Script> {
        match self {
            State::MixedVersions => terrain
                .subject
                .upgrade
                .iter()
                .map(|it| vec![(0, it.lasts.ns() / 1_000_000, json!(it.fault))])
                .collect(),
            _ => Vec::from_iter(Some(self.script(terrain, target).0).filter(|script| !script.is_empty())),
        }
    }
}

/// The others carry out their actions while the target is away, so that they discard what it has missed.
fn catch_up(
    terrain: &Terrain<'_>,
    absence: Absence,
    (target, away): (&str, Json),
    election: u64,
) -> (Script, u64) {
    let group =
        terrain.test.node_groups().into_iter().find(|group| group.iter().any(|node| **node == *target));
    let others =
        Vec::from_iter(group.iter().flatten().filter(|node| ***node != *target).map(|it| it.to_string()));
    let mut end = LAG + election / 2;
    let mut script = Vec::from_iter(actions(terrain, &others).into_iter().map(|action| (end, 50, action)));
    end += if script.is_empty() { 0 } else { 1_000 };
    if absence == Absence::PartitionAndRestarts {
        script.push((end, 100, fault(FaultKind::Kill, &others.join(","))));
        end += terrain.pace.quiet + election;
    }
    script.insert(0, (0, end, away));
    (script, end)
}

fn actions(terrain: &Terrain<'_>, nodes: &[String]) -> Vec<Json> {
    let all =
        terrain.subject.repertoire.actions.iter().filter(|name| terrain.test.action_obstacle(name).is_none());
    all.map(|name| json!({"fault": name, "target": nodes.join(",")})).collect()
}
