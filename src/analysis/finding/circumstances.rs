//! Where and when an anomaly happened: its nodes, and the faults at the time.
//! A fault is named if it coincides with the anomaly, or if no other could have led to it. Otherwise faults are counted.

use super::Row;
use crate::{fault::ends_process, sort::CompactSort};
use checkers::Anomaly;
use nemesis::{AnyKind, FaultKind, Receipt};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const NAMED_FAULTS: usize = 3;
/// The most faults beside the operations of a finding.
const DRAWN_FAULTS: usize = 4;
/// A fault that begins within this many nanoseconds of the last lost write may have caught it unsynced or unreplicated.
const JUST_AFTER: u64 = 1_000_000_000;
/// A fault's start is recorded once it has been injected, so it may have had effects for about this long by then.
const INJECTION_NS: u64 = 250_000_000;

/// The first and the last moment of an anomaly.
type Span = (u64, u64);

/// A fault that was injected.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Interval {
    kind: AnyKind,
    /// The fault in words.
    #[serde(default)]
    fault: String,
    on: String,
    start_ns: u64,
    end_ns: u64,
    error: Option<String>,
}

impl From<Receipt<AnyKind>> for Interval {
    fn from(Receipt { kind, fault, on, start_ns, end_ns, error, .. }: Receipt<AnyKind>) -> Self {
        Interval { kind, fault, on, start_ns, end_ns, error }
    }
}

impl Interval {
    /// Its start and its end in words, with their times.
    pub(super) fn marks(&self) -> [(u64, String); 2] {
        let Interval { kind, on, start_ns, end_ns, .. } = self;
        let on = self.message().map_or(on.clone(), |message| format!("{on}, {message}"));
        [(*start_ns, format!("{kind} starts: {on}")), (*end_ns, format!("{kind} ends: {on}"))]
    }

    /// The fault in words, if it drops or delays a message.
    fn message(&self) -> Option<String> {
        let is_known = nemesis::MessageKind::named(self.kind.name()).is_some() && !self.fault.is_empty();
        is_known.then(|| printable(&self.fault, 200))
    }

    pub(super) fn happened(&self) -> bool {
        self.end_ns > self.start_ns && self.error.is_none()
    }

    pub(super) fn overlaps(&self, (from, to): Span) -> bool {
        self.start_ns <= to && from <= self.end_ns
    }

    pub(super) fn cut_power(&self) -> bool {
        self.kind.built_in().is_some_and(FaultKind::cuts_power)
    }

    /// When it began, if it ends a node's process.
    pub(super) fn crash(&self) -> Option<u64> {
        (self.error.is_none() && ends_process(&self.kind)).then_some(self.start_ns)
    }

    /// A clause such as `a kill of n1 at 4.3 s`, if its damage may show long after it has ended.
    fn event(&self) -> Option<String> {
        let (nodes, time) = (list(self.on.split(' ')), seconds(self.start_ns));
        match self.kind.built_in() {
            Some(FaultKind::Kill) => Some(format!("a kill of {nodes} at {time}")),
            Some(kind) if kind.cuts_power() => Some(format!("a power failure of {nodes} at {time}")),
            _ => nemesis::IoError::named(self.kind.name())
                .map(|error| format!("the fault {error} on {nodes} at {time}")),
        }
    }

    /// A clause such as `n1 was isolated`.
    fn state(&self) -> String {
        let Interval { kind, on, .. } = self;
        let subject = |nodes: &str| {
            format!("{} {}", list(nodes.split(' ')), if nodes.contains(' ') { "were" } else { "was" })
        };
        match (kind.name(), on.split_once(" | ")) {
            ("partition", Some(("clients", nodes))) => format!("{} cut off from the clients", subject(nodes)),
            ("partition", Some((a, b))) => match (a.contains(' '), b.contains(' ')) {
                (false, true) => format!("{a} was isolated"),
                (true, false) => format!("{b} was isolated"),
                _ => format!("the network was partitioned ({on})"),
            },
            ("partition", None) => format!("the network was partially partitioned ({})", printable(on, 60)),
            ("kill" | "stop" | "power-failure" | "torn-write", _) => format!("{} down ({kind})", subject(on)),
            ("pause", _) => format!("{} paused", subject(on)),
            _ if let Some(message) = self.message() => format!("the fault `{message}` was active"),
            _ => format!("the fault {kind} was active on {on}"),
        }
    }
}

/// A fault beside the operations of a finding.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FaultSpan {
    pub(crate) kind: String,
    pub(crate) on: String,
    /// The fault in words, with the message or call at which it began.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) fault: String,
    pub(crate) start_ns: u64,
    pub(crate) end_ns: u64,
    /// The ids of the operations that it overlaps.
    pub(crate) operations: Vec<usize>,
}

/// The faults between the first and the last of the rows, and how many more there are. Those that
/// overlap a marked row are preferred, then those that overlap any, then the earliest.
pub(super) fn beside(rows: &[Row], faults: &[Interval]) -> (Vec<FaultSpan>, usize) {
    let Some(whole) = hull(rows.iter().map(Row::span)) else { return (Vec::new(), 0) };
    let hit = |fault: &Interval| Vec::from_iter(rows.iter().filter(|row| fault.overlaps(row.span())));
    let mut all: Vec<&Interval> = faults.iter().filter(|it| it.happened() && it.overlaps(whole)).collect();
    all.sort_by_cached_key(|fault| {
        let hit = hit(fault);
        (!hit.iter().any(|row| row.is_marked()), hit.is_empty(), fault.start_ns)
    });
    let omitted = all.len().saturating_sub(DRAWN_FAULTS);
    all.truncate(DRAWN_FAULTS);
    all.compact_sort_by_key(|fault| fault.start_ns);
    let drawn = |fault: &Interval| FaultSpan {
        kind: printable(fault.kind.name(), 60),
        on: printable(&fault.on, 60),
        fault: printable(&fault.fault, 200),
        start_ns: fault.start_ns,
        end_ns: fault.end_ns,
        operations: hit(fault).iter().map(|row| row.id).collect(),
    };
    (all.into_iter().map(drawn).collect(), omitted)
}

/// Text from the system under test on one line of at most `most` characters.
pub(super) fn printable(text: &str, most: usize) -> String {
    let escape = |c: char| if c.is_control() { c.escape_default().collect() } else { c.to_string() };
    let cut = text.chars().nth(most).map(|_| "…".to_owned());
    text.trim_end().chars().take(most).map(escape).chain(cut).collect()
}

fn seconds(ns: u64) -> String {
    format!("{:.1} s", ns as f64 / 1e9)
}

/// `a`, `a and b`, `a, b and c`.
fn list<S: AsRef<str>>(items: impl IntoIterator<Item = S>) -> String {
    let mut all: Vec<String> = items.into_iter().map(|item| item.as_ref().to_owned()).collect();
    let last = all.pop().unwrap_or_default();
    if all.is_empty() { last } else { format!("{} and {last}", all.join(", ")) }
}

fn when((from, to): Span) -> String {
    let (from, to) = (seconds(from), seconds(to));
    if from == to { format!("at {to}") } else { format!("between {from} and {to}") }
}

fn hull(spans: impl Iterator<Item = Span>) -> Option<Span> {
    spans.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
}

/// Whether these faults differ only in their times.
fn are_alike(faults: &[&Interval]) -> bool {
    faults.windows(2).all(|pair| pair[0].state() == pair[1].state())
}

/// The faults that overlap any of the spans. A fault on a message affects one request, which may be anybody's, so it
/// counts only in a run without different faults.
fn coinciding<'a>(faults: &'a [Interval], spans: &[Span]) -> Vec<&'a Interval> {
    let mut all = Vec::from_iter(faults.iter().filter(|fault| fault.happened()));
    let is_only = are_alike(&all);
    all.retain(|fault| {
        (is_only || fault.message().is_none()) && spans.iter().any(|span| fault.overlaps(*span))
    });
    all
}

/// A clause about the faults that coincide with any of the spans, if some do.
fn active(faults: &[Interval], spans: &[Span]) -> Option<String> {
    let all = coinciding(faults, spans);
    let are_simultaneous = all.iter().map(|it| it.start_ns).max()? <= all.iter().map(|it| it.end_ns).min()?;
    let states: BTreeSet<String> = all.into_iter().map(Interval::state).collect();
    let more = (states.len() > NAMED_FAULTS).then(|| "other faults were active".to_owned());
    let states = Vec::from_iter(states.into_iter().take(NAMED_FAULTS).chain(more));
    Some(format!("while {}", if are_simultaneous { list(states) } else { states.join(" or ") }))
}

/// A clause about the faults within a span, or else those before it.
fn preceding(faults: &[Interval], (from, to): Span) -> String {
    let since = |from| Vec::from_iter(faults.iter().filter(|it| it.happened() && it.overlaps((from, to))));
    let suspects = Some(since(from)).filter(|all| !all.is_empty()).unwrap_or_else(|| since(0));
    match suspects.iter().max_by_key(|fault| fault.end_ns) {
        None if faults.iter().any(|it| it.happened() && it.start_ns <= to.saturating_add(INJECTION_NS)) => {
            ", around the start of the first fault".to_owned()
        }
        None => ", with no fault active".to_owned(),
        Some(_) if !are_alike(&suspects) => format!(", after {} faults", suspects.len()),
        Some(last) if let Some(event) = last.event() => format!(", after {event}"),
        Some(last) => format!(", after {} {}", last.state(), when((last.start_ns, last.end_ns))),
    }
}

/// A clause about the last fault on the replica that differs, or on either of two, if that has ended by this time.
fn after_fault_on(faults: &[Interval], details: &serde_json::Value, time: u64) -> Option<String> {
    let is_suspect = |node: &str| match details["node"].as_str() {
        Some(odd) => node == odd,
        None => details["nodes"].as_array().is_some_and(|nodes| nodes.iter().any(|it| it == node)),
    };
    let on_it =
        faults.iter().filter(|it| it.happened() && it.start_ns <= time && it.on.split(' ').any(is_suspect));
    let last = on_it.filter(|it| it.kind != FaultKind::Partition).max_by_key(|it| it.end_ns)?;
    let (since, nodes) = (time.checked_sub(last.end_ns)? as f64 / 1e9, list(last.on.split(' ')));
    Some(match ends_process(&last.kind) {
        true => format!(", {since:.2} s after {nodes} had restarted ({})", last.kind),
        false => format!(", {since:.2} s after the fault {} on {nodes}", last.kind),
    })
}

/// A clause about the faults that can have lost a write, if any follow it.
fn following(faults: &[Interval], (call, ret): Span) -> Option<String> {
    let suspects = Vec::from_iter(faults.iter().filter(|it| it.happened() && it.start_ns > call));
    let next = suspects.iter().min_by_key(|fault| fault.start_ns)?;
    let mut close = suspects.clone();
    close.retain(|fault| fault.start_ns <= ret + JUST_AFTER);
    let stands_out = !close.is_empty() && are_alike(&close) && next.message().is_none();
    Some(match next.event() {
        _ if !stands_out && !are_alike(&suspects) => format!(", before {} faults", suspects.len()),
        Some(event) => format!(", before {event}"),
        None => format!(", before {} at {}", next.state(), seconds(next.start_ns)),
    })
}

/// A clause about the faults during at least half of the lost writes, or else those after or before all of them.
fn around_lost(faults: &[Interval], writes: &[Span]) -> String {
    let during = coinciding(faults, writes);
    let covered = writes.iter().filter(|write| during.iter().any(|fault| fault.overlaps(**write))).count();
    if let Some(active) = active(faults, writes).filter(|_| 2 * covered >= writes.len()) {
        let share = if covered < writes.len() { format!("{covered} of them ") } else { String::new() };
        return format!(", {share}{active}");
    }
    let whole = hull(writes.iter().copied()).unwrap_or_default();
    let any_during = |span: &Span| faults.iter().any(|fault| fault.happened() && fault.overlaps(*span));
    match writes.iter().max().and_then(|last| following(faults, *last)) {
        Some(clause) => clause,
        None if writes.iter().any(any_during) => String::new(),
        None => preceding(faults, (whole.0, whole.0)),
    }
}

/// Whether the first fault after a span is a crash.
fn crash_follows(faults: &[Interval], (_, end): Span) -> bool {
    let next = faults.iter().filter(|it| it.happened() && it.start_ns > end).min_by_key(|it| it.start_ns);
    next.is_some_and(|next| next.event().is_some())
}

fn nodes(rows: &[Row]) -> BTreeSet<&str> {
    rows.iter().filter_map(|row| row.node.as_deref()).collect()
}

/// The headline of one anomaly. Without `faults` the history is not from one of our runs, and its
/// times may be mere indices.
pub(super) fn of_one(
    title: &str,
    anomaly: &Anomaly,
    rows: &[Row],
    faults: Option<&[Interval]>,
) -> (String, Option<Span>) {
    let offender = rows.iter().find(|row| row.offending);
    let mut text = title.to_owned();
    if let Some(key) = anomaly.details.get("key").filter(|key| !key.is_null()) {
        text += &format!(" on key {}", printable(&key.to_string(), 60));
    }
    if let Some(node) = offender.and_then(|row| row.node.as_deref()).or(anomaly.details["node"].as_str()) {
        let others = list(nodes(rows).into_iter().filter(|other| *other != node));
        text += &if others.is_empty() {
            format!(" at {node}")
        } else {
            format!(" at {node} (also involving {others})")
        };
    }
    let sampled = anomaly.details["times_ns"]
        .as_array()
        .and_then(|times| times.iter().filter_map(|time| time.as_u64()).max());
    let span = offender.map(Row::span).or(sampled.map(|time| (time, time)));
    // A node that does not restart is dated by its crash.
    let crash = faults.into_iter().flatten().find(|fault| Some(fault.start_ns) == sampled);
    if let Some(event) = crash.and_then(Interval::event).filter(|_| rows.is_empty()) {
        text += &format!(", after {event}");
    } else if let Some((span, faults)) = span.zip(faults) {
        // Unless the checker has singled some out, every operation of a counterexample is part of the conflict.
        let has_conflict = rows.iter().any(|row| row.conflicting);
        let others: Vec<Span> =
            rows.iter().filter(|row| row.conflicting || !has_conflict).map(Row::span).collect();
        let first = others.iter().fold(span.0, |first, other| first.min(other.0));
        // The offending operation may be a write that a later crash has lost.
        let may_be_lost = others.iter().any(|other| other.0 > span.1) && crash_follows(faults, span);
        let faults = match (active(faults, &[span]), active(faults, &others)) {
            // A read only shows a duplicate, which can have arisen at any time since the write.
            _ if anomaly.name == "duplicated" => preceding(faults, (first, span.1)),
            _ if anomaly.name == "states-differ"
                && let Some(clause) = after_fault_on(faults, &anomaly.details, span.1) =>
            {
                clause
            }
            (Some(active), _) => format!(", {active}"),
            (None, Some(active)) => format!("; a conflicting operation ran {active}"),
            _ if may_be_lost => following(faults, span).unwrap_or_default(),
            _ => preceding(faults, (first, span.1)),
        };
        text += &format!(", {} into the run{faults}", seconds(span.1));
    }
    (text, span)
}

/// The headline of all lost writes together.
pub(super) fn of_lost(writes: &[Row], certain: bool, faults: Option<&[Interval]>) -> (String, Option<Span>) {
    let spans: Vec<Span> = writes.iter().map(Row::span).collect();
    let whole = hull(spans.iter().copied());
    let (several, nodes) = (writes.len() > 1, nodes(writes));
    let lost = if certain { "lost" } else { "lost or taken by a dequeue of unknown outcome" };
    let mut text = format!("{} acknowledged write{} {lost}", writes.len(), if several { "s" } else { "" });
    if !nodes.is_empty() {
        text += &format!(", {}at {}", if several && nodes.len() == 1 { "all " } else { "" }, list(nodes));
    }
    if let Some((whole, faults)) = whole.zip(faults) {
        text += &format!(" {}{}", when(whole), around_lost(faults, &spans));
    }
    (text, whole)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    #[test]
    fn a_divergence_names_the_last_fault_on_the_replica_that_differs() {
        let kill = Interval { kind: FaultKind::Kill.into(), on: "n3".into(), ..pause(500, 860) };
        let mut anomaly = Anomaly::new("states-differ", "", []);
        anomaly.details = serde_json::json!({"node": "n3", "times_ns": [900 * MS, 1_000 * MS]});
        assert_eq!(
            of_one("Diverged replicas", &anomaly, &[], Some(&[pause(100, 200), kill, pause(870, 880)])).0,
            "Diverged replicas at n3, 1.0 s into the run, 0.14 s after n3 had restarted (kill)"
        );
    }

    fn pause(from: u64, to: u64) -> Interval {
        Interval {
            kind: FaultKind::Pause.into(),
            fault: String::new(),
            on: "n1".into(),
            start_ns: from * MS,
            end_ns: to * MS,
            error: None,
        }
    }

    /// An operation that leads up to a conflict, and the two of the conflict.
    fn conflict() -> [Row; 3] {
        [(0, 100, 200), (1, 1000, 3000), (2, 3100, 3200)].map(|(id, call, ret)| Row {
            id,
            call: call * MS,
            ret: Some(ret * MS),
            conflicting: id > 0,
            offending: id == 2,
            ..Row::default()
        })
    }

    #[test]
    fn the_headline_names_a_fault_that_overlaps_any_operation_of_the_conflict() {
        for (fault, expected) in [
            (pause(1100, 3150), ", while n1 was paused"),
            (pause(1100, 2900), "; a conflicting operation ran while n1 was paused"),
            (pause(3210, 4000), ", around the start of the first fault"),
            (pause(3500, 4000), ", with no fault active"),
            (pause(150, 500), ", after n1 was paused between 0.1 s and 0.5 s"),
            (Interval { kind: FaultKind::Kill.into(), ..pause(200, 500) }, ", after a kill of n1 at 0.2 s"),
        ] {
            let (headline, _) = of_one("X", &Anomaly::new("x", "", []), &conflict(), Some(&[fault]));
            assert_eq!(headline, format!("X, 3.2 s into the run{expected}"));
        }
    }

    #[test]
    fn a_failed_restart_is_headed_by_its_crash() {
        let kill =
            Interval { kind: FaultKind::Kill.into(), error: Some("it exited".into()), ..pause(200, 500) };
        let details = serde_json::json!({"node": "n1", "times_ns": [200 * MS]});
        let (headline, _) =
            of_one("X", &Anomaly { details, ..Anomaly::new("x", "", []) }, &[], Some(&[kill]));
        assert_eq!(headline, "X at n1, after a kill of n1 at 0.2 s");
    }

    #[test]
    fn of_many_faults_those_during_the_conflict_are_drawn() {
        let faults = [10, 300, 400, 500, 600, 700, 2000, 4000].map(|from| pause(from, from + 50));
        let (drawn, omitted) = beside(&conflict(), &faults);
        let drawn: Vec<_> = drawn.into_iter().map(|it| (it.start_ns / MS, it.operations)).collect();
        assert_eq!((drawn, omitted), (vec![(300, vec![]), (400, vec![]), (500, vec![]), (2000, vec![1])], 2));
    }

    #[test]
    fn lost_writes_are_summarised_with_the_faults_that_they_overlap() {
        let write = |&(node, ms): &(&str, u64)| Row {
            node: Some(node.into()),
            call: ms * MS,
            ret: Some(ms * MS + 1),
            ..Row::default()
        };
        let cut = Interval {
            kind: FaultKind::Partition.into(),
            fault: String::new(),
            on: "n1 | n2 n3".into(),
            start_ns: 3000 * MS,
            end_ns: 6000 * MS,
            error: None,
        };
        let failed = Interval { kind: FaultKind::Kill.into(), error: Some("no".into()), ..cut.clone() };
        let faults = [cut, failed];
        for (writes, expected) in [
            (
                &[("n1", 3100), ("n1", 5000)][..],
                "2 acknowledged writes lost, all at n1 between 3.1 s and 5.0 s, while n1 was isolated",
            ),
            (
                &[("n2", 1000), ("n1", 5000)],
                "2 acknowledged writes lost, at n1 and n2 between 1.0 s and 5.0 s, 1 of them while n1 was isolated",
            ),
            (&[("n1", 2900)], "1 acknowledged write lost, at n1 at 2.9 s, before n1 was isolated at 3.0 s"),
            (
                &[("n1", 1000), ("n1", 7000)],
                "2 acknowledged writes lost, all at n1 between 1.0 s and 7.0 s, with no fault active",
            ),
        ] {
            assert_eq!(
                of_lost(&writes.iter().map(write).collect::<Vec<_>>(), true, Some(&faults)).0,
                expected
            );
        }
    }

    #[test]
    fn of_several_faults_that_may_have_led_to_an_anomaly_none_is_blamed() {
        let lost_reply = |request: &str, at| Interval {
            kind: "drop-reply".to_owned().into(),
            fault: format!("drop the reply to {request}"),
            ..pause(at, at + 20)
        };
        for (name, faults, expected) in [
            ("duplicated", [lost_reply("INSERT", 3009), lost_reply("XADD", 3050)], ", after 2 faults"),
            ("duplicated", [lost_reply("INSERT", 3009), pause(3050, 3300)], ", after 2 faults"),
            ("x", [lost_reply("INSERT", 3009), lost_reply("XADD", 3150)], ", after 2 faults"),
            (
                "duplicated",
                [lost_reply("XADD", 500), lost_reply("INSERT", 3009)],
                "INSERT` was active at 3.0 s",
            ),
        ] {
            let (headline, _) = of_one("X", &Anomaly::new(name, "", []), &conflict(), Some(&faults));
            assert!(headline.ends_with(expected), "{headline}");
        }
        assert_eq!(beside(&conflict(), &[lost_reply("INSERT", 3009)]).0[0].fault, "drop the reply to INSERT");
    }

    #[test]
    fn lost_writes_name_only_faults_that_stand_out_and_keep_separate_ones_apart() {
        let writes = [1000, 2000, 3000].map(|ms| (ms * MS, ms * MS + 1));
        let other = |from, to| Interval { on: "n3".into(), ..pause(from, to) };
        for (faults, expected) in [
            ([pause(900, 2100), other(2900, 3100)], ", while n1 was paused or n3 was paused"),
            ([pause(900, 3100), other(2900, 3100)], ", while n1 was paused and n3 was paused"),
            ([pause(900, 1100), other(3100, 3200)], ", before n3 was paused at 3.1 s"),
            ([pause(6000, 6100), other(8000, 8100)], ", before 2 faults"),
        ] {
            assert_eq!(around_lost(&faults, &writes), expected);
        }
    }
}
