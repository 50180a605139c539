//! The inserts, updates and deletes of the workload `predicate` that a final read must show.

use super::Gap;
use crate::{
    Key, Op, OpOutcome, Operation, Ret,
    transactions::predicate::{Column, Statement, WRITE},
};
use rustc_hash::{FxHashMap, FxHashSet};

/// A statement that wrote, or may have.
struct Write {
    statement: Statement,
    operation: usize,
    acknowledged: Option<u64>,
    /// The rows that it changed, if they are known.
    changed: Option<Vec<i64>>,
}

#[derive(Default)]
pub(super) struct Rows(FxHashMap<Key, Vec<Write>>);

impl Rows {
    pub(super) fn note(&mut self, operation: &Operation) {
        let Some(key) = operation.op.key().filter(|_| operation.op.f() == WRITE) else { return };
        let response = if let OpOutcome::Ok(ret) = &operation.outcome { Some(ret) } else { None };
        let writes = Statement::with_rows(&operation.op, response).filter(|it| it.0.number().is_some());
        self.0.entry(key.clone()).or_default().extend(writes.map(|(statement, rows)| {
            let changed = match statement {
                Statement::Insert(_, k, ..) => Some(vec![k]),
                _ => rows.map(|rows| rows.iter().map(|row| row.k).collect()),
            };
            Write { statement, operation: operation.id, acknowledged: operation.ret, changed }
        }));
    }

    pub(super) fn gaps(&self, key: &Key, read: &Op, response: &Ret, call: u64) -> Vec<Gap> {
        let (writes, mut gaps) = (self.0.get(key).map_or(&[][..], Vec::as_slice), Vec::new());
        let deleted = may_be_deleted(writes);
        for step in Statement::with_rows(read, Some(response)) {
            let (Statement::Select(table, (Column::K, low, high)), Some(rows)) = step else { continue };
            let rows = FxHashMap::from_iter(rows.iter().map(|row| (row.k, &row.writes)));
            let is_due =
                |it: &&Write| it.statement.table() == table && it.acknowledged.is_some_and(|at| at < call);
            for Write { statement, operation, changed, .. } in writes.iter().filter(is_due) {
                // A row never has the number of its delete.
                let is_shown = |k: &i64| match rows.get(k) {
                    Some(numbers) => statement.number().is_some_and(|number| numbers.contains(&number)),
                    None => deleted.contains(k) || !(low..=high).contains(k),
                };
                gaps.extend(changed.iter().flatten().find(|k| !is_shown(k)).map(|k| Gap::Lost {
                    write: *operation,
                    value: (*k).into(),
                    what: format!("`{statement}` was applied to row {k} of key {key}"),
                }));
            }
        }
        gaps
    }
}

/// The rows that a delete returned, and those that one of unknown outcome may have matched.
fn may_be_deleted(writes: &[Write]) -> FxHashSet<i64> {
    let mut all = FxHashSet::default();
    for delete in writes {
        let Statement::Delete(table, (column, low, high), _) = delete.statement else { continue };
        if let Some(rows) = &delete.changed {
            all.extend(rows);
            continue;
        }
        let of_table = || writes.iter().filter(|it| it.statement.table() == table);
        let moves_in = |it: &&Write| matches!(it.statement, Statement::Update(.., Some(sk)) if column == Column::Sk && (low..=high).contains(&sk));
        let may_match_any = of_table().filter(moves_in).any(|it| it.changed.is_none());
        all.extend(of_table().filter(moves_in).flat_map(|it| it.changed.iter().flatten()));
        all.extend(of_table().filter_map(|it| {
            let Statement::Insert(_, k, sk, u) = it.statement else { return None };
            (may_match_any || (low..=high).contains(&[k, sk, u][column as usize])).then_some(k)
        }));
    }
    all
}
