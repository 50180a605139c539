//! A line chart, as inline SVG. Pure.

use crate::report::{colour, count, scale::Scale};
use maud::{Markup, html};

const WIDTH: f64 = 360.0;
const HEIGHT: f64 = 250.0;
/// The room for labels.
const LEFT: f64 = 52.0;
const RIGHT: f64 = 18.0;
const TOP: f64 = 8.0;
const BOTTOM: f64 = 34.0;

pub(crate) struct Point {
    pub(crate) x: f64,
    pub(crate) value: f64,
    /// The others are drawn hollow, at the end of a dashed line.
    pub(crate) solid: bool,
}

pub(crate) struct Line {
    pub(crate) name: String,
    pub(crate) points: Vec<Point>,
}

pub(crate) fn legend<'a>(names: impl Iterator<Item = &'a str>) -> Markup {
    html! { p.legend { @for (at, name) in names.enumerate() { span class=(format!("key {}", colour(at))) { (name) } } } }
}

/// The horizontal axis.
pub(crate) struct Axis {
    pub(crate) title: &'static str,
    pub(crate) scale: Scale,
    pub(crate) marks: Vec<f64>,
    pub(crate) label: fn(f64) -> String,
}

fn range(values: Vec<f64>) -> (f64, f64) {
    let positive = || values.iter().copied().filter(|value| *value > 0.0);
    (positive().reduce(f64::min).unwrap_or(1.0), positive().reduce(f64::max).unwrap_or(1.0))
}

fn label(value: f64) -> String {
    if value >= 1.0 { count(value as u64) } else { value.to_string() }
}

/// A chart over throughput.
pub(crate) fn draw(title: &str, unit: &str, log: bool, lines: &[Line]) -> Markup {
    let all = || lines.iter().flat_map(|line| &line.points);
    let (slowest, fastest) = range(all().map(|point| point.x).collect());
    let ends =
        range(lines.iter().filter_map(|line| line.points.iter().map(|p| p.x).reduce(f64::max)).collect());
    // On a linear axis, a line that ends much earlier than another could not be read.
    let scale = match ends.1 > 8.0 * ends.0 {
        true => Scale { low: slowest * 0.8, high: fastest * 1.2, log: true },
        false => Scale { low: 0.0, high: fastest * 1.05, log: false },
    };
    let axis = Axis { title: "successful operations per second", marks: scale.marks(), scale, label };
    draw_over(&axis, title, unit, log, lines)
}

/// `log` makes the axis of the values logarithmic.
pub(crate) fn draw_over(axis: &Axis, title: &str, unit: &str, log: bool, lines: &[Line]) -> Markup {
    let (least, most) = range(lines.iter().flat_map(|line| &line.points).map(|point| point.value).collect());
    let decade = |value: f64, round: fn(f64) -> f64| 10f64.powf(round(value.log10()));
    let up = match log {
        true => Scale {
            low: decade(least, f64::floor) * 0.999,
            high: decade(most * 1.01, f64::ceil) * 1.001,
            log,
        },
        false => Scale { low: 0.0, high: most.max(3.0) * 1.1, log },
    };
    let x = |at: f64| format!("{:.1}", LEFT + (WIDTH - LEFT - RIGHT) * axis.scale.place(at));
    let y = |value: f64| format!("{:.1}", TOP + (HEIGHT - TOP - BOTTOM) * (1.0 - up.place(value)));
    html! {
        figure.chart {
            figcaption { (title) ", " (unit) }
            svg viewBox=(format!("0 0 {WIDTH} {HEIGHT}")) role="img" aria-label=(format!("{title} against {}", axis.title)) {
                @for value in up.marks() {
                    line.grid x1=(LEFT) x2=(WIDTH - RIGHT) y1=(y(value)) y2=(y(value)) {}
                    text x=(LEFT - 6.0) y=(y(value)) dy="4" text-anchor="end" { (label(value)) }
                }
                @for value in axis.marks.iter().copied() {
                    line.grid x1=(x(value)) x2=(x(value)) y1=(TOP) y2=(HEIGHT - BOTTOM) {}
                    text x=(x(value)) y=(HEIGHT - BOTTOM + 14.0) text-anchor="middle" { ((axis.label)(value)) }
                }
                text x=((WIDTH + LEFT - RIGHT) / 2.0) y=(HEIGHT - 4.0) text-anchor="middle" { (axis.title) }
                @for (at, line) in lines.iter().enumerate() {
                    g class=(format!("series {}", colour(at))) {
                        @for (from, to) in line.points.iter().zip(line.points.iter().skip(1)) {
                            line.beyond[!to.solid] x1=(x(from.x)) y1=(y(from.value)) x2=(x(to.x)) y2=(y(to.value)) {}
                        }
                        @for point in &line.points {
                            circle.beyond[!point.solid] cx=(x(point.x)) cy=(y(point.value)) r="3" {
                                title { (format!("{}: {:.3} {unit} at {}", line.name, point.value, (axis.label)(point.x))) }
                            }
                        }
                    }
                }
            }
        }
    }
}
