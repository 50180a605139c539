//! HTTP, as far as a client of a system under test needs it.
//!
//! ```text
//! not connected ─▶ Unsent                       it did not happen
//! no answer, or half of one ─▶ Unclear        it may have happened
//! ```

mod home;

use super::tls::{NO_TRUST, explain};
use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use home::Home;
use http::{
    HeaderMap, Request, StatusCode,
    header::{CONTENT_ENCODING, CONTENT_LENGTH, LOCATION, TRANSFER_ENCODING},
};
use http_body_util::BodyExt;
use hyper::body::Body;
use reqwest::{Response, Url, redirect, retry};
use rustls::ClientConfig;
use std::{error::Error, io::Read, pin::pin, sync::Arc};
use tower::BoxError;

/// In bytes. A longer answer is none.
const LONGEST_ANSWER: usize = 16 << 20;
/// A response with more is refused. The usual limit of 100 is too low for a site with many cookies.
const MOST_HEADERS: usize = 1000;

/// Connections that one client keeps.
#[derive(Clone)]
pub(crate) struct Http {
    client: reqwest::Client,
    home: Option<Arc<Home>>,
}

/// Why there is no answer.
pub(crate) enum Unanswered {
    /// The request never left.
    Unsent(String),
    /// The request may have arrived.
    Unclear(String),
}

impl Unanswered {
    fn new(unsent: bool, error: &(dyn Error + 'static)) -> Self {
        let why = explain(error);
        tracing::debug!(unsent, why, "HTTP request got no response");
        if unsent { Unanswered::Unsent(why) } else { Unanswered::Unclear(why) }
    }
}

/// An answer.
pub(crate) struct Answer {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    /// Where the request is to be made again, as it is.
    pub(crate) elsewhere: Option<String>,
    /// The `Location` of a 301 or 302, which is safe to follow for a GET only.
    pub(crate) moved: Option<String>,
    /// The `Content-Encoding`, unless it is `identity` or was decoded.
    pub(crate) encoding: Option<String>,
    /// Whether the body ends with the connection, so that a truncated one looks complete.
    pub(crate) unframed: bool,
}

fn converted(request: Request<String>) -> Result<reqwest::Request, Unanswered> {
    request.try_into().map_err(|e| Unanswered::Unsent(explain(&e)))
}

impl Http {
    /// A client that sends each request at most once, straight to the host of its URL, and leaves
    /// timeouts to the caller. With `tls` it refuses plain HTTP.
    pub(crate) fn new(tls: Option<&ClientConfig>) -> Result<Self, String> {
        Http::with_home(tls, None)
    }

    /// [`Http::new`] for a client that sends one request at a time, mostly to the server of this URL.
    pub(crate) fn with_home(tls: Option<&ClientConfig>, home: Option<&Url>) -> Result<Self, String> {
        let home = home.filter(|_| tls.is_none()).and_then(Home::new).map(Arc::new);
        let builder = reqwest::Client::builder()
            .redirect(redirect::Policy::none())
            .retry(retry::never().max_retries_per_request(0))
            .no_proxy()
            .http1_only()
            .http1_max_headers(MOST_HEADERS)
            .http1_allow_obsolete_multiline_headers_in_responses(true)
            .tcp_keepalive(None)
            .tcp_keepalive_interval(None)
            .tcp_keepalive_retries(None)
            .https_only(tls.is_some())
            .tls_backend_preconfigured(tls.unwrap_or(&NO_TRUST).clone());
        #[cfg(target_os = "linux")]
        let builder = builder.tcp_user_timeout(None);
        builder.build().map(|client| Http { client, home }).map_err(|e| explain(&e))
    }

    /// Makes one request, whose answer goes on and on.
    pub(crate) async fn open(&self, request: Request<String>) -> Result<Response, Unanswered> {
        self.execute(converted(request)?).await
    }

    async fn execute(&self, request: reqwest::Request) -> Result<Response, Unanswered> {
        self.client.execute(request).await.map_err(|e| {
            let unsent = e.is_connect() || e.is_builder();
            Unanswered::new(unsent, &e.without_url())
        })
    }

    /// Makes one request.
    pub(crate) async fn ask(&self, request: Request<String>) -> Result<Answer, Unanswered> {
        self.send(converted(request)?).await
    }

    /// [`Http::ask`] for a request whose URL is already parsed.
    pub(crate) async fn send(&self, request: reqwest::Request) -> Result<Answer, Unanswered> {
        match self.home.as_ref().and_then(|home| Some((home, home.target(&request)?))) {
            Some((home, target)) => home.send(target, request).await,
            None => read(http::Response::from(self.execute(request).await?)).await,
        }
    }
}

/// Reads a response to its end.
async fn read<B>(mut answer: http::Response<B>) -> Result<Answer, Unanswered>
where
    B: Body<Data = Bytes, Error: Into<BoxError>>,
{
    let status = answer.status();
    let same = [StatusCode::TEMPORARY_REDIRECT, StatusCode::PERMANENT_REDIRECT].contains(&status);
    let location = answer.headers().get(LOCATION).and_then(|place| place.to_str().ok());
    let elsewhere = location.filter(|_| same).map(str::to_owned);
    let moved = location.filter(|_| matches!(status.as_u16(), 301 | 302)).map(str::to_owned);
    let mut headers = std::mem::take(answer.headers_mut());
    let encoding =
        headers.get(CONTENT_ENCODING).map(|e| String::from_utf8_lossy(e.as_bytes()).to_lowercase());
    let mut encoding = encoding.filter(|encoding| !["", "identity", "utf-8"].contains(&encoding.as_str()));
    let unframed = status != StatusCode::NO_CONTENT
        && !headers.contains_key(CONTENT_LENGTH)
        && !headers.contains_key(TRANSFER_ENCODING);
    let (mut frames, mut body) = (pin!(answer.into_body()), Vec::new());
    while let Some(frame) = frames.frame().await {
        let frame = frame.map_err(|e| Unanswered::Unclear(explain(&*e.into())))?;
        let Some(chunk) = frame.data_ref() else { continue };
        if body.len() + chunk.len() > LONGEST_ANSWER {
            return Err(too_long().of_status(status));
        }
        body.extend_from_slice(chunk);
    }
    if encoding.take_if(|encoding| ["gzip", "x-gzip"].contains(&encoding.as_str())).is_some() {
        crate::adapter::exchange::describe(unframed, false);
        body = gunzip(&body).map_err(|it| it.of_status(status))?;
        headers.remove(CONTENT_ENCODING);
        headers.remove(CONTENT_LENGTH);
    }
    Ok(Answer { status, headers, body: body.into(), elsewhere, moved, encoding, unframed })
}

impl Unanswered {
    /// Notes a body that cannot be read, if it belongs to a success.
    fn of_status(self, status: StatusCode) -> Unanswered {
        match self {
            Unanswered::Unclear(why) if status.is_success() => {
                Unanswered::Unclear(crate::adapter::exchange::uninterpretable(why))
            }
            other => other,
        }
    }
}

/// Decodes all members of a gzip body. The decoder of reqwest would stop after the first.
fn gunzip(body: &[u8]) -> Result<Vec<u8>, Unanswered> {
    let mut plain = Vec::new();
    if !body.is_empty() {
        let mut decoder = MultiGzDecoder::new(body).take(LONGEST_ANSWER as u64 + 1);
        decoder
            .read_to_end(&mut plain)
            .map_err(|error| Unanswered::Unclear(format!("invalid gzip: {error}")))?;
    }
    if plain.len() > LONGEST_ANSWER { Err(too_long()) } else { Ok(plain) }
}

fn too_long() -> Unanswered {
    Unanswered::Unclear("the response exceeds the length limit of 16 MiB".to_owned())
}

#[cfg(test)]
mod tests;
