//! `set-full`: every element that was added is in all later reads of the set.
//!
//! ```text
//! add 3 |--|    read -> [1 2]    read -> [1 2 3]       stale for a while
//! add 4 |--|    read -> [1 2 4]  read -> [1 2 3]       lost: it was there, and the last read does not have it
//! ```
//!
//! Jepsen's `checker/set-full`, for sets that only grow. [`set_full`] defines these words.

use std::cmp::Reverse;

use rustc_hash::FxHashMap;
use serde_json::json;

use super::{EffectTimes, Keyed, loss_checker};
use crate::{Checker, Op, OpOutcome, Operation, Ret, Value, registry::Entry};

const NAME: &str = "set-full";

pub(crate) const ENTRY: Entry =
    Entry::new(NAME, "every element that was added is in all later reads of the set", || {
        Box::new(set_full(false))
    });

struct Element {
    value: Value,
    adds: Vec<usize>,
    /// An add of it was called that did not fail.
    wanted: bool,
    /// When an add of it was first acknowledged, and which.
    acknowledged: Option<(u64, usize)>,
    /// From when it is known, and by which operation.
    known: Option<(u64, usize)>,
    /// The call of the last read that had it, and of the last that did not.
    present: Option<(u64, usize)>,
    absent: Option<(u64, usize)>,
    /// The return of the first read that had it.
    first_seen: Option<(u64, usize)>,
}

#[derive(Default)]
struct Set {
    elements: Vec<Element>,
    places: FxHashMap<Value, usize>,
    reads: Vec<(Operation, Vec<usize>)>,
}

impl Set {
    fn place(&mut self, value: &Value) -> usize {
        *self.places.entry(value.clone()).or_insert_with(|| {
            let value = value.clone();
            let element = Element {
                value,
                adds: vec![],
                wanted: false,
                acknowledged: None,
                known: None,
                present: None,
                absent: None,
                first_seen: None,
            };
            self.elements.push(element);
            self.elements.len() - 1
        })
    }

    /// The last read that had each element, and the last that did not: backwards, and what has been
    /// found of both is looked for no more, so that all of it costs no more than the reads are
    /// long.
    fn look(&mut self) {
        self.reads.sort_by_key(|(read, _)| Reverse((read.call, read.id)));
        let mut pending: Vec<usize> = (0..self.elements.len()).collect();
        let mut has = vec![usize::MAX; self.elements.len()];
        for (turn, (read, all)) in self.reads.iter().enumerate() {
            for &at in all {
                has[at] = turn;
                let element = &mut self.elements[at];
                element.present.get_or_insert((read.call, read.id));
                let seen = (read.ret.unwrap_or(u64::MAX), read.id);
                element.known = Some(element.known.map_or(seen, |known| known.min(seen)));
                element.first_seen = Some(element.first_seen.map_or(seen, |first| first.min(seen)));
            }
            pending.retain(|at| {
                if has[*at] != turn {
                    self.elements[*at].absent = Some((read.call, read.id));
                }
                has[*at] == turn
            });
        }
    }
}

/// Judges `add` and `read` of sets. Unknown if no element was read, or a set was not read after
/// something was added.
///
/// An element is *known* from when its add returned, or from when a read returned that had it. It
/// is:
/// * *lost* if a read that was called after that does not have it, and no read that was called
///   later has it again; or if it was acknowledged and the last final read of any node lacks it.
///   Final reads that failed or were still changing prove no loss, and an unacknowledged element
///   is not lost while any node has it;
/// * *stale* if a later read has it again, which is a fault with `linearizable` only;
/// * *never read* if no read was called after it was known, or if it was never seen and never
///   acknowledged.
pub fn set_full(linearizable: bool) -> impl Checker {
    checker(if linearizable { Claim::Linearizable } else { Claim::Eventual })
}

/// [`set_full`] for a quorum store: a read must have every element that was acknowledged before it was
/// called. An element that was only read may come and go.
pub fn regular_set() -> impl Checker {
    checker(Claim::Regular)
}

#[derive(Clone, Copy, PartialEq)]
enum Claim {
    Eventual,
    Regular,
    Linearizable,
}

fn checker(claim: Claim) -> impl Checker {
    let forbids_stale = claim != Claim::Eventual;
    let known = &["add", "read"];
    loss_checker(NAME, known, move |operations, mut finals, findings| {
        let mut sets: Keyed<Set> = Keyed::default();
        for operation in operations.iter() {
            finals.note(&operation);
            let Some(key) = operation.op.key() else { continue };
            let set = sets.entry(key.clone()).or_default();
            match (&operation.op, &operation.outcome) {
                (Op::Add { value, .. }, outcome) => {
                    let at = set.place(value);
                    let element = &mut set.elements[at];
                    element.adds.push(operation.id);
                    element.wanted |= *outcome != OpOutcome::Fail;
                    if let (OpOutcome::Ok(_), Some(ret)) = (outcome, operation.ret) {
                        let known = (ret, operation.id);
                        element.known = Some(element.known.map_or(known, |before| before.min(known)));
                        element.acknowledged = element.known;
                    }
                }
                (Op::Read { .. }, OpOutcome::Ok(Ret::Value(read))) => {
                    let all = match read {
                        Value::List(all) => &all[..],
                        Value::Nil => &[],
                        other => {
                            findings.doubt(format!(
                                "operation {} read {other}, which is not a set",
                                operation.id
                            ));
                            continue;
                        }
                    };
                    let mut places: Vec<usize> = all.iter().map(|value| set.place(value)).collect();
                    places.sort_unstable();
                    if let Some(pair) = places.windows(2).find(|pair| pair[0] == pair[1]) {
                        let Element { value, adds, .. } = &set.elements[pair[0]];
                        findings.guilty(
                            "duplicated",
                            adds.iter().copied().chain([operation.id]).collect(),
                            format!("operation {} read {value} more than once", operation.id),
                            json!({"value": value}),
                        );
                    }
                    places.dedup();
                    set.reads.push((operation, places));
                }
                _ => {}
            }
        }
        let (mut stable, mut stale, mut lost, mut never) = (0_u64, 0_u64, 0_u64, 0_u64);
        let mut unacknowledged = 0_u64;
        let mut latencies: Vec<u64> = Vec::new();
        let mut times = EffectTimes::default();
        for (key, mut set) in sets {
            set.look();
            let reads: FxHashMap<usize, &Operation> =
                set.reads.iter().map(|(read, _)| (read.id, read)).collect();
            let final_sets = finals.sets(&key);
            let is_settled = finals.why_no_proof(&key).is_none();
            for element in &set.elements {
                let value = &element.value;
                let details = || json!({"key": key, "value": value});
                if !element.wanted {
                    let seen: Vec<usize> = element.present.iter().map(|(_, id)| *id).collect();
                    if !seen.is_empty() {
                        let evidence = [element.adds.clone(), seen].concat();
                        let why =
                            if element.adds.is_empty() { "was never added" } else { "failed to be added" };
                        let message = format!("{value} was read from key {key} and {why}");
                        findings.guilty("unexpected", evidence, message, details());
                    }
                    continue;
                }
                let known = if claim == Claim::Regular { element.acknowledged } else { element.known };
                let Some((known, by)) = known else {
                    never += u64::from(element.present.is_none());
                    continue;
                };
                if let Some(((time, _), (_, read))) = element.acknowledged.zip(element.first_seen)
                    && !forbids_stale
                {
                    times.add(time, reads[&read], element.absent.is_some_and(|(call, _)| call > time));
                }
                if let Some((time, add)) = element.acknowledged
                    && let Some(lacking) = final_sets.iter().find(|set| set.lacks(value, time))
                    && (is_settled || !forbids_stale)
                {
                    if finals.prove_loss(&key, findings) {
                        lost += 1;
                        lacking.report(&key, value, add, findings);
                    }
                    continue;
                }
                // Under linearizability, what may only be late is a stale read.
                let is_late = forbids_stale && !is_settled || final_sets.iter().any(|set| set.has(value));
                // What was called when it became known may have come before.
                let absent = element.absent.filter(|(call, _)| *call > known);
                match (element.present, absent) {
                    (present, Some((call, read)))
                        if !is_late && present.is_none_or(|present| present < (call, read)) =>
                    {
                        if !finals.prove_loss(&key, findings) {
                            continue;
                        }
                        lost += 1;
                        let mut evidence = vec![element.acknowledged.map_or(by, |(_, add)| add), by];
                        evidence.extend(present.map(|(_, id)| id));
                        evidence.push(read);
                        evidence.dedup();
                        let message = format!(
                            "{value} was in key {key} since operation {by}, {} ms before operation {read} was invoked, which did not read it, nor did any later one",
                            (call - known) / 1_000_000
                        );
                        let mut details = details();
                        if element.acknowledged.is_none() {
                            unacknowledged += 1;
                            details["acknowledged"] = false.into();
                        }
                        findings.guilty("lost", evidence, message, details);
                    }
                    (None, None) => never += 1,
                    (Some(_), None) => {
                        stable += 1;
                        latencies.push(0);
                    }
                    (_, Some((call, read))) => {
                        stable += 1;
                        stale += 1;
                        latencies.push(call - known);
                        if forbids_stale {
                            let doubt = if element.acknowledged.is_none() {
                                "; its add was never acknowledged"
                            } else {
                                ""
                            };
                            let message = format!(
                                "{value} was in key {key} since operation {by}, and operation {read}, called {} ms later, did not read it{doubt}",
                                (call - known) / 1_000_000
                            );
                            findings.guilty("stale", vec![by, read], message, details());
                        }
                    }
                }
            }
        }
        latencies.sort_unstable();
        for (name, count) in [("stable", stable), ("stale", stale), ("lost", lost), ("never_read", never)] {
            findings.stat(name, count);
        }
        if unacknowledged > 0 {
            findings.stat("lost_unacknowledged", unacknowledged);
        }
        if let Some(worst) = latencies.last() {
            let at = |permille: usize| latencies[(latencies.len() - 1) * permille / 1000];
            findings.stat(
                "stable_latency_ns",
                json!({
                    "p50": at(500), "p90": at(900), "p95": at(950), "p99": at(990), "p999": at(999),
                    "max": worst,
                }),
            );
        }
        findings.effect_times(times);
        finals.doubt_missing(findings);
        if stable + lost == 0 {
            findings.too_little("no element was read after it was added");
        }
    })
}

#[cfg(test)]
mod tests {
    use super::super::tests::{check, history};
    use super::*;
    use crate::Validity::*;

    type Row = (u64, u64, u64, Op, Option<Ret>);

    fn add(at: u64, value: i64, ok: bool) -> Row {
        let op = Op::Add { key: Value::Nil, value: value.into() };
        (value as u64, at, at + 5, op, ok.then_some(Ret::Done))
    }

    fn read(at: u64, all: &[i64]) -> Row {
        let op = Op::Read { key: Value::Nil, mode: Default::default() };
        (100 + at, at, at + 5, op, Some(Ret::Value(all.iter().map(|v| Value::Int(*v)).collect())))
    }

    fn judge(all: &[Row]) -> (crate::Validity, Vec<String>) {
        check(&set_full(false), &history(all))
    }

    #[test]
    fn lost_stale_and_never_read() {
        assert_eq!(judge(&[]).0, Unknown);
        assert_eq!(judge(&[add(0, 1, true)]).0, Unknown);
        assert_eq!(judge(&[add(0, 1, true), read(10, &[1])]).0, Valid);
        assert_eq!(judge(&[add(0, 1, true), read(10, &[])]), (Invalid, vec!["lost".to_owned()]));
        // It was seen, and then it was gone.
        let gone = [add(0, 1, false), read(10, &[1]), read(20, &[])];
        assert_eq!(judge(&gone), (Invalid, vec!["lost".to_owned()]));
        // A read that was under way may have come first.
        assert_eq!(judge(&[add(0, 1, true), read(5, &[]), read(20, &[1])]).0, Valid);
        let stale = [add(0, 1, true), read(10, &[]), read(20, &[1])];
        assert_eq!(judge(&stale).0, Valid);
        let strict = check(&set_full(true), &history(&stale));
        assert_eq!(strict, (Invalid, vec!["stale".to_owned()]));
        // Whether it was added is unknown.
        assert_eq!(judge(&[add(0, 1, true), add(0, 2, false), read(10, &[1])]).0, Valid);
    }

    #[test]
    fn a_lost_element_that_was_only_read_is_told_from_an_acknowledged_one() {
        let lost = history(&[add(0, 1, true), add(0, 2, false), read(10, &[1, 2]), read(20, &[])]);
        let verdict = crate::Checker::check(&set_full(false), &lost, &crate::Budget::unlimited());
        let only_read = verdict.anomalies.iter().filter(|anomaly| anomaly.details["acknowledged"] == false);
        assert_eq!(only_read.map(|anomaly| &anomaly.details["value"]).collect::<Vec<_>>(), [2]);
        assert_eq!([&verdict.stats["lost"], &verdict.stats["lost_unacknowledged"]], [2, 1]);
    }

    #[test]
    fn a_regular_set_shows_what_was_acknowledged_before_a_read() {
        use rand::{RngExt, SeedableRng};
        let mut both = [0; 2];
        for seed in 0..2000 {
            let rng = &mut rand_chacha::ChaCha8Rng::seed_from_u64(seed);
            let adds: Vec<Row> =
                (0..3).map(|value| add(rng.random_range(0..40), value, rng.random_bool(0.6))).collect();
            let (mut rows, mut is_stale) = (adds.clone(), false);
            for at in [10, 20, 30, 40] {
                let all: Vec<i64> = (0..3).filter(|_| rng.random_bool(0.8)).collect();
                is_stale |=
                    adds.iter().any(|add| add.4.is_some() && add.2 < at && !all.contains(&(add.0 as i64)));
                rows.push(read(at, &all));
            }
            assert_eq!(check(&regular_set(), &history(&rows)).0 == Invalid, is_stale, "seed {seed}");
            both[usize::from(is_stale)] += 1;
        }
        assert!(both.iter().all(|count| *count > 200), "{both:?}");
    }

    #[test]
    fn what_was_never_added_or_is_there_twice() {
        assert_eq!(judge(&[add(0, 1, true), read(10, &[1, 7])]), (Invalid, vec!["unexpected".to_owned()]));
        assert_eq!(judge(&[add(0, 1, true), read(10, &[1, 1])]), (Invalid, vec!["duplicated".to_owned()]));
    }

    /// The same by looking at every element and every read.
    #[test]
    fn agrees_with_looking_at_everything() {
        use rand::{RngExt, SeedableRng};
        let mut both = [0; 2];
        for seed in 0..5000 {
            let mut rng = rand_chacha::ChaCha8Rng::seed_from_u64(seed);
            let mut rows = Vec::new();
            for value in 0..rng.random_range(1..4) {
                rows.push(add(rng.random_range(0..40), value, rng.random_bool(0.7)));
            }
            let adds = rows.clone();
            let mut times: Vec<u64> = (0..60).collect();
            for _ in 0..rng.random_range(0..5) {
                let at = times.swap_remove(rng.random_range(0..times.len()));
                let all: Vec<i64> = (0..adds.len() as i64).filter(|_| rng.random_bool(0.6)).collect();
                rows.push(read(at, &all));
            }
            let reads = &rows[adds.len()..];
            let has = |row: &Row, value: i64| match &row.4 {
                Some(Ret::Value(Value::List(all))) => all.contains(&value.into()),
                _ => false,
            };
            let is_lost = |value: i64| {
                let own = &adds[value as usize];
                let acknowledged = own.4.is_some().then_some(own.2);
                let seen = reads.iter().filter(|row| has(row, value)).map(|row| row.2);
                let Some(known) = acknowledged.into_iter().chain(seen).min() else { return false };
                let last =
                    |there: bool| reads.iter().filter(|row| has(row, value) == there).map(|row| row.1).max();
                last(false).is_some_and(|absent| absent > known && last(true).is_none_or(|p| p < absent))
            };
            let lost = (0..adds.len() as i64).filter(|value| is_lost(*value)).count();
            let (_, names) = judge(&rows);
            assert_eq!(names.iter().filter(|name| *name == "lost").count(), lost, "seed {seed}: {rows:?}");
            both[usize::from(lost > 0)] += 1;
        }
        assert!(both[0] > 500 && both[1] > 500, "{both:?}");
    }
}
