//! How clients reach the pods: at their addresses, or through local ports and perhaps a relay pod.

use super::{
    Deployment,
    created::Created,
    forward::{Address, Target},
    manifest::{self, AGENT, Privileges},
    relay::{self, Relay},
};
use crate::{Node, agent::Extension, agents::Agent};
use futures_util::future::join_all;
use sorted::Map;
use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::{io::AsyncReadExt, task::JoinSet, time::timeout};

/// How long a pod may take to answer at its own address.
const DIRECT: Duration = Duration::from_secs(3);

/// How to find out whether a pod's address can be reached.
pub(super) enum Test<'a> {
    /// Ask the agent in the pod to accept a connection. That also shows where clients come from.
    Agent(Ipv4Addr, &'a Agent),
    /// Connect to the node.
    Port(SocketAddr),
}

impl Test<'_> {
    /// `None` if the pod is out of reach. Otherwise the address that it sees, if known.
    async fn run(&self) -> Option<Option<Ipv4Addr>> {
        let (address, agent) = match self {
            Test::Port(port) => return timeout(DIRECT, relay::dial(*port)).await.ok()?.ok().map(|_| None),
            Test::Agent(address, agent) => (*address, agent),
        };
        // Another machine may have the pod's address in the tester's own network.
        let token = format!("{:016x}", rand::random::<u64>());
        let port: u16 = agent.send(Extension::Greet { token: token.clone() }).await.ok()?;
        let mut greeting = String::new();
        let read =
            async { relay::dial((address, port).into()).await?.take(64).read_to_string(&mut greeting).await };
        timeout(DIRECT, read).await.ok()?.ok()?;
        Some(greeting.strip_prefix(&token)?.trim().parse().ok())
    }
}

/// The way to all pods of a run.
#[derive(Default)]
pub(super) struct Route {
    relay: Option<Arc<Relay>>,
    /// The addresses from which the nodes see clients come, as far as they are known.
    pub(super) sources: Vec<Ipv4Addr>,
    ports: JoinSet<()>,
}

impl Route {
    /// Starts a relay pod if that is asked for or needed.
    pub(super) async fn find(
        deployment: &Deployment,
        run: &str,
        tests: &[Test<'_>],
        created: &mut Created,
    ) -> Result<Route, String> {
        if deployment.relay != Some(true) {
            let seen = join_all(tests.iter().map(Test::run)).await;
            if deployment.relay == Some(false) || seen.iter().all(Option::is_some) {
                let mut sources: Vec<Ipv4Addr> = seen.into_iter().flatten().flatten().collect();
                sources.sort();
                sources.dedup();
                return Ok(Route { sources, ..Route::default() });
            }
        }
        let (kubectl, image) = (&deployment.kubectl, &deployment.image);
        let pod = manifest::pod(run, image, image, Privileges::Restricted);
        let job = manifest::job(run, "relay", 1, deployment.lifetime, pod);
        let started = created.start(kubectl, &[job]).await;
        let (pod, address) = started.map_err(|why| format!("cannot start the relay pod: {why}"))?.remove(0);
        // This agent only holds the lease. What is attached goes to the pod's log, so the relay is not.
        created.agents(kubectl, &[(&pod, AGENT)]).await?;
        let command =
            kubectl.command(&["exec", "--stdin", &pod, "--", "tribunal", "agent", "--run", run, "--relay"]);
        let relay = Relay::open(command).await.map_err(|error| format!("cannot open the relay: {error}"))?;
        Ok(Route { relay: Some(Arc::new(relay)), sources: vec![address], ports: JoinSet::new() })
    }

    pub(super) fn is_relayed(&self) -> bool {
        self.relay.is_some()
    }

    /// Whether clients have lost their way to all pods.
    pub(super) fn is_broken(&self) -> bool {
        self.relay.as_ref().is_some_and(|relay| relay.is_broken())
    }

    /// The nodes with local ports in place of their own.
    pub(super) fn forward(&mut self, nodes: &[Node], addresses: Vec<Address>) -> Result<Vec<Node>, String> {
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
