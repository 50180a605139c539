//! Finds what is wrong with the commands and probes of a declared system before any node starts.

use super::{Declared, Template, init::Init, probe::Probe};
use crate::scenario::Test;
use minijinja::Value;
use nemesis::{FaultKind, Planned};
use serde_json::{Value as Json, json};

fn first_mistake<'a>(templates: impl IntoIterator<Item = &'a Template>, scope: &Value) -> Option<String> {
    templates.into_iter().find_map(|template| template.mistake(scope))
}

impl Declared {
    /// Tries each template with sample values.
    pub(super) fn wrong_command(&self) -> Option<String> {
        let scope = |more: Json| self.scope(&self.sample(3), "run", more);
        let init = || match self.init_commands() {
            all if all.iter().any(|words| words.is_empty()) => Some("`init` has an empty command".to_owned()),
            all => first_mistake(all.into_iter().flatten(), &scope(json!({}))),
        };
        let faults = || {
            self.faults.iter().find_map(|(name, fault)| {
                if fault.inject.is_empty() || fault.timeout.is_some_and(|limit| limit.is_zero()) {
                    return Some(format!("`{name}` needs a command in `do`, and a `timeout` above zero"));
                }
                let mistake = first_mistake(fault.templates(), &scope(self.sample_variables(name, fault)))?;
                Some(format!("{mistake}, in the fault `{name}`"))
            })
        };
        let in_part = |part: &Declared| {
            let mistake = part.wrong_start().or_else(|| part.wrong_probe())?;
            Some(part.role.as_ref().map_or(mistake.clone(), |role| format!("{mistake} (role {role})")))
        };
        self.parts().iter().find_map(in_part).or_else(init).or_else(faults)
    }

    fn wrong_start(&self) -> Option<String> {
        let is_name = |name: &&String| !name.is_empty() && !name.contains(['=', '\0']);
        if let Some(name) = self.env.keys().find(|name| !is_name(name)) {
            return Some(format!("`{name}` cannot name an environment variable"));
        }
        let reserved = ["name", "id", "data", "role"];
        if let Some(port) =
            self.ports.iter().find(|port| self.role.is_some() && reserved.contains(&port.as_str()))
        {
            return Some(format!("`{port}` cannot name a port: `node.{port}` has another meaning"));
        }
        let scope = |more: Json| self.scope(&self.sample(3), "run", more);
        first_mistake(self.start_templates().chain(&self.version), &scope(json!({})))
            .or_else(|| first_mistake(&self.client, &scope(json!({"client": 0}))))
    }

    fn wrong_probe(&self) -> Option<String> {
        let scope = |more: Json| self.scope(&self.sample(3), "run", more);
        self.probes().find_map(|(name, probe)| match probe {
            Probe::Request(_) if self.ports.is_empty() => {
                Some(format!("`{name}` is a request, but there is no port"))
            }
            // It may be an operation's, which is known only with the workload; see `wrong_operation`.
            Probe::Request(_) if name == "settled" || name == "agreement" => None,
            Probe::Request(request) => self.wrong_request(name, request),
            Probe::Run(run) if run.run.is_empty() => Some(format!("`run` is empty, in `{name}`")),
            Probe::Run(run) if name != "leader" && (run.claims.is_some() || run.rank.is_some()) => {
                Some(format!("`claims` and `rank` would have no effect in `{name}`"))
            }
            Probe::Run(run) if name != "agreement" && (run.position.is_some() || run.digest.is_some()) => {
                Some(format!("`position` and `digest` would have no effect in `{name}`"))
            }
            Probe::Run(run) => first_mistake(&run.run, &scope(json!({})))
                .or_else(|| {
                    run.expressions()
                        .find_map(|it| it.unknown_name(&scope(json!({"status": 0, "body": null}))))
                })
                .map(|mistake| format!("{mistake}, in `{name}`")),
            // `leader` is only needed by some plans; see `wrong_in`.
            Probe::Client if self.client.is_empty() && name != "leader" => {
                Some(format!("`{name}` asks the client program, but there is no `client`"))
            }
            Probe::Client => None,
            Probe::Log(_) if name != "ready" => {
                Some(format!("`log` is a probe for `ready`, not for `{name}`"))
            }
            Probe::Log(log) => log.pattern().err(),
        })
    }

    /// Whether a probe or `init` asks the client program.
    pub(super) fn asks_client(&self) -> bool {
        self.init == Some(Init::Client)
            || self.parts().iter().any(|part| part.probes().any(|(_, p)| *p == Probe::Client))
    }

    /// Whether `leader: client` has no program to ask.
    pub(super) fn lacks_leader_program(&self) -> bool {
        self.client.is_empty() && self.parts().iter().any(|part| part.leader == Some(Probe::Client))
    }

    /// What is wrong with its commands in this test.
    pub(super) fn wrong_in(&self, test: &Test) -> Option<String> {
        let compose = test.is_deployed();
        if let Some(part) = self
            .parts()
            .into_iter()
            .find(|part| part.start.is_empty() && part.embedded.is_none() && self.at.is_empty() && !compose)
        {
            let whose = part.role.map(|role| format!("the role `{role}` has no `start`"));
            let missing = whose.unwrap_or_else(|| "`start` is missing".to_owned());
            return Some(format!("{missing}: the command of a node, or `at`: where nodes run"));
        }
        if self.init == Some(Init::Client) && self.client.is_empty() {
            return Some("`init` asks the client program, but there is no `client`".to_owned());
        }
        let plan = test.plan().ok()?;
        if self.lacks_leader_program() && plan.faults().any(Planned::needs_leader) {
            return Some(
                "`leader` asks the client program, but there is no `client`, and the plan targets the leader"
                    .to_owned(),
            );
        }
        let promoted = plan.faults().filter(|fault| fault.kind() == FaultKind::Promote);
        let silent =
            self.views().into_iter().filter(|(view, _)| view.promote.is_none()).flat_map(|(_, nodes)| nodes);
        let silent: Vec<_> = silent.collect();
        let may_hit = |target: &nemesis::Target| match target {
            nemesis::Target::Named(names) => names.iter().any(|name| silent.contains(name)),
            _ => !silent.is_empty(),
        };
        promoted.map(Planned::target).any(may_hit).then(|| {
            format!("`promote` may hit {}, which cannot be promoted: name its targets", silent.join(", "))
        })
    }

    /// A template that names a node, port or setting which a cluster of this size does not have.
    pub(super) fn undefined_template(&self, nodes: u32, compose: bool) -> Option<String> {
        let undefined = |view: &Declared, more: Json, templates: Vec<&Template>| {
            let scope = view.scope(&view.sample(nodes as u16), "run", more);
            templates
                .into_iter()
                .find(|word| word.is_undefined_in(&scope))
                .map(|word| word.source().to_owned())
        };
        let in_part = |part: &Declared| {
            let probes = part.probes().filter_map(|(_, probe)| probe.command()).flat_map(|run| &run.run);
            let started =
                if compose { part.env.values().collect() } else { Vec::from_iter(part.start_templates()) };
            undefined(part, json!({}), started.into_iter().chain(probes).collect())
        };
        let common = self.init_commands().into_iter().flatten().chain(&self.client).collect();
        let parts = self.parts();
        let word = parts
            .iter()
            .find_map(in_part)
            .or_else(|| undefined(self, json!({"client": 0}), common))
            .or_else(|| {
            self.faults.iter().find_map(|(name, fault)| {
                // A fault may be meant for one role only.
                let in_part =
                    |part| undefined(part, self.sample_variables(name, fault), fault.templates().collect());
                parts.iter().map(in_part).collect::<Option<Vec<_>>>()?.pop()
            })
        })?;
        let with = if self.roles.is_empty() {
            format!("with `nodes: {nodes}`")
        } else {
            "in these roles".to_owned()
        };
        Some(format!(
            "`{word}` names a node, port or setting that does not exist {with}; add `|default('')` if it may be empty"
        ))
    }
}
