//! One JUnit document for a merged campaign: the suites of its runs, and one for each gap.

use super::campaign::{Campaign, Kind};
use crate::{campaign::RunSummary, exit, report::junit::text};
use anyhow::Result;
use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};

/// `stored` gives the `junit.xml` of a run.
pub(crate) fn render(
    campaign: &Campaign,
    outcomes: &[RunSummary],
    stored: impl Fn(&RunSummary) -> Option<String>,
) -> Result<String> {
    let mut report = Report::new("tribunal");
    for outcome in outcomes {
        let name = text(&outcome.title());
        let own = stored(outcome).and_then(|xml| Report::deserialize_from_str(&xml).ok());
        let mut suites = own.map(|own| own.test_suites).unwrap_or_default();
        for suite in suites.iter_mut().filter(|_| campaign.command == Kind::Explore) {
            suite.name = format!("explore {name}").into();
        }
        let passes = suites.iter().all(|suite| suite.failures + suite.errors == 0);
        if suites.is_empty() || passes && outcome.exit_code != exit::VALID {
            suites.push(from_record(&name, outcome));
        }
        report.add_test_suites(suites);
    }
    Ok(report.to_string()?)
}

fn from_record(name: &str, outcome: &RunSummary) -> TestSuite {
    let mut status = match outcome.exit_code {
        exit::VALID => TestCaseStatus::success(),
        exit::INVALID | exit::MISSED => TestCaseStatus::non_success(NonSuccessKind::Failure),
        _ => TestCaseStatus::non_success(NonSuccessKind::Error),
    };
    status.set_message(text(&outcome.reason));
    let what = if outcome.missing.is_none() { "the run itself" } else { "the shard itself" };
    let mut suite = TestSuite::new(name);
    suite.add_test_case(TestCase::new(format!("{name}: {what}"), status));
    suite
}
