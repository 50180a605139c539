//! Container names and host ports, each of which only one container on a machine can have.

use super::{Choice, Rewrite};
use crate::docker::compose::{
    command::SERVICE,
    resolved::{Port, add, add_alias, entries, entries_mut, items, remove, text},
    review::{Published, Remedy},
};
use crate::docker::{RUN, inspect::Container};
use serde_json::{Value, json};

pub(super) fn rewrite(project: &mut Value, rewrite: &mut Rewrite<'_>) {
    for (name, service) in entries_mut(project, "services") {
        container_name(service, rewrite);
        for port in items(&service["ports"]).map(Port::of).filter(|port| port.protocol == "tcp") {
            let published = |target| Published::new(name, target, port.published.unwrap_or(target));
            rewrite.out.review.published.extend(port.target.parse().map(published));
        }
        if rewrite.request.options.drops_host_ports {
            drop_ports(name, service, rewrite);
        } else {
            keep_ports(name, service, rewrite);
        }
    }
    for entry in rewrite.entries(Choice::Shared) {
        if let Some(port) = entry.strip_prefix("localhost:").and_then(|port| port.parse().ok()) {
            rewrite.says(Choice::Shared, entry);
            rewrite.out.review.host_ports.push(port);
        }
    }
    let mentions = &rewrite.host.mentions;
    if mentions.runs_compose {
        let why = "a command of the test runs Compose, which acts on your own project and not on the run's. Give the \
                   service a `container_name`, and use that with `docker exec`.";
        rewrite.require_consent("docker-compose", why.to_owned());
    }
    let is_users =
        |it: &&Container| it.label(RUN).is_empty() && project["services"].get(it.label(SERVICE)).is_some();
    if let Some(container) =
        rewrite.host.containers.iter().find(is_users).filter(|_| mentions.lists_containers)
    {
        let why = format!(
            "a command of the test looks containers up, and may find your {}. Add `--filter label={RUN}` to it.",
            container.name()
        );
        rewrite.require_consent("docker-ps", why);
    }
    // A consent stays valid while the user's stack is down.
    for name in
        mentions.names.iter().map(String::as_str).chain(mentions.lists_containers.then_some("docker-ps"))
    {
        rewrite.says(Choice::Shared, name);
    }
    // Compose generates names such as `shop-db-1` from the name of the user's project.
    for container in rewrite.host.containers.iter().filter(|it| mentions.names.contains(it.name())) {
        let is_named = entries(&project["services"]).any(|(_, it)| it["container_name"] == container.name());
        if !is_named && project["services"].get(container.label(SERVICE)).is_some() {
            let why = "a command of the test names this container of your own stack";
            rewrite.require_consent(container.name(), why.to_owned());
        }
    }
}

fn container_name(service: &mut Value, rewrite: &mut Rewrite<'_>) {
    let (name, review) = (text(&service["container_name"]), &mut rewrite.out.review);
    if name.is_empty() {
        return;
    }
    // Without the name, a command such as `docker kill NAME` would hit the user's container.
    if rewrite.host.mentions.names.contains(&name)
        || rewrite.request.options.shared.contains(&format!("container:{name}"))
    {
        review.is_exclusive = true;
        review.note(format!("the container name {name} is kept, since the test uses it"));
        if rewrite.host.containers.iter().any(|container| container.name() == name) {
            let why = "the test's commands use this `container_name`, and another container has it. Remove that one \
                       with `docker compose down`; stopping it is not enough.";
            review.refuse(&name, Remedy::Other, why);
        }
        rewrite.says(Choice::Shared, &format!("container:{name}"));
    } else {
        remove(service, "container_name");
        add_alias(service, &name);
        review.note(format!("the container name {name} is only a network alias"));
    }
}

fn drop_ports(name: &str, service: &mut Value, rewrite: &mut Rewrite<'_>) {
    for port in items(&remove(service, "ports")).map(Port::of) {
        let protocol = if port.protocol == "tcp" { String::new() } else { format!("/{}", port.protocol) };
        if !items(&service["expose"]).any(|known| text(known) == port.target) {
            add(&mut service["expose"], json!(port.target + &protocol));
        }
        if let Some(number) =
            port.published.filter(|number| rewrite.host.mentions.local_ports.contains(number))
        {
            let why = format!(
                "a command of the test uses this host port, which leads to your own {name} and not to the run's. Use the \
                 node's address in the command, or remove `host-ports: false`."
            );
            rewrite.require_consent(&format!("localhost:{number}"), why);
        }
    }
}

fn keep_ports(name: &str, service: &Value, rewrite: &mut Rewrite<'_>) {
    for port in items(&service["ports"]).map(Port::of) {
        let (Some(number), review) = (port.published, &mut rewrite.out.review) else { continue };
        review.is_exclusive = true;
        review.host_ports.push(number);
        review.note(format!("{name} keeps the host port {number}; `host-ports: false` drops it"));
        if rewrite.host.busy_ports.contains(&port) {
            let why = format!(
                "{name} publishes it, and it is in use. Tribunal's clients do not need it: add `host-ports: false` to \
                 `cluster`, or stop your own stack."
            );
            review.refuse(&format!("host port {number}"), Remedy::Other, why);
        }
    }
}
