//! `system.embedded`: one program that has the engine in its own process is the only node.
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
    pub(crate) fn is_embedded(&self) -> bool {
        self.embedded.is_some()
    }

    /// `None` if the system is not embedded. The templates of `embedded` see `scope`.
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
        if self.is_embedded() && !given.contains("cluster.nodes") {
            test.cluster.nodes = 1;
        }
        if self.is_embedded() && !given.contains("nemesis") {
            test.nemesis = NemesisSection::Named("kill,pause".to_owned());
        }
    }

    /// A key that contradicts `embedded`.
    pub(super) fn wrong_embedded(&self) -> Option<String> {
        if self.embedded.as_ref()?.is_empty() {
            return Some("`embedded` is empty: give the command of a program".to_owned());
        }
        if self.built_in().is_some() {
            let name = &self.name;
            return Some(format!("`embedded` cannot be added to {name}: give your system another `name`"));
        }
        let (is_node, is_client) = ("is the only node", "gets all requests");
        let keys = [
            ("roles", !self.roles.is_empty(), is_node),
            ("start", !self.start.is_empty(), is_node),
            ("at", !self.at.is_empty(), is_node),
            ("leader", self.leader.is_some(), is_node),
            ("promote", self.promote.is_some(), is_node),
            ("client", !self.client.is_empty(), is_client),
            ("http", self.http.is_some(), is_client),
            ("grpc", self.grpc.is_some(), is_client),
            ("ports", self.ports.len() != 1, "has no ports"),
            ("ready", self.ready.is_some(), "is ready when it has responded to hello"),
            ("fail", self.fail.is_some(), "reports failures itself"),
        ];
        let requests = self.requests.keys().map(|name| (name.as_str(), true, is_client));
        let (key, _, why) = keys.into_iter().chain(requests).find(|(_, is_set, _)| *is_set)?;
        Some(format!("`{key}` cannot be used with `embedded`, whose program {why}"))
    }

    /// What an embedded system cannot do in the cluster of this test.
    pub(super) fn wrong_embedded_cluster(&self, test: &Test) -> Option<String> {
        self.embedded.as_ref()?;
        if !matches!(test.cluster.on, Environment::Process | Environment::Netns) || test.is_deployed() {
            return Some("`embedded` runs on this machine: `on` must be `process` or `netns`".to_owned());
        }
        let nodes = test.cluster.nodes;
        (nodes != 1).then(|| format!("`nodes` is {nodes}, but an `embedded` system has exactly one node"))
    }
}
