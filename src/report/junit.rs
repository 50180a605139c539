//! Results as JUnit XML, so that CI systems show them: one test case a checker.

use super::words;
use crate::analysis::judge::Results;
use checkers::{Validity, Verdict};
use maud::{Markup, html};

/// A run, or the name and the reason of one that has no results.
pub type Run<'a> = Result<&'a Results, (String, &'a str)>;

/// The document: a suite for each run.
pub fn render(runs: &[Run<'_>]) -> String {
    let suites = html! {
        testsuites name="tribunal" {
            @for run in runs {
                @match run {
                    Ok(results) => (suite(results)),
                    Err((name, why)) => testsuite name=(text(name)) tests="1" failures="0" errors="1" {
                        testcase name=(text(&format!("{name}: the run itself"))) { error message=(text(why)) {} }
                    },
                }
            }
        }
    };
    // A line for each case: the file is shown in logs.
    let lines = suites.into_string().replace("<test", "\n<test");
    format!("<?xml version=\"1.0\" encoding=\"UTF-8\"?>{lines}\n")
}

/// A run: its seed is part of each name, so that the runs of a matrix stay apart.
fn suite(results: &Results) -> Markup {
    let name = format!("{} seed {}", results.test, results.seed);
    let record = &results.record;
    let seconds = record.load_end_ns.saturating_sub(record.load_start_ns) as f64 / 1e9;
    let verdicts = || results.checkers.values();
    let count = |validity| verdicts().filter(|verdict| verdict.validity == validity).count();
    let seed = results.seed.to_string();
    let properties = [("seed", &seed), ("system", &results.system), ("folder", &results.folder)];
    html! {
        testsuite name=(text(&name)) tests=(verdicts().count()) failures=(count(Validity::Invalid))
            errors=(count(Validity::Unknown)) time=(format!("{seconds:.3}")) {
            properties {
                @for (name, value) in properties { property name=(name) value=(text(value)) {} }
            }
            @for verdict in verdicts() {
                testcase name=(text(&format!("{name}: {}", verdict.checker))) classname=(text(&results.test)) {
                    (outcome(verdict, &results.word_of(verdict)))
                }
            }
        }
    }
}

fn outcome(verdict: &Verdict, word: &str) -> Markup {
    let first = verdict.anomalies.first();
    let message = verdict.reason.as_deref().or_else(|| first.map(|anomaly| anomaly.message.as_str()));
    let message = text(message.unwrap_or_default());
    let evidence = text(&first.map(words::anomaly).unwrap_or_default());
    match verdict.validity {
        Validity::Valid => html! {},
        Validity::Invalid => html! { failure message=(message) type=(word) { (evidence) } },
        Validity::Unknown => html! { error message=(message) type=(word) { (evidence) } },
    }
}

/// Without the characters that XML 1.0 (§2.2) has no way to write.
fn text(text: &str) -> String {
    let may_stand = |c: char| matches!(c, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..);
    text.chars().filter(|c| may_stand(*c)).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_violation_is_a_failure_and_an_empty_pass_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let results = crate::report::sample::run(folder.path()).0;
        let xml = super::render(&[Ok(&results), Err(("other seed 8".into(), "no \u{1b}root"))]);
        insta::assert_snapshot!(xml);
    }
}
