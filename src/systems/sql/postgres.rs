//! PostgreSQL's protocol, and the meaning of its error codes (appendix A of its manual).

use super::{
    Dialect, NO_TLS, USUAL_DATABASE,
    connection::{self, Argument, Cause, Error, Reply},
};
use crate::{
    adapter::readiness::{NotReady, Obstacle},
    systems::support::{
        Driver,
        access::{Access, Stream, dial},
        tls,
    },
};
use async_trait::async_trait;
use futures_util::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use std::{pin::pin, sync::Arc};
use tokio::net::TcpStream;
use tokio_postgres::{
    AsyncMessage, Client, Config, NoTls, Row, SimpleQueryMessage,
    config::{ChannelBinding, SslMode},
    error::{DbError, SqlState},
    tls::MakeTlsConnect,
    types::{ToSql, Type},
};
use tokio_postgres_rustls::MakeRustlsConnect;

pub(super) struct Postgres {
    client: Client,
    /// The warning that the current statement has raised.
    doubt: Arc<Mutex<Option<String>>>,
    _driver: Driver,
}

fn classified(error: &DbError) -> Error {
    let code = error.code().code();
    let cause = match code {
        // A serialization failure, a deadlock and a lock timeout each abort the transaction.
        "40001" | "40P01" | "55P03" => Cause::Conflict,
        "23505" => Cause::DuplicateKey,
        "42P01" => Cause::MissingTable,
        "42P07" => Cause::AlreadyExists,
        "25006" => Cause::ReadOnly,
        "XX001" | "XX002" => Cause::Corrupt,
        "XX000" => Cause::Internal,
        "42501" | "3F000" => Cause::Denied,
        _ if code.starts_with("42") || code == "0A000" => Cause::Invalid,
        _ => Cause::Other,
    };
    Error { cause, code: code.to_owned(), message: error.message().to_owned() }
}

pub(super) async fn open(access: &Access, address: &str) -> Result<Postgres, NotReady> {
    let mut config = Config::new();
    config
        .user(connection::user(Dialect::Postgres, access))
        .dbname(access.database.as_deref().unwrap_or(USUAL_DATABASE))
        .application_name("tribunal");
    if let Some(password) = &access.password {
        config.password(password);
    }
    if let Some(options) = &access.startup_options {
        config.options(options);
    }
    if access.requires_channel_binding {
        config.channel_binding(ChannelBinding::Require);
    }
    let stream = dial(address).await?;
    let opened = match access.tls.as_deref() {
        None => config.ssl_mode(SslMode::Disable).connect_raw(stream, NoTls).await.map(drive),
        Some(tls) => {
            let mut connector = MakeRustlsConnect::new(tls.clone());
            let tls = MakeTlsConnect::<TcpStream>::make_tls_connect(&mut connector, tls::host(address));
            let tls = tls.map_err(|e| Obstacle::TlsFailed.because(e))?;
            config.ssl_mode(SslMode::Require).connect_raw(stream, tls).await.map(drive)
        }
    };
    opened.map_err(|error| match (error.as_db_error().map(classified), tls::classify(&error)) {
        // Class 28: invalid authorization specification.
        (Some(error), _) if error.code.starts_with("28") => access.rejected(&error.to_string()),
        // No such database, no right to connect to it, or a wrong one of the `options`.
        (Some(error), _) if ["3D000", "42501", "42601", "42704", "22023"].contains(&error.code.as_str()) => {
            Obstacle::Misconfigured.because(error)
        }
        (Some(error), _) => error.into(),
        (None, why) if why.message == "password missing" => access.rejected(&why.message),
        (None, why) if why.message == "server does not support TLS" => Obstacle::NoTls.because(NO_TLS),
        (None, why) if why.message == "server did not use channel binding" => {
            Obstacle::Misconfigured.because(why)
        }
        (None, why) => why,
    })
}

fn drive(
    (client, mut connection): (Client, tokio_postgres::Connection<TcpStream, impl Stream + 'static>),
) -> Postgres {
    let mut messages = stream::poll_fn(move |context| connection.poll_message(context));
    // Discards the notices of the login.
    while let Some(Some(Ok(_))) = messages.next().now_or_never() {}
    let doubt = Arc::new(Mutex::new(None));
    let raised = doubt.clone();
    // A notice is handled here before the rest of its response reaches the client.
    let _driver = Driver::spawn(async move {
        // Only a warning tells of a commit that did not wait for its standby, or had no transaction.
        let doubts = [SqlState::WARNING, SqlState::ADMIN_SHUTDOWN, SqlState::NO_ACTIVE_SQL_TRANSACTION];
        while let Some(Ok(message)) = messages.next().await {
            if let AsyncMessage::Notice(notice) = message
                && doubts.contains(notice.code())
            {
                *raised.lock() = Some(classified(&notice).to_string());
            }
        }
    });
    Postgres { client, doubt, _driver }
}

impl Postgres {
    async fn unprepared(&self, statement: &str) -> Result<Reply, tokio_postgres::Error> {
        let mut reply = Reply::default();
        for message in self.client.simple_query(statement).await? {
            match message {
                SimpleQueryMessage::Row(row) => {
                    let columns =
                        (0..row.len()).map(|at| row.try_get(at).map(|text| text.map(str::to_owned)));
                    reply.rows.push(columns.map(or_unreadable).collect());
                }
                SimpleQueryMessage::CommandComplete(rows) => reply.matched = rows,
                _ => {}
            }
        }
        Ok(reply)
    }

    /// The statement is unnamed and takes one round trip, so it works through a transaction pooler.
    async fn prepared(
        &self,
        statement: &str,
        arguments: &[Argument],
    ) -> Result<Reply, tokio_postgres::Error> {
        let typed: Vec<(&(dyn ToSql + Sync), Type)> = Vec::from_iter(arguments.iter().map(typed));
        let mut rows = pin!(self.client.query_typed_raw(statement, typed).await?);
        let mut reply = Reply::default();
        while let Some(row) = rows.next().await.transpose()? {
            reply.rows.push((0..row.len()).map(|at| or_unreadable(column(&row, at))).collect());
        }
        reply.matched = rows.rows_affected().unwrap_or(0);
        Ok(reply)
    }
}

/// A column that is no text becomes one that nothing decodes. It is a wrong value, and not a lost connection.
fn or_unreadable(column: Result<Option<String>, tokio_postgres::Error>) -> Option<String> {
    column.unwrap_or_else(|error| Some(format!("<{}>", tls::explain(&error))))
}

fn typed(argument: &Argument) -> (&(dyn ToSql + Sync), Type) {
    match argument {
        Argument::Int(number) => (number, Type::INT8),
        Argument::Text(text) => (text, Type::TEXT),
    }
}

fn column(row: &Row, at: usize) -> Result<Option<String>, tokio_postgres::Error> {
    Ok(match *row.columns()[at].type_() {
        Type::INT8 => row.try_get::<_, Option<i64>>(at)?.map(|number| number.to_string()),
        Type::INT4 => row.try_get::<_, Option<i32>>(at)?.map(|number| number.to_string()),
        _ => row.try_get(at)?,
    })
}

#[async_trait]
impl connection::Driver for Postgres {
    async fn send(&mut self, statement: &str, arguments: Option<&[Argument]>) -> Result<Reply, Error> {
        let result = match arguments {
            Some(arguments) => self.prepared(statement, arguments).await,
            None => self.unprepared(statement).await,
        };
        let doubt = self.doubt.lock().take();
        match result {
            Ok(reply) => Ok(Reply { doubt, ..reply }),
            Err(error) => Err(match (doubt, error.as_db_error()) {
                (Some(doubt), _) => Error::new(Cause::Other, doubt),
                (None, Some(error)) => classified(error),
                (None, None) => Error::new(Cause::Disconnected, tls::explain(&error)),
            }),
        }
    }
}
