//! The role of each node at one moment of a run, as far as the leader probe has shown it. Pure.

use super::record::Leader;
use nemesis::NodeName;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Role {
    Leader,
    /// The node that the leader has replaced. It may not know that yet.
    FormerLeader,
    Follower,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Situation {
    /// Since the load began.
    pub(crate) leader_changes: usize,
    /// Those of the leader and its peers.
    pub(crate) roles: BTreeMap<NodeName, Role>,
}

impl Situation {
    /// `None` if no leader was known yet. `groups` has the nodes of each declared role.
    pub(crate) fn at(time_ns: u64, leaders: &[Leader], groups: &[Vec<NodeName>]) -> Option<Situation> {
        let (leader, earlier) =
            leaders[..leaders.partition_point(|it| it.since_ns <= time_ns)].split_last()?;
        let peers = groups.iter().find(|group| group.iter().any(|node| **node == *leader.node))?;
        let role = |node: &str| match earlier.last() {
            _ if node == leader.node => Role::Leader,
            Some(former) if node == former.node => Role::FormerLeader,
            _ => Role::Follower,
        };
        let roles = peers.iter().map(|node| (node.clone(), role(node))).collect();
        Some(Situation { leader_changes: earlier.len(), roles })
    }
}
