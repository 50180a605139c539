//! One connection to one Redis server. It never reconnects, and leaves timeouts to the caller.

use crate::{
    adapter::readiness::{NotReady, Obstacle},
    systems::support::{Driver, access::Access, tls},
};
use redis::{AsyncConnectionConfig, RedisConnectionInfo, Value, aio::MultiplexedConnection};
use std::time::Duration;
use tokio::{
    io::AsyncReadExt,
    time::{sleep, timeout},
};

/// What a reply says.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Reply {
    Nil,
    Text(String),
    Number(i64),
    List(Vec<Reply>),
    Error(String),
}

impl From<Value> for Reply {
    fn from(value: Value) -> Self {
        match value {
            Value::Nil => Reply::Nil,
            Value::Okay => Reply::Text("OK".to_owned()),
            Value::SimpleString(text) => Reply::Text(text),
            Value::BulkString(bytes) => Reply::Text(String::from_utf8_lossy(&bytes).into_owned()),
            Value::Int(number) => Reply::Number(number),
            Value::Array(list) => Reply::List(list.into_iter().map(Reply::from).collect()),
            Value::ServerError(error) => Reply::Error(
                format!("{} {}", error.code(), error.details().unwrap_or_default()).trim_end().to_owned(),
            ),
            other => Reply::Error(format!("not a RESP 2 reply: {other:?}")),
        }
    }
}

pub(super) struct Connection {
    address: String,
    inner: MultiplexedConnection,
    _driver: Driver,
}

impl Connection {
    /// Connects to a server, logs in and selects the database.
    pub(super) async fn open(access: &Access, address: &str) -> Result<Self, NotReady> {
        let mut connection = Connection::anonymous(access, address).await?;
        if let Reply::Error(why) = connection.log_in(access).await? {
            return Err(access.rejected(&access.redact(why)));
        }
        if let Some(database) = &access.database {
            let selected = connection.query(access, &["SELECT", database]).await;
            selected.map_err(|why| {
                if why.message.starts_with("ERR") {
                    Obstacle::Misconfigured.because(format!("`database`: {why}"))
                } else {
                    why
                }
            })?;
        }
        Ok(connection)
    }

    /// A sentinel may need no login although its servers do. If it does, its next reply says so.
    pub(super) async fn open_sentinel(access: &Access, address: &str) -> Result<Self, NotReady> {
        let mut connection = Connection::anonymous(access, address).await?;
        connection.log_in(access).await?;
        Ok(connection)
    }

    async fn anonymous(access: &Access, address: &str) -> Result<Self, NotReady> {
        let info = RedisConnectionInfo::default().set_skip_set_lib_name();
        let config = AsyncConnectionConfig::new().set_connection_timeout(None).set_response_timeout(None);
        let opened =
            MultiplexedConnection::new_with_config(&info, access.connect(address).await?, config).await;
        let (inner, driver) = opened.map_err(|e| format!("{address}: {e}"))?;
        Ok(Connection { address: address.to_owned(), inner, _driver: Driver::spawn(driver) })
    }

    async fn log_in(&mut self, access: &Access) -> Result<Reply, String> {
        match (&access.user, &access.password) {
            (Some(user), Some(password)) => self.ask(&["AUTH", user, password]).await,
            (None, Some(password)) => self.ask(&["AUTH", password]).await,
            (_, None) => Ok(Reply::Nil),
        }
    }

    /// Sends one command. An error reply is an error.
    pub(super) async fn query(&mut self, access: &Access, command: &[&str]) -> Result<Reply, NotReady> {
        match self.ask(command).await? {
            Reply::Error(why) if why.starts_with("NOAUTH") || why.starts_with("NOPERM") => {
                Err(access.rejected(&why))
            }
            Reply::Error(why) => Err(why.into()),
            reply => Ok(reply),
        }
    }

    pub(super) async fn ask(&mut self, command: &[&str]) -> Result<Reply, String> {
        let reply = self.inner.send_packed_command(redis::Cmd::new().arg(command)).await;
        reply.map(Reply::from).map_err(|e| e.to_string())
    }

    /// Sends the commands of an operation and returns the last reply.
    pub(super) async fn pipeline(&mut self, commands: &[Vec<String>]) -> Result<Reply, String> {
        crate::adapter::exchange::served_by(&self.address);
        let mut pipeline = redis::pipe();
        for command in commands {
            pipeline.cmd(&command[0]).arg(&command[1..]);
        }
        let replies = self.inner.send_packed_commands(&pipeline, 0, commands.len()).await;
        replies.map_err(|e| e.to_string())?.pop().map(Reply::from).ok_or_else(|| "no reply".to_owned())
    }
}

/// Checks that a server responds with the configured login and TLS settings.
pub(super) async fn ping(access: &Access, address: &str) -> Result<(), NotReady> {
    const SILENCE: Duration = Duration::from_millis(300);
    let pinged = async { Connection::open(access, address).await?.query(access, &["PING"]).await };
    // A server without TLS never responds to a handshake. This PING carries no credentials.
    let plaintext = async {
        sleep(SILENCE).await;
        Ok::<_, NotReady>(Connection::anonymous(&Access::default(), address).await?.ask(&["PING"]).await?)
    };
    let result = tokio::select! {
        result = pinged => result,
        Ok(_) = plaintext, if access.tls.is_some() => Err(Obstacle::NoTls.because(format!("{address} does not use TLS"))),
    };
    // The alert that rejects a client certificate comes after the handshake, and a write can lose it.
    if access.tls.is_some()
        && result.as_ref().is_err_and(|why| !why.is_permanent())
        && let Ok(Err(error)) = timeout(SILENCE, access.connect(address).await?.read(&mut [0])).await
    {
        return Err(tls::classify(&error));
    }
    result.map(drop)
}
