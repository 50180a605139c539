//! A client of a SQL database: which connection an operation takes, and what its outcome is.

use super::{
    Database, Dialect, Isolation, Reads,
    connection::{Cause, Connection, Error},
    forms::Choices,
    statements::Name,
    table::digest,
    transaction::{Abort, Transaction},
};
use crate::adapter::{
    exchange::{self, Refusal},
    hooks::is_read,
};
use async_trait::async_trait;
use checkers::{Op, ReadMode, Ret, Value, transactions::predicate::Statement};
use std::sync::Arc;
use workloads::{Client, Outcome, counter::is_counter};

pub(super) struct SqlClient {
    database: Arc<Database>,
    /// The address of the node that the client is at.
    home: String,
    workload: &'static str,
    /// `None` while it is in use, and after an operation has left it in an unknown state.
    writer: Option<Connection>,
    /// A connection to `home`, if the writer's goes elsewhere.
    replica: Option<Connection>,
    is_at_writer: bool,
    /// How many reads it has sent. Unlike most writes, equal reads recur, and must still differ in form.
    reads: u64,
}

impl SqlClient {
    pub(super) fn new(
        database: Arc<Database>,
        home: String,
        workload: &'static str,
        writer: Connection,
        replica: Option<Connection>,
    ) -> Self {
        let is_at_writer = writer.address == home;
        SqlClient { database, home, workload, writer: Some(writer), replica, is_at_writer, reads: 0 }
    }

    fn goes_to_replica(&self, op: &Op) -> bool {
        let reads = self.database.setup.reads;
        !self.is_at_writer
            && match op {
                Op::Read { mode, .. } => reads == Reads::Local || *mode == ReadMode::Stale,
                _ => reads == Reads::Replicas && is_read(op),
            }
    }
}

#[async_trait]
impl Client for SqlClient {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        let (at_replica, database) = (self.goes_to_replica(op), self.database.clone());
        let connection = match if at_replica { self.replica.take() } else { self.writer.take() } {
            Some(connection) => Ok(connection),
            None if at_replica => database.open(&self.home).await,
            None => Err("the connection is closed".into()),
        };
        let mut connection = match connection {
            Ok(connection) => connection,
            Err(why) => return refused(Refusal::Disconnected, why.into()),
        };
        if connection.address != self.home {
            exchange::served_by(&connection.address);
        }
        self.reads += u64::from(is_read(op));
        let (setup, table) = (&database.setup, database.table());
        let seed = digest(&format!("{} {op} {}", setup.seed, if is_read(op) { self.reads } else { 0 }));
        let mut transaction = Transaction {
            choices: Choices::new(table.forms(), setup.section.longest_pause(), seed),
            isolation: match at_replica && setup.dialect == Dialect::Postgres {
                true => setup.isolation.min(Isolation::RepeatableRead),
                false => setup.isolation,
            },
            pauses: matches!(op, Op::Transfer { .. })
                || Statement::all_of(op).is_some_and(|all| all != Statement::READ_ALL)
                || matches!(op, Op::Txn { mops } if mops.len() > 1 || !is_read(op)),
            needs_lock_timeout: !is_read(op),
            database: &database,
            table,
            connection: &mut connection,
        };
        let (outcome, is_usable) = carry_out(&mut transaction, op, is_counter(self.workload)).await;
        *if at_replica { &mut self.replica } else { &mut self.writer } = is_usable.then_some(connection);
        match outcome {
            Outcome::Ok(Ret::Txn(all), _)
                if at_replica && self.workload == "bank" && all.iter().all(|it| *it == Value::Nil) =>
            {
                refused(Refusal::Conflict, "the replica does not have the accounts yet".to_owned())
            }
            Outcome::Fail(why) if !is_usable => refused(Refusal::Disconnected, why),
            outcome => outcome,
        }
    }
}

fn refused(kind: Refusal, why: String) -> Outcome {
    exchange::refused(kind);
    Outcome::Fail(why)
}

/// The outcome of an operation, and whether its connection can take another.
///
/// No statement follows an error but `ROLLBACK`. So a transaction that fails before its `COMMIT` has no effect,
/// although MySQL may undo only the statement, and PostgreSQL would answer that `COMMIT` without an error.
async fn carry_out(transaction: &mut Transaction<'_>, op: &Op, is_counter: bool) -> (Outcome, bool) {
    // One statement sees one moment, also where a standby has no serializable level.
    let is_single = matches!(op, Op::Read { .. });
    let steps = async {
        if !is_single {
            transaction.send(Name::Begin, &[]).await?;
        }
        transaction.steps(op, is_counter).await
    };
    let abort = match steps.await {
        Ok(ret) if is_single => return (understood(op, ret), true),
        Ok(ret) => match transaction.send(Name::Commit, &[]).await {
            Ok(reply) => match reply.doubt {
                None => return (understood(op, ret), true),
                Some(doubt) => return (Outcome::Info(doubt), false),
            },
            Err(error) if matches!(error.cause, Cause::Conflict | Cause::DuplicateKey) => {
                // It has ended the transaction, so a failed `ROLLBACK` changes nothing.
                Abort::Error(error)
            }
            Err(error) => {
                transaction.database.note_error(&error);
                return (Outcome::Info(error.to_string()), false);
            }
        },
        Err(abort) => abort,
    };
    if let Abort::Error(error) = &abort {
        transaction.database.note_error(error);
    }
    let is_lost = matches!(&abort, Abort::Error(Error { cause: Cause::Disconnected | Cause::ReadOnly, .. }));
    let is_usable = !is_lost && transaction.send(Name::Rollback, &[]).await.is_ok();
    let outcome = match abort {
        Abort::KeyExists => Outcome::ok(Ret::Swapped { swapped: false, found: None }),
        Abort::Rejected(why) => refused(Refusal::Conflict, why.to_owned()),
        Abort::Error(error) => match error.cause {
            Cause::Conflict | Cause::DuplicateKey | Cause::LockTimeout => {
                refused(Refusal::Conflict, error.into())
            }
            _ => Outcome::Fail(error.into()),
        },
    };
    (outcome, is_usable)
}

fn understood(op: &Op, ret: Ret) -> Outcome {
    match op.accepts(&ret) {
        true => Outcome::ok(ret),
        false => Outcome::Info(crate::adapter::exchange::uninterpretable(format!(
            "{ret} is not a valid response to a {}",
            op.f()
        ))),
    }
}
