//! `system.roles`: groups of nodes that run different programs.
//!
//! ```yaml
//! roles:
//!   db: {start: [redis-server, --port, "{{ node.main|port }}"]}
//!   app: {nodes: 2, clients: true, start: [./app], env: {DB: "{{ roles.db[0].main }}"}}
//! ```
//! Each role is also a [`Declared`] of its own, a *view*, which starts and probes its nodes.

use super::{Commands, Declared, Template, kept, probe::Probe};
use hosts::{Listening, Role};
use nemesis::{NodeName, Target, grudge::CLIENTS};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

/// One role. What it leaves out comes from the system's section.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "a role")]
pub(super) struct RoleSpec {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) nodes: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) clients: Option<bool>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    quorum: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    ports: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Commands::is_empty")]
    pub(super) start: Commands,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) embedded: Option<Vec<Template>>,
    #[serde(rename = "shared-directory", skip_serializing_if = "Option::is_none")]
    pub(super) shared_directory: Option<bool>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    env: BTreeMap<String, Template>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    files: BTreeMap<String, Template>,
    #[serde(skip_serializing_if = "Commands::is_empty")]
    pub(super) before: Commands,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) image: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    at: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ready: Option<Probe>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) leader: Option<Probe>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) promote: Option<Probe>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) agreement: Option<Probe>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) version: Vec<Template>,
}

impl RoleSpec {
    fn count(&self) -> u32 {
        self.nodes.unwrap_or(self.at.len().max(1) as u32)
    }
}

/// The roles, in the order of the file.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Roles(pub(super) Vec<(String, RoleSpec)>);

impl Roles {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The addresses of all nodes that already run.
    pub(super) fn addresses(&self) -> Vec<String> {
        self.0.iter().flat_map(|(_, role)| role.at.clone()).collect()
    }
}

impl Serialize for Roles {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.collect_map(self.0.iter().map(|(name, role)| (name, role)))
    }
}

impl<'de> Deserialize<'de> for Roles {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct InOrder;
        impl<'de> de::Visitor<'de> for InOrder {
            type Value = Roles;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a mapping from names to roles")
            }
            fn visit_map<A: de::MapAccess<'de>>(self, mut map: A) -> Result<Roles, A::Error> {
                let mut roles = Vec::new();
                while let Some((name, role)) = map.next_entry::<String, Option<RoleSpec>>()? {
                    let role = role.unwrap_or_default();
                    // Node names are made before validation.
                    if !(1..=MOST_NODES).contains(&role.count()) {
                        let why = format!(
                            "`nodes` of the role {name} is {}; it must be 1 to {MOST_NODES}",
                            role.count()
                        );
                        return Err(de::Error::custom(why));
                    }
                    roles.push((name, role));
                }
                if roles.is_empty() { Err(de::Error::custom("`roles` is empty")) } else { Ok(Roles(roles)) }
            }
        }
        d.deserialize_map(InOrder)
    }
}

const MOST_NODES: u32 = 50;

impl Declared {
    /// Whether clients talk to a role. They do if it is the only one, or an embedded program.
    pub(super) fn has_clients(&self, role: &RoleSpec) -> bool {
        role.clients.unwrap_or(self.roles.0.len() == 1 || role.embedded.is_some())
    }

    /// The names of a role's ports. It may have none.
    pub(super) fn ports_of(&self, role: &RoleSpec) -> Vec<String> {
        let inherited =
            || if self.has_clients(role) { self.ports.clone() } else { Declared::default().ports };
        role.ports.clone().unwrap_or_else(inherited)
    }

    /// Gives each role this many nodes.
    pub(crate) fn resize_roles(&mut self, sizes: &[usize]) {
        for ((_, role), size) in self.roles.0.iter_mut().zip(sizes) {
            if role.count() as usize != *size {
                role.nodes = Some(*size as u32);
            }
        }
    }

    /// Gives each role that does not state its `nodes` the number that `count` has for it, if any.
    pub(crate) fn count_roles(
        &mut self,
        count: impl Fn(&str) -> Result<Option<u32>, String>,
    ) -> Result<(), String> {
        for (name, role) in self.roles.0.iter_mut().filter(|(_, role)| role.nodes.is_none()) {
            role.nodes = count(name)?;
            if role.count() > MOST_NODES {
                return Err(format!(
                    "the role {name} would have {} nodes; the most is {MOST_NODES}",
                    role.count()
                ));
            }
        }
        Ok(())
    }

    /// The roles as the runner and the hosts know them.
    pub(super) fn layout(&self) -> Vec<Role> {
        let role = |(name, spec): &(String, RoleSpec)| {
            // Links are made of ports, so a node without any gets one that it does not use.
            let ports = Some(self.ports_of(spec)).filter(|ports| !ports.is_empty());
            let mut role = Role::new(name, spec.count(), &kept(&ports.unwrap_or(Declared::default().ports)));
            (role.clients, role.quorum, role.image) =
                (self.has_clients(spec), spec.quorum, spec.image.clone());
            role.listening = match self.ports_of(spec).len() {
                0 => Listening::Never,
                1 if role.clients || spec.ports.is_none() && spec.ready.is_none() => Listening::Assumed,
                _ => Listening::Stated,
            };
            role
        };
        self.roles.0.iter().map(role).collect()
    }

    /// Each role's view with the names of its nodes.
    pub(super) fn views(&self) -> Vec<(Declared, Vec<NodeName>)> {
        let view = |((name, role), layout): (&(String, RoleSpec), Role)| {
            let inherited = |own: &Option<Probe>, common: &Option<Probe>| {
                own.clone().or_else(|| common.clone().filter(|_| layout.clients))
            };
            let view = Declared {
                role: Some(name.clone()),
                ports: self.ports_of(role),
                start: role.start.clone(),
                embedded: role.embedded.clone(),
                shared_directory: role.shared_directory,
                env: self.env.clone().into_iter().chain(role.env.clone()).collect(),
                files: role.files.clone(),
                before: role.before.clone(),
                user: role.user.clone().or(self.user.clone()),
                ready: inherited(&role.ready, &self.ready),
                leader: inherited(&role.leader, &self.leader),
                promote: inherited(&role.promote, &self.promote),
                agreement: inherited(&role.agreement, &self.agreement),
                version: if role.version.is_empty() && layout.clients {
                    &self.version
                } else {
                    &role.version
                }
                .clone(),
                ..self.clone()
            };
            (view, layout.node_names())
        };
        self.roles.0.iter().zip(self.layout()).map(view).collect()
    }

    /// What starts and probes the nodes: the view of each role, or the system itself.
    pub(super) fn parts(&self) -> Vec<Declared> {
        match self.roles.is_empty() || self.role.is_some() {
            true => vec![self.clone()],
            false => self.views().into_iter().map(|(view, _)| view).collect(),
        }
    }

    /// What starts and probes a node.
    pub(super) fn view_of(&self, node: &NodeName) -> Declared {
        let view = self.views().into_iter().find(|(_, nodes)| nodes.contains(node));
        view.map_or_else(|| self.clone(), |(view, _)| view)
    }

    /// Whether this is the view of a role that clients do not talk to.
    pub(super) fn is_backend(&self) -> bool {
        self.roles.0.iter().any(|(name, role)| self.role.as_ref() == Some(name) && !self.has_clients(role))
    }

    /// What is wrong with the roles as a whole.
    pub(super) fn wrong_roles(&self) -> Option<String> {
        if self.roles.is_empty() {
            return None;
        }
        if self.built_in().is_some() {
            return Some(format!(
                "`roles` cannot be added to {}: give your system another `name`",
                self.name
            ));
        }
        let common = [
            ("start", self.start.is_empty()),
            ("embedded", self.embedded.is_none()),
            ("files", self.files.is_empty()),
            ("before", self.before.is_empty()),
        ];
        if let Some((key, _)) = common.into_iter().find(|(_, absent)| !absent) {
            return Some(format!("`{key}` belongs in each of the `roles`"));
        }
        if self.at != self.roles.addresses() {
            return Some("`at` belongs in each of the `roles`".to_owned());
        }
        let mut taken = BTreeSet::new();
        for ((name, spec), role) in self.roles.0.iter().zip(self.layout()) {
            let plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
            if !name.starts_with(|c: char| c.is_ascii_alphanumeric()) || !name.chars().all(plain) {
                return Some(format!("`{name}` cannot name a role: use letters, digits, `-` and `_`"));
            }
            if name == CLIENTS || name.parse().is_ok_and(|target| !matches!(target, Target::Named(_))) {
                return Some(format!("`{name}` cannot name a role: it has a meaning in fault plans"));
            }
            let names: BTreeSet<NodeName> =
                role.node_names().into_iter().chain([name.as_str().into()]).collect();
            if let Some(twice) = names.into_iter().find(|node| !taken.insert(node.clone())) {
                return Some(format!("`{twice}` would name two nodes or roles; rename the role {name}"));
            }
            if role.clients && self.ports_of(spec).is_empty() {
                return Some(format!(
                    "`ports` of the role {name} must name at least one: clients use the last"
                ));
            }
            if !self.at.is_empty() && spec.at.len() != role.nodes as usize {
                return Some(format!(
                    "`{name}` needs one address in `at` for each node: either all nodes already run, or none"
                ));
            }
            if role.quorum && role.nodes < 3 {
                return Some(format!(
                    "`quorum` would have no effect: the role {name} has fewer than 3 nodes"
                ));
            }
        }
        None
    }
}
