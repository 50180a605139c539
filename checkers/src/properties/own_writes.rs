//! `own-writes`: a transaction sees what it has written, under every isolation model.
//!
//! The anomaly `internal` covers this too, but also an unrepeatable read, which the weak models allow.

use super::checker_within;
use crate::{
    Checker, Key, Mop, Op, OpOutcome, Operation, Operations, Ret, Value,
    transactions::{
        ConsistencyModel, Phenomenon,
        predicate::{Row, Statement, WRITE},
    },
    verdict::short,
};
use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::json;
use std::{cell::LazyCell, collections::BTreeMap};

/// The name of the checker [`own_writes`].
pub const OWN_WRITES: &str = "own-writes";
/// The name of its anomaly.
pub const MISSED_OWN_WRITE: &str = "missed-own-write";

/// Checks the reads that follow a write of the same committed transaction, in lists, registers and rows. If `model`
/// allows dirty reads, a concurrent transaction may have replaced the write.
pub fn own_writes(model: ConsistencyModel) -> impl Checker {
    checker_within(OWN_WRITES, move |_, operations, budget, findings| {
        let writers = LazyCell::new(|| replacing_writes(operations));
        for id in (0..operations.len()).filter(|id| operations.may_read_own_write(*id)) {
            budget.proceed()?;
            let txn = operations.get(id);
            let OpOutcome::Ok(response) = &txn.outcome else { continue };
            let may_be_replaced = |key: &Key, by: &Value| {
                let overlaps =
                    |&(other, call, ret): &Span| other != id && Some(call) <= txn.ret && txn.call <= ret;
                !model.forbids(Phenomenon::G1c)
                    && writers.get(&(key.clone(), by.clone())).is_some_and(|all| all.iter().any(overlaps))
            };
            let miss = match (&txn.op, response) {
                (Op::Txn { mops }, Ret::Txn(results)) => in_items(mops, results, &may_be_replaced),
                (Op::Custom { f, key: Some(key), .. }, _) if **f == *WRITE => {
                    in_rows(&txn.op, response, &|| may_be_replaced(key, &Value::Nil)).map(|what| (key, what))
                }
                _ => None,
            };
            if let Some((key, what)) = miss {
                let message = short(format!("operation {id} missed its own write to key {key}: {what}"));
                findings.guilty(MISSED_OWN_WRITE, vec![id], message, json!({"key": key}));
            }
        }
        Some(())
    })
}

/// An operation, its invocation and its response.
type Span = (usize, u64, u64);

/// Who overwrote a key with a value. Nil stands for a write that may take a row out of a predicate.
fn replacing_writes(operations: Operations<'_>) -> FxHashMap<(Key, Value), Vec<Span>> {
    let mut all: FxHashMap<_, Vec<Span>> = FxHashMap::default();
    let hides = |it: &Statement| matches!(it, Statement::Delete(..) | Statement::Update(.., Some(_)));
    for Operation { id, op, call, ret, .. } in operations.iter() {
        let mut add = |key: &Key, value: &Value| {
            all.entry((key.clone(), value.clone())).or_default().push((id, call, ret.unwrap_or(u64::MAX)));
        };
        match &op {
            Op::Write { key, value } => add(key, value),
            Op::Txn { mops } => {
                for mop in mops.iter() {
                    if let Mop::Write { key, value } = mop {
                        add(key, value);
                    }
                }
            }
            Op::Custom { key: Some(key), .. } if Statement::all_of(&op).iter().flatten().any(hides) => {
                add(key, &Value::Nil);
            }
            _ => {}
        }
    }
    all
}

fn in_items<'a>(
    mops: &'a [Mop],
    results: &[Value],
    may_be_replaced: &dyn Fn(&Key, &Value) -> bool,
) -> Option<(&'a Key, String)> {
    // For each key, the last overwrite and the appends since.
    let mut own: FxHashMap<&Key, (Option<&Value>, Vec<&Value>)> = FxHashMap::default();
    let mut results = results.iter();
    for mop in mops {
        let (written, appended) = own.entry(mop.key()).or_default();
        match mop {
            Mop::Write { value, .. } => (*written, *appended) = (Some(value), Vec::new()),
            Mop::Append { value, .. } => appended.push(value),
            Mop::Read { key } => {
                let found = results.next()?;
                let missed = match (&appended[..], found) {
                    ([], _) => written.filter(|it| *it != found && !may_be_replaced(key, found)),
                    ([first, ..], Value::Nil) => Some(*first),
                    (all, Value::List(list)) => {
                        all.iter().copied().find(|it| !list.iter().rev().any(|e| e == *it))
                    }
                    _ => None,
                };
                if let Some(value) = missed {
                    return Some((key, format!("it wrote {value}, and then read {found}")));
                }
            }
        }
    }
    None
}

fn in_rows(op: &Op, response: &Ret, may_be_hidden: &dyn Fn() -> bool) -> Option<String> {
    // For each row, the transaction's last write and the row that this returned or inserted.
    let mut own: BTreeMap<i64, (Statement, Row)> = BTreeMap::new();
    for (statement, rows) in Statement::with_rows(op, Some(response)) {
        if let Statement::Insert(_, k, sk, u) = statement {
            own.insert(k, (statement, Row { k, sk, u, writes: vec![k] }));
            continue;
        }
        // After an update whose rows are unknown, so is what the transaction must see.
        let (rows, filter) = rows.zip(statement.filter())?;
        let returned = FxHashSet::from_iter(rows.iter().map(|row| row.k));
        let older = rows.iter().find_map(|row| {
            own.get(&row.k).filter(|(write, _)| write.number().is_some_and(|it| !row.writes.contains(&it)))
        });
        let absent = own.values().find(|(write, row)| {
            let must_match = write.table() == statement.table() && row.matches(filter);
            must_match && !matches!(write, Statement::Delete(..)) && !returned.contains(&row.k)
        });
        if let Some((write, row)) = older.or(absent.filter(|_| !may_be_hidden())) {
            return Some(format!("`{statement}` does not show what `{write}` did to row {}", row.k));
        }
        if statement.number().is_some() {
            own.extend(rows.into_iter().map(|row| (row.k, (statement, row))));
        }
    }
    None
}
