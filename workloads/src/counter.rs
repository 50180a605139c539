//! The counter workload: no addition is lost, and none counts twice.
//!
//! Operations: `add k n` with n from -2 to 5, `read k`. `pn-counter` and `g-counter` are
//! Maelstrom's: one counter, whose nodes are left alone for a while before the last reads, and only
//! those count. The latter only grows.
//!
//! Judged by `counter`, or `final-counter`.

use crate::{Generator, Workload, WorkloadSpec, set::Additions};
use rand::RngExt;
use std::time::Duration;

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
        Box::new(match self.name == G_COUNTER.name {
            true => Additions::new(spec, |_, rng| rng.random_range(0..=5_i64).into()),
            false => Additions::new(spec, |_, rng| rng.random_range(-2..=5_i64).into()),
        })
    }

    fn rest(&self) -> Duration {
        if self.end { Duration::from_secs(10) } else { Duration::ZERO }
    }
}
