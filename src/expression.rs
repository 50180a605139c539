//! The expression language of test files: Jinja, with a few filters for addresses, encodings and
//! states. Requests, commands and models all compile their expressions here.

mod filters;
mod limits;
mod lookup;
mod nil;
#[cfg(test)]
mod tests;

pub(crate) use limits::{LARGEST_STATE, LARGEST_VALUE, check_size};
pub(crate) use lookup::Lookup;
use minijinja::{
    Environment, Error, Expression, Template, UndefinedBehavior, Value,
    machinery::{parse, parse_expr},
    value::ValueKind,
};

/// An environment with the filters, tests and limits that every template and expression has.
pub(crate) fn engine() -> Environment<'static> {
    let mut engine = Environment::new();
    engine.set_undefined_behavior(UndefinedBehavior::Chainable);
    engine.set_fuel(Some(limits::FUEL));
    engine.set_formatter(|out, _, value| {
        check_size(value, LARGEST_VALUE)?;
        Ok(out.write_str(&plain(value))?)
    });
    filters::add(&mut engine);
    nil::add(&mut engine);
    engine
}

pub(crate) fn compile_expression(
    engine: &'static Environment<'static>,
    source: &str,
) -> Result<Expression<'static, 'static>, Error> {
    limits::check_length(source, true)?;
    engine.compile_expression_owned(nil::Scan::of_expression(&parse_expr(source)?).rewrite(source))
}

pub(crate) fn compile_template(
    engine: &'static Environment<'static>,
    source: &str,
) -> Result<Template<'static, 'static>, Error> {
    limits::check_length(source, false)?;
    let scan = nil::Scan::of_template(&parse(source, "", engine.syntax().clone())?);
    // Templates are as few as the test files that a program reads.
    engine.template_from_str(scan.rewrite(source).leak())
}

/// Whether an expression that compiles has an `if` without an `else`.
pub(crate) fn lacks_else(source: &str) -> bool {
    parse_expr(source).is_ok_and(|tree| nil::Scan::of_expression(&tree).lacks_else)
}

/// What went wrong, without the engine's name for the template.
pub(crate) fn explain(error: &Error) -> String {
    match error.kind() {
        minijinja::ErrorKind::OutOfFuel => limits::OUT_OF_FUEL.to_owned(),
        kind => error.detail().map_or_else(|| kind.to_string(), str::to_owned),
    }
}

/// The beginning of a text that may be too long for a message.
pub(crate) fn excerpt(text: &str) -> String {
    const LONGEST: usize = 300;
    if text.len() > LONGEST {
        format!("{}…", &text[..text.floor_char_boundary(LONGEST)])
    } else {
        text.to_owned()
    }
}

/// A value as text; nothing, if there is none.
pub(crate) fn plain(value: &Value) -> String {
    match value.kind() {
        ValueKind::Undefined | ValueKind::None => String::new(),
        ValueKind::Bool => value.is_true().to_string(),
        _ => value.to_string(),
    }
}
