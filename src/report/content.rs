//! What a report says, and in which order. Text and page show the same content, so that neither can
//! claim what the other does not.
//!
//! ```text
//! summary      one sentence: what was tested, how long, under which faults, the verdict
//! reasons      what is wrong, or how much was really tried
//! sections     evidence, latency, replicas, operations, faults, checkers
//! ```

use super::{columns::Table, count, effects, ms, points, recovery, replicas, seconds, words};
use crate::runner::resources::{Resources, Usage};
use crate::{
    analysis::{
        errors::{self, FrequentError},
        finding::{Finding, ranked},
        judge::{Results, Tallies},
        restarts,
    },
    sort::CompactSort,
};
use checkers::{
    Validity, Verdict,
    performance::{Latency, Series},
};
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::fmt::Write;

pub(super) struct Content<'a> {
    /// The clearest violation, in one sentence.
    pub(super) headline: Option<String>,
    pub(super) summary: String,
    pub(super) reasons: Vec<String>,
    pub(super) sections: Vec<Section<'a>>,
}

/// What a section is about. The page adds pictures to some, and folds others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum About {
    Evidence,
    Latency,
    Recovery,
    Effects,
    Replicas,
    Operations,
    Resources,
    Faults,
    Points,
    Messages,
    Checkers,
}

impl About {
    pub(super) fn title(self) -> &'static str {
        match self {
            About::Evidence => "Findings",
            About::Latency => "Latency",
            About::Recovery => "Recovery",
            About::Effects => "Time to effect",
            About::Replicas => "Replicas",
            About::Operations => "Operations",
            About::Resources => "Resources",
            About::Faults => "Faults",
            About::Points => "Crash points",
            About::Messages => "Message points",
            About::Checkers => "Checkers",
        }
    }
}

pub(super) struct Section<'a> {
    pub(super) about: About,
    pub(super) parts: Vec<Part<'a>>,
}

pub(super) enum Part<'a> {
    Words(String),
    Table(Table),
    /// What a checker found wrong.
    Found(&'a Verdict),
}

/// What there is to say of a run.
pub(super) fn of(r: &Results) -> Content<'_> {
    let evidence = with_anomalies(r);
    let sections = [
        (About::Evidence, evidence.into_iter().map(Part::Found).collect()),
        (About::Latency, if is_unmeasured(r) { vec![] } else { latency(r) }),
        (About::Recovery, recovery::section(r)),
        (About::Effects, if is_unmeasured(r) { vec![] } else { effects::section(r) }),
        (About::Replicas, replicas(r)),
        (About::Operations, operations(r)),
        (About::Resources, resources(&r.record.resources)),
        (About::Faults, faults(r)),
        (About::Points, points::section(&r.record.triggers)),
        (About::Messages, points::messages(&r.record.triggers)),
        (About::Checkers, vec![Part::Table(checkers(r))]),
    ];
    let told = sections.into_iter().filter(|(_, parts)| !parts.is_empty());
    Content {
        headline: headline(r),
        summary: summary(r),
        reasons: reasons(r),
        sections: told.map(|(about, parts)| Section { about, parts }).collect(),
    }
}

/// The clearest violation, in one sentence.
pub(super) fn headline(r: &Results) -> Option<String> {
    let verdict = with_anomalies(r).into_iter().next().filter(|it| it.validity == Validity::Invalid)?;
    Some(Finding::of(ranked(verdict)[0])?.headline + ".")
}

/// The verdicts that have anomalies: violations first, and of those first what clients observed.
pub(super) fn with_anomalies(r: &Results) -> Vec<&Verdict> {
    let mut all = r.verdicts();
    all.retain(|verdict| !verdict.anomalies.is_empty());
    // A crash shows the whole panic, and a pattern only its first line.
    let is_repetition = |verdict: &Verdict| {
        verdict.checker == "log-patterns"
            && !(r.record.crashes.is_empty() && r.record.failed_restarts.is_empty())
    };
    all.compact_sort_by_key(|verdict| {
        (r.word_of(verdict) != "invalid", !is_about_operations(verdict), is_repetition(verdict))
    });
    all
}

fn is_about_operations(verdict: &Verdict) -> bool {
    let others = [
        "guards",
        "availability",
        "latency",
        "objectives",
        "log-patterns",
        "node-invariants",
        "invariants",
        "recovery",
    ];
    !others.contains(&verdict.checker.as_str()) && verdict.checker != restarts::NAME
}

/// The property that a verdict is about.
fn property(verdict: &Verdict) -> String {
    match (verdict.checker.as_str(), verdict.stats.get("consistency_model").and_then(Json::as_str)) {
        (_, Some(model)) => format!("isolation ({model})"),
        ("linearizable", _) => "linearizability".to_owned(),
        (name @ ("sequential" | "causal"), _) => format!("{name} consistency"),
        ("convergence", _) => "eventual convergence".to_owned(),
        ("set" | "set-full" | "total-queue", _) => "lost and unexpected elements".to_owned(),
        ("eventual", _) => "effects that are lost or applied twice".to_owned(),
        ("durability", _) => "lost writes".to_owned(),
        ("own-writes", _) => "reads of own writes".to_owned(),
        ("integrity", _) => "corruption".to_owned(),
        ("holds", _) => "the invariants of `holds`".to_owned(),
        ("check", _) => "the invariants of `check`".to_owned(),
        (name, _) => format!("the property {name}"),
    }
}

/// A number of things: `1 node`, `5 nodes`.
pub(crate) fn some(number: usize, what: &str) -> String {
    format!("{} {what}{}", count(number as u64), if number == 1 { "" } else { "s" })
}

/// Whether it has faults but no measured load, like a recovery from a crash image.
pub(super) fn is_unmeasured(r: &Results) -> bool {
    let load = &r.performance.total;
    load.ok + load.fail + load.info == 0 && !r.record.faults.is_empty()
}

/// The verdict, the number of operations and the properties that were checked.
pub(super) fn outcome(r: &Results) -> String {
    let verdict = match (r.valid, r.missed()) {
        (Validity::Valid, false) => "No violation found in",
        (Validity::Valid, true) => "An objective was missed. No violation found in",
        (Validity::Invalid, _) => "Violation found in",
        (Validity::Unknown, _) => "No verdict on",
    };
    let load = &r.performance.total;
    let operations = if is_unmeasured(r) { r.operations.asked } else { load.ok + load.fail + load.info };
    let mut checked: Vec<String> =
        r.checkers.values().filter(|verdict| is_about_operations(verdict)).map(property).collect();
    let compared =
        r.checkers.get("node-invariants").and_then(|it| it.stats.get("positions_compared")?.as_u64());
    checked.extend((compared > Some(0)).then(|| "agreement of replicas".to_owned()));
    format!("{verdict} {}, checked for {}", some(operations as usize, "operation"), checked.join(" and "))
}

fn summary(r: &Results) -> String {
    let faults = r.record.all_faults();
    let mut kinds: BTreeMap<&str, usize> = BTreeMap::new();
    for fault in &faults {
        *kinds.entry(fault.kind.name()).or_default() += 1;
    }
    let mut kinds: Vec<(&str, usize)> = kinds.into_iter().collect();
    kinds.compact_sort_by_key(|(_, n)| std::cmp::Reverse(*n));
    let kinds: Vec<String> = kinds.into_iter().map(|(kind, n)| format!("{n} {kind}")).collect();
    let faults = match faults.len() {
        0 => "without faults".to_owned(),
        n => format!("under {} ({})", some(n, "fault"), kinds.join(", ")),
    };
    format!(
        "{}: {}, {} of {}, {}, {faults}.",
        outcome(r),
        some(r.clients as usize, "client"),
        some(r.nodes.len(), "node"),
        r.system,
        seconds(r.record.load_end_ns.saturating_sub(r.record.load_start_ns)),
    )
}

/// Why a checker did not pass the run.
pub(super) fn objection(r: &Results, verdict: &Verdict) -> String {
    let first = verdict.anomalies.first().map(words::what);
    let first = first.and_then(|what| what.lines().next());
    // The findings follow; a missed objective says most by its figures.
    let why = match r.missed_objectives.contains(&verdict.checker) {
        true => first.or(verdict.reason.as_deref()),
        false => verdict.reason.as_deref().or(first),
    };
    format!("{}: {}", verdict.checker, why.unwrap_or("no reason was given"))
}

pub(super) fn warnings(r: &Results) -> impl Iterator<Item = String> {
    r.record.warnings.iter().map(|warning| format!("Warning: {warning}."))
}

/// The most frequent error. Under faults, errors are expected unless they have cost the verdict.
pub(super) fn telling_error(r: &Results) -> Option<FrequentError> {
    let tells = r.valid == Validity::Unknown || r.record.all_faults().is_empty();
    frequent_errors(r).into_iter().next().filter(|_| tells)
}

fn reasons(r: &Results) -> Vec<String> {
    let mut all = Vec::new();
    let mut wrong: Vec<_> = r.verdicts().into_iter().filter(|v| v.validity != Validity::Valid).collect();
    // What clients saw comes before what nodes say of themselves.
    wrong.compact_sort_by_key(|verdict| verdict.checker.ends_with("invariants"));
    all.extend(wrong.into_iter().map(|verdict| objection(r, verdict)).chain(warnings(r)));
    if let Some(coverage) = &r.coverage {
        all.push(format!("{}.", coverage.words()));
    }
    all.extend(telling_error(r).map(|error| format!("Most frequent error: {error}")));
    let passed = r.checkers.values().filter(|verdict| verdict.validity == Validity::Valid);
    let weaker = passed.filter_map(|verdict| verdict.stats.get("still_holds")?["words"].as_str()).next();
    all.extend(weaker.map(|words| format!("The system does not claim linearizability: {words}.")));
    let faults = r.record.all_faults();
    let bit = faults.iter().filter(|fault| fault.effect.seen).count();
    let mut tried = Vec::new();
    if !faults.is_empty() {
        tried.push(format!("{bit} of {} took effect", some(faults.len(), "fault")));
    }
    tried.extend(points::summary(&r.record.triggers));
    if !r.record.leaders.is_empty() {
        let changes = r.record.leaders.len() - 1;
        tried.push(format!(
            "leadership changed {}",
            if changes == 1 { "once".into() } else { format!("{changes} times") }
        ));
    }
    tried.extend(r.checkers.get("availability").and_then(service));
    if !tried.is_empty() {
        let mut words = tried.join("; ");
        words[..1].make_ascii_uppercase();
        all.push(format!("{words}."));
    }
    all.extend(r.record.program.iter().map(|program| format!("Program: {program}.")));
    all
}

/// Of availability: the longest time without a success, and how soon after heals all were served.
fn service(v: &Verdict) -> Option<String> {
    let gap = v.stats.get("all")?["longest_gap"]["ns"].as_u64()?;
    let mut words = format!("the longest time without a success was {} ms", ms(gap));
    let recoveries = v.stats.get("recoveries").and_then(|all| all.as_array());
    let took = |recovery: &Json| recovery["every_kind_ns"].as_u64();
    let all: Vec<Option<u64>> = recoveries.into_iter().flatten().map(took).collect();
    if let Some(most) = all.iter().flatten().max() {
        // The next fault may begin before all have recovered.
        let (known, all) = (all.iter().flatten().count(), some(all.len(), "heal"));
        let _ = write!(
            words,
            "; after {known} of {all} every kind of operation succeeded again, within {} ms",
            ms(*most)
        );
    }
    Some(words)
}

fn latency(r: &Results) -> Vec<Part<'static>> {
    let p = &r.performance;
    let name = |s: &Series| match (&s.f, &s.path) {
        (Some(f), Some(path)) => format!("{f} {path}"),
        (Some(one), None) | (None, Some(one)) => one.clone(),
        (None, None) => "all".to_owned(),
    };
    let quantiles = |l: &Latency| [l.p50_ns, l.p90_ns, l.p99_ns, l.p999_ns, l.max_ns].map(ms);
    let mut rows = Vec::new();
    for s in p.by_f.iter().chain(&p.by_f_path).filter(|s| s.ok > 0) {
        let of_all = p.by_f.iter().any(|f| std::ptr::eq(f, s));
        // One that always took the same path is told with its path.
        let same = |path: &&Series| path.f == s.f && path.ok == s.ok;
        let told = p.by_f_path.iter().find(same).is_some_and(|path| path.path.is_some());
        if if of_all { told } else { s.path.is_none() } {
            continue;
        }
        let mut row = vec![name(s), count(s.ok)];
        row.extend(quantiles(&s.response));
        row.push(ms(s.service.p50_ns));
        row.push(ms(s.service.p99_ns));
        rows.push(row);
    }
    for s in &p.by_path {
        if let Some(commit) = &s.commit {
            let mut row = vec![format!("{} at proposer", name(s)), count(commit.count)];
            row.extend(quantiles(commit));
            row.extend([String::new(), String::new()]);
            rows.push(row);
        }
    }
    if rows.is_empty() {
        return vec![Part::Words("No operation succeeded.".to_owned())];
    }
    let header = vec!["ms", "count", "p50", "p90", "p99", "p99.9", "max", "p50*", "p99*"];
    let mut parts = vec![
        Part::Words(format!(
            "Throughput: {:.0} successful operations a second. Latencies are corrected for coordinated \
             omission; those with a star are service times, from when the request was sent.",
            p.total.ok_per_second
        )),
        Part::Table(Table { header, rows, numbers: 8 }),
    ];
    if let Some(stable) = r.checkers.get("set-full").and_then(|set| set.stats.get("stable_latency_ns")) {
        let [p50, p95, p99, max] =
            ["p50", "p95", "p99", "max"].map(|at| ms(stable[at].as_u64().unwrap_or(0)));
        parts.push(Part::Words(format!(
            "Stable latency, until no read misses an acknowledged element: median {p50} ms, \
             p95 {p95} ms, p99 {p99} ms, maximum {max} ms."
        )));
    }
    parts.extend(overload(r).map(Part::Words));
    parts
}

/// Says so if requests waited noticeably longer for a free client than for their responses.
pub(super) fn overload(r: &Results) -> Option<String> {
    let (waited, served) = (r.performance.total.response.p50_ns, r.performance.total.service.p50_ns);
    (waited > 2 * served && waited - served > 10_000_000).then(|| {
        format!(
            "The offered load exceeded the throughput: the median latency was {} ms, and the median \
             service time {} ms.",
            ms(waited),
            ms(served)
        )
    })
}

fn replicas(r: &Results) -> Vec<Part<'static>> {
    let Some(table) = replicas::table(r) else { return vec![] };
    let mut parts: Vec<Part<'static>> = replicas::together(r).map(Part::Words).into_iter().collect();
    parts.extend([Part::Table(table), Part::Words(replicas::MEANING.to_owned())]);
    parts
}

fn frequent_errors(r: &Results) -> Vec<FrequentError> {
    r.checkers.get(errors::CHECKER).map(errors::stored).unwrap_or_default()
}

fn operations(r: &Results) -> Vec<Part<'static>> {
    let row = |name: &str, t: &Tallies| {
        let mut row = vec![name.to_owned()];
        row.extend([t.asked, t.ok, t.fail, t.info].map(count));
        row
    };
    let mut rows: Vec<_> = r.by_operation.iter().map(|(f, t)| row(f, t)).collect();
    rows.push(row("all", &r.operations));
    let header = vec!["operation", "invoked", "ok", "failed", "unknown"];
    let mut parts = vec![Part::Table(Table { header, rows, numbers: 4 })];
    let record = &r.record;
    let mut say = |words: String| parts.push(Part::Words(words));
    let load = &r.performance.total;
    if let outside @ 1.. = r.operations.asked.saturating_sub(load.ok + load.fail + load.info) {
        say(format!("{} of these were not part of the load, such as the final reads.", count(outside)));
    }
    if let Some(messages) = record.messages_per_operation() {
        say(format!("Nodes sent each other {messages:.2} messages per operation."));
    }
    if record.dropped_arrivals > 0 {
        let n = count(record.dropped_arrivals);
        say(format!("{n} requests waited too long for a free client and were dropped."));
    }
    if record.late_starts > 0 {
        let (n, most) = (count(record.late_starts), ms(record.latest_start_ns));
        say(format!("The tester fell behind: {n} operations began over 10 ms late (at most {most} ms)."));
    }
    if let Some(links) = record.links {
        let (asked, measured) = (ms(links.asked_ns), ms(links.measured_ns));
        say(format!("One-way link delay: {asked} ms configured, {measured} ms measured."));
    }
    let rows: Vec<_> = frequent_errors(r).into_iter().map(|it| vec![it.error, count(it.count)]).collect();
    if !rows.is_empty() {
        say("The most frequent errors of the load:".to_owned());
        parts.push(Part::Table(Table { header: vec!["error", "count"], rows, numbers: 1 }));
    }
    parts
}

fn resources(all: &Resources) -> Vec<Part<'static>> {
    let percent = |cores: Option<f64>| cores.map(|cores| format!("{:.0}", cores * 100.0)).unwrap_or_default();
    let row = |usage: &Usage| {
        let (mean, peak) =
            (all.mean(&usage.cpu, (0, u64::MAX)), usage.cpu.iter().flatten().copied().reduce(f64::max));
        let memory = usage.memory.iter().flatten().max().map_or(0, |bytes| bytes / 1_000_000);
        vec![usage.name.clone(), percent(mean), percent(peak), count(memory)]
    };
    let header = vec!["process", "mean CPU, % of a core", "peak", "peak memory, MB"];
    let table = Table { header, rows: all.processes.iter().map(row).collect(), numbers: 3 };
    Vec::from_iter((!all.is_empty()).then_some(Part::Table(table)))
}

fn faults(r: &Results) -> Vec<Part<'static>> {
    let faults = r.record.all_faults();
    if faults.is_empty() {
        return vec![];
    }
    let seconds = |ns: u64| format!("{:.1}", ns as f64 / 1e9);
    let rows = faults.iter().map(|f| {
        let mut seen = if f.effect.seen { String::new() } else { "NOT SEEN: ".to_owned() };
        seen += &f.effect.what;
        if !f.healed.seen && !f.healed.what.is_empty() {
            let _ = write!(seen, "; then {}", f.healed.what);
        }
        if let Some(error) =
            f.error.as_ref().filter(|error| **error != f.effect.what && **error != f.healed.what)
        {
            let _ = write!(seen, "; {error}");
        }
        vec![seconds(f.start_ns), seconds(f.end_ns), f.fault.clone(), f.on.clone(), seen]
    });
    let header = vec!["from s", "to s", "fault", "on", "effect"];
    let words = format!("The load began at {} s.", seconds(r.record.load_start_ns));
    vec![Part::Table(Table { header, rows: rows.collect(), numbers: 0 }), Part::Words(words)]
}

fn checkers(r: &Results) -> Table {
    let row = |v: &&Verdict| vec![v.checker.clone(), r.word_of(v), counted(v)];
    let rows = r.verdicts().iter().map(row).collect();
    Table { header: vec!["checker", "verdict", "statistics"], rows, numbers: 0 }
}

/// What a checker counted, as far as it can stand in a line.
pub(super) fn counted(v: &Verdict) -> String {
    let figure = |(name, value): (&String, &Json)| match (name.strip_suffix("_ns"), value) {
        (Some(name), Json::Number(n)) => Some(format!("{} {} ms", name.replace('_', " "), ms(n.as_u64()?))),
        (None, Json::Number(n)) if n.as_f64() != Some(0.0) => Some(format!("{} {n}", statistic(name))),
        _ => None,
    };
    v.stats.iter().filter_map(figure).collect::<Vec<_>>().join(", ")
}

/// The label of a field of `stats`.
fn statistic(field: &str) -> String {
    match field {
        "judged" => "checked".to_owned(),
        "unobservable" => "unacknowledged and never read".to_owned(),
        "last_looks" => "nodes inspected at the end".to_owned(),
        "looks" => "samples".to_owned(),
        "doubts" => "undecided".to_owned(),
        "specialist_keys" => "keys without search".to_owned(),
        _ => field.replace('_', " "),
    }
}

/// A sentence that names the model of a pass with power failures, and what that has not tested.
pub(crate) fn file_system_model(model: hosts::FileSystem) -> String {
    let kept = match model {
        hosts::FileSystem::DurableEntries => "creations, renames and deletions; `--file-system strict` does",
        hosts::FileSystem::Ordered => {
            "a creation, rename or deletion once any file was synced; `--file-system strict` does"
        }
        _ => "changes outside `node.data`",
    };
    format!("Power failures followed the file system model `{model}`, which does not undo {kept}.")
}
