//! The writes to lists and registers that a final read must show.
//!
//! Nothing replaces an append. A register may end with any write, also one of unknown outcome, unless the model
//! puts an acknowledged write after that one.

use super::Gap;
use crate::{
    Key, Mop, Op, OpOutcome, Operation, Ret, Value,
    transactions::{ConsistencyModel, Datatype, Phenomenon},
};
use rustc_hash::{FxHashMap, FxHashSet};
use std::{collections::VecDeque, sync::Arc};

/// For one read, the search for the transactions that follow a write ends after so many.
const MOST_FOLLOWERS: usize = 2000;

/// A transaction that wrote, or may have.
struct Writer {
    operation: usize,
    process: u64,
    node: Option<Arc<str>>,
    call: u64,
    /// `u64::MAX` if its outcome is unknown.
    ret: u64,
    overwrites: Vec<(Key, Value)>,
}

/// The writes of one key in the order of their invocation, each with its place in [`Items::writers`].
#[derive(Default)]
struct Item {
    appends: Vec<(usize, Value)>,
    overwrites: Vec<(usize, Value)>,
    has_other_writes: bool,
}

#[derive(Default)]
struct Version {
    writes: usize,
    /// The writers that have read it.
    readers: Vec<usize>,
}

pub(super) struct Items {
    pub(super) model: ConsistencyModel,
    writers: Vec<Writer>,
    keys: FxHashMap<Key, Item>,
    versions: FxHashMap<(Key, Value), Version>,
    /// Whether an operation may have changed any key.
    has_other_writes: bool,
}

impl Items {
    pub(super) fn new(model: ConsistencyModel) -> Items {
        let (writers, keys, versions) = Default::default();
        Items { model, writers, keys, versions, has_other_writes: false }
    }

    pub(super) fn note(&mut self, operation: &Operation) {
        let mops = match &operation.op {
            Op::Txn { mops } if operation.op.class() == Op::WRITING_TXN => mops.clone(),
            Op::Txn { .. } | Op::Read { .. } => return,
            Op::Write { key, value } => [Mop::Write { key: key.clone(), value: value.clone() }].into(),
            Op::Append { key, value } => [Mop::Append { key: key.clone(), value: value.clone() }].into(),
            other => {
                return match other.key() {
                    Some(key) => self.keys.entry(key.clone()).or_default().has_other_writes = true,
                    None => self.has_other_writes = true,
                };
            }
        };
        let results = if let OpOutcome::Ok(Ret::Txn(all)) = &operation.outcome { &all[..] } else { &[] };
        let (writer, mut results, mut overwrites) = (self.writers.len(), results.iter(), Vec::new());
        for mop in mops.iter() {
            let item = self.keys.entry(mop.key().clone()).or_default();
            match mop {
                Mop::Append { value, .. } => item.appends.push((writer, value.clone())),
                Mop::Write { key, value } => {
                    item.overwrites.push((writer, value.clone()));
                    overwrites.push((key.clone(), value.clone()));
                    self.versions.entry((key.clone(), value.clone())).or_default().writes += 1;
                }
                Mop::Read { key } => {
                    // 0 may be the initial value.
                    let names_write =
                        |it: &&Value| !matches!(it, Value::Nil | Value::Int(0) | Value::List(_));
                    if let Some(value) = results.next().filter(names_write) {
                        self.versions.entry((key.clone(), value.clone())).or_default().readers.push(writer);
                    }
                }
            }
        }
        let (process, node) = (operation.process, operation.meta.node.clone());
        let (call, ret) = (operation.call, operation.ret.unwrap_or(u64::MAX));
        self.writers.push(Writer { operation: operation.id, process, node, call, ret, overwrites });
    }

    /// What the keys hold, if they are plain lists or registers.
    pub(super) fn datatype(&self) -> Option<Datatype> {
        let first = self.writers.first().filter(|_| !self.has_other_writes)?;
        Some(if first.overwrites.is_empty() { Datatype::ListAppend } else { Datatype::RwRegister })
    }

    pub(super) fn has_unknown_outcomes(&self) -> bool {
        self.writers.iter().any(|it| it.ret == u64::MAX)
    }

    pub(super) fn is_overwritten_after(&self, key: &Key, time: u64) -> bool {
        let last = self.keys.get(key).and_then(|item| item.overwrites.last());
        last.is_some_and(|(writer, _)| self.writers[*writer].call > time)
    }

    pub(super) fn gaps(&self, key: &Key, found: &Value, call: u64) -> Vec<Gap> {
        let item = self.keys.get(key).filter(|item| !item.has_other_writes && !self.has_other_writes);
        match (item.map(|item| (&item.appends[..], &item.overwrites[..])), found) {
            (Some(([], writes)), _) => self.of_register(key, writes, found, call),
            (Some((appends, [])), Value::Nil) => self.of_list(key, appends, &[], call),
            (Some((appends, [])), Value::List(found)) => self.of_list(key, appends, found, call),
            _ => vec![],
        }
    }

    fn lost(&self, (writer, value): &(usize, Value), verb: &str, key: &Key) -> Gap {
        let what = format!("{value} was {verb} to key {key}");
        Gap::Lost { write: self.writers[*writer].operation, value: value.clone(), what }
    }

    fn of_list(&self, key: &Key, appends: &[(usize, Value)], found: &[Value], call: u64) -> Vec<Gap> {
        let found = FxHashSet::from_iter(found);
        let due = appends.iter().filter(|(writer, _)| self.writers[*writer].ret < call);
        due.filter(|(_, value)| !found.contains(value)).map(|it| self.lost(it, "appended", key)).collect()
    }

    fn of_register(&self, key: &Key, writes: &[(usize, Value)], found: &Value, call: u64) -> Vec<Gap> {
        let due = || writes.iter().enumerate().filter(|(_, (writer, _))| self.writers[*writer].ret < call);
        let Some(end) = due().map(|(_, (writer, _))| self.writers[*writer].ret).max() else { return vec![] };
        let gaps_after = |source: usize| {
            let (first, followers) = (&self.writers[writes[source].0], self.followers(writes[source].0, end));
            let gap = |(at, write @ (writer, value)): (usize, &(usize, Value))| {
                let second = &self.writers[*writer];
                let is_later = first.ret < second.call;
                let in_time = match first.process == second.process {
                    true => Phenomenon::G0Process,
                    false => Phenomenon::G0Realtime,
                };
                let must_follow = match first.operation == second.operation {
                    true => at > source,
                    false => followers.contains(writer) || is_later && self.model.forbids(in_time),
                };
                if must_follow {
                    return Some(self.lost(write, "written", key));
                }
                // Two nodes that take writes independently may order them by timestamps.
                (is_later && first.node == second.node).then(|| Gap::Overtaken {
                    what: format!(
                        "key {key} ends at {found}, although operation {} wrote {value} later: that write is lost \
                         unless the system ordered it first, as {} allows (the `strong-` models do not)",
                        second.operation, self.model
                    ),
                })
            };
            Vec::from_iter(due().filter_map(gap))
        };
        // Of several writes of this value, the one that explains most counts.
        let mut best = None;
        for gaps in (0..writes.len()).rev().filter(|at| writes[*at].1 == *found).map(gaps_after) {
            if gaps.is_empty() {
                return gaps;
            }
            if best.is_none() || gaps.iter().all(|gap| matches!(gap, Gap::Overtaken { .. })) {
                best = Some(gaps);
            }
        }
        best.unwrap_or_else(|| {
            Vec::from_iter(due().next_back().map(|(_, last)| self.lost(last, "written", key)))
        })
    }

    /// The writers until `end` that the model puts after this one, since they read from it, directly or not.
    fn followers(&self, writer: usize, end: u64) -> FxHashSet<usize> {
        let mut open = VecDeque::from_iter(self.model.forbids(Phenomenon::G1c).then_some(writer));
        let mut all = FxHashSet::default();
        while let Some(writer) = open.pop_front().filter(|_| all.len() < MOST_FOLLOWERS) {
            let versions = self.writers[writer].overwrites.iter().map(|write| &self.versions[write]);
            let readers = versions.filter(|version| version.writes == 1).flat_map(|version| &version.readers);
            open.extend(readers.filter(|reader| self.writers[**reader].call <= end && all.insert(**reader)));
        }
        all
    }
}
