//! The expression language of test files: Jinja, with a few filters for addresses and encodings.

use crate::padding;
use base64::{Engine, engine::general_purpose::STANDARD};
use minijinja::{Environment, Error, ErrorKind, UndefinedBehavior, Value, value::ValueKind};

/// An environment with the filters that every template and expression has.
pub(crate) fn engine() -> Environment<'static> {
    let mut engine = Environment::new();
    engine.set_undefined_behavior(UndefinedBehavior::Chainable);
    engine.set_formatter(|out, _, value| Ok(out.write_str(&plain(value))?));
    engine.add_filter("b64", |value: Value| STANDARD.encode(plain(&value)));
    engine.add_filter("unb64", |value: Value| -> Result<Value, Error> {
        let Some(text) = value.as_str() else { return Ok(Value::UNDEFINED) };
        let wrong = |e: String| Error::new(ErrorKind::InvalidOperation, format!("invalid base64: {e}"));
        let bytes = STANDARD.decode(text).map_err(|e| wrong(e.to_string()))?;
        Ok(String::from_utf8(bytes).map_err(|e| wrong(e.to_string()))?.into())
    });
    // What is no number is nil: an empty text, what is not there.
    engine.add_filter("int", |value: Value| match value.kind() {
        ValueKind::Number => value,
        // It stands for a number, and as nil it would accuse the system.
        ValueKind::String if value.as_str().and_then(padding::header).is_some() => value,
        _ => plain(&value).trim().trim_end_matches(".0").parse::<i64>().map_or(Value::UNDEFINED, Value::from),
    });
    engine.add_filter("host", |address: String| part(&address).0.to_owned());
    engine.add_filter("port", |address: String| part(&address).1.to_owned());
    engine.add_filter("json", |value: Value| serde_json::to_string(&value).unwrap_or_default());
    engine
}

/// A value as text; nothing, if there is none.
pub(crate) fn plain(value: &Value) -> String {
    match value.kind() {
        ValueKind::Undefined | ValueKind::None => String::new(),
        ValueKind::Bool => value.is_true().to_string(),
        _ => value.to_string(),
    }
}

/// Host and port of an address.
fn part(address: &str) -> (&str, &str) {
    address.rsplit_once(':').unwrap_or((address, ""))
}
