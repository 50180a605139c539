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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Span, Trigger};

    fn step(target: &str) -> Step<AnyFault> {
        let fault = serde_yaml::from_str(&format!("{{fault: kill, target: {target}, when: crash-point}}"));
        Step { id: 0, at: Span::ms(0), until: Span::ms(0), fault: fault.unwrap(), choice: 0 }
    }

    /// The crashes of a burst in a load of 30 s, and the time of the next, if each recovery takes so long.
    fn burst(step: &Step<AnyFault>, recovery_ms: u64, majority: bool) -> (u64, u64) {
        let (mut pace, mut crashes) = (Pace::new(30_000 * MS), 0);
        while crashes == 0 || pace.continues(step, crashes * recovery_ms * MS).as_deref() == Some("n2") {
            let at_ns = crashes * recovery_ms * MS;
            pace.crashed(
                step,
                &Firing {
                    step: 0,
                    node: "n2".into(),
                    armed_ns: 0,
                    at_ns,
                    when: Trigger::CrashPoint,
                    with: None,
                },
            );
            pace.was_down(if majority { 0 } else { recovery_ms * MS });
            crashes += 1;
        }
        (crashes, pace.end_burst() / MS)
    }

    #[test]
    fn a_burst_stays_with_its_node_and_the_rest_makes_up_for_an_outage() {
        assert_eq!(burst(&step("one"), 1_000, false), (4, 10_000));
        assert_eq!(burst(&step("one"), 1_000, true), (4, 0));
        assert_eq!(burst(&step("one"), 4_000, false), (2, 20_000));
        assert_eq!(burst(&step("leader"), 1_000, true), (1, 0));
    }
}
