//! The section `cluster` of a test file: where the nodes live, and how many there are.

use super::kubernetes::PerRole;
use hosts::HostSpec;
use serde::{Deserialize, Serialize};
use sorted::Map;
use std::{fmt, path::PathBuf};

/// Where the nodes live, and how many there are.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case", expecting = "struct ClusterSpec")]
pub(crate) struct ClusterSection {
    /// Where the nodes live.
    pub(crate) on: Environment,
    /// How many nodes.
    pub(crate) nodes: u32,
    /// The first of the ports that the nodes listen on. Free ones are found if it is left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) base_port: Option<u16>,
    /// The image of the nodes (docker). Built from this program if it is left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) image: Option<String>,
    /// A compose file whose services are put on trial instead of nodes of our own (docker).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) compose: Option<PathBuf>,
    /// Which services of the compose file are the nodes, in their order. A scaled service is as
    /// many nodes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) services: Vec<String>,
    /// The one-shot services of the compose file that must succeed before the test begins.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) set_up: Vec<String>,
    /// What the Compose project may have in common with the user's own systems.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) shared: Vec<String>,
    /// The paths, volumes and networks of the Compose project that start empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) empty: Vec<String>,
    /// Whether the Compose project publishes its ports on the host, which it does by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) host_ports: Option<bool>,
    /// On which ports the nodes listen, by the adapter's names for them, where that is not ours to
    /// say (docker, compose).
    #[serde(skip_serializing_if = "Map::is_empty")]
    pub(crate) ports: Map<String, u16>,
    /// The hosts of the nodes (ssh): `user@host:port`, one for each node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) hosts: Vec<String>,
    /// The private key (ssh). Whatever OpenSSH finds by itself if it is left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ssh_key: Option<PathBuf>,
    /// More options of OpenSSH, as for `-o`: `UserKnownHostsFile=hosts`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) ssh_options: Vec<String>,
    /// The context of kubectl (kubernetes).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) context: Option<String>,
    /// The namespace of the pods (kubernetes).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) namespace: Option<String>,
    /// The image of the agents (kubernetes, compose).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tribunal_image: Option<String>,
    /// The label selectors of pods that exist already (kubernetes).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) attach: Option<PerRole>,
    /// The container of those pods that runs the node (kubernetes).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) container: Option<PerRole>,
    /// Whether clients reach the nodes through an agent (kubernetes, compose).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) relay: Option<bool>,
    /// Whether the nodes of one role may be given proxies' addresses for each other, where connections cannot
    /// be trapped.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) proxy_peers: bool,
}

impl Default for ClusterSection {
    fn default() -> Self {
        ClusterSection {
            on: Environment::Process,
            nodes: 5,
            base_port: None,
            image: None,
            compose: None,
            services: vec![],
            set_up: vec![],
            shared: vec![],
            empty: vec![],
            host_ports: None,
            ports: Map::new(),
            hosts: vec![],
            ssh_key: None,
            ssh_options: vec![],
            context: None,
            namespace: None,
            tribunal_image: None,
            attach: None,
            container: None,
            relay: None,
            proxy_peers: false,
        }
    }
}

impl ClusterSection {
    /// The part that is about the places where nodes live.
    pub(crate) fn hosts(&self) -> HostSpec {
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
    pub(super) fn mistake(&self, nodes: usize, has_roles: bool) -> Option<String> {
        let on = self.on;
        let belongs = [
            ("image", self.image.is_some() && on != Environment::Kubernetes, Environment::Docker),
            ("compose", self.compose.is_some(), Environment::Docker),
            ("services", !self.services.is_empty(), Environment::Docker),
            ("hosts", !self.hosts.is_empty(), Environment::Ssh),
            ("ssh-key", self.ssh_key.is_some(), Environment::Ssh),
            ("ssh-options", !self.ssh_options.is_empty(), Environment::Ssh),
        ];
        if let Some((field, _, whose)) = belongs.into_iter().find(|(_, given, whose)| *given && on != *whose)
        {
            return Some(format!("`{field}` is for `on: {whose}`, and this is `on: {on}`"));
        }
        // Programs that are given it would take it for one of their own options.
        if let Some(bad) = self
            .image
            .iter()
            .chain(&self.tribunal_image)
            .chain(&self.services)
            .find(|name| name.starts_with('-'))
        {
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
            (None, _) if !self.set_up.is_empty() => Some("`set-up` needs a `compose` file".to_owned()),
            (None, _) if !self.shared.is_empty() => Some("`shared` needs a `compose` file".to_owned()),
            (None, _) if !self.empty.is_empty() => Some("`empty` needs a `compose` file".to_owned()),
            (None, _) if self.host_ports.is_some() => Some("`host-ports` needs a `compose` file".to_owned()),
            _ => None,
        }
    }
}

/// Where the nodes run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Environment {
    /// Child processes on loopback.
    #[default]
    Process,
    /// Processes in network namespaces (Linux, root).
    Netns,
    /// Containers.
    Docker,
    /// Hosts reached over OpenSSH.
    Ssh,
    /// Pods, new or existing.
    Kubernetes,
    /// Deterministic simulation (the bundled cluster only).
    Sim,
}

impl fmt::Display for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(clap::ValueEnum::to_possible_value(self).ok_or(fmt::Error)?.get_name())
    }
}
