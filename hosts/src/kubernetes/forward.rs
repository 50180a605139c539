//! Local ports that lead to a pod, wherever it is at the moment.
//!
//! A port listens only while the node does. A client of a dead node is thus refused, and knows that its
//! operation had no effect.

use super::relay::{self, Relay, Tunnel};
use crate::proxy;
use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::{
    net::{TcpSocket, TcpStream},
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};

/// The time between two attempts to reach a node that is down.
const RETRY: Duration = Duration::from_millis(50);
/// The time limit of such an attempt.
const ATTEMPT: Duration = Duration::from_secs(2);

/// The address of a node's pod. `None` while it has no pod.
pub(super) type Address = watch::Receiver<Option<Ipv4Addr>>;

/// A connection to a node.
enum Dialled {
    Direct(TcpStream),
    Relayed(Tunnel),
}

/// One port of one node.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) address: Address,
    pub(super) port: u16,
    pub(super) relay: Option<Arc<Relay>>,
}

impl Target {
    /// Reserves a local port. The future serves it until it is dropped.
    pub(super) fn forward(self) -> io::Result<(SocketAddr, impl Future<Output = ()>)> {
        let reserved = bound((Ipv4Addr::LOCALHOST, 0).into())?;
        let local = reserved.local_addr()?;
        let serve = async move {
            let (_reserved, mut connections) = (reserved, JoinSet::new());
            loop {
                if let Ok(Ok(_)) = timeout(ATTEMPT, self.dial()).await {
                    self.listen(local, &mut connections).await;
                }
                sleep(RETRY).await;
            }
        };
        Ok((local, serve))
    }

    /// Accepts clients until the node cannot be reached.
    async fn listen(&self, local: SocketAddr, connections: &mut JoinSet<bool>) {
        let Ok(listener) = bound(local).and_then(|socket| socket.listen(4096)) else { return };
        loop {
            tokio::select! {
                Ok((client, _)) = listener.accept() => drop(connections.spawn(self.clone().carry(client))),
                Some(reached) = connections.join_next() => if !reached.unwrap_or(false) { return },
                else => return,
            }
        }
    }

    /// Carries one connection, until it ends or the pod goes. Returns whether the node was reached.
    async fn carry(self, client: TcpStream) -> bool {
        let mut address = self.address.clone();
        address.mark_unchanged();
        let carry = async {
            // A client must not take the loss of the pod for the end of a response.
            let _ = client.set_zero_linger();
            match self.dial().await {
                Ok(Dialled::Direct(node)) => proxy::splice(client, node).await,
                Ok(Dialled::Relayed(tunnel)) => tunnel.splice(client).await,
                // A node that resets a connection at once has been reached.
                Err(error) => return error.kind() == io::ErrorKind::ConnectionReset,
            }
            true
        };
        tokio::select! {
            reached = carry => reached,
            Ok(()) = address.changed() => true,
        }
    }

    async fn dial(&self) -> io::Result<Dialled> {
        let address = (*self.address.borrow()).ok_or(io::ErrorKind::NotFound)?;
        Ok(match &self.relay {
            Some(relay) => Dialled::Relayed(relay.dial((address, self.port).into()).await?),
            None => Dialled::Direct(relay::dial((address, self.port).into()).await?),
        })
    }
}

fn bound(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    // So that the listener can share the port with the socket that reserves it.
    socket.set_reuseaddr(true)?;
    socket.set_reuseport(address.port() != 0 || cfg!(not(target_os = "linux")))?;
    socket.bind(address)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    #[tokio::test]
    async fn clients_are_refused_until_there_is_a_pod_and_dropped_when_it_goes() {
        let node = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (pod, address) = watch::channel(None);
        let target = Target { address, port: node.local_addr().unwrap().port(), relay: None };
        let (local, serve) = target.forward().unwrap();
        tokio::spawn(serve);
        tokio::spawn(async move {
            let mut open = Vec::new();
            while let Ok((mut client, _)) = node.accept().await {
                let _ = client.write_all(b"!").await;
                open.push(client);
            }
        });
        assert_eq!(TcpStream::connect(local).await.unwrap_err().kind(), io::ErrorKind::ConnectionRefused);

        pod.send_replace(Some(Ipv4Addr::LOCALHOST));
        let connect = async {
            loop {
                match TcpStream::connect(local).await {
                    Ok(client) => return client,
                    Err(_) => sleep(RETRY).await,
                }
            }
        };
        let mut client = timeout(Duration::from_secs(30), connect).await.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), b'!');
        pod.send_replace(None);
        assert_eq!(client.read_u8().await.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
    }
}
