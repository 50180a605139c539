//! HTTP, as far as a client of a system under test needs it.
//!
//! ```text
//! not connected ─▶ Unsent                       it did not happen
//! no answer, or half of one ─▶ Unclear        it may have happened
//! ```

use crate::systems::paxos_kv::grpc::root_cause;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper_util::{
    client::legacy::{self, connect::HttpConnector},
    rt::TokioExecutor,
};
use tonic::codegen::{
    Bytes,
    http::{
        Request, Response, StatusCode,
        header::{CONTENT_ENCODING, CONTENT_LENGTH, LOCATION, TRANSFER_ENCODING},
    },
};

/// In bytes. A longer answer is none.
const LONGEST_ANSWER: usize = 16 << 20;

/// Connections that one client keeps.
pub(crate) struct Http(legacy::Client<HttpConnector, Full<Bytes>>);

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
    pub(crate) body: Bytes,
    /// Where the request is to be made again, as it is.
    pub(crate) elsewhere: Option<String>,
    /// The `Location` of a 301 or 302, which is safe to follow for a GET only.
    pub(crate) moved: Option<String>,
    /// The `Content-Encoding`, unless it is `identity`.
    pub(crate) encoding: Option<String>,
    /// Whether the body ends with the connection, so that a truncated one looks complete.
    pub(crate) unframed: bool,
}

impl Http {
    pub(crate) fn new() -> Self {
        Http(legacy::Client::builder(TokioExecutor::new()).build_http())
    }

    /// Makes one request, whose answer goes on and on.
    pub(crate) async fn open(&self, request: Request<String>) -> Result<Response<Incoming>, Unanswered> {
        self.0.request(request.map(Full::from)).await.map_err(|e| {
            let unanswered = if e.is_connect() { Unanswered::Unsent } else { Unanswered::Unclear };
            unanswered(root_cause(&e))
        })
    }

    /// Makes one request.
    pub(crate) async fn ask(&self, request: Request<String>) -> Result<Answer, Unanswered> {
        let answer = self.open(request).await?;
        let status = answer.status();
        let same = [StatusCode::TEMPORARY_REDIRECT, StatusCode::PERMANENT_REDIRECT].contains(&status);
        let location = answer.headers().get(LOCATION).and_then(|place| place.to_str().ok());
        let elsewhere = location.filter(|_| same).map(str::to_owned);
        let moved = location.filter(|_| matches!(status.as_u16(), 301 | 302)).map(str::to_owned);
        let headers = answer.headers();
        let encoding =
            headers.get(CONTENT_ENCODING).map(|e| String::from_utf8_lossy(e.as_bytes()).to_lowercase());
        let encoding = encoding.filter(|encoding| !["", "identity", "utf-8"].contains(&encoding.as_str()));
        let unframed = status != StatusCode::NO_CONTENT
            && !headers.contains_key(CONTENT_LENGTH)
            && !headers.contains_key(TRANSFER_ENCODING);
        match Limited::new(answer.into_body(), LONGEST_ANSWER).collect().await {
            Ok(body) => Ok(Answer { status, body: body.to_bytes(), elsewhere, moved, encoding, unframed }),
            Err(e) => Err(Unanswered::Unclear(e.to_string())),
        }
    }
}
