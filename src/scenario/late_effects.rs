//! Whether a test allows effects to come late, and for how long they are awaited.

use super::{BoundsSection, Test};
use nemesis::Span;

impl Test {
    /// Whether an effect that the final reads lack may still arrive, as a job does that a broker delivers again.
    pub(crate) fn allows_late_effects(&self) -> bool {
        let is_asked = self.bounds.settle.is_some();
        if self.system.claims().is_some() {
            // A built-in system has no broker, and the pauses of its replication are known.
            return self.is_eventual()
                && (is_asked || self.system.claims.is_some() || !self.has_built_in_system());
        }
        let has_workers = || !self.system.definition().workers().is_empty();
        self.profile().has_settled_probes || self.check_command().is_some() && (is_asked || has_workers())
    }

    /// For how long a missing effect is awaited at least before it counts as lost.
    pub(crate) fn loss_wait(&self) -> Span {
        let applies = self.allows_late_effects() && self.cluster.on != super::Environment::Sim;
        if applies { self.bounds.late_wait() } else { Span::default() }
    }
}

impl BoundsSection {
    /// `settle`, except that its default does not lengthen a wait that the test has chosen with another bound.
    pub(crate) fn late_wait(&self) -> Span {
        let usual = BoundsSection::default();
        let is_chosen = self.final_reads != usual.final_reads || self.stand_still != usual.stand_still;
        if is_chosen && self.settle.is_none() { Span::default() } else { self.settle() }
    }
}

#[cfg(test)]
mod tests {
    use crate::installed;

    #[test]
    fn a_loss_is_awaited_if_effects_may_be_late_and_no_other_bound_is_chosen() {
        let probe = "settled: {run: [cat], ok: body == 0}";
        for (system, bounds, seconds) in [
            ("claims: eventual", "", 180),
            ("claims: eventual", "settle: 5s", 5),
            ("claims: eventual", "final-reads: 9s", 0),
            ("claims: eventual", "final-reads: 9s, settle: 1m", 60),
            (&format!("claims: eventual, {probe}"), "", 180),
            (probe, "", 180),
            (&format!("claims: linearizable, {probe}"), "", 0),
            ("", "", 0),
        ] {
            let text = format!(
                "{{workload: set, system: {{name: s, start: [cat], client: [cat], {system}}}, bounds: {{{bounds}}}}}"
            );
            assert_eq!(installed::parse("test", &text).unwrap().loss_wait().0.as_secs(), seconds, "{text}");
        }
    }
}
