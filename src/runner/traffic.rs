//! Counts the outcomes of a load over time, so that recovery from its faults can be measured. Pure.
//!
//! The history would not do: it does not say which refusals were conflicts, or when the tester itself was late.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

/// The shortest tick in nanoseconds, and the most ticks of a load.
const TICK: u64 = 20_000_000;
const TICKS: u64 = 100_000;
/// The tester has stalled if it wakes up later than this, in nanoseconds.
pub(super) const STALL: u64 = 50_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fate {
    Succeeded,
    /// A conflict, or a refusal by design.
    Declined,
    Failed,
}

/// For each tick, the number of operations with each [`Fate`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Series {
    pub(crate) sent: Vec<[u32; 3]>,
    pub(crate) ended: Vec<[u32; 3]>,
}

#[derive(Clone, Debug)]
pub(crate) struct Traffic {
    pub(crate) start_ns: u64,
    pub(crate) tick_ns: u64,
    /// By the class of the operation and the index of its node.
    pub(crate) series: BTreeMap<String, BTreeMap<usize, Series>>,
    /// The ticks in which the tester stalled.
    pub(crate) stalls: BTreeSet<usize>,
    /// When the injection of each step began. Its receipt only says when that was complete.
    pub(crate) injections: BTreeMap<usize, u64>,
    /// For spans in nanoseconds, the share of the machine's CPU time that other processes left to the run.
    pub(crate) available_cpu: Vec<(Range<u64>, f64)>,
}

impl Traffic {
    pub(crate) fn new(load: Range<u64>) -> Traffic {
        let (series, stalls, injections, available_cpu) = Default::default();
        Traffic {
            start_ns: load.start,
            tick_ns: TICK.max((load.end - load.start) / TICKS),
            series,
            stalls,
            injections,
            available_cpu,
        }
    }

    pub(crate) fn tick(&self, ns: u64) -> usize {
        (ns.saturating_sub(self.start_ns) / self.tick_ns) as usize
    }

    pub(crate) fn count(&mut self, class: &str, node: usize, during: Range<u64>, fate: Fate) {
        let (sent, ended) = (self.tick(during.start), self.tick(during.end));
        let nodes = match self.series.get_mut(class) {
            Some(nodes) => nodes,
            None => self.series.entry(class.to_owned()).or_default(),
        };
        let series = nodes.entry(node).or_default();
        for (counts, tick) in [(&mut series.sent, sent), (&mut series.ended, ended)] {
            counts.resize(counts.len().max(tick + 1), [0; 3]);
            counts[tick][fate as usize] += 1;
        }
    }

    /// When a node first served an operation that was sent at `since` or later.
    pub(super) fn first_success(&self, node: usize, since: u64) -> Option<u64> {
        let first = |series: &Series| {
            (self.tick(since)..series.sent.len())
                .find(|tick| series.sent[*tick][Fate::Succeeded as usize] > 0)
        };
        let tick = self.series.values().filter_map(|nodes| first(nodes.get(&node)?)).min()?;
        Some(self.start_ns + tick as u64 * self.tick_ns)
    }

    pub(crate) fn note_stall(&mut self, during: Range<u64>) {
        self.stalls.extend(self.tick(during.start)..self.tick(during.end));
    }
}
