//! Finds what is wrong with a declared system before any node starts.

use super::{Declared, OPERATIONS, probe::Probe};
use crate::{
    scenario::Test,
    systems::{BUNDLED, shipped::SYSTEMS},
};
use checkers::transactions::ConsistencyModel;
use std::collections::BTreeSet;

impl Declared {
    /// What does not fit together, if anything. Each template is tried with sample values.
    pub(crate) fn mistake(&self) -> Option<String> {
        if self.ports.is_empty() {
            return Some("`ports` must name at least one: clients use the last".to_owned());
        }
        if let Some(mistake) = self
            .wrong_sql()
            .or_else(|| self.wrong_embedded())
            .or_else(|| self.wrong_roles())
            .or_else(|| self.unused_key())
            .or_else(|| self.wrong_address())
        {
            return Some(mistake);
        }
        if !self.at.is_empty() && self.parts().iter().any(|part| !part.start.is_empty()) {
            return Some(
                "`at` names nodes that run already, and `start` starts some: use only one of them".to_owned(),
            );
        }
        match (self.client.is_empty(), self.requests.first_key_value()) {
            (true, None) if self.speaker().is_none() && !self.is_embedded() => {
                let known = SYSTEMS.iter().map(|system| system.name).collect::<Vec<_>>().join(", ");
                return Some(format!(
                    "`{}` is not a built-in system ({BUNDLED}, {known}), and it has no requests: declare \
                     `read`, `write` and so on, `sql`, or a `client`",
                    self.name
                ));
            }
            (false, Some((name, _))) if !self.asks_client() => {
                return Some(format!(
                    "`{name}` declares a request, but the `client` program sends all requests"
                ));
            }
            _ => {}
        }
        if let Some(mistake) = self
            .wrong_setting()
            .or_else(|| self.wrong_connection())
            .or_else(|| self.parts().iter().map(Declared::wrong_path).collect::<Option<Vec<_>>>()?.pop())
            .or_else(|| self.parts().iter().find_map(Declared::other_build))
        {
            return Some(mistake);
        }
        if self.claims.as_ref().is_some_and(|claims| claims.wants("env")) {
            return Some("`claims` cannot use `env`, since a stored run is checked without it".to_owned());
        }
        if let Some(claims) = self.claims() {
            match claims {
                Ok(claims)
                    if claims.parse::<ConsistencyModel>().is_ok()
                        || crate::scenario::claims::is_extra(&claims) => {}
                Ok(claims) => {
                    return Some(format!(
                        "`{claims}` is not a consistency model: see `tribunal check --help`"
                    ));
                }
                Err(why) => return Some(why),
            }
        }
        self.wrong_command()
            .or_else(|| self.wrong_fail())
            .or_else(|| self.wrong_statuses())
            .or_else(|| self.unknown_fault())
            .or_else(|| self.wrong_variation())
    }

    fn unknown_fault(&self) -> Option<String> {
        let built_in = nemesis::FaultKind::ALL.iter().map(|kind| kind.name());
        let built_in = built_in.chain(nemesis::IoError::ALL.iter().map(|error| error.name()));
        let built_in = built_in.chain(self.own_life_cycle().actions.iter().map(|action| action.name()));
        let known: Vec<&str> = built_in.chain(self.faults.keys().map(String::as_str)).collect();
        let name = self.tolerates.iter().flatten().find(|name| !known.contains(&name.as_str()))?;
        Some(format!(
            "`{name}` in `tolerates` is not a fault{}",
            crate::diagnostic::did_you_mean(name, &known)
        ))
    }

    /// A key that this kind of system would ignore.
    fn unused_key(&self) -> Option<String> {
        let first = |keys: &[(&'static str, bool)]| keys.iter().find(|key| key.1).map(|key| key.0);
        let name = &self.name;
        let probes = [
            ("ready", self.ready.is_some()),
            ("leader", self.leader.is_some()),
            ("promote", self.promote.is_some()),
            ("settled", !self.settled.is_empty()),
            ("session", self.session.is_some()),
        ];
        if let Some(speaker) = self.built_in_speaker() {
            if !self.at.is_empty() && !speaker.supports_access() {
                return Some(format!(
                    "`at` is not supported by the built-in client of {name}, which needs nodes that the tester has \
                     configured; give the system another `name` and declare its requests or a `client`"
                ));
            }
            let ports =
                self.built_in().is_some_and(|system| system.ports.iter().any(|port| !self.has_port(port)));
            let others =
                [("client", !self.client.is_empty()), ("fail", self.fail.is_some()), ("ports", ports)];
            let request = self.requests.keys().next().map(String::as_str);
            if let Some(key) = request.or(first(&others)).or(first(&probes)) {
                return Some(format!(
                    "`{key}` cannot be changed: {name} has a built-in client; give your system another `name`"
                ));
            }
        }
        if !self.has_operations_program() && !self.operations.is_empty() {
            return Some("`operations` lists what a `client` supports, and there is none".to_owned());
        }
        if self.fail.is_some() && self.has_client_program() && !self.has_request_probe() {
            return Some("`fail` classifies HTTP responses; a `client` reports failures itself".to_owned());
        }
        let parts = self.parts();
        let of_start = [
            ("files", parts.iter().any(|part| !part.files.is_empty())),
            ("before", parts.iter().any(|part| !part.before.is_empty())),
            ("env", parts.iter().any(|part| !part.env.is_empty()) && self.init_commands().is_empty()),
            ("user", parts.iter().any(|part| part.user.is_some())),
            ("vary", self.vary.is_some()),
            ("max-damaged-nodes", self.max_damaged_nodes != 1),
        ];
        let key = first(&of_start).filter(|_| !self.at.is_empty())?;
        let hint = if key == "user" { "; the user of a login belongs in `settings`" } else { "" };
        Some(format!("`{key}` would have no effect: the nodes of `at` already run{hint}"))
    }

    /// An operation that no built-in or registered workload uses, or a mistake in the requests of one.
    pub(super) fn unknown_operation(&self, test: &Test) -> Option<String> {
        let mut known: BTreeSet<&str> = OPERATIONS.into_iter().chain(["echo"]).collect();
        for workload in test.registry().workloads.own() {
            known.extend(workload.part.operations(&test.workload.spec()));
            if workload.name == test.workload.name {
                // Its options may add operations.
                known.extend(test.workload().operations(&test.workload.spec()));
            }
        }
        known.extend(test.all_operations());
        let Some(unknown) = self.operations.iter().find(|f| !known.contains(f.as_str())) else {
            let declared = test.own_operations().map_or(vec![], |_| test.all_operations());
            return self.wrong_operation(&known, &declared).or_else(|| self.wrong_section());
        };
        Some(format!(
            "`{unknown}` is not an operation of any workload (available: {})",
            Vec::from_iter(known).join(", ")
        ))
    }

    /// A log probe for nodes whose logs the tester does not get.
    pub(super) fn unreadable_log(&self) -> Option<String> {
        let has_probe = self.parts().iter().any(|part| matches!(part.ready, Some(Probe::Log(_))));
        (has_probe && !self.at.is_empty()).then(|| {
            "`log` cannot be used with `at`, since the logs of those nodes are not known; use a request or a \
             command as `ready`"
                .to_owned()
        })
    }

    fn wrong_address(&self) -> Option<String> {
        self.endpoints().into_iter().find_map(|address| {
            if address.contains('@') {
                return Some(
                    "an address must not contain a login: use the settings user and password".to_owned(),
                );
            }
            if crate::passwords::occur_in(&address) {
                return Some("an address in `at` must be HOST:PORT, without a password".to_owned());
            }
            let port = address.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
            (port.is_none() || address.contains('/'))
                .then(|| format!("`{address}` in `at` must be HOST:PORT"))
        })
    }

    /// What is wrong in a cluster of this size.
    pub(crate) fn mistake_with(&self, nodes: u32, compose: bool) -> Option<String> {
        if !self.at.is_empty() && self.at.len() != nodes as usize {
            return Some(format!(
                "`nodes` is {nodes}, but `at` lists {}: one address for each node",
                self.at.len()
            ));
        }
        let mut resolved = self.clone();
        if let Ok(access) = self.access() {
            resolved.resolve_settings(&access);
        }
        resolved.undefined_template(nodes, compose).or_else(|| self.setting_needs_more(nodes))
    }
}
