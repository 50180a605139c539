//! A request that a test file declares, and what its answer means.

use super::template::{Expression, Template, Tree};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// One request, and what its answer means.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Request {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) get: Option<Template>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) post: Option<Template>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) put: Option<Template>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) delete: Option<Template>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) headers: BTreeMap<String, Template>,
    /// The body as JSON, with templates in it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) json: Option<Tree>,
    /// The body as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) body: Option<Template>,
    /// Which answers are answers; by default those of status 200, 201 and 204.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ok: Option<Expression>,
    /// Which answers mean that nothing happened.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) fail: Option<Expression>,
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
}

impl Request {
    /// The method, and the path.
    pub(super) fn line(&self) -> Option<(&'static str, &Template)> {
        let lines = [("GET", &self.get), ("POST", &self.post), ("PUT", &self.put), ("DELETE", &self.delete)];
        lines.into_iter().find_map(|(method, path)| Some((method, path.as_ref()?)))
    }

    /// What is rendered before it is sent.
    pub(super) fn before(&self) -> Vec<&Template> {
        let json = self.json.iter().flat_map(Tree::templates);
        let path = self.line().map(|(_, path)| path);
        path.into_iter().chain(self.headers.values()).chain(json).chain(&self.body).collect()
    }

    /// What is computed from its answer.
    pub(super) fn after(&self) -> Vec<&Template> {
        let all = [&self.ok, &self.fail, &self.value, &self.swapped, &self.found, &self.claims, &self.rank];
        all.into_iter().flatten().map(|expression| &expression.0).collect()
    }

    /// A field that contradicts another one, or that the request of this name would ignore.
    pub(super) fn conflict(&self, name: &str) -> Option<String> {
        if [&self.get, &self.post, &self.put, &self.delete].into_iter().flatten().count() > 1 {
            return Some("a request has only one of `get`, `post`, `put` and `delete`".to_owned());
        }
        if self.json.is_some() && self.body.is_some() {
            return Some("a request has `json` or `body`, not both".to_owned());
        }
        let path = self.line()?.1.source();
        if !path.is_empty() && !path.starts_with(['/', '?', '{']) {
            return Some(format!(
                "`{path}` must be a path that begins with `/`: requests go to the node's last port"
            ));
        }
        let fields = [
            ("swapped", &self.swapped, name == "cas"),
            ("found", &self.found, name == "cas"),
            ("claims", &self.claims, name == "leader"),
            ("rank", &self.rank, name == "leader"),
            ("value", &self.value, !["cas", "ready", "leader", "promote"].contains(&name)),
        ];
        let (field, ..) = fields.into_iter().find(|(_, given, used)| given.is_some() && !used)?;
        Some(format!("`{field}` would have no effect"))
    }
}
