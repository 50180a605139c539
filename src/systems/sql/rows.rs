//! The statements of the workload `predicate`, and how the rows that they affect are found out.
//!
//! The columns of a key's rows are offset by a thousand times the key, so that keys share no predicate.

use super::{
    Dialect, Form, Isolation,
    connection::{Argument, Cause, Error, Reply},
    forms::LOOKUPS,
    statements::Name,
    transaction::{Abort, Transaction},
};
use checkers::transactions::predicate::{Column, Filter, ROWS_PER_KEY, Statement};
use serde_json::{Value as Json, json};

const COLUMNS: &str = "k, sk, u, v";

/// `k`, `sk`, `u` and the numbers in `v`, as a history has them.
type Row = (i64, i64, i64, Vec<i64>);

/// Sends the statements of one transaction, and returns a result for each.
pub(super) async fn carry_out(
    transaction: &mut Transaction<'_>,
    key: i64,
    all: &[Statement],
) -> Result<Json, Abort> {
    let mut results = Vec::new();
    for &statement in all {
        let table = format!("{}_{}", transaction.table.name, statement.table());
        let mut step = Step { transaction, table, offset: key * ROWS_PER_KEY };
        results.push(step.with_savepoint(statement).await?);
    }
    Ok(results.into())
}

struct Step<'a, 'b> {
    transaction: &'a mut Transaction<'b>,
    table: String,
    offset: i64,
}

impl Step<'_, '_> {
    async fn with_savepoint(&mut self, statement: Statement) -> Result<Json, Abort> {
        if statement.number().is_none() || !self.transaction.choices.takes(Form::Savepoint, 4) {
            return self.apply(statement).await;
        }
        self.transaction.send(Name::Savepoint, &[]).await?;
        // At read uncommitted, others may see what is rolled back.
        if self.transaction.isolation > Isolation::ReadUncommitted
            && self.transaction.choices.takes(Form::Savepoint, 2)
        {
            self.apply(statement).await?;
            self.transaction.send(Name::RollbackToSavepoint, &[]).await?;
        }
        let result = self.apply(statement).await?;
        self.transaction.send(Name::ReleaseSavepoint, &[]).await?;
        Ok(result)
    }

    async fn apply(&mut self, statement: Statement) -> Result<Json, Abort> {
        Ok(match statement {
            Statement::Select(_, filter) => json!(self.select(Name::ReadRange, filter, "").await?),
            Statement::Lock(_, filter) => json!(self.select(Name::ReadLocked, filter, " FOR UPDATE").await?),
            Statement::Insert(_, number, sk, u) => {
                let [k, sk, u] = [number, sk, u].map(|column| Argument::Int(self.offset + column));
                let values =
                    [("k", &k), ("sk", &sk), ("u", &u), ("v", &Argument::Text(format!("{number},")))];
                let text =
                    "INSERT INTO {{ table }} (k, sk, u, v) VALUES ({{ k }}, {{ sk }}, {{ u }}, {{ v }})";
                self.transaction.send_to(&self.table, Name::Insert, &[text.to_owned()], &values).await?;
                json!([])
            }
            Statement::Update(_, filter, number, sk) => self.update(filter, number, sk).await?,
            Statement::Delete(_, filter, _) => json!(self.delete(filter).await?),
            _ => return Err(Error::new(Cause::Other, format!("there is no SQL for `{statement}`")).into()),
        })
    }

    async fn select(&mut self, name: Name, filter: Filter, end: &str) -> Result<Vec<Row>, Error> {
        let reply = self.send(name, &format!("SELECT {COLUMNS} FROM {{{{ table }}}}"), filter, end).await?;
        self.decoded(&reply)
    }

    async fn update(&mut self, filter: Filter, number: i64, sk: Option<i64>) -> Result<Json, Error> {
        let moves = sk.map(|sk| format!(", sk = {}", self.offset + sk)).unwrap_or_default();
        let start = format!("UPDATE {{{{ table }}}} SET v = CONCAT(v, '{number},'){moves}");
        if self.transaction.table.dialect == Dialect::Postgres {
            let reply =
                self.send(Name::UpdateAppend, &start, filter, &format!(" RETURNING {COLUMNS}")).await?;
            return Ok(json!(self.decoded(&reply)?));
        }
        let matched = self.send(Name::UpdateAppend, &start, filter, "").await?.matched;
        if matched == 0 {
            return Ok(json!([]));
        }
        // MySQL has no `RETURNING`, but a transaction sees its own writes.
        let now = sk.filter(|_| filter.0 == Column::Sk).map_or(filter, |sk| (Column::Sk, sk, sk));
        let rows = self.select(Name::ReadRange, now, &format!(" AND v LIKE '%,{number},'")).await?;
        Ok(if rows.len() as u64 == matched { json!(rows) } else { matched.into() })
    }

    async fn delete(&mut self, filter: Filter) -> Result<Vec<Row>, Abort> {
        const START: &str = "DELETE FROM {{ table }}";
        if self.transaction.database.deletes_return_rows() {
            let reply = self.send(Name::Delete, START, filter, &format!(" RETURNING {COLUMNS}")).await?;
            return Ok(self.decoded(&reply)?);
        }
        // Only the versions that were read are deleted, so the count proves which rows they were.
        let rows = self.select(Name::ReadLocked, filter, " FOR UPDATE").await?;
        let version =
            |(.., writes): &Row| String::from_iter(writes.iter().map(|number| format!("{number},")));
        let versions = Vec::from_iter(rows.iter().map(version)).join("', '");
        let end = if rows.is_empty() { String::new() } else { format!(" AND v IN ('{versions}')") };
        match self.send(Name::Delete, START, filter, &end).await?.matched == rows.len() as u64 {
            true => Ok(rows),
            false => Err(Abort::Rejected("the rows changed between the locking read and the delete")),
        }
    }

    /// Sends a statement whose `WHERE` clause stands between `start` and `end`.
    async fn send(
        &mut self,
        name: Name,
        start: &str,
        (column, low, high): Filter,
        end: &str,
    ) -> Result<Reply, Error> {
        let test = if low == high { "= {{ low }}" } else { "BETWEEN {{ low }} AND {{ high }}" };
        let condition = match self.transaction.choices.among(LOOKUPS) {
            // No index serves `sk + 0`, so the server scans all rows of the key.
            Form::PrimaryKey if column != Column::K => {
                format!(
                    "k BETWEEN {} AND {} AND {column} + 0 {test}",
                    self.offset,
                    self.offset + ROWS_PER_KEY - 1
                )
            }
            _ => format!("{column} {test}"),
        };
        let [low, high] = [low, high].map(|bound| Argument::Int(self.offset + bound));
        let text = format!("{start} WHERE {condition}{end}");
        self.transaction.send_to(&self.table, name, &[text], &[("low", &low), ("high", &high)]).await
    }

    fn decoded(&self, reply: &Reply) -> Result<Vec<Row>, Error> {
        let column = |text: &str| text.parse::<i64>().ok()?.checked_sub(self.offset);
        let row = |row: &[Option<String>]| {
            let [Some(k), Some(sk), Some(u), Some(v)] = row else { return None };
            let writes: Option<_> =
                v.strip_suffix(',')?.split(',').map(|number| number.parse().ok()).collect();
            Some((column(k)?, column(sk)?, column(u)?, writes?))
        };
        reply.rows.iter().map(|it| row(it).ok_or_else(|| Error::undecodable(it))).collect()
    }
}
