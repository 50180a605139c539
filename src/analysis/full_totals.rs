//! A sum of random values can reach a limit that small values never would, such as that of a decimal column. Some systems then
//! keep the limit without an error, which says nothing about their consistency.

use crate::scenario::keyspace::CONSENT;
use checkers::{Anomaly, Budget, Checker, History, OpOutcome, Operation, Ret, Verdict};
use std::collections::HashMap;

/// A lower limit would have cut the first value of the run.
const LOWEST_LIMIT: u64 = 1_000_000_000;
/// A limit is a multiple of this, or one less. A sum of random values hardly ever is.
const ROUND: u64 = 1_000_000;

/// A checker of a model that adds up random values. It is undecided if all its anomalies are on keys with a full total.
pub(super) struct UnlessTotalIsFull(pub(super) Box<dyn Checker>);

impl Checker for UnlessTotalIsFull {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn check(&self, history: &History, budget: &Budget) -> Verdict {
        let verdict = self.0.check(history, budget);
        let Some(total) = common_cause(&verdict.anomalies, history) else { return verdict };
        let reason = format!(
            "a total has stopped at {total}, which may be the most that the system can keep, since unique values have ten \
             digits. For small keys and values, {CONSENT}. The test then changes the keys 0, 1, 2 and so on, so they must \
             not be records that you need"
        );
        Verdict { stats: verdict.stats, ..Verdict::unknown(verdict.checker, reason) }
    }
}

/// The total of the first anomaly, if each has an operation on a key with a full total.
fn common_cause(anomalies: &[Anomaly], history: &History) -> Option<u64> {
    let first = anomalies.first()?;
    let all = history.operations().ok()?;
    let totals: HashMap<_, _> = all.iter().filter_map(|it| Some((it.op.key(), full_total(it)?))).collect();
    let total_of =
        |anomaly: &Anomaly| anomaly.operations.iter().find_map(|id| totals.get(&all.get(*id)?.op.key()));
    total_of(first).filter(|_| anomalies.iter().all(|anomaly| total_of(anomaly).is_some())).copied()
}

/// A number in the result that can be a limit.
fn full_total(operation: &Operation) -> Option<u64> {
    let OpOutcome::Ok(Ret::Custom(result)) = &operation.outcome else { return None };
    let text = result.to_string();
    let mut numbers = text.split(|c: char| !c.is_ascii_digit()).filter_map(|it| it.parse::<u64>().ok());
    numbers.find(|it| *it > LOWEST_LIMIT && [0, ROUND - 1].contains(&(it % ROUND)))
}
