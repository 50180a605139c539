//! Tells which healthchecks and exposed ports a container has only because it shares an image, or a block of the
//! Compose file, with a service that runs another program. Pure.

use super::{command::Listed, resolved::entries};
use crate::{Listening, Role};
use serde_json::Value;

/// The services of a project that runs.
#[derive(Clone, Copy)]
pub(super) struct Stack<'a> {
    pub(super) resolved: &'a Value,
    pub(super) containers: &'a [Listed],
    pub(super) roles: &'a [Role],
}

impl<'a> Stack<'a> {
    pub(super) fn service(&self, container: &Listed) -> &'a Value {
        &self.resolved["services"][&container.service]
    }

    fn role(&self, container: &Listed) -> Option<&'a Role> {
        self.roles.iter().find(|role| role.name == container.service)
    }

    /// The containers that run another program.
    fn others(&self, own: &'a Listed) -> impl Iterator<Item = &'a Listed> + use<'a> {
        let program = |it: &'a Listed| (&it.config.entrypoint, &it.config.command);
        self.containers.iter().filter(move |other| program(other) != program(own))
    }

    fn lists_ports(&self, container: &Listed) -> bool {
        !super::listed_ports(self.resolved, Some(&container.service)).is_empty()
    }

    /// Whether a container's healthcheck is meant for a server that it does not run. Compose lets such a container
    /// run although it is unhealthy.
    pub(super) fn has_foreign_check(&self, container: &'a Listed) -> bool {
        let (check, role) = (&container.config.healthcheck.test, self.role(container));
        let is_awaited = entries(&self.resolved["services"])
            .any(|(_, other)| other["depends_on"][&container.service]["condition"] == "service_healthy");
        // Without roles, every node serves clients.
        if check.is_empty() || is_awaited || self.roles.is_empty() || role.is_some_and(|role| role.clients) {
            return false;
        }
        let is_worker = role.is_some_and(|role| role.listening == Listening::Never);
        let is_server =
            |other: &Listed| self.lists_ports(other) || self.role(other).is_some_and(|it| it.clients);
        let is_of_server =
            self.others(container).any(|other| other.config.healthcheck.test == *check && is_server(other));
        is_of_server && (is_worker || !self.lists_ports(container))
    }

    /// The services with another program that expose the same port. One of them may be its only user.
    pub(super) fn other_users(&self, container: &'a Listed, port: u16) -> Vec<&'a str> {
        let has_port = |other: &&Listed| {
            other.exposed_ports.contains(&port)
                || super::listed_ports(self.resolved, Some(&other.service)).contains(&port)
        };
        // Two servers from different images may well have the same port.
        let source = |it: &Listed| match self.service(it) {
            service if service["build"].is_object() => &service["build"]["context"],
            service => &service["image"],
        };
        let is_alike = |other: &&Listed| other.image == container.image || source(other) == source(container);
        self.others(container).filter(has_port).filter(is_alike).map(|other| &*other.service).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_check_is_foreign_if_a_worker_has_it_from_a_server() {
        // The keys of the service, its check, whether its role has `ports: []`, and the result.
        for (keys, check, is_worker, expected) in [
            ("", "curl", true, true),
            ("", "other", true, false),
            ("healthcheck: {test: [curl]}", "curl", true, true),
            ("healthcheck: {test: [ping]}", "ping", true, false),
            ("", "curl", false, true),
            ("", "other", false, false),
            ("expose: [81]", "curl", false, false),
        ] {
            let mut resolved: Value =
                serde_yaml::from_str(&format!("services: {{web: {{ports: [80]}}, job: {{{keys}}}}}"))
                    .unwrap();
            let container = |service: &str, check: &str| {
                let config = json!({"Cmd": [service], "Healthcheck": {"Test": [check]},
                    "Labels": {"com.docker.compose.service": service}});
                Listed::of(serde_json::from_value(json!({"Config": config})).unwrap())
            };
            let containers = [container("web", "curl"), container("job", check)];
            let mut roles = ["web", "job"].map(|name| Role::new(name, 1, &["main"]));
            roles[0].clients = true;
            roles[1].listening = if is_worker { Listening::Never } else { Listening::Assumed };
            let foreign = |resolved: &Value| {
                let stack = Stack { resolved, containers: &containers, roles: &roles };
                [0, 1].map(|at| stack.has_foreign_check(&containers[at]))
            };
            assert_eq!(foreign(&resolved), [false, expected], "{keys} {check}");
            resolved["services"]["web"]["depends_on"] = json!({"job": {"condition": "service_healthy"}});
            assert_eq!(foreign(&resolved), [false, false]);
        }
    }
}
