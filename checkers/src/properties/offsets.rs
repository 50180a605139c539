//! `log`: what was sent to a log has one place in it, and no reader passes it by.
//!
//! ```text
//! send 7 -> 3      poll 2 -> [[2 5] [3 7]]       as it must be
//!                  poll 2 -> [[2 5] [4 9]]       passed-by: 7 at 3
//! ```
//!
//! After Jepsen's workload `kafka`, which is Maelstrom's as well. Offsets may leave gaps, and a
//! poll may end before the log does.

mod accesses;

use rustc_hash::{FxBuildHasher, FxHashMap, FxHashSet};
use serde_json::{Value as Json, json};
use std::{
    collections::{BTreeMap, btree_map::Entry as Place},
    ops::Bound,
};

use self::accesses::{Access, Consumers};
use super::{
    Findings, Keyed,
    final_reads::{FinalReads, Reader, is_final},
    loss_checker,
};
use crate::{Checker, Key, Operation, registry::Entry};

const NAME: &str = "log";

pub(crate) const ENTRY: Entry =
    Entry::new(NAME, "each message in a log has one offset, and no consumer skips it", || Box::new(log()));

/// A poll: what it showed from an offset on.
struct Poll {
    from: i64,
    shown: Vec<(i64, Json)>,
    id: usize,
    call: u64,
    /// Who polled, if it is a final poll.
    last: Option<Reader>,
    /// The key of its operation, which is nil if that polled several logs.
    request: Key,
}

#[derive(Default)]
struct Log {
    /// What was seen at each offset first, and by which operation.
    places: BTreeMap<i64, (Json, usize)>,
    /// Offsets that were acknowledged: return, process, call.
    sent: Vec<(i64, u64, u64, u64, usize)>,
    polls: Vec<Poll>,
    /// Values whose send definitely failed, as JSON text, and by which operation.
    refused: FxHashMap<String, usize>,
}

/// Judges the custom operations `send`, which answers the offset of its value, and `poll`, whose
/// argument is an offset, and which answers pairs of offset and value from there on. Each value
/// must be sent once at most. Unknown if no poll showed anything.
///
/// A last poll (phase `final`) from an offset that was acknowledged before must show something.
/// Polls of several logs, and the operations of Jepsen's `kafka` workload, are understood too.
pub fn log() -> impl Checker {
    let known = &["send", "poll", "assign", "subscribe", "crash", "debug-topic-partitions"];
    loss_checker(NAME, known, |operations, mut finals, findings| {
        let mut logs: Keyed<Log> = Keyed::default();
        let mut consumers = Consumers::default();
        for operation in operations.iter() {
            finals.note(&operation);
            let Some(accesses) = consumers.accesses(&operation) else {
                let (id, f) = (operation.id, operation.op.f());
                findings
                    .doubt(format!("the response to operation {id} ({f}) has no offsets in a known form"));
                continue;
            };
            for (key, access) in accesses {
                let log = logs.entry(key.clone()).or_default();
                match access {
                    Access::Sent { offset, value } => {
                        let ret = operation.ret.unwrap_or(u64::MAX);
                        log.sent.push((offset, ret, operation.process, operation.call, operation.id));
                        log.place(&key, offset, &value, operation.id, findings);
                    }
                    Access::Refused(value) => drop(log.refused.insert(value.to_string(), operation.id)),
                    Access::Polled { from, shown } => log.poll(&key, &operation, from, shown, findings),
                }
            }
        }
        let (mut sent, mut shown) = (0, 0);
        for (key, log) in &mut logs {
            sent += log.sent.len();
            shown += log.polls.iter().map(|poll| poll.shown.len()).sum::<usize>();
            log.values_that_moved(key, findings);
            log.values_passed_by(key, findings);
            log.values_lost(key, &finals, findings);
            log.refused_values_shown(key, findings);
            if consumers.are_used() {
                log.values_never_polled(key, consumers.drained_at(), findings);
            }
            log.sends_that_went_back(key, findings);
        }
        // Jepsen's consumers poll until they run dry, and may fail on the way.
        if !consumers.are_used() {
            finals.doubt_missing(findings);
        }
        findings.stat("sent", sent);
        findings.stat("shown", shown);
        if shown == 0 {
            findings.too_little("no poll returned a message");
        }
    })
}

impl Log {
    /// Notes that a value was seen at an offset.
    fn place(&mut self, key: &Key, offset: i64, value: &Json, id: usize, findings: &mut Findings) {
        match self.places.entry(offset) {
            Place::Vacant(free) => drop(free.insert((value.clone(), id))),
            Place::Occupied(taken) => {
                let (first, by) = taken.get();
                if first != value {
                    let message = format!(
                        "key {key}, offset {offset}: operation {by} saw {first} there, and operation {id} {value}"
                    );
                    let details = json!({"key": key, "offset": offset, "values": [first, value]});
                    findings.guilty("two-values", vec![*by, id], message, details);
                }
            }
        }
    }

    fn poll(
        &mut self,
        key: &Key,
        operation: &Operation,
        from: i64,
        shown: Vec<(i64, Json)>,
        findings: &mut Findings,
    ) {
        let id = operation.id;
        let mut least = from;
        for (offset, value) in &shown {
            if *offset < least {
                let message = format!(
                    "key {key}: operation {id} polled from {from} and received {value} at {offset}, below the expected minimum of {least}"
                );
                findings.guilty("went-back", vec![id], message, json!({"key": key, "offset": offset}));
            }
            least = offset.saturating_add(1);
            self.place(key, *offset, value, id, findings);
        }
        let last = is_final(operation).then(|| Reader::of(operation));
        let request = operation.op.key().cloned().unwrap_or_default();
        self.polls.push(Poll { from, shown, id, call: operation.call, last, request });
    }

    /// A value that is at two offsets.
    fn values_that_moved(&self, key: &Key, findings: &mut Findings) {
        let mut first: FxHashMap<String, (i64, usize)> = FxHashMap::with_hasher(FxBuildHasher);
        for (offset, (value, id)) in &self.places {
            if let Some((other, by)) = first.insert(value.to_string(), (*offset, *id)) {
                let message = format!("key {key}: {value} is at offset {other} and at offset {offset}");
                let details = json!({"key": key, "value": value, "offsets": [other, offset]});
                findings.guilty("duplicate", vec![by, *id], message, details);
            }
        }
    }

    /// What is known to be between the offsets that a poll showed, and was not shown.
    fn values_passed_by(&self, key: &Key, findings: &mut Findings) {
        for poll in &self.polls {
            let mut at = poll.from;
            for (offset, _) in &poll.shown {
                if at < *offset {
                    let missing = self.places.range((Bound::Included(at), Bound::Excluded(*offset))).next();
                    if let Some((missing, (value, by))) = missing {
                        let message = format!(
                            "key {key}: operation {} polled from {} and received {offset}, but not \
                             {value} at {missing}, which operation {by} saw",
                            poll.id, poll.from
                        );
                        let details = json!({"key": key, "offset": missing, "value": value});
                        findings.guilty("passed-by", vec![*by, poll.id], message, details);
                    }
                }
                at = at.max(offset.saturating_add(1));
            }
        }
    }

    /// What was acknowledged, and is not there at the end.
    fn values_lost(&self, key: &Key, finals: &FinalReads, findings: &mut Findings) {
        // A final poll is repeated while a replica catches up: the last attempt counts.
        let mut seen = FxHashSet::default();
        let last = self
            .polls
            .iter()
            .rev()
            .filter(|poll| poll.last.is_some() && seen.insert((&poll.last, poll.from)));
        for poll in last.filter(|poll| poll.shown.is_empty()) {
            let lost = self.sent.iter().filter(|(offset, ret, ..)| *offset >= poll.from && *ret < poll.call);
            if let Some((offset, .., id)) = lost.min().filter(|_| finals.prove_loss(&poll.request, findings))
            {
                let message = format!(
                    "key {key}: operation {id} was given offset {offset}, but operation {} found nothing from {} on at the end",
                    poll.id, poll.from
                );
                findings.guilty("lost", vec![*id, poll.id], message, json!({"key": key, "offset": offset}));
            }
        }
    }

    /// A value that is in the log although its send definitely failed.
    fn refused_values_shown(&self, key: &Key, findings: &mut Findings) {
        let acknowledged: FxHashSet<i64> = self.sent.iter().map(|(offset, ..)| *offset).collect();
        for (offset, (value, id)) in self.places.iter().filter(|(offset, _)| !acknowledged.contains(offset)) {
            if let Some(send) = self.refused.get(&value.to_string()) {
                let message =
                    format!("key {key}: operation {id} polled {value}, whose send (operation {send}) failed");
                findings.guilty(
                    "aborted-read",
                    vec![*send, *id],
                    message,
                    json!({"key": key, "offset": offset}),
                );
            }
        }
    }

    /// Jepsen's consumers do not record where they start, but together they read each log from its
    /// beginning. An acknowledged value that none of them polled is lost if a later one was polled,
    /// or if the final polls ran dry, at the time `drained`.
    fn values_never_polled(&self, key: &Key, drained: Option<u64>, findings: &mut Findings) {
        let polled: FxHashSet<i64> =
            self.polls.iter().flat_map(|poll| &poll.shown).map(|pair| pair.0).collect();
        let highest = polled.iter().max();
        for (offset, ret, .., id) in self.sent.iter().filter(|(offset, ..)| !polled.contains(offset)) {
            if Some(offset) < highest || Some(*ret) < drained {
                let message =
                    format!("key {key}: operation {id} was given offset {offset}, which no poll returned");
                findings.guilty("lost", vec![*id], message, json!({"key": key, "offset": offset}));
            }
        }
    }

    /// Of one process, a later send comes later in the log.
    fn sends_that_went_back(&mut self, key: &Key, findings: &mut Findings) {
        self.sent.sort_by_key(|(_, _, process, call, _)| (*process, *call));
        for pair in self.sent.windows(2) {
            let [(before, _, process, _, first), (offset, _, same, _, id)] = pair else { continue };
            if process == same && offset <= before {
                let message = format!(
                    "key {key}: process {process} was given offset {before} by operation {first}, and then {offset} by operation {id}"
                );
                findings.guilty(
                    "send-went-back",
                    vec![*first, *id],
                    message,
                    json!({"key": key, "offset": offset}),
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{check, history};
    use super::*;
    use crate::{Budget, Op, Ret, Validity::*};

    type Row = (u64, u64, u64, Op, Option<Ret>);

    fn row(process: u64, at: u64, f: &str, value: i64, answer: Json) -> Row {
        let op = Op::Custom { f: f.into(), key: Some(1.into()), value: value.into() };
        (process, at, at + 5, op, Some(Ret::Custom(answer)))
    }

    #[test]
    fn each_way_to_be_wrong_has_its_name() {
        let sent = [row(0, 0, "send", 5, json!(0)), row(1, 10, "send", 6, json!(2))];
        let with = |more: &[Row]| check(&log(), &history(&[&sent[..], more].concat()));
        assert_eq!(with(&[]).0, Unknown);
        assert_eq!(with(&[row(2, 20, "poll", 0, json!([]))]).0, Unknown);
        for (shown, from, name) in [
            (json!([[0, 5], [2, 6]]), 0, None),
            // It may end before the log does.
            (json!([[0, 5]]), 0, None),
            // Another, of unknown outcome, may be there.
            (json!([[0, 5], [1, 8], [2, 6]]), 0, None),
            (json!([[2, 6]]), 0, Some("passed-by")),
            (json!([[0, 6]]), 0, Some("two-values")),
            (json!([[0, 5], [2, 6], [3, 5]]), 0, Some("duplicate")),
            (json!([[2, 6], [0, 5]]), 0, Some("went-back")),
            (json!([[0, 5]]), 2, Some("went-back")),
        ] {
            let (validity, names) = with(&[row(2, 20, "poll", from, shown.clone())]);
            assert_eq!(validity, if name.is_some() { Invalid } else { Valid }, "{shown}: {names:?}");
            assert!(name.is_none_or(|name| names.iter().any(|n| n == name)), "{shown}: {names:?}");
        }
        let shown = || row(2, 20, "poll", 0, json!([[0, 5]]));
        let back = with(&[shown(), row(1, 30, "send", 9, json!(1))]);
        assert_eq!(back, (Invalid, vec!["send-went-back".to_owned()]));
    }

    #[test]
    fn what_was_acknowledged_is_there_at_the_end() {
        let rows = [
            row(0, 0, "send", 5, json!(0)),
            row(1, 10, "poll", 0, json!([[0, 5]])),
            row(1, 20, "send", 6, json!(1)),
            row(1, 30, "poll", 1, json!([])),
        ];
        let judge = |phase: Option<&str>| {
            let mut events = history(&rows).events.iter().collect::<Vec<_>>();
            for event in events.iter_mut().filter(|event| event.time >= 30) {
                event.meta.phase = phase.map(Into::into);
            }
            let history = crate::History::new(crate::Header::new("log", 0, "", vec![]), events);
            log().check(&history, &Budget::unlimited()).validity
        };
        assert_eq!((judge(None), judge(Some("final"))), (Valid, Invalid));
    }
}
