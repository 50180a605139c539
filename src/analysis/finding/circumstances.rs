//! Where and when an anomaly happened: its nodes, the faults at the time, and the logs around it.
//! These coincide with it; none is claimed to be its cause.

use super::{Row, Run};
use crate::runner::log_times;
use checkers::Anomaly;
use nemesis::{AnyKind, Receipt};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, sync::LazyLock};

/// Log lines of each node, on each side of the anomaly.
const LINES: usize = 8;
/// How far from the anomaly they may be, in nanoseconds.
const MARGIN: u64 = 5_000_000_000;
const NAMED_FAULTS: usize = 3;

/// The first and the last moment of an anomaly.
type Span = (u64, u64);

/// A fault that was injected.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Interval {
    kind: String,
    on: String,
    start_ns: u64,
    end_ns: u64,
    error: Option<String>,
}

impl From<Receipt<AnyKind>> for Interval {
    fn from(Receipt { kind, on, start_ns, end_ns, error, .. }: Receipt<AnyKind>) -> Self {
        Interval { kind: kind.name().to_owned(), on, start_ns, end_ns, error }
    }
}

impl Interval {
    fn happened(&self) -> bool {
        self.end_ns > self.start_ns && self.error.is_none()
    }

    pub(super) fn cut_power(&self) -> bool {
        matches!(self.kind.as_str(), "power-failure" | "torn-write")
    }

    /// When it began, if it ends a node's process.
    pub(super) fn crash(&self) -> Option<u64> {
        const CRASHES: [&str; 7] =
            ["kill", "stop", "restart", "power-failure", "torn-write", "wipe", "delete-pod"];
        (self.error.is_none() && CRASHES.contains(&self.kind.as_str())).then_some(self.start_ns)
    }

    /// A clause such as `n1 was isolated`.
    fn state(&self) -> String {
        let Interval { kind, on, .. } = self;
        let subject = |nodes: &str| {
            format!("{} {}", list(nodes.split(' ')), if nodes.contains(' ') { "were" } else { "was" })
        };
        match (kind.as_str(), on.split_once(" | ")) {
            ("partition", Some(("clients", nodes))) => format!("{} cut off from the clients", subject(nodes)),
            ("partition", Some((a, b))) => match (a.contains(' '), b.contains(' ')) {
                (false, true) => format!("{a} was isolated"),
                (true, false) => format!("{b} was isolated"),
                _ => format!("the network was partitioned ({on})"),
            },
            ("partition", None) => format!("the network was partially partitioned ({})", printable(on, 60)),
            ("kill" | "stop" | "power-failure" | "torn-write", _) => format!("{} down ({kind})", subject(on)),
            ("pause", _) => format!("{} paused", subject(on)),
            _ => format!("the fault {kind} was active on {on}"),
        }
    }
}

/// A line of a node's log, or a mark between such lines.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct LogLine {
    pub(crate) time_ns: u64,
    /// A node, `fault` or `operation`.
    pub(crate) source: String,
    pub(crate) text: String,
}

impl LogLine {
    pub(crate) fn is_mark(&self) -> bool {
        matches!(self.source.as_str(), "fault" | "operation")
    }
}

/// Text from the system under test on one line of at most `most` characters.
pub(super) fn printable(text: &str, most: usize) -> String {
    let escape = |c: char| if c.is_control() { c.escape_default().collect() } else { c.to_string() };
    let cut = text.chars().nth(most).map(|_| "…".to_owned());
    text.trim_end().chars().take(most).map(escape).chain(cut).collect()
}

fn seconds(ns: u64) -> String {
    format!("{:.1} s", ns as f64 / 1e9)
}

/// `a`, `a and b`, `a, b and c`.
fn list<S: AsRef<str>>(items: impl IntoIterator<Item = S>) -> String {
    let mut all: Vec<String> = items.into_iter().map(|item| item.as_ref().to_owned()).collect();
    let last = all.pop().unwrap_or_default();
    if all.is_empty() { last } else { format!("{} and {last}", all.join(", ")) }
}

fn when((from, to): Span) -> String {
    let (from, to) = (seconds(from), seconds(to));
    if from == to { format!("at {to}") } else { format!("between {from} and {to}") }
}

fn span(row: &Row) -> Span {
    (row.call, row.ret.unwrap_or(row.call))
}

/// The faults that overlap any of the spans, or else the nearest one: for lost writes the next, and
/// otherwise the last.
fn during(faults: Option<&[Interval]>, spans: &[Span], look_ahead: bool) -> String {
    let Some(faults) = faults else { return String::new() };
    let faults = || faults.iter().filter(|fault| fault.happened());
    let overlap = |fault: &Interval, (from, to): &Span| fault.start_ns <= *to && *from <= fault.end_ns;
    let active: BTreeSet<String> =
        faults().filter(|fault| spans.iter().any(|span| overlap(fault, span))).map(Interval::state).collect();
    if !active.is_empty() {
        let covered = spans.iter().filter(|span| faults().any(|fault| overlap(fault, span))).count();
        let share = if covered < spans.len() { format!("{covered} of them ") } else { String::new() };
        let more = (active.len() > NAMED_FAULTS).then(|| "other faults were active".to_owned());
        return format!(", {share}while {}", list(active.into_iter().take(NAMED_FAULTS).chain(more)));
    }
    let end = spans.iter().map(|span| span.1).max().unwrap_or(0);
    let next = faults().filter(|fault| look_ahead && fault.start_ns > end).min_by_key(|fault| fault.start_ns);
    let last = faults().filter(|fault| fault.end_ns < end).max_by_key(|fault| fault.end_ns);
    match (next, last) {
        (Some(next), _) => {
            format!(", with no fault active; {} from {}", next.state(), seconds(next.start_ns))
        }
        (None, Some(last)) => {
            format!(", with no fault active; {} until {}", last.state(), seconds(last.end_ns))
        }
        (None, None) => ", with no fault active".to_owned(),
    }
}

fn nodes(rows: &[Row]) -> BTreeSet<&str> {
    rows.iter().filter_map(|row| row.node.as_deref()).collect()
}

/// The headline of one anomaly. Without `faults` the history is not from one of our runs, and its
/// times may be mere indices.
pub(super) fn of_one(
    title: &str,
    anomaly: &Anomaly,
    rows: &[Row],
    faults: Option<&[Interval]>,
) -> (String, Option<Span>) {
    let offender = rows.iter().find(|row| row.offending);
    let mut text = title.to_owned();
    if let Some(key) = anomaly.details.get("key").filter(|key| !key.is_null()) {
        text += &format!(" on key {}", printable(&key.to_string(), 60));
    }
    if let Some(node) = offender.and_then(|row| row.node.as_deref()).or(anomaly.details["node"].as_str()) {
        let others = list(nodes(rows).into_iter().filter(|other| *other != node));
        text += &if others.is_empty() {
            format!(" at {node}")
        } else {
            format!(" at {node} (also involving {others})")
        };
    }
    let sampled = anomaly.details["times_ns"]
        .as_array()
        .and_then(|times| times.iter().filter_map(|time| time.as_u64()).max());
    let span = offender.map(span).or(sampled.map(|time| (time, time)));
    if let Some(span) = span.filter(|_| faults.is_some()) {
        text += &format!(", {} into the run{}", seconds(span.1), during(faults, &[span], false));
    }
    (text, span)
}

/// The headline of all lost writes together.
pub(super) fn of_lost(writes: &[Row], certain: bool, faults: Option<&[Interval]>) -> (String, Option<Span>) {
    let spans: Vec<Span> = writes.iter().map(span).collect();
    let whole = spans.iter().copied().reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)));
    let (several, nodes) = (writes.len() > 1, nodes(writes));
    let lost = if certain { "lost" } else { "lost or taken by a dequeue of unknown outcome" };
    let mut text = format!("{} acknowledged write{} {lost}", writes.len(), if several { "s" } else { "" });
    if !nodes.is_empty() {
        text += &format!(", {}at {}", if several && nodes.len() == 1 { "all " } else { "" }, list(nodes));
    }
    if let Some(whole) = whole.filter(|_| faults.is_some()) {
        text += &format!(" {}{}", when(whole), during(faults, &spans, true));
    }
    (text, whole)
}

/// The nodes' log lines around the end of a span, with faults and operations marked.
pub(super) fn logs(run: &Run<'_>, (from, to): Span, rows: &[Row]) -> Vec<LogLine> {
    static COLOUR: LazyLock<regex::Regex> =
        LazyLock::new(|| regex::Regex::new("\x1b\\[[0-9;]*m").expect("it is valid"));
    // A write may be lost at any time before the read that misses it.
    let last = rows.iter().map(|row| span(row).1).fold(to, u64::max);
    let within = from.saturating_sub(MARGIN)..=last.saturating_add(MARGIN);
    let line = |time_ns, source: &str, text: &str| LogLine {
        time_ns,
        source: source.to_owned(),
        text: printable(text, 300),
    };
    let mut lines = Vec::new();
    let Some(directory) = run.directory else { return lines };
    // The names may come from a stored history.
    for node in run.nodes.iter().filter(|node| !node.contains('/')) {
        let found = log_times::around(&directory.join(format!("nodes/{node}.log")), to, &within, LINES);
        lines.extend(
            found.into_iter().flatten().map(|(time, text)| line(time, node, &COLOUR.replace_all(&text, ""))),
        );
    }
    if lines.is_empty() {
        return lines;
    }
    let near = |fault: &&Interval| {
        fault.happened() && fault.start_ns <= *within.end() && fault.end_ns >= *within.start()
    };
    for Interval { kind, on, start_ns, end_ns, .. } in run.faults.iter().rev().filter(near).take(LINES) {
        lines.push(line(*start_ns, "fault", &format!("{kind} starts: {on}")));
        lines.push(line(*end_ns, "fault", &format!("{kind} ends: {on}")));
    }
    for row in rows.iter().rev().filter(|row| within.contains(&span(row).1)).take(LINES) {
        let mark = if row.offending { "✗ " } else { "" };
        lines.push(line(span(row).1, "operation", &format!("{mark}{}", printable(&row.label, 60))));
    }
    lines.sort_by_key(|line| line.time_ns);
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    #[test]
    fn lost_writes_are_summarised_with_the_faults_that_they_overlap() {
        let write = |&(node, ms): &(&str, u64)| Row {
            id: 0,
            label: String::new(),
            process: 0,
            node: Some(node.into()),
            via: None,
            call: ms * MS,
            ret: Some(ms * MS + 1),
            offending: false,
            response: None,
        };
        let cut = Interval {
            kind: "partition".into(),
            on: "n1 | n2 n3".into(),
            start_ns: 3000 * MS,
            end_ns: 6000 * MS,
            error: None,
        };
        let failed = Interval { kind: "kill".into(), error: Some("no".into()), ..cut.clone() };
        let faults = [cut, failed];
        for (writes, expected) in [
            (
                &[("n1", 3100), ("n1", 5000)][..],
                "2 acknowledged writes lost, all at n1 between 3.1 s and 5.0 s, while n1 was isolated",
            ),
            (
                &[("n2", 1000), ("n1", 5000)],
                "2 acknowledged writes lost, at n1 and n2 between 1.0 s and 5.0 s, 1 of them while n1 was isolated",
            ),
            (
                &[("n1", 2900)],
                "1 acknowledged write lost, at n1 at 2.9 s, with no fault active; n1 was isolated from 3.0 s",
            ),
        ] {
            assert_eq!(
                of_lost(&writes.iter().map(write).collect::<Vec<_>>(), true, Some(&faults)).0,
                expected
            );
        }
    }
}
