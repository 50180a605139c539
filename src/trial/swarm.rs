//! The test `any`: settings, load and faults drawn at random by the seed, so that combinations are
//! tried that no person thought of.
//!
//! ```text
//! seed 1   3 nodes, quorum reads, a lease of 300 ms     pauses of leaders, one-way partitions
//! seed 2   Basic Paxos, six keys                        the plan kill-all, on lossy links
//! ```
//! Each seed leaves much out, as swarm testing does (Groce and others, ISSTA 2012): a fault that is
//! always there hides what only others show.

use crate::{
    installed,
    scenario::{
        ANY, BoundsSection, ClusterSection, Environment, LoadSection, NemesisSection, Test, WorkloadSection,
        plan::stream,
    },
    sim,
    systems::{Bundled, Protocol},
    trial::doctor,
};
use checkers::ReadMode;
use nemesis::{Capability, Fault, FaultKind, Lane, LinkShape, Plan, Range, Span};
use rand::{RngExt, seq::IndexedRandom};
use rand_chacha::ChaCha8Rng;
use std::sync::LazyLock;
use workloads::Mix;

/// The fault plans that ship with the program.
static PLANS: LazyLock<Vec<Plan>> =
    LazyLock::new(|| nemesis::PLANS.iter().filter_map(|(_, text)| serde_yaml::from_str(text).ok()).collect());

/// How often each is drawn.
const PROTOCOLS: [Protocol; 10] = [
    Protocol::MultiPaxos,
    Protocol::MultiPaxos,
    Protocol::MultiPaxos,
    Protocol::MultiPaxos,
    Protocol::BasicPaxos,
    Protocol::BasicPaxos,
    Protocol::FastPaxos,
    Protocol::CheapPaxos,
    Protocol::Raft,
    Protocol::Bft,
];

/// Balanced, mostly reads, mostly compare-and-sets.
pub(crate) const MIXES: [Mix; 3] = [
    Mix { read: 4, write: 3, cas: 3, delete: 0 },
    Mix { read: 18, write: 1, cas: 1, delete: 0 },
    Mix { read: 3, write: 2, cas: 5, delete: 0 },
];

/// The faults of all plans that ship with the program.
pub(crate) fn shipped_faults() -> impl Iterator<Item = &'static Fault> {
    PLANS.iter().flat_map(Plan::faults)
}

/// Makes clients repeat unanswered operations, early and often.
pub(crate) fn retry(load: &mut LoadSection) {
    (load.op_timeout, load.attempt_timeout, load.retries) = (Span::ms(3_000), Span::ms(200), 12);
}

/// One to three lanes, each with one to three faults of `pool`. `times` draws `every` and `for`.
pub(crate) fn lanes<F: Clone>(
    rng: &mut ChaCha8Rng,
    pool: &[F],
    mut times: impl FnMut(&mut ChaCha8Rng) -> (Range, Range),
) -> Vec<Lane<F>> {
    let count = rng.random_range(1..=3);
    let lane = |_| {
        let (every, lasts) = times(rng);
        Lane { every, lasts, faults: (0..rng.random_range(1..=3)).map(|_| one_of(rng, pool)).collect() }
    };
    (0..count).map(lane).collect()
}

pub(crate) fn one_of<T: Clone>(rng: &mut ChaCha8Rng, choices: &[T]) -> T {
    choices.choose(rng).cloned().expect("there is a choice")
}

/// The test of a seed, with a plan that can be carried out there. Real nodes need seconds to come
/// back: there a random fault waits until the one before it is healed, so that a majority serves
/// most of the time.
pub(crate) fn draw(seed: u64, on: Environment) -> Test {
    let able = (on != Environment::Sim).then(|| doctor::abilities(on));
    let can = |plan: &Plan| match &able {
        // Without FUSE, a power failure cannot be combined with some of the other faults.
        Some(able)
            if plan.needs().contains(&Capability::PowerFailure) && !able.contains(&Capability::Disk) =>
        {
            false
        }
        Some(able) => plan.needs().is_subset(able),
        None => sim::unsimulated(plan).is_none(),
    };
    let rng = &mut stream(seed, ANY);
    let protocol = one_of(rng, &PROTOCOLS);
    let basic = protocol == Protocol::BasicPaxos;
    let cluster = ClusterSection { on, nodes: one_of(rng, &[3, 5, 5]), ..ClusterSection::default() };
    let system = Bundled {
        protocol,
        lease: one_of(rng, &[300, 600, 600, 1500].map(Span::ms)),
        learners: u32::from(protocol.has_learners() && rng.random_ratio(1, 6)),
        ..Bundled::default()
    };
    let (snapshot_every, keep) = one_of(rng, &[(40, 5), (40, 5), (system.snapshot_every, system.keep)]);
    let modes = [ReadMode::Default, ReadMode::Default, ReadMode::ReadIndex, ReadMode::Quorum];
    let workload = WorkloadSection {
        keys: rng.random_range(3..=6),
        // Each key is read at each node in the end, and five proposers that meet are slow.
        ops_per_key: one_of(rng, if basic { &[50, 120][..] } else { &[4, 50, 120, 200] }),
        mix: one_of(rng, &MIXES),
        read_mode: one_of(rng, &modes),
        ..WorkloadSection::default()
    };
    // Five proposers that meet on slow links answer none of those who ask again each second.
    let repeats = !basic && rng.random_ratio(1, 3);
    let mut load = LoadSection {
        clients: one_of(rng, &[6, 10, 20]),
        rate: if basic { 16.0 } else { one_of(rng, &[60.0, 200.0, 300.0, 500.0]) },
        time_limit: Span::ms(12_000),
        op_timeout: if basic || repeats { Span::ms(3_000) } else { one_of(rng, &[700, 1_000].map(Span::ms)) },
        attempt_timeout: Span::ms(200),
        ..LoadSection::default()
    };
    if repeats {
        retry(&mut load);
    }
    // On slow links thousands of final reads take minutes if each needs a slot of the log.
    let logs_reads = basic || matches!(protocol, Protocol::FastPaxos | Protocol::Bft);
    let mut scenario = Test {
        name: ANY.to_owned(),
        fail_fast: true,
        cluster,
        system: Bundled { snapshot_every, keep, ..system }.into(),
        workload,
        load,
        bounds: BoundsSection {
            final_reads: Span::ms(if logs_reads { 600_000 } else { 30_000 }),
            ..BoundsSection::default()
        },
        ..installed::default_test()
    };
    let mut plan = faults(rng, &|plan| {
        can(plan)
            && (protocol.changes_members() || !plan.needs().contains(&Capability::Members))
            && (scenario.system.definition().tolerates(nemesis::FaultKind::Wipe, &scenario).is_ok()
                || !plan.kinds().contains(&FaultKind::Wipe))
    });
    plan.one_at_a_time |= on != Environment::Sim && !plan.lanes.is_empty();
    scenario.nemesis = NemesisSection::of(&plan.into_any());
    scenario.context.drawn = true;
    scenario.context.drawn_plan = Some(scenario.nemesis.clone());
    scenario
}

/// A plan that ships with the program, or some lanes of some of their faults.
fn faults(rng: &mut ChaCha8Rng, can: &dyn Fn(&Plan) -> bool) -> Plan {
    let possible: Vec<&Plan> = PLANS.iter().filter(|plan| can(plan)).collect();
    if rng.random_ratio(1, 2) {
        return one_of(rng, &possible).clone();
    }
    let shipped = possible.iter().flat_map(|plan| &plan.lanes);
    // One disk at most may be damaged in a run, and no lane says when.
    let all: Vec<Fault> =
        shipped.flat_map(|lane| &lane.faults).filter(|fault| !fault.fault.damages()).cloned().collect();
    if all.is_empty() {
        // Nothing can be broken here.
        return Plan::default();
    }
    let range = |rng: &mut ChaCha8Rng, shortest: &[u64], longest: u64| {
        let min = one_of(rng, shortest);
        Range { min: Span::ms(min), max: Span::ms(rng.random_range(min..=longest)) }
    };
    let lanes = lanes(rng, &all, |rng| {
        (range(rng, &[200, 500, 1_000], 2_000), range(rng, &[50, 300, 1_000, 2_500], 3_500))
    });
    let quiet = LinkShape::default();
    let links =
        possible.iter().map(|plan| plan.links).chain([quiet, quiet, quiet, quiet]).collect::<Vec<_>>();
    Plan { start_after: Span::ms(1_000), lanes, links: one_of(rng, &links), ..Plan::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::plan::RunPlan;

    #[cfg(feature = "slow-tests")]
    #[test]
    fn whatever_is_drawn_can_be_run_and_is_drawn_again() {
        let mut kinds = std::collections::BTreeSet::new();
        for seed in 0..500 {
            let drawn = draw(seed, Environment::Sim);
            assert_eq!(drawn, draw(seed, Environment::Sim));
            assert_eq!(drawn.mistake().or_else(|| drawn.bundled_mistake()), None, "seed {seed}");
            let plan = RunPlan::new(&drawn, seed).unwrap_or_else(|e| panic!("seed {seed}: {e}"));
            assert_eq!(sim::unsupported(&plan), None, "seed {seed}");
            kinds.extend(plan.faults.kinds());
        }
        assert!(kinds.len() >= 18, "{kinds:?}");
    }
}
