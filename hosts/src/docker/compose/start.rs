//! Starts a project: as it is, or in the networks of holders if the run reads messages.

use super::{
    command::Compose,
    holders::{self, Replica},
    join::addresses_of,
    labelled, override_for, proxies, require_count, set,
};
use crate::{
    Blueprint,
    agents::Agent,
    docker::{
        PROGRAM, Scaffold,
        containers::GROUPS,
        engine::{docker, subnet_is_taken},
        enter, services,
    },
};
use anyhow::{Context, Result};
use futures_util::future::try_join_all;
use nemesis::{Link, Tap};
use serde_json::json;
use serde_yaml::Mapping;
use std::{net::Ipv4Addr, sync::Arc};

/// Subnets that are tried.
const ATTEMPTS: u8 = 16;

/// A project that runs.
pub(super) struct Started {
    /// The services whose containers are the nodes, in order.
    pub(super) services: Vec<String>,
    /// The holder of each node with its agent, or none at all.
    pub(super) holders: Vec<(String, Arc<Agent>)>,
}

/// `image` is that of the holders.
pub(super) async fn project(
    around: &Blueprint,
    config: &str,
    ground: &Scaffold,
    image: &str,
) -> Result<Started> {
    let file = around.spec.compose.as_ref().context("no compose file was given")?;
    let mut compose = Compose::new(&around.run, file);
    // Values may be secrets, so the stored file only refers to them.
    let mut environment = Vec::new();
    for (service, variables) in services::environment(around)? {
        for (name, value) in variables {
            let variable = format!("TRIBUNAL_ENV_{}", compose.variables.len());
            environment.push((service.clone(), name, format!("${{{variable}}}")));
            compose.variables.push((variable, value));
        }
    }
    let additions = |fixed: &[String], subnet: u8| -> Result<Mapping> {
        let mut added =
            override_for(config, &around.run, fixed, subnet).with_context(|| file.display().to_string())?;
        for (service, name, value) in &environment {
            set(&mut added, &["services", service, "environment", name], value.as_str().into());
        }
        Ok(added)
    };
    let Some(tap) = &around.tap else {
        as_it_is(around, compose, additions).await?;
        return Ok(Started { services: around.spec.services.clone(), holders: vec![] });
    };
    let replicas = replicas(around, config)?;
    let holder = json!({
        "image": image,
        "entrypoint": [PROGRAM],
        "command": ["agent", "--run", around.run, "--hold"],
        "cap_add": ["NET_ADMIN"],
        "volumes": [format!("/sys/fs/cgroup:{GROUPS}:ro")],
        "labels": labelled(&around.run)["labels"],
    });
    let project = holders::project(config, json!(additions(&[], 0)?), &replicas, &holder);
    compose.resolved = Some(project.with_context(|| file.display().to_string())?.to_string());
    let names = Vec::from_iter(replicas.iter().map(|replica| replica.holder.as_str()));
    compose.run(&[&["up", "-d"], &names[..]].concat()).await?;
    let holders = start_proxies(around, ground, tap, &names).await?;
    compose.run(&["up", "-d", "--no-recreate"]).await?;
    Ok(Started { services: replicas.iter().map(Replica::service).collect(), holders })
}

/// `additions` makes the override file, given the services with fixed addresses and their subnet.
async fn as_it_is(
    around: &Blueprint,
    mut compose: Compose,
    additions: impl Fn(&[String], u8) -> Result<Mapping>,
) -> Result<()> {
    let override_file = around.store.file("compose-labels.yaml");
    compose.files.push(override_file.clone());
    let scales: Vec<String> =
        around.roles().iter().map(|role| format!("--scale={}={}", role.name, role.nodes)).collect();
    let up: Vec<&str> = ["up", "-d"].into_iter().chain(scales.iter().map(String::as_str)).collect();
    // The containers of a scaled service cannot have a fixed address.
    let mut single = around.spec.services.clone();
    single.retain(|service| !around.roles().iter().any(|role| role.name == *service && role.nodes > 1));
    let first = around.run.bytes().fold(0u8, u8::wrapping_add);
    for attempt in 0..ATTEMPTS {
        let added = additions(&single, first.wrapping_add(attempt * 16))?;
        std::fs::write(&override_file, serde_yaml::to_string(&added)?)?;
        match compose.run(&up).await {
            Ok(_) => break,
            Err(why) if subnet_is_taken(&why.to_string()) && attempt + 1 < ATTEMPTS => {}
            Err(why) => return Err(why),
        }
    }
    Ok(())
}

/// One for each node.
fn replicas(around: &Blueprint, config: &str) -> Result<Vec<Replica>> {
    let (listed, mut all) = (services::parse(config)?, Vec::new());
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

async fn start_proxies(
    around: &Blueprint,
    ground: &Scaffold,
    tap: &Arc<Tap>,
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
        let proxy = proxies::start(&around.run, (holders[to], agent.clone()), tap.clone(), links).await?;
        ground.proxies.lock().spawn(proxy);
        Ok((holders[to].to_owned(), agent))
    };
    try_join_all(nodes.map(start)).await
}

/// Makes a container of a scaled service keep its address, which two that restart together could swap.
pub(super) async fn pin_address(id: &str, service: &str) -> Result<()> {
    const FORMAT: &str = "{{range $name, $n := .NetworkSettings.Networks}}{{$name}} {{$n.IPAddress}}{{range $n.Aliases}} {{.}}{{end}};{{end}}";
    let text = docker(&["inspect", "--format", FORMAT, id]).await.map_err(anyhow::Error::msg)?;
    for network in text.split(';') {
        pin_in_network(id, service, network).await?;
    }
    Ok(())
}

/// `text` is the network's name, and the container's address and aliases in it.
async fn pin_in_network(id: &str, service: &str, text: &str) -> Result<()> {
    // One that has exited has no address, and is reported later.
    let [network, address, aliases @ ..] = &text.split_whitespace().collect::<Vec<_>>()[..] else {
        return Ok(());
    };
    if address.parse::<Ipv4Addr>().is_err() {
        return Ok(());
    }
    docker(&["network", "disconnect", network, id]).await.map_err(anyhow::Error::msg)?;
    let aliases = aliases.iter().chain([&service]).flat_map(|alias| ["--alias", alias]);
    let connect: Vec<&str> =
        ["network", "connect"].into_iter().chain(aliases).chain([*network, id]).collect();
    // The engine fixes addresses only in networks with a configured subnet.
    if docker(&[&connect[..], &["--ip", address]].concat()).await.is_err() {
        docker(&connect).await.map_err(anyhow::Error::msg)?;
    }
    Ok(())
}
