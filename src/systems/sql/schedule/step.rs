//! One statement of a schedule: its SQL, and what it does when transactions run one at a time. Pure.
//!
//! The table has the primary key `k`, the indexed column `sk`, its copy `c` without an index, and the value `v`.

use crate::systems::sql::{
    Dialect,
    connection::{Cause, Error, Reply},
};
use std::collections::BTreeMap;

/// How a statement finds its rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Path {
    PrimaryKey,
    Index,
    Scan,
}

/// The first number of each is what the column of the path must equal, or the key of a new row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Inserts the rows 1 and 2, with the values 10 and 20.
    Fill,
    Begin,
    Read(i64),
    ReadForUpdate(i64),
    /// Returns `k` under a shared lock, which an index can answer alone.
    ReadKeyForShare(i64),
    ReadAll,
    Update(i64, i64),
    /// Sets `sk` and `c`.
    Move(i64, i64),
    Delete(i64),
    Insert(i64, i64),
    Upsert(i64, i64),
    Commit,
    Rollback,
}

use Action::*;

/// The sorted values that a read returned, or the number of rows that a write found. Otherwise it is empty.
pub(super) type Values = Vec<i64>;
/// `sk` and `v` by `k`.
pub(super) type Rows = BTreeMap<i64, (i64, i64)>;

/// Where a schedule runs.
#[derive(Clone)]
pub(super) struct Place {
    pub(super) dialect: Dialect,
    pub(super) table: String,
    /// What is added to each key. No two attempts share keys, so a stale replica cannot return the rows of another.
    pub(super) offset: i64,
    pub(super) begin: Vec<String>,
}

impl Action {
    pub(super) fn reads(self) -> bool {
        matches!(self, Read(_) | ReadForUpdate(_) | ReadKeyForShare(_) | ReadAll)
    }

    pub(super) fn names_table(self) -> bool {
        !matches!(self, Begin | Commit | Rollback)
    }

    pub(super) fn counts_rows(self) -> bool {
        matches!(self, Update(..) | Move(..) | Delete(_))
    }

    pub(super) fn sql(self, path: Path, Place { dialect, table, offset, begin }: &Place) -> Vec<String> {
        let column = match path {
            Path::PrimaryKey => "k",
            Path::Index => "sk",
            Path::Scan => "c",
        };
        let (share, on_conflict) = match dialect {
            Dialect::Postgres => ("FOR SHARE", "ON CONFLICT (k) DO UPDATE SET"),
            Dialect::Mysql => ("LOCK IN SHARE MODE", "ON DUPLICATE KEY UPDATE"),
        };
        let rows = |at: i64| format!("WHERE {column} = {}", offset + at);
        let row = |k: i64, v: i64| format!("({0}, {0}, {0}, {v})", offset + k);
        vec![match self {
            Fill => format!("INSERT INTO {table} VALUES {}, {}", row(1, 10), row(2, 20)),
            Begin => return begin.clone(),
            Read(at) => format!("SELECT v FROM {table} {}", rows(at)),
            ReadForUpdate(at) => format!("SELECT v FROM {table} {} FOR UPDATE", rows(at)),
            ReadKeyForShare(at) => format!("SELECT k FROM {table} {} {share}", rows(at)),
            ReadAll => format!("SELECT v FROM {table} WHERE k > {offset} ORDER BY v"),
            Update(at, v) => format!("UPDATE {table} SET v = {v} {}", rows(at)),
            Move(at, to) => format!("UPDATE {table} SET sk = {0}, c = {0} {1}", offset + to, rows(at)),
            Delete(at) => format!("DELETE FROM {table} {}", rows(at)),
            Insert(k, v) => format!("INSERT INTO {table} VALUES {}", row(k, v)),
            Upsert(k, v) => format!("INSERT INTO {table} VALUES {} {on_conflict} v = {v}", row(k, v)),
            Commit => "COMMIT".to_owned(),
            Rollback => "ROLLBACK".to_owned(),
        }]
    }

    pub(super) fn decoded(self, reply: &Reply, offset: i64) -> Result<Values, Error> {
        if let (Commit, Some(doubt)) = (self, &reply.doubt) {
            return Err(Error::new(Cause::Other, doubt));
        }
        if !self.reads() {
            return Ok(Vec::from_iter(self.counts_rows().then_some(reply.matched as i64)));
        }
        let offset = if matches!(self, ReadKeyForShare(_)) { offset } else { 0 };
        let value =
            |row: &[Option<String>]| row.first()?.as_deref()?.parse::<i64>().ok()?.checked_sub(offset);
        let all = reply.rows.iter().map(|row| value(row).ok_or_else(|| Error::undecodable(row)));
        let mut all: Values = all.collect::<Result<_, _>>()?;
        all.sort_unstable();
        Ok(all)
    }

    /// Its result without concurrency, or `None` if it would fail with a duplicate key.
    pub(super) fn apply(self, path: Path, rows: &mut Rows) -> Option<Values> {
        let matches = |k: i64, sk: i64| match self {
            Read(at) | ReadForUpdate(at) | ReadKeyForShare(at) | Update(at, _) | Move(at, _) | Delete(at) => {
                at == if path == Path::PrimaryKey { k } else { sk }
            }
            _ => self == ReadAll,
        };
        let found = Rows::from_iter(rows.clone().into_iter().filter(|(k, (sk, _))| matches(*k, *sk)));
        let mut result = Vec::from_iter(self.counts_rows().then_some(found.len() as i64));
        match self {
            Fill => return Insert(1, 10).apply(path, rows).and(Insert(2, 20).apply(path, rows)),
            Insert(k, v) => return rows.insert(k, (k, v)).is_none().then_some(result),
            Upsert(k, v) => rows.entry(k).or_insert((k, v)).1 = v,
            Read(_) | ReadForUpdate(_) | ReadAll => result.extend(found.values().map(|(_, v)| v)),
            ReadKeyForShare(_) => result.extend(found.keys()),
            Update(_, v) => rows.extend(found.iter().map(|(k, (sk, _))| (*k, (*sk, v)))),
            Move(_, sk) => rows.extend(found.iter().map(|(k, (_, v))| (*k, (sk, *v)))),
            Delete(_) => rows.retain(|k, _| !found.contains_key(k)),
            Begin | Commit | Rollback => {}
        }
        result.sort_unstable();
        Some(result)
    }
}
