//! The sections of a test file for the services of a Compose file.

use crate::diagnostic::did_you_mean;
use anyhow::{Context, Result, bail};
use serde_json::json;
use serde_yaml::Value;
use std::path::{Path, PathBuf};

/// In the order in which Compose looks for them.
const USUAL: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"];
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

/// `cluster`, `nemesis` and the start of `system`, for a test file at `output`.
pub(super) fn sections(file: Option<&Path>, clients: &[String], output: &Path) -> Result<String> {
    let usual = || USUAL.into_iter().map(Path::new).find(|path| path.is_file());
    let file =
        file.or_else(usual).context("there is no compose.yaml here; give the path of a Compose file")?;
    let resolved = hosts::docker::services::list(file).map_err(anyhow::Error::msg)?;
    // Only for the guess, so what is inherited from other files may be missing.
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let mut project: Value = serde_yaml::from_str(text.trim_start_matches('\u{feff}')).unwrap_or_default();
    let _ = project.apply_merge();
    let nodes = resolved.iter().filter(|service| service.can_be_node);
    let services: Vec<(&str, &Value)> =
        nodes.map(|service| (&*service.name, &project["services"][&*service.name])).collect();
    let names: Vec<&str> = services.iter().map(|(name, _)| *name).collect();
    if names.is_empty() {
        bail!("{} has no service that keeps running in exactly one network", file.display());
    }
    if let Some(name) = clients.iter().find(|name| !names.contains(&name.as_str())) {
        bail!(
            "the service `{name}` cannot be a node{} (available: {})",
            did_you_mean(name, &names),
            names.join(", ")
        );
    }
    let clients = if clients.is_empty() {
        guess_clients(&services)
    } else {
        clients.iter().map(String::as_str).collect()
    };
    let others: Vec<&str> = names.iter().copied().filter(|name| !clients.contains(name)).collect();
    let fault = match others[..] {
        [] => format!("{{fault: kill, target: {}}}", json!(clients[0])),
        _ => format!("{{fault: partition, groups: [{}, {}]}}", json!(clients), json!(others)),
    };
    let role = |name: &&str| {
        format!("    {}: {{{}}}\n", json!(name), if clients.contains(name) { "clients: true" } else { "" })
    };
    let roles: String = names.iter().map(role).collect();
    let path = json!(relative(file, output)?);
    Ok(format!(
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
    ))
}

/// The services that look most like the front of the application.
fn guess_clients<'a>(services: &[(&'a str, &Value)]) -> Vec<&'a str> {
    let rank = |(name, service): &(&str, &Value)| {
        let image = service["image"].as_str().and_then(|image| image.rsplit('/').next()).unwrap_or_default();
        let needs = |other: &Value| {
            let needed = &other["depends_on"];
            needed.get(name).is_some()
                || needed.as_sequence().is_some_and(|all| all.iter().any(|n| n == name))
        };
        (
            !BACKENDS.iter().any(|backend| image.starts_with(backend)),
            !(service["ports"].is_null() && service["expose"].is_null()),
            !services.iter().any(|(_, other)| needs(other)),
        )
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
