//! What an operation asks, and what it was told, as JSON in the words of a history.
//!
//! ```text
//! {"f":"cas","key":1,"value":[5,7]}      ─▶      {"swapped":false,"found":6}
//! ```

use crate::idempotency::idempotency_key;
use checkers::{Op, Ret, Value, jsonl};
use serde::Deserialize;
use serde_json::Value as Json;

/// An operation as a client program gets it: its words, and `id` if it is idempotent.
pub(super) fn asked(op: &Op) -> Json {
    let mut words = jsonl::words(op);
    words.extend(idempotency_key().map(|key| ("id".to_owned(), Json::from(&*key))));
    Json::Object(words)
}

/// What the templates of a request know of an operation: its words, and for a cas `expected` and
/// `new`. A value that it does not have is nil.
pub(super) fn scope(mut asked: Json) -> Json {
    if let Some([expected, new]) =
        asked["value"].as_array().filter(|_| asked["f"] == "cas").map(Vec::as_slice)
    {
        let (expected, new) = (expected.clone(), new.clone());
        asked["expected"] = expected;
        asked["new"] = new;
    }
    if asked["f"].is_string() {
        for field in ["key", "value", "mode"] {
            let known = asked[field].take();
            asked[field] = known;
        }
        if let Some(key) = idempotency_key() {
            asked["id"] = Json::from(&*key);
        }
    }
    asked
}

/// What an operation was told.
///
/// # Errors
/// It was told something that is no answer to it.
pub(crate) fn answered(op: &Op, told: &Json) -> Result<Ret, String> {
    let value =
        |json: &Json| Value::deserialize(integral(json)).map_err(|e| format!("{json} is not a value: {e}"));
    let ret = match op {
        Op::Cas { .. } => {
            let wrong =
                || format!("the response to a cas needs `swapped` as true or false, but it is {told}");
            let swapped = told["swapped"].as_bool().ok_or_else(wrong)?;
            Ret::Swapped { swapped, found: told.get("found").map(value).transpose()? }
        }
        Op::Txn { .. } => {
            let parts = told["value"]
                .as_array()
                .ok_or("the response to a txn needs its micro-operations as `value`")?;
            let reads = parts.iter().filter(|part| part[0] == "r").map(|part| value(&part[2]));
            Ret::Txn(reads.collect::<Result<_, _>>()?)
        }
        // A declared `cas` may use the request or the client of the built-in one.
        Op::Custom { .. } => {
            told.get("swapped").or(told.get("value")).map_or(Ret::Done, |json| Ret::Custom(integral(json)))
        }
        _ => match told.get("value") {
            Some(json) => Ret::Value(value(json)?),
            None => Ret::Done,
        },
    };
    if op.accepts(&ret) { Ok(ret) } else { Err(format!("{told} is not a valid response to a {}", op.f())) }
}

/// The JSON with `1` in place of `1.0`, as far as a double holds integers exactly.
fn integral(json: &Json) -> Json {
    match json {
        Json::Array(list) => list.iter().map(integral).collect(),
        _ => match json.as_f64() {
            Some(x) if json.is_f64() && x.fract() == 0.0 && x.abs() < 2_f64.powi(53) => (x as i64).into(),
            _ => json.clone(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use checkers::Mop;
    use serde_json::json;

    #[test]
    fn operations_and_answers_are_those_of_a_history() {
        let key = || Value::Int(1);
        let cas = Op::Cas { key: key(), expected: 5.into(), new: 7.into() };
        assert_eq!(Json::Object(jsonl::words(&cas)), json!({"f": "cas", "key": 1, "value": [5, 7]}));
        assert_eq!(
            answered(&cas, &json!({"swapped": false, "found": 6})),
            Ok(Ret::Swapped { swapped: false, found: Some(6.into()) })
        );
        assert!(answered(&cas, &json!({})).is_err());
        let read = Op::Read { key: key(), mode: Default::default() };
        assert_eq!(answered(&read, &json!({"value": null})), Ok(Ret::Value(Value::Nil)));
        assert_eq!(answered(&read, &json!({"value": [1.0]})), Ok(Ret::Value(Value::from_iter([1.into()]))));
        assert!(answered(&read, &json!({})).is_err(), "a read must say what it read");
        let mops = [Mop::Read { key: key() }, Mop::Append { key: key(), value: 2.into() }];
        let txn = Op::Txn { mops: mops.into() };
        let told = json!({"value": [["r", 1, [1]], ["append", 1, 2]]});
        assert_eq!(answered(&txn, &told), Ok(Ret::Txn([Value::from_iter([1.into()])].into())));
        assert!(answered(&txn, &json!({"value": []})).is_err(), "its read is missing");
    }
}
