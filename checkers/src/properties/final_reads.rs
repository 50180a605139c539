//! The reads of the phase `final`, which are taken through every node once the system has healed.
//! They decide whether a missing write is lost, or may only be late.

use indexmap::IndexMap;
use rustc_hash::FxHashSet;
use std::sync::Arc;

use super::{CatchUp, Ending, Findings, Keyed, total_queue::found_nothing};
use crate::{History, Key, Op, OpOutcome, Operation, Ret, Value, convergence::NO_COPY};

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
pub(super) struct FinalReads {
    reads: Keyed<IndexMap<Reader, Attempts>>,
    catch_up: CatchUp,
    /// The first call and the last return.
    span: Option<(u64, u64)>,
    /// Tribunal's own runs begin with a warm-up, and end with final reads unless they are cut short.
    are_planned: bool,
    ending: Ending,
}

struct Attempts {
    /// The last that succeeded, or else the last.
    read: Operation,
    /// Whether a failure followed that success.
    then_failed: bool,
    /// Whether a success came before it.
    is_repeat: bool,
}

/// A final read of a set, and its elements.
pub(super) struct FinalSet<'a> {
    pub(super) read: &'a Operation,
    elements: FxHashSet<&'a Value>,
}

impl FinalSet<'_> {
    pub(super) fn has(&self, element: &Value) -> bool {
        self.elements.contains(element)
    }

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
    match (&operation.op, &operation.outcome) {
        (Op::Dequeue { .. }, OpOutcome::Fail) => found_nothing(operation.meta.error.as_deref()),
        (_, outcome) => matches!(outcome, OpOutcome::Ok(_)),
    }
}

/// The readers of a key whose final state was asked for and never seen.
fn unseen(readers: &IndexMap<Reader, Attempts>) -> impl Iterator<Item = &Reader> {
    let reads = || readers.iter().map(|(reader, attempts)| (reader, &attempts.read));
    let last_success = reads().filter(|(_, read)| succeeded(read)).map(|(_, read)| read.call_index).max();
    // After a timeout a client retries under another process number.
    let was_retried = move |reader: &Reader, read: &Operation| {
        matches!(reader, Reader::Process(_))
            && read.outcome == OpOutcome::Info
            && read.ret_index.is_some_and(|end| Some(end) < last_success)
    };
    reads()
        .filter(move |(reader, read)| !succeeded(read) && !was_retried(reader, read))
        .map(|(reader, _)| reader)
}

impl FinalReads {
    /// Before any operation of this history is noted.
    pub(super) fn of(history: &History) -> FinalReads {
        let ending = Ending::of(history);
        FinalReads { ending, are_planned: ending == Ending::CutShort, ..FinalReads::default() }
    }

    /// Takes note of any operation, in the order of invocation.
    pub(super) fn note(&mut self, operation: &Operation) {
        self.note_phase(operation);
        if is_final(operation) && matches!(operation.op.f(), "read" | "dequeue" | "drain" | "poll" | "txn") {
            self.note_read(operation, [operation.op.key().unwrap_or(&Value::Nil)]);
        }
    }

    pub(super) fn note_phase(&mut self, operation: &Operation) {
        self.are_planned |= operation.meta.phase.as_deref() == Some("warm-up");
    }

    /// Takes note of a final read of these keys.
    pub(super) fn note_read<'a>(&mut self, operation: &Operation, keys: impl IntoIterator<Item = &'a Key>) {
        if operation.meta.error.as_deref() == Some(NO_COPY) {
            return;
        }
        let (reader, end) = (Reader::of(operation), operation.ret.unwrap_or(operation.call));
        let span = self.span.get_or_insert((operation.call, end));
        span.1 = span.1.max(end);
        if let OpOutcome::Ok(ret) = &operation.outcome {
            self.catch_up.note(&reader, &operation.op, ret, end);
        }
        for key in keys {
            let readers = self.reads.entry(key.clone()).or_default();
            match readers.get_mut(&reader) {
                Some(earlier) if succeeded(&earlier.read) && !succeeded(operation) => {
                    earlier.then_failed = true
                }
                earlier => {
                    let is_repeat = earlier.is_some_and(|it| succeeded(&it.read));
                    readers.insert(
                        reader.clone(),
                        Attempts { read: operation.clone(), then_failed: false, is_repeat },
                    );
                }
            }
        }
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.reads.keys()
    }

    /// Whether they are those of a Tribunal run that waited for nothing, as older versions did for transactions.
    pub(super) fn were_not_repeated(&self) -> bool {
        self.are_planned && self.ending == Ending::Unrecorded
    }

    /// Whether all keys were read until none changed, so that the last reads show one state.
    pub(super) fn are_all_stable(&self) -> bool {
        matches!(self.ending, Ending::Stable(_))
            && self.reads.values().flat_map(IndexMap::values).all(|it| it.is_repeat)
    }

    /// How long the tester waited, and how to wait longer.
    pub(super) fn wait(&self) -> Option<String> {
        self.ending.wait()
    }

    /// Why the last reads of different keys and nodes may be of different states.
    pub(super) fn why_not_one_state(&self) -> Option<String> {
        let is_hurried = self.are_planned && !self.are_all_stable();
        let of_key = self.keys().find_map(|key| self.why_no_proof(key));
        of_key.or_else(|| is_hurried.then(|| "the run did not repeat them".to_owned()))
    }

    /// Whether a write that is missing from a key is lost. If it may only be late, this makes the
    /// verdict unknown instead.
    pub(super) fn prove_loss(&self, key: &Key, findings: &mut Findings) -> bool {
        let Some(why) = self.why_no_proof(key) else {
            findings.wait = findings.wait.take().or_else(|| self.ending.wait());
            return true;
        };
        findings.doubt(format!("key {key} lacks writes, which may be lost or only late: {why}"));
        false
    }

    /// Why the final reads of a key do not show its final state.
    pub(super) fn why_no_proof(&self, key: &Key) -> Option<String> {
        let Some(readers) = self.reads.get(key) else {
            // In a history without final reads, the last read stands for them, as in Jepsen.
            return (self.are_planned || !self.reads.is_empty()).then(|| "it has no final read".to_owned());
        };
        let is_down = |(reader, attempts): &(&Reader, &Attempts)| {
            attempts.then_failed && matches!(reader, Reader::Node(_))
        };
        if let Some(reader) =
            unseen(readers).next().or(readers.iter().find(is_down).map(|(reader, _)| reader))
        {
            return Some(format!("the final read by {reader} did not succeed"));
        }
        // Unless the history says that they were stable, they must not have changed in their last third.
        let is_stable = matches!(self.ending, Ending::Stable(_));
        let changes = self.span.zip(self.catch_up.last_change()).filter(|_| !is_stable);
        if changes.is_some_and(|((start, end), changed)| end - changed < changed.saturating_sub(start) / 2) {
            return Some("the final reads were still changing; raise `bounds.final-reads`".to_owned());
        }
        self.ending.why_no_proof().map(str::to_owned)
    }

    /// The last successful final read of a key by each reader.
    pub(super) fn last(&self, key: &Key) -> impl Iterator<Item = &Operation> {
        let readers = self.reads.get(key).into_iter().flat_map(IndexMap::values);
        readers.map(|attempts| &attempts.read).filter(|read| succeeded(read))
    }

    /// The same, of a set.
    pub(super) fn sets(&self, key: &Key) -> Vec<FinalSet<'_>> {
        let reads = self.last(key);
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
        for (key, readers) in &self.reads {
            for reader in unseen(readers) {
                findings.too_little(format!("the final read of key {key} by {reader} did not succeed"));
            }
        }
    }
}
