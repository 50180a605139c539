//! Random crashes and partitions, with an onlooker who sees inside every node.
//!
//! ```text
//! each 100 ms    one node crashes, or comes back, or a link is cut, or all links heal
//! always         four clients ask; the nodes' invariants hold
//! ```
//!
//! What clients see is judged by the tester: `tribunal sim`.

use std::fmt::Write;
use std::time::Duration;

use paxos_kv::core::{Command, Op, Protocol, ReadMode, Terms};
use paxos_kv::sim::{Cluster, Cut, Happened, Invariant, Link, Loss, World};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

const STEP: u64 = 100_000_000;
/// Twenty seconds with faults, ten to recover, and five in which nothing is asked.
const FAULTS: u64 = 200;
const ASKED: u64 = 300;
const END: u64 = 350;

/// Every answer with its time, and how many commands were carried out.
fn run(cluster: Cluster) -> (String, u64) {
    let (nodes, seed) = (cluster.nodes, cluster.seed);
    let mut rng = ChaCha8Rng::seed_from_u64(!seed);
    let mut world = World::new(cluster);
    (1..=nodes).for_each(|node| assert!(world.start(node)));
    let (mut answers, mut done, mut seq) = (String::new(), 0, 0);
    for step in 0..END {
        world.timer((step + 1) * STEP, 0);
        if step < FAULTS {
            disturb(&mut world, &mut rng);
        } else if step == FAULTS {
            heal(&mut world);
        }
        for client in (1..=4).filter(|_| step < ASKED) {
            seq += 1;
            let key = format!("k{}", rng.random_range(0..3));
            let op = match rng.random_range(0..3) {
                0 => Op::Get { key, mode: ReadMode::Lease },
                1 => Op::Append { key, value: format!("{seq} ").into() },
                _ => Op::Put { key, value: format!("{seq} ").into() },
            };
            world.call(rng.random_range(1..=nodes), Command { client, seq, op }, Terms::default());
        }
        loop {
            match world.next().expect("the timer is still to come") {
                Happened::Timer(_) => break,
                Happened::Broken(broken) => panic!("seed {seed}: {broken:?}"),
                Happened::Crashed { .. } => {}
                Happened::Answer(answer) => {
                    done += u64::from(answer.reply.result.is_ok());
                    writeln!(answers, "{} {answer:?}", world.now()).expect("text has no end");
                }
            }
        }
    }
    assert!(world.is_together(), "seed {seed}: the nodes did not come together");
    (answers, done)
}

fn disturb(world: &mut World, rng: &mut ChaCha8Rng) {
    let nodes = world.cluster().nodes;
    let (one, other) = (rng.random_range(1..=nodes), rng.random_range(1..=nodes));
    match rng.random_range(0..5) {
        0 if world.is_up(one) => {
            let loss = if rng.random() { Loss::Process } else { Loss::Torn };
            world.crash(one, loss);
        }
        0 | 1 => drop(world.start(one)),
        2 | 3 if one != other => {
            let link = world.link(one, other);
            world.set_link(one, other, Link { cut: Cut::Drop, ..link });
        }
        _ => heal(world),
    }
}

fn heal(world: &mut World) {
    let nodes = world.cluster().nodes;
    let links = world.cluster().links;
    for one in 1..=nodes {
        if !world.is_up(one) {
            assert!(world.start(one));
        }
        (1..=nodes).filter(|other| *other != one).for_each(|other| world.set_link(one, other, links));
    }
}

fn cluster(seed: u64, nodes: u32, protocol: Protocol) -> Cluster {
    let mut cluster = Cluster::new(seed, nodes, protocol);
    (cluster.snapshot_every, cluster.keep) = (40, 5);
    cluster.links.loss = 0.02;
    cluster.links.duplicate = 0.02;
    cluster.links.delay.1 = Duration::from_millis(5);
    cluster
}

/// How many seeds to run: so many, or at most what `PAXOS_SEEDS` says.
fn seeds(usual: u64) -> std::ops::Range<u64> {
    let most = std::env::var("PAXOS_SEEDS").map_or(usual, |most| most.parse().expect("it is a number"));
    0..usual.min(most)
}

#[test]
fn invariants_hold_while_nodes_crash_and_links_fail() {
    for (seed, nodes) in seeds(40).zip([3, 5].into_iter().cycle()) {
        for protocol in Protocol::of_consensus() {
            let (_, done) = run(cluster(seed, nodes, protocol));
            // Clients of Byzantine agreement should ask all nodes, and these ask one.
            let least = if protocol.trusts() { 300 } else { 100 };
            assert!(done > least, "seed {seed}, {protocol}: only {done} commands were carried out");
        }
    }
}

#[test]
fn the_same_seed_is_the_same_run() {
    let answers = |seed| run(cluster(seed, 5, Protocol::MultiPaxos)).0;
    assert_eq!(answers(7), answers(7));
    assert_ne!(answers(7), answers(8));
}

/// A core says when it wants to be called next; calling it earlier must change nothing.
#[test]
fn a_tick_before_the_moment_that_a_core_asks_for_changes_nothing() {
    for (seed, nodes) in seeds(20).zip([3, 5, 4].into_iter().cycle()) {
        for protocol in Protocol::of_consensus() {
            let seldom = cluster(seed, nodes, protocol);
            let often = Cluster { idle_ticks: true, ..seldom.clone() };
            assert_eq!(run(seldom).0, run(often).0, "seed {seed}, {protocol}");
        }
    }
}

#[test]
fn a_node_that_wants_ticks_for_ever_is_reported_and_does_not_stop_the_time() {
    let mut cluster = Cluster::new(1, 3, Protocol::MultiPaxos);
    cluster.timing.heartbeat = Duration::ZERO;
    let mut world = World::new(cluster);
    world.start(1);
    world.timer(STEP, 0);
    assert!(matches!(world.next(), Some(Happened::Broken(broken)) if broken.invariant == Invariant::Wakeup));
    assert!(matches!(world.next(), Some(Happened::Timer(_))));
}
