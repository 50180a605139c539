//! The variables that the templates of a declared system can use.

use super::{Declared, kept, template::known};
use crate::{
    adapter::{Node, Peer},
    systems::maelstrom::{self, MAELSTROM},
};
use minijinja::Value;
use nemesis::NodeName;
use serde_json::{Value as Json, json};
use sorted::Map;
use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

/// A node's place in its system.
struct Place {
    name: NodeName,
    role: Option<String>,
    /// Its number within its role, from 1.
    id: u32,
    ports: Vec<String>,
}

/// The data directory of the node `other`, given that of `node`. Those on one file system are named
/// after their nodes; in containers all have the same path.
fn data_of(other: &str, node: &str, data: &Path) -> PathBuf {
    let twin = format!("{node}{}", hosts::TWIN_SUFFIX);
    let mut parts: Vec<_> = data.iter().collect();
    if let Some(part) = parts.iter_mut().rfind(|part| **part == node || **part == &*twin) {
        *part = other.as_ref();
    }
    parts.into_iter().collect()
}

impl Declared {
    /// The places of all nodes, in order. Without roles there are `count`.
    fn places(&self, count: usize) -> Vec<Place> {
        if self.roles.is_empty() {
            let place =
                |id| Place { name: format!("n{id}").into(), role: None, id, ports: self.ports.clone() };
            return (1..=count as u32).map(place).collect();
        }
        let mut all = Vec::new();
        for role in self.layout() {
            let ports: Vec<String> = role.ports.iter().map(|port| (*port).to_owned()).collect();
            let place = |(id, name)| Place { name, role: Some(role.name.clone()), id, ports: ports.clone() };
            all.extend((1..).zip(role.node_names()).map(place));
        }
        all
    }

    /// What templates know: the node, the others of its role, all nodes, the roles, the settings, and `more`.
    pub(super) fn scope(&self, node: &Node, run: &str, more: Json) -> Value {
        let running = self.endpoints();
        let places = self.places(running.len().max(node.peers.len() + 1));
        let one = |(at, place): (usize, &Place)| {
            let peer = node.peers.iter().find(|peer| peer.id as usize == at + 1);
            let (name, host, ports) = match peer {
                Some(peer) => (&peer.name, &peer.host, Some(&peer.ports)),
                None if node.id as usize == at + 1 => (&node.name, &node.host, Some(&node.ports)),
                None => (&place.name, &None, None),
            };
            let mut it = json!({"name": name.to_string(), "id": place.id});
            for (port, address) in ports.into_iter().flat_map(Map::iter) {
                it[*port] = match host {
                    // A compose service that has not started yet.
                    Some(host) if address.ip().is_unspecified() => format!("{host}:{}", address.port()),
                    _ => address.to_string(),
                }
                .into();
            }
            if let (Some(address), Some(port)) = (running.get(at), place.ports.last()) {
                it[port] = address.as_str().into();
            }
            if let Some(role) = &place.role {
                it["role"] = role.as_str().into();
            }
            it
        };
        let mut nodes: Vec<Json> = places.iter().enumerate().map(one).collect();
        let at = (node.id as usize - 1).min(nodes.len() - 1);
        let data = std::path::absolute(&node.data).unwrap_or_else(|_| node.data.clone());
        let sharers = self.sharers(places.len());
        let owner = |name| if sharers.contains(name) { &sharers[0] } else { name };
        for (i, (other, place)) in nodes.iter_mut().zip(&places).enumerate() {
            other["data"] = json!(if i == at {
                data.clone()
            } else {
                data_of(owner(&place.name), owner(&node.name), &data)
            });
        }
        if self.faults.contains_key(super::members::REMOVE_MEMBER) {
            nodes[at]["joining"] = self.is_joining.into();
        }
        let of_role = |role: &Option<String>, except: Option<usize>| -> Vec<&Json> {
            (0..nodes.len())
                .filter(|i| places[*i].role == *role && Some(*i) != except)
                .map(|i| &nodes[i])
                .collect()
        };
        let peers = of_role(&places[at].role, Some(at));
        let mut fixed = json!({"node": nodes[at], "peers": peers, "nodes": nodes, "run": run, "settings": *self.settings});
        for (name, _) in &self.roles.0 {
            fixed["roles"][name] = json!(of_role(&Some(name.clone()), None));
        }
        if self.name == MAELSTROM.name {
            fixed["program"] = json!(std::env::current_exe().unwrap_or_default());
            fixed["services"] = maelstrom::services().into();
        }
        minijinja::value::merge_maps([known(more), known(fixed)])
    }

    /// The first node, or that of this view's role, as it might be. Without roles there are `count` nodes.
    pub(super) fn sample(&self, count: u16) -> Node {
        let places = self.places(count.max(1).into());
        let peer = |(id, place): (u16, &Place)| {
            let address = |at: u16| SocketAddr::from(([127, 0, 0, 1], 7000 + 10 * (id % 5000) + at));
            let ports = (0..).zip(kept(&place.ports)).map(|(at, name)| (name, address(at))).collect();
            Peer { name: place.name.clone(), host: None, id: id.into(), address: address(0), ports }
        };
        let mut peers: Vec<Peer> = (1..).zip(&places).map(peer).collect();
        let role = self
            .role
            .clone()
            .or_else(|| self.layout().into_iter().find(|role| role.clients).map(|role| role.name));
        let Peer { name, host, id, ports, .. } =
            peers.remove(places.iter().position(|p| p.role == role).unwrap_or(0));
        Node { data: format!("data/{name}").into(), name, host, id, ports, peers }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_node_has_a_data_directory() {
        let of_n2 = |data: &str| data_of("n2", "n1", data.as_ref());
        let all = ["/store/n1/data/n1", "/run/data/n1-twin", "/data"].map(of_n2);
        assert_eq!(all, ["/store/n1/data/n2", "/run/data/n2", "/data"].map(PathBuf::from));
    }
}
