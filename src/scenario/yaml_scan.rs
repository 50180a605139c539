//! Looks at YAML before it is parsed, for what the parser would take too long over or report badly. Pure.

use serde::de::{
    self, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor,
};
use std::{cell::Cell, fmt};

#[derive(Debug, Default, PartialEq)]
pub(super) struct Scan {
    /// How deeply brackets and braces are nested, outside comments and strings.
    pub(super) depth: usize,
    /// The line and column of the first `{{` that opens a mapping within a mapping.
    pub(super) template: Option<(usize, usize)>,
}

pub(super) fn scan(text: &str) -> Scan {
    let (mut found, mut depth, mut quote) = (Scan::default(), 0_usize, None);
    // Lines that are indented further than this continue a block scalar or a plain one.
    let mut scalar_parent = None;
    // Whether a node may begin at the next character.
    let mut at_node = true;
    for (line, number) in text.lines().zip(1..) {
        let bytes = line.as_bytes();
        let mut at = bytes.iter().take_while(|byte| **byte == b' ').count();
        if at == bytes.len() || scalar_parent.is_some_and(|parent| at > parent) {
            continue;
        }
        // The column of the key or dash that a value on this line belongs to, and that of the last node.
        let (mut parent, mut node) = (None, at);
        (scalar_parent, at_node) = (None, at_node || depth == 0);
        while let Some(&byte) = bytes.get(at) {
            let ends_word = bytes.get(at + 1).is_none_or(u8::is_ascii_whitespace);
            match (quote, byte) {
                (Some(b'"'), b'\\') => at += 1,
                (Some(b'\''), b'\'') if bytes.get(at + 1) == Some(&b'\'') => at += 1,
                (Some(open), _) => quote = quote.filter(|_| byte != open),
                (_, b'#') if at == 0 || bytes[at - 1].is_ascii_whitespace() => break,
                (_, b' ' | b'\t') => {}
                (_, b'[' | b'{') if at_node || depth > 0 => {
                    if at_node && bytes[at..].starts_with(b"{{") {
                        found.template.get_or_insert_with(|| (number, line[..at].chars().count() + 1));
                    }
                    (depth, at_node) = (depth + 1, true);
                    found.depth = found.depth.max(depth);
                }
                (_, b']' | b'}') if depth > 0 => (depth, at_node, parent) = (depth - 1, false, None),
                (_, b',') if depth > 0 => at_node = true,
                (_, b':') if ends_word || depth > 0 && b"\"'".contains(&bytes[at.saturating_sub(1)]) => {
                    (at_node, parent) = (true, Some(node));
                }
                (_, b'-' | b'?') if at_node && ends_word => parent = Some(at),
                (_, b'&' | b'!') if at_node => {
                    at += bytes[at + 1..].iter().take_while(|byte| !b" \t,[]{}".contains(byte)).count();
                }
                (_, b'"' | b'\'') if at_node => (quote, at_node, node) = (Some(byte), false, at),
                _ if at_node => (at_node, node) = (false, at),
                _ => {}
            }
            at += 1;
        }
        if !at_node && depth == 0 && quote.is_none() {
            scalar_parent = parent;
        }
    }
    found
}

/// Advice for a syntax error in a line whose templates are not in quotes, as in `{get: /kv/{{ key }}}`.
pub(super) fn unquoted_template(text: &str, line: usize) -> Option<&'static str> {
    let line = text.lines().nth(line.checked_sub(1)?)?;
    let is_bare =
        |(at, _): (usize, &str)| ['"', '\''].iter().all(|quote| line[..at].matches(*quote).count() % 2 == 0);
    line.match_indices("{{").any(is_bare).then_some("a text with a template in it must be in quotes")
}

/// Whether a document is larger than `limit` bytes once each alias is replaced by its anchor's value.
/// Nothing is copied to find out. A document that does not parse is not.
pub(super) fn expands_beyond(text: &str, limit: usize) -> bool {
    let left = Cell::new(Some(limit));
    let _ = Size(&left).deserialize(serde_yaml::Deserializer::from_str(text));
    left.get().is_none()
}

/// Subtracts the size of each node from what is left, and stops when nothing is.
#[derive(Clone, Copy)]
struct Size<'a>(&'a Cell<Option<usize>>);

impl Size<'_> {
    fn take<E: de::Error>(self, bytes: usize) -> Result<(), E> {
        self.0.set(self.0.get().and_then(|left| left.checked_sub(bytes)));
        self.0.get().map(drop).ok_or_else(|| E::custom("too large"))
    }
}

impl<'de> DeserializeSeed<'de> for Size<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        self.take(8)?;
        deserializer.deserialize_any(self)
    }
}

macro_rules! scalars {
    ($($method:ident($($kind:ty)?)),*) => {
        $(fn $method<E: de::Error>(self $(, _: $kind)?) -> Result<(), E> {
            Ok(())
        })*
    };
}

impl<'de> Visitor<'de> for Size<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any YAML")
    }

    scalars!(visit_unit(), visit_none(), visit_bool(bool), visit_f64(f64));
    scalars!(visit_i64(i64), visit_u64(u64), visit_i128(i128), visit_u128(u128));

    fn visit_str<E: de::Error>(self, text: &str) -> Result<(), E> {
        self.take(text.len())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        while list.next_element_seed(self)?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while map.next_entry_seed(self, self)?.is_some() {}
        Ok(())
    }

    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<(), A::Error> {
        tagged.variant_seed(self)?.1.newtype_variant_seed(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_brackets_that_nest_are_counted() {
        for (text, depth) in [
            ("# [0, 10)\na: 1 # [[\nb: [1, # ]]\n  [2]]", 2),
            ("a: '[[ it''s [['\nb: \"[[ \\\" [[\n  [[\"\nc: [a]", 1),
            ("a: it's in [0, 10)\n  [[ and {{ goes }} on\nb: {c: it's, d: [1]}", 2),
            ("a:\n  - b: |\n      [[ ' \n\n      {{ x }}\n    c: [1]\n  - >-\n    {{ y }}\n  - [2]", 1),
            ("a: &x [1]\nb:\n  {\"c\":\"[[\",\"d\":{\"e\":[]}}\nf: /kv/{{ key }}", 3),
            ("a: |\r\n  {{ x }}\r\nb: [\r\n  '{{ y }}',\r\n  \"{{ z }}\"]\r\n", 1),
        ] {
            serde_yaml::from_str::<serde_yaml::Value>(text).unwrap();
            assert_eq!(scan(text), Scan { depth, template: None }, "{text}");
        }
        assert_eq!(scan(&"[ # ]\n".repeat(200)).depth, 200);
    }

    #[test]
    fn an_unquoted_template_is_located() {
        for (text, place) in
            [("a: 1\né: {{ value }}", (2, 4)), ("a: [x, {{ y }}]", (1, 8)), ("- {{ a }}/b", (1, 3))]
        {
            assert_eq!(scan(text).template, Some(place), "{text}");
        }
        assert!(unquoted_template("a: {get: /kv/{{ key }}}", 1).is_some());
        assert!(unquoted_template("a: {get: \"/kv/{{ key }}\"", 1).is_none());
    }

    #[test]
    fn aliases_count_with_the_size_of_their_anchor() {
        let text =
            |uses: usize| format!("a: &a !tag [{}, 1, ~]\nb: [{}]", "x".repeat(1000), "*a,".repeat(uses));
        assert_eq!([50, 150].map(|uses| expands_beyond(&text(uses), 100_000)), [false, true]);
    }
}
