//! The variables that the templates of a declared system can use.

use super::{Declared, template::known};
use crate::{
    adapter::Node,
    systems::maelstrom::{self, MAELSTROM},
};
use minijinja::Value;
use nemesis::NodeName;
use serde_json::{Value as Json, json};
use std::net::SocketAddr;

impl Declared {
    /// What templates know: the node, the others, all of them, the settings, and `more`.
    pub(super) fn scope(&self, node: &Node, run: &str, more: Json) -> Value {
        let running = self.endpoints();
        let one = |name: &NodeName, id: u32, ports: &sorted::Map<&'static str, SocketAddr>| {
            let mut it = json!({"name": name.to_string(), "id": id});
            ports.iter().for_each(|(port, address)| it[*port] = address.to_string().into());
            if let (Some(address), Some(port)) = (running.get(id as usize - 1), self.ports.last()) {
                it[port] = address.as_str().into();
            }
            it
        };
        let mut own = one(&node.name, node.id, &node.ports);
        own["data"] = json!(std::path::absolute(&node.data).unwrap_or_else(|_| node.data.clone()));
        let peers: Vec<Json> = if running.is_empty() {
            node.peers.iter().map(|peer| one(&peer.name, peer.id, &peer.ports)).collect()
        } else {
            let others = (1..=running.len() as u32).filter(|id| *id != node.id);
            others.map(|id| one(&format!("n{id}").into(), id, &sorted::Map::new())).collect()
        };
        let mut nodes = peers.clone();
        nodes.push(own.clone());
        nodes.sort_by_key(|node| node["id"].as_u64());
        let mut fixed =
            json!({"node": own, "peers": peers, "nodes": nodes, "run": run, "settings": *self.settings});
        if self.name == MAELSTROM.name {
            fixed["program"] = json!(std::env::current_exe().unwrap_or_default());
            fixed["services"] = maelstrom::services().into();
        }
        minijinja::value::merge_maps([known(more), known(fixed)])
    }
}
