//! Asks a server what it is, and which isolation levels it offers. Changes nothing there.

use super::{
    Dialect, Isolation,
    connection::{Cause, Connection},
};
use crate::adapter::readiness::NotReady;
use crate::{systems::support::access::Access, time};
use std::time::Duration;

#[derive(Clone, Debug)]
pub(crate) struct Survey {
    /// As in `PostgreSQL 15.8`.
    pub(crate) server: String,
    /// The levels that it refuses, with its reasons.
    pub(crate) refused: Vec<(Isolation, String)>,
    /// Whether MariaDB's `innodb_snapshot_isolation` is on.
    pub(crate) has_snapshot_isolation: bool,
    pub(crate) round_trip: Duration,
    /// Whether it is a PostgreSQL server that takes no writes.
    pub(crate) is_read_only: bool,
}

/// Asks the first of the servers that already run.
pub(crate) async fn survey(dialect: Dialect, access: &Access) -> Result<Survey, NotReady> {
    let address = access.running.first().ok_or("there is no address")?;
    let mut connection = Connection::open(dialect, access, address).await?;
    let (mut version, mut round_trip) = (String::new(), Duration::MAX);
    for _ in 0..3 {
        let began = time::now();
        version = connection.ask("SELECT version()").await?.first().unwrap_or_default().to_owned();
        round_trip = round_trip.min(Duration::from_nanos(time::now() - began));
    }
    let mut refused = Vec::new();
    for level in Isolation::ALL {
        let statement = if dialect == Dialect::Postgres { "BEGIN" } else { "SET SESSION TRANSACTION" };
        match connection.ask(&format!("{statement} ISOLATION LEVEL {}", level.name())).await {
            Ok(_) => {}
            Err(error) if error.cause == Cause::Disconnected => return Err(error.into()),
            // The levels are those of the primary, which a standby does not all have.
            Err(_) if dialect == Dialect::Postgres && is_standby(&mut connection).await => {}
            Err(error) => refused.push((level, error.to_string())),
        }
        if let Err(error) = connection.ask("ROLLBACK").await {
            return Err(refused.pop().map_or(error.into(), |(_, why)| why.into()));
        }
    }
    let has_snapshot_isolation = dialect == Dialect::Mysql
        && connection
            .ask("SELECT @@innodb_snapshot_isolation")
            .await
            .is_ok_and(|reply| matches!(reply.first(), Some("1" | "ON")));
    let is_read_only = dialect == Dialect::Postgres
        && connection.ask("SHOW transaction_read_only").await.is_ok_and(|reply| reply.first() == Some("on"));
    Ok(Survey {
        server: server(dialect, &version),
        refused,
        has_snapshot_isolation,
        round_trip,
        is_read_only,
    })
}

async fn is_standby(connection: &mut Connection) -> bool {
    connection.ask("ROLLBACK").await.is_ok()
        && connection.ask("SELECT pg_is_in_recovery()").await.is_ok_and(|reply| reply.first() == Some("t"))
}

fn server(dialect: Dialect, version: &str) -> String {
    let words = |count: usize| Vec::from_iter(version.split_whitespace().take(count)).join(" ");
    let name = match (dialect, version.split_once("-MariaDB")) {
        (Dialect::Postgres, _) => words(if version.starts_with("PostgreSQL") { 2 } else { 3 }),
        (Dialect::Mysql, Some((number, _))) => format!("MariaDB {number}"),
        (Dialect::Mysql, None) => format!("MySQL {}", words(1)),
    };
    name.chars().filter(|c| !c.is_control()).take(60).collect()
}
