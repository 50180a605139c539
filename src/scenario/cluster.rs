//! The section `cluster` of a test file: where the nodes live, and how many there are.

use super::Environment;
use hosts::HostSpec;
use serde::{Deserialize, Serialize};
use sorted::Map;
use std::{fmt, path::PathBuf};

/// Where the nodes live, and how many there are.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct ClusterSpec {
    /// Where the nodes live.
    pub on: On,
    /// How many nodes.
    pub nodes: u32,
    /// The first of the ports that the nodes listen on. Free ones are found if it is left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base_port: Option<u16>,
    /// The image of the nodes (docker). Built from this program if it is left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// A compose file whose services are put on trial instead of nodes of our own (docker).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compose: Option<PathBuf>,
    /// Which services of the compose file are the nodes, in their order. A scaled service is as
    /// many nodes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<String>,
    /// On which ports the nodes listen, by the adapter's names for them, where that is not ours to
    /// say (docker, compose).
    #[serde(skip_serializing_if = "Map::is_empty")]
    pub ports: Map<String, u16>,
    /// The hosts of the nodes (ssh): `user@host:port`, one for each node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub hosts: Vec<String>,
    /// The private key (ssh). Whatever OpenSSH finds by itself if it is left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ssh_key: Option<PathBuf>,
    /// More options of OpenSSH, as for `-o`: `UserKnownHostsFile=hosts`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ssh_options: Vec<String>,
}

impl Default for ClusterSpec {
    fn default() -> Self {
        ClusterSpec {
            on: On::Process,
            nodes: 5,
            base_port: None,
            image: None,
            compose: None,
            services: vec![],
            ports: Map::new(),
            hosts: vec![],
            ssh_key: None,
            ssh_options: vec![],
        }
    }
}

impl ClusterSpec {
    /// The part that is about the places where nodes live.
    pub fn hosts(&self) -> HostSpec {
        let c = self.clone();
        HostSpec {
            base_port: c.base_port,
            image: c.image,
            compose: c.compose,
            services: c.services,
            ports: c.ports,
            hosts: c.hosts,
            ssh_key: c.ssh_key,
            ssh_options: c.ssh_options,
        }
    }

    /// What does not fit together, if anything. So many nodes there are, learners included.
    pub(super) fn mistake(&self, on: Environment, nodes: usize, has_roles: bool) -> Option<String> {
        let belongs = [
            ("image", self.image.is_some() && on != Environment::Kubernetes, On::Docker),
            ("compose", self.compose.is_some(), On::Docker),
            ("services", !self.services.is_empty(), On::Docker),
            ("hosts", !self.hosts.is_empty(), On::Ssh),
            ("ssh-key", self.ssh_key.is_some(), On::Ssh),
            ("ssh-options", !self.ssh_options.is_empty(), On::Ssh),
        ];
        if let Some((field, _, whose)) =
            belongs.into_iter().find(|(_, given, whose)| *given && on != (*whose).into())
        {
            return Some(format!("`{field}` is for `on: {whose}`, and this is `on: {on}`"));
        }
        // Programs that are given it would take it for one of their own options.
        if let Some(bad) = self.image.iter().chain(&self.services).find(|name| name.starts_with('-')) {
            return Some(format!(
                "`{bad}` is not a valid name for an image or a service: it looks like an option"
            ));
        }
        if on == Environment::Ssh && self.hosts.len() != nodes {
            return Some(format!(
                "`hosts` names {} hosts for {nodes} nodes; it must name one `user@host:port` for each",
                self.hosts.len(),
            ));
        }
        match (&self.compose, self.services.is_empty()) {
            (Some(_), true) if !has_roles => {
                Some("`compose` needs `services`: which of them are the nodes".to_owned())
            }
            (None, false) => Some("`services` needs a `compose` file".to_owned()),
            _ => None,
        }
    }
}

/// Where the nodes live.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum On {
    /// Child processes on loopback.
    #[default]
    Process,
    /// Processes in network namespaces (Linux, root).
    Netns,
    /// Containers.
    Docker,
    /// Hosts reached over OpenSSH.
    Ssh,
    /// Deterministic simulation (the bundled cluster only).
    Sim,
}

impl fmt::Display for On {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            On::Process => "process",
            On::Netns => "netns",
            On::Docker => "docker",
            On::Ssh => "ssh",
            On::Sim => "sim",
        })
    }
}
