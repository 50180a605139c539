//! Reads the figures of a comparison from stored benchmarks, curve by curve.
//!
//! The steps of one benchmark share the state of its machine, so a whole benchmark counts as one run. With too few for
//! an interval, a change is shown only if it is larger than an allowance for noise.

use super::{
    SIDES,
    figure::{Design, Figure, Kind},
    sample::cpu_per_operation,
    stored::{Measurements, read_json},
    summary::Comparison,
};
use crate::bench::{
    report::per_second,
    step::Step,
    summary::{Curve, FILE, SCHEMA, Summary},
};
use crate::exit;
use anyhow::{Result, bail};
use checkers::Validity;
use std::path::{Path, PathBuf};

/// The factor by which the capacities of equal builds may differ if the tester was not held up.
const CAPACITY_NOISE: f64 = 4.0 / 3.0;
/// The same for a median at every rate, and for the highest rate that meets a latency objective.
const LATENCY_NOISE: f64 = 3.0;
/// Above this share of the capacity, latency mostly reflects small changes in the capacity.
const HIGHEST_LOAD: f64 = 0.75;

/// The same curve in each benchmark of each side.
type Curves<'a> = [Vec<&'a Curve>; 2];

pub(super) fn read(files: &[Vec<PathBuf>; 2], comparison: &mut Comparison) -> Result<Measurements> {
    let [base, new] =
        files.each_ref().map(|side| side.iter().map(|file| read_one(file)).collect::<Result<Vec<_>>>());
    measure(&[base?, new?], comparison)
}

fn read_one(file: &Path) -> Result<Summary> {
    if file.extension().is_some_and(|extension| extension == "yaml" || extension == "yml") {
        bail!(
            "{} is no stored result; to run two test files, write `--base system=FILE --new system=FILE`",
            file.display()
        );
    }
    let summary: Summary = read_json(file, &format!("the {FILE} of a benchmark"))?;
    if summary.schema > SCHEMA {
        bail!("{} has schema {}; this version reads up to {SCHEMA}", file.display(), summary.schema);
    }
    if summary.valid != Validity::Valid {
        bail!("the benchmark in {} is {}, so its figures cannot be compared", file.display(), summary.valid);
    }
    Ok(summary)
}

fn measure(sides: &[Vec<Summary>; 2], comparison: &mut Comparison) -> Result<Measurements> {
    let curves: Curves<'_> =
        sides.each_ref().map(|side| side.iter().flat_map(|summary| &summary.curves).collect());
    // If each side has one curve, their names need not match.
    let is_single = curves.iter().all(|side| side.iter().all(|curve| curve.name == side[0].name));
    let names = std::collections::BTreeSet::from_iter(curves.iter().flatten().map(|curve| &curve.name));
    let mut all = Measurements::default();
    for name in names.into_iter().take(if is_single { 1 } else { usize::MAX }) {
        let own: Curves<'_> = curves
            .each_ref()
            .map(|side| side.iter().copied().filter(|curve| is_single || curve.name == *name).collect());
        let (Some(base), Some(_)) = (own[0].first(), own[1].first()) else {
            match own[1].is_empty() {
                true => all.obstacles.push((exit::UNKNOWN, format!("The new side lacks the curve {name}."))),
                false => comparison.warnings.push(format!("The base lacks the curve {name}.")),
            }
            all.lacks_curve = true;
            continue;
        };
        if let Some(other) = own.iter().flatten().find(|curve| curve.conditions != base.conditions) {
            comparison.warnings.push(format!(
                "The conditions differ. Base: {}. Another: {}.",
                base.conditions, other.conditions
            ));
        }
        let prefix = if is_single { String::new() } else { format!("{name}: ") };
        add_rates(&mut all, &prefix, &own);
        add_steps(&mut all, &prefix, &own);
    }
    if all.figures.is_empty() {
        bail!("these benchmarks have no curve in common");
    }
    if all.figures.iter().any(|figure| matches!(figure.design, Design::Disturbed)) {
        comparison.warnings.push("Some figures show nothing for certain, since the tester limited a load level, a rate was not common to both sides, or the system was never saturated.".to_owned());
    }
    for (side, summaries) in SIDES.iter().zip(sides) {
        if summaries.iter().flat_map(|summary| &summary.tribunal).any(|build| build.speed_warning().is_some())
        {
            comparison
                .warnings
                .push(format!("The {side} benchmark was measured by an unoptimised build of Tribunal."));
        }
    }
    comparison.name.clone_from(&sides[0][0].name);
    comparison.conditions = format!("{} against {} stored benchmarks", sides[0].len(), sides[1].len());
    Ok(all)
}

fn each<'a>(curves: &Curves<'a>) -> impl Iterator<Item = (usize, &'a Curve)> {
    curves.iter().enumerate().flat_map(|(side, all)| all.iter().map(move |curve| (side, *curve)))
}

/// Adds the capacity, and the highest rate within the objective.
fn add_rates(all: &mut Measurements, prefix: &str, curves: &Curves<'_>) {
    // `range` gives the measured rate, and the most that it may really be.
    let mut add = |name: &str, noise: f64, range: fn(&Curve) -> Option<(f64, f64)>| {
        let ranges =
            curves.each_ref().map(|side| Vec::from_iter(side.iter().filter_map(|curve| range(curve))));
        let least_gain = |from: usize, to: usize| {
            let gains =
                ranges[from].iter().flat_map(|from| ranges[to].iter().map(|to| (to.0 / from.1 / noise).ln()));
            gains.reduce(f64::min).filter(|gain| *gain > 0.0)
        };
        let at_least = least_gain(1, 0).or(least_gain(0, 1).map(|gain| -gain));
        let is_open = ranges.iter().flatten().any(|(_, most)| most.is_infinite());
        let design =
            if is_open && at_least.is_none() { Design::Disturbed } else { Design::Independent { at_least } };
        for (side, ranges) in ranges.iter().enumerate() {
            for (rate, _) in ranges {
                all.add(format!("{prefix}{name}, ops/s"), Kind::Throughput, side, (*rate, 0)).design = design;
            }
        }
    };
    add("capacity", CAPACITY_NOISE, |curve| {
        let is_reached = curve.saturated && curve.tester_limit.is_none();
        curve.capacity.map(|capacity| (capacity, if is_reached { capacity } else { f64::INFINITY }))
    });
    let objective = &curves[0][0].objective;
    if let Some(words) =
        objective.as_ref().filter(|_| each(curves).all(|(_, curve)| curve.objective == *objective))
    {
        add(&format!("rate with {words}"), LATENCY_NOISE, |curve| {
            let next = curve.steps.iter().find(|step| Some(step.rate) > curve.best_rate);
            let failed = next.filter(|step| step.tester_limit.is_none());
            Some((curve.best_rate.unwrap_or(0.0), failed.map_or(f64::INFINITY, |step| step.rate)))
        });
    }
}

fn step_at(curve: &Curve, rate: f64) -> Option<&Step> {
    curve.steps.iter().find(|step| step.counts() && step.rate == rate)
}

/// The rates that every benchmark measured, and that the base sustained with room to spare.
fn common_rates(curves: &Curves<'_>) -> Vec<f64> {
    let is_usable = |rate: &f64| {
        each(curves).all(|(side, curve)| {
            let has_room = !curve.saturated || curve.capacity >= Some(rate / HIGHEST_LOAD);
            step_at(curve, *rate).is_some_and(|step| side == 1 || step.sustained && has_room)
        })
    };
    curves[0][0].steps.iter().map(|step| step.rate).filter(is_usable).collect()
}

fn add_steps(all: &mut Measurements, prefix: &str, curves: &Curves<'_>) {
    let (rates, first) = (common_rates(curves), all.figures.len());
    for (side, curve) in each(curves) {
        for step in rates.iter().filter_map(|rate| step_at(curve, *rate)) {
            add_step(
                all,
                &format!("{prefix}at {}/s:", per_second(step.rate)),
                side,
                step,
                step.tester_limit.is_some(),
            );
        }
        if let Some(step) = curve.steps.iter().find(|step| rates.is_empty() && step.counts()) {
            add_step(all, &format!("{prefix}at the lowest rate:"), side, step, true);
        }
    }
    let medians =
        Vec::from_iter(all.figures[first..].iter().filter(|figure| figure.kind == Kind::P50).cloned());
    for figure in all.figures[first..].iter_mut().filter(|figure| figure.kind == Kind::P50) {
        let at_all_rates = Vec::from_iter(medians.iter().filter(|other| other.operation == figure.operation));
        if at_all_rates.iter().all(|other| !matches!(other.design, Design::Disturbed)) {
            figure.design = Design::Independent { at_least: beyond_noise(&at_all_rates) };
        }
    }
}

/// The change in cost that all these latencies have in common, less the allowance for noise.
fn beyond_noise(figures: &[&Figure]) -> Option<f64> {
    let values = figures.iter().map(|figure| &figure.values);
    let changes = values.flat_map(|[base, new]| {
        base.iter().flat_map(move |base| new.iter().map(move |new| (new / base).ln()))
    });
    let (least, most) = (changes.clone().reduce(f64::min)?, changes.reduce(f64::max)?);
    Some((least - LATENCY_NOISE.ln()).max(0.0) + (most + LATENCY_NOISE.ln()).min(0.0))
}

fn add_step(all: &mut Measurements, at: &str, side: usize, step: &Step, is_disturbed: bool) {
    let ms = |ns: Option<u64>| ns.map(|ns| ns as f64 / 1e6);
    let has_operations = step.latency.iter().any(|series| series.operation.is_some());
    let mut values = Vec::new();
    for series in step
        .latency
        .iter()
        .filter(|series| series.path.is_none() && series.operation.is_some() == has_operations)
    {
        let (subject, due) = (format!("{at} {}", series.name()), series.ok.saturating_add(series.unserved));
        for (quantile, ns) in
            [(0.5, series.p50_ns), (0.9, series.p90_ns), (0.99, series.p99_ns), (0.999, series.p999_ns)]
        {
            ms(ns).into_iter().for_each(|ms| all.add_quantile(&subject, side, quantile, ms));
        }
        // A percentile among the requests without a response counts as the default timeout of `bench`.
        let [p50, p99] = [series.p50_ns, series.p99_ns].map(|ns| ms(ns).unwrap_or(10_000.0));
        let own =
            [(Kind::P50, p50), (Kind::P99, p99), (Kind::Errors, series.unserved as f64 / due.max(1) as f64)];
        values
            .extend(own.map(|(kind, value)| (kind.label(&subject), kind, Some(series.name()), (value, due))));
    }
    let cpu = step.cpu()[1].and_then(|cores| cpu_per_operation(cores, step.throughput));
    values.extend(cpu.map(|cpu| (Kind::Cpu.label(at), Kind::Cpu, None, (cpu, 0))));
    for (name, kind, operation, value) in values {
        let figure = all.add(name, kind, side, value);
        figure.operation = operation;
        if is_disturbed {
            figure.design = Design::Disturbed;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        bench::{Goal, summary::tests::summary},
        compare::{Margins, stored::conclude},
    };

    /// Steps at 50/s, at 200/s and beyond the capacity. The tester limited those in `limited`.
    fn benchmark(capacity: f64, ms: [f64; 2], limited: &[usize]) -> Summary {
        let mut steps = [(50.0, 50.0, ms[0]), (200.0, 200.0, ms[1]), (3_200.0, capacity, 1e3)]
            .map(|(rate, served, ms)| Step::example(rate, served, ms / 1e3));
        limited.iter().for_each(|at| steps[*at].tester_limit = Some("busy".to_owned()));
        summary(&steps, Goal::default())
    }

    fn compared(new: Summary, count: usize) -> Comparison {
        let mut comparison = Comparison::new("t", Default::default());
        let all = measure(&[vec![benchmark(1e3, [2.0; 2], &[]); count], vec![new; count]], &mut comparison)
            .unwrap();
        conclude(&mut comparison, all, &Margins::default());
        comparison
    }

    #[test]
    fn one_benchmark_shows_only_what_neither_noise_nor_the_tester_explains() {
        for (capacity, ms, limited, code) in [
            (800.0, [2.6, 2.6], &[][..], 0),
            (3e3, [0.2, 0.2], &[], 0),
            (650.0, [2.0, 2.0], &[], 3),
            (500.0, [2.0, 2.0], &[2], 0),
            (1e3, [4.0, 4.0], &[], 2),
            (1e3, [18.0, 2.0], &[], 2),
            (1e3, [18.0, 18.0], &[], 3),
            (1e3, [18.0, 18.0], &[0], 2),
        ] {
            assert_eq!(
                compared(benchmark(capacity, ms, limited), 1).exit_code,
                code,
                "{capacity} {ms:?} {limited:?}"
            );
        }
    }

    #[test]
    fn repeated_benchmarks_show_a_small_change_at_the_measured_rates() {
        let comparison = compared(benchmark(800.0, [2.0; 2], &[]), 6);
        assert_eq!(comparison.exit_code, 3);
        assert_eq!(
            Vec::from_iter(comparison.distributions.iter().map(|it| &*it.name)),
            ["at 200/s: all", "at 50/s: all"]
        );
    }
}
