//! `system.init`: what runs once when all nodes listen.

use super::{Commands, DeclaredAdapter, probe::CLIENT};
use crate::adapter::{Adapter, Node};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::{Value as Json, json};
use std::time::Duration;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Init {
    /// One after the other, on the tester's machine.
    Run(Commands),
    /// The client program is sent `{"f":"init"}`.
    Client,
}

impl Serialize for Init {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        match self {
            Init::Run(commands) => commands.serialize(s),
            Init::Client => s.serialize_str(CLIENT),
        }
    }
}

impl<'de> Deserialize<'de> for Init {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        match Json::deserialize(d)? {
            Json::String(word) if word == CLIENT => Ok(Init::Client),
            Json::Object(_) | Json::String(_) => Err(de::Error::custom(format!(
                "`init` is a list of arguments, a list of such lists, or `{CLIENT}`; for a request, run a command such as curl"
            ))),
            json => Commands::deserialize(json).map(Init::Run).map_err(de::Error::custom),
        }
    }
}

impl DeclaredAdapter {
    /// Runs `init`, whose `node` is the first one that clients talk to, with the `env` of that node.
    pub(super) async fn run_init(&self, nodes: &[Node], limit: Duration) -> Result<(), String> {
        let node = nodes.iter().find(|node| !self.view(node).is_backend()).ok_or("there is no node")?;
        let commands = match &self.spec.init {
            None => return Ok(()),
            Some(Init::Client) => return self.ask_program("init", node, limit).await.map(drop),
            Some(Init::Run(commands)) => commands.all(),
        };
        let scope = self.spec.scope(node, &self.run, json!({}));
        // The nodes' `PATH` may be that of an image.
        let mut environment = self.environment(node)?;
        environment.retain(|(name, _)| name != "PATH");
        for words in commands {
            // The ports of compose services are only known by now.
            if let Some(word) = words.iter().find(|word| word.is_undefined_in(&scope)) {
                return Err(format!(
                    "`{}` names a port whose number is unknown: set it in `cluster.ports`",
                    word.source()
                ));
            }
            let mut command = self.spec.local_command(words, &scope)?;
            command.envs(environment.iter().cloned());
            let finished = hosts::command::run(command, limit).await?;
            if !finished.status.success() {
                return Err(format!("`{}` ended with {}", words[0].source(), finished.summary()));
            }
        }
        Ok(())
    }
}
