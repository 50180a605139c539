//! Loads a history. The transactions of one key share their rows, and form a group.

use super::{CANCELLED, ROWS_PER_KEY, Row, Statement, Table};
use crate::{
    Budget, History, Key, OpOutcome, Operation, Ret, Value,
    transactions::{Builder, Datatype, Transactions, TxnOutcome},
};
use serde::Deserialize;
use serde_json::Value as Json;
use std::collections::{BTreeMap, BTreeSet};

/// The memory that the check takes for a transaction, for a row of a result, and for one of a row's writes.
const BYTES: [usize; 3] = [1200, 250, 16];

/// A transaction, and the place of one of its statements.
pub(super) type Place = (u32, usize);

pub(super) struct Step {
    pub(super) statement: Statement,
    /// `None` if its transaction is not known to have committed, or could not read back what it updated.
    pub(super) rows: Option<Vec<Row>>,
}

impl Step {
    /// The writes that a returned row had before this statement.
    pub(super) fn before<'a>(&self, row: &'a Row) -> &'a [i64] {
        match self.statement {
            Statement::Update(_, _, number, _) => row.writes.strip_suffix(&[number]).unwrap_or(&row.writes),
            _ => &row.writes,
        }
    }

    /// The same afterwards. A delete counts as a row's last write.
    pub(super) fn after(&self, row: &Row) -> Vec<i64> {
        self.before(row).iter().copied().chain(self.statement.number()).collect()
    }

    /// The versions that it has returned or created, each with its row's `k`.
    pub(super) fn versions(&self) -> Vec<(i64, Vec<i64>)> {
        match (self.statement, &self.rows) {
            (Statement::Insert(_, k, ..), Some(_)) => vec![(k, vec![k])],
            (_, rows) => rows.iter().flatten().map(|row| (row.k, self.after(row))).collect(),
        }
    }
}

pub(super) struct Txn {
    pub(super) key: i64,
    process: u64,
    pub(super) call: u64,
    pub(super) ret: Option<u64>,
    pub(super) outcome: TxnOutcome,
    pub(super) steps: Vec<Step>,
}

impl Txn {
    fn of(operation: &Operation) -> Result<Txn, &'static str> {
        let statements = Statement::all_of(&operation.op).ok_or("it is not a transaction with predicates")?;
        let key = match operation.op.key() {
            Some(Key::Int(key)) if key.checked_mul(2 * ROWS_PER_KEY).is_some() => *key,
            _ => return Err("its key is not a small integer"),
        };
        let mut steps =
            Vec::from_iter(statements.into_iter().map(|statement| Step { statement, rows: None }));
        let outcome = match &operation.outcome {
            OpOutcome::Ok(Ret::Custom(Json::Array(results))) if results.len() == steps.len() => {
                for (step, result) in steps.iter_mut().zip(results) {
                    step.rows = match step.statement {
                        Statement::Update(..) if result.is_u64() => None,
                        Statement::Insert(..) => Some(Vec::new()),
                        _ => Some(Vec::deserialize(result).map_err(|_| "a result is not a list of rows")?),
                    };
                }
                TxnOutcome::Ok
            }
            OpOutcome::Ok(_) => return Err("it does not have a result for each statement"),
            OpOutcome::Info => TxnOutcome::Info,
            OpOutcome::Fail => TxnOutcome::Fail,
        };
        Ok(Txn { key, process: operation.process, call: operation.call, ret: operation.ret, outcome, steps })
    }
}

#[derive(Default)]
pub(super) struct Group {
    pub(super) txns: Vec<u32>,
    /// By number.
    pub(super) writes: BTreeMap<i64, (Place, Statement)>,
}

impl Group {
    /// The row that these writes leave, with its table. `None` if they delete it, or cannot be those of a row.
    pub(super) fn row_after(&self, writes: &[i64]) -> Option<(Table, Row)> {
        let (first, updates) = writes.split_first()?;
        let Statement::Insert(table, k, mut sk, u) = self.writes.get(first)?.1 else { return None };
        for number in updates {
            let Statement::Update(_, _, _, new) = self.writes.get(number)?.1 else { return None };
            sk = new.unwrap_or(sk);
        }
        Some((table, Row { k, sk, u, writes: writes.to_vec() }))
    }

    /// Whether a statement finds a row that has had these writes.
    pub(super) fn finds(&self, statement: Statement, writes: &[i64]) -> bool {
        let both = self.row_after(writes).zip(statement.filter());
        both.is_some_and(|((table, row), filter)| table == statement.table() && row.matches(filter))
    }

    pub(super) fn writer(&self, number: i64) -> Option<u32> {
        self.writes.get(&number).map(|((txn, _), _)| *txn)
    }
}

/// The number of a transaction is the id of its operation.
pub(super) struct Loaded {
    pub(super) txns: Vec<Txn>,
    pub(super) groups: BTreeMap<i64, Group>,
    /// The memory that the check takes without predicate dependencies, roughly.
    pub(super) bytes: u64,
}

impl Loaded {
    pub(super) fn of(history: &History, budget: &Budget) -> Result<Loaded, String> {
        let operations = history.paired().map_err(|error| format!("the history is malformed: {error}"))?;
        let mut loaded = Loaded { txns: Vec::new(), groups: BTreeMap::new(), bytes: 0 };
        for (id, operation) in (0..).zip(operations.iter()) {
            let refusal =
                |why: &str| format!("operation {id}, `{}`, cannot be checked: {why}", operation.op.f());
            let txn = Txn::of(&operation).map_err(refusal)?;
            let rows = txn.steps.iter().flat_map(|step| step.rows.iter().flatten());
            loaded.bytes +=
                rows.fold(BYTES[0], |sum, row| sum + BYTES[1] + BYTES[2] * row.writes.len()) as u64;
            if loaded.bytes > budget.bytes() {
                let needed = loaded.bytes / (u64::from(id) + 1) * operations.len() as u64;
                return Err(format!("it needs about {} MB of memory", needed >> 20));
            }
            budget.proceed().ok_or(CANCELLED)?;
            let group = loaded.groups.entry(txn.key).or_default();
            group.txns.push(id);
            for (at, Step { statement, .. }) in txn.steps.iter().enumerate() {
                let Some(number) = statement.number() else { continue };
                let is_new = group.writes.insert(number, ((id, at), *statement)).is_none();
                if !is_new || !(0..ROWS_PER_KEY).contains(&number) {
                    return Err(refusal("the number of a write is out of range, or was used before"));
                }
            }
            loaded.txns.push(txn);
        }
        Ok(loaded)
    }

    pub(super) fn txn(&self, id: u32) -> &Txn {
        &self.txns[id as usize]
    }

    pub(super) fn steps<'a>(&'a self, group: &'a Group) -> impl Iterator<Item = (Place, &'a Step)> {
        group
            .txns
            .iter()
            .flat_map(|&id| self.txn(id).steps.iter().enumerate().map(move |(at, step)| ((id, at), step)))
    }

    /// The statements that may have changed rows which the history does not name.
    pub(super) fn unrecorded<'a>(&'a self, group: &'a Group) -> impl Iterator<Item = (u32, Statement)> {
        let all = self.steps(group).filter(|(_, step)| step.rows.is_none());
        all.map(|((id, _), step)| (id, step.statement))
            .filter(|(id, _)| self.txn(*id).outcome != TxnOutcome::Fail)
    }

    /// The same transactions as reads of, and appends to, one list for each row.
    pub(super) fn as_lists(&self, budget: &Budget) -> Result<Transactions, String> {
        // A write without a result is known only from the rows in which it was seen.
        let mut seen_in: BTreeMap<Place, BTreeSet<i64>> = BTreeMap::new();
        for group in self.groups.values() {
            budget.proceed().ok_or(CANCELLED)?;
            for row in self.steps(group).flat_map(|(_, step)| step.rows.iter().flatten()) {
                for &((id, at), _) in row.writes.iter().filter_map(|number| group.writes.get(number)) {
                    if self.txn(id).steps[at].rows.is_none() {
                        seen_in.entry((id, at)).or_default().insert(row.k);
                    }
                }
            }
        }
        let mut builder = Builder::new(Datatype::ListAppend);
        for (id, txn) in (0..).zip(&self.txns) {
            budget.proceed().ok_or(CANCELLED)?;
            builder.begin(id as usize, txn.process, txn.call, txn.ret, txn.outcome);
            let key = |k: i64| Key::Int(k.saturating_add(txn.key * ROWS_PER_KEY));
            for (at, step) in txn.steps.iter().enumerate() {
                let mut written = seen_in.remove(&(id, at)).unwrap_or_default();
                written.extend(step.versions().into_iter().map(|(k, _)| k));
                for row in step.rows.iter().flatten() {
                    builder
                        .read(&key(row.k), Some(&step.before(row).iter().copied().map(Value::Int).collect()));
                }
                if let Some(number) = step.statement.number() {
                    written.into_iter().for_each(|k| builder.write(&key(k), &Value::Int(number)));
                }
            }
        }
        builder.finish()
    }
}
