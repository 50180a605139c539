//! The simulated cluster in the tester's words: the one file of the simulation that knows the
//! bundled cluster from inside.
//!
//! ```text
//! n3, 2 ms ─→ 3, Duration ─→ paxos_kv::sim::World ─→ Answer, Crashed, … ─→ Seen
//! ```
//!
//! No decisions: what is asked is the clients' affair, what is broken that of the faults. At the
//! end stands what a single command costs.

use crate::{scenario::Test, systems::Bundled};
use nemesis::{Cut, DiskStats, DiskTrouble, Link, LinkShape, LinkStats, NodeName, grudge::CLIENTS};
use paxos_kv::{
    bugs::{Hooks, find},
    codec,
    core::{self as paxos, Command, Terms, Timing},
    proto::v1::{self, Reply},
    sim::{self, Cluster, Happened, Loss, World},
};
use std::time::Duration;

pub(crate) use paxos_kv::sim::{Outage, Passing, calm};

/// How long a node that has handed leadership over stays to say so.
const FAREWELL: Duration = Duration::from_millis(50);

/// What is seen of the cluster.
pub(super) enum Seen {
    /// A call was answered.
    Answer(u64, Box<Reply>),
    /// A node is gone; so many records that were not synced are lost with it.
    Crashed(usize, u64),
    /// A timer.
    Timer(u64),
    /// An invariant of the nodes did not hold: which, and what was seen.
    Broken(&'static str, String),
}

/// How a node is ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// Killed.
    Killed,
    /// Without power.
    Power,
    /// Without power in the middle of a write.
    Torn,
}

/// The cluster.
pub(super) struct Simulated {
    world: World,
    nodes: Vec<NodeName>,
}

impl Simulated {
    /// A cluster as the test file wants it; nothing runs yet.
    pub(super) fn new(scenario: &Test, seed: u64, nodes: &[NodeName]) -> Self {
        let c = &Bundled::of(scenario);
        let mut cluster = Cluster::new(seed, nodes.len() as u32, c.protocol);
        cluster.members -= c.learners;
        cluster.timing = Timing {
            heartbeat: c.heartbeat.0,
            lease: c.lease.0,
            election: (c.election.min.0, c.election.max.0),
            ..Timing::default()
        };
        (cluster.snapshot_every, cluster.keep) = (c.snapshot_every, c.keep);
        cluster.eventual = c.replication(nodes.len());
        cluster.groups = c.groups.unwrap_or(1);
        cluster.hooks = Hooks::planted(c.bug.iter().filter_map(|bug| find(bug).ok()));
        let number = |name: &String| nodes.iter().position(|node| **node == **name);
        cluster.lies = c.lies.iter().filter_map(|(n, lie)| Some((number(n)? as u32 + 1, *lie))).collect();
        Simulated { world: World::new(cluster), nodes: nodes.to_vec() }
    }

    /// The number of a node, or of the clients.
    fn end(&self, name: &NodeName) -> u32 {
        if &**name == CLIENTS {
            return sim::CLIENTS;
        }
        self.nodes.iter().position(|node| node == name).map_or(sim::CLIENTS, |at| at as u32 + 1)
    }

    /// Nanoseconds since the beginning.
    pub(super) fn now(&self) -> u64 {
        self.world.now()
    }

    /// How much has happened.
    pub(super) fn events(&self) -> u64 {
        self.world.events()
    }

    /// How many messages and answers were lies.
    pub(super) fn lies_told(&self) -> u64 {
        self.world.lies_told()
    }

    /// How many votes of transactions wait for their end after five more seconds.
    pub(super) fn hanging(&mut self) -> u64 {
        if self.world.cluster().groups == 1 {
            return 0;
        }
        self.world.timer(self.world.now() + 5_000_000_000, u64::MAX);
        while !matches!(self.world.next(), Some(Happened::Timer(u64::MAX)) | None) {}
        let nodes = 1..=self.nodes.len() as u32;
        nodes.filter_map(|node| Some(self.world.status(node)?.open)).max().unwrap_or(0)
    }

    /// Whether a node takes connections.
    pub(super) fn runs(&self, node: usize) -> bool {
        self.world.runs(node as u32 + 1)
    }

    /// Whether a node was stopped in its tracks.
    pub(super) fn is_paused(&self, node: usize) -> bool {
        self.world.is_paused(node as u32 + 1)
    }

    /// Whether a node runs, is not paused, and knows whom to ask.
    pub(super) fn is_ready(&self, node: usize) -> bool {
        let id = node as u32 + 1;
        let roles =
            if id > self.world.cluster().members { &["learner"][..] } else { &["proposer", "replica"] };
        self.world.is_up(id)
            && self.world.status(id).is_some_and(|s| roles.contains(&s.role) || s.leader != 0)
    }

    /// Whether clients and a node hear each other.
    pub(super) fn reaches_clients(&self, node: usize) -> bool {
        let open = |from, to| self.world.link(from, to).cut == sim::Cut::Open;
        open(sim::CLIENTS, node as u32 + 1) && open(node as u32 + 1, sim::CLIENTS)
    }

    /// Who leads, by the nodes' own claims.
    pub(super) fn leader(&self) -> Option<NodeName> {
        self.world.leader().map(|id| self.nodes[id as usize - 1].clone())
    }

    /// Tells `id` back at this time.
    pub(super) fn timer(&mut self, at: u64, id: u64) {
        self.world.timer(at, id);
    }

    /// Asks a node. `None` if the connection is refused.
    pub(super) fn ask(&mut self, node: usize, command: v1::Command) -> Option<u64> {
        let terms = codec::terms_of(&command);
        self.world.call(node as u32 + 1, codec::command_from(command)?, terms)
    }

    /// Starts a node. False if it runs already, or cannot.
    pub(super) fn start(&mut self, node: &NodeName) -> bool {
        self.world.start(self.end(node))
    }

    /// Ends a node: at once, or after some more effects of its (if the power fails, counted from
    /// its next write on), at last after `within`.
    pub(super) fn end_soon(&mut self, node: &NodeName, how: End, effects: u32, within: Duration) {
        let loss = match how {
            End::Killed => Loss::Process,
            End::Power => Loss::Power,
            End::Torn => Loss::Torn,
        };
        match (effects, how) {
            (0, _) => self.world.crash(self.end(node), loss),
            (_, End::Killed) => self.world.crash_after(self.end(node), loss, effects - 1, within),
            _ => self.world.crash_in_write(self.end(node), loss, effects - 1, within),
        }
    }

    /// Stops a node in its tracks.
    pub(super) fn pause(&mut self, node: &NodeName) {
        self.world.pause(self.end(node));
    }

    /// Lets it go on.
    pub(super) fn resume(&mut self, node: &NodeName) {
        self.world.resume(self.end(node));
    }

    /// Sets what a link does. Without a delay it has that of a quiet network.
    pub(super) fn shape(&mut self, link: &Link, shape: &LinkShape) {
        let cluster = self.world.cluster();
        let (from, to) = (self.end(&link.from), self.end(&link.to));
        let clients = from == sim::CLIENTS || to == sim::CLIENTS;
        let (shortest, longest) = if clients { cluster.client_links } else { cluster.links }.delay;
        let more = shape.delay.0;
        let to_be = sim::Link {
            cut: match shape.cut {
                Cut::Open => sim::Cut::Open,
                Cut::Hold => sim::Cut::Hold,
                Cut::Reset => sim::Cut::Drop,
            },
            delay: (shortest + more, longest + more + shape.jitter.0),
            loss: shape.loss,
            duplicate: shape.duplicate,
            hurry: shape.reorder,
        };
        self.world.set_link(from, to, to_be);
    }

    /// What passed a link, in messages instead of bytes.
    pub(super) fn traffic(&self, link: &Link) -> LinkStats {
        let p = self.world.passed(self.end(&link.from), self.end(&link.to));
        LinkStats {
            delivered_bytes: p.sent - p.stopped - p.lost,
            held_bytes: p.stopped,
            lost: p.lost,
            doubled: p.doubled,
            hurried: p.hurried,
            delayed_chunks: p.delayed,
            delayed_ns: p.delay_ns,
            ..LinkStats::default()
        }
    }

    /// What a node asked of its disk.
    pub(super) fn disk_stats(&self, node: &NodeName) -> DiskStats {
        let used = self.world.disk_use(self.end(node));
        DiskStats {
            writes: used.writes,
            syncs: used.syncs,
            delayed_syncs: used.delayed,
            delayed_ns: used.delay_ns,
            errors: used.errors,
            refused_full: 0,
        }
    }

    /// Sets the time of day of a node.
    pub(super) fn set_wall(&mut self, node: &NodeName, offset_ns: i64) {
        self.world.set_wall(self.end(node), offset_ns);
    }

    /// By how many nanoseconds it is off.
    pub(super) fn wall_offset(&self, node: &NodeName) -> i64 {
        self.world.wall_offset(self.end(node))
    }

    /// Sets what goes wrong with a node's disk.
    pub(super) fn trouble_disk(&mut self, node: &NodeName, trouble: DiskTrouble) {
        self.world.set_sync_delay(self.end(node), trouble.sync_delay.0);
        self.world.set_failing(self.end(node), trouble.fail);
    }

    /// Asks a node to hand leadership over, and ends it when it has said so: as on SIGTERM.
    pub(super) fn stop(&mut self, node: &NodeName) {
        let id = self.end(node);
        self.world.hand_over(id);
        self.world.crash_after(id, Loss::Process, u32::MAX, FAREWELL);
    }

    /// Ends a node whose disk is lost.
    pub(super) fn wipe(&mut self, node: &NodeName) {
        self.world.wipe(self.end(node));
    }

    /// Makes a part of what a node that does not run had synced unreadable; returns how many
    /// records.
    pub(super) fn damage(&mut self, node: &NodeName) -> u64 {
        self.world.damage(self.end(node))
    }

    /// Makes that readable again.
    pub(super) fn repair(&mut self, node: &NodeName) {
        self.world.repair(self.end(node));
    }

    /// Whether these are the members of the newest configuration.
    pub(super) fn has_members(&self, members: &[NodeName]) -> bool {
        self.world.members() == members.iter().map(|node| self.end(node)).collect()
    }

    /// Asks the leader to have these nodes as members: its index, and the call. `None` if no node
    /// leads.
    pub(super) fn change_members(&mut self, members: &[NodeName]) -> Option<(usize, u64)> {
        let leader = self.world.leader()?;
        let from = self.world.core(leader)?.configuration();
        let member = |node| (self.end(node), paxos::Member { address: format!("{node}:1"), born: 0 });
        let op = paxos::Op::Reconfigure { from, nodes: members.iter().map(member).collect() };
        let call = self.world.call(leader, Command { client: 0, seq: 0, op }, Terms::default())?;
        Some((leader as usize - 1, call))
    }

    /// What is seen next.
    pub(super) fn next(&mut self) -> Option<Seen> {
        Some(match self.world.next()? {
            Happened::Answer(answer) => Seen::Answer(answer.call, Box::new(codec::reply_to(*answer.reply))),
            Happened::Crashed { node, lost } => Seen::Crashed(node as usize - 1, lost.records),
            Happened::Timer(id) => Seen::Timer(id),
            Happened::Broken(broken) => Seen::Broken(broken.invariant.name(), broken.what),
        })
    }
}

/// A cluster with a leader, if it has one, in which nothing happens. Its links all take `delay`.
fn at_rest(protocol: paxos::Protocol, nodes: u32, delay: Duration, seed: u64) -> World {
    let mut cluster = Cluster::new(seed, nodes, protocol);
    cluster.links = sim::Link::delayed(delay, delay);
    cluster.client_links = sim::Link::delayed(delay / 3, delay / 3);
    (cluster.sync, cluster.drift_ppm) = ((delay / 20, delay / 20), 0);
    let mut world = World::new(cluster);
    for node in 1..=nodes {
        world.start(node);
    }
    rest(&mut world);
    // The first command is like no other.
    write(&mut world, 1, 1);
    rest(&mut world);
    world
}

/// Lets the clock go on until nothing is left of what was asked.
fn rest(world: &mut World) {
    world.timer(world.now() + 3_000_000_000, 0);
    while !matches!(world.next(), Some(Happened::Timer(_)) | None) {}
}

/// Writes by this node, and returns when the client knows that it is done; false if it is not.
fn write(world: &mut World, node: u32, seq: u64) -> bool {
    let (protocol, nodes) = (world.cluster().protocol, world.cluster().nodes);
    let op = paxos::Op::Put { key: "x".into(), value: b"1".as_slice().into() };
    // Who does not trust one node asks all, and believes some.
    let asked = if protocol.trusts() { node..=node } else { 1..=nodes };
    let believed = protocol.liars_at_most(nodes as usize) + 1;
    let calls: Vec<u64> = asked
        .filter_map(|node| world.call(node, Command { client: 1, seq, op: op.clone() }, Terms::default()))
        .collect();
    let (mut done, mut left) = (0, calls.len());
    while done < believed && left > 0 {
        match world.next() {
            Some(Happened::Answer(answer)) if calls.contains(&answer.call) => {
                left -= 1;
                done += usize::from(answer.reply.result.is_ok());
            }
            Some(_) => {}
            None => break,
        }
    }
    done == believed
}

/// One write.
pub(crate) struct Write {
    /// The node that was asked.
    pub(crate) asked: u32,
    /// The node that leads, if one does.
    pub(crate) leader: Option<u32>,
    /// What was sent for it before its client knew that it is done.
    pub(crate) seen: Vec<Passing>,
}

/// Writes once in a cluster in which nothing else happens.
pub(crate) fn one_write(protocol: paxos::Protocol, nodes: u32, delay: Duration) -> Write {
    let mut world = at_rest(protocol, nodes, delay, 1);
    let leader = world.leader();
    let first = leader.unwrap_or(1);
    // Under Fast Paxos the leader need not be asked.
    let asked = if protocol == paxos::Protocol::FastPaxos { first % nodes + 1 } else { first };
    drop(world.passing());
    write(&mut world, asked, 2);
    let (now, mut seen) = (world.now(), world.passing());
    seen.retain(|passing| passing.at.0 < now);
    Write { asked, leader, seen }
}

/// How often the nodes together write to their disks for a command, when commands come one after
/// the other.
pub(crate) fn syncs_a_command(protocol: paxos::Protocol, nodes: u32, delay: Duration) -> f64 {
    const COMMANDS: u64 = 200;
    let mut world = at_rest(protocol, nodes, delay, 1);
    let leader = world.leader().unwrap_or(1);
    let syncs = |world: &World| (1..=nodes).map(|node| world.disk_use(node).syncs).sum::<u64>();
    let before = syncs(&world);
    for i in 0..COMMANDS {
        write(&mut world, leader, 2 + i);
    }
    rest(&mut world);
    (syncs(&world) - before) as f64 / COMMANDS as f64
}

/// How long clients of the others wait when the leader, or any node if none leads, is killed: the
/// median of eleven times.
pub(crate) fn outage(protocol: paxos::Protocol, nodes: u32, delay: Duration) -> Duration {
    let mut all: Vec<u64> = (1..=11)
        .map(|seed| {
            let mut world = at_rest(protocol, nodes, delay, seed);
            let leader = world.leader().unwrap_or(1);
            let killed = world.now();
            world.crash(leader, Loss::Process);
            let mut seq = 2;
            while !write(&mut world, leader % nodes + 1, seq) {
                seq += 1;
            }
            world.now() - killed
        })
        .collect();
    all.sort_unstable();
    Duration::from_nanos(all[all.len() / 2])
}
