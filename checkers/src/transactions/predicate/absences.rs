//! Derives predicate anti-dependencies from the rows that a statement did not return.
//!
//! The statement saw some version of such a row that does not match, and the history does not say which. It may
//! also have seen none, before the insert. So an edge goes only to a write that makes the row match after the last
//! version that the statement can have seen. For example, a row that is inserted and deleted during a read gives no edge.

use super::{
    Statement,
    group::{Group, Loaded},
};
use crate::transactions::TxnOutcome;
use std::collections::{BTreeMap, BTreeSet};

/// A row that a statement lacks, although a write made it match.
#[derive(Clone, Copy, Debug)]
pub(super) struct Absence {
    /// The place of the statement in its transaction.
    pub(super) at: usize,
    pub(super) k: i64,
    /// The number of the write.
    pub(super) write: i64,
}

/// One absence for each reader and writer that have any.
pub(super) fn all(loaded: &Loaded) -> BTreeMap<(u32, u32), Absence> {
    let mut all = BTreeMap::new();
    for group in loaded.groups.values() {
        let (orders, unrecorded) = (version_orders(loaded, group), Vec::from_iter(loaded.unrecorded(group)));
        for &reader in &group.txns {
            let txn = loaded.txn(reader);
            // These rows have item dependencies, and `agreement` compares the statements.
            let known =
                BTreeSet::from_iter(txn.steps.iter().flat_map(|step| step.versions()).map(|(k, _)| k));
            let may_have_seen = |writer: u32| txn.ret.is_none_or(|ret| loaded.txn(writer).call <= ret);
            for (at, step) in txn.steps.iter().enumerate().filter(|(_, step)| step.rows.is_some()) {
                let may_hide_rows = |&(writer, write): &(u32, Statement)| {
                    matches!(write, Statement::Delete(..) | Statement::Update(.., Some(_)))
                        && write.table() == step.statement.table()
                        && may_have_seen(writer)
                };
                if unrecorded.iter().any(may_hide_rows) {
                    continue;
                }
                for (&k, order) in orders.iter().filter(|(k, _)| !known.contains(k)) {
                    let missed = first_missed(group, step.statement, order, &may_have_seen);
                    if let Some((writer, write)) = missed.filter(|(writer, _)| *writer != reader) {
                        all.entry((reader, writer)).or_insert(Absence { at, k, write });
                    }
                }
            }
        }
    }
    all
}

/// The transaction and the number of the first write that makes a row match, and that a statement cannot have seen.
fn first_missed(
    group: &Group,
    statement: Statement,
    order: &[i64],
    may_have_seen: &dyn Fn(u32) -> bool,
) -> Option<(u32, i64)> {
    let (mut missed, mut length) = (None, 0);
    // A transaction installs only the last version that it writes.
    for writes in order.chunk_by(|a, b| group.writer(*a) == group.writer(*b)) {
        length += writes.len();
        let writer = group.writer(writes[0])?;
        if group.finds(statement, &order[..length]) {
            missed = missed.or(Some((writer, order[length - 1])));
        } else if may_have_seen(writer) {
            missed = None;
        }
    }
    missed
}

/// The committed writes of each row, in order. A row whose versions contradict each other is left out.
fn version_orders(loaded: &Loaded, group: &Group) -> BTreeMap<i64, Vec<i64>> {
    let may_be_committed =
        |number: &i64| group.writer(*number).is_some_and(|id| loaded.txn(id).outcome != TxnOutcome::Fail);
    let (mut orders, mut forked) = (BTreeMap::<i64, Vec<i64>>::new(), BTreeSet::new());
    for (k, writes) in loaded.steps(group).flat_map(|(_, step)| step.versions()) {
        let longest = orders.entry(k).or_default();
        if writes.starts_with(longest) {
            *longest = writes;
        } else if !longest.starts_with(&writes) {
            forked.insert(k);
        }
    }
    orders.retain(|k, order| !forked.contains(k) && order.iter().all(may_be_committed));
    orders
}
