//! The workloads as Maelstrom's clients issue them, where that differs from other systems.

use crate::{
    Asker, Generator, WorkloadSpec,
    append::{Transactions, write_of},
};
use checkers::{Key, Op, Ret, Value};
use rand::{Rng, RngExt};
use serde_json::{Value as Json, json};
use std::collections::{BTreeMap, VecDeque};

/// One poll in this many is replaced by a new assignment.
const REASSIGN: u32 = 8;

/// The operations of a workload for Maelstrom nodes, with transactions of at most `max_txn_length`
/// micro-operations.
pub fn generator(spec: &WorkloadSpec, max_txn_length: u32) -> Box<dyn Generator> {
    if let Some(write) = write_of(&spec.name) {
        return Box::new(Transactions::new(spec, write).up_to(max_txn_length.max(1)));
    }
    let usual = spec.workload().generator(spec);
    match spec.name.as_str() {
        "register" => Box::new(LinKv(usual)),
        "log" => Box::new(Kafka { logs: usual, recent: VecDeque::new(), consumers: BTreeMap::new() }),
        _ => usual,
    }
}

/// Registers, whose `cas` cannot demand that a key is absent: such a key is written instead.
struct LinKv(Box<dyn Generator>);

impl Generator for LinKv {
    fn next(&mut self, asker: &Asker<'_>, rng: &mut dyn Rng) -> Op {
        match self.0.next(asker, rng) {
            Op::Cas { key, expected: Value::Nil, new } => Op::Write { key, value: new },
            op => op,
        }
    }

    fn completed(&mut self, process: u64, op: &Op, ret: &Ret) {
        self.0.completed(process, op, ret);
    }

    fn final_ops(&self) -> Vec<Op> {
        self.0.final_ops()
    }
}

/// Logs with consumers: each process assigns itself a few logs, and polls them all at once.
struct Kafka {
    logs: Box<dyn Generator>,
    /// The logs of the latest operations, from which assignments are made.
    recent: VecDeque<Key>,
    /// For each process, the next offset of each log that it is assigned.
    consumers: BTreeMap<u64, BTreeMap<String, i64>>,
}

impl Generator for Kafka {
    fn next(&mut self, asker: &Asker<'_>, rng: &mut dyn Rng) -> Op {
        let op = self.logs.next(asker, rng);
        self.recent.push_front(op.key().cloned().unwrap_or_default());
        self.recent.truncate(4);
        if op.f() == "send" {
            return op;
        }
        // An arrival that no client takes must not distort the mix: it has no node.
        let unassigned = !self.consumers.contains_key(&asker.process) && !asker.node.is_empty();
        if unassigned || rng.random_ratio(1, REASSIGN) {
            let mut logs: Vec<String> = self.recent.iter().map(Key::to_string).collect();
            logs.sort();
            logs.dedup();
            return Op::Custom { f: "assign".into(), key: None, value: logs.into() };
        }
        Op::Custom { f: "poll".into(), key: None, value: json!(self.consumers.get(&asker.process)) }
    }

    fn completed(&mut self, process: u64, op: &Op, ret: &Ret) {
        let (Op::Custom { key: None, value, .. }, Ret::Custom(response)) = (op, ret) else {
            return self.logs.completed(process, op, ret);
        };
        let offsets = self.consumers.entry(process).or_default();
        if let Json::Array(assigned) = value {
            // A new log is read from its start, so that every offset is seen again after commits.
            let resume = |log: &str| (log.to_owned(), offsets.get(log).copied().unwrap_or(0));
            *offsets = assigned.iter().filter_map(Json::as_str).map(resume).collect();
            return;
        }
        for (log, next) in offsets {
            if let Some(last) = response[log].as_array().and_then(|pairs| pairs.last()?[0].as_i64()) {
                *next = last.saturating_add(1).max(*next);
            }
        }
    }

    fn final_ops(&self) -> Vec<Op> {
        self.logs.final_ops()
    }

    fn lags(&self, op: &Op, ret: &Ret) -> bool {
        self.logs.lags(op, ret)
    }
}
