//! Makes the services of a compose project into the roles of a declared system.

use super::{Commands, Declared, Template, roles::RoleSpec, template};
use crate::{
    adapter::Node,
    fault::{FaultContext, FaultOptions},
    scenario::{Test, compose},
};
use hosts::docker::services;
use nemesis::NodeName;
use serde_json::json;
use std::collections::BTreeSet;

impl Declared {
    /// The system with a role for each service that the test declares, gives clients or names in its
    /// plan; without declared roles, for every service that can be a node and is in one network. `None` if the nodes stay
    /// `n1`, `n2`, …: without Compose, and for a test that is complete without roles.
    pub(super) fn with_services(&self, test: &Test) -> Result<Option<Declared>, String> {
        let Some(file) = test.cluster.compose.as_ref().filter(|_| self.built_in().is_none()) else {
            return Ok(None);
        };
        let (listed, declared) = (&test.cluster.services, !self.roles.is_empty());
        let mut planned = test.planned_names();
        planned.retain(|name| !is_numbered(name) && !listed.iter().any(|service| **name == **service));
        if !declared && (listed.is_empty() || !self.start.is_empty() && planned.is_empty()) {
            return Ok(None);
        }
        let all = services::list(file)?;
        let mut system = self.clone();
        let roles = &mut system.roles.0;
        let is_planned = |service: &str| {
            let number = |name: &NodeName| {
                name.strip_prefix(service).map(|rest| rest.bytes().all(|b| b.is_ascii_digit()))
            };
            planned.iter().any(|name| number(name) == Some(true))
        };
        let others = all.iter().filter(|service| {
            let keeps_running = service.can_be_node && !test.cluster.set_up.contains(&service.name);
            keeps_running && service.networks <= 1 && !declared || is_planned(&service.name)
        });
        for name in listed.iter().chain(others.map(|service| &service.name)) {
            if roles.iter().all(|(known, _)| known != name) {
                roles.push((name.clone(), RoleSpec::default()));
            }
        }
        let only = self.roles.0.first().filter(|_| self.roles.0.len() == 1 && listed.is_empty());
        for (name, role) in roles {
            let service = compose::node(&all, name, file)?;
            role.nodes.get_or_insert(service.replicas);
            if listed.contains(name) || only.is_some_and(|(only, _)| only == name) {
                role.clients.get_or_insert(true);
            }
        }
        Ok(Some(system))
    }

    /// Whether settings reach its nodes through `env` alone, which Compose passes on.
    pub(crate) fn configures_nodes_by_env(&self) -> bool {
        let by_env = |part: &Declared| {
            let uses = |template: &&Template| template.wants("settings");
            part.start_templates().filter(uses).count() == part.env.values().filter(uses).count()
        };
        let parts = self.parts();
        parts.iter().any(|part| !part.env.is_empty()) && parts.iter().all(by_env)
    }

    /// Its commands on the tester's machine, for each node and with the options that the plan gives to faults.
    pub(super) fn sample_commands(&self, test: &Test) -> Vec<Vec<String>> {
        let (parts, plan) = (self.parts(), test.plan().ok());
        let probes =
            parts.iter().flat_map(Declared::probes).filter_map(|(_, probe)| Some(&probe.command()?.run[..]));
        let plain = probes.chain(self.init_commands()).chain([&self.client[..]]);
        let mut commands = Vec::from_iter(plain.map(|words| (words, json!({"client": 0}))));
        for (name, fault) in &self.faults {
            let planned = plan.iter().flat_map(|plan| plan.custom()).filter(|it| it.fault == *name);
            for options in planned.map(|it| FaultOptions(it.options.clone())).chain([Default::default()]) {
                let mut context = FaultContext::default();
                context.options = options;
                let mut variables = fault.variables(&context);
                variables["targets"] = json!(test.node_names());
                commands.extend(
                    [&fault.inject, &fault.undo, &fault.seen].map(|words| (&words[..], variables.clone())),
                );
            }
        }
        let (sample, mut all) = (self.sample(test.cluster.nodes as u16), BTreeSet::new());
        let others =
            sample.peers.iter().map(|peer| Node { name: peer.name.clone(), id: peer.id, ..sample.clone() });
        for node in others.chain([sample.clone()]).map(|node| Node { data: Default::default(), ..node }) {
            for (words, variables) in &commands {
                let scope = self.scope(&node, "run", variables.clone());
                let render = |word: &Template| {
                    // The sample nodes are on loopback, and the real ones are not.
                    let host = if word.source().contains("127.0.0.1") { "127.0.0.1" } else { "192.0.2.1" };
                    let is_of_nodes = is_of_nodes(word);
                    let words = template::command(std::slice::from_ref(word), &scope);
                    let words = words.unwrap_or_else(|_| vec![word.source().to_owned()]).into_iter();
                    words.map(move |it| if is_of_nodes { it.replace("127.0.0.1", host) } else { it })
                };
                all.insert(Vec::from_iter(words.iter().flat_map(render)));
            }
        }
        // The commands of `init` also get `env`.
        let scope = self.scope(&sample, "run", json!({}));
        let variables = self.env.values().filter(|it| !self.init_commands().is_empty() && !is_of_nodes(it));
        let values = variables.filter_map(|it| it.render(&scope).ok());
        all.extend(
            values
                .filter(|it| ["localhost", "127.0.0.1", "./"].iter().any(|local| it.contains(local)))
                .map(|it| vec![it]),
        );
        all.into_iter().collect()
    }

    /// Takes the roles of [`Declared::with_services`]. `scale` is the node count of the first.
    pub(super) fn adopt_roles(&mut self, from: Declared, scale: Option<u32>) {
        if self.roles.is_empty() {
            // Compose starts the nodes.
            (self.start, self.before) = (Commands::None, Commands::None);
            self.files.clear();
        }
        self.roles = from.roles;
        if let (Some((_, first)), Some(1..=50)) = (self.roles.0.first_mut(), scale) {
            first.nodes = scale;
        }
    }
}

fn is_of_nodes(template: &Template) -> bool {
    ["node", "nodes", "peers", "roles"].iter().any(|name| template.wants(name))
}

/// Whether a name means something in a cluster without roles.
fn is_numbered(name: &NodeName) -> bool {
    name.parse::<nemesis::Target>().is_ok() || &**name == nemesis::grudge::CLIENTS
}
