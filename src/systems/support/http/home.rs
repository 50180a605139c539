//! Keeps a plain HTTP connection to the node that gets nearly all requests of a client.
//!
//! For each request, reqwest copies its configuration several times, parses the URL twice and searches its pool,
//! which doubles the CPU time of a small request. This uses the same connector and protocol without
//! those layers. The tests of the parent module hold both ways to the same behaviour.

use super::{Answer, MOST_HEADERS, Unanswered, read};
use crate::time;
use http::{
    HeaderValue, Method, Request, Response, Uri,
    header::{ACCEPT, HOST},
};
use hyper::{
    body::Incoming,
    client::conn::http1::{Builder, SendRequest},
};
use hyper_util::client::legacy::connect::HttpConnector;
use parking_lot::Mutex;
use reqwest::{Body, Url};
use tower::ServiceExt;

/// A connection that was idle for longer is not used again, since a firewall may have forgotten it.
const LONGEST_IDLE_NS: u64 = 90_000_000_000;

pub(super) struct Home {
    /// Such as `http://node:8080/`.
    root: String,
    address: Uri,
    host: HeaderValue,
    /// The connection, and the time of its last response. A request takes it out, so that abandoning the
    /// request closes it.
    idle: Mutex<Option<(SendRequest<Body>, u64)>>,
}

impl Home {
    /// `None` unless the URL is one of plain HTTP.
    pub(super) fn new(url: &Url) -> Option<Home> {
        let origin = url.origin().ascii_serialization();
        let host = origin.strip_prefix("http://")?.parse().ok()?;
        Some(Home { address: origin.parse().ok()?, root: origin + "/", host, idle: Mutex::default() })
    }

    /// The path and query of a request, if it is one for this connection.
    pub(super) fn target(&self, request: &reqwest::Request) -> Option<Uri> {
        let url = request.url().as_str();
        let is_own = url.starts_with(&self.root) && request.method() != Method::CONNECT;
        is_own.then(|| url[self.root.len() - 1..].parse().ok())?
    }

    pub(super) async fn send(&self, target: Uri, mut parts: reqwest::Request) -> Result<Answer, Unanswered> {
        let mut request = Request::new(parts.body_mut().take().unwrap_or_default());
        (*request.method_mut(), *request.uri_mut()) = (parts.method().clone(), target);
        *request.headers_mut() = std::mem::take(parts.headers_mut());
        request.headers_mut().entry(ACCEPT).or_insert(const { HeaderValue::from_static("*/*") });
        read(self.exchange(request).await?).await
    }

    async fn exchange(&self, mut request: Request<Body>) -> Result<Response<Incoming>, Unanswered> {
        request.headers_mut().entry(HOST).or_insert_with(|| self.host.clone());
        loop {
            let (mut connection, is_reused) = tokio::select! {
                biased;
                Some(connection) = self.reuse() => (connection, true),
                // Boxed, since its state is large and rarely needed.
                connection = async { Box::pin(self.connect()).await } => (connection?, false),
            };
            match connection.try_send_request(request).await {
                Ok(response) => {
                    *self.idle.lock() = Some((connection, time::now()));
                    return Ok(response);
                }
                // hyper returns a request only if the connection closed before any of it was written.
                Err(mut error) => match error.take_message().filter(|_| is_reused) {
                    Some(unwritten) => request = unwritten,
                    None => return Err(Unanswered::new(false, &error.into_error())),
                },
            }
        }
    }

    /// The last connection, once it can take a request. That may be never, if the server has responded
    /// without reading the whole of the previous one.
    async fn reuse(&self) -> Option<SendRequest<Body>> {
        let idle = self.idle.lock().take();
        let (mut connection, _) = idle.filter(|(_, since)| time::now() <= since + LONGEST_IDLE_NS)?;
        connection.ready().await.ok().map(|()| connection)
    }

    async fn connect(&self) -> Result<SendRequest<Body>, Unanswered> {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        let stream = connector.oneshot(self.address.clone()).await;
        let stream = stream.map_err(|error| Unanswered::new(true, &error))?;
        let mut builder = Builder::new();
        builder.max_headers(MOST_HEADERS).allow_obsolete_multiline_headers_in_responses(true);
        let opened = builder.handshake(stream).await;
        let (connection, driver) = opened.map_err(|error| Unanswered::new(true, &error))?;
        // Its errors also reach the request that they concern.
        tokio::spawn(driver);
        Ok(connection)
    }
}
