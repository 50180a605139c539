//! The JSON forms of protobuf's well-known types, such as a timestamp as RFC 3339 text. Pure.

use super::protobuf::{from_json, to_json};
use prost_reflect::{DynamicMessage, MessageDescriptor, ReflectMessage, Value, prost::Message};
use serde_json::{Map, Value as Json, json};

pub(super) const ANY: &str = "google.protobuf.Any";
/// The field of an `Any` in a response that holds its message, decoded.
const UNPACKED: &str = "unpacked";

/// The message that a standard JSON form stands for; `None` if the type has no such form.
pub(super) fn from_standard_form(
    descriptor: &MessageDescriptor,
    json: &Json,
) -> Option<Result<DynamicMessage, String>> {
    let name = descriptor.full_name().strip_prefix("google.protobuf.")?;
    match name {
        "Any" => Some(pack(descriptor, json.get("@type")?, json.as_object()?)),
        "Timestamp" | "Duration" | "FieldMask" if json.is_object() => None,
        "Timestamp" | "Duration" | "FieldMask" | "Struct" | "Value" | "ListValue" => Some(
            DynamicMessage::deserialize(descriptor.clone(), json)
                .map_err(|error| format!("{json} is not a {}: {error}", descriptor.full_name())),
        ),
        _ if descriptor.parent_file().name() == "google/protobuf/wrappers.proto" && !json.is_object() => {
            Some(from_json(descriptor, &json!({"value": json})))
        }
        _ => None,
    }
}

fn type_named(any: &MessageDescriptor, url: &str) -> Option<MessageDescriptor> {
    any.parent_pool().get_message_by_name(url.rsplit('/').next()?)
}

fn pack(any: &MessageDescriptor, url: &Json, fields: &Map<String, Json>) -> Result<DynamicMessage, String> {
    let descriptor = url.as_str().and_then(|url| type_named(any, url));
    let descriptor =
        descriptor.ok_or_else(|| format!("`@type`: {url} is not a message of `proto` or its imports"))?;
    let mut fields = fields.clone();
    fields.remove("@type");
    let standard = fields.get("value").and_then(|value| from_standard_form(&descriptor, value));
    let packed = standard.unwrap_or_else(|| from_json(&descriptor, &fields.into()))?;
    let mut message = from_json(any, &json!({"type_url": url}))?;
    message.set_field_by_name("value", Value::Bytes(packed.encode_to_vec().into()));
    Ok(message)
}

/// Adds `@type` and the fields of the packed message to the JSON of an `Any`, if its type is known.
pub(super) fn unpack(any: &DynamicMessage, json: &mut Map<String, Json>) -> Option<()> {
    let url = json.get("type_url")?.clone();
    // Decoding limits the depth of one message only, so an `Any` within stays packed.
    let descriptor = type_named(&any.descriptor(), url.as_str()?)?;
    let packed =
        DynamicMessage::decode(descriptor, any.get_field_by_name("value")?.as_bytes()?.clone()).ok()?;
    let fields = to_json(&packed, false);
    for (name, field) in fields.as_object()? {
        json.entry(name).or_insert_with(|| field.clone());
    }
    json.extend([("@type".to_owned(), url), (UNPACKED.to_owned(), fields)]);
    Some(())
}
