//! The names that the anomalies of a test can have, so that a misspelt one can be refused.

use super::{durability, recovery, restarts};
use crate::adapter::exchange::Corruption;
use crate::scenario::Test;
use checkers::transactions::predicate;

/// Those of the built-in checkers, apart from the phenomena of transactions and those that are named
/// after their checker.
const BUILT_IN: &str = "aborted-read acquired-twice another-echo applied-went-back chosen-not-durable commit-went-back \
    crashes-after-restart diverged does-not-restart does-not-serve duplicate duplicate-id duplicated failed-write-read \
    future-read garbage-read held-by-two log-finding lost lost-unacknowledged \
    lost-write missed-own-write negative-value nil-balance not-linearizable not-sequential out-of-bounds \
    out-of-order passed-by prefixes-differ promise-went-back send-went-back sessions-differ \
    slow-recovery stale stale-token states-differ token-given-twice token-went-back \
    too-slow two-values two-values-of-a-ballot unavailable unexpected went-back \
    went-back-in-process wrong-accounts wrong-balance wrong-final-state wrong-sum wrong-total";

/// The names of all checkers and anomalies. `None` if a user's checker may report any name.
pub(crate) fn names(test: &Test) -> Option<Vec<&str>> {
    let checkers = &test.registry().checkers;
    if test.check_command().is_some() || checkers.own().next().is_some() {
        return None;
    }
    let mut all = checkers.names();
    all.extend(
        [restarts::NAME, restarts::FIRST_START, "invariants"]
            .into_iter()
            .chain(durability::CHECKERS)
            .chain(BUILT_IN.split(' ')),
    );
    all.extend([
        recovery::NAME,
        recovery::CRASHED,
        recovery::DOES_NOT_RECOVER,
        recovery::LOST_PRELOADED_DATA,
    ]);
    all.extend([super::integrity::NAME, Corruption::REPORTED, Corruption::UNDECODABLE]);
    predicate::anomalies().for_each(|name| all.push(name));
    Some(all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::installed;

    #[test]
    fn every_anomaly_of_the_manual_is_known() {
        let (test, page) = (installed::default_test(), include_str!("../../docs/reference/checking.md"));
        let known = names(&test).unwrap();
        let rows = page.lines().skip_while(|line| !line.starts_with("| Checker | Anomalies |"));
        let cells =
            rows.take_while(|row| !row.is_empty()).filter_map(|row| row.split('|').nth(2)?.split('(').next());
        let documented: Vec<&str> = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();
        let unknown: Vec<_> = documented.iter().filter(|name| !known.contains(name)).collect();
        assert!(documented.len() > 25 && unknown.is_empty(), "{unknown:?}");
    }
}
