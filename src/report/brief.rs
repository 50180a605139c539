//! The summary of a run that the terminal shows by default. `text` has the full report.
//!
//! It begins with the verdict and its cause, goes on with what was tested, and ends with the next step.

use super::{
    columns::{WIDTH, fields, fitted, paragraph},
    content::{self, some},
    count, effects, ms, points, replicas, seconds, words,
};
use crate::{
    analysis::{
        finding::ranked,
        guards::{self, Guard},
        judge::Results,
    },
    exit,
    sort::CompactSort,
};
use checkers::{Validity, Verdict, performance::Series};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

/// The most kinds of operations that get a row of latencies each.
const OPERATIONS: usize = 4;

/// The commit paths, with their labels.
const COMMITS: [(&str, &str); 3] =
    [("1-rtt", "1-RTT commits"), ("1.5-rtt", "1.5-RTT commits"), ("2-rtt", "2-RTT commits")];

/// `directory` is the run's, as it is to be shown. `next` is the command that the reader should run next. `caveats`
/// are sentences about what a pass leaves open.
pub(crate) fn render(r: &Results, directory: &Path, next: Option<&str>, caveats: &[String]) -> String {
    let sentence = |text: &String| paragraph(text, "  ", "  ");
    let mut blocks = vec![format!("{} {} (seed {})\n", r.word(), r.test, r.seed)];
    let violation = content::with_anomalies(r).into_iter().next().filter(|it| is_violation(r, it));
    if let Some(verdict) = violation {
        blocks.extend(content::headline(r).iter().map(sentence));
        blocks.push(words::brief(ranked(verdict)[0]));
    }
    let objections: String = objections(r).iter().map(|text| paragraph(text, "  - ", "    ")).collect();
    let lead = match r.valid {
        Validity::Valid => "Missed objectives",
        Validity::Invalid => "Failed checks",
        Validity::Unknown => "Why there is no verdict",
    };
    blocks.extend((!objections.is_empty()).then(|| format!("  {lead}:\n{objections}")));
    blocks.extend(content::warnings(r).map(|warning| sentence(&warning)));
    blocks.push(sentence(&format!("{}.", content::outcome(r))) + &fields(&tested(r)));
    blocks.push(caveats.iter().map(sentence).collect());
    if r.valid == Validity::Valid {
        blocks.push(latency(r));
    }
    blocks.push(ending(directory, next));
    joined(blocks)
}

/// Blocks of lines, with an empty line between them.
pub(crate) fn joined(mut blocks: Vec<String>) -> String {
    blocks.retain(|block| !block.is_empty());
    blocks.join("\n")
}

/// The last lines of every summary. They are never wrapped, so that they can be copied.
pub(crate) fn ending(directory: &Path, next: Option<&str>) -> String {
    let next = next.map(|command| format!("Next: {command}\n")).unwrap_or_default();
    format!("Report: {}\n{next}", directory.join("report.html").display())
}

fn is_violation(r: &Results, verdict: &Verdict) -> bool {
    verdict.validity == Validity::Invalid && !r.missed_objectives.contains(&verdict.checker)
}

/// Why the run did not pass. Beside a violation, the only doubts that matter are nodes that exited.
fn objections(r: &Results) -> Vec<String> {
    let is_invalid = r.valid == Validity::Invalid;
    let mut all = Vec::new();
    for verdict in r.verdicts().into_iter().filter(|verdict| verdict.validity != Validity::Valid) {
        if verdict.checker == guards::NAME {
            let tripped = Guard::all_in(verdict).into_iter().filter(|guard| guard.outage || !is_invalid);
            all.extend(tripped.map(|guard| guard.message));
        } else if !is_invalid || verdict.validity == Validity::Invalid {
            all.push(isolation_anomalies(verdict).unwrap_or_else(|| with_names(r, verdict)));
        }
    }
    all
}

/// An objection with the names that `--ignore` takes, where its words or the checker's name do not give them.
fn with_names(r: &Results, verdict: &Verdict) -> String {
    let text = content::objection(r, verdict);
    let mut names = BTreeSet::from_iter(verdict.anomalies.iter().map(|anomaly| anomaly.name.as_str()));
    names
        .retain(|name| is_violation(r, verdict) && !text.contains(name) && !name.ends_with(&verdict.checker));
    if names.is_empty() { text } else { format!("{text} [{}]", Vec::from_iter(names).join(", ")) }
}

/// The anomalies that violate an isolation level. The checker's own reason goes on to rank all other levels.
fn isolation_anomalies(verdict: &Verdict) -> Option<String> {
    let (model, counts) =
        (verdict.stats.get("consistency_model")?.as_str()?, verdict.stats.get("anomaly_counts")?);
    let names = BTreeSet::from_iter(verdict.anomalies.iter().map(|anomaly| &anomaly.name));
    let counted = names.into_iter().map(|name| Some(format!("{} {name}", counts.get(name)?)));
    let counted = counted.collect::<Option<Vec<_>>>()?.join(", ");
    (verdict.validity == Validity::Invalid).then(|| format!("{}: not {model}: {counted}", verdict.checker))
}

fn tested(r: &Results) -> Vec<(&'static str, String)> {
    let version = r.record.program.as_ref().and_then(|program| program.version.as_ref());
    let system = format!("{} of {}", some(r.nodes.len(), "node"), r.system);
    let mut all = vec![
        ("System", version.map_or(system.clone(), |version| format!("{system}; {version}"))),
        ("Load", load(r)),
        ("Faults", faults(r)),
    ];
    if r.exit_code() != exit::INVALID {
        all.extend(content::telling_error(r).map(|error| ("Errors", format!("most often {error}"))));
        all.extend(super::recovery::summary(r).map(|words| ("Impact", words)));
        all.extend(traffic(r).map(|words| ("Cost", words)));
        all.extend(replicas::together(r).map(|words| ("Lag", words)));
        all.extend(effects::summary(r).map(|words| ("Lag", words)));
    }
    all
}

/// The two figures by which Maelstrom's exercises are judged.
fn traffic(r: &Results) -> Option<String> {
    let messages = format!("{:.2} messages per operation", r.record.messages_per_operation()?);
    let stable = r.checkers.get("set-full").and_then(|set| set.stats.get("stable_latency_ns"));
    let stable = stable.and_then(|stable| stable["p50"].as_u64().zip(stable["max"].as_u64()));
    Some(match stable {
        Some((median, most)) => {
            format!("{messages}. Stable latency: median {} ms, maximum {} ms", ms(median), ms(most))
        }
        None => messages,
    })
}

/// Empty for a recovery from a crash image, which has no load.
fn load(r: &Results) -> String {
    if content::is_unmeasured(r) {
        return String::new();
    }
    let (record, Series { ok, fail, info, .. }) = (&r.record, &r.performance.total);
    let mut words = format!(
        "{} for {}; {} % of the operations succeeded",
        some(r.clients as usize, "client"),
        seconds(record.load_end_ns.saturating_sub(record.load_start_ns)),
        100 * ok / (ok + fail + info).max(1)
    );
    if record.dropped_arrivals > 0 {
        words += &format!(
            ", and {} more were not sent because all clients were busy",
            count(record.dropped_arrivals)
        );
    }
    words
}

fn faults(r: &Results) -> String {
    let all = r.record.all_faults();
    let mut effective: BTreeMap<&str, usize> = BTreeMap::new();
    for fault in all.iter().filter(|fault| fault.effect.seen) {
        *effective.entry(fault.kind.name()).or_default() += 1;
    }
    let changes = r.record.leaders.len().checked_sub(1).filter(|_| !all.is_empty() && r.nodes.len() > 1);
    let parts = [
        Some(took_effect(effective, all.len())),
        points::summary(&r.record.triggers),
        changes.map(|changes| some(changes, "leader change")),
    ];
    Vec::from_iter(parts.into_iter().flatten()).join("; ")
}

/// For example `3 of 4 took effect (2 kill, 1 pause)`, given how many of each kind did.
pub(crate) fn took_effect<'a>(kinds: impl IntoIterator<Item = (&'a str, usize)>, injected: usize) -> String {
    let mut kinds = Vec::from_iter(kinds.into_iter().filter(|(_, n)| *n > 0));
    kinds.compact_sort_by_key(|(_, n)| Reverse(*n));
    let names = Vec::from_iter(kinds.iter().map(|(kind, n)| format!("{n} {kind}"))).join(", ");
    match (kinds.iter().map(|(_, n)| n).sum::<usize>(), injected) {
        (_, 0) => "none".to_owned(),
        (0, _) => format!("0 of {injected} took effect"),
        (effective, _) => format!("{effective} of {injected} took effect ({names})"),
    }
}

fn latency(r: &Results) -> String {
    let p = &r.performance;
    let mut series = match p.by_f.len() > OPERATIONS {
        true => vec![("all operations", &p.total)],
        false => Vec::from_iter(p.by_f.iter().filter_map(|series| Some((series.f.as_deref()?, series)))),
    };
    for (path, label) in COMMITS {
        series.extend(p.by_path.iter().find(|it| it.path.as_deref() == Some(path)).map(|it| (label, it)));
    }
    let row = |(label, Series { response, .. }): (&str, &Series)| {
        vec![label.to_owned(), ms(response.p50_ns), ms(response.p99_ns), ms(response.max_ns)]
    };
    let rows = Vec::from_iter(series.into_iter().filter(|(_, series)| series.ok > 0).map(row));
    if rows.is_empty() {
        return String::new();
    }
    let overload = content::overload(r).map(|words| paragraph(&words, "  ", "  "));
    fitted(&["Latency, ms", "median", "p99", "max"], &rows, 3, WIDTH) + &overload.unwrap_or_default()
}
