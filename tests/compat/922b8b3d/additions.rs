//! Uses the public items that `922b8b3d` added.

use checkers::transactions::predicate::{Column, Statement, Table};
use nemesis::{Deviation, FaultKind, IoError, Nemesis};
use tribunal::{plan::TestPlan, run::Trial};

const _: fn(&Trial) -> &TestPlan = |trial| &trial.plan;
const _: fn(&Nemesis, Deviation) -> usize = Nemesis::deviations;

#[test]
fn faults_describe_themselves() {
    let kill = FaultKind::Kill;
    assert!(kill.is_crash() && kill.ends_process() && !kill.cuts_power() && !kill.fails_writes());
    assert_eq!(IoError::named("short-write"), Some(IoError::ShortWrite));
}

#[test]
fn predicate_statements_become_an_operation() {
    let statements = [Statement::Insert(Table::A, 1, 0, 0), Statement::Lock(Table::A, (Column::U, 0, 0))];
    assert_eq!(Statement::all_of(&Statement::operation(1.into(), &statements)), Some(statements.to_vec()));
}
