//! A finding's operations and logs, as text and as HTML. Each operation has a row of its own, so none
//! is ever split or out of view.
//!
//! ```text
//!      operation  node  process  id   time, s      order
//!      w 173      n1    13       293  3.801-3.905  |-|
//!      w 212      n4    8        341  4.100-4.180  ····|-|
//!   ✗  r -> 173   n1    13       370  4.626-4.699  ········|=|
//! ```

use super::columns::{WIDTH, fitted, paragraph};
use crate::analysis::finding::{Finding, LogLine, Row};
use maud::{Markup, html};

/// The most columns of a bar in the terminal.
const BAR: usize = 24;
/// The most log lines in the terminal, apart from marks.
const LOG_LINES: usize = 6;

/// The start and end of each operation as ranks among all invocations and completions, and the
/// highest rank. Bars overlap exactly if the operations did.
fn ranks(rows: &[Row]) -> (Vec<(usize, usize)>, usize) {
    let ends = |row: &Row| [(row.call, false), (row.ret.unwrap_or(u64::MAX), true)];
    let mut events: Vec<(u64, bool)> = rows.iter().flat_map(ends).collect();
    events.sort_unstable();
    events.dedup();
    let rank = |event| events.partition_point(|other| *other < event);
    (rows.iter().map(|row| ends(row).map(rank).into()).collect(), events.len().saturating_sub(1))
}

fn seconds(ns: u64) -> String {
    format!("{:.3}", ns as f64 / 1e9)
}

/// Empty where the times of a history are only indices.
fn times(row: &Row, all: &[Row]) -> String {
    match all.iter().any(|row| row.ret.unwrap_or(row.call) >= 1_000_000) {
        true => format!("{}-{}", seconds(row.call), row.ret.map_or("?".to_owned(), seconds)),
        false => String::new(),
    }
}

fn node(row: &Row) -> Option<String> {
    let node = row.node.as_ref()?;
    Some(row.via.as_ref().map_or(node.clone(), |via| format!("{node} via {via}")))
}

fn omitted(finding: &Finding) -> Option<String> {
    (finding.omitted > 0)
        .then(|| format!("{} earlier operations are listed only in the JSON results.", finding.omitted))
}

pub(super) fn operations_text(finding: &Finding) -> String {
    let all = &finding.operations;
    let (bars, last) = ranks(all);
    let scale = (BAR / (last + 1)).min(2);
    let cells = |(row, (from, to)): (&Row, (usize, usize))| {
        let (mark, line) = if row.offending { ("✗", "=") } else { ("", "-") };
        let end = if row.ret.is_some() { '|' } else { '>' };
        let bar = (scale > 0 && all.len() > 1)
            .then(|| format!("{}|{}{end}", "·".repeat(from * scale), line.repeat((to - from) * scale - 1)));
        let node = node(row).unwrap_or_default();
        [
            mark.into(),
            row.label.clone(),
            node,
            row.process.to_string(),
            row.id.to_string(),
            times(row, all),
            bar.unwrap_or_default(),
        ]
    };
    let rows: Vec<[String; 7]> = all.iter().zip(bars).map(cells).collect();
    // A label that would wrap in its column gets whole lines instead, above its row.
    let widths = (0..7).map(|column| {
        2 + rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0).max(HEADER[column].len())
    });
    let mut out = String::new();
    if widths.sum::<usize>() <= WIDTH {
        let used: Vec<usize> =
            (0..7).filter(|column| rows.iter().any(|row| !row[*column].is_empty())).collect();
        let header: Vec<&str> = used.iter().map(|column| HEADER[*column]).collect();
        let rows: Vec<Vec<String>> =
            rows.iter().map(|row| used.iter().map(|column| row[*column].clone()).collect()).collect();
        out = fitted(&header, &rows, 0, WIDTH);
    } else {
        for (row, [mark, .., bar]) in all.iter().zip(&rows) {
            out += &paragraph(&row.label, &format!("  {mark:1} "), "        ");
            let width = if bar.is_empty() { 0 } else { last * scale + 3 };
            out += &paragraph(&describe(row, all), &format!("      {bar:width$}"), "      ");
        }
    }
    out.extend(omitted(finding).map(|note| paragraph(&note, "  ", "  ")));
    let responses = all.iter().filter_map(|row| Some(format!("{}: {}", row.id, row.response.as_ref()?)));
    let responses: String = responses.map(|text| paragraph(&text, "    ", "      ")).collect();
    if responses.is_empty() { out } else { format!("{out}\n  Raw responses, by operation id:\n{responses}") }
}

const HEADER: [&str; 7] = ["", "operation", "node", "process", "id", "time, s", "order"];

fn describe(row: &Row, all: &[Row]) -> String {
    let times = Some(times(row, all)).filter(|times| !times.is_empty()).map(|times| times + " s");
    let parts = [node(row), Some(format!("process {}, id {}", row.process, row.id)), times];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// The marks, and the lines nearest to the last operation among them.
pub(super) fn logs_text(finding: &Finding) -> String {
    let logs = &finding.logs;
    let Some(focus) = logs.iter().rfind(|line| line.source == "operation") else {
        return String::new();
    };
    let mut nearest: Vec<usize> = (0..logs.len()).filter(|i| !logs[*i].is_mark()).collect();
    nearest.sort_by_key(|i| logs[*i].time_ns.abs_diff(focus.time_ns));
    nearest.truncate(LOG_LINES);
    let shown = logs.iter().enumerate().filter(|(i, line)| line.is_mark() || nearest.contains(i));
    let line = |(_, line): (usize, &LogLine)| {
        let source = if line.is_mark() { "--" } else { &line.source };
        paragraph(&line.text, &format!("  {:>8} {source} ", seconds(line.time_ns)), &" ".repeat(14))
    };
    format!(
        "\n  Node logs on the run's clock (the HTML report has more):\n{}",
        shown.map(line).collect::<String>()
    )
}

pub(super) fn operations_html(finding: &Finding) -> Markup {
    let all = &finding.operations;
    let (bars, last) = ranks(all);
    let percent = |rank: usize| 100.0 * rank as f64 / last.max(1) as f64;
    html! {
        ol.minimal {
            @for (row, (from, to)) in all.iter().zip(bars) {
                li.offending[row.offending] data-id=(row.id) {
                    code.what {
                        @for (i, part) in row.label.split_inclusive("; ").enumerate() {
                            span { @if row.offending && i == 0 { "✗ " } (part) } " "
                        }
                    }
                    span.where { (describe(row, all)) }
                    span.track aria-hidden="true" {
                        i.open[row.ret.is_none()] style=(format!("margin-left:{:.1}%;width:{:.1}%", percent(from), percent(to - from))) {}
                    }
                    @if let Some(response) = &row.response { samp { "response: " (response) } }
                }
            }
        }
        @if all.len() > 1 {
            p.quiet { "Bars show the order of invocations and completions, not their duration. " (omitted(finding).unwrap_or_default()) }
        }
    }
}

pub(super) fn logs_html(finding: &Finding) -> Markup {
    html! {
        @if !finding.logs.is_empty() {
            details.context {
                summary { "Node logs around the violation" }
                ol.logs {
                    @for line in &finding.logs {
                        li.marked[line.is_mark()] { time { (seconds(line.time_ns)) " s" } b { (line.source) } samp { (line.text) } }
                    }
                }
            }
        }
    }
}
