//! A test file for the services of a Compose file.

use crate::{installed, scenario::compose};
use anyhow::{Context, Result, bail};
use hosts::docker::{
    compose::{USUAL_NAMES, files},
    services::{self, Service},
};
use nemesis::{Target, grudge::CLIENTS};
use serde_json::json;
use serde_yaml::Value;
use std::path::{Path, PathBuf};

/// Images that an application uses, and its clients do not.
const BACKENDS: [&str; 11] = [
    "postgres",
    "mysql",
    "mariadb",
    "redis",
    "valkey",
    "mongo",
    "etcd",
    "nats",
    "kafka",
    "rabbitmq",
    "memcached",
];

/// A test file for `output`, with `workload` before its sections and `requests` after them.
pub(super) fn test_file(
    file: Option<&Path>,
    clients: &[String],
    output: &Path,
    [workload, requests]: [&str; 2],
) -> Result<String> {
    let usual = || USUAL_NAMES.into_iter().map(Path::new).find(|path| path.is_file());
    let file =
        file.or_else(usual).context("there is no compose.yaml here; give the path of a Compose file")?;
    let (resolved, written) =
        (services::list(file).map_err(anyhow::Error::msg)?, Value::Mapping(services::written(file)));
    for name in clients {
        compose::node(&resolved, name, file).map_err(anyhow::Error::msg)?;
    }
    let mut notes = String::new();
    if let [_, overrides] = &files(file)[..] {
        notes += &format!("{} is applied too\n", overrides.display());
    }
    let mut names = Vec::new();
    for service in &resolved {
        match obstacle(service) {
            Some(why) => notes += &format!("the service {} is not a node: {why}\n", service.name),
            None => names.push(&*service.name),
        }
    }
    let clients = match clients {
        [] => {
            let as_written = |service: &'_ Service| &written[&*service.name];
            let (nodes, others): (Vec<&Service>, Vec<&Service>) =
                resolved.iter().partition(|it| names.contains(&&*it.name));
            let mut guessed =
                guess_clients(&Vec::from_iter(nodes.iter().map(|it| (&*it.name, as_written(it)))));
            // If the application cannot be a node, its database or its worker is no substitute.
            if others.iter().any(|it| is_front(as_written(it))) {
                guessed.retain(|name| is_front(&written[*name]));
            }
            guessed
        }
        named => Vec::from_iter(named.iter().map(String::as_str)),
    };
    if clients.is_empty() || clients.iter().any(|name| !names.contains(name)) {
        bail!(
            "{notes}clients cannot talk to the application of {}; name another service with --service",
            file.display()
        );
    }
    let text = |path: &Path| [workload, &sections(path, &names, &clients), requests].concat();
    let test = installed::file("the test file", &text(file))?.with_defaults();
    if let Some(why) = test.mistake().or_else(|| test.bundled_mistake()) {
        bail!("the services of {} cannot be the nodes of a test: {why}", file.display());
    }
    for note in notes.lines() {
        errln!("note: {note}");
    }
    Ok(text(&relative(file, output)?))
}

/// Why a service does not become a role.
fn obstacle(service: &Service) -> Option<String> {
    let name = &*service.name;
    let is_reserved = name == CLIENTS || name.parse().is_ok_and(|target| !matches!(target, Target::Named(_)));
    service
        .obstacle
        .clone()
        .or_else(|| is_reserved.then(|| "its name has a meaning in fault plans".to_owned()))
}

/// `cluster`, `nemesis` and the start of `system`.
fn sections(file: &Path, names: &[&str], clients: &[&str]) -> String {
    let others: Vec<&str> = names.iter().copied().filter(|name| !clients.contains(name)).collect();
    let fault = match others[..] {
        [] => format!("{{fault: kill, target: {}}}", json!(clients[0])),
        _ => format!("{{fault: partition, groups: [{}, {}]}}", json!(clients), json!(others)),
    };
    let role = |name: &&str| {
        format!("    {}: {{{}}}\n", json!(name), if clients.contains(name) { "clients: true" } else { "" })
    };
    let roles: String = names.iter().map(role).collect();
    let path = json!(file);
    format!(
        "cluster:
  on: docker
  compose: {path}
  # ports: {{app.main: 8080}}       # if the service exposes no port, or several

nemesis:
  # A fault can name any service, or one replica of it, such as app1.
  steps:
    - {{at: 3s, for: 1s, do: {fault}}}

system:
  name: my-application
  # Each role is the service of that name. `clients` marks those that get the requests.
  roles:
{roles}"
    )
}

fn is_backend(service: &Value) -> bool {
    let image = service["image"].as_str().and_then(|image| image.rsplit('/').next()).unwrap_or_default();
    BACKENDS.iter().any(|backend| image.starts_with(backend))
}

fn is_published(service: &Value) -> bool {
    !(service["ports"].is_null() && service["expose"].is_null())
}

fn is_front(service: &Value) -> bool {
    is_published(service) && !is_backend(service)
}

/// The services that look most like the front of the application.
fn guess_clients<'a>(services: &[(&'a str, &Value)]) -> Vec<&'a str> {
    let rank = |(name, service): &(&str, &Value)| {
        let needs = |other: &Value| {
            let needed = &other["depends_on"];
            needed.get(name).is_some()
                || needed.as_sequence().is_some_and(|all| all.iter().any(|n| n == name))
        };
        (!is_backend(service), is_published(service), !services.iter().any(|(_, other)| needs(other)))
    };
    let best = services.iter().map(rank).max();
    services.iter().filter(|service| Some(rank(service)) == best).map(|(name, _)| *name).collect()
}

/// The path of `file` from the directory of `output`.
fn relative(file: &Path, output: &Path) -> Result<PathBuf> {
    let (file, output) = (std::path::absolute(file)?, std::path::absolute(output)?);
    let from = |(up, above): (usize, &Path)| {
        Some(PathBuf::from("../".repeat(up)).join(file.strip_prefix(above).ok()?))
    };
    let is_plain = !output.components().any(|part| part == std::path::Component::ParentDir);
    Ok(output.ancestors().skip(1).enumerate().find_map(from).filter(|_| is_plain).unwrap_or(file))
}
