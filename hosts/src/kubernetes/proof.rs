//! Proves that an address leads to a pod, before anything is sent to it.
//!
//! Pod addresses are private, so another machine in the tester's network may have the same one.

use super::relay;
use crate::{
    agent::{Extension, Request},
    agents::Agent,
};
use futures_util::future::join_all;
use std::{
    collections::BTreeSet,
    io,
    net::{Ipv4Addr, SocketAddr, SocketAddrV4},
    time::Duration,
};
use tokio::{io::AsyncReadExt, net::TcpStream, time::timeout};

/// How long a pod may take to answer at its own address.
const DIRECT: Duration = Duration::from_secs(3);
/// How many connections the pod must see. One source port could match by chance.
const CONNECTIONS: usize = 3;

/// The address from which the pod of `agent` sees this machine connect to `address`. `None` if connections
/// do not arrive there. `ports` are those on which the pod may be listening.
pub(super) async fn source(agent: &Agent, address: Ipv4Addr, ports: &[u16]) -> Option<Ipv4Addr> {
    let mut source = by_token(agent, address).await;
    // A network policy may admit only the node's own ports.
    for port in ports {
        if source.is_none() {
            source = by_socket_table(agent, (address, *port).into()).await;
        }
    }
    source
}

/// Whether anything answers at one of these ports, if only to refuse the connection.
pub(super) async fn anything_answers(address: Ipv4Addr, ports: &[u16]) -> bool {
    let tries = join_all(ports.iter().map(|port| connect((address, *port).into()))).await;
    tries
        .iter()
        .any(|it| it.as_ref().err().is_none_or(|error| error.kind() == io::ErrorKind::ConnectionRefused))
}

async fn connect(target: SocketAddr) -> io::Result<TcpStream> {
    timeout(DIRECT, relay::dial(target)).await?
}

/// The agent listens on a new port, and answers with a secret.
async fn by_token(agent: &Agent, address: Ipv4Addr) -> Option<Ipv4Addr> {
    let token = format!("{:016x}", rand::random::<u64>());
    let port: u16 = agent.send(Extension::Greet { token: token.clone() }).await.ok()?;
    let (mut stream, mut greeting) = (connect((address, port).into()).await.ok()?.take(64), String::new());
    timeout(DIRECT, stream.read_to_string(&mut greeting)).await.ok()?.ok()?;
    greeting.strip_prefix(&token)?.trim().parse().ok()
}

/// Connections that carry no data must appear in the pod's socket table, with their source ports.
async fn by_socket_table(agent: &Agent, target: SocketAddr) -> Option<Ipv4Addr> {
    let before = peers(agent).await;
    let mut streams = Vec::new();
    for _ in 0..CONNECTIONS {
        streams.push(connect(target).await.ok()?);
    }
    let ports: Vec<u16> =
        streams.iter().map(|it| Some(it.local_addr().ok()?.port())).collect::<Option<_>>()?;
    let new = &peers(agent).await - &before;
    let has_all = |ip: &Ipv4Addr| ports.iter().all(|port| new.contains(&SocketAddrV4::new(*ip, *port)));
    new.iter().map(|peer| *peer.ip()).find(has_all)
}

/// The remote ends of the pod's TCP sockets.
async fn peers(agent: &Agent) -> BTreeSet<SocketAddrV4> {
    let mut all = BTreeSet::new();
    for path in ["/proc/net/tcp", "/proc/net/tcp6"] {
        // A kernel without IPv6 has no second table.
        let table = agent.ask::<(String, u64)>(Request::Read { path: path.into(), from: 0 }).await;
        all.extend(table.unwrap_or_default().0.lines().filter_map(peer));
    }
    all
}

/// Reads one row of a little-endian machine. A mapped IPv4 address is the last word of the IPv6 one.
fn peer(row: &str) -> Option<SocketAddrV4> {
    let (address, port) = row.split_whitespace().nth(2)?.split_once(':')?;
    let word = u32::from_str_radix(address.get(address.len().checked_sub(8)?..)?, 16).ok()?;
    Some(SocketAddrV4::new(word.to_le_bytes().into(), u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remote_end_is_read_from_either_table() {
        let mapped = "0000000000000000FFFF0000";
        let expected = Some(SocketAddrV4::new(Ipv4Addr::new(10, 244, 0, 1), 0xD431));
        assert_eq!(peer("   1: 0A00F40A:1F90 0100F40A:D431 01 00000000:00000000"), expected);
        assert_eq!(peer(&format!("   1: {mapped}0A00F40A:1F90 {mapped}0100F40A:D431 01")), expected);
        assert_eq!(peer("  sl  local_address rem_address   st"), None);
    }
}
