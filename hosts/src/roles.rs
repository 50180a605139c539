//! Roles: groups of nodes that run the same program, such as app servers and their database.

use nemesis::NodeName;

/// The nodes of a system that run the same program.
///
/// ```
/// let mut app = hosts::Role::new("app", 2, &["http"]);
/// app.clients = true;
/// assert_eq!(app.node_names(), ["app1".into(), "app2".into()]);
/// assert_eq!(hosts::Role::new("db", 1, &["sql"]).node_names(), ["db".into()]);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Role {
    /// Its name in plans and reports. With Compose, that of its service.
    pub name: String,
    /// How many nodes it has.
    pub nodes: u32,
    /// The names of each node's ports; at least one.
    pub ports: Vec<&'static str>,
    /// Whether clients talk to its nodes.
    pub clients: bool,
    /// Whether a majority of its nodes is enough to serve.
    pub quorum: bool,
    /// The image of its containers, in place of the cluster's.
    pub image: Option<String>,
    /// What the test says about its listening.
    #[doc(hidden)]
    pub listening: Listening,
}

/// What a test says about the ports of a role. Under Compose, their numbers may be guessed.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Listening {
    /// It names the ports, or a probe.
    Stated,
    /// It says nothing, so the nodes are taken for servers with one port.
    Assumed,
    /// They have no port, as with `ports: []`.
    Never,
}

impl Role {
    /// A role without clients and without a quorum.
    pub fn new(name: &str, nodes: u32, ports: &[&'static str]) -> Self {
        Role {
            name: name.to_owned(),
            nodes,
            ports: ports.to_vec(),
            clients: false,
            quorum: false,
            image: None,
            listening: Listening::Stated,
        }
    }

    /// The role's name for a single node, and otherwise that name with a number from 1.
    pub fn node_names(&self) -> Vec<NodeName> {
        match self.nodes {
            1 => vec![self.name.as_str().into()],
            count => (1..=count).map(|i| format!("{}{i}", self.name).into()).collect(),
        }
    }
}
