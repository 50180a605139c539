//! Keeps a run from filling a server that holds the user's data.

use super::DeclaredAdapter;
use crate::{adapter::Node, systems::support::space::Space, time};
use futures_util::{StreamExt, future::join_all, stream::FuturesUnordered};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(5);
/// When a node without a known limit is asked again. It may be down, or a replica that becomes the primary.
const RECHECK: Duration = Duration::from_secs(1);

fn guarded<'a>(adapter: &'a DeclaredAdapter, nodes: &'a [Node]) -> impl Iterator<Item = &'a Node> {
    let applies = adapter.access().is_ok_and(|access| access.avoids_side_effects);
    nodes.iter().filter(move |node| applies && !adapter.view(node).is_backend())
}

async fn ask(adapter: &DeclaredAdapter, node: &Node) -> Result<Option<Space>, String> {
    let Some(speaker) = adapter.spec.speaker() else { return Ok(None) };
    let at = adapter.reached(node, None)?;
    time::timeout(PATIENCE, speaker.space(&at)).await.unwrap_or(Err("no response".to_owned()))
}

/// Refuses nodes that are short of space. Returns a warning if one does not tell.
pub(super) async fn check(adapter: &DeclaredAdapter, nodes: &[Node]) -> Result<Option<String>, String> {
    let nodes = Vec::from_iter(guarded(adapter, nodes));
    let answers = join_all(nodes.iter().map(|node| ask(adapter, node))).await;
    let mut warning = None;
    for (Node { name, .. }, answer) in nodes.into_iter().zip(answers) {
        match answer.map(|space| space?.shortage()).map_err(|why| adapter.redact(why)) {
            Ok(Some(shortage)) => return Err(format!("{name}: {shortage}")),
            Ok(None) => {}
            Err(why) => {
                warning = Some(format!(
                    "whether {name} has space for the run's data beside yours was not checked: {why}"
                ));
            }
        }
    }
    Ok(warning)
}

/// Returns once a node is short of space.
pub(super) async fn watch(adapter: &DeclaredAdapter, nodes: &[Node]) -> String {
    let mut all = FuturesUnordered::from_iter(guarded(adapter, nodes).map(|node| watch_node(adapter, node)));
    match all.next().await {
        Some(why) => why,
        None => std::future::pending().await,
    }
}

async fn watch_node(adapter: &DeclaredAdapter, node: &Node) -> String {
    loop {
        let space = ask(adapter, node).await.ok().flatten();
        if let Some(shortage) = space.as_ref().and_then(Space::shortage) {
            return format!("the load was ended early: {}: {shortage}", node.name);
        }
        time::sleep(space.map_or(RECHECK, |space| space.next_check())).await;
    }
}
