//! Statements on the run's tables that are no operations: actions, and preloading.

use super::connection::{Cause, Connection};
use crate::systems::shipped::Reached;
use std::ops::Range;

/// A connection to a node that takes writes.
pub(in crate::systems) async fn writer(at: &Reached<'_>) -> Result<Connection, String> {
    let database = at.database()?;
    Ok(database.writer_among(&database.addresses(at.node)).await?.0)
}

/// Executes a statement with the name of each table in place of `{}`.
pub(in crate::systems) async fn on_each_table(
    at: &Reached<'_>,
    address: &str,
    statement: &str,
) -> Result<(), String> {
    let database = at.database()?;
    let table = database.table();
    let names =
        table.extras(database.setup.extra).into_iter().map(|(name, _)| name).chain([table.name.clone()]);
    let mut statements = Vec::from_iter(names.map(|name| statement.replace("{}", &name)));
    statements.dedup();
    // The connection of a client would give up waiting for locks too soon.
    let mut connection = Connection::open(table.dialect, at.access, address).await?;
    for statement in statements {
        connection.ask(&statement).await?;
    }
    Ok(())
}

/// Inserts a row for each key with one statement. `None` unless the table has the built-in columns.
pub(in crate::systems) async fn insert_rows(
    at: &Reached<'_>,
    keys: Range<i64>,
) -> Option<Result<(), String>> {
    let table = Some(at.database?.table())
        .filter(|it| it.key_prefix.is_none() && it.section.statements.is_empty())?;
    let rows = Vec::from_iter(keys.map(|key| format!("({key}, {key}, '1')"))).join(", ");
    let insert = async {
        match writer(at).await?.ask(&format!("INSERT INTO {} (k, sk, v) VALUES {rows}", table.name)).await {
            // An earlier attempt may have committed after its timeout.
            Err(error) if error.cause != Cause::DuplicateKey => Err(error.into()),
            _ => Ok(()),
        }
    };
    Some(insert.await)
}
