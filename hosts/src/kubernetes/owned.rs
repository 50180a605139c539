//! Nodes in pods that Tribunal creates. As on an ssh host, each node is the child of an agent, so it
//! restarts at once and keeps its address.

use super::{
    Deployment,
    created::Created,
    job::Job,
    links::Links,
    manifest::{self, AGENT, DATA, NODE, Privileges, WORK},
    proof,
    route::Route,
};
use crate::{
    Blueprint, NoPart,
    assembly::{Assembly, Parts},
    clocks::Clocks,
    disks::{Disks, Folder},
    firewall::LinkEnd,
    interrupt::INTERRUPTED,
    owner::fresh_run,
    ssh::processes::{Place, RemoteProcesses},
};
use nemesis::{Capability, NodeName};
use serde_json::Value;
use std::net::Ipv4Addr;

/// The Jobs of a run that the namespace admits: one for each series of nodes with the same image.
async fn jobs(
    deployment: &Deployment,
    nodes: &[(NodeName, String)],
    run: &str,
) -> Result<Vec<Value>, String> {
    let admitted = async |privileges| {
        let mut jobs = Vec::new();
        for (i, series) in nodes.chunk_by(|a, b| a.1 == b.1).enumerate() {
            let pod = manifest::pod(run, &deployment.image, &series[0].1, privileges);
            let job = manifest::job(run, &format!("nodes{i}"), series.len(), deployment.lifetime, pod);
            Job::try_out(&deployment.kubectl, &job).await?;
            jobs.push(job);
        }
        Ok::<_, String>(jobs)
    };
    let (network, tracing) = (deployment.needs_firewall(), deployment.needs.contains(&Capability::Clock));
    match admitted(Privileges::Added { network, tracing }).await {
        Err(_) if !network && !tracing => admitted(Privileges::Restricted).await,
        Err(why) if why.contains("PodSecurity") => Err(format!(
            "{why}. Network faults need NET_ADMIN, and clock faults SYS_PTRACE; kills and pauses need neither"
        )),
        jobs => jobs,
    }
}

pub(super) async fn check(
    deployment: &Deployment,
    nodes: &[(NodeName, String)],
) -> Result<Vec<String>, String> {
    jobs(deployment, nodes, &fresh_run()).await?;
    Ok(nodes.iter().map(|(node, image)| format!("{node}: a new pod of the image {image}")).collect())
}

pub(super) async fn prepare(
    deployment: &Deployment,
    nodes: &[(NodeName, String)],
    mut around: Blueprint,
) -> Result<Assembly, String> {
    let mut created = Created::new(around.record.take());
    let built = around.interrupt.or_abandon(build(deployment, nodes, &around, &mut created)).await;
    created.finish(built.unwrap_or_else(|| Err(INTERRUPTED.to_owned()))).await
}

async fn build(
    deployment: &Deployment,
    nodes: &[(NodeName, String)],
    around: &Blueprint,
    created: &mut Created,
) -> Result<Assembly, String> {
    let kubectl = &deployment.kubectl;
    let pods = created.start(deployment, &jobs(deployment, nodes, &around.run).await?).await?;
    let addresses: Vec<Ipv4Addr> = pods.iter().map(|(_, address)| *address).collect();
    let foreign: Vec<usize> = (0..nodes.len()).filter(|i| nodes[*i].1 != deployment.image).collect();
    let containers = pods.iter().map(|(pod, _)| (&**pod, AGENT));
    let containers: Vec<_> = containers.chain(foreign.iter().map(|i| (&*pods[*i].0, NODE))).collect();
    let mut agents = created.agents(kubectl, &containers).await?;
    let in_foreign_images = agents.split_off(nodes.len());
    let mut parents = agents.clone();
    foreign.iter().zip(in_foreign_images).for_each(|(i, agent)| parents[*i] = agent);

    let proofs = addresses.iter().zip(&agents).map(|(address, agent)| proof::source(agent, *address, &[]));
    let proofs = async { Ok(futures_util::future::join_all(proofs).await) };
    let mut route = Route::find(deployment, &around.run, proofs, created).await?;
    let members = around.members(&addresses, |_| DATA.into()).map_err(|error| error.to_string())?;
    let fixed = addresses.iter().map(|address| tokio::sync::watch::channel(Some(*address)).1);
    let forwarded = route.is_relayed().then(|| route.forward(&members, fixed.collect())).transpose()?;

    let end =
        |i: usize| LinkEnd { name: nodes[i].0.clone(), address: addresses[i], agent: agents[i].clone() };
    let ends = deployment.needs_firewall().then(|| (0..nodes.len()).map(end).collect());
    let place = |(name, agent): (&NodeName, _)| Place {
        name: name.clone(),
        agent,
        log: around.store.node_log(name),
        directory: WORK.into(),
        host: None,
    };
    let folders =
        parents.iter().map(|agent| Folder { backing: DATA.into(), mount: None, agent: Some(agent.clone()) });
    let clocks = deployment.needs.contains(&Capability::Clock).then(|| agents.clone());
    let assembly = Assembly::new(Parts {
        adapter: around.adapter.clone(),
        members,
        logs: around.names.iter().map(|name| around.store.node_log(name)).collect(),
        network: Box::new(Links::open(around, ends, route).await?),
        clocks: Clocks::new(
            nodes.len(),
            clocks.ok_or_else(|| "the clocks were not prepared for faults".to_owned()),
        ),
        disks: Disks::new(folders.collect(), None),
        processes: Box::new(RemoteProcesses::at(around.names.iter().zip(parents).map(place).collect())),
        ground: Box::new(NoPart),
    });
    Ok(assembly.forwarded(forwarded))
}
