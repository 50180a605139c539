//! A line chart over throughput, as inline SVG. Pure.

use crate::report::{colour, count, scale::Scale};
use maud::{Markup, html};

const WIDTH: f64 = 360.0;
const HEIGHT: f64 = 250.0;
/// The room for labels.
const LEFT: f64 = 52.0;
const RIGHT: f64 = 18.0;
const TOP: f64 = 8.0;
const BOTTOM: f64 = 34.0;

pub(super) struct Point {
    pub(super) throughput: f64,
    pub(super) value: f64,
    /// The others are drawn hollow, at the end of a dashed line.
    pub(super) sustained: bool,
}

pub(super) struct Line {
    pub(super) name: String,
    pub(super) points: Vec<Point>,
}

pub(super) fn legend<'a>(names: impl Iterator<Item = &'a str>) -> Markup {
    html! { p.legend { @for (at, name) in names.enumerate() { span class=(format!("key {}", colour(at))) { (name) } } } }
}

/// `log` makes the axis of the values logarithmic.
pub(super) fn draw(title: &str, unit: &str, log: bool, lines: &[Line]) -> Markup {
    let all = || lines.iter().flat_map(|line| &line.points);
    let range = |values: Vec<f64>| {
        let positive = || values.iter().copied().filter(|value| *value > 0.0);
        (positive().reduce(f64::min).unwrap_or(1.0), positive().reduce(f64::max).unwrap_or(1.0))
    };
    let (slowest, fastest) = range(all().map(|point| point.throughput).collect());
    let ends = range(
        lines.iter().filter_map(|line| line.points.iter().map(|p| p.throughput).reduce(f64::max)).collect(),
    );
    // On a linear axis, a line that ends much earlier than another could not be read.
    let across = match ends.1 > 8.0 * ends.0 {
        true => Scale { low: slowest * 0.8, high: fastest * 1.2, log: true },
        false => Scale { low: 0.0, high: fastest * 1.05, log: false },
    };
    let (least, most) = range(all().map(|point| point.value).collect());
    let decade = |value: f64, round: fn(f64) -> f64| 10f64.powf(round(value.log10()));
    let up = match log {
        true => Scale {
            low: decade(least, f64::floor) * 0.999,
            high: decade(most * 1.01, f64::ceil) * 1.001,
            log,
        },
        false => Scale { low: 0.0, high: most.max(3.0) * 1.1, log },
    };
    let x = |throughput: f64| format!("{:.1}", LEFT + (WIDTH - LEFT - RIGHT) * across.place(throughput));
    let y = |value: f64| format!("{:.1}", TOP + (HEIGHT - TOP - BOTTOM) * (1.0 - up.place(value)));
    let label = |value: f64| if value >= 1.0 { count(value as u64) } else { value.to_string() };
    html! {
        figure.chart {
            figcaption { (title) ", " (unit) }
            svg viewBox=(format!("0 0 {WIDTH} {HEIGHT}")) role="img" aria-label=(format!("{title} against throughput")) {
                @for value in up.marks() {
                    line.grid x1=(LEFT) x2=(WIDTH - RIGHT) y1=(y(value)) y2=(y(value)) {}
                    text x=(LEFT - 6.0) y=(y(value)) dy="4" text-anchor="end" { (label(value)) }
                }
                @for value in across.marks() {
                    line.grid x1=(x(value)) x2=(x(value)) y1=(TOP) y2=(HEIGHT - BOTTOM) {}
                    text x=(x(value)) y=(HEIGHT - BOTTOM + 14.0) text-anchor="middle" { (label(value)) }
                }
                text x=((WIDTH + LEFT - RIGHT) / 2.0) y=(HEIGHT - 4.0) text-anchor="middle" { "successful operations per second" }
                @for (at, line) in lines.iter().enumerate() {
                    g class=(format!("series {}", colour(at))) {
                        @for (from, to) in line.points.iter().zip(line.points.iter().skip(1)) {
                            line.beyond[!to.sustained] x1=(x(from.throughput)) y1=(y(from.value)) x2=(x(to.throughput)) y2=(y(to.value)) {}
                        }
                        @for point in &line.points {
                            circle.beyond[!point.sustained] cx=(x(point.throughput)) cy=(y(point.value)) r="3" {
                                title { (format!("{}: {:.3} {unit} at {:.0}/s", line.name, point.value, point.throughput)) }
                            }
                        }
                    }
                }
            }
        }
    }
}
