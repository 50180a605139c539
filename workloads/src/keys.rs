//! A handful of hot keys, and values that are used once.
//!
//! ```text
//! 0 1 2 3 4     ops-per-key operations on 2     0 1 5 3 4
//! ```
//! A key that was used often is retired and a fresh one takes its place, so that judging stays
//! cheap.

use crate::{Distribution, WorkloadSpec};
use checkers::{Key, Value};
use rand::{Rng, RngExt};
use std::collections::BTreeMap;

/// The keys of a run, and its values.
#[derive(Debug)]
pub struct Keys {
    ops_per_key: u32,
    /// Keys in use, with the operations asked of each so far.
    active: Vec<(i64, u32)>,
    /// The place of each in `active`.
    places: BTreeMap<i64, usize>,
    /// The cumulative weights of the places; empty if all are equal.
    weights: Vec<f64>,
    next_key: i64,
    next_value: i64,
    /// The first key that must not be used.
    limit: i64,
    is_exhausted: bool,
    /// The keys in use that are not picked for now.
    resting: Vec<i64>,
    /// The keys in use that are not replaced for now.
    kept: Vec<i64>,
}

impl Keys {
    /// The first `spec.keys` keys.
    pub fn new(spec: &WorkloadSpec) -> Self {
        let keys = i64::from(spec.keys);
        let active = (0..keys).map(|key| (key, 0)).collect();
        let (places, weights) = ((0..keys).zip(0..).collect(), Vec::new());
        let (next_key, next_value, limit, is_exhausted) = (keys, 1, i64::MAX, false);
        Keys {
            ops_per_key: spec.ops_per_key,
            active,
            places,
            weights,
            next_key,
            next_value,
            limit,
            is_exhausted,
            resting: Vec::new(),
            kept: Vec::new(),
        }
    }

    /// Picks keys by this distribution from now on. A fresh key takes the rank of the one it replaces.
    pub fn distribute(&mut self, distribution: Distribution) {
        self.weights.clear();
        if let Distribution::Zipfian(exponent) = distribution {
            let mut sum = 0.0;
            self.weights.extend((1..=self.active.len()).map(|rank| {
                sum += (rank as f64).powf(-exponent);
                sum
            }));
        }
    }

    fn draw_place(&self, rng: &mut dyn Rng) -> usize {
        match self.weights.last() {
            None => rng.random_range(0..self.active.len()),
            Some(sum) => {
                let drawn = rng.random::<f64>() * sum;
                self.weights.partition_point(|weight| *weight < drawn)
            }
        }
    }

    /// Leaves these keys out of [`Keys::pick`] while there are others, in place of those named before.
    #[doc(hidden)]
    pub fn rest(&mut self, keys: impl Iterator<Item = i64>) {
        self.resting.clear();
        self.resting.extend(keys);
    }

    /// Lets these keys exceed their number of operations, in place of those named before.
    #[doc(hidden)]
    pub fn keep(&mut self, keys: impl Iterator<Item = i64>) {
        self.kept.clear();
        self.kept.extend(keys);
    }

    /// A key for one more operation.
    pub fn pick(&mut self, rng: &mut dyn Rng) -> i64 {
        // A skewed distribution may hardly ever draw another key.
        const DRAWS: usize = 16;
        let draws = std::iter::repeat_with(|| self.draw_place(rng)).take(DRAWS);
        let mut places = draws.chain(0..self.active.len());
        let at = places.find(|at| !self.resting.contains(&self.active[*at].0)).unwrap_or(0);
        let (key, used) = &mut self.active[at];
        let picked = *key;
        *used = used.saturating_add(1);
        if *used >= self.ops_per_key && !self.kept.contains(&picked) {
            self.replace(at);
        }
        picked
    }

    fn replace(&mut self, at: usize) {
        if self.next_key >= self.limit {
            self.is_exhausted = true;
            return;
        }
        self.places.remove(&self.active[at].0);
        self.places.insert(self.next_key, at);
        self.active[at] = (self.next_key, 0);
        self.next_key += 1;
    }

    /// Puts a fresh key in the place of one that is of no more use.
    pub(crate) fn retire(&mut self, key: i64) {
        if let Some(&at) = self.places.get(&key) {
            self.replace(at);
        }
    }

    /// Replaces every other key, so that no later write hides what a fault has done to it.
    #[doc(hidden)]
    pub fn retire_half(&mut self) {
        for at in (0..self.active.len()).step_by(2) {
            if self.active[at].1 > 0 {
                self.replace(at);
            }
        }
    }

    /// Uses only these keys from now on, also if they had been replaced. There must be at least one.
    #[doc(hidden)]
    pub fn confine(&mut self, keys: &[i64]) {
        self.active = keys.iter().map(|key| (*key, 0)).collect();
        self.places = keys.iter().copied().zip(0..).collect();
        (self.weights, self.limit) = (Vec::new(), self.next_key);
    }

    /// Uses only the keys below `limit`. Once they are used up, those in use are no longer replaced.
    #[doc(hidden)]
    pub fn limit(&mut self, limit: i64) {
        self.limit = limit;
    }

    /// Whether the limit has kept a key from being replaced.
    #[doc(hidden)]
    pub fn is_exhausted(&self) -> bool {
        self.is_exhausted
    }

    /// After how many operations a key is replaced.
    #[doc(hidden)]
    pub fn ops_per_key(&self) -> u32 {
        self.ops_per_key
    }

    /// Whether a key may be picked again.
    pub fn is_in_use(&self, key: i64) -> bool {
        self.places.contains_key(&key)
    }

    /// Every key that was ever in use.
    pub fn all(&self) -> impl Iterator<Item = Key> {
        (0..self.next_key).map(Key::Int)
    }

    /// Leaves out the values up to `last`, which an earlier run may have used in the same system.
    #[doc(hidden)]
    pub fn skip_values(&mut self, last: i64) {
        self.next_value = last + 1;
    }

    /// The last value that was used or left out.
    #[doc(hidden)]
    pub fn last_value(&self) -> i64 {
        self.next_value - 1
    }

    /// A value that no operation of this run has had.
    pub(crate) fn fresh(&mut self) -> Value {
        self.next_value += 1;
        Value::Int(self.next_value - 1)
    }
}
