//! Compares two benchmarks, curve by curve.
//!
//! Each step is one run, so there is no confidence interval: a difference counts if it exceeds a
//! margin, and for latency only if it does so at every load that is compared.

use super::{
    report::per_second,
    step::Percentiles,
    summary::{Curve, FILE, SCHEMA, Summary},
};
use crate::report::{
    columns::{WIDTH, fitted, paragraph},
    ms,
};
use anyhow::{Context, Result, bail};
use checkers::Validity;
use std::path::{Path, PathBuf};

const MARGIN: f64 = 0.1;
/// Tail latencies vary much more between equal runs.
const TAIL_MARGIN: f64 = 1.0;
/// Latencies are compared at these shares of the highest throughput that both sustained.
const LOADS: [f64; 3] = [0.25, 0.5, 0.75];

/// The results of the benchmark that a path names, if it names one.
pub(crate) fn file(path: &Path) -> Option<PathBuf> {
    let is_run = path.file_name().is_some_and(|name| name == "results.json");
    [path.join(FILE), path.to_owned()].into_iter().find(|file| file.is_file() && !is_run)
}

fn read(file: &Path) -> Result<Summary> {
    let text = std::fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
    let summary: Summary = serde_json::from_str(text.trim_start_matches('\u{feff}'))
        .with_context(|| format!("{} is not the {FILE} of a benchmark", file.display()))?;
    if summary.schema > SCHEMA {
        bail!("{} has schema {}; this version reads up to {SCHEMA}", file.display(), summary.schema);
    }
    if summary.valid != Validity::Valid {
        bail!("the benchmark in {} is {}, so its figures cannot be compared", file.display(), summary.valid);
    }
    Ok(summary)
}

/// The comparison as a table, and whether anything is slower.
pub(crate) fn files(base: &Path, new: &Path) -> Result<(String, bool)> {
    compare(&read(base)?, &read(new)?)
}

fn compare(base: &Summary, new: &Summary) -> Result<(String, bool)> {
    let partner = |old: &Curve| match (&base.curves[..], &new.curves[..]) {
        ([_], [only]) => Some(only),
        (_, all) => all.iter().find(|curve| curve.name == old.name),
    };
    let pairs: Vec<(&Curve, &Curve)> =
        base.curves.iter().filter_map(|old| Some((old, partner(old)?))).collect();
    if pairs.is_empty() {
        bail!("these benchmarks have no curve in common");
    }
    let (mut out, mut slower) = (String::new(), false);
    for (old, new) in &pairs {
        let rows = rows(old, new);
        slower |= rows.iter().any(|row| row[1] == "slower");
        out += &if old.name == new.name {
            format!("{}\n\n", old.name)
        } else {
            format!("{} against {}\n\n", old.name, new.name)
        };
        out += &fitted(&["", "verdict", "base", "new", "change"], &rows, 3, WIDTH);
        out.push('\n');
        if old.conditions != new.conditions {
            out += &paragraph(
                &format!("The conditions differ. Base: {}. New: {}.", old.conditions, new.conditions),
                "  ",
                "  ",
            );
            out.push('\n');
        }
    }
    let is_paired =
        |curve: &&Curve| pairs.iter().any(|(old, new)| old.name == curve.name || new.name == curve.name);
    for curve in base.curves.iter().chain(&new.curves).filter(|curve| !is_paired(curve)) {
        out += &format!("Only one side has the curve {}.\n", curve.name);
    }
    for (side, summary) in [("base", base), ("new", new)] {
        if summary.tribunal.as_ref().is_some_and(|build| build.speed_warning().is_some()) {
            out += &format!("The {side} benchmark was measured by an unoptimised build of Tribunal.\n");
        }
    }
    Ok((out, slower))
}

/// `costs` are the ratios of the new to the old, each above 1 where the new is worse.
fn verdict(costs: &[f64], margin: f64) -> &'static str {
    match () {
        () if costs.iter().all(|cost| *cost > 1.0 + margin) => "slower",
        () if costs.iter().all(|cost| *cost < 1.0 / (1.0 + margin)) => "faster",
        () => "inconclusive",
    }
}

fn rows(old: &Curve, new: &Curve) -> Vec<Vec<String>> {
    let row = |what: String, verdict: &str, (old, new): (f64, f64), show: &dyn Fn(f64) -> String| {
        vec![what, verdict.to_owned(), show(old), show(new), format!("{:+.0} %", (new / old - 1.0) * 100.0)]
    };
    // The lower figure is only a bound if the system was not the limit.
    let of_rates = |(before, after): (f64, f64), is_bound: fn(&Curve) -> bool| {
        if is_bound(if after < before { new } else { old }) {
            "inconclusive"
        } else {
            verdict(&[before / after], MARGIN)
        }
    };
    let mut rows = Vec::new();
    if let Some(both) = old.capacity.zip(new.capacity) {
        let verdict = of_rates(both, |curve| !curve.saturated || curve.tester_limit.is_some());
        rows.push(row("capacity, ops/s".to_owned(), verdict, both, &per_second));
    }
    if let Some((words, before)) =
        old.objective.as_ref().filter(|_| old.objective == new.objective).zip(old.best_rate)
    {
        let both = (before, new.best_rate.unwrap_or(0.0));
        let verdict = of_rates(both, |curve| {
            let next = curve.steps.iter().find(|step| Some(step.rate) > curve.best_rate);
            next.is_none_or(|step| step.tester_limit.is_some())
        });
        rows.push(row(format!("rate with {words}"), verdict, both, &per_second));
    }
    let highest = |curve: &Curve| sustained(curve).last().map_or(0.0, |(throughput, _)| *throughput);
    let loads = LOADS.map(|share| share * highest(old).min(highest(new)));
    for (at, name, margin) in [(0, "p50", MARGIN), (1, "p99", TAIL_MARGIN)] {
        let both = |load: f64| Some((load, (latency_at(old, load, at)?, latency_at(new, load, at)?)));
        let measured: Vec<(f64, (f64, f64))> = loads.into_iter().filter_map(both).collect();
        let verdict = verdict(&measured.iter().map(|(_, (old, new))| new / old).collect::<Vec<_>>(), margin);
        for (load, both) in measured {
            rows.push(row(format!("{name} at {}/s, ms", per_second(load)), verdict, both, &|ns| {
                ms(ns as u64)
            }));
        }
    }
    rows
}

fn sustained(curve: &Curve) -> Vec<(f64, &Percentiles)> {
    let steps = curve.steps.iter().filter(|step| step.counts() && step.sustained);
    steps.filter_map(|step| Some((step.throughput, step.latency.first()?))).collect()
}

/// A plotted percentile at a throughput, interpolated between the two nearest steps.
fn latency_at(curve: &Curve, load: f64, percentile: usize) -> Option<f64> {
    let all = sustained(curve);
    let above = all.iter().position(|(throughput, _)| *throughput >= load)?;
    let value = |at: usize| Some((all[at].0, all[at].1.plotted()[percentile].1? as f64));
    let ((x0, y0), (x1, y1)) = (value(above.saturating_sub(1))?, value(above)?);
    Some(if x1 > x0 { y0 + (y1 - y0) * (load - x0) / (x1 - x0) } else { y1 })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::{Goal, step::Step, summary::tests::summary};

    fn curve(capacity: f64, seconds_each: f64, tester_limit: Option<&str>) -> Summary {
        let mut steps = [0.1, 0.5, 0.9]
            .map(|share| Step::example(share * capacity, share * capacity, seconds_each))
            .to_vec();
        steps.push(Step {
            tester_limit: tester_limit.map(str::to_owned),
            ..Step::example(2.0 * capacity, capacity, 1.0)
        });
        summary(&steps, Goal::default())
    }

    #[test]
    fn less_capacity_or_more_latency_is_slower_unless_the_tester_was_the_limit() {
        let is_slower = |new: Summary| compare(&curve(1_000.0, 0.002, None), &new).unwrap().1;
        assert!(!is_slower(curve(950.0, 0.0021, None)) && !is_slower(curve(2_000.0, 0.001, None)));
        assert!(is_slower(curve(800.0, 0.002, None)) && is_slower(curve(1_000.0, 0.003, None)));
        assert!(!is_slower(curve(800.0, 0.002, Some("busy"))));
    }
}
