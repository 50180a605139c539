//! `set`: what was added is in the last read.
//!
//! ```text
//! add 1 ok   add 2 ok   add 3 ?   read -> [1 3 4]
//! lost: 2, acknowledged and not there        unexpected: 4, never added        recovered: 3
//! ```
//!
//! Jepsen's `checker/set`: one look, at the end. An add counts as acknowledged if it had returned
//! before that read was called. For what happens on the way see [`set_full`](super::set_full). For
//! sets that only grow.

use rustc_hash::FxHashMap;
use serde_json::json;

use super::{Keyed, loss_checker};
use crate::{Checker, Op, OpOutcome, Operation, Ret, Value, registry::Entry};

const NAME: &str = "set";

pub(crate) const ENTRY: Entry = Entry::new(
    NAME,
    "every element that was acknowledged is in the last read of the set",
    || Box::new(set()),
);

#[derive(Default)]
struct Set {
    /// Value, and the adds that did not fail.
    adds: Vec<(Value, Operation)>,
    /// Values whose adds failed.
    failed: Vec<(Value, usize)>,
    last: Option<Operation>,
}

/// Judges `add` and the last `read` of each set, by the time of its call, and the final read of
/// every node. Unknown if a set was added to and never read, or removed from.
pub fn set() -> impl Checker {
    let known = &["add", "read"];
    loss_checker(NAME, known, |operations, mut finals, findings| {
        let mut sets: Keyed<Set> = Keyed::default();
        for operation in operations.iter() {
            finals.note(&operation);
            let Some(key) = operation.op.key() else { continue };
            let set = sets.entry(key.clone()).or_default();
            match (&operation.op, &operation.outcome) {
                (Op::Add { value, .. }, OpOutcome::Fail) => set.failed.push((value.clone(), operation.id)),
                (Op::Add { value, .. }, _) => set.adds.push((value.clone(), operation)),
                (Op::Read { .. }, OpOutcome::Ok(Ret::Value(Value::List(_) | Value::Nil)))
                    if set.last.as_ref().is_none_or(|last| last.call <= operation.call) =>
                {
                    set.last = Some(operation);
                }
                _ => {}
            }
        }
        let (mut added, mut acknowledged, mut recovered, mut read) = (0_u64, 0_u64, 0_u64, 0_u64);
        for (key, Set { adds, failed, last }) in &sets {
            let final_sets = finals.sets(key);
            let Some(last) = last else {
                if !adds.is_empty() {
                    findings.too_little(format!("key {key} was added to and never read"));
                }
                continue;
            };
            let all: &[Value] = match &last.outcome {
                OpOutcome::Ok(Ret::Value(Value::List(all))) => all,
                _ => &[],
            };
            let mut there: FxHashMap<&Value, bool> = all.iter().map(|value| (value, false)).collect();
            read += there.len() as u64;
            for (value, add) in adds {
                added += 1;
                let before =
                    matches!(add.outcome, OpOutcome::Ok(_)) && add.ret.is_some_and(|ret| ret < last.call);
                acknowledged += u64::from(before);
                match there.get_mut(value) {
                    Some(known) => {
                        recovered += u64::from(!before && !*known);
                        *known = true;
                        let lacking =
                            add.ret.and_then(|time| final_sets.iter().find(|set| set.lacks(value, time)));
                        if let Some(lacking) = lacking.filter(|_| finals.prove_loss(key, findings)) {
                            lacking.report(key, value, add.id, findings);
                        }
                    }
                    None if before && finals.prove_loss(key, findings) => findings.guilty(
                        "lost",
                        vec![add.id, last.id],
                        format!(
                            "{value} was added to key {key}, acknowledged, and the last read does not have it"
                        ),
                        json!({"key": key, "value": value}),
                    ),
                    None => {}
                }
            }
            let mut strange: Vec<&Value> =
                there.iter().filter(|(_, known)| !**known).map(|(value, _)| *value).collect();
            strange.sort();
            for value in strange {
                let failed: Vec<usize> =
                    failed.iter().filter(|(of, _)| of == value).map(|(_, id)| *id).collect();
                let why =
                    if failed.is_empty() { "it was never added" } else { "its add was reported as failed" };
                findings.guilty(
                    "unexpected",
                    [failed, vec![last.id]].concat(),
                    format!("the last read of key {key} has {value}, but {why}"),
                    json!({"key": key, "value": value}),
                );
            }
        }
        finals.doubt_missing(findings);
        if added == 0 {
            findings.too_little("nothing was added");
        }
        findings.stat("attempts", added);
        findings.stat("acknowledged", acknowledged);
        findings.stat("recovered", recovered);
        findings.stat("read", read);
    })
}

#[cfg(test)]
mod tests {
    use super::super::tests::{check, history};
    use super::*;
    use crate::Validity::*;

    type Row = (u64, u64, u64, Op, Option<Ret>);

    fn add(value: i64, call: u64, ret: u64, ok: bool) -> Row {
        let op = Op::Add { key: Value::Nil, value: value.into() };
        (value as u64, call, ret, op, ok.then_some(Ret::Done))
    }

    fn read(all: &[i64], call: u64) -> Row {
        let op = Op::Read { key: Value::Nil, mode: Default::default() };
        (100 + call, call, call + 1, op, Some(Ret::Value(all.iter().map(|v| Value::Int(*v)).collect())))
    }

    #[test]
    fn only_what_was_acknowledged_before_the_last_read_can_be_lost() {
        let judge = |rows: &[Row]| check(&set(), &history(rows));
        let lost = || (Invalid, vec!["lost".to_owned()]);
        assert_eq!(judge(&[]).0, Unknown);
        assert_eq!(judge(&[add(1, 0, 5, true)]).0, Unknown);
        assert_eq!(judge(&[add(1, 0, 5, true), read(&[1], 6)]).0, Valid);
        assert_eq!(judge(&[add(1, 0, 5, true), read(&[], 6)]), lost());
        // Touching is overlapping.
        assert_eq!(judge(&[add(1, 0, 6, true), read(&[], 6)]).0, Valid);
        assert_eq!(judge(&[add(1, 0, 5, false), read(&[], 6)]).0, Valid);
        assert_eq!(judge(&[add(1, 0, 5, false), read(&[1], 6)]).0, Valid);
        assert_eq!(judge(&[add(1, 0, 1, true), read(&[1, 2], 6)]), (Invalid, vec!["unexpected".to_owned()]));
        // Only the last read counts.
        assert_eq!(judge(&[add(1, 0, 1, true), read(&[], 2), read(&[1], 6)]).0, Valid);
        assert_eq!(judge(&[add(1, 0, 1, true), read(&[1], 2), read(&[], 6)]), lost());
    }
}
