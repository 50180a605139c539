//! HTTP, as far as a client of a system under test needs it.
//!
//! ```text
//! not connected ─▶ Unsent                       it did not happen
//! no answer, or half of one ─▶ Unclear        it may have happened
//! ```

use super::tls::{NO_TRUST, explain};
use bytes::Bytes;
use http::{
    HeaderMap, Request, StatusCode,
    header::{CONTENT_ENCODING, CONTENT_LENGTH, LOCATION, TRANSFER_ENCODING},
};
use reqwest::{Response, redirect, retry};
use rustls::ClientConfig;

/// In bytes. A longer answer is none.
const LONGEST_ANSWER: usize = 16 << 20;
/// A response with more is refused. The usual limit of 100 is too low for a site with many cookies.
const MOST_HEADERS: usize = 1000;

/// Connections that one client keeps.
#[derive(Clone)]
pub(crate) struct Http(reqwest::Client);

/// Why there is no answer.
pub(crate) enum Unanswered {
    /// The request never left.
    Unsent(String),
    /// The request may have arrived.
    Unclear(String),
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
        let builder = reqwest::Client::builder()
            .redirect(redirect::Policy::none())
            .retry(retry::never())
            .no_proxy()
            .http1_only()
            .http1_max_headers(MOST_HEADERS)
            .tcp_keepalive(None)
            .tcp_keepalive_interval(None)
            .tcp_keepalive_retries(None)
            .https_only(tls.is_some())
            .tls_backend_preconfigured(tls.unwrap_or(&NO_TRUST).clone());
        #[cfg(target_os = "linux")]
        let builder = builder.tcp_user_timeout(None);
        builder.build().map(Http).map_err(|e| explain(&e))
    }

    /// Makes one request, whose answer goes on and on.
    pub(crate) async fn open(&self, request: Request<String>) -> Result<Response, Unanswered> {
        self.execute(converted(request)?).await
    }

    async fn execute(&self, request: reqwest::Request) -> Result<Response, Unanswered> {
        self.0.execute(request).await.map_err(|e| {
            let unsent = e.is_connect() || e.is_builder();
            let why = explain(&e.without_url());
            tracing::debug!(unsent, why, "HTTP request got no response");
            if unsent { Unanswered::Unsent(why) } else { Unanswered::Unclear(why) }
        })
    }

    /// Makes one request.
    pub(crate) async fn ask(&self, request: Request<String>) -> Result<Answer, Unanswered> {
        self.send(converted(request)?).await
    }

    /// [`Http::ask`] for a request whose URL is already parsed.
    pub(crate) async fn send(&self, request: reqwest::Request) -> Result<Answer, Unanswered> {
        let mut answer = self.execute(request).await?;
        let status = answer.status();
        let same = [StatusCode::TEMPORARY_REDIRECT, StatusCode::PERMANENT_REDIRECT].contains(&status);
        let location = answer.headers().get(LOCATION).and_then(|place| place.to_str().ok());
        let elsewhere = location.filter(|_| same).map(str::to_owned);
        let moved = location.filter(|_| matches!(status.as_u16(), 301 | 302)).map(str::to_owned);
        let headers = std::mem::take(answer.headers_mut());
        let encoding =
            headers.get(CONTENT_ENCODING).map(|e| String::from_utf8_lossy(e.as_bytes()).to_lowercase());
        let encoding = encoding.filter(|encoding| !["", "identity", "utf-8"].contains(&encoding.as_str()));
        let unframed = status != StatusCode::NO_CONTENT
            && !headers.contains_key(CONTENT_LENGTH)
            && !headers.contains_key(TRANSFER_ENCODING);
        let mut body = Vec::new();
        while let Some(chunk) = answer.chunk().await.map_err(|e| Unanswered::Unclear(explain(&e)))? {
            if body.len() + chunk.len() > LONGEST_ANSWER {
                return Err(Unanswered::Unclear(
                    "the response exceeds the length limit of 16 MiB".to_owned(),
                ));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(Answer { status, headers, body: body.into(), elsewhere, moved, encoding, unframed })
    }
}

#[cfg(test)]
mod tests {
    use super::{super::mock::Mock, *};

    #[tokio::test]
    async fn a_request_is_sent_at_most_once() {
        let server = Mock::start(|request, _| {
            let (status, length) = match request.split(' ').nth(1)? {
                "/close" => return None,
                "/redirect" => (307, 0),
                "/busy" => (503, 0),
                "/huge" => (200, LONGEST_ANSWER + 1),
                _ => (200, 0),
            };
            let body = "x".repeat(length);
            Some(
                format!("HTTP/1.1 {status} X\r\nLocation: /other\r\nContent-Length: {length}\r\n\r\n{body}")
                    .into(),
            )
        })
        .await;
        let http = Http::new(None).unwrap();
        // `/close` is a GET on a reused connection, which many clients repeat.
        for (path, expected) in [
            ("/slow", Some(200)),
            ("/redirect", Some(307)),
            ("/busy", Some(503)),
            ("/close", None),
            ("/huge", None),
        ] {
            let request = Request::get(format!("http://{}{path}", server.address)).body(String::new());
            let status = match http.ask(request.unwrap()).await {
                Ok(answer) => Some(answer.status.as_u16()),
                Err(Unanswered::Unclear(_)) => None,
                Err(Unanswered::Unsent(why)) => panic!("{path} was sent: {why}"),
            };
            assert_eq!((status, server.counts(path).iter().sum()), (expected, 1_usize), "{path}");
        }
        assert_eq!(server.counts("GET").iter().sum::<usize>(), 5);
    }

    #[tokio::test]
    async fn a_tls_client_sends_nothing_to_a_plaintext_server() {
        let server = Mock::start(|_, _| Some("HTTP/1.1 400 X\r\n\r\n".into())).await;
        let http = Http::new(Some(&NO_TRUST)).unwrap();
        for scheme in ["http", "https"] {
            let request = Request::get(format!("{scheme}://{}/private", server.address)).body(String::new());
            assert!(matches!(http.ask(request.unwrap()).await, Err(Unanswered::Unsent(_))), "{scheme}");
        }
        assert_eq!(server.counts("/private"), [0]);
    }
}
