//! Waits for nodes to become ready, decides when that is pointless, and explains the failure.

use super::exits;
use crate::{
    adapter::{Adapter, Node, NotReady},
    runner::doubt::{Cause, Doubt, Outage},
    scenario::bounds::{BoundsSection, Extensible},
    time,
};
use hosts::{TestedCluster, quote_log};
use nemesis::NodeState;
use std::{sync::Arc, time::Duration};

/// Waits until every node can serve clients. The error names the first that cannot, why, and the
/// end of its log.
pub(crate) async fn all_ready(
    defendant: &Arc<dyn TestedCluster>,
    adapter: &Arc<dyn Adapter>,
    limit: Duration,
) -> Result<(), Doubt> {
    wait_for_all(defendant, adapter, limit).await.map_err(|(doubt, _)| doubt)
}

/// [`all_ready`], with the last answer of the node that is not ready.
pub(super) async fn wait_for_all(
    defendant: &Arc<dyn TestedCluster>,
    adapter: &Arc<dyn Adapter>,
    limit: Duration,
) -> Result<(), (Doubt, NotReady)> {
    let deadline = time::now() + limit.as_nanos() as u64;
    for node in defendant.members() {
        let mut why = NotReady::from("it does not respond");
        loop {
            let asked =
                time::timeout(adapter.probe_time().max(Duration::from_secs(1)), adapter.readiness(node))
                    .await;
            match asked {
                Some(Ok(())) => break,
                Some(Err(error)) => why = error,
                None => {}
            }
            let expired = (time::now() >= deadline).then_some(limit);
            if let Some(failure) = failure(&**defendant, node, &why, expired).await {
                return Err((failure, why));
            }
            time::sleep(Duration::from_millis(20)).await;
        }
    }
    Ok(())
}

/// Waits until every node passes its healthcheck. A bound that the test has not set is extended to what the check allows.
pub(super) async fn all_healthy(
    cluster: &dyn TestedCluster,
    bounds: &BoundsSection,
    bound: Extensible,
) -> Result<(), Doubt> {
    let (began, least) = (time::now(), if bound == Extensible::SetUp { bounds.set_up } else { bounds.heal });
    for node in cluster.uncut() {
        while let Some(unready) = cluster.unhealthy(&node.name).await {
            let limit = if bounds.is_fixed(bound) { least.0 } else { least.0.max(unready.allowance) };
            let waited = Duration::from_nanos(time::now() - began);
            let expired = (waited >= limit).then_some(Duration::from_secs(waited.as_secs()));
            failure(cluster, node, &unready.why.into(), expired).await.map_or(Ok(()), Err)?;
            time::sleep(Duration::from_millis(500)).await;
        }
    }
    Ok(())
}

/// The error to give up with, if any, after `node` was not ready because of `why`. `expired` is the
/// time limit, once it has passed.
pub(super) async fn failure(
    cluster: &dyn TestedCluster,
    node: &Node,
    why: &NotReady,
    expired: Option<Duration>,
) -> Option<Doubt> {
    if why.is_permanent() {
        return Some(Doubt::new(Cause::Tester, &why.message));
    }
    let has_deaths = !cluster.deaths().await.is_empty();
    for other in cluster.uncut().iter().filter(|_| has_deaths) {
        let Some(death) = exits::doubt_about(cluster, &other.name, &Default::default()) else { continue };
        let state = cluster.state(&other.name).await;
        if cluster.is_restarting(&other.name) {
            if expired.is_some() && other.name == node.name {
                return Some(death);
            }
            continue;
        }
        // This node may be waiting for the one that exited. One that was started again gets its time.
        if other.name == node.name && cluster.is_orchestrated() || matches!(state, NodeState::Dead(_)) {
            return Some(death);
        }
    }
    let limit = expired?;
    cluster.fetch_log(node).await;
    let ports: Vec<String> = node.ports.iter().map(|(name, address)| format!("{name} {address}")).collect();
    let ports = if ports.is_empty() { String::new() } else { format!(" (ports: {})", ports.join(", ")) };
    let log = quote_log(&cluster.log_tail(node));
    let message =
        format!("{} was not ready within {limit:?}: {}{ports}{log}", node.name, why.message.trim_end());
    Some(Doubt::of_outage(Cause::System, Outage::Down, message))
}
