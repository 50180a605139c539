//! Times built-in plans for attached pods.
//!
//! Kubernetes brings a node back when it sees fit: after seconds at first, and after up to five minutes
//! once its container has ended several times. Faults that end a container therefore come last, with
//! room around them, and no fault begins before the one before it has healed.

use super::{stream, stretch, turns};
use crate::{
    fault::delete_pod::DELETE_POD,
    scenario::{Test, faults},
};
use nemesis::{AnyFault, AnyKind, FaultKind, Plan, Planned, Schedule, Span, Step};
use rand::{RngExt, seq::IndexedRandom};
use std::time::Duration;

/// The time for one such fault and the node's return.
const SLOT: Duration = Duration::from_secs(12);
/// The most of them in a plan that has no others.
const MOST: u32 = 4;

/// The kinds of a plan that end a container. Deletions are first, since they cause no back-off.
fn slow_kinds(plan: &Plan<AnyFault>) -> Vec<AnyKind> {
    let built_in = [FaultKind::Restart, FaultKind::Stop, FaultKind::Kill].map(AnyKind::from);
    let all = std::iter::once(AnyKind::Custom(DELETE_POD.to_owned())).chain(built_in);
    all.filter(|kind| plan.kinds().contains(kind)).collect()
}

/// Whether a test's plan is to be paced.
fn applies(test: &Test) -> Option<Plan<AnyFault>> {
    test.is_attached().then(|| faults::built_in_plan(test))?.filter(|plan| plan.steps.is_empty())
}

/// What pacing adds to the default time limit.
pub(in crate::scenario) fn extra_time(test: &Test) -> Duration {
    applies(test).map_or(Duration::ZERO, |plan| SLOT * slow_kinds(&plan).len() as u32 * turns::count(test))
}

/// The paced schedule, with the length of its stretched faults. `None` if the usual one will do.
pub(super) fn schedule(
    test: &Test,
    plan: &Plan<AnyFault>,
    seed: u64,
) -> Option<(Schedule<AnyFault>, Option<Span>)> {
    let slow = slow_kinds(plan);
    applies(test).filter(|_| !slow.is_empty())?;
    let quick = slow.iter().fold(plan.clone(), |plan, kind| plan.without(kind.clone()));
    let (limit, kinds) = (test.load.time_limit.0, slow.len() as u32);
    // A short load has no room for a turn of each role.
    let turns = turns::count(test).min((limit.div_duration_f64(SLOT) * 2.0 / 3.0) as u32 / kinds).max(1);
    let least = kinds * turns;
    let (head, count) = match quick.kinds().is_empty() {
        true => (plan.start_after.0.min(limit), (limit.div_duration_f64(SLOT) as u32).min(MOST).max(least)),
        false => (limit.saturating_sub(SLOT * least).max(limit / 3), least),
    };
    let failover = Duration::from_nanos(test.system.failover_ns());
    let stretched =
        faults::long_fault(test).and_then(|long| stretch::schedule(&quick, Span(head), failover, long, seed));
    let (mut steps, length) = match stretched {
        Some((schedule, length)) => (schedule.steps, Some(length)),
        None => (nemesis::schedule_any(&quick, Span(head), &mut stream(seed, "nemesis")).steps, None),
    };
    let (rng, slot) = (&mut stream(seed, "pace"), (limit - head) / count);
    for i in 0..count {
        let kind = &slow[(i * kinds / count) as usize];
        let of_kind: Vec<&AnyFault> = plan.faults().filter(|fault| fault.kind() == *kind).collect();
        let at = (head + slot * i + slot / 8).as_millis() as u64;
        let (at, until) = (Span::ms(at), Span::ms(at + (slot.min(SLOT) / 4).as_millis() as u64));
        steps.push(Step {
            id: steps.len(),
            at,
            until,
            fault: (*of_kind.choose(rng)?).clone(),
            choice: rng.random(),
        });
    }
    Some((Schedule { steps, one_at_a_time: true }, length))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::installed;
    use crate::scenario::plan::RunPlan;

    fn plan(nemesis: &str, seed: u64) -> RunPlan {
        let cluster = "{on: kubernetes, context: c, namespace: n, tribunal-image: t, attach: a=b, nodes: 3}";
        let text = format!("{{system: etcd, cluster: {cluster}, nemesis: {nemesis}}}");
        RunPlan::new(&installed::parse("test", &text).unwrap(), seed).unwrap()
    }

    #[test]
    fn containers_end_last_and_a_stored_test_repeats_the_schedule() {
        for seed in 0..20 {
            let run = plan("[partition, kill, delete-pod]", seed);
            let steps = &run.schedule.steps;
            let kinds: Vec<String> = steps.iter().map(|step| step.fault.kind().to_string()).collect();
            let (quick, slow) = kinds.split_at(kinds.len() - 2);
            assert!(!quick.is_empty() && quick.iter().all(|kind| kind == "partition"), "{kinds:?}");
            assert_eq!(slow, ["delete-pod", "kill"]);
            assert!(run.stretched.is_some() && steps.windows(2).all(|pair| pair[0].until <= pair[1].at));
            assert!(steps.last().unwrap().until < run.scenario.load.time_limit);
            let stored = installed::parse("test", &serde_yaml::to_string(&run.scenario).unwrap()).unwrap();
            assert_eq!(RunPlan::new(&stored, seed).unwrap().schedule, run.schedule);
        }
    }

    #[test]
    fn kills_alone_are_few_and_a_written_plan_keeps_its_times() {
        assert_eq!(plan("kill", 1).schedule.steps.len(), MOST as usize);
        assert!(
            plan("{lanes: [{every: 1s, for: 1s, faults: [{fault: kill}]}]}", 1).schedule.steps.len() > 10
        );
    }
}
