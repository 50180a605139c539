//! Results as JUnit XML, so that CI systems show them: one test case a checker.

use super::words;
use crate::analysis::{finding::ranked, judge::Results};
use checkers::{Validity, Verdict};
use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};
use std::time::Duration;

/// A run, or the name and the reason of one that has no results.
pub type Run<'a> = Result<&'a Results, (String, &'a str)>;

/// The document: a suite for each run.
pub fn render(runs: &[Run<'_>]) -> String {
    document(runs.iter().map(suite_of))
}

/// The same after a suite of further verdicts.
pub(crate) fn render_after(name: &str, verdicts: &[Verdict], runs: &[Run<'_>]) -> String {
    let case = |it: &Verdict| {
        TestCase::new(format!("{name}: {}", it.checker), outcome(it, &it.validity.to_string()))
    };
    let mut suite = TestSuite::new(name);
    suite.add_test_cases(verdicts.iter().map(case));
    document([suite].into_iter().chain(runs.iter().map(suite_of)))
}

/// The part of a run in the document. It is much smaller than the run's results.
pub(crate) fn suite_of(run: &Run<'_>) -> TestSuite {
    match run {
        Ok(results) => suite(results),
        Err((name, why)) => without_results(&text(name), why),
    }
}

pub(crate) fn document(suites: impl IntoIterator<Item = TestSuite>) -> String {
    Report::new("tribunal").add_test_suites(suites).to_string().expect("writing to memory does not fail")
}

/// Makes warnings the output of a suite's first case. GitLab does not show that of a suite.
pub(crate) fn add_warnings<'a>(suite: &mut TestSuite, warnings: impl IntoIterator<Item = &'a String>) {
    let lines = Vec::from_iter(warnings.into_iter().map(|warning| format!("Warning: {warning}.")));
    if let Some(case) = suite.test_cases.first_mut().filter(|_| !lines.is_empty()) {
        case.set_system_out(text(&lines.join("\n")));
    }
}

fn without_results(name: &str, why: &str) -> TestSuite {
    let mut status = TestCaseStatus::non_success(NonSuccessKind::Error);
    status.set_message(text(why));
    let mut suite = TestSuite::new(name);
    suite.add_test_case(TestCase::new(format!("{name}: the run itself"), status));
    suite
}

/// A run: its seed is part of each name, so that the runs of a matrix stay apart.
fn suite(results: &Results) -> TestSuite {
    let name = format!("{} seed {}", results.test, results.seed);
    let record = &results.record;
    let seed = results.seed.to_string();
    let properties = [("seed", &seed), ("system", &results.system), ("folder", &results.folder)];
    let mut suite = TestSuite::new(text(&name));
    suite.set_time(Duration::from_nanos(record.load_end_ns.saturating_sub(record.load_start_ns)));
    suite.add_properties(properties.map(|(name, value)| (name.to_owned(), text(value))));
    for verdict in results.checkers.values() {
        let status = outcome(verdict, &results.word_of(verdict));
        let mut case = TestCase::new(text(&format!("{name}: {}", verdict.checker)), status);
        case.set_classname(text(&results.test));
        suite.add_test_case(case);
    }
    add_warnings(&mut suite, &record.warnings);
    suite
}

fn outcome(verdict: &Verdict, word: &str) -> TestCaseStatus {
    let first = ranked(verdict).first().copied();
    let message = verdict.reason.as_deref().or_else(|| first.map(|anomaly| anomaly.message.as_str()));
    let message = text(message.unwrap_or_default());
    let evidence = text(&first.map(words::anomaly).unwrap_or_default());
    let mut status = TestCaseStatus::non_success(match verdict.validity {
        Validity::Valid => return TestCaseStatus::success(),
        Validity::Invalid => NonSuccessKind::Failure,
        Validity::Unknown => NonSuccessKind::Error,
    });
    status.set_message(message).set_type(word).set_description(evidence);
    status
}

/// Without the characters that XML 1.0 (§2.2) has no way to write.
pub(crate) fn text(text: &str) -> String {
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
