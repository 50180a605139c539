//! Names such as `1st-leader` and `2nd-follower`, which stand for the same node throughout one round. Pure.
//!
//! `leader` and `follower` are resolved anew for each fault, so they cannot say "kill the node that was deposed".

use nemesis::{AnyFault, NodeName, Plan, Span, plan::Explicit};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

/// Its number counts from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Alias {
    /// The node that leads when the round begins, and then each of its successors.
    Leader(usize),
    /// A node that does not lead when the name is first used in the round.
    Follower(usize),
}

impl Alias {
    /// Those that a cluster of this size can have.
    pub(crate) fn all(nodes: usize) -> impl Iterator<Item = Alias> {
        const MOST: usize = 20;
        (0..MOST).map(Alias::Leader).chain((0..nodes.saturating_sub(1).min(MOST)).map(Alias::Follower))
    }

    pub(crate) fn of(name: &str, nodes: usize) -> Option<Alias> {
        Alias::all(nodes).find(|alias| alias.to_string() == name)
    }
}

impl fmt::Display for Alias {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (index, role) = match *self {
            Alias::Leader(index) => (index, "leader"),
            Alias::Follower(index) => (index, "follower"),
        };
        write!(f, "{}{}-{role}", index + 1, ["st", "nd", "rd"].get(index).unwrap_or(&"th"))
    }
}

/// The nodes that the aliases of one round stand for.
pub(crate) struct Bindings {
    /// The nodes of each role.
    groups: Vec<Vec<NodeName>>,
    followers: BTreeMap<usize, NodeName>,
    /// Decides among followers that would all do.
    choice: u64,
}

impl Bindings {
    pub(crate) fn new(groups: Vec<Vec<NodeName>>, choice: u64) -> Bindings {
        Bindings { groups, followers: BTreeMap::new(), choice }
    }

    /// The node of a name, given the round's leaders so far. `None` if no node has that role.
    pub(crate) fn node(&mut self, name: &NodeName, leaders: &[NodeName]) -> Option<NodeName> {
        let is_node = self.groups.iter().any(|group| group.contains(name));
        match Alias::of(name, usize::MAX).filter(|_| !is_node) {
            None => Some(name.clone()),
            Some(Alias::Leader(index)) => leaders.get(index).cloned(),
            Some(Alias::Follower(index)) => {
                let node = self.followers.get(&index).cloned().or_else(|| self.free_follower(leaders))?;
                self.followers.insert(index, node.clone());
                Some(node)
            }
        }
    }

    /// A peer of the leader that has no alias yet, and if possible has not led in this round.
    fn free_follower(&self, leaders: &[NodeName]) -> Option<NodeName> {
        let leader = leaders.last()?;
        let mut peers = self.groups.iter().find(|group| group.contains(leader))?.clone();
        peers.retain(|node| node != leader && !self.followers.values().any(|bound| bound == node));
        let first = (self.choice as usize).checked_rem(peers.len())?;
        peers.rotate_left(first);
        peers.into_iter().min_by_key(|node| leaders.contains(node))
    }

    /// A fault with nodes in place of its aliases. `None` unless each name stands for a node of its own.
    pub(crate) fn fault(&mut self, fault: &AnyFault, leaders: &[NodeName]) -> Option<AnyFault> {
        let bind = |name: NodeName| self.node(&name, leaders).map(|node| (name, node));
        let nodes: BTreeMap<NodeName, NodeName> =
            names(fault).into_iter().map(bind).collect::<Option<_>>()?;
        let are_distinct = BTreeSet::from_iter(nodes.values()).len() == nodes.len();
        are_distinct.then(|| renamed(fault, &|name| nodes[name].clone()))
    }
}

fn plan_of(fault: &AnyFault) -> Plan<AnyFault> {
    Plan {
        steps: vec![Explicit { at: Span::ms(0), lasts: Span::ms(0), fault: fault.clone() }],
        ..Plan::empty()
    }
}

/// The names in a fault's targets, links and groups.
pub(crate) fn names(fault: &AnyFault) -> Vec<NodeName> {
    plan_of(fault).names().into_iter().collect()
}

pub(crate) fn renamed(fault: &AnyFault, rename: &dyn Fn(&NodeName) -> NodeName) -> AnyFault {
    let mut plan = plan_of(fault);
    plan.expand_names(&|name| vec![rename(name)]);
    plan.steps.remove(0).fault
}
