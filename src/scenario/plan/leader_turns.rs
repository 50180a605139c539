//! Gives each node a turn in place of the leader, for a system without a leader probe. The nemesis takes the nodes in
//! turn, so a plan only needs enough steps. Pure.

use super::{RunPlan, stream, turns};
use crate::{
    fault::rollout::ROLLOUT,
    scenario::{Test, faults},
    warning::Warning,
};
use nemesis::{AnyFault, AnyKind, FaultKind, NodeName, Plan, Planned, Span, Step, inject::aims_at_leader};
use rand::RngExt;
use std::{collections::BTreeSet, time::Duration};

/// The least time between two repetitions of a script.
const GAP: Duration = Duration::from_millis(500);
/// The least time between the last fault and the end of the load.
const TAIL: Duration = Duration::from_millis(200);
/// The times of a built-in plan shrink to this share at most.
const DENSEST: f64 = 0.4;

fn voters(test: &Test) -> usize {
    test.node_names().len().saturating_sub(test.system.learners() as usize)
}

/// Whether one of its nodes may lead without Tribunal's knowledge.
pub(crate) fn may_have_leader(test: &Test) -> bool {
    let profile = test.profile();
    voters(test) > 1 && !profile.embedded && !profile.is_library && !test.has_drawn_plan()
}

fn applies(test: &Test) -> bool {
    may_have_leader(test) && test.profile().lacks_leader_probe
}

/// The kinds that a written plan aims at the leader. Of a built-in plan, only those count that it is named for.
pub(super) fn demanded(test: &Test, plan: &Plan<AnyFault>) -> BTreeSet<AnyKind> {
    let mut kinds = BTreeSet::from_iter(plan.faults().filter(|it| aims_at_leader(*it)).map(Planned::kind));
    if let Some(purposes) = (!kinds.is_empty()).then(|| faults::purposes(test)).flatten() {
        let is_only_for_leader =
            |kind: &AnyKind| plan.faults().all(|it| it.kind() != *kind || it.needs_leader());
        kinds.retain(|kind| purposes.contains(kind) && is_only_for_leader(kind));
    }
    kinds
}

/// Whether doing it to every node, one after another, demands no more of a system than doing it once.
fn is_repeatable(fault: &AnyFault) -> bool {
    match fault {
        AnyFault::BuiltIn(it) => {
            !it.fault.damages() && !matches!(it.fault, FaultKind::RemoveMember | FaultKind::Promote)
        }
        AnyFault::Custom(it) => it.fault != ROLLOUT,
        _ => false,
    }
}

/// Repeats a script that aims at the leader once for each node, if the load has room for that.
pub(in crate::scenario) fn repeat_script(test: &Test, plan: &mut Plan<AnyFault>) {
    let faults = || plan.steps.iter().map(|step| &step.fault);
    let is_once = plan.repeat_every.is_zero() && test.nemesis.rounds().is_none();
    // A user's command that is written once, such as a migration, must run once.
    let may_repeat = |fault: &AnyFault| matches!(fault, AnyFault::BuiltIn(_)) && is_repeatable(fault);
    if !(is_once && faults().any(aims_at_leader) && faults().all(may_repeat) && applies(test)) {
        return;
    }
    let mut times = Vec::from_iter(plan.steps.iter().map(|step| (step.at.0, step.at.0 + step.lasts.0)));
    times.sort_unstable();
    let (first, last) = (times[0].0, times.iter().map(|it| it.1).max().unwrap_or_default());
    let (limit, nodes) = (test.load.time_limit.0, voters(test) as u32);
    let period = Span::ms((limit.saturating_sub(first) / nodes).max(last - first + GAP).as_millis() as u64);
    if last + period.0 * (nodes - 1) + TAIL <= limit {
        plan.repeat_every = period;
        // The next node must not go down while the last one is still starting.
        plan.one_at_a_time |= plan.lanes.is_empty() && times.windows(2).all(|pair| pair[0].1 <= pair[1].0);
    }
}

/// The fault of a built-in plan that is to reach every node: its first that aims at the leader.
pub(super) fn main_fault<'a>(test: &Test, plan: &'a Plan<AnyFault>) -> Option<&'a AnyFault> {
    let first = plan.lanes.first()?.faults.iter().find(|it| aims_at_leader(*it) && is_repeatable(it))?;
    let is_adaptable =
        || !test.is_attached() && faults::built_in_plan(test).is_some() && !turns::applies(test);
    (plan.steps.is_empty() && applies(test) && is_adaptable()).then_some(first)
}

/// Gives that fault a step for each node. Returns whether the schedule has changed.
pub(super) fn complete(test: &Test, plan: &mut RunPlan) -> bool {
    let Some(main) = main_fault(test, &plan.faults) else { return false };
    let is_turn = |step: &&Step<AnyFault>| step.fault.kind() == main.kind() && aims_at_leader(&step.fault);
    let wanted = plan.voters.saturating_sub(plan.schedule.steps.iter().filter(is_turn).count());
    let others =
        plan.schedule.steps.iter_mut().filter(|it| it.fault.kind() == main.kind() && !is_turn(&&**it));
    let missing = wanted - others.take(wanted).map(|step| step.fault = main.clone()).count();
    let denser = (1..=missing).rev().find_map(|count| with_more(plan, main, count));
    denser.into_iter().for_each(|steps| plan.schedule.steps = steps);
    wanted > 0
}

impl RunPlan {
    /// Warns if the load was too short for the turn of each node. `stand_ins` are the turns that were taken.
    pub(crate) fn note_spared_nodes(&mut self, stand_ins: &[(AnyKind, NodeName)]) {
        let Some(kind) = self.adaptation.as_ref().and_then(|it| it.for_each_node.clone()) else { return };
        let was_spared = |node: &&NodeName| !stand_ins.contains(&(kind.clone(), (*node).clone()));
        let spared = Vec::from_iter(self.voters().iter().filter(was_spared).map(|node| &**node)).join(" ");
        if !spared.is_empty() && !self.for_leader.contains(&kind) {
            self.caveats.push(Warning::less_coverage(format!(
                "the leader may not have been tested, since the load ended before `{kind}` had reached {spared} in its \
                 place; raise `time-limit` or leave it out"
            )));
        }
    }
}

/// The steps of a single lane with so many more of a fault, all made shorter until they fit.
fn with_more(plan: &RunPlan, fault: &AnyFault, count: usize) -> Option<Vec<Step<AnyFault>>> {
    let ([lane], rng) = (&plan.faults.lanes[..], &mut stream(plan.seed, "leader turns")) else { return None };
    // Each step with the time before it, and its length.
    let (mut all, mut free) = (Vec::new(), plan.faults.start_after.0);
    for step in &plan.schedule.steps {
        all.push((step.at.0.saturating_sub(free), step.until.0 - step.at.0, step.clone()));
        free = step.until.0;
    }
    for added in 0..count {
        let step =
            Step { fault: fault.clone(), choice: rng.random(), ..plan.schedule.steps.first()?.clone() };
        all.insert(all.len().min(2 * added + 1), (lane.every.min.0, lane.lasts.min.0, step));
    }
    let is_fixed = |length: Duration| Some(Span(length)) == plan.stretched;
    let fixed: Duration = all.iter().map(|it| it.1).filter(|length| is_fixed(*length)).sum();
    let whole: Duration = all.iter().map(|(gap, length, _)| *gap + *length).sum();
    let room = plan.scenario.load.time_limit.0.checked_sub(plan.faults.start_after.0 + fixed + TAIL)?;
    let scale = Some(room.div_duration_f64(whole - fixed).min(1.0)).filter(|scale| *scale >= DENSEST)?;
    let scaled = |time: Duration| Span::ms(time.mul_f64(scale).as_millis() as u64).0;
    let mut until = plan.faults.start_after;
    let timed = |(id, (gap, length, step)): (usize, (Duration, Duration, Step<AnyFault>))| {
        let at = Span(until.0 + scaled(gap));
        until = Span(at.0 + if is_fixed(length) { length } else { scaled(length) });
        Step { id, at, until, ..step }
    };
    Some(all.into_iter().enumerate().map(timed).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::installed;

    fn plan(keys: &str, probe: &str, seed: u64) -> RunPlan {
        let test = format!("{{system: {{name: kv, client: [cat], start: [cat]{probe}}}, {keys}}}");
        RunPlan::new(&installed::parse("test", &test).unwrap(), seed).unwrap()
    }

    fn kills_of_leader(plan: &RunPlan) -> usize {
        plan.schedule
            .steps
            .iter()
            .filter(|it| it.fault.kind() == FaultKind::Kill && aims_at_leader(&it.fault))
            .count()
    }

    #[test]
    fn the_default_plan_has_a_kill_for_each_node_and_keeps_its_other_kinds() {
        for (nodes, load) in [(3, "{time-limit: 8s}"), (5, "{time-limit: 10s}"), (5, "{}")] {
            for seed in 0..5 {
                let plan = plan(&format!("cluster: {{nodes: {nodes}}}, load: {load}"), "", seed);
                let (steps, words) = (&plan.schedule.steps, plan.describe());
                assert!(kills_of_leader(&plan) >= nodes, "{words}");
                assert_eq!(BTreeSet::from_iter(steps.iter().map(|it| it.fault.kind())).len(), 3, "{words}");
                assert!(steps.windows(2).all(|pair| pair[0].until <= pair[1].at), "{words}");
                assert!(steps.last().unwrap().until < plan.scenario.load.time_limit, "{words}");
                let stored =
                    installed::parse("test", &serde_yaml::to_string(&plan.scenario).unwrap()).unwrap();
                assert_eq!(RunPlan::new(&stored, seed).unwrap().schedule, plan.schedule);
            }
        }
    }

    #[test]
    fn a_node_that_had_no_turn_is_named() {
        for (hit, warnings) in [(&["n2"][..], 1), (&["n2", "n3", "n1"], 0)] {
            let mut plan = plan("cluster: {nodes: 3}", "", 1);
            plan.note_spared_nodes(&Vec::from_iter(
                hit.iter().map(|it| (FaultKind::Kill.into(), (*it).into())),
            ));
            assert_eq!(plan.warnings().iter().filter(|it| it.contains("reached n1 n3")).count(), warnings);
        }
    }

    #[test]
    fn a_script_is_repeated_for_each_node_if_it_has_no_probe_and_there_is_room() {
        for (at, probe, kills) in [(2, "", 3), (4, "", 3), (7, "", 1), (2, ", leader: client", 1)] {
            let nemesis =
                format!("{{steps: [{{at: {at}s, for: 500ms, do: {{fault: kill, target: leader}}}}]}}");
            let plan = plan(
                &format!("cluster: {{nodes: 3}}, load: {{time-limit: 8s}}, nemesis: {nemesis}"),
                probe,
                1,
            );
            assert_eq!(kills_of_leader(&plan), kills, "{}", plan.describe());
        }
    }
}
