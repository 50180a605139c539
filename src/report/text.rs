//! Results as text for a terminal, at most 80 columns wide apart from logs and responses.

use super::{
    columns::{Table, WIDTH, fitted, paragraph},
    content::{self, Part},
    words,
};
use crate::analysis::{
    finding::{Finding, ranked},
    judge::Results,
};
use checkers::{Anomaly, Validity, Verdict};
use std::{collections::BTreeSet, fmt::Write};

/// A verdict in one word.
pub fn word(validity: Validity) -> &'static str {
    match validity {
        Validity::Valid => "VALID",
        Validity::Invalid => "INVALID",
        Validity::Unknown => "UNKNOWN",
    }
}

/// One verdict, with what is wrong; `rest` says where all is, if not all is shown.
pub fn verdict(v: &Verdict, rest: &str) -> String {
    told(v, &v.validity.to_string(), rest, true)
}

/// An anomaly for the summary of a campaign, without its title and headline.
pub(crate) fn counterexample(anomaly: &Anomaly) -> String {
    words::brief(anomaly)
}

/// What a checker counted, if anything.
pub(crate) fn statistics(v: &Verdict) -> String {
    let counted = content::counted(v);
    if counted.is_empty() { counted } else { paragraph(&counted, "  statistics: ", "    ") }
}

fn told(v: &Verdict, word: &str, rest: &str, with_headline: bool) -> String {
    let reason = v.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
    let mut out = paragraph(&format!("{}: {word}{reason}", v.checker), "", "  ");
    if let Some(words) = v.stats.get("still_holds").and_then(|holds| holds["words"].as_str()) {
        out += &paragraph(words, "", "  ");
    }
    // One example of each kind.
    const KINDS: usize = 3;
    let mut seen = BTreeSet::new();
    let distinct = |anomaly: &&Anomaly| {
        seen.insert(Finding::of(anomaly).map_or(anomaly.message.clone(), |finding| finding.title))
    };
    let shown: Vec<&Anomaly> = ranked(v).into_iter().filter(distinct).take(KINDS).collect();
    if let Some(first) = shown.first().and_then(|first| Finding::of(first)).filter(|_| with_headline) {
        out += &paragraph(&format!("{}.", first.headline), "", "  ");
    }
    for anomaly in &shown {
        let _ = write!(out, "\n{}", words::anomaly(anomaly));
    }
    let counted = v.stats.get("lost_operations").and_then(|lost| lost.as_array()).map_or(0, Vec::len);
    if let more @ 1.. = v.anomalies.len().max(counted) - shown.len() {
        let unlisted = match counted.saturating_sub(v.anomalies.len()) {
            0 => String::new(),
            unlisted => format!(" ({unlisted} of them only counted)"),
        };
        let _ = writeln!(out, "\n  … and {more} more{unlisted}; {rest}");
    }
    out
}

/// The whole report.
pub fn render(r: &Results) -> String {
    let content = content::of(r);
    let mut out = format!("\n{} {} (seed {})\n", r.word(), r.test, r.seed);
    for words in content.headline.iter().chain([&content.summary]).chain(&content.reasons) {
        out += &format!("\n{}", paragraph(words, "  ", "  "));
    }
    for section in &content.sections {
        out.truncate(out.trim_end().len());
        let _ = writeln!(out, "\n\n{}\n", section.about.title());
        for part in &section.parts {
            out += &match part {
                Part::Words(words) => paragraph(words, "  ", "  "),
                Part::Table(Table { header, rows, numbers }) => fitted(header, rows, *numbers, WIDTH),
                Part::Found(found) => told(found, &r.word_of(found), "see report.html", false) + "\n",
            };
        }
    }
    let _ = write!(out, "\n{} {} (seed {}): {}\n", r.word(), r.test, r.seed, r.folder);
    out
}

/// How a terminal shows a line of the report: the verdict in its colour, titles in bold.
pub(crate) fn style(line: &str) -> Option<&'static str> {
    let first = line.split(' ').next().unwrap_or_default();
    match first {
        "VALID" => Some("1;32"),
        "INVALID" => Some("1;31"),
        "UNKNOWN" | "MISSED" => Some("1;33"),
        // Titles, and the names of checkers and anomalies, begin a line.
        "" => line.trim_start().starts_with('✗').then_some("31"),
        _ => Some("1"),
    }
}

#[cfg(test)]
mod tests {
    use crate::report::sample;

    #[test]
    fn a_report_says_everything_in_80_columns() {
        let folder = tempfile::tempdir().unwrap();
        let text = super::render(&sample::run(folder.path()).0);
        assert!(text.lines().all(|line| line.chars().count() <= super::WIDTH), "{text}");
        insta::assert_snapshot!(text);
    }
}
