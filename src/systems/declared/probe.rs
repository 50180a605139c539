//! How `ready`, `leader` and `promote` are declared: a request, a command, a question to the client program,
//! or a line of the log.
//!
//! ```yaml
//! ready: {get: /health}
//! leader: {run: [./admin, status, "{{ node.main }}"], claims: body.role == "primary", rank: body.term}
//! promote: client
//! ```

use super::{Expression, Request, Template, log_probe::LogProbe};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::Value as Json;

/// The word for a question to the client program.
pub(super) const CLIENT: &str = "client";

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Probe {
    Request(Box<Request>),
    Run(Box<Run>),
    Client,
    Log(LogProbe),
}

/// A command. Its expressions see the exit code as `status` and the standard output as `body`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Run {
    pub(super) run: Vec<Template>,
    /// Whether it succeeded; by default, exit code 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ok: Option<Expression>,
    /// Whether the node leads; by default, whenever the command succeeds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) claims: Option<Expression>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) rank: Option<Expression>,
    /// How far the replica has come, and a hash of its state there (`agreement`).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) position: Option<Expression>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) digest: Option<Expression>,
}

impl Run {
    pub(super) fn expressions(&self) -> impl Iterator<Item = &Template> {
        [&self.ok, &self.claims, &self.rank, &self.position, &self.digest]
            .into_iter()
            .flatten()
            .map(|expression| &expression.0)
    }
}

impl Probe {
    pub(super) fn request(&self) -> Option<&Request> {
        if let Probe::Request(request) = self { Some(request) } else { None }
    }

    pub(super) fn command(&self) -> Option<&Run> {
        if let Probe::Run(run) = self { Some(run) } else { None }
    }
}

impl Serialize for Probe {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        match self {
            Probe::Request(request) => request.serialize(s),
            Probe::Run(run) => run.serialize(s),
            Probe::Log(log) => log.serialize(s),
            Probe::Client => s.serialize_str(CLIENT),
        }
    }
}

impl<'de> Deserialize<'de> for Probe {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        let json = Json::deserialize(d)?;
        match &json {
            Json::String(word) if word == CLIENT => Ok(Probe::Client),
            Json::Object(keys) if keys.contains_key("run") => Box::deserialize(json).map(Probe::Run),
            Json::Object(keys) if keys.contains_key("log") => LogProbe::deserialize(json).map(Probe::Log),
            Json::Object(_) => Box::deserialize(json).map(Probe::Request),
            _ => Err(de::Error::custom(format!(
                "{json} is not a probe, expected a request, {{run: [COMMAND]}} or `{CLIENT}`"
            ))),
        }
        .map_err(de::Error::custom)
    }
}
