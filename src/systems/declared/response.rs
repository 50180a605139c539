//! Evaluates a request's expressions over an HTTP response. Pure.
//!
//! A missing field is nil, so a body that is truncated, compressed or an error page would read as nil
//! and accuse the system. An expression that depends on such a body has no value.

use super::{
    Request,
    template::{Expression, known},
};
use crate::systems::support::http::Answer;
use minijinja::{
    Value,
    value::{Object, ObjectRepr, merge_maps},
};
use serde_json::{Map, Value as Json, json};
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

pub(super) struct Response {
    answer: Answer,
    scope: Value,
    is_json: bool,
    /// The status says that there is no value, whatever the body holds.
    absent: bool,
}

impl Response {
    pub(super) fn new(request: &Request, answer: Answer, scope: Value) -> Response {
        let status = answer.status.as_u16();
        let text = String::from_utf8_lossy(&answer.body);
        let parsed = serde_json::from_str::<Json>(text.trim_start_matches('\u{feff}')).ok();
        let is_json = parsed.is_some();
        let body = parsed.unwrap_or_else(|| text.into_owned().into());
        let scope = merge_maps([known(json!({"status": status, "body": body})), scope]);
        let absent = matches!(status, 404 | 410) || status == 204 && request.ok.is_some();
        Response { answer, scope, is_json, absent }
    }

    pub(super) fn answer(&self) -> &Answer {
        &self.answer
    }

    /// The status and the beginning of the body.
    pub(super) fn summary(&self) -> String {
        let status = self.answer.status.as_u16();
        match &self.answer.encoding {
            Some(encoding) => format!("{status} ({encoding})"),
            None => {
                format!("{status} {}", String::from_utf8_lossy(&self.answer.body)).chars().take(400).collect()
            }
        }
    }

    pub(super) fn is_ok(&self, request: &Request) -> Result<bool, String> {
        request
            .ok
            .as_ref()
            .map_or(Ok(matches!(self.answer.status.as_u16(), 200 | 201 | 204)), |ok| self.holds(ok))
    }

    pub(super) fn holds(&self, expression: &Expression) -> Result<bool, String> {
        Ok(self.value(expression)?.is_true())
    }

    pub(super) fn value(&self, Expression(expression): &Expression) -> Result<Value, String> {
        let value = expression.value(&self.scope).map_err(|why| format!("{why}: {}", self.summary()))?;
        if self.is_json || self.absent || !expression.wants("body") {
            return Ok(value);
        }
        let empty = self.answer.body.trim_ascii().is_empty();
        let body = Arc::new(Unparsed { empty, indexed: AtomicBool::new(false) });
        let watched = minijinja::context! { body => Value::from_dyn_object(body.clone()) };
        // Only whether it takes a field matters, not its result.
        let _ = expression.value(&merge_maps([self.scope.clone(), watched]));
        let why = if self.answer.encoding.is_some() {
            "the body is encoded although `Accept-Encoding: identity` was sent"
        } else if body.indexed.load(Relaxed) || value.is_undefined() && !empty {
            "the body is not JSON"
        } else if empty && self.answer.unframed && self.answer.status.is_success() {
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
            told.insert("value".to_owned(), json(self.value(value)?)?);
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
        let body = self.scope.get_attr("body").ok().filter(|body| body.is_true() && !self.absent)?;
        let paths = expression.paths();
        let mut fields = paths.iter().filter_map(|path| path.strip_prefix("body.")).peekable();
        let missing = |path: &str| {
            let field = path.split('.').try_fold(body.clone(), |value, name| value.get_attr(name).ok());
            field.is_none_or(|field| field.is_undefined())
        };
        let value = expression.value(&self.scope).ok()?;
        let lacking =
            value.is_undefined() || !value.is_true() && fields.peek().is_some() && fields.all(missing);
        lacking.then(|| expression.source())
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

    /// What a read returns; `None` if its outcome is unknown.
    fn read(request: &str, status: u16, body: &'static str, change: fn(&mut Answer)) -> Option<Json> {
        let request: Request = serde_yaml::from_str(request).unwrap();
        let (status, body) = (status.try_into().unwrap(), body.into());
        let mut answer =
            Answer { status, body, elsewhere: None, moved: None, encoding: None, unframed: false };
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
            ("ok: \"'v=' in body\"\nvalue: body[2:]|int", 200, "v=7", Some(json!(7))),
        ] {
            assert_eq!(read(request, status, body, |_| {}), expected, "{request} of {status} {body}");
        }
        assert_eq!(read("value: body|int", 200, "", |answer| answer.unframed = true), None);
        assert_eq!(read("value: body", 200, "\x1f", |answer| answer.encoding = Some("gzip".into())), None);
    }
}
