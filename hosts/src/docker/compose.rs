//! A stranger's compose project on trial: its services are the nodes, and a side container joins
//! the network of each.
//!
//! ```text
//! compose up (project tribunal-<run>, labels added) ─ container of service kv1 ◀─joined by─ tribunal-<run>-n1-net
//! ```
//! A container that starts again has a new network namespace: the old side container is left with a
//! dead one, so a new one is made and the faults in force are put back, a moment after the start.
//! A run that reads messages cannot afford that moment, and starts the services in the networks of holders.
//! The data of the services is their own: faults of the disk are refused.

mod command;
mod holders;
mod join;
mod proxies;
mod start;

use super::{OWNER, RUN, Scaffold, containers::save_log, engine::docker, services};
use crate::{Blueprint, assembly::Assembly, deaths, owner::Owner};
use anyhow::{Context, Result, bail};
use command::{Compose, Listed};
use serde_yaml::{Mapping, Value};
use start::Started;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// Why no fault of the disk is injected.
pub const DATA_IS_ITS_OWN: &str =
    "a compose project manages its own data; test the image with `cluster: {image: …}` instead";
const STATE: &str = "{{.State.Status}} {{.State.ExitCode}}";

/// What a test says about its Compose project, beyond [`crate::HostSpec`].
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// The one-shot services that must succeed before the test begins.
    pub set_up: Vec<String>,
    /// How long each may take.
    pub set_up_limit: Duration,
    /// An image with Tribunal, in place of one that is made from this program.
    pub tribunal_image: Option<String>,
    /// Whether clients go through a relay. By default they do if the engine's containers are out of reach.
    pub relay: Option<bool>,
}

/// The names that Compose looks for, in its order.
pub const USUAL_NAMES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"];

/// A Compose file, and the override file that `docker compose up` would apply to it.
pub fn files(file: &Path) -> Vec<PathBuf> {
    const OVERRIDES: [&str; 4] = [
        "compose.override.yml",
        "compose.override.yaml",
        "docker-compose.override.yml",
        "docker-compose.override.yaml",
    ];
    let is_usual = USUAL_NAMES.iter().any(|name| file.ends_with(name));
    let found =
        OVERRIDES.iter().map(|name| file.with_file_name(name)).find(|path| is_usual && path.is_file());
    std::iter::once(file.to_owned()).chain(found).collect()
}

/// The project as Compose resolves it, with `include`, `extends`, merge keys and variables applied.
pub(super) async fn config(file: &Path, run: &str) -> Result<String> {
    std::fs::metadata(file).with_context(|| format!("cannot read {}", file.display()))?;
    Compose::new(run, file).run(&["config"]).await
}

/// Starts the project, given its [`config`], and joins its services.
pub(super) async fn build(
    mut around: Blueprint,
    config: &str,
    ground: &Arc<Scaffold>,
    side: &str,
) -> Result<Assembly> {
    let Started { services: node_services, holders } = start::project(&around, config, ground, side).await?;
    let containers = command::containers(&around.run).await?;
    let of_service =
        |service| containers.iter().filter(move |it| it.service == service).map(|it| it.id.clone());
    let ids = Vec::from_iter(node_services.into_iter().flat_map(of_service));
    require_count(&around, ids.len())?;
    let others = Vec::from_iter(
        containers
            .iter()
            .filter(|it| !ids.contains(&it.id) && holders.iter().all(|(holder, _)| *holder != it.service)),
    );
    ground
        .bystanders
        .lock()
        .extend(others.iter().map(|it| (it.id.clone(), around.store.node_log(&it.name()))));
    for container in others {
        if around.compose.set_up.contains(&container.service) {
            await_completion(container, &around).await?;
        }
    }
    for role in around.roles().to_vec() {
        let first =
            (0..ids.len()).find(|i| around.role_of(*i) == Some(&role)).context("a role has no node")?;
        services::number_ports(&mut around, &role, &exposed_ports(&ids[first]).await?);
        for id in
            ids[first..].iter().take(role.nodes as usize).filter(|_| role.nodes > 1 && holders.is_empty())
        {
            start::pin_address(id, &role.name).await?;
        }
    }
    services::require_client_ports(&around)?;
    let around = &Arc::new(around);
    let joined = join::assemble(around, ground, side, &ids, holders).await;
    if joined.is_err() {
        // A service that exits can make any step fail, and is the better explanation.
        for (id, name) in ids.iter().zip(&around.names) {
            // A restart policy may just have started it once more.
            let _ = tokio::time::timeout(Duration::from_secs(2), docker(&["wait", id])).await;
            let state = docker(&["inspect", "--format", STATE, id]).await;
            if let Some(("exited" | "restarting", code)) = state.unwrap_or_default().split_once(' ') {
                let log = around.store.node_log(name);
                save_log(id, &log).await;
                bail!(deaths::describe(name, &format!("exit code {code}"), &log));
            }
        }
    }
    joined
}

fn require_count(around: &Blueprint, containers: usize) -> Result<()> {
    if containers != around.names.len() {
        bail!(
            "the services {} have {containers} containers, but the test is for {} nodes: name other services, scale \
             them, or set `nodes`",
            around.spec.services.join(", "),
            around.names.len()
        );
    }
    Ok(())
}

/// Waits until a container of a one-shot service has done its work.
async fn await_completion(container: &Listed, around: &Blueprint) -> Result<()> {
    let exit_code = async {
        loop {
            // Its restart policy is still in force, so it may try again until its database is there.
            let state = docker(&["inspect", "--format", STATE, &container.id]).await?;
            if let Some(code) = state.strip_prefix("exited ") {
                return Ok::<_, String>(code.to_owned());
            }
            let _ = tokio::time::timeout(Duration::from_secs(1), docker(&["wait", &container.id])).await;
        }
    };
    let limit = around.compose.set_up_limit;
    let failure = match tokio::time::timeout(limit, exit_code).await {
        Ok(Ok(code)) if code == "0" => return Ok(()),
        Ok(Ok(code)) => format!("failed with exit code {code}"),
        Ok(Err(why)) => bail!(why),
        Err(_) => {
            format!("did not end within {limit:?} (`bounds.set-up`); if it keeps running, make it a role")
        }
    };
    let log = around.store.node_log(&container.name());
    save_log(&container.id, &log).await;
    bail!(
        "the service {} of `cluster.set-up` {failure}{}",
        container.service,
        crate::quote_log(&crate::tail(&log))
    )
}

/// The TCP ports that a container's image exposes, in ascending order.
async fn exposed_ports(id: &str) -> Result<Vec<u16>> {
    const FORMAT: &str = "{{range $port, $_ := .Config.ExposedPorts}}{{$port}} {{end}}";
    let text = docker(&["inspect", "--format", FORMAT, id]).await.map_err(anyhow::Error::msg)?;
    let ports = text.split_whitespace().filter_map(|port| port.strip_suffix("/tcp")?.parse().ok());
    Ok(BTreeSet::from_iter(ports).into_iter().collect())
}

/// On which ports the services listen, as far as the file says so: `expose`, and the containers'
/// side of `ports`. The system's `usual` numbers apply unless the file lists only others. Those are
/// assigned in order; if there are too few, clients use the first.
pub(super) fn ports(
    config: &str,
    services: &[String],
    wanted: &[&str],
    usual: &[(&str, u16)],
) -> Result<Vec<(String, u16)>> {
    let numbers = listed_ports(config, services.first())?;
    // A service that lists one usual number uses the others too; its remaining ports are for metrics
    // and the like.
    let is_usual =
        !usual.is_empty() && (numbers.is_empty() || usual.iter().any(|(_, n)| numbers.contains(n)));
    if is_usual {
        return Ok(usual.iter().map(|(name, number)| ((*name).to_owned(), *number)).collect());
    }
    let wanted = if numbers.len() < wanted.len() { &wanted[wanted.len() - 1..] } else { wanted };
    Ok(wanted.iter().map(|port| (*port).to_owned()).zip(numbers).collect())
}

/// The ports that the file lists for a service, in order.
pub(super) fn listed_ports(config: &str, service: Option<&String>) -> Result<Vec<u16>> {
    let project: Value = serde_yaml::from_str(config).context("`compose config` printed invalid YAML")?;
    let service = service.and_then(|name| project.get("services")?.get(name));
    let named = |field: &str| service.and_then(|s| s.get(field)?.as_sequence().cloned()).unwrap_or_default();
    let mut numbers: Vec<u16> = named("expose").iter().chain(&named("ports")).filter_map(inside).collect();
    let mut seen = BTreeSet::new();
    numbers.retain(|number| seen.insert(*number));
    Ok(numbers)
}

/// The port in a container: 80 of `80`, `"8000:80"`, `"127.0.0.1:8000:80/tcp"` and `{target: 80}`.
fn inside(port: &Value) -> Option<u16> {
    let number = port.as_u64().or_else(|| port.get("target")?.as_u64());
    let last = || port.as_str()?.split('/').next()?.rsplit(':').next()?.parse().ok();
    number.and_then(|number| number.try_into().ok()).or_else(last)
}

/// A compose file that adds our labels to everything that another one makes, and gives the services
/// on trial fixed addresses where that file has none: otherwise containers that are started again
/// may swap theirs.
fn override_for(text: &str, run: &str, services: &[String], subnet: u8) -> Result<Mapping> {
    let project: Value = serde_yaml::from_str(text).context("`compose config` printed invalid YAML")?;
    let mut out = Mapping::new();
    // Older programs want the same version everywhere.
    if let Some(version) = project.get("version") {
        out.insert("version".into(), version.clone());
    }
    for section in ["services", "networks", "volumes"] {
        let mut all = Mapping::new();
        if let Some(Value::Mapping(given)) = project.get(section) {
            let ours =
                given.iter().filter(|(_, v)| v.get("external").is_none_or(|e| e.as_bool() == Some(false)));
            all.extend(ours.map(|(name, made)| {
                let mut one = labelled(run);
                // An image with a name of its own is its owner's, and stays.
                if made.get("build").is_some() && made.get("image").is_none() {
                    one.insert("build".into(), Value::Mapping(labelled(run)));
                }
                // A volume or network with a `name` is not scoped by the project: it would be the developer's own.
                if let Some(key) =
                    name.as_str().filter(|_| section != "services" && made.get("name").is_some())
                {
                    one.insert("name".into(), format!("tribunal-{run}_{key}").into());
                }
                (name.clone(), Value::Mapping(one))
            }));
        }
        if section == "networks" && !all.contains_key("default") {
            all.insert("default".into(), Value::Mapping(labelled(run)));
        }
        if !all.is_empty() {
            out.insert(section.into(), Value::Mapping(all));
        }
    }
    if !out.contains_key("services") {
        bail!("it has no services");
    }
    let mut subnets: Vec<String> = Vec::new();
    let memberships = services.iter().enumerate().flat_map(|(i, service)| {
        free_networks(&project, service).into_iter().map(move |network| (i, service, network))
    });
    for (i, service, network) in memberships {
        let known = subnets.iter().position(|n| *n == network).unwrap_or_else(|| {
            subnets.push(network.clone());
            subnets.len() - 1
        });
        let subnet = subnet.wrapping_add(known as u8);
        let address = format!("10.216.{subnet}.{}", 11 + i);
        set(&mut out, &["services", service, "networks", &network, "ipv4_address"], address.into());
        let mut pool = Mapping::new();
        pool.insert("subnet".into(), format!("10.216.{subnet}.0/24").into());
        set(&mut out, &["networks", &network, "ipam", "config"], Value::Sequence(vec![Value::Mapping(pool)]));
    }
    Ok(out)
}

/// Something with our labels.
fn labelled(run: &str) -> Mapping {
    let mut labels = Mapping::new();
    labels.insert(RUN.into(), run.into());
    labels.insert(OWNER.into(), Owner::this().to_string().into());
    let mut one = Mapping::new();
    one.insert("labels".into(), Value::Mapping(labels));
    one
}

/// The networks in which a service can be given a fixed address: those for which the file says nothing
/// about addresses, if there is one container of the service.
fn free_networks(project: &Value, service: &str) -> Vec<String> {
    let service = &project["services"][service];
    let scaled = !service["scale"].is_null() || !service["deploy"]["replicas"].is_null();
    if service.is_null() || scaled || !service["network_mode"].is_null() {
        return vec![];
    }
    let names: Vec<&str> = match &service["networks"] {
        Value::Sequence(names) => names.iter().filter_map(Value::as_str).collect(),
        Value::Mapping(names) => names.keys().filter_map(Value::as_str).collect(),
        _ => vec!["default"],
    };
    let is_free = |name: &&str| {
        let declared = &project["networks"][*name];
        // Some versions of Compose print `external: false` and `ipam: {}`.
        service["networks"][*name]["ipv4_address"].is_null()
            && declared.get("external").is_none_or(|external| external.as_bool() == Some(false))
            && declared["ipam"].as_mapping().is_none_or(Mapping::is_empty)
    };
    names.into_iter().filter(is_free).map(str::to_owned).collect()
}

/// Sets a value deep inside, making what is missing on the way.
fn set(root: &mut Mapping, path: &[&str], value: Value) {
    let [first, rest @ ..] = path else { return };
    if rest.is_empty() {
        root.insert((*first).into(), value);
        return;
    }
    let next = root.entry((*first).into()).or_insert_with(|| Value::Mapping(Mapping::new()));
    if let Value::Mapping(next) = next {
        set(next, rest, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_that_a_project_makes_is_labelled() {
        let text = "version: '3.4'\nservices: {a: {image: x}, b: {image: y, networks: [net]}, c: {network_mode: host}}\n\
            networks: {net: {}, old: {external: true}}\nvolumes: {data: null}\n";
        let services = ["a", "b", "c"].map(str::to_owned);
        let labels = serde_yaml::to_string(&override_for(text, "t0123abcd", &services, 9).unwrap()).unwrap();
        insta::assert_snapshot!(labels.replace(&Owner::this().to_string(), "[owner]"));
        assert!(
            override_for("services: {a: {image: x}}", "t1", &[], 1).unwrap()["networks"]
                .get("default")
                .is_some()
        );
        assert!(override_for("networks: {}", "t1", &[], 1).unwrap_err().to_string().contains("no services"));
    }

    #[test]
    fn the_ports_of_a_service_are_found() {
        let with_usual = |service: &str, wanted: &[&str], usual: &[(&str, u16)]| {
            ports(&format!("services: {{a: {{{service}}}}}"), &["a".to_owned()], wanted, usual).unwrap()
        };
        let found = |service: &str, wanted: &[&str]| with_usual(service, wanted, &[]);
        let all = |ports: &[(&str, u16)]| {
            ports.iter().map(|(name, n)| ((*name).to_owned(), *n)).collect::<Vec<_>>()
        };
        assert_eq!(found("expose: [8000]", &["main"]), all(&[("main", 8000)]));
        assert_eq!(
            found("ports: ['127.0.0.1:80:81/tcp', {target: 82}]", &["a", "b"]),
            all(&[("a", 81), ("b", 82)])
        );
        assert_eq!(found("ports: ['80:81']", &["peer", "client"]), all(&[("client", 81)]));
        assert_eq!(found("image: x", &["main"]), all(&[]));
        assert_eq!(found("expose: [81], ports: ['80:81']", &["peer", "client"]), all(&[("client", 81)]));
        let usual = [("peer", 2380), ("client", 2379)];
        let etcd = |service| with_usual(service, &["peer", "client"], &usual);
        for service in ["expose: [2379, 2380]", "expose: [2380, 2379]", "expose: [9100, 2379]", "image: x"] {
            assert_eq!(etcd(service), all(&usual), "{service}");
        }
        assert_eq!(etcd("expose: [1, 2]"), all(&[("peer", 1), ("client", 2)]));
    }

    #[test]
    fn addresses_that_are_given_are_left_alone() {
        let text = "services: {a: {networks: {net: {ipv4_address: 10.1.0.5}}}, b: {networks: [own]}, c: {scale: 3}}\n\
            networks: {net: {}, own: {ipam: {config: [{subnet: 10.1.0.0/24}]}}}\n";
        let project: Value = serde_yaml::from_str(text).unwrap();
        for service in ["a", "b", "c", "absent"] {
            assert_eq!(free_networks(&project, service), [""; 0], "{service}");
        }
    }

    #[test]
    fn named_volumes_and_networks_are_the_runs_own_and_each_network_has_fixed_addresses() {
        let text = "services: {a: {networks: {front: null, back: null}}}\n\
            networks: {front: {name: shared}, back: {}}\nvolumes: {data: {name: pgdata}, old: {name: x, external: true}}";
        let added = Value::Mapping(override_for(text, "t1", &["a".to_owned()], 7).unwrap());
        assert_eq!(added["volumes"]["data"]["name"], "tribunal-t1_data");
        assert_eq!(added["networks"]["front"]["name"], "tribunal-t1_front");
        assert!(added["volumes"]["old"].is_null() && added["networks"]["back"]["name"].is_null());
        let address = |network: &str| added["services"]["a"]["networks"][network]["ipv4_address"].as_str();
        assert_eq!(["front", "back"].map(address), [Some("10.216.7.11"), Some("10.216.8.11")]);
    }

    #[test]
    fn an_override_file_applies_to_a_file_with_a_usual_name() {
        let directory = tempfile::tempdir().unwrap();
        let [usual, other, overrides] =
            ["compose.yaml", "staging.yaml", "compose.override.yaml"].map(|name| directory.path().join(name));
        assert_eq!(files(&usual), [usual.as_path()]);
        std::fs::write(&overrides, "").unwrap();
        assert_eq!(files(&usual), [usual, overrides]);
        assert_eq!(files(&other), [other]);
    }
}
