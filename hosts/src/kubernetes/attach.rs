//! Nodes in pods that exist already. Tribunal adds ephemeral containers to them and changes nothing else.

pub(super) mod ephemeral;
mod follow;
mod processes;
mod select;

use super::{
    Deployment, Selection,
    created::Created,
    links::Links,
    route::{Route, Test},
    watch::Watch,
};
use crate::{
    Blueprint, NoPart, Part,
    assembly::{Assembly, Parts},
    clocks::Clocks,
    disks::{Disks, Folder},
    owner::fresh_run,
};
use ephemeral::{Ephemeral, Purpose};
use follow::Follower;
use futures_util::future::join_all;
use nemesis::Capability;
use processes::Attached;
pub(super) use select::candidates;
use std::{net::Ipv4Addr, sync::Arc};

pub(super) async fn check(deployment: &Deployment, selections: &[Selection]) -> Result<Vec<String>, String> {
    let chosen = select::all(deployment, selections).await?;
    let ephemeral = Ephemeral::new(&deployment.kubectl, &deployment.image, &fresh_run());
    let tries = chosen.iter().map(async |it| {
        if deployment.needs_firewall() {
            ephemeral.try_out(&it.pod, Purpose::Network).await?;
        }
        if deployment.needs.contains(&Capability::Processes) {
            ephemeral.try_out(&it.pod, Purpose::Processes(&it.container)).await?;
        }
        Ok(format!(
            "{}: the existing pod {} at {}, container {}",
            it.node, it.pod.name, it.address, it.container
        ))
    });
    join_all(tries).await.into_iter().collect()
}

pub(super) async fn prepare(
    deployment: &Deployment,
    selections: &[Selection],
    mut around: Blueprint,
) -> Result<Assembly, String> {
    let chosen = select::all(deployment, selections).await?;
    for (i, it) in chosen.iter().enumerate() {
        let role = around.role_of(i).cloned();
        for port in around.ports_of(i).to_vec() {
            if around.given_port(role.as_ref(), port).is_none() {
                let number = it.port(port, around.ports_of(i).len(), around.adapter.usual_ports())?;
                let key = role.as_ref().map_or(port.to_owned(), |role| format!("{}.{port}", role.name));
                around.spec.ports.insert(key, number);
            }
        }
    }
    let mut watches = Vec::new();
    for selection in selections {
        let watch = Arc::new(Watch::start(&deployment.kubectl, &selection.selector).await?);
        watches.extend(selection.nodes.iter().map(|_| watch.clone()));
    }
    let followers = Follower::all(deployment, &around, chosen, watches);
    let mut created = Created::new(around.record.take());
    let built = build(deployment, &around, &followers, &mut created).await;
    if built.is_err() {
        for trouble in Attached::new(followers, None).tear_down().await {
            errln!("warning: {trouble}");
        }
    }
    created.finish(built).await
}

async fn build(
    deployment: &Deployment,
    around: &Blueprint,
    followers: &[Arc<Follower>],
    created: &mut Created,
) -> Result<Assembly, String> {
    join_all(followers.iter().map(|follower| follower.enter()))
        .await
        .into_iter()
        .collect::<Result<(), _>>()?;
    let addresses: Vec<Ipv4Addr> = followers.iter().map(|follower| follower.first.address).collect();
    let data = |i: usize| around.store.data(&around.names[i]);
    let mut members = around.members(&addresses, data).map_err(|error| error.to_string())?;
    for (node, follower) in members.iter_mut().zip(followers) {
        let host = |id: u32| Some(followers[id as usize - 1].first.pod.name.clone());
        node.host = Some(follower.first.pod.name.clone());
        node.peers.iter_mut().for_each(|peer| peer.host = host(peer.id));
    }
    let ends: Option<Vec<_>> = followers.iter().map(|follower| follower.link_end()).collect();
    let tests: Vec<Test<'_>> = match &ends {
        Some(ends) => ends.iter().map(|end| Test::Agent(end.address, &end.agent)).collect(),
        None => {
            let last = |i: usize| members[i].ports.get(around.ports_of(i).last()?).copied();
            (0..members.len()).filter_map(last).map(Test::Port).collect()
        }
    };
    let mut route = Route::find(deployment, &around.run, &tests, created).await?;
    let moving = followers.iter().map(|follower| follower.address.subscribe());
    let forwards = route.is_relayed() || deployment.replaces_pods;
    let forwarded = forwards.then(|| route.forward(&members, moving.collect())).transpose()?;
    let links = Links::open(around, ends, route).await?;
    let folders = (0..members.len()).map(|i| Folder { backing: data(i), mount: None, agent: None });
    let assembly = Assembly::new(Parts {
        adapter: around.adapter.clone(),
        logs: around.names.iter().map(|name| around.store.node_log(name)).collect(),
        processes: Box::new(Attached::new(followers.to_vec(), links.firewall.clone()).following()),
        network: Box::new(links),
        clocks: Clocks::new(members.len(), Err("the clocks of existing pods are left alone".to_owned())),
        disks: Disks::new(folders.collect(), None),
        members,
        ground: Box::new(NoPart),
    });
    Ok(assembly.forwarded(forwarded))
}
