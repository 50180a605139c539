//! What the engine reports about its objects, read from JSON. The text of a template differs between clients.

use super::engine::{docker, docker_output};
use serde::{Deserialize, Deserializer, de::DeserializeOwned};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, Ipv6Addr},
    path::PathBuf,
};

/// Declares structs in which any field may be absent or `null`, as an empty one is in Go.
macro_rules! reported {
    ($($(#[$doc:meta])* $name:ident { $($key:literal $field:ident: $type:ty,)* })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, Default, Deserialize)]
        pub(crate) struct $name {
            $(#[serde(rename = $key, default, deserialize_with = "or_default")] pub(crate) $field: $type,)*
        }
    )*};
}

fn or_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(from: D) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

reported! {
    Container {
        "Id" id: String,
        "Name" name: String,
        "Image" image: String,
        "RestartCount" restarts: usize,
        "State" state: State,
        "Config" config: Config,
        "Mounts" mounts: Vec<Mount>,
        "NetworkSettings" network: NetworkSettings,
    }
    State {
        "Status" status: String,
        "Running" is_running: bool,
        "ExitCode" code: i32,
        "OOMKilled" out_of_memory: bool,
        "Pid" pid: i32,
        "StartedAt" begun: String,
        "FinishedAt" ended: String,
        "Health" health: Health,
    }
    Health {
        "Status" status: String,
    }
    Config {
        "Labels" labels: BTreeMap<String, String>,
        "ExposedPorts" exposed_ports: BTreeMap<String, serde_json::Value>,
        "Healthcheck" healthcheck: Healthcheck,
        "Shell" shell: Vec<String>,
        "Entrypoint" entrypoint: Vec<String>,
        "Cmd" command: Vec<String>,
    }
    /// Its times are in nanoseconds, and 0 stands for the default.
    Healthcheck {
        "Test" test: Vec<String>,
        "Interval" interval: u64,
        "Timeout" timeout: u64,
        "StartPeriod" start_period: u64,
        "Retries" retries: u32,
    }
    Mount {
        "Name" volume: String,
        "Source" source: PathBuf,
        "Destination" target: PathBuf,
        "RW" is_writable: bool,
    }
    NetworkSettings {
        "Networks" networks: BTreeMap<String, Endpoint>,
        "Ports" ports: BTreeMap<String, Option<Vec<Binding>>>,
    }
    Endpoint {
        "IPAddress" ipv4: String,
        "GlobalIPv6Address" ipv6: String,
        "Aliases" aliases: Vec<String>,
    }
    Binding {
        "HostIp" address: String,
        "HostPort" port: String,
    }
    /// A network, a volume or an image.
    Object {
        "Id" id: String,
        "Name" name: String,
        "RepoTags" tags: Vec<String>,
        "Labels" labels: BTreeMap<String, String>,
        "Config" config: Config,
        "Options" options: BTreeMap<String, String>,
        "Mountpoint" mountpoint: PathBuf,
        "IPAM" ipam: Ipam,
    }
    Ipam {
        "Config" pools: Vec<Pool>,
    }
    Pool {
        "Subnet" subnet: String,
    }
}

impl Container {
    pub(crate) fn name(&self) -> &str {
        self.name.trim_start_matches('/')
    }

    /// Empty if it has no such label.
    pub(crate) fn label(&self, key: &str) -> &str {
        self.config.labels.get(key).map_or("", String::as_str)
    }

    pub(crate) fn ipv4_addresses(&self) -> Vec<Ipv4Addr> {
        self.network.networks.values().filter_map(|it| it.ipv4.parse().ok()).collect()
    }

    pub(crate) fn ipv6_address(&self) -> Option<Ipv6Addr> {
        self.network.networks.values().find_map(|it| it.ipv6.parse().ok())
    }

    /// The TCP ports that it or its image exposes, in ascending order.
    pub(crate) fn exposed_ports(&self) -> Vec<u16> {
        let ports = self.config.exposed_ports.keys();
        let numbers = ports.filter_map(|port| port.trim_end_matches("/tcp").parse().ok());
        BTreeSet::from_iter(numbers).into_iter().collect()
    }
}

pub(crate) async fn container(id: &str) -> Result<Container, String> {
    one("container", id).await
}

/// The exit codes of a container so far.
pub(crate) async fn exit_codes(id: &str) -> Result<Vec<i32>, String> {
    let code = |event: &serde_json::Value| event["Actor"]["Attributes"]["exitCode"].as_str()?.parse().ok();
    Ok(events(id, "die", "1").await?.iter().filter_map(code).collect())
}

/// A container's events of one kind since a time. The engine remembers only its latest events.
pub(crate) async fn events(id: &str, kind: &str, since: &str) -> Result<Vec<serde_json::Value>, String> {
    let (container, kind) = (format!("--filter=container={id}"), format!("--filter=event={kind}"));
    // The client rounds down to seconds, so the end is one second ahead.
    let lines =
        docker(&["events", "--since", since, "--until=-1s", &kind, &container, "--format={{json .}}"])
            .await?;
    Ok(lines.lines().filter_map(|line| serde_json::from_str(line).ok()).collect())
}

/// `kind` is `container`, `network`, `volume` or `image`.
pub(crate) async fn one<T: DeserializeOwned>(kind: &str, id: &str) -> Result<T, String> {
    parse(kind, docker(&[kind, "inspect", id]).await?.as_bytes()).map(|[only]: [T; 1]| only)
}

/// The objects of a kind, or those with a label such as `a` or `a=b`.
pub(crate) async fn all<T: DeserializeOwned>(kind: &str, label: Option<&str>) -> Result<Vec<T>, String> {
    let mut ids = ids(kind, label).await?;
    while !ids.is_empty() {
        let arguments = Vec::from_iter([kind, "inspect"].into_iter().chain(ids.iter().map(String::as_str)));
        let output = docker_output(&arguments, None).await?;
        if output.status.success() {
            return parse(kind, &output.stdout);
        }
        // Another program may have removed one of them meanwhile.
        let (before, left) = (ids.len(), self::ids(kind, label).await?);
        ids.retain(|id| left.contains(id));
        if ids.len() == before {
            let why = || {
                format!("`docker {kind} inspect` failed: {}", String::from_utf8_lossy(&output.stderr).trim())
            };
            return parse(kind, &output.stdout)
                .ok()
                .filter(|found: &Vec<T>| !found.is_empty())
                .ok_or_else(why);
        }
    }
    Ok(vec![])
}

/// The ids of [`all`].
pub(crate) async fn ids(kind: &str, label: Option<&str>) -> Result<BTreeSet<String>, String> {
    let filter = label.map(|label| format!("--filter=label={label}"));
    let mut arguments = vec![kind, "ls", "--quiet"];
    arguments.extend((kind == "container").then_some("--all").into_iter().chain(filter.as_deref()));
    Ok(docker(&arguments).await?.lines().map(str::to_owned).collect())
}

fn parse<T: DeserializeOwned>(kind: &str, json: &[u8]) -> Result<T, String> {
    serde_json::from_slice(json)
        .map_err(|why| format!("`docker {kind} inspect` printed unexpected JSON: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absent_addresses_and_lists_are_empty() {
        let json = br#"{"Name": "/a", "Mounts": null, "Config": {"ExposedPorts": {"80/tcp": {}, "9/tcp": {}, "53/udp": {}}},
            "NetworkSettings": {"Networks": {"n": {"IPAddress": "10.0.0.2", "GlobalIPv6Address": "", "Aliases": null}}}}"#;
        let found: Container = parse("container", json).unwrap();
        assert_eq!((found.ipv4_addresses(), found.ipv6_address()), (vec![Ipv4Addr::new(10, 0, 0, 2)], None));
        assert_eq!((found.name(), found.exposed_ports()), ("a", vec![9, 80]));
    }
}
