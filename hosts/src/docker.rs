//! `--on docker`: nodes as containers on a network of the run's own.
//!
//! ```text
//! network tribunal-<run> 10.214.K.0/24
//!   container tribunal-<run>-n1-net   holder: address 10.214.K.11, NET_ADMIN, iptables, tc, an agent
//!   container tribunal-<run>-n1       the node, in the holder's network (--network container:…)
//! ```
//! The holder outlives the node: its address and the rules in its network stay while the node is
//! killed and started, and the node's image needs nothing in it.

pub mod compose;
pub mod containers;
pub mod engine;
mod health;
pub mod image;
pub(crate) mod inspect;
mod lifecycle;
pub mod services;
mod timestamps;

use super::{
    Blueprint, Part,
    agents::Agent,
    assembly::{Assembly, Parts},
    clocks::Clocks,
    firewall::{Firewall, LinkEnd},
};
use crate::{
    interrupt::INTERRUPTED,
    kubernetes::route::Route,
    machine,
    owner::{Owner, Record},
};
use anyhow::{Context, Result, bail};
use async_trait::async_trait;
use containers::{Container, Containers, GROUPS};
use engine::docker;
use nemesis::{Capability, NodeName};
use parking_lot::Mutex;
use std::{
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
};
use tokio::task::JoinSet;

/// The first two bytes of the subnets.
const SUBNETS: [u8; 2] = [10, 214];
/// Where a node finds its data.
const DATA: &str = "/data";
/// Where the program is in the image.
pub const PROGRAM: &str = "/usr/bin/tribunal";
/// The label of everything that a run has made: the run's name.
pub const RUN: &str = "tribunal.run";
/// The label that says whose it is; see [`Owner`].
pub const OWNER: &str = "tribunal.owner";

/// Makes the network and the holders; starts no node yet.
///
/// Except with Compose, the engine must be this machine's: clients reach the containers by their addresses, and data
/// folders are mounted from here.
pub async fn prepare(mut around: Blueprint) -> Result<Assembly> {
    engine::answers().await.map_err(|why| anyhow::anyhow!("`--on docker` cannot be used here: {why}"))?;
    let interrupt = around.interrupt.clone();
    let holders = match &around.compose.tribunal_image {
        Some(image) => image.clone(),
        None => interrupt.or_abandon(image::of_program(&around.program)).await.context(INTERRUPTED)??,
    };
    let image = around.spec.image.clone().unwrap_or_else(|| holders.clone());
    let mut project = None;
    if let Some(file) = &around.spec.compose {
        let config = &project.insert(compose::Project::accepted(file, &around).await?).resolved;
        let usual = if around.spec.base_port.is_none() { around.adapter.usual_ports() } else { &[] };
        if around.roles().is_empty() {
            for (port, number) in compose::ports(config, &around.spec.services, around.adapter.ports(), usual)
            {
                around.spec.ports.entry(port).or_insert(number);
            }
        }
        for role in around.roles().to_vec() {
            services::number_ports(&mut around, &role, &compose::listed_ports(config, Some(&role.name)));
        }
    }
    let ground = Arc::new(Scaffold::new(&around.run, around.record.take()));
    let building = async {
        match project {
            Some(project) => compose::build(around, project, &ground, &holders).await,
            None => build(&around, &ground, &holders, &image).await,
        }
    };
    match interrupt.or_abandon(building).await.context(INTERRUPTED).and_then(|built| built) {
        Ok(assembly) => Ok(assembly),
        Err(why) => {
            for trouble in ground.tear_down().await {
                errln!("warning: {trouble}");
            }
            Err(why)
        }
    }
}

fn words(text: anyhow::Result<String, String>) -> Result<String> {
    text.map_err(anyhow::Error::msg)
}

/// The options that label what a run makes.
pub(super) fn labels(run: &str) -> [String; 4] {
    ["--label".to_owned(), format!("{RUN}={run}"), "--label".to_owned(), format!("{OWNER}={}", Owner::this())]
}

async fn build(around: &Blueprint, ground: &Arc<Scaffold>, holders: &str, image: &str) -> Result<Assembly> {
    let network = format!("tribunal-{}", around.run);
    let subnet = claim(&network, &around.run).await?;
    let mut spots = Vec::new();
    for (i, name) in around.names.iter().enumerate() {
        let holder = format!("{network}-{name}-net");
        let address = address(subnet, i);
        hold(around, holders, &holder, &["--network", &network, "--ip", &address.to_string()]).await?;
        let agent = ground.keep(enter(around, name, &holder).await?);
        spots.push(LinkEnd { name: name.clone(), address, agent });
    }
    let firewall = Firewall::open(&around.run, spots.clone(), around.client_ports())
        .await
        .map_err(anyhow::Error::msg)?;
    let disks = around.local_disks().await?;
    if let Some(agent) = around.local_agent_if_any() {
        ground.keep(agent);
    }
    let clocks = clocks(around, ground, holders).await?;
    let addresses: Vec<Ipv4Addr> = spots.iter().map(|s| s.address).collect();
    let members = around.members(&addresses, |_| DATA.into())?;
    let image = |i: usize| around.role_of(i).and_then(|role| role.image.as_deref()).unwrap_or(image);
    let container = |(i, name): (usize, &NodeName)| Container {
        name: name.clone(),
        container: format!("{network}-{name}"),
        create: Some(create(
            around,
            &format!("{network}-{name}-net"),
            &disks.folder(i),
            image(i),
            image(i) == holders,
        )),
        log: around.store.node_log(name),
        agent: spots[i].agent.clone(),
    };
    let containers = around.names.iter().enumerate().map(container).collect();
    Ok(Assembly::new(Parts {
        adapter: around.adapter.clone(),
        members,
        logs: around.names.iter().map(|n| around.store.node_log(n)).collect(),
        processes: Box::new(Containers::new(containers)),
        network: Box::new(firewall),
        disks,
        clocks,
        ground: Box::new(ground.clone()),
    }))
}

/// The options of a node's container, and its image.
fn create(around: &Blueprint, holder: &str, data: &Path, image: &str, ours: bool) -> Vec<String> {
    let mut out = labels(&around.run).to_vec();
    out.extend(["--network".to_owned(), format!("container:{holder}")]);
    out.extend(["--volume".to_owned(), format!("{}:{DATA}", data.display())]);
    // Our own node watches its standard input, which must stay open.
    out.push("--interactive".to_owned());
    if ours {
        // What it writes belongs to the user who runs the tester. A stranger's image knows its own
        // user.
        let (user, group) = (rustix::process::geteuid(), rustix::process::getegid());
        out.extend(["--user".to_owned(), format!("{}:{}", user.as_raw(), group.as_raw())]);
    }
    out.push(image.to_owned());
    out
}

/// Makes the network with the first subnet that is free.
async fn claim(network: &str, run: &str) -> Result<u8> {
    let [a, b] = SUBNETS;
    let labels = labels(run);
    for subnet in 0..=255u8 {
        let range = format!("{a}.{b}.{subnet}.0/24");
        let mut arguments = vec!["network", "create", "--subnet", &range];
        arguments.extend(labels.iter().map(String::as_str));
        arguments.push(network);
        match docker(&arguments).await {
            Ok(_) => return Ok(subnet),
            Err(why) if engine::subnet_is_taken(&why) => {}
            Err(why) => bail!("{why}"),
        }
    }
    bail!("no subnet {a}.{b}.x.0/24 is free; see `tribunal clean`")
}

fn address(subnet: u8, i: usize) -> Ipv4Addr {
    Ipv4Addr::new(SUBNETS[0], SUBNETS[1], subnet, 11 + i as u8)
}

/// Starts a holder.
pub(super) async fn hold(around: &Blueprint, image: &str, name: &str, network: &[&str]) -> Result<()> {
    let labels = labels(&around.run);
    let groups = format!("/sys/fs/cgroup:{GROUPS}:ro");
    let mut arguments =
        vec!["run", "--detach", "--name", name, "--cap-add", "NET_ADMIN", "--volume", &groups];
    arguments.extend(labels.iter().map(String::as_str));
    arguments.extend(network);
    arguments.push(image);
    arguments.extend(around.agent_arguments());
    arguments.push("--hold");
    words(docker(&arguments).await)?;
    Ok(())
}

/// Starts an agent in a holder.
pub(super) async fn enter(around: &Blueprint, name: &NodeName, holder: &str) -> Result<Arc<Agent>> {
    let mut command = Command::new("docker");
    command.args(["exec", "--interactive", holder, PROGRAM]).args(around.agent_arguments());
    Ok(Arc::new(Agent::open(&format!("the agent of {name}"), command).await?))
}

/// Clocks that are set by an agent in a container that sees all processes of the machine.
pub(super) async fn clocks(around: &Blueprint, ground: &Scaffold, image: &str) -> Result<Clocks> {
    let nodes = around.names.len();
    if let Err(why) = machine::clocks_are_known() {
        return Ok(Clocks::new(nodes, Err(why)));
    }
    if !around.needs.contains(&Capability::Clock) {
        return Ok(Clocks::new(nodes, Err("the clocks were not prepared for faults".to_owned())));
    }
    let name = format!("tribunal-{}-clocks", around.run);
    let mut command = Command::new("docker");
    command.args(["run", "--interactive", "--rm", "--name", &name, "--pid", "host", "--network", "none"]);
    command.args(["--cap-add", "SYS_PTRACE", "--security-opt", "apparmor=unconfined"]);
    command.args(["--security-opt", "seccomp=unconfined"]).args(labels(&around.run));
    command.arg(image).args(around.agent_arguments());
    let agent = ground.keep(Arc::new(Agent::open("the agent for clocks", command).await?));
    Ok(Clocks::new(nodes, Ok((0..nodes).map(|_| agent.clone()).collect())))
}

/// What a run has made, removed by its label.
pub(super) struct Scaffold {
    run: String,
    agents: Mutex<Vec<Arc<Agent>>>,
    /// Containers that are no nodes, each with the file for its log.
    pub(super) bystanders: Mutex<Vec<(String, PathBuf)>>,
    /// The link proxies of a Compose project. One that fails returns the reason.
    proxies: Mutex<JoinSet<String>>,
    /// The clients' way to a Compose project, if it is through a relay.
    route: Mutex<Option<Route>>,
    _record: Option<Record>,
}

impl Scaffold {
    pub(super) fn new(run: &str, record: Option<Record>) -> Self {
        Scaffold {
            run: run.to_owned(),
            agents: Mutex::default(),
            bystanders: Mutex::default(),
            proxies: Mutex::default(),
            route: Mutex::default(),
            _record: record,
        }
    }

    /// Keeps an agent until the end.
    pub(super) fn keep(&self, agent: Arc<Agent>) -> Arc<Agent> {
        self.agents.lock().push(agent.clone());
        agent
    }
}

#[async_trait]
impl Part for Arc<Scaffold> {
    async fn collect(&self) -> Vec<String> {
        let mut broken = Vec::from_iter(std::iter::from_fn(|| self.proxies.lock().try_join_next()).flatten());
        if self.route.lock().as_ref().is_some_and(Route::is_broken) {
            broken.push("the stream to the clients' relay broke during the run".to_owned());
        }
        let bystanders = self.bystanders.lock().clone();
        for (container, log) in bystanders {
            containers::save_log(&container, &log).await;
        }
        broken
    }

    async fn tear_down(&self) -> Vec<String> {
        let mut left = self.collect().await;
        self.bystanders.lock().clear();
        *self.route.lock() = None;
        let agents = std::mem::take(&mut *self.agents.lock());
        let mut proxies = std::mem::take(&mut *self.proxies.lock());
        proxies.shutdown().await;
        // The last first: agents in containers end with them anyhow.
        for agent in agents.iter().rev() {
            left.extend(agent.close().await);
        }
        left.extend(remove(&self.run).await);
        left
    }
}

/// Removes all containers, networks, volumes and images of a run (those that a compose file has
/// built). Returns what went wrong.
pub async fn remove(run: &str) -> Vec<String> {
    let mut errors = remove_kind("container", run).await;
    // Compose keeps the container of a hook that has failed, and before 5.6 gives it none of the service's labels.
    errors.extend(remove_labelled("container", &compose::project_label(run)).await);
    for kind in ["network", "volume", "image"] {
        errors.extend(remove_kind(kind, run).await);
    }
    errors
}

async fn remove_kind(kind: &str, run: &str) -> Vec<String> {
    remove_labelled(kind, &format!("{RUN}={run}")).await
}

async fn remove_labelled(kind: &str, label: &str) -> Vec<String> {
    let options: &[&str] = match kind {
        "container" => &["--force", "--volumes"],
        "image" => &["--force"],
        _ => &[],
    };
    loop {
        let ids = match inspect::ids(kind, Some(label)).await {
            Ok(ids) => ids,
            Err(why) => return vec![why],
        };
        // A single `docker rm` would remove them concurrently, and Docker 20.10.24 can deadlock when two
        // containers leave a network at once: https://github.com/moby/moby/issues/46661.
        let mut errors = Vec::new();
        for id in &ids {
            errors.extend(docker(&[&[kind, "rm"], options, &[id]].concat()).await.err());
        }
        // An image can go only after those that are based on it.
        if errors.is_empty() || errors.len() == ids.len() {
            return errors;
        }
    }
}
