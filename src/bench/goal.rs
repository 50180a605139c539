//! What a benchmark demands: latency objectives, and the rate at which they must hold. Pure.

use checkers::{
    performance::{Latency, Series},
    properties::{LatencyFrom, LatencyObjective, Span},
};
use std::str::FromStr;

#[derive(Clone, Debug, Default)]
pub(crate) struct Goal {
    pub(crate) latency: Vec<Bound>,
    /// In operations per second.
    pub(crate) rate: Option<f64>,
}

/// A limit on one percentile. A flag gives it as `p99=50ms` or `write:p99.9=1s`.
#[derive(Clone, Debug)]
pub(crate) struct Bound {
    pub(super) operation: Option<String>,
    path: Option<String>,
    from: LatencyFrom,
    /// 100 for the maximum.
    percentile: f64,
    limit: Span,
}

impl Bound {
    fn applies_to(&self, series: &Series) -> bool {
        series.f == self.operation && series.path == self.path
    }

    /// A tester that wakes late also notices responses late: most of them a little, and a few by much more.
    fn is_clearly_exceeded_by(&self, service: &Latency) -> bool {
        const MS: u64 = 1_000_000;
        [(self.percentile.min(50.0), 20 * MS), (self.percentile, 250 * MS)].into_iter().any(|(at, margin)| {
            quantile(service, 0, at / 100.0).is_some_and(|ns| ns.saturating_sub(margin) > self.limit.0)
        })
    }
}

impl FromStr for Bound {
    type Err = String;

    fn from_str(text: &str) -> Result<Bound, String> {
        let wrong = || {
            format!(
                "`{text}` is not a latency objective; write p99=50ms or write:p99=50ms, with any percentile or max"
            )
        };
        let (name, limit) = text.split_once(['=', '<']).ok_or_else(wrong)?;
        let (operation, name) = name.rsplit_once(':').map_or((None, name), |(f, name)| (Some(f), name));
        let percentile = match name.trim() {
            "max" => Some(100.0),
            "p999" => Some(99.9),
            name => name.strip_prefix('p').and_then(|number| number.parse().ok()),
        };
        Ok(Bound {
            operation: operation.map(str::to_owned),
            path: None,
            from: LatencyFrom::default(),
            percentile: percentile.filter(|at| *at > 0.0 && *at <= 100.0).ok_or_else(wrong)?,
            limit: limit.trim_start_matches('=').parse()?,
        })
    }
}

/// The bounds of an objective in a test file.
pub(super) fn bounds(o: &LatencyObjective) -> impl Iterator<Item = Bound> {
    let all = [(50.0, o.p50), (90.0, o.p90), (99.0, o.p99), (99.9, o.p999), (100.0, o.max)];
    all.into_iter().filter_map(|(percentile, limit)| {
        Some(Bound {
            operation: o.operation.clone(),
            path: o.path.clone(),
            from: o.from,
            percentile,
            limit: limit?,
        })
    })
}

/// A quantile over all requests, of which the `unserved` ones rank last. `None` if it is among those.
pub(super) fn quantile(latency: &Latency, unserved: u64, quantile: f64) -> Option<u64> {
    let among_served = quantile * (latency.count + unserved) as f64 / latency.count as f64;
    (among_served <= 1.0).then(|| latency.histogram.value_at_quantile(among_served).min(latency.max_ns))
}

impl Goal {
    /// Whether the latency objectives hold for these series, each with its unserved requests. `None` if
    /// there are no objectives, or one has no operations and no other is missed.
    pub(super) fn is_met_by(&self, measured: &[(&Series, u64)]) -> Option<bool> {
        let holds = |bound: &Bound| {
            let (series, unserved) = measured.iter().find(|(series, _)| bound.applies_to(series))?;
            let latency = if bound.from == LatencyFrom::Call { &series.service } else { &series.response };
            Some(quantile(latency, *unserved, bound.percentile / 100.0).is_some_and(|ns| ns <= bound.limit.0))
        };
        let all: Vec<Option<bool>> = self.latency.iter().map(holds).collect();
        if all.contains(&Some(false)) { Some(false) } else { all.into_iter().min()? }
    }

    /// Whether the service times alone miss an objective, so that sending requests sooner would not have helped.
    pub(super) fn is_clearly_missed_by(&self, series: &Series) -> bool {
        self.latency
            .iter()
            .any(|bound| bound.applies_to(series) && bound.is_clearly_exceeded_by(&series.service))
    }

    /// The latency objectives in words.
    pub(crate) fn words(&self) -> Option<String> {
        let each = |Bound { operation, path, from, percentile, limit }: &Bound| {
            let of: String = operation.iter().chain(path).map(|part| format!("{part} ")).collect();
            let service = if *from == LatencyFrom::Call { "service time " } else { "" };
            let name = if *percentile < 100.0 { format!("p{percentile}") } else { "max".to_owned() };
            format!("{of}{service}{name} ≤ {limit}")
        };
        Some(self.latency.iter().map(each).collect::<Vec<_>>().join(", ")).filter(|words| !words.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objectives_are_read_or_refused() {
        let words = |text: &str| Goal { latency: vec![text.parse::<Bound>().ok()?], rate: None }.words();
        assert_eq!(words("p99=50ms").unwrap(), "p99 ≤ 50ms");
        assert_eq!(words("write:p99.9<=1s").unwrap(), "write p99.9 ≤ 1s");
        assert_eq!(words("p95=1s").unwrap(), "p95 ≤ 1s");
        assert_eq!(["p101=1s", "p99", "p99=50", "50ms"].map(words), [None, None, None, None]);
    }

    #[test]
    fn a_miss_is_clear_if_no_delay_of_the_tester_explains_it() {
        let is_clear = |(usual_ms, slowest_ms): (u64, u64)| {
            let all = (0..100).map(|at| 1_000_000 * if at < 95 { usual_ms } else { slowest_ms });
            "p99=100ms".parse::<Bound>().unwrap().is_clearly_exceeded_by(&all.collect())
        };
        assert_eq!([(150, 150), (1, 3000), (105, 110), (1, 200)].map(is_clear), [true, true, false, false]);
    }

    #[test]
    fn requests_without_a_response_are_the_slowest() {
        let latency: Latency = (1..=100).collect();
        assert_eq!(
            [0, 1, 2, 100].map(|unserved| quantile(&latency, unserved, 0.99)),
            [Some(99), Some(100), None, None]
        );
        assert_eq!(quantile(&latency, 100, 0.5), Some(100));
        assert_eq!(quantile(&std::iter::empty().collect(), 0, 0.5), None);
    }
}
