//! Withdraws the violations that an expiry explains: those on keys that Tribunal itself has left unwritten.

use crate::runner::{key_layout::keys_of, notes::Notes};
use checkers::{Anomaly, Operation, Validity, Verdict};

/// The field of a verdict's `stats` that marks it as withdrawn. The history alone does not show why.
pub(crate) const WITHDRAWN: &str = "may_have_expired";

pub(super) fn withdraw(verdict: &mut Verdict, notes: &Notes, operations: &[Operation]) {
    let Some(why) = notes.expiry.as_ref().filter(|_| verdict.validity == Validity::Invalid) else { return };
    let is_explained = |anomaly: &Anomaly| {
        let shown = operations.iter().filter(|it| anomaly.operations.contains(&it.id));
        // A checker program need not name any operation.
        anomaly.operations.is_empty()
            || shown.flat_map(|it| keys_of(&it.op)).any(|key| notes.vanished.contains_key(&key))
    };
    verdict.anomalies.retain(|anomaly| !is_explained(anomaly));
    if verdict.anomalies.is_empty() {
        *verdict =
            Verdict::unknown(verdict.checker.clone(), format!("acknowledged values are missing, but {why}"));
        verdict.stats.insert(WITHDRAWN.to_owned(), true.into());
    }
}
