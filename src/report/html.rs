//! Results as one self-contained HTML page. Or a verdict alone, of a stored history.
//!
//! ```text
//! verdict, headline, summary
//! findings                         counterexample, cycle; on request timeline, messages and logs
//! time line                        overview     zoomed by overview.js
//! latency, replicas                distribution, replicas
//! the rest, folded                 operations, faults, checkers, settings, files
//! ```
//! No fonts, no requests: the page can be mailed. Without scripts it says the same.

use super::{
    columns::{QUOTED, Table, is_quoted},
    content::{self, About, Content, Part, Section},
    counterexample, cycle, distribution, effects, messages,
    overview::{self, Mark, Palette},
    replicas, statements, text, timeline, words,
};
pub use crate::compat::functions::render;
use crate::{
    analysis::{
        finding::{Finding, ranked},
        judge::{self, Results},
    },
    operations::last_reads::is_final,
    scenario::plan::RunPlan,
};
use anyhow::Result;
use checkers::{Anomaly, Operation, Verdict};
use hosts::store::Store;
use maud::{DOCTYPE, Markup, PreEscaped, html};
use serde_json::Value as Json;
use std::collections::BTreeMap;

const STYLE: &str = include_str!("style.css");
const SCRIPTS: [&str; 2] = [include_str!("timeline.js"), include_str!("overview.js")];
/// The most anomalies of one name that are shown.
const SHOWN: usize = 5;
/// The most of the others that get a line, and its most characters.
const LISTED: usize = 1000;
const LINE: usize = 300;

/// The page. Reads the operations back from the run's history, for the charts.
pub(crate) fn of_run(results: &Results, plan: &RunPlan, store: &Store) -> Result<String> {
    if let Some(sample) = &results.record.sample {
        return Ok(page(results, plan, store, sample).into_string());
    }
    let operations = judge::read_history(&store.file("history.jsonl"))?.operations()?;
    Ok(page(results, plan, store, &operations).into_string())
}

/// The page of a stored history: what was judged, and the verdict.
pub fn check(verdict: &Verdict, file: &str) -> String {
    let first = ranked(verdict).first().and_then(|first| Finding::of(first));
    let header = html! { @if let Some(first) = first { p.summary { (first.headline) "." } } @else if let Some(reason) = &verdict.reason { p { (reason) } } };
    let evidence = Evidence { operations: &[], run: None, first: 1 };
    shell(text::word(verdict.validity), file, &header, &html! { section { (found(verdict, &evidence)) } })
        .into_string()
}

pub(crate) fn shell(word: &str, name: &str, header: &Markup, main: &Markup) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (word) " · " (name) }
                style { (PreEscaped(STYLE)) }
            }
            body {
                header class=(word.to_lowercase()) {
                    h1 { (word) " " span { (name) } }
                    (header)
                }
                main { (main) }
                @for script in SCRIPTS { script { (PreEscaped(script)) } }
            }
        }
    }
}

/// What the evidence is drawn from.
struct Evidence<'a> {
    operations: &'a [Operation],
    /// The run; a stored history has none.
    run: Option<&'a Results>,
    /// The number of the first anomaly.
    first: usize,
}

/// A message as paragraphs. The lines of a log that it quotes stay as they are.
pub(crate) fn with_logs(message: &str) -> Markup {
    let lines = Vec::from_iter(message.lines());
    html! {
        @for part in lines.chunk_by(|a, b| is_quoted(a) && is_quoted(b)) {
            @if is_quoted(part[0]) {
                pre { (Vec::from_iter(part.iter().map(|line| &line[QUOTED.len()..])).join("\n")) }
            } @else {
                p { (part[0]) }
            }
        }
    }
}

fn page(r: &Results, plan: &RunPlan, store: &Store, operations: &[Operation]) -> Markup {
    let Content { headline, summary, reasons, sections } = content::of(r);
    // With a violation the header stays short, so that its operations are on the first screen.
    let (reasons, later): (Vec<_>, Vec<_>) =
        reasons.iter().partition(|reason| headline.is_none() || reason.starts_with("Warning"));
    let header = html! {
        @if let Some(headline) = &headline { p.summary { (headline) } }
        p.summary[headline.is_none()] { (summary) }
        @for reason in reasons { (with_logs(reason)) }
    };
    let palette = Palette::of(r);
    let evidence = content::with_anomalies(r).into_iter().flat_map(|verdict| {
        let missed = r.missed_objectives.contains(&verdict.checker);
        shown(verdict).0.into_iter().map(move |anomaly| (anomaly, missed))
    });
    let evidence: Vec<(&Anomaly, bool)> = evidence.collect();
    let marks: Vec<Mark> = evidence
        .iter()
        .zip(1..)
        .filter_map(|((anomaly, missed), number)| {
            let what = words::what(anomaly).to_owned();
            Some(Mark { number, at_ns: moment(anomaly, operations)?, what, missed: *missed })
        })
        .collect();
    let mut next = 1;
    let verdicts = content::with_anomalies(r).into_iter();
    let verdicts: Vec<(&Verdict, usize)> = verdicts
        .map(|verdict| {
            next += shown(verdict).0.len();
            (verdict, next - shown(verdict).0.len())
        })
        .collect();
    let settings =
        plan.scenario.concealed().and_then(|test| serde_yaml::to_string(&test)).unwrap_or_default();
    let main = html! {
        @if !verdicts.is_empty() {
            section aria-label=(About::Evidence.title()) {
                @for (verdict, first) in &verdicts {
                    (found(verdict, &Evidence { operations, run: Some(r), first: *first }))
                }
            }
        }
        section {
            h2 { "Timeline" }
            (overview::draw(r, operations, replicas::divergent_keys(r).as_ref(), &marks, &palette))
            @for reason in later { @if reason.contains('\n') { (with_logs(reason)) } @else { p.quiet { (reason) } } }
        }
        @for section in &sections {
            @match section.about {
                About::Evidence => {},
                About::Latency => section {
                    h2 { (section.about.title()) }
                    (distribution::draw(&r.performance, &palette))
                    (parts(section))
                },
                About::Effects => section {
                    h2 { (section.about.title()) }
                    @if let Some(Part::Words(words)) = section.parts.first() { p { (words) } }
                    (effects::bars(r))
                },
                About::Replicas => section { h2 { (section.about.title()) } (parts(section)) (replicas::histograms(r)) },
                About::Recovery => details open[r.missed()] { summary { (section.about.title()) } (parts(section)) },
                _ => details { summary { (section.about.title()) } (parts(section)) },
            }
        }
        details { summary { "Settings" } p { "Seed " (r.seed) ". " code { "tribunal run test.yaml" } " repeats this plan." } pre { (settings) } }
        details open { summary { "Files" } (files(r, store)) }
    };
    shell(r.word(), &r.test, &header, &main)
}

/// Links to what the run's folder holds beside this page.
fn files(r: &Results, store: &Store) -> Markup {
    let files = [
        "history.jsonl",
        "results.json",
        "test.yaml",
        "junit.xml",
        "tribunal.log",
        "responses.jsonl",
        "clients.log",
    ]
    .map(str::to_owned);
    let logs = r.nodes.iter().map(|node| format!("nodes/{node}.log"));
    // JUnit's file is written after this page.
    let there = files.into_iter().chain(logs).filter(|file| file == "junit.xml" || store.file(file).exists());
    html! { ul.files { @for file in there { li { a href=(file) { (file) } } } } }
}

fn parts(section: &Section<'_>) -> Markup {
    html! {
        @for part in &section.parts {
            @match part {
                Part::Words(words) => p { (words) },
                Part::Table(shown) => (table(shown)),
                Part::Found(_) => {},
            }
        }
    }
}

/// A table that becomes a list of its rows where the page is narrow.
pub(crate) fn table(Table { header, rows, numbers }: &Table) -> Markup {
    let words = header.len() - numbers;
    html! {
        table.rows {
            thead { tr { @for (i, title) in header.iter().enumerate() { th.n[i >= words] { (title) } } } }
            tbody {
                @for row in rows {
                    tr { @for (i, (cell, title)) in row.iter().zip(header).enumerate() { td.n[i >= words] data-title=(title) { (cell) } } }
                }
            }
        }
    }
}

/// The anomalies of a verdict that are shown, and by name how many there are.
fn shown(v: &Verdict) -> (Vec<&Anomaly>, BTreeMap<&str, usize>) {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    let mut all = Vec::new();
    for anomaly in ranked(v) {
        let count = counts.entry(&anomaly.name).or_default();
        *count += 1;
        if *count <= SHOWN {
            all.push(anomaly);
        }
    }
    // Checkers tell of some, and count all.
    let counted = |name: &str| v.stats.get("anomaly_counts")?.get(name)?.as_u64();
    counts.iter_mut().for_each(|(name, count)| *count = counted(name).map_or(*count, |all| all as usize));
    (all, counts)
}

/// When it showed itself: the latest that is known of it. A loss is placed at the lost operation, and so
/// is a wrong effect that a final read showed.
fn moment(anomaly: &Anomaly, operations: &[Operation]) -> Option<u64> {
    let named = anomaly.details.get("operation").and_then(Json::as_u64).map(|id| id as usize);
    let is_earlier = |id: &usize| operations.get(*id).is_some_and(|operation| !is_final(operation));
    let guilty = named.or_else(|| match anomaly.operations[..] {
        [write, ..] if ["lost", "duplicated"].contains(&&*anomaly.name) => Some(write),
        [write, read] if is_earlier(&write) && !is_earlier(&read) => Some(write),
        _ => None,
    });
    let of = |id: usize| operations.get(id).map(|operation| operation.ret.unwrap_or(operation.call));
    let looks = anomaly.details.get("times_ns").and_then(Json::as_array);
    let looked = looks.into_iter().flatten().filter_map(Json::as_u64).max();
    guilty.and_then(of).or_else(|| anomaly.operations.iter().filter_map(|id| of(*id)).max()).or(looked)
}

fn found(v: &Verdict, evidence: &Evidence<'_>) -> Markup {
    let word = evidence.run.map_or_else(|| v.validity.to_string(), |run| run.word_of(v));
    let (all, counts) = shown(v);
    let more: Vec<String> = counts
        .into_iter()
        .filter(|(_, count)| *count > SHOWN)
        .map(|(name, count)| format!("{SHOWN} of {count} {name} are shown in full."))
        .collect();
    let is_shown = |anomaly: &Anomaly| all.iter().any(|it| std::ptr::eq(*it, anomaly));
    let further: Vec<&Anomaly> = ranked(v).into_iter().filter(|anomaly| !is_shown(anomaly)).collect();
    let mut articles =
        all.into_iter().zip(evidence.first..).map(|(one, number)| anomaly(one, number, evidence));
    let lead = if evidence.first == 1 { articles.next() } else { None };
    let others: Vec<Markup> = articles.collect();
    html! {
        section.found {
            @if let Some(lead) = &lead { (lead) }
            h3 { (v.checker) ": " span class=(word) { (word) } }
            @if let Some(reason) = &v.reason { (with_logs(reason)) }
            @if let Some(words) = v.stats.get("still_holds").and_then(|holds| holds["words"].as_str()) { p { (words) } }
            @if !others.is_empty() {
                details.context {
                    summary { @if lead.is_some() { "More findings" } @else { "Findings" } " (" (others.len() + further.len()) ")" }
                    @for words in more { p.quiet { (words) } }
                    @for article in others { (article) }
                    @if !further.is_empty() { (in_brief(&further)) }
                }
            }
        }
    }
}

/// A line for each anomaly.
fn in_brief(all: &[&Anomaly]) -> Markup {
    html! {
        h4 { "The others" }
        ol.further {
            @for anomaly in all.iter().take(LISTED) {
                li { (anomaly.name) ": " (timeline::clip(words::what(anomaly).lines().next().unwrap_or_default(), LINE)) }
            }
        }
        @if all.len() > LISTED { p.quiet { (all.len() - LISTED) " more are listed only in the JSON results." } }
    }
}

fn anomaly(anomaly: &Anomaly, number: usize, evidence: &Evidence<'_>) -> Markup {
    let finding = Finding::of(anomaly);
    let timed = evidence.run.is_some() && moment(anomaly, evidence.operations).is_some();
    html! {
        article id=(format!("v{number}")) {
            h4 {
                span.number { (number) } " " span title=(anomaly.name) { (finding.as_ref().map_or(&anomaly.name, |finding| &finding.title)) }
                @if timed { " " a.back href=(format!("#t{number}")) { "on the timeline" } }
            }
            @if let Some(finding) = finding.as_ref().filter(|_| number > 1) { p { (finding.headline) "." } }
            (explained(anomaly, evidence, false))
        }
    }
}

/// An anomaly as the report of its run shows it, without its title and headline.
pub(crate) fn counterexample(anomaly: &Anomaly) -> Markup {
    counterexample_with(anomaly, false)
}

/// The same, perhaps with its timeline unfolded.
pub(crate) fn counterexample_with(anomaly: &Anomaly, opens_timeline: bool) -> Markup {
    explained(anomaly, &Evidence { operations: &[], run: None, first: 1 }, opens_timeline)
}

fn explained(anomaly: &Anomaly, evidence: &Evidence<'_>, opens_timeline: bool) -> Markup {
    let (anomaly, legend) = super::abbreviation::abbreviated(anomaly);
    let anomaly = &*anomaly;
    let finding = Finding::of(anomaly);
    let asked_at =
        |id: usize| match finding.iter().flat_map(|finding| &finding.operations).find(|row| row.id == id) {
            Some(row) => row.node.clone(),
            None => evidence.operations.get(id)?.meta.node.as_ref().map(ToString::to_string),
        };
    let has_window = anomaly.details.get("window").is_some();
    html! {
        @if let Some(legend) = legend { p.quiet { (legend) } }
        @if let Some(finding) = &finding { (counterexample::operations_html(finding)) }
        @match words::because(anomaly) {
            Some((meaning, steps)) => { p { (meaning) } ul.because { @for step in steps { li { (step) } } } }
            // Orders are told below the timeline.
            None if has_window => { p { (words::what(anomaly).lines().next().unwrap_or_default()) } }
            None => { @for paragraph in words::what(anomaly).lines() { p { (paragraph) } } }
        }
        @if let Some(graph) = cycle::draw(anomaly, &asked_at) {
            (graph)
        } @else if has_window {
            details.context open[finding.is_none()] {
                summary { "Concurrent operations and possible orders" }
                (timeline::draw(anomaly, &asked_at))
            }
        } @else if let Some(picture) = words::picture(anomaly) {
            pre { (picture) }
        }
        @if let Some(finding) = &finding { (statements::html(finding)) (counterexample::logs_html(finding, opens_timeline)) }
        @if let Some(run) = evidence.run.filter(|_| !messages::ways(anomaly).is_empty()) {
            details.context {
                summary { "Request paths" }
                (messages::draw(anomaly, &run.nodes))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::report::{sample, text};

    fn page() -> (String, String) {
        let folder = tempfile::tempdir().unwrap();
        let (results, plan, store) = sample::run(folder.path());
        (super::of_run(&results, &plan, &store).unwrap(), text::render(&results))
    }

    #[test]
    fn the_page_stands_alone_and_shows_the_counterexample() {
        let (page, _) = page();
        for outside in [" src=", "@import", "url(", "http://", "https://", "fetch(", "import "] {
            let asked = page.replace("http://www.w3.org/2000/svg", "");
            assert!(!asked.contains(outside), "the page asks for something outside: {outside}");
        }
        for link in page.split("href=\"").skip(1) {
            assert!(!link.starts_with(['/', '.']) && !link.contains("javascript:"), "{link}");
        }
        let body = page.split("<main>").nth(1).unwrap().split("<script>").next().unwrap().replace('>', ">\n");
        insta::assert_snapshot!(body);
    }

    #[test]
    fn every_anomaly_that_the_terminal_counts_is_on_the_page() {
        let all = (0..67).map(|n| checkers::Anomaly::new("wrong-total", format!("<{n}>"), []));
        let verdict = checkers::Verdict::from_anomalies("check", all);
        let page = super::check(&verdict, "history.jsonl");
        assert!((0..67).all(|n| page.matches(&format!("&lt;{n}&gt;")).count() == 1), "{page}");
    }

    #[test]
    fn a_counterexample_may_be_only_a_message_and_a_log() {
        let log: String = (1..=15).map(|n| format!("<line {n}>\n")).collect();
        let anomaly =
            checkers::Anomaly { picture: Some(log), ..checkers::Anomaly::new("x", "n1 <died>.", []) };
        let (page, text) = (super::counterexample(&anomaly).into_string(), text::counterexample(&anomaly));
        assert!(page.starts_with("<p>n1 &lt;died&gt;.</p><pre>&lt;line 1&gt;\n"), "{page}");
        assert!(text.starts_with("  n1 <died>.\n    <line 4>\n") && text.ends_with("<line 15>\n"), "{text}");
    }

    /// The words of a page without its marks, scripts and drawings.
    fn words(page: &str) -> String {
        let mut page = page.to_owned();
        for (open, close) in [("<script", "</script>"), ("<style", "</style>"), ("<svg", "</svg>")] {
            while let Some(from) = page.find(open) {
                let to = page[from..].find(close).unwrap() + from + close.len();
                page.replace_range(from..to, " ");
            }
        }
        let text: String = page
            .split('<')
            .map(|part| part.split_once('>').map_or(part, |(_, text)| text))
            .collect::<Vec<_>>()
            .join(" ");
        let text =
            text.replace("&lt;", "<").replace("&gt;", ">").replace("&quot;", "\"").replace("&amp;", "&");
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn text_and_page_make_the_same_claims() {
        let folder = tempfile::tempdir().unwrap();
        let (results, plan, store) = sample::run(folder.path());
        let page = words(&super::of_run(&results, &plan, &store).unwrap());
        let report = text::render(&results).split_whitespace().collect::<Vec<_>>().join(" ");
        let content = super::content::of(&results);
        let mut claims = vec![content.summary];
        claims.extend(content.reasons.into_iter().chain(content.headline));
        for part in content.sections.into_iter().flat_map(|section| section.parts) {
            match part {
                super::Part::Words(words) => claims.push(words),
                super::Part::Table(table) => claims.extend(table.rows.into_iter().flatten()),
                super::Part::Found(verdict) => {
                    claims.extend(verdict.reason.clone());
                    claims.extend(
                        verdict
                            .anomalies
                            .iter()
                            .map(|a| super::words::what(a).lines().next().unwrap().to_owned()),
                    );
                }
            }
        }
        assert!(claims.len() > 30);
        for claim in claims {
            // Cells of the text are broken over several lines.
            let in_text = claim.split_whitespace().all(|word| report.contains(word));
            assert!(page.contains(claim.trim()) && in_text, "{claim}\n{page}\n{report}");
        }
    }
}
