//! The nodes of a test whose system has roles, and the names that its fault plan may use.

use super::{Environment, Test, rounds::aliases::Alias};
use crate::diagnostic::did_you_mean;
use hosts::Role;
use nemesis::{AnyFault, NodeName, Plan, Planned, Target, grudge::CLIENTS};

impl Test {
    /// Advice for when some node of a user's system serves no client, as a database or a worker does not.
    pub(crate) fn roles_advice(&self) -> Option<&'static str> {
        self.profile().users_may_add_roles.then_some(
            "clients go to every node that `roles` does not exempt; give a database or a worker a role of its own \
             in `roles`, without `clients`",
        )
    }

    /// The roles of its system. Empty if all nodes are alike.
    pub(crate) fn roles(&self) -> Vec<Role> {
        self.system.definition().roles()
    }

    /// The nodes of each role, or all of them as one group.
    pub(crate) fn node_groups(&self) -> Vec<Vec<NodeName>> {
        let groups: Vec<Vec<NodeName>> = self.roles().iter().map(Role::node_names).collect();
        if groups.is_empty() {
            vec![self.node_names().into_iter().map(NodeName::from).collect()]
        } else {
            groups
        }
    }

    pub(crate) fn shared_directories(&self) -> Vec<hosts::SharedDirectory> {
        self.system.definition().shared_directories(self)
    }

    /// Whether all of its nodes use the same data directory.
    pub(crate) fn has_one_directory(&self) -> bool {
        let count = self.node_names().len();
        count == 1 || self.shared_directories().iter().any(|it| it.nodes.len() == count)
    }

    /// Whether some role has several nodes.
    pub(crate) fn has_replicas(&self) -> bool {
        self.node_groups().iter().any(|group| group.len() > 1)
    }

    /// Whether its plan may use this name for the node with some role, as with `1st-leader`.
    pub(crate) fn is_alias(&self, name: &str) -> bool {
        self.nemesis.rounds().is_some() && Alias::of(name, self.node_names().len()).is_some()
    }

    /// The positions of the nodes that clients talk to.
    pub(crate) fn client_nodes(&self) -> Vec<usize> {
        let roles = self.roles();
        if roles.is_empty() {
            return (0..self.cluster.nodes as usize).collect();
        }
        let serving = roles.iter().flat_map(|role| (0..role.nodes).map(|_| role.clients));
        serving.enumerate().filter_map(|(at, serves)| serves.then_some(at)).collect()
    }

    /// What does not fit between the roles and the section `cluster`.
    pub(super) fn roles_mistake(&self) -> Option<String> {
        let (roles, cluster) = (self.roles(), &self.cluster);
        let total: u32 = roles.iter().map(|role| role.nodes).sum();
        if !roles.is_empty() && total != cluster.nodes {
            return Some(format!(
                "`nodes` is {}, but the roles have {total}: set `nodes` in each role",
                cluster.nodes
            ));
        }
        if !roles.is_empty() && !roles.iter().any(|role| role.clients) {
            return Some("`roles` must say which of them clients talk to: add `clients: true`".to_owned());
        }
        let own_images = cluster.on == Environment::Docker && cluster.compose.is_none();
        roles.iter().find_map(|role| match &role.image {
            Some(image) if image.starts_with('-') => {
                Some(format!("`{image}` is not a valid name for an image"))
            }
            Some(_) if !own_images && self.kubernetes().is_none() => Some(format!(
                "`image` of the role {} is for `on: docker` without `compose`, or `on: kubernetes`",
                role.name
            )),
            None if own_images && cluster.image.is_none() => {
                Some(format!("the role `{}` needs an `image`", role.name))
            }
            _ => None,
        })
    }

    /// Replaces the names of roles and of compose services in a plan by those of their nodes.
    pub(super) fn name_nodes(&self, plan: &mut Plan<AnyFault>) -> Result<(), String> {
        let (roles, nodes, services) = (self.roles(), self.node_names(), &self.cluster.services);
        let nodes_of = |name: &NodeName| -> Option<Vec<NodeName>> {
            if &**name == CLIENTS || nodes.iter().any(|node| **name == **node) {
                return Some(vec![name.clone()]);
            }
            let named =
                |role: &&Role| **name == *role.name || role.nodes == 1 && **name == format!("{}1", role.name);
            let at = services.iter().position(|service| **name == **service).filter(|_| roles.is_empty());
            let of_service =
                at.and_then(|at| if services.len() == 1 { Some(&nodes[..]) } else { nodes.get(at..=at) });
            let of_service = of_service.map(|nodes| nodes.iter().map(|node| node.as_str().into()).collect());
            roles.iter().find(named).map(Role::node_names).or(of_service)
        };
        for name in plan.names().iter().filter(|name| nodes_of(name).is_none() && !self.is_alias(name)) {
            if Alias::of(name, usize::MAX).is_some() {
                return Err(match self.nemesis.rounds() {
                    Some(_) => format!("`{name}` names no node: the cluster has too few nodes"),
                    None => format!("`{name}` names a node only in a plan with `rounds`"),
                });
            }
            if roles.is_empty() {
                // Other unknown names are refused with the rest of the plan.
                if plan.faults().any(|fault| is_target(fault, name)) {
                    name.parse::<Target>()?;
                }
                continue;
            }
            let mut known: Vec<&str> =
                roles.iter().filter(|role| role.nodes > 1).map(|role| &*role.name).collect();
            known.extend(nodes.iter().map(String::as_str));
            let hint =
                did_you_mean(name, &[&known[..], &["leader", "follower", "majority", "minority"]].concat());
            return Err(format!("there is no role or node `{name}`{hint} (available: {})", known.join(", ")));
        }
        plan.expand_names(&|name| nodes_of(name).unwrap_or_else(|| vec![name.clone()]));
        Ok(())
    }
}

fn is_target(fault: &AnyFault, name: &NodeName) -> bool {
    let peers = fault.built_in().and_then(|fault| fault.peers.as_ref());
    [Some(fault.target()), peers]
        .into_iter()
        .flatten()
        .any(|t| matches!(t, Target::Named(names) if names.contains(name)))
}
