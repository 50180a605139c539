//! Sends one declared request to one node, by HTTP or gRPC, and classifies the response.
//!
//! ```text
//! templates ─▶ request ─▶ response ─ ok? ─▶ Ok      ─ fail? ─▶ Fail      neither ─▶ Info
//! ```

use super::{
    Declared, DeclaredAdapter, Request, RunState, Trace,
    cookies::Jar,
    credentials::{self, Source},
    path::encode_if,
    published::PublishedPorts,
    response::Response,
    setup,
    template::known,
    variables::is_nil,
};
use crate::{
    adapter::{Node, client_number, exchange},
    systems::support::{
        access::Access,
        grpc::Grpc,
        http::{Http, Unanswered},
    },
};
use base64::{Engine, engine::general_purpose::STANDARD};
use http::{HeaderMap, HeaderName, HeaderValue, header::AUTHORIZATION};
use minijinja::{Value, value::merge_maps};
use serde_json::{Value as Json, json};
use std::sync::{Arc, OnceLock};

/// Asks one node. Each protocol connects with its first request.
#[derive(Clone)]
pub(super) struct Question {
    pub(super) http: OnceLock<Result<Http, String>>,
    pub(super) grpc: OnceLock<Result<Grpc, String>>,
    pub(super) spec: Arc<Declared>,
    pub(super) access: Arc<Access>,
    /// The `Authorization` header, unless the templates pass the password themselves.
    basic: Option<HeaderValue>,
    pub(super) node: Node,
    pub(super) http_address: String,
    /// The root URL of `http_address`.
    pub(super) origin: Option<reqwest::Url>,
    pub(super) published: PublishedPorts,
    pub(super) grpc_address: String,
    /// The variable `client`. Work outside the load is done as the first client.
    pub(super) client: usize,
    pub(super) jar: Option<Arc<Jar>>,
    /// What templates know of the nodes and the client: the same for all requests.
    pub(super) nodes: Value,
    trace: Option<Trace>,
    pub(super) state: Arc<RunState>,
}

/// Why there is nothing to compute with.
pub(super) enum Unclear {
    /// It did not happen.
    Fail(String),
    /// It may have happened.
    Info(String),
    /// The server wants another login. If that is `certain`, it did not happen.
    LoggedOut { why: String, certain: bool },
    /// A request of `session` or `init` was refused, and would be refused again.
    Rejected(String),
}

impl Unclear {
    pub(super) fn map(self, change: impl FnOnce(String) -> String) -> Unclear {
        match self {
            Unclear::Fail(why) => Unclear::Fail(change(why)),
            Unclear::Info(why) => Unclear::Info(change(why)),
            Unclear::LoggedOut { why, certain } => Unclear::LoggedOut { why: change(why), certain },
            Unclear::Rejected(why) => Unclear::Rejected(change(why)),
        }
    }
}

/// Why a request is sent.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Purpose {
    /// It is about this node: another one cannot respond for it.
    Probe,
    /// It is the one request of a built-in operation.
    Single,
    /// It is in a list, or belongs to an operation of the user's. A nil header is left out, and a
    /// conflict is a result if the result depends on the status.
    Step,
    /// It is the one request of the built-in `acquire`, for which a lock that is held is a result.
    Acquire,
    /// It is the one request of the built-in `use` or `release`, which fail if another client holds the lock.
    Holder,
    /// It is a probe of `settled`, and is sent under a login.
    Settled,
    /// It belongs to `session` or `init`.
    Setup { logged_in: bool },
}

impl Purpose {
    fn is_operation(self) -> bool {
        matches!(self, Purpose::Single | Purpose::Step | Purpose::Acquire | Purpose::Holder)
    }

    pub(super) fn needs_login(self) -> bool {
        !matches!(self, Purpose::Probe | Purpose::Setup { logged_in: false })
    }
}

impl Declared {
    /// Whether a request changes nothing. See also [`Declared::mark_writes`].
    pub(super) fn is_safe(&self, request: &Request) -> bool {
        request.safe.unwrap_or_else(|| match &request.call {
            Some(call) => self.method(call).is_ok_and(|method| super::grpc::is_safe(&method)),
            None => request
                .line()
                .is_some_and(|(method, _)| ["GET", "HEAD", "OPTIONS", "TRACE"].contains(&method)),
        })
    }
}

impl Question {
    pub(super) fn new(adapter: &DeclaredAdapter, node: &Node) -> Result<Self, String> {
        let (access, spec) = (adapter.access()?.clone(), adapter.spec.clone());
        let password = access.password.as_ref().filter(|_| !spec.interprets("password"));
        let login =
            password.map(|password| format!("{}:{password}", access.user.as_deref().unwrap_or_default()));
        let address = |port: Option<&String>| {
            let own = port.and_then(|port| node.ports.get(port.as_str()));
            own.map_or_else(|| adapter.address(node), ToString::to_string)
        };
        let http_address = address(spec.http.as_ref().and_then(|http| http.port.as_ref()));
        let client = client_number::current().unwrap_or(0);
        Ok(Question {
            client,
            jar: None,
            http: OnceLock::new(),
            grpc: OnceLock::new(),
            basic: login.and_then(|login| format!("Basic {}", STANDARD.encode(login)).parse().ok()),
            origin: format!("{}://{http_address}/", access.scheme()).parse().ok(),
            http_address,
            published: PublishedPorts::of(
                node,
                access.published.get().map_or(&[], Vec::as_slice),
                access.scheme(),
            ),
            grpc_address: address(spec.grpc.as_ref().and_then(|grpc| grpc.port.as_ref())),
            node: node.clone(),
            nodes: spec.scope(node, &adapter.run, json!({"client": client})),
            trace: adapter.trace.clone(),
            state: adapter.state.clone(),
            access,
            spec,
        })
    }

    /// The same with connections of its own, and with an empty jar if the system has cookies.
    pub(super) fn with_new_jar(&self) -> Question {
        Question {
            http: OnceLock::new(),
            grpc: OnceLock::new(),
            jar: self.spec.has_cookies().then(Arc::default),
            ..self.clone()
        }
    }

    pub(super) fn is_safe(&self, request: &Request) -> bool {
        self.spec.is_safe(request)
    }

    /// Masks the tokens in a body, before anything quotes it.
    pub(super) fn hide_tokens(&self, request: &Request, purpose: Purpose, is_success: bool, body: &[u8]) {
        let source = match purpose {
            Purpose::Setup { .. } if is_success && request.sends_password() => Source::Login,
            Purpose::Setup { .. } => Source::Setup,
            _ if !request.keep.is_empty()
                || self.jar.is_some() && body.trim_ascii_start().starts_with(b"<") =>
            {
                Source::Operation
            }
            _ => return,
        };
        credentials::hide_in_body(&String::from_utf8_lossy(body), source);
    }

    /// Whether this is `tribunal try`.
    pub(super) fn is_traced(&self) -> bool {
        self.trace.is_some()
    }

    /// Tells `tribunal try` what is sent.
    pub(super) fn note_request(&self, line: impl FnOnce() -> String) {
        if let Some(trace) = &self.trace {
            trace
                .lock()
                .push(self.access.redact(format!("request  {}", hosts::secrets::mask_by_name(&line()))));
        }
    }

    /// Keeps a response for `tribunal try` and for counterexamples.
    pub(super) fn note_response(&self, text: impl Fn() -> String) {
        if let Some(trace) = &self.trace {
            trace.lock().push(self.access.redact(format!("response {}", text())));
        }
        exchange::response(|| self.access.redact(text()));
    }

    /// The response to a probe, if it is `ok`. `more` adds to the variables.
    pub(super) async fn ask(&self, request: &Request, more: &Json) -> Result<Response, Unclear> {
        let purpose = if more.get("f").is_some() { Purpose::Single } else { Purpose::Probe };
        let kept = Value::from(self.state.logins.of_init());
        self.send(request, &merge_maps([known(more.clone()), self.nodes.clone(), kept]), purpose).await
    }

    /// The response, if it is `ok`.
    pub(super) async fn send(
        &self,
        request: &Request,
        scope: &Value,
        purpose: Purpose,
    ) -> Result<Response, Unclear> {
        match &request.repeat {
            Some(repeat) => Box::pin(self.send_repeatedly((request, repeat), scope, purpose)).await,
            None => self.send_once(request, scope, purpose).await,
        }
    }

    pub(super) async fn send_once(
        &self,
        request: &Request,
        scope: &Value,
        purpose: Purpose,
    ) -> Result<Response, Unclear> {
        let response = match &request.call {
            // Boxed, since its state is large and would be copied for every HTTP request too.
            Some(call) => Box::pin(self.call(call, request, scope, purpose)).await,
            None => self.request(request, scope, purpose).await,
        };
        response.map_err(|unclear| unclear.map(|why| self.access.redact(why)))
    }

    /// Whether a response is `ok`, and if not, what it means.
    pub(super) fn classify(
        &self,
        request: &Request,
        response: &Response,
        purpose: Purpose,
        path: Option<&str>,
    ) -> Result<(), Unclear> {
        if request.is_pending(response) {
            return Ok(());
        }
        if let Purpose::Setup { .. } = purpose {
            return setup::classify(request, response, path);
        }
        let ok = request.ends_task(response).map_or_else(|| response.is_ok(request), Ok);
        exchange::status(response.kind());
        exchange::describe(response.is_unframed(), response.reports_overload());
        exchange::may_be_in_progress(!response.is_completed());
        if ok == Ok(true) {
            if response.is_success() && purpose.is_operation() {
                self.state.mapping.succeeded();
            }
            return Ok(());
        }
        // If `ok` has no value for a successful response, the request may well have succeeded.
        let doubtful = ok.is_err() && response.is_success();
        if let Some(why) = ok.as_ref().err().filter(|_| doubtful) {
            exchange::uninterpretable(self.access.redact(why.clone()));
        }
        let mut fails = [&request.fail, &self.spec.fail].into_iter().flatten();
        if !doubtful && fails.any(|fail| response.holds(fail) == Ok(true)) {
            if response.is_not_found() && purpose.is_operation() {
                self.state.mapping.fails_if_missing(|| self.access.redact(response.summary()));
            }
            return Err(Unclear::Fail(response.summary()));
        }
        let by_status = request.ok.is_none() && request.result().is_some_and(|result| result.wants("status"));
        if purpose == Purpose::Step && by_status && response.is_conflict() {
            return Ok(());
        }
        if purpose == Purpose::Acquire && request.ok.is_none() && response.is_locked() {
            return Ok(());
        }
        if purpose == Purpose::Holder && (response.is_locked() || response.is_conflict()) {
            return Err(Unclear::Fail(response.summary()));
        }
        // Many frameworks answer so once a session or its CSRF token has expired.
        if response.is_forbidden() && purpose.needs_login() && self.spec.session.is_some() {
            let (why, status) = (response.summary(), response.status());
            let status = if request.call.is_some() { format!("'{status}'") } else { status.to_owned() };
            return Err(match self.is_safe(request) {
                true => Unclear::LoggedOut { why, certain: false },
                false => self.doubtful_refusal(&why, &format!("status == {status}")),
            });
        }
        if let Some(advice) = response.advice().filter(|_| purpose.is_operation()) {
            self.state.mapping.unclassified(response.is_success(), || {
                format!("{advice}\n  response   {}", self.access.redact(response.summary()))
            });
        }
        Err(Unclear::Info(ok.err().unwrap_or_else(|| response.summary())))
    }

    /// The headers or the metadata of a request. What cannot be rendered is not sent.
    pub(super) fn headers(
        &self,
        request: &Request,
        scope: &Value,
        purpose: Purpose,
    ) -> Result<HeaderMap, Unclear> {
        let mut all = HeaderMap::new();
        for (name, template) in self.spec.headers(request) {
            let common = !request.headers.contains_key(name) && !request.metadata.contains_key(name);
            let is_missing = |name: &String| {
                self.state.variables.is_kept(name) && scope.get_attr(name).is_ok_and(|it| is_nil(&it))
            };
            // `Bearer {{ token }}` before there is a token.
            if common && template.names().iter().any(is_missing) && !template.has_fallback() {
                continue;
            }
            let value = template.value(scope).map_err(Unclear::Fail)?;
            if (matches!(purpose, Purpose::Step | Purpose::Setup { .. }) || common) && is_nil(&value) {
                continue;
            }
            let (text, grpc) = (crate::expression::plain(&value), request.call.is_some());
            let escaped = encode_if(&text, |c| c.is_control() && c != '\t' || grpc && !c.is_ascii());
            // A server that stored the escaped form would be blamed for returning it.
            if escaped != text && ["value", "expected", "new"].iter().any(|name| template.wants(name)) {
                return Err(Unclear::Fail(format!(
                    "the header `{name}` cannot carry {text:?}: use `|urlencode` or `|b64`"
                )));
            }
            let wrong =
                |error: &dyn std::fmt::Display| Unclear::Fail(format!("the header `{name}`: {error}"));
            let value = HeaderValue::try_from(escaped).map_err(|error| wrong(&error))?;
            all.append(HeaderName::try_from(name).map_err(|error| wrong(&error))?, value);
        }
        if let Some(basic) = &self.basic {
            all.entry(AUTHORIZATION).or_insert(basic.clone());
        }
        Ok(all)
    }
}

impl From<Unanswered> for Unclear {
    fn from(unanswered: Unanswered) -> Self {
        match unanswered {
            Unanswered::Unsent(why) => Unclear::Fail(why),
            Unanswered::Unclear(why) => Unclear::Info(why),
        }
    }
}

impl std::fmt::Display for Unclear {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (Unclear::Fail(why)
        | Unclear::Info(why)
        | Unclear::LoggedOut { why, .. }
        | Unclear::Rejected(why)) = self;
        f.write_str(why)
    }
}
