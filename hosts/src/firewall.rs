//! Links between nodes with a network of their own: cut by iptables, delayed by tc. IPv4 only.
//!
//! ```text
//! n1→n2   in n2:  iptables -A TRIB-<run> -s n1 -j DROP                   cut at the receiver
//!         in n1:  tc class 1:2 htb rate …  leaf netem delay …            delayed at the sender
//! ```
//!
//! Rules stand in a chain of the run's own; no other rule is ever touched. Clients are cut off at
//! the ports that they use, so that other traffic from the same host (agents, ssh) still passes.

mod moves;
pub mod rules;
pub mod shaping;

use super::{Part, agents::Agent, network::Network};
use crate::agent::Request;
use async_trait::async_trait;
use futures_util::future::join_all;
use nemesis::{
    Capability, Cut, Link, LinkShape, LinkStats, NodeName, Probe, Tap, grudge::CLIENTS, inject::all_links,
};
use parking_lot::RwLock;
use rules::{ANSWERS, Clients, Rules};
use shaping::Shaping;
use sorted::{Map, Set};
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::sync::Mutex;

/// Time between two packets of a probe.
const GAP: Duration = Duration::from_millis(2);
/// Packets of the trains that show over which links trains arrive at all.
const TRIED: u32 = 10;
/// How many of them are sent over a link until one arrives: a machine that stands still for a
/// moment is no firewall.
const TRIES: u32 = 5;
/// How long the last packet of a probe may be on its way, apart from the delay that the link was
/// given.
const STRAGGLERS: Duration = Duration::from_millis(100);

/// A node as its links see it.
#[derive(Clone)]
pub struct LinkEnd {
    /// Its name.
    pub name: NodeName,
    /// The address from which its packets come.
    pub address: Ipv4Addr,
    /// The agent in its network.
    pub agent: Arc<Agent>,
}

/// Puts agents into new networks, where nodes come back in such.
#[async_trait]
pub trait AgentOpener: Send + Sync {
    /// An agent in the network of a node, if that network is a new one.
    async fn open(&self, i: usize) -> Result<Option<Arc<Agent>>, String>;
}

/// The links of a cluster.
///
/// ```text
/// n1→n2           in n2:  iptables -A TRIB-<run> -s n1 -j DROP                   held bytes: the rule's counter
///                         iptables -A TRIB-<run> -s n1 -m statistic … -j DROP    lost packets
///                         iptables -A TRIB-<run> -s n1                           delivered bytes
/// clients→n2      in n2:  iptables -A TRIB-<run> -s controller --dports … -j DROP
/// n2→clients      in n2:  iptables -A TRIB-<run>-C -d controller --sports … -j DROP
/// ```
pub struct Firewall {
    chain: String,
    spots: Vec<LinkEnd>,
    /// Each node's agent and address, which may have changed since `spots`.
    current: Vec<RwLock<LinkEnd>>,
    /// The nodes that have no network at the moment.
    absent: Vec<AtomicBool>,
    /// Held exclusively while a node leaves or arrives.
    moving: tokio::sync::RwLock<()>,
    further: BTreeMap<NodeName, Vec<Ipv4Addr>>,
    doors: Option<Box<dyn AgentOpener>>,
    /// What each node's chain and qdiscs are at the moment.
    states: Vec<Mutex<State>>,
    train: AtomicU64,
    abilities: BTreeMap<Capability, Result<(), String>>,
    /// How each node can tell the clients, if they are to be cut off.
    clients: Vec<Option<Clients>>,
    /// Links over which no train arrived although nothing was done to them: a stranger's firewall
    /// lets none through.
    untrusted: Set<Link>,
    tap: Option<Arc<Tap>>,
}

/// What an environment knows beyond the nodes.
#[derive(Default)]
pub(crate) struct Options<'a> {
    /// The addresses from which clients come.
    pub(crate) sources: Option<&'a [Ipv4Addr]>,
    /// What the plan needs. Nothing else is tried on the nodes' kernels.
    pub(crate) needs: Option<&'a Set<Capability>>,
    /// The other addresses of nodes that are in several networks.
    pub(crate) further: BTreeMap<NodeName, Vec<Ipv4Addr>>,
}

struct State {
    incoming: Map<NodeName, LinkShape>,
    counted: Map<NodeName, LinkStats>,
    shaping: Shaping,
}

impl Firewall {
    /// Makes a chain in each node's network and finds out what the kernels can do.
    ///
    /// Clients are cut off at `client_ports`; if there is none, they are not to be cut off.
    pub async fn open(run: &str, spots: Vec<LinkEnd>, client_ports: Vec<u16>) -> Result<Firewall, String> {
        Firewall::open_for(run, spots, client_ports, Options::default()).await
    }

    /// [`Firewall::open`] with options.
    pub(crate) async fn open_for(
        run: &str,
        spots: Vec<LinkEnd>,
        client_ports: Vec<u16>,
        Options { sources, needs, further }: Options<'_>,
    ) -> Result<Firewall, String> {
        let chain = format!("TRIB-{run}");
        let (mut states, mut clients) = (Vec::new(), Vec::new());
        for spot in &spots {
            make_chain(&spot.agent, "filter", &chain, "INPUT").await?;
            clients.push(match client_ports.is_empty() {
                true => None,
                false => {
                    make_chain(&spot.agent, "filter", &rules::answers(&chain), "OUTPUT").await?;
                    let addresses = sources.map_or_else(|| controllers(spot), |all| Ok(all.to_vec()))?;
                    Some(Clients { addresses, ports: client_ports.clone() })
                }
            });
            // With several networks nothing is shaped, and a node in an internal one has no route to the others.
            let peer = spots.iter().find(|other| other.name != spot.name && further.is_empty());
            let shaping = Shaping::open(run, spot, peer).await?;
            states.push(Mutex::new(State { incoming: Map::new(), counted: Map::new(), shaping }));
        }
        let mut firewall = Firewall {
            chain,
            current: spots.iter().cloned().map(RwLock::new).collect(),
            absent: spots.iter().map(|_| AtomicBool::new(false)).collect(),
            moving: Default::default(),
            spots,
            further,
            doors: None,
            states,
            train: AtomicU64::new(1),
            abilities: BTreeMap::new(),
            clients,
            untrusted: Set::new(),
            tap: None,
        };
        for i in 0..firewall.spots.len() {
            firewall.refresh(i, &mut *firewall.states[i].lock().await).await?;
        }
        firewall.abilities = firewall.find_out(needs).await;
        let names: Vec<NodeName> = firewall.spots.iter().map(|s| s.name.clone()).collect();
        let links = all_links(&names);
        firewall.untrusted = firewall.silent(links).await;
        Ok(firewall)
    }

    /// The links over which no train arrives, though it was tried again and again.
    async fn silent(&self, mut links: Set<Link>) -> Set<Link> {
        for n in 0..TRIES {
            let tried = join_all(links.iter().map(|link| self.send(link, TRIED))).await;
            let arrives = |p: &Option<Probe>| p.is_some_and(|p| p.arrived > 0);
            links = links.into_iter().zip(tried).filter(|(_, p)| !arrives(p)).map(|(l, _)| l).collect();
            if links.is_empty() || n + 1 == TRIES {
                break;
            }
            tokio::time::sleep(STRAGGLERS * n).await;
        }
        links
    }

    /// For nodes that come back in new networks.
    pub fn with_doors(self, doors: Box<dyn AgentOpener>) -> Firewall {
        Firewall { doors: Some(doors), ..self }
    }

    /// For nodes with link proxies in front of them, which report to `tap`.
    pub(crate) fn with_tap(self, tap: Option<Arc<Tap>>) -> Firewall {
        Firewall { tap, ..self }
    }

    /// A node as it is at the moment.
    fn spot(&self, i: usize) -> LinkEnd {
        self.current[i].read().clone()
    }

    /// Tries, at every node, what not every kernel has.
    async fn find_out(&self, needs: Option<&Set<Capability>>) -> BTreeMap<Capability, Result<(), String>> {
        let mut all: BTreeMap<Capability, Result<(), String>> = BTreeMap::new();
        for (spot, state) in self.spots.iter().zip(&self.states) {
            let tried = state.lock().await.shaping.needed_abilities(spot, needs).await;
            for (capability, result) in tried {
                let so_far = all.entry(capability).or_insert(Ok(()));
                if so_far.is_ok() {
                    *so_far = result;
                }
            }
        }
        if let Some(node) = self.further.keys().next() {
            let why = format!("{node} is in several networks, and traffic is shaped in only one");
            all.extend(
                [Capability::Delay, Capability::Rate, Capability::Scramble].map(|it| (it, Err(why.clone()))),
            );
        }
        all
    }

    fn index(&self, name: &NodeName) -> Result<usize, String> {
        self.spots.iter().position(|s| s.name == *name).ok_or_else(|| format!("there is no node {name}"))
    }

    /// Writes a receiver's chain anew.
    ///
    /// The chain is replaced at once (`iptables-restore --noflush`). It forgets its counters then,
    /// so they are read before and added up here.
    async fn refresh(&self, to: usize, state: &mut State) -> Result<(), String> {
        if self.is_absent(to) {
            return Ok(());
        }
        self.count(to, state).await?;
        let peers = (0..self.spots.len()).filter(|i| *i != to && !self.is_absent(*i)).map(|i| self.spot(i));
        let shaped = peers.flat_map(|peer| {
            let shape = state.incoming.get(&peer.name).copied().unwrap_or_default();
            let addresses = self.further.get(&peer.name).into_iter().flatten().copied().chain([peer.address]);
            addresses.map(move |address| (peer.name.clone(), address, shape))
        });
        let shaped = shaped.collect();
        let receiver = self.spot(to);
        // No train has the number 0: this only asks for the port.
        let probe_port = receiver.agent.ask(Request::Expect { train: 0, at: receiver.address }).await?;
        let mut rules = Rules::new(&self.chain, shaped).with_probes(probe_port);
        if let Some(clients) = &self.clients[to] {
            let of = |name: &str| state.incoming.get(name).copied().unwrap_or_default();
            rules = rules.with_clients(clients.clone(), of(CLIENTS), of(ANSWERS));
        }
        receiver.agent.run(&["iptables-restore", "-w", "10", "--noflush"], Some(rules.text())).await?;
        Ok(())
    }

    /// Adds what the chain has counted to what was counted before.
    async fn count(&self, to: usize, state: &mut State) -> Result<(), String> {
        let now = self.read(to).await?;
        for (from, stats) in now {
            rules::add(state.counted.entry(from).or_default(), &stats);
        }
        Ok(())
    }

    /// What a receiver's chain has counted since it was last written.
    async fn read(&self, to: usize) -> Result<Map<NodeName, LinkStats>, String> {
        let mut text = self.list(to, &self.chain).await?;
        if self.clients[to].is_some() {
            text.push_str(&self.list(to, &rules::answers(&self.chain)).await?);
        }
        Ok(rules::counters(&text))
    }

    /// The node whose rules treat a link, and what they call its sender: those for clients all
    /// stand at the node.
    fn place(&self, link: &Link) -> Result<(usize, NodeName), String> {
        match &*link.to {
            CLIENTS => Ok((self.index(&link.from)?, ANSWERS.into())),
            _ => Ok((self.index(&link.to)?, link.from.clone())),
        }
    }

    async fn shape_receiver(&self, to: usize, shapes: Vec<(NodeName, LinkShape)>) -> Result<(), String> {
        let mut state = self.states[to].lock().await;
        let before = state.incoming.clone();
        state.incoming.extend(shapes);
        if rules::of(&before) == rules::of(&state.incoming) {
            return Ok(());
        }
        let refreshed = self.refresh(to, &mut state).await;
        if refreshed.is_err() {
            // What is not in force must be tried again.
            state.incoming = before;
        }
        refreshed
    }
}

#[async_trait]
impl Part for Firewall {
    fn supports(&self, capability: Capability) -> Option<Result<(), String>> {
        match capability {
            Capability::Cut => Some(Ok(())),
            Capability::Clients if self.clients.iter().all(Option::is_some) => Some(Ok(())),
            Capability::Clients => Some(Err("the clients' links were not prepared for faults".to_owned())),
            Capability::Loss
            | Capability::Reset
            | Capability::Delay
            | Capability::Rate
            | Capability::Scramble => Some(self.abilities.get(&capability).cloned().unwrap_or(Ok(()))),
            _ => None,
        }
    }
}

#[async_trait]
impl Network for Firewall {
    async fn shape(&self, links: &Map<Link, LinkShape>) -> Result<(), String> {
        let _still = self.moving.read().await;
        let mut receivers: BTreeMap<usize, Vec<(NodeName, LinkShape)>> = BTreeMap::new();
        let mut senders: BTreeMap<usize, Vec<(usize, LinkShape)>> = BTreeMap::new();
        for (link, shape) in links {
            let (at, sender) = self.place(link)?;
            receivers.entry(at).or_default().push((sender, *shape));
            let (Ok(from), Ok(to)) = (self.index(&link.from), self.index(&link.to)) else { continue };
            senders.entry(from).or_default().push((to, *shape));
        }
        let cuts = receivers.into_iter().map(|(to, shapes)| self.shape_receiver(to, shapes));
        let mut results = join_all(cuts).await;
        for (from, shapes) in senders.into_iter().filter(|(from, _)| !self.is_absent(*from)) {
            let mut state = self.states[from].lock().await;
            for (to, shape) in shapes {
                let (spot, address) = (self.spot(from), self.spot(to).address);
                // One that fails must not leave the others as they were.
                results.push(state.shaping.set(&spot, &self.chain, to, address, shape).await);
            }
        }
        results.into_iter().collect()
    }

    async fn started(&self, i: usize) -> Result<(), String> {
        let Some(doors) = &self.doors else { return Ok(()) };
        let mut state = self.states[i].lock().await;
        let Some(agent) = doors.open(i).await? else { return Ok(()) };
        self.make_chains(i, &agent).await?;
        self.current[i].write().agent = agent;
        self.refresh(i, &mut state).await?;
        let shaped = state.shaping.begin_anew();
        for (to, shape) in shaped {
            state.shaping.set(&self.spot(i), &self.chain, to, self.spot(to).address, shape).await?;
        }
        Ok(())
    }

    fn tap(&self) -> Option<Arc<Tap>> {
        self.tap.clone()
    }

    fn client_addresses(&self) -> Set<Ipv4Addr> {
        self.spots.iter().flat_map(controllers).flatten().collect()
    }

    async fn stats(&self, link: &Link) -> LinkStats {
        let Ok((at, sender)) = self.place(link) else { return LinkStats::default() };
        let state = self.states[at].lock().await;
        let mut stats = state.counted.get(&sender).copied().unwrap_or_default();
        if let Ok(now) = self.read(at).await
            && let Some(more) = now.get(&sender)
        {
            rules::add(&mut stats, more);
        }
        drop(state);
        let (Ok(from), Ok(to)) = (self.index(&link.from), self.index(&link.to)) else { return stats };
        stats.limited = self.states[from].lock().await.shaping.limited(&self.spot(from), to).await;
        stats
    }

    async fn probe(&self, link: &Link, packets: u32) -> Option<Probe> {
        if self.untrusted.contains(link) { None } else { self.send(link, packets).await }
    }
}

impl Firewall {
    /// How many packets have passed the sender's class for a link, if tc shapes it.
    pub(crate) async fn shaped_packets(&self, link: &Link) -> Option<u64> {
        let (from, to) = (self.index(&link.from).ok()?, self.index(&link.to).ok()?);
        self.states[from].lock().await.shaping.sent(&self.spot(from), to).await
    }

    /// How many packets, probes included, the receiver has let in since its chain was last written.
    pub(crate) async fn arrived_packets(&self, link: &Link) -> Option<u64> {
        let listed = self.list(self.index(&link.to).ok()?, &self.chain).await.ok()?;
        Some(rules::arrived_packets(&listed, &link.from))
    }

    async fn list(&self, at: usize, chain: &str) -> Result<String, String> {
        self.spot(at).agent.run(&["iptables", "-w", "10", "-n", "-v", "-x", "-L", chain], None).await
    }

    /// Sends a train over a link.
    async fn send(&self, link: &Link, packets: u32) -> Option<Probe> {
        let (from, to) = (self.index(&link.from).ok()?, self.index(&link.to).ok()?);
        let (sender, receiver) = (self.spot(from), self.spot(to));
        let train = self.train.fetch_add(1, Relaxed);
        let expect = Request::Expect { train, at: receiver.address };
        let to_address = SocketAddr::from((receiver.address, receiver.agent.ask::<u16>(expect).await.ok()?));
        let gap_us = GAP.as_micros() as u64;
        let sent: u32 =
            sender.agent.ask(Request::Probe { to: to_address, train, packets, gap_us }).await.ok()?;
        let shape = self.states[to].lock().await.incoming.get(&link.from).copied().unwrap_or_default();
        if shape.cut == Cut::Open {
            tokio::time::sleep(STRAGGLERS + shape.delay.0 + shape.jitter.0).await;
        } else {
            tokio::time::sleep(STRAGGLERS).await;
        }
        let seen: Probe = receiver.agent.ask(Request::Arrived { train }).await.ok()?;
        Some(Probe { sent, ..seen })
    }
}

/// The addresses from which our own clients may reach a node: the one that this machine uses on the
/// way there, and the one from which the host behind ssh was logged in to.
fn controllers(spot: &LinkEnd) -> Result<Vec<Ipv4Addr>, String> {
    let ours = || {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
        // Nothing is sent: the kernel only looks up the way.
        socket.connect((spot.address, 9))?;
        socket.local_addr()
    };
    let ours =
        ours().map_err(|e| format!("this machine has no way to {} ({}): {e}", spot.name, spot.address))?;
    let login = spot.agent.hello.get("peer").and_then(|p| p.as_str()?.parse().ok());
    let mut all: Vec<Ipv4Addr> = [Some(ours.ip()), login]
        .into_iter()
        .filter_map(|ip| match ip? {
            IpAddr::V4(ip) => Some(ip),
            IpAddr::V6(ip) => ip.to_ipv4_mapped(),
        })
        .collect();
    all.dedup();
    Ok(all)
}

/// Makes a chain of the run's in a network, has one of the kernel's own lead to it, and has it
/// removed in the end.
async fn make_chain(agent: &Agent, table: &str, chain: &str, from: &str) -> Result<(), String> {
    let iptables = ["iptables", "-w", "10", "-t", table];
    for undo in [&["-X", chain][..], &["-F", chain], &["-D", from, "-j", chain]] {
        agent.at_end(&[&iptables, undo].concat()).await?;
    }
    for change in [&["-N", chain][..], &["-I", from, "1", "-j", chain]] {
        agent.run(&[&iptables, change].concat(), None).await?;
    }
    Ok(())
}
