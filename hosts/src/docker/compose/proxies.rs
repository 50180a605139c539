//! Puts a link proxy in front of a service, in the network of its holder.
//!
//! The proxy is at the receiver, so packets between containers, and thus partitions, are as without it.

use crate::{
    agent::intercept::{GREETING, PORT},
    agents::{self, Agent},
    docker::PROGRAM,
    proxy::remote,
};
use anyhow::{Context, Result, anyhow, ensure};
use nemesis::{Link, Tap};
use std::{collections::BTreeMap, net::Ipv4Addr, process::Stdio, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt, BufReader},
    process::Command,
};

const CHAIN: &str = "TRIB-proxy";
/// Selects the connections to ports that listen, so that the kernel refuses the others as usual.
const IF_LISTENING: &str = "-m socket --nowildcard";

/// Starts the proxy for the connections that come along `links`, which are listed by their senders' addresses. The
/// future serves it, and returns only if it fails.
pub(super) async fn start(
    run: &str,
    (holder, agent): (&str, Arc<Agent>),
    tap: Arc<Tap>,
    links: BTreeMap<Ipv4Addr, Link>,
) -> Result<impl Future<Output = String> + use<>> {
    let mut command = Command::new("docker");
    command.args(["exec", "--interactive", holder, PROGRAM, "agent", "--run", run, "--intercept"]);
    command.process_group(0).kill_on_drop(true);
    let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    if let Some(errors) = process.stderr.take() {
        tokio::spawn(agents::pass_on(BufReader::new(errors)));
    }
    let (mut output, input) = process.stdout.take().zip(process.stdin.take()).context("it has no pipes")?;
    let mut greeting = [0; GREETING.len()];
    let _ = tokio::time::timeout(Duration::from_secs(60), output.read_exact(&mut greeting)).await;
    ensure!(
        greeting == GREETING,
        "the link proxy in {holder} did not start; its image must have this release of Tribunal"
    );
    let redirect = |condition| {
        agent.run(&["iptables-restore", "-w", "10", "--noflush"], Some(rules(links.keys(), condition)))
    };
    if redirect(IF_LISTENING).await.is_err() {
        redirect("")
            .await
            .map_err(|why| anyhow!("message points need NAT in the kernel of the Docker engine: {why}"))?;
        static WARNING: std::sync::Once = std::sync::Once::new();
        WARNING.call_once(|| errln!("warning: the Docker engine's kernel lacks `xt_socket`, so closed ports reset connections instead of refusing them"));
    }
    let failure = format!("the link proxy in {holder} ended during the run");
    Ok(async move {
        remote::observe(output, input, tap, links).await;
        drop(process);
        // Otherwise the service would stay out of reach, and be blamed for it.
        let _ = agent.run(&["iptables", "-w", "10", "-t", "nat", "-F", CHAIN], None).await;
        failure
    })
}

/// Keeps network faults off the hop from the proxy to the service, which has the sender's address too. Call it once
/// the firewall has its chains.
pub(super) async fn exempt_last_hop(agent: &Agent) -> Result<String, String> {
    agent.run(&["iptables", "-w", "10", "-I", "INPUT", "1", "-i", "lo", "-j", "ACCEPT"], None).await
}

fn rules<'a>(senders: impl Iterator<Item = &'a Ipv4Addr>, condition: &str) -> String {
    let of_sender = |sender: Ipv4Addr| {
        format!(
            "-A {CHAIN} -s {sender}/32 -p tcp {condition} -j REDIRECT --to-ports {PORT}\n\
             -A POSTROUTING -o lo -m mark --mark {:#x} -j SNAT --to-source {sender}\n",
            u32::from(sender)
        )
    };
    format!(
        "*nat\n:{CHAIN} - [0:0]\n-A PREROUTING -j {CHAIN}\n{}COMMIT\n",
        String::from_iter(senders.copied().map(of_sender))
    )
}
