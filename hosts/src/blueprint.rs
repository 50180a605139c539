//! What every kind of cluster is prepared from: the system's adapter, the nodes' names, the run's
//! folder, and what the plan will ask for.

use super::{
    agents::Agent,
    clocks::Clocks,
    disks::{Disks, Folder},
};
use crate::{
    FileSystem, HostSpec, Role, SharedDirectory,
    agent::Extension,
    docker::compose,
    file_watch::FileWatch,
    images::{Recorder, Site},
    interrupt::Interrupt,
    machine,
    node_traps::NodeTraps,
    owner::Record,
    sharing::Caller,
    store::Store,
    system::{Node, Peer, System},
};
use anyhow::{Context, Result, bail};
use nemesis::{Capability, NodeName, Tap, Tripwire};
use sorted::{Map, Set};
use std::{
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    process::Command,
    sync::Arc,
};
use tokio::sync::OnceCell;

/// The port of the first of the adapter's addresses; the others follow.
const FIRST_PORT: u16 = 7000;

/// What a cluster is prepared from.
pub struct Blueprint {
    /// How nodes are started and spoken to.
    pub adapter: Arc<dyn System>,
    /// The nodes' names.
    pub names: Vec<NodeName>,
    /// The run's folder.
    pub store: Store,
    /// The run's seed.
    pub seed: u64,
    /// The run's name, which everything carries that it makes.
    pub run: String,
    /// What the test file says of the cluster.
    pub spec: HostSpec,
    /// What the plan asks of the cluster.
    pub needs: Set<Capability>,
    /// The program that can be an agent.
    pub program: PathBuf,
    /// Says that the run exists.
    pub record: Option<Record>,
    roles: Vec<Role>,
    shared: Vec<SharedDirectory>,
    file_system: FileSystem,
    tripwire: Option<Arc<Tripwire>>,
    pub(crate) tap: Option<Arc<Tap>>,
    pub(crate) proxies_peers: bool,
    pub(crate) compose: compose::Options,
    /// The keys in `spec.ports` whose numbers come from a Compose file or an image.
    pub(crate) guessed_ports: Vec<String>,
    pub(crate) site: Option<Arc<Site>>,
    recorder: Option<Arc<Recorder>>,
    pub(crate) interrupt: Interrupt,
    local: OnceCell<Arc<Agent>>,
}

impl Blueprint {
    /// Nothing is made yet.
    #[allow(clippy::too_many_arguments)]
    pub fn new(
        adapter: Arc<dyn System>,
        names: Vec<NodeName>,
        store: Store,
        seed: u64,
        run: String,
        spec: HostSpec,
        needs: Set<Capability>,
        program: PathBuf,
    ) -> Result<Self> {
        let record = Some(Record::write(&run)?);
        let local = OnceCell::new();
        let (roles, tripwire, interrupt) = Default::default();
        Ok(Blueprint {
            adapter,
            names,
            store,
            seed,
            run,
            spec,
            needs,
            program,
            record,
            roles,
            shared: vec![],
            file_system: FileSystem::default(),
            tripwire,
            tap: None,
            compose: compose::Options::default(),
            guessed_ports: vec![],
            proxies_peers: false,
            site: None,
            recorder: None,
            interrupt,
            local,
        })
    }

    /// Gives the nodes roles. `names` must be those of the roles' nodes. With Compose, each role is a service.
    #[must_use]
    pub fn with_roles(mut self, roles: Vec<Role>) -> Self {
        if self.spec.compose.is_some() && !roles.is_empty() {
            self.spec.services = roles.iter().map(|role| role.name.clone()).collect();
        }
        Blueprint { roles, ..self }
    }

    /// Says which nodes use one data directory. Only `process` and `netns` support that.
    #[doc(hidden)]
    #[must_use]
    pub fn with_shared_directories(self, shared: Vec<SharedDirectory>) -> Self {
        Blueprint { shared, ..self }
    }

    /// For each node, the position of the one whose directory it uses.
    pub(crate) fn directory_owners(&self) -> Vec<usize> {
        let owner = |node: &NodeName| {
            let shared = self.shared.iter().find(|it| it.nodes.contains(node))?;
            self.names.iter().position(|name| *name == shared.owner)
        };
        self.names.iter().enumerate().map(|(i, node)| owner(node).unwrap_or(i)).collect()
    }

    /// Reports the nodes' file system calls to `tripwire`. Only `process` and `netns` do that.
    #[must_use]
    pub fn with_tripwire(self, tripwire: Option<Arc<Tripwire>>) -> Self {
        Blueprint { tripwire, ..self }
    }

    /// Reports the messages between nodes to `tap`. Only `process` and Compose do that.
    #[doc(hidden)]
    #[must_use]
    pub fn with_tap(self, tap: Option<Arc<Tap>>) -> Self {
        Blueprint { tap, ..self }
    }

    /// Where connections cannot be trapped, gives nodes the addresses of proxies for those of their own role too.
    #[doc(hidden)]
    #[must_use]
    pub fn with_proxied_peers(self, proxies_peers: bool) -> Self {
        Blueprint { proxies_peers, ..self }
    }

    /// Applies to the project in `spec.compose`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_compose(self, compose: compose::Options) -> Self {
        Blueprint { compose, ..self }
    }

    /// Chooses what a power failure does to directory entries.
    #[must_use]
    pub fn with_file_system(self, file_system: FileSystem) -> Self {
        Blueprint { file_system, ..self }
    }

    /// The request that mounts a disk that can fail for the node of this index.
    pub(crate) fn mount_request(&self, node: usize, folder: PathBuf, at: PathBuf) -> Extension {
        Extension::MountAs { folder, at, model: self.file_system, seed: self.seed ^ ((node as u64) << 48) }
    }

    /// Uses the directories and ports of `site`, and records the nodes. Only `process` does that.
    #[doc(hidden)]
    #[must_use]
    pub fn with_site(self, site: Option<Arc<Site>>, recorder: Option<Arc<Recorder>>) -> Self {
        Blueprint { site, recorder, ..self }
    }

    /// Ends waits for containers and pods once `interrupt` is true.
    #[must_use]
    pub fn with_interrupt(self, interrupt: tokio::sync::watch::Receiver<bool>) -> Self {
        Blueprint { interrupt: Interrupt(Some(interrupt)), ..self }
    }

    /// What provides power failures in place of FUSE, if the plan needs nothing else of the disks.
    pub(crate) fn live_recorder(&self) -> Option<Arc<Recorder>> {
        let suffices =
            self.needs.contains(&Capability::PowerFailure) && !self.needs.contains(&Capability::Disk);
        (suffices && self.site.is_none()).then(|| {
            Arc::new(Recorder::live(self.file_system, self.tripwire.clone(), self.directory_owners()))
        })
    }

    /// One for each node, if the nodes are processes on this machine. A `live` recorder also serves the tripwire.
    pub(crate) fn node_traps(&self, nodes: &[Node], live: Option<Arc<Recorder>>) -> Result<Vec<NodeTraps>> {
        let (is_live, recorder) = (live.is_some(), live.or(self.recorder.clone()));
        let traps_syncs = self.needs_faulty_disks() && !is_live && crate::trap::possible_for_files().is_ok();
        if let Some(recorder) = &recorder {
            // An image has one directory for each node, which stays empty if the node uses that of another.
            let own = |node: &Node| Node { data: node.data.with_file_name(&*node.name), ..node.clone() };
            let nodes = Vec::from_iter(nodes.iter().map(own));
            nodes.iter().try_for_each(|node| std::fs::create_dir_all(&node.data))?;
            recorder.watch(&nodes)?;
        }
        let watch = |node: &Node| {
            let own =
                FileWatch::new(node.name.clone(), &node.data, self.tripwire.clone().filter(|_| !is_live)?);
            let all = own.and_then(|own| nodes.iter().try_fold(own, |watch, other| watch.and(&other.data)));
            Some(all.with_context(|| format!("cannot resolve {}", node.data.display())))
        };
        let watches: Vec<FileWatch> = nodes.iter().filter_map(watch).collect::<Result<_>>()?;
        let traps = |(node, owner): (&Node, usize)| {
            Ok(NodeTraps {
                files: watches.get(owner).map(|watch| watch.for_node(&node.name)),
                faulty_disk: traps_syncs.then(|| nodes[owner].data.clone()),
                recorder: recorder.clone(),
                caller: self
                    .caller(&node.name)
                    .or(is_live.then(|| Caller { node: node.name.clone(), role: None })),
                skips_syncs: self.site.is_some() && self.recorder.is_none(),
                may_trace: !self.needs.contains(&Capability::Clock),
                is_interruptible: Arc::default(),
                refused_io_uring: recorder.as_ref().map(|it| it.refused_io_uring()).unwrap_or_default(),
            })
        };
        nodes.iter().zip(self.directory_owners()).map(traps).collect()
    }

    fn caller(&self, node: &NodeName) -> Option<Caller> {
        let shared = self.shared.iter().find(|it| it.nodes.contains(node))?;
        let role = self.roles.iter().find(|role| role.node_names().contains(node));
        let role = role.filter(|role| (role.nodes as usize) < shared.nodes.len());
        Some(Caller { node: node.clone(), role: role.map(|role| role.name.clone()) })
    }

    fn needs_faulty_disks(&self) -> bool {
        [Capability::Disk, Capability::PowerFailure].iter().any(|need| self.needs.contains(need))
    }

    pub(crate) fn roles(&self) -> &[Role] {
        &self.roles
    }

    pub(crate) fn role_of(&self, i: usize) -> Option<&Role> {
        self.roles.iter().find(|role| role.node_names().contains(&self.names[i]))
    }

    /// The names of a node's ports.
    pub(crate) fn ports_of(&self, i: usize) -> &[&'static str] {
        self.role_of(i).map_or(self.adapter.ports(), |role| &role.ports)
    }

    /// The number that the test gives a port, under `ROLE.PORT` or `PORT`.
    pub(crate) fn given_port(&self, role: Option<&Role>, port: &str) -> Option<u16> {
        let own = role.and_then(|role| self.spec.ports.get(&format!("{}.{port}", role.name)));
        own.or(self.spec.ports.get(port)).copied()
    }

    /// The nodes, on hosts with addresses of their own, so that their ports need not differ.
    ///
    /// # Errors
    /// If the adapter names no ports.
    pub fn members(&self, addresses: &[Ipv4Addr], data: impl Fn(usize) -> PathBuf) -> Result<Vec<Node>> {
        if self.adapter.ports().is_empty() {
            bail!(
                "the adapter `{}` names no ports, so the addresses of its nodes are unknown",
                self.adapter.name()
            );
        }
        let ports = |i: usize| -> Map<&'static str, SocketAddr> {
            self.port_numbers(i).into_iter().map(|(kind, port)| (kind, (addresses[i], port).into())).collect()
        };
        let services = &self.spec.services;
        let host = |i: usize| match self.role_of(i) {
            Some(role) => self.spec.compose.is_some().then(|| role.name.clone()),
            None => services.get(i).filter(|_| services.len() == self.names.len()).cloned(),
        };
        let member = |(i, name): (usize, &NodeName)| Node {
            name: name.clone(),
            host: host(i),
            id: i as u32 + 1,
            ports: ports(i),
            peers: (self.names.iter().enumerate())
                .filter(|(j, _)| *j != i)
                .map(|(j, peer)| Peer {
                    name: peer.clone(),
                    host: host(j),
                    id: j as u32 + 1,
                    address: ports(j).get(self.ports_of(j)[0]).copied().unwrap_or((addresses[j], 0).into()),
                    ports: ports(j),
                })
                .collect(),
            data: data(i),
        };
        Ok(self.names.iter().enumerate().map(member).collect())
    }

    /// The ports of a node that has an address of its own. Those of a compose service may be unknown.
    pub(crate) fn port_numbers(&self, i: usize) -> Vec<(&'static str, u16)> {
        let numbers = self.spec.base_port.unwrap_or(FIRST_PORT)..;
        let role = self.role_of(i);
        let ours = role.is_none() || self.spec.compose.is_none();
        let number = |kind: &str, port| self.given_port(role, kind).or(ours.then_some(port));
        numbers.zip(self.ports_of(i)).filter_map(|(port, kind)| Some((*kind, number(kind, port)?))).collect()
    }

    /// The ports at which clients reach such a node, if the plan wants to cut them off: all but the
    /// peers', if the system is known to have a port for peers alone.
    pub fn client_ports(&self) -> Vec<u16> {
        if !self.needs.contains(&Capability::Clients) {
            return vec![];
        }
        let mut all: Vec<u16> = Vec::new();
        for (_, port) in (0..self.names.len()).flat_map(|i| self.port_numbers(i)) {
            if !all.contains(&port) {
                all.push(port);
            }
        }
        if all.len() > 1 && self.adapter.heeds_peers() { all[1..].to_vec() } else { all }
    }

    /// The arguments of an agent of this run.
    pub fn agent_arguments(&self) -> [&str; 3] {
        ["agent", "--run", &self.run]
    }

    /// The agent beside the controller, started when it is first needed.
    pub async fn local_agent(&self) -> Result<Arc<Agent>> {
        let open = async || {
            let mut command = Command::new(&self.program);
            command.args(self.agent_arguments());
            Ok(Arc::new(Agent::open("the local agent", command).await?))
        };
        self.local.get_or_try_init(open).await.cloned()
    }

    /// The agent beside the controller, if it was started.
    pub fn local_agent_if_any(&self) -> Option<Arc<Agent>> {
        self.local.get().cloned()
    }

    /// Data folders on this machine, with a file system that can fail on top if the plan asks for
    /// one.
    pub async fn local_disks(&self) -> Result<Disks> {
        let faulty = self.needs_faulty_disks();
        // Tried only if it is needed: that mounts something.
        let why_not = if faulty { machine::fuse().err() } else { None };
        let agent = match (faulty && why_not.is_none()) || self.needs.contains(&Capability::Damage) {
            true => Some(self.local_agent().await?),
            false => None,
        };
        let mut folders = Vec::<Folder>::new();
        for name in &self.names {
            let shared = self.shared.iter().find(|it| it.is_assigned && it.nodes.contains(name));
            let name = shared.map_or(name, |it| &it.owner);
            let backing = self
                .site
                .as_ref()
                .map_or_else(|| self.store.data(name), |site| site.directory().join(&**name));
            if let Some(same) = folders.iter().find(|folder| folder.backing == backing) {
                folders.push(same.clone());
                continue;
            }
            std::fs::create_dir_all(&backing)
                .with_context(|| format!("cannot create the directory {}", backing.display()))?;
            let mut folder = Folder { backing, mount: None, agent: agent.clone() };
            if let (true, None, Some(agent)) = (faulty, &why_not, &agent) {
                let at = self.store.file("disks").join(&**name);
                std::fs::create_dir_all(&at)
                    .with_context(|| format!("cannot create the directory {}", at.display()))?;
                let mount = self.mount_request(folders.len(), folder.backing.clone(), at.clone());
                agent.send::<()>(mount).await.map_err(anyhow::Error::msg)?;
                folder.mount = Some(at);
            }
            folders.push(folder);
        }
        Ok(Disks::new(folders, why_not))
    }

    /// Clocks of processes on this machine.
    pub async fn local_clocks(&self) -> Result<Clocks> {
        let nodes = self.names.len();
        let needed = self.needs.contains(&Capability::Clock);
        let agents = match if needed { machine::clocks() } else { Ok(()) } {
            Err(why) => Err(why),
            Ok(()) if needed => {
                let agent = self.local_agent().await?;
                Ok((0..nodes).map(|_| agent.clone()).collect())
            }
            Ok(()) => Err("the clocks were not prepared for faults".to_owned()),
        };
        Ok(Clocks::new(nodes, agents))
    }
}
