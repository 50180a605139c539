//! Reduced counterexamples against an oracle that tries every order, and as reports show them.

use super::*;
use crate::{
    analysis::finding::{self, Finding, Run},
    operations::{anchor::Anchored, conflict::Conflict, search::result},
    report,
};
use checkers::{Anomaly, OpOutcome, Operation};
use std::collections::HashSet;

const COUNTER: &str = "
    next: {returns: (state or 0) + 1, next: (state or 0) + 1, weight: 2}
    current: {returns: state}";
/// Its writes can undo each other, so that omitting the wrong one invents a violation.
const DIAL: &str = "
    turn: {value: 1..3, next: ((state or 0) + value) % 5}
    is-zero: {returns: (state or 0) == 0}
    look: {returns: state, weight: 2}";
const LIST: &str = "
    push: {value: unique, next: '(state or []) + [value]'}
    pop: {returns: '(state or [none])[-1]', next: '(state or [])[:-1]'}
    all: {returns: state}";

fn reduced(declared: &Declared, history: &History) -> Verdict {
    let checker = Box::new(declared.checked_by().checker());
    Anchored { declared: declared.clone(), checker }.check(history, &Budget::unlimited())
}

/// An operation, and whether an order must contain it.
type Item<'a> = (&'a Operation, bool);

/// Whether the required operations and any of the others have an order, by the definition.
fn has_order(declared: &Declared, state: &Json, all: &[Item<'_>]) -> bool {
    let (mut pending, mut seen) = (vec![(state.clone(), Vec::from_iter(0..all.len()))], HashSet::new());
    while let Some((state, left)) = pending.pop() {
        if left.iter().all(|at| !all[*at].1) {
            return true;
        }
        for &at in &left {
            let next = all[at].0;
            let precedes = |other: &usize| all[*other].0.ret.is_some_and(|ret| ret < next.call);
            if !left.iter().any(|other| all[*other].1 && precedes(other))
                && let Some(state) = declared.step(&state, &next.op, result(next)).unwrap()
            {
                let left = left.iter().copied().filter(|other| *other != at && !precedes(other)).collect();
                let node = (state, left);
                pending.extend(seen.insert(node.clone()).then_some(node));
            }
        }
    }
    false
}

/// Returns the conflict, and whether it is complete: every mark is necessary, and a result is expected.
fn assert_sound(declared: &Declared, all: &[Operation], anomaly: &Anomaly, case: &str) -> (Conflict, bool) {
    let conflict = Conflict::of(anomaly).unwrap_or_else(|| panic!("{case}: no conflict"));
    let offender = &all[anomaly.details["operation"].as_u64().unwrap() as usize];
    let read = conflict.start.map(|id| &all[id]);
    let state = read.map_or(declared.initial(), |read| result(read).unwrap());
    let has_returned =
        |o: &Operation| matches!(o.outcome, OpOutcome::Ok(_)) && o.ret_index <= offender.ret_index;
    let is_certain = |o: &Operation| has_returned(o) && read.is_none_or(|read| read.ret < Some(o.call));
    assert!(conflict.operations.iter().chain(&conflict.start).all(|id| anomaly.operations.contains(id)));
    let shown = || anomaly.operations.iter().filter(|id| Some(**id) != conflict.start).map(|id| &all[*id]);
    let alone: Vec<Item<'_>> = shown().map(|o| (o, is_certain(o))).collect();
    assert!(!has_order(declared, state, &alone), "{case}: the operations shown are no violation");

    // No omitted operation resolves the conflict. Without a read, the checker's own lemma has omitted some.
    let may_follow = |o: &&Operation| match read {
        Some(read) => {
            let is_within = o.ret.is_none_or(|ret| ret >= read.call) && Some(o.call) <= offender.ret;
            o.id != read.id && o.outcome != OpOutcome::Fail && is_within
        }
        None => anomaly.operations.contains(&o.id),
    };
    let marked = |skipped: Option<usize>| -> Vec<Item<'_>> {
        let is_required = |o: &Operation| conflict.operations.contains(&o.id) && Some(o.id) != skipped;
        all.iter().filter(may_follow).map(|o| (o, is_required(o))).collect()
    };
    assert!(!has_order(declared, state, &marked(None)), "{case}: the marked operations do not conflict");
    let mut is_minimal = true;
    for id in conflict.operations.iter().filter(|id| Some(**id) != conflict.start) {
        assert!(is_certain(&all[*id]), "{case}: {id} need not have happened");
        is_minimal &= has_order(declared, state, &marked(Some(*id)));
    }

    if conflict.expected.is_empty() {
        return (conflict, false);
    }
    let others = all.iter().filter(|o| o.op.f() == offender.op.f()).filter_map(result);
    for candidate in conflict.expected.iter().chain(others).collect::<HashSet<_>>() {
        let repaired =
            Operation { outcome: OpOutcome::Ok(Ret::Custom(candidate.clone())), ..offender.clone() };
        let items: Vec<Item<'_>> =
            shown().map(|o| (if o.id == offender.id { &repaired } else { o }, has_returned(o))).collect();
        let (is_allowed, is_listed) =
            (has_order(declared, state, &items), conflict.expected.contains(candidate));
        assert!(is_allowed == is_listed || is_allowed && conflict.expected_truncated, "{case}: {candidate}");
    }
    (conflict, is_minimal)
}

#[test]
fn a_reduced_counterexample_is_a_violation_that_no_omitted_operation_resolves() {
    for (name, model) in [("counter", COUNTER), ("dial", DIAL), ("list", LIST), ("seats", SEATS)] {
        let declared = declare(model);
        let (mut from_reads, mut before, mut after) = (0, 0, 0);
        let mut complete = Vec::new();
        for seed in 0..if cfg!(feature = "slow-tests") { 300 } else { 30 } {
            let mut events = simulate(&declared, seed, 20, 5);
            // A coarse clock makes intervals touch.
            events.iter_mut().for_each(|event| event.time /= 1 + seed % 2);
            let (history, case) = (stored(&events), format!("{name}, seed {seed}"));
            let (plain, verdict) = (check(&declared, &events), reduced(&declared, &history));
            assert_eq!(verdict.validity, plain.validity, "{case}");
            for (short, long) in verdict.anomalies.iter().zip(&plain.anomalies) {
                assert_eq!(short.details["operation"], long.details["operation"], "{case}");
                assert!(short.operations.len() <= long.operations.len(), "{case}");
                let (conflict, is_complete) =
                    assert_sound(&declared, &history.operations().unwrap(), short, &case);
                complete.push(is_complete);
                from_reads += usize::from(conflict.start.is_some());
                (before, after) = (before + long.operations.len(), after + short.operations.len());
            }
        }
        // The limit of effort may leave a mark too many, or no expected result.
        let incomplete = complete.iter().filter(|is_complete| !**is_complete).count();
        assert!(incomplete * 20 <= complete.len(), "{name}: {incomplete} of {}", complete.len());
        let is_reduced = from_reads > 0 && after < before;
        assert!(after > 0 && (is_reduced || name == "seats"), "{name}: {from_reads}, {before} to {after}");
    }
}

/// A lease holder is paused between reading the counter and writing it, while others count on.
#[test]
fn a_report_shows_both_holders_of_a_lease_and_the_pause() {
    const MS: u64 = 1_000_000;
    let mut calls: Vec<(u64, &str, u64, u64, u64)> =
        (1..=30).map(|n| (0, "next", n, 10 * n, 10 * n + 4)).collect();
    // The read overlaps the write of 19.
    calls.extend([(1, "current", 19, 192, 196), (1, "next", 21, 206, 400)]);
    let mut events = Vec::new();
    for (process, f, value, call, ret) in calls {
        let op = Op::Custom { f: f.into(), key: Some(0.into()), value: Json::Null };
        for (ms, kind, ret) in [(call, Kind::Invoke, None), (ret, Kind::Ok, Some(Ret::Custom(value.into())))]
        {
            let (process, op, meta) = (Process::Client(process), op.clone(), Meta::default());
            events.push(Event { index: 0, time: ms * MS, process, kind, op, ret, meta });
        }
    }
    events.sort_by_key(|event| event.time);
    events.iter_mut().zip(0..).for_each(|(event, index)| event.index = index);
    let history = stored(&events);
    let mut verdict = reduced(&declare(COUNTER), &history);
    let pause = json!({"kind": "pause", "on": "<n1>", "start_ns": 208 * MS, "end_ns": 398 * MS});
    let faults = vec![serde_json::from_value(pause).unwrap()];
    let run = Run { faults, ..Default::default() };
    finding::note(&mut verdict, history.paired().unwrap(), Some(&run));
    let anomaly = verdict.anomalies.remove(0);
    let rows = Finding::of(&anomaly).unwrap().operations;
    let rows: Vec<_> =
        rows.iter().map(|row| (&*row.label, row.conflicting, row.expected.as_deref())).collect();
    let unmarked = |label| (label, false, None);
    let conflict = [("next -> 21", true, Some("22")), ("next -> 21", true, None)];
    assert_eq!(rows, [[unmarked("current -> 19"), unmarked("next -> 20")], conflict].concat());
    let page = report::html::counterexample(&anomaly).into_string();
    for part in ["expected 22", "fault: pause", "&lt;n1&gt;, 0.208-0.398 s", "starts from the state 19"] {
        assert!(page.contains(part), "{part}: {page}");
    }
    insta::assert_snapshot!(report::text::counterexample(&anomaly));
}
