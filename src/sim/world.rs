//! The simulated cluster as one more kind of host: put on trial by the same run loop, workers and
//! nemesis as any other, in its own time.
//!
//! ```text
//! every task waits ─▶ go_on ─▶ the next answer, end of a node or timer ─▶ the task that waits for it
//! ```

use super::cluster::{End, Seen, Simulated};
use crate::{
    adapter::{
        Adapter, Node, Session,
        agreed::agreed,
        attempts::{Attempt, Attempts, PAUSE},
    },
    scenario::plan::RunPlan,
    systems::{
        Bundled, Protocol,
        paxos_kv::{
            signed::is_of_one_node,
            words::{self, OPERATIONS, Terms, encode},
        },
    },
    time::{self, sleep, timeout},
};
use anyhow::Result;
use async_trait::async_trait;
use checkers::Op;
use hosts::TestedCluster;
use nemesis::{
    Capability, Cluster, ClusterError, Damage, DiskStats, DiskTrouble, Link, LinkShape, LinkStats, NodeName,
    NodeState, grudge::CLIENTS,
};
use parking_lot::{Mutex, MutexGuard};
use paxos_kv::proto::v1::{Command, Reply, Stamp, command, reply};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rustc_hash::FxHashMap;
use sorted::Map;
use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};
use tokio::sync::oneshot;
use workloads::{Client, Outcome};

/// A node that is to be killed in the middle of a step is killed at last after this.
const WITHIN: Duration = Duration::from_millis(3);
/// The power is to fail when something is being written: it is waited so long for that.
const WITHIN_WRITE: Duration = Duration::from_millis(100);
/// In the middle: after so many effects at most.
const EFFECTS: u32 = 12;
/// A leader that has not answered by then may lead no more: another one is asked to change the
/// members.
const MEMBERS_ANSWER: Duration = Duration::from_millis(300);

/// A simulated cluster on trial. Copies are the same cluster.
#[derive(Clone)]
pub(super) struct World {
    state: Arc<Mutex<State>>,
    members: Arc<[Node]>,
    names: Arc<[NodeName]>,
    seed: u64,
    /// Clients believe the one node that they ask.
    believes_one: bool,
    /// What clients say with each command.
    terms: Terms,
    /// Why some requests are refused that others would serve, if so.
    refuses: Option<&'static str>,
}

struct State {
    cluster: Simulated,
    /// The calls under way, each with the node that was asked.
    calls: BTreeMap<u64, (usize, oneshot::Sender<Box<Reply>>)>,
    sleepers: FxHashMap<u64, oneshot::Sender<()>>,
    next_sleeper: u64,
    /// Who waits for the end of a node, to be told how many records it has lost.
    mourners: Vec<(usize, oneshot::Sender<u64>)>,
    /// How often the tester itself has asked each node, over links that were open or cut.
    knocks: Vec<[u64; 2]>,
    broken: Option<(&'static str, String)>,
}

impl World {
    pub(super) fn new(plan: &RunPlan) -> Self {
        let system = Bundled::of(&plan.scenario);
        let member = |(id, name): (u32, &NodeName)| Node {
            name: name.clone(),
            host: None,
            id,
            ports: Map::new(),
            peers: vec![],
            data: PathBuf::new(),
        };
        let state = State {
            cluster: Simulated::new(&plan.scenario, plan.seed, &plan.nodes),
            calls: BTreeMap::new(),
            sleepers: FxHashMap::default(),
            next_sleeper: 0,
            mourners: Vec::new(),
            knocks: vec![[0; 2]; plan.nodes.len()],
            broken: None,
        };
        World {
            state: Arc::new(Mutex::new(state)),
            members: (1..).zip(&plan.nodes).map(member).collect(),
            names: plan.nodes.clone().into(),
            seed: plan.seed,
            believes_one: system.protocol.trusts(),
            terms: system.terms(),
            refuses: system.refuses_by_design(plan.nodes.len()),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn index(&self, node: &NodeName) -> usize {
        self.names.iter().position(|name| name == node).unwrap_or_default()
    }

    /// Lets time pass until a task has something to do. For when all of them wait: if none is told
    /// anything, they wait for ever.
    pub(super) fn go_on(&self) {
        let state = &mut *self.lock();
        while let Some(seen) = state.cluster.next() {
            let heard = match seen {
                Seen::Timer(id) => state.sleepers.remove(&id).is_some_and(|sleeper| sleeper.send(()).is_ok()),
                Seen::Answer(call, said) => {
                    state.calls.remove(&call).is_some_and(|(_, caller)| caller.send(said).is_ok())
                }
                Seen::Crashed(node, lost) => {
                    let mut heard = false;
                    // Dropped, they tell their callers that the connection broke.
                    state.calls.retain(|_, (asked, caller)| {
                        heard |= *asked == node && !caller.is_closed();
                        *asked != node
                    });
                    for (_, mourner) in state.mourners.extract_if(.., |(of, _)| *of == node) {
                        heard |= mourner.send(lost).is_ok();
                    }
                    heard
                }
                Seen::Broken(name, what) => {
                    state.broken = Some((name, what));
                    false
                }
            };
            if heard {
                return;
            }
        }
    }

    /// How much has happened: messages, ticks, syncs, calls, answers, timers.
    pub(super) fn events(&self) -> u64 {
        self.lock().cluster.events()
    }

    /// How many votes of transactions wait for their end, though nothing was asked or broken for
    /// five seconds.
    pub(super) fn hanging(&self) -> u64 {
        self.lock().cluster.hanging()
    }

    /// How many messages and answers were lies.
    pub(super) fn lies_told(&self) -> u64 {
        self.lock().cluster.lies_told()
    }

    /// The first invariant of the nodes that did not hold: its name, and what was seen.
    pub(super) fn broken(&self) -> Option<(&'static str, String)> {
        self.lock().broken.clone()
    }

    /// Ends a node between any two of its effects. Returns how many records it has lost.
    ///
    /// Which two follows from the seed, the node and the moment, so that it stays the same when
    /// other faults are taken out of the plan.
    async fn end(&self, node: &NodeName, how: End) -> u64 {
        let index = self.index(node);
        let told = {
            let state = &mut *self.lock();
            if !state.cluster.runs(index) {
                return 0;
            }
            let own = self.seed ^ state.cluster.now().rotate_left(20) ^ (index as u64).rotate_left(56);
            let (least, within) = if how == End::Killed { (0, WITHIN) } else { (1, WITHIN_WRITE) };
            let effects = ChaCha8Rng::seed_from_u64(own).random_range(least..=EFFECTS);
            state.cluster.end_soon(node, how, effects, within);
            state.mourn(index)
        };
        told.await.unwrap_or_default()
    }
}

impl State {
    /// Tells when a node has ended.
    fn mourn(&mut self, node: usize) -> oneshot::Receiver<u64> {
        let (tell, told) = oneshot::channel();
        self.mourners.push((node, tell));
        told
    }
}

impl time::World for World {
    fn now(&self) -> u64 {
        self.lock().cluster.now()
    }

    fn at(&self, ns: u64) -> oneshot::Receiver<()> {
        let (tell, told) = oneshot::channel();
        let state = &mut *self.lock();
        if ns <= state.cluster.now() {
            let _ = tell.send(());
            return told;
        }
        state.next_sleeper += 1;
        state.cluster.timer(ns, state.next_sleeper);
        state.sleepers.insert(state.next_sleeper, tell);
        told
    }
}

#[async_trait]
impl Adapter for World {
    fn name(&self) -> &str {
        "simulated"
    }

    fn operations(&self) -> &[&str] {
        OPERATIONS
    }

    fn refuses_by_design(&self) -> Option<&str> {
        self.refuses
    }

    async fn ready(&self, node: &Node) -> Result<(), String> {
        let is_ready = self.lock().cluster.is_ready(node.id as usize - 1);
        if is_ready { Ok(()) } else { Err("it knows of no leader".to_owned()) }
    }

    async fn connect(&self, session: &Session) -> Result<Box<dyn Client>, String> {
        let home = session.home.id as usize - 1;
        if !self.lock().cluster.runs(home) {
            return Err("the connection was refused".to_owned());
        }
        // Requests for a connection are repeated over a network that drops packets.
        while !self.lock().cluster.reaches_clients(home) {
            sleep(Duration::from_millis(20)).await;
        }
        Ok(Box::new(Connection {
            world: self.clone(),
            session: session.clone(),
            at: 0,
            seq: 0,
            seen: Mutex::default(),
        }))
    }
}

/// A client of the simulated cluster.
struct Connection {
    world: World,
    session: Session,
    /// Which of home and the others it asks.
    at: usize,
    seq: u64,
    /// The newest that any node has shown to this client.
    seen: Mutex<Option<Stamp>>,
}

#[async_trait]
impl Client for Connection {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        // 0: no session.
        self.seq += u64::from(self.session.sessions);
        if self.world.terms.roaming {
            self.turn();
        }
        let mut attempts = Attempts::default();
        for attempt in 0..=self.session.retries {
            if attempt > 0 {
                self.turn();
                sleep(PAUSE).await;
            }
            if let Some(outcome) = attempts.note(self.attempt(op).await) {
                return outcome;
            }
        }
        attempts.outcome()
    }
}

impl Connection {
    /// To the next node, for a client that may fail over.
    fn turn(&mut self) {
        self.at = (self.at + 1) % (1 + self.session.others.len());
    }

    async fn attempt(&self, op: &Op) -> Attempt {
        let Session { home, others, members, .. } = &self.session;
        let Some(command) = encode(op, self.session.workload) else {
            return Attempt::Refused(format!("there is no operation `{}`", op.f()));
        };
        if self.world.believes_one || is_of_one_node(&command) {
            let node = if self.at == 0 { home } else { &others[self.at - 1] };
            return self.ask(node, op, command).await;
        }
        let asked = members.iter().map(|node| self.ask(node, op, command.clone()));
        agreed(asked, Protocol::Bft.liars_at_most(members.len()) + 1).await
    }

    async fn ask(&self, node: &Node, op: &Op, command: command::Op) -> Attempt {
        let Session { op_timeout, attempt_timeout, process, .. } = &self.session;
        let (tell, told) = oneshot::channel();
        {
            let (state, index) = (&mut *self.world.lock(), node.id as usize - 1);
            let command = Command {
                client_id: process + 1,
                seq: self.seq,
                op: Some(command),
                deadline_ms: op_timeout.as_millis() as u32,
                level: self.world.terms.level(op),
                style: self.world.terms.style,
                seen: *self.seen.lock(),
                ..Command::default()
            };
            let Some(call) = state.cluster.ask(index, command) else {
                return Attempt::NotTaken(format!("cannot connect to {}", node.name));
            };
            state.calls.insert(call, (index, tell));
        }
        let answer = match attempt_timeout < op_timeout {
            true => timeout(*attempt_timeout, told).await,
            false => Some(told.await),
        };
        match answer {
            Some(Ok(reply)) => {
                self.world.terms.see(&mut self.seen.lock(), &reply);
                words::answer(op, *reply)
            }
            Some(Err(_)) => Attempt::Unclear("the connection broke".to_owned()),
            None => Attempt::Unclear(format!("no answer within {} ms", attempt_timeout.as_millis())),
        }
    }
}

/// What a simulated cluster cannot do, and why.
pub(crate) fn supports(capability: Capability) -> Result<(), String> {
    Err(match capability {
        Capability::Rate => "simulated messages have no size: use delay and jitter",
        Capability::Reset => "simulated nodes have no connections, only messages: use loss",
        Capability::Cpu => "simulated nodes take no time to work: use pause, or slow links",
        Capability::Memory => "simulated nodes take no memory of their own",
        Capability::Promote => "simulated nodes elect their leader by themselves",
        Capability::Twin => {
            "simulated nodes run twice for the whole run or never: `system: {lies: {n1: twin}}`"
        }
        _ => return Ok(()),
    }
    .to_owned())
}

#[async_trait]
impl Cluster for World {
    fn nodes(&self) -> &[NodeName] {
        &self.names
    }

    fn supports(&self, capability: Capability) -> Result<(), String> {
        supports(capability)
    }

    async fn start(&self, node: &NodeName) -> Result<(), ClusterError> {
        // One that refuses to start is dead.
        self.lock().cluster.start(node);
        Ok(())
    }

    async fn kill(&self, node: &NodeName) -> Result<(), ClusterError> {
        self.end(node, End::Killed).await;
        Ok(())
    }

    async fn pause(&self, node: &NodeName) -> Result<(), ClusterError> {
        self.lock().cluster.pause(node);
        Ok(())
    }

    async fn resume(&self, node: &NodeName) -> Result<(), ClusterError> {
        self.lock().cluster.resume(node);
        Ok(())
    }

    async fn stop(&self, node: &NodeName) -> Result<(), ClusterError> {
        let told = {
            let (state, index) = (&mut *self.lock(), self.index(node));
            if !state.cluster.runs(index) {
                return Ok(());
            }
            state.cluster.stop(node);
            state.mourn(index)
        };
        let _ = told.await;
        Ok(())
    }

    async fn shape(&self, links: &Map<Link, LinkShape>) -> Result<(), ClusterError> {
        let state = &mut *self.lock();
        links.iter().for_each(|(link, shape)| state.cluster.shape(link, shape));
        Ok(())
    }

    async fn state(&self, node: &NodeName) -> NodeState {
        let (state, index) = (self.lock(), self.index(node));
        match (state.cluster.runs(index), state.cluster.is_paused(index)) {
            (false, _) => NodeState::Dead("ended".to_owned()),
            (true, true) => NodeState::Paused,
            (true, false) => NodeState::Running,
        }
    }

    async fn link_stats(&self, link: &Link) -> LinkStats {
        let state = self.lock();
        let mut stats = state.cluster.traffic(link);
        let node = if &*link.from == CLIENTS { Some(&link.to) } else { None };
        let node = node.or((&*link.to == CLIENTS).then_some(&link.from));
        if let Some(node) = node {
            let [open, cut] = state.knocks[self.index(node)];
            (stats.delivered_bytes, stats.held_bytes) =
                (stats.delivered_bytes + open, stats.held_bytes + cut);
        }
        stats
    }

    async fn answers(&self, node: &NodeName) -> bool {
        let (state, index) = (&mut *self.lock(), self.index(node));
        let open = state.cluster.reaches_clients(index);
        state.knocks[index][usize::from(!open)] += 1;
        open && state.cluster.is_ready(index)
    }

    fn is_simulated(&self) -> bool {
        true
    }

    async fn leader(&self) -> Option<NodeName> {
        self.lock().cluster.leader()
    }

    async fn power_failure(&self, node: &NodeName, torn: Option<u64>) -> Result<(u64, String), ClusterError> {
        let lost = self.end(node, if torn.is_some() { End::Torn } else { End::Power }).await;
        Ok((lost, format!("{lost} records that were not synced")))
    }

    async fn set_clock(&self, node: &NodeName, offset_ns: i64) -> Result<i64, ClusterError> {
        let state = &mut *self.lock();
        state.cluster.set_wall(node, offset_ns);
        Ok(state.cluster.wall_offset(node))
    }

    async fn read_clock(&self, node: &NodeName) -> Result<i64, ClusterError> {
        Ok(self.lock().cluster.wall_offset(node))
    }

    async fn trouble_disk(&self, node: &NodeName, trouble: DiskTrouble) -> Result<(), ClusterError> {
        self.lock().cluster.trouble_disk(node, trouble);
        Ok(())
    }

    async fn disk_stats(&self, node: &NodeName) -> DiskStats {
        self.lock().cluster.disk_stats(node)
    }

    async fn damage(&self, node: &NodeName, damage: Damage, _: u64) -> Result<String, ClusterError> {
        let state = &mut *self.lock();
        if damage == Damage::Wipe {
            state.cluster.wipe(node);
            return Ok("its disk is lost".to_owned());
        }
        // Records have no bits, and one that is cut off is as unreadable as one that has changed.
        match state.cluster.damage(node) {
            0 => Err(ClusterError {
                what: "damage the data of",
                node: node.to_string(),
                why: "it has written too little".to_owned(),
            }),
            records => Ok(format!("{records} of its records became unreadable")),
        }
    }

    async fn repair(&self, node: &NodeName) -> Result<(), ClusterError> {
        self.lock().cluster.repair(node);
        Ok(())
    }

    async fn set_members(&self, members: &[NodeName], patience: Duration) -> Result<(), ClusterError> {
        let until = self.lock().cluster.now() + patience.as_nanos() as u64;
        let mut why = "no node leads".to_owned();
        while !self.lock().cluster.has_members(members) {
            if self.lock().cluster.now() >= until {
                return Err(ClusterError { what: "change the members to", node: members.join(" "), why });
            }
            let (tell, told) = oneshot::channel();
            let asked = {
                let state = &mut *self.lock();
                let call = state.cluster.change_members(members);
                call.map(|(leader, call)| state.calls.insert(call, (leader, tell))).is_some()
            };
            if asked {
                match timeout(MEMBERS_ANSWER, told).await {
                    Some(Ok(reply)) => match reply.result {
                        Some(reply::Result::Error(error)) => why = error.message,
                        _ => return Ok(()),
                    },
                    Some(Err(_)) | None => why = "the leader did not answer".to_owned(),
                }
            }
            sleep(PAUSE).await;
        }
        Ok(())
    }
}

#[async_trait]
impl TestedCluster for World {
    fn members(&self) -> &[Node] {
        &self.members
    }

    async fn set_up(&self) -> Result<()> {
        for node in self.names.iter() {
            self.start(node).await?;
        }
        Ok(())
    }

    async fn tear_down(&self) -> Vec<String> {
        vec![]
    }

    /// A simulated node ends only if a fault ends it, or its disk fails.
    async fn deaths(&self) -> Vec<String> {
        vec![]
    }

    fn log_tail(&self, _: &Node) -> String {
        String::new()
    }

    fn as_cluster(self: Arc<Self>) -> Arc<dyn Cluster> {
        self
    }
}
