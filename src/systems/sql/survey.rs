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
    /// Whether it calls itself something other than PostgreSQL, MySQL, MariaDB or one of their forks.
    pub(crate) is_other_product: bool,
    /// The levels that it refuses, with its reasons.
    pub(crate) refused: Vec<(Isolation, String)>,
    /// Whether MariaDB's `innodb_snapshot_isolation` is on.
    pub(crate) has_snapshot_isolation: bool,
    /// Whether it refuses PostgreSQL's `lock_timeout`.
    pub(crate) lacks_lock_timeout: bool,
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
    if dialect == Dialect::Mysql
        && let Ok(comment) = connection.ask("SELECT @@version_comment").await
    {
        version = format!("{version} {}", comment.first().unwrap_or_default());
    }
    let mut lacks_lock_timeout = false;
    if dialect == Dialect::Postgres && connection.ask("BEGIN").await.is_ok() {
        lacks_lock_timeout =
            connection.ask("SET LOCAL lock_timeout = 1000").await.is_err_and(|it| it.cause == Cause::Invalid);
        connection.ask("ROLLBACK").await?;
    }
    let (server, is_other_product) = server(dialect, &version);
    Ok(Survey {
        server,
        lacks_lock_timeout,
        is_other_product,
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

/// Products with transactions of their own that report a version of PostgreSQL or MySQL. Others are recognised by
/// their lack of its engine.
const COMPATIBLE: &str = "CockroachDB CrateDB Dolt Doltgres Doris Materialize MatrixOne MemSQL OceanBase PlanetScale \
    QuestDB Redshift RisingWave seekdb SingleStore SingleStoreDB StarRocks TiDB Vitess YB YugabyteDB";

/// Its name with its version, and whether it is another product than those of its dialect.
fn server(dialect: Dialect, version: &str) -> (String, bool) {
    let words = |count: usize| Vec::from_iter(version.split_whitespace().take(count)).join(" ");
    let is_named =
        |name: &&str| version.split(|c: char| !c.is_alphanumeric()).any(|it| it.eq_ignore_ascii_case(name));
    let other =
        COMPATIBLE.split(' ').find(is_named).map(|name| if name == "YB" { "YugabyteDB" } else { name });
    let is_postgres = ["Postgre", "EnterpriseDB"].iter().any(|name| version.starts_with(name));
    let (name, is_other) = match (dialect, other, version.split_once("-MariaDB")) {
        (Dialect::Postgres, ..) if !is_postgres => (words(3), true),
        (Dialect::Postgres, Some(other), _) => {
            (format!("{other} ({})", words(2).trim_end_matches(',')), true)
        }
        (Dialect::Postgres, None, _) => (words(2), false),
        (Dialect::Mysql, Some(other), _) => (format!("{other} ({})", words(1)), true),
        (Dialect::Mysql, None, Some((number, _))) => (format!("MariaDB {number}"), false),
        (Dialect::Mysql, None, None) => (format!("MySQL {}", words(1)), false),
    };
    (name.chars().filter(|c| !c.is_control()).take(60).collect(), is_other)
}

#[cfg(test)]
mod tests {
    use super::{Dialect::*, server};

    #[test]
    fn forks_count_as_their_origin_and_compatible_servers_do_not() {
        for (dialect, version, name, is_other) in [
            (Postgres, "PostgreSQL 16.4 - Percona Distribution on x86_64", "PostgreSQL 16.4", false),
            (
                Postgres,
                "PostgreSQL 11.2-YB-2.20.1.0-b0 on x86_64",
                "YugabyteDB (PostgreSQL 11.2-YB-2.20.1.0-b0)",
                true,
            ),
            (Postgres, "CockroachDB CCL v19.2.7 (x86_64)", "CockroachDB CCL v19.2.7", true),
            (Mysql, "8.0.31-google (Google)", "MySQL 8.0.31-google", false),
            (Mysql, "10.11.19-MariaDB-0+deb12u1 Debian 12", "MariaDB 10.11.19", false),
            (Mysql, "8.0.11-TiDB-v7.5.0 TiDB Server", "TiDB (8.0.11-TiDB-v7.5.0)", true),
            (Mysql, "8.0.33 Dolt", "Dolt (8.0.33)", true),
        ] {
            assert_eq!(server(dialect, version), (name.to_owned(), is_other));
        }
    }
}
