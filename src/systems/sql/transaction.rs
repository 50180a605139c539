//! Carries out one operation as an interactive transaction: a statement per round trip, each in a form that
//! the seed draws.

use super::{
    Database, Form, Isolation,
    connection::{Argument, Cause, Connection, Error, Reply},
    forms::{Choices, LOOKUPS, PROTOCOLS, WRITES},
    rows,
    statements::{self, Filling, Name},
    table::{Table, decoded, element, encoded},
};
use crate::{adapter::exchange, time};
use checkers::{Mop, Op, Ret, Value, transactions::predicate::Statement};
use std::sync::Arc;

/// The most keys that a range read spans.
const WIDEST_RANGE: u64 = 100;
/// What a write puts into its row before a rollback to its savepoint. No read may ever return it.
const ROLLED_BACK: i64 = -1_000_000_007;

/// Why a transaction must not commit.
pub(super) enum Abort {
    Error(Error),
    /// The operation is refused by design.
    Rejected(&'static str),
    /// A `cas` has found that its key exists. That is its result.
    KeyExists,
}

impl From<Error> for Abort {
    fn from(error: Error) -> Self {
        Abort::Error(error)
    }
}

/// What a write does to the value of its row.
#[derive(Clone, Copy)]
enum Change<'a> {
    Set(&'a Value),
    Append(&'a Value),
    Add(i64),
}

impl Change<'_> {
    /// The new value of a row that has `old`.
    fn applied(self, old: Option<&str>) -> Result<Argument, Error> {
        Ok(Argument::Text(match self {
            Change::Set(value) => encoded(value),
            Change::Append(value) => old.unwrap_or_default().to_owned() + &element(value),
            Change::Add(amount) => number(old)?.saturating_add(amount).to_string(),
        }))
    }

    /// Its update and its upsert.
    fn statements(self) -> (Name, Name) {
        match self {
            Change::Set(_) => (Name::UpdateSet, Name::UpsertSet),
            Change::Append(_) => (Name::UpdateAppend, Name::UpsertAppend),
            Change::Add(_) => (Name::UpdateAdd, Name::UpsertAdd),
        }
    }
}

fn number(text: Option<&str>) -> Result<i64, Error> {
    let text = text.unwrap_or("0");
    text.parse().map_err(|_| Error::undecodable(&[Some(text.to_owned())]))
}

pub(super) struct Transaction<'a> {
    pub(super) database: &'a Database,
    pub(super) table: Arc<Table>,
    pub(super) connection: &'a mut Connection,
    pub(super) choices: Choices,
    pub(super) isolation: Isolation,
    /// Whether there is a pause before the next statement.
    pub(super) pauses: bool,
    /// Whether the lock timeout has yet to be set.
    pub(super) needs_lock_timeout: bool,
}

impl Transaction<'_> {
    /// Sends the statements of a name, and returns the last reply.
    pub(super) async fn send(&mut self, name: Name, values: &[(&str, &Argument)]) -> Result<Reply, Error> {
        let table = self.table.clone();
        self.send_to(&table.name, name, &table.statements(name), values).await
    }

    /// The same for other `texts` of that kind, and another table.
    pub(super) async fn send_to(
        &mut self,
        target: &str,
        name: Name,
        texts: &[String],
        values: &[(&str, &Argument)],
    ) -> Result<Reply, Error> {
        // A proxy such as pgpool-II takes `SET` for a write, and would route the reads after it unlike an
        // application's. So it comes as late as it can. A user's statements may lock, or need it first.
        let is_plain_read =
            matches!(name, Name::Read | Name::ReadRange) && self.table.section.statements.is_empty();
        if !is_plain_read
            && !matches!(name, Name::Begin | Name::Rollback)
            && std::mem::take(&mut self.needs_lock_timeout)
        {
            self.round_trips(target, Name::LockTimeout, &self.table.statements(Name::LockTimeout), &[])
                .await?;
        }
        self.round_trips(target, name, texts, values).await
    }

    async fn round_trips(
        &mut self,
        target: &str,
        name: Name,
        texts: &[String],
        values: &[(&str, &Argument)],
    ) -> Result<Reply, Error> {
        let (isolation, lock_timeout) = (self.isolation.name().to_uppercase(), self.database.lock_timeout());
        let column = if self.choices.among(LOOKUPS) == Form::PrimaryKey { "k" } else { "sk" };
        let table = self.table.clone();
        let words = [
            ("table", target),
            ("column", column),
            ("isolation", &isolation),
            ("lock_timeout", &lock_timeout),
        ];
        let mut fillings = Vec::from(words.map(|(name, word)| (name, Filling::Word(word))));
        fillings.extend(values.iter().map(|(name, value)| (*name, Filling::Value(value))));
        let mut last = Reply::default();
        for text in texts {
            let may_pause = self.pauses && (name.has_values() || name == Name::Commit);
            if let Some(pause) = self.choices.pause().filter(|_| may_pause) {
                time::sleep(pause).await;
            }
            let statement = statements::render(table.dialect, text, &fillings);
            let is_prepared = name.has_values() && self.choices.among(PROTOCOLS) == Form::Prepared;
            exchange::statement(&statement.literal, is_prepared);
            let result = match is_prepared {
                true => self.connection.driver.send(&statement.prepared, Some(&statement.arguments)).await,
                false => self.connection.driver.send(&statement.literal, None).await,
            };
            let result = result.map_err(|error| table.section.classified(error));
            exchange::statement_result(&summary(name, &result));
            self.database.note(name, is_prepared, &statement.literal, result.as_ref().err());
            last = result?;
        }
        Ok(last)
    }

    /// The statements of an operation between its `BEGIN` and its `COMMIT`.
    pub(super) async fn steps(&mut self, op: &Op, is_counter: bool) -> Result<Ret, Abort> {
        match op {
            Op::Read { key, .. } => return Ok(Ret::Value(self.read(key).await?)),
            Op::Txn { mops } => return Ok(Ret::Txn(self.micro_operations(mops).await?.into())),
            Op::Cas { key, expected, new } => return self.cas(key, expected, new).await,
            Op::Generate { key } => {
                self.write(key, Change::Add(1), false).await?;
                return Ok(Ret::Value(self.read(key).await?));
            }
            // Below repeatable read, a `cas` that waits for a row which is then deleted misses its successor.
            Op::Write { key, value } => {
                self.write(key, Change::Set(value), self.isolation >= Isolation::RepeatableRead).await?;
            }
            Op::Add { key, value: Value::Int(amount) } if is_counter => {
                self.write(key, Change::Add(*amount), true).await?;
            }
            Op::Add { key, value } => self.write(key, Change::Append(value), true).await?,
            Op::Transfer { from, to, amount } => self.transfer(from, to, *amount).await?,
            Op::Custom { key: Some(Value::Int(key)), .. } if let Some(all) = Statement::all_of(op) => {
                return Ok(Ret::Custom(rows::carry_out(self, *key, &all).await?));
            }
            _ => return Err(Error::new(Cause::Other, format!("there is no operation `{}`", op.f())).into()),
        }
        Ok(Ret::Done)
    }

    async fn micro_operations(&mut self, mops: &[Mop]) -> Result<Vec<Value>, Error> {
        let mut results = Vec::new();
        for run in mops.chunk_by(|a, b| matches!((a, b), (Mop::Read { .. }, Mop::Read { .. }))) {
            match &run[0] {
                Mop::Write { key, value } => self.write(key, Change::Set(value), true).await?,
                Mop::Append { key, value } => self.write(key, Change::Append(value), true).await?,
                Mop::Read { .. } => {
                    results.extend(self.read_all(Vec::from_iter(run.iter().map(Mop::key))).await?)
                }
            }
        }
        Ok(results)
    }

    async fn read(&mut self, key: &Value) -> Result<Value, Error> {
        let reply = self.send(Name::Read, &[("key", &self.table.key(key))]).await?;
        value_of(
            reply.rows.iter().map(|row| row.first()),
            self.table.section.statements.contains_key(&Name::Read),
        )
    }

    /// Reads keys one by one, or with one range that includes a neighbour on each side.
    async fn read_all(&mut self, keys: Vec<&Value>) -> Result<Vec<Value>, Error> {
        let numbers: Vec<i64> = keys
            .iter()
            .filter_map(|key| if let Value::Int(number) = key { Some(*number) } else { None })
            .collect();
        let bounds = numbers.iter().min().zip(numbers.iter().max());
        let bounds =
            bounds.filter(|(low, high)| numbers.len() == keys.len() && high.abs_diff(**low) <= WIDEST_RANGE);
        let mut range = None;
        if let Some((low, high)) = bounds.filter(|_| self.choices.takes(Form::RangeRead, 4)) {
            let [low, high] = [low.saturating_sub(1), high.saturating_add(1)].map(Argument::Int);
            range = Some(self.send(Name::ReadRange, &[("low", &low), ("high", &high)]).await?.rows);
        }
        let in_range = |key: &Value| {
            let key = Some(key.to_string());
            let rows = range.as_ref()?.iter().filter(move |row| row.first() == Some(&key));
            Some(value_of(
                rows.map(|row| row.get(1)),
                self.table.section.statements.contains_key(&Name::ReadRange),
            ))
        };
        let found: Option<Result<Vec<Value>, Error>> = keys.iter().copied().map(in_range).collect();
        match found.transpose()? {
            // All keys are read again, so that the results keep the order in which they were read.
            Some(all) if self.database.setup.forbids_phantoms || !all.contains(&Value::Nil) => Ok(all),
            _ => {
                let mut all = Vec::new();
                for key in keys {
                    all.push(self.read(key).await?);
                }
                Ok(all)
            }
        }
    }

    async fn write(&mut self, key: &Value, change: Change<'_>, may_delete: bool) -> Result<(), Error> {
        if !self.choices.takes(Form::Savepoint, 4) {
            return self.apply(key, change, may_delete).await;
        }
        self.send(Name::Savepoint, &[]).await?;
        // At read uncommitted, others may see what is rolled back.
        if self.isolation > Isolation::ReadUncommitted && self.choices.takes(Form::Savepoint, 2) {
            let value = Value::Int(ROLLED_BACK);
            let undone = match change {
                Change::Set(_) => Change::Set(&value),
                Change::Append(_) => Change::Append(&value),
                Change::Add(_) => Change::Add(ROLLED_BACK),
            };
            self.apply(key, undone, may_delete).await?;
            self.send(Name::RollbackToSavepoint, &[]).await?;
        }
        self.apply(key, change, may_delete).await?;
        self.send(Name::ReleaseSavepoint, &[]).await.map(drop)
    }

    /// If another transaction inserts the row meanwhile, this one fails with a duplicate key.
    async fn apply(&mut self, key: &Value, change: Change<'_>, may_delete: bool) -> Result<(), Error> {
        let (key, first, (update, upsert)) =
            (self.table.key(key), change.applied(None)?, change.statements());
        let amount = Argument::Int(if let Change::Add(amount) = change { amount } else { 0 });
        let values = [("key", &key), ("value", &first), ("amount", &amount)];
        let form = match self.choices.among(WRITES) {
            Form::DeleteInsert if !may_delete => self.choices.among(&[Form::UpdateInsert, Form::Upsert]),
            form => form,
        };
        let value = match (form, change) {
            (Form::Upsert, _) => return self.send(upsert, &values).await.map(drop),
            (Form::UpdateInsert, _) if self.send(update, &values).await?.matched > 0 => return Ok(()),
            (Form::UpdateInsert, _) => first.clone(),
            (_, Change::Set(_)) => self.send(Name::Delete, &values).await.map(|_| first.clone())?,
            _ => {
                let old = self.send(Name::ReadLocked, &values).await?;
                // Only a row that was read is locked, so no other may be deleted.
                if old.first().is_some() {
                    self.send(Name::Delete, &values).await?;
                }
                change.applied(old.first())?
            }
        };
        self.send(Name::Insert, &[("key", &key), ("value", &value)]).await.map(drop)
    }

    async fn cas(&mut self, key: &Value, expected: &Value, new: &Value) -> Result<Ret, Abort> {
        let (key, [old, new]) =
            (self.table.key(key), [expected, new].map(|value| Argument::Text(encoded(value))));
        let name = if *expected == Value::Nil { Name::Insert } else { Name::Cas };
        match self.send(name, &[("key", &key), ("value", &new), ("expected", &old)]).await {
            Ok(reply) => Ok(Ret::Swapped { swapped: name == Name::Insert || reply.matched > 0, found: None }),
            Err(error) if error.cause == Cause::DuplicateKey && name == Name::Insert => Err(Abort::KeyExists),
            Err(error) => Err(error.into()),
        }
    }

    /// Rows are locked in the order of their keys, or transfers would deadlock.
    async fn transfer(&mut self, from: &Value, to: &Value, amount: i64) -> Result<(), Abort> {
        if to < from {
            self.write(to, Change::Add(amount), false).await?;
        }
        let balance = self.send(Name::ReadLocked, &[("key", &self.table.key(from))]).await?;
        if number(balance.first())? < amount {
            return Err(Abort::Rejected("there is not enough"));
        }
        self.write(from, Change::Add(-amount), false).await?;
        if to >= from {
            self.write(to, Change::Add(amount), false).await?;
        }
        Ok(())
    }
}

/// The value of a key that has these rows. Several rows make one list, whose duplicates the checker reports.
/// A user's statement may return NULL for a missing row, which the built-in ones never do.
fn value_of<'a>(
    rows: impl Iterator<Item = Option<&'a Option<String>>>,
    allows_null: bool,
) -> Result<Value, Error> {
    let columns = Vec::from_iter(rows.map(|column| column.cloned().flatten()));
    let texts: Vec<&str> = columns.iter().filter_map(Option::as_deref).collect();
    let value = match texts[..] {
        [] | [_] => decoded(texts.first().copied()),
        _ => decoded(Some(&String::from_iter(
            texts.iter().map(|text| format!("{},", text.trim_end_matches(','))),
        ))),
    };
    value.filter(|_| allows_null || texts.len() == columns.len()).ok_or_else(|| Error::undecodable(&columns))
}

/// A reply as a counterexample shows it.
fn summary(name: Name, result: &Result<Reply, Error>) -> String {
    let column = |text: &Option<String>| {
        text.as_deref().map_or("NULL".to_owned(), |text| format!("'{}'", exchange::cut(text)))
    };
    let row = |row: &Vec<Option<String>>| match &row[..] {
        [Some(key), value] => format!("{key}: {}", column(value)),
        [Some(k), Some(sk), Some(u), value] => format!("({k}, {sk}, {u}, {})", column(value)),
        _ => Vec::from_iter(row.iter().map(column)).join(", "),
    };
    match (result, name) {
        (Err(error), _) => format!("error {error}"),
        (Ok(Reply { doubt: Some(doubt), .. }), _) => format!("warning {doubt}"),
        (Ok(reply), _) if !reply.rows.is_empty() => Vec::from_iter(reply.rows.iter().map(row)).join("; "),
        (Ok(_), Name::Read | Name::ReadRange | Name::ReadLocked) => "no row".to_owned(),
        (Ok(reply), _) if name.has_values() && reply.matched == 0 => "no row".to_owned(),
        (Ok(_), _) => String::new(),
    }
}
