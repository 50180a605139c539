//! Gives a short schedule every kind of fault that its plan names.

use super::Drawn;
use crate::{Plan, Planned, Span};

/// Replaces repeated kinds by missing ones, keeping all times. Returns whether every kind is there
/// afterwards. Steps that have every kind already are not changed.
pub(super) fn complete<F: Planned>(plan: &Plan<F>, steps: &mut [Drawn<F>]) -> bool {
    plan.kinds().iter().all(|kind| count(steps, kind) > 0 || place(plan, steps, kind, &mut vec![]))
}

fn count<F: Planned>(steps: &[Drawn<F>], kind: &F::Kind) -> usize {
    steps.iter().filter(|(_, step)| step.fault.kind() == *kind).count()
}

/// Finds a step for `kind`. The only step of another kind is taken if that kind can move in turn:
/// an augmenting path in the matching of kinds to steps.
fn place<F: Planned>(
    plan: &Plan<F>,
    steps: &mut [Drawn<F>],
    kind: &F::Kind,
    visited: &mut Vec<F::Kind>,
) -> bool {
    visited.push(kind.clone());
    for at in (0..steps.len()).rev() {
        let lane = steps[at].0.map(|lane| &plan.lanes[lane]);
        let Some(fault) = lane.and_then(|lane| lane.faults.iter().find(|f| f.kind() == *kind)) else {
            continue;
        };
        let held = steps[at].1.fault.kind();
        if !visited.contains(&held) && (count(steps, &held) > 1 || place(plan, steps, &held, visited)) {
            steps[at].1.fault = fault.clone();
            return true;
        }
    }
    false
}

/// The plan with the width of each lane's ranges divided, keeping their lower ends.
pub(super) fn narrowed<F: Planned>(plan: &Plan<F>, divisor: u32) -> Plan<F> {
    let mut plan = plan.clone();
    for range in plan.lanes.iter_mut().flat_map(|lane| [&mut lane.every, &mut lane.lasts]) {
        let max = Span(range.min.0 + range.max.0.saturating_sub(range.min.0) / divisor);
        // A range from zero must still advance the lane.
        range.max = max.max(Span::ms(1).min(range.max));
    }
    plan
}

#[cfg(test)]
mod tests {
    use crate::{PLANS, Plan, Span, Step, schedule, schedule::draw};
    use rand::SeedableRng;
    use rand_chacha::ChaCha8Rng;
    use sorted::Set;

    #[test]
    fn every_kind_is_scheduled_if_it_can_fit_and_complete_schedules_do_not_change() {
        let shared = "lanes: [{every: 1s, for: 1s, faults: [{fault: kill}, {fault: pause}]}, \
                      {every: 1s, for: 1s, faults: [{fault: pause}, {fault: stop}]}, \
                      {every: 1s, for: 1s, faults: [{fault: stop}]}]";
        // Three faults of `chaos` take at least 6.5 s.
        for (text, limit) in [(PLANS[0].1, 6_501), (PLANS[0].1, 12_000), (shared, 3_000)] {
            let plan: Plan = serde_yaml::from_str(text).unwrap();
            let kinds = |steps: &[Step]| steps.iter().map(|step| step.fault.fault).collect::<Set<_>>();
            for seed in 0..200 {
                let rng = || ChaCha8Rng::seed_from_u64(seed);
                let steps = schedule(&plan, Span::ms(limit), &mut rng()).steps;
                assert_eq!(kinds(&steps), plan.kinds(), "seed {seed}, {limit} ms");
                let first = draw(&plan, Span::ms(limit), &mut rng()).into_iter().enumerate();
                let first: Vec<Step> = first.map(|(id, (_, step))| Step { id, ..step }).collect();
                assert!(kinds(&first) != plan.kinds() || first == steps, "seed {seed}");
            }
        }
    }
}
