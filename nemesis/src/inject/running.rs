//! What is known of a fault while it is in force.

use super::clock;
use crate::{
    any::{AnyKind, Planned},
    cluster::{Cluster, Link, LinkStats, NodeName, Probe},
    receipt::{Effect, Receipt},
    schedule::Step,
};
use sorted::{Map, Set};
use std::collections::{BTreeMap, BTreeSet};

/// A step in force.
pub(crate) struct Running {
    /// The fault as the plan states it.
    pub(super) planned: String,
    pub(super) targets: Vec<NodeName>,
    /// For a fault of disks: the wanted nodes, grouped by the disks that they share.
    pub(super) machines: Vec<Vec<NodeName>>,
    /// The wanted nodes that other faults kept it from.
    pub(super) spared: Vec<NodeName>,
    /// For an action: how often its targets had been taken down when they were last seen up.
    pub(super) takedowns: Option<u64>,
    /// Whether it is maintenance that the system did not carry out.
    pub(super) was_declined: bool,
    pub(super) links: Set<Link>,
    pub(super) at_cut: Map<Link, LinkStats>,
    pub(super) before: Map<Link, LinkStats>,
    pub(super) probes: BTreeMap<Link, (Probe, Probe)>,
    pub(super) disks: BTreeMap<NodeName, crate::DiskStats>,
    pub(super) usage: BTreeMap<NodeName, crate::Usage>,
    pub(super) lost: Vec<String>,
    pub(super) unlost: Vec<String>,
    /// How the targets had ended, if a signal found none of them alive.
    pub(super) already_down: Vec<String>,
    pub(super) clock: clock::Seen,
    /// Nodes that have not served from their damaged data. It is repaired if they exit.
    pub(super) refused: BTreeSet<NodeName>,
    pub(super) still_in_force: bool,
    pub(super) counted_late: bool,
    pub(super) has_random_target: bool,
    pub(super) receipt: Receipt<AnyKind>,
}

impl Running {
    pub(super) fn nothing(step: &Step<impl Planned>) -> Self {
        Running {
            planned: step.fault.describe(),
            targets: vec![],
            machines: vec![],
            spared: vec![],
            takedowns: None,
            was_declined: false,
            links: Set::new(),
            at_cut: Map::new(),
            before: Map::new(),
            probes: BTreeMap::new(),
            disks: BTreeMap::new(),
            usage: BTreeMap::new(),
            lost: vec![],
            unlost: vec![],
            already_down: vec![],
            clock: clock::Seen::default(),
            refused: BTreeSet::new(),
            still_in_force: false,
            counted_late: false,
            has_random_target: false,
            receipt: Receipt {
                step: step.id,
                kind: step.fault.kind().into(),
                fault: step.fault.describe(),
                targets: vec![],
                links: vec![],
                on: String::new(),
                start_ns: 0,
                end_ns: 0,
                effect: Effect::default(),
                healed: Effect::default(),
                majority: true,
                error: None,
                unhealed: false,
            },
        }
    }

    /// What the disks have counted when healing begins to be observed.
    pub(super) async fn note_disks(&mut self, cluster: &dyn Cluster) {
        for (node, stats) in &mut self.disks {
            *stats = cluster.disk_stats(node).await;
        }
    }

    /// What was seen and what was missing, as an effect: everything must have been seen, and
    /// something.
    pub(super) fn conclude(&mut self, seen: Vec<String>, missing: Vec<String>) {
        self.receipt.effect = if missing.is_empty() && !seen.is_empty() {
            Effect::seen(seen.join(", "))
        } else {
            Effect::missing(missing.join(", "))
        };
    }
}
