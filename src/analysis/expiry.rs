//! Withdraws the violations that an expiry explains: those on keys that Tribunal itself has left unwritten.

use crate::{
    runner::{key_layout::keys_of, notes::Notes, witnesses::effects::Effects},
    scenario::Test,
};
use checkers::{Anomaly, OpOutcome, Operation, Ret, Validity, Verdict};

/// The field of a verdict's `stats` that marks it as withdrawn. The history alone does not show why.
pub(crate) const WITHDRAWN: &str = "may_have_expired";

/// If data is known to expire, but not when, it is taken to stay for at least so many nanoseconds. An outage leaves
/// other keys than the witnesses unwritten too.
const SHORTEST_LIFETIME: u64 = 500_000_000;

const OVERDUE: &str = "their keys were not written for longer than `workload.expires-after`; raise `ops-per-key` or \
                       `rate`, or use shorter faults";

pub(super) fn withdraw(verdict: &mut Verdict, test: &Test, notes: &Notes, operations: &[Operation]) {
    if verdict.validity != Validity::Invalid {
        return;
    }
    let is_older = |anomaly: &Anomaly, limit: u64| {
        let effects = Effects::of(test);
        // The result of a plain write says nothing about what its key held.
        let (writes, reads): (Vec<_>, Vec<_>) =
            shown(anomaly, operations).partition(|it| matches!(it.outcome, OpOutcome::Ok(Ret::Done)));
        let end = operations.last().map_or(0, |it| it.call);
        match reads.is_empty() {
            // No read has shown these writes, up to the final ones.
            true => writes.iter().any(|it| end.saturating_sub(it.call) >= limit),
            false => reads.iter().any(|it| age(it, &effects, operations) >= Some(limit)),
        }
    };
    if let Some(why) = &notes.expiry {
        withdraw_if(verdict, why, |anomaly| {
            let mut keys = shown(anomaly, operations).flat_map(|it| keys_of(&it.op));
            // A checker program need not name any operation.
            anomaly.operations.is_empty()
                || keys.any(|key| notes.vanished.contains_key(&key))
                || is_older(anomaly, SHORTEST_LIFETIME)
        });
    }
    if let Some(limit) = test.workload.expires_after.map(|it| it.ns()).filter(|limit| *limit > 0) {
        withdraw_if(verdict, OVERDUE, |anomaly| is_older(anomaly, limit));
    }
}

fn shown<'a>(anomaly: &'a Anomaly, operations: &'a [Operation]) -> impl Iterator<Item = &'a Operation> {
    operations.iter().filter(|it| anomaly.operations.contains(&it.id))
}

/// How old the data can have been that an operation's result depends on, in nanoseconds.
fn age(operation: &Operation, effects: &Effects, all: &[Operation]) -> Option<u64> {
    let fills = |write: &Operation, key: i64| match &write.outcome {
        OpOutcome::Ok(ret) if write.ret.is_some_and(|end| end <= operation.call) => {
            effects.has_stored(&write.op, ret, key)
        }
        _ => false,
    };
    let last_write = |key: i64| all.iter().rev().find(|it| fills(it, key)).map(|it| it.call);
    Some(operation.ret? - keys_of(&operation.op).into_iter().filter_map(last_write).min()?)
}

fn withdraw_if(verdict: &mut Verdict, why: &str, is_explained: impl Fn(&Anomaly) -> bool) {
    verdict.anomalies.retain(|anomaly| !is_explained(anomaly));
    if verdict.anomalies.is_empty() && verdict.validity == Validity::Invalid {
        *verdict =
            Verdict::unknown(verdict.checker.clone(), format!("acknowledged values are missing, but {why}"));
        verdict.stats.insert(WITHDRAWN.to_owned(), true.into());
    }
}
