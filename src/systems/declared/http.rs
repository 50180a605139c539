//! The clients of a system `http`: one request an operation.
//!
//! ```text
//! operation ─ templates ─▶ request ─▶ answer ─ ok? ─▶ value, swapped, found ─▶ Ok
//!                                             ─ fail? ─▶ Fail          neither ─▶ Info
//! ```

use super::{Declared, DeclaredAdapter, Request, Trace, template::known, words};
use crate::{
    adapter::{Node, Session},
    systems::http::{Answer, Http, Unanswered},
};
use async_trait::async_trait;
use checkers::{Op, jsonl};
use minijinja::{Value, value::merge_maps};
use serde_json::{Map, Value as Json, json};
use std::sync::Arc;
use tonic::codegen::http::Request as HttpRequest;
use workloads::{Client, Outcome};

/// A request that is sent on more often goes in circles.
const MOST_REDIRECTS: usize = 5;

/// Asks one node.
pub(super) struct Question {
    http: Http,
    spec: Arc<Declared>,
    node: Node,
    address: String,
    /// What templates know of the nodes: the same for all requests.
    nodes: Value,
    trace: Option<Trace>,
}

/// Why there is nothing to compute with.
pub(super) enum Unclear {
    /// It did not happen.
    Fail(String),
    /// It may have happened.
    Info(String),
}

impl Question {
    pub(super) fn new(adapter: &DeclaredAdapter, node: &Node) -> Self {
        Question {
            http: Http::new(),
            spec: adapter.spec.clone(),
            node: node.clone(),
            address: adapter.address(node),
            nodes: adapter.spec.scope(node, &adapter.run, json!({})),
            trace: adapter.trace.clone(),
        }
    }

    fn note(&self, line: impl FnOnce() -> String) {
        if let Some(trace) = &self.trace {
            trace.lock().push(line());
        }
    }

    /// The scope in which the answer is looked at, if it is one.
    pub(super) async fn ask(&self, request: &Request, more: &Json) -> Result<Value, Unclear> {
        let scope = merge_maps([known(more.clone()), self.nodes.clone()]);
        let answer = self.send(request, &scope).await?;
        let text = String::from_utf8_lossy(&answer.body);
        let body = serde_json::from_str(&text).unwrap_or_else(|_| Json::String(text.clone().into_owned()));
        let status = answer.status.as_u16();
        self.note(|| format!("answer   {status} {text}"));
        let scope = merge_maps([known(json!({"status": status, "body": body})), scope]);
        let holds = |expression: &super::Expression| expression.holds(&scope).map_err(Unclear::Info);
        if request.ok.as_ref().map_or(Ok(status == 200), holds)? {
            return Ok(scope);
        }
        let why: String = format!("{status} {text}").chars().take(200).collect();
        for fail in [&request.fail, &self.spec.fail].into_iter().flatten() {
            if holds(fail)? {
                return Err(Unclear::Fail(why));
            }
        }
        Err(Unclear::Info(why))
    }

    /// An address that a node has given, as clients reach it: nodes may know each other by the
    /// names of their hosts.
    fn reachable(&self, place: &str) -> String {
        let Some((host, rest)) = place.strip_prefix("http://").and_then(|rest| rest.split_once([':', '/']))
        else {
            return place.to_owned();
        };
        let own = (&self.node.host, &self.node.ports);
        let peers = self.node.peers.iter().map(|peer| (&peer.host, &peer.ports));
        let known = std::iter::once(own).chain(peers).find(|(name, _)| name.as_deref() == Some(host));
        let Some(address) = known.and_then(|(_, ports)| ports.values().next()) else {
            return place.to_owned();
        };
        let separator = &place["http://".len() + host.len()..][..1];
        format!("http://{}{separator}{rest}", address.ip())
    }

    async fn send(&self, request: &Request, scope: &Value) -> Result<Answer, Unclear> {
        // What cannot be rendered is not sent.
        let render = |template: &super::Template| template.render(scope).map_err(Unclear::Fail);
        let (method, path) = request.line().ok_or_else(|| Unclear::Fail("no path".to_owned()))?;
        let mut url = format!("http://{}{}", self.address, render(path)?);
        let body = match (&request.json, &request.body) {
            (Some(json), _) => json.json(scope).map_err(Unclear::Fail)?.to_string(),
            (None, Some(text)) => render(text)?,
            (None, None) => String::new(),
        };
        for _ in 0..MOST_REDIRECTS {
            self.note(|| format!("request  {method} {url} {body}"));
            let mut made = HttpRequest::builder().method(method).uri(&url);
            if request.json.is_some() {
                made = made.header("content-type", "application/json");
            }
            for (name, value) in &request.headers {
                made = made.header(name, render(value)?);
            }
            let made = made.body(body.clone()).map_err(|e| Unclear::Fail(format!("{url}: {e}")))?;
            let answer = self.http.ask(made).await.map_err(|why| match why {
                Unanswered::Unsent(why) => Unclear::Fail(why),
                Unanswered::Unclear(why) => Unclear::Info(why),
            })?;
            match &answer.elsewhere {
                Some(place) if place.starts_with('/') => url = format!("http://{}{place}", self.address),
                Some(place) => url = self.reachable(place),
                None => return Ok(answer),
            }
        }
        Err(Unclear::Fail(format!("it was sent on more than {MOST_REDIRECTS} times")))
    }
}

impl std::fmt::Display for Unclear {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (Unclear::Fail(why) | Unclear::Info(why)) = self;
        f.write_str(why)
    }
}

/// A client of one process.
struct HttpClient(Question);

/// Connects one. HTTP connects with the first request; a client of a node that does not listen
/// shall fail here instead.
pub(super) async fn connect(adapter: &DeclaredAdapter, session: &Session) -> Result<Box<dyn Client>, String> {
    let question = Question::new(adapter, &session.home);
    let dialled = tokio::net::TcpStream::connect(&question.address).await;
    dialled.map_err(|e| format!("cannot connect to {}: {e}", session.home.name))?;
    Ok(Box::new(HttpClient(question)))
}

#[async_trait]
impl Client for HttpClient {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        let Some(request) = self.0.spec.requests.get(op.f()) else {
            return Outcome::Fail(format!("no request is declared for `{}`", op.f()));
        };
        match self.0.ask(request, &words::scope(Json::Object(jsonl::words(op)))).await {
            Ok(scope) => match told(request, &scope).and_then(|told| words::answered(op, &told)) {
                Ok(ret) => Outcome::ok(ret),
                Err(why) => Outcome::Info(why),
            },
            Err(Unclear::Fail(why)) => Outcome::Fail(why),
            Err(Unclear::Info(why)) => Outcome::Info(why),
        }
    }
}

/// What an answer says, in the words of a history.
fn told(request: &Request, scope: &Value) -> Result<Json, String> {
    let mut told = Map::new();
    for (name, expression) in
        [("value", &request.value), ("swapped", &request.swapped), ("found", &request.found)]
    {
        if let Some(expression) = expression {
            let json = match name {
                "swapped" => expression.holds(scope)?.into(),
                _ => expression.0.json(scope)?,
            };
            told.insert(name.to_owned(), json);
        }
    }
    Ok(Json::Object(told))
}
