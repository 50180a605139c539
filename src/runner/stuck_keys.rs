//! Finds the keys on which writes keep failing since a fault, while those on other keys succeed. Pure.
//!
//! The share of errors does not show that for long, since the load replaces its keys.

use std::collections::BTreeMap;

/// So many failures in a row make a key suspect, if other writes have succeeded between them.
const FAILURES: usize = 2;

#[derive(Default)]
pub(crate) struct StuckKeys {
    successes: u64,
    /// The failures of each key since its last success, and the number of all successes at the last of them.
    streaks: BTreeMap<i64, (usize, u64)>,
    has_faults: bool,
    /// Whether keys got stuck before any fault too.
    is_usual: bool,
}

impl StuckKeys {
    pub(crate) fn on_fault(&mut self) {
        self.is_usual |= !self.has_faults && self.suspects().next().is_some();
        self.has_faults = true;
    }

    pub(crate) fn served(&mut self, keys: impl FnOnce() -> Vec<i64>) {
        self.successes += 1;
        if !self.streaks.is_empty() {
            for key in keys() {
                self.streaks.remove(&key);
            }
        }
    }

    /// A definite refusal may be by design, as for a sold-out product.
    pub(crate) fn refused(&mut self, keys: &[i64]) {
        self.streaks.retain(|key, _| !keys.contains(key));
    }

    /// A write has an unknown outcome.
    pub(crate) fn failed(&mut self, keys: Vec<i64>) {
        for key in keys {
            let (count, successes) = self.streaks.entry(key).or_default();
            *count += usize::from(std::mem::replace(successes, self.successes) != self.successes);
        }
    }

    pub(crate) fn suspects(&self) -> impl Iterator<Item = i64> {
        self.streaks
            .iter()
            .filter(|(_, (count, _))| !self.is_usual && *count >= FAILURES)
            .map(|(key, _)| *key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_suspect_if_it_fails_while_others_are_served() {
        let mut keys = StuckKeys::default();
        keys.served(|| vec![1]);
        keys.on_fault();
        (0..9).for_each(|_| keys.failed(vec![1, 2]));
        assert_eq!(keys.suspects().count(), 0, "an outage hits all keys");
        keys.served(|| vec![2]);
        keys.failed(vec![1]);
        assert_eq!(Vec::from_iter(keys.suspects()), [1]);
        keys.served(|| vec![1]);
        assert_eq!(keys.suspects().count(), 0);
    }
}
