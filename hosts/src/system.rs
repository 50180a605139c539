//! What a cluster must know of the system whose nodes it starts.

use crate::capabilities::Capabilities;
use async_trait::async_trait;
use nemesis::NodeName;
use sorted::Map;
use std::{net::SocketAddr, path::PathBuf, process::Command, sync::Arc, time::Duration};

/// A system under test, as the hosts of its nodes know it.
#[async_trait]
pub trait System: Send + Sync {
    /// A short name, for messages.
    fn name(&self) -> &str;
    /// What the ports of a node are called. The first is the one through which nodes reach each
    /// other.
    fn ports(&self) -> &[&'static str];
    /// The numbers that its ports usually have, by name.
    fn usual_ports(&self) -> &[(&'static str, u16)] {
        &[]
    }
    /// Whether nodes reach each other where [`Node::peers`] says: then their links can be cut even
    /// where connections cannot be trapped.
    fn heeds_peers(&self) -> bool;
    /// The command that starts a node.
    fn command(&self, node: &Node) -> Option<Command>;
    /// The variables to add to the environment of a node that Compose starts.
    fn environment(&self, _node: &Node) -> Result<Vec<(String, String)>, String> {
        Ok(vec![])
    }
    /// The least time that `ready` and `leader_claim` must be given.
    fn probe_time(&self) -> Duration {
        Duration::ZERO
    }
    /// Whether `ready` only opens a connection to this node.
    fn only_connects(&self, _node: &Node) -> bool {
        false
    }
    /// Whether a node can serve clients, and if not, why.
    async fn ready(&self, node: &Node) -> Result<(), String>;
    /// Whether this node claims to lead.
    async fn leader_claim(&self, node: &Node) -> Option<Claim>;
    /// How the members of the cluster are changed, which the fault `remove-member` does.
    fn membership(&self) -> Option<&dyn Membership> {
        None
    }
    /// Its optional abilities.
    fn capabilities(&self) -> Capabilities<'_> {
        Capabilities::default()
    }
    /// Whether a node can be told to lead.
    fn promotes(&self) -> bool {
        self.capabilities().promotion.is_some()
    }
    /// Tells a node to lead.
    async fn promote(&self, node: &Node) -> Result<(), String> {
        self.capabilities().promote(self.name(), node).await
    }
}

/// Removes nodes from a running cluster, and adds them again.
#[async_trait]
pub trait Membership: Send + Sync {
    /// Asks the member `via` to make `node` a member, or to remove it. `Ok` means that the cluster has
    /// committed this, now or earlier. A call that fails or is dropped is repeated, perhaps elsewhere.
    async fn set_member(&self, via: &Node, node: &Node, member: bool) -> Result<(), String>;

    /// How long one member has to confirm a change, before the next is asked.
    fn attempt_timeout(&self) -> Duration {
        Duration::from_secs(2)
    }

    /// Whether a node is a member when the run begins. Others, such as learners, are left alone.
    fn is_initial_member(&self, _node: &Node) -> bool {
        true
    }

    /// Whether a removed node is stopped, and joins again with an empty data directory. Otherwise it
    /// keeps running.
    fn rejoins_empty(&self) -> bool {
        false
    }

    /// The command with which such a node joins. It is one of `members`.
    fn join_command(&self, _node: &Node, _members: &[NodeName]) -> Option<Command> {
        None
    }

    /// Asks the member `via` whether a node that has been added and serves has really joined. Implement
    /// this if nodes join by themselves, so that `set_member` cannot confirm it.
    async fn confirm_joined(&self, _via: &Node, _node: &Node) -> Result<(), String> {
        Ok(())
    }
}

/// Whether a node says promptly that it can serve clients.
pub(crate) async fn answers(adapter: &dyn System, node: &Node) -> bool {
    let limit = adapter.probe_time().max(Duration::from_millis(400));
    tokio::time::timeout(limit, adapter.ready(node)).await.is_ok_and(|r| r.is_ok())
}

/// The node with the highest claim to lead.
pub(crate) async fn leader(adapter: &Arc<dyn System>, members: &[Node]) -> Option<NodeName> {
    let asked = members.iter().map(|node| {
        let (adapter, node) = (adapter.clone(), node.clone());
        tokio::spawn(async move {
            let claim = adapter.leader_claim(&node);
            tokio::time::timeout(adapter.probe_time().max(Duration::from_millis(250)), claim)
                .await
                .ok()
                .flatten()
        })
    });
    let asked: Vec<_> = asked.collect();
    let mut best = None;
    for claim in asked {
        best = best.max(claim.await.ok().flatten());
    }
    best.map(|claim| claim.node)
}

/// One node of the cluster, with everything that may be needed to start or reach it.
#[derive(Clone, Debug)]
pub struct Node {
    /// Its name.
    pub name: NodeName,
    /// What its host is called among the nodes, if hosts have names: the service of a compose file.
    pub host: Option<String>,
    /// Its number, from 1.
    pub id: u32,
    /// Its own addresses, by the names of its system's ports.
    pub ports: Map<&'static str, SocketAddr>,
    /// The other nodes, as this one must address them: through the links that can be cut.
    pub peers: Vec<Peer>,
    /// A folder of its own for its data. Kept over restarts within a run.
    pub data: PathBuf,
}

impl Node {
    /// One of its addresses.
    ///
    /// # Panics
    /// If the system has no port of that name: a mistake of its adapter's author.
    pub fn port(&self, name: &str) -> SocketAddr {
        *self.ports.get(name).unwrap_or_else(|| panic!("the adapter's ports() names no port `{name}`"))
    }
}

/// Another node, seen from one.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Its name.
    pub name: NodeName,
    /// What its host is called among the nodes, if hosts have names: the service of a compose file.
    pub host: Option<String>,
    /// Its number.
    pub id: u32,
    /// Where it is reached: its first port, or the proxy in front of that.
    pub address: SocketAddr,
    /// Its own addresses, by the names of its system's ports.
    pub ports: Map<&'static str, SocketAddr>,
}

/// A node's claim to lead.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    /// Ballot, term or epoch; of several claims the highest is believed.
    pub rank: (u64, u64),
    /// Who leads.
    pub node: NodeName,
}
