//! Parses `.proto` files of the editions 2023 and 2024 with a parser that knows only proto2 and proto3.
//!
//! The syntax that is new is rewritten or blanked, and the file is parsed as proto3. The two features
//! that change what a field means are then applied: `field_presence` and `message_encoding`.

use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumValueDescriptorProto, FileDescriptorProto,
    OneofDescriptorProto, UninterpretedOption,
    field_descriptor_proto::{Label, Type},
};
use protox::{Error, file::File};
use regex::{Captures, Regex};
use std::sync::LazyLock;

/// Comments and strings come first, so that nothing else matches inside them.
static SYNTAX: LazyLock<Regex> = LazyLock::new(|| {
    let patterns = [
        r#"//[^\n]*|(?s:/\*.*?\*/)|"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'"#,
        r#"(?<edition>\bedition\s*=\s*["']202[34]["'])"#,
        r#"(?<unneeded>\bimport\s+option\s+["'][^;]*;|\bextensions\s+[0-9][^;]*;|\breserved\s+[A-Za-z_][A-Za-z0-9_,\s]*;)"#,
        r"\b(?:export|local)(?<declaration>\s+(?:message|enum)\b)",
        r"(?<default>[\[,]\s*)default\b",
    ];
    let pattern = patterns.join("|").replace(r"\b", r"(?-u:\b)").replace(r"\s", r"[[:space:]]");
    Regex::new(&pattern).expect("the pattern is valid")
});

/// Parses a file of any syntax.
pub(super) fn parse(name: &str, source: &str) -> Result<FileDescriptorProto, Error> {
    if !SYNTAX.captures_iter(source).any(|found| found.name("edition").is_some()) {
        return File::from_source(name, source).map(Into::into);
    }
    let proto3 = SYNTAX.replace_all(source, |found: &Captures<'_>| {
        // Errors keep their line numbers.
        let lines = || "\n".repeat(found[0].matches('\n').count());
        match ["edition", "unneeded", "declaration", "default"].map(|group| found.name(group)) {
            [Some(_), ..] => format!("syntax = 'proto3'{}", lines()),
            [_, Some(_), ..] => lines(),
            [_, _, Some(declaration), _] => declaration.as_str().to_owned(),
            // An unset field reads as nil, so its default is not needed. As a custom option it is dropped.
            [.., Some(before)] => format!("{}(default)", before.as_str()),
            _ => found[0].to_owned(),
        }
    });
    let mut file: FileDescriptorProto = File::from_source(name, &proto3)?.into();
    let of_file = file.options.as_ref().map_or(vec![], |options| options.uninterpreted_option.clone());
    file.message_type.iter_mut().for_each(|message| apply_features(message, &of_file));
    file.enum_type.iter_mut().for_each(start_at_zero);
    Ok(file)
}

/// A closed enum may begin with any number, and one of proto3 only with 0.
fn start_at_zero(values: &mut EnumDescriptorProto) {
    let zero = values.value.iter().position(|value| value.number() == 0).map(|at| values.value.remove(at));
    let unset = || EnumValueDescriptorProto {
        name: Some(format!("_{}_0", values.name())),
        number: Some(0),
        options: None,
    };
    let zero = zero.unwrap_or_else(unset);
    values.value.insert(0, zero);
}

fn apply_features(message: &mut DescriptorProto, of_file: &[UninterpretedOption]) {
    for field in &mut message.field {
        let own = field.options.as_ref().map_or(&[][..], |options| &options.uninterpreted_option);
        let is =
            |name: &str, value: &str| feature(own, name).or_else(|| feature(of_file, name)) == Some(value);
        let (implicit, delimited) =
            (is("field_presence", "IMPLICIT"), feature(own, "message_encoding") == Some("DELIMITED"));
        if delimited {
            field.set_type(Type::Group);
        }
        if !implicit && field.label() != Label::Repeated && field.oneof_index.is_none() {
            // This is how proto3 represents `optional`.
            (field.proto3_optional, field.oneof_index) = (Some(true), Some(message.oneof_decl.len() as i32));
            let name = Some(format!("_present_{}", field.number()));
            message.oneof_decl.push(OneofDescriptorProto { name, options: None });
        }
    }
    message.enum_type.iter_mut().for_each(start_at_zero);
    let is_map =
        |nested: &DescriptorProto| nested.options.as_ref().is_some_and(|options| options.map_entry());
    message
        .nested_type
        .iter_mut()
        .filter(|nested| !is_map(nested))
        .for_each(|nested| apply_features(nested, of_file));
}

/// The value of `features.NAME = VALUE`, or of `features = { NAME: VALUE }`.
fn feature<'a>(options: &'a [UninterpretedOption], name: &str) -> Option<&'a str> {
    options.iter().find_map(|option| match &option.name[..] {
        [first, second] if first.name_part == "features" && second.name_part == name => {
            option.identifier_value.as_deref()
        }
        [first] if first.name_part == "features" => {
            let words = option.aggregate_value().split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
            words.filter(|word| !word.is_empty()).skip_while(|word| *word != name).nth(1)
        }
        _ => None,
    })
}
