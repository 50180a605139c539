//! The catalogue against serial executions. `tests/secure/sql.rs` runs it on real servers.

use super::{
    catalogue::{self, Schedule},
    dependencies::{self, LOST},
    outcome::{self, Outcome, Sent, Trace},
    script::Script,
    step::{Action, Rows},
};
use crate::systems::sql::{
    Dialect, Form, Isolation,
    connection::{Cause, Error},
    tests::database,
};
use checkers::transactions::predicate;

/// Runs the transactions one at a time, in this order.
fn serial(schedule: &Schedule, order: [usize; 3]) -> Trace {
    let (mut rows, mut sent, path) = (Rows::new(), Vec::new(), schedule.path);
    Action::Fill.apply(path, &mut rows);
    for session in order {
        let before = rows.clone();
        for action in schedule.steps.iter().filter(|it| it.session == session).map(|it| it.action) {
            let result = action.apply(path, &mut rows).map(Ok);
            sent.push(Sent { session, action, result, waited: false, returned_after: sent.len() + 1 });
            if action == Action::Rollback {
                rows.clone_from(&before);
            }
        }
    }
    Trace { path, sent, end: Ok(Action::ReadAll.apply(path, &mut rows).unwrap()) }
}

/// Runs the steps in order without any isolation.
fn unisolated(schedule: &Schedule) -> Trace {
    let (mut rows, path) = (Rows::new(), schedule.path);
    Action::Fill.apply(path, &mut rows);
    let sent = (1..).zip(&schedule.steps).map(|(returned_after, step)| {
        let result = step.action.apply(path, &mut rows).map(Ok);
        Sent { session: step.session, action: step.action, result, waited: false, returned_after }
    });
    Trace { path, sent: sent.collect(), end: Ok(Action::ReadAll.apply(path, &mut rows).unwrap()) }
}

fn forbidden_by(model: &str) -> impl Fn(&str) -> bool {
    let model = model.parse().unwrap();
    move |name| {
        predicate::forbids(model, if name == catalogue::OTV { "G-single" } else { name }).unwrap_or(true)
    }
}

fn violation(trace: &Trace, model: &str) -> Option<&'static str> {
    dependencies::violation(trace, trace.end.as_ref().ok(), &forbidden_by(model))
}

fn first(title: &str) -> Schedule {
    catalogue::all(&Form::ALL).into_iter().find(|it| it.title.contains(title)).unwrap()
}

#[test]
fn every_serial_order_prevents_each_anomaly() {
    for schedule in catalogue::all(&Form::ALL) {
        for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
            let outcome = outcome::of(&schedule, &serial(&schedule, order));
            assert!(matches!(outcome, Outcome::Prevented), "{outcome:?} {order:?} {schedule:?}");
            assert_eq!(violation(&serial(&schedule, order), "serializable"), None, "{order:?} {schedule:?}");
        }
    }
}

#[test]
fn each_anomaly_happens_without_isolation() {
    // In these, the last read must be stale.
    let stale = [
        (first("only a part of a committed").title, vec![20]),
        (first("a third transaction").title, vec![]),
        (first("that it has replaced").title, vec![10]),
    ];
    for schedule in catalogue::all(&Form::ALL) {
        let mut trace = unisolated(&schedule);
        if let Some((_, values)) = stale.iter().find(|(title, _)| *title == schedule.title) {
            trace.sent.iter_mut().rfind(|it| it.action.reads()).unwrap().result = Some(Ok(values.clone()));
        }
        let outcome = outcome::of(&schedule, &trace);
        assert!(matches!(outcome, Outcome::Happened), "{outcome:?} {schedule:?}");
        // Read committed can explain a dirty read of a delete as a read from before the initial rows.
        let deletes = schedule.steps.iter().any(|it| matches!(it.action, Action::Delete(_)));
        for model in ["read-committed", "snapshot-isolation", "serializable"].into_iter().skip(deletes.into())
        {
            let is_found =
                dependencies::violation(&trace, schedule.final_proof.as_ref(), &forbidden_by(model));
            assert_eq!(
                is_found.is_some(),
                forbidden_by(model)(schedule.anomaly),
                "{model} {is_found:?} {schedule:?}"
            );
        }
    }
}

#[test]
fn an_error_prevents_an_anomaly_only_if_it_comes_from_a_conflict() {
    let schedule = first("then both write it");
    for (action, cause, waited, is_prevented) in [
        (Action::Update(1, 12), Cause::Conflict, false, true),
        (Action::Update(1, 12), Cause::LockTimeout, false, true),
        (Action::Update(1, 12), Cause::Other, true, true),
        (Action::Update(1, 12), Cause::Other, false, false),
        (Action::Update(1, 12), Cause::Silent, true, false),
        (Action::Update(1, 12), Cause::Corrupt, true, false),
        (Action::Commit, Cause::Conflict, false, true),
        (Action::Commit, Cause::LockTimeout, false, false),
    ] {
        let mut trace = Trace { end: Ok(vec![11, 20]), ..unisolated(&schedule) };
        let failed = trace.sent.iter_mut().rfind(|it| it.action == action).unwrap();
        (failed.result, failed.waited) = (Some(Err(Error::new(cause, ""))), waited);
        let outcome = outcome::of(&schedule, &trace);
        assert!(
            matches!((&outcome, is_prevented), (Outcome::Prevented, true) | (Outcome::Failed(_), false)),
            "{cause:?}: {outcome:?}"
        );
    }
}

#[test]
fn a_table_without_its_commits_violates_every_model() {
    for schedule in catalogue::all(&Form::ALL) {
        let mut trace = serial(&schedule, [0, 1, 2]);
        let has_changed = std::mem::replace(&mut trace.end, Ok(vec![10, 20])).unwrap() != [10, 20];
        // At a weak level, a move may write back the value that it found.
        if has_changed && !schedule.steps.iter().any(|it| matches!(it.action, Action::Move(..))) {
            assert_eq!(violation(&trace, "read-uncommitted"), Some(LOST), "{schedule:?}");
        }
    }
}

#[test]
fn a_result_that_no_schedule_foresees_is_judged_by_the_model() {
    let schedule = first("only a part of a committed");
    let with_reads = |values: [i64; 3]| {
        let mut trace = unisolated(&schedule);
        let reads = trace.sent.iter_mut().filter(|it| it.action.reads());
        reads.zip(values).for_each(|(read, value)| read.result = Some(Ok(vec![value])));
        assert!(matches!(outcome::of(&schedule, &trace), Outcome::NotSerial));
        ["read-committed", "snapshot-isolation"].map(|model| violation(&trace, model))
    };
    assert_eq!(with_reads([20, 10, 21]), [None, Some("G-single")]);
    assert_eq!(with_reads([20, 77, 20]), [Some("wrong-row"); 2]);
}

#[test]
fn a_reader_that_lacks_the_initial_rows_shows_nothing() {
    let schedule = first("rolled back");
    let mut trace = serial(&schedule, [0, 1, 2]);
    trace.sent.iter_mut().filter(|it| it.action.reads()).for_each(|it| it.result = Some(Ok(vec![])));
    assert!(matches!(outcome::of(&schedule, &trace), Outcome::Failed(_)));
}

#[test]
fn a_script_has_the_result_of_a_blocked_statement_where_it_returned() {
    let mut trace = unisolated(&first("then both write it"));
    (trace.sent[5].waited, trace.sent[5].returned_after) = (true, 7);
    let table = database(Dialect::Mysql, "{}", Default::default()).table();
    let sql = Script::new(&table, Isolation::RepeatableRead, &["BEGIN".to_owned()], &[]).render(&trace);
    assert!(
        sql.contains(
            "v = 12 WHERE k = 1; -- T2: waits\nCOMMIT; -- T1\n-- T2 returns: 1 row\nCOMMIT; -- T2\n"
        ),
        "{sql}"
    );
}
