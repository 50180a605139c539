//! Tells whether a test's requests use a value as the id of a record. Small values would then name the user's own
//! records, whatever the key. Pure.

use super::{Declared, Request, template::Tree};
use regex::Regex;
use std::sync::LazyLock;

/// The end of the name of a field, a parameter or a header that usually identifies something.
const NAME: &str = "(?i-u:id|pk|key|name|slug|sku|email|path|code|number|ref)s?";
/// A template that has the variable `value`.
const VALUE: &str = r"\{\{[^}]*\bvalue\b";

impl Declared {
    pub(super) fn uses_values_as_ids(&self) -> bool {
        self.requests.values().flat_map(|steps| &steps.all).any(Request::uses_value_as_id)
    }
}

impl Request {
    fn uses_value_as_id(&self) -> bool {
        static PATTERNS: LazyLock<[Regex; 3]> = LazyLock::new(|| {
            [format!("{NAME}$"), VALUE.to_owned(), format!(r#"{NAME}["']?\s*[:=][^,&]*{VALUE}"#)]
                .map(|pattern| Regex::new(&pattern).expect("the pattern is valid"))
        });
        let [name, value, assignment] = &*PATTERNS;
        let line = self.line().map_or("", |(_, path)| path.written.source());
        let is_in_path = value.is_match(line.split('?').next().unwrap_or_default());
        let is_in_header =
            |(header, text): (&String, &super::Template)| name.is_match(header) && text.wants("value");
        let form = self.form.iter().flatten();
        is_in_path
            || self.content().any(|template| assignment.is_match(template.source()))
            || self.headers.iter().chain(&self.metadata).any(is_in_header)
            || self.json.iter().chain(&self.message).any(|tree| has_id(tree, name))
            || form.into_iter().any(|field| is_id(field, name))
    }
}

fn is_id((field, tree): (&String, &Tree), name: &Regex) -> bool {
    name.is_match(field) && tree.templates().into_iter().any(|template| template.wants("value"))
}

fn has_id(tree: &Tree, name: &Regex) -> bool {
    match tree {
        Tree::Map(fields) => fields.iter().any(|field| is_id(field, name) || has_id(field.1, name)),
        Tree::List(items) => items.iter().any(|item| has_id(item, name)),
        Tree::Computed(fields) => fields.iter().any(|(_, tree)| has_id(tree, name)),
        Tree::Leaf(_) | Tree::Plain(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_an_id_in_a_path_and_under_a_usual_name() {
        for (request, expected) in [
            ("{put: '/docs/{{ value }}', json: {list: '{{ key }}'}}", true),
            ("{post: /docs, json: {docs: [{_id: 'n{{ value }}'}]}}", true),
            ("{post: /orders, json: {orderId: '{{ value.order }}'}}", true),
            ("{post: '/docs?list={{ key }}&id={{ value }}'}", true),
            ("{post: /docs, form: {name: '{{ value }}'}}", true),
            ("{post: /docs, body: '{\"id\": {{ value }}}'}", true),
            ("{post: /docs, headers: {Idempotency-Key: '{{ value }}'}}", true),
            ("{post: '/lists/{{ key }}', json: {item: '{{ value }}'}}", false),
            ("{post: '/lists?id={{ key }}&item={{ value }}'}", false),
            ("{post: /lists, json: {id: '{{ key }}', item: '{{ value }}'}}", false),
        ] {
            assert_eq!(
                serde_yaml::from_str::<Request>(request).unwrap().uses_value_as_id(),
                expected,
                "{request}"
            );
        }
    }
}
