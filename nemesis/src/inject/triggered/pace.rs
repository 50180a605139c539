//! Spaces the faults at `crash-point`, so that recovery is crashed and the system still serves. Pure.
//!
//! ```text
//! n2 ✕─✕──✕─✕───────────── n1 ✕──✕─✕───✕──────────
//!    └ burst ┘└─ rest ──┘
//! ```
//! Within a burst the same node is armed again before it starts. A rest follows if the cluster was
//! without a majority: a run in which too little succeeds has no verdict.

use super::{Firing, MS, is_automatic};
use crate::{AnyFault, NodeName, Planned, Step, Target};

/// The most crashes in a burst.
const CRASHES: u32 = 4;
/// A burst ends early after this share of the schedule, but not before `SHORTEST`.
const SHARE: f64 = 0.2;
const SHORTEST: u64 = 1_500 * MS;
/// The largest share of the time without a majority.
const OUTAGE: f64 = 0.4;

#[derive(Default)]
pub(super) struct Pace {
    longest_ns: u64,
    burst: Option<Burst>,
}

struct Burst {
    node: NodeName,
    target: Target,
    began_ns: u64,
    crashes: u32,
    down_ns: u64,
}

impl Pace {
    /// For a schedule of this length.
    pub(super) fn new(length_ns: u64) -> Self {
        Pace { longest_ns: SHORTEST.max((length_ns as f64 * SHARE) as u64), burst: None }
    }

    /// The node that crashed last, if the step continues its burst.
    pub(super) fn continues(&self, step: &Step<AnyFault>, now: u64) -> Option<NodeName> {
        let burst = self.burst.as_ref().filter(|_| is_automatic(step))?;
        // A node that restarts has lost its role, and a random set is drawn anew.
        let fixed = matches!(burst.target, Target::One | Target::Named(_) | Target::All);
        let room = burst.crashes < CRASHES && now < burst.began_ns + self.longest_ns;
        (fixed && room && burst.target == *step.fault.target()).then(|| burst.node.clone())
    }

    pub(super) fn crashed(&mut self, step: &Step<AnyFault>, firing: &Firing) {
        let (node, target) = (NodeName::from(firing.node.as_str()), step.fault.target().clone());
        let new = Burst { node: node.clone(), target, began_ns: firing.at_ns, crashes: 0, down_ns: 0 };
        let burst = self.burst.get_or_insert(new);
        (burst.node, burst.crashes) = (node, burst.crashes + 1);
    }

    /// A crash left the cluster without a majority for so long.
    pub(super) fn was_down(&mut self, ns: u64) {
        self.burst.iter_mut().for_each(|burst| burst.down_ns += ns);
    }

    /// Returns when the next burst may begin.
    pub(super) fn end_burst(&mut self) -> u64 {
        self.burst.take().map_or(0, |burst| burst.began_ns + (burst.down_ns as f64 / OUTAGE) as u64)
    }
}
