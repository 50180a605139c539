//! Translates a generator's keys, which count from 0, to the keys that were chosen for a run. Pure.

use crate::adapter::keys::with_keys;
use checkers::{Key, Op, Ret};
use rand::Rng;
use serde::{Deserialize, Serialize};
use workloads::{Asker, Generator};

/// The keys of a run. The default leaves a generator's keys as they are. Crash images store it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct KeyLayout {
    /// The first keys, in ascending order. They were seen to be empty.
    pub(crate) checked: Vec<i64>,
    /// The keys after those count from here, which is above all of them.
    pub(crate) rest: i64,
    /// Unique values begin above this. It is 0 unless the keys are random.
    #[serde(default)]
    pub(crate) values_above: i64,
}

impl KeyLayout {
    /// Consecutive keys that were not read.
    pub(crate) fn from(first: i64) -> KeyLayout {
        KeyLayout::new(Vec::new(), first)
    }

    pub(crate) fn new(checked: Vec<i64>, rest: i64) -> KeyLayout {
        KeyLayout { checked, rest, values_above: 0 }
    }

    pub(crate) fn is_default(&self) -> bool {
        *self == KeyLayout::default()
    }

    /// The run's key for this key of its generator.
    pub(crate) fn key(&self, index: i64) -> i64 {
        let checked = usize::try_from(index).ok().and_then(|index| self.checked.get(index));
        checked.copied().unwrap_or(self.rest + index - self.checked.len() as i64)
    }

    /// The generator's key for this key of the run.
    pub(crate) fn index(&self, key: i64) -> i64 {
        let beyond = key - self.rest + self.checked.len() as i64;
        self.checked.binary_search(&key).map_or(beyond, |index| index as i64)
    }

    /// The same without its first keys.
    pub(crate) fn skip(&self, count: usize) -> KeyLayout {
        let checked = self.checked.get(count..).unwrap_or_default().to_vec();
        KeyLayout { checked, rest: self.rest + count.saturating_sub(self.checked.len()) as i64, ..*self }
    }

    /// An operation of a generator, with the run's keys.
    pub(crate) fn place(&self, op: Op) -> Op {
        map_keys(op, |index| self.key(index))
    }

    fn unplace(&self, op: &Op) -> Op {
        map_keys(op.clone(), |key| self.index(key))
    }

    /// A generator that uses these keys. It replaces a key only while checked ones are left, if it has any.
    pub(crate) fn apply(&self, mut inner: Box<dyn Generator>) -> Box<dyn Generator> {
        if let Some(keys) = inner.keys().filter(|_| !self.checked.is_empty()) {
            keys.limit(self.checked.len() as i64);
        }
        if let Some(keys) = inner.keys().filter(|keys| keys.last_value() < self.values_above) {
            keys.skip_values(self.values_above);
        }
        if self.is_default() { inner } else { Box::new(Placed { inner, layout: self.clone() }) }
    }
}

/// The operation with each of its integer keys changed.
pub(crate) fn map_keys(op: Op, change: impl Fn(i64) -> i64) -> Op {
    with_keys(op, |key| {
        if let Key::Int(key) = key {
            *key = change(*key);
        }
    })
}

/// The integer keys of an operation.
pub(crate) fn keys_of(op: &Op) -> Vec<i64> {
    let all = std::cell::RefCell::new(Vec::new());
    map_keys(op.clone(), |key| {
        all.borrow_mut().push(key);
        key
    });
    all.into_inner()
}

struct Placed {
    inner: Box<dyn Generator>,
    layout: KeyLayout,
}

#[deny(clippy::missing_trait_methods)]
impl Generator for Placed {
    fn keys(&mut self) -> Option<&mut workloads::Keys> {
        self.inner.keys()
    }

    fn next(&mut self, asker: &Asker<'_>, rng: &mut dyn Rng) -> Op {
        self.layout.place(self.inner.next(asker, rng))
    }

    fn completed(&mut self, process: u64, op: &Op, ret: &Ret) {
        self.inner.completed(process, &self.layout.unplace(op), ret);
    }

    fn indeterminate(&mut self, op: &Op) {
        self.inner.indeterminate(&self.layout.unplace(op));
    }

    fn parting(&mut self, process: u64) -> Option<Op> {
        self.inner.parting(process).map(|op| self.layout.place(op))
    }

    fn final_ops(&self) -> Vec<Op> {
        self.inner.final_ops().into_iter().map(|op| self.layout.place(op)).collect()
    }

    fn lags(&self, op: &Op, ret: &Ret) -> bool {
        self.inner.lags(&self.layout.unplace(op), ret)
    }

    fn samples(&self) -> Vec<Op> {
        self.inner.samples().into_iter().map(|op| self.layout.place(op)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use checkers::Value;
    use std::collections::BTreeSet;
    use workloads::WorkloadSpec;

    #[test]
    fn a_load_uses_only_the_keys_that_were_seen_to_be_empty() {
        let layout = KeyLayout::new(vec![0, 2, 3, 7, 8, 9, 40], 50_000);
        for name in ["register", "set", "counter", "append", "wr", "bank"] {
            let spec = WorkloadSpec { name: name.to_owned(), ops_per_key: 3, ..WorkloadSpec::default() };
            let mut generator = layout.apply(spec.workload().generator(&spec));
            let (asker, mut rng) =
                (Asker { process: 0, node: "n1", due_ns: 0 }, crate::scenario::plan::stream(1, "keys"));
            let mut all = Vec::from_iter((0..500).map(|_| generator.next(&asker, &mut rng)));
            all.extend(generator.final_ops());
            let used = Vec::from_iter(BTreeSet::from_iter(all.iter().flat_map(keys_of)));
            assert_eq!(used, layout.checked[..if name == "bank" { 5 } else { 7 }], "{name}");
        }
    }

    #[test]
    fn keys_are_translated_back_for_the_generator() {
        let layout = KeyLayout::new(vec![4, 9], 100);
        assert_eq!([0, 1, 2, 3].map(|index| layout.key(index)), [4, 9, 100, 101]);
        assert_eq!([4, 9, 100, 101].map(|key| layout.index(key)), [0, 1, 2, 3]);
        assert_eq!([1, 3].map(|count| layout.skip(count).key(0)), [9, 101]);
        let spec = WorkloadSpec { name: "set".to_owned(), keys: 1, ..WorkloadSpec::default() };
        let mut placed = layout.apply(spec.workload().generator(&spec));
        placed.completed(0, &Op::Add { key: 4.into(), value: 7.into() }, &Ret::Done);
        let read = placed.final_ops().remove(0);
        assert_eq!(read.key(), Some(&4.into()));
        assert!(placed.lags(&read, &Ret::Value(Value::Nil)));
        assert!(!placed.lags(&read, &Ret::Value(Value::from_iter([7.into()]))));
    }
}
