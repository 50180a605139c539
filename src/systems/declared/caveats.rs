//! What is known before a run to limit the meaning of its verdict on a declared system.

use super::{Declared, MAELSTROM};
use crate::warning::Warning;
use nemesis::{AnyFault, Plan, Planned};

impl Declared {
    /// Warnings for a run under this fault plan.
    pub(crate) fn caveats(&self, faults: &Plan<AnyFault>, nodes: usize) -> Vec<Warning> {
        let disclaimer = self.speaker().and_then(|speaker| speaker.disclaimer(&self.settings));
        let random = (self.lacks_leader_probe()
            && nodes > 1
            && self.embedded.is_none()
            && faults.faults().any(Planned::needs_leader))
        .then(|| {
            format!(
                "{} has no `leader` probe: faults aimed at the leader take the nodes in turn and may miss it, and those \
                 aimed at a follower hit a random node",
                self.name
            )
        });
        let unasked = self.lacks_leader_program().then(|| {
            "`leader: client` has no effect, since there is no `client` program: leadership is not recorded".to_owned()
        });
        let unconfirmed = self.faults.iter().filter(|(name, fault)| {
            fault.seen.is_empty()
                && !fault.is_maintenance()
                && faults.custom().any(|planned| planned.fault == **name)
        });
        let unconfirmed = unconfirmed
            .map(|(name, _)| format!("the fault `{name}` has no `seen`, so its effect is not confirmed"));
        let untested = random.into_iter().chain(unasked).chain(unconfirmed).map(Warning::less_coverage);
        disclaimer.map(Warning::information).into_iter().chain(untested).collect()
    }

    /// Whether neither the test nor Tribunal has a way to ask who leads.
    pub(crate) fn lacks_leader_probe(&self) -> bool {
        !self.has_leader_probe() && (self.built_in_speaker().is_none() || self.name == MAELSTROM.name)
    }

    pub(crate) fn has_leader_probe(&self) -> bool {
        self.parts().iter().any(|part| part.leader.is_some())
    }
}
