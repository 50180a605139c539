//! Compares two directories of stored runs or benchmarks.
//!
//! Released pipelines call this with few runs, and expect equal builds to pass. So an undecided comparison fails only
//! if a latency is much worse, or errors have clearly risen.

use super::{
    Margins,
    figure::{self, Design, Figure, Kind, Row, Verdict, WELL_SAMPLED},
    statistics::{Risk, typical},
    stored_benchmarks, stored_runs,
    summary::{Comparison, Distribution, listed},
};
use crate::{bench, exit};
use anyhow::{Context, Result, bail};
use serde::de::DeserializeOwned;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

/// Alarms need more evidence than with pairs, since the machine may have changed between the sides.
const RISK: Risk = Risk { alarm: 0.005, miss: 0.025 };
/// The rise of a latency beyond which an undecided comparison does not pass.
const MUCH_WORSE: f64 = 0.5;
/// By about so much the share of errors differs between runs under faults.
const USUAL_SPREAD: f64 = 0.03;
const RESULTS: &str = "results.json";

pub(crate) fn compare(paths: [&Path; 2], margins: &Margins) -> Result<Comparison> {
    let mut comparison = Comparison::new("comparison", paths.map(|path| path.display().to_string()));
    let mut margins = margins.clone();
    let runs = paths.map(|path| files(path, RESULTS, 3));
    let benchmarks = [0, 1].map(|side| match paths[side] {
        file if file.is_file() && !file.ends_with(RESULTS) => vec![file.to_owned()],
        // The steps of a benchmark are runs too, and a store may hold both.
        folder => files(folder, bench::summary::FILE, if runs[side].is_empty() { 2 } else { 0 }),
    });
    if let Some(missing) = paths.iter().find(|path| !path.exists()) {
        bail!("{} does not exist", missing.display());
    }
    let measurements = match benchmarks.each_ref().map(Vec::is_empty) {
        [true, true] => {
            margins.usual = 0.05;
            stored_runs::read(&runs, &mut comparison)?
        }
        [false, false] => stored_benchmarks::read(&benchmarks, &mut comparison)?,
        _ => {
            bail!("only one of the two is the result of `bench`: compare two benchmarks, or two sets of runs")
        }
    };
    conclude(&mut comparison, measurements, &margins);
    Ok(comparison)
}

pub(super) fn conclude(comparison: &mut Comparison, measurements: Measurements, margins: &Margins) {
    comparison.distributions = measurements.distributions();
    comparison.figures = figure::judge(measurements.figures, margins, RISK);
    let (code, reason) = comparison.verdict_of_figures();
    let of_all = errors_of_all(&comparison.figures);
    let more_errors =
        listed(comparison.rows(Verdict::Inconclusive).chain(&of_all).filter(|row| has_more_errors(row)));
    let much_worse = listed(comparison.rows(Verdict::Inconclusive).filter(|row| is_much_worse(row)));
    if code == exit::UNKNOWN {
        let advice =
            "To decide it, store more runs, or let `compare TEST --base … --new …` alternate the builds.";
        comparison.warnings.push(format!("{reason} {advice}"));
    }
    let is_compared = |kind: &Kind| {
        // The median of a request path is optional, since a build may no longer take that path.
        let is_needed = |row: &&Row| row.kind == *kind && (*kind != Kind::P50 || row.operation.is_some());
        let mut rows = comparison.figures.iter().filter(is_needed).peekable();
        !measurements.lacks_curve && rows.peek().is_some() && rows.all(|row| row.change.is_some())
    };
    let missing =
        Vec::from_iter(margins.required().filter(|kind| !is_compared(kind)).map(|kind| kind.label("")));
    let obstacle = measurements
        .obstacles
        .into_iter()
        .rev()
        .max_by_key(|(code, _)| (*code == exit::INVALID, *code == exit::MISSED));
    (comparison.exit_code, comparison.reason) = match code {
        _ if let Some(obstacle) = obstacle.filter(|it| it.0 == exit::INVALID || code != exit::MISSED) => {
            obstacle
        }
        exit::UNKNOWN if !more_errors.is_empty() => {
            (code, format!("Undecided, but errors have clearly risen: {more_errors}."))
        }
        exit::VALID | exit::UNKNOWN if !missing.is_empty() => (
            exit::UNKNOWN,
            format!(
                "`--margin` names a figure that these results do not have on both sides: {}.",
                missing.join("; ")
            ),
        ),
        exit::UNKNOWN if much_worse.is_empty() => (
            exit::VALID,
            "This exits with 0 only because no median or well-sampled p99 is much worse.".to_owned(),
        ),
        exit::UNKNOWN => (code, format!("Undecided, but over 1.5 times worse: {much_worse}.")),
        _ => (code, reason),
    };
}

fn is_much_worse(row: &Row) -> bool {
    let is_reliable = match row.kind {
        Kind::P50 => true,
        Kind::P99 => row.requests.iter().all(|count| *count >= WELL_SAMPLED),
        _ => false,
    };
    is_reliable && row.operation.is_some() && row.change > Some(MUCH_WORSE) && row.change > row.margin
}

/// The errors of all operations as one figure, since each operation alone may have too few requests to show a rise.
fn errors_of_all(rows: &[Row]) -> Option<Row> {
    let rows = Vec::from_iter(rows.iter().filter(|row| row.kind == Kind::Errors && row.change.is_some()));
    let ([first, others @ ..], name) = (&rows[..], Kind::Errors.label("all operations")) else { return None };
    let runs = |row: &Row| row.values.each_ref().map(Vec::len);
    if others.is_empty() || others.iter().any(|row| runs(row) != runs(first)) {
        return None;
    }
    let requests = [0, 1].map(|side| rows.iter().map(|row| row.requests[side]).sum::<u64>());
    // The base weighs both sides, so that an operation does not count less for failing.
    let weight = |row: &Row| row.requests[0] as f64 / requests[0].max(1) as f64;
    let share =
        |side: usize, run: usize| rows.iter().map(|row| weight(row) * row.values[side][run]).sum::<f64>();
    let values = [0, 1].map(|side| Vec::from_iter((0..runs(first)[side]).map(|run| share(side, run))));
    let [base, new] = values.each_ref().map(|side| side.iter().sum::<f64>() / side.len() as f64);
    let (base, new, change) = (Some(base), Some(new), Some(new - base));
    Some(Row { name, base, new, change, interval: None, pooled: None, requests, values, ..(*first).clone() })
}

/// Whether the share of errors has risen by three standard errors more than its margin.
fn has_more_errors(row: &Row) -> bool {
    let Some(margin) = row.margin.filter(|_| row.kind == Kind::Errors) else { return false };
    let runs = row.values.each_ref().map(|side| side.len() as f64);
    let [base, new] = [0, 1].map(|side| row.values[side].iter().sum::<f64>() / runs[side]);
    let squares: f64 = row.values[0].iter().map(|share| (share - base).powi(2)).sum();
    // A few runs can agree by chance, although the errors that faults cause vary with the seed.
    let of_runs = (squares / (runs[0] - 1.0).max(1.0)).max((base / 2.0).min(USUAL_SPREAD).powi(2));
    let of_requests = |share: f64, side: usize| share * (1.0 - share) / row.requests[side].max(1) as f64;
    let variance = of_runs * (1.0 / runs[0] + 1.0 / runs[1]) + of_requests(base, 0) + of_requests(new, 1);
    new - base > margin + 3.0 * variance.sqrt()
}

/// The files of this name in or below a directory. Links are not followed.
fn files(path: &Path, name: &str, depth: usize) -> Vec<PathBuf> {
    if let Some(own) =
        [path.to_owned(), path.join(name)].into_iter().find(|file| file.ends_with(name) && file.is_file())
    {
        return vec![own];
    }
    let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
    let folders = entries.filter(|entry| depth > 0 && entry.file_type().is_ok_and(|kind| kind.is_dir()));
    let mut all = Vec::from_iter(folders.flat_map(|entry| files(&entry.path(), name, depth - 1)));
    all.sort();
    all
}

/// `what` names the expected content in an error.
pub(super) fn read_json<T: DeserializeOwned>(file: &Path, what: &str) -> Result<T> {
    let text = std::fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
    serde_json::from_str(text.trim_start_matches('\u{feff}'))
        .with_context(|| format!("{} is not {what}", file.display()))
}

/// The latencies of each run in milliseconds, by the bits of their quantile, which sort like the quantile.
type Latencies = BTreeMap<u64, Vec<f64>>;

/// Collects the values of stored runs by the name of their figure.
#[derive(Default)]
pub(super) struct Measurements {
    pub(super) figures: Vec<Figure>,
    /// Whether a curve of one side was left out because the other side has none of its name.
    pub(super) lacks_curve: bool,
    /// What prevents a pass whatever the figures are, each with its exit code.
    pub(super) obstacles: Vec<(u8, String)>,
    latencies: BTreeMap<String, [Latencies; 2]>,
}

impl Measurements {
    /// Adds the value of one run with this many requests, and returns its figure.
    pub(super) fn add(
        &mut self,
        name: String,
        kind: Kind,
        side: usize,
        (value, requests): (f64, u64),
    ) -> &mut Figure {
        let at = self.figures.iter().position(|figure| figure.name == name).unwrap_or_else(|| {
            let design = Design::Independent { at_least: None };
            self.figures.push(Figure {
                name,
                kind,
                operation: None,
                values: Default::default(),
                requests: [0; 2],
                design,
            });
            self.figures.len() - 1
        });
        let figure = &mut self.figures[at];
        figure.values[side].push(value);
        figure.requests[side] = figure.requests[side].saturating_add(requests);
        figure
    }

    pub(super) fn add_quantile(&mut self, name: &str, side: usize, quantile: f64, ms: f64) {
        self.latencies.entry(name.to_owned()).or_default()[side]
            .entry(quantile.to_bits())
            .or_default()
            .push(ms);
    }

    fn distributions(&self) -> Vec<Distribution> {
        let curve = |side: &Latencies| {
            side.iter().filter_map(|(bits, all)| Some((f64::from_bits(*bits), typical(all)?))).collect()
        };
        let each = self
            .latencies
            .iter()
            .map(|(name, sides)| Distribution { name: name.clone(), quantiles: sides.each_ref().map(curve) });
        each.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    fn compared(kind: Kind, values: [&[f64]; 2], requests: u64) -> Comparison {
        let (mut all, mut comparison) = (Measurements::default(), Comparison::new("t", Default::default()));
        for (side, values) in values.into_iter().enumerate() {
            for value in values {
                all.add(kind.label("read"), kind, side, (*value, requests)).operation =
                    Some("read".to_owned());
            }
        }
        conclude(&mut comparison, all, &Margins::default());
        comparison
    }

    #[test]
    fn too_few_runs_fail_only_if_a_reliable_latency_is_much_worse() {
        for (kind, new, requests, code) in [
            (Kind::P50, [1.6; 3], 10, 2),
            (Kind::P50, [1.4; 3], 10, 0),
            (Kind::P50, [1.0, 1.0, 50.0], 10, 0),
            (Kind::P99, [6.0; 3], 200, 2),
            (Kind::P99, [6.0; 3], 100, 0),
            (Kind::Cpu, [6.0; 3], 200, 0),
        ] {
            let comparison = compared(kind, [&[1.0; 3], &new], requests);
            assert_eq!((comparison.exit_code, comparison.warnings.len()), (code, 1), "{kind:?} {new:?}");
        }
    }

    #[test]
    fn errors_that_have_clearly_risen_prevent_a_pass_with_few_runs() {
        let cases: [(&[f64], &[f64], u8); 7] = [
            (&[0.0; 3], &[0.32; 3], 2),
            (&[0.0; 3], &[0.05; 3], 2),
            (&[0.0; 3], &[0.0, 0.0, 0.3], 2),
            (&[0.1, 0.12, 0.14], &[0.3, 0.32, 0.34], 2),
            (&[0.0; 3], &[0.0, 0.01, 0.02], 0),
            (&[0.02, 0.1, 0.05], &[0.12, 0.08, 0.11], 0),
            (&[0.02], &[0.06], 0),
        ];
        for (base, new, code) in cases {
            assert_eq!(compared(Kind::Errors, [base, new], 300).exit_code, code, "{base:?} to {new:?}");
        }
    }

    #[test]
    fn errors_that_have_risen_a_little_in_every_operation_prevent_a_pass() {
        for (operations, code) in [(&["read"][..], 0), (&["read", "write", "cas"], 2)] {
            let (mut all, mut comparison) =
                (Measurements::default(), Comparison::new("t", Default::default()));
            for (name, (side, share)) in operations.iter().flat_map(|it| [(it, (0, 0.0)), (it, (1, 0.08))]) {
                all.add(Kind::Errors.label(name), Kind::Errors, side, (share, 100));
            }
            conclude(&mut comparison, all, &Margins::default());
            assert_eq!(comparison.exit_code, code, "{}", comparison.reason);
        }
    }

    #[test]
    fn a_margin_for_a_figure_that_one_side_lacks_prevents_a_pass() {
        for (margin, new_ms, code) in [
            ("p50=9%", 1.0, 0),
            ("9%", 1.0, 0),
            ("cpu=none", 1.0, 0),
            ("cpu=9%", 1.0, 2),
            ("mean=9%", 1.0, 2),
            ("cpu=9%", 2.0, 3),
        ] {
            let (mut all, mut comparison) =
                (Measurements::default(), Comparison::new("t", Default::default()));
            for (kind, side, ms) in
                [(Kind::P50, 0, 1.0), (Kind::P50, 1, new_ms), (Kind::Cpu, 1, 1.0)].repeat(8)
            {
                all.add(kind.label("read"), kind, side, (ms, 100)).operation = Some("read".to_owned());
            }
            for side in 0..2 {
                all.add(Kind::Cpu.label("another test"), Kind::Cpu, side, (1.0, 100));
            }
            conclude(&mut comparison, all, &Margins::new(&[margin.parse().unwrap()]).unwrap());
            assert_eq!(comparison.exit_code, code, "{margin}: {}", comparison.reason);
        }
    }

    #[test]
    fn one_slow_run_among_many_is_not_trimmed_away() {
        let words = [1.0, 3.0]
            .map(|ms| compared(Kind::P50, [&[1.0; 8], &[1.0, 1.0, ms, 1.0, 1.0, 1.0, 1.0, 1.0]], 100).word());
        assert_eq!(words, ["VALID", "UNDECIDED"]);
    }

    #[test]
    fn ten_runs_with_stalls_keep_both_risks_and_show_a_quarter_more() {
        let rng = &mut ChaCha8Rng::seed_from_u64(1);
        let mut runs = |ms: f64| {
            [ms; 10].map(|ms| {
                let noise: f64 = (0..4).map(|_| rng.random_range(-0.04..0.04)).sum();
                ms * (1.0 + noise) * if rng.random_ratio(1, 50) { 3.0 } else { 1.0 }
            })
        };
        let mut count = |verdict: Verdict, ms: f64| {
            (0..400)
                .filter(|_| compared(Kind::P50, [&runs(1.0), &runs(ms)], 100).figures[0].verdict == verdict)
                .count()
        };
        let (alarms, misses, found) =
            (count(Verdict::Slower, 1.1), count(Verdict::Ok, 1.101), count(Verdict::Slower, 1.25));
        assert!(alarms <= 20 && misses <= 20 && found >= 360, "{alarms}, {misses} and {found} of 400");
    }
}
