//! Makes a cluster of a project's running containers.

use super::{
    DATA_IS_ITS_OWN,
    guessed_ports::{self, Guess},
    proxies,
};
use crate::{
    Blueprint,
    agents::Agent,
    assembly::{Assembly, Parts},
    disks::{Disks, Folder},
    docker::{
        PROGRAM, Scaffold, clocks,
        containers::{Container, Containers},
        engine::{self, docker},
        enter, hold, inspect,
        lifecycle::Lifecycle,
    },
    firewall::{AgentOpener, Firewall, LinkEnd, Options},
    kubernetes::{relay::Relay, route::Route},
};
use anyhow::{Context, Result, bail, ensure};
use async_trait::async_trait;
use futures_util::future::{join_all, try_join_all};
use nemesis::NodeName;
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    path::PathBuf,
    sync::Arc,
};
use tokio::sync::watch;

/// The nodes of a project that Compose has started.
pub(super) struct Running<'a> {
    /// Their containers.
    pub(super) ids: &'a [String],
    /// The holder of each with its agent, or none at all.
    pub(super) holders: Vec<(String, Arc<Agent>)>,
    pub(super) lifecycles: Vec<Lifecycle>,
    pub(super) guesses: Vec<Guess>,
    pub(super) warnings: Vec<String>,
}

/// Puts a side container into the network of each of the running containers, unless they have holders.
pub(super) async fn assemble(
    mut around: Blueprint,
    ground: &Arc<Scaffold>,
    side: &str,
    Running { ids, holders, lifecycles, guesses, mut warnings }: Running<'_>,
) -> Result<Assembly> {
    let (mut addresses, mut further) = (Vec::new(), BTreeMap::new());
    let (holders, mut agents): (Vec<String>, Vec<Arc<Agent>>) = holders.into_iter().unzip();
    let network_owners = if holders.is_empty() { ids } else { &holders };
    for (id, name) in network_owners.iter().zip(&around.names) {
        let mut all = addresses_of(id, name).await?;
        addresses.push(all.remove(0));
        further.extend((!all.is_empty()).then(|| (name.clone(), all)));
    }
    let doors =
        Side { ground: ground.clone(), image: side.to_owned(), ids: ids.to_vec(), seen: Mutex::default() };
    if holders.is_empty() {
        // Each is awaited, so that none is created after the project has been removed.
        for opened in join_all((0..ids.len()).map(|i| doors.open(&around, i))).await {
            agents.push(opened.map_err(anyhow::Error::msg)?.context("a service does not run")?);
        }
    }
    warnings.extend(guessed_ports::correct(&mut around, &guesses, &agents).await);
    let around = &Arc::new(around);
    let spot =
        |i: usize| LinkEnd { name: around.names[i].clone(), address: addresses[i], agent: agents[i].clone() };
    let spots = Vec::from_iter((0..ids.len()).map(spot));
    let container = |(i, name): (usize, &NodeName)| Container {
        name: name.clone(),
        container: ids[i].clone(),
        create: None,
        log: around.store.node_log(name),
        agent: spots[i].agent.clone(),
    };
    let containers = around.names.iter().enumerate().map(container).collect();
    let mut route = relay(around, side, network_owners).await?;
    let options = Options {
        further,
        needs: Some(&around.needs),
        sources: route.as_ref().map(|route| &route.sources[..]),
    };
    let mut firewall = Firewall::open_for(&around.run, spots, around.client_ports(), options)
        .await
        .map_err(anyhow::Error::msg)?;
    if holders.is_empty() {
        firewall = firewall.with_doors(Box::new((around.clone(), doors)));
    } else if around.tap.is_some() {
        try_join_all(agents.iter().map(|agent| proxies::exempt_last_hop(agent)))
            .await
            .map_err(anyhow::Error::msg)?;
    }
    let members = around.members(&addresses, |_| PathBuf::new())?;
    let fixed = addresses.iter().map(|address| watch::channel(Some(*address)).1).collect();
    let forwarded =
        route.as_mut().map(|route| route.forward(&members, fixed)).transpose().map_err(anyhow::Error::msg)?;
    *ground.route.lock() = route;
    let folder = |_: &NodeName| Folder { backing: PathBuf::new(), mount: None, agent: None };
    let processes = Containers::running(containers).with_lifecycles(lifecycles, warnings);
    Ok(Assembly::new(Parts {
        adapter: around.adapter.clone(),
        members,
        logs: around.names.iter().map(|n| around.store.node_log(n)).collect(),
        processes: Box::new(processes.await.map_err(anyhow::Error::msg)?),
        network: Box::new(firewall.with_tap(around.tap.clone())),
        disks: Disks::new(around.names.iter().map(folder).collect(), Some(DATA_IS_ITS_OWN.to_owned())),
        clocks: clocks(around, ground, side).await?,
        ground: Box::new(ground.clone()),
    })
    .forwarded(forwarded))
}

/// Starts a relay in the networks of these containers, if clients need one.
async fn relay(around: &Blueprint, image: &str, containers: &[String]) -> Result<Option<Route>> {
    let is_needed = match around.compose.relay {
        Some(is_asked) => is_asked,
        None => engine::is_out_of_reach().await.map_err(anyhow::Error::msg)?,
    };
    if !is_needed {
        return Ok(None);
    }
    let mut networks = BTreeSet::new();
    for container in containers {
        networks.extend(
            inspect::container(container).await.map_err(anyhow::Error::msg)?.network.networks.into_keys(),
        );
    }
    let name = format!("tribunal-{}-clients", around.run);
    hold(
        around,
        image,
        &name,
        &["--network", &networks.pop_first().context("the services have no network")?],
    )
    .await?;
    for network in networks {
        docker(&["network", "connect", &network, &name]).await.map_err(anyhow::Error::msg)?;
    }
    let mut command = std::process::Command::new("docker");
    command.args(["exec", "--interactive", &name, PROGRAM]).args(around.agent_arguments()).arg("--relay");
    let relay = Relay::open(command).await.context("cannot open the relay")?;
    Ok(Some(Route::through(relay, addresses_of(&name, &name).await?)))
}

/// A container's address in each of its networks; at least one.
pub(super) async fn addresses_of(id: &str, node: &str) -> Result<Vec<Ipv4Addr>> {
    let container = inspect::container(id).await.map_err(anyhow::Error::msg)?;
    if let Some(address) = container.ipv6_address() {
        bail!("{node} cannot be a node: a partition would leave its IPv6 address {address} connected");
    }
    let all = container.ipv4_addresses();
    ensure!(!all.is_empty(), "{node} cannot be a node: it has no IPv4 address");
    Ok(all)
}

/// Makes side containers.
struct Side {
    ground: Arc<Scaffold>,
    image: String,
    ids: Vec<String>,
    /// The process and the addresses of each service when its side container was made.
    seen: Mutex<BTreeMap<usize, (i32, Vec<Ipv4Addr>)>>,
}

#[async_trait]
impl AgentOpener for (Arc<Blueprint>, Side) {
    async fn open(&self, i: usize) -> Result<Option<Arc<Agent>>, String> {
        self.1.open(&self.0, i).await
    }
}

impl Side {
    async fn open(&self, around: &Blueprint, i: usize) -> Result<Option<Arc<Agent>>, String> {
        let (id, name) = (&self.ids[i], &around.names[i]);
        let pid = inspect::container(id).await?.state.pid;
        let words = |e: anyhow::Error| format!("{e:#}");
        let before = self.seen.lock().get(&i).cloned();
        if pid == 0 || before.as_ref().is_some_and(|(known, _)| *known == pid) {
            return Ok(None);
        }
        let address = addresses_of(id, name).await.map_err(words)?;
        if let Some((_, was)) = before.as_ref().filter(|(_, was)| *was != address) {
            return Err(format!(
                "it came back with the addresses {address:?} instead of {was:?}; give the services fixed addresses \
                 (`ipv4_address` in the compose file)"
            ));
        }
        let side = format!("tribunal-{}-{name}-net", around.run);
        if before.is_some() {
            docker(&["rm", "--force", &side]).await?;
        }
        hold(around, &self.image, &side, &["--network", &format!("container:{id}")]).await.map_err(words)?;
        let agent = enter(around, name, &side).await.map_err(words)?;
        self.seen.lock().insert(i, (pid, address));
        Ok(Some(self.ground.keep(agent)))
    }
}
