//! A stranger's compose project on trial: its services are the nodes, and a side container joins
//! the network of each.
//!
//! ```text
//! compose up (project tribunal-<run>, labels added) ─ container of service kv1 ◀─joined by─ tribunal-<run>-n1-net
//! ```
//! A container that starts again has a new network namespace: the old side container is left with a
//! dead one, so a new one is made and the faults in force are put back, a moment after the start.
//! The data of the services is their own: faults of the disk are refused.

use super::{
    OWNER, RUN, Scaffold, clocks,
    containers::{Container, Containers, save_log},
    engine::{BUILDING, docker, output, subnet_is_taken},
    enter, hold, services,
};
use crate::{
    Blueprint,
    agents::Agent,
    assembly::{Assembly, Parts},
    deaths,
    disks::{Disks, Folder},
    firewall::{AgentOpener, Firewall, LinkEnd, Options},
    owner::Owner,
};
use anyhow::{Context, Result, bail};
use async_trait::async_trait;
use nemesis::NodeName;
use serde_yaml::{Mapping, Value};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::sync::Mutex;

/// Why no fault of the disk is injected.
pub const DATA_IS_ITS_OWN: &str =
    "a compose project manages its own data; test the image with `cluster: {image: …}` instead";
/// Subnets that are tried.
const ATTEMPTS: u8 = 16;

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
    Compose { project: format!("tribunal-{run}"), files: files(file), variables: vec![] }
        .run(&["config"])
        .await
}

/// Starts the project, given its [`config`], and joins its services.
pub(super) async fn build(
    mut around: Blueprint,
    config: &str,
    ground: &Arc<Scaffold>,
    side: &str,
) -> Result<Assembly> {
    let Some(file) = &around.spec.compose else { bail!("no compose file was given") };
    let project = format!("tribunal-{}", around.run);
    let override_file = around.store.file("compose-labels.yaml");
    let mut compose =
        Compose { project, files: [files(file), vec![override_file.clone()]].concat(), variables: vec![] };
    // Values may be secrets, so the stored file only refers to them.
    let mut environment = Vec::new();
    for (service, variables) in services::environment(&around)? {
        for (name, value) in variables {
            let variable = format!("TRIBUNAL_ENV_{}", compose.variables.len());
            environment.push((service.clone(), name, format!("${{{variable}}}")));
            compose.variables.push((variable, value));
        }
    }
    let scales: Vec<String> =
        around.roles().iter().map(|role| format!("--scale={}={}", role.name, role.nodes)).collect();
    let up: Vec<&str> = ["up", "-d"].into_iter().chain(scales.iter().map(String::as_str)).collect();
    // The containers of a scaled service cannot have a fixed address.
    let mut single = around.spec.services.clone();
    single.retain(|service| !around.roles().iter().any(|role| role.name == *service && role.nodes > 1));
    let first = around.run.bytes().fold(0u8, u8::wrapping_add);
    for attempt in 0..ATTEMPTS {
        let subnet = first.wrapping_add(attempt * 16);
        let mut added =
            override_for(config, &around.run, &single, subnet).with_context(|| file.display().to_string())?;
        for (service, name, value) in &environment {
            set(&mut added, &["services", service, "environment", name], value.as_str().into());
        }
        std::fs::write(&override_file, serde_yaml::to_string(&added)?)?;
        match compose.run(&up).await {
            Ok(_) => break,
            Err(why) if subnet_is_taken(&why.to_string()) && attempt + 1 < ATTEMPTS => {}
            Err(why) => return Err(why),
        }
    }
    let ids = compose.containers(&around.spec.services, around.names.len()).await?;
    note_bystanders(&compose, &ids, &around, ground).await?;
    for role in around.roles().to_vec() {
        let first =
            (0..ids.len()).find(|i| around.role_of(*i) == Some(&role)).context("a role has no node")?;
        services::number_ports(&mut around, &role, &exposed_ports(&ids[first]).await?);
        for id in ids[first..].iter().take(role.nodes as usize).filter(|_| role.nodes > 1) {
            pin_address(id, &role.name).await?;
        }
    }
    services::require_client_ports(&around)?;
    let around = &Arc::new(around);
    let joined = join(around, ground, side, &ids).await;
    if joined.is_err() {
        // A service that exits can make any step fail, and is the better explanation.
        for (id, name) in ids.iter().zip(&around.names) {
            // A restart policy may just have started it once more.
            let _ = tokio::time::timeout(std::time::Duration::from_secs(2), docker(&["wait", id])).await;
            let state = docker(&["inspect", "--format", "{{.State.Status}} {{.State.ExitCode}}", id]).await;
            if let Some(("exited" | "restarting", code)) = state.unwrap_or_default().split_once(' ') {
                let log = around.store.node_log(name);
                save_log(id, &log).await;
                bail!(deaths::describe(name, &format!("exit code {code}"), &log));
            }
        }
    }
    joined
}

/// Has the logs of the project's other containers kept too.
async fn note_bystanders(
    compose: &Compose,
    nodes: &[String],
    around: &Blueprint,
    ground: &Scaffold,
) -> Result<()> {
    const FORMAT: &str =
        r#"{{.ID}} {{.Label "com.docker.compose.service"}}-{{.Label "com.docker.compose.container-number"}}"#;
    let project = format!("label=com.docker.compose.project={}", compose.project);
    let listed = docker(&["ps", "--all", "--no-trunc", "--filter", &project, "--format", FORMAT]).await;
    for (id, name) in listed.map_err(anyhow::Error::msg)?.lines().filter_map(|line| line.split_once(' ')) {
        if !nodes.iter().any(|node| id.starts_with(node)) {
            ground.bystanders.lock().push((id.to_owned(), around.store.node_log(name)));
        }
    }
    Ok(())
}

/// Makes a container of a scaled service keep its address, which two that restart together could swap.
async fn pin_address(id: &str, service: &str) -> Result<()> {
    const FORMAT: &str = "{{range $name, $n := .NetworkSettings.Networks}}{{$name}} {{$n.IPAddress}}{{range $n.Aliases}} {{.}}{{end}};{{end}}";
    let text = docker(&["inspect", "--format", FORMAT, id]).await.map_err(anyhow::Error::msg)?;
    for network in text.split(';') {
        pin_in_network(id, service, network).await?;
    }
    Ok(())
}

/// `text` is the network's name, and the container's address and aliases in it.
async fn pin_in_network(id: &str, service: &str, text: &str) -> Result<()> {
    // One that has exited has no address, and is reported later.
    let [network, address, aliases @ ..] = &text.split_whitespace().collect::<Vec<_>>()[..] else {
        return Ok(());
    };
    if address.parse::<Ipv4Addr>().is_err() {
        return Ok(());
    }
    docker(&["network", "disconnect", network, id]).await.map_err(anyhow::Error::msg)?;
    let aliases = aliases.iter().chain([&service]).flat_map(|alias| ["--alias", alias]);
    let connect: Vec<&str> =
        ["network", "connect"].into_iter().chain(aliases).chain([*network, id]).collect();
    // The engine fixes addresses only in networks with a configured subnet.
    if docker(&[&connect[..], &["--ip", address]].concat()).await.is_err() {
        docker(&connect).await.map_err(anyhow::Error::msg)?;
    }
    Ok(())
}

/// The TCP ports that a container's image exposes, in ascending order.
async fn exposed_ports(id: &str) -> Result<Vec<u16>> {
    const FORMAT: &str = "{{range $port, $_ := .Config.ExposedPorts}}{{$port}} {{end}}";
    let text = docker(&["inspect", "--format", FORMAT, id]).await.map_err(anyhow::Error::msg)?;
    let ports = text.split_whitespace().filter_map(|port| port.strip_suffix("/tcp")?.parse().ok());
    Ok(BTreeSet::from_iter(ports).into_iter().collect())
}

/// Puts a side container into the network of each of the running containers.
async fn join(
    around: &Arc<Blueprint>,
    ground: &Arc<Scaffold>,
    side: &str,
    ids: &[String],
) -> Result<Assembly> {
    // An engine that starts what has ended would hide deaths, and put nodes into networks without
    // their faults.
    let update = ["update", "--restart=no"].into_iter().chain(ids.iter().map(String::as_str));
    docker(&update.collect::<Vec<_>>()).await.map_err(anyhow::Error::msg)?;
    let (mut addresses, mut further) = (Vec::new(), BTreeMap::new());
    for (id, name) in ids.iter().zip(&around.names) {
        let mut all = addresses_of(id).await.with_context(|| format!("{name} cannot be a node"))?;
        addresses.push(all.remove(0));
        further.extend((!all.is_empty()).then(|| (name.clone(), all)));
    }
    let doors = Side {
        around: around.clone(),
        ground: ground.clone(),
        image: side.to_owned(),
        ids: ids.to_vec(),
        seen: Mutex::default(),
    };
    let mut spots = Vec::new();
    for (i, name) in around.names.iter().enumerate() {
        let agent = doors.open(i).await.map_err(anyhow::Error::msg)?.context("a service does not run")?;
        spots.push(LinkEnd { name: name.clone(), address: addresses[i], agent });
    }
    let container = |(i, name): (usize, &NodeName)| Container {
        name: name.clone(),
        container: ids[i].clone(),
        create: None,
        log: around.store.node_log(name),
        agent: spots[i].agent.clone(),
    };
    let containers = around.names.iter().enumerate().map(container).collect();
    let options = Options { further, ..Options::default() };
    let firewall = Firewall::open_for(&around.run, spots, around.client_ports(), options)
        .await
        .map_err(anyhow::Error::msg)?;
    let members = around.members(&addresses, |_| PathBuf::new())?;
    let folder = |_: &NodeName| Folder { backing: PathBuf::new(), mount: None, agent: None };
    Ok(Assembly::new(Parts {
        adapter: around.adapter.clone(),
        members,
        logs: around.names.iter().map(|n| around.store.node_log(n)).collect(),
        processes: Box::new(Containers::running(containers)),
        network: Box::new(firewall.with_doors(Box::new(doors))),
        disks: Disks::new(around.names.iter().map(folder).collect(), Some(DATA_IS_ITS_OWN.to_owned())),
        clocks: clocks(around, ground, side).await?,
        ground: Box::new(ground.clone()),
    }))
}

/// A container's address in each of its networks; at least one.
async fn addresses_of(id: &str) -> Result<Vec<Ipv4Addr>> {
    const FORMAT: &str = "{{range .NetworkSettings.Networks}}{{.IPAddress}} {{.GlobalIPv6Address}} {{end}}";
    let text = docker(&["inspect", "--format", FORMAT, id]).await.map_err(anyhow::Error::msg)?;
    // A partition would leave an IPv6 address connected.
    let all: Result<Vec<Ipv4Addr>, _> = text.split_whitespace().map(str::parse).collect();
    all.ok()
        .filter(|all| !all.is_empty())
        .with_context(|| format!("it needs IPv4 addresses and no others, and has: {text}"))
}

/// Makes side containers.
struct Side {
    around: Arc<Blueprint>,
    ground: Arc<Scaffold>,
    image: String,
    ids: Vec<String>,
    /// The process and the addresses of each service when its side container was made.
    seen: Mutex<BTreeMap<usize, (String, Vec<Ipv4Addr>)>>,
}

#[async_trait]
impl AgentOpener for Side {
    async fn open(&self, i: usize) -> Result<Option<Arc<Agent>>, String> {
        let (id, name) = (&self.ids[i], &self.around.names[i]);
        let pid = docker(&["inspect", "--format", "{{.State.Pid}}", id]).await?;
        let words = |e: anyhow::Error| format!("{e:#}");
        let mut seen = self.seen.lock().await;
        let before = seen.get(&i).cloned();
        if pid == "0" || before.as_ref().is_some_and(|(known, _)| *known == pid) {
            return Ok(None);
        }
        let address = addresses_of(id).await.map_err(words)?;
        if let Some((_, was)) = before.as_ref().filter(|(_, was)| *was != address) {
            return Err(format!(
                "it came back with the addresses {address:?} instead of {was:?}; give the services fixed addresses \
                 (`ipv4_address` in the compose file)"
            ));
        }
        let side = format!("tribunal-{}-{name}-net", self.around.run);
        if before.is_some() {
            docker(&["rm", "--force", &side]).await?;
        }
        hold(&self.around, &self.image, &side, &["--network", &format!("container:{id}")])
            .await
            .map_err(words)?;
        let agent = enter(&self.around, name, &side).await.map_err(words)?;
        seen.insert(i, (pid, address));
        Ok(Some(self.ground.keep(agent)))
    }
}

/// The compose command with its project.
struct Compose {
    project: String,
    files: Vec<PathBuf>,
    /// Added to its environment.
    variables: Vec<(String, String)>,
}

impl Compose {
    async fn run(&self, arguments: &[&str]) -> Result<String> {
        let [program, first @ ..] = &command().await?[..] else { bail!("no compose command") };
        let mut command = tokio::process::Command::new(program);
        command.args(first).args(["--project-name", &self.project]);
        for file in &self.files {
            command.arg("--file").arg(file);
        }
        command.args(arguments).envs(self.variables.iter().cloned());
        let shown = format!("{program} {}", arguments.join(" "));
        let out = output(command, &shown, BUILDING).await.map_err(anyhow::Error::msg)?;
        if !out.status.success() {
            let said = String::from_utf8_lossy(&out.stderr);
            bail!("`{shown}` of {} failed: {}", self.files[0].display(), said.trim());
        }
        Ok(String::from_utf8_lossy(&out.stdout).into_owned())
    }

    /// The containers of the services, in their order; those of a scaled service by their numbers.
    async fn containers(&self, services: &[String], wanted: usize) -> Result<Vec<String>> {
        const NUMBER: &str = "{{index .Config.Labels \"com.docker.compose.container-number\"}}";
        let mut all = Vec::new();
        for service in services {
            let listed = self.run(&["ps", "-a", "-q", service]).await?;
            let mut numbered = Vec::new();
            for id in listed.split_whitespace() {
                let number =
                    docker(&["inspect", "--format", NUMBER, id]).await.map_err(anyhow::Error::msg)?;
                numbered.push((number.parse::<u32>().unwrap_or(0), id.to_owned()));
            }
            numbered.sort();
            all.extend(numbered.into_iter().map(|(_, id)| id));
        }
        if all.len() != wanted {
            bail!(
                "the services {} have {} containers, but the test is for {wanted} nodes: name other services, scale \
                 them, or set `nodes`",
                services.join(", "),
                all.len()
            );
        }
        Ok(all)
    }
}

/// `docker compose`, or `docker-compose` where that is older.
async fn command() -> Result<Vec<String>> {
    if docker(&["compose", "version"]).await.is_ok() {
        return Ok(vec!["docker".to_owned(), "compose".to_owned()]);
    }
    match crate::program::find("docker-compose") {
        Some(path) => Ok(vec![path.to_string_lossy().into_owned()]),
        None => {
            bail!(
                "neither `docker compose` nor `docker-compose` is installed (Debian's package docker-compose)"
            )
        }
    }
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
