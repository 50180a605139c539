//! Proxies whose addresses the nodes are given, for machines on which connections cannot be trapped.
//!
//! Such an address must behave like the node's own. It refuses connections until the node listens, since
//! start-up scripts wait for a port to open, and it passes datagrams on.

use super::Door;
use crate::{endpoint, ports::Claim};
use std::{
    collections::VecDeque,
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};
use tokio::{
    net::{TcpListener, UdpSocket},
    sync::watch,
    task::{AbortHandle, JoinSet},
    time::{sleep, timeout},
};

/// The time between two attempts to reach a port that is closed.
const RETRY: Duration = Duration::from_millis(20);
/// Only a port whose backlog is full takes longer to accept or refuse a connection.
const ATTEMPT: Duration = Duration::from_millis(200);
/// The senders of datagrams for which a proxy keeps a way back.
const MOST_SENDERS: usize = 64;
const LONGEST_DATAGRAM: usize = 64 << 10;

/// Whether a node listens on one of its ports.
#[derive(Debug)]
pub(super) struct PortState {
    address: SocketAddr,
    is_open: watch::Sender<bool>,
}

impl PortState {
    pub(super) fn new(address: SocketAddr) -> Self {
        PortState { address, is_open: watch::Sender::new(false) }
    }

    pub(super) fn is_open(&self) -> bool {
        *self.is_open.borrow()
    }

    /// Finds out with an empty connection, as a readiness probe does.
    pub(super) async fn probe(&self) {
        let dialled = timeout(ATTEMPT, endpoint::connect(self.address)).await;
        let is_refused =
            matches!(dialled, Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused);
        self.is_open.send_if_modified(|is_open| std::mem::replace(is_open, !is_refused) != *is_open);
    }

    /// Probes the port whenever it is closed. Never returns.
    pub(super) async fn watch(self: Arc<Self>) {
        loop {
            self.until(false).await;
            self.probe().await;
            sleep(RETRY).await;
        }
    }

    async fn until(&self, open: bool) {
        // The sender lives in `self`.
        let _ = self.is_open.subscribe().wait_for(|is_open| *is_open == open).await;
    }
}

impl Door {
    /// Serves at the claimed port. Over a cut link it accepts connections and holds them: nothing else would
    /// show that a node has tried to pass.
    pub(super) async fn accept_while_open(&self, claim: Claim, port: Arc<PortState>) {
        let (mut connections, mut count) = (JoinSet::new(), 0);
        loop {
            port.until(true).await;
            let Ok(listener) = TcpListener::bind((Ipv4Addr::LOCALHOST, claim.port)).await else {
                sleep(RETRY).await;
                continue;
            };
            loop {
                tokio::select! {
                    () = port.until(false) => break,
                    accepted = listener.accept() => match accepted {
                        Ok((near, _)) => {
                            count += 1;
                            connections.spawn(self.serve(near, count));
                        }
                        Err(_) => sleep(RETRY).await,
                    },
                    Some(served) = connections.join_next() => if matches!(served, Ok(Err(_))) {
                        port.probe().await;
                    },
                }
            }
        }
    }

    /// Passes datagrams to the node, and its answers back. No fault affects them.
    pub(super) async fn forward_datagrams(&self, front: UdpSocket) {
        let (front, mut answers) = (Arc::new(front), JoinSet::new());
        let mut senders = VecDeque::<(SocketAddr, Arc<UdpSocket>, AbortHandle)>::new();
        let mut buffer = vec![0; LONGEST_DATAGRAM];
        while let Ok((length, from)) = front.recv_from(&mut buffer).await {
            self.forth.udp_receiver.store(true, Relaxed);
            let known = senders.iter().position(|(address, ..)| *address == from);
            let sender = match known.and_then(|at| senders.remove(at)) {
                Some(sender) => sender,
                None => {
                    let Ok(back) = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.map(Arc::new) else {
                        continue;
                    };
                    (from, back.clone(), answers.spawn(return_datagrams(back, front.clone(), from)))
                }
            };
            let _ = sender.1.send_to(&buffer[..length], self.target).await;
            senders.push_front(sender);
            senders.drain(MOST_SENDERS.min(senders.len())..).for_each(|(.., task)| task.abort());
            while answers.try_join_next().is_some() {}
        }
    }
}

async fn return_datagrams(back: Arc<UdpSocket>, front: Arc<UdpSocket>, to: SocketAddr) {
    let mut buffer = vec![0; LONGEST_DATAGRAM];
    while let Ok((length, _)) = back.recv_from(&mut buffer).await {
        let _ = front.send_to(&buffer[..length], to).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ports, proxy::Net};
    use nemesis::{Cut, Link, LinkShape};
    use tokio::net::TcpStream;

    async fn proxied() -> (Net, Link, [SocketAddr; 2], Claim) {
        let (claim, link) = (ports::claim_any().unwrap(), "api>db".parse::<Link>().unwrap());
        let target = SocketAddr::from((Ipv4Addr::LOCALHOST, claim.port));
        let net = Net::explicit(&[(link.clone(), vec![target])].into(), 1, None).await.unwrap();
        let proxy = net.door_to(&link, target).unwrap();
        (net, link, [target, proxy], claim)
    }

    async fn eventually(holds: impl AsyncFn() -> bool) {
        let wait = async {
            while !holds().await {
                sleep(RETRY).await;
            }
        };
        timeout(Duration::from_secs(30), wait).await.unwrap();
    }

    #[tokio::test]
    async fn a_proxy_refuses_connections_as_its_node_does_and_counts_those_that_a_cut_holds() {
        let (net, link, [target, proxy], _claim) = proxied().await;
        let dial = async |address| TcpStream::connect(address).await.map(drop).map_err(|error| error.kind());
        assert_eq!([dial(target).await, dial(proxy).await], [Err(io::ErrorKind::ConnectionRefused); 2]);
        let node = TcpListener::bind(target).await.unwrap();
        net.set(&link, LinkShape { cut: Cut::Hold, ..LinkShape::default() });
        assert!(net.silent_cuts().unwrap().contains("api and db"));
        eventually(async || dial(proxy).await.is_ok() && net.read(&link).held_bytes > 0).await;
        assert_eq!(net.silent_cuts(), None);
        net.set(&link, LinkShape::default());
        drop(node);
        eventually(async || dial(proxy).await == Err(io::ErrorKind::ConnectionRefused)).await;
    }

    #[tokio::test]
    async fn datagrams_pass_in_both_directions_and_are_noted() {
        let (net, link, [target, proxy], _claim) = proxied().await;
        let (node, mut buffer) = (UdpSocket::bind(target).await.unwrap(), [0; 8]);
        for number in 0..2 * MOST_SENDERS as u8 {
            let sender = UdpSocket::bind("127.0.0.1:0").await.unwrap();
            sender.send_to(&[number], proxy).await.unwrap();
            let (_, from) = node.recv_from(&mut buffer).await.unwrap();
            node.send_to(&[buffer[0] + 1], from).await.unwrap();
            assert_eq!((sender.recv_from(&mut buffer).await.unwrap(), buffer[0]), ((1, proxy), number + 1));
        }
        assert!(net.has_udp_receiver(&link));
    }
}
