//! How the clients of one run reach their servers: addresses, login and TLS.

use super::{authority::Authority, tls};
use crate::adapter::readiness::{NotReady, Obstacle};
use parking_lot::Mutex;
use rustls::ClientConfig;
use sha2::{Digest, Sha256};
use std::{
    any::Any,
    borrow::Cow,
    collections::HashMap,
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite},
    net::TcpStream,
    time::timeout,
};

/// What to change in a test file after a login with a password, and without one, was refused.
pub(crate) const CHECK_LOGIN: &str = "check the settings `user`, `password` and `tls`";
pub(crate) const SET_LOGIN: &str = "set `user`, and `password` or `password-env`";

/// How long a check may take whose only purpose is a better error message.
pub(crate) const DIAGNOSIS: Duration = Duration::from_millis(300);

/// Not `Debug`: it holds the password.
#[derive(Default)]
pub(crate) struct Access {
    /// `HOST:PORT` of the servers that already run; empty if the tester starts them.
    pub(crate) running: Vec<String>,
    /// Whether the servers' start command is the built-in one.
    pub(crate) managed: bool,
    /// Whether the servers are pods that exist already.
    pub(crate) attached: bool,
    /// Whether they have the account that a built-in start command creates.
    pub(crate) has_test_account: bool,
    /// Keeps this run's keys apart from the user's data. Empty if there can be none.
    pub(crate) key_prefix: String,
    /// Whether a server is refused if the run's writes would affect the user's data.
    pub(crate) avoids_side_effects: bool,
    /// Under Compose, the only ports of this machine to which clients follow a redirect.
    pub(crate) host_ports: std::sync::OnceLock<Vec<u16>>,
    /// The ports that the Compose file publishes.
    pub(crate) published: std::sync::OnceLock<Vec<hosts::docker::compose::Published>>,
    pub(crate) user: Option<String>,
    pub(crate) password: Option<String>,
    pub(crate) database: Option<String>,
    pub(crate) tls: Option<Arc<ClientConfig>>,
    /// What it was made from, for a driver that makes its own: the trusted certificates, and the paths of the
    /// client's certificate and key.
    pub(crate) trusted: tls::Certificates,
    pub(crate) identity: Option<(String, String)>,
    /// Whether any server certificate is accepted.
    pub(crate) skips_verification: bool,
    /// Whether it may have any name, as long as a trusted CA has issued it.
    pub(crate) skips_name_verification: bool,
    /// For PostgreSQL: the startup parameter `options`, and whether a login needs channel binding.
    pub(crate) startup_options: Option<String>,
    pub(crate) requires_channel_binding: bool,
    /// The same as `tls` for declared gRPC calls.
    pub(crate) grpc_tls: Option<Arc<ClientConfig>>,
    pub(crate) authority: Option<Authority>,
    /// A random password with which started servers log in to each other.
    pub(crate) cluster_secret: String,
    /// The highest term in which a node has been seen to lead.
    pub(crate) newest_term: AtomicU64,
    /// Login tokens by server address, shared because a login is expensive.
    pub(crate) tokens: Mutex<HashMap<String, String>>,
    /// Idle connections of leader probes by server address, kept for the same reason.
    pub(crate) probes: Mutex<HashMap<String, Box<dyn Any + Send>>>,
}

/// A connection, with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

impl Access {
    /// Turns TLS on, with the paths of a CA file and of a client certificate and key.
    pub(crate) fn enable_tls(
        &mut self,
        ca: Option<&str>,
        identity: Option<(&str, &str)>,
    ) -> Result<(), String> {
        let mut trusted = ca.map(|path| tls::certificates("tls-ca", path)).transpose()?.unwrap_or_default();
        if self.managed {
            let authority = Authority::new(&mut trusted);
            self.authority = Some(authority.map_err(|e| format!("cannot create a certificate: {e}"))?);
        }
        if ca.is_none() {
            trusted.extend(tls::SYSTEM_ROOTS.iter().cloned());
        }
        let config = if self.skips_verification {
            tls::unverified(identity)
        } else if self.skips_name_verification {
            tls::with_any_name(trusted.clone(), identity)
        } else {
            tls::config(trusted.clone(), identity, None)
        };
        self.tls = Some(config?.into());
        (self.trusted, self.identity) =
            (trusted, identity.map(|(chain, key)| (chain.to_owned(), key.to_owned())));
        Ok(())
    }

    pub(crate) fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }

    /// The password's SHA-256 in hexadecimal, for servers that would write the password to disk.
    pub(crate) fn password_hash(&self) -> Option<String> {
        Some(Sha256::digest(self.password.as_ref()?).iter().map(|byte| format!("{byte:02x}")).collect())
    }

    /// A server's text without the password and other secrets, which it may have echoed.
    pub(crate) fn redact(&self, text: String) -> String {
        let text = match hosts::secrets::mask_output(&text) {
            Cow::Owned(masked) => masked,
            Cow::Borrowed(_) => text,
        };
        match &self.password {
            Some(password) => text.replace(password, "***"),
            None => text,
        }
    }

    /// The error for a login that the server refused with `why`.
    pub(crate) fn rejected(&self, why: &str) -> NotReady {
        use Obstacle::{LoginRejected, NeedsCredentials};
        match self.password {
            Some(_) => LoginRejected.with_message(format!("{LoginRejected} ({CHECK_LOGIN}): {why}")),
            None => NeedsCredentials
                .with_message(format!("{NeedsCredentials} or another login ({SET_LOGIN}): {why}")),
        }
    }

    /// Connects, and completes the TLS handshake if TLS is on.
    pub(crate) async fn connect(&self, address: &str) -> Result<Box<dyn Stream>, NotReady> {
        connect(self.any_tls(), address).await
    }

    /// Checks that a server accepts a connection with the TLS settings.
    pub(crate) async fn try_connection(&self, address: &str) -> Result<(), NotReady> {
        let mut stream = self.connect(address).await?;
        // In TLS 1.3 a server rejects a client certificate after the handshake.
        if self.any_tls().is_some()
            && let Ok(Err(error)) = timeout(DIAGNOSIS, stream.read(&mut [0])).await
        {
            return Err(tls::classify(&error));
        }
        Ok(())
    }

    /// Replaces the error of a request if TLS is its cause. HTTP and gRPC clients report that only in words, and
    /// may see a broken pipe in place of the server's alert.
    pub(crate) async fn diagnose(&self, address: &str, why: NotReady) -> NotReady {
        if why.is_permanent() || self.any_tls().is_none() {
            return why;
        }
        let tried = timeout(2 * DIAGNOSIS, self.try_connection(address)).await;
        tried.ok().and_then(Result::err).filter(NotReady::is_permanent).unwrap_or(why)
    }

    /// The TLS of whichever protocol has it.
    pub(crate) fn any_tls(&self) -> Option<&Arc<ClientConfig>> {
        self.grpc_tls.as_ref().or(self.tls.as_ref())
    }
}

pub(super) async fn connect(
    config: Option<&Arc<ClientConfig>>,
    address: &str,
) -> Result<Box<dyn Stream>, NotReady> {
    let stream = dial(address).await?;
    let Some(config) = config else { return Ok(Box::new(stream)) };
    let stream = tls::handshake(config, address, stream).await;
    Ok(Box::new(
        stream.map_err(|e| tls::classify(&e).map(|why| format!("TLS handshake with {address}: {why}")))?,
    ))
}

/// Opens a TCP connection.
pub(crate) async fn dial(address: &str) -> Result<TcpStream, String> {
    let stream =
        TcpStream::connect(address).await.and_then(|stream| stream.set_nodelay(true).map(|()| stream));
    stream.map_err(|e| format!("cannot connect to {address}: {e}"))
}
