//! Which states of the life cycle a campaign has reached, and how many of the faults aimed at them have a verdict.

use super::evidence::Evidence;
use crate::explore::record::{Note, Requirement};
use serde::Serialize;

#[derive(Clone, Debug, Serialize)]
pub(crate) struct StateSummary {
    pub(crate) name: String,
    pub(crate) reached: bool,
    /// What was seen of it, or why it was not reached. `None` if no run has tried to.
    pub(crate) detail: Option<String>,
    pub(crate) aimed_faults: usize,
    pub(crate) aimed_faults_with_verdict: usize,
}

pub(super) fn all(evidence: &Evidence<'_>) -> Vec<StateSummary> {
    let goals = || evidence.ledger.goals().iter().map(|goal| &goal.requirement);
    let summary = |own: &String| {
        let notes = evidence.ledger.notes().filter_map(|note| match note {
            Note::State { name, evidence } if name == own => Some(evidence),
            _ => None,
        });
        let best = notes.min_by_key(|it| it.is_err());
        let aims = || goals().filter(|it| matches!(it, Requirement::Aim { state, .. } if state == own));
        StateSummary {
            name: own.clone(),
            reached: best.is_some_and(Result::is_ok),
            detail: best.map(|(Ok(text) | Err(text))| text.clone()),
            aimed_faults: aims().count(),
            aimed_faults_with_verdict: aims().filter(|it| evidence.is_met(it)).count(),
        }
    };
    goals()
        .filter_map(|it| if let Requirement::State(name) = it { Some(summary(name)) } else { None })
        .collect()
}
