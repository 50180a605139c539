//! One anomaly as text for a terminal, from the same data as `results.json`.
//!
//! ```text
//!   read of key 0 by process 2 returned 1, but after the other operations shown …
//!   Of these 4 operations, the longest order that works:
//!     w 2       {2}
//!   ✗ r -> 1    it returned 1, but the key holds 2
//! ```

use super::{
    abbreviation::abbreviated,
    columns::{WIDTH, paragraph},
    counterexample, messages, statements,
};
use crate::analysis::finding::Finding;
use checkers::Anomaly;
use serde_json::Value as Json;

/// The most operations of an order that are listed: of its start, and of its end.
const ENDS: (usize, usize) = (6, 10);
/// The most operations that are said to be stuck.
const STUCK: usize = 5;
/// The most lines of a log excerpt in a summary.
const LAST_LINES: usize = 12;

/// All of it.
pub(super) fn anomaly(anomaly: &Anomaly) -> String {
    let (anomaly, legend) = abbreviated(anomaly);
    let anomaly = &*anomaly;
    let finding = Finding::of(anomaly);
    let mut out = paragraph(&title(anomaly), "", "");
    out += &explanation(anomaly, finding.as_ref(), legend);
    if let Some(picture) = picture(anomaly) {
        out.push('\n');
        out.extend(picture.lines().map(|line| format!("  {line}\n")));
    }
    out.extend(order(anomaly).map(|order| format!("\n{order}")));
    let ways = messages::ways(anomaly);
    if !ways.is_empty() {
        out.push('\n');
        ways.iter().for_each(|way| out += &paragraph(&way.words, "  ", "    "));
    }
    out.extend(
        finding.filter(|finding| finding.rank == 0).map(|finding| counterexample::logs_text(&finding)),
    );
    out
}

/// Its message, its operations and its picture. Of a log excerpt, only the end.
pub(super) fn brief(anomaly: &Anomaly) -> String {
    let (anomaly, legend) = abbreviated(anomaly);
    let anomaly = &*anomaly;
    let mut out = explanation(anomaly, Finding::of(anomaly).as_ref(), legend);
    let lines: Vec<&str> = picture(anomaly).into_iter().flat_map(str::lines).collect();
    if anomaly.operations.is_empty() {
        // The log of an exit is an excerpt already, which may begin with a panic.
        let is_excerpt = anomaly.details.get("exit").is_some();
        let last = &lines[if is_excerpt { 0 } else { lines.len().saturating_sub(LAST_LINES) }..];
        out.extend(last.iter().map(|line| format!("    {line}\n")));
    } else if !lines.is_empty() {
        out.push('\n');
        out.extend(lines.iter().map(|line| format!("  {line}\n")));
    }
    out
}

/// Its message and its operations.
fn explanation(anomaly: &Anomaly, finding: Option<&Finding>, legend: Option<String>) -> String {
    let mut out = legend.map(|legend| paragraph(&legend, "  ", "  ")).unwrap_or_default();
    match &because(anomaly) {
        Some((meaning, steps)) => {
            out += &paragraph(meaning, "  ", "  ");
            steps.iter().for_each(|step| out += &paragraph(step, "    ", "      "));
        }
        None if order(anomaly).is_some() => {
            out += &paragraph(what(anomaly).lines().next().unwrap_or_default(), "  ", "  ")
        }
        None => what(anomaly).lines().for_each(|line| out += &paragraph(line, "  ", "  ")),
    }
    if let Some(finding) = finding.filter(|finding| !finding.operations.is_empty()) {
        out += &format!("\n{}{}", counterexample::operations_text(finding), statements::text(finding));
    }
    out
}

/// What is wrong, without the name.
pub(super) fn what(anomaly: &Anomaly) -> &str {
    let rest = anomaly.message.strip_prefix(&anomaly.name);
    rest.and_then(|rest| rest.strip_prefix(", ")).unwrap_or(&anomaly.message)
}

/// The steps of a cycle, one a line, and what they come to; `None` if it is no cycle.
pub(super) fn because(anomaly: &Anomaly) -> Option<(String, Vec<String>)> {
    let text = |json: &'_ Json, name: &str| json.get(name).and_then(Json::as_str).map(str::to_owned);
    let names: Vec<String> =
        anomaly.details.get("nodes")?.as_array()?.iter().filter_map(|node| text(node, "name")).collect();
    let edges = anomaly.details.get("edges")?.as_array()?;
    let name = |edge: &Json, end: &str| names.get(edge.get(end)?.as_u64()? as usize);
    let mut steps = Vec::new();
    for (i, edge) in edges.iter().enumerate() {
        let (from, to) = (name(edge, "from")?, name(edge, "to")?);
        let however = if i > 0 && i + 1 == edges.len() { "However, " } else { "" };
        steps.push(format!("{however}{from} < {to}, because {}.", text(edge, "reason")?));
    }
    if let Some(more) = anomaly.details.get("left_out").and_then(Json::as_u64).filter(|more| *more > 0) {
        steps.push(format!("And so on over {more} more transactions, back to T1."));
    }
    let meaning = what(anomaly).split(&format!(": {} < ", names.first()?)).next()?;
    Some((format!("{meaning}:"), steps))
}

/// The longest order, an operation a line, and what cannot be next; `None` if the anomaly has none.
fn order(anomaly: &Anomaly) -> Option<String> {
    let details = &anomaly.details;
    let orders = details.get("orders")?;
    let path = orders.get("paths")?.get(0)?;
    let window = details.get("window")?.as_array()?;
    let label = |id: &Json| {
        let found = window.iter().find(|operation| operation.get("id") == Some(id));
        found.and_then(|operation| operation.get("label")?.as_str()).unwrap_or("?").to_owned()
    };
    let states = orders.get("states")?.as_array()?;
    let words = |place: &Json| {
        let words = place.as_u64().and_then(|place| states.get(place as usize)?.get("words")?.as_str());
        format!("{{{}}}", words.unwrap_or("?"))
    };
    let placed = path.get("operations")?.as_array()?;
    let through = path.get("states")?.as_array()?;
    let mut rows = vec![(' ', "initially".to_owned(), words(through.first()?))];
    for (id, state) in placed.iter().zip(through.iter().skip(1)) {
        rows.push((' ', label(id), words(state)));
    }
    if placed.len() > ENDS.0 + ENDS.1 + 1 {
        let skipped = placed.len() - ENDS.0 - ENDS.1;
        let row = (' ', format!("… {skipped} more"), String::new());
        rows.splice(1 + ENDS.0..1 + ENDS.0 + skipped, [row]);
    }
    let stuck = path.get("stuck")?.as_array()?;
    for one in stuck.iter().take(STUCK) {
        rows.push(('✗', label(one.get("operation")?), one.get("reason")?.as_str()?.to_owned()));
    }
    if stuck.len() > STUCK {
        rows.push((' ', format!("… {} more", stuck.len() - STUCK), String::new()));
    }
    let count = orders.get("operations")?.as_array()?.len();
    let mut out = match (count, placed.is_empty()) {
        (1, _) => "  By itself it is impossible:\n".to_owned(),
        (_, true) => format!("  Of these {count} operations no order works:\n"),
        _ => format!("  Of these {count} operations, the longest order that works:\n"),
    };
    let wide = rows.iter().map(|row| row.1.chars().count()).max().unwrap_or(0).min(WIDTH / 2);
    for (mark, what, then) in rows {
        let pad = " ".repeat(wide.saturating_sub(what.chars().count()));
        out += format!("  {mark} {what}{pad}  {then}").trim_end();
        out.push('\n');
    }
    let all = orders.get("count").and_then(Json::as_u64)?;
    match (all, orders.get("cut").and_then(Json::as_bool)?) {
        (1, false) => {}
        (u64::MAX, _) => out += "  No other order gets further.\n",
        (_, true) => out += &format!("  None of the {all} orders tried gets further.\n"),
        (_, false) => out += &format!("  None of the {all} possible orders gets further.\n"),
    }
    Some(out)
}

/// Its usual name, followed by the checker's name for it.
fn title(anomaly: &Anomaly) -> String {
    match Finding::of(anomaly) {
        Some(Finding { title, .. }) if title.contains(&anomaly.name) => title,
        Some(Finding { title, .. }) => format!("{title} [{}]", anomaly.name),
        None => anomaly.name.clone(),
    }
}

/// The checker's own picture, unless it only draws the operations that the finding lists.
pub(super) fn picture(anomaly: &Anomaly) -> Option<&str> {
    let listed = Finding::of(anomaly).is_some_and(|finding| !finding.operations.is_empty());
    let repeats = |picture: &&str| picture.starts_with("process ") || anomaly.details.get("cycle").is_some();
    anomaly.picture.as_deref().filter(|picture| !(listed && repeats(picture)))
}
