//! Overlapping and ordered faults, which recovery bugs need. Each pattern is a short script with
//! drawn targets and times. Pure.

use super::terrain::{Script, Terrain, fault};
use crate::{scenario::rounds::aliases::Alias, trial::swarm::one_of};
use nemesis::FaultKind;
use rand::{RngExt, seq::IndexedRandom};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value as Json, json};

/// `None` if it does not apply to the system.
pub(crate) type Pattern = fn(&mut Draw<'_, '_>) -> Option<Script>;

pub(crate) const PATTERNS: [(&str, Pattern); 10] = [
    ("restart of the majority that replaced a leader", majority_restarts),
    ("restart during a partition", restart_during_partition),
    ("heal towards a deposed leader", heal_towards_deposed_leader),
    ("second crash during recovery", second_crash),
    ("restart of the only witness of an election", witness_restarts),
    ("failover to a lagging replica", lagging_replica),
    ("crashes in quick succession", rolling_crashes),
    ("flapping links and a pause", flapping),
    ("crash at a leader change", crash_at_leader_change),
    ("another fault during a partition", fault_during_partition),
];

pub(crate) struct Draw<'a, 'b> {
    pub(crate) terrain: &'a Terrain<'b>,
    pub(crate) rng: &'a mut ChaCha8Rng,
    /// The time of the script that stands for the election of another leader, if it waits for one.
    pub(crate) elected_at: Option<u64>,
}

impl Draw<'_, '_> {
    /// Log-uniform.
    pub(crate) fn between(&mut self, least: u64, most: u64) -> u64 {
        let range = (least as f64).ln()..=(most.max(least) as f64).ln();
        (self.rng.random_range(range).exp() / 10.0).round() as u64 * 10
    }

    /// Long enough for another leader to be elected, and to serve.
    pub(crate) fn election(&mut self) -> u64 {
        let time = self.terrain.pace.time_to_elect();
        self.between(time + 300, 2 * time + 500)
    }

    /// A time at which the successor of a leader that went away at `from` has served for a moment, and its name.
    /// Where elections can be seen, the script waits for this one.
    fn successor(&mut self, from: u64) -> (u64, String) {
        if !self.terrain.sees_elections() {
            return (from + self.election(), "leader".to_owned());
        }
        let elected = *self.elected_at.insert(from + self.terrain.pace.time_to_elect());
        (elected + self.between(400, 1_500), Alias::Leader(1).to_string())
    }

    /// The leader, or a node of some role, or any node.
    pub(crate) fn victim(&mut self) -> String {
        let victims = self.terrain.victims();
        let victim = &victims[self.rng.random_range(0..victims.len())];
        one_of(self.rng, &victim.targets)
    }

    fn node(&mut self) -> String {
        one_of(self.rng, &self.terrain.test.node_names())
    }

    fn crash(&mut self, target: &str) -> Json {
        let repertoire = &self.terrain.subject.repertoire;
        let power = repertoire.has(FaultKind::PowerFailure) && self.rng.random_ratio(1, 4);
        fault(
            if power || !repertoire.has(FaultKind::Kill) { FaultKind::PowerFailure } else { FaultKind::Kill },
            target,
        )
    }

    /// These targets if the leader is known, and otherwise two different nodes.
    fn by_role(&mut self, targets: [&str; 2]) -> Option<[String; 2]> {
        match self.terrain.has_leader() {
            true => Some(targets.map(str::to_owned)),
            false => self.terrain.test.node_names().sample_array(self.rng),
        }
    }

    fn in_cluster(&self) -> Option<()> {
        self.terrain.is_cluster().then_some(())
    }

    fn with_leader(&self) -> Option<()> {
        self.terrain.has_leader().then_some(())
    }
}

/// All nodes that know of a new leader restart, just as the old one returns. They must not follow it.
fn majority_restarts(d: &mut Draw<'_, '_>) -> Option<Script> {
    d.terrain.sees_elections().then_some(())?;
    let ((at, successor), peers) = (d.successor(0), d.terrain.replicas().saturating_sub(2));
    let nodes =
        Vec::from_iter([successor].into_iter().chain((0..peers).map(|it| Alias::Follower(it).to_string())));
    Some(vec![
        (0, at + 50, d.terrain.isolate("leader")),
        (at, d.between(100, 600), d.crash(&nodes.join(","))),
    ])
}

fn restart_during_partition(d: &mut Draw<'_, '_>) -> Option<Script> {
    d.in_cluster()?;
    let (isolated, other) = (d.victim(), d.node());
    let target = one_of(d.rng, &["all", "all", "all", "majority", &isolated, &other]);
    let (before, down, after) = (d.election(), d.between(50, 1_000), d.terrain.pace.quiet + d.election() / 2);
    Some(vec![(0, before + down + after, d.terrain.isolate(&isolated)), (before, down, d.crash(target))])
}

/// The old leader returns just as its successor goes away.
fn heal_towards_deposed_leader(d: &mut Draw<'_, '_>) -> Option<Script> {
    let [old, new] = d.by_role(["leader", "leader"])?;
    let (first, new) = if d.terrain.has_leader() { d.successor(0) } else { (d.election(), new) };
    let mut away = |target: &str| {
        let ways = [
            d.terrain.isolate(target),
            d.terrain.isolate(target),
            fault(FaultKind::Pause, target),
            d.crash(target),
        ];
        one_of(d.rng, &ways)
    };
    let (deposing, removing) = (away(&old), away(&new));
    Some(vec![(0, first + 100, deposing), (first, d.election(), removing)])
}

fn second_crash(d: &mut Draw<'_, '_>) -> Option<Script> {
    let node = d.node();
    let target = one_of(d.rng, &[node.as_str(), node.as_str(), "all"]);
    let (down, up) = (d.between(100, 1_000), d.between(50, d.terrain.pace.quiet));
    let mut again = d.crash(target);
    if d.terrain.subject.repertoire.crash_points && target != "all" && d.rng.random_ratio(1, 2) {
        again["when"] = "crash-point".into();
        // Armed while the node is down.
        return Some(vec![(0, down, d.crash(target)), (down / 2, 300, again)]);
    }
    Some(vec![(0, down, d.crash(target)), (down + up, 300, again)])
}

/// A new leader is elected through a node that also reaches the old one. That node restarts, and
/// then reaches only the old leader.
fn witness_restarts(d: &mut Draw<'_, '_>) -> Option<Script> {
    d.with_leader()?;
    let ((crash, successor), down) = (d.successor(200), d.between(300, 600));
    let end = crash + down + d.between(d.terrain.pace.quiet, 3 * d.terrain.pace.quiet);
    Some(vec![
        (0, end, json!({"fault": "partition", "shape": "leader-bridge"})),
        (200, crash + down - 200, fault(FaultKind::Pause, "leader")),
        (crash, down, d.crash("bridge")),
        (crash + 50, end - crash - 50, d.terrain.isolate(&successor)),
    ])
}

fn lagging_replica(d: &mut Draw<'_, '_>) -> Option<Script> {
    let [replica, leader] = d.by_role(["follower", "leader"])?;
    let lag = one_of(
        d.rng,
        &[d.terrain.isolate(&replica), fault(FaultKind::Pause, &replica), fault(FaultKind::Kill, &replica)],
    );
    let promotes = d.terrain.subject.repertoire.has(FaultKind::Promote);
    let failover = if promotes { fault(FaultKind::Promote, "follower") } else { d.crash(&leader) };
    let behind = d.between(500, 3_000);
    Some(vec![(0, behind + 100, lag), (behind, d.election(), failover)])
}

fn rolling_crashes(d: &mut Draw<'_, '_>) -> Option<Script> {
    d.in_cluster()?;
    let (apart, down) = (d.between(50, d.terrain.pace.quiet), d.between(100, 2_000));
    let nodes = d.terrain.test.node_names();
    Some((0..).zip(nodes.iter().take(5)).map(|(i, node)| (i * apart, down, d.crash(node))).collect())
}

fn flapping(d: &mut Draw<'_, '_>) -> Option<Script> {
    d.in_cluster()?;
    let reset = json!({"fault": "partition", "shape": "isolate-one", "reset": true});
    let mut script: Script = (0..8).map(|i| (i * 400, d.between(50, 250), reset.clone())).collect();
    script.push((1_500, d.election(), fault(FaultKind::Pause, &d.victim())));
    Some(script)
}

fn crash_at_leader_change(d: &mut Draw<'_, '_>) -> Option<Script> {
    d.with_leader()?;
    let mut crash = d.crash("leader");
    crash["when"] = "leader-change".into();
    Some(vec![(0, d.election(), d.terrain.isolate("leader")), (0, d.between(100, 2_000), crash)])
}

/// Clocks, disks, promotions and the system's own faults, while a node is cut off.
fn fault_during_partition(d: &mut Draw<'_, '_>) -> Option<Script> {
    use FaultKind::{Kill, Partition, PowerFailure, Slow};
    d.in_cluster()?;
    let suits = |kind: &&nemesis::AnyKind| {
        kind.built_in()
            .is_none_or(|kind| !kind.damages() && ![Kill, Partition, PowerFailure, Slow].contains(&kind))
    };
    let kinds: Vec<_> = d.terrain.subject.repertoire.kinds.iter().filter(suits).collect();
    let kind = (!kinds.is_empty()).then(|| one_of(d.rng, &kinds))?;
    let (other, at, lasts) = (one_of(d.rng, &d.terrain.examples(kind)), d.between(100, 2_000), d.election());
    Some(vec![(0, at + lasts + 500, d.terrain.isolate(&d.victim())), (at, lasts, other)])
}
