//! Judges each figure, such as the median latency of writes, against its margin. Pure.

use super::{
    Margins,
    statistics::{Estimate, MIN_PAIRS, Risk, typical},
};
use serde::Serialize;

/// A p99 is well sampled if each side has this many requests, and so about five beyond it.
pub(super) const WELL_SAMPLED: u64 = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Kind {
    /// In milliseconds.
    P50,
    /// In milliseconds.
    P99,
    /// In milliseconds. It shows a slow path that has become more common, which may move neither percentile.
    Mean,
    /// The share of the requests that did not succeed.
    Errors,
    /// In successful operations per second.
    Throughput,
    /// In milliseconds per successful operation.
    Cpu,
}

impl Kind {
    /// Maps a value to a scale on which more is worse, and on which changes are differences.
    pub(super) fn cost(self, value: f64) -> f64 {
        match self {
            Kind::Errors => value,
            Kind::Throughput => -value.max(1e-3).ln(),
            _ => value.max(1e-6).ln(),
        }
    }

    /// The inverse of [`Kind::cost`].
    fn value(self, cost: f64) -> f64 {
        match self {
            Kind::Errors => cost,
            Kind::Throughput => (-cost).exp(),
            _ => cost.exp(),
        }
    }

    /// A difference of costs as a relative change, or for errors as an absolute one.
    fn change(self, difference: f64) -> f64 {
        self.value(difference) - self.value(0.0)
    }

    /// The change for the worse that a margin allows.
    fn allowed(self, margin: f64) -> f64 {
        if self == Kind::Throughput { -margin.min(1.0) } else { margin }
    }

    /// The inverse of [`Kind::change`].
    fn difference(self, change: f64) -> f64 {
        self.cost(self.value(0.0) + change)
    }

    /// A change in per cent, or for errors in percentage points, without the unit.
    pub(super) fn percent(self, change: f64) -> String {
        let steps = match self {
            Kind::Errors => 100.0,
            _ if change.abs() < 0.2 => 10.0,
            _ => 1.0,
        };
        // Adding zero turns a negative zero into a positive one.
        let percent = (100.0 * change * steps).round() / steps + 0.0;
        if percent < 1e6 { format!("{percent:+}") } else { format!("{percent:+.0e}") }
    }

    /// The same with the unit.
    pub(super) fn in_words(self, change: f64) -> String {
        self.percent(change) + if self == Kind::Errors { " pt" } else { " %" }
    }

    /// The label of this figure for some operations, such as `write p50, ms`.
    pub(super) fn label(self, subject: &str) -> String {
        let words = match self {
            Kind::P50 => "p50, ms",
            Kind::P99 => "p99, ms",
            Kind::Mean => "mean, ms",
            Kind::Errors => "errors, %",
            Kind::Throughput => "throughput, ops/s",
            Kind::Cpu => "CPU, ms/op",
        };
        format!("{subject} {words}").trim_start().to_owned()
    }
}

/// The measurements of one figure.
#[derive(Clone, Debug)]
pub(super) struct Figure {
    pub(super) name: String,
    pub(super) kind: Kind,
    /// Set if it covers all requests of one operation, and not only one node or path.
    pub(super) operation: Option<String>,
    /// One for each run, or for each batch of runs.
    pub(super) values: [Vec<f64>; 2],
    /// The requests behind them.
    pub(super) requests: [u64; 2],
    pub(super) design: Design,
}

/// How the values were obtained, which decides what follows from them.
#[derive(Clone, Copy, Debug)]
pub(super) enum Design {
    /// Values at the same index were measured one after the other. `pooled` is the figure over all runs together.
    Paired { pooled: Option<[f64; 2]> },
    /// The sides were measured at different times. If there are too few runs for an interval, `at_least` may be a
    /// part of the difference in cost that is beyond all noise.
    Independent { at_least: Option<f64> },
    /// The tester limited the measurement, so it shows nothing for certain.
    Disturbed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Verdict {
    /// Worse by more than the margin.
    Slower,
    /// Better by more than the margin.
    Faster,
    /// A regression beyond the margin is excluded.
    Ok,
    Inconclusive,
    /// Its margin is `none`.
    Ignored,
}

/// A judged figure. Changes are relative, so 0.25 is 25 % more, but absolute for errors.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Row {
    pub(super) name: String,
    pub(super) kind: Kind,
    pub(super) operation: Option<String>,
    pub(super) verdict: Verdict,
    pub(super) base: Option<f64>,
    pub(super) new: Option<f64>,
    pub(super) change: Option<f64>,
    pub(super) interval: Option<[f64; 2]>,
    pub(super) margin: Option<f64>,
    /// The figure over all runs together, if that is beyond the margin although the typical run is not.
    pub(super) pooled: Option<[f64; 2]>,
    pub(super) requests: [u64; 2],
    pub(super) values: [Vec<f64>; 2],
    /// For inconclusive pairs, how many times as many would probably decide.
    #[serde(skip)]
    pub(super) factor: Option<f64>,
}

impl Row {
    /// Its name without the unit.
    pub(super) fn subject(&self) -> &str {
        self.name.rsplit_once(", ").map_or(&self.name, |(subject, _)| subject)
    }
}

/// Judges all figures so that `risk` holds for them together.
pub(super) fn judge(figures: Vec<Figure>, margins: &Margins, risk: Risk) -> Vec<Row> {
    let risk =
        risk.for_each_of(figures.iter().filter(|figure| margins.of(figure.kind, 0.0).is_some()).count());
    figures.into_iter().map(|figure| figure.judge(margins, risk)).collect()
}

/// What the measurements say about a difference in cost.
#[derive(Default)]
struct Evidence {
    difference: Option<f64>,
    interval: Option<(f64, f64)>,
    /// See [`Row::factor`].
    factor: Option<f64>,
}

impl Figure {
    fn judge(self, margins: &Margins, risk: Risk) -> Row {
        let kind = self.kind;
        let costs =
            self.values.each_ref().map(|side| Vec::from_iter(side.iter().map(|value| kind.cost(*value))));
        let [base, new] = costs.each_ref().map(|side| typical(side));
        let margin =
            margins.of(kind, base.map_or(0.0, |cost| kind.value(cost))).map(|share| kind.allowed(share));
        let limit = margin.map_or(f64::INFINITY, |margin| kind.difference(margin));
        let unpaired =
            Evidence { difference: base.zip(new).map(|(base, new)| new - base), ..Evidence::default() };
        let (Evidence { difference, interval, factor }, pooled, at_least) = match self.design {
            Design::Paired { pooled } => (self.of_pairs(&costs, pooled, limit, risk), pooled, None),
            Design::Independent { at_least } => {
                // Trimming would hide a regression in a few runs, so the interval also covers the mean of all.
                let means = self.values.each_ref().map(|side| side.iter().sum::<f64>() / side.len() as f64);
                let interval = Estimate::between(&costs[0], &costs[1]).map(|estimate| {
                    let (low, high) = estimate.interval(risk);
                    (low, high.max(kind.cost(means[1]) - kind.cost(means[0])))
                });
                (Evidence { interval, ..unpaired }, interval.and(Some(means)), at_least)
            }
            Design::Disturbed => (unpaired, None, None),
        };
        let verdict = match (interval, at_least) {
            _ if margin.is_none() => Verdict::Ignored,
            (Some((low, _)), _) | (None, Some(low)) if low > limit => Verdict::Slower,
            _ if self.lack_of_requests() > 1.0 => Verdict::Inconclusive,
            (Some((_, high)), _) | (None, Some(high)) if high < -limit => Verdict::Faster,
            (Some((_, high)), _) if high <= limit => Verdict::Ok,
            _ => Verdict::Inconclusive,
        };
        let interval = interval.map(|(low, high)| (kind.change(low), kind.change(high)));
        Row {
            name: self.name,
            kind,
            operation: self.operation,
            verdict,
            base: base.map(|cost| kind.value(cost)),
            new: new.map(|cost| kind.value(cost)),
            change: difference.map(|difference| kind.change(difference)),
            interval: interval.map(|(one, other)| [one.min(other), one.max(other)]),
            margin,
            pooled: pooled.filter(|[base, new]| {
                kind.cost(*new) - kind.cost(*base) > limit && difference <= Some(limit)
            }),
            requests: self.requests,
            values: self.values,
            factor,
        }
    }

    fn of_pairs(
        &self,
        [base, new]: &[Vec<f64>; 2],
        pooled: Option<[f64; 2]>,
        limit: f64,
        risk: Risk,
    ) -> Evidence {
        let differences = Vec::from_iter(base.iter().zip(new).map(|(base, new)| new - base));
        let estimate = Estimate::of(&differences);
        // Trimming would hide a regression that strikes only some runs, so the interval also covers the pooled figure.
        let overall =
            pooled.map_or(f64::NEG_INFINITY, |[base, new]| self.kind.cost(new) - self.kind.cost(base));
        let upper = |factor: f64| overall + pooled.map_or(0.0, |shares| self.counting_error(shares, factor));
        let interval = estimate.filter(|_| differences.len() >= MIN_PAIRS).map(|estimate| {
            let (low, high) = estimate.interval(risk);
            (low, high.max(upper(1.0)))
        });
        // A pooled figure beyond the margin may come from one disturbance, which more runs dilute.
        let for_pooled =
            (0..10).map(|step| 2_f64.powi(step)).find(|factor| upper(*factor) <= limit).unwrap_or(2.0);
        let for_pairs = MIN_PAIRS as f64 / differences.len().max(1) as f64;
        let for_noise =
            estimate.map_or(Some(2.0 * for_pairs), |estimate| estimate.factor_to_decide(limit, risk));
        let factor =
            for_noise.map(|factor| factor.max(for_pooled).max(for_pairs).max(self.lack_of_requests()));
        Evidence { difference: typical(&differences), interval, factor }
    }

    /// By how much a share of errors may have risen unseen in `factor` times the requests. Runs without any error
    /// agree perfectly, but a few hundred requests do not exclude rare errors.
    fn counting_error(&self, [base, new]: [f64; 2], factor: f64) -> f64 {
        let requests = self.fewest_requests() * factor;
        let variance = (base * (1.0 - base) + new * (1.0 - new)) / requests;
        if self.kind == Kind::Errors { 2.0 * variance.sqrt() + 4.0 / requests } else { 0.0 }
    }

    /// How many times as many requests it needs for a pass.
    fn lack_of_requests(&self) -> f64 {
        if self.kind == Kind::P99 { WELL_SAMPLED as f64 / self.fewest_requests() } else { 0.0 }
    }

    fn fewest_requests(&self) -> f64 {
        self.requests[0].min(self.requests[1]).max(1) as f64
    }
}

/// The verdict of all rows together: `Slower`, `Inconclusive` or `Ok`.
pub(super) fn overall(rows: &[Row]) -> Verdict {
    let any = |verdict| rows.iter().any(|row| row.verdict == verdict);
    if any(Verdict::Slower) {
        Verdict::Slower
    } else if any(Verdict::Inconclusive) || !any(Verdict::Ok) && !any(Verdict::Faster) {
        Verdict::Inconclusive
    } else {
        Verdict::Ok
    }
}
