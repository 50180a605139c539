//! The section `cluster` as it is written: a [`ClusterSpec`] with the keys of Kubernetes.

use crate::scenario::{
    ClusterSpec, Environment, Scenario,
    kubernetes::{Keys, PerRole},
};
use serde::{Deserialize, Serialize};
use sorted::Map;
use std::path::PathBuf;

#[derive(Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case", expecting = "struct ClusterSpec")]
pub(super) struct Cluster {
    on: Environment,
    nodes: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    base_port: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    image: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    compose: Option<PathBuf>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    services: Vec<String>,
    #[serde(skip_serializing_if = "Map::is_empty")]
    ports: Map<String, u16>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    hosts: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ssh_key: Option<PathBuf>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ssh_options: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    namespace: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tribunal_image: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    attach: Option<PerRole>,
    #[serde(skip_serializing_if = "Option::is_none")]
    container: Option<PerRole>,
    #[serde(skip_serializing_if = "Option::is_none")]
    relay: Option<bool>,
}

impl Default for Cluster {
    fn default() -> Self {
        Cluster::new(Environment::default(), ClusterSpec::default(), Keys::default())
    }
}

impl Cluster {
    pub(super) fn of(test: &Scenario) -> Self {
        Cluster::new(test.environment(), test.cluster.clone(), test.system.extensions.kubernetes.clone())
    }

    fn new(on: Environment, spec: ClusterSpec, keys: Keys) -> Self {
        let ClusterSpec {
            on: _,
            nodes,
            base_port,
            image,
            compose,
            services,
            ports,
            hosts,
            ssh_key,
            ssh_options,
        } = spec;
        let Keys { selected: _, context, namespace, tribunal_image, attach, container, relay } = keys;
        Cluster {
            on,
            nodes,
            base_port,
            image,
            compose,
            services,
            ports,
            hosts,
            ssh_key,
            ssh_options,
            context,
            namespace,
            tribunal_image,
            attach,
            container,
            relay,
        }
    }

    pub(super) fn split(self) -> (ClusterSpec, Keys) {
        let Cluster {
            on,
            nodes,
            base_port,
            image,
            compose,
            services,
            ports,
            hosts,
            ssh_key,
            ssh_options,
            context,
            namespace,
            tribunal_image,
            attach,
            container,
            relay,
        } = self;
        let (selected, on) = (on == Environment::Kubernetes, on.into());
        (
            ClusterSpec {
                on,
                nodes,
                base_port,
                image,
                compose,
                services,
                ports,
                hosts,
                ssh_key,
                ssh_options,
            },
            Keys { selected, context, namespace, tribunal_image, attach, container, relay },
        )
    }
}
