//! Which anomalies are names for the same failure. Pure.

use crate::campaign::{RunSummary, Sighting, Symptom};
use checkers::properties::DURABILITY;

/// One defect is reported under any name of a family, depending on what the clients happened to observe.
#[derive(Clone, Copy, PartialEq)]
enum Family {
    /// Committed transactions are missing from later ones.
    Forgotten,
    /// Concurrent transactions overwrite each other, or see parts of each other.
    Interleaved,
    /// Concurrent transactions each miss the writes of another.
    Skewed,
    /// A node does not recover from a crash.
    Unrecoverable,
}

fn families(anomaly: &str) -> &'static [Family] {
    use Family::*;
    match anomaly {
        "does-not-restart" | "does-not-serve" | "crashes-after-restart" => &[Unrecoverable],
        "incompatible-order" | "cyclic-versions" | "lost-update" => &[Forgotten, Interleaved],
        "G0" | "G1c" | "G-cursor" | "G-single" | "G-single-item" => &[Interleaved],
        "G-nonadjacent" | "G-nonadjacent-item" => &[Interleaved, Skewed],
        "G2" | "G2-item" => &[Skewed],
        cycle if cycle.starts_with('G') && (cycle.ends_with("-realtime") || cycle.ends_with("-process")) => {
            &[Forgotten]
        }
        _ => &[],
    }
}

/// Whether two symptoms count as the same failure.
pub(crate) fn are_related(a: &Symptom, b: &Symptom) -> bool {
    let share_family = || families(&a.anomaly).iter().any(|family| families(&b.anomaly).contains(family));
    // The floor under all claims names the loss that the claim's own checker sees as a cycle.
    let is_loss_of = |loss: &Symptom, cycle: &Symptom| {
        loss.checker == DURABILITY && families(&cycle.anomaly).contains(&Family::Forgotten)
    };
    a.checker == b.checker && (a.anomaly == b.anomaly || a.checker == DURABILITY || share_family())
        || is_loss_of(a, b)
        || is_loss_of(b, a)
}

/// A run's sighting of a symptom, or else of a related one.
pub(crate) fn related_sighting<'a>(run: &'a RunSummary, symptom: &Symptom) -> Option<&'a Sighting> {
    run.sighting(symptom).or_else(|| run.sightings.iter().find(|seen| are_related(&seen.symptom, symptom)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_for_one_defect_are_related() {
        let symptom = |checker: &str, name: &str| Symptom { checker: checker.into(), anomaly: name.into() };
        for (a, b, expected) in [
            ("G-single-realtime", "G0-realtime", true),
            ("G-single-process", "incompatible-order", true),
            ("does-not-restart", "does-not-serve", true),
            ("own", "own", true),
            ("G2-item", "incompatible-order", false),
            ("lost", "lost-unacknowledged", false),
            ("crashed", "does-not-recover", false),
        ] {
            assert_eq!(are_related(&symptom("c", a), &symptom("c", b)), expected, "{a} {b}");
            assert!(!are_related(&symptom("c", a), &symptom("other", b)), "{a} {b}");
        }
        let loss = symptom(DURABILITY, "lost");
        assert_eq!(["G0-realtime", "G2"].map(|it| are_related(&loss, &symptom("c", it))), [true, false]);
    }
}
