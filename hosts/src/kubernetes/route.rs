//! How clients reach the pods: at their addresses, or through local ports and perhaps a relay pod.

use super::{
    Deployment,
    created::Created,
    forward::{Address, Target},
    manifest::{self, AGENT, Privileges},
    relay::Relay,
};
use crate::Node;
use sorted::Map;
use std::{
    collections::BTreeSet,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};
use tokio::task::JoinSet;

/// The error for pods that clients cannot reach, given why there is no relay.
pub(super) fn out_of_reach(without_relay: &str) -> String {
    format!("connections from this machine are not shown to arrive at the pods, and {without_relay}")
}

/// The way to all pods of a run.
#[derive(Default)]
pub(crate) struct Route {
    relay: Option<Arc<Relay>>,
    /// The addresses from which the nodes see clients come, as far as they are known.
    pub(crate) sources: Vec<Ipv4Addr>,
    ports: JoinSet<()>,
}

impl Route {
    /// Starts a relay pod if that is asked for, or unless `proofs` has a [source](super::proof::source) for
    /// every pod.
    pub(super) async fn find(
        deployment: &Deployment,
        run: &str,
        proofs: impl Future<Output = Result<Vec<Option<Ipv4Addr>>, String>>,
        created: &mut Created,
    ) -> Result<Route, String> {
        if deployment.relay != Some(true) {
            if let Some(sources) = proofs.await?.into_iter().collect::<Option<BTreeSet<_>>>() {
                return Ok(Route { sources: Vec::from_iter(sources), ..Route::default() });
            }
            deployment.without_relay().await?.map_or(Ok(()), |why| Err(out_of_reach(&why)))?;
        }
        let (kubectl, image) = (&deployment.kubectl, &deployment.image);
        let pod = manifest::pod(run, image, image, Privileges::Restricted);
        let job = manifest::job(run, "relay", 1, deployment.lifetime, pod);
        let started = created.start(deployment, &[job]).await;
        let (pod, address) = started.map_err(|why| format!("cannot start the relay pod: {why}"))?.remove(0);
        // This agent only holds the lease. What is attached goes to the pod's log, so the relay is not.
        created.agents(kubectl, &[(&pod, AGENT)]).await?;
        let command = kubectl.command(&[
            "exec",
            "--stdin",
            &pod,
            "--container",
            AGENT,
            "--",
            "tribunal",
            "agent",
            "--run",
            run,
            "--relay",
        ]);
        let relay = Relay::open(command).await.map_err(|error| format!("cannot open the relay: {error}"))?;
        Ok(Route::through(relay, vec![address]))
    }

    /// The way through a relay that has these addresses.
    pub(crate) fn through(relay: Relay, sources: Vec<Ipv4Addr>) -> Route {
        Route { relay: Some(Arc::new(relay)), sources, ports: JoinSet::new() }
    }

    pub(super) fn is_relayed(&self) -> bool {
        self.relay.is_some()
    }

    /// Whether clients have lost their way to all pods.
    pub(crate) fn is_broken(&self) -> bool {
        self.relay.as_ref().is_some_and(|relay| relay.is_broken())
    }

    /// The nodes with local ports in place of their own.
    pub(crate) fn forward(&mut self, nodes: &[Node], addresses: Vec<Address>) -> Result<Vec<Node>, String> {
        let mut local: Vec<Map<&'static str, SocketAddr>> = Vec::new();
        for (node, address) in nodes.iter().zip(addresses) {
            let mut ports = Map::new();
            for (name, own) in &node.ports {
                let target = Target { address: address.clone(), port: own.port(), relay: self.relay.clone() };
                let (port, serve) =
                    target.forward().map_err(|error| format!("cannot open a local port: {error}"))?;
                self.ports.spawn(serve);
                ports.insert(*name, port);
            }
            local.push(ports);
        }
        let mut nodes = nodes.to_vec();
        for (node, ports) in nodes.iter_mut().zip(&local) {
            node.ports = ports.clone();
            node.peers.iter_mut().for_each(|peer| peer.ports = local[peer.id as usize - 1].clone());
        }
        Ok(nodes)
    }
}
