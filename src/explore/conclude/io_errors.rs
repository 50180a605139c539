//! The results of the phase `io-errors`.

use super::{
    evidence::{Counts, Evidence},
    log::Tried,
};
use crate::explore::{
    record::{Note, Requirement},
    scope::{ErrorPlan, Model, Phase, Stage},
};
use nemesis::IoError;
use serde::Serialize;
use std::collections::BTreeSet;

#[derive(Clone, Debug, Serialize)]
pub(crate) struct ErrorSummary {
    pub(crate) errors: Vec<IoError>,
    /// The crashes that followed them.
    pub(crate) models: Vec<Model>,
    pub(crate) points: Vec<Injected>,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Injected {
    pub(crate) stage: Stage,
    pub(crate) point: String,
    pub(crate) error: IoError,
    #[serde(flatten)]
    pub(crate) results: Counts,
    /// Whether its point did not occur again.
    pub(crate) unreached: bool,
}

impl ErrorSummary {
    /// `None` if nothing has been recorded.
    pub(super) fn of(evidence: &Evidence<'_>, plan: &ErrorPlan) -> Option<ErrorSummary> {
        evidence.ledger.notes().find(|note| matches!(note, Note::Points { .. }))?;
        let row = |requirement: &Requirement| {
            let Requirement::IoError(((stage, point), error)) = requirement else { return None };
            Some(Injected {
                stage: *stage,
                point: hosts::secrets::mask(point).into_owned(),
                error: *error,
                results: evidence.results(requirement),
                unreached: evidence.waiver(requirement).is_some(),
            })
        };
        let sorted = BTreeSet::from_iter(evidence.ledger.goals().iter().map(|goal| &goal.requirement));
        let points = sorted.into_iter().filter_map(row).collect();
        Some(ErrorSummary { errors: plan.errors.clone(), models: plan.models.clone(), points })
    }

    pub(crate) fn trials(&self) -> u32 {
        self.points.iter().map(|it| it.results.total()).sum()
    }

    pub(super) fn tried(&self) -> Vec<Tried> {
        let row = |error: &IoError| Tried {
            phase: Phase::IoErrors,
            what: format!("{error} at a call"),
            results: self.points.iter().filter(|it| it.error == *error).map(|it| it.results).sum(),
        };
        self.errors.iter().map(row).filter(|row| row.results.total() > 0).collect()
    }
}
