//! Finds the anomalies that need no cycle: results that contradict their statement, each other or the constraint.

use super::{
    Statement,
    group::{Group, Loaded, Place, Step},
    kind::Kind,
};
use crate::{
    Budget,
    transactions::{Phenomenon, TxnOutcome},
};
use std::collections::{BTreeMap, BTreeSet};

pub(super) struct Contradiction {
    pub(super) kind: Kind,
    /// The statements that show it. Their transactions are T1, T2 and so on.
    pub(super) places: Vec<Place>,
    pub(super) words: String,
}

pub(super) fn contradictions(loaded: &Loaded, budget: &Budget) -> Vec<Contradiction> {
    let mut all = Vec::new();
    for group in loaded.groups.values().take_while(|_| !budget.is_cancelled()) {
        all.extend(loaded.steps(group).filter_map(|(place, step)| wrong_row(group, place, step)));
        let committed = group.txns.iter().filter(|id| loaded.txn(**id).outcome == TxnOutcome::Ok);
        all.extend(committed.filter_map(|id| disagreement(loaded, group, *id)));
        all.extend(fork(loaded, group));
        all.extend(unique_violation(loaded, group));
    }
    all.sort_by_key(|it| it.places.iter().map(|(id, _)| loaded.txn(*id).steps.len()).sum::<usize>());
    all
}

fn wrong_row(group: &Group, place: Place, step: &Step) -> Option<Contradiction> {
    let statement = step.statement;
    step.rows.iter().flatten().find_map(|row| {
        let why = if group.row_after(&row.writes).is_none_or(|(_, expected)| expected != *row) {
            "its columns do not follow from its writes"
        } else if matches!(statement, Statement::Update(..)) && step.after(row) != row.writes {
            "it lacks that update"
        } else if !group.finds(statement, step.before(row)) {
            "it does not match the predicate"
        } else {
            return None;
        };
        let columns = format!("sk={}, u={} and the writes {:?}", row.sk, row.u, row.writes);
        let words = format!("T1's `{statement}` returned row {} with {columns}, but {why}", row.k);
        Some(Contradiction { kind: Kind::WrongRow, places: vec![place], words })
    })
}

/// A row that one statement of a transaction lacks, although another shows that it matches.
fn disagreement(loaded: &Loaded, group: &Group, id: u32) -> Option<Contradiction> {
    let (steps, internal) = (&loaded.txn(id).steps, Kind::Item(Phenomenon::Internal));
    if let Some(at) = steps.iter().position(|step| step.rows.is_none()) {
        let words =
            format!("T1 read back another number of rows than its `{}` had changed", steps[at].statement);
        return Some(Contradiction { kind: internal, places: vec![(id, at)], words });
    }
    // For each row, the version that the transaction must see next, and the statement that shows it.
    let mut view: BTreeMap<i64, (Vec<i64>, usize)> = BTreeMap::new();
    for (at, step) in steps.iter().enumerate().rev() {
        view.extend(step.rows.iter().flatten().map(|row| (row.k, (step.before(row).to_vec(), at))));
        if let Statement::Insert(_, k, ..) = step.statement {
            view.remove(&k);
        }
    }
    for (at, step @ Step { statement, rows }) in steps.iter().enumerate() {
        let mut returned = BTreeSet::new();
        if let Some(twice) = rows.iter().flatten().find(|row| !returned.insert(row.k)) {
            let words = format!("T1's `{statement}` found row {} twice", twice.k);
            return Some(Contradiction { kind: Kind::Pmp, places: vec![(id, at)], words });
        }
        let mut lacking = view.iter().filter(|(k, _)| !returned.contains(*k));
        if let Some((k, (writes, shown))) = lacking.find(|(_, (writes, _))| group.finds(*statement, writes)) {
            let is_own = writes.last().and_then(|number| group.writer(*number)) == Some(id);
            let words = format!(
                "T1's `{statement}` did not find row {k}, although its {} `{}` shows that the row matches",
                if *shown < at { "earlier" } else { "later" },
                steps[*shown].statement
            );
            let places = [(id, at), (id, *shown)]
                .into_iter()
                .chain(concurrent_writes(loaded, group, id, *k))
                .collect();
            return Some(Contradiction { kind: if is_own { internal } else { Kind::Pmp }, places, words });
        }
        view.extend(step.versions().into_iter().map(|(k, writes)| (k, (writes, at))));
    }
    None
}

/// The writes to a row that others made during a transaction. They belong to its counterexample.
fn concurrent_writes(loaded: &Loaded, group: &Group, id: u32, k: i64) -> Vec<Place> {
    let precedes = |a: u32, b: u32| loaded.txn(a).ret.is_some_and(|ret| ret < loaded.txn(b).call);
    let others = loaded
        .steps(group)
        .filter(|&((other, _), _)| other != id && !precedes(other, id) && !precedes(id, other));
    let writes =
        |step: &Step| step.statement.number().is_some() && step.versions().iter().any(|it| it.0 == k);
    others.filter(|(_, step)| writes(step)).map(|(place, _)| place).collect()
}

/// Two committed writes that replaced the same version. Lists do not show it if neither is read.
fn fork(loaded: &Loaded, group: &Group) -> Option<Contradiction> {
    let mut replaced = BTreeMap::new();
    for (place, step) in loaded.steps(group).filter(|(_, step)| step.statement.number().is_some()) {
        for row in step.rows.iter().flatten() {
            let earlier = replaced.insert(step.before(row), (place, step.statement));
            if let Some((other, first)) = earlier.filter(|(other, _)| other.0 != place.0) {
                let words = format!(
                    "T1's `{first}` and T2's `{}` replaced the same version of row {}",
                    step.statement, row.k
                );
                return Some(Contradiction {
                    kind: Kind::Item(Phenomenon::IncompatibleOrder),
                    places: vec![other, place],
                    words,
                });
            }
        }
    }
    None
}

/// Two rows of one result with the same `u`. Both must be committed and never deleted, since even a snapshot
/// may hold a row whose value another transaction has freed.
fn unique_violation(loaded: &Loaded, group: &Group) -> Option<Contradiction> {
    let is_delete = |statement: &Statement| matches!(statement, Statement::Delete(..));
    let deletes = loaded.steps(group).filter(|(_, step)| is_delete(&step.statement));
    let deleted = BTreeSet::from_iter(deletes.flat_map(|(_, step)| step.versions()).map(|(k, _)| k));
    let in_doubt =
        BTreeSet::from_iter(loaded.unrecorded(group).map(|it| it.1).filter(is_delete).map(Statement::table));
    for (place, step) in loaded.steps(group).filter(|(_, step)| !in_doubt.contains(&step.statement.table())) {
        let mut holders = BTreeMap::new();
        for row in step.rows.iter().flatten().filter(|row| !deleted.contains(&row.k)) {
            let insert =
                group.writes.get(&row.k).filter(|((id, _), _)| loaded.txn(*id).outcome == TxnOutcome::Ok);
            let Some(&(insert, _)) = insert else { continue };
            if let Some((k, other)) = holders.insert(row.u, (row.k, insert)).filter(|(k, _)| *k != row.k) {
                let words = format!(
                    "T1's `{}` found the rows {k} and {}, which both have u={}",
                    step.statement, row.k, row.u
                );
                return Some(Contradiction {
                    kind: Kind::UniqueViolation,
                    places: vec![place, other, insert],
                    words,
                });
            }
        }
    }
    None
}
