//! Nodes that use one data directory, such as several processes of SQLite. Pure.
//!
//! Such nodes run on one machine. Undoing unsynced writes below one that keeps running would be a fault that no real
//! power failure causes, so they fail together.

use nemesis::NodeName;
use std::collections::BTreeSet;

/// The data directory of one node, which others use too.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SharedDirectory {
    /// The node after which it is named.
    pub owner: NodeName,
    /// All nodes that use it.
    pub nodes: Vec<NodeName>,
    /// Whether it is the `data` of them all. Otherwise their commands name it.
    pub is_assigned: bool,
}

impl SharedDirectory {
    /// `nodes` includes `owner`.
    pub fn new(owner: NodeName, nodes: Vec<NodeName>, is_assigned: bool) -> Self {
        SharedDirectory { owner, nodes, is_assigned }
    }
}

/// A node whose calls cannot be told from those of others by their directory.
#[derive(Clone, Debug)]
#[cfg_attr(not(target_os = "linux"), allow(dead_code))]
pub(crate) struct Caller {
    pub(crate) node: NodeName,
    /// Its role, if several roles share the directory.
    pub(crate) role: Option<String>,
}

/// The nodes that `pairs` connect with `node`, directly or through others.
pub(crate) fn connected(node: usize, pairs: &[(usize, usize)]) -> BTreeSet<usize> {
    let mut all = BTreeSet::from([node]);
    while let Some((a, b)) = pairs.iter().find(|(a, b)| all.contains(a) != all.contains(b)) {
        all.extend([a, b]);
    }
    all
}

#[cfg(test)]
mod tests {
    #[test]
    fn nodes_are_connected_through_any_chain_of_directories() {
        let pairs = [(3, 2), (1, 0), (1, 2), (4, 4), (5, 6)];
        assert_eq!(super::connected(0, &pairs), [0, 1, 2, 3].into());
        assert_eq!(super::connected(4, &pairs), [4].into());
    }
}
