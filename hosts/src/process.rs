//! `--on process`: nodes as child processes on loopback, with a proxy on every link between them.
//! Needs neither root nor Docker.
//!
//! ```text
//! n1 ═ process group ─ data/n1, nodes/n1.log        n1→n2 ═ proxy ═ ports of n2
//!                                                   clients→n1 ═ proxy ═ other ports of n1, if the plan cuts off clients
//! ```
//! Linux and macOS.

use super::{
    Blueprint, Part,
    agents::Agent,
    assembly::{Assembly, Parts},
    children::{Children, Place},
    ports::{self, Claim},
    proxy::Net,
    trap,
    twins::{Spare, Twins},
};
use crate::{
    owner::Record,
    system::{Node, Peer},
};
use anyhow::{Context, Result, bail};
use async_trait::async_trait;
use nemesis::{Capability, Link};
use sorted::Map;
use std::{
    net::{Ipv4Addr, SocketAddr, SocketAddrV4},
    sync::Arc,
};

/// Claims ports and opens proxies; starts nothing yet. With `base_port`, the ports are that one and
/// those after it.
pub async fn prepare(around: Blueprint) -> Result<Assembly> {
    let Blueprint { adapter, names, store, seed, .. } = &around;
    let base_port = around.spec.base_port;
    if adapter.ports().is_empty() {
        bail!("the adapter `{}` names no ports, so no nodes can be started for it", adapter.name());
    }
    let peer_port = |i: usize| around.ports_of(i)[0];
    let (mut claims, mut numbered) = (Vec::new(), 0);
    let mut ports = Vec::new();
    for i in 0..names.len() {
        let mut own = Map::new();
        for &kind in around.ports_of(i) {
            let mut keep = |claim: Claim| claims.push_mut(claim).port;
            let port = match (base_port, &around.site) {
                (Some(base), _) => {
                    let port = u16::try_from(usize::from(base) + numbered);
                    keep(ports::claim(port.context("`base-port` leaves no room below 65536")?)?)
                }
                (None, Some(site)) => site.port(numbered)?,
                (None, None) => keep(ports::claim_any()?),
            };
            own.insert(kind, SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
            numbered += 1;
        }
        ports.push(own);
    }
    let trapped = tokio::task::spawn_blocking(trap::possible).await?;
    let untrapped = trapped.as_ref().err().filter(|_| !adapter.heeds_peers());
    let is_explicit = untrapped.is_some() && needs_explicit_proxies(&around);
    let mut targets = Map::new();
    for (sender, from) in names.iter().enumerate() {
        for (i, (to, own)) in names.iter().zip(&ports).enumerate().filter(|(_, (to, _))| *to != from) {
            // Members of a cluster may have to agree on their addresses, so they keep the real ones by default.
            let is_direct =
                is_explicit && !around.proxies_peers && around.role_of(sender) == around.role_of(i);
            // Nodes that heed `peers` reach each other by that port only.
            let used = own
                .iter()
                .filter(|(kind, _)| !is_direct && (!adapter.heeds_peers() || **kind == peer_port(i)));
            targets.insert(Link::new(from, to), used.map(|(_, address)| *address).collect::<Vec<_>>());
        }
    }
    crate::descriptors::reserve_for_links(targets.values().map(Vec::len).sum());
    let mut net = match is_explicit {
        true => Net::explicit(&targets, *seed, around.tap.clone()).await?,
        false => Net::tapped(&targets, *seed, around.tap.clone()).await?,
    };
    net.bypassed = untrapped.filter(|_| !is_explicit).cloned();
    let mut doors = Vec::new();
    if around.needs.contains(&Capability::Clients) {
        for (i, (name, own)) in names.iter().zip(&ports).enumerate() {
            let mut faces = own.clone();
            // Clients of the bundled cluster have nothing to do with the port of its nodes.
            let theirs = |kind| kind != peer_port(i) || own.len() == 1 || !adapter.heeds_peers();
            for (kind, port) in faces.iter_mut().filter(|(kind, _)| theirs(**kind)) {
                *port = net.open_for_clients(name, *port).await.with_context(|| format!("port `{kind}`"))?;
            }
            doors.push(faces);
        }
    }
    let disks = around.local_disks().await?.with_owners(around.directory_owners());
    let recorder = around.live_recorder().filter(|_| disks.lacks_fuse());
    let disks = disks.with_recorder(recorder.clone());
    let clocks = around.local_clocks().await?;
    let mut members = Vec::new();
    for ((id, name), own) in (1..).zip(names).zip(&ports) {
        let peers =
            (1..).zip(names).zip(&ports).filter(|((_, to), _)| *to != name).map(|((id, to), ports)| {
                let own = ports[peer_port(id as usize - 1)];
                let address = match &trapped {
                    Ok(()) => own,
                    // Each node is told other addresses.
                    Err(_) => net.door_to(&Link::new(name, to), own).unwrap_or(own),
                };
                Peer { name: to.clone(), host: None, id, address, ports: ports.clone() }
            });
        let peers = peers.collect();
        let data = disks.folder(id as usize - 1);
        members.push(Node { name: name.clone(), host: None, id, ports: own.clone(), peers, data });
    }
    let mut twins = None;
    if around.needs.contains(&Capability::Twin) && trapped.is_ok() {
        let mut claims = Vec::new();
        let mut spare = Vec::new();
        for own in &ports {
            let mut others = Spare::new();
            for address in own.values() {
                let claim = ports::claim_any()?;
                if let SocketAddr::V4(own) = address {
                    others.insert(*own, SocketAddrV4::new(Ipv4Addr::LOCALHOST, claim.port));
                }
                claims.push(claim);
            }
            spare.push(others);
        }
        twins = Some(Twins::new(spare, claims));
    }
    let place = |name: &nemesis::NodeName| Place {
        name: name.clone(),
        log: store.node_log(name),
        prefix: vec![],
        detours: trapped.is_ok().then(|| Arc::new(net.detours(name))),
    };
    let face = |(member, ports): (&Node, &Map<_, _>)| {
        let mut face = Node { ports: ports.clone(), ..member.clone() };
        // Some clients are sent on to another node.
        face.peers.iter_mut().for_each(|peer| peer.ports = doors[peer.id as usize - 1].clone());
        face
    };
    let faces = members.iter().zip(&doors).map(face).collect::<Vec<_>>();
    let children = Children::new(&around.run, names.iter().map(place).collect());
    let children = children.with_twins(twins).with_traps(around.node_traps(&members, recorder)?);
    let views = is_explicit.then(|| members.iter().map(|node| through_proxies(node, &net)).collect());
    let assembly = Assembly::new(Parts {
        adapter: adapter.clone(),
        members,
        logs: names.iter().map(|n| store.node_log(n)).collect(),
        processes: Box::new(children),
        network: Box::new(net),
        disks,
        clocks,
        ground: Box::new(Scaffold {
            local: around.local_agent_if_any(),
            _claims: claims,
            _record: around.record,
        }),
    })
    .with_node_views(views);
    Ok(if faces.is_empty() { assembly } else { assembly.with_faces(faces) })
}

/// Whether the run affects or reads links that explicit proxies can carry. Otherwise nodes keep their real addresses.
fn needs_explicit_proxies(around: &Blueprint) -> bool {
    use Capability::{Cut, Delay, Rate, Reset};
    let uses_links =
        around.tap.is_some() || around.needs.iter().any(|need| matches!(need, Cut | Delay | Rate | Reset));
    around.proxies_peers || uses_links && around.roles().len() > 1
}

/// A node with the addresses of its proxies in place of its peers' own.
fn through_proxies(node: &Node, net: &Net) -> Node {
    let mut view = node.clone();
    for peer in &mut view.peers {
        let link = Link::new(&node.name, &peer.name);
        for (_, address) in peer.ports.iter_mut() {
            *address = net.door_to(&link, *address).unwrap_or(*address);
        }
    }
    view
}

/// What goes last: the ports, and the agent, if the plan needed one.
struct Scaffold {
    local: Option<Arc<Agent>>,
    _claims: Vec<Claim>,
    _record: Option<Record>,
}

#[async_trait]
impl Part for Scaffold {
    async fn tear_down(&self) -> Vec<String> {
        match &self.local {
            Some(agent) => agent.close().await.into_iter().collect(),
            None => vec![],
        }
    }
}
