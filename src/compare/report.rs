//! A comparison as text, Markdown and JUnit XML. Pure.

use super::{
    SIDES,
    figure::{Kind, Row, Verdict, WELL_SAMPLED},
    summary::{Comparison, Side},
};
use crate::{
    bench::report::per_second,
    exit,
    report::{
        columns::{self, Table, fields, paragraph},
        junit,
        markdown::{escaped, list},
        ms,
    },
};
use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};
use std::path::Path;

fn value(kind: Kind, value: f64) -> String {
    match kind {
        Kind::Errors => format!("{:.2}", 100.0 * value),
        Kind::Throughput => per_second(value),
        _ => ms((value * 1e6).round() as u64),
    }
}

fn cells(row: &Row) -> Vec<String> {
    let verdict = match (row.verdict, row.base, row.new) {
        (_, Some(_), None) => "base only",
        (_, None, Some(_)) => "new only",
        (Verdict::Slower, ..) if row.kind == Kind::Errors => "worse",
        (Verdict::Faster, ..) if row.kind == Kind::Errors => "better",
        (Verdict::Slower, ..) => "slower",
        (Verdict::Faster, ..) => "faster",
        (Verdict::Ok, ..) => "ok",
        (Verdict::Inconclusive, ..) => "inconclusive",
        (Verdict::Ignored, ..) => "ignored",
    };
    let interval =
        row.interval.map(|[low, high]| format!("{} to {}", row.kind.percent(low), row.kind.percent(high)));
    let [base, new] = [row.base, row.new].map(|side| side.map(|side| value(row.kind, side)));
    let figures = [
        base,
        new,
        row.change.map(|change| row.kind.in_words(change)),
        interval,
        row.margin.map(|margin| row.kind.percent(margin)),
    ];
    [row.name.clone(), verdict.to_owned()]
        .into_iter()
        .chain(figures.map(|cell| cell.unwrap_or_else(|| "-".to_owned())))
        .collect()
}

pub(super) fn table(comparison: &Comparison) -> Table {
    let header = vec!["figure", "verdict", "base", "new", "change", "interval", "margin"];
    Table { header, rows: comparison.figures.iter().map(cells).collect(), numbers: 5 }
}

/// What was compared, with labels.
pub(super) fn facts(comparison: &Comparison) -> Vec<(&'static str, String)> {
    let described = |Side { label, program }: &Side| {
        program.as_ref().map_or(label.clone(), |program| format!("{label}; {program}"))
    };
    SIDES
        .into_iter()
        .zip(comparison.sides.iter().map(described))
        .chain([("runs", comparison.conditions.clone())])
        .collect()
}

/// Why figures are inconclusive, where the table does not show it.
pub(super) fn notes(comparison: &Comparison) -> Vec<String> {
    let open = || comparison.rows(Verdict::Inconclusive).filter(|_| comparison.exit_code != exit::MISSED);
    let mut notes = Vec::from_iter(open().filter_map(|row| {
        let [base, new] = row.pooled?.map(|side| value(row.kind, side));
        Some(format!(
            "{}: some runs are much worse than the typical one. Over all runs, {base} became {new}.",
            row.name
        ))
    }));
    if open().any(|row| row.interval.is_none()) {
        notes.push("Figures with too few runs have no interval.".to_owned());
    }
    if open().any(|row| row.kind == Kind::P99 && row.requests.iter().any(|count| *count < WELL_SAMPLED)) {
        notes.push(format!("A p99 needs {WELL_SAMPLED} requests on each side, and some have fewer."));
    }
    notes
}

/// `folder` is where the comparison is stored, if it is.
pub(crate) fn text(comparison: &Comparison, folder: Option<&Path>) -> String {
    let Table { header, rows, numbers } = table(comparison);
    let mut blocks = vec![fields(&facts(comparison))];
    if !rows.is_empty() {
        blocks.push(columns::table(&header, &rows, numbers));
    }
    blocks.extend(notes(comparison).iter().map(|note| paragraph(note, "  ", "  ")));
    blocks.extend(comparison.warnings.iter().map(|warning| paragraph(warning, "  warning: ", "  ")));
    let mut end =
        format!("{} {}\n{}", comparison.word(), comparison.name, paragraph(&comparison.reason, "  ", "  "));
    if let Some(folder) = folder {
        let invalid =
            comparison.runs.iter().filter(|run| run.exit_code == exit::INVALID).flat_map(|run| &run.folder);
        let reports = invalid.map(|run| folder.join(run)).chain([folder.to_owned()]);
        end.extend(reports.map(|folder| format!("  Report: {}\n", folder.join("report.html").display())));
    }
    blocks.join("\n") + "\n" + &end
}

/// For the summary of a CI job.
pub(crate) fn markdown(comparison: &Comparison) -> String {
    let Table { header, rows, numbers } = table(comparison);
    let mut out = format!(
        "## {} {}\n\n{}\n\n",
        comparison.word(),
        escaped(&comparison.name),
        escaped(&comparison.reason.replace('`', ""))
    );
    out += &format!("| {} |\n|---|---|{}\n", header.join(" | "), "---:|".repeat(numbers));
    for (cells, row) in rows.iter().zip(&comparison.figures) {
        let stress = if row.verdict == Verdict::Slower { "**" } else { "" };
        out.extend(cells.iter().map(|cell| format!("| {stress}{}{stress} ", escaped(cell))));
        out += "|\n";
    }
    let facts = facts(comparison).into_iter().map(|(label, text)| format!("{label}: {text}"));
    out + "\n" + &list(facts.chain(notes(comparison)).chain(comparison.warnings.iter().cloned())) + "\n"
}

/// One test case, which passes exactly if the command does.
pub(crate) fn junit(comparison: &Comparison) -> String {
    let mut status = match comparison.exit_code {
        exit::VALID => TestCaseStatus::success(),
        exit::INVALID | exit::MISSED => TestCaseStatus::non_success(NonSuccessKind::Failure),
        _ => TestCaseStatus::non_success(NonSuccessKind::Error),
    };
    status.set_message(junit::text(&comparison.reason));
    let mut case = TestCase::new("performance", status);
    case.set_classname(junit::text(&comparison.name)).set_system_out(junit::text(&text(comparison, None)));
    let mut suite = TestSuite::new(junit::text(&format!("compare {}", comparison.name)));
    suite.add_test_case(case);
    Report::new("tribunal").add_test_suite(suite).to_string().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::{
        Margins, page, pairs,
        sample::{Requests, Sample},
    };

    #[test]
    fn every_report_has_the_table_and_keeps_a_users_text_as_text() {
        const NAME: &str = "<b>|x";
        let sample = |ns: u64| {
            let requests = Requests { due: 100, succeeded: 100, latencies: [(ns, 100)].into() };
            Sample { operations: [(NAME.to_owned(), requests)].into(), throughput: 50.0, ..Sample::default() }
        };
        let all = vec![[sample(2_000_000), sample(2_500_000)]; 6];
        let mut comparison = Comparison::new(NAME, [NAME; 2].map(str::to_owned));
        (comparison.figures, comparison.distributions) =
            (pairs::last(&all, &Margins::default()), pairs::distributions(&all));
        (comparison.exit_code, comparison.reason) = comparison.verdict_of_figures();
        assert_eq!(table(&comparison).rows[0][1..], ["slower", "2.00", "2.50", "+25 %", "+25 to +25", "+10"]);
        for report in [markdown(&comparison), junit(&comparison), page::render(&comparison)] {
            assert!(
                report.contains("+25 to +25") && !report.contains(NAME) && !report.contains("NaN"),
                "{report}"
            );
        }
    }
}
