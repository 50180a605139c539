//! The protocol of MySQL and MariaDB, and the meaning of their error numbers.

use super::{
    Dialect, NO_TLS,
    connection::{self, Argument, Cause, Error, Reply},
};
use crate::{
    adapter::readiness::{NotReady, Obstacle},
    systems::support::{access::Access, root_cause, tls},
};
use async_trait::async_trait;
use mysql_async::{
    ClientIdentity, Conn, DriverError, IoError, OptsBuilder, Row, ServerError, SslOpts, Value,
    prelude::Queryable,
};
use std::path::PathBuf;

pub(super) struct Mysql(Conn);

fn classified(error: &ServerError) -> Error {
    let cause = match error.code {
        // A deadlock or a failed Galera certification; MariaDB's snapshot conflict; a failed certification
        // of Group Replication.
        1213 | 1020 | 3101 => Cause::Conflict,
        1062 => Cause::DuplicateKey,
        1205 => Cause::LockTimeout,
        1146 | 1049 => Cause::MissingTable,
        1050 | 1061 => Cause::AlreadyExists,
        1290 | 1792 | 1836 => Cause::ReadOnly,
        1044 | 1142 | 1143 | 1227 => Cause::Denied,
        1054 | 1064 | 1178 | 1193 | 1231 | 1235 | 1286 | 1295 => Cause::Invalid,
        // A damaged index, or a table that is marked as crashed or corrupt. The first are codes of engines.
        126 | 127 | 144 | 145 | 1034 | 1194 | 1195 | 1712 | 1877 => Cause::Corrupt,
        // MyRocks in MariaDB.
        4057 => Cause::LevelRefused,
        _ => Cause::Other,
    };
    Error { cause, code: error.code.to_string(), message: error.message.clone() }
}

fn tls_options(access: &Access) -> SslOpts {
    let trusted = access.trusted.iter().map(|certificate| certificate.to_vec().into()).collect();
    let identity = access
        .identity
        .as_ref()
        .map(|(chain, key)| ClientIdentity::new(PathBuf::from(chain).into(), PathBuf::from(key).into()));
    let options = SslOpts::default().with_client_identity(identity);
    match access.skips_verification {
        true => options.with_danger_accept_invalid_certs(true),
        false => options.with_disable_built_in_roots(true).with_root_certs(trusted),
    }
}

pub(super) async fn open(access: &Access, address: &str) -> Result<Mysql, NotReady> {
    let port = address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
    let options = OptsBuilder::default()
        .ip_or_hostname(tls::host(address))
        .tcp_port(port.ok_or_else(|| format!("{address} has no port"))?)
        .user(Some(connection::user(Dialect::Mysql, access)))
        .pass(access.password.as_deref())
        .db_name(access.database.as_deref())
        .ssl_opts(access.tls.is_some().then(|| tls_options(access)))
        // The driver would reconnect through the server's Unix socket, past every network fault.
        .prefer_socket(false)
        // An update that changes nothing must not be taken for one that found no row.
        .client_found_rows(true)
        // With these two the driver sends no query of its own.
        .max_allowed_packet(Some(64 << 20))
        .wait_timeout(Some(28_800));
    Conn::new(options).await.map(Mysql).map_err(|error| match &error {
        mysql_async::Error::Server(refusal) => match refusal.code {
            // Also the answer to a missing or wrong client certificate.
            1045 | 1698 if access.tls.is_some() && access.identity.is_none() => access
                .rejected(&format!("{}; the account may require a client certificate", classified(refusal))),
            1045 | 1698 => access.rejected(&classified(refusal).to_string()),
            3159 => Obstacle::TlsFailed.because("the server requires TLS; set `tls: true`"),
            // No right to the database; no such database; no account for this host.
            1044 | 1049 | 1130 => Obstacle::Misconfigured.because(classified(refusal)),
            _ => classified(refusal).into(),
        },
        mysql_async::Error::Driver(DriverError::NoClientSslFlagFromServer) => Obstacle::NoTls.because(NO_TLS),
        mysql_async::Error::Driver(
            why @ (DriverError::UnknownAuthPlugin { .. } | DriverError::CleartextPluginDisabled),
        ) => access.rejected(&why.to_string()),
        mysql_async::Error::Io(IoError::Tls(why)) => Obstacle::TlsFailed.because(why),
        _ if tls::is_ca_as_server(&error) => Obstacle::TlsFailed.because(
            "the server presents a CA certificate; the MySQL client needs one that a CA in \
             `tls-ca` has issued, or a self-signed one with CA:FALSE",
        ),
        _ => tls::classify(&error).map(|why| format!("cannot connect to {address}: {why}")),
    })
}

fn text(value: Value) -> Option<String> {
    match value {
        Value::NULL => None,
        Value::Bytes(bytes) => Some(String::from_utf8_lossy(&bytes).into_owned()),
        other => Some(other.as_sql(true)),
    }
}

#[async_trait]
impl connection::Driver for Mysql {
    async fn send(&mut self, statement: &str, arguments: Option<&[Argument]>) -> Result<Reply, Error> {
        let value = |argument: &Argument| match argument {
            Argument::Int(number) => Value::Int(*number),
            Argument::Text(text) => Value::Bytes(text.clone().into_bytes()),
        };
        let rows: Result<Vec<Row>, _> = match arguments {
            Some(arguments) => self.0.exec(statement, Vec::from_iter(arguments.iter().map(value))).await,
            None => self.0.query(statement).await,
        };
        match rows {
            Ok(rows) => Ok(Reply {
                rows: rows.into_iter().map(|row| row.unwrap().into_iter().map(text).collect()).collect(),
                matched: self.0.affected_rows(),
                doubt: None,
            }),
            Err(mysql_async::Error::Server(error)) => Err(classified(&error)),
            Err(error) => Err(Error::new(Cause::Disconnected, root_cause(&error))),
        }
    }
}
