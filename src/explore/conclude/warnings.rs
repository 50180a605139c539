//! The warnings of a campaign's executions, each once.

use crate::explore::{
    record::{Ledger, Observation, Role, Shortcut},
    scope::Phase,
};
use std::collections::BTreeSet;

/// The most warnings that are shown beside those of the baselines.
const MOST: usize = 10;

/// Those of the baselines, and the first others with the place where each appeared.
pub(super) fn all(ledger: &Ledger) -> BTreeSet<String> {
    let is_about_system = |it: &&Observation| {
        !matches!(it.purpose.role, Role::Reduction(_))
            && !it.purpose.is_lesser
            && !it.took_shortcut(Shortcut::AlteredImage)
    };
    let executions = ledger.observations().map(|it| &**it).filter(is_about_system);
    let each = executions.flat_map(|it| it.run.warnings.iter().map(move |warning| (it, warning)));
    // Only traced nodes are refused io_uring, so a baseline may not show that.
    let (general, others): (Vec<_>, Vec<_>) = each.partition(|(it, warning)| {
        it.purpose.phase == Phase::Baseline || *warning == hosts::IO_URING_REFUSED
    });
    let mut known = BTreeSet::from_iter(general.iter().map(|(_, warning)| shape(warning)));
    let mut new = others.into_iter().filter(|(_, warning)| known.insert(shape(warning)));
    let mut all = BTreeSet::from_iter(general.into_iter().map(|(_, warning)| warning.clone()));
    all.extend(new.by_ref().take(MOST).map(|(it, warning)| format!("in `{}`, {warning}", it.title())));
    let more = new.count();
    all.extend((more > 0).then(|| format!("the reports of the runs have {more} more warnings")));
    all
}

/// A warning without its counts, times and numbers of nodes, in which its occurrences differ.
fn shape(warning: &str) -> String {
    warning.chars().filter(|c| !c.is_ascii_digit() && *c != '.').collect()
}
