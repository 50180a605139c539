//! Tells a test that reads only the first page of a list from a system that loses entries.

use crate::{adapter::hooks::PartialReads, exit::Refused};
use checkers::{Anomaly, Op, OpOutcome, Operation, Ret, Validity, Value, Verdict};
use std::collections::{BTreeMap, BTreeSet};

/// Withdraws the violations on keys whose reads have left out further pages. The error is the mistake in the test.
pub(super) fn withdraw<'a>(
    verdicts: impl Iterator<Item = &'a mut Verdict>,
    partial: &PartialReads,
    operations: &[Operation],
) -> Result<(), Refused> {
    let is_disproved = partial.values().any(|read| read.is_doubtful) && has_gap_in_short_list(operations);
    let advice = |anomaly: &Anomaly| {
        let mut shown = operations.iter().filter(|it| anomaly.operations.contains(&it.id));
        // A checker program need not name any operation.
        let unnamed = partial.values().next().filter(|_| anomaly.operations.is_empty());
        let read = shown.find_map(|it| partial.get(it.op.key()?)).or(unnamed)?;
        Some(&read.advice).filter(|_| !(read.is_doubtful && is_disproved))
    };
    let mut mistake = None;
    for verdict in verdicts.filter(|it| it.validity == Validity::Invalid && !partial.is_empty()) {
        let Some(advice) = verdict.anomalies.iter().find_map(advice) else { continue };
        let why = format!("entries are missing from reads, but {advice}");
        // What else the checker says may depend on those reads too.
        *verdict = Verdict::unknown(verdict.checker.clone(), why.clone());
        mistake = Some(Refused(format!(
            "the test reads only a part of a list, so the system was not checked: {why}"
        )));
    }
    mistake.map_or(Ok(()), Err)
}

/// Whether a read that has not filled a page lacks an element of a set, and has one that was added later. No read may
/// have that element, so neither pages nor a lagging replica explain it.
fn has_gap_in_short_list(operations: &[Operation]) -> bool {
    let reads = operations.iter().filter_map(|it| match (&it.op, &it.outcome) {
        (Op::Read { key, .. }, OpOutcome::Ok(Ret::Value(Value::List(list)))) => Some((key, list)),
        _ => None,
    });
    let seen =
        BTreeSet::from_iter(reads.clone().flat_map(|(key, list)| list.iter().map(move |it| (key, it))));
    // When each element's addition began, and for each key when the first that no read has was acknowledged.
    let (mut calls, mut first_missing) = (BTreeMap::new(), BTreeMap::new());
    for operation in operations {
        let Op::Add { key, value } = &operation.op else { continue };
        calls.insert((key, value), operation.call);
        if let (OpOutcome::Ok(_), Some(ret), false) =
            (&operation.outcome, operation.ret, seen.contains(&(key, value)))
        {
            first_missing.entry(key).and_modify(|first: &mut u64| *first = ret.min(*first)).or_insert(ret);
        }
    }
    let longest = reads.clone().map(|(_, list)| list.len()).max().unwrap_or(0);
    reads.filter(|(_, list)| list.len() < longest).any(|(key, list)| {
        let is_later =
            |element| first_missing.get(key).zip(calls.get(&(key, element))).is_some_and(|(a, b)| a < b);
        list.iter().any(is_later)
    })
}
