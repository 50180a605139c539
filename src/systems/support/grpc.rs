//! Unary gRPC calls with encoded messages. Each is sent at most once.
//!
//! Only the connection is tonic's. Its client reports its own errors as statuses, and a test could not
//! tell those from a server's refusal, so responses are read here.

use super::{
    access::{Stream, connect},
    http::Unanswered,
    tls::explain,
};
use bytes::Bytes;
use flate2::read::{MultiGzDecoder, ZlibDecoder};
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, Uri, Version, uri::PathAndQuery};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper_util::rt::TokioIo;
use percent_encoding::percent_decode;
use rustls::ClientConfig;
use std::{
    error::Error,
    future::poll_fn,
    io::Read,
    sync::Arc,
    task::{Context, Poll},
};
use tonic::{
    Code,
    body::Body,
    codegen::{BoxFuture, Service},
    transport::{Channel, Endpoint},
};

/// In bytes, as for HTTP.
const LONGEST_MESSAGE: usize = 16 << 20;
const TOO_LONG: &str = "the response exceeds the length limit of 16 MiB";
/// The bytes before a message: whether it is compressed, and its length.
const PREFIX: usize = 5;
const STATUS: &str = "grpc-status";

/// One connection, which the next call replaces if it is lost.
#[derive(Clone)]
pub(crate) struct Grpc(Channel);

/// What the server has responded.
pub(crate) struct Reply {
    pub(crate) code: Code,
    /// The message of a status other than OK.
    pub(crate) error: String,
    /// Headers and trailers.
    pub(crate) metadata: HeaderMap,
    pub(crate) message: Bytes,
}

impl Grpc {
    /// `tls` must offer `h2` by ALPN.
    pub(crate) fn new(address: &str, tls: Option<Arc<ClientConfig>>) -> Result<Self, String> {
        let scheme = if tls.is_some() { "https" } else { "http" };
        let origin = format!("{scheme}://{address}").parse::<Uri>().map_err(|e| format!("{address}: {e}"))?;
        // The connector does the TLS, which tonic would attempt for an https endpoint.
        let endpoint = Endpoint::from_static("http://node").origin(origin);
        Ok(Grpc(endpoint.connect_with_connector_lazy(Connector { address: address.to_owned(), tls })))
    }

    /// `path` is `/package.Service/Method`.
    pub(crate) async fn call(
        &self,
        path: String,
        metadata: HeaderMap,
        message: Vec<u8>,
    ) -> Result<Reply, Unanswered> {
        let path = PathAndQuery::try_from(path).map_err(|e| Unanswered::Unsent(explain(&e)))?;
        let frame = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
        let mut request = Request::new(Body::new(Full::new(Bytes::from(frame))));
        (*request.method_mut(), *request.uri_mut(), *request.version_mut()) =
            (Method::POST, path.into(), Version::HTTP_2);
        *request.headers_mut() = metadata;
        for (name, value) in [
            ("te", "trailers"),
            ("content-type", "application/grpc"),
            ("grpc-accept-encoding", "gzip,deflate"),
        ] {
            request.headers_mut().insert(name, HeaderValue::from_static(value));
        }
        let mut channel = self.0.clone();
        poll_fn(|context| channel.poll_ready(context)).await.map_err(|e| Unanswered::Unsent(explain(&e)))?;
        let (mut head, body) = channel.call(request).await.map_err(|error| unanswered(&error))?.into_parts();
        let mut frame = Bytes::new();
        // An error may come as headers alone.
        if !head.headers.contains_key(STATUS) {
            let rest = Limited::new(body, LONGEST_MESSAGE + PREFIX).collect().await;
            let rest = rest.map_err(|error| match error.is::<LengthLimitError>() {
                true => Unanswered::Unclear(TOO_LONG.to_owned()),
                false => Unanswered::Unclear(explain(&*error)),
            })?;
            head.headers.extend(rest.trailers().cloned().unwrap_or_default());
            frame = rest.to_bytes();
        }
        reply(head.status, head.headers, frame).map_err(Unanswered::Unclear)
    }
}

fn unanswered(error: &(dyn Error + 'static)) -> Unanswered {
    let mut causes = std::iter::successors(Some(error), |error| (*error).source());
    match causes.find_map(|error| error.downcast_ref::<NotConnected>()) {
        Some(NotConnected(why)) => Unanswered::Unsent(why.clone()),
        None => Unanswered::Unclear(explain(error)),
    }
}

/// What a whole response says. `metadata` has its headers and trailers.
fn reply(http: StatusCode, mut metadata: HeaderMap, frame: Bytes) -> Result<Reply, String> {
    let status =
        metadata.remove(STATUS).ok_or_else(|| format!("the response has no gRPC status (HTTP {http})"))?;
    let number = status.to_str().ok().and_then(|number| number.parse::<u8>().ok());
    let code = Code::from_i32(number.ok_or_else(|| format!("{status:?} is not a gRPC status"))?.into());
    let text = |text: HeaderValue| percent_decode(text.as_bytes()).decode_utf8_lossy().into_owned();
    let error = metadata.remove("grpc-message").map(text).unwrap_or_default();
    let message = if code == Code::Ok { message(frame, &metadata)? } else { Bytes::new() };
    Ok(Reply { code, error, metadata, message })
}

/// The one message of a response body, decompressed.
fn message(frame: Bytes, metadata: &HeaderMap) -> Result<Bytes, String> {
    let Some(([compressed, length @ ..], message)) = frame.split_first_chunk::<PREFIX>() else {
        return Err("the response has no message".to_owned());
    };
    if u32::from_be_bytes(*length) as usize != message.len() {
        return Err("the response is not exactly one message".to_owned());
    }
    let decoder: Box<dyn Read> = match (compressed, metadata.get("grpc-encoding")) {
        (0, _) => return Ok(frame.slice(PREFIX..)),
        (1, Some(encoding)) if encoding == "gzip" => Box::new(MultiGzDecoder::new(message)),
        (1, Some(encoding)) if encoding == "deflate" => Box::new(ZlibDecoder::new(message)),
        (_, encoding) => {
            return Err(format!("the response is compressed by an unsupported method: {encoding:?}"));
        }
    };
    let mut plain = Vec::new();
    match decoder.take(LONGEST_MESSAGE as u64 + 1).read_to_end(&mut plain) {
        Ok(..=LONGEST_MESSAGE) => Ok(plain.into()),
        Ok(_) => Err(TOO_LONG.to_owned()),
        Err(error) => Err(format!("the response cannot be decompressed: {error}")),
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct NotConnected(String);

#[derive(Clone)]
struct Connector {
    address: String,
    tls: Option<Arc<ClientConfig>>,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn Stream>>;
    type Error = NotConnected;
    type Future = BoxFuture<Self::Response, NotConnected>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), NotConnected>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let Connector { address, tls } = self.clone();
        Box::pin(async move {
            connect(tls.as_ref(), &address).await.map(TokioIo::new).map_err(|why| NotConnected(why.message))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::{Compression, read::GzEncoder};

    /// `None` if the outcome is unknown.
    fn read(
        headers: &[(&'static str, &str)],
        compressed: u8,
        message: &[u8],
    ) -> Option<(Code, String, Bytes)> {
        let headers =
            headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
        let frame = [&[compressed][..], &(message.len() as u32).to_be_bytes(), message].concat();
        reply(StatusCode::OK, headers, frame.into())
            .ok()
            .map(|reply| (reply.code, reply.error, reply.message))
    }

    #[test]
    fn only_the_server_gives_a_status() {
        let zip = |plain: &[u8]| {
            let mut zipped = Vec::new();
            GzEncoder::new(plain, Compression::fast()).read_to_end(&mut zipped).unwrap();
            zipped
        };
        let (ok, gzip) = ((STATUS, "0"), ("grpc-encoding", "gzip"));
        assert_eq!(read(&[ok, gzip], 1, &zip(b"m")), Some((Code::Ok, String::new(), "m".into())));
        assert_eq!(read(&[ok, gzip], 0, b"m"), Some((Code::Ok, String::new(), "m".into())));
        let refusal =
            [(STATUS, "13"), ("grpc-message", "protocol error%20%ff"), ("grpc-status-details-bin", "!")];
        assert_eq!(
            read(&refusal, 0, b""),
            Some((Code::Internal, "protocol error \u{fffd}".to_owned(), "".into()))
        );
        assert_eq!(read(&[ok, ("grpc-encoding", "snappy")], 1, b"m"), None);
        assert_eq!(read(&[ok, gzip], 1, b"m"), None);
        assert_eq!(read(&[ok, gzip], 1, &zip(&vec![0; LONGEST_MESSAGE + 1])), None);
        assert_eq!(read(&[], 0, b"m"), None);
        assert_eq!(read(&[(STATUS, "fine")], 0, b"m"), None);
    }
}
