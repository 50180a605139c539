//! `--on kubernetes`: nodes in pods, driven through `kubectl` with the rights of one Role.
//!
//! ```text
//! own pods    an Indexed Job for each image; each container is an agent, the node is its child
//! attached    pods of the user; agents in ephemeral containers, for the network and for the processes
//! ```
//! Every agent holds a lease, so nothing outlives the tester by more than 20 seconds.

pub mod access;
mod attach;
mod bypass;
pub mod clean;
mod created;
mod forward;
mod history;
pub mod job;
mod kubectl;
mod links;
mod manifest;
mod owned;
mod pod;
mod proof;
pub mod relay;
mod restore;
pub(crate) mod route;
mod watch;
mod workload;

use crate::{Blueprint, assembly::Assembly, processes::NO_TWINS};
use access::Use;
pub use kubectl::Kubectl;
use nemesis::{Capability, FaultKind, NodeName};
pub use pod::Pod;
use sorted::Set;
use std::time::Duration;

/// Begins the line in an attached node's log that comes before the output of each instance of its container.
pub const FOLLOWING: &str = "tribunal: following the container";

/// What a run asks of Kubernetes.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Deployment {
    /// The cluster and the namespace.
    pub kubectl: Kubectl,
    /// The image that has Tribunal, iptables and iproute2.
    pub image: String,
    /// Where the nodes come from.
    pub nodes: Nodes,
    /// Whether clients go through a relay pod. By default they do if pod addresses are out of reach.
    pub relay: Option<bool>,
    /// What the plan needs.
    pub needs: Set<Capability>,
    /// Whether the plan deletes pods.
    pub deletes_pods: bool,
    /// The rollouts of the plan: the nodes that each may be aimed at, and its image.
    pub rollouts: Vec<(Vec<NodeName>, Option<String>)>,
    /// Whether a fault of the plan may replace a pod, so that clients must follow it to a new address.
    pub replaces_pods: bool,
    /// After this time Kubernetes removes the run's pods.
    pub lifetime: Duration,
    /// The plan's built-in faults.
    pub faults: Set<FaultKind>,
    /// How long pods and agents may take to start.
    pub start: Duration,
    /// How long an attached node may take to come back after a fault.
    pub heal: Duration,
    /// Whether that is extended for as long as Kubernetes is bringing the node back, up to its longest back-off.
    pub extends_heal: bool,
}

/// Why a run was not begun. Nothing in the cluster was changed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
#[non_exhaustive]
pub struct Refusal(pub String);

/// The nodes of a run, in order.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Nodes {
    /// In new pods, each with this image.
    Owned(Vec<(NodeName, String)>),
    /// In pods that exist.
    Attached(Vec<Selection>),
}

/// The existing pods of one role, or of a system without roles.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Selection {
    /// The nodes. They are given to the pods in the order of the pods' names.
    pub nodes: Vec<NodeName>,
    /// A label selector.
    pub selector: String,
    /// The container that runs the node. Needed if the pod has several and names no default.
    pub container: Option<String>,
}

impl Selection {
    /// The pods of these nodes.
    pub fn new(nodes: Vec<NodeName>, selector: &str, container: Option<&str>) -> Self {
        Selection { nodes, selector: selector.to_owned(), container: container.map(str::to_owned) }
    }
}

impl Deployment {
    /// For a plan without faults.
    pub fn new(kubectl: Kubectl, image: String, nodes: Nodes, lifetime: Duration) -> Self {
        Deployment {
            kubectl,
            image,
            nodes,
            relay: None,
            needs: Set::new(),
            deletes_pods: false,
            rollouts: vec![],
            replaces_pods: false,
            lifetime,
            faults: Set::new(),
            start: created::START,
            heal: Duration::from_secs(30),
            extends_heal: true,
        }
    }

    /// Whether the plan changes the pods' networks.
    fn needs_firewall(&self) -> bool {
        use Capability::{Clients, Cut, Delay, Loss, Rate, Reset, Scramble};
        [Cut, Clients, Delay, Rate, Reset, Loss, Scramble].iter().any(|need| self.needs.contains(need))
    }

    fn uses(&self) -> Vec<Use> {
        let attached = matches!(self.nodes, Nodes::Attached(_));
        let all = [
            (Use::Nodes, !attached || self.relay == Some(true)),
            (Use::Attaching, attached),
            (Use::DeletingPods, self.deletes_pods),
        ];
        all.into_iter().filter_map(|(it, needed)| needed.then_some(it)).collect()
    }

    /// Why clients cannot fall back on a relay pod, if so.
    async fn without_relay(&self) -> Result<Option<String>, String> {
        Ok(match self.relay {
            Some(false) => Some("`cluster.relay` is false".to_owned()),
            Some(true) => None,
            None => {
                let lacking = access::lacking(&self.kubectl, &[Use::Nodes]).await?.join(", ");
                (!lacking.is_empty())
                    .then(|| format!("a relay pod (`cluster.relay`) needs these rights: {lacking}"))
            }
        })
    }

    /// Checks rights and admission without changing anything. Returns one line for each pod that the run
    /// would create or touch.
    ///
    /// # Errors
    /// If the run would not be allowed, or the selectors do not match its nodes.
    pub async fn check(&self) -> Result<Vec<String>, String> {
        let lacking = access::lacking(&self.kubectl, &self.uses()).await?;
        if !lacking.is_empty() {
            return Err(format!(
                "{} lacks these rights: {}; `tribunal doctor --role` prints a Role with them",
                self.kubectl,
                lacking.join(", ")
            ));
        }
        match &self.nodes {
            Nodes::Owned(nodes) => owned::check(self, nodes).await,
            Nodes::Attached(selections) => attach::check(self, selections).await,
        }
    }

    /// Creates the pods or attaches to them. Starts no node yet.
    ///
    /// # Errors
    /// If a pod or an agent does not start; what was created is removed again. A [`Refusal`] if the pods are
    /// out of reach.
    pub async fn prepare(&self, around: Blueprint) -> anyhow::Result<Assembly> {
        match &self.nodes {
            Nodes::Owned(nodes) => owned::prepare(self, nodes, around).await.map_err(anyhow::Error::msg),
            Nodes::Attached(selections) => attach::prepare(self, selections, around).await,
        }
    }
}

/// Why no Kubernetes cluster can do something, if so.
pub fn unsupported(capability: Capability, attached: bool) -> Option<&'static str> {
    Some(match capability {
        Capability::Disk | Capability::PowerFailure => {
            "a pod has no FUSE device: use process, netns, docker or ssh"
        }
        Capability::Cpu | Capability::Memory => "CPU and memory limits need the Docker engine: use docker",
        Capability::Twin => NO_TWINS,
        Capability::Clock if attached => "the clocks of existing pods are left alone",
        Capability::Damage if attached => "the data of existing pods is left alone",
        Capability::Members if attached => "the membership of existing pods is left alone",
        _ => return None,
    })
}

/// The number of pods that a selector offers as nodes.
///
/// # Errors
/// If the pods cannot be listed, or there are none.
pub async fn count(kubectl: &Kubectl, selector: &str) -> Result<usize, String> {
    Ok(attach::candidates(kubectl, selector).await?.len())
}
