//! Turns pairs of runs into figures, and says when a comparison may stop. Pure.
//!
//! Stopping at the first interval that happens to clear the margin would multiply the risk of a wrong verdict. Half of
//! that risk is therefore divided among a fixed series of early checks, and half is kept for the end of the budget.

#[cfg(all(test, feature = "slow-tests"))]
mod tests;

use super::{
    Margins,
    figure::{self, Design, Figure, Kind, Row, Verdict},
    sample::{Requests, Sample},
    statistics::{MIN_PAIRS, Risk},
    summary::Distribution,
};
use rand::{SeedableRng, seq::SliceRandom};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeSet;

/// The probability of a false alarm, and that of passing a regression. It is below the promised 5 % because the
/// intervals are approximate.
const RISK: f64 = 0.04;
/// A regression that strikes only some runs needs a chance to show.
const MIN_PAIRS_FOR_EARLY_PASS: usize = 14;

pub(super) type Pair = [Sample; 2];

/// The order of the sides in the pair with this number. Each side is first in two of every four pairs, since going
/// first may matter. Which two is random, so that a periodic load does not keep hitting one side.
pub(super) fn order(seed: u64, pair: usize) -> [usize; 2] {
    let (mut block, mut rng) = ([[0, 1], [0, 1], [1, 0], [1, 0]], ChaCha8Rng::seed_from_u64(seed));
    rng.set_stream((pair / block.len()) as u64);
    block.shuffle(&mut rng);
    block[pair % block.len()]
}

/// The rows, if these pairs decide the comparison before its budget ends.
pub(super) fn early(pairs: &[Pair], margins: &Margins) -> Option<Vec<Row>> {
    let rows = figure::judge(figures(pairs), margins, Risk::both(early_risk(pairs.len())?));
    match figure::overall(&rows) {
        Verdict::Slower => Some(rows),
        Verdict::Ok if pairs.len() >= MIN_PAIRS_FOR_EARLY_PASS => Some(rows),
        _ => None,
    }
}

/// The rows at the end of the budget.
pub(super) fn last(pairs: &[Pair], margins: &Margins) -> Vec<Row> {
    figure::judge(figures(pairs), margins, Risk::both(RISK / 2.0))
}

/// How many times as many pairs would probably decide. `None` if a change is too close to its margin.
pub(super) fn factor_to_decide(rows: &[Row]) -> Option<f64> {
    let mut open = rows.iter().filter(|row| row.verdict == Verdict::Inconclusive);
    let looks_worse =
        |row: &&Row| row.change.zip(row.margin).is_some_and(|(change, margin)| change / margin > 1.0);
    // One figure can show a regression, but a pass needs all of them.
    let to_show = open.clone().filter(looks_worse).filter_map(|row| row.factor).reduce(f64::min);
    let factor = to_show.or_else(|| open.try_fold(1.0, |most, row| Some(row.factor?.max(most))))?;
    // The noise is itself estimated from few runs, and a budget that is not needed is not used.
    Some(2.0 * factor)
}

/// The risk of the check after this many pairs, if there is one: after 5, 7, 10, 14, 20 and so on.
fn early_risk(pairs: usize) -> Option<f64> {
    let checks =
        (0..).map(|check| (MIN_PAIRS as f64 * std::f64::consts::SQRT_2.powi(check)).round() as usize);
    let check = checks.take_while(|after| *after <= pairs).position(|after| after == pairs)? as f64;
    Some(RISK / 2.0 * 4.0 / ((check + 4.0) * (check + 5.0)))
}

fn operations(pairs: &[Pair]) -> BTreeSet<&String> {
    pairs.iter().flatten().flat_map(|sample| sample.operations.keys()).collect()
}

fn pooled(pairs: &[Pair], operation: &str) -> [Requests; 2] {
    [0, 1].map(|side| {
        let mut all = Requests::default();
        pairs.iter().filter_map(|pair| pair[side].operations.get(operation)).for_each(|one| all.add(one));
        all
    })
}

fn figures(pairs: &[Pair]) -> Vec<Figure> {
    let mut all = Vec::new();
    for operation in operations(pairs) {
        let pooled = pooled(pairs, operation);
        all.extend(
            [Kind::P50, Kind::P99, Kind::Mean, Kind::Errors]
                .map(|kind| of_operation(pairs, operation, &pooled, kind)),
        );
    }
    all.extend(of_runs(pairs, "", Kind::Throughput, |sample| Some(sample.throughput)));
    all.extend(of_runs(pairs, "", Kind::Cpu, |sample| sample.node_cpu));
    all.extend(of_runs(pairs, "client", Kind::Cpu, |sample| sample.client_cpu));
    all
}

/// Consecutive pairs form batches if one run has too few requests for the figure.
fn of_operation(pairs: &[Pair], operation: &str, all: &[Requests; 2], kind: Kind) -> Figure {
    let value = |requests: &Requests| match kind {
        Kind::P50 => requests.quantile(0.5),
        Kind::P99 => requests.quantile(0.99),
        Kind::Mean => requests.mean(),
        _ => requests.error_share(),
    };
    let both = |[base, new]: &[Requests; 2]| value(base).zip(value(new));
    let requests = all.each_ref().map(|side| if kind == Kind::Errors { side.due } else { side.timed() });
    let per_batch = if kind == Kind::P99 { 50 } else { 5 };
    let batches = pairs.len().min((requests[0].min(requests[1]) / per_batch) as usize).max(1);
    let of_batch = |at: usize| match &pairs[at * pairs.len() / batches..(at + 1) * pairs.len() / batches] {
        [[base, new]] => value(base.operations.get(operation)?).zip(value(new.operations.get(operation)?)),
        several => both(&pooled(several, operation)),
    };
    let (base, new) = (0..batches).filter_map(of_batch).unzip();
    Figure {
        name: kind.label(operation),
        kind,
        operation: Some(operation.to_owned()),
        values: [base, new],
        requests,
        design: Design::Paired { pooled: both(all).map(Into::into) },
    }
}

fn of_runs(pairs: &[Pair], subject: &str, kind: Kind, value: fn(&Sample) -> Option<f64>) -> Option<Figure> {
    let (base, new): (Vec<f64>, Vec<f64>) =
        pairs.iter().filter_map(|[base, new]| value(base).zip(value(new))).unzip();
    let pooled = Some([&base, &new].map(|side| side.iter().sum::<f64>() / side.len() as f64));
    let requests = [0, 1]
        .map(|side| pairs.iter().flat_map(|pair| pair[side].operations.values()).map(Requests::timed).sum());
    (!base.is_empty()).then(|| Figure {
        name: kind.label(subject),
        kind,
        operation: None,
        values: [base, new],
        requests,
        design: Design::Paired { pooled },
    })
}

/// The latencies of each operation over all runs.
pub(super) fn distributions(pairs: &[Pair]) -> Vec<Distribution> {
    const QUANTILES: [f64; 14] =
        [0.01, 0.1, 0.3, 0.5, 0.7, 0.8, 0.9, 0.95, 0.97, 0.98, 0.99, 0.995, 0.998, 0.999];
    let curve = |all: Requests| QUANTILES.iter().filter_map(|at| Some((*at, all.quantile(*at)?))).collect();
    let of = |name: &String| Distribution { name: name.clone(), quantiles: pooled(pairs, name).map(curve) };
    operations(pairs).into_iter().map(of).collect()
}
