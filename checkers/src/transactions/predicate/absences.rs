//! Derives predicate anti-dependencies from the rows that a statement did not return.
//!
//! The statement saw some version of such a row that does not match, and the history does not say which. It may
//! also have seen none, before the insert. So an edge goes only to a write that makes the row match after the last
//! version that the statement can have seen. For example, a row that is inserted and deleted during a read gives no edge.

use super::{
    Row, Statement, Table,
    group::{Group, Loaded},
};
use crate::{Budget, transactions::TxnOutcome};
use std::collections::{BTreeMap, BTreeSet};

/// The memory that an absence takes with its edge in the search, roughly.
const BYTES: u64 = 130;

/// A row that a statement lacks, although a write made it match.
#[derive(Clone, Copy, Debug)]
pub(super) struct Absence {
    /// The place of the statement in its transaction.
    pub(super) at: usize,
    pub(super) k: i64,
    /// The number of the write.
    pub(super) write: i64,
}

/// One absence for each reader and writer that have any, and whether the budget sufficed to find all. Their number
/// can be quadratic in the transactions of a key.
pub(super) fn all(loaded: &Loaded, budget: &Budget) -> (BTreeMap<(u32, u32), Absence>, bool) {
    let mut all = BTreeMap::new();
    for group in loaded.groups.values() {
        let (orders, unrecorded) = (version_orders(loaded, group), Vec::from_iter(loaded.unrecorded(group)));
        let orders = Vec::from_iter(orders.iter().map(|(k, order)| (*k, installed(group, order))));
        for &reader in &group.txns {
            if budget.is_cancelled() || loaded.bytes + BYTES * all.len() as u64 > budget.bytes() {
                return (all, false);
            }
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
                for &(k, ref versions) in orders.iter().filter(|(k, _)| !known.contains(k)) {
                    let missed = first_missed(step.statement, versions, &may_have_seen);
                    if let Some((writer, write)) = missed.filter(|(writer, _)| *writer != reader) {
                        all.entry((reader, writer)).or_insert(Absence { at, k, write });
                    }
                }
            }
        }
    }
    (all, true)
}

/// A transaction, the number of its last write to a row, and the row that this leaves.
type Version = (u32, i64, Option<(Table, Row)>);

/// A transaction installs only the last version that it writes.
fn installed(group: &Group, order: &[i64]) -> Vec<Version> {
    let mut length = 0;
    let version = |writes: &[i64]| {
        length += writes.len();
        Some((group.writer(writes[0])?, order[length - 1], group.row_after(&order[..length])))
    };
    order.chunk_by(|a, b| group.writer(*a) == group.writer(*b)).filter_map(version).collect()
}

/// The transaction and the number of the first write that makes a row match, and that a statement cannot have seen.
fn first_missed(
    statement: Statement,
    versions: &[Version],
    may_have_seen: &dyn Fn(u32) -> bool,
) -> Option<(u32, i64)> {
    let (mut missed, filter) = (None, statement.filter()?);
    for &(writer, write, ref row) in versions {
        if row.as_ref().is_some_and(|(table, row)| *table == statement.table() && row.matches(filter)) {
            missed = missed.or(Some((writer, write)));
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
