//! What a pass of `run` leaves open, so that nobody takes it for more than it has shown.

use crate::{
    campaign::RunSummary,
    explore::tolerated_faults,
    report::content::file_system_model,
    scenario::{Environment, Test},
};
use nemesis::{FaultKind, LinkShape};
use std::collections::BTreeSet;

/// Sentences about runs of one test that have all passed.
pub(super) fn of_pass<'a>(test: &Test, runs: impl IntoIterator<Item = &'a RunSummary>) -> Vec<String> {
    if test.cluster.on == Environment::Sim || test.recover_from.is_some() {
        return vec![];
    }
    let effects = runs.into_iter().flat_map(|run| &run.effects).filter(|(_, is_seen)| *is_seen);
    let mut tried = BTreeSet::from_iter(effects.map(|(kind, _)| kind.name()));
    tried.extend(
        test.plan().is_ok_and(|plan| plan.links != LinkShape::default()).then(|| FaultKind::Slow.name()),
    );
    let mut untried = tolerated_faults(test);
    untried.retain(|name| !tried.contains(name.as_str()));
    let has_lost_power =
        [FaultKind::PowerFailure, FaultKind::TornWrite].iter().any(|it| tried.contains(it.name()));
    let all = [
        (!untried.is_empty())
            .then(|| format!("Tolerated faults that were not tried: {}.", untried.join(", "))),
        has_lost_power.then(|| file_system_model(test.system.file_system())),
    ];
    all.into_iter().flatten().collect()
}
