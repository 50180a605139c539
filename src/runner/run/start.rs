//! Brings a cluster up: backing roles first, then the nodes that clients talk to, then `init`.

use super::readiness;
use crate::{
    adapter::{Adapter, Node},
    exit::Refused,
    runner::doubt::{Doubt, Outage},
    scenario::{Test, bounds::Extensible},
    time,
};
use anyhow::{Result, anyhow};
use hosts::{Ending, STABLE_AFTER, TestedCluster};
use std::{sync::Arc, time::Duration};

const POLL: Duration = Duration::from_millis(20);
/// How long nodes that listen get to become ready before the next stage, if they may need `init` for that.
const GRACE: Duration = Duration::from_secs(2);

/// Starts every node, and returns when all can serve clients.
pub(crate) async fn start(
    test: &Test,
    cluster: &Arc<dyn TestedCluster>,
    adapter: &Arc<dyn Adapter>,
) -> Result<()> {
    launch(test, cluster, adapter).await?;
    let healthy = || readiness::all_healthy(&**cluster, &test.bounds, Extensible::SetUp);
    if adapter.initializes() {
        // A healthcheck may need `init` to pass, so only the second wait can fail.
        let _ = healthy().await;
    }
    initialize(test, cluster, adapter).await?;
    let with_advice = |why: Doubt| match why.outage {
        Some(Outage::Down) => {
            why.reworded(|why| format!("{why}\nIf it needs longer to start, raise `bounds.set-up`."))
        }
        _ => why,
    };
    healthy().await.map_err(with_advice)?;
    let why = match readiness::wait_for_all(cluster, adapter, test.bounds.set_up.0).await {
        Ok(()) => {
            if test.cluster.compose.is_some() {
                await_restarted(&**cluster).await;
            }
            return Ok(());
        }
        Err((_, answer)) if answer.is_side_effect() => return Err(Refused(answer.message).into()),
        Err((why, _)) => with_advice(why),
    };
    let mut listening = Vec::new();
    for at in test.client_nodes() {
        let listens = adapter.listens(&cluster.uncut()[at]);
        listening.push(time::timeout(Duration::from_secs(1), listens).await == Some(Ok(())));
    }
    match test.roles_advice().filter(|_| listening.contains(&true) && listening.contains(&false)) {
        Some(advice) => Err(why.reworded(|why| format!("{why}\n{advice}")).into()),
        None => Err(why.into()),
    }
}

/// Waits for the nodes that their policies have restarted while others were starting. Such a node may have failed once
/// more just before the last one became ready, and that exit must still belong to the set-up.
async fn await_restarted(cluster: &dyn TestedCluster) {
    // Asking for the deaths makes the cluster look for new exits.
    let restarts = async |skip| {
        cluster.deaths().await;
        cluster.exits(skip).into_iter().filter(|exit| exit.is_restarted && exit.ending != Ending::Code(0))
    };
    let (mut waiting, known) = (Vec::from_iter(restarts(0).await.map(|it| it.node)), cluster.exits(0).len());
    let deadline = time::now() + STABLE_AFTER.as_nanos() as u64;
    while !waiting.is_empty() && time::now() < deadline {
        time::sleep(10 * POLL).await;
        // Its next life begins with all nodes ready.
        restarts(known).await.for_each(|exit| waiting.retain(|node| *node != exit.node));
    }
}

/// Starts the nodes that do not run.
pub(super) async fn launch(
    test: &Test,
    cluster: &Arc<dyn TestedCluster>,
    adapter: &Arc<dyn Adapter>,
) -> Result<()> {
    let (limit, nodes, serving) = (test.bounds.set_up.0, cluster.uncut(), test.client_nodes());
    let starting = Starting { cluster: &**cluster, adapter: &**adapter };
    if test.roles().is_empty() {
        cluster.set_up().await?;
    } else {
        let of = |clients: bool| {
            (0..nodes.len()).filter(|at| serving.contains(at) == clients).map(|at| &nodes[at]).collect()
        };
        let (backing, front): (Vec<&Node>, Vec<&Node>) = (of(false), of(true));
        for node in &backing {
            cluster.start(&node.name).await?;
        }
        // Many applications exit if their database is not there. The reverse dependency exists too,
        // so this wait ends without an error; a node that is not ready is reported below.
        if starting.listening(&backing, limit / 2).await.is_ok() {
            starting.allow(&backing, if adapter.initializes() { GRACE } else { limit / 2 }).await;
        }
        for node in front {
            cluster.start(&node.name).await?;
        }
    }
    Ok(())
}

/// Runs the system's `init`, if it has one.
pub(super) async fn initialize(
    test: &Test,
    cluster: &Arc<dyn TestedCluster>,
    adapter: &Arc<dyn Adapter>,
) -> Result<()> {
    let (limit, nodes) = (test.bounds.set_up.0, cluster.uncut());
    let starting = Starting { cluster: &**cluster, adapter: &**adapter };
    if adapter.initializes() {
        let all = Vec::from_iter(nodes);
        starting.listening(&all, limit).await?;
        starting.allow(&all, GRACE).await;
        let done = time::timeout(limit, adapter.init(nodes, limit)).await;
        let done =
            done.unwrap_or_else(|| Err(format!("it did not end within {limit:?}; see `bounds.set-up`")));
        done.map_err(|why| anyhow!("`init` failed: {why}"))?;
    }
    Ok(())
}

struct Starting<'a> {
    cluster: &'a dyn TestedCluster,
    adapter: &'a dyn Adapter,
}

impl Starting<'_> {
    async fn listening(&self, nodes: &[&Node], limit: Duration) -> Result<(), Doubt> {
        let deadline = time::now() + limit.as_nanos() as u64;
        for node in nodes {
            loop {
                let asked = time::timeout(Duration::from_secs(1), self.adapter.listens(node)).await;
                let Err(why) = asked.unwrap_or_else(|| Err("it does not respond".to_owned())) else { break };
                let expired = (time::now() >= deadline).then_some(limit);
                readiness::failure(self.cluster, node, &why.into(), expired).await.map_or(Ok(()), Err)?;
                time::sleep(POLL).await;
            }
        }
        Ok(())
    }

    /// Gives nodes this long to become ready.
    async fn allow(&self, nodes: &[&Node], limit: Duration) {
        let ready = async {
            for node in nodes {
                while let Err(why) = self.adapter.readiness(node).await {
                    if readiness::failure(self.cluster, node, &why, None).await.is_some() {
                        return;
                    }
                    time::sleep(POLL).await;
                }
            }
        };
        time::timeout(limit, ready).await;
    }
}
