//! `tribunal demo`: the demonstrations.

pub mod bugs;
mod lies;
mod paths;
mod repairs;
mod transactions;
mod zoo;

use super::Failure;

#[derive(Debug, clap::Subcommand)]
pub(super) enum Demo {
    /// Compare the commit latency of consensus protocols, such as Multi-Paxos and Basic Paxos
    Paths(paths::Args),
    /// Compare read repair, hinted handoff and anti-entropy by traffic, convergence time and stale reads,
    /// in simulation
    Repairs(repairs::Args),
    /// Compare two-phase commit, TCC and sagas across shards, in simulation
    Transactions(transactions::Args),
    /// Show what one Byzantine node does to each protocol, in simulation
    Lies(lies::Args),
    /// Measure how often each injected bug is found, over many seeds
    Bugs(bugs::Args),
    /// Reproduce known violations of etcd, Redis, PostgreSQL, NATS and ZooKeeper, each with a control
    Zoo(zoo::Args),
}

pub(super) fn main(demo: Demo) -> Result<u8, Failure> {
    match demo {
        Demo::Paths(args) => paths::main(args),
        Demo::Repairs(args) => repairs::main(args),
        Demo::Transactions(args) => transactions::main(args),
        Demo::Lies(args) => lies::main(args),
        Demo::Bugs(args) => bugs::main(args),
        Demo::Zoo(args) => zoo::main(args),
    }
}
