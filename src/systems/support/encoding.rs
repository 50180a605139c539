//! How values are stored in systems that hold bytes.

use checkers::Value;
use serde_json::{Value as Json, json};

/// Values travel as JSON text, so that none can be taken for another.
pub(crate) fn to_bytes(value: &Value) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

/// What a key holds: a value, or a line for each element of a list.
pub(crate) fn from_bytes(bytes: Option<&[u8]>) -> Result<Value, String> {
    let parse = |text: &[u8]| {
        serde_json::from_slice(text).map_err(|e| format!("the cluster returned a value never written: {e}"))
    };
    match bytes {
        None => Ok(Value::Nil),
        Some([lines @ .., b'\n']) => lines.split(|byte| *byte == b'\n').map(parse).collect(),
        // A queue from which all was taken.
        Some([]) => Ok(Value::from(vec![])),
        Some(text) => parse(text),
    }
}

/// What a log holds from an offset on: pairs of offset and value.
pub(crate) fn since(log: &Value, from: i64) -> Json {
    let Value::List(log) = log else { return json!([]) };
    let from = usize::try_from(from).unwrap_or(0);
    log.iter().enumerate().skip(from).map(|(offset, value)| json!([offset, value])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_told_from_a_register() {
        let list = |elements: &[i64]| elements.iter().copied().map(Value::Int).collect::<Value>();
        for (bytes, value) in [
            (None, Value::Nil),
            (Some("5"), Value::Int(5)),
            (Some("[5]"), list(&[5])),
            (Some("5\n"), list(&[5])),
            (Some("5\n6\n"), list(&[5, 6])),
            (Some(""), list(&[])),
        ] {
            assert_eq!(from_bytes(bytes.map(str::as_bytes)), Ok(value), "{bytes:?}");
        }
    }
}
