//! Evaluates a request's expressions over an HTTP or gRPC response. Pure.
//!
//! A missing field is nil, so a body that is truncated, compressed or an error page would read as nil
//! and accuse the system. An expression that depends on such a body has no value.

use super::{
    Request,
    arguments::variables,
    grpc::CODES,
    template::{Expression, known},
};
use crate::{
    adapter::exchange::Status,
    systems::support::{grpc::Reply, http::Answer},
};
use http::HeaderMap;
use minijinja::{
    Value, context,
    value::{Enumerator, Object, ObjectRepr, merge_maps},
};
use reqwest::Url;
use serde_json::{Map, Value as Json};
use std::borrow::Cow;
use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, Ordering::Relaxed},
};
use tonic::Code;

enum Raw {
    Http(Answer),
    /// With the message as JSON, or the error.
    Grpc(Code, String),
}

struct Parsed {
    /// All variables of the response's expressions.
    scope: Value,
    is_json: bool,
}

pub(super) struct Response {
    raw: Raw,
    headers: Value,
    /// The variables of its request.
    outer: Value,
    /// Made when an expression needs it: most writes have none.
    parsed: OnceLock<Parsed>,
    /// The status says that there is no value, whatever the body holds.
    absent: bool,
    /// Whether its body must not be shown.
    is_withheld: bool,
    redirect: Option<Url>,
    url: Option<Url>,
    /// The entries of all pages, if they are the operation's result.
    pub(super) joined: Option<Json>,
}

impl Response {
    pub(super) fn new(request: &Request, mut answer: Answer, scope: Value) -> Response {
        let status = answer.status.as_u16();
        let headers = Value::from_object(Headers(std::mem::take(&mut answer.headers)));
        let absent = matches!(status, 404 | 410) || status == 204 && request.ok.is_some();
        Response {
            is_withheld: answer.status.is_success() && request.is_withheld,
            raw: Raw::Http(answer),
            headers,
            outer: scope,
            parsed: OnceLock::new(),
            absent,
            redirect: None,
            url: None,
            joined: None,
        }
    }

    pub(super) fn of_call(request: &Request, reply: Reply, body: Json, scope: Value) -> Response {
        let Reply { code, error, metadata, .. } = reply;
        let (absent, headers) = (code != Code::Ok, Value::from_object(Headers(metadata)));
        let text = if absent { error.clone() } else { body.to_string() };
        let own = variables([
            ("status", CODES[code as usize].into()),
            ("body", known(body)),
            ("error", error.into()),
        ]);
        Response {
            is_withheld: !absent && request.is_withheld,
            raw: Raw::Grpc(code, text),
            headers,
            outer: merge_maps([own, scope]),
            parsed: OnceLock::new(),
            absent,
            redirect: None,
            url: None,
            joined: None,
        }
    }

    fn parsed(&self) -> &Parsed {
        self.parsed.get_or_init(|| {
            let headers = ("headers", self.headers.clone());
            let Raw::Http(answer) = &self.raw else {
                return Parsed {
                    scope: merge_maps([variables([headers]), self.outer.clone()]),
                    is_json: true,
                };
            };
            let text = String::from_utf8_lossy(&answer.body);
            let json = serde_json::from_str::<Json>(text.trim_start_matches('\u{feff}')).ok();
            let is_json = json.is_some();
            let body = json.map_or_else(|| Value::from(&*text), known);
            let own = variables([("status", answer.status.as_u16().into()), ("body", body), headers]);
            Parsed { scope: merge_maps([own, self.outer.clone()]), is_json }
        })
    }

    /// Adds variables for its expressions.
    pub(super) fn add(&mut self, variables: Value) {
        self.parsed();
        if let Some(Parsed { scope, .. }) = self.parsed.get_mut() {
            *scope = merge_maps([scope.clone(), variables]);
        }
    }

    /// The status, by its number or its name.
    pub(super) fn status(&self) -> &str {
        match &self.raw {
            Raw::Http(answer) => answer.status.as_str(),
            Raw::Grpc(code, _) => CODES[*code as usize],
        }
    }

    /// The body of an HTTP response.
    pub(super) fn page(&self) -> Option<Cow<'_, str>> {
        if let Raw::Http(answer) = &self.raw { Some(String::from_utf8_lossy(&answer.body)) } else { None }
    }

    /// The body of an HTTP response, if it may be a web page.
    pub(super) fn html(&self) -> Option<Cow<'_, str>> {
        let Raw::Http(Answer { body, .. }) = &self.raw else { return None };
        let is_json = matches!(body.trim_ascii_start().first(), Some(b'{' | b'[' | b'"'));
        if !is_json && body.contains(&b'<') { self.page() } else { None }
    }

    /// Resolves the `Location` of a redirect against the URL that was requested.
    pub(super) fn located(mut self, resolve: impl FnOnce(&str) -> Option<Url>) -> Response {
        if self.has_status(|status| matches!(status, 301..=303 | 307 | 308), &[]) {
            self.redirect = self.headers.get_attr("location").ok().and_then(|it| resolve(it.as_str()?));
        }
        self
    }

    /// Where a redirect leads.
    pub(super) fn redirect(&self) -> Option<&Url> {
        self.redirect.as_ref()
    }

    /// The status and the body.
    pub(super) fn text(&self) -> String {
        match &self.raw {
            _ if self.is_withheld => super::withheld::WITHHELD.to_owned(),
            Raw::Http(Answer { status, encoding: Some(encoding), .. }) => {
                format!("{} ({encoding})", status.as_u16())
            }
            Raw::Http(Answer { status, body, .. }) => {
                format!("{} {}", status.as_u16(), String::from_utf8_lossy(body))
            }
            Raw::Grpc(code, text) => format!("{} {text}", CODES[*code as usize]),
        }
    }

    /// The status and the beginning of the body, which must not end in half a secret.
    pub(super) fn summary(&self) -> String {
        hosts::secrets::mask(&self.text()).chars().take(400).collect()
    }

    fn has_status(&self, http: impl Fn(u16) -> bool, grpc: &[Code]) -> bool {
        match &self.raw {
            Raw::Http(answer) => http(answer.status.as_u16()),
            Raw::Grpc(code, _) => grpc.contains(code),
        }
    }

    pub(super) fn is_success(&self) -> bool {
        self.has_status(|status| status / 100 == 2, &[Code::Ok])
    }

    pub(super) fn is_see_other(&self) -> bool {
        self.has_status(|status| status == 303, &[])
    }

    pub(super) fn is_not_found(&self) -> bool {
        self.has_status(|status| status == 404, &[Code::NotFound])
    }

    pub(super) fn kind(&self) -> Status {
        let is_passing = self.is_busy() || self.is_server_error() || self.is_unauthenticated();
        match &self.raw {
            _ if self.is_success() => Status::Success,
            Raw::Http(answer) if answer.status.is_client_error() && !is_passing => {
                Status::Rejection(answer.status.as_u16())
            }
            Raw::Grpc(code, _) if !is_passing => Status::Rejection(*code as u16),
            _ if self.has_status(|status| matches!(status, 500 | 501), &[Code::Internal, Code::Unknown]) => {
                Status::InternalError
            }
            _ => Status::Other,
        }
    }

    /// The variable `body` or `headers`.
    pub(super) fn part(&self, name: &str) -> Value {
        self.parsed().scope.get_attr(name).unwrap_or_default()
    }

    /// The URL that was requested, if the request is repeated.
    pub(super) fn url(&self) -> Option<&Url> {
        self.url.as_ref()
    }

    pub(super) fn at(self, url: Option<Url>) -> Response {
        Response { url, ..self }
    }

    /// Whether the server has refused the request because of the state that it found.
    pub(super) fn is_conflict(&self) -> bool {
        self.has_status(
            |status| matches!(status, 409 | 412),
            &[Code::AlreadyExists, Code::FailedPrecondition],
        )
    }

    /// Whether it says that another client holds a lock.
    pub(super) fn is_locked(&self) -> bool {
        self.has_status(|status| matches!(status, 409 | 423), &[Code::AlreadyExists])
    }

    pub(super) fn is_unauthenticated(&self) -> bool {
        self.has_status(|status| status == 401, &[Code::Unauthenticated])
    }

    /// 419 is Laravel's status for an expired CSRF token.
    pub(super) fn is_forbidden(&self) -> bool {
        self.has_status(|status| matches!(status, 403 | 419), &[Code::PermissionDenied])
    }

    /// Whether the server asks to try again later.
    pub(super) fn is_busy(&self) -> bool {
        self.has_status(
            |status| matches!(status, 408 | 425 | 429 | 503),
            &[Code::Unavailable, Code::ResourceExhausted],
        )
    }

    /// Whether it reports a timeout or a rate limit.
    pub(super) fn reports_overload(&self) -> bool {
        self.has_status(
            |status| matches!(status, 408 | 429 | 504),
            &[Code::DeadlineExceeded, Code::ResourceExhausted],
        )
    }

    /// Whether it names no length, so that a closed connection may have cut it short.
    pub(super) fn is_unframed(&self) -> bool {
        matches!(&self.raw, Raw::Http(answer) if answer.unframed)
    }

    pub(super) fn is_server_error(&self) -> bool {
        use Code::{Aborted, Cancelled, DataLoss, DeadlineExceeded, Internal, Unknown};
        self.has_status(
            |status| status >= 500,
            &[Aborted, Cancelled, DataLoss, DeadlineExceeded, Internal, Unknown],
        )
    }

    /// Whether the status says that the request has been carried out.
    pub(super) fn is_completed(&self) -> bool {
        self.has_status(|status| status / 100 == 2 && status != 202, &[Code::Ok])
    }

    /// What to change in the test, if this response is neither `ok` nor `fail` and is unlikely to be an error.
    pub(super) fn advice(&self) -> Option<&'static str> {
        if self.has_status(|status| status == 202, &[]) {
            Some(
                "202 does not say that it took effect. If it names a task, accept it with `ok: status == 202`, and poll the task in a second request with `repeat: {until: …}`. If the effect comes later without one, add that `ok` and `claims: eventual`",
            )
        } else if self.is_not_found() {
            Some(
                "check the path; if this means a missing key, name the status in `ok`, as in `ok: status in [200, 404]`",
            )
        } else {
            self.is_success().then_some("name the status in `ok` if it means success")
        }
    }

    pub(super) fn is_ok(&self, request: &Request) -> Result<bool, String> {
        let usual = || Ok(self.has_status(|status| matches!(status, 200 | 201 | 204), &[Code::Ok]));
        request.ok.as_ref().map_or_else(usual, |ok| self.holds(ok))
    }

    pub(super) fn holds(&self, expression: &Expression) -> Result<bool, String> {
        Ok(self.value(expression)?.is_true())
    }

    /// Whether an expression holds, and would not with an empty body.
    pub(super) fn holds_because_of_body(&self, expression: &Expression) -> bool {
        let without = merge_maps([self.parsed().scope.clone(), context! { body => "" }]);
        self.holds(expression) == Ok(true) && !expression.0.value(&without).is_ok_and(|it| it.is_true())
    }

    pub(super) fn value(&self, Expression(expression): &Expression) -> Result<Value, String> {
        let Parsed { scope, is_json } = self.parsed();
        // The text of a 404 is no value, so it cannot fail to convert.
        let without_body = |why: String| match self.absent {
            true => expression.value(&merge_maps([scope.clone(), context! { body => () }])).map_err(|_| why),
            false => Err(why),
        };
        let value = expression.value(scope).or_else(without_body);
        let value = value.map_err(|why| format!("{why}: {}", self.summary()))?;
        if *is_json || self.absent || !expression.wants("body") {
            return Ok(value);
        }
        let Raw::Http(answer) = &self.raw else { return Ok(value) };
        let empty = answer.body.trim_ascii().is_empty();
        let body = Arc::new(Unparsed { empty, indexed: AtomicBool::new(false) });
        let watched = context! { body => Value::from_dyn_object(body.clone()) };
        // Only whether it takes a field matters, not its result.
        let _ = expression.value(&merge_maps([scope.clone(), watched]));
        let why = if answer.encoding.is_some() {
            "the body is encoded although `Accept-Encoding: identity` was sent"
        } else if body.indexed.load(Relaxed) || value.is_undefined() && !empty {
            "the body is not JSON"
        } else if empty && answer.unframed && answer.status.is_success() {
            "the connection closed before any body, and there is no Content-Length"
        } else {
            return Ok(value);
        };
        Err(format!("`{}` has no value, since {why}: {}", expression.source(), self.summary()))
    }

    /// What the response says, in the words of a history.
    pub(super) fn told(&self, request: &Request) -> Result<Json, String> {
        let json = |value: Value| serde_json::to_value(value).map_err(|e| e.to_string());
        let mut told = Map::new();
        if let Some(value) = &request.value {
            let value = self.joined.clone().map_or_else(|| json(self.value(value)?), Ok)?;
            told.insert("value".to_owned(), value);
        }
        if let Some(swapped) = &request.swapped {
            told.insert("swapped".to_owned(), self.holds(swapped)?.into());
        }
        // A cas need not say what it found, so a missing field claims nothing.
        if let Some(found) = request.found.as_ref().map(|found| self.value(found)).transpose()?
            && !found.is_undefined()
        {
            told.insert("found".to_owned(), json(found)?);
        }
        Ok(Json::Object(told))
    }

    /// The expression for the result, if the response has content but none of the fields it names.
    pub(super) fn lacks<'a>(&self, request: &'a Request) -> Option<&'a str> {
        let Expression(expression) = request.value.as_ref().or(request.swapped.as_ref())?;
        let of_headers = expression.wants("headers") && !expression.wants("body");
        let body = self
            .parsed()
            .scope
            .get_attr("body")
            .ok()
            .filter(|body| (body.is_true() || of_headers) && !self.absent)?;
        let paths = expression.paths();
        let mut fields = paths.iter().filter_map(|path| path.strip_prefix("body.")).peekable();
        let missing = |path: &str| {
            let field = path.split('.').try_fold(body.clone(), |value, name| value.get_attr(name).ok());
            field.is_none_or(|field| field.is_undefined())
        };
        let value = expression.value(&self.parsed().scope).ok()?;
        let lacking =
            value.is_undefined() || !value.is_true() && fields.peek().is_some() && fields.all(missing);
        lacking.then(|| expression.source())
    }
}

/// The variable `headers`. Names are case-insensitive, and `_` matches `-`.
#[derive(Debug)]
struct Headers(HeaderMap);

impl Object for Headers {
    fn get_value(self: &Arc<Self>, name: &Value) -> Option<Value> {
        let name = name.as_str()?;
        let name =
            [name.to_owned(), name.replace('_', "-")].into_iter().find(|name| self.0.contains_key(name))?;
        let values = self.0.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
        Some(values.collect::<Vec<_>>().join(", ").into())
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Values(self.0.keys().map(|name| name.as_str().into()).collect())
    }
}

/// Stands in for a body that is not JSON, and records whether a field is taken from it.
#[derive(Debug)]
struct Unparsed {
    empty: bool,
    indexed: AtomicBool,
}

impl Object for Unparsed {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        ObjectRepr::Plain
    }

    fn get_value(self: &Arc<Self>, _: &Value) -> Option<Value> {
        self.indexed.store(true, Relaxed);
        None
    }

    fn is_true(self: &Arc<Self>) -> bool {
        !self.empty
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// What a read returns; `None` if its outcome is unknown.
    fn read(request: &str, status: u16, body: &'static str, change: fn(&mut Answer)) -> Option<Json> {
        let request: Request = serde_yaml::from_str(request).unwrap();
        let (status, body) = (status.try_into().unwrap(), body.into());
        let mut answer = Answer {
            status,
            headers: HeaderMap::new(),
            body,
            elsewhere: None,
            moved: None,
            encoding: None,
            unframed: false,
        };
        change(&mut answer);
        let response = Response::new(&request, answer, known(json!({})));
        response
            .is_ok(&request)
            .ok()?
            .then(|| response.told(&request).ok())?
            .map(|told| told["value"].clone())
    }

    #[test]
    fn a_field_of_a_body_that_does_not_parse_is_unknown() {
        let nil = || Some(Json::Null);
        for (request, status, body, expected) in [
            ("value: body.value", 200, r#"{"value":5}"#, Some(json!(5))),
            ("value: body.value", 201, "\u{feff}{\"value\":5}", Some(json!(5))),
            ("value: body.value", 200, "{}", nil()),
            ("value: body.value", 200, r#"{"val"#, None),
            ("value: body.value", 200, "", None),
            ("value: body.value", 204, "", None),
            ("value: body['value'] or []", 200, "<html>", None),
            ("value: body[0].Value|unb64|int", 200, "[{", None),
            ("ok: not body.error\nvalue: 1", 502, "Bad Gateway", None),
            ("ok: status in [200, 404]\nvalue: body.value", 404, "not found", nil()),
            ("ok: status in [200, 204]\nvalue: body.value", 204, "", nil()),
            ("value: body|int", 200, "7\n", Some(json!(7))),
            ("value: body|int", 200, "", nil()),
            ("value: body|int", 200, "<html>", None),
            ("ok: status in [200, 404]\nvalue: body|int", 404, "<html>", nil()),
            ("ok: status in [200, 404]\nvalue: body|int", 404, r#"{"error":"no key"}"#, nil()),
            ("value: body.value|int", 200, r#"{"value":"five"}"#, None),
            ("value: body.value", 200, r#"{"value":57.019999999999996}"#, Some(json!(57.019999999999996))),
            ("ok: \"'v=' in body\"\nvalue: body[2:]|int", 200, "v=7", Some(json!(7))),
        ] {
            assert_eq!(read(request, status, body, |_| {}), expected, "{request} of {status} {body}");
        }
        assert_eq!(read("value: body|int", 200, "", |answer| answer.unframed = true), None);
        assert_eq!(read("value: body", 200, "\x1f", |answer| answer.encoding = Some("gzip".into())), None);
    }
}
