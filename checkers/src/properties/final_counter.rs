//! `final-counter`: in the end a counter is the sum of what was added.
//!
//! ```text
//! add 1 -> ok    add 2 -> ?    add 4 -> ok          the last reads may see 5 or 7
//! ```
//!
//! Maelstrom's rule for `g-counter` and `pn-counter`, whose nodes may be behind until they are left
//! alone. The checker `counter` judges every read.

use serde_json::json;
use std::collections::BTreeSet;

use super::{EffectTimes, Keyed, loss_checker};
use crate::{Checker, Op, OpOutcome, Operation, Ret, Value, registry::Entry};

const NAME: &str = "final-counter";

pub(crate) const ENTRY: Entry = Entry::new(
    NAME,
    "the final value of a counter is the sum of its additions",
    || Box::new(final_counter()),
);

/// So many different sums are told from each other. With more, only the bounds are judged.
const MOST_SUMS: usize = 100_000;

#[derive(Default)]
struct Counter {
    certain: i128,
    /// What may have been added.
    possible: Vec<i128>,
    /// The range of a replica that has only some of the additions.
    lowest: i128,
    highest: i128,
    /// The time and amount of each acknowledged addition.
    acknowledged: Vec<(u64, i128)>,
    reads: Vec<(Operation, i128)>,
}

/// Judges `add` and the last read of the phase `final` by each node. Unknown if there is none.
pub fn final_counter() -> impl Checker {
    let known = &["add", "read"];
    loss_checker(NAME, known, |operations, mut finals, findings| {
        let mut counters: Keyed<Counter> = Keyed::default();
        for operation in operations.iter() {
            finals.note(&operation);
            let Some(key) = operation.op.key() else { continue };
            let counter = counters.entry(key.clone()).or_default();
            if let (Op::Add { value: Value::Int(more), .. }, false) =
                (&operation.op, operation.outcome == OpOutcome::Fail)
            {
                counter.lowest += i128::from(*more).min(0);
                counter.highest += i128::from(*more).max(0);
            }
            match (&operation.op, &operation.outcome) {
                (Op::Add { value: Value::Int(more), .. }, OpOutcome::Ok(_)) => {
                    counter.certain += i128::from(*more);
                    counter.acknowledged.extend(operation.ret.map(|time| (time, i128::from(*more))));
                }
                (Op::Read { .. }, OpOutcome::Ok(Ret::Value(Value::Int(sum)))) => {
                    counter.reads.push((operation.clone(), i128::from(*sum)))
                }
                (Op::Add { value: Value::Int(more), .. }, OpOutcome::Info) => {
                    counter.possible.push((*more).into())
                }
                (Op::Add { value, .. }, OpOutcome::Ok(_) | OpOutcome::Info) => {
                    return findings
                        .doubt(format!("operation {} adds {value}, which is not an integer", operation.id));
                }
                _ => {}
            }
        }
        let (mut reads, mut times) = (0, EffectTimes::default());
        for (key, counter) in &counters {
            let all_reads = counter.reads.iter().map(|(read, sum)| (read, *sum)).collect();
            times.add_sums(counter.acknowledged.clone(), all_reads);
            let sums = sums(&counter.possible);
            for read in finals.last(key) {
                let (id, OpOutcome::Ok(Ret::Value(read))) = (read.id, &read.outcome) else { continue };
                let value = match read {
                    Value::Int(value) => i128::from(*value),
                    Value::Nil => 0,
                    _ => {
                        findings.doubt(format!("operation {id} read {read}, which is not a number"));
                        continue;
                    }
                };
                reads += 1;
                let more = value - counter.certain;
                let possible = match &sums {
                    Some(sums) => sums.contains(&more),
                    None => {
                        let of =
                            |sign: i128| counter.possible.iter().filter(|x| **x * sign > 0).sum::<i128>();
                        (of(-1)..=of(1)).contains(&more)
                    }
                };
                let may_lag = (counter.lowest..=counter.highest).contains(&value);
                if !possible && (!may_lag || finals.prove_loss(key, findings)) {
                    let message = format!(
                        "operation {id} read {value} from key {key} in the end, but {} was added for certain, and perhaps some of {:?}",
                        counter.certain, counter.possible
                    );
                    let details = json!({"key": key, "value": i64::try_from(value).ok()});
                    findings.guilty("wrong-sum", vec![id], message, details);
                }
            }
        }
        finals.doubt_missing(findings);
        findings.effect_times(times);
        findings.stat("reads", reads);
        if reads == 0 {
            findings.too_little("no counter has a final read");
        }
    })
}

/// The sums of all choices of these numbers, unless they are too many.
fn sums(numbers: &[i128]) -> Option<BTreeSet<i128>> {
    let mut sums = BTreeSet::from([0]);
    for number in numbers {
        let more: Vec<i128> = sums.iter().map(|sum| sum + number).collect();
        sums.extend(more);
        if sums.len() > MOST_SUMS {
            return None;
        }
    }
    Some(sums)
}

#[cfg(test)]
mod tests {
    use super::super::tests::history;
    use super::*;
    use crate::{Budget, Header, History, Validity, Validity::*};

    fn judge(last: i64, phase: &str) -> Validity {
        let add = |process: u64, more: i64, ok: bool| {
            let op = Op::Add { key: 1.into(), value: more.into() };
            (process, 0, 5, op, ok.then_some(Ret::Done))
        };
        let read = Op::Read { key: 1.into(), mode: Default::default() };
        let rows = [
            add(0, 1, true),
            add(1, 2, false),
            add(2, 4, true),
            (3, 10, 15, read, Some(Ret::Value(last.into()))),
        ];
        let mut events = history(&rows).events.iter().collect::<Vec<_>>();
        events.iter_mut().filter(|e| e.time >= 10).for_each(|e| e.meta.phase = Some(phase.into()));
        final_counter()
            .check(&History::new(Header::new("", 0, "", vec![]), events), &Budget::unlimited())
            .validity
    }

    #[test]
    fn only_the_end_counts() {
        let judged = [4, 5, 6, 7, 8].map(|last| judge(last, "final"));
        assert_eq!(judged, [Invalid, Valid, Invalid, Valid, Invalid]);
        assert_eq!(judge(0, "load"), Unknown);
    }
}
