//! What a benchmark demands: latency objectives, and the rate at which they must hold. Pure.

use checkers::{
    performance::{Latency, Series},
    properties::{LatencyFrom, LatencyObjective, Span},
};
use std::str::FromStr;

#[derive(Clone, Debug, Default)]
pub(crate) struct Goal {
    pub(crate) latency: Vec<LatencyObjective>,
    /// In operations per second.
    pub(crate) rate: Option<f64>,
}

/// One objective as a flag gives it: `p99=50ms` or `write:p99.9=1s`.
#[derive(Clone, Debug)]
pub(crate) struct Bound(pub(crate) LatencyObjective);

impl FromStr for Bound {
    type Err = String;

    fn from_str(text: &str) -> Result<Bound, String> {
        let wrong = || {
            format!(
                "`{text}` is not a latency objective; write p99=50ms or write:p99=50ms, with p50, p90, p99, p99.9 or max"
            )
        };
        let (name, limit) = text.split_once(['=', '<']).ok_or_else(wrong)?;
        let (operation, name) = name.rsplit_once(':').map_or((None, name), |(f, name)| (Some(f), name));
        let mut objective =
            LatencyObjective { operation: operation.map(str::to_owned), ..Default::default() };
        *match name.trim() {
            "p50" => &mut objective.p50,
            "p90" => &mut objective.p90,
            "p99" => &mut objective.p99,
            "p99.9" | "p999" => &mut objective.p999,
            "max" => &mut objective.max,
            _ => return Err(wrong()),
        } = Some(limit.trim_start_matches('=').parse()?);
        Ok(Bound(objective))
    }
}

/// The name, the quantile and the limit of each bound.
pub(super) fn bounds(o: &LatencyObjective) -> impl Iterator<Item = (&'static str, f64, Span)> {
    let all = [
        ("p50", 0.5, o.p50),
        ("p90", 0.9, o.p90),
        ("p99", 0.99, o.p99),
        ("p99.9", 0.999, o.p999),
        ("max", 1.0, o.max),
    ];
    all.into_iter().filter_map(|(name, quantile, limit)| Some((name, quantile, limit?)))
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
        let holds = |objective: &LatencyObjective| {
            let is_meant = |series: &Series| series.f == objective.operation && series.path == objective.path;
            let (series, unserved) = measured.iter().find(|(series, _)| is_meant(series))?;
            let latency =
                if objective.from == LatencyFrom::Call { &series.service } else { &series.response };
            let within = |(_, at, limit): (_, f64, Span)| {
                quantile(latency, *unserved, at).is_some_and(|ns| ns <= limit.0)
            };
            Some(bounds(objective).all(within))
        };
        let all: Vec<Option<bool>> = self.latency.iter().map(holds).collect();
        if all.contains(&Some(false)) { Some(false) } else { all.into_iter().min()? }
    }

    /// The latency objectives in words.
    pub(super) fn words(&self) -> Option<String> {
        let each = |objective: &LatencyObjective| {
            let of: String =
                objective.operation.iter().chain(&objective.path).map(|part| format!("{part} ")).collect();
            let service = if objective.from == LatencyFrom::Call { "service time " } else { "" };
            bounds(objective)
                .map(|(name, _, limit)| format!("{of}{service}{name} ≤ {limit}"))
                .collect::<Vec<_>>()
        };
        Some(self.latency.iter().flat_map(each).collect::<Vec<_>>().join(", "))
            .filter(|words| !words.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objectives_are_read_or_refused() {
        let words = |text: &str| Goal { latency: vec![text.parse::<Bound>().ok()?.0], rate: None }.words();
        assert_eq!(words("p99=50ms").unwrap(), "p99 ≤ 50ms");
        assert_eq!(words("write:p99.9<=1s").unwrap(), "write p99.9 ≤ 1s");
        assert_eq!(["p98=1s", "p99", "p99=50", "50ms"].map(words), [None, None, None, None]);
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
