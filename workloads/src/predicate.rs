//! The predicate workload: rows enter and leave the predicates of concurrent transactions, which makes phantoms.
//!
//! A key stands for a few rows in two tables, and a transaction uses the rows of one key.

use crate::{Asker, Generator, Workload, WorkloadSpec, keys::Keys};
use checkers::{
    Op,
    transactions::predicate::{Column, Filter, NAME, READ, ROWS_PER_KEY, Statement, Table, WRITE},
};
use rand::{Rng, RngExt, seq::IndexedRandom};
use std::collections::BTreeMap;

const MAX_STATEMENTS: u32 = 4;
/// The indexed column has few values, so that predicates overlap.
const SK_VALUES: i64 = 4;
/// The unique column has so many that about one insert in ten breaks the constraint.
const U_VALUES: i64 = 16;

pub(crate) struct Predicate;

impl Workload for Predicate {
    fn name(&self) -> &'static str {
        NAME
    }

    fn doc(&self) -> &'static str {
        "SQL transactions that insert rows, and select, update and delete them by predicate"
    }

    fn checkers(&self) -> &'static [&'static str] {
        &[NAME]
    }

    fn mistake(&self, spec: &WorkloadSpec) -> Option<String> {
        let most = (ROWS_PER_KEY as u32 - 1) / MAX_STATEMENTS;
        if spec.ops_per_key > most {
            return Some(format!("`ops-per-key` must be at most {most} in the workload {NAME}"));
        }
        (spec.mix.write == 0).then(|| format!("the workload {NAME} has no rows without `mix.write`"))
    }

    fn operations(&self, spec: &WorkloadSpec) -> Vec<&'static str> {
        spec.mix.named([READ, WRITE])
    }

    fn generator(&self, spec: &WorkloadSpec) -> Box<dyn Generator> {
        let read_share =
            f64::from(spec.mix.read) / (f64::from(spec.mix.read) + f64::from(spec.mix.write.max(1)));
        Box::new(Transactions { read_share, keys: Keys::new(spec), writes: BTreeMap::new() })
    }
}

struct Transactions {
    read_share: f64,
    keys: Keys,
    /// The writes so far of each key in use.
    writes: BTreeMap<i64, Vec<Statement>>,
}

/// A table and a predicate. One on `k` or `u` is aimed at a row that may exist.
fn target(writes: &[Statement], rng: &mut dyn Rng) -> (Table, Filter) {
    let table = if rng.random_bool(0.6) { Table::A } else { Table::B };
    let low = rng.random_range(0..SK_VALUES);
    match (rng.random_range(0..8), writes.choose(rng)) {
        (0, Some(&Statement::Insert(table, k, ..))) => (table, (Column::K, k, k)),
        (1, Some(&Statement::Insert(table, .., u))) => (table, (Column::U, u, u)),
        (2, _) => (table, (Column::K, 0, ROWS_PER_KEY - 1)),
        (3..6, _) => (table, (Column::Sk, low, low)),
        _ => (table, (Column::Sk, low / 2, low / 2 + 2)),
    }
}

impl Generator for Transactions {
    fn keys(&mut self) -> Option<&mut Keys> {
        Some(&mut self.keys)
    }

    fn next(&mut self, _: &Asker<'_>, rng: &mut dyn Rng) -> Op {
        let key = self.keys.pick(rng);
        let mut writes = self.writes.remove(&key).unwrap_or_default();
        let (mut all, mut last) = (Vec::new(), None);
        for _ in 0..rng.random_range(1..=MAX_STATEMENTS) {
            // Statements with the same predicate are the most likely to contradict each other.
            let (table, filter) =
                last.filter(|_| rng.random_bool(0.3)).unwrap_or_else(|| target(&writes, rng));
            last = Some((table, filter));
            let (number, sk) = (writes.len() as i64 + 1, rng.random_range(0..SK_VALUES));
            let statement = match (rng.random_bool(self.read_share), rng.random_range(0..10)) {
                (true, 0) => Statement::Lock(table, filter),
                (true, _) => Statement::Select(table, filter),
                (false, drawn) if drawn < 4 || number <= 3 => {
                    Statement::Insert(table, number, sk, rng.random_range(0..U_VALUES))
                }
                (false, drawn @ ..8) => Statement::Update(table, filter, number, (drawn > 4).then_some(sk)),
                (false, _) => Statement::Delete(table, filter, number),
            };
            writes.extend(statement.number().map(|_| statement));
            all.push(statement);
        }
        if self.keys.is_in_use(key) {
            self.writes.insert(key, writes);
        }
        Statement::operation(key.into(), &all)
    }

    fn final_ops(&self) -> Vec<Op> {
        self.keys.all().map(|key| Statement::operation(key, &Statement::READ_ALL)).collect()
    }
}
