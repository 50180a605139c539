//! The links between nodes on loopback: one TCP proxy for each directed link.
//!
//! ```text
//! n1 ──connects──▶ proxy n1→n2 ──connects──▶ n2        bytes n1→n2 obey the shape of link n1→n2,
//!                                                      bytes n2→n1 on the same connection that of n2→n1
//! ```
//!
//! So a link can be cut one way, on established connections too. Held bytes wait and go on when the
//! link opens. Nothing is lost or reordered within a connection, because TCP would repair it. Over
//! a link that is cut no new connection is accepted: it hangs, as behind a firewall that drops.

mod connection;
mod explicit;
pub(crate) mod remote;
#[cfg(all(test, target_os = "linux"))]
mod transparency;

use crate::{endpoint::Reset, messages::Observer};
use anyhow::{Context, Result};
pub(crate) use connection::splice;
use explicit::PortState;
use nemesis::{Cut, Link, LinkShape, LinkStats, NodeName, Tap, grudge::CLIENTS};
use sorted::Map;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{Ipv4Addr, SocketAddr, SocketAddrV4},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{
    net::{TcpListener, TcpStream, UdpSocket},
    sync::watch,
    task::JoinSet,
};

/// How many connections may wait until a proxy accepts them.
const BACKLOG: i32 = 1024;
/// A connection to our own machine that takes longer meets a queue that is full.
const FULL: Duration = Duration::from_millis(20);

/// What one directed link does, and what passed it.
#[derive(Debug)]
pub struct LinkState {
    shape: watch::Sender<LinkShape>,
    /// Where its connections end instead of at the receiver's own addresses.
    instead: watch::Sender<Map<SocketAddrV4, SocketAddrV4>>,
    delivered: AtomicU64,
    held: AtomicU64,
    resets: AtomicU64,
    delayed_chunks: AtomicU64,
    delayed_ns: AtomicU64,
    /// The receiver has bound a UDP port. Datagrams bypass the proxies.
    udp_receiver: AtomicBool,
    was_cut: AtomicBool,
}

impl LinkState {
    pub(crate) fn new() -> Self {
        LinkState {
            shape: watch::Sender::new(LinkShape::default()),
            instead: watch::Sender::default(),
            delivered: AtomicU64::new(0),
            held: AtomicU64::new(0),
            resets: AtomicU64::new(0),
            delayed_chunks: AtomicU64::new(0),
            delayed_ns: AtomicU64::new(0),
            udp_receiver: AtomicBool::new(false),
            was_cut: AtomicBool::new(false),
        }
    }

    #[cfg(target_os = "linux")]
    pub(crate) fn note_udp_receiver(&self) {
        self.udp_receiver.store(true, Relaxed);
    }

    /// Ends all connections. New ones go to these addresses instead of the receiver's own.
    pub(crate) fn turn(&self, instead: Map<SocketAddrV4, SocketAddrV4>) {
        self.instead.send_replace(instead);
    }

    /// Where a connection to one of the receiver's addresses ends at the moment.
    fn end_of(&self, target: SocketAddr) -> SocketAddr {
        let SocketAddr::V4(own) = target else { return target };
        self.instead.borrow().get(&own).map_or(target, |other| (*other).into())
    }

    /// Whether new connections are kept out at the moment. One that is counts as held.
    #[cfg(target_os = "linux")]
    pub(crate) fn keeps_out(&self) -> bool {
        let cut = self.shape.borrow().cut == Cut::Hold;
        self.held.fetch_add(cut.into(), Relaxed);
        cut
    }

    /// Waits until new connections are kept out, or, if not `out`, let in.
    async fn until(&self, out: bool) {
        // The sender lives in `self`.
        let _ = self.shape.subscribe().wait_for(|shape| (shape.cut == Cut::Hold) == out).await;
    }

    /// Waits while the link holds bytes. Fails if it resets connections.
    async fn passable(&self) -> Result<(), Reset> {
        match self.shape.subscribe().wait_for(|shape| shape.cut != Cut::Hold).await {
            Ok(shape) if shape.cut == Cut::Open => Ok(()),
            _ => Err(Reset),
        }
    }

    fn stats(&self) -> LinkStats {
        LinkStats {
            delivered_bytes: self.delivered.load(Relaxed),
            held_bytes: self.held.load(Relaxed),
            resets: self.resets.load(Relaxed),
            delayed_chunks: self.delayed_chunks.load(Relaxed),
            delayed_ns: self.delayed_ns.load(Relaxed),
            ..LinkStats::default()
        }
    }
}

/// Where one node is led when it connects to the others, by their own addresses.
pub type Detours = Map<SocketAddrV4, Detour>;

/// The way to one address of another node.
#[derive(Clone, Debug)]
pub struct Detour {
    /// The address that the node means.
    pub target: SocketAddrV4,
    /// The proxy in front of it.
    pub proxy: SocketAddrV4,
    /// The link there, and the one back.
    pub links: [Arc<LinkState>; 2],
    /// Whether connections are refused at the moment, because another process of the same node has
    /// them.
    pub closed: Arc<AtomicBool>,
}

/// All proxies of a cluster. Dropping it closes every connection.
#[derive(Debug)]
pub struct Net {
    links: BTreeMap<Link, Arc<LinkState>>,
    /// The proxy of a link in front of each address of its receiver.
    doors: BTreeMap<(Link, SocketAddr), SocketAddr>,
    /// Why nodes do not come by the proxies, if so.
    pub(crate) bypassed: Option<String>,
    pub(crate) tap: Option<Arc<Tap>>,
    /// The ports behind [explicit] proxies.
    ports: BTreeMap<SocketAddr, Arc<PortState>>,
    tasks: JoinSet<()>,
}

impl Net {
    /// Opens the proxies of each link, one in front of each of the receiver's addresses. `seed`
    /// draws jitter and losses.
    pub async fn open(targets: &Map<Link, Vec<SocketAddr>>, seed: u64) -> Result<Net> {
        Net::tapped(targets, seed, None).await
    }

    /// [`Net::open`], with the messages between nodes reported to `tap`.
    pub(crate) async fn tapped(
        targets: &Map<Link, Vec<SocketAddr>>,
        seed: u64,
        tap: Option<Arc<Tap>>,
    ) -> Result<Net> {
        let mut net = Net::without_proxies(targets, tap);
        let mut seed = seed;
        for (link, targets) in targets {
            for &target in targets {
                let door = net.door(link, target, seed).await?;
                net.doors.insert((link.clone(), target), door);
                seed = seed.wrapping_add(1);
            }
        }
        Ok(net)
    }

    fn without_proxies(targets: &Map<Link, Vec<SocketAddr>>, tap: Option<Arc<Tap>>) -> Net {
        let links = targets.keys().map(|link| (link.clone(), Arc::new(LinkState::new()))).collect();
        Net {
            links,
            doors: BTreeMap::new(),
            bypassed: None,
            tap,
            ports: BTreeMap::new(),
            tasks: JoinSet::new(),
        }
    }

    /// [`Net::tapped`] for nodes that are given the proxies' addresses in place of each other's.
    pub(crate) async fn explicit(
        targets: &Map<Link, Vec<SocketAddr>>,
        seed: u64,
        tap: Option<Arc<Tap>>,
    ) -> Result<Net> {
        let mut net = Net::without_proxies(targets, tap);
        for (link, targets) in targets {
            for &target in targets {
                let claim = crate::ports::claim_any()?;
                let address = SocketAddr::from((Ipv4Addr::LOCALHOST, claim.port));
                let datagrams = UdpSocket::bind(address)
                    .await
                    .with_context(|| format!("cannot open a proxy for the link {link}"))?;
                let port =
                    net.ports.entry(target).or_insert_with(|| Arc::new(PortState::new(target))).clone();
                let door = net.new_door(link, target, seed.wrapping_add(net.doors.len() as u64));
                net.tasks.spawn(async move {
                    tokio::join!(door.accept_while_open(claim, port), door.forward_datagrams(datagrams));
                });
                net.doors.insert((link.clone(), target), address);
            }
        }
        net.tasks.extend(net.ports.values().cloned().map(PortState::watch));
        Ok(net)
    }

    /// Opens the explicit proxies of the nodes that have just begun to listen.
    pub(crate) async fn probe_closed_ports(&self) {
        for port in self.ports.values() {
            if !port.is_open() {
                port.probe().await;
            }
        }
    }

    /// A warning about the nodes that were cut off from each other, but never used an explicit proxy between them.
    pub(crate) fn silent_cuts(&self) -> Option<String> {
        let is_silent = |link: &Link| self.is_unused(link) && self.read(link).resets == 0;
        let cut = self.links.iter().filter(|(_, state)| state.was_cut.load(Relaxed)).map(|(link, _)| link);
        let silent = cut.filter(|link| is_silent(link) && is_silent(&Link::new(&link.to, &link.from)));
        let pair = |Link { from, to }: &Link| format!("{} and {}", from.min(to), from.max(to));
        let pairs = Vec::from_iter(BTreeSet::from_iter(silent.map(pair))).join(", ");
        (!self.ports.is_empty() && !pairs.is_empty()).then(|| {
            format!(
                "the cuts between {pairs} do not count: their proxies carried no traffic. Connections cannot be \
                 trapped here, so nodes that learn each other's real addresses stay connected"
            )
        })
    }

    /// Opens a proxy between the clients and one port of a node, and returns where the clients must
    /// connect.
    ///
    /// Clients get such proxies only if the plan cuts them off.
    pub async fn open_for_clients(&mut self, node: &NodeName, port: SocketAddr) -> Result<SocketAddr> {
        let clients = NodeName::from(CLIENTS);
        let there = Link::new(&clients, node);
        for link in [there.clone(), Link::new(node, &clients)] {
            self.links.entry(link).or_insert_with(|| Arc::new(LinkState::new()));
        }
        // Nothing is drawn: these links are cut or open.
        self.door(&there, port, 0).await
    }

    /// Whether clients have links that can be cut.
    pub fn has_clients(&self) -> bool {
        self.links.keys().any(|link| &*link.from == CLIENTS)
    }

    async fn door(&mut self, link: &Link, target: SocketAddr, seed: u64) -> Result<SocketAddr> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
            .await
            .with_context(|| format!("cannot open a proxy for the link {link}"))?;
        let address = listener.local_addr()?;
        self.tasks.spawn(self.new_door(link, target, seed).accept(listener));
        Ok(address)
    }

    fn new_door(&self, link: &Link, target: SocketAddr, seed: u64) -> Door {
        let back = Link::new(&link.to, &link.from);
        Door {
            forth: self.links[link].clone(),
            // A link whose way back is no link of its own (a probe's) is never cut there.
            back: self.links.get(&back).cloned().unwrap_or_else(|| Arc::new(LinkState::new())),
            target,
            seed,
            tap: self.tap.clone().filter(|_| &*link.from != CLIENTS).map(|tap| (tap, link.clone())),
        }
    }

    /// Where the sender of a link must connect to reach this address of its receiver.
    pub fn door_to(&self, link: &Link, target: SocketAddr) -> Option<SocketAddr> {
        self.doors.get(&(link.clone(), target)).copied()
    }

    /// Where a node is led that connects to the others by their own addresses.
    pub fn detours(&self, from: &NodeName) -> Detours {
        let mut detours = Detours::new();
        for ((link, target), door) in self.doors.iter().filter(|((link, _), _)| link.from == *from) {
            if let (SocketAddr::V4(target), SocketAddr::V4(proxy)) = (*target, *door) {
                let links =
                    [link.clone(), Link::new(&link.to, &link.from)].map(|link| self.links[&link].clone());
                let detour = Detour { target, proxy, links, closed: Arc::default() };
                // A program that tries again may find the proxy's address where it had put the
                // node's.
                detours.insert(proxy, detour.clone());
                detours.insert(target, detour);
            }
        }
        detours
    }

    /// Changes what a link does. False if there is no such link.
    pub fn set(&self, link: &Link, shape: LinkShape) -> bool {
        self.links.get(link).is_some_and(|state| {
            state.was_cut.fetch_or(shape.cut != Cut::Open, Relaxed);
            state.shape.send_replace(shape);
            true
        })
    }

    /// Whether the receiver of a link has bound a UDP port.
    pub(crate) fn has_udp_receiver(&self, link: &Link) -> bool {
        self.links.get(link).is_some_and(|state| state.udp_receiver.load(Relaxed))
    }

    /// Whether nothing has been sent along a link yet, and the proxies would have seen it.
    pub(crate) fn is_unused(&self, link: &Link) -> bool {
        let stats = self.read(link);
        self.bypassed.is_none() && stats.delivered_bytes + stats.held_bytes == 0
    }

    /// What passed a link so far.
    pub fn read(&self, link: &Link) -> LinkStats {
        self.links.get(link).map(|state| state.stats()).unwrap_or_default()
    }
}

/// The listening side of one link.
struct Door {
    forth: Arc<LinkState>,
    back: Arc<LinkState>,
    target: SocketAddr,
    seed: u64,
    tap: Option<(Arc<Tap>, Link)>,
}

impl Door {
    /// Carries the connection with this number. Fails if the node cannot be reached.
    fn serve(&self, near: TcpStream, number: u64) -> impl Future<Output = io::Result<()>> + use<> {
        let links = [self.forth.clone(), self.back.clone()];
        let observers = self.tap.as_ref().map(|(tap, link)| Observer::pair(tap, link));
        let observers = observers.map_or([None, None], |pair| pair.map(Some));
        connection::serve(near, self.target, links, self.seed ^ (number << 20), observers)
    }

    async fn accept(self, listener: TcpListener) {
        let mut connections = JoinSet::new();
        let mut count = 0u64;
        let mut ours = Vec::new();
        loop {
            tokio::select! {
                () = self.cut() => ours.extend(self.stay_shut(&listener).await),
                accepted = listener.accept() => match accepted {
                    Ok((_, from)) if ours.contains(&from) => ours.retain(|port| *port != from),
                    Ok((near, _)) => {
                        count += 1;
                        connections.spawn(self.serve(near, count));
                    }
                    // Out of file descriptors: let some be closed.
                    Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
                },
                Some(_) = connections.join_next() => {}
            }
        }
    }
}

impl Door {
    /// Waits until one of the two directions is cut: a new connection needs both, as TCP's
    /// handshake does.
    async fn cut(&self) {
        tokio::select! {
            () = self.forth.until(true) => {}
            () = self.back.until(true) => {}
        }
    }

    /// Keeps new connections out until both directions are open. The queue of the listener is
    /// filled, so that the kernel drops what comes (as Linux does), and the caller tries again
    /// from time to time. Returns from where the queue was filled.
    async fn stay_shut(&self, listener: &TcpListener) -> Vec<SocketAddr> {
        let mut queued = Vec::new();
        if let (true, Ok(here)) = (rustix::net::listen(listener, 0).is_ok(), listener.local_addr()) {
            while let Ok(Ok(stream)) = tokio::time::timeout(FULL, TcpStream::connect(here)).await {
                queued.push(stream);
            }
        }
        // One may be cut while the other opens.
        while self.forth.shape.borrow().cut == Cut::Hold || self.back.shape.borrow().cut == Cut::Hold {
            self.forth.until(false).await;
            self.back.until(false).await;
        }
        let _ = rustix::net::listen(listener, BACKLOG);
        queued.iter().filter_map(|stream| stream.local_addr().ok()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nemesis::{NodeName, Span};
    use std::{io::ErrorKind, time::Instant};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    struct Rig {
        net: Net,
        node: TcpListener,
        door: SocketAddr,
        near: TcpStream,
        far: TcpStream,
        forth: Link,
        back: Link,
    }

    async fn rig() -> Rig {
        let (a, b) = (NodeName::from("n1"), NodeName::from("n2"));
        let (forth, back) = (Link::new(&a, &b), Link::new(&b, &a));
        let node = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = node.local_addr().unwrap();
        let net = Net::open(&[(forth.clone(), vec![address]), (back.clone(), vec![address])].into(), 1)
            .await
            .unwrap();
        let door = net.door_to(&forth, address).unwrap();
        let near = TcpStream::connect(door).await.unwrap();
        let (far, _) = node.accept().await.unwrap();
        Rig { net, node, door, near, far, forth, back }
    }

    async fn hears(stream: &mut TcpStream, within_ms: u64) -> Option<u8> {
        let read = tokio::time::timeout(Duration::from_millis(within_ms), stream.read_u8()).await;
        read.ok().and_then(Result::ok)
    }

    fn cut(cut: Cut) -> LinkShape {
        LinkShape { cut, ..LinkShape::default() }
    }

    #[tokio::test]
    async fn a_cut_holds_one_direction_of_an_established_connection_and_then_lets_go() {
        let mut r = rig().await;
        r.near.write_u8(1).await.unwrap();
        assert_eq!(hears(&mut r.far, 5000).await, Some(1));
        r.net.set(&r.forth, cut(Cut::Hold));
        r.near.write_u8(2).await.unwrap();
        r.far.write_u8(3).await.unwrap();
        assert_eq!(hears(&mut r.near, 5000).await, Some(3), "the way back is open");
        assert_eq!(hears(&mut r.far, 200).await, None, "the way forth is cut");
        assert_eq!(r.net.read(&r.forth).held_bytes, 1);
        assert_eq!(r.net.read(&r.forth).delivered_bytes, 1);
        r.net.set(&r.forth, LinkShape::default());
        assert_eq!(hears(&mut r.far, 5000).await, Some(2), "held, not lost");
    }

    #[tokio::test]
    async fn a_reset_ends_established_connections_and_refuses_new_ones() {
        let mut r = rig().await;
        r.net.set(&r.forth, cut(Cut::Reset));
        for end in [&mut r.near, &mut r.far] {
            assert_eq!(end.read_u8().await.unwrap_err().kind(), ErrorKind::ConnectionReset);
        }
        let new = async { TcpStream::connect(r.door).await?.read_u8().await };
        assert_eq!(new.await.unwrap_err().kind(), ErrorKind::ConnectionReset);
        assert!(r.net.read(&r.forth).resets > 0);
    }

    #[tokio::test]
    async fn a_cut_keeps_new_connections_out_and_they_get_in_when_it_heals() {
        let mut r = rig().await;
        r.net.set(&r.back, cut(Cut::Hold));
        // The queue is filled a moment after the cut.
        let waiting = loop {
            let mut connecting = Box::pin(TcpStream::connect(r.door));
            if tokio::time::timeout(Duration::from_millis(300), &mut connecting).await.is_err() {
                break connecting;
            }
        };
        r.net.set(&r.back, LinkShape::default());
        let mut new = waiting.await.unwrap();
        new.write_u8(7).await.unwrap();
        // Those that came before the queue was full are let in as well.
        loop {
            let (mut far, _) = r.node.accept().await.unwrap();
            if hears(&mut far, 5000).await == Some(7) {
                break;
            }
        }
        r.near.write_u8(8).await.unwrap();
        assert_eq!(hears(&mut r.far, 5000).await, Some(8), "the connection from before goes on");
    }

    #[tokio::test]
    async fn delay_is_kept_and_counted() {
        let mut r = rig().await;
        let shape = LinkShape { delay: Span::ms(30), ..LinkShape::default() };
        r.net.set(&r.forth, shape);
        r.net.set(&r.back, shape);
        let start = Instant::now();
        r.near.write_u8(1).await.unwrap();
        assert_eq!(r.far.read_u8().await.unwrap(), 1);
        r.far.write_u8(2).await.unwrap();
        assert_eq!(r.near.read_u8().await.unwrap(), 2);
        assert!(start.elapsed() >= Duration::from_millis(60));
        let stats = r.net.read(&r.forth);
        assert_eq!(stats.delayed_chunks, 1);
        assert!(stats.delayed_ns >= 30_000_000);
    }

    #[tokio::test]
    async fn the_end_of_a_connection_waits_behind_the_cut_like_its_bytes() {
        let mut r = rig().await;
        r.net.set(&r.forth, cut(Cut::Hold));
        r.near.write_u8(9).await.unwrap();
        drop(r.near);
        assert_eq!(hears(&mut r.far, 200).await, None);
        r.net.set(&r.forth, LinkShape::default());
        assert_eq!(hears(&mut r.far, 5000).await, Some(9));
        assert!(r.far.read_u8().await.is_err(), "and then its end");
    }

    #[tokio::test]
    async fn a_reset_waits_behind_the_cut_and_behind_its_bytes() {
        let mut r = rig().await;
        r.net.set(&r.forth, cut(Cut::Hold));
        r.near.write_u8(9).await.unwrap();
        r.near.set_zero_linger().unwrap();
        drop(r.near);
        // The proxy's write to the sender is the call that learns of the reset.
        r.far.write_u8(1).await.unwrap();
        assert!(tokio::time::timeout(Duration::from_millis(400), r.far.read_u8()).await.is_err());
        r.net.set(&r.forth, LinkShape::default());
        assert_eq!(r.far.read_u8().await.unwrap(), 9);
        assert_eq!(r.far.read_u8().await.unwrap_err().kind(), ErrorKind::ConnectionReset);
    }

    #[tokio::test]
    async fn a_lost_chunk_and_a_node_that_does_not_listen_are_no_clean_end() {
        let mut r = rig().await;
        r.net.set(&r.forth, LinkShape { reset_probability: 1.0, ..LinkShape::default() });
        r.near.write_u8(1).await.unwrap();
        for end in [&mut r.near, &mut r.far] {
            assert_eq!(end.read_u8().await.unwrap_err().kind(), ErrorKind::ConnectionReset);
        }
        let deaf = tokio::net::TcpSocket::new_v4().unwrap();
        deaf.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let door = r.net.open_for_clients(&r.forth.to, deaf.local_addr().unwrap()).await.unwrap();
        let new = async { TcpStream::connect(door).await?.read_u8().await };
        assert_eq!(new.await.unwrap_err().kind(), ErrorKind::ConnectionReset);
    }
}
