//! `tribunal doctor`: what this machine, or a Kubernetes namespace, can do.

use super::{Failure, OrArguments, kubernetes::Namespace, runtime};
use crate::{exit, scenario::Environment, trial::doctor};
use hosts::kubernetes::{
    Kubectl,
    access::{self, Use},
};

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    namespace: Namespace,
    /// Print only the Kubernetes Role that Tribunal needs, for `kubectl apply`
    #[arg(long)]
    role: bool,
}

pub(super) fn main(args: Args) -> Result<u8, Failure> {
    match args.namespace.kubectl().or_arguments()? {
        kubectl if args.role => out!("{}", access::role(kubectl.as_ref().map(Kubectl::namespace))),
        Some(kubectl) => {
            runtime()?.block_on(namespace(&kubectl)).map_err(anyhow::Error::msg).or_arguments()?
        }
        None => machine(),
    }
    Ok(exit::VALID)
}

async fn namespace(kubectl: &Kubectl) -> Result<(), String> {
    for (it, what) in Use::all() {
        match &access::lacking(kubectl, &[it]).await?[..] {
            [] => outln!("RBAC, {what}: yes"),
            lacking => outln!("RBAC, {what}: no, it lacks {}", lacking.join(", ")),
        }
    }
    if let Some(why) = kubectl.too_old_to_attach().await {
        outln!("kubectl, attaching to pods: no, {why}");
    }
    for (what, admitted) in access::admission(kubectl).await {
        match admitted {
            Ok(()) => outln!("Pod Security, {what}: yes"),
            Err(why) if why.contains("PodSecurity") => outln!("Pod Security, {what}: no, {why}"),
            Err(why) => outln!("Pod Security, {what}: not checked, {why}"),
        }
    }
    out!("\nThis Role allows all of it:\n\n{}", access::role(Some(kubectl.namespace())));
    Ok(())
}

fn machine() {
    out!("{}", doctor::table(&doctor::examine()));
    let systems = "on process, links between nodes of other systems than the bundled cluster";
    match hosts::trap::possible() {
        Ok(()) => outln!("{systems}: yes"),
        Err(why) => outln!("{systems}: only between roles or with `cluster.proxy-peers`, since {why}"),
    }
    let triggers = "on process and netns, crash points";
    match doctor::traps_files(Environment::Process) {
        Ok(()) => outln!("{triggers}: yes"),
        Err(why) => outln!("{triggers}: no, {why}"),
    }
    outln!("on kubernetes: see `tribunal doctor --context NAME --namespace NAME`");
}
