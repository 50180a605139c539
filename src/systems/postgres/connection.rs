//! One connection to one PostgreSQL server, for simple queries. It never reconnects.

use crate::{
    adapter::readiness::{MISCONFIGURED, TLS_FAILED},
    systems::support::{
        Driver,
        access::{Access, Stream, dial},
        tls,
    },
};
use futures_util::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_postgres::{
    AsyncMessage, Client, Config, NoTls, SimpleQueryMessage,
    config::SslMode,
    error::{DbError, SqlState},
    tls::MakeTlsConnect,
};
use tokio_postgres_rustls::MakeRustlsConnect;

pub(super) struct Connection {
    address: String,
    client: Client,
    /// The warning that the current query has raised.
    warning: Arc<Mutex<Option<Complaint>>>,
    _driver: Driver,
}

/// What a query came to.
#[derive(Default)]
pub(super) struct Answer {
    /// The first column of each row.
    pub(super) rows: Vec<Option<String>>,
    pub(super) error: Option<Complaint>,
}

/// An error of the server, or a warning.
#[derive(Debug, Default)]
pub(super) struct Complaint {
    /// Five letters and digits: see appendix A of PostgreSQL's manual.
    pub(super) sqlstate: String,
    message: String,
}

impl std::fmt::Display for Complaint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.sqlstate, self.message)
    }
}

impl From<&DbError> for Complaint {
    fn from(error: &DbError) -> Self {
        Complaint { sqlstate: error.code().code().to_owned(), message: error.message().to_owned() }
    }
}

/// The role that clients log in as.
pub(super) fn user(access: &Access) -> &str {
    access.user.as_deref().unwrap_or(if access.running.is_empty() && !access.attached {
        "t"
    } else {
        "postgres"
    })
}

impl Connection {
    pub(super) async fn open(access: &Access, address: &str) -> Result<Self, String> {
        let mut config = Config::new();
        config
            .user(user(access))
            .dbname(access.database.as_deref().unwrap_or("postgres"))
            .application_name("tribunal");
        if let Some(password) = &access.password {
            config.password(password);
        }
        let stream = dial(address).await?;
        let opened = match access.tls.as_deref() {
            None => config
                .ssl_mode(SslMode::Disable)
                .connect_raw(stream, NoTls)
                .await
                .map(|parts| Self::drive(address, parts)),
            Some(tls) => {
                let mut connector = MakeRustlsConnect::new(tls.clone());
                let tls = MakeTlsConnect::<TcpStream>::make_tls_connect(&mut connector, tls::host(address));
                let tls = tls.map_err(|e| format!("{TLS_FAILED}: {e}"))?;
                config
                    .ssl_mode(SslMode::Require)
                    .connect_raw(stream, tls)
                    .await
                    .map(|parts| Self::drive(address, parts))
            }
        };
        opened.map_err(|error| match (error.as_db_error().map(Complaint::from), tls::explain(&error)) {
            // Class 28: invalid authorization specification.
            (Some(error), _) if error.sqlstate.starts_with("28") => access.rejected(&error.to_string()),
            // No such database, or no right to connect to it.
            (Some(error), _) if ["3D000", "42501"].contains(&error.sqlstate.as_str()) => {
                format!("{MISCONFIGURED}: {error}")
            }
            (Some(error), _) => error.to_string(),
            (None, why) if why == "password missing" => access.rejected(&why),
            (None, why) if why == "server does not support TLS" => format!("{TLS_FAILED}: {why}"),
            (None, why) => why,
        })
    }

    fn drive(
        address: &str,
        (client, mut connection): (Client, tokio_postgres::Connection<TcpStream, impl Stream + 'static>),
    ) -> Self {
        let mut messages = stream::poll_fn(move |context| connection.poll_message(context));
        // Discards the notices of the login.
        while let Some(Some(Ok(_))) = messages.next().now_or_never() {}
        let warning = Arc::new(Mutex::new(None));
        let raised = warning.clone();
        // A notice is handled here before the rest of its response reaches the client.
        let _driver = Driver::spawn(async move {
            while let Some(Ok(message)) = messages.next().await {
                // A commit that did not wait for its standby answers like any other, but for this.
                if let AsyncMessage::Notice(notice) = message
                    && [SqlState::WARNING, SqlState::ADMIN_SHUTDOWN].contains(notice.code())
                {
                    *raised.lock() = Some(Complaint::from(&notice));
                }
            }
        });
        Connection { address: address.to_owned(), client, warning, _driver }
    }

    pub(super) fn is_open(&self) -> bool {
        !self.client.is_closed()
    }

    pub(super) async fn ask(&mut self, query: &str) -> Result<Answer, String> {
        crate::adapter::exchange::served_by(&self.address);
        let result = self.client.simple_query(query).await;
        let warning = self.warning.lock().take();
        let first_column = |message: &SimpleQueryMessage| match message {
            SimpleQueryMessage::Row(row) => Some(row.try_get(0).map(|text| text.map(str::to_owned))),
            _ => None,
        };
        match result.and_then(|messages| messages.iter().filter_map(first_column).collect()) {
            Ok(rows) => Ok(Answer { rows, error: warning }),
            Err(error) => {
                let error = error.as_db_error().ok_or_else(|| tls::explain(&error))?;
                Ok(Answer { rows: vec![], error: warning.or(Some(error.into())) })
            }
        }
    }
}
