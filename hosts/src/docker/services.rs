//! The services of a compose project, as roles.

use super::compose;
use crate::{Blueprint, Role};
use anyhow::{Context, Result, bail};
use serde_yaml::{Mapping, Value};
use std::{
    collections::BTreeMap,
    net::Ipv4Addr,
    path::{Path, PathBuf},
};

/// A service of a compose project.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Service {
    /// Its name.
    pub name: String,
    /// How many containers it has.
    pub replicas: u32,
    /// Whether it can be a node: it is started, keeps running, and has addresses of its own.
    pub can_be_node: bool,
    /// Why it cannot.
    pub obstacle: Option<String>,
    /// The number of its networks.
    pub networks: usize,
    /// Whether `compose up` starts it.
    #[doc(hidden)]
    pub is_started: bool,
    /// Its keys in the file.
    #[doc(hidden)]
    pub definition: Value,
}

/// The services of a compose file, as Compose resolves it. Each file is resolved once.
///
/// # Errors
/// If Compose is missing or refuses the file.
pub fn list(file: &Path) -> Result<Vec<Service>, String> {
    let mut services = parse(&compose::read(file)?.1).map_err(|error| format!("{error:#}"))?;
    // A resolved project lacks the services of inactive profiles.
    for (name, service) in &written(file) {
        if let Some(name) = name.as_str().filter(|name| services.iter().all(|known| known.name != *name)) {
            let (name, obstacle) = (name.to_owned(), Some(inactive(&profiles(service))));
            services.push(Service {
                name,
                replicas: 0,
                can_be_node: false,
                obstacle,
                networks: 0,
                is_started: false,
                definition: service.clone(),
            });
        }
    }
    Ok(services)
}

/// The services as a Compose file and its override file state them, without what they inherit from others.
pub fn written(file: &Path) -> Mapping {
    let mut all = Mapping::new();
    for file in compose::applied_files(file) {
        let text = std::fs::read_to_string(file).unwrap_or_default();
        let mut project: Value =
            serde_yaml::from_str(text.trim_start_matches('\u{feff}')).unwrap_or_default();
        let _ = project.apply_merge();
        for (name, service) in project["services"].as_mapping().into_iter().flatten() {
            if let Value::Mapping(keys) = all.entry(name.clone()).or_insert(Mapping::new().into()) {
                keys.extend(service.as_mapping().cloned().unwrap_or_default());
            }
        }
    }
    all
}

fn profiles(service: &Value) -> Vec<&str> {
    service["profiles"].as_sequence().into_iter().flatten().filter_map(Value::as_str).collect()
}

fn inactive(profiles: &[&str]) -> String {
    format!("its profile {} is not active; set COMPOSE_PROFILES", profiles.join(" or "))
}

pub(super) fn parse(project: &serde_json::Value) -> Result<Vec<Service>> {
    let project = serde_yaml::to_value(project)?;
    let all = project["services"].as_mapping().context("it has no services")?;
    let service = |(name, service): (&Value, &Value)| {
        let name = name.as_str()?;
        let awaited =
            |other: &Value| other["depends_on"][name]["condition"] == "service_completed_successfully";
        let networks = &service["networks"];
        let networks = networks.as_mapping().map(|m| m.len()).or(networks.as_sequence().map(Vec::len));
        let replicas = service["scale"].as_u64().or(service["deploy"]["replicas"].as_u64()).unwrap_or(1);
        let obstacle = match () {
            () if replicas == 0 => Some("it has no replicas".to_owned()),
            () if service.get("network_mode").is_some() => {
                Some("with `network_mode` it has no address of its own".to_owned())
            }
            () if all.values().any(awaited) => Some("it runs to completion".to_owned()),
            () => None,
        };
        let (name, replicas, networks) = (name.to_owned(), replicas.try_into().ok()?, networks.unwrap_or(1));
        Some(Service {
            name,
            replicas,
            can_be_node: obstacle.is_none(),
            obstacle,
            networks,
            is_started: replicas > 0,
            definition: service.clone(),
        })
    };
    Ok(all.iter().filter_map(service).collect())
}

/// Takes the numbers of a role's ports that `cluster.ports` does not give from `numbers`, in order.
/// If there are too few, the last port gets the first.
pub(super) fn number_ports(around: &mut Blueprint, role: &Role, numbers: &[u16]) {
    let ports =
        if numbers.len() < role.ports.len() { &role.ports[role.ports.len() - 1..] } else { &role.ports };
    for (port, number) in ports.iter().zip(numbers) {
        if around.given_port(Some(role), port).is_none() {
            let key = format!("{}.{port}", role.name);
            around.spec.ports.insert(key.clone(), *number);
            around.guessed_ports.push(key);
        }
    }
}

/// Refuses a role for clients whose port is still unknown.
pub(super) fn require_client_ports(around: &Blueprint) -> Result<()> {
    for role in around.roles().iter().filter(|role| role.clients) {
        if let Some(port) = role.ports.last().filter(|port| around.given_port(Some(role), port).is_none()) {
            bail!(
                "the port of the service {0} is unknown: add `expose` to it, or set `cluster: {{ports: {{{0}.{port}: NUMBER}}}}`",
                role.name
            );
        }
    }
    Ok(())
}

/// The environment that the test adds to each service. No container has an address yet, so nodes are
/// known by their `host`.
pub(super) fn environment(around: &Blueprint) -> Result<BTreeMap<String, Vec<(String, String)>>> {
    let nodes = around.members(&vec![Ipv4Addr::UNSPECIFIED; around.names.len()], |_| PathBuf::new())?;
    let mut all = BTreeMap::new();
    for node in &nodes {
        let variables = around.adapter.environment(node).map_err(anyhow::Error::msg)?;
        let Some(service) = node.host.as_ref().or(around.spec.services.first()) else { continue };
        if all.insert(service.clone(), variables.clone()).is_some_and(|other| other != variables) {
            bail!(
                "the containers of the service {service} share one environment, but `env` differs between them"
            );
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_services_that_keep_running_with_their_own_addresses_can_be_nodes() {
        let project = compose::resolved::parse(
            "version: '3.9'\nservices:
               app: {deploy: {replicas: 2}, depends_on: {migrate: {condition: service_completed_successfully}}}
               debug: {profiles: [never-active]}
               db: {networks: {back: null}}
               migrate: {}
               proxy: {networks: [front, back]}
               sidecar: {network_mode: 'service:db'}", &[],
        );
        let found: Vec<_> = parse(&project.unwrap())
            .unwrap()
            .into_iter()
            .map(|s| (s.name, s.replicas, s.can_be_node))
            .collect();
        let expected = [
            ("app", 2, true),
            ("db", 1, true),
            ("migrate", 1, false),
            ("proxy", 1, true),
            ("sidecar", 1, false),
        ];
        assert_eq!(found, expected.map(|(name, replicas, node)| (name.to_owned(), replicas, node)));
    }
}
