//! Finds appends that a crash image has lost.
//!
//! Serializability and the weaker models let a reader see an old state, so their checker accepts a
//! store that has lost its last commits. After a recovery there is no newer state left to see.

use crate::runner::worker::FINAL;
use checkers::{Anomaly, Key, Mop, Op, OpOutcome, Operation, Ret, Value, Verdict};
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
    let lost: Vec<Anomaly> = lost.take(LISTED).collect();
    (!lost.is_empty()).then(|| Verdict::from_anomalies(NAME, lost))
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
}
