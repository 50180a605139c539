//! The requests that a test file declares, and what their responses mean.

use super::{
    path::Path,
    repeat::Repeat,
    template::{Expression, Template, Tree, is_template},
};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{self, value},
};
use serde_json::Value as Json;
use std::collections::BTreeMap;

/// The keys of which a request has exactly one.
pub(super) const TARGETS: [&str; 9] =
    ["get", "post", "put", "patch", "delete", "head", "options", "path", "call"];

/// The variables that come from the workload.
pub(super) const ARGUMENTS: [&str; 7] = ["f", "key", "value", "expected", "new", "mode", "id"];

/// Headers or metadata, by name.
pub(super) type Headers = BTreeMap<String, Template>;

/// One HTTP request or gRPC call, and what its response means.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Request {
    /// Whether this step is sent.
    #[serde(rename = "if", skip_serializing_if = "Option::is_none")]
    pub(super) condition: Option<Expression>,
    #[serde(skip_serializing_if = "Option::is_none")]
    get: Option<Path>,
    #[serde(skip_serializing_if = "Option::is_none")]
    post: Option<Path>,
    #[serde(skip_serializing_if = "Option::is_none")]
    put: Option<Path>,
    #[serde(skip_serializing_if = "Option::is_none")]
    patch: Option<Path>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delete: Option<Path>,
    #[serde(skip_serializing_if = "Option::is_none")]
    head: Option<Path>,
    #[serde(skip_serializing_if = "Option::is_none")]
    options: Option<Path>,
    /// Any method, with `path`.
    #[serde(skip_serializing_if = "Option::is_none")]
    method: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    path: Option<Path>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) headers: Headers,
    /// The body as JSON, with templates in it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) json: Option<Tree>,
    /// The body as an HTML form sends it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) form: Option<BTreeMap<String, Tree>>,
    /// The body as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) body: Option<Template>,
    /// A gRPC method: `package.Service/Method`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) call: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) message: Option<Tree>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) metadata: Headers,
    /// Whether this step changes nothing, if its method does not tell.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) safe: Option<bool>,
    /// Whether a successful response must not be shown, since it may have the user's records.
    #[serde(skip)]
    pub(super) is_withheld: bool,
    /// Which answers are answers; by default those of status 200, 201 and 204.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ok: Option<Expression>,
    /// Which answers mean that nothing happened.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) fail: Option<Expression>,
    /// Polls a task, or follows the pages of a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) repeat: Option<Repeat>,
    /// Variables for later steps and operations.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) keep: BTreeMap<String, Expression>,
    /// Whether the operation ends with this step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) done: Option<Expression>,
    /// What was read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) value: Option<Expression>,
    /// Whether a cas replaced the value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) swapped: Option<Expression>,
    /// What a cas found.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) found: Option<Expression>,
    /// Whether the node claims to lead (`leader`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) claims: Option<Expression>,
    /// Its term; of several that claim to lead, the highest is believed (`leader`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) rank: Option<Expression>,
    /// How far the replica has come, and a hash of its state there (`agreement`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) position: Option<Expression>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) digest: Option<Expression>,
}

impl Request {
    fn lines(&self) -> impl Iterator<Item = (&str, &Path)> {
        let lines = [
            ("GET", &self.get),
            ("POST", &self.post),
            ("PUT", &self.put),
            ("PATCH", &self.patch),
            ("DELETE", &self.delete),
            ("HEAD", &self.head),
            ("OPTIONS", &self.options),
            (self.method.as_deref().unwrap_or_default(), &self.path),
        ];
        lines.into_iter().filter_map(|(method, path)| Some((method, path.as_ref()?)))
    }

    /// The method and the path of an HTTP request.
    pub(super) fn line(&self) -> Option<(&str, &Path)> {
        self.lines().next()
    }

    /// The templates that make its path and body.
    pub(super) fn content(&self) -> impl Iterator<Item = &Template> {
        let form = self.form.iter().flat_map(BTreeMap::values);
        let trees = self.json.iter().chain(&self.message).chain(form).flat_map(Tree::templates);
        self.line().map(|(_, path)| &path.written).into_iter().chain(trees).chain(&self.body)
    }

    /// The outermost fields of its body.
    pub(super) fn fields(&self) -> impl Iterator<Item = (&String, &Tree)> {
        let trees = self.json.iter().chain(&self.message);
        trees
            .filter_map(|tree| if let Tree::Map(fields) = tree { Some(fields) } else { None })
            .chain(&self.form)
            .flatten()
    }

    /// What names it in a message: `POST /login`.
    pub(super) fn label(&self) -> String {
        let line = self.line().map(|(method, path)| format!("{method} {}", path.written.source()));
        line.or(self.call.clone()).unwrap_or_default()
    }

    /// What is rendered before it is sent.
    pub(super) fn before(&self) -> Vec<&Template> {
        let condition = self.condition.iter().map(|expression| &expression.0);
        self.content().chain(self.headers.values()).chain(self.metadata.values()).chain(condition).collect()
    }

    /// What is computed from its answer.
    pub(super) fn after(&self) -> Vec<&Template> {
        let all = [
            &self.ok,
            &self.fail,
            &self.done,
            &self.value,
            &self.swapped,
            &self.found,
            &self.claims,
            &self.rank,
            &self.position,
            &self.digest,
        ];
        let repeat = self.repeat.iter().flat_map(Repeat::expressions);
        all.into_iter()
            .flatten()
            .chain(self.keep.values())
            .chain(repeat)
            .map(|expression| &expression.0)
            .collect()
    }

    /// The expression for the operation's result.
    pub(super) fn result(&self) -> Option<&Template> {
        self.value.as_ref().or(self.swapped.as_ref()).map(|expression| &expression.0)
    }

    /// Whether the test looks for the key in its response, which then has other keys too.
    pub(super) fn selects_by_key(&self) -> bool {
        self.result().into_iter().chain(self.keep.values().map(|it| &it.0)).any(|it| it.wants("key"))
    }

    /// Whether its response is about all keys.
    pub(super) fn reads_all_keys(&self) -> bool {
        self.selects_by_key() && !self.before().iter().any(|it| it.wants("key"))
    }

    /// A field that is missing, or contradicts another one.
    pub(super) fn conflict(&self) -> Option<String> {
        let (targets, grpc) = (self.lines().count() + usize::from(self.call.is_some()), self.call.is_some());
        let foreign = [
            ("json", grpc && self.json.is_some(), "a gRPC call, which has `message`"),
            ("form", grpc && self.form.is_some(), "a gRPC call, which has `message`"),
            ("body", grpc && self.body.is_some(), "a gRPC call, which has `message`"),
            ("headers", grpc && !self.headers.is_empty(), "a gRPC call, which has `metadata`"),
            ("message", !grpc && self.message.is_some(), "an HTTP request, which has `json` or `body`"),
            ("metadata", !grpc && !self.metadata.is_empty(), "an HTTP request, which has `headers`"),
        ];
        if self.method.is_some() != self.path.is_some() {
            return Some("`method` and `path` must be given together".to_owned());
        }
        if targets > 1 {
            return Some(format!("a request has only one of `{}`", TARGETS.join("`, `")));
        }
        if let Some((field, _, kind)) = foreign.into_iter().find(|(_, wrong, _)| *wrong) {
            return Some(format!("`{field}` does not apply to {kind}"));
        }
        if self.json.is_some() && self.body.is_some() {
            return Some("a request has `json` or `body`, not both".to_owned());
        }
        if self.form.is_some() && (self.json.is_some() || self.body.is_some()) {
            return Some("a request with `form` has neither `json` nor `body`".to_owned());
        }
        if let Some(why) = self.wrong_repeat() {
            return Some(why.to_owned());
        }
        if let Some(name) = self.form.iter().flat_map(BTreeMap::keys).find(|name| is_template(name)) {
            return Some(format!(
                "the name `{name}` of a form's field cannot be a template: write the form as `body`"
            ));
        }
        let is_nested = |tree: &Tree| matches!(tree, Tree::Map(_) | Tree::Computed(_));
        if let Some((name, _)) = self.form.iter().flatten().find(|(_, tree)| is_nested(tree)) {
            return Some(format!("the field `{name}` of a form cannot be a mapping: write `{name}[KEY]`"));
        }
        let (method, path) = self.line()?;
        if method.parse::<http::Method>().is_err() || method.contains(char::is_lowercase) {
            return Some(format!(
                "`{method}` is not an HTTP method: write its name in capitals, as in PROPFIND"
            ));
        }
        let path = path.written.source();
        (!path.is_empty() && !path.starts_with(['/', '?', '{'])).then(|| {
            format!("`{path}` must be a path that begins with `/`: requests go to the node's last port")
        })
    }
}

/// The requests of one operation, in order.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Steps {
    pub(super) all: Vec<Request>,
    /// Whether they were written as a list.
    pub(super) listed: bool,
}

impl Steps {
    /// Whether the value of an unknown key was meant as requests, perhaps with a typing error.
    pub(super) fn resembles(json: &Json) -> bool {
        let first = json.get(0).unwrap_or(json);
        let is_target = |key: &String| {
            TARGETS
                .iter()
                .chain(&["method"])
                .any(|target| strsim::damerau_levenshtein(&key.to_lowercase(), target) <= 1)
        };
        first.as_object().is_some_and(|fields| fields.keys().any(is_target))
    }
}

impl Serialize for Steps {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.all[..] {
            [one] if !self.listed => one.serialize(serializer),
            all => all.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Steps {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Either;
        impl<'de> de::Visitor<'de> for Either {
            type Value = Steps;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a request, or a list of requests")
            }

            fn visit_map<A: de::MapAccess<'de>>(self, map: A) -> Result<Steps, A::Error> {
                let one = Request::deserialize(value::MapAccessDeserializer::new(map))?;
                Ok(Steps { all: vec![one], listed: false })
            }

            fn visit_seq<A: de::SeqAccess<'de>>(self, list: A) -> Result<Steps, A::Error> {
                let all = Vec::deserialize(value::SeqAccessDeserializer::new(list))?;
                if all.is_empty() {
                    return Err(de::Error::invalid_length(0, &"at least one request"));
                }
                Ok(Steps { all, listed: true })
            }
        }
        deserializer.deserialize_any(Either)
    }
}
