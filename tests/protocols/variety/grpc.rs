//! A gRPC store for the example of the manual, in a style that a seed chooses.

use super::{assert_bug_is_found, assert_exit, assert_not_accused, choose, example, verdict};
use bytes::Bytes;
use flate2::{Compression, read::GzEncoder};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response};
use http_body_util::{BodyExt, Full};
use prost_reflect::{DescriptorPool, DynamicMessage, prost::Message};
use protox::file::{ChainFileResolver, File, FileResolver, GoogleFileResolver};
use serde_json::{Value as Json, json};
use std::{
    collections::HashMap,
    convert::Infallible,
    io::Read,
    sync::{Arc, Mutex},
    task::{Context, Poll},
    time::Duration,
};
use tokio::runtime::Runtime;
use tonic::{
    body::Body,
    codegen::{BoxFuture, Service},
    transport::{Server, server::TcpIncoming},
};

/// How a response says that the key is missing.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Missing {
    /// `found` is false, and `value` has its default.
    Flag,
    Optional,
    NotFound,
    Wrapper,
    EmptyText,
    /// `value` has its default, which no workload writes.
    Zero,
}

#[derive(Clone, Copy, Debug)]
struct Style {
    missing: Missing,
    gzip: bool,
    slow: bool,
    /// Whether it acknowledges some writes without keeping them.
    bug: bool,
}

pub(super) fn case(seed: u64) {
    use Missing::*;
    let missing = choose(seed, 0, [Flag, Optional, NotFound, Wrapper, EmptyText, Zero]);
    let style = Style {
        missing,
        gzip: choose(seed, 1, [false, true]),
        slow: choose(seed, 2, [false, true]),
        bug: false,
    };
    let (kind, value) = match missing {
        Flag => ("int64", "body.value if body.found"),
        Optional => ("optional int64", "body.value"),
        NotFound => ("int64", "body.value"),
        Wrapper => ("google.protobuf.Int64Value", "body.value.value"),
        EmptyText => ("string", "body.value|int"),
        Zero => ("int64", "body.value or none"),
    };
    let proto = format!(
        "syntax = 'proto3'; package kv; import 'google/protobuf/wrappers.proto';
         message Entry {{ int64 key = 1; {kind} value = 2; bool found = 3; }}
         service Store {{ rpc Get(Entry) returns (Entry); rpc Put(Entry) returns (Entry); }}"
    );
    let (case, mut example) =
        (format!("seed {seed}, {style:?}"), example("docs/reference/protocols.md", "kv.proto"));
    let runtime = Runtime::new().unwrap();
    let run = |example: &Json| verdict(example, &serve(&runtime, &proto, style), &proto, seed);
    assert_not_accused(run(&example), &case);
    example["system"]["read"]["value"] = value.into();
    assert_exit(0, run(&example), &case);
    let faulty = serve(&runtime, &proto, Style { bug: true, ..style });
    assert_bug_is_found(&example, &faulty, &proto, seed, &case);
}

struct Source(String);

impl FileResolver for Source {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        File::from_source(name, &self.0)
    }
}

fn serve(runtime: &Runtime, proto: &str, style: Style) -> String {
    let mut files = ChainFileResolver::new();
    files.add(GoogleFileResolver::new());
    files.add(Source(proto.to_owned()));
    let pool = protox::Compiler::with_file_resolver(files).open_file("kv.proto").unwrap().descriptor_pool();
    let _entered = runtime.enter();
    let incoming = TcpIncoming::bind("127.0.0.1:0".parse().unwrap()).unwrap().with_nodelay(Some(true));
    let address = incoming.local_addr().unwrap().to_string();
    runtime
        .spawn(Server::builder().serve_with_incoming(Store { pool, style, state: Arc::default() }, incoming));
    address
}

#[derive(Default)]
struct State {
    values: HashMap<String, Json>,
    writes: u64,
}

#[derive(Clone)]
struct Store {
    pool: DescriptorPool,
    style: Style,
    state: Arc<Mutex<State>>,
}

impl Store {
    /// The message of the response, or `None` for NOT_FOUND.
    fn execute(&self, writes: bool, message: &[u8]) -> Option<Vec<u8>> {
        let entry = self.pool.get_message_by_name("kv.Entry").unwrap();
        let request = serde_json::to_value(DynamicMessage::decode(entry.clone(), message).unwrap()).unwrap();
        let (key, mut state) = (request["key"].to_string(), self.state.lock().unwrap());
        state.writes += u64::from(writes);
        if writes && !(self.style.bug && state.writes.is_multiple_of(7)) {
            state.values.insert(key.clone(), request["value"].clone());
        }
        let response = match state.values.get(&key) {
            Some(value) => json!({"value": value, "found": true}),
            None if !writes && self.style.missing == Missing::NotFound => return None,
            None => json!({}),
        };
        Some(DynamicMessage::deserialize(entry, response).unwrap().encode_to_vec())
    }

    async fn respond(self, request: Request<Body>) -> Response<Body> {
        let writes = request.uri().path() == "/kv.Store/Put";
        let frame = request.into_body().collect().await.unwrap().to_bytes();
        let response = Response::builder().header("content-type", "application/grpc");
        let Some(mut message) = self.execute(writes, &frame[5..]) else {
            return response.header("grpc-status", "5").body(Body::empty()).unwrap();
        };
        if self.style.slow && writes {
            tokio::time::sleep(Duration::from_millis(30)).await;
        }
        if self.style.gzip {
            GzEncoder::new(&std::mem::take(&mut message)[..], Compression::fast())
                .read_to_end(&mut message)
                .unwrap();
        }
        let frame = [&[self.style.gzip.into()][..], &(message.len() as u32).to_be_bytes(), &message].concat();
        let trailers = HeaderMap::from_iter([(HeaderName::from_static("grpc-status"), HeaderValue::from(0))]);
        let body = Full::new(Bytes::from(frame)).with_trailers(std::future::ready(Some(Ok(trailers))));
        response
            .header("grpc-encoding", if self.style.gzip { "gzip" } else { "identity" })
            .body(Body::new(body))
            .unwrap()
    }
}

impl Service<Request<Body>> for Store {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Response<Body>, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let response = self.clone().respond(request);
        Box::pin(async { Ok(response.await) })
    }
}
