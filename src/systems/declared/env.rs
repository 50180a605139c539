//! `env.NAME` in templates. Each variable that a template names is a secret.

use super::template::Template;
use hosts::secrets::{self, SHORTEST, add_encoded};
use minijinja::{
    Value,
    value::{Object, ObjectRepr},
};
use parking_lot::RwLock;
use regex::Regex;
use serde_json::Value as Json;
use std::{
    borrow::Cow,
    collections::BTreeMap,
    sync::{Arc, LazyLock},
};

/// The variables that have been read.
static READ: RwLock<BTreeMap<String, Value>> = RwLock::new(BTreeMap::new());

/// The variable `env`. It cannot be enumerated, so no value gets out without being masked.
#[derive(Debug)]
pub(super) struct Env;

impl Object for Env {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        ObjectRepr::Plain
    }

    fn get_value(self: &Arc<Self>, name: &Value) -> Option<Value> {
        read(name.as_str()?)
    }
}

fn read(name: &str) -> Option<Value> {
    if let Some(value) = READ.read().get(name) {
        return Some(value.clone());
    }
    // A CI system sets a secret that it does not have to the empty string.
    let value = std::env::var(name).ok().filter(|value| !value.is_empty())?;
    if !hide_variable(name, &value) {
        crate::diagnostic::notice(format!(
            "the value of `env.{name}` has fewer than {SHORTEST} characters, and is not masked in reports"
        ));
    }
    Some(READ.write().entry(name.to_owned()).or_insert(value.into()).clone())
}

/// Masks a secret that scripts and requests can show as the variable `name`. False if it is too short for that.
pub(super) fn hide_variable(name: &str, secret: &str) -> bool {
    let is_hidden = add_encoded(secret);
    if is_hidden {
        secrets::add_variable(name, secret);
    }
    is_hidden
}

/// Reads the variables that a template names, and returns the first that is missing and has no fallback.
pub(super) fn missing(source: &str) -> Option<String> {
    static USE: LazyLock<Regex> = LazyLock::new(|| {
        let name = r#"(?:^|[^A-Za-z0-9_./])env(?:\.([A-Za-z0-9_]+)|\[['"]([^'"]+)['"]\])"#;
        Regex::new(&format!(r"{name}( *\| *d(?:efault)?\(| +or | +is )?")).expect("the pattern is valid")
    });
    let absent = USE.captures_iter(source).filter_map(|found| {
        let name = found.get(1).or(found.get(2))?.as_str();
        (read(name).is_none() && found.get(3).is_none()).then_some(name)
    });
    let name = absent.min()?;
    let set: Vec<String> = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()).collect();
    let others: Vec<&str> = set.iter().map(String::as_str).filter(|other| *other != name).collect();
    let hint = crate::diagnostic::did_you_mean(name, &others);
    Some(format!("the environment variable `{name}` is not set, or is empty{hint}"))
}

/// The template in a setting or a path, if it reads `env`. Other texts there are literal.
pub(super) fn template(text: &str) -> Option<Template> {
    (text.contains("{{") && text.contains("env"))
        .then(|| Template::text(text).ok())?
        .filter(|t| t.wants("env"))
}

/// A setting or a path with the environment's values in it.
pub(super) fn expand(text: &str) -> Result<String, String> {
    let Some(template) = template(text) else { return Ok(text.to_owned()) };
    let scope = minijinja::context! {};
    template.mistake(&scope).map_or_else(|| template.render(&scope), Err)
}

/// [`expand`] for each string of a setting.
pub(super) fn expand_all(json: &mut Json) -> Result<(), String> {
    match json {
        Json::String(text) => expand(text).map(|expanded| *text = expanded),
        Json::Array(list) => list.iter_mut().try_for_each(expand_all),
        Json::Object(map) => map.values_mut().try_for_each(expand_all),
        _ => Ok(()),
    }
}

/// Replaces the secrets in a result, each by a placeholder of its own, so that equal results stay equal
/// and different ones different. What may be one of the workload's own values stays: a number, and
/// what occurs in `public`, the text of the workload.
pub(super) fn conceal(result: &mut Json, public: Option<&str>) {
    let text = |text: &str| {
        let hide = |secret: &str, number| {
            (text.parse::<f64>().is_err() && !public.is_some_and(|public| public.contains(secret)))
                .then(|| format!("***{number}*"))
        };
        match secrets::replace(text, hide) {
            Cow::Owned(changed) => Some(changed),
            Cow::Borrowed(_) => None,
        }
    };
    match result {
        Json::String(string) => text(string).into_iter().for_each(|changed| *string = changed),
        Json::Array(list) => list.iter_mut().for_each(|element| conceal(element, public)),
        Json::Object(map) => {
            let fields = std::mem::take(map).into_iter();
            *map = fields.map(|(name, value)| (text(&name).unwrap_or(name), value)).collect();
            map.values_mut().for_each(|value| conceal(value, public));
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_secret_is_masked_after_echo_has_interpreted_it() {
        add_encoded(r"p\ass\\t\word");
        assert_eq!(secrets::mask("p\x07ss\\t\\word"), "***");
    }

    #[test]
    fn results_keep_their_equalities() {
        ["alpha-secret", "gamma-secret", "987654", "window-seat"]
            .map(str::to_owned)
            .into_iter()
            .for_each(secrets::add);
        let mut result =
            json!(["alpha-secret", {"gamma-secret": "alpha-secret"}, 987654, "1987654", "window-seat"]);
        conceal(&mut result, Some("choice: [window-seat]"));
        let (name, value) = result[1].as_object().unwrap().iter().next().unwrap();
        assert!(*value == result[0] && value != name && !result.to_string().contains("secret"), "{result}");
        assert_eq!(result.as_array().unwrap()[2..], [json!(987654), json!("1987654"), json!("window-seat")]);
    }
}
