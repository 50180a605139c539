//! The HTTP interface: the same commands as over gRPC, but as JSON, for `curl` and for testers.
//!
//! ```text
//! curl -X PUT -d 2 localhost:8001/v1/kv/a       {"result":{"done":true},"served":{…}}
//! curl 'localhost:8001/v1/kv/a?mode=log'        {"result":{"value":"1"},"served":{…}}
//! ```
//!
//! Values are JSON strings. Bytes that are not UTF-8 (written over gRPC) are shown with
//! replacements.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::State;
use axum::http::{Method, StatusCode, Uri, header::CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use percent_encoding::percent_decode_str;
use prost::bytes::Bytes;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::core::{Command, Failure, Member, Op, Output, ReadMode, Reply, Served, Terms};
use crate::observe;
use crate::proto::v1::ObserveRequest;
use crate::server::Handle;

/// In bytes. A longer request is refused.
const LONGEST_REQUEST: usize = 2 << 20;

/// Why a request has no answer: it is refused.
struct Refusal(StatusCode, String);

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        text(self.0, self.1 + "\n")
    }
}

/// The routes of a node.
///
/// ```text
/// curl -d '{"op":{"put":{"key":"a","value":"1"}}}' localhost:8001/v1/execute
///   {"result":{"done":true},"served":{"path":"1-rtt","slot":7,…}}
/// curl localhost:8001/v1/members                {"config":0,"members":{"1":"127.0.0.1:7001",…}}
/// curl -d '{"members":{"1":"127.0.0.1:7001",…}}' localhost:8001/v1/members
/// curl localhost:8001/status                    {"node":1,"role":"leader",…}
/// curl localhost:8001/state                     {"node":1,"incarnation":3,"storage":"5f…","told":{"round":2,"node":1},…}
/// curl 'localhost:8001/log?from=5&limit=20'     {"first":1,"last":9,"slots":[{"slot":5,"chosen":true,…},…]}
/// curl localhost:8001/metrics                   paxos_kv_commits_total{path="1-rtt",entry="direct"} 412 …
/// curl localhost:8001/health                    ok
/// ```
pub(crate) fn router(node: Handle) -> Router {
    Router::new()
        .route("/v1/kv/{key}", get(read).put(write))
        .route("/v1/execute", post(execute))
        .route(
            "/v1/members",
            get(async |State(node)| json(StatusCode::OK, &members(&node))).post(reconfigure),
        )
        .route("/status", get(async |State(node)| json(StatusCode::OK, &status(&node))))
        .route(
            "/state",
            get(async |node: State<Handle>| json(StatusCode::OK, &observe::state(&node.status()))),
        )
        .route("/log", get(log))
        .route("/metrics", get(async |node: State<Handle>| text(StatusCode::OK, node.metrics())))
        .route("/health", get(async || text(StatusCode::OK, "ok\n".to_owned())))
        .method_not_allowed_fallback(unrouted)
        .fallback(unrouted)
        .with_state(node)
}

async fn unrouted(method: Method, uri: Uri) -> Refusal {
    let path = uri.path();
    match method {
        Method::GET | Method::HEAD | Method::PUT => {
            Refusal(StatusCode::NOT_FOUND, format!("there is no {path}"))
        }
        _ => Refusal(StatusCode::METHOD_NOT_ALLOWED, format!("{method} is not for {path}")),
    }
}

fn parse<T, E: ToString>(parsed: Result<T, E>) -> Result<T, Refusal> {
    parsed.map_err(|e| Refusal(StatusCode::BAD_REQUEST, e.to_string()))
}

async fn bytes(body: Body) -> Result<Bytes, Refusal> {
    to_bytes(body, LONGEST_REQUEST).await.map_err(|e| Refusal(StatusCode::PAYLOAD_TOO_LARGE, e.to_string()))
}

/// Unlike axum's `Json`, accepts any content type, as `curl -d` needs.
async fn from_json<T: DeserializeOwned>(body: Body) -> Result<T, Refusal> {
    parse(serde_json::from_slice(&bytes(body).await?))
}

fn query<T: DeserializeOwned>(uri: &Uri) -> Result<T, Refusal> {
    parse(serde_urlencoded::from_str(uri.query().unwrap_or_default()))
}

/// The key that a path names.
fn key(uri: &Uri) -> Result<String, Refusal> {
    let key = uri.path().rsplit('/').next().unwrap_or_default();
    Ok(parse(percent_decode_str(key).decode_utf8())?.into_owned())
}

fn text(status: StatusCode, body: String) -> Response {
    (status, [(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], body).into_response()
}

fn json(status: StatusCode, body: &Value) -> Response {
    (status, axum::Json(body)).into_response()
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonCommand {
    #[serde(default)]
    client_id: u64,
    #[serde(default)]
    seq: u64,
    op: JsonOp,
    #[serde(default)]
    deadline_ms: u64,
    #[serde(default)]
    no_forward: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum JsonOp {
    Get {
        key: String,
        #[serde(default)]
        mode: JsonMode,
    },
    Put {
        key: String,
        value: String,
    },
    Cas {
        key: String,
        #[serde(default)]
        expected: Option<String>,
        new: String,
    },
    Append {
        key: String,
        value: String,
    },
    Delete {
        key: String,
    },
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum JsonMode {
    #[default]
    Lease,
    Log,
    ReadIndex,
    Quorum,
    Stale,
}

impl JsonMode {
    fn mode(self) -> ReadMode {
        match self {
            JsonMode::Lease => ReadMode::Lease,
            JsonMode::Log => ReadMode::Log,
            JsonMode::Stale => ReadMode::Stale,
            JsonMode::ReadIndex => ReadMode::ReadIndex,
            JsonMode::Quorum => ReadMode::Quorum,
        }
    }
}

#[derive(Default, Deserialize)]
struct ReadQuery {
    #[serde(default)]
    mode: JsonMode,
}

async fn execute(node: State<Handle>, body: Body) -> Result<Response, Refusal> {
    let body: JsonCommand = from_json(body).await?;
    let op = match body.op {
        JsonOp::Get { key, mode } => Op::Get { key, mode: mode.mode() },
        JsonOp::Put { key, value } => Op::Put { key, value: value.into() },
        JsonOp::Cas { key, expected, new } => {
            Op::Cas { key, expected: expected.map(Bytes::from), new: new.into() }
        }
        JsonOp::Append { key, value } => Op::Append { key, value: value.into() },
        JsonOp::Delete { key } => Op::Delete { key },
    };
    let command = Command { client: body.client_id, seq: body.seq, op };
    let deadline = (body.deadline_ms > 0).then(|| Duration::from_millis(body.deadline_ms));
    let terms = Terms { deadline, no_forward: body.no_forward, ..Terms::default() };
    Ok(replied(node.execute(command, terms).await))
}

async fn read(node: State<Handle>, uri: Uri) -> Result<Response, Refusal> {
    let op = Op::Get { key: key(&uri)?, mode: query::<ReadQuery>(&uri)?.mode.mode() };
    Ok(replied(node.execute(Command { client: 0, seq: 0, op }, Terms::default()).await))
}

async fn write(node: State<Handle>, uri: Uri, body: Body) -> Result<Response, Refusal> {
    let op = Op::Put { value: bytes(body).await?, key: key(&uri)? };
    Ok(replied(node.execute(Command { client: 0, seq: 0, op }, Terms::default()).await))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonMembers {
    members: BTreeMap<u32, String>,
    #[serde(default)]
    config: Option<u64>,
    #[serde(default)]
    deadline_ms: u64,
}

async fn reconfigure(node: State<Handle>, body: Body) -> Result<Response, Refusal> {
    let body: JsonMembers = from_json(body).await?;
    let member = |(node, address)| (node, Member { address, born: 0 });
    let deadline = (body.deadline_ms > 0).then(|| Duration::from_millis(body.deadline_ms));
    Ok(replied(node.reconfigure(body.config, body.members.into_iter().map(member).collect(), deadline).await))
}

fn members(node: &Handle) -> Value {
    let s = node.status();
    json!({"config": s.config, "members": addresses(&s)})
}

fn addresses(status: &crate::proto::v1::StatusReply) -> Value {
    status.members.iter().map(|member| (member.node.to_string(), json!(member.address))).collect()
}

fn status(node: &Handle) -> Value {
    let s = node.status();
    let ballot = |b: Option<crate::proto::v1::Ballot>| b.map(|b| json!({"round": b.round, "node": b.node}));
    json!({
        "node": s.node, "role": s.role, "promised": ballot(s.promised), "leading": ballot(s.leading),
        "leader": s.leader, "commit_index": s.commit_index, "applied_index": s.applied_index,
        "last_slot": s.last_slot, "lease_left_ms": s.lease_left_ms, "protocol": s.protocol, "fsync": s.fsync,
        "config": s.config, "members": addresses(&s),
        "elections_won": s.elections_won, "preempted": s.preempted, "bugs": s.bugs, "applied_hash": format!("{:016x}", s.applied_hash),
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LogQuery {
    #[serde(default)]
    from: u64,
    #[serde(default = "some")]
    limit: u32,
}

fn some() -> u32 {
    100
}

async fn log(node: State<Handle>, uri: Uri) -> Result<Response, Refusal> {
    let query: LogQuery = query(&uri)?;
    let wanted = ObserveRequest {
        from: query.from,
        limit: query.limit,
        checkpoints_after: query.from.saturating_sub(1),
    };
    match node.observe(wanted).await {
        Some(seen) => Ok(json(StatusCode::OK, &observe::log(&seen))),
        None => Err(Refusal(StatusCode::SERVICE_UNAVAILABLE, "the node is stopping".to_owned())),
    }
}

fn value(bytes: Option<Bytes>) -> Value {
    bytes.map_or(Value::Null, |bytes| String::from_utf8_lossy(&bytes).into())
}

fn served(served: &Served) -> Value {
    json!({
        "path": served.path.name(), "forwarded": served.forwarded, "slot": served.slot,
        "ballot": {"round": served.ballot.round, "node": served.ballot.node}, "node": served.node,
        "queue_ns": served.queue.as_nanos() as u64, "commit_ns": served.commit.as_nanos() as u64,
        "phase1_ns": served.phase1.as_nanos() as u64,
        "fsync_ns": served.fsync.as_nanos() as u64, "apply_ns": served.apply.as_nanos() as u64,
        "rounds": served.rounds,
    })
}

/// The response to a command. An error is
/// `{"error":{"code":"UNKNOWN","message":"…","leader_hint":2},"served":{…}}` with a matching HTTP
/// status. Only 504 UNKNOWN leaves open whether the command was, or will be, applied.
fn replied(reply: Reply) -> Response {
    let served = served(&reply.served);
    let (status, code, message) = match reply.result {
        Ok(output) => {
            let result = match output {
                Output::Value(found) => json!({"value": value(found)}),
                Output::Cas { swapped, found } => json!({"swapped": swapped, "found": value(found)}),
                Output::Txn { done, found } => {
                    json!({"done": done, "found": found.into_iter().map(value).collect::<Vec<_>>()})
                }
                Output::Voted(_) | Output::Done => json!({"done": true}),
            };
            return json(StatusCode::OK, &json!({"result": result, "served": served}));
        }
        Err(Failure::NotLeader) => (
            StatusCode::SERVICE_UNAVAILABLE,
            "NOT_LEADER",
            "this node does not lead and did not forward".to_owned(),
        ),
        Err(Failure::Invalid(why)) => (StatusCode::BAD_REQUEST, "INVALID", why),
        Err(Failure::Overloaded(why)) => (StatusCode::TOO_MANY_REQUESTS, "OVERLOADED", why.to_owned()),
        Err(Failure::Unknown(why)) => (StatusCode::GATEWAY_TIMEOUT, "UNKNOWN", why.to_owned()),
        Err(Failure::StaleSeq) => {
            (StatusCode::CONFLICT, "STALE_SEQ", "a newer command of this client was applied".to_owned())
        }
    };
    let error = json!({"code": code, "message": message, "leader_hint": reply.leader_hint});
    json(status, &json!({"error": error, "served": served}))
}
