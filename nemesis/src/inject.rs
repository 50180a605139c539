//! Carries out a schedule against a cluster, observes what it did, and heals.
//!
//! ```text
//! step:  sleep until `at` ─ resolve target ─ inject ─ observe ─ sleep until `until` ─ heal ─ observe ─▶ Receipt
//! ```
//! Each step is a task of its own. What is done to a node holds it: a second such fault that wants
//! the same node picks none and says so. Clocks are held apart from nodes, and link faults add up.
//! Time comes from a [`Timeline`]; this module owns no clock. Each submodule
//! has the kinds of one family.

mod action;
pub(crate) mod clock;
mod custom;
pub(crate) mod damage;
pub(crate) mod disk;
mod exits;
mod healing;
mod holds;
mod io_error;
pub(crate) mod limits;
mod machines;
pub(crate) mod members;
mod message;
pub(crate) mod network;
pub(crate) mod process;
pub(crate) mod promote;
mod restart;
mod retries;
mod role;
mod running;
mod step;
mod surge;
#[cfg(test)]
mod tests;
mod triggered;
pub(crate) mod twin;

pub use holds::Miss;
#[doc(hidden)]
pub use role::aims_at_leader;
pub(crate) use running::Running;
pub use triggered::{Firing, LogFollower, Logs};

use crate::{
    any::{AnyFault, AnyKind, Planned},
    cluster::{Cluster, ClusterError, Cut, Link, LinkShape, LinkStats, NodeName, NodeState, Probe},
    custom::Injector,
    fault::FaultKind,
    grudge::{CLIENTS, majority_connected},
    receipt::{Effect, Receipt},
    roles::{Group, must_serve},
    schedule::{Schedule, Step},
};
use async_trait::async_trait;
use futures_util::future::{join, join_all};
use holds::{Held, Overlaps};
use parking_lot::Mutex;
use sorted::{Map, Set};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use triggered::{Cue, Triggers};

/// The run's clock as the nemesis sees it.
#[async_trait]
pub trait Timeline: Send + Sync {
    /// Nanoseconds since the run began.
    fn now(&self) -> u64;
    /// Returns when [`Timeline::now`] has reached this.
    async fn sleep_until(&self, ns: u64);
}

/// What the nemesis tells the journal, before and after everything it does.
#[derive(Clone, Debug)]
pub struct Notice<K = FaultKind> {
    /// The step's number.
    pub step: usize,
    /// The kind of fault.
    pub kind: K,
    /// `start`, `started`, `stop` or `stopped`.
    pub phase: &'static str,
    /// The fault in words.
    pub fault: String,
    /// Nodes or sides.
    pub on: String,
    /// At `started`, `stop` and `stopped`: what was observed so far, or went wrong.
    pub observed: Option<String>,
}

impl Notice<AnyKind> {
    /// The notice itself, if its fault is built in.
    pub fn built_in(self) -> Option<Notice> {
        let Notice { step, kind, phase, fault, on, observed } = self;
        Some(Notice { step, kind: kind.built_in()?, phase, fault, on, observed })
    }
}

/// Where notices go. Called from several tasks.
pub type Sink<K = FaultKind> = Arc<dyn Fn(Notice<K>) + Send + Sync>;

/// Drives the faults of one run.
#[derive(Clone)]
pub struct Nemesis {
    cluster: Arc<dyn Cluster>,
    /// The nodes that make majorities.
    voters: Vec<NodeName>,
    /// Empty if all nodes are alike.
    roles: Vec<Group>,
    /// Held during a restart that is rolling or changes settings.
    restarting: Arc<tokio::sync::Mutex<()>>,
    timeline: Arc<dyn Timeline>,
    sink: Sink<AnyKind>,
    surge_sender: Option<Arc<dyn crate::SurgeSender>>,
    injector: Option<Arc<dyn Injector>>,
    interrupt: tokio::sync::watch::Receiver<bool>,
    /// Nodes that a fault took down, and that have not answered since it was healed.
    recovering: Arc<Mutex<BTreeSet<NodeName>>>,
    /// Nodes that were killed or lost power.
    crashed: Arc<Mutex<BTreeSet<NodeName>>>,
    /// Nodes that may exit because of a fault on their message, with the end of that fault.
    supervised: Arc<Mutex<BTreeMap<NodeName, u64>>>,
    /// With the step that deviated.
    deviations: Arc<Mutex<BTreeSet<(crate::Deviation, usize)>>>,
    triggers: Triggers,
    retries: Option<Arc<retries::Retries>>,
    base: LinkShape,
    /// Probes of links that nothing was done to yet.
    calm: Arc<Mutex<BTreeMap<Link, Probe>>>,
    held: Arc<Mutex<BTreeMap<(NodeName, Resource), Held>>>,
    overlaps: Arc<Mutex<Overlaps>>,
    links: Arc<tokio::sync::Mutex<BTreeMap<usize, BTreeMap<Link, LinkShape>>>>,
    /// The nodes that are no members at the moment; `None` until a fault has changed that. Locked
    /// while the cluster agrees on a change.
    removed: Arc<tokio::sync::Mutex<Option<BTreeSet<NodeName>>>>,
}

/// What of a node a fault takes hold of, so that no second one interferes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Resource {
    /// The process and what it stands on.
    Node,
    /// The wall clock.
    Clock,
    /// Whether it is a member.
    Membership,
}

const MS: u64 = 1_000_000;

impl Nemesis {
    /// A nemesis for a cluster whose links all have the shape `base` while nothing is done to them.
    pub fn new(cluster: Arc<dyn Cluster>, timeline: Arc<dyn Timeline>, base: LinkShape, sink: Sink) -> Self {
        let built_in = move |notice: Notice<AnyKind>| notice.built_in().into_iter().for_each(&*sink);
        Nemesis::new_any(cluster, timeline, base, Arc::new(built_in))
    }

    /// [`Nemesis::new`] with a sink that also hears of user-defined faults.
    pub fn new_any(
        cluster: Arc<dyn Cluster>,
        timeline: Arc<dyn Timeline>,
        base: LinkShape,
        sink: Sink<AnyKind>,
    ) -> Self {
        let (roles, restarting, injector, recovering, calm, held, links, removed) = Default::default();
        let voters = cluster.nodes().to_vec();
        Nemesis {
            cluster,
            voters,
            roles,
            restarting,
            timeline,
            sink,
            surge_sender: None,
            injector,
            interrupt: tokio::sync::watch::channel(false).1,
            recovering,
            crashed: Arc::default(),
            supervised: Arc::default(),
            deviations: Arc::default(),
            triggers: Triggers::default(),
            retries: None,
            base,
            calm,
            held,
            overlaps: Arc::default(),
            links,
            removed,
        }
    }

    /// Runs user-defined faults through `injector`. Without one, their steps fail.
    #[must_use]
    pub fn with_injector(self, injector: Arc<dyn Injector>) -> Self {
        Nemesis { injector: Some(injector), ..self }
    }

    /// Once `interrupt` is true, faults are still undone, but nothing waits for nodes to recover.
    #[must_use]
    pub fn with_interrupt(self, interrupt: tokio::sync::watch::Receiver<bool>) -> Self {
        Nemesis { interrupt, ..self }
    }

    /// Only these nodes make majorities. Another one is touched by no fault that does not name it.
    #[must_use]
    pub fn among(self, voters: &[NodeName]) -> Self {
        Nemesis { voters: voters.to_vec(), ..self }
    }

    /// Declares the nodes of one role, and whether a majority of them is enough to serve. With roles,
    /// [`Receipt::majority`] says whether every role was left able to serve.
    #[must_use]
    pub fn with_role(mut self, nodes: Vec<NodeName>, quorum: bool) -> Self {
        self.roles.push(Group { nodes, quorum });
        self
    }

    /// Gives every link its base shape. Returns by how much that slowed packets down on average, in
    /// nanoseconds, if a delay is part of it and the cluster has a way to find out.
    ///
    /// # Errors
    /// If the cluster cannot.
    pub async fn prepare(&self) -> Result<Option<u64>, ClusterError> {
        if self.base == LinkShape::default() {
            return Ok(None);
        }
        let links = all_links(self.cluster.nodes());
        let slowed = self.base.delay.ns() > 0;
        let before = if slowed { self.probe(&links).await } else { BTreeMap::new() };
        self.cluster.shape(&self.everywhere(self.base)).await?;
        let after = if slowed { self.probe(&links).await } else { BTreeMap::new() };
        let added =
            after.iter().filter_map(|(l, p)| Some((p.mean_ns - before.get(l)?.mean_ns).max(0) as u64));
        let added: Vec<u64> = added.collect();
        Ok(added.iter().sum::<u64>().checked_div(added.len() as u64))
    }

    fn everywhere(&self, shape: LinkShape) -> Map<Link, LinkShape> {
        all_links(self.cluster.nodes()).into_iter().map(|link| (link, shape)).collect()
    }

    /// What a link does while nothing is done to it.
    fn base_of(&self, link: &Link) -> LinkShape {
        if of_clients(link) { LinkShape::default() } else { self.base }
    }

    /// Carries out the schedule, whose times count from `origin` (nanoseconds of the timeline).
    /// When `stop` is cancelled, faults in force are healed at once and the others never start.
    /// Receipts come in the order of steps; a step that never started has none.
    pub async fn run(&self, schedule: &Schedule, origin: u64, stop: CancellationToken) -> Vec<Receipt> {
        let steps = schedule.steps.iter().map(|step| step.with_fault(step.fault.clone().into())).collect();
        let receipts =
            self.run_any(&Schedule { steps, one_at_a_time: schedule.one_at_a_time }, origin, stop).await;
        receipts
            .into_iter()
            .filter_map(|receipt| receipt.kind.built_in().map(|kind| receipt.with_kind(kind)))
            .collect()
    }

    /// How many of the faults so far have deviated from the plan in this way.
    pub fn deviations(&self, kind: crate::Deviation) -> usize {
        self.deviations.lock().iter().filter(|(deviation, _)| *deviation == kind).count()
    }

    /// [`Nemesis::run`] for a schedule that may have user-defined faults.
    pub async fn run_any(
        &self,
        schedule: &Schedule<AnyFault>,
        origin: u64,
        stop: CancellationToken,
    ) -> Vec<Receipt<AnyKind>> {
        self.probe_calm_links(&schedule.steps).await;
        let _listening = self.listen(&schedule.steps, &stop);
        let supervises = |fault: &AnyFault| matches!(fault, AnyFault::Message(_) | AnyFault::Call(_));
        if !schedule.steps.iter().any(|step| supervises(step.fault.untriggered())) {
            return self.all_steps(schedule, origin, stop).await;
        }
        let done = CancellationToken::new();
        let steps = async {
            let _done = done.drop_guard_ref();
            self.all_steps(schedule, origin, stop.clone()).await
        };
        join(steps, self.restart_supervised(&done, &stop)).await.0
    }

    /// Measures the links before any of these steps slows them down. Healing is compared with that.
    #[doc(hidden)]
    pub async fn probe_calm_links(&self, steps: &[Step<AnyFault>]) {
        if steps.iter().any(|step| step.fault.kind() == FaultKind::Slow) {
            let links = all_links(self.cluster.nodes());
            let calm = self.probe_all(links.iter().collect()).await;
            *self.calm.lock() = calm;
        }
    }

    /// Carries out one step without a trigger, for a caller that decides the times during the run. It has no receipt
    /// if the run was stopped first. Call [`Nemesis::probe_calm_links`] before the first.
    #[doc(hidden)]
    pub async fn run_step(
        &self,
        step: Step<AnyFault>,
        origin: u64,
        stop: CancellationToken,
    ) -> Option<Receipt<AnyKind>> {
        self.steps(vec![step], origin, stop).await.pop()
    }

    async fn all_steps(
        &self,
        schedule: &Schedule<AnyFault>,
        origin: u64,
        stop: CancellationToken,
    ) -> Vec<Receipt<AnyKind>> {
        if schedule.one_at_a_time {
            return self.one_after_the_other(schedule, origin, stop).await;
        }
        let mut tasks = JoinSet::new();
        for queue in triggered::queues(&schedule.steps) {
            let (me, stop) = (self.clone(), stop.clone());
            tasks.spawn(async move { me.steps(queue, origin, stop).await });
        }
        let mut receipts = Vec::new();
        while let Some(ended) = tasks.join_next().await {
            let ended = ended.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
            let is_news = !ended.is_empty();
            receipts.extend(ended);
            if let Some(step) = is_news.then(|| self.plan_retry(&schedule.steps, &receipts)).flatten() {
                let (me, steps, stop) = (self.clone(), schedule.steps.clone(), stop.clone());
                tasks.spawn(async move { me.retry(step, &steps, origin, stop).await.unwrap_or_default() });
            }
        }
        receipts.sort_by_key(|r| r.step);
        receipts
    }

    async fn one_after_the_other(
        &self,
        schedule: &Schedule<AnyFault>,
        origin: u64,
        stop: CancellationToken,
    ) -> Vec<Receipt<AnyKind>> {
        let mut receipts = Vec::new();
        for mut step in schedule.steps.clone() {
            if !self.wait(origin + step.at.ns(), &stop).await {
                break;
            }
            step.delay(Duration::from_nanos(self.timeline.now().saturating_sub(origin + step.at.ns())));
            receipts.extend(self.steps(vec![step], origin, stop.clone()).await);
        }
        receipts
    }

    /// Undoes whatever may still be in force: opens all links, mends disks and clocks, resumes the
    /// paused, starts the dead. Returns what went wrong.
    pub async fn heal_everything(&self) -> Vec<ClusterError> {
        let mut errors = Vec::new();
        let can = |c| self.cluster.supports(c).is_ok();
        use crate::Capability::{Clients, Clock, Cpu, Cut, Disk, Memory, Processes, Twin};
        let touched = !std::mem::take(&mut *self.links.lock().await).is_empty();
        let mut open = Map::new();
        if touched || can(Cut) {
            open = self.everywhere(self.base);
        }
        if can(Clients) {
            open.extend(client_links(self.cluster.nodes()).into_iter().map(|l| (l, LinkShape::default())));
        }
        if !open.is_empty() {
            errors.extend(self.cluster.shape(&open).await.err());
        }
        let held: Vec<(NodeName, Resource)> = self.lock_held().keys().cloned().collect();
        for (node, grip) in held {
            match grip {
                Resource::Clock if can(Clock) => errors.extend(self.cluster.set_clock(&node, 0).await.err()),
                Resource::Node => {
                    if can(Disk) {
                        errors.extend(self.cluster.trouble_disk(&node, Default::default()).await.err());
                    }
                    if can(Twin) {
                        errors.extend(self.cluster.end_twin(&node).await.err());
                    }
                    if can(Cpu) || can(Memory) {
                        errors.extend(self.cluster.limit(&node, Default::default()).await.err());
                    }
                }
                Resource::Clock | Resource::Membership => {}
            }
        }
        for node in self.cluster.nodes() {
            match self.cluster.state(node).await {
                NodeState::Running => {}
                NodeState::Paused => errors.extend(self.cluster.resume(node).await.err()),
                NodeState::Dead(_) if can(Processes) => errors.extend(self.cluster.start(node).await.err()),
                NodeState::Dead(_) => {}
                // It may be alive: nothing is started that could be there twice.
                NodeState::Unknown(why) => {
                    errors.push(ClusterError { what: "look at", node: node.to_string(), why });
                }
            }
            self.cluster.excuse(node, false);
        }
        errors.extend(self.restore_members().await.err());
        self.lock_held().clear();
        errors
    }

    /// Carries out a queue of steps in order. Either all of them have a trigger, or none has.
    async fn steps(
        &self,
        queue: Vec<Step<AnyFault>>,
        origin: u64,
        stop: CancellationToken,
    ) -> Vec<Receipt<AnyKind>> {
        if queue.iter().any(|step| step.fault.is_triggered()) {
            return self.run_queue(queue, origin, stop).await;
        }
        let mut receipts = Vec::new();
        for mut step in queue {
            if !self.wait(origin + step.at.ns(), &stop).await
                || !self.await_handover(&mut step, origin, &stop).await
            {
                break;
            }
            let id = step.id;
            receipts.extend(self.dispatch(step, origin, stop.clone(), Cue::default()).await);
            self.overlaps.lock().delayed.remove(&id);
        }
        receipts
    }

    async fn stats(&self, links: &Set<Link>) -> Map<Link, LinkStats> {
        let mut all = Map::new();
        for link in links {
            all.insert(link.clone(), self.cluster.link_stats(link).await);
        }
        all
    }

    async fn majority(&self) -> bool {
        let down: Set<NodeName> =
            self.lock_held().iter().filter(|(_, h)| h.down).map(|((node, _), _)| node.clone()).collect();
        let cut = self.cut_links().await;
        if self.roles.is_empty() {
            majority_connected(&self.voters, &cut, &down)
        } else {
            must_serve(&self.roles, &cut, &down)
        }
    }

    /// The links that are cut at the moment.
    async fn cut_links(&self) -> Set<Link> {
        let active = self.links.lock().await;
        let cut = |m: &BTreeMap<Link, LinkShape>| -> Vec<Link> {
            m.iter().filter(|(_, s)| s.cut != Cut::Open).map(|(l, _)| l.clone()).collect()
        };
        active.values().flat_map(cut).collect()
    }

    fn tell(&self, run: &Running, phase: &'static str, observed: Option<String>) {
        let r = &run.receipt;
        let fault = if self.cluster.is_simulated() { &run.planned } else { &r.fault };
        let (step, kind, fault, on) = (r.step, r.kind.clone(), fault.clone(), r.on.clone());
        (self.sink)(Notice { step, kind, phase, fault, on, observed });
    }

    fn release(&self, step: usize) {
        self.lock_held().retain(|_, held| held.step != step);
        self.overlaps.lock().actions.retain(|_, acting| *acting != step);
    }

    fn lock_held(&self) -> parking_lot::MutexGuard<'_, BTreeMap<(NodeName, Resource), Held>> {
        self.held.lock()
    }

    /// Sleeps; false if the run was stopped first.
    pub(crate) async fn wait(&self, until: u64, stop: &CancellationToken) -> bool {
        tokio::select! {
            biased;
            () = stop.cancelled() => false,
            () = self.timeline.sleep_until(until) => true,
        }
    }
}

/// Whether a link is one between the clients and a node.
fn of_clients(link: &Link) -> bool {
    &*link.from == CLIENTS || &*link.to == CLIENTS
}

/// Every link between the clients and a node, both ways.
fn client_links(nodes: &[NodeName]) -> Set<Link> {
    let clients = NodeName::from(CLIENTS);
    nodes.iter().flat_map(|node| [Link::new(&clients, node), Link::new(node, &clients)]).collect()
}

/// Every directed link between different nodes.
pub fn all_links(nodes: &[NodeName]) -> Set<Link> {
    nodes.iter().flat_map(|a| nodes.iter().filter(move |b| *b != a).map(move |b| Link::new(a, b))).collect()
}

#[doc(hidden)]
pub use futures_util::future::join_all as all;

/// Something that is under way.
pub type Job<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Runs all jobs at the same time and returns the first error, after all have ended.
async fn all_of(jobs: Vec<Job<'_, Result<(), ClusterError>>>) -> Result<(), ClusterError> {
    join_all(jobs).await.into_iter().collect()
}
