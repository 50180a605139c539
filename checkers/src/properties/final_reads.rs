//! The reads of the phase `final`, which are taken through every node once the system has healed.

use indexmap::IndexMap;
use rustc_hash::FxHashSet;
use std::sync::Arc;

use super::{Findings, Keyed};
use crate::{Key, Op, OpOutcome, Operation, Ret, Value, convergence::NO_COPY};

/// Whose view a read shows: its node's, or its process's where the history names no nodes.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Reader {
    Node(Arc<str>),
    Process(u64),
}

impl Reader {
    pub(super) fn of(operation: &Operation) -> Reader {
        operation.meta.node.clone().map_or(Reader::Process(operation.process), Reader::Node)
    }
}

impl std::fmt::Display for Reader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Reader::Node(node) => write!(f, "node {node}"),
            Reader::Process(process) => write!(f, "process {process}"),
        }
    }
}

pub(super) fn is_final(operation: &Operation) -> bool {
    operation.meta.phase.as_deref() == Some("final")
}

/// The last final read of each key by each reader. A read may be repeated while a replica catches
/// up, so earlier ones do not count.
#[derive(Default)]
pub(super) struct FinalReads(Keyed<IndexMap<Reader, Operation>>);

/// A final read of a set, and its elements.
pub(super) struct FinalSet<'a> {
    pub(super) read: &'a Operation,
    elements: FxHashSet<&'a Value>,
}

impl FinalSet<'_> {
    /// Whether it lacks an element that was acknowledged, at this time, before it was called.
    pub(super) fn lacks(&self, element: &Value, acknowledged: u64) -> bool {
        acknowledged < self.read.call && !self.elements.contains(element)
    }

    /// Reports an element that operation `add` added as lost.
    pub(super) fn report(&self, key: &Key, value: &Value, add: usize, findings: &mut Findings) {
        let (read, reader) = (self.read.id, Reader::of(self.read));
        let message = format!(
            "{value} was added to key {key} by operation {add} and acknowledged, but is missing from the final \
             read of {reader} (operation {read}, {} elements)",
            self.elements.len()
        );
        findings.guilty("lost", vec![add, read], message, serde_json::json!({"key": key, "value": value}));
    }
}

fn succeeded(operation: &Operation) -> bool {
    matches!(operation.outcome, OpOutcome::Ok(_))
}

impl FinalReads {
    /// Takes note of any operation, in the order of invocation.
    pub(super) fn note(&mut self, operation: &Operation) {
        let Op::Read { key, .. } = &operation.op else { return };
        if !is_final(operation) || operation.meta.error.as_deref() == Some(NO_COPY) {
            return;
        }
        let reads = self.0.entry(key.clone()).or_default();
        let reader = Reader::of(operation);
        if succeeded(operation) || !reads.get(&reader).is_some_and(succeeded) {
            reads.insert(reader, operation.clone());
        }
    }

    /// The successful final reads of a set.
    pub(super) fn sets(&self, key: &Key) -> Vec<FinalSet<'_>> {
        let reads = self.0.get(key).into_iter().flat_map(IndexMap::values);
        reads
            .filter_map(|read| match &read.outcome {
                OpOutcome::Ok(Ret::Value(Value::List(all))) => {
                    Some(FinalSet { read, elements: all.iter().collect() })
                }
                OpOutcome::Ok(Ret::Value(Value::Nil)) => {
                    Some(FinalSet { read, elements: FxHashSet::default() })
                }
                _ => None,
            })
            .collect()
    }

    /// Makes the verdict unknown if the final state of a reader was asked for and never seen.
    pub(super) fn doubt_missing(&self, findings: &mut Findings) {
        for (key, reads) in &self.0 {
            let last_success =
                reads.values().filter(|read| succeeded(read)).map(|read| read.call_index).max();
            for (reader, read) in reads.iter().filter(|(_, read)| !succeeded(read)) {
                // After a timeout a client retries under another process number.
                let retried = matches!(reader, Reader::Process(_))
                    && read.outcome == OpOutcome::Info
                    && read.ret_index.is_some_and(|end| Some(end) < last_success);
                if !retried {
                    findings.doubt(format!("the final read of key {key} by {reader} did not succeed"));
                }
            }
        }
    }
}
