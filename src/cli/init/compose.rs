//! A test file for the services of a Compose file.

mod purpose;
mod sharing;

use super::{REQUESTS, WORKLOAD};
use crate::{cli::dry_run::lines, installed, scenario::compose};
use anyhow::{Context, Result, bail};
use hosts::docker::{
    compose::{applied_files, default_file},
    services::{self, Service},
};
use nemesis::{Target, grudge::CLIENTS};
use purpose::{Project, Purpose};
use serde_json::json;
use serde_yaml::Value;
use std::path::{Path, PathBuf};

const AT_MESSAGES: &str =
    "# Drops the messages between the services, and kills their senders.\nnemesis: message-points\n";

/// A test file for `output`.
pub(super) fn test_file(file: Option<&Path>, clients: &[String], output: &Path) -> Result<String> {
    let file = match file {
        Some(file) => Some(file.to_owned()),
        None => default_file().map_err(anyhow::Error::msg)?,
    };
    let file = &*file.context("there is no compose.yaml here; give the path of a Compose file")?;
    let resolved = services::list(file).map_err(anyhow::Error::msg)?;
    let mut project =
        Project(resolved.iter().filter(|it| it.is_started).map(|it| (&*it.name, &it.definition)).collect());
    for name in clients {
        compose::node(&resolved, name, file).map_err(anyhow::Error::msg)?;
    }
    let mut notes = String::new();
    for other in
        applied_files(file).iter().filter(|other| other.canonicalize().ok() != file.canonicalize().ok())
    {
        notes += &format!("{} is applied too\n", relative(other, Path::new("here"))?.display());
    }
    let (mut nodes, mut set_up, mut transient) = (Vec::new(), Vec::new(), Vec::new());
    for service @ Service { name, definition, .. } in &resolved {
        if service.is_started
            && !clients.contains(name)
            && project.purpose(name, definition) == Purpose::SetUp
        {
            notes += &format!(
                "the service {name} is not a node: it is taken for set-up that runs to completion\n"
            );
            set_up.push(name.as_str());
        } else if let Some(why) = obstacle(service) {
            notes += &format!("the service {name} is not a node: {why}\n");
        } else if let Some(why) = project.why_transient(name, definition).filter(|_| !clients.contains(name))
        {
            notes += &format!("the service {name} is not a node: {why}\n");
            transient.push(name.as_str());
        } else {
            nodes.push((name.as_str(), definition));
        }
    }
    project.0.retain(|(name, _)| !transient.contains(name));
    let names = Vec::from_iter(nodes.iter().map(|(name, _)| *name));
    let is_guess = clients.is_empty();
    let clients = match clients {
        [] => {
            let mut guessed = project.fronts(&nodes);
            let fronts = Vec::from_iter(
                resolved.iter().filter(|it| project.is_front(&it.name, &it.definition)).map(|it| &*it.name),
            );
            // If the application cannot be a node, its database or its worker is no substitute.
            if fronts.iter().any(|name| !names.contains(name)) {
                guessed.retain(|name| fronts.contains(name));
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
    let is_tie = is_guess && !project.are_replicas(&clients);
    let (workload, nemesis, requests) = match project.is_asynchronous(&clients) {
        true => (
            include_str!("jobs-workload.yaml").to_owned(),
            AT_MESSAGES.to_owned(),
            include_str!("jobs-requests.yaml"),
        ),
        // Containers take longer to start again.
        false => {
            (WORKLOAD.replace("time-limit: 8s", "time-limit: 20s"), one_fault(&names, &clients), REQUESTS)
        }
    };
    let text = |path: &Path, sharing: &str, is_tie| {
        let (cluster, roles) = (cluster(path, &nodes, &set_up), roles(&project, &nodes, &clients, is_tie));
        format!("{workload}{cluster}{sharing}\n{nemesis}\n{roles}{requests}")
    };
    let test = installed::file("the test file", &text(file, "", false))?.with_defaults();
    if let Some(why) = test.mistake().or_else(|| test.bundled_mistake()) {
        bail!("the services of {} cannot be the nodes of a test: {why}", file.display());
    }
    let sharing = sharing::choose(file, &project).map_err(anyhow::Error::msg)?;
    for note in notes.lines() {
        errln!("note: {note}");
    }
    let (mut workers, mut servers) = (Vec::new(), Vec::new());
    for (name, service) in nodes.iter().filter(|(name, _)| !clients.contains(name)) {
        if matches!(project.purpose(name, service), Purpose::Worker | Purpose::Helper) {
            &mut workers
        } else {
            &mut servers
        }
        .push(*name);
    }
    let chosen = if is_tie { format!("undecided: {}", clients.join(" or ")) } else { clients.join(", ") };
    let choices = [
        ("clients", chosen),
        ("workers", workers.join(", ")),
        ("servers", servers.join(", ")),
        ("set-up", set_up.join(", ")),
    ];
    out!(
        "{}",
        lines(choices.into_iter().chain(sharing.review.notes.iter().map(|note| ("compose", note.clone()))))
    );
    let tie =
        format!("clients: add `clients: true` to the role that takes the requests: {}", clients.join(" or "));
    let open = Vec::from_iter(
        is_tie.then_some(tie).into_iter().chain(sharing.review.obstacles.iter().map(ToString::to_string)),
    );
    if !open.is_empty() {
        outln!("The test is refused until you have decided:\n  {}", open.join("\n  "));
    }
    Ok(text(&relative(file, output)?, &sharing.keys(), is_tie))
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

fn cluster(file: &Path, nodes: &[(&str, &Value)], set_up: &[&str]) -> String {
    let mut text = format!("cluster:\n  on: docker\n  compose: {}\n", json!(file));
    if !set_up.is_empty() {
        text += &format!(
            "  # These run once, and must succeed before the test begins.\n  set-up: {}\n",
            json!(set_up)
        );
    }
    // The first port of this image opens long before the broker does.
    let is_rabbitmq = |service: &Value| {
        service["image"].as_str().and_then(|image| image.rsplit('/').next()?.split(':').next())
            == Some("rabbitmq")
    };
    let brokers = nodes.iter().filter(|(_, service)| is_rabbitmq(service) && !purpose::is_published(service));
    let ports = serde_json::Map::from_iter(brokers.map(|(name, _)| (format!("{name}.main"), json!(5672))));
    match ports.is_empty() {
        true => text + "  # ports: {app.main: 8080}       # if the service exposes no port, or several\n",
        false => format!("{text}  ports: {}\n", json!(ports)),
    }
}

fn one_fault(names: &[&str], clients: &[&str]) -> String {
    let others: Vec<&str> = names.iter().copied().filter(|name| !clients.contains(name)).collect();
    let fault = match others[..] {
        [] => format!("{{fault: kill, target: {}}}", json!(clients[0])),
        _ => format!("{{fault: partition, groups: [{}, {}]}}", json!(clients), json!(others)),
    };
    format!(
        "nemesis:
  # A fault can name any service, or one replica of it, such as app1.
  steps:
    - {{at: 3s, for: 1s, do: {fault}}}
"
    )
}

/// The start of `system`. In a tie, `clients` are the candidates.
fn roles(project: &Project<'_>, nodes: &[(&str, &Value)], clients: &[&str], is_tie: bool) -> String {
    let role = |(name, service): &(&str, &Value)| {
        let keys = match project.purpose(name, service) {
            _ if clients.contains(name) && is_tie => "",
            _ if clients.contains(name) => "clients: true",
            // It may share the application's image, and with that a port on which it never listens.
            Purpose::Worker | Purpose::Helper => "ports: []",
            _ => "",
        };
        format!("    {}: {{{keys}}}\n", json!(name))
    };
    let question = format!(
        "    # Fill in: which of {} takes the requests? Set its `clients` to true.\n",
        clients.join(", ")
    );
    format!(
        "system:
  name: my-application
  # Each role is the service of that name. `clients` marks those that get the requests, and `ports: []` a worker.
  roles:
{}{}",
 if is_tie { &question } else { "" },
        String::from_iter(nodes.iter().map(role))
    )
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
