//! One connection to one server, in either dialect. It never reconnects, and sends nothing twice.

use super::{Dialect, mysql, postgres};
use crate::adapter::{
    exchange::{Corruption, cut},
    readiness::NotReady,
};
use crate::systems::support::access::Access;
use async_trait::async_trait;
use std::fmt;

#[derive(Clone, Debug, PartialEq)]
pub(in crate::systems) enum Argument {
    Int(i64),
    Text(String),
}

#[derive(Debug, Default)]
pub(in crate::systems) struct Reply {
    pub(in crate::systems) rows: Vec<Vec<Option<String>>>,
    /// The rows that a write matched, whether or not it changed them.
    pub(in crate::systems) matched: u64,
    /// A warning that puts a commit in doubt.
    pub(in crate::systems) doubt: Option<String>,
}

impl Reply {
    /// The first column of the first row.
    pub(in crate::systems) fn first(&self) -> Option<&str> {
        self.rows.first()?.first()?.as_deref()
    }

    /// Whether it answers `SHOW STATUS` with a count above zero.
    pub(super) fn has_positive_status(&self) -> bool {
        self.rows.iter().filter_map(|row| row.get(1)?.as_deref()?.parse::<u32>().ok()).any(|count| count > 0)
    }
}

/// What an error code means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::systems) enum Cause {
    /// The transaction was aborted for the sake of another.
    Conflict,
    DuplicateKey,
    /// Only the statement was undone.
    LockTimeout,
    MissingTable,
    AlreadyExists,
    ReadOnly,
    Denied,
    /// The server does not understand or support the statement.
    Invalid,
    /// No response came.
    Disconnected,
    /// No response came in time.
    Silent,
    /// The table's engine does not have the isolation level.
    LevelRefused,
    /// The server reports damaged data.
    Corrupt,
    /// The response has a value that no statement can have written.
    Undecodable,
    /// PostgreSQL's XX000. Proxies and compatible servers use it for ordinary failures too.
    Internal,
    Other,
}

#[derive(Clone, Debug)]
pub(in crate::systems) struct Error {
    pub(in crate::systems) cause: Cause,
    /// The SQLSTATE of PostgreSQL, or the error number of MySQL. Empty without a response.
    pub(in crate::systems) code: String,
    pub(in crate::systems) message: String,
}

impl Error {
    pub(super) fn new(cause: Cause, message: impl Into<String>) -> Error {
        Error { cause, code: String::new(), message: message.into() }
    }

    pub(super) fn undecodable(row: &[Option<String>]) -> Error {
        let column = |text: &Option<String>| {
            text.as_ref().map_or("NULL".to_owned(), |text| format!("{:?}", cut(text)))
        };
        let row = Vec::from_iter(row.iter().map(column)).join(", ");
        Error::new(Cause::Undecodable, format!("the database returned a value that was never written: {row}"))
    }

    /// The anomaly that it is if the statements are right, and nothing has damaged the data.
    pub(super) fn corruption(&self) -> Option<Corruption> {
        let (anomaly, start) = match self.cause {
            Cause::Corrupt => (Corruption::REPORTED, "the database reported corruption: "),
            Cause::Undecodable => (Corruption::UNDECODABLE, ""),
            _ => return None,
        };
        Some(Corruption { anomaly, error: cut(&format!("{start}{self}").replace(char::is_control, " ")) })
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}{}", self.code, if self.code.is_empty() { "" } else { " " }, self.message)
    }
}

impl From<Error> for String {
    fn from(error: Error) -> String {
        error.to_string()
    }
}

impl From<Error> for NotReady {
    fn from(error: Error) -> NotReady {
        error.to_string().into()
    }
}

/// The wire protocol of a dialect.
#[async_trait]
pub(super) trait Driver: Send {
    /// Sends one statement: prepared if it has `arguments`, and otherwise as text.
    async fn send(&mut self, statement: &str, arguments: Option<&[Argument]>) -> Result<Reply, Error>;
}

pub(in crate::systems) struct Connection {
    pub(in crate::systems) address: String,
    pub(super) driver: Box<dyn Driver>,
}

impl Connection {
    pub(in crate::systems) async fn open(
        dialect: Dialect,
        access: &Access,
        address: &str,
    ) -> Result<Self, NotReady> {
        let driver: Box<dyn Driver> = match dialect {
            Dialect::Postgres => Box::new(postgres::open(access, address).await?),
            Dialect::Mysql => Box::new(mysql::open(access, address).await?),
        };
        Ok(Connection { address: address.to_owned(), driver })
    }

    pub(in crate::systems) async fn ask(&mut self, statement: &str) -> Result<Reply, Error> {
        self.driver.send(statement, None).await
    }
}

/// The account that clients log in as.
pub(in crate::systems) fn user(dialect: Dialect, access: &Access) -> &str {
    let usual = match dialect {
        Dialect::Postgres if access.has_test_account => "t",
        // The servers of a Compose file are not set up by the built-in command.
        Dialect::Mysql if access.has_test_account && access.managed && access.key_prefix.is_empty() => "t",
        _ => dialect.usual_user(),
    };
    access.user.as_deref().unwrap_or(usual)
}
