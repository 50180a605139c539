//! The operations of the workload `predicate`, and their form in a history.
//!
//! ```text
//! value   [["select", "a", ["sk", 1, 2]], ["update", "a", ["k", 4, 4], 9, 3]]
//! result  [[[4, 1, 17, [4]]],             [[4, 3, 17, [4, 9]]]]
//! ```

use crate::{Key, Op, Ret};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use std::fmt;

/// The operation of a transaction that has only plain reads.
pub const READ: &str = "predicate-read";
/// The operation of any other transaction.
pub const WRITE: &str = "predicate-write";
/// Each key has rows of its own. Their columns and the numbers of their writes are below this.
pub const ROWS_PER_KEY: i64 = 1000;

/// One of two tables with the same columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Table {
    /// The first.
    A,
    /// The second.
    B,
}

/// A column that a predicate can test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Column {
    /// The primary key.
    K,
    /// The indexed column, which updates change.
    Sk,
    /// The unique column.
    U,
}

/// A column, with the lowest and the highest value that match.
pub type Filter = (Column, i64, i64);

/// One statement of a transaction. No two writes of a key have the same number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Statement {
    /// Returns the rows that match.
    Select(Table, Filter),
    /// Locks and returns the rows that match.
    Lock(Table, Filter),
    /// Inserts a row and returns none. It has its number, which is also the row's `k`, and then `sk` and `u`.
    Insert(Table, i64, i64, i64),
    /// Appends its number to the rows that match, sets their `sk` if it has one, and returns the new rows.
    Update(Table, Filter, i64, Option<i64>),
    /// Deletes and returns the rows that match. It has a number too.
    Delete(Table, Filter, i64),
}

/// A row that a statement returned: `[k, sk, u, writes]`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Row {
    /// The primary key.
    pub k: i64,
    /// The indexed column.
    pub sk: i64,
    /// The unique column.
    pub u: i64,
    /// The numbers of its insert and its updates, in order.
    pub writes: Vec<i64>,
}

impl Row {
    pub(crate) fn matches(&self, (column, low, high): Filter) -> bool {
        (low..=high).contains(match column {
            Column::K => &self.k,
            Column::Sk => &self.sk,
            Column::U => &self.u,
        })
    }
}

impl Statement {
    /// The final read of a key.
    pub const READ_ALL: [Statement; 2] = {
        let every_row = (Column::K, 0, ROWS_PER_KEY - 1);
        [Statement::Select(Table::A, every_row), Statement::Select(Table::B, every_row)]
    };

    /// The transaction that sends these statements to the rows of a key.
    pub fn operation(key: Key, all: &[Statement]) -> Op {
        let flattened = |statement: &Statement| {
            let mut words = Vec::new();
            for (name, arguments) in json!(statement).as_object().into_iter().flatten() {
                words.push(json!(name));
                words.extend(arguments.as_array().into_iter().flatten().cloned());
            }
            words
        };
        let f = if all.iter().all(|it| matches!(it, Statement::Select(..))) { READ } else { WRITE };
        Op::Custom { f: f.into(), key: Some(key), value: all.iter().map(flattened).collect() }
    }

    /// The statements of an operation, or `None` if it is not such a transaction.
    pub fn all_of(op: &Op) -> Option<Vec<Statement>> {
        let Op::Custom { f, value, .. } = op else { return None };
        let parsed = |words: &Json| {
            let (name, arguments) = words.as_array()?.split_first()?;
            Statement::deserialize(json!({name.as_str()?: arguments})).ok()
        };
        value.as_array().filter(|_| [READ, WRITE].contains(&&**f))?.iter().map(parsed).collect()
    }

    /// The statements of an operation, each with the rows that it returned if they are known.
    pub(crate) fn with_rows(
        op: &Op,
        ret: Option<&Ret>,
    ) -> impl Iterator<Item = (Statement, Option<Vec<Row>>)> {
        let rows = move |at: usize| match ret {
            Some(Ret::Custom(results)) => Vec::deserialize(&results[at]).ok(),
            _ => None,
        };
        Statement::all_of(op).into_iter().flatten().enumerate().map(move |(at, it)| (it, rows(at)))
    }

    /// The table that it uses.
    pub fn table(self) -> Table {
        let (Self::Select(table, _)
        | Self::Lock(table, _)
        | Self::Insert(table, ..)
        | Self::Update(table, ..)
        | Self::Delete(table, ..)) = self;
        table
    }

    /// Its number, if it writes.
    pub fn number(self) -> Option<i64> {
        match self {
            Self::Insert(_, number, ..) | Self::Update(_, _, number, _) | Self::Delete(_, _, number) => {
                Some(number)
            }
            Self::Select(..) | Self::Lock(..) => None,
        }
    }

    /// Its predicate. An insert has none.
    pub fn filter(self) -> Option<Filter> {
        match self {
            Self::Select(_, it) | Self::Lock(_, it) | Self::Update(_, it, ..) | Self::Delete(_, it, _) => {
                Some(it)
            }
            Self::Insert(..) => None,
        }
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Table::A { "a" } else { "b" })
    }
}

impl fmt::Display for Column {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Column::K => "k",
            Column::Sk => "sk",
            Column::U => "u",
        })
    }
}

/// As in `update#9 a sk=1..2 set sk=3`.
impl fmt::Display for Statement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = match self.filter() {
            Some((column, low, high)) if low == high => format!("{} {column}={low}", self.table()),
            Some((column, low, high)) => format!("{} {column}={low}..{high}", self.table()),
            None => self.table().to_string(),
        };
        match self {
            Self::Select(..) => write!(f, "select {rows}"),
            Self::Lock(..) => write!(f, "lock {rows}"),
            Self::Insert(_, k, sk, u) => write!(f, "insert {rows} k={k} sk={sk} u={u}"),
            Self::Update(_, _, number, None) => write!(f, "update#{number} {rows}"),
            Self::Update(_, _, number, Some(sk)) => write!(f, "update#{number} {rows} set sk={sk}"),
            Self::Delete(_, _, number) => write!(f, "delete#{number} {rows}"),
        }
    }
}
