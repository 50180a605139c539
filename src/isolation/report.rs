//! The isolation table for a terminal and as a page.

use super::{
    anomalies::{self, USUAL},
    level::{Cell, LADDER, Level},
    table::Table,
};
use crate::{
    analysis::finding::Finding,
    report::{
        brief,
        columns::{self, WIDTH, fitted, paragraph},
        count, html, text,
    },
    systems::sql::schedule::Sighting,
};
use checkers::{Anomaly, Validity};
use maud::html;
use std::path::Path;

const LEGEND: &str = "✗ marks what the expected model forbids. An anomaly that was not seen may still be \
 possible. A model is named only if all that it forbids was tested.";
const BY_HAND: &str =
    "To repeat it, open a terminal for each of T1, T2 and so on, and paste each line into its own.";
/// The most schedules of a level that `--verbose` prints.
const PRINTED: usize = 3;

fn rows(table: &Table) -> impl Iterator<Item = &'static str> {
    anomalies::all().filter(|name| table.levels.iter().any(|level| level.cells.contains_key(name)))
}

fn cells(table: &Table, names: impl Iterator<Item = &'static str>) -> columns::Table {
    let row = |name: &str| {
        let cell = |level: &Level| match level.cell(name) {
            Cell::Seen if level.forbidden.contains(&name) => "seen ✗",
            Cell::Seen => "seen",
            Cell::NotSeen => "not seen",
            Cell::NotTested => "not tested",
        };
        let usual = USUAL.iter().find(|it| it.0 == name && !it.1.is_empty());
        let title = usual.map_or(name.to_owned(), |it| format!("{name} ({})", it.1));
        [title].into_iter().chain(table.levels.iter().map(cell).map(str::to_owned)).collect()
    };
    columns::Table {
        header: ["anomaly"].into_iter().chain(table.levels.iter().map(|level| level.level)).collect(),
        rows: names.map(row).collect(),
        numbers: 0,
    }
}

/// The rows for a terminal: the usual ones, and those that rule out a model at some level which these leave.
fn telling_rows(table: &Table) -> impl Iterator<Item = &'static str> {
    let tells = |level: &Level, name: &str| {
        let violates = |model, name: &str| level.cell(name) == Cell::Seen && anomalies::forbids(model, name);
        let models = LADDER.iter().chain([&level.documented]).flat_map(|name| name.parse());
        models
            .filter(|model| violates(*model, name))
            .any(|model| !USUAL.iter().any(|it| violates(model, it.0)))
    };
    rows(table).filter(move |name| {
        anomalies::is_usual(name)
            || anomalies::is_corruption(name)
            || anomalies::FLOOR.contains(name)
            || table.levels.iter().any(|it| tells(it, name))
    })
}

/// The first variant of each schedule that showed a forbidden anomaly, or of each that showed an allowed one.
fn sightings(level: &Level, forbidden: bool) -> Vec<&Sighting> {
    let mut all: Vec<&Sighting> = Vec::new();
    for seen in level.schedules.seen.iter().filter(|it| level.forbidden.contains(&it.anomaly) == forbidden) {
        if all.iter().all(|it| it.title != seen.title) {
            all.push(seen);
        }
    }
    all
}

fn title(example: &Anomaly) -> String {
    Finding::of(example).map_or(example.name.clone(), |finding| finding.title)
}

fn server(table: &Table) -> String {
    format!("{}, engine {}", table.server, table.engine.as_deref().unwrap_or("unknown"))
}

/// Breaks each title after its first word, so that no row needs a second line.
fn with_narrow_header(mut table: columns::Table) -> columns::Table {
    let (first, second): (_, Vec<&str>) =
        table.header.iter().map(|it| it.split_once(' ').unwrap_or(("", it))).unzip();
    table.rows.insert(0, second.into_iter().map(str::to_owned).collect());
    columns::Table { header: first, ..table }
}

fn models(table: &Table) -> columns::Table {
    let row = |level: &Level| {
        let (strongest, verdict) = match level.valid {
            Validity::Unknown => (level.strongest.unwrap_or("?"), "unknown"),
            Validity::Valid => (level.strongest.unwrap_or("none"), "ok"),
            Validity::Invalid => (level.strongest.unwrap_or("none"), "WEAKER"),
        };
        Vec::from([level.level, strongest, level.documented, verdict].map(str::to_owned))
    };
    let header = vec!["level", "strongest not violated", "expected", "verdict"];
    columns::Table { header, rows: table.levels.iter().map(row).collect(), numbers: 0 }
}

fn headline(table: &Table) -> String {
    let with = |validity| {
        let all = table.levels.iter().filter(|level| level.valid == validity);
        Vec::from_iter(all.map(|level| level.level)).join(", ")
    };
    let documented = if table.has_manual { "documented" } else { "expected" };
    match table.valid {
        Validity::Valid => format!("no tested level is weaker than {documented}"),
        Validity::Invalid => format!("weaker than {documented}: {}", with(Validity::Invalid)),
        Validity::Unknown if table.levels.is_empty() => "it offers no isolation level".to_owned(),
        Validity::Unknown => format!("no verdict: {}", with(Validity::Unknown)),
    }
}

fn tested(Level { runs, schedules, .. }: &Level) -> String {
    let unknown = if runs.unknown > 0 { format!(", {} unknown", count(runs.unknown)) } else { String::new() };
    let (committed, aborted) = (count(runs.committed), count(runs.aborted));
    format!("{} schedules; {committed} transactions committed, {aborted} aborted{unknown}.", schedules.run)
}

/// What else there is to say about a level.
fn remarks(level: &Level) -> Vec<String> {
    let (mut all, schedules) = (Vec::new(), &level.schedules);
    // Hermitage marks these as R/O.
    let needs_write = |name: &&str| {
        let mut seen = schedules.seen.iter().filter(|it| it.anomaly == *name).peekable();
        seen.peek().is_some() && seen.all(|it| !it.read_only)
    };
    let names = Vec::from_iter(["PMP", "G-single", "G-single-predicate"].into_iter().filter(needs_write));
    if !names.is_empty() {
        all.push(format!("In the schedules, only transactions that write or lock saw {}.", names.join(", ")));
    }
    all.extend(schedules.refused.first().map(|why| format!("The server refused some variants: {why}.")));
    all.extend(caveats(level));
    all
}

/// The remarks that a reader needs to judge the level's verdict.
fn caveats(level: &Level) -> Vec<String> {
    let (mut all, schedules) = (Vec::new(), &level.schedules);
    if level.valid == Validity::Invalid {
        all.push(format!("It should provide {}. Source: {}.", level.documented, level.source));
    }
    all.extend(level.reason.iter().map(|reason| format!("No verdict: {reason}.")));
    all.extend(schedules.reason.iter().map(|why| format!("Not all schedules had an outcome: {why}.")));
    if schedules.out_of_time > 0 {
        all.push(format!("{} further variants need a larger --budget.", schedules.out_of_time));
    }
    all.extend(level.runs.warnings.iter().map(|it| format!("Warning: {it}.")));
    all
}

fn not_offered(table: &Table) -> impl Iterator<Item = String> {
    table.not_offered.iter().map(|(level, why)| format!("{level}: not offered ({why})."))
}

fn address(table: &Table) -> String {
    format!("{}, {} TLS, seed {}", table.url, if table.tls { "with" } else { "without" }, table.seed)
}

/// For the terminal. `next` is the command that the reader should run next.
pub(crate) fn text(table: &Table, directory: &Path, verbose: bool, next: Option<&str>) -> String {
    let item = |text: String| paragraph(&text, "  ", "    ");
    let grid = |columns::Table { header, rows, numbers }| fitted(&header, &rows, numbers, WIDTH);
    let title = format!("{} {}: {}", text::word(table.valid), server(table), headline(table));
    let mut blocks = vec![paragraph(&title, "", "  ") + &paragraph(&address(table), "  ", "  ")];
    blocks.extend(table.levels.iter().flat_map(|level| violations(level, if verbose { PRINTED } else { 1 })));
    blocks.extend([grid(with_narrow_header(cells(table, telling_rows(table)))), grid(models(table))]);
    if verbose {
        blocks.push(paragraph(LEGEND, "  ", "  "));
        blocks.push(
            telling_rows(table).map(|name| item(format!("{name}: {}.", anomalies::meaning(name)))).collect(),
        );
    }
    let mut notes = Vec::from_iter((!verbose).then(|| totals(table)));
    for level in &table.levels {
        let all = if verbose { [vec![tested(level)], remarks(level)].concat() } else { caveats(level) };
        notes.extend((!all.is_empty()).then(|| format!("{}: {}", level.level, all.join(" "))));
    }
    blocks.push(notes.into_iter().chain(not_offered(table)).map(item).collect());
    blocks.push(brief::ending(directory, next));
    brief::joined(blocks)
}

fn totals(table: &Table) -> String {
    let schedules: usize = table.levels.iter().map(|level| level.schedules.run).sum();
    let committed = count(table.levels.iter().map(|level| level.runs.committed).sum());
    let has_mark = table.levels.iter().any(|level| !level.forbidden.is_empty());
    let mark = if has_mark { " ✗ marks what the expected model forbids." } else { "" };
    format!("Tested with {schedules} schedules and {committed} committed transactions.{mark}")
}

/// The counterexamples of a level: at most `most` schedules, or else one from a workload.
fn violations(level: &Level, most: usize) -> Vec<String> {
    let heading = |name: &str| format!("{name} at {}, which {} forbids\n", level.level, level.documented);
    let schedule = |Sighting { anomaly, title, variant, sql, .. }: &Sighting| {
        // Lines stay whole, so that they can be pasted.
        let sql: String = sql.lines().map(|line| format!("    {line}\n")).collect();
        heading(anomaly)
            + &paragraph(&format!("In this schedule, {title} ({variant}). {BY_HAND}"), "  ", "  ")
            + &sql
    };
    let mut all = Vec::from_iter(sightings(level, true).into_iter().take(most).map(schedule));
    let example = level.runs.examples.iter().find(|it| level.forbidden.contains(&&*it.name));
    if let Some(example) = example.filter(|_| all.is_empty()) {
        all.push(heading(&title(example)) + &text::counterexample(example));
    }
    all
}

pub(crate) fn page(table: &Table) -> String {
    let header = html! { p.summary { (server(table)) ": " (headline(table)) "." } p { (address(table)) } };
    let mut glossed = cells(table, rows(table));
    glossed.header.push("meaning");
    glossed.rows.iter_mut().zip(rows(table)).for_each(|(row, name)| row.push(anomalies::meaning(name)));
    let main = html! {
        section {
            h2 { "Anomalies at each level" }
            (html::table(&glossed))
            p.quiet { (LEGEND) }
            h2 { "Consistency models" }
            (html::table(&models(table)))
            @for line in not_offered(table) { p { (line) } }
        }
        @for level in &table.levels {
            section {
                h2 { (level.level) }
                p {
                    (tested(level))
                    @for (workload, report) in [("append", &level.runs.report), ("predicate", &level.runs.predicate_report)] {
                        @if let Some(report) = report { " " a href=(report) { "Report of the workload " (workload) } "." }
                    }
                }
                @for remark in remarks(level) { p { (remark) } }
                @for is_forbidden in [true, false] {
                    @let mark = html! { @if is_forbidden { ", " span.invalid { "forbidden" } } @else { ", allowed" } };
                    @let seen = sightings(level, is_forbidden);
                    @for (at, Sighting { anomaly, title, variant, sql, .. }) in seen.iter().enumerate() {
                        details.context open[is_forbidden && at == 0] {
                            summary { "Schedule: " (title) " (" (anomaly) ")" (mark) }
                            p.quiet { "Variant: " (variant) ". " (BY_HAND) }
                            pre.wide { (sql) }
                        }
                    }
                    @let examples = level.runs.examples.iter().filter(|it| level.forbidden.contains(&&*it.name) == is_forbidden);
                    @for (at, example) in examples.enumerate() {
                        details.context open[is_forbidden && at == 0 && seen.is_empty()] {
                            summary { (title(example)) (mark) }
                            (html::counterexample(example))
                        }
                    }
                }
            }
        }
    };
    html::shell(text::word(table.valid), "isolation levels", &header, &main).into_string()
}
