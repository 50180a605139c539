//! Finds the primary: through a node's sentinel, or among the servers of `at`.

use super::connection::{Connection, Reply};
use crate::{
    adapter::{Node, readiness::MISCONFIGURED},
    systems::support::access::Access,
};
use futures_util::future::join_all;
use std::{fmt::Display, net::SocketAddr};

/// Whether a sentinel's description of the primary names this server.
pub(super) fn names(master: &[Reply], host: Option<&str>, address: SocketAddr) -> bool {
    let ip = text(master, "ip");
    (ip == address.ip().to_string() || host == Some(&ip))
        && number(master, "port") == u64::from(address.port())
}

/// Connects to the primary that the sentinel of `home` names. The connection uses the address that
/// clients have for that node, which may be a proxy's, so that clients can be cut off.
pub(super) async fn find_primary(access: &Access, home: &Node) -> Result<Connection, String> {
    if !access.running.is_empty() {
        return listed_primary(access).await;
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
        return Err(format!("the sentinel of {} names {ip}:{port}, which is not a node", home.name));
    }
    open_primary(access, own).await
}

/// Connects to the only primary among the servers that already run.
async fn listed_primary(access: &Access) -> Result<Connection, String> {
    let servers = join_all(access.running.iter().map(|address| open_primary(access, address))).await;
    let errors: Vec<String> = servers.iter().filter_map(|server| server.as_ref().err().cloned()).collect();
    let mut primaries = servers.into_iter().flatten();
    match (primaries.next(), primaries.next()) {
        (Some(primary), None) => Ok(primary),
        (Some(_), Some(_)) => Err(format!("{MISCONFIGURED}: `at` lists more than one primary")),
        (None, _) => Err(errors.join("; ")),
    }
}

/// Connects to a server if it confirms that it is a primary: a sentinel may be out of date.
pub(super) async fn open_primary(access: &Access, address: impl Display) -> Result<Connection, String> {
    let address = address.to_string();
    let mut connection = Connection::open(access, &address).await?;
    let role = connection.ask(&["ROLE"]).await?;
    tracing::debug!(address, ?role, "looking for the primary");
    let is = |name: &str| matches!(&role, Reply::List(role) if role.first() == Some(&Reply::Text(name.to_owned())));
    match &role {
        _ if is("master") => Ok(connection),
        _ if is("sentinel") => {
            Err(format!("{MISCONFIGURED}: {address} is a sentinel; list the Redis servers themselves"))
        }
        // An ordinary account may not ask, and with one server there is no choice.
        Reply::Error(_) if access.running.len() == 1 => Ok(connection),
        Reply::Error(why) if why.starts_with("NOPERM") => Err(format!("{MISCONFIGURED}: {why}")),
        Reply::Error(why) => Err(format!("{address}: {why}")),
        _ => Err(format!("{address} is not a primary")),
    }
}

/// What the sentinel of a node says of the primary: names and values in turn.
pub(super) async fn master(access: &Access, node: &Node) -> Result<Vec<Reply>, String> {
    let reply = async {
        let mut sentinel = Connection::open_sentinel(access, &node.port("sentinel").to_string()).await?;
        sentinel.query(access, &["SENTINEL", "MASTER", "m"]).await
    };
    match reply.await {
        Ok(Reply::List(fields)) => Ok(fields),
        Ok(other) => Err(format!("its sentinel returned {other:?}")),
        Err(e) => Err(format!("its sentinel: {e}")),
    }
}

fn text(fields: &[Reply], name: &str) -> String {
    let value = fields.chunks(2).find_map(|pair| match pair {
        [Reply::Text(field), Reply::Text(value)] if field == name => Some(value.clone()),
        _ => None,
    });
    value.unwrap_or_default()
}

pub(super) fn number(fields: &[Reply], name: &str) -> u64 {
    text(fields, name).parse().unwrap_or(0)
}
