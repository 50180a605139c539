//! The checks under every isolation claim: acknowledged writes are kept, and a transaction sees its own.

use checkers::{
    Checker, Validity, Verdict,
    properties::{DURABILITY, OWN_WRITES, durability, own_writes},
    transactions::ConsistencyModel,
};

/// Their names. Each is among a run's checkers only if it objects.
pub(crate) const CHECKERS: [&str; 2] = [DURABILITY, OWN_WRITES];

/// `check` runs a checker on the history.
pub(crate) fn objections(model: ConsistencyModel, check: &dyn Fn(&dyn Checker) -> Verdict) -> Vec<Verdict> {
    let all = [check(&durability(model)), check(&own_writes(model))];
    all.into_iter().filter(|verdict| verdict.validity != Validity::Valid).collect()
}
