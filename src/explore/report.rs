//! A campaign's [`Summary`] as text, as one HTML page and as JUnit XML.

pub(crate) mod brief;
pub(super) mod bug_report;
pub(crate) mod files;
mod images;
pub(crate) mod job_summary;
mod page;
pub(crate) mod saved;
pub(crate) mod saved_files;

use crate::{
    campaign::Outcome,
    explore::{
        conclude::{
            log::{Logged, Tried},
            outages::Outage,
            saved::State,
            summary::Summary,
        },
        record::{Shortcut, reported::Reported},
    },
    lab::minutes,
    report::{
        columns::{Table, WIDTH, fitted, paragraph},
        html::{shell, table, with_logs},
        junit::text as xml_text,
        link,
        text::{counterexample, word},
    },
    shrink::Rate,
};
use checkers::Validity;
use maud::html;
use quick_junit::{NonSuccessKind, TestCase, TestCaseStatus, TestSuite};
use std::{path::Path, time::Duration};

const OUTAGES: &str = "Nodes that exited or stayed down";
const SHOWN_OUTAGES: usize = 3;

fn count(n: usize, what: &str) -> String {
    format!("{n} {what}{}", if n == 1 { "" } else { "s" })
}

/// How much was found, in how many runs and how much time.
fn outcome(s: &Summary) -> String {
    let found = match (s.findings.len(), s.unconfirmed.len()) {
        (0, 0) if s.saved_findings.iter().any(|it| it.state == State::Known) => {
            "Only known findings".to_owned()
        }
        (0, 0) => "No finding".to_owned(),
        (0, failures) => count(failures, "unconfirmed failure"),
        (findings, _) => count(findings, "finding"),
    };
    let state = match (s.interrupted, s.finished) {
        (true, _) => ", interrupted",
        (false, false) => ", still running",
        (false, true) => "",
    };
    let (runs, time) = (count(s.log.runs.len(), "run"), minutes(Duration::from_secs(s.seconds)));
    let images = s.crash_images.iter().filter(|it| it.images > 0);
    let runs =
        images.fold(runs, |runs, it| format!("{runs} and {}", count(it.images as usize, "crash image")));
    let errors = s.io_errors.iter().map(|it| it.trials() as usize).filter(|trials| *trials > 0);
    let runs = errors.fold(runs, |runs, trials| {
        format!("{} and {}", runs.replace(" and ", ", "), count(trials, "I/O error"))
    });
    format!(
        "{found} in {runs} against {} ({time} of a budget of {}, seed {}{state}).",
        s.system, s.budget, s.seed
    )
}

pub(crate) fn headline(s: &Summary) -> String {
    let lesser = match s.first_start_findings.len() {
        0 => String::new(),
        n => format!(
            " Also {} about a crash during the first start, which the verdict leaves out.",
            count(n, "lesser finding")
        ),
    };
    let reason = s.reason.as_ref().map(|why| format!(" No verdict: {why}.")).unwrap_or_default();
    let coverage = s.coverage.words().map(|words| format!(" {words}")).unwrap_or_default();
    format!("{}{coverage}{reason}{lesser}", outcome(s))
}

/// The faults that a finding needs.
fn cause(f: &Reported) -> String {
    if f.faults.is_empty() {
        "no faults".to_owned()
    } else {
        f.faults.join(if f.bug_report.is_some() { ", then " } else { "; " })
    }
}

/// How often its test file has failed.
fn reproduction(f: &Reported) -> Option<String> {
    let (Rate { failures, runs }, shorter) = (f.reproduced, f.shorter_replays.of_shorter_replays());
    (runs > 0).then(|| format!("Its test file reproduced it in {failures} of {runs} runs{shorter}."))
}

/// Why a fault has one time in the plan and another in the counterexample.
fn clocks(f: &Reported) -> Option<String> {
    let start = if f.rounds.is_some() { "each round" } else { "the load" };
    (!f.faults.is_empty() && f.bug_report.is_none())
        .then(|| format!("The plan counts time from the start of {start}, and the counterexample from the start of the run."))
}

/// What a finding needs, and how reliable that is.
fn facts(f: &Reported) -> Vec<String> {
    let faults = cause(f);
    let also: Vec<String> = f.also.iter().map(ToString::to_string).collect();
    let mut facts = vec![format!(
        "{} with the workload {} on {}: {faults}.",
        f.sighting.symptom,
        f.workload,
        count(f.nodes, "node")
    )];
    facts.extend(f.rounds.iter().map(|rounds| format!("Its test file has {rounds}.")));
    facts.extend(clocks(f));
    let seen = (f.occurrences > 0).then(|| {
        format!(
            "First seen after {}, and in {} of the search.",
            minutes(Duration::from_secs(f.found_after_seconds)),
            count(f.occurrences as usize, if f.image.is_some() { "image" } else { "run" }),
        )
    });
    facts.extend(seen.into_iter().chain(reproduction(f)).reduce(|seen, rate| format!("{seen} {rate}")));
    facts.extend(f.wait.iter().map(|wait| format!("{wait}.")));
    facts.extend(f.image.iter().flat_map(|image| image.facts()));
    facts.extend((!also.is_empty()).then(|| format!("Also seen: {}.", also.join(", "))));
    facts.extend(f.caveats.iter().map(ToString::to_string));
    facts
}

fn tables(s: &Summary) -> Vec<(&'static str, Table)> {
    let tried = s.tried.iter().map(|row| {
        let counts =
            [row.results.valid, row.results.invalid, row.results.inconclusive].map(|n| n.to_string());
        [row.what.clone(), row.phase.name().to_owned()].into_iter().chain(counts).collect()
    });
    let faults = s
        .log
        .faults
        .iter()
        .map(|(kind, n)| vec![kind.clone(), n.injected.to_string(), n.took_effect.to_string()]);
    let states = s.states.iter().map(|it| {
        let faults = Some(format!("{} of {}", it.aimed_faults_with_verdict, it.aimed_faults))
            .filter(|_| it.aimed_faults > 0);
        let detail = it.detail.as_deref().unwrap_or("not tried");
        [it.name.as_str(), if it.reached { "yes" } else { "no" }, detail, &faults.unwrap_or_default()]
            .map(str::to_owned)
            .to_vec()
    });
    let mut skipped: Vec<Vec<String>> = Vec::new();
    for row in &s.not_tried {
        // A cell would rewrap a quoted log, so the notes have that.
        let why = row.why.lines().next().unwrap_or_default();
        match skipped.iter_mut().find(|known| known[1] == why) {
            Some(known) => known[0] += &format!("; {}", row.what),
            None => skipped.push(vec![row.what.clone(), why.to_owned()]),
        }
    }
    let all = [
        (
            "Tried",
            Table {
                header: vec!["what", "phase", "valid", "invalid", "no verdict"],
                rows: tried.collect(),
                numbers: 3,
            },
        ),
        (
            "Faults",
            Table { header: vec!["kind", "injected", "took effect"], rows: faults.collect(), numbers: 2 },
        ),
        (
            "States",
            Table {
                header: vec!["state", "reached", "seen", "aimed faults"],
                rows: states.collect(),
                numbers: 1,
            },
        ),
        ("Not tried", Table { header: vec!["what", "why"], rows: skipped, numbers: 0 }),
    ];
    all.into_iter().filter(|(_, table)| !table.rows.is_empty()).collect()
}

fn notes(s: &Summary) -> Vec<String> {
    let images = s.crash_images.iter().filter_map(|images| images.note());
    let errors = s.io_errors.iter().map(|errors| format!("I/O errors: {}.", errors.checked()));
    let gaps = s.gaps.iter().skip(1).map(|gap| format!("Also, {gap}."));
    gaps.chain(images).chain(errors).chain(caveats(s)).collect()
}

/// What a reader must know to judge the verdict.
fn caveats(s: &Summary) -> Vec<String> {
    let ignored = s
        .log
        .ignored
        .iter()
        .map(|(name, runs)| format!("Ignored: {name}, in {}.", count(*runs as usize, "run")));
    let late = s.log.latest_arrival().and_then(|settling| settling.arrival_in_words());
    let late = late.filter(|late| !s.log.warnings.iter().any(|warning| warning.ends_with(late)));
    let skipped = s.log.runs.iter().filter(|it| it.run.settling.skipped_duplicates).count();
    let skipped = (skipped > 0).then(|| {
        format!(
            "after a crash of a worker, {} did not wait for duplicates that a later redelivery may cause; to wait for \
             them, declare `settled` probes or set `bounds.settle`",
            count(skipped, "run")
        )
    });
    let is_in_headline = |why: &str| s.reason.as_ref().is_some_and(|reason| reason.contains(why));
    let with_log = s.not_tried.iter().filter(|row| row.why.contains('\n') && !is_in_headline(&row.why));
    let continued = s.continues.as_ref().map(|directory| {
        let (campaigns, time) = (s.progress.campaigns, minutes(Duration::from_secs(s.progress.seconds)));
        let evidence = match (s.is_same_build, &s.progress.identity.program) {
            (true, _) => "",
            (false, Some(_)) => " The program, the test or the flags have changed, so only its order and its findings carry over.",
            (false, None) => " Only its order and its findings carry over. For its evidence to count too, the nodes must be local processes, and `system` needs a line such as `version: [git, rev-parse, HEAD]`.",
        };
        format!("It continues {}.{evidence} The {campaigns} campaigns have taken {time} together.", directory.display())
    });
    (continued.into_iter().chain(s.crash_images.iter().flat_map(|images| images.caveats())))
        .chain(s.file_system.filter(|_| s.findings.is_empty()).map(crate::report::content::file_system_model))
        .chain(with_log.map(|row| format!("Not tried ({}): {}", row.what, row.why)))
        .chain(explained(s))
        .chain(ignored)
        .chain(
            s.log.warnings.iter().chain(&late).chain(&skipped).map(|warning| format!("Warning: {warning}.")),
        )
        .collect()
}

/// A sentence about the failures that came from a lack of time. Images that do not capture the system are listed as not tried.
fn explained(s: &Summary) -> Option<String> {
    let all = Vec::from_iter(s.explained.iter().filter(|it| it.shortcut != Shortcut::CopiedState));
    let (first, failures) = (all.first()?, count(all.len(), "failure"));
    let anomaly = &first.symptom.anomaly;
    Some(format!(
        "{failures} did not recur when the system was given more time. The first was `{anomaly}` ({}).",
        first.what
    ))
}

/// The outages that a report shows, and a sentence about the others.
fn shown_outages(s: &Summary) -> (Vec<&Outage>, Option<String>) {
    // Those of whole runs come first, and have a report of their own.
    let shown = Vec::from_iter(s.outages.iter().take(SHOWN_OUTAGES));
    let more = s.outages.len() - shown.len();
    (shown, (more > 0).then(|| format!("{more} more are in explore.json.")))
}

fn outages_as_text(s: &Summary) -> String {
    let ((shown, more), mut out) = (shown_outages(s), String::new());
    for outage in shown {
        out += &format!("\n{}", paragraph(&outage.title(), "  ", "  "));
        outage.messages.iter().for_each(|message| out += &paragraph(message, "    ", "    "));
        out.extend(outage.folder.iter().map(|folder| format!("    {}\n", folder.display())));
    }
    out + &more.map(|more| format!("\n  {more}\n")).unwrap_or_default()
}

fn all_findings(s: &Summary) -> impl Iterator<Item = (&'static str, &Reported)> {
    s.findings
        .iter()
        .map(|f| ("Finding", f))
        .chain(s.unconfirmed.iter().map(|f| ("Unconfirmed failure", f)))
        .chain(s.first_start_findings.iter().map(|f| ("Lesser finding", f)))
}

/// For `--verbose`. `command` gives the command that runs a finding's test file.
pub(crate) fn text(s: &Summary, folder: &Path, command: &dyn Fn(&Path) -> String) -> String {
    let states = Some(saved::text(&s.saved_findings))
        .filter(|it| !it.is_empty())
        .map(|it| it + "\n")
        .unwrap_or_default();
    let mut out = format!("{} {}\n\n{states}{}", word(s.valid), s.name, paragraph(&headline(s), "  ", "  "));
    notes(s).iter().for_each(|note| out += &format!("\n{}", paragraph(note, "  ", "  ")));
    for (kind, f) in all_findings(s) {
        out += &format!("\n{kind} {}: {}\n\n", f.id, f.sighting.title);
        out += &paragraph(&f.sighting.headline, "  ", "  ");
        out.extend(f.sighting.example.as_ref().map(|anomaly| format!("\n{}\n", counterexample(anomaly))));
        facts(f).iter().for_each(|fact| out += &paragraph(fact, "  ", "  "));
        if let Some(report) = &f.bug_report {
            out += "\n  The last system calls:\n";
            report.calls.iter().for_each(|call| out += &format!("    {call}\n"));
        }
        if let Some(file) = &f.report_file {
            out += &format!("\n  A report for its maintainers: {}\n", folder.join(file).display());
        }
        f.files().for_each(|(file, _)| out += &format!("  {}\n", command(&folder.join(file))));
    }
    for (title, Table { header, rows, numbers }) in tables(s) {
        out += &format!("\n{title}\n\n{}", fitted(&header, &rows, numbers, WIDTH));
    }
    if !s.outages.is_empty() {
        out += &format!("\n{OUTAGES}\n{}", outages_as_text(s));
    }
    out + &format!("\n{} {}: {}\n", word(s.valid), s.name, folder.join("report.html").display())
}

pub(crate) fn page(s: &Summary) -> String {
    let headline = headline(s);
    let (summary, log) = headline.split_once('\n').unwrap_or((&headline, ""));
    let header = html! { (saved::page(&s.saved_findings)) p.summary { (summary) } (with_logs(log)) @for note in notes(s) { (with_logs(&note)) } };
    let main = html! {
        @for (kind, f) in all_findings(s) { (page::finding(kind, f, &facts(f))) }
        @if !s.outages.is_empty() {
            @let (shown, more) = shown_outages(s);
            section {
                h2 { (OUTAGES) }
                @for outage in shown {
                    h3 { a href=[link(outage.folder.as_deref())] { (outage.title()) } }
                    @for message in &outage.messages { (with_logs(message)) }
                }
                @if let Some(more) = more { p.quiet { (more) } }
            }
        }
        @for (title, rows) in tables(s) { section.prose[rows.numbers == 0] { h2 { (title) } (table(&rows)) } }
        @if let Some(images) = &s.crash_images { (images.coverage()) }
        @if let Some(errors) = &s.io_errors { (errors.coverage()) }
        details {
            summary { "All runs of the search" }
            table.rows {
                thead { tr { @for title in ["what", "workload", "outcome", "reason"] { th { (title) } } } }
                tbody {
                    @for Logged { phase, what, workload, run, .. } in &s.log.runs {
                        tr {
                            td { a href=[link(run.folder.as_deref())] { (phase.name()) ": " (what) } }
                            td data-title="workload" { (workload) }
                            td data-title="outcome" style="white-space: nowrap" { span class=(run.outcome.to_string().to_lowercase()) { (run.outcome) } }
                            td data-title="reason" { (run.objection) }
                        }
                    }
                }
            }
        }
    };
    shell(word(s.valid), &s.name, &header, &main).into_string()
}

/// A failure for each finding, a case for each thing that was tried without one, and a skipped case
/// for the rest.
pub(crate) fn junit(s: &Summary) -> String {
    let mut suite = TestSuite::new(xml_text(&format!("explore {}", s.name)));
    suite.set_time(Duration::from_secs(s.seconds));
    let describe = |f: &Reported| format!("{}\n\n{}:\n{}", facts(f).join("\n"), f.test_file, f.test);
    let mut add = |name: String, mut status: TestCaseStatus, message: &str, description: &str| {
        status.set_message(xml_text(message));
        if !description.is_empty() {
            status.set_description(xml_text(description));
        }
        let mut case = TestCase::new(xml_text(&name), status);
        case.set_classname(xml_text(&s.name));
        suite.add_test_case(case);
    };
    // A saved finding keeps its name in every state, so that a CI system can follow it.
    for it in &s.saved_findings {
        let status = match it.state {
            State::New | State::StillFailing => TestCaseStatus::non_success(NonSuccessKind::Failure),
            State::Undecided => TestCaseStatus::non_success(NonSuccessKind::Error),
            State::Known | State::Expired => TestCaseStatus::skipped(),
            State::Fixed => TestCaseStatus::success(),
        };
        let finding = s.findings.iter().find(|f| Some(f.id) == it.finding);
        let description =
            finding.map(|f| format!("{}\n{}", f.sighting.headline, describe(f))).unwrap_or_default();
        add(it.name.clone(), status, &format!("{}: {}", it.state.name(), it.detail), &description);
    }
    for f in s.findings.iter().filter(|f| s.saved_findings.iter().all(|it| it.finding != Some(f.id))) {
        let failure = TestCaseStatus::non_success(NonSuccessKind::Failure);
        add(format!("finding {}: {}", f.id, f.sighting.title), failure, &f.sighting.headline, &describe(f));
    }
    for (kind, f) in all_findings(s).skip(s.findings.len()) {
        let name = format!("{} {}: {}", kind.to_lowercase(), f.id, f.sighting.title);
        add(name, TestCaseStatus::skipped(), &f.sighting.headline, &facts(f).join("\n"));
    }
    if s.valid == Validity::Unknown {
        add(
            "the campaign".to_owned(),
            TestCaseStatus::non_success(NonSuccessKind::Error),
            &headline(s),
            &outages_as_text(s),
        );
    }
    let is_listed = |row: &&Tried| s.saved_findings.iter().any(|it| it.name == row.what);
    for row in s.tried.iter().filter(|row| row.results.invalid == 0 && !is_listed(row)) {
        let doubtful = s.log.runs.iter().find(|it| it.what == row.what && it.run.outcome != Outcome::Valid);
        let status =
            if row.results.valid > 0 { TestCaseStatus::success() } else { TestCaseStatus::skipped() };
        add(
            format!("{}: {}", row.phase.name(), row.what),
            status,
            doubtful.map_or("", |it| &it.run.objection),
            "",
        );
    }
    s.not_tried.iter().for_each(|row| add(row.what.clone(), TestCaseStatus::skipped(), &row.why, ""));
    crate::report::junit::add_warnings(&mut suite, &s.log.warnings);
    crate::report::junit::document([suite])
}
