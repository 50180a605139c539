//! Kubernetes, on the real two-node cluster of `cluster.sh`, with only the Role that `doctor` prints.
//!
//! The cases share one cluster, so they are one test. `TRIBUNAL_CASE=NAME` runs only those whose name
//! contains NAME.

#[path = "../common/mod.rs"]
mod common;

mod attached;
mod campaign;
mod cluster;
mod owned;

use cluster::Cluster;
use std::time::Instant;

type Case = (&'static str, fn(&Cluster));

const CASES: &[Case] = &[
    ("what cannot be done is refused before anything is created", owned::refusals),
    ("the bundled cluster is valid from a machine that reaches only the API", owned::from_afar),
    ("etcd runs in its own image, with a wrong clock", owned::own_image),
    ("a campaign over pods has one verdict, which a deleted pod makes unknown", campaign::over_pods),
    ("an attached etcd is valid under all faults", attached::all_faults),
    ("the serializable reads of an attached etcd are stale", attached::stale_reads),
    ("no fault outlives a stopped tester", attached::stopped_tester),
    ("clean removes the rules of a killed agent", attached::killed_agent),
];

#[test]
fn kubernetes() {
    if !common::can("a Kubernetes cluster", Cluster::possible()) {
        return;
    }
    let wanted = std::env::var("TRIBUNAL_CASE").unwrap_or_default();
    let cases: Vec<&Case> = CASES.iter().filter(|(name, _)| name.contains(&wanted)).collect();
    assert!(!cases.is_empty(), "no case is named `{wanted}`");
    let cluster = Cluster::start();
    for (name, case) in cases {
        let begin = Instant::now();
        case(&cluster);
        cluster.assert_nothing_is_left();
        println!("{name}: {} s", begin.elapsed().as_secs());
    }
}
