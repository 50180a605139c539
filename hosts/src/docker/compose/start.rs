//! Starts a private project, in the networks of holders if the run reads messages or a node has a restart policy.

use super::{
    Project,
    command::Compose,
    holders::{self, Replica},
    host,
    join::addresses_of,
    provision, proxies, require_count,
};
use crate::{
    Blueprint,
    agents::Agent,
    docker::{
        PROGRAM, Scaffold,
        containers::GROUPS,
        engine::{docker, subnet_is_taken},
        enter, inspect,
        lifecycle::{Lifecycle, RestartPolicy},
        remove_kind, services,
    },
};
use anyhow::{Context, Result};
use futures_util::future::try_join_all;
use nemesis::Link;
use serde_json::{Value, json};
use std::{path::Path, sync::Arc};

/// Subnets that are tried.
const ATTEMPTS: u8 = 16;

/// A project that runs.
pub(super) struct Started {
    /// The services whose containers are the nodes, in order.
    pub(super) services: Vec<String>,
    /// The holder of each node with its agent, or none at all.
    pub(super) holders: Vec<(String, Arc<Agent>)>,
    /// That of each node.
    pub(super) lifecycles: Vec<Lifecycle>,
    pub(super) warnings: Vec<String>,
}

/// `image` is that of the holders.
pub(super) async fn project(
    around: &Blueprint,
    mut project: Project,
    ground: &Scaffold,
    image: &str,
) -> Result<Started> {
    let replicas = replicas(around, &project.resolved)?;
    let lifecycle =
        |it: &Replica| Lifecycle::of(&project.resolved["services"][&it.of]).with_context(|| it.of.clone());
    let lifecycles = replicas.iter().map(lifecycle).collect::<Result<Vec<_>>>()?;
    let has_holders = around.tap.is_some() || lifecycles.iter().any(|it| it.restart != RestartPolicy::Never);
    let mut compose = Compose::new(&around.run, &project.host.directory);
    let needs = project.private(&[], Path::new("/"));
    let copies_at = provision::copy(&needs.copies, around, image).await?;
    provision::build(&needs, &project.resolved, &compose, around).await?;

    // The containers of a scaled service cannot have a fixed address, and a holder keeps its address anyway.
    let mut fixed = around.spec.services.clone();
    fixed.retain(|service| !has_holders && replicas.iter().filter(|it| it.of == *service).count() == 1);
    let first: Vec<String> = match has_holders {
        true => replicas.iter().map(|replica| replica.holder.clone()).collect(),
        false => around.roles().iter().map(|role| format!("--scale={}={}", role.name, role.nodes)).collect(),
    };
    let (first, mut attempts) = (Vec::from_iter(first.iter().map(String::as_str)), 1..ATTEMPTS);
    let private = loop {
        let private = project.private(&fixed, &copies_at);
        private.review.accepted()?;
        let mut private = private.project;
        compose.variables = add_environment(&mut private, around)?;
        if has_holders {
            private = holders::project(private, &replicas, &holder(around, &project, image))?;
        }
        match compose.given(&private, &[&["up", "-d"], &first[..]].concat()).await {
            Ok(_) => break private,
            // Another run has taken it since the engine was asked.
            Err(why) if subnet_is_taken(&why.to_string()) && attempts.next().is_some() => {
                remove_kind("network", &around.run).await;
                project.host.subnets = host::subnets().await.map_err(anyhow::Error::msg)?;
            }
            Err(why) => return Err(why),
        }
    };
    let warnings = needs.review.warnings;
    if !has_holders {
        return Ok(Started { services: around.spec.services.clone(), holders: vec![], lifecycles, warnings });
    }
    let holders = enter_holders(around, ground, &first).await?;
    compose.given(&private, &["up", "-d", "--no-recreate"]).await?;
    Ok(Started { services: replicas.iter().map(Replica::service).collect(), holders, lifecycles, warnings })
}

/// Adds the test's `env` as references, since it may have secrets. Returns the variables that they refer to.
fn add_environment(project: &mut Value, around: &Blueprint) -> Result<Vec<(String, String)>> {
    let mut all = Vec::new();
    for (service, variables) in services::environment(around)? {
        for (name, value) in variables {
            let variable = format!("TRIBUNAL_ENV_{}", all.len());
            project["services"][&service]["environment"][name] = json!(format!("${{{variable}}}"));
            all.push((variable, value));
        }
    }
    Ok(all)
}

fn holder(around: &Blueprint, project: &Project, image: &str) -> Value {
    json!({
        "image": image,
        "entrypoint": [PROGRAM],
        "command": ["agent", "--run", around.run, "--hold"],
        "cap_add": ["NET_ADMIN"],
        "volumes": [format!("/sys/fs/cgroup:{GROUPS}:ro")],
        "labels": project.labels(),
    })
}

/// One for each node.
fn replicas(around: &Blueprint, project: &Value) -> Result<Vec<Replica>> {
    let (listed, mut all) = (services::parse(project)?, Vec::new());
    for name in &around.spec.services {
        let of_role = around.roles().iter().find(|role| role.name == *name).map(|role| role.nodes);
        let of_file = listed.iter().find(|service| service.name == *name).map(|service| service.replicas);
        all.extend((1..=of_role.or(of_file).unwrap_or(0)).map(|number| (name.clone(), number)));
    }
    require_count(around, all.len())?;
    let replica =
        |((of, number), node)| Replica { of, number, holder: format!("tribunal-{}-{node}-net", around.run) };
    Ok(all.into_iter().zip(&around.names).map(replica).collect())
}

/// Starts an agent in each holder, and a link proxy if the run reads messages.
async fn enter_holders(
    around: &Blueprint,
    ground: &Scaffold,
    holders: &[&str],
) -> Result<Vec<(String, Arc<Agent>)>> {
    let (names, nodes) = (&around.names, 0..holders.len());
    let addresses = &try_join_all(nodes.clone().map(|i| addresses_of(holders[i], &names[i]))).await?;
    let start = |to: usize| async move {
        let mut links = std::collections::BTreeMap::new();
        for from in (0..names.len()).filter(|from| *from != to) {
            links.extend(
                addresses[from].iter().map(|address| (*address, Link::new(&names[from], &names[to]))),
            );
        }
        let agent = ground.keep(enter(around, &names[to], holders[to]).await?);
        if let Some(tap) = &around.tap {
            let proxy = proxies::start(&around.run, (holders[to], agent.clone()), tap.clone(), links).await?;
            ground.proxies.lock().spawn(proxy);
        }
        Ok((holders[to].to_owned(), agent))
    };
    try_join_all(nodes.map(start)).await
}

/// Makes a container of a scaled service keep its address, which two that restart together could swap.
pub(super) async fn pin_address(id: &str, service: &str) -> Result<()> {
    let networks = inspect::container(id).await.map_err(anyhow::Error::msg)?.network.networks;
    // One that has exited has no address, and is reported later.
    for (network, endpoint) in networks.iter().filter(|(_, endpoint)| !endpoint.ipv4.is_empty()) {
        pin_in_network(id, service, network, endpoint).await?;
    }
    Ok(())
}

async fn pin_in_network(id: &str, service: &str, network: &str, endpoint: &inspect::Endpoint) -> Result<()> {
    docker(&["network", "disconnect", network, id]).await.map_err(anyhow::Error::msg)?;
    let aliases =
        endpoint.aliases.iter().map(String::as_str).chain([service]).flat_map(|alias| ["--alias", alias]);
    let connect: Vec<&str> = ["network", "connect"].into_iter().chain(aliases).chain([network, id]).collect();
    // The engine fixes addresses only in networks with a configured subnet.
    if docker(&[&connect[..], &["--ip", &endpoint.ipv4]].concat()).await.is_err() {
        docker(&connect).await.map_err(anyhow::Error::msg)?;
    }
    Ok(())
}
