//! Finds the primary: through a node's sentinel, or among servers that already run.

use super::connection::{Connection, Reply};
use crate::{
    adapter::{
        Node,
        readiness::{NotReady, Obstacle},
    },
    systems::support::access::Access,
};
use futures_util::future::join_all;
use std::{fmt::Display, net::SocketAddr, time::Duration};
use tokio::time::timeout;

/// How long an attached server may take to tell its role. One that is paused must not hold up all clients.
const PATIENCE: Duration = Duration::from_millis(400);

/// Whether a sentinel's description of the primary names this server.
pub(super) fn names(master: &[Reply], host: Option<&str>, address: SocketAddr) -> bool {
    let ip = text(master, "ip");
    (ip == address.ip().to_string() || host == Some(&ip))
        && number(master, "port") == u64::from(address.port())
}

/// Connects to the primary that the sentinel of `home` names. The connection uses the address that
/// clients have for that node, which may be a proxy's, so that clients can be cut off.
pub(super) async fn find_primary(access: &Access, home: &Node) -> Result<Connection, NotReady> {
    if !access.running.is_empty() {
        return listed_primary(access).await;
    }
    if access.attached {
        return attached_primary(access, home).await;
    }
    let master = master(access, home).await?;
    for peer in &home.peers {
        let main = peer.ports["main"];
        if [peer.address, main].into_iter().any(|address| names(&master, peer.host.as_deref(), address)) {
            return open_primary(access, main).await;
        }
    }
    let own = home.port("main");
    let port = if access.tls.is_some() { "tls-port" } else { "port" };
    let mut listens_on = own;
    if !names(&master, home.host.as_deref(), own)
        && let Reply::List(config) =
            Connection::open(access, &own.to_string()).await?.query(access, &["CONFIG", "GET", port]).await?
    {
        listens_on.set_port(number(&config, port) as u16);
    }
    if !names(&master, home.host.as_deref(), listens_on) {
        let (ip, port) = (text(&master, "ip"), text(&master, "port"));
        return Err(format!("the sentinel of {} names {ip}:{port}, which is not a node", home.name).into());
    }
    open_primary(access, own).await
}

/// Connects to the primary among attached pods, which need no sentinels. If they have some, that of `home`
/// decides: a former primary claims the role until it is told otherwise.
async fn attached_primary(access: &Access, home: &Node) -> Result<Connection, NotReady> {
    let peers = home.peers.iter().map(|peer| (peer.host.as_deref(), peer.address, peer.ports["main"]));
    let peers: Vec<_> = peers.collect();
    let visit = async |address| {
        timeout(PATIENCE, open_primary(access, address))
            .await
            .unwrap_or_else(|_| Err(format!("{address} does not respond").into()))
    };
    if peers.is_empty() {
        return open_primary(access, home.port("main")).await;
    }
    if let Ok(Some(master)) = timeout(PATIENCE, only_master(access, home)).await {
        let host = text(&master, "ip");
        let is_named = |pod: Option<&str>| pod.is_some() && host.split('.').next() == pod;
        if let Some((.., main)) =
            peers.iter().find(|(pod, own, _)| is_named(*pod) || names(&master, None, *own))
        {
            return open_primary(access, main).await;
        }
        if is_named(home.host.as_deref()) || names(&master, None, home.port("main")) {
            return open_primary(access, home.port("main")).await;
        }
        // It names an address that the pods did not have at the start.
    }
    let addresses = peers.iter().map(|(.., main)| *main).chain([home.port("main")]);
    only_primary(join_all(addresses.map(visit)).await, "several pods claim to be the primary".into())
}

/// What the sentinel of a node says of the one primary that it monitors, under whatever name.
async fn only_master(access: &Access, node: &Node) -> Option<Vec<Reply>> {
    let mut sentinel = Connection::open_sentinel(access, &node.port("sentinel").to_string()).await.ok()?;
    let Reply::List(all) = sentinel.query(access, &["SENTINEL", "MASTERS"]).await.ok()? else { return None };
    if let [Reply::List(only)] = &all[..] { Some(only.clone()) } else { None }
}

/// Whether an attached server is a primary, or a replica that follows one.
pub(super) async fn is_in_service(access: &Access, address: SocketAddr) -> Result<(), NotReady> {
    let role = Connection::open(access, &address.to_string()).await?.ask(&["ROLE"]).await?;
    // A replica's reply has its primary's host and port, and then the state of the link.
    match &role {
        Reply::List(role) if role.first() == Some(&Reply::Text("slave".to_owned())) => match role.get(3) {
            Some(Reply::Text(link)) if link == "connected" => Ok(()),
            _ => Err("the replica is not connected to its primary".into()),
        },
        _ => Ok(()),
    }
}

/// Connects to the only primary among the servers that already run.
async fn listed_primary(access: &Access) -> Result<Connection, NotReady> {
    let servers = join_all(access.running.iter().map(|address| open_primary(access, address))).await;
    only_primary(servers, Obstacle::Misconfigured.because("`at` lists more than one primary"))
}

fn only_primary(
    servers: Vec<Result<Connection, NotReady>>,
    several: NotReady,
) -> Result<Connection, NotReady> {
    let errors = || servers.iter().filter_map(|server| server.as_ref().err());
    let message = errors().map(|error| error.message.as_str()).collect::<Vec<_>>().join("; ");
    let none = NotReady { message, obstacle: errors().find_map(|error| error.obstacle) };
    let mut primaries = servers.into_iter().flatten();
    match (primaries.next(), primaries.next()) {
        (Some(primary), None) => Ok(primary),
        (Some(_), Some(_)) => Err(several),
        (None, _) => Err(none),
    }
}

/// Connects to a server if it confirms that it is a primary: a sentinel may be out of date.
pub(super) async fn open_primary(access: &Access, address: impl Display) -> Result<Connection, NotReady> {
    let address = address.to_string();
    let mut connection = Connection::open(access, &address).await?;
    let role = connection.ask(&["ROLE"]).await?;
    tracing::debug!(address, ?role, "looking for the primary");
    let is = |name: &str| matches!(&role, Reply::List(role) if role.first() == Some(&Reply::Text(name.to_owned())));
    match &role {
        _ if is("master") => Ok(connection),
        _ if is("sentinel") => Err(Obstacle::Misconfigured
            .because(format!("{address} is a sentinel; list the Redis servers themselves"))),
        // An ordinary account may not ask, and with one server there is no choice.
        Reply::Error(_) if access.running.len() == 1 => Ok(connection),
        Reply::Error(why) if why.starts_with("NOPERM") => Err(Obstacle::Misconfigured.because(why)),
        Reply::Error(why) => Err(format!("{address}: {why}").into()),
        _ => Err(format!("{address} is not a primary").into()),
    }
}

/// What the sentinel of a node says of the primary: names and values in turn.
pub(super) async fn master(access: &Access, node: &Node) -> Result<Vec<Reply>, NotReady> {
    let reply = async {
        let mut sentinel = Connection::open_sentinel(access, &node.port("sentinel").to_string()).await?;
        sentinel.query(access, &["SENTINEL", "MASTER", "m"]).await
    };
    match reply.await {
        Ok(Reply::List(fields)) => Ok(fields),
        Ok(other) => Err(format!("its sentinel returned {other:?}").into()),
        Err(e) => Err(e.map(|why| format!("its sentinel: {why}"))),
    }
}

pub(super) fn text(fields: &[Reply], name: &str) -> String {
    let value = fields.chunks(2).find_map(|pair| match pair {
        [Reply::Text(field), Reply::Text(value)] if field == name => Some(value.clone()),
        _ => None,
    });
    value.unwrap_or_default()
}

pub(super) fn number(fields: &[Reply], name: &str) -> u64 {
    text(fields, name).parse().unwrap_or(0)
}
