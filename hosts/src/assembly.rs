//! A cluster put together from its parts: processes, links, disks and clocks. What is the same
//! wherever nodes live is here: names and indices, who answers, who leads, in which order parts are
//! set up and torn down.

mod members;
mod power;

use super::{
    Part, TestedCluster, clocks::Clocks, disks::Disks, network::Network, processes::Processes, tail,
};
use crate::{
    processes::{NO_COMMAND, NO_TWINS},
    program::quiet,
    system::{Node, System},
};
use anyhow::Result;
use async_trait::async_trait;
use nemesis::{
    Capability, Cluster, ClusterError, Damage, DiskStats, DiskTrouble, Limits, Link, LinkShape, LinkStats,
    NodeName, NodeState, Probe, Usage,
};
use sorted::Map;
use std::{
    path::{Path, PathBuf},
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

const UNSEEN_SYNCS: &str = "a power failure undid writes of a node that was not calling fsync. If it uses sync(2) or \
    syncfs(2) instead, the loss is not its fault: those count only with `--on process` and `--on netns`";

/// What a cluster is assembled from.
pub struct Parts {
    /// How nodes are started and spoken to.
    pub adapter: Arc<dyn System>,
    /// The nodes.
    pub members: Vec<Node>,
    /// Their logs.
    pub logs: Vec<PathBuf>,
    /// Their processes.
    pub processes: Box<dyn Processes>,
    /// Their links.
    pub network: Box<dyn Network>,
    /// Their data folders.
    pub disks: Disks,
    /// Their wall clocks.
    pub clocks: Clocks,
    /// What must live as long as the cluster, and goes last.
    pub ground: Box<dyn Part>,
}

/// A cluster made of parts.
pub struct Assembly {
    names: Vec<NodeName>,
    /// The nodes as clients reach them, where that is not how they are.
    faces: Option<Vec<Node>>,
    /// The nodes with the addresses that they use, if the tester uses others.
    behind: Option<Vec<Node>>,
    away: members::Away,
    /// Whether a power failure undid writes that a call unknown to the disk may have synced.
    may_miss_syncs: AtomicBool,
    shutdown_crashes: parking_lot::Mutex<std::collections::BTreeSet<(NodeName, &'static str)>>,
    /// The node of each process group that has been started.
    process_groups: parking_lot::Mutex<Map<i32, usize>>,
    /// The tasks that apply the nodes' restart policies.
    supervisors: parking_lot::Mutex<tokio::task::JoinSet<()>>,
    p: Parts,
}

impl Assembly {
    /// Nothing is started yet.
    pub fn new(parts: Parts) -> Self {
        Assembly {
            names: parts.members.iter().map(|m| m.name.clone()).collect(),
            faces: None,
            behind: None,
            away: Default::default(),
            may_miss_syncs: AtomicBool::new(false),
            shutdown_crashes: Default::default(),
            process_groups: Default::default(),
            supervisors: Default::default(),
            p: parts,
        }
    }

    /// Applies the nodes' restart policies from now until the teardown.
    #[doc(hidden)]
    pub fn supervised(self) -> Arc<Self> {
        let shared = Arc::new(self);
        for (i, cluster) in std::iter::repeat_n(shared.clone(), shared.names.len()).enumerate() {
            shared.supervisors.lock().spawn(async move {
                while cluster.p.processes.restart_after_exit(i).await {
                    if let Ok(pid) = cluster.pid(i).await {
                        cluster.p.clocks.started(i, pid);
                    }
                }
            });
        }
        shared
    }

    /// Clients reach the nodes at other addresses than their own, so that they can be cut off.
    pub fn with_faces(self, faces: Vec<Node>) -> Self {
        Assembly { faces: Some(faces), ..self }
    }

    /// The tester reaches the nodes only at these addresses, if any are given. They still listen on their own.
    pub(crate) fn forwarded(mut self, forwarded: Option<Vec<Node>>) -> Self {
        self.behind = forwarded.map(|forwarded| std::mem::replace(&mut self.p.members, forwarded));
        self
    }

    /// The nodes are started with these addresses of their peers, if any are given. The tester uses the real ones.
    pub(crate) fn with_node_views(self, views: Option<Vec<Node>>) -> Self {
        Assembly { behind: views, ..self }
    }

    /// Replaces the part that is torn down last.
    pub(crate) fn on_ground(mut self, ground: Box<dyn Part>) -> Self {
        self.p.ground = ground;
        self
    }

    /// A node as it and its peers know it.
    fn own(&self, i: usize) -> &Node {
        &self.behind.as_ref().unwrap_or(&self.p.members)[i]
    }

    /// The nodes as clients reach them.
    fn faces(&self) -> &[Node] {
        self.faces.as_deref().unwrap_or(&self.p.members)
    }

    fn index(&self, what: &'static str, node: &NodeName) -> Result<usize, ClusterError> {
        let missing =
            || ClusterError { what, node: node.to_string(), why: "there is no such node".to_owned() };
        self.names.iter().position(|n| n == node).ok_or_else(missing)
    }

    fn parts(&self) -> [&dyn Part; 5] {
        [&*self.p.processes, &*self.p.network, &self.p.disks, &self.p.clocks, &*self.p.ground]
    }

    fn command(&self, node: &Node) -> Option<Command> {
        self.p.adapter.command(node).map(|command| self.with_clients(command))
    }

    /// Tells a node where clients connect from, for access lists.
    fn with_clients(&self, mut command: Command) -> Command {
        let clients: Vec<String> =
            self.p.network.client_addresses().iter().map(ToString::to_string).collect();
        command.env("TRIBUNAL_CLIENT_ADDRESSES", clients.join(" "));
        command
    }

    async fn launch(&self, i: usize, command: Option<Command>) -> Result<(), String> {
        self.p.network.starting().await;
        self.p.processes.start(i, command.map(|command| self.with_clients(command))).await?;
        self.p.network.started(i).await?;
        if let Ok(pid) = self.pid(i).await {
            self.process_groups.lock().insert(pid, i);
            self.p.clocks.started(i, pid);
        }
        Ok(())
    }

    async fn pid(&self, i: usize) -> Result<i32, String> {
        self.p.processes.pid(i).await.ok_or_else(|| "it is not running".to_owned())
    }
}

/// Adds what was tried and to whom.
fn on<T>(what: &'static str, node: &NodeName, result: Result<T, String>) -> Result<T, ClusterError> {
    result.map_err(|why| ClusterError { what, node: node.to_string(), why })
}

/// Copies a folder with the owners of its files. Replaces what is there.
async fn copy_folder(from: &Path, to: &Path) -> Result<(), String> {
    let mut copy = Command::new("sh");
    copy.args(["-c", "rm -rf \"$2\" && cp -a \"$1\" \"$2\"", "sh"]).args([from, to]);
    let copied = tokio::task::spawn_blocking(move || quiet(&mut copy)).await;
    copied.map_err(|e| e.to_string())?.map(drop)
}

#[async_trait]
impl Cluster for Assembly {
    fn nodes(&self) -> &[NodeName] {
        &self.names
    }

    fn supports(&self, capability: Capability) -> Result<(), String> {
        if capability == Capability::Processes {
            return Ok(());
        }
        if capability == Capability::Promote {
            let why = || format!("{} does not define how to promote a node", self.p.adapter.name());
            return self.p.adapter.promotes().then_some(()).ok_or_else(why);
        }
        if capability == Capability::Members {
            return self.membership().map(drop);
        }
        let answers = self.parts().into_iter().find_map(|part| part.supports(capability));
        answers.unwrap_or_else(|| {
            Err(match capability {
                Capability::Cpu | Capability::Memory => "CPU and memory limits need `--on docker`".to_owned(),
                Capability::Twin => NO_TWINS.to_owned(),
                _ => "this environment does not support it; `tribunal doctor` shows which do".to_owned(),
            })
        })
    }

    async fn start(&self, node: &NodeName) -> Result<(), ClusterError> {
        let i = self.index("start", node)?;
        if self.is_retired(i) {
            return Ok(());
        }
        on("start", node, self.launch(i, self.p.adapter.command(self.own(i))).await)
    }

    async fn kill(&self, node: &NodeName) -> Result<(), ClusterError> {
        on("kill", node, self.p.processes.kill(self.index("kill", node)?).await)
    }

    async fn stop(&self, node: &NodeName) -> Result<(), ClusterError> {
        let i = self.index("stop", node)?;
        let was_dead = matches!(self.p.processes.state(i).await, NodeState::Dead(_));
        on("stop", node, self.p.processes.stop(i).await)?;
        if !was_dead && let NodeState::Dead(how) = self.p.processes.state(i).await {
            let crash = crate::Ending::parse(&how).fatal_signal().map(|signal| (node.clone(), signal));
            self.shutdown_crashes.lock().extend(crash);
        }
        Ok(())
    }

    async fn pause(&self, node: &NodeName) -> Result<(), ClusterError> {
        on("pause", node, self.p.processes.pause(self.index("pause", node)?).await)
    }

    async fn resume(&self, node: &NodeName) -> Result<(), ClusterError> {
        on("resume", node, self.p.processes.resume(self.index("resume", node)?).await)
    }

    async fn shape(&self, links: &Map<Link, LinkShape>) -> Result<(), ClusterError> {
        let shaped = self.p.network.shape(links).await;
        shaped.map_err(|why| ClusterError { what: "shape", node: "the links".to_owned(), why })
    }

    async fn state(&self, node: &NodeName) -> NodeState {
        match self.index("inspect", node) {
            Ok(i) => self.p.processes.state(i).await,
            Err(e) => NodeState::Unknown(e.why),
        }
    }

    async fn link_stats(&self, link: &Link) -> LinkStats {
        self.p.network.stats(link).await
    }

    async fn answers(&self, node: &NodeName) -> bool {
        let Ok(i) = self.index("ask", node) else { return false };
        crate::system::answers(&*self.p.adapter, &self.faces()[i]).await
    }

    fn is_orchestrated(&self) -> bool {
        self.p.processes.is_orchestrated()
    }

    fn only_connects(&self, node: &NodeName) -> bool {
        self.index("ask", node).is_ok_and(|i| self.p.adapter.only_connects(&self.p.members[i]))
    }

    async fn leader(&self) -> Option<NodeName> {
        crate::system::leader(&self.p.adapter, &self.p.members).await
    }

    async fn promote(&self, node: &NodeName) -> Result<(), ClusterError> {
        let i = self.index("promote", node)?;
        on("promote", node, self.p.adapter.promote(&self.faces()[i]).await)
    }

    async fn set_members(&self, members: &[NodeName], patience: Duration) -> Result<(), ClusterError> {
        let changed = self.change_members(members, patience).await;
        changed.map_err(|why| ClusterError { what: "change the members to", node: members.join(" "), why })
    }

    async fn twin(&self, node: &NodeName, theirs: &[NodeName]) -> Result<(), ClusterError> {
        const WHAT: &str = "run a copy of";
        let i = self.index(WHAT, node)?;
        let theirs: Vec<usize> = theirs.iter().flat_map(|other| self.index(WHAT, other)).collect();
        let member = &self.p.members[i];
        let data = member.data.with_file_name(format!("{node}{}", crate::TWIN_SUFFIX));
        // What is copied must be of one moment, as after a crash.
        on(WHAT, node, self.p.processes.pause(i).await)?;
        let copied = copy_folder(&member.data, &data).await;
        on(WHAT, node, self.p.processes.resume(i).await)?;
        on(WHAT, node, copied)?;
        let command = self.command(&Node { data, ..member.clone() });
        let command = on(WHAT, node, command.ok_or_else(|| NO_COMMAND.to_owned()))?;
        on(WHAT, node, self.p.processes.twin(i, &theirs, command).await)
    }

    async fn end_twin(&self, node: &NodeName) -> Result<(), ClusterError> {
        const WHAT: &str = "end the copy of";
        on(WHAT, node, self.p.processes.end_twin(self.index(WHAT, node)?).await)
    }

    fn excuse(&self, node: &NodeName, excused: bool) {
        if let Ok(i) = self.index("excuse", node) {
            self.p.processes.excuse(i, excused || self.is_retired(i));
        }
    }

    fn tap(&self) -> Option<Arc<nemesis::Tap>> {
        self.p.network.tap()
    }

    fn is_idle(&self, link: &Link) -> bool {
        self.p.network.is_idle(link)
    }

    fn leaks_udp(&self, link: &Link) -> bool {
        self.p.network.leaks_udp(link)
    }

    async fn probe(&self, link: &Link, packets: u32) -> Option<Probe> {
        self.p.network.probe(link, packets).await
    }

    async fn power_failure(&self, node: &NodeName, torn: Option<u64>) -> Result<(u64, String), ClusterError> {
        self.power_failure_of_all(&self.nodes_on_disk_of(node).await, torn).await
    }

    async fn nodes_on_disk_of(&self, node: &NodeName) -> Vec<NodeName> {
        let Ok(i) = self.index("disk", node) else { return vec![node.clone()] };
        self.machine_of(i).await.into_iter().map(|i| self.names[i].clone()).collect()
    }

    async fn power_failure_of_all(
        &self,
        nodes: &[NodeName],
        torn: Option<u64>,
    ) -> Result<(u64, String), ClusterError> {
        const WHAT: &str = "power failure of";
        let all: Vec<usize> = nodes.iter().map(|node| self.index(WHAT, node)).collect::<Result<_, _>>()?;
        on(WHAT, &nodes.join(" ").into(), self.fail_power(&all, torn).await)
    }

    async fn set_clock(&self, node: &NodeName, offset_ns: i64) -> Result<i64, ClusterError> {
        let i = self.index("set the clock of", node)?;
        let pid = self.pid(i).await;
        on("set the clock of", node, self.p.clocks.set(i, pid, offset_ns).await)
    }

    async fn read_clock(&self, node: &NodeName) -> Result<i64, ClusterError> {
        let i = self.index("read the clock of", node)?;
        let pid = on("read the clock of", node, self.pid(i).await)?;
        on("read the clock of", node, self.p.clocks.read(i, pid).await)
    }

    async fn raw_clock_calls(&self, node: &NodeName) -> Result<u64, ClusterError> {
        const WHAT: &str = "watch the clock of";
        let i = self.index(WHAT, node)?;
        let pid = on(WHAT, node, self.pid(i).await)?;
        on(WHAT, node, self.p.clocks.raw_calls(i, pid).await)
    }

    async fn trouble_disk(&self, node: &NodeName, trouble: DiskTrouble) -> Result<(), ClusterError> {
        on("inject a disk fault on", node, self.p.disks.trouble(self.index("disk", node)?, trouble).await)
    }

    async fn disk_stats(&self, node: &NodeName) -> DiskStats {
        match self.index("disk", node) {
            Ok(i) => self.p.disks.total_stats(self.machine_of(i).await).await,
            Err(_) => DiskStats::default(),
        }
    }

    async fn damage(&self, node: &NodeName, damage: Damage, seed: u64) -> Result<String, ClusterError> {
        on("damage the data of", node, self.p.disks.damage(self.index("damage", node)?, damage, seed).await)
    }

    async fn damage_file(
        &self,
        node: &NodeName,
        damage: Damage,
        pattern: &str,
        seed: u64,
    ) -> Result<String, ClusterError> {
        let done =
            self.p.disks.damage_file(self.index("damage", node)?, damage, Some(pattern.to_owned()), seed);
        on("damage the data of", node, done.await)
    }

    async fn repair(&self, node: &NodeName) -> Result<(), ClusterError> {
        on("repair the data of", node, self.p.disks.repair(self.index("repair", node)?).await)
    }

    async fn limit(&self, node: &NodeName, limits: Limits) -> Result<(), ClusterError> {
        on("limit", node, self.p.processes.limit(self.index("limit", node)?, limits).await)
    }

    async fn usage(&self, node: &NodeName) -> Usage {
        match self.index("usage", node) {
            Ok(i) => self.p.processes.usage(i).await,
            Err(_) => Usage::default(),
        }
    }

    async fn ran_out_of_memory(&self, node: &NodeName) -> bool {
        match self.index("usage", node) {
            Ok(i) => self.p.processes.ran_out_of_memory(i).await,
            Err(_) => false,
        }
    }
}

#[async_trait]
impl TestedCluster for Assembly {
    fn members(&self) -> &[Node] {
        self.faces()
    }

    fn uncut(&self) -> &[Node] {
        &self.p.members
    }

    async fn set_up(&self) -> Result<()> {
        for name in &self.names {
            self.start(name).await?;
        }
        Ok(())
    }

    async fn sync_disks(&self) {
        self.p.disks.sync_all().await;
    }

    async fn tear_down(&self) -> Vec<String> {
        self.end_restarts().await;
        let mut left = Vec::new();
        for part in self.parts() {
            left.extend(part.tear_down().await);
        }
        left
    }

    async fn collect(&self) -> Vec<String> {
        futures_util::future::join_all(self.parts().map(Part::collect)).await.concat()
    }

    fn forget_run(&self, exits: usize) {
        self.p.processes.forget_run(exits);
    }

    async fn deaths(&self) -> Vec<String> {
        self.p.processes.deaths().await
    }

    fn exits(&self, skip: usize) -> Vec<crate::Exit> {
        self.p.processes.exits(skip)
    }

    fn death_of(&self, node: &NodeName) -> Option<String> {
        self.p.processes.death_of(node)
    }

    fn is_restarting(&self, node: &NodeName) -> bool {
        self.index("inspect", node).is_ok_and(|i| self.p.processes.is_restarting(i))
    }

    async fn end_restarts(&self) {
        self.p.processes.end_restarts().await;
        self.supervisors.lock().abort_all();
    }

    async fn unhealthy(&self, node: &NodeName) -> Option<crate::Unready> {
        self.p.processes.unhealthy(self.index("inspect", node).ok()?).await
    }

    fn refused_io_uring(&self) -> bool {
        self.p.processes.refused_io_uring()
    }

    fn take_shutdown_crashes(&self) -> Vec<(NodeName, &'static str)> {
        std::mem::take(&mut *self.shutdown_crashes.lock()).into_iter().collect()
    }

    fn warnings(&self) -> Vec<String> {
        let io_uring = Vec::from_iter(self.refused_io_uring().then(|| crate::IO_URING_REFUSED.to_owned()));
        let unseen_syncs = Vec::from_iter(self.may_miss_syncs.load(Relaxed).then(|| UNSEEN_SYNCS.to_owned()));
        let outside = Vec::from_iter(self.p.disks.outside_warning());
        [self.p.processes.warnings(), self.p.network.warnings(), unseen_syncs, outside, io_uring].concat()
    }

    async fn lost_node(&self) -> NodeName {
        self.names[self.p.processes.lost().await].clone()
    }

    fn rollouts(&self) -> Option<&dyn crate::Rollouts> {
        self.p.processes.rollouts()
    }

    async fn delete_pod(&self, node: &NodeName) -> Result<(), String> {
        self.p.processes.delete_pod(self.index("delete", node).map_err(|e| e.why)?).await
    }

    async fn footprints(&self) -> Vec<Option<crate::footprint::Footprint>> {
        self.p.processes.footprints(self.names.len()).await
    }

    async fn fetch_log(&self, node: &Node) {
        if let Ok(i) = self.index("log", &node.name) {
            self.p.processes.fetch_log(i).await;
        }
    }

    fn log_tail(&self, node: &Node) -> String {
        self.index("log", &node.name).map(|i| tail(&self.p.logs[i])).unwrap_or_default()
    }

    fn as_cluster(self: Arc<Self>) -> Arc<dyn Cluster> {
        self
    }
}
