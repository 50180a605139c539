//! What is known before a run to limit the meaning of its verdict on a declared system.

use super::{Declared, MAELSTROM};
use nemesis::{AnyFault, Plan, Planned};

impl Declared {
    /// Warnings for a run under this fault plan.
    pub(crate) fn caveats(&self, faults: &Plan<AnyFault>) -> Vec<String> {
        let disclaimer = self.speaker().and_then(|speaker| speaker.disclaimer(&self.settings));
        let has_probe = self.leader.is_some() || self.speaker().is_some() && self.name != MAELSTROM.name;
        let random = (!has_probe && faults.faults().any(Planned::needs_leader)).then(|| {
            format!(
                "{} has no `leader` probe: faults aimed at the leader or a follower hit a random node",
                self.name
            )
        });
        disclaimer.map(str::to_owned).into_iter().chain(random).collect()
    }
}
