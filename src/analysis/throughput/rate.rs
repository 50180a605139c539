//! Measures how far the rate of successes fell under each fault and when it returned, and judges `objectives.recovery`.

use super::{
    Fault, Findings,
    counts::{Load, Ticks, doubling, significant, surprise},
};
use crate::scenario::plan::RunPlan;
use crate::warning::Warning;
use nemesis::Span;
use serde::{Deserialize, Serialize};
use serde_json::json;

/// A rate is measured over at least so many nanoseconds, and over the time that so many successes took in the baseline.
const INTERVAL_NS: u64 = 500_000_000;
const INTERVAL_SUCCESSES: f64 = 20.0;
/// The share of the baseline at which throughput is back. A closed loop follows every change in the machine's speed.
const BACK: f64 = 0.9;
const BACK_IN_CLOSED_LOOP: f64 = 0.8;
/// A start counts as slow below this share of the rate that follows it.
const SLOW_START: f64 = 0.6;
/// One dip of this length does not undo a return.
const HICCUP_NS: u64 = 1_000_000_000;
/// Other processes may explain a lower rate if their share of the machine's CPU time has grown by this much.
const CONTENTION: f64 = 0.1;

/// What one fault did to the rate of successes. `docs/reference/results-json.md` describes the fields.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Dip {
    pub(crate) step: usize,
    pub(crate) fault: String,
    pub(crate) healed_ns: u64,
    pub(crate) window_ns: u64,
    pub(crate) baseline_per_second: Option<f64>,
    pub(crate) lowest_per_second: Option<f64>,
    pub(crate) drop: Option<f64>,
    pub(crate) outcome: Return,
    pub(crate) returned_after_ns: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Return {
    Returned,
    NotReturned,
    Overlapped,
    WindowTooShort,
    #[default]
    NoBaseline,
}

struct Rates<'a> {
    load: &'a Load<'a>,
    /// The load before the first fault, without a slow start.
    baseline: Ticks,
    /// The successes of the baseline.
    before: f64,
    /// The ticks over which one rate is measured.
    interval: usize,
    back: f64,
}

pub(super) fn judge(plan: &RunPlan, load: &Load, findings: &mut Findings) -> Vec<Dip> {
    let (wanted, rates) = (&plan.scenario.objectives.recovery, Rates::new(load));
    let dips = Vec::from_iter(load.faults.iter().map(|fault| {
        let (receipt, window_ns) = (&fault.receipt, load.ns(fault.window.as_ref().map_or(0, Ticks::len)));
        let dip = Dip {
            step: receipt.step,
            fault: receipt.fault.clone(),
            healed_ns: receipt.end_ns,
            window_ns,
            ..Dip::default()
        };
        rates.iter().fold(dip, |dip, rates| rates.measure(fault, dip))
    }));
    let Some(rates) = rates else {
        let why = "`objectives.recovery` was not measured, since too little load preceded the first fault; start the faults later";
        findings.doubts.extend((*wanted != Default::default()).then(|| why.to_owned()));
        return dips;
    };
    findings.doubts.extend(rates.lowered_baseline().filter(|_| *wanted != Default::default()));
    let faults = || load.faults.iter().zip(&dips);
    if let Some(limit) = wanted.max_drop {
        faults().for_each(|(fault, dip)| rates.judge_drop(fault, dip, limit, findings));
    }
    if let Some(limit) = wanted.throughput_within {
        let windows = faults().filter_map(|(fault, dip)| Some((fault.window.as_ref()?, dip)));
        let (measured, short): (Vec<_>, Vec<_>) = windows.partition(|(window, dip)| {
            dip.outcome == Return::Returned
                || dip.outcome == Return::NotReturned && window.len() > load.ticks(limit.ns())
        });
        for (window, dip) in &measured {
            rates.judge_return(window, dip, limit, plan.scenario.load.op_timeout, findings);
        }
        if let Some((_, first)) = short.first() {
            // Random faults are bound to follow each other closely at times.
            let is_expected = !measured.is_empty() && !plan.faults.lanes.is_empty();
            let why = format!(
                "too little fault-free load followed {} of {} heals to measure `throughput-within`, first when {}",
                short.len(),
                short.len() + measured.len(),
                first.ended(),
            );
            if is_expected {
                findings.warnings.push(Warning::less_coverage(why))
            } else {
                findings.doubts.push(why)
            }
        }
    }
    dips
}

impl Dip {
    fn ended(&self) -> String {
        format!("`{}` ended at {:.1} s", self.fault, self.healed_ns as f64 / 1e9)
    }
}

/// How many of the first values have the largest sum.
fn peak(values: impl Iterator<Item = f64>) -> usize {
    let (mut sum, mut best) = (0.0, (0.0, 0));
    for (at, value) in values.enumerate() {
        sum += value;
        if sum > best.0 {
            best = (sum, at + 1);
        }
    }
    best.1
}

/// The tick at which the rate before the first fault rose most clearly, or 0. A slow start would lower the baseline,
/// and so excuse a lasting loss.
fn end_of_warm_up(load: &Load) -> usize {
    const STEPS: usize = 16;
    let end = load.baseline.end;
    let rise = |at: usize| {
        let [early, late] = [0..at, at..end].map(|span| load.all.ended.during(&span).ok);
        let [short, long] = [0..at, at..end].map(|span| load.due(&span).unwrap_or(span.len() as f64));
        let rate = (early + late) / (short + long);
        let evidence = surprise(early, rate * short) + surprise(late, rate * long);
        let is_enough = late >= 2.0 * INTERVAL_SUCCESSES && end - at >= load.ticks(INTERVAL_NS);
        (is_enough && early * long < SLOW_START * late * short && evidence >= significant(1))
            .then_some((evidence, at))
    };
    let rises = (1..=STEPS * 3 / 4).filter_map(|step| rise(end * step / STEPS));
    rises.max_by(|a, b| a.0.total_cmp(&b.0)).map_or(0, |(_, at)| at)
}

impl<'a> Rates<'a> {
    /// `None` if the baseline is shorter than one interval.
    fn new(load: &'a Load<'a>) -> Option<Rates<'a>> {
        let baseline = end_of_warm_up(load)..load.baseline.end;
        // Successes beyond what was due are the backlog of the slow start.
        let before = load.all.ended.during(&baseline).ok.min(load.due(&baseline).unwrap_or(f64::MAX));
        let ticks = baseline.len();
        let interval = load
            .ticks(INTERVAL_NS)
            .max((INTERVAL_SUCCESSES * ticks as f64 / before.max(1.0)).ceil() as usize);
        let back = if load.due(&load.baseline).is_some() { BACK } else { BACK_IN_CLOSED_LOOP };
        (interval <= ticks).then_some(Rates { load, baseline, before, interval, back })
    }

    fn ok(&self, span: &Ticks) -> f64 {
        self.load.all.ended.during(span).ok
    }

    /// The successes that a span would have at the baseline's rate.
    fn usual(&self, span: &Ticks) -> f64 {
        self.before * span.len() as f64 / self.baseline.len() as f64
    }

    /// The same, but fewer if fewer requests happened to be due.
    fn expected(&self, span: &Ticks) -> f64 {
        let due = self.load.due(span).zip(self.load.due(&self.baseline));
        due.map_or(f64::MAX, |(now, before)| self.before * now / before).min(self.usual(span))
    }

    /// The rate in a span as a share of the baseline's, up to 1.
    fn level(&self, span: &Ticks) -> f64 {
        if self.ok(span) < self.expected(span) { self.ok(span) / self.expected(span) } else { 1.0 }
    }

    /// Whether chance cannot explain that a span is below a level, given the noise in both it and the baseline.
    fn is_below(&self, span: &Ticks, level: f64, comparisons: usize) -> bool {
        let (ok, expected) = (self.ok(span), level * self.expected(span));
        let scale = (ok + self.before) / (expected + self.before);
        let evidence = surprise(ok, scale * expected) + surprise(self.before, scale * self.before);
        ok < expected && evidence >= significant(comparisons * self.load.faults.len())
    }

    /// The part of a span, of this length, with the lowest rate.
    fn lowest(&self, span: &Ticks, length: usize) -> Ticks {
        let all = (span.start..=span.end - length).map(|start| start..start + length);
        all.min_by(|a, b| self.level(a).total_cmp(&self.level(b))).unwrap_or(span.clone())
    }

    /// After how many ticks of a window throughput was back. That is the point which best divides low intervals
    /// from normal ones, so neither a burst of backlog nor a later hiccup decides it.
    fn time_to_return(&self, window: &Ticks) -> Option<usize> {
        let starts = window.start..window.end - self.interval + 1;
        let vote =
            |start: usize| if self.level(&(start..start + self.interval)) < self.back { 1.0 } else { -1.0 };
        let low = peak(starts.clone().map(vote));
        let has_relapsed = peak(starts.clone().rev().map(vote)) > (starts.len() / 4).max(4 * self.interval)
            && self.is_below(&(window.end - window.len() / 4..window.end), self.back, 1);
        // The first normal interval may still begin with an outage.
        let ticks = (window.start + low..).take(self.interval).map(|tick| tick..tick + 1);
        let outage = peak(ticks.map(|tick| self.usual(&tick) / 2.0 - self.ok(&tick)));
        (low < starts.len() && !has_relapsed).then_some(low + outage)
    }

    /// From just before a fault until throughput was back.
    fn affected(&self, fault: &Fault, dip: &Dip) -> Ticks {
        let after = self.load.ticks(dip.returned_after_ns.unwrap_or(dip.window_ns));
        let end = fault.during.end + after;
        fault.during.start.min(end - self.interval)..end
    }

    fn measure(&self, fault: &Fault, dip: Dip) -> Dip {
        let (outcome, ticks) = match &fault.window {
            None => (Return::Overlapped, None),
            Some(window) if window.len() < self.interval => (Return::WindowTooShort, None),
            Some(window) => self
                .time_to_return(window)
                .map_or((Return::NotReturned, None), |it| (Return::Returned, Some(it))),
        };
        let dip = Dip { outcome, returned_after_ns: ticks.map(|ticks| self.load.ns(ticks)), ..dip };
        let level = self.level(&self.lowest(&self.affected(fault, &dip), self.interval));
        let baseline = self.before / self.load.seconds(self.baseline.len());
        Dip {
            baseline_per_second: Some(baseline),
            lowest_per_second: Some(level * baseline),
            drop: Some(1.0 - level),
            ..dip
        }
    }

    /// By what factor other processes lowered the CPU time available to a closed loop in `span`, compared with `other`.
    fn contention(&self, span: &Ticks, other: &Ticks) -> Option<f64> {
        let (less, more) = self.load.available_cpu(span).zip(self.load.available_cpu(other))?;
        (self.load.due(span).is_none() && more - less >= CONTENTION).then(|| less / more)
    }

    /// Notes that a span is below the `wanted` level. That is a miss unless other processes can explain it.
    fn miss(
        &self,
        (span, wanted): (&Ticks, f64),
        name: &str,
        message: String,
        dip: &Dip,
        findings: &mut Findings,
    ) {
        // The rate can fall further than the CPU time, since each wake-up also waits for a core.
        match self.contention(span, &self.baseline).filter(|factor| self.level(span) > wanted * factor.powi(2)) {
            Some(factor) => findings.doubts.push(format!(
                "{message}, but other processes left {:.0} % less CPU time than before the faults; use a quieter machine or a fixed rate",
                100.0 * (1.0 - factor)
            )),
            None => findings.miss(self.load, span, name, message, json!(dip)),
        }
    }

    /// A warning if other processes may have lowered the baseline by enough to hide a loss.
    fn lowered_baseline(&self) -> Option<String> {
        let factor = self.contention(&self.baseline, &(self.baseline.end..self.load.end))?;
        (factor < self.back).then(|| format!(
            "other processes left {:.0} % less CPU time before the first fault than after it, which can hide a loss of throughput",
            100.0 * (1.0 - factor)
        ))
    }

    fn judge_drop(&self, fault: &Fault, dip: &Dip, limit: f64, findings: &mut Findings) {
        let Some(drop) = dip.drop.filter(|drop| *drop > limit) else { return };
        let message =
            format!("throughput fell by {:.0} % ({}); `max-drop` is {limit}", 100.0 * drop, dip.ended());
        let span = self.affected(fault, dip);
        let mut lowest = doubling(self.interval, span.len()).map(|length| self.lowest(&span, length));
        match lowest.find(|part| self.is_below(part, 1.0 - limit, span.len() / part.len())) {
            Some(part) => self.miss((&part, 1.0 - limit), "max-drop", message, dip, findings),
            None => {
                findings.doubts.push(format!("{message}, but there were too few requests to rule out chance"))
            }
        }
    }

    /// A return must last: a service that flaps, or that collapses before the window ends, has not recovered.
    fn judge_lasting(&self, window: &Ticks, dip: &Dip, limit: Span, findings: &mut Findings) {
        let (bound, hiccup) = (self.load.ticks(limit.ns()), self.load.ticks(HICCUP_NS).max(self.interval));
        let lengths = doubling(bound.max(2 * hiccup), window.len().saturating_sub(bound));
        let low = Vec::from_iter(
            lengths
                .filter(|length| *length >= 2 * hiccup)
                .map(|length| window.end - length..window.end)
                .filter(|span| {
                    let worst = self.lowest(span, hiccup);
                    self.ok(span) - self.ok(&worst)
                        < self.back * (self.expected(span) - self.expected(&worst))
                }),
        );
        let message = |span: &Ticks| {
            format!(
                "throughput returned after {}, but was only {:.0} % of the baseline's in the last {:.1} s without faults",
                dip.ended(),
                100.0 * self.level(span),
                self.load.seconds(span.len()),
            )
        };
        if let Some(span) = low.iter().rfind(|span| self.is_below(span, 1.0, window.len() / self.interval)) {
            self.miss((span, self.back), "throughput-within", message(span), dip, findings);
        } else if let Some(span) = low.last().filter(|span| span.len() + bound == window.len()) {
            findings
                .doubts
                .push(format!("{}; there were too few requests to rule out chance", message(span)));
        }
    }

    fn judge_return(&self, window: &Ticks, dip: &Dip, limit: Span, timeout: Span, findings: &mut Findings) {
        let (load, took) = (self.load, dip.returned_after_ns.unwrap_or(dip.window_ns));
        if took <= limit.ns() {
            return self.judge_lasting(window, dip, limit, findings);
        }
        let late = window.start + load.ticks(limit.ns())..window.start + load.ticks(took);
        let what = if dip.outcome == Return::Returned { "returned only" } else { "had not returned" };
        let message = format!(
            "throughput {what} {:.1} s after {}; `throughput-within` is {limit}",
            took as f64 / 1e9,
            dip.ended()
        );
        let were_clients_stuck = took <= timeout.ns() + load.ns(self.interval)
            && load.all.sent.during(&(window.start..late.end)).failed == 0.0
            && load.all.ended.during(&(late.start..late.end + self.interval)).failed > 0.0;
        if were_clients_stuck {
            findings.doubts.push(format!("{message}, but clients were still waiting for earlier requests; add clients or lower `op-timeout`"));
        } else if self.is_below(&late, 1.0, window.len() / self.interval) {
            self.miss((&late, self.back), "throughput-within", message, dip, findings);
        } else {
            findings.doubts.push(format!("{message}, but there were too few requests to rule out chance"));
        }
    }
}
