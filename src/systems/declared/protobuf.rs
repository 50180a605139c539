//! Converts between JSON and protobuf messages. Pure.
//!
//! Unlike in the canonical JSON mapping, 64-bit integers are numbers and default values are present, so
//! that a result equals what was written. Only a field that tracks presence can be missing.

use super::well_known;
use crate::diagnostic::did_you_mean;
use base64::{Engine, engine::general_purpose::STANDARD};
use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage, Value,
};
use serde_json::Value as Json;

/// A field that is null is not set.
pub(super) fn from_json(descriptor: &MessageDescriptor, json: &Json) -> Result<DynamicMessage, String> {
    from_fields(descriptor, json)
        .or_else(|why| well_known::from_standard_form(descriptor, json).unwrap_or(Err(why)))
}

fn from_fields(descriptor: &MessageDescriptor, json: &Json) -> Result<DynamicMessage, String> {
    let mut message = DynamicMessage::new(descriptor.clone());
    let fields =
        json.as_object().ok_or_else(|| format!("a {} is a mapping, not {json}", descriptor.full_name()))?;
    for (name, json) in fields {
        let field = descriptor.get_field_by_name(name).or_else(|| descriptor.get_field_by_json_name(name));
        let field = field.ok_or_else(|| unknown_field(descriptor, name))?;
        if json.is_null() {
            continue;
        }
        if let Some(other) =
            field.containing_oneof().and_then(|oneof| oneof.fields().find(|f| message.has_field(f)))
        {
            return Err(format!("`{name}` and `{}` are in one oneof: set only one", other.name()));
        }
        message.set_field(&field, field_value(&field, json)?);
    }
    Ok(message)
}

fn unknown_field(descriptor: &MessageDescriptor, name: &str) -> String {
    let fields: Vec<FieldDescriptor> = descriptor.fields().collect();
    let names: Vec<&str> = fields.iter().map(FieldDescriptor::name).collect();
    let hint = did_you_mean(name, &names);
    format!("`{name}` is not a field of {}{hint} (available: {})", descriptor.full_name(), names.join(", "))
}

fn field_value(field: &FieldDescriptor, json: &Json) -> Result<Value, String> {
    let (name, kind) = (field.name(), field.kind());
    match (&kind, json) {
        (Kind::Message(entry), Json::Object(map)) if field.is_map() => {
            let (keys, values) = (entry.map_entry_key_field().kind(), entry.map_entry_value_field().kind());
            let pair = |(key, value): (&String, &Json)| {
                let key = single(name, &keys, &key.as_str().into())?.into_map_key();
                Ok((
                    key.ok_or("a map key is a number, a boolean or a string")?,
                    single(name, &values, value)?,
                ))
            };
            map.iter()
                .filter(|(_, value)| !value.is_null())
                .map(pair)
                .collect::<Result<_, String>>()
                .map(Value::Map)
        }
        (_, Json::Array(list)) if field.is_list() => {
            let elements = list.iter().filter(|element| !element.is_null());
            elements.map(|element| single(name, &kind, element)).collect::<Result<_, _>>().map(Value::List)
        }
        _ if field.is_map() => Err(format!("`{name}` takes a mapping, not {json}")),
        _ if field.is_list() => Err(format!("`{name}` takes a list, not {json}")),
        _ => single(name, &kind, json),
    }
}

fn single(name: &str, kind: &Kind, json: &Json) -> Result<Value, String> {
    let text = json.as_str().map_or_else(|| json.to_string(), str::to_owned);
    let whole = text.strip_suffix(".0").unwrap_or(&text);
    let value = match kind {
        Kind::Message(descriptor) if json.is_object() => {
            return from_json(descriptor, json).map(Value::Message);
        }
        Kind::Message(descriptor) if let Some(message) = well_known::from_standard_form(descriptor, json) => {
            return message.map(Value::Message);
        }
        _ if json.is_object() || json.is_array() => None,
        Kind::Message(_) => None,
        Kind::Double => text.parse().ok().map(Value::F64),
        Kind::Float => text.parse().ok().map(Value::F32),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => whole.parse().ok().map(Value::I32),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => whole.parse().ok().map(Value::I64),
        Kind::Uint32 | Kind::Fixed32 => whole.parse().ok().map(Value::U32),
        Kind::Uint64 | Kind::Fixed64 => whole.parse().ok().map(Value::U64),
        Kind::Bool => text.parse().ok().map(Value::Bool),
        Kind::String => Some(Value::String(text)),
        Kind::Bytes => {
            json.as_str().and_then(|text| STANDARD.decode(text).ok()).map(|bytes| Value::Bytes(bytes.into()))
        }
        Kind::Enum(values) => values
            .get_value_by_name(&text)
            .map(|value| value.number())
            .or(whole.parse().ok())
            .map(Value::EnumNumber),
    };
    value.ok_or_else(|| {
        let wanted = match kind {
            Kind::Bytes => "bytes in base64, as the filter b64 makes them".to_owned(),
            Kind::Enum(values) => {
                format!(
                    "one of {}",
                    values.values().map(|value| value.name().to_owned()).collect::<Vec<_>>().join(", ")
                )
            }
            other => format!("a value of type {other:?}"),
        };
        format!("`{name}` takes {wanted}, not {json}")
    })
}

/// Fields have the names of the `.proto` file. `unpack`: an `Any` also gets the fields of its message.
pub(super) fn to_json(message: &DynamicMessage, unpack: bool) -> Json {
    let descriptor = message.descriptor();
    let fields = descriptor.fields().filter(|field| !field.supports_presence() || message.has_field(field));
    let mut fields = fields
        .map(|field| (field.name().to_owned(), json(&field.kind(), &message.get_field(&field), unpack)))
        .collect();
    if unpack && descriptor.full_name() == well_known::ANY {
        well_known::unpack(message, &mut fields);
    }
    Json::Object(fields)
}

fn json(kind: &Kind, value: &Value, unpack: bool) -> Json {
    match value {
        Value::Bool(truth) => (*truth).into(),
        Value::I32(number) => (*number).into(),
        Value::I64(number) => (*number).into(),
        Value::U32(number) => (*number).into(),
        Value::U64(number) => (*number).into(),
        // By its shortest decimal form: widened, 0.1 would no longer be 0.1.
        Value::F32(number) => number.to_string().parse::<f64>().ok().into(),
        Value::F64(number) => (*number).into(),
        Value::String(text) => text.as_str().into(),
        Value::Bytes(bytes) => STANDARD.encode(bytes).into(),
        Value::EnumNumber(number) => {
            let known = kind.as_enum().and_then(|values| values.get_value(*number));
            known.map_or((*number).into(), |value| value.name().into())
        }
        Value::Message(message) => to_json(message, unpack),
        Value::List(list) => list.iter().map(|element| json(kind, element, unpack)).collect(),
        Value::Map(map) => {
            let values = kind.as_message().map_or(kind.clone(), |entry| entry.map_entry_value_field().kind());
            let name = |key: &MapKey| match json(kind, &key.clone().into(), unpack) {
                Json::String(text) => text,
                other => other.to_string(),
            };
            map.iter().map(|(key, value)| (name(key), json(&values, value, unpack))).collect()
        }
    }
}

/// What is wrong with a path of field names into a message. List indexes are left out of the path.
pub(super) fn wrong_path<'a>(
    descriptor: &MessageDescriptor,
    mut path: impl Iterator<Item = &'a str>,
) -> Option<String> {
    let name = path.next().filter(|_| descriptor.full_name() != well_known::ANY)?;
    let Some(field) = descriptor.get_field_by_name(name) else {
        return Some(unknown_field(descriptor, name));
    };
    match field.kind() {
        _ if field.is_map() => None,
        Kind::Message(inner) => wrong_path(&inner, path),
        _ => path.next().map(|inner| format!("`{inner}` is not a field: `{name}` is not a message")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost_reflect::prost::Message;
    use serde_json::json;

    fn descriptor() -> MessageDescriptor {
        let directory = tempfile::tempdir().unwrap();
        let text = "syntax = 'proto3'; enum E { A = 0; B = 1; } message M { int64 big = 1; uint64 un_signed = 2; \
                    bytes raw = 3; string text = 4; optional int32 maybe = 5; E e = 6; repeated M more = 7; \
                    map<int32, E> map = 8; oneof o { bool yes = 9; M inner = 10; } float real = 11; }";
        std::fs::write(directory.path().join("m.proto"), text).unwrap();
        let mut compiler = protox::Compiler::new([directory.path()]).unwrap();
        compiler.open_file("m.proto").unwrap().descriptor_pool().get_message_by_name("M").unwrap()
    }

    fn round_trip(json: &Json) -> Result<Json, String> {
        let bytes = from_json(&descriptor(), json)?.encode_to_vec();
        Ok(to_json(&DynamicMessage::decode(descriptor(), &bytes[..]).unwrap(), true))
    }

    #[test]
    fn values_come_back_as_they_were_written() {
        let empty = json!({"big": 0, "un_signed": 0, "raw": "", "text": "", "e": "A", "more": [], "map": {}, "real": 0.0});
        assert_eq!(round_trip(&json!({"maybe": null})), Ok(empty.clone()));
        let full = json!({
            "big": i64::MIN, "un_signed": u64::MAX, "raw": "/wA=", "text": "é", "maybe": 0, "e": "B",
            "more": [empty], "map": {"-1": "B"}, "yes": false, "real": 0.1,
        });
        assert_eq!(round_trip(&full), Ok(full));
        let coerced = round_trip(&json!({"unSigned": "9007199254740993", "text": 7})).unwrap();
        assert_eq!((&coerced["un_signed"], &coerced["text"]), (&json!(9007199254740993_u64), &json!("7")));
    }

    #[test]
    fn well_known_types_take_their_standard_forms_too() {
        let directory = tempfile::tempdir().unwrap();
        let imports = ["any", "duration", "field_mask", "struct", "timestamp", "wrappers"]
            .map(|name| format!("import 'google/protobuf/{name}.proto';"));
        let fields = ["Int64Value", "Timestamp", "Duration", "FieldMask", "Struct", "Value", "Any"]
            .iter()
            .zip(1..)
            .map(|(kind, n)| format!("google.protobuf.{kind} f{n} = {n};"));
        let (path, fields) = (directory.path().join("w.proto"), fields.collect::<String>());
        std::fs::write(&path, format!("syntax = 'proto3'; {} message W {{ {fields} }}", imports.concat()))
            .unwrap();
        let pool = super::super::proto_files::compile(path.to_str().unwrap(), &[]).unwrap();
        let message = |json: Json| from_json(&pool.get_message_by_name("W").unwrap(), &json);
        let standard = json!({
            "f1": 7, "f2": "1970-01-01T00:01:00Z", "f3": "1.5s", "f4": "a,bC", "f5": {"n": 1}, "f6": "x",
            "f7": {"@type": "type.googleapis.com/W", "f1": 8},
        });
        let by_fields = json!({
            "f1": {"value": 7}, "f2": {"seconds": 60}, "f3": {"seconds": 1, "nanos": 500_000_000},
            "f4": {"paths": ["a", "b_c"]}, "f5": {"fields": {"n": {"number_value": 1}}}, "f6": {"string_value": "x"},
            "f7": {"type_url": "type.googleapis.com/W", "value": "CgIICA=="},
        });
        let [standard, by_fields] = [standard, by_fields].map(|json| to_json(&message(json).unwrap(), true));
        assert_eq!(standard, by_fields);
        assert_eq!([&standard["f7"]["f1"]["value"], &standard["f7"]["unpacked"]["f1"]["value"]], [8, 8]);
        assert!(message(json!({"f2": "noon"})).unwrap_err().contains("Timestamp"));
        assert!(message(json!({"f7": {"@type": "x/Y"}})).unwrap_err().contains("not a message"));
    }

    #[test]
    fn mistakes_are_named() {
        for (json, expected) in [
            (json!({"more": [{"txet": null}]}), "did you mean `text`"),
            (json!({"maybe": 1_u64 << 31}), "type int32"),
            (json!({"big": 1.5}), "type int64"),
            (json!({"raw": 1234}), "base64"),
            (json!({"e": "C"}), "one of A, B"),
            (json!({"more": {}}), "a list"),
            (json!({"yes": true, "inner": {}}), "oneof"),
        ] {
            assert!(round_trip(&json).unwrap_err().contains(expected), "{json}");
        }
        let wrong = |path: &str| wrong_path(&descriptor(), path.split('.')).is_some();
        assert_eq!(["more.inner.big", "map.any", "more.bgi", "big.x"].map(wrong), [false, false, true, true]);
    }
}
