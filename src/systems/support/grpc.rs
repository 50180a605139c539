//! Unary gRPC calls with encoded messages. Each is sent at most once.

use super::{
    access::{Stream, connect},
    http::Unanswered,
    tls::explain,
};
use bytes::{Buf, BufMut, Bytes};
use http::{HeaderMap, Uri, uri::PathAndQuery};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use std::{
    error::Error,
    sync::Arc,
    task::{Context, Poll},
};
use tonic::{
    Code, Status,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    codegen::{BoxFuture, Service},
    metadata::MetadataMap,
    transport::{Channel, Endpoint},
};

/// In bytes, as for HTTP.
const LONGEST_MESSAGE: usize = 16 << 20;

/// How the statuses begin that tonic makes up for a broken response. They have no source to tell them by.
const MADE_UP: [&str; 6] = [
    "grpc-status header missing",
    "protocol error",
    "h2 protocol error",
    "Missing response message",
    "Unexpected EOF",
    "Error, decoded message length",
];

/// One connection, which the next call replaces if it is lost.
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
        let mut client = tonic::client::Grpc::new(self.0.clone()).max_decoding_message_size(LONGEST_MESSAGE);
        client.ready().await.map_err(|e| Unanswered::Unsent(explain(&e)))?;
        let request =
            tonic::Request::from_parts(MetadataMap::from_headers(metadata), Default::default(), message);
        let status = match client.unary(request, path, Encoded).await {
            Ok(response) => {
                let (metadata, message, _) = response.into_parts();
                return Ok(Reply {
                    code: Code::Ok,
                    error: String::new(),
                    metadata: metadata.into_headers(),
                    message,
                });
            }
            Err(status) => status,
        };
        let mut causes = std::iter::successors(status.source(), |error| (*error).source());
        if let Some(NotConnected(why)) = causes.find_map(|error| error.downcast_ref::<NotConnected>()) {
            return Err(Unanswered::Unsent(why.clone()));
        }
        // A lost connection is UNAVAILABLE too, and must not be taken for the server's refusal.
        if status.source().is_some() {
            return Err(Unanswered::Unclear(explain(&status)));
        }
        let error = status.message().to_owned();
        if MADE_UP.iter().any(|start| error.starts_with(start)) {
            return Err(Unanswered::Unclear(error));
        }
        let metadata = status.metadata().clone().into_headers();
        Ok(Reply { code: status.code(), error, metadata, message: Bytes::new() })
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
        Box::pin(async move { connect(tls.as_ref(), &address).await.map(TokioIo::new).map_err(NotConnected) })
    }
}

/// Passes messages through as bytes.
struct Encoded;

impl Codec for Encoded {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Encoded;
    type Decoder = Encoded;

    fn encoder(&mut self) -> Encoded {
        Encoded
    }

    fn decoder(&mut self) -> Encoded {
        Encoded
    }
}

impl Encoder for Encoded {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message);
        Ok(())
    }
}

impl Decoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
