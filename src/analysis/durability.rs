//! Finds appends and rows that a crash image has lost.
//!
//! Serializability and the weaker models let a reader see an old state, so their checker accepts a
//! store that has lost its last commits. After a recovery there is no newer state left to see.

use crate::runner::worker::FINAL;
use checkers::{
    Anomaly, Key, Mop, Op, OpOutcome, Operation, Ret, Value, Verdict,
    transactions::predicate::{Row, Statement},
};
use serde::Deserialize;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

/// The checker's name. It is among a run's checkers only if it has found something.
pub(crate) const NAME: &str = "durability";
/// The most losses that are listed.
const LISTED: usize = 10;

/// A violation if an append that was acknowledged before the crash is in no final read of its key.
pub(super) fn verdict(operations: &[Operation], crash_ns: u64, nodes: usize) -> Option<Verdict> {
    let successes = || {
        operations.iter().filter_map(|operation| match (&operation.op, &operation.outcome) {
            (Op::Txn { mops }, OpOutcome::Ok(Ret::Txn(results))) => Some((operation, mops, results)),
            _ => None,
        })
    };
    // For each key: the last final read, the nodes that were read, and all elements that they had.
    let mut finals: BTreeMap<&Key, (usize, BTreeSet<_>, BTreeSet<&Value>)> = BTreeMap::new();
    for (read, mops, results) in successes().filter(|(it, ..)| it.meta.phase.as_deref() == Some(FINAL)) {
        if let ([Mop::Read { key }], [result]) = (&mops[..], &results[..]) {
            let (last, readers, elements) = finals.entry(key).or_default();
            *last = read.id;
            readers.insert(&read.meta.node);
            if let Value::List(list) = result {
                elements.extend(list.iter());
            }
        }
    }
    let acknowledged = successes().filter(|(write, ..)| write.ret.is_some_and(|ret| ret <= crash_ns));
    let appends = acknowledged.flat_map(|(write, mops, _)| mops.iter().map(move |mop| (write.id, mop)));
    let lost = appends.filter_map(|(write, mop)| {
        let Mop::Append { key, value } = mop else { return None };
        let (read, ..) = finals.get(key).filter(|(_, read, all)| read.len() == nodes && !all.contains(value))?;
        let message = format!(
            "{value} was appended to key {key} by operation {write} and acknowledged, but is in no read after the crash"
        );
        Some(Anomaly { details: json!({"key": key, "value": value}), ..Anomaly::new("lost", message, [write, *read]) })
    });
    let lost: Vec<Anomaly> = lost.chain(lost_rows(operations, crash_ns, nodes)).take(LISTED).collect();
    (!lost.is_empty()).then(|| Verdict::from_anomalies(NAME, lost))
}

/// The statements of a transaction with predicates, each with its rows if they are known.
fn statements(operation: &Operation) -> impl Iterator<Item = (Statement, Option<Vec<Row>>)> {
    let rows = |at: usize| match &operation.outcome {
        OpOutcome::Ok(Ret::Custom(results)) => Vec::deserialize(&results[at]).ok(),
        _ => None,
    };
    Statement::all_of(&operation.op).into_iter().flatten().enumerate().map(move |(at, it)| (it, rows(at)))
}

/// The acknowledged inserts, updates and deletes that no final read of their key shows.
fn lost_rows(operations: &[Operation], crash_ns: u64, nodes: usize) -> Vec<Anomaly> {
    let mut by_key: BTreeMap<_, Vec<&Operation>> = BTreeMap::new();
    for operation in
        operations.iter().filter(|it| it.outcome != OpOutcome::Fail && statements(it).next().is_some())
    {
        by_key.entry(operation.op.key()).or_default().push(operation);
    }
    let mut lost = Vec::new();
    for all in by_key.values() {
        let successes = || all.iter().copied().filter(|it| matches!(it.outcome, OpOutcome::Ok(_)));
        let finals = Vec::from_iter(successes().filter(|it| it.meta.phase.as_deref() == Some(FINAL)));
        let is_complete = BTreeSet::from_iter(finals.iter().map(|it| &it.meta.node)).len() == nodes;
        let Some(read) = finals.last().filter(|_| is_complete) else { continue };
        let may_be_deleted = |k: i64| {
            all.iter().flat_map(|it| statements(it)).any(|(statement, rows)| {
                matches!(statement, Statement::Delete(..))
                    && rows.is_none_or(|rows| rows.iter().any(|row| row.k == k))
            })
        };
        let shows = |read: &Operation, write: Statement, k: i64| match statements(read)
            .filter_map(|it| it.1)
            .flatten()
            .find(|row| row.k == k)
        {
            Some(row) => write.number().is_some_and(|number| row.writes.contains(&number)),
            None => may_be_deleted(k),
        };
        for operation in successes().filter(|it| it.ret.is_some_and(|ret| ret <= crash_ns)) {
            for (write, rows) in statements(operation).filter(|it| it.0.number().is_some()) {
                let inserted = write.number().filter(|_| matches!(write, Statement::Insert(..)));
                let mut changed = rows.iter().flatten().map(|row| row.k).chain(inserted);
                if let Some(k) = changed.find(|k| !finals.iter().any(|read| shows(read, write, *k))) {
                    let message = format!(
                        "`{write}` changed row {k} and was acknowledged, but no read after the crash shows it"
                    );
                    lost.push(Anomaly::new("lost", message, [operation.id, read.id]));
                }
            }
        }
    }
    lost
}

#[cfg(test)]
mod tests {
    use super::*;
    use checkers::jsonl;

    #[test]
    fn an_append_is_lost_only_if_it_was_acknowledged_and_every_node_lacks_it() {
        let is_lost = |outcome: &str, read: &str, nodes| {
            let history = format!(
                r#"{{"format":"tribunal-history","version":1,"test":"t","seed":1,"started":"","nodes":["n1"]}}
{{"index":0,"time":1,"process":0,"type":"invoke","f":"txn","value":[["append",1,7]]}}
{{"index":1,"time":2,"process":0,"type":"{outcome}","f":"txn","value":[["append",1,7]]}}
{{"index":2,"time":5,"process":1,"type":"invoke","f":"txn","value":[["r",1,null]],"node":"n1","phase":"final"}}
{{"index":3,"time":6,"process":1,"type":"ok","f":"txn","value":[["r",1,{read}]],"node":"n1","phase":"final"}}
"#
            );
            verdict(&jsonl::read(history.as_bytes()).unwrap().operations().unwrap(), 3, nodes).is_some()
        };
        assert!(is_lost("ok", "[]", 1) && is_lost("ok", "null", 1));
        assert!(!is_lost("ok", "[7]", 1) && !is_lost("info", "[]", 1) && !is_lost("ok", "[]", 2));
    }

    #[test]
    fn a_row_is_lost_unless_a_delete_explains_its_absence() {
        let is_lost = |delete: &str, rows: &str| {
            let row = "[[[1,0,0,[1]]]]";
            let all = [
                (r#"write","value":[["insert","a",1,0,0]]"#, "ok", "[[]]"),
                (r#"write","value":[["delete","a",["k",1,1],2]]"#, delete, row),
                (r#"read","value":[["select","a",["k",0,9]]],"phase":"final""#, "ok", rows),
            ];
            let mut history =
                r#"{"format":"tribunal-history","version":1,"test":"t","seed":1,"started":"","nodes":[]}"#
                    .to_owned();
            let events = all.iter().flat_map(|(op, end, ret)| [(op, "invoke", ret), (op, *end, ret)]);
            for (at, (op, kind, ret)) in events.enumerate() {
                let (process, ret) =
                    (at / 2, if kind == "ok" { format!(r#","ret":{ret}"#) } else { String::new() });
                history.push('\n');
                history += &format!(
                    r#"{{"index":{at},"time":{at},"process":{process},"type":"{kind}","key":0,"f":"predicate-{op}{ret}}}"#
                );
            }
            verdict(&jsonl::read((history + "\n").as_bytes()).unwrap().operations().unwrap(), 3, 1).is_some()
        };
        assert_eq!(["ok", "info", "fail"].map(|delete| is_lost(delete, "[[]]")), [false, false, true]);
        assert_eq!(
            ["ok", "info", "fail"].map(|delete| is_lost(delete, "[[[1,0,0,[1]]]]")),
            [true, false, false]
        );
    }
}
