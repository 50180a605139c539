//! The path and query of an HTTP request: a template whose values are percent-encoded. Pure.
//!
//! ```text
//! /kv/{{ key }}?v={{ value }}                   data: always encoded
//! {{ base }}/kv/{{ settings.route }}{{ '?x' }}    parts of the URL: kept if they are valid there
//! ```

use super::template::Template;
use crate::expression::{Lookup, plain};
use minijinja::{Environment, Error, ErrorKind, Value};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt::Write;

/// The reserved characters that delimit nothing in a path segment or a query value,
pub(super) const KEPT: &str = ",:@[]=";
/// and those in the name of a query parameter.
const KEPT_IN_NAMES: &str = ",:@[]";

/// The variables whose values the author of the test has written.
const AUTHORED: [&str; 6] = ["settings", "node", "nodes", "peers", "roles", "run"];

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Path {
    pub(super) written: Template,
    escaping: Template,
    /// The same as `escaping`, if it has nothing but text and lookups.
    pieces: Option<Vec<Piece>>,
}

#[derive(Clone, Debug, PartialEq)]
enum Piece {
    Text(String),
    /// With the arguments of [`in_url`].
    Value(Lookup, &'static str, bool),
}

impl Path {
    pub(super) fn render(&self, scope: &Value) -> Result<String, String> {
        let by_engine = || self.escaping.render(scope);
        let rendered = self.join_pieces(scope).map_or_else(by_engine, Ok);
        rendered.map_err(|why| why.replace(self.escaping.source(), self.written.source()))
    }

    fn join_pieces(&self, scope: &Value) -> Option<String> {
        let mut path = String::with_capacity(64);
        for piece in self.pieces.as_ref()? {
            match piece {
                Piece::Text(text) => path += text,
                Piece::Value(lookup, place, is_syntax) => {
                    path += &in_url(lookup.value(scope)?, place, *is_syntax).ok()?
                }
            }
        }
        Some(path)
    }

    fn new(written: Template) -> Result<Path, String> {
        let (mut rest, mut literal, mut out) = (written.source(), String::new(), String::new());
        // The engine gives statements, comments and surrounding white space a meaning.
        let is_plain = rest.trim() == rest && !rest.contains("{%") && !rest.contains("{#");
        let mut pieces = is_plain.then(Vec::new);
        while let Some((before, after)) = rest.split_once("{{") {
            let Some(end) = closing(after) else { break };
            literal += before;
            let inner = &after[..end];
            let open = if inner.starts_with(['-', '+']) { &inner[..1] } else { "" };
            let close = if inner.ends_with(['-', '+']) { &inner[end - 1..] } else { "" };
            let expression = inner.get(open.len()..end - close.len()).unwrap_or_default();
            let parameter = literal.split_once('?').and_then(|(_, query)| query.rsplit('&').next());
            let place = match parameter {
                None => "segment",
                Some(parameter) if parameter.contains('=') => "value",
                Some(_) => "name",
            };
            let names = Template::expression(expression)?;
            let authored = names.names().iter().all(|name| AUTHORED.contains(&name.as_str()));
            let is_syntax = !literal.contains(['/', '?']) && !out.contains("_in_url")
                || expression.contains("urlencode")
                || has_delimiter(expression)
                || authored && place != "value";
            let _ =
                write!(out, "{before}{{{{{open} ({expression})|_in_url('{place}', {is_syntax}) {close}}}}}");
            let lookup = Lookup::parse(expression).filter(|_| open.is_empty() && close.is_empty());
            pieces = pieces.zip(lookup).map(|(mut pieces, lookup)| {
                pieces.extend([Piece::Text(before.to_owned()), Piece::Value(lookup, place, is_syntax)]);
                pieces
            });
            rest = &after[end + 2..];
        }
        pieces.iter_mut().for_each(|pieces| pieces.push(Piece::Text(rest.to_owned())));
        Ok(Path { escaping: Template::text(&(out + rest))?, pieces, written })
    }
}

/// Each character of an expression, with its offset and whether it is inside a string literal.
fn scan(expression: &str) -> impl Iterator<Item = (usize, char, bool)> {
    expression.char_indices().scan((None, false), |(quote, escaped), (at, c)| {
        match *quote {
            Some(_) if *escaped => *escaped = false,
            Some(_) if c == '\\' => *escaped = true,
            Some(open) if c == open => *quote = None,
            None if c == '"' || c == '\'' => *quote = Some(c),
            _ => {}
        }
        Some((at, c, quote.is_some()))
    })
}

/// The offset of the `}}` that ends an expression.
fn closing(text: &str) -> Option<usize> {
    let mut depth = 0;
    let end = scan(text).find(|(_, c, quoted)| {
        depth += i32::from(!quoted && *c == '{') - i32::from(!quoted && *c == '}');
        depth < 0
    });
    end.map(|(at, ..)| at).filter(|at| text[*at..].starts_with("}}"))
}

/// Whether an expression spells out URL syntax, as in `'?stale' if mode`.
fn has_delimiter(expression: &str) -> bool {
    scan(expression).any(|(_, c, quoted)| quoted && "/?&=;%".contains(c))
}

/// Percent-encodes all but unreserved characters (RFC 3986, section 2.3) and those in `kept`.
pub(super) fn encode(text: &str, kept: &str) -> String {
    encode_if(text, |c| !c.is_ascii_alphanumeric() && !"-._~".contains(c) && !kept.contains(c))
}

/// Percent-encodes the characters for which `wanted` holds.
pub(super) fn encode_if(text: &str, wanted: impl Fn(char) -> bool) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if wanted(c) {
            c.encode_utf8(&mut [0; 4])
                .bytes()
                .for_each(|byte| out.push_str(percent_encoding::percent_encode_byte(byte)));
        } else {
            out.push(c);
        }
    }
    out
}

/// Whether a text can be part of a path and query as it is.
fn is_url_text(text: &str) -> bool {
    let is_escape = |rest: &str| rest.len() >= 2 && rest.bytes().take(2).all(|byte| byte.is_ascii_hexdigit());
    !text.contains(|c: char| c.is_control() || " #<>\\".contains(c)) && text.split('%').skip(1).all(is_escape)
}

pub(super) fn add_filters(engine: &mut Environment<'static>) {
    engine.add_filter("urlencode", |value: Value| Value::from_safe_string(encode(&plain(&value), "")));
    engine.add_filter("_in_url", in_url);
}

/// A value as it is written at a place of a URL.
fn in_url(value: Value, place: &str, is_syntax: bool) -> Result<String, Error> {
    let text = plain(&value);
    if place == "segment" && !is_syntax && [".", ".."].contains(&text.as_str()) {
        // URL parsers resolve these even when they are encoded.
        return Err(Error::new(ErrorKind::InvalidOperation, format!("`{text}` cannot be a path segment")));
    }
    if value.is_safe() || is_syntax && is_url_text(&text) {
        return Ok(text);
    }
    Ok(encode(&text, if place == "name" { KEPT_IN_NAMES } else { KEPT }))
}

impl Serialize for Path {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.written.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Path {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Path::new(Template::deserialize(deserializer)?).map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::{super::template::known, *};
    use proptest::prelude::*;
    use serde_json::json;

    fn render(source: &str, value: &str) -> Result<String, String> {
        let settings = json!({"route": "v1/kv", "query": "a=1&b=2", "odd": "a b/c#"});
        let scope = known(json!({"key": 1, "value": value, "settings": settings}));
        Path::new(Template::text(source)?)?.render(&scope)
    }

    #[test]
    fn data_is_encoded_and_url_syntax_is_kept() {
        for (source, expected) in [
            ("/kv/{{ value }}?v={{ value }}", "/kv/%2Fa%3Fb=%26?v=%2Fa%3Fb=%26"),
            ("/kv?{{ value }}=1", "/kv?%2Fa%3Fb%3D%26=1"),
            ("/kv/{{ value|urlencode }}", "/kv/%2Fa%3Fb%3D%26"),
            ("/kv/{{ 'k' ~ value|urlencode }}", "/kv/k%2Fa%3Fb%3D%26"),
            ("/kv{{ value|safe }}", "/kv/a?b=&"),
            ("{{ value }}", "/a?b=&"),
            ("{{ '/kv/' }}{{ value }}", "/kv/%2Fa%3Fb=%26"),
            ("/{{ settings.route }}/{{ key|b64 }}?{{ settings.query }}", "/v1/kv/MQ==?a=1&b=2"),
            ("/{{ settings.odd }}?q={{ settings.query }}", "/a%20b%2Fc%23?q=a=1%26b=2"),
            ("/kv?k={{ key }}{{ '&stale' if key }}{{ '&no' if not key }}", "/kv?k=1&stale"),
            ("/kv/ {{- {'a': {'b': '}}'}}.a.b -}} /{{ [1, 2]|json }}", "/kv/}}/[1,2]"),
            ("/kv{% for n in [1, value] %}/{{ n }}{% endfor %}", "/kv/1/%2Fa%3Fb=%26"),
        ] {
            assert_eq!(render(source, "/a?b=&").as_deref(), Ok(expected), "{source}");
        }
        assert!(render("/kv/{{ value }}", "..").is_err());
        let usual = Path::new(Template::text("/kv/{{ key }}").unwrap()).unwrap();
        assert_eq!(usual.join_pieces(&known(json!({"key": 1}))).as_deref(), Some("/kv/1"));
    }

    proptest! {
        #[test]
        fn joined_pieces_are_what_the_engine_renders(
            source in r"([/?&=k \n]|\{\{-? (key|value|settings\.route|absent) -?\}\}|\{# #\}){0,6}",
            value in "[./a% é]{0,3}",
        ) {
            let scope = known(json!({"key": 1, "value": value, "settings": {"route": "v1/kv"}}));
            let path = Path::new(Template::text(&source).unwrap_or_else(|_| Template::text("/").unwrap())).unwrap();
            if let Some(joined) = path.join_pieces(&scope) {
                prop_assert_eq!(Ok(joined), path.escaping.render(&scope));
            }
        }

        #[test]
        fn a_server_decodes_the_value_that_was_meant(value in "[ -~\n\té]{3,12}") {
            let path = render("/kv/{{ value }}/x?v={{ value }}&w=1", &value).unwrap();
            let url = reqwest::Url::parse(&format!("http://h{path}")).unwrap();
            let decode = |part| percent_encoding::percent_decode_str(part).decode_utf8().unwrap();
            prop_assert_eq!(url.path_segments().unwrap().map(decode).collect::<Vec<_>>(), ["kv", &value, "x"]);
            prop_assert_eq!(url.query_pairs().map(|pair| pair.1).collect::<Vec<_>>(), [&value, "1"]);
        }
    }
}
