//! `embedded`: a node is a program that has the engine or library in its own process.
//!
//! ```text
//! clients ── TCP, one request at a time ──▶ relay ── stdin and stdout, numbered requests ──▶ program
//! ```
//! The relay is the node's first process, so that faults treat the node like any server.

pub(super) mod client;
pub(crate) mod relay;
pub(super) mod unanswered;

use super::{Declared, template};
use crate::{
    adapter::Node,
    scenario::{Environment, NemesisSection, Test, system::Given},
};
use minijinja::Value;
use serde_json::json;

/// The variable in which the program finds its data directory.
const DATA: &str = "TRIBUNAL_DATA";
/// The variable in which the relay finds the program's first line. Settings may hold secrets, and other
/// users can read a command line.
const HELLO: &str = "TRIBUNAL_HELLO";
/// The field in which the relay tells its clients that responses cannot be matched with requests.
const MISTAKE: &str = "tribunal-mistake";
/// The field in which it tells a client that waits for a response what the program has printed instead.
const STRAYS: &str = "tribunal-strays";

/// How an embedded node is started.
pub(super) struct Launch {
    pub(super) words: Vec<String>,
    pub(super) environment: [(&'static str, String); 2],
}

impl Declared {
    /// Whether embedded programs get the clients' operations.
    pub(crate) fn is_embedded(&self) -> bool {
        self.roles.is_empty() && self.embedded.is_some()
            || self.roles.0.iter().any(|(_, role)| role.embedded.is_some() && self.has_clients(role))
    }

    pub(super) fn has_embedded_nodes(&self) -> bool {
        self.embedded.is_some() || self.roles.0.iter().any(|(_, role)| role.embedded.is_some())
    }

    /// Whether there are no other nodes.
    pub(super) fn is_library(&self) -> bool {
        self.is_embedded() && self.roles.0.iter().all(|(_, role)| role.embedded.is_some())
    }

    /// `None` if the nodes of this view are not embedded. The templates of `embedded` see `scope`.
    pub(super) fn embedded_launch(&self, node: &Node, run: &str, scope: &Value) -> Option<Launch> {
        // The templates have been tried: what fails here fails in the node's log.
        let program = template::command(self.embedded.as_ref()?, scope).unwrap_or_else(|error| vec![error]);
        let address = node.ports.get(self.ports.last()?.as_str())?.to_string();
        let relay = std::env::current_exe().unwrap_or_default().to_string_lossy().into_owned();
        let data = std::path::absolute(&node.data).ok()?.to_string_lossy().into_owned();
        let hello =
            json!({"hello": 1, "name": &*node.name, "data": data, "run": run, "settings": *self.settings});
        let words = [&relay, "embedded", "--listen", &address, "--"].map(str::to_owned);
        Some(Launch {
            words: words.into_iter().chain(program).collect(),
            environment: [(DATA, data), (HELLO, hello.to_string())],
        })
    }

    /// One node, and no partitions, which would cut nothing.
    pub(super) fn apply_embedded_defaults(&self, test: &mut Test, given: &Given<'_>) {
        if self.is_embedded() && self.roles.is_empty() && !given.contains("cluster.nodes") {
            test.cluster.nodes = 1;
        }
        if self.is_library() && !given.contains("nemesis") {
            test.nemesis = NemesisSection::Named("kill,pause".to_owned());
        }
    }

    /// A key that contradicts `embedded`.
    pub(super) fn wrong_embedded(&self) -> Option<String> {
        let parts = self.has_embedded_nodes().then(|| self.parts())?;
        let is_server =
            |part: &&Declared| self.is_embedded() && part.embedded.is_none() && !part.is_backend();
        if let Some(role) = parts.iter().find(is_server).and_then(|part| part.role.as_ref()) {
            return Some(format!("`clients` cannot talk both to the role {role} and to an embedded program"));
        }
        parts.iter().find_map(Declared::wrong_embedded_view)
    }

    fn wrong_embedded_view(&self) -> Option<String> {
        if self.embedded.as_ref()?.is_empty() {
            return Some("`embedded` is empty: give the command of a program".to_owned());
        }
        if self.built_in().is_some() {
            let name = &self.name;
            return Some(format!("`embedded` cannot be added to {name}: give your system another `name`"));
        }
        let (is_node, is_client) = ("is the whole node", "gets all requests");
        let (has_clients, has_server) = (!self.is_backend(), !self.is_library());
        let keys = [
            ("start", !self.start.is_empty(), is_node),
            ("at", !self.at.is_empty(), is_node),
            ("leader", self.leader.is_some(), is_node),
            ("promote", self.promote.is_some(), is_node),
            ("client", has_clients && !self.client.is_empty(), is_client),
            ("http", !has_server && self.http.is_some(), is_client),
            ("grpc", !has_server && self.grpc.is_some(), is_client),
            ("ports", self.ports.len() != 1, "has no ports"),
            ("ready", self.ready.is_some(), "is ready when it has responded to hello"),
            ("fail", has_clients && self.fail.is_some(), "reports failures itself"),
        ];
        let requests = self.requests.keys().map(|name| (name.as_str(), has_clients, is_client));
        let (key, _, why) = keys.into_iter().chain(requests).find(|(_, is_set, _)| *is_set)?;
        Some(format!("`{key}` cannot be used with `embedded`, whose program {why}"))
    }

    /// What an embedded system cannot do in the cluster of this test.
    pub(super) fn wrong_embedded_cluster(&self, test: &Test) -> Option<String> {
        self.has_embedded_nodes().then_some(())?;
        if !matches!(test.cluster.on, Environment::Process | Environment::Netns) || test.is_deployed() {
            return Some("`embedded` runs on this machine: `on` must be `process` or `netns`".to_owned());
        }
        let nodes = test.cluster.nodes;
        // Programs that each have a store of their own would be accused of losing each other's writes.
        let has_store = nodes == 1
            || !self.is_library()
            || test.has_one_directory()
            || self.parts().iter().all(|part| part.shared_directory.is_some());
        (!has_store).then(|| {
            format!(
                "`nodes` is {nodes}, but each `embedded` program would have a store of its own: add \
                 `shared-directory: true` or a role for their server, or `shared-directory: false` if the store is elsewhere"
            )
        })
    }
}
