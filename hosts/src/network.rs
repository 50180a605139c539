//! The links between nodes, wherever they run.

use super::{Part, proxy::Net};
use async_trait::async_trait;
use nemesis::{Capability, Link, LinkShape, LinkStats, Probe, Tap};
use sorted::{Map, Set};
use std::{net::Ipv4Addr, sync::Arc};

/// All links of a cluster. Errors are in words.
#[async_trait]
pub trait Network: Part {
    /// Sets what links do from now on.
    async fn shape(&self, links: &Map<Link, LinkShape>) -> Result<(), String>;
    /// A node is about to start, and must find every other node that listens already.
    #[doc(hidden)]
    async fn starting(&self) {}
    /// A node was started: its network may be a new one, into which what is in force must be put.
    async fn started(&self, _i: usize) -> Result<(), String> {
        Ok(())
    }
    /// The source addresses of the tester's clients, as the nodes see them.
    fn client_addresses(&self) -> Set<Ipv4Addr> {
        Set::from([Ipv4Addr::LOCALHOST])
    }
    /// What limits the effect that faults have had.
    fn warnings(&self) -> Vec<String> {
        vec![]
    }
    /// Counters of a link.
    async fn stats(&self, link: &Link) -> LinkStats;
    /// Whether the link may carry UDP traffic that faults do not affect.
    fn leaks_udp(&self, _link: &Link) -> bool {
        false
    }
    /// What the messages between nodes are reported to, if they are read.
    #[doc(hidden)]
    fn tap(&self) -> Option<Arc<Tap>> {
        None
    }
    /// Whether the link is known to have carried nothing so far.
    fn is_idle(&self, _link: &Link) -> bool {
        false
    }
    /// Sends a train of packets over a link, if there is a way to.
    async fn probe(&self, _link: &Link, _packets: u32) -> Option<Probe> {
        None
    }
}

#[async_trait]
impl Part for Net {
    fn supports(&self, capability: Capability) -> Option<Result<(), String>> {
        if let (Some(why), Capability::Cut | Capability::Delay | Capability::Rate | Capability::Reset) =
            (&self.bypassed, capability)
        {
            return Some(Err(format!("{why}, and this system does not pass proxy addresses to its nodes")));
        }
        match capability {
            Capability::Cut | Capability::Delay | Capability::Rate | Capability::Reset => Some(Ok(())),
            Capability::Clients if self.has_clients() => Some(Ok(())),
            Capability::Clients => Some(Err("the clients' links were not prepared for faults".to_owned())),
            Capability::Loss | Capability::Scramble => Some(Err(
                "its links are TCP proxies, which lose, duplicate, reorder and corrupt no packets (but can reset \
                 connections: `reset-probability`); `--on netns` and `--on docker` can"
                    .to_owned(),
            )),
            _ => None,
        }
    }
}

#[async_trait]
impl Network for Net {
    async fn shape(&self, links: &Map<Link, LinkShape>) -> Result<(), String> {
        for (link, shape) in links {
            if !self.set(link, *shape) {
                return Err(format!("there is no link {link}"));
            }
        }
        Ok(())
    }

    async fn starting(&self) {
        self.probe_closed_ports().await;
    }

    fn warnings(&self) -> Vec<String> {
        Vec::from_iter(self.silent_cuts())
    }

    fn leaks_udp(&self, link: &Link) -> bool {
        self.has_udp_receiver(link)
    }

    fn is_idle(&self, link: &Link) -> bool {
        self.is_unused(link)
    }

    fn tap(&self) -> Option<Arc<Tap>> {
        self.tap.clone()
    }

    async fn stats(&self, link: &Link) -> LinkStats {
        self.read(link)
    }
}
