//! `tribunal demo paths`: what the prepare phase of Paxos costs.
//!
//! ```text
//! at the proposer   Multi-Paxos 1 round trip          Basic Paxos 2          a read under the lease 0
//! at the client     direct 1, forwarded 2             2
//! ```
//! The same commands go through each protocol. Links are delayed in the proxies: on bare loopback
//! the figures would show little but fsync. The exit code says whether the figures are those that
//! theory demands.

mod bounds;
mod diagram;
mod draw;
mod measure;
mod show;
mod theory;

use crate::{
    cli::{Failure, interrupts, runtime},
    systems::{Backoff, Fsync, Protocol},
    trial,
};
use anyhow::Result;
use clap::ValueEnum;
use hosts::store::Store;
use measure::{Measured, Setting, measure};
use nemesis::Span;
use std::path::PathBuf;

/// How far apart the nodes are, and how many samples to take.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Args {
    /// One-way delay of every link between nodes
    #[arg(long, default_value = "10ms")]
    delay: Span,
    /// Protocols to compare, or `all`
    #[arg(long, default_value = "multi-paxos,basic-paxos", value_parser = protocols, value_name = "NAMES")]
    protocol: Protocols,
    /// Number of nodes
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(..=15))]
    nodes: u32,
    /// Number of commands per measurement
    #[arg(long, default_value_t = 200)]
    samples: usize,
    /// Measure only what is checked, not the cost of contention and fsync
    #[arg(long)]
    brief: bool,
    /// The directory in which runs are stored
    #[arg(long, default_value = "store", value_name = "DIR")]
    store: PathBuf,
}

/// Some protocols, in the order in which they were named.
#[derive(Clone, Debug)]
pub(in crate::cli) struct Protocols(pub(in crate::cli) Vec<Protocol>);

/// Reads their names, or `all`.
pub(in crate::cli) fn protocols(names: &str) -> Result<Protocols, String> {
    if names == "all" {
        return Ok(Protocols(Protocol::of_consensus().collect()));
    }
    let named = |name| match Protocol::from_str(name, false)? {
        protocol if protocol.decides() => Ok(protocol),
        other => Err(format!("`{other}` does not use consensus: see `tribunal demo repairs`")),
    };
    names.split(',').map(named).collect::<Result<_, _>>().map(Protocols)
}

pub(in crate::cli) fn main(args: Args) -> Result<u8, Failure> {
    if args.nodes == 0 || args.samples == 0 {
        return Err(Failure::Arguments(anyhow::anyhow!("`--nodes` and `--samples` must be at least 1")));
    }
    runtime()?.block_on(async {
        let mut interrupt = interrupts();
        tokio::select! {
            done = all(&args) => done.map_err(Failure::Tester),
            Ok(_) = interrupt.wait_for(|i| *i) => Err(Failure::Tester(anyhow::anyhow!("interrupted"))),
        }
    })
}

/// So many clients propose at the same time at most.
const CROWD: usize = 8;

/// What is printed, kept for the folder.
#[derive(Default)]
struct Page(String);

impl Page {
    fn say(&mut self, text: &str) {
        out!("{text}");
        self.0 += text;
    }
}

/// The table says, too, that a command which reaches Multi-Paxos through a follower costs its
/// client as many message delays as Basic Paxos does. The clock is cross-checked by counting
/// messages.
async fn all(args: &Args) -> Result<u8> {
    let time = trial::folder_name(&trial::time_of_day());
    let store = Store::create(&args.store, "paths", &time)?;
    let rtt = 2.0 * args.delay.ns() as f64;
    let mut page = Page::default();
    page.say(&format!(
        "Links of {} one way, a round trip of {}; {} nodes.\nOne proposer, one command outstanding, fsync none:\n\n",
        args.delay,
        Span(args.delay.0 * 2),
        args.nodes
    ));
    let mut main: Vec<(Protocol, Measured)> = Vec::new();
    for protocol in args.protocol.0.iter().copied() {
        let setting = Setting { protocol, fsync: Fsync::None, clients: 1, backoff: Backoff::Random };
        main.push((protocol, measure(args, &store, setting).await?));
    }
    page.say(&show::headline(&main, rtt));
    page.say("\nCommit time at the proposer, in round trips:\n\n");
    page.say(&show::side_by_side(&main, rtt));
    page.say("\nMessages between nodes for each commit, excluding heartbeats:\n\n");
    page.say(&show::messages(&main));
    let bounds = bounds::of(&main, args.nodes, args.delay);
    page.say(
        "\nTheoretical bounds, for a configured link delay d and a measured mean delay D, p50 in ms:\n\n",
    );
    page.say(&bounds::table_of(&bounds));
    for (protocol, m) in &main {
        for (view, values) in m.views() {
            draw::hgrm(&store, &format!("{protocol}-{}", view.replace(", ", "-").replace(' ', "-")), values)?;
        }
        store.write(&format!("{protocol}.svg"), diagram::draw(*protocol).into_string())?;
    }
    store.write("paths.svg", draw::svg(&main).into_string())?;
    let mut crowded = Vec::new();
    if !args.brief {
        crowded = contention(args, &store, &mut page, rtt).await?;
        fsyncs(args, &store, &mut page, rtt).await?;
    }
    page.say("\nWhat each protocol costs, in message delays of d, and what it survives:\n\n");
    let summary = tokio::task::block_in_place(|| show::summary(&main, &crowded, args.nodes, args.delay.0));
    page.say(&summary);
    page.say(&format!(
        "\neverything in {}: paths.html, paths.txt, *.svg, *.hgrm\n",
        store.folder().display()
    ));
    store.write("paths.txt", &page.0)?;
    let code = bounds::exit_code(&bounds);
    store.write("paths.html", draw::page(&main, &page.0, code).into_string())?;
    Ok(code)
}

/// Returns what was measured with the most clients.
async fn contention(
    args: &Args,
    store: &Store,
    page: &mut Page,
    rtt: f64,
) -> Result<Vec<(Protocol, Measured)>> {
    page.say("\nContention: clients at different nodes, each with one command outstanding, fsync none:\n\n");
    let (mut rows, mut crowded) = (Vec::new(), Vec::new());
    for clients in [1, 2, CROWD] {
        for protocol in args.protocol.0.iter().copied() {
            // What duels cost that do not end by themselves.
            let without = (protocol == Protocol::BasicPaxos && clients > 1).then_some(Backoff::None);
            for backoff in [Backoff::Random].into_iter().chain(without) {
                let m =
                    measure(args, store, Setting { protocol, fsync: Fsync::None, clients, backoff }).await?;
                rows.push(show::contention_row(protocol, backoff, clients, &m, rtt));
                if clients == CROWD && backoff == Backoff::Random {
                    crowded.push((protocol, m));
                }
            }
        }
    }
    page.say(&show::contention(&rows));
    Ok(crowded)
}

async fn fsyncs(args: &Args, store: &Store, page: &mut Page, rtt: f64) -> Result<()> {
    page.say("\nFsync: one client, one command outstanding:\n\n");
    let mut rows = Vec::new();
    for fsync in [Fsync::None, Fsync::Group, Fsync::Always] {
        for protocol in args.protocol.0.iter().copied() {
            let m = measure(args, store, Setting { protocol, fsync, clients: 1, backoff: Backoff::Random })
                .await?;
            rows.push(show::fsync_row(protocol, fsync, &m, rtt));
        }
    }
    page.say(&show::fsyncs(&rows));
    Ok(())
}
