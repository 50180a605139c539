//! The client for SQL databases, in the dialects of PostgreSQL and MySQL.
//!
//! ```text
//! client ─▶ transaction ─▶ statements ─▶ connection ─▶ postgres | mysql
//!    └▶ database: the run's table, and which node takes writes
//! ```

mod client;
pub(super) mod connection;
mod database;
mod engine;
mod forms;
mod integrity;
pub(super) mod maintenance;
mod mysql;
mod postgres;
mod replication;
mod rows;
pub(crate) mod schedule;
mod section;
mod statements;
mod survey;
mod table;
#[cfg(test)]
pub(super) mod tests;
mod transaction;

pub(crate) use self::{
    database::{Database, Setup},
    engine::Engine,
    forms::Form,
    section::Section,
    survey::{Survey, survey},
    table::Extra,
};
use super::shipped::{Reached, Speaker};
use crate::adapter::readiness::NotReady;
use async_trait::async_trait;
use checkers::transactions::predicate;
use serde::{Deserialize, Serialize};
use workloads::Client;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Dialect {
    #[serde(alias = "postgresql")]
    Postgres,
    #[serde(alias = "mariadb")]
    Mysql,
}

/// From the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Isolation {
    ReadUncommitted,
    ReadCommitted,
    RepeatableRead,
    Serializable,
}

/// Which reads go to the client's own node although it is a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reads {
    Primary,
    /// Reads of single keys.
    Local,
    /// Read-only transactions.
    Replicas,
}

/// Why a connection that needs TLS fails at a server without it.
const NO_TLS: &str = "the server does not support TLS";
/// The PostgreSQL database of a test that names none.
pub(crate) const USUAL_DATABASE: &str = "postgres";

/// The settings of every SQL system with their values, the default first.
pub(crate) const SETTINGS: [(&str, &[&str]); 2] = [
    ("isolation", &["serializable", "repeatable read", "read committed", "read uncommitted"]),
    ("reads", &["primary", "local", "replicas"]),
];

impl Isolation {
    pub(crate) const ALL: [Isolation; 4] =
        [Self::ReadUncommitted, Self::ReadCommitted, Self::RepeatableRead, Self::Serializable];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::ReadUncommitted => "read uncommitted",
            Self::ReadCommitted => "read committed",
            Self::RepeatableRead => "repeatable read",
            Self::Serializable => "serializable",
        }
    }

    /// Accepts any case, and `-` or `_` for the space.
    pub(crate) fn named(name: &str) -> Option<Isolation> {
        let name = name.trim().to_lowercase().replace(['-', '_'], " ");
        Self::ALL.into_iter().find(|level| level.name() == name)
    }
}

impl Reads {
    pub(crate) fn named(name: &str) -> Option<Reads> {
        let all = [("primary", Reads::Primary), ("local", Reads::Local), ("replicas", Reads::Replicas)];
        all.into_iter().find_map(|(known, reads)| (known == name).then_some(reads))
    }
}

impl Dialect {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Dialect::Postgres => "postgres",
            Dialect::Mysql => "mysql",
        }
    }

    pub(crate) fn speaker(self) -> &'static dyn Speaker {
        match self {
            Dialect::Postgres => &Dialect::Postgres,
            Dialect::Mysql => &Dialect::Mysql,
        }
    }

    /// The account on a running server, if a test names none.
    pub(crate) fn usual_user(self) -> &'static str {
        match self {
            Dialect::Postgres => "postgres",
            Dialect::Mysql => "root",
        }
    }

    pub(crate) fn usual_port(self) -> u16 {
        self.usual_ports()[0].1
    }

    /// The consistency model that the manual of PostgreSQL or of MySQL promises.
    pub(crate) fn claim(self, isolation: Isolation, reads: Reads) -> &'static str {
        match (self, isolation) {
            // A standby has no serializable level.
            (Dialect::Postgres, Isolation::Serializable) if reads == Reads::Replicas => "snapshot-isolation",
            (_, Isolation::Serializable) => "serializable",
            (Dialect::Postgres, Isolation::RepeatableRead) => "snapshot-isolation",
            // Its manual describes both the standard's level and a snapshot. Either forbids lost updates and
            // read skew, but a snapshot allows write skew.
            (Dialect::Mysql, Isolation::RepeatableRead) => "consistent-view",
            (Dialect::Postgres, _) | (_, Isolation::ReadCommitted) => "read-committed",
            (Dialect::Mysql, Isolation::ReadUncommitted) => "read-uncommitted",
        }
    }
}

#[async_trait]
impl Speaker for Dialect {
    fn operations(&self) -> &'static [&'static str] {
        &["read", "write", "cas", "add", "txn", "generate", "transfer", predicate::READ, predicate::WRITE]
    }

    fn dialect(&self) -> Option<Dialect> {
        Some(*self)
    }

    fn shows_replicas(&self) -> bool {
        true
    }

    fn usual_ports(&self) -> &'static [(&'static str, u16)] {
        match self {
            Dialect::Postgres => &[("main", 5432)],
            Dialect::Mysql => &[("main", 3306)],
        }
    }

    fn supports_access(&self) -> bool {
        true
    }

    async fn ready(&self, at: &Reached<'_>) -> Result<(), NotReady> {
        at.database()?.ready(at.node).await.map(drop)
    }

    async fn leads(&self, _: &Reached<'_>) -> Option<u64> {
        None
    }

    async fn connect(&self, at: &Reached<'_>) -> Result<Box<dyn Client>, String> {
        let (writer, replica) = at.database()?.writer_among(&at.database()?.addresses(at.node)).await?;
        client(at, writer, replica)
    }
}

/// A client that writes through `writer`. `replica` is a connection to its own node, if that is another.
pub(super) fn client(
    at: &Reached<'_>,
    writer: connection::Connection,
    replica: Option<connection::Connection>,
) -> Result<Box<dyn Client>, String> {
    let database = at.database()?.clone();
    let home = database.addresses(at.node).swap_remove(0);
    Ok(Box::new(client::SqlClient::new(database, home, at.workload(), writer, replica)))
}

/// Finds out the storage engine of a server that already runs, with a table that is dropped again.
pub(crate) async fn engine(database: &Database) -> Result<Engine, NotReady> {
    database.with_table(async |mut writer| engine::of(database, &mut writer).await).await
}

/// Runs the fixed schedules on a server that already runs.
pub(crate) async fn schedules(database: &Database, plan: &schedule::Plan<'_>) -> schedule::Report {
    let run = async |connection::Connection { address, driver }| {
        drop(driver);
        schedule::run(database, &address, plan).await
    };
    database.with_table(run).await.unwrap_or_else(|why| schedule::Report::not_run(why.into()))
}
