//! When a pass of declared operations would mean nothing.

use super::guards::{Guard, GuardKind};
use crate::{operations::Declared, runner::worker::declared::RESENT};
use checkers::{Key, OpOutcome, Operation};
use std::collections::BTreeMap;

/// What the load failed to test.
pub(super) fn untested(declared: &Declared, operations: &[Operation]) -> Vec<Guard> {
    let rule = |o: &Operation| declared.rule(o.op.f());
    let ok = |o: &&Operation| matches!(o.outcome, OpOutcome::Ok(_));
    let load = || operations.iter().filter(|o| o.meta.phase.is_none());
    // For each key, the last two checked operations to return.
    let mut checked: BTreeMap<Option<&Key>, [(Option<u64>, usize); 2]> = BTreeMap::new();
    for o in operations.iter().filter(ok).filter(|o| rule(o).is_some_and(|rule| rule.is_checked())) {
        let last = checked.entry(o.op.key()).or_default();
        last[0] = last[0].max((o.ret, o.id));
        last.sort_unstable();
    }
    let is_observed = |write: &Operation| {
        let mut last = checked.get(&write.op.key()).into_iter().flatten();
        last.any(|(ret, id)| *id != write.id && *ret >= Some(write.call))
    };
    let mut reasons = Vec::new();
    let models_writes = declared.has_model() && declared.rules().iter().any(|rule| rule.writes());
    if models_writes
        && !load().filter(ok).any(|o| rule(o).is_some_and(|rule| rule.writes()) && is_observed(o))
    {
        let why = "no checked result could have shown the effect of another operation";
        reasons.push(Guard::new(GuardKind::NoWriteObserved, why));
    }
    for rule in declared.rules().iter().filter(|rule| rule.idempotent) {
        let resent = |o: &&Operation| o.op.f() == rule.name && o.meta.path.as_deref() == Some(RESENT);
        if !load().filter(resent).any(|o| !declared.has_model() || is_observed(o)) {
            let why = format!(
                "no resend of `{}` reached the system and was followed by a check of its key, so idempotency was not tested",
                rule.name
            );
            reasons.push(Guard::new(GuardKind::NoResend, why).of_operation(rule.name));
        }
    }
    reasons
}
