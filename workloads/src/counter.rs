//! The counter workload: no addition is lost, and none counts twice.
//!
//! Operations: `add k n` with n from -2 to 5, `read k`. `pn-counter` and `g-counter` are
//! Maelstrom's: one counter, whose nodes are left alone for a while before the last reads, and only
//! those count. The latter only grows.
//!
//! Judged by `counter`, or `final-counter`.

use crate::{Asker, Generator, Keys, Workload, WorkloadSpec, set::Additions};
use checkers::{Key, Op, Ret, Value};
use rand::{Rng, RngExt};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The counter workload.
pub const COUNTER: Counter = Counter {
    name: "counter",
    doc: "additions to counters, each of which must be applied exactly once",
    end: false,
};
/// Judged by the last reads.
pub const PN_COUNTER: Counter = Counter {
    name: "pn-counter",
    doc: "one eventually consistent counter with increments and decrements (Maelstrom)",
    end: true,
};
/// The same, without negative numbers.
pub const G_COUNTER: Counter =
    Counter { name: "g-counter", doc: "one eventually consistent grow-only counter (Maelstrom)", end: true };

/// Whether this workload adds to numbers. Others that say `add` add an element to a set.
pub fn is_counter(workload: &str) -> bool {
    [COUNTER, PN_COUNTER, G_COUNTER].iter().any(|counter| counter.name == workload)
}

/// One of the three.
#[derive(Debug)]
pub struct Counter {
    name: &'static str,
    doc: &'static str,
    /// Whether only the end counts.
    end: bool,
}

impl Workload for Counter {
    fn name(&self) -> &'static str {
        self.name
    }

    fn doc(&self) -> &'static str {
        self.doc
    }

    fn checkers(&self) -> &'static [&'static str] {
        if self.end { &["final-counter"] } else { &["counter"] }
    }

    fn operations(&self, spec: &WorkloadSpec) -> Vec<&'static str> {
        spec.mix.named(["read", "add"])
    }

    fn generator(&self, spec: &WorkloadSpec) -> Box<dyn Generator> {
        let one = WorkloadSpec { keys: 1, ops_per_key: u32::MAX, ..spec.clone() };
        let spec = if self.end { &one } else { spec };
        let additions = match self.name == G_COUNTER.name {
            true => Additions::new(spec, |_, rng| rng.random_range(0..=5_i64).into()),
            false => Additions::new(spec, |_, rng| rng.random_range(-2..=5_i64).into()),
        };
        Box::new(Counters { additions, sums: BTreeMap::new() })
    }

    fn rest(&self) -> Duration {
        if self.end { Duration::from_secs(10) } else { Duration::ZERO }
    }
}

/// Additions to counters, with a record of what the final reads may return.
struct Counters {
    additions: Additions,
    sums: BTreeMap<Key, Sums>,
}

struct Sums {
    acknowledged: i64,
    /// What the additions of unknown outcome can add up to.
    possible: BTreeSet<i64>,
}

impl Counters {
    /// The counter and the amount of an addition.
    fn of(&mut self, op: &Op) -> Option<(&mut Sums, i64)> {
        let Op::Add { key, value: Value::Int(amount) } = op else { return None };
        let empty = || Sums { acknowledged: 0, possible: [0].into() };
        Some((self.sums.entry(key.clone()).or_insert_with(empty), *amount))
    }
}

impl Generator for Counters {
    fn keys(&mut self) -> Option<&mut Keys> {
        self.additions.keys()
    }

    fn next(&mut self, asker: &Asker<'_>, rng: &mut dyn Rng) -> Op {
        self.additions.next(asker, rng)
    }

    fn completed(&mut self, _: u64, op: &Op, _: &Ret) {
        if let Some((sums, amount)) = self.of(op) {
            sums.acknowledged += amount;
        }
    }

    fn indeterminate(&mut self, op: &Op) {
        if let Some((sums, amount)) = self.of(op) {
            let more: Vec<i64> = sums.possible.iter().map(|sum| sum + amount).collect();
            sums.possible.extend(more);
        }
    }

    fn final_ops(&self) -> Vec<Op> {
        self.additions.final_ops()
    }

    fn lags(&self, op: &Op, ret: &Ret) -> bool {
        let read = if let Ret::Value(Value::Int(read)) = ret { *read } else { 0 };
        let sums = op.key().and_then(|key| self.sums.get(key));
        sums.is_some_and(|sums| !sums.possible.contains(&read.saturating_sub(sums.acknowledged)))
    }
}
