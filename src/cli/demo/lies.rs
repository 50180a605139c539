//! `tribunal demo lies`: what one node that lies does to each protocol, in virtual time.
//!
//! ```text
//! one of 5 nodes     multi-paxos        raft               bft
//! equivocate         broken (seed 3)    broken (seed 1)    survived 200 runs
//! ```
//! Nodes are killed and cut off as well. What clients were told is judged; what nodes say of
//! themselves is not.

use super::paths::{Protocols, protocols};
use crate::{
    cli::{Failure, OrArguments},
    exit, installed,
    report::columns::table,
    scenario::{NemesisSection, Test},
    sim::seeds,
    systems::{Bundled, Lie, Protocol},
};
use anyhow::Result;
use checkers::Validity;
use clap::ValueEnum;
use std::num::NonZeroUsize;

/// The fault plan under which every lie that can do harm does.
const PLAN: &str = "partition";

/// Which liars, among how many nodes, and how often.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Args {
    /// Only these Byzantine behaviours [default: all]
    lies: Vec<Lie>,
    /// Protocols to compare, or `all`
    #[arg(long, default_value = "multi-paxos,raft,bft", value_parser = protocols, value_name = "NAMES")]
    protocol: Protocols,
    /// Number of nodes; with four, a majority equals a Byzantine quorum
    #[arg(long, default_value_t = 5)]
    nodes: u32,
    /// Number of seeds per configuration; stops at the first violation
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u64).range(1..=crate::scenario::limits::SEEDS_EACH))]
    seeds: u64,
    /// The fault plan
    #[arg(long, default_value = PLAN, value_name = "PLAN")]
    plan: String,
    /// Number of runs in parallel
    #[arg(long, default_value = "1", value_name = "N", value_parser = crate::cli::jobs)]
    jobs: NonZeroUsize,
}

/// What a lie came to under a protocol.
struct Cell {
    text: String,
    /// The first wrong answer, in words.
    broken: Option<String>,
    /// Nothing was shown: the cluster stood still, or no lie was told.
    vain: bool,
}

/// What a node that runs twice does to a protocol, in a few words.
pub(in crate::cli) fn of_one_liar(protocol: Protocol, nodes: u32) -> String {
    let args = Args {
        lies: vec![],
        protocol: Protocols(vec![]),
        nodes,
        seeds: 20,
        plan: PLAN.to_owned(),
        jobs: NonZeroUsize::MIN,
    };
    match judge(&args, Lie::Twin, protocol) {
        Ok(cell) if cell.broken.is_some() => "breaks it".to_owned(),
        Ok(cell) if !cell.vain => "is tolerated".to_owned(),
        _ => "-".to_owned(),
    }
}

pub(in crate::cli) fn main(args: Args) -> Result<u8, Failure> {
    let lies = if args.lies.is_empty() { Lie::value_variants().to_vec() } else { args.lies.clone() };
    let mut rows = Vec::new();
    let mut stories = String::new();
    let mut codes = vec![exit::VALID];
    for lie in lies {
        let mut row = vec![lie.name().to_owned()];
        for protocol in args.protocol.0.iter().copied() {
            errln!("{} under {protocol} …", lie.name());
            let cell = judge(&args, lie, protocol)?;
            row.push(cell.text);
            // Only this one claims to survive.
            if !protocol.trusts() && (cell.vain || cell.broken.is_some()) {
                codes.push(if cell.vain { exit::UNKNOWN } else { exit::INVALID });
            }
            if let Some(story) = cell.broken {
                stories +=
                    &format!("\n{} under {protocol}, the first wrong response:\n{story}\n", lie.name());
            }
        }
        rows.push(row);
    }
    let first = format!("one of {} nodes", args.nodes);
    let mut head = vec![first.as_str()];
    head.extend(args.protocol.0.iter().map(|protocol| protocol.name()));
    out!("{}{stories}", table(&head, &rows, 0));
    Ok(exit::worst(codes))
}

fn test(args: &Args, lie: Lie, protocol: Protocol) -> Result<Test> {
    let mut test = installed::load("hunt")?;
    test.system.edit(|s: &mut Bundled| (s.protocol, s.lies) = (protocol, [("n1".to_owned(), lie)].into()));
    test.cluster.nodes = args.nodes;
    test.nemesis = NemesisSection::Named(args.plan.clone());
    (test.load.rate, test.load.time_limit) = (100.0, nemesis::Span::ms(10_000));
    crate::cli::sim::simulable(test)
}

/// Runs one seed after the other until clients were told something wrong.
fn judge(args: &Args, lie: Lie, protocol: Protocol) -> Result<Cell, Failure> {
    let test = test(args, lie, protocol).or_arguments()?;
    let (mut next, mut stood_still, mut told) = (1, 0, 0);
    while next <= args.seeds {
        let all = seeds::summarise(&|_| Ok(test.clone()), next..=args.seeds, args.jobs.get(), None, &|_| ())?;
        told += all.lies;
        let Some((seed, judged)) = all.first else { break };
        if judged.validity() == Validity::Invalid {
            let wrong = judged.verdicts.iter().find(|verdict| verdict.validity == Validity::Invalid);
            let first = wrong.and_then(|verdict| verdict.anomalies.first());
            let message = first.map(|anomaly| anomaly.message.clone()).filter(|text| !text.is_empty());
            let story = message.or_else(|| wrong?.reason.clone()).unwrap_or_default();
            return Ok(Cell { text: format!("broken (seed {seed})"), broken: Some(story), vain: false });
        }
        (next, stood_still) = (seed + 1, stood_still + 1);
    }
    let text = match stood_still {
        _ if told == 0 => "no Byzantine message".to_owned(),
        0 => format!("survived {} runs", args.seeds),
        n => format!("stalled in {n} of {} runs", args.seeds),
    };
    Ok(Cell { text, broken: None, vain: told == 0 || stood_still > 0 })
}
