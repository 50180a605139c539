//! The filters that test files have beside Jinja's.

use super::{LARGEST_VALUE, check_size, excerpt, plain};
use crate::padding;
use base64::{Engine, engine::general_purpose::STANDARD};
use minijinja::{
    Environment, Error, ErrorKind, State, Value,
    value::{Kwargs, Serde},
};
use serde_json::Value as Json;

pub(super) fn add(engine: &mut Environment<'static>) {
    engine.add_filter("b64", |value: Value| {
        check_size(&value, LARGEST_VALUE).map(|()| STANDARD.encode(plain(&value)))
    });
    engine.add_filter("unb64", |value: Value| -> Result<Value, Error> {
        if value.is_undefined() || value.is_none() {
            return Ok(Value::UNDEFINED);
        }
        let wrong = |e: String| invalid(format!("invalid base64: {e}"));
        let text = value.as_str().ok_or_else(|| wrong(format!("a {} is not text", value.kind())))?;
        let bytes = STANDARD.decode(text).map_err(|e| wrong(e.to_string()))?;
        Ok(String::from_utf8(bytes).map_err(|e| wrong(e.to_string()))?.into())
    });
    engine.add_filter("int", int);
    engine.add_filter("host", |address: String| part(&address).0.to_owned());
    engine.add_filter("port", |address: String| part(&address).1.to_owned());
    engine.add_filter("json", |value: Value| {
        check_size(&value, LARGEST_VALUE).map(|()| serde_json::to_string(&value).unwrap_or_default())
    });
    engine.add_filter("with", with);
    engine.add_filter("without", without);
}

fn invalid(why: String) -> Error {
    Error::new(ErrorKind::InvalidOperation, why)
}

/// Jinja's `int`, except that nil and the empty text stay nil: as 0, a missing key would seem written.
fn int(
    state: &State<'_, '_>,
    value: Value,
    default: Option<Value>,
    base: Option<u32>,
    named: Kwargs,
) -> Result<Value, Error> {
    let default = default.or(named.get("default")?);
    let text = value.as_str().map(str::trim);
    if value.is_undefined() || value.is_none() || text == Some("") {
        return Ok(default.unwrap_or(Value::UNDEFINED));
    }
    // A padded value stands for its number.
    if value.as_str().and_then(padding::header).is_some() {
        return Ok(value);
    }
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    // Through a double, a long number would lose its last digits.
    let whole = text.and_then(|text| text.split_once('.')).filter(|(_, fraction)| is_digits(fraction));
    let number = match (whole.and_then(|(whole, _)| whole.parse::<i128>().ok()), text) {
        (Some(whole), _) => Value::from(whole),
        (None, Some(text)) => Value::from(text),
        (None, None) => value.clone(),
    };
    let is_finite = plain(&number).parse().map_or(true, f64::is_finite);
    let converted = minijinja::filters::int(state, &number, None, base, named).ok().filter(|_| is_finite);
    converted
        .or(default)
        .ok_or_else(|| invalid(format!("`int` cannot convert {}", excerpt(&format!("{value:?}")))))
}

/// Host and port of an address.
fn part(address: &str) -> (&str, &str) {
    address.rsplit_once(':').unwrap_or((address, ""))
}

fn json(value: &Value) -> Result<Json, Error> {
    check_size(value, LARGEST_VALUE)?;
    serde_json::to_value(value).map_err(|error| invalid(error.to_string()))
}

/// A copy of a map or a list with one entry set. Nil is the empty map.
fn with(collection: Value, place: Value, entry: Value) -> Result<Value, Error> {
    let mut copy = json(&collection)?;
    match (&mut copy, place.as_str(), place.as_usize()) {
        (Json::Null | Json::Object(_), Some(name), _) => copy[name] = json(&entry)?,
        (Json::Array(items), None, Some(at)) if at < items.len() => items[at] = json(&entry)?,
        _ => {
            return Err(invalid(format!(
                "`with` sets a field of a map or an element of a list, not {place:?} of {copy}"
            )));
        }
    }
    Ok(Serde(copy).into())
}

/// A copy of a map without a field, or of a list without the elements equal to a value.
fn without(collection: Value, unwanted: Value) -> Result<Value, Error> {
    let (mut copy, unwanted) = (json(&collection)?, json(&unwanted)?);
    match &mut copy {
        Json::Null => {}
        Json::Object(fields) => fields.retain(|name, _| unwanted != **name),
        Json::Array(items) => items.retain(|item| *item != unwanted),
        _ => return Err(invalid(format!("{copy} is not a map or a list"))),
    }
    Ok(Serde(copy).into())
}
