//! Reads the fields of an HTML page, such as the CSRF token of a form. Pure.

use minijinja::{Environment, Error, ErrorKind, Value};
use regex::{Captures, Regex};
use std::sync::LazyLock;

/// An `input` or a `meta` element.
#[derive(Default)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) value: String,
    pub(super) is_password: bool,
    /// Whether it asks for a password that the user chooses now.
    pub(super) is_new_password: bool,
}

/// A `form` element, or the fields between two of them.
#[derive(Default)]
pub(super) struct Form {
    pub(super) action: String,
    pub(super) fields: Vec<Field>,
}

static PATTERNS: LazyLock<[Regex; 3]> = LazyLock::new(|| {
    [
        r#"(?s)<!--.*?-->|<((?i-u:input|meta|/?form))(?:[ \t\r\n]((?:"[^"]*"|'[^']*'|[^>])*))?>"#,
        r#"([A-Za-z0-9_:.@-]+)[ \t\r\n]*=[ \t\r\n]*(?:"([^"]*)"|'([^']*)'|([^ \t\r\n]+))"#,
        "&(?:#([0-9]+)|#[xX]([0-9a-fA-F]+)|(amp|lt|gt|quot|apos));",
    ]
    .map(|pattern| Regex::new(pattern).expect("the pattern is valid"))
});

pub(super) fn forms(page: &str) -> Vec<Form> {
    let [element, attribute, _] = &*PATTERNS;
    let (mut all, mut form) = (Vec::new(), Form::default());
    for found in element.captures_iter(page) {
        let Some(tag) = found.get(1) else { continue };
        let (mut field, mut action) = (Field::default(), String::new());
        for pair in attribute.captures_iter(found.get(2).map_or("", |it| it.as_str())) {
            let text = unescape(pair.iter().skip(2).flatten().next().map_or("", |it| it.as_str()));
            match pair[1].to_ascii_lowercase().as_str() {
                "name" => field.name = text,
                "value" | "content" => field.value = text,
                "type" => field.is_password = text.trim_end_matches('/').eq_ignore_ascii_case("password"),
                "autocomplete" => field.is_new_password = text.eq_ignore_ascii_case("new-password"),
                "action" => action = text,
                _ => {}
            }
        }
        if tag.as_str().to_ascii_lowercase().ends_with("form") {
            all.push(std::mem::replace(&mut form, Form { action, fields: Vec::new() }));
        } else {
            form.fields.push(field);
        }
    }
    all.push(form);
    all
}

pub(super) fn fields(page: &str) -> impl Iterator<Item = Field> {
    forms(page).into_iter().flat_map(|form| form.fields)
}

fn unescape(text: &str) -> String {
    let character = |found: &Captures<'_>| {
        let number = |group, radix| u32::from_str_radix(found.get(group)?.as_str(), radix).ok();
        match found.get(3).map(|name| name.as_str()) {
            Some("amp") => '&',
            Some("lt") => '<',
            Some("gt") => '>',
            Some("quot") => '"',
            Some(_) => '\'',
            None => number(1, 10)
                .or(number(2, 16))
                .and_then(char::from_u32)
                .unwrap_or(char::REPLACEMENT_CHARACTER),
        }
        .to_string()
    };
    PATTERNS[2].replace_all(text, character).into_owned()
}

/// Adds `field(NAME)`: the value of the first field of that name.
pub(super) fn add_filters(engine: &mut Environment<'static>) {
    engine.add_filter("field", |page: Value, name: &str| {
        if page.is_undefined() || page.is_none() {
            return Ok(Value::UNDEFINED);
        }
        let found = page.as_str().and_then(|page| fields(page).find(|field| field.name == name));
        let missing = || Error::new(ErrorKind::InvalidOperation, format!("the page has no field `{name}`"));
        found.map(|field| Value::from(field.value)).ok_or_else(missing)
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_found_however_they_are_written() {
        let page = r#"<!-- <input name="old" value="1"> --><meta name="csrf-token" content="a&#43;b&#x3D;&amp;lt;" />
            <INPUT data-x="a>b" value='say "hi"'
              NAME=note><input type="password" name="secret" required><inputs name="no">"#;
        let found: Vec<_> =
            fields(page).map(|it| format!("{} {} {}", it.name, it.value, it.is_password)).collect();
        assert_eq!(found, ["csrf-token a+b=&lt; false", "note say \"hi\" false", "secret  true"]);
    }
}
