//! Refuses a server whose replication the run's writes would disturb.
//!
//! PostgreSQL's logical replication sends the rows of a new table but not its creation. A subscriber stops at the
//! first such row, and dropping the table does not repair that.

use super::{
    connection::{Argument, Cause, Connection, Error, Reply},
    statements::literal,
    table::Table,
};
use crate::adapter::readiness::NotReady;

const OTHER_DATABASE: &str =
    "test another database of this server, such as one made with `CREATE DATABASE tribunal`";

/// The plugins that are left out send only the tables of a publication or of a replication set.
const UNFILTERED_SLOTS: &str = "SELECT slot_name FROM pg_catalog.pg_replication_slots \
    WHERE database = current_database() AND plugin NOT IN ('pgoutput', 'pglogical_output', 'spock_output') ORDER BY 1";

/// Has a row if MariaDB insists on the order of GTIDs, and the last one of its own domain came from another server.
const FOLLOWS_STRICTLY: &str = "SELECT 1 FROM information_schema.global_status \
    WHERE variable_name = 'SLAVES_RUNNING' AND variable_value > 0 AND @@gtid_strict_mode AND @@log_bin AND @@log_slave_updates \
    AND CONCAT(',', @@gtid_slave_pos) LIKE CONCAT('%,', @@gtid_domain_id, '-%') \
    AND CONCAT(',', @@gtid_current_pos) NOT LIKE CONCAT('%,', @@gtid_domain_id, '-', @@server_id, '-%')";

/// Checks a MySQL or MariaDB server that takes writes.
pub(super) async fn check_mysql_writer(writer: &mut Connection) -> Result<(), NotReady> {
    if first_if_known(writer, FOLLOWS_STRICTLY).await?.is_none() {
        return Ok(());
    }
    let effect = format!(
        "{} is a replica that takes writes, and with `gtid_strict_mode` one would stop its replication",
        writer.address
    );
    Err(NotReady::side_effect(&effect, "test its primary, and set `read_only` on the replica"))
}

/// Checks a PostgreSQL server before `create` is sent to it.
pub(super) async fn check_before(
    writer: &mut Connection,
    table: &Table,
    create: &[String],
) -> Result<(), NotReady> {
    let slots = writer.ask(UNFILTERED_SLOTS).await;
    if let Some(slots) = names(writer, slots).await? {
        let effect =
            format!("the logical replication slot {slots} would send the test's rows to its consumer");
        return Err(NotReady::side_effect(&effect, OTHER_DATABASE));
    }
    if first_if_known(writer, "SELECT 1 FROM pg_catalog.pg_publication LIMIT 1").await?.is_none() {
        return Ok(());
    }
    // Only the server knows where the search path puts a table, and what its event triggers then do.
    writer.ask("BEGIN").await?;
    let rehearsed = async {
        for statement in create {
            writer.ask(statement).await?;
        }
        writer.ask(&publications(table)).await
    };
    let rehearsed = rehearsed.await;
    writer.ask("ROLLBACK").await?;
    // After an error, `check_after` decides.
    refuse_publications(rehearsed.ok().as_ref().and_then(listed))
}

/// Checks PostgreSQL tables that have no row of the run yet: a provided one, or those that no transaction can create.
pub(super) async fn check_after(writer: &mut Connection, table: &Table) -> Result<(), NotReady> {
    let answer = writer.ask(&publications(table)).await;
    refuse_publications(names(writer, answer).await?)
}

/// The query for the publications that include a run's tables.
fn publications(table: &Table) -> String {
    let quoted = |text: &str| literal(table.dialect, &Argument::Text(text.to_owned()));
    let condition = match table.key_prefix {
        // The name is unique to the run, and is part of those of its further tables and partitions.
        None => {
            format!("strpos(tablename, {}) > 0", quoted(table.name.rsplit('.').next().unwrap_or_default()))
        }
        Some(_) => format!(
            "(schemaname, tablename) IN (SELECT nspname, relname FROM pg_catalog.pg_class c \
             JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace WHERE c.oid IN \
             (WITH RECURSIVE parts(id) AS (SELECT {}::regclass::oid UNION \
             SELECT inhrelid FROM pg_catalog.pg_inherits JOIN parts ON inhparent = id) SELECT id FROM parts))",
            quoted(&table.name)
        ),
    };
    format!("SELECT DISTINCT pubname FROM pg_catalog.pg_publication_tables WHERE {condition} ORDER BY 1")
}

fn refuse_publications(names: Option<String>) -> Result<(), NotReady> {
    let Some(names) = names else { return Ok(()) };
    Err(NotReady::side_effect(
        &format!(
            "the publication {names} would include the test's tables, and a subscriber that lacks them would stop \
             replicating yours"
        ),
        &format!("{OTHER_DATABASE}, or a schema that is not published"),
    ))
}

fn listed(reply: &Reply) -> Option<String> {
    let names = reply.rows.iter().filter_map(|row| row.first()?.as_deref());
    names.map(|name| format!("`{}`", name.escape_debug())).reduce(|all, next| format!("{all} and {next}"))
}

/// The names that a catalogue has returned. Old and merely compatible servers lack the catalogue and its feature.
async fn names(writer: &mut Connection, answer: Result<Reply, Error>) -> Result<Option<String>, NotReady> {
    match answer {
        Ok(reply) => Ok(listed(&reply)),
        Err(error) if matches!(error.cause, Cause::MissingTable | Cause::Invalid) => Ok(None),
        Err(error) => match first_if_known(writer, "SHOW wal_level").await?.as_deref() {
            Some("logical") => Err(NotReady::side_effect(
                &format!(
                    "the server may replicate the test's rows logically, which could not be checked: {error}"
                ),
                "let the account read pg_publication_tables and pg_replication_slots",
            )),
            _ => Ok(None),
        },
    }
}

/// The first value of a query that the server may reject.
async fn first_if_known(writer: &mut Connection, query: &str) -> Result<Option<String>, NotReady> {
    match writer.ask(query).await {
        Err(error) if error.cause == Cause::Disconnected => Err(error.into()),
        answer => Ok(answer.ok().and_then(|reply| reply.first().map(str::to_owned))),
    }
}
