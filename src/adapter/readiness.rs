//! Decides when waiting for a node to become ready is pointless, and explains the failure.

use hosts::{Node, TestedCluster, quote_log};
use nemesis::NodeState;
use std::time::Duration;

/// Part of a readiness error that no retry can fix.
pub(crate) const NEEDS_CREDENTIALS: &str =
    "the server requires a password, another user or TLS, which the built-in client does not support";

/// The error to give up with, if any, after `node` was not ready because of `why`. `expired` is the
/// time limit, once it has passed.
pub(crate) async fn failure(
    cluster: &dyn TestedCluster,
    node: &Node,
    why: &str,
    expired: Option<Duration>,
) -> Option<String> {
    if why.contains(NEEDS_CREDENTIALS) {
        return Some(why.to_owned());
    }
    for death in cluster.deaths().await {
        let name = death.split([' ', ':']).next().unwrap_or_default();
        // This node may be waiting for the one that exited.
        if name == &*node.name
            || !cluster.is_simulated() && matches!(cluster.state(&name.into()).await, NodeState::Dead(_))
        {
            return Some(death);
        }
    }
    let limit = expired?;
    cluster.fetch_log(node).await;
    let ports: Vec<String> = node.ports.iter().map(|(name, address)| format!("{name} {address}")).collect();
    let ports = if ports.is_empty() { String::new() } else { format!(" (ports: {})", ports.join(", ")) };
    let log = quote_log(&cluster.log_tail(node));
    Some(format!("{} was not ready within {limit:?}: {}{ports}{log}", node.name, why.trim_end()))
}
