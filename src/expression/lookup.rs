//! Evaluates the most common expressions, such as `key` and `body.value`, without starting the engine,
//! which would cost a tenth of a request.

use super::{LARGEST_VALUE, check_size};
use minijinja::{
    Value,
    machinery::{ast::Expr, parse_expr},
    value::ValueKind,
};

/// An expression that is a variable, or a chain of its fields.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Lookup(Vec<String>);

impl Lookup {
    pub(crate) fn parse(source: &str) -> Option<Lookup> {
        fn names(expression: &Expr<'_>) -> Option<Vec<String>> {
            match expression {
                Expr::Var(variable) => Some(vec![variable.id.to_owned()]),
                Expr::GetAttr(field) => Some([names(&field.expr)?, vec![field.name.to_owned()]].concat()),
                _ => None,
            }
        }
        names(&parse_expr(source).ok()?).map(Lookup)
    }

    /// Its value. `None` leaves the case to the engine, which also knows the globals and words the errors.
    pub(crate) fn value(&self, scope: &Value) -> Option<Value> {
        let is_defined = |value: &Value| !matches!(value.kind(), ValueKind::Undefined | ValueKind::Invalid);
        let field = |value: &Value, name: &String| value.get_attr(name).ok().filter(is_defined);
        let (first, rest) = self.0.split_first()?;
        let value = rest.iter().try_fold(field(scope, first)?, |value, name| field(&value, name))?;
        check_size(&value, LARGEST_VALUE).ok().map(|()| value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use minijinja::value::Serde;
    use serde_json::json;

    #[test]
    fn a_lookup_agrees_with_the_engine() {
        let engine = Box::leak(Box::new(crate::expression::engine()));
        let inner = json!({"a": {"a": 1.5, "b": null}, "b": "text", "nil": [1], "items": 2});
        let scope = Value::from(Serde(json!({"a": inner, "b": null, "items": [inner]})));
        let names = ["a", "b", "nil", "items", "none", "absent", "0"];
        let mut sources = names.map(str::to_owned).to_vec();
        for _ in 0..2 {
            let longer = sources.iter().flat_map(|source| names.map(|name| format!("{source}.{name}")));
            sources = longer.chain(names.map(str::to_owned)).collect();
        }
        let mut found = 0;
        for source in &sources {
            let Some(value) = Lookup::parse(source).and_then(|lookup| lookup.value(&scope)) else { continue };
            let expected =
                crate::expression::compile_expression(engine, source).unwrap().eval(&scope).unwrap();
            assert_eq!((value.kind(), value), (expected.kind(), expected), "{source}");
            found += 1;
        }
        assert_eq!(found, 9);
        assert_eq!(["a|int", "a.b()", "a == b", "-a"].map(Lookup::parse), [None, None, None, None]);
    }
}
