//! The summary of a campaign that the terminal shows by default: findings first, then what was and was not tried.

use super::{OUTAGES, count};
use crate::{
    explore::{conclude::summary::Summary, record::reported::Reported, report, scope::Unit},
    report::{
        brief::{ending, joined, took_effect},
        columns::{fields, paragraph},
        text::{counterexample, word},
    },
};
use checkers::Validity;
use nemesis::Span;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

/// What the reader of a summary should do next.
pub(crate) enum Next<'a> {
    /// Run this test file, which is within the campaign's directory.
    Run(&'a str),
    /// Continue the campaign with this budget.
    Continue(Span),
    /// Start it again with this budget.
    Repeat(Span),
    /// Start it again, and watch the outcome of each run.
    Inspect,
}

/// `None` after a pass that more time would not complete.
pub(crate) fn next(s: &Summary) -> Option<Next<'_>> {
    if let Some(finding) = s.findings.first().or(s.unconfirmed.first()) {
        return Some(Next::Run(&finding.test_file));
    }
    if let Some(budget) = s.deciding_budget {
        return Some(Next::Repeat(budget));
    }
    let rest = s.coverage.rest_needs;
    match s.crash_images.as_ref().and_then(|images| images.needed_budget) {
        // A campaign that continues this one would inherit the suspicion.
        _ if s.progress.suspicion.is_some() => Some(Next::Inspect),
        // Without a version, the evidence of this campaign would not carry over.
        _ if !rest.is_zero() && s.progress.identity.program.is_none() => {
            Some(Next::Repeat(Span(s.budget.0 + rest.0)))
        }
        _ if !rest.is_zero() => Some(Next::Continue(rest)),
        Some(budget) => Some(Next::Repeat(budget)),
        None => (s.valid == Validity::Unknown).then_some(Next::Inspect),
    }
}

/// `next` is the command for [`next`].
pub(crate) fn render(s: &Summary, directory: &Path, next: Option<&str>) -> String {
    let sentence = |text: &str| paragraph(text, "  ", "  ");
    let mut blocks = vec![format!("{} {}\n", word(s.valid), s.name)];
    blocks.extend(Some(report::saved::text(&s.saved_findings)).filter(|it| !it.is_empty()));
    blocks.extend(s.reason.iter().map(|why| sentence(&format!("No verdict: {why}."))));
    blocks.extend(s.findings.iter().map(|f| finding("Finding", f, directory)));
    blocks.extend(s.unconfirmed.iter().map(|f| finding("Unconfirmed failure", f, directory)));
    if !s.outages.is_empty() {
        blocks.push(format!("{OUTAGES}\n{}", report::outages_as_text(s)));
    }
    if s.findings.len() + s.unconfirmed.len() + s.outages.len() > 0 {
        blocks.push("The campaign\n".to_owned());
    }
    blocks.push(sentence(&report::outcome(s)) + &fields(&tried(s)) + &not_tried(s));
    blocks.extend(s.first_start_findings.iter().map(|f| {
        sentence(&format!(
            "Lesser finding {}, about a crash during the first start, which the verdict leaves out: {}",
            f.id, f.sighting.headline
        ))
    }));
    blocks.extend(report::caveats(s).iter().map(|caveat| sentence(caveat)));
    blocks.push(ending(directory, next));
    joined(blocks)
}

fn finding(kind: &str, f: &Reported, directory: &Path) -> String {
    let sentence = |text: &str| paragraph(text, "  ", "  ");
    let cause = format!("{} (workload {}, {})", report::cause(f), f.workload, count(f.nodes, "node"));
    let mut blocks = vec![
        format!("{kind} {}: {}\n", f.id, f.sighting.title),
        fields(&[("Cause", cause), ("Result", f.sighting.headline.clone())]),
    ];
    blocks.extend(f.sighting.example.as_deref().map(counterexample));
    blocks.extend(f.bug_report.iter().map(|report| {
        let calls: String = report.calls.iter().map(|call| format!("    {call}\n")).collect();
        format!("  The last system calls:\n{calls}")
    }));
    let remarks = (report::clocks(f).into_iter().chain(report::reproduction(f)))
        .chain(f.wait.iter().map(|wait| format!("{wait}.")))
        .chain(f.caveats.iter().map(ToString::to_string));
    let mut end: String = remarks.map(|remark| sentence(&remark)).collect();
    end += &format!("  Test file: {}\n", directory.join(&f.test_file).display());
    end.extend(
        f.report_file.iter().map(|file| format!("  For maintainers: {}\n", directory.join(file).display())),
    );
    blocks.push(end);
    joined(blocks)
}

pub(super) fn tried(s: &Summary) -> Vec<(&'static str, String)> {
    let (decided, undecided): (Vec<_>, Vec<_>) =
        s.log.runs.iter().partition(|it| it.run.outcome.is_verdict());
    let workloads = BTreeSet::from_iter(decided.iter().map(|it| it.workload.as_str()));
    let kinds = s.log.faults.iter().map(|(kind, n)| (kind.as_str(), n.took_effect as usize));
    let injected = s.log.faults.values().map(|n| n.injected as usize).sum();
    let has_only_images = injected == 0 && (s.crash_images.is_some() || s.io_errors.is_some());
    let reached = s.states.iter().filter(|it| it.reached).map(|it| it.name.clone());
    let missed = s.states.iter().filter(|it| !it.reached).filter_map(|it| it.detail.clone());
    let all = [
        ("Workloads", Some(Vec::from_iter(workloads).join(", "))),
        ("Faults", (!has_only_images).then(|| took_effect(kinds, injected))),
        ("Coverage", s.coverage.done()),
        ("Reached", reached.reduce(|all, next| format!("{all}, {next}"))),
        ("Missed", missed.reduce(|all, next| format!("{all}; {next}"))),
        ("Images", s.crash_images.as_ref().and_then(|images| images.covered())),
        ("I/O errors", s.io_errors.as_ref().map(|errors| errors.checked())),
        (
            "Undecided",
            (!undecided.is_empty()).then(|| format!("{} had no verdict", count(undecided.len(), "run"))),
        ),
    ];
    all.into_iter().filter_map(|(label, text)| Some((label, text?))).collect()
}

/// One line of counts, with the budget for those that only lacked time.
fn not_tried(s: &Summary) -> String {
    let (mut counts, mut names) = (BTreeMap::<Unit, usize>::new(), Vec::new());
    for skipped in &s.not_tried {
        match skipped.amount {
            Some((number, unit)) => *counts.entry(unit).or_default() += number,
            None => names.push(skipped.what.clone()),
        }
    }
    let all =
        Vec::from_iter(counts.into_iter().map(|(unit, number)| count(number, unit.noun())).chain(names));
    let rest = s.coverage.rest_needs;
    let budget = match s.crash_images.as_ref().and_then(|images| images.needed_budget) {
        _ if !rest.is_zero() => format!("; needs about {rest} more of --budget"),
        Some(budget) => format!("; needs about --budget {budget}"),
        None => String::new(),
    };
    if all.is_empty() { String::new() } else { format!("  Not tried: {}{budget}\n", all.join(", ")) }
}
