//! The templates of a declared system: texts with expressions in them, in the language of Jinja.
//!
//! ```text
//! "--name={{ node.name }}"             a text
//! "{{ key|b64 }}"                      one expression and no more: it keeps its type
//! status in [200, 404]                 an expression, where one is wanted
//! ```
//! What is missing in an answer is undefined, at any depth, and undefined means nil. A name that is
//! not known in its place is a mistake, which [`Names::check`] finds.

use super::{env, path};
use crate::expression::{self, LARGEST_VALUE, Lookup, check_size, excerpt, explain, plain};
use minijinja::{Environment, Error, ErrorKind, UndefinedBehavior, Value, value::ValueKind};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::Value as Json;
use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    fmt,
    sync::Arc,
    sync::LazyLock,
};

static ENGINE: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut engine = expression::engine();
    engine.add_global("env", Value::from_object(env::Env));
    path::add_filters(&mut engine);
    super::html::add_filters(&mut engine);
    engine
});

/// JSON as templates know it.
pub(crate) fn known(json: Json) -> Value {
    Value::from(minijinja::value::Serde(json))
}

/// The words of a command. A template whose value is a list gives one word for each element.
pub(super) fn command(templates: &[Template], scope: &Value) -> Result<Vec<String>, String> {
    let mut words = Vec::new();
    for template in templates {
        let value = template.value(scope)?;
        match value.kind() {
            ValueKind::Seq | ValueKind::Iterable => {
                words.extend(value.try_iter().into_iter().flatten().map(|word| plain(&word)));
            }
            _ => words.push(plain(&value)),
        }
    }
    Ok(words)
}

/// A compiled text or expression.
#[derive(Clone)]
pub(crate) struct Template {
    source: Arc<str>,
    compiled: Arc<dyn Compiled>,
    names: Arc<BTreeSet<String>>,
}

/// What the engine makes of a text, or of an expression.
trait Compiled: Send + Sync {
    fn value(&self, scope: Value) -> Result<Value, Error>;
    /// The names that it wants from its scope.
    fn names(&self, nested: bool) -> HashSet<String>;
}

impl Compiled for minijinja::Template<'static, 'static> {
    fn value(&self, scope: Value) -> Result<Value, Error> {
        self.render(scope).map(Value::from)
    }
    fn names(&self, nested: bool) -> HashSet<String> {
        self.undeclared_variables(nested)
    }
}

impl Compiled for minijinja::Expression<'static, 'static> {
    fn value(&self, scope: Value) -> Result<Value, Error> {
        self.eval(scope).and_then(|value| check_size(&value, LARGEST_VALUE).map(|()| value))
    }
    fn names(&self, nested: bool) -> HashSet<String> {
        self.undeclared_variables(nested)
    }
}

/// An expression that the engine evaluates only where a lookup finds nothing.
struct Shortcut(Lookup, minijinja::Expression<'static, 'static>);

impl Compiled for Shortcut {
    fn value(&self, scope: Value) -> Result<Value, Error> {
        self.0.value(&scope).map_or_else(|| self.1.value(scope), Ok)
    }
    fn names(&self, nested: bool) -> HashSet<String> {
        self.1.names(nested)
    }
}

impl Template {
    fn new(source: &str, compiled: Arc<dyn Compiled>) -> Self {
        Template {
            source: source.into(),
            names: Arc::new(compiled.names(false).into_iter().filter(|name| !is_built_in(name)).collect()),
            compiled,
        }
    }

    /// A text. One that is a single expression keeps the type of its value.
    pub(crate) fn text(source: &str) -> Result<Self, String> {
        let inner = source.trim().strip_prefix("{{").and_then(|rest| rest.strip_suffix("}}"));
        if let Some(inner) = inner.filter(|inner| !inner.contains("{{") && !inner.contains("}}")) {
            return Ok(Template { source: source.into(), ..Template::expression(inner)? });
        }
        let compiled = expression::compile_template(&ENGINE, source).map_err(|e| wrong(source, &e))?;
        Ok(Template::new(source, Arc::new(compiled)))
    }

    /// An expression.
    pub(crate) fn expression(source: &str) -> Result<Self, String> {
        let compiled = expression::compile_expression(&ENGINE, source).map_err(|e| wrong(source, &e))?;
        Ok(match Lookup::parse(source) {
            Some(lookup) => Template::new(source, Arc::new(Shortcut(lookup, compiled))),
            None => Template::new(source, Arc::new(compiled)),
        })
    }

    /// Its value in a scope.
    ///
    /// # Errors
    /// What cannot be computed: a filter that is not there, or that does not take what it gets.
    pub(crate) fn value(&self, scope: &Value) -> Result<Value, String> {
        self.compiled.value(scope.clone()).map_err(|e| wrong(&self.source, &e))
    }

    /// Its value as text.
    pub(crate) fn render(&self, scope: &Value) -> Result<String, String> {
        Ok(plain(&self.value(scope)?))
    }

    /// Its value as the content of a file or a request. Some programs refuse one without its final newline.
    pub(crate) fn render_file(&self, scope: &Value) -> Result<String, String> {
        let text = self.render(scope)?;
        Ok(if self.source.ends_with('\n') && !text.ends_with('\n') { text + "\n" } else { text })
    }

    /// Its value as JSON.
    pub(crate) fn json(&self, scope: &Value) -> Result<Json, String> {
        serde_json::to_value(self.value(scope)?).map_err(|e| format!("`{}`: {e}", self.source))
    }

    /// The text that it was compiled from.
    pub(crate) fn source(&self) -> &str {
        &self.source
    }

    /// What it reads from its scope, with attributes: `body.value`.
    pub(super) fn paths(&self) -> HashSet<String> {
        self.compiled.names(true)
    }

    /// Whether this text prints something undefined without providing for that case.
    pub(super) fn is_undefined_in(&self, scope: &Value) -> bool {
        let mut strict = ENGINE.clone();
        strict.set_undefined_behavior(UndefinedBehavior::SemiStrict);
        !self.has_fallback()
            && strict
                .render_str(&self.source, scope.clone())
                .is_err_and(|e| e.kind() == ErrorKind::UndefinedError)
    }

    /// Whether it provides for a value that is missing.
    pub(super) fn has_fallback(&self) -> bool {
        ["default(", " or ", " if "].iter().any(|fallback| self.source.contains(fallback))
    }

    /// The variables that it uses.
    pub(super) fn names(&self) -> &BTreeSet<String> {
        &self.names
    }

    /// Whether it uses a name of its scope.
    pub(crate) fn wants(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    /// What is wrong with it in a scope of sample values, if anything.
    pub(crate) fn mistake(&self, scope: &Value) -> Option<String> {
        self.unknown_name(scope).or_else(|| self.value(scope).err())
    }

    /// A variable, environment variable or filter that does not exist. The scope's values do not matter.
    pub(crate) fn unknown_name(&self, scope: &Value) -> Option<String> {
        let mut known: BTreeSet<String> =
            scope.try_iter().into_iter().flatten().map(|k| k.to_string()).collect();
        known.insert("env".to_owned());
        if let Some(name) = self.names.difference(&known.clone()).next() {
            if let Some(mistake) = hyphenated(&self.source, name) {
                return Some(mistake);
            }
            let known = known.into_iter().collect::<Vec<_>>();
            let hint =
                crate::diagnostic::did_you_mean(name, &known.iter().map(String::as_str).collect::<Vec<_>>());
            return Some(format!("`{name}` is not known here{hint} (available: {})", known.join(", ")));
        }
        if let Some(missing) = self.wants("env").then(|| env::missing(&self.source)).flatten() {
            return Some(missing);
        }
        let error = self.compiled.value(scope.clone()).err()?;
        use ErrorKind::{UnknownFilter, UnknownFunction, UnknownTest};
        matches!(error.kind(), UnknownFilter | UnknownFunction | UnknownTest)
            .then(|| wrong(&self.source, &error))
    }
}

/// Explains an `unknown` variable that is only the end of a name such as `cookies.XSRF-TOKEN`.
fn hyphenated(source: &str, unknown: &str) -> Option<String> {
    source.split(|c: char| !c.is_alphanumeric() && !"_-.".contains(c)).find_map(|word| {
        let (object, name) = word.rsplit_once('.')?;
        let has_it = name.split('-').skip(1).any(|part| part == unknown);
        has_it.then(|| format!("`{word}` is read as a subtraction: write {object}['{name}']"))
    })
}

fn wrong(source: &str, error: &Error) -> String {
    format!("`{}`: {}", excerpt(source), explain(error))
}

/// Whether a name is a word of the language and not a variable.
fn is_built_in(name: &str) -> bool {
    ["nil", "null"].contains(&name)
}

impl fmt::Debug for Template {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.source.fmt(f)
    }
}

impl PartialEq for Template {
    fn eq(&self, other: &Self) -> bool {
        self.source == other.source
    }
}

impl Serialize for Template {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_str(&self.source)
    }
}

impl<'de> Deserialize<'de> for Template {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        // Numbers are texts as well: a port, say.
        match Json::deserialize(d)? {
            Json::String(text) => Template::text(&text),
            Json::Number(number) => Template::text(&number.to_string()),
            Json::Bool(truth) => Template::text(&truth.to_string()),
            _ => Err("expected a string".to_owned()),
        }
        .map_err(de::Error::custom)
    }
}

/// An expression, where the test file wants one.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(transparent)]
pub(crate) struct Expression(pub(crate) Template);

impl<'de> Deserialize<'de> for Expression {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        let source = match Json::deserialize(d)? {
            Json::String(text) => text,
            other => other.to_string(),
        };
        Template::expression(&source).map(Expression).map_err(de::Error::custom)
    }
}

/// JSON with templates as its leaves.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub(crate) enum Tree {
    /// A text with expressions.
    Leaf(Template),
    /// A list.
    List(Vec<Tree>),
    /// An object.
    Map(BTreeMap<String, Tree>),
    /// An object with a template among its keys.
    #[serde(serialize_with = "as_map")]
    Computed(Vec<(Template, Tree)>),
    /// Anything else.
    Plain(Json),
}

fn as_map<S: Serializer>(fields: &[(Template, Tree)], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(fields.iter().map(|(name, tree)| (name.source(), tree)))
}

/// Whether a text has an expression or a statement in it.
pub(super) fn is_template(text: &str) -> bool {
    text.contains("{{") || text.contains("{%")
}

impl Tree {
    fn new(json: Json) -> Result<Tree, String> {
        Ok(match json {
            Json::String(text) => Tree::Leaf(Template::text(&text)?),
            Json::Array(list) => Tree::List(list.into_iter().map(Tree::new).collect::<Result<_, _>>()?),
            Json::Object(map) if map.keys().any(|name| is_template(name)) => {
                let fields =
                    map.into_iter().map(|(name, json)| Ok((Template::text(&name)?, Tree::new(json)?)));
                Tree::Computed(fields.collect::<Result<_, String>>()?)
            }
            Json::Object(map) => {
                let fields = map.into_iter().map(|(name, json)| Ok((name, Tree::new(json)?)));
                Tree::Map(fields.collect::<Result<_, String>>()?)
            }
            other => Tree::Plain(other),
        })
    }

    /// The JSON that it makes in a scope.
    pub(crate) fn json(&self, scope: &Value) -> Result<Json, String> {
        self.map(&|template| template.json(scope))
    }

    /// The JSON with what `leaf` makes of each template.
    pub(super) fn map(&self, leaf: &dyn Fn(&Template) -> Result<Json, String>) -> Result<Json, String> {
        Ok(match self {
            Tree::Leaf(template) => leaf(template)?,
            Tree::List(list) => list.iter().map(|tree| tree.map(leaf)).collect::<Result<_, _>>()?,
            Tree::Map(map) => {
                let fields = map.iter().map(|(name, tree)| Ok((name.clone(), tree.map(leaf)?)));
                Json::Object(fields.collect::<Result<_, String>>()?)
            }
            Tree::Computed(all) => {
                let fields = all.iter().map(|(name, tree)| Ok((plain(&known(leaf(name)?)), tree.map(leaf)?)));
                Json::Object(fields.collect::<Result<_, String>>()?)
            }
            Tree::Plain(json) => json.clone(),
        })
    }

    /// Its templates.
    pub(crate) fn templates(&self) -> Vec<&Template> {
        match self {
            Tree::Leaf(template) => vec![template],
            Tree::List(list) => list.iter().flat_map(Tree::templates).collect(),
            Tree::Map(map) => map.values().flat_map(Tree::templates).collect(),
            Tree::Computed(all) => {
                all.iter().flat_map(|(name, tree)| [name].into_iter().chain(tree.templates())).collect()
            }
            Tree::Plain(_) => vec![],
        }
    }
}

impl<'de> Deserialize<'de> for Tree {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        Tree::new(Json::deserialize(d)?).map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn scope(json: Json) -> Value {
        known(json)
    }

    #[test]
    fn a_single_expression_keeps_its_type() {
        let scope = scope(json!({"key": 7, "node": {"main": "127.0.0.1:7001"}}));
        for (text, expected) in [
            ("{{ key }}", json!(7)),
            ("{{ key }}{{ key }}", json!("77")),
            ("k{{ key }}", json!("k7")),
            ("?m={{ none }}&t={{ true }}", json!("?m=&t=true")),
            ("{{ node.main|port }}", json!("7001")),
            ("{{ key|b64 }}", json!("Nw==")),
            ("{{ key|b64|unb64|int }}", json!(7)),
            ("{{ node.absent.deeper }}", json!(null)),
            ("{{ node.absent.deeper|unb64|int }}", json!(null)),
        ] {
            assert_eq!(Template::text(text).unwrap().json(&scope), Ok(expected), "{text}");
        }
        let tree = Tree::new(json!({"a": ["{{ key }}", 1, null], "b": {"c": "x{{ key }}"}})).unwrap();
        assert_eq!(tree.json(&scope).unwrap(), json!({"a": [7, 1, null], "b": {"c": "x7"}}));
    }

    #[test]
    fn the_keys_of_an_object_are_templates_too() {
        let written = json!({"data": {"f{{ key }}": "{{ key }}", "{{ key }}": 1, "plain": 2}});
        let tree = Tree::new(written.clone()).unwrap();
        assert_eq!(tree.json(&scope(json!({"key": 7}))), Ok(json!({"data": {"f7": 7, "7": 1, "plain": 2}})));
        assert_eq!(serde_json::to_value(&tree).unwrap(), written);
    }

    #[test]
    fn mistakes_are_named() {
        let scope = scope(json!({"key": 7, "value": 1}));
        let mistake = |text: &str| Template::text(text).map(|t| t.mistake(&scope));
        assert_eq!(mistake("{{ key }}"), Ok(None));
        let said = mistake("{{ valeu }}").unwrap().unwrap();
        assert!(said.contains("`valeu` is not known here; did you mean `value`?"), "{said}");
        let said = mistake("{{ value.XSRF-TOKEN }}").unwrap().unwrap();
        assert_eq!(said, "`value.XSRF-TOKEN` is read as a subtraction: write value['XSRF-TOKEN']");
        assert!(mistake("{{ key|base64 }}").unwrap().is_some());
        assert!(mistake("{{ key | }}").is_err());
    }
}
