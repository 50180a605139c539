//! The register workload.
//!
//! Reads, writes and compare-and-sets over a few hot keys. Every written value is used once in a
//! run, so that a read names the very write it saw. Operations: `read k`, `write k v`,
//! `cas k [expected new]`. A cas expects the newest value that some client is known to have seen,
//! so that about half of them succeed under contention. A key is retired after a bounded number of
//! operations; after healing, every key is read through every node.
//!
//! Judged by linearizability, key by key (model `cas-register`).

use crate::{Asker, Generator, Mix, Workload, WorkloadSpec, keys::Keys};
use checkers::{Key, ModelName, Op, ReadMode, Ret, Settings, Value};
use rand::{Rng, RngExt};
use std::collections::BTreeMap;

/// The register workload.
#[derive(Debug)]
pub struct Register;

impl Workload for Register {
    fn name(&self) -> &'static str {
        "register"
    }

    fn doc(&self) -> &'static str {
        "read, write and compare-and-set over a handful of hot keys with unique values"
    }

    fn checkers(&self) -> &'static [&'static str] {
        &["linearizable"]
    }

    fn settings(&self) -> Settings {
        Settings { model: Some(ModelName::CasRegister), ..Settings::default() }
    }

    fn operations(&self, spec: &WorkloadSpec) -> Vec<&'static str> {
        spec.mix.operations()
    }

    fn generator(&self, spec: &WorkloadSpec) -> Box<dyn Generator> {
        Box::new(Operations::new(spec))
    }
}

/// Its operations.
#[derive(Debug)]
pub(crate) struct Operations {
    mix: Mix,
    read_mode: ReadMode,
    keys: Keys,
    /// The newest value known of each key in use.
    seen: BTreeMap<i64, Value>,
}

impl Operations {
    pub(crate) fn new(spec: &WorkloadSpec) -> Self {
        Operations { mix: spec.mix, read_mode: spec.read_mode, keys: Keys::new(spec), seen: BTreeMap::new() }
    }
}

impl Generator for Operations {
    fn keys(&mut self) -> Option<&mut Keys> {
        Some(&mut self.keys)
    }

    fn next(&mut self, _: &Asker<'_>, rng: &mut dyn Rng) -> Op {
        let id = self.keys.pick(rng);
        if !self.keys.is_in_use(id) {
            self.seen.remove(&id);
        }
        let key = Key::Int(id);
        let Mix { read, write, cas, delete } = self.mix;
        let draw = rng.random_range(0..read + write + cas + delete);
        if draw < read {
            Op::Read { key, mode: self.read_mode }
        } else if draw < read + write {
            Op::Write { key, value: self.keys.fresh() }
        } else if draw >= read + write + cas {
            Op::Delete { key }
        } else {
            let expected = self.seen.get(&id).cloned().unwrap_or(Value::Nil);
            Op::Cas { key, expected, new: self.keys.fresh() }
        }
    }

    fn completed(&mut self, _: u64, op: &Op, ret: &Ret) {
        let Some(Key::Int(key)) = op.key() else { return };
        // A key that was retired meanwhile is of no more use.
        if !self.keys.is_in_use(*key) {
            return;
        }
        let value = match (op, ret) {
            // What a replica held may be old: a compare-and-set that expects it would fail.
            (Op::Read { mode, .. }, Ret::Value(v)) if *mode != ReadMode::Stale => v.clone(),
            (Op::Write { value, .. }, _) => value.clone(),
            (Op::Delete { .. }, _) => Value::Nil,
            (Op::Cas { new, .. }, Ret::Swapped { swapped: true, .. }) => new.clone(),
            (Op::Cas { .. }, Ret::Swapped { found: Some(v), .. }) => v.clone(),
            _ => return,
        };
        self.seen.insert(*key, value);
    }

    fn final_ops(&self) -> Vec<Op> {
        self.keys.all().map(|key| Op::Read { key, mode: self.read_mode }).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use rand::SeedableRng;
    use std::collections::BTreeSet;

    const ASKER: Asker<'_> = Asker { process: 0, node: "n1", due_ns: 0 };

    proptest! {
        #[test]
        fn values_are_unique_keys_are_retired_and_every_key_is_read_at_the_end(
            seed: u64, keys in 1u32..6, per_key in 1u32..40, n in 1usize..500
        ) {
            let spec = WorkloadSpec { keys, ops_per_key: per_key, ..WorkloadSpec::default() };
            let mut register = Operations::new(&spec);
            let mut rng = rand_chacha::ChaCha8Rng::seed_from_u64(seed);
            let mut values = BTreeSet::new();
            let mut used: BTreeMap<Key, u32> = BTreeMap::new();
            for _ in 0..n {
                let op = register.next(&ASKER, &mut rng);
                *used.entry(op.key().cloned().unwrap()).or_default() += 1;
                if let Op::Write { value, .. } | Op::Cas { new: value, .. } = &op {
                    prop_assert!(values.insert(value.clone()), "{value} was written twice");
                }
            }
            prop_assert!(used.values().all(|&u| u <= per_key));
            let last: BTreeSet<Key> = register.final_ops().iter().map(|op| op.key().cloned().unwrap()).collect();
            prop_assert!(used.keys().all(|k| last.contains(k)));
        }
    }

    #[test]
    fn a_cas_expects_what_was_seen_last() {
        let spec =
            WorkloadSpec { keys: 1, mix: Mix { read: 0, write: 0, cas: 1, delete: 0 }, ..Default::default() };
        let mut register = Operations::new(&spec);
        let mut rng = rand_chacha::ChaCha8Rng::seed_from_u64(1);
        let first = register.next(&ASKER, &mut rng);
        assert!(matches!(&first, Op::Cas { expected: Value::Nil, .. }));
        register.completed(0, &first, &Ret::Swapped { swapped: false, found: Some(Value::Int(77)) });
        assert!(matches!(register.next(&ASKER, &mut rng), Op::Cas { expected: Value::Int(77), .. }));
    }
}
