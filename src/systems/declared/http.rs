//! The clients of a system `http`: one request an operation.
//!
//! ```text
//! operation ─ templates ─▶ request ─▶ answer ─ ok? ─▶ value, swapped, found ─▶ Ok
//!                                             ─ fail? ─▶ Fail          neither ─▶ Info
//! ```

use super::{
    Declared, DeclaredAdapter, Request, RunState, Trace, response::Response, template::known, words,
};
use crate::{
    adapter::{Node, Session, exchange},
    systems::support::{
        access::Access,
        http::{Answer, Http, Unanswered},
    },
};
use async_trait::async_trait;
use base64::{Engine, engine::general_purpose::STANDARD};
use checkers::{Op, jsonl};
use http::{Request as HttpRequest, Uri as HttpUri};
use minijinja::{Value, value::merge_maps};
use reqwest::Url;
use serde_json::{Value as Json, json};
use std::sync::Arc;
use workloads::{Client, Outcome};

/// A request that is sent on more often goes in circles.
const MOST_REDIRECTS: usize = 5;

/// Asks one node.
pub(super) struct Question {
    http: Http,
    spec: Arc<Declared>,
    access: Arc<Access>,
    /// The `Authorization` header, unless the templates pass the password themselves.
    basic: Option<String>,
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
    pub(super) fn new(adapter: &DeclaredAdapter, node: &Node) -> Result<Self, String> {
        let access = adapter.access()?.clone();
        let password = access.password.as_ref().filter(|_| !adapter.spec.interprets("password"));
        let login =
            password.map(|password| format!("{}:{password}", access.user.as_deref().unwrap_or_default()));
        Ok(Question {
            http: Http::new(access.tls.as_deref())?,
            basic: login.map(|login| format!("Basic {}", STANDARD.encode(login))),
            access,
            spec: adapter.spec.clone(),
            node: node.clone(),
            address: adapter.address(node),
            nodes: adapter.spec.scope(node, &adapter.run, json!({})),
            trace: adapter.trace.clone(),
        })
    }

    fn note(&self, line: impl FnOnce() -> String) {
        if let Some(trace) = &self.trace {
            trace.lock().push(self.access.redact(line()));
        }
    }

    /// The response, if it is `ok`.
    pub(super) async fn ask(&self, request: &Request, more: &Json) -> Result<Response, Unclear> {
        let scope = merge_maps([known(more.clone()), self.nodes.clone()]);
        let (method, path) = request.line().ok_or_else(|| Unclear::Fail("no path".to_owned()))?;
        let mut url = format!(
            "{}://{}{}",
            self.access.scheme(),
            self.address,
            path.render(&scope).map_err(Unclear::Fail)?
        );
        for _ in 0..MOST_REDIRECTS {
            let answer = self.send(request, method, &url, &scope).await?;
            self.note(|| {
                format!("response {} {}", answer.status.as_u16(), String::from_utf8_lossy(&answer.body))
            });
            exchange::response(|| {
                self.access.redact(format!(
                    "{} {}",
                    answer.status.as_u16(),
                    String::from_utf8_lossy(&answer.body)
                ))
            });
            if let Some(place) = &answer.elsewhere {
                url = self.redirected(&url, place)?;
                continue;
            }
            let response = Response::new(request, answer, scope.clone());
            let ok = response.is_ok(request);
            if ok == Ok(true) {
                return Ok(response);
            }
            // If `ok` has no value for a 2xx response, the request may well have succeeded.
            let doubtful = ok.is_err() && response.answer().status.is_success();
            let mut fails = [&request.fail, &self.spec.fail].into_iter().flatten();
            if !doubtful && fails.any(|fail| response.holds(fail) == Ok(true)) {
                return Err(Unclear::Fail(response.summary()));
            }
            match &response.answer().moved {
                // `ready` and `leader` are about this node: another one cannot respond for it.
                Some(place) if method == "GET" && more.get("f").is_some() => {
                    url = self.redirected(&url, place)?
                }
                _ => return Err(Unclear::Info(ok.err().unwrap_or_else(|| response.summary()))),
            }
        }
        Err(Unclear::Fail(format!("it was redirected more than {MOST_REDIRECTS} times")))
    }

    fn redirected(&self, from: &str, location: &str) -> Result<String, Unclear> {
        let scheme = self.access.scheme();
        match resolve(from, location) {
            Some(url) if url.scheme() == scheme => {
                tracing::debug!(node = %self.node.name, host = url.host_str(), port = url.port(), "redirected");
                let url = self.reachable(url);
                exchange::served_by(&format!(
                    "{}:{}",
                    url.host_str().unwrap_or_default(),
                    url.port_or_known_default().unwrap_or_default()
                ));
                Ok(url.into())
            }
            _ => Err(Unclear::Fail(format!(
                "cannot follow the redirect to {location}: this system is reached by {scheme}:// only"
            ))),
        }
    }

    /// Whether a URL is on the host of a node. Declared headers may hold credentials, and go nowhere else.
    fn is_in_cluster(&self, url: &str) -> bool {
        let host = |url: &str| {
            let host = url.parse::<HttpUri>().ok()?.host()?.to_lowercase();
            Some(if host == "localhost" { "127.0.0.1".to_owned() } else { host })
        };
        let peers = self.node.peers.iter().flat_map(|peer| peer.ports.values()).map(ToString::to_string);
        let running = self.spec.addresses().into_iter().map(str::to_owned);
        let wanted = host(url);
        [self.address.clone()].into_iter().chain(peers).chain(running).any(|address| host(&address) == wanted)
    }

    /// An address that a node has given, as clients reach it: nodes may know each other by the
    /// names of their hosts.
    fn reachable(&self, mut url: Url) -> Url {
        let own = (&self.node.host, &self.node.ports);
        let peers = self.node.peers.iter().map(|peer| (&peer.host, &peer.ports));
        let named = |name: &String| name.eq_ignore_ascii_case(url.host_str().unwrap_or_default());
        let known = std::iter::once(own).chain(peers).find(|(name, _)| name.as_ref().is_some_and(named));
        if let Some(address) = known.and_then(|(_, ports)| ports.values().next()) {
            url.set_ip_host(address.ip()).expect("an HTTP URL has a host");
        }
        url
    }

    async fn send(
        &self,
        request: &Request,
        method: &str,
        url: &str,
        scope: &Value,
    ) -> Result<Answer, Unclear> {
        // What cannot be rendered is not sent.
        let render = |template: &super::Template| template.render(scope).map_err(Unclear::Fail);
        let body = match (&request.json, &request.body) {
            (Some(json), _) => json.json(scope).map_err(Unclear::Fail)?.to_string(),
            (None, Some(text)) => render(text)?,
            (None, None) => String::new(),
        };
        self.note(|| format!("request  {method} {url} {body}"));
        let mut made = HttpRequest::builder().method(method).uri(url);
        let trusted = request.headers.is_empty() && self.basic.is_none() || self.is_in_cluster(url);
        for (name, value) in &request.headers {
            if trusted || ["content-type", "accept"].iter().any(|safe| name.eq_ignore_ascii_case(safe)) {
                made = made.header(name, render(value)?);
            }
        }
        let defaults = [
            ("authorization", self.basic.as_deref().unwrap_or_default(), trusted && self.basic.is_some()),
            ("accept-encoding", "identity", true),
            ("content-type", "application/json", request.json.is_some()),
            ("content-length", "0", body.is_empty() && ["POST", "PUT"].contains(&method)),
        ];
        for (name, value, wanted) in defaults {
            if wanted && made.headers_ref().is_some_and(|headers| !headers.contains_key(name)) {
                made = made.header(name, value);
            }
        }
        let made = made.body(body).map_err(|e| Unclear::Fail(format!("{url}: {e}")))?;
        self.http.ask(made).await.map_err(|why| match why {
            Unanswered::Unsent(why) => Unclear::Fail(why),
            Unanswered::Unclear(why) => Unclear::Info(why),
        })
    }
}

/// The target of a `Location`, relative to the URL that was requested (RFC 3986, section 5).
fn resolve(from: &str, location: &str) -> Option<Url> {
    Url::parse(from).ok()?.join(location).ok()
}

impl std::fmt::Display for Unclear {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (Unclear::Fail(why) | Unclear::Info(why)) = self;
        f.write_str(why)
    }
}

/// A client of one process.
struct HttpClient(Question, Arc<RunState>);

/// Connects one. HTTP connects with the first request; a client of a node that does not listen
/// shall fail here instead.
pub(super) async fn connect(adapter: &DeclaredAdapter, session: &Session) -> Result<Box<dyn Client>, String> {
    let question = Question::new(adapter, &session.home)?;
    let dialled = tokio::net::TcpStream::connect(&question.address).await;
    dialled.map_err(|e| format!("cannot connect to {}: {e}", session.home.name))?;
    Ok(Box::new(HttpClient(question, adapter.state.clone())))
}

#[async_trait]
impl Client for HttpClient {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        let Some(request) = self.0.spec.requests.get(op.f()) else {
            return Outcome::Fail(format!("no request is declared for `{}`", op.f()));
        };
        let redact = |text| self.0.access.redact(text);
        match self.0.ask(request, &words::scope(Json::Object(jsonl::words(op)))).await {
            Ok(response) => match response.told(request).and_then(|told| words::answered(op, &told)) {
                Ok(ret) => {
                    self.1
                        .mapping
                        .observe(op, &ret, || (redact(response.summary()), response.lacks(request)));
                    Outcome::ok(ret)
                }
                Err(why) => Outcome::Info(redact(why)),
            },
            Err(Unclear::Fail(why)) => Outcome::Fail(redact(why)),
            Err(Unclear::Info(why)) => Outcome::Info(redact(why)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_is_relative_to_the_last_url() {
        for (location, expected) in [
            ("//b:2/kv/1", "http://b:2/kv/1"),
            ("/v2/1?q=[1]", "http://a:1/v2/1?q=[1]"),
            ("../v2/1", "http://a:1/v2/1"),
            ("?leader", "http://a:1/kv/1?leader"),
            ("http://b:2/x", "http://b:2/x"),
        ] {
            assert_eq!(resolve("http://a:1/kv/1?x", location).unwrap().as_str(), expected);
        }
    }
}
