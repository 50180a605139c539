//! Follows one node through restarts of its container and replacements of its pod.
//!
//! ```text
//! up ─ container ends ─▶ wait for a running container ─▶ new pod? new address, agent and rules ─▶ new log ─▶ up
//! ```

use super::{
    ephemeral::{Ephemeral, Purpose},
    select::{Chosen, is_candidate},
};
use crate::{
    Blueprint,
    agents::Agent,
    firewall::{Firewall, LinkEnd},
    kubernetes::{Deployment, kubectl::Background, pod::Pod, watch::Watch},
};
use nemesis::Capability;
use parking_lot::Mutex;
use std::{
    collections::BTreeSet,
    fs::OpenOptions,
    io::Write,
    net::Ipv4Addr,
    path::PathBuf,
    sync::Arc,
    time::{Duration, SystemTime},
};
use tokio::sync::watch;

/// Longer than any run.
const FOREVER: Duration = Duration::from_secs(365 * 24 * 3600);

/// One instance of the node's container.
#[derive(Clone)]
pub(super) struct Life {
    pub(super) pod: Pod,
    /// The container's id.
    pub(super) id: String,
    /// The agent among its processes, if the plan needs one.
    pub(super) agent: Option<Arc<Agent>>,
}

/// What Kubernetes has reported of a node.
#[derive(Clone, Default)]
pub(super) struct Seen {
    /// `None` while the node is down.
    pub(super) life: Option<Life>,
    /// How each earlier instance ended.
    pub(super) endings: Vec<String>,
    /// For how long it was down, each time that it came back.
    pub(super) downtimes: Vec<Duration>,
    /// Why it can no longer be followed.
    pub(super) lost: Option<String>,
}

pub(super) struct Follower {
    pub(super) first: Chosen,
    pub(super) seen: watch::Sender<Seen>,
    pub(super) address: watch::Sender<Option<Ipv4Addr>>,
    pub(super) ephemeral: Arc<Ephemeral>,
    pub(super) log: PathBuf,
    watch: Arc<Watch>,
    /// The uids of the pods that any node has had.
    taken: Arc<Mutex<BTreeSet<String>>>,
    needs_firewall: bool,
    needs_processes: bool,
    network: Mutex<Option<Arc<Agent>>>,
    logs: Mutex<Vec<Background>>,
}

impl Follower {
    pub(super) fn all(
        deployment: &Deployment,
        around: &Blueprint,
        chosen: Vec<Chosen>,
        watches: Vec<Arc<Watch>>,
    ) -> Vec<Arc<Follower>> {
        let ephemeral = Arc::new(Ephemeral::new(&deployment.kubectl, &deployment.image, &around.run));
        let taken = Arc::new(Mutex::new(chosen.iter().map(|it| it.pod.uid.clone()).collect()));
        let follower = |(first, watch): (Chosen, Arc<Watch>)| Follower {
            seen: watch::Sender::default(),
            address: watch::Sender::new(Some(first.address)),
            ephemeral: ephemeral.clone(),
            log: around.store.node_log(&first.node),
            first,
            watch,
            taken: Arc::clone(&taken),
            needs_firewall: deployment.needs_firewall(),
            needs_processes: deployment.needs.contains(&Capability::Processes),
            network: Mutex::default(),
            logs: Mutex::default(),
        };
        chosen.into_iter().zip(watches).map(follower).map(Arc::new).collect()
    }

    /// Starts the agents in the node's first pod.
    pub(super) async fn enter(&self) -> Result<(), String> {
        self.open_network(&self.first.pod).await?;
        self.begin_life(self.first.pod.clone(), "--tail=0").await
    }

    /// The node as the firewall knows it, if there is one.
    pub(super) fn link_end(&self) -> Option<LinkEnd> {
        let (agent, address) = (self.network.lock().clone()?, (*self.address.borrow())?);
        Some(LinkEnd { name: self.first.node.clone(), address, agent })
    }

    async fn open_network(&self, pod: &Pod) -> Result<(), String> {
        if self.needs_firewall {
            let agent = self.ephemeral.open(&self.watch, pod, Purpose::Network).await?;
            *self.network.lock() = Some(agent);
        }
        Ok(())
    }

    /// Takes up the log and the processes of the container that runs in `pod`.
    async fn begin_life(&self, pod: Pod, tail: &str) -> Result<(), String> {
        let container = &self.first.container;
        let id = pod.running_id(container).unwrap_or_default().to_owned();
        let failed = |error| format!("cannot write {}: {error}", self.log.display());
        let mut log = OpenOptions::new().create(true).append(true).open(&self.log).map_err(failed)?;
        writeln!(log, "tribunal: following the container {container} of the pod {}", pod.name)
            .map_err(failed)?;
        let arguments = ["logs", "--follow", tail, &pod.name, "--container", container];
        let call = self.ephemeral.kubectl.spawn(&arguments, log.into()).await?;
        self.logs.lock().push(call);
        let agent = match self.needs_processes {
            true => Some(self.ephemeral.open(&self.watch, &pod, Purpose::Processes(container)).await?),
            false => None,
        };
        self.seen.send_modify(|seen| seen.life = Some(Life { pod, id, agent }));
        Ok(())
    }

    /// Follows the node until that fails.
    pub(super) async fn follow(&self, i: usize, firewall: Option<&Firewall>) {
        loop {
            let Some(life) = self.seen.borrow().life.clone() else { return };
            let Some(ending) = self.watch.until(FOREVER, |pods| self.ending(&life, pods)).await else {
                return;
            };
            self.seen.send_modify(|seen| {
                seen.life = None;
                seen.endings.push(ending);
            });
            if let Err(why) = self.come_back(i, firewall, life.pod).await {
                return self.seen.send_modify(|seen| seen.lost = Some(why));
            }
        }
    }

    fn ending(&self, life: &Life, pods: &[Pod]) -> Option<String> {
        const DELETED: &str = "its pod was deleted";
        let Some(pod) = pods.iter().find(|pod| pod.uid == life.pod.uid) else {
            return Some(DELETED.to_owned());
        };
        let container = &self.first.container;
        let how = if pod.is_deleted() { Some(DELETED.to_owned()) } else { pod.ending(container) };
        (pod.running_id(container) != Some(&life.id)).then(|| how.unwrap_or("its container ended".to_owned()))
    }

    async fn come_back(&self, i: usize, firewall: Option<&Firewall>, old: Pod) -> Result<(), String> {
        let (since, container) = (SystemTime::now(), &self.first.container);
        let restarted = |pods: &[Pod]| match pods.iter().find(|pod| pod.uid == old.uid && is_candidate(pod)) {
            Some(pod) => pod.is_running(container).then(|| Some(pod.clone())),
            None => Some(None),
        };
        let (pod, is_new) = match self.watch.until(FOREVER, restarted).await.flatten() {
            Some(pod) => (pod, false),
            None => {
                // Any pod may get the old address.
                self.address.send_replace(None);
                if let Some(firewall) = firewall {
                    firewall.leave(i).await;
                }
                let new = self.watch.until(FOREVER, |pods| self.take_replacement(&old, pods)).await;
                (new.ok_or("its pod was not replaced")?, true)
            }
        };
        self.seen.send_modify(|seen| seen.downtimes.push(since.elapsed().unwrap_or_default()));
        if is_new {
            self.address.send_replace(pod.address());
            self.open_network(&pod).await?;
            if let (Some(firewall), Some(end)) = (firewall, self.link_end()) {
                firewall.arrive(i, &self.ephemeral.run, end).await?;
            }
        }
        self.begin_life(pod, "--tail=-1").await
    }

    /// A running pod of the same controller that no node has had. That of a StatefulSet has the same name.
    fn take_replacement(&self, old: &Pod, pods: &[Pod]) -> Option<Pod> {
        let controller = old.controller()?;
        let replaces = |pod: &&Pod| {
            pod.controller().is_some_and(|other| other["uid"] == controller["uid"])
                && (controller["kind"] != "StatefulSet" || pod.name == old.name)
        };
        let runs = |pod: &&Pod| {
            is_candidate(pod) && pod.is_running(&self.first.container) && pod.address().is_some()
        };
        pods.iter()
            .filter(replaces)
            .filter(runs)
            .find(|pod| self.taken.lock().insert(pod.uid.clone()))
            .cloned()
    }

    /// Ends the agents, which undo their faults. Returns what went wrong.
    pub(super) async fn close(&self) -> Vec<String> {
        let processes = self.seen.borrow().life.as_ref().and_then(|life| life.agent.clone());
        let network = self.network.lock().take();
        let mut left = Vec::new();
        for agent in processes.into_iter().chain(network) {
            left.extend(agent.close().await);
        }
        self.logs.lock().clear();
        left
    }
}
