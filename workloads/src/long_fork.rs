//! The long-fork workload: reads must not see two writes in opposite orders.
//!
//! Operations: `txn [[w k 1]]`, to each key once, and `txn [[r a] [r b]]` of the pair that a key
//! belongs to. The pair is read while it is written. Finds replicas that take in what others wrote
//! in orders of their own.
//!
//! Judged by `long-fork`.

use crate::{Asker, Generator, Workload, WorkloadSpec};
use checkers::{Key, Mop, Op, Ret, Value};
use rand::{Rng, RngExt};
use std::collections::BTreeSet;

/// The long-fork workload.
#[derive(Debug)]
pub struct LongFork;

impl Workload for LongFork {
    fn name(&self) -> &'static str {
        "long-fork"
    }

    fn doc(&self) -> &'static str {
        "pairs of keys are read while they are written"
    }

    fn checkers(&self) -> &'static [&'static str] {
        &["long-fork"]
    }

    fn operations(&self, _: &WorkloadSpec) -> Vec<&'static str> {
        vec!["txn"]
    }

    fn generator(&self, spec: &WorkloadSpec) -> Box<dyn Generator> {
        let pairs = i64::from(spec.keys);
        Box::new(Pairs { active: (0..pairs).map(Pair::new).collect(), next: pairs })
    }
}

/// Two keys that are written once each.
struct Pair {
    number: i64,
    written: i64,
    /// Reads since both were written.
    read: u32,
}

/// So often a pair is read after its last write.
const LATE_READS: u32 = 6;
/// A run retires many keys, so one final read takes this many.
const FINAL_BATCH: usize = 16;

impl Pair {
    fn new(number: i64) -> Self {
        Pair { number, written: 0, read: 0 }
    }

    fn key(&self, which: i64) -> Key {
        Key::Int(2 * self.number + which)
    }

    fn read(&self, first: i64) -> Op {
        Op::Txn { mops: [first, 1 - first].map(|which| Mop::Read { key: self.key(which) }).into() }
    }
}

struct Pairs {
    active: Vec<Pair>,
    next: i64,
}

impl Generator for Pairs {
    fn next(&mut self, _: &Asker<'_>, rng: &mut dyn Rng) -> Op {
        let at = rng.random_range(0..self.active.len());
        let pair = &mut self.active[at];
        if pair.written < 2 && rng.random_bool(0.3) {
            pair.written += 1;
            let write = Mop::Write { key: pair.key(pair.written - 1), value: Value::Int(1) };
            return Op::Txn { mops: [write].into() };
        }
        let read = pair.read(rng.random_range(0..2));
        pair.read += u32::from(pair.written == 2);
        if pair.read >= LATE_READS {
            *pair = Pair::new(self.next);
            self.next += 1;
        }
        read
    }

    fn completed(&mut self, _: u64, _: &Op, _: &Ret) {}

    fn final_ops(&self) -> Vec<Op> {
        let active = BTreeSet::from_iter(self.active.iter().map(|pair| pair.number));
        let retired = (0..2 * self.next).filter(|key| !active.contains(&(key / 2)));
        let reads = Vec::from_iter(retired.map(|key| Mop::Read { key: Key::Int(key) }));
        let batches = reads.chunks(FINAL_BATCH).map(|mops| Op::Txn { mops: mops.into() });
        self.active.iter().map(|pair| pair.read(0)).chain(batches).collect()
    }
}
