//! A comparison as a self-contained HTML page. Pure.

use super::{
    SIDES,
    figure::{Kind, Row},
    report::{facts, notes, table},
    summary::{Comparison, Distribution},
};
use crate::{
    exit,
    report::{
        chart::{self, Axis, Line, Point},
        html, link,
        scale::Scale,
    },
    shards::record::word,
};
use maud::{Markup, html};

pub(crate) fn render(comparison: &Comparison) -> String {
    let header = html! {
        p.summary { (comparison.reason.replace('`', "")) }
        @for (label, text) in facts(comparison) { p { b { (label) ": " } (text) } }
        @for warning in &comparison.warnings { p { b { "warning: " } (warning.replace('`', "")) } }
    };
    let varies =
        |row: &&Row| row.values[0].len() > 1 && row.values.iter().flatten().any(|value| *value > 0.0);
    let by_run = Vec::from_iter(comparison.figures.iter().filter(varies).map(by_run));
    let distributions = Vec::from_iter(comparison.distributions.iter().map(distribution));
    let main = html! {
        @if !comparison.figures.is_empty() {
            section {
                h2 { "Figures" }
                (html::table(&table(comparison)))
                p.quiet { "The values are those of a typical run. Intervals and margins have the unit of the change: per cent, or percentage points for errors." }
                @for note in notes(comparison) { p { (note) } }
            }
        }
        @for (title, charts) in [("Latency distributions", distributions), ("Run by run", by_run)] {
            @if !charts.is_empty() {
                section { h2 { (title) } (chart::legend(SIDES.into_iter())) div.charts { @for chart in charts { (chart) } } }
            }
        }
        @if !comparison.runs.is_empty() {
            details open[comparison.runs.iter().any(|run| run.exit_code != exit::VALID)] {
                summary { "Runs, in order" }
                ul.files {
                    @for run in &comparison.runs {
                        li { a href=[link(run.folder.as_deref())] title=[&run.reason] { (run.side) ", seed " (run.seed) } " " (word(run.exit_code)) }
                    }
                }
            }
        }
    };
    html::shell(comparison.word(), &comparison.name, &header, &main).into_string()
}

/// Latency against percentile, on an axis that gives the tail as much room as the body.
fn distribution(Distribution { name, quantiles }: &Distribution) -> Markup {
    let nines = |quantile: f64| -(1.0 - quantile).log10();
    let axis = Axis {
        title: "percentile",
        scale: Scale { low: 0.0, high: 3.05, log: false },
        marks: [0.0, 0.5, 0.9, 0.99, 0.999].map(nines).to_vec(),
        label: |nines| format!("p{}", (1e3 * (1.0 - 10_f64.powf(-nines))).round() / 10.0),
    };
    draw(
        name,
        Kind::P50,
        &axis,
        quantiles.each_ref().map(|side| side.iter().map(|(at, ms)| (nines(*at), *ms)).collect()),
    )
}

/// The values in the order of their runs, which shows drift and disturbances.
fn by_run(row: &Row) -> Markup {
    let scale =
        Scale { low: 0.0, high: row.values[0].len().max(row.values[1].len()) as f64 + 0.5, log: false };
    let axis =
        Axis { title: "run, or batch of runs", marks: scale.marks(), scale, label: |run| run.to_string() };
    draw(
        row.subject(),
        row.kind,
        &axis,
        row.values.each_ref().map(|side| (1..).map(f64::from).zip(side.iter().copied()).collect()),
    )
}

fn draw(title: &str, kind: Kind, axis: &Axis, sides: [Vec<(f64, f64)>; 2]) -> Markup {
    let values = || sides.iter().flatten().map(|(_, value)| *value);
    let (least, most) = (values().fold(f64::INFINITY, f64::min), values().fold(0.0, f64::max));
    let (unit, factor) = match kind {
        Kind::Errors => ("%", 100.0),
        Kind::Throughput => ("ops/s", 1.0),
        _ if most < 3.0 => ("µs", 1e3),
        _ => ("ms", 1.0),
    };
    let point = |(x, value): &(f64, f64)| Point { x: *x, value: value * factor, solid: true };
    let lines = [0, 1]
        .map(|side| Line { name: SIDES[side].to_owned(), points: sides[side].iter().map(point).collect() });
    chart::draw_over(axis, title, unit, least > 0.0 && most > 10.0 * least, &lines)
}
