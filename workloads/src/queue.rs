//! The queue workload: what was put in comes out, once.
//!
//! Operations: `enqueue k v`, `dequeue k`. Every value is put in once in a run. After healing, the
//! queues are emptied through every node.
//!
//! Judged by `total-queue`.

use crate::{Asker, Generator, Workload, WorkloadSpec, keys::Keys};
use checkers::{Key, Op, Ret, Value};
use rand::{Rng, RngExt};
use std::collections::{BTreeMap, BTreeSet};

/// The queue workload.
#[derive(Debug)]
pub struct Queue;

impl Workload for Queue {
    fn name(&self) -> &'static str {
        "queue"
    }

    fn doc(&self) -> &'static str {
        "enqueue and dequeue; no element may be lost"
    }

    fn checkers(&self) -> &'static [&'static str] {
        &["total-queue"]
    }

    fn operations(&self, _: &WorkloadSpec) -> Vec<&'static str> {
        vec!["enqueue", "dequeue"]
    }

    fn generator(&self, spec: &WorkloadSpec) -> Box<dyn Generator> {
        Box::new(Elements { keys: Keys::new(spec), inside: BTreeMap::new(), owed: BTreeMap::new() })
    }
}

struct Elements {
    keys: Keys,
    /// How many elements may be in each queue.
    inside: BTreeMap<Key, u32>,
    owed: BTreeMap<Key, Owed>,
}

/// What one queue has yet to deliver.
#[derive(Default)]
struct Owed {
    /// Acknowledged, and not dequeued.
    missing: BTreeSet<Value>,
    /// Dequeued. That can come before the acknowledgement.
    taken: BTreeSet<Value>,
    /// Each may have taken an element.
    indeterminate_dequeues: usize,
}

impl Generator for Elements {
    fn keys(&mut self) -> Option<&mut Keys> {
        Some(&mut self.keys)
    }

    fn next(&mut self, _: &Asker<'_>, rng: &mut dyn Rng) -> Op {
        let key = Key::Int(self.keys.pick(rng));
        if rng.random_bool(0.5) {
            return Op::Dequeue { key };
        }
        *self.inside.entry(key.clone()).or_default() += 1;
        Op::Enqueue { key, value: self.keys.fresh() }
    }

    fn completed(&mut self, _: u64, op: &Op, ret: &Ret) {
        let Some(owed) = op.key().map(|key| self.owed.entry(key.clone()).or_default()) else { return };
        match (op, ret) {
            (Op::Enqueue { value, .. }, _) if !owed.taken.contains(value) => {
                owed.missing.insert(value.clone());
            }
            (Op::Dequeue { key }, Ret::Value(value)) if *value != Value::Nil => {
                owed.missing.remove(value);
                owed.taken.insert(value.clone());
                self.inside.entry(key.clone()).and_modify(|inside| *inside = inside.saturating_sub(1));
            }
            _ => {}
        }
    }

    fn indeterminate(&mut self, op: &Op) {
        if let Op::Dequeue { key } = op {
            self.owed.entry(key.clone()).or_default().indeterminate_dequeues += 1;
        }
    }

    fn lags(&self, op: &Op, ret: &Ret) -> bool {
        let owed = op.key().and_then(|key| self.owed.get(key)).filter(|_| *ret == Ret::Value(Value::Nil));
        owed.is_some_and(|owed| owed.missing.len() > owed.indeterminate_dequeues)
    }

    fn final_ops(&self) -> Vec<Op> {
        // One more, which finds it empty.
        let times =
            |(key, inside): (&Key, &u32)| vec![Op::Dequeue { key: key.clone() }; *inside as usize + 1];
        self.inside.iter().flat_map(times).collect()
    }
}
