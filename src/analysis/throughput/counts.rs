//! The outcomes of a load in any span of time.

use super::Fault;
use crate::{
    runner::{
        record::Record,
        traffic::{Series, Traffic},
    },
    scenario::plan::{RunPlan, stream},
};
use std::{collections::BTreeMap, ops::Range};

pub(super) use crate::runner::tally::{Tally, significant, surprise};

pub(super) type Ticks = Range<usize>;

/// Divides a span into equal parts.
pub(super) fn parts(span: &Ticks, count: usize) -> impl Iterator<Item = Ticks> + use<> {
    let (start, length) = (span.start, span.len());
    (0..count).map(move |at| start + length * at / count..start + length * (at + 1) / count)
}

/// `first`, twice that, and so on, and finally `last`.
pub(super) fn doubling(first: usize, last: usize) -> impl Iterator<Item = usize> {
    std::iter::successors(Some(first.max(1).min(last)), move |it| (*it < last).then(|| last.min(2 * it)))
}

/// Running totals, from which the tally of any span follows in constant time.
pub(super) struct Totals(Vec<Tally>);

impl Totals {
    fn new<'a>(series: impl Iterator<Item = &'a Vec<[u32; 3]>> + Clone) -> Totals {
        let mut totals = vec![Tally::default()];
        for tick in 0..series.clone().map(Vec::len).max().unwrap_or(0) {
            let counts = series.clone().filter_map(|it| Some(it.get(tick)?.map(f64::from)));
            totals.push(
                counts
                    .map(|[ok, declined, failed]| Tally { ok, declined, failed })
                    .chain([totals[tick]])
                    .sum(),
            );
        }
        Totals(totals)
    }

    pub(super) fn during(&self, span: &Ticks) -> Tally {
        let [a, b] = [span.start, span.end.max(span.start)].map(|tick| self.0[tick.min(self.0.len() - 1)]);
        Tally { ok: b.ok - a.ok, declined: b.declined - a.declined, failed: b.failed - a.failed }
    }
}

/// Operations by the time at which they were sent, and by the time at which they ended.
pub(super) struct Counts {
    pub(super) sent: Totals,
    pub(super) ended: Totals,
}

impl Counts {
    pub(super) fn new<'a>(series: impl Iterator<Item = &'a Series> + Clone) -> Counts {
        Counts {
            sent: Totals::new(series.clone().map(|it| &it.sent)),
            ended: Totals::new(series.map(|it| &it.ended)),
        }
    }
}

/// A load under faults.
pub(super) struct Load<'a> {
    pub(super) traffic: &'a Traffic,
    pub(super) all: Counts,
    /// In the order in which they were healed.
    pub(super) faults: Vec<Fault>,
    pub(super) baseline: Ticks,
    pub(super) end: usize,
    /// How many requests of the normal load were due before each tick. `None` in a closed loop.
    due: Option<Vec<f64>>,
}

impl<'a> Load<'a> {
    /// `None` if no fault was injected.
    pub(super) fn new(plan: &RunPlan, record: &Record, traffic: &'a Traffic) -> Option<Load<'a>> {
        let end = traffic.tick(record.load_end_ns.min(record.deadline_ns.unwrap_or(u64::MAX)));
        let mut by_heal = BTreeMap::new();
        for receipt in record.all_faults() {
            let Some(start) = traffic.injections.get(&receipt.step) else { continue };
            let healed = if receipt.unhealed { u64::MAX } else { receipt.end_ns };
            let during = traffic.tick(*start).min(end)..(traffic.tick(healed) + 1).min(end);
            by_heal.insert((healed, receipt.step), Fault { receipt, during, window: None });
        }
        let (mut faults, mut next) = (Vec::from_iter(by_heal.into_values()), end);
        for fault in faults.iter_mut().rev() {
            fault.window = (fault.during.end <= next).then_some(fault.during.end..next);
            next = next.min(fault.during.start);
        }
        let all = Counts::new(traffic.series.values().flat_map(BTreeMap::values));
        let due = (plan.scenario.load.rate > 0.0).then(|| due_before(plan, traffic.tick_ns, end));
        (!faults.is_empty()).then_some(Load { traffic, all, faults, baseline: 0..next, end, due })
    }

    pub(super) fn due(&self, span: &Ticks) -> Option<f64> {
        self.due.as_ref().map(|due| due[span.end.min(self.end)] - due[span.start.min(self.end)])
    }

    pub(super) fn ticks(&self, ns: u64) -> usize {
        ns.div_ceil(self.traffic.tick_ns) as usize
    }

    pub(super) fn ns(&self, ticks: usize) -> u64 {
        ticks as u64 * self.traffic.tick_ns
    }

    pub(super) fn seconds(&self, ticks: usize) -> f64 {
        self.ns(ticks) as f64 / 1e9
    }

    /// The mean share of the machine's CPU time that other processes left to the run, if it was sampled in a span.
    pub(super) fn available_cpu(&self, span: &Ticks) -> Option<f64> {
        let (mut sum, mut ticks) = (0.0, 0);
        for (during, share) in &self.traffic.available_cpu {
            let [start, end] = [during.start, during.end].map(|ns| self.traffic.tick(ns));
            let overlap = end.min(span.end).saturating_sub(start.max(span.start));
            (sum, ticks) = (sum + share * overlap as f64, ticks + overlap);
        }
        (ticks > 0).then(|| sum / ticks as f64)
    }

    /// Whether the tester stalled for over a quarter of a span.
    pub(super) fn has_stalled(&self, span: &Ticks) -> bool {
        4 * self.traffic.stalls.range(span.clone()).count() > span.len()
    }
}

/// Draws the run's arrival times again, since they include the requests that were never sent.
fn due_before(plan: &RunPlan, tick_ns: u64, end: usize) -> Vec<f64> {
    let (load, mut times) = (&plan.scenario.load, stream(plan.seed, "arrivals"));
    let (mut next, mut count) = (load.pace.gap_ns(load.rate, &mut times), 0.0);
    Vec::from_iter((0..=end as u64).map(|tick| {
        while next < tick * tick_ns {
            (next, count) = (next + load.pace.gap_ns(load.rate, &mut times), count + 1.0);
        }
        count
    }))
}
