//! Expressions mean what the manual says.

use super::*;
use minijinja::value::Serde;
use serde_json::{Value as Json, json};
use std::sync::LazyLock;

static ENGINE: LazyLock<Environment<'static>> = LazyLock::new(engine);

fn evaluate(source: &str, scope: &Json) -> Result<Json, String> {
    let value = compile_expression(&ENGINE, source).and_then(|compiled| compiled.eval(Serde(scope)));
    let value = value.and_then(|value| check_size(&value, LARGEST_STATE).map(|()| value));
    value.map(|value| serde_json::to_value(value).unwrap()).map_err(|error| explain(&error))
}

#[test]
fn a_missing_field_compares_as_null_does() {
    let null = json!({"body": {"a": null, "all": [{"a": null}, {"a": 1}]}, "kept": null, "e": null});
    let missing = json!({"body": {"all": [{}, {"a": 1}]}, "e": null});
    for source in [
        "body.a == e",
        "not (e != body.a)",
        "body['a'] == none and body.a.b.c == nil and kept == null",
        "body.a is none and not body.a is not none",
        "'é' != 'e' and (body.a)==e",
        "body.a != 0 and body.a != '' and body.a != false and body.a != []",
        "body.a in [1, e] and e in [body.a] and body.a not in [0]",
        "[body.a, {'b': body.a}] == [e, {'b': none}]",
        "(false or body.a) == e and ((body.a if true else 1)) == e and (1 if body.a == 2) == e",
        "body.a == e == kept",
        "body.a|int == e and body.a|unb64|int == none",
        "body.a is eq e and body.a is in [none]",
        "body.all|map(attribute='a')|list == [none, 1]",
        "body.all|selectattr('a', 'none')|list|length == 1",
        "body.all|rejectattr('a', '==', none)|list|length == 1",
        "{'same': [body.a == e]}.same[0]",
    ] {
        assert_eq!(
            [evaluate(source, &missing), evaluate(source, &null)],
            [Ok(json!(true)), Ok(json!(true))],
            "{source}"
        );
    }
    assert_eq!(
        evaluate("[body.a|default(7), body.a is defined, 1 in body.a]", &missing),
        Ok(json!([7, false, false]))
    );
    let text = "é {% if body.a == e %}{{- body.a != e -}}{% endif %} == {{ body.a==e}}";
    assert_eq!(compile_template(&ENGINE, text).unwrap().render(Serde(&missing)).unwrap(), "é false == true");
}

#[test]
fn int_converts_as_in_jinja_and_keeps_nil() {
    for (source, expected) in [
        ("(3 / 4)|int", json!(0)),
        ("(-7 / 2)|int", json!(-3)),
        ("true|int", json!(1)),
        ("' 5.00\\n'|int", json!(5)),
        ("'-0.5'|int", json!(0)),
        ("'1.5e3'|int", json!(1500)),
        ("'9007199254740993.0'|int", json!(9_007_199_254_740_993_u64)),
        ("'18446744073709551615'|int", json!(u64::MAX)),
        ("'ff'|int(base=16)", json!(255)),
        ("['x'|int(4), none|int(0), ''|int(default=2)]", json!([4, 0, 2])),
        ("[none|int, absent|int, ''|int]", json!([null, null, null])),
    ] {
        assert_eq!(evaluate(source, &json!({})), Ok(expected), "{source}");
    }
    for source in ["'five'|int", "'nan'|int", "'inf'|int", "[1]|int", "{'value': 1}|int"] {
        assert!(evaluate(source, &json!({})).unwrap_err().contains("cannot convert"), "{source}");
    }
}

#[test]
fn only_nil_decodes_to_nil() {
    assert_eq!(evaluate("[none|unb64, 'Nw=='|unb64]", &json!({})), Ok(json!([null, "7"])));
    assert!(evaluate("{'value': 'Nw=='}|unb64", &json!({})).unwrap_err().contains("not text"));
}

#[test]
fn what_would_exhaust_memory_is_refused_with_its_limit() {
    for source in [
        "'%99999999999d'|format(1)",
        "[1]|batch(100000000000, 0)|list",
        "[1]|slice(100000000000)|list",
        "'a\\nb'|indent(100000000000)",
        "[range(1000)] * 100000",
        &format!("1{}", " + absent".repeat(200_000)),
    ] {
        assert!(evaluate(source, &json!({})).unwrap_err().contains("limit"), "{}", excerpt(source));
    }
    assert_eq!(evaluate(&format!("n{}", " + n".repeat(1000)), &json!({"n": 1})), Ok(json!(1001)));
    assert!(evaluate("'nan'|float", &json!({})).is_err());
}

#[test]
fn a_conditional_without_else_is_found_at_any_depth() {
    let found =
        ["a if b", "s|with('x', a if b)", "a if b else c if d", "a if b else c", "'a if b'"].map(lacks_else);
    assert_eq!(found, [true, true, true, false, false]);
}
