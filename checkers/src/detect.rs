//! Chooses a checker for a history from its operations.

use crate::{
    History, Model, ModelName, Mop, Op, OpOutcome, Operation, Operations, Ret, Value, transactions::predicate,
};

/// A checker that fits a history.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Detected {
    /// Its name in [`CHECKERS`](crate::CHECKERS).
    pub checker: &'static str,
    /// Its model, if it is `linearizable`.
    pub model: Option<ModelName>,
    /// The names of the history's operations, in the order in which they first appear.
    pub operations: Vec<String>,
}

/// The checker that fits the operations of a history. If none does, this is `linearizable`, which
/// then names the operation that it does not know.
pub fn checker(history: &History) -> Detected {
    let Ok(operations) = history.paired() else {
        return Detected {
            checker: "linearizable",
            model: Some(ModelName::CasRegister),
            operations: Vec::new(),
        };
    };
    let first = operations.first_of_each(|_| true);
    let has = |names: &[&str]| first.iter().any(|operation| names.contains(&operation.op.f()));
    let linearizable = |model| ("linearizable", Some(model));
    let (checker, model) = if has(&["transfer"]) {
        ("bank", None)
    } else if has(&["txn"]) {
        (
            operations.iter().find_map(|operation| transaction_checker(&operation)).unwrap_or("rw-register"),
            None,
        )
    } else if has(&[predicate::READ, predicate::WRITE]) {
        (predicate::NAME, None)
    } else if has(&["send", "poll"]) {
        ("log", None)
    } else if has(&["echo"]) {
        ("echo", None)
    } else if has(&["generate"]) {
        ("unique-ids", None)
    } else if has(&["enqueue", "dequeue", "drain"]) {
        ("total-queue", None)
    } else if has(&["push", "pop"]) {
        linearizable(ModelName::Stack)
    } else if has(&["acquire", "release"]) {
        // Knossos's mutex has neither fencing tokens nor refusals.
        let answers = |operation: Operation| matches!(operation.outcome, OpOutcome::Ok(Ret::Value(_)));
        if has(&["use"]) || operations.iter().any(answers) {
            ("lock", None)
        } else {
            linearizable(ModelName::Mutex)
        }
    } else if has(&["remove", "contains"]) {
        linearizable(ModelName::Set)
    } else if has(&["add"]) {
        (
            match first_read(operations) {
                Some(Value::Int(_)) if is_eventual_counter(operations) => "final-counter",
                Some(Value::Int(_)) => "counter",
                _ => "set-full",
            },
            None,
        )
    } else if has(&["append", "delete"]) {
        linearizable(ModelName::Kv)
    } else {
        linearizable(ModelName::CasRegister)
    };
    Detected {
        checker,
        model,
        operations: first.iter().map(|operation| operation.op.f().to_owned()).collect(),
    }
}

/// Whether a model knows every kind of operation in a history, including those that only failed.
pub fn fits(model: ModelName, operations: Operations<'_>) -> bool {
    let model = model.plain();
    operations.first_of_each(|_| true).iter().all(|operation| model.fit(&[(&operation.op, None)]).is_ok())
}

/// The checker for a transaction, if its writes show the type of its keys.
fn transaction_checker(operation: &Operation) -> Option<&'static str> {
    let Op::Txn { mops } = &operation.op else { return None };
    mops.iter().find_map(|mop| match mop {
        Mop::Append { .. } => Some("list-append"),
        Mop::Write { .. } => Some("rw-register"),
        Mop::Read { .. } => None,
    })
}

fn first_read(operations: Operations<'_>) -> Option<Value> {
    operations.iter().find_map(|operation| match (operation.op, operation.outcome) {
        (Op::Read { .. }, OpOutcome::Ok(Ret::Value(value))) if value != Value::Nil => Some(value),
        _ => None,
    })
}

/// Whether only the final reads of a counter must be exact. Maelstrom marks them for that purpose.
/// Our own runs, which begin with a warm-up, have final reads in every workload, but only those of
/// eventually consistent counters leave the nodes alone for ten seconds first.
fn is_eventual_counter(operations: Operations<'_>) -> bool {
    const REST_NS: u64 = 10_000_000_000;
    let first = |phase| operations.iter().find(|operation| operation.meta.phase.as_deref() == Some(phase));
    first("final").is_some_and(|read| {
        let previous = read.id.checked_sub(1).map_or(read.call, |id| operations.get(id).call);
        first("warm-up").is_none() || read.call.saturating_sub(previous) >= REST_NS
    })
}
