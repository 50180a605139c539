//! Kubernetes, on the real two-node cluster of `cluster.sh`, with only the Role that `doctor` prints.
//!
//! The cases share one cluster, so they are one test, and one more in `nightly`. `TRIBUNAL_CASE=NAME` runs only those whose name
//! contains NAME; select their test with `--exact`.

mod attached;
mod campaign;
mod cluster;
mod deployment;
mod owned;
mod tester;

use crate::common;
use cluster::Cluster;
use std::time::Instant;

type Case = (&'static str, fn(&Cluster));

const CASES: &[Case] = &[
    ("what cannot be done is refused before anything is created", owned::refusals),
    ("the bundled cluster is valid from a machine that reaches only the API", owned::from_afar),
    ("an attached etcd is valid under all faults", attached::all_faults),
];

#[test]
fn kubernetes() {
    run_cases(CASES);
}

mod nightly {
    use super::*;

    #[test]
    fn kubernetes() {
        run_cases(&[
            ("a label change and the user's data leave an attached etcd valid", attached::label_change),
            ("etcd runs in its own image, with a wrong clock", owned::own_image),
            ("an interrupt ends the wait for an image", owned::interrupted_start),
            ("a campaign over pods has one verdict", campaign::one_summary),
            ("a deleted pod makes a campaign unknown", campaign::a_deleted_pod),
            ("nodes follow a rollout", deployment::rollout),
            ("an interrupt ends the wait for a replacement", deployment::interrupted_healing),
            ("clean removes the rules of a killed agent", attached::killed_agent),
            ("the serializable reads of an attached etcd are stale", attached::stale_reads),
            ("no fault outlives a stopped tester", attached::stopped_tester),
            ("the wait for a replacement ends at its bound", deployment::bounded_healing),
            ("a rollout sets an image that a webhook rewrites, and restores it", deployment::new_image),
            ("clean undoes the rollout of a tester without a watchdog", deployment::cleaned_after_rollout),
            ("a rollout of a missing image is undone", deployment::missing_image),
            ("a rollout that outlasts the load is no pass", deployment::rollout_outlasts_the_load),
            ("the image of a rollout does not outlive a killed tester", deployment::killed_in_rollout),
            ("a rollout of an earlier image leaves its revision in place", deployment::earlier_image),
            ("an unplanned deletion ends the load", deployment::unplanned_deletion),
        ]);
    }
}

fn run_cases(cases: &[Case]) {
    // Two clusters would compete for the machine.
    static ALONE: parking_lot::Mutex<()> = parking_lot::Mutex::new(());
    let _alone = ALONE.lock();
    if !common::can("a Kubernetes cluster", Cluster::possible()) {
        return;
    }
    let wanted = std::env::var("TRIBUNAL_CASE").unwrap_or_default();
    let cases: Vec<&Case> = cases.iter().filter(|(name, _)| name.contains(&wanted)).collect();
    assert!(!cases.is_empty(), "no case of this test is named `{wanted}`");
    let cluster = Cluster::start();
    for (name, case) in cases {
        let begin = Instant::now();
        case(&cluster);
        cluster.assert_nothing_is_left();
        println!("{name}: {} s", begin.elapsed().as_secs());
    }
}
