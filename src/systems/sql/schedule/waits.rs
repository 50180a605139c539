//! Asks a server whether a statement waits for a lock. An account needs no privilege for this.

use crate::systems::sql::{
    Dialect,
    connection::{Argument, Connection, Error},
    statements::literal,
};

/// The statement names a table of one run, so no other client sends the same.
pub(super) async fn is_waiting(
    observer: &mut Connection,
    dialect: Dialect,
    statement: &str,
) -> Result<bool, Error> {
    let text = literal(dialect, &Argument::Text(statement.to_owned()));
    if dialect == Dialect::Postgres {
        let question = format!(
            "SELECT 1 FROM pg_stat_activity WHERE query = {text} AND cardinality(pg_blocking_pids(pid)) > 0"
        );
        return Ok(!observer.ask(&question).await?.rows.is_empty());
    }
    let question = format!(
        "SELECT state LIKE 'Waiting for%lock' FROM information_schema.processlist WHERE info = {text}"
    );
    let running = observer.ask(&question).await?;
    if running.rows.is_empty() || running.first() == Some("1") {
        return Ok(!running.rows.is_empty());
    }
    // InnoDB shows no state for a row lock, and only a count of the waits. The statement must outlast the count.
    let waits = observer.ask("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'").await?;
    Ok(waits.has_positive_status() && !observer.ask(&question).await?.rows.is_empty())
}
