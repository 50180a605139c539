//! The set workload: elements that were added must stay.
//!
//! Operations: `add k v`, `read k`. Every element is added once in a run. After healing, every set
//! is read through every node. Finds what a cluster loses when it changes its leader, and needs
//! less of a system than any other workload.
//!
//! Judged by `set-full`.

use crate::{Asker, Generator, Workload, WorkloadSpec, keys::Keys};
use checkers::{Key, Op, ReadMode, Ret, Value};
use rand::{Rng, RngExt};
use std::collections::{BTreeMap, BTreeSet};

/// The set workload.
#[derive(Debug)]
pub struct Set;

impl Workload for Set {
    fn name(&self) -> &'static str {
        "set"
    }

    fn doc(&self) -> &'static str {
        "additions to sets; no acknowledged element may be lost"
    }

    fn checkers(&self) -> &'static [&'static str] {
        &["set-full"]
    }

    fn operations(&self, spec: &WorkloadSpec) -> Vec<&'static str> {
        spec.mix.named(["read", "add"])
    }

    fn generator(&self, spec: &WorkloadSpec) -> Box<dyn Generator> {
        Box::new(Sets::new(spec))
    }
}

/// Additions to sets, with a record of what the final reads must contain.
pub(crate) struct Sets {
    additions: Additions,
    /// The elements that were acknowledged, or that a read returned.
    known: BTreeMap<Key, Vec<Value>>,
    /// The others that were drawn.
    unconfirmed: BTreeSet<Value>,
}

impl Sets {
    pub(crate) fn new(spec: &WorkloadSpec) -> Self {
        let additions = Additions::new(spec, |keys, _| keys.fresh());
        Sets { additions, known: BTreeMap::new(), unconfirmed: BTreeSet::new() }
    }
}

impl Generator for Sets {
    fn keys(&mut self) -> Option<&mut Keys> {
        self.additions.keys()
    }

    fn next(&mut self, asker: &Asker<'_>, rng: &mut dyn Rng) -> Op {
        let op = self.additions.next(asker, rng);
        if let Op::Add { value, .. } = &op {
            self.unconfirmed.insert(value.clone());
        }
        op
    }

    fn completed(&mut self, _: u64, op: &Op, ret: &Ret) {
        let (key, confirmed) = match (op, ret) {
            (Op::Add { key, value }, _) => {
                self.unconfirmed.remove(value);
                (key, vec![value.clone()])
            }
            (Op::Read { key, .. }, Ret::Value(Value::List(all))) => {
                (key, all.iter().filter_map(|element| self.unconfirmed.take(element)).collect())
            }
            _ => return,
        };
        self.known.entry(key.clone()).or_default().extend(confirmed);
    }

    fn final_ops(&self) -> Vec<Op> {
        self.additions.final_ops()
    }

    fn lags(&self, op: &Op, ret: &Ret) -> bool {
        let read: BTreeSet<&Value> = match ret {
            Ret::Value(Value::List(elements)) => elements.iter().collect(),
            _ => BTreeSet::new(),
        };
        let known = op.key().and_then(|key| self.known.get(key));
        known.into_iter().flatten().any(|element| !read.contains(element))
    }
}

/// Additions to whatever a key holds, and reads of it.
pub(crate) struct Additions {
    /// The shares of reads and additions.
    shares: [u32; 2],
    read_mode: ReadMode,
    keys: Keys,
    value: fn(&mut Keys, &mut dyn Rng) -> Value,
}

impl Additions {
    pub(crate) fn new(spec: &WorkloadSpec, value: fn(&mut Keys, &mut dyn Rng) -> Value) -> Self {
        let (shares, read_mode) = ([spec.mix.read, spec.mix.write], spec.read_mode);
        Additions { shares, read_mode, keys: Keys::new(spec), value }
    }
}

impl Generator for Additions {
    fn keys(&mut self) -> Option<&mut Keys> {
        Some(&mut self.keys)
    }

    fn next(&mut self, _: &Asker<'_>, rng: &mut dyn Rng) -> Op {
        let [read, add] = self.shares;
        let key = Key::Int(self.keys.pick(rng));
        match rng.random_range(0..read + add) < read {
            true => Op::Read { key, mode: self.read_mode },
            false => Op::Add { key, value: (self.value)(&mut self.keys, rng) },
        }
    }

    fn completed(&mut self, _: u64, _: &Op, _: &Ret) {}

    fn final_ops(&self) -> Vec<Op> {
        self.keys.all().map(|key| Op::Read { key, mode: self.read_mode }).collect()
    }
}
