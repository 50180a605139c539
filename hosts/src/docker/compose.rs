//! Runs a private copy of the user's Compose project, whose services are the nodes.
//!
//! ```text
//! source ─▶ resolved ─▶ private (pure, given the host's facts) ─▶ survey ─▶ provision ─▶ start ─▶ join
//! ```
//! A side container joins the network of each node to inject faults. A container that starts again has a new network
//! namespace, so it gets a new side container, and the faults in force are put back a moment after the start. A run that
//! reads messages, or whose nodes restart by themselves, cannot afford that moment, and uses holders instead.

mod command;
mod guessed_ports;
mod holders;
mod hooks;
mod host;
mod inherited;
mod inputs;
mod join;
mod mentions;
mod open_files;
mod private;
mod project;
mod provision;
mod proxies;
pub(super) mod resolved;
mod review;
mod source;
mod start;
mod survey;

use super::{Scaffold, containers::save_log, engine::docker, health, inspect, services};
use crate::{Blueprint, assembly::Assembly, deaths};
use anyhow::{Context, Result, bail};
use command::Listed;
pub(super) use command::project_label;
use guessed_ports::Guess;
use inherited::Stack;
pub(super) use project::{Project, read};
pub use project::{applied_files, default_file, review};
use resolved::{Port, items};
pub use review::{Obstacle, Published, Refusal, Remedy, Review};
use serde_json::Value;
pub use source::{USUAL_NAMES, files};
use start::Started;
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// Why no fault of the disk is injected.
pub const DATA_IS_ITS_OWN: &str =
    "a compose project manages its own data; test the image with `cluster: {image: …}` instead";

/// Follows the message about a node that has exited with code 0, and has no restart policy.
pub(super) const NOT_A_NODE: &str = "\n  If it is meant to exit, remove it from `roles` and from the faults. If the test \
    must wait for it, also list it in `cluster.set-up`.";

/// What a test says about its Compose project, beyond [`crate::HostSpec`].
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Options {
    /// The one-shot services that must succeed before the test begins.
    pub set_up: Vec<String>,
    /// How long each may take.
    pub set_up_limit: Duration,
    /// An image with Tribunal, in place of one that is made from this program.
    pub tribunal_image: Option<String>,
    /// Whether clients go through a relay. By default they do if the engine's containers are out of reach.
    pub relay: Option<bool>,
    /// What the run may have in common with the user's own systems.
    pub shared: Vec<String>,
    /// The paths, volumes and networks that start empty.
    pub empty: Vec<String>,
    /// Whether no port is published on the host.
    pub drops_host_ports: bool,
    /// The most that is copied of bind mounts, in MiB, if not the default.
    pub copy_mb: Option<u64>,
    /// The test's commands that run on this machine.
    pub commands: Vec<Vec<String>>,
}

impl Options {
    fn copy_limit_mb(&self) -> u64 {
        self.copy_mb.unwrap_or(2048)
    }
}

/// Starts the project and joins its services.
pub(super) async fn build(
    mut around: Blueprint,
    project: Project,
    ground: &Arc<Scaffold>,
    side: &str,
) -> Result<Assembly> {
    let (resolved, roles) = (&project.resolved.clone(), &around.roles().to_vec());
    let Started { services: node_services, holders, mut lifecycles, warnings } =
        start::project(&around, project, ground, side).await?;
    let containers = command::containers(&around.run).await?;
    let stack = Stack { resolved, containers: &containers, roles };
    let of_service = |service| containers.iter().filter(move |it| it.service == service);
    let nodes = Vec::from_iter(node_services.into_iter().flat_map(of_service));
    let ids = Vec::from_iter(nodes.iter().map(|it| it.id.clone()));
    require_count(&around, ids.len())?;
    let others = Vec::from_iter(
        containers
            .iter()
            .filter(|it| !ids.contains(&it.id) && holders.iter().all(|(holder, _)| *holder != it.service)),
    );
    ground
        .bystanders
        .lock()
        .extend(others.iter().map(|it| (it.id.clone(), around.store.node_log(&it.name()))));
    for container in others {
        if around.compose.set_up.contains(&container.service) {
            await_completion(container, &around).await?;
        } else if !stack.has_foreign_check(container) {
            await_health(container).await;
        }
    }
    let mut guesses = Vec::new();
    for role in roles {
        let first =
            (0..ids.len()).find(|i| around.role_of(*i) == Some(role)).context("a role has no node")?;
        let exposed =
            guessed_ports::debuggers_last(nodes[first].exposed_ports.clone(), stack.service(nodes[first]));
        services::number_ports(&mut around, role, &exposed);
        guesses.extend(Guess::of(&around, stack, role, &nodes));
        // The further replicas of a role may be services of their own.
        for lifecycle in lifecycles.iter_mut().skip(first).take(role.nodes as usize) {
            lifecycle.ignores_health = stack.has_foreign_check(nodes[first]);
        }
        for id in
            ids[first..].iter().take(role.nodes as usize).filter(|_| role.nodes > 1 && holders.is_empty())
        {
            start::pin_address(id, &role.name).await?;
        }
    }
    services::require_client_ports(&around)?;
    let logs = Vec::from_iter(around.names.iter().map(|name| (name.clone(), around.store.node_log(name))));
    let running = join::Running { ids: &ids, holders, lifecycles, guesses, warnings };
    let joined = join::assemble(around, ground, side, running).await;
    if joined.is_err() {
        // A service that exits can make any step fail, and is the better explanation.
        for (id, (name, log)) in ids.iter().zip(logs) {
            // A restart policy may just have started it once more.
            let _ = tokio::time::timeout(Duration::from_secs(2), docker(&["wait", id])).await;
            let inspect::State { status, code, .. } = inspect::container(id).await.unwrap_or_default().state;
            if matches!(&*status, "exited" | "restarting") {
                save_log(id, &log).await;
                let (how, excerpt) = (format!("exit code {code}"), crate::excerpt(&log, u64::MAX));
                let advice = if code == 0 && status == "exited" { NOT_A_NODE } else { "" };
                bail!(deaths::describe(&name, &how, &log, &excerpt) + advice);
            }
        }
    }
    joined
}

fn require_count(around: &Blueprint, containers: usize) -> Result<()> {
    if containers != around.names.len() {
        bail!(
            "the services {} have {containers} containers, but the test is for {} nodes: name other services, scale \
             them, or set `nodes`",
            around.spec.services.join(", "),
            around.names.len()
        );
    }
    Ok(())
}

/// Waits until a container of a one-shot service has done its work.
async fn await_completion(container: &Listed, around: &Blueprint) -> Result<()> {
    let exit_code = async {
        loop {
            // Its restart policy is still in force, so it may try again until its database is there.
            let state = inspect::container(&container.id).await?.state;
            if state.status == "exited" {
                return Ok::<_, String>(state.code);
            }
            let _ = tokio::time::timeout(Duration::from_secs(1), docker(&["wait", &container.id])).await;
        }
    };
    let limit = around.compose.set_up_limit;
    let failure = match tokio::time::timeout(limit, exit_code).await {
        Ok(Ok(0)) => return Ok(()),
        Ok(Ok(code)) => format!("failed with exit code {code}"),
        Ok(Err(why)) => bail!(why),
        Err(_) => {
            format!("did not end within {limit:?} (`bounds.set-up`); if it keeps running, make it a role")
        }
    };
    let log = around.store.node_log(&container.name());
    save_log(&container.id, &log).await;
    bail!(
        "the service {} of `cluster.set-up` {failure}{}",
        container.service,
        crate::quote_log(&crate::tail(&log))
    )
}

/// Gives a container that is no node the time that its healthcheck allows, since the nodes may need it.
async fn await_health(container: &Listed) {
    let failure = async || health::failure(&inspect::container(&container.id).await.ok()?).await;
    let Some(first) = failure().await else { return };
    let starting = async {
        while failure().await.is_some_and(|it| !it.allowance.is_zero()) {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    };
    let _ = tokio::time::timeout(first.allowance, starting).await;
    if let Some(last) = failure().await {
        errln!("warning: {} is not a node, and {}", container.name(), last.why);
    }
}

/// On which ports the services listen, as far as the file says so: `expose`, and the containers'
/// side of `ports`. The system's `usual` numbers apply unless the file lists only others. Those are
/// assigned in order; if there are too few, clients use the first.
pub(super) fn ports(
    project: &Value,
    services: &[String],
    wanted: &[&str],
    usual: &[(&str, u16)],
) -> Vec<(String, u16)> {
    let numbers = listed_ports(project, services.first());
    // A service that lists one usual number uses the others too; its remaining ports are for metrics
    // and the like.
    let is_usual =
        !usual.is_empty() && (numbers.is_empty() || usual.iter().any(|(_, n)| numbers.contains(n)));
    if is_usual {
        return usual.iter().map(|(name, number)| ((*name).to_owned(), *number)).collect();
    }
    let wanted = if numbers.len() < wanted.len() { &wanted[wanted.len() - 1..] } else { wanted };
    wanted.iter().map(|port| (*port).to_owned()).zip(numbers).collect()
}

/// The ports that the file lists for a service, in order, but with those of a debugger last.
pub(super) fn listed_ports(project: &Value, service: Option<&String>) -> Vec<u16> {
    let service = service.map_or(&Value::Null, |name| &project["services"][name]);
    let (listed, mut seen) = (items(&service["expose"]).chain(items(&service["ports"])), BTreeSet::new());
    let numbers = listed.filter_map(|port| Port::of(port).target.parse().ok());
    guessed_ports::debuggers_last(numbers.filter(|number| seen.insert(*number)).collect(), service)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ports_of_a_service_are_found() {
        let with_usual = |service: &str, wanted: &[&str], usual: &[(&str, u16)]| {
            let project = resolved::parse(&format!("services: {{a: {{{service}}}}}"), &[]).unwrap();
            ports(&project, &["a".to_owned()], wanted, usual)
        };
        let found = |service: &str, wanted: &[&str]| with_usual(service, wanted, &[]);
        let all = |ports: &[(&str, u16)]| {
            ports.iter().map(|(name, n)| ((*name).to_owned(), *n)).collect::<Vec<_>>()
        };
        assert_eq!(found("expose: [8000]", &["main"]), all(&[("main", 8000)]));
        assert_eq!(
            found("ports: ['127.0.0.1:80:81/tcp', {target: 82}]", &["a", "b"]),
            all(&[("a", 81), ("b", 82)])
        );
        assert_eq!(found("ports: ['80:81']", &["peer", "client"]), all(&[("client", 81)]));
        assert_eq!(found("image: x", &["main"]), all(&[]));
        assert_eq!(found("expose: [81], ports: ['80:81']", &["peer", "client"]), all(&[("client", 81)]));
        let usual = [("peer", 2380), ("client", 2379)];
        let etcd = |service| with_usual(service, &["peer", "client"], &usual);
        for service in ["expose: [2379, 2380]", "expose: [2380, 2379]", "expose: [9100, 2379]", "image: x"] {
            assert_eq!(etcd(service), all(&usual), "{service}");
        }
        assert_eq!(etcd("expose: [1, 2]"), all(&[("peer", 1), ("client", 2)]));
    }
}
