//! When a pass would mean nothing because a step of the plan was skipped or missed a target. Pure.

use super::{Guard, GuardKind};
use crate::{
    runner::record::Record,
    scenario::{
        NemesisSection,
        plan::{RunPlan, leader_turns},
    },
};
use nemesis::{AnyFault, AnyKind, FaultKind, Miss, NodeName, Planned, Step, Target, plan::Explicit};

/// A fault that the plan asks for, and the scheduled steps of which `count` must carry it out in full.
struct Demand<'a> {
    fault: &'a AnyFault,
    steps: Vec<&'a Step<AnyFault>>,
    count: usize,
    is_scripted: bool,
}

/// A guard for each scripted step, and each fault of a lane with a named target, that never reached all of its nodes.
pub(in crate::analysis) fn missed_steps(plan: &RunPlan, record: &Record, misses: &[Miss]) -> Vec<Guard> {
    if plan.scenario.has_drawn_plan() {
        return vec![];
    }
    let faults = record.all_faults();
    let receipt = |step: &Step<AnyFault>| faults.iter().find(|receipt| receipt.step == step.id);
    // The other guards report skipped triggers, and the errors of user-defined faults.
    let flaw = |step: &Step<AnyFault>| {
        let miss = misses
            .iter()
            .find(|miss| miss.step == step.id && !(miss.is_skipped && step.fault.is_triggered()));
        let error = || receipt(step).filter(|it| it.kind.built_in().is_some())?.error.clone();
        let no_effect = || {
            let done =
                receipt(step).filter(|it| !it.on.is_empty() && it.error.is_none() && !it.effect.seen)?;
            always_shows(&step.fault).then(|| format!("it had no effect: {}", done.effect.what))
        };
        miss.map(|miss| miss.why.clone()).or_else(error).or_else(no_effect)
    };
    let is_complete = |step: &Step<AnyFault>| {
        receipt(step).is_some_and(|it| !it.on.is_empty() || !step.fault.is_triggered())
            && flaw(step).is_none()
    };
    let has_whole_load = !record.planned.is_empty() && record.paced.is_none() && plan.left_out().is_empty();
    let mut all = Vec::new();
    for Demand { fault, steps, count, is_scripted } in demands(plan) {
        // A kind that never had an effect has a guard of its own.
        let has_effect = faults.iter().any(|it| it.kind == fault.kind() && it.effect.seen);
        if !has_effect || steps.iter().filter(|step| is_complete(step)).count() >= count {
            continue;
        }
        let message = match steps.iter().find_map(|step| Some((step.at, flaw(step)?))) {
            Some((at, why)) => format!("`{}` at {at} did not happen as planned ({why})", fault.describe()),
            None if is_scripted && has_whole_load && !fault.is_triggered() && fault.restart().is_none() => {
                format!("`{}` was still waiting for earlier faults when the load ended", fault.describe())
            }
            None => continue,
        };
        let guard = Guard::new(GuardKind::StepMissed, message).of_fault(fault.kind());
        if !all.contains(&guard) {
            all.push(guard);
        }
    }
    all
}

/// A guard for each kind of fault that is there for the leader, if none was ever known and some node was not hit in its place.
pub(in crate::analysis) fn missed_leader(
    plan: &RunPlan,
    record: &Record,
    stand_ins: &[(AnyKind, NodeName)],
) -> Vec<Guard> {
    if !record.leaders.is_empty() || !leader_turns::may_have_leader(&plan.scenario) {
        return vec![];
    }
    let faults = record.all_faults();
    let guard = |kind: AnyKind| {
        // A kind that never had an effect has a guard of its own.
        faults.iter().find(|it| it.kind == kind && it.effect.seen)?;
        let was_spared = |node: &&NodeName| !stand_ins.contains(&(kind.clone(), (*node).clone()));
        let spared = Vec::from_iter(plan.voters().iter().filter(was_spared).map(|node| &**node));
        let message = format!(
            "`{kind}` may have missed the leader: none was ever known, and it did not reach {} in its place; add a \
             `leader` probe, name the node, or raise `time-limit` so that each node gets a turn",
            spared.join(" ")
        );
        (!spared.is_empty()).then(|| Guard::new(GuardKind::StepMissed, message).of_fault(kind))
    };
    plan.for_leader.iter().cloned().filter_map(guard).collect()
}

/// Whether a fault that works always has a visible effect. One of the network or the disk may meet no traffic.
fn always_shows(fault: &AnyFault) -> bool {
    match fault {
        AnyFault::BuiltIn(it) => matches!(it.fault, FaultKind::Kill | FaultKind::Stop | FaultKind::Pause),
        other => matches!(other, AnyFault::Custom(_) | AnyFault::Surge(_)),
    }
}

fn demands(plan: &RunPlan) -> Vec<Demand<'_>> {
    let (faults, mut all) = (&plan.faults, Vec::new());
    let scheduled =
        |fault: &AnyFault| Vec::from_iter(plan.schedule.steps.iter().filter(|step| step.fault == *fault));
    for written in &faults.steps {
        let (fault, mut count) = (&written.fault, 1);
        let mut steps = scheduled(fault);
        if plan.schedule.one_at_a_time {
            // The times have moved, so equal steps can only be counted.
            count = faults.steps.iter().filter(|other| other.fault == *fault).count();
        } else {
            steps.retain(|step| repeats(step, written, faults.repeat_every.ns()));
        }
        if plan.schedule.one_at_a_time || !steps.is_empty() {
            all.push(Demand { fault, steps, count, is_scripted: true });
        }
    }
    // A plan keeps its name if it is built in and Tribunal has aimed it at the roles.
    for lane in faults.lanes.iter().filter(|_| !matches!(plan.scenario.nemesis, NemesisSection::Named(_))) {
        for fault in &lane.faults {
            let mut of_kind = lane.faults.iter().filter(|other| other.kind() == fault.kind());
            if of_kind.all(|other| matches!(other.target(), Target::All | Target::Named(_))) {
                all.push(Demand { fault, steps: scheduled(fault), count: 1, is_scripted: false });
            }
        }
    }
    all
}

/// Whether a step is due when a scripted one is, or whole periods later.
fn repeats(step: &Step<AnyFault>, written: &Explicit<AnyFault>, period_ns: u64) -> bool {
    step.at.ns().checked_sub(written.at.ns()).is_some_and(|later| later.is_multiple_of(period_ns))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{installed, runner::progress::Progress, sim};

    /// The guards of a simulated run of 6 s.
    fn missed(nemesis: &str, seed: u64) -> Vec<String> {
        missed_if(nemesis, seed, |_| {})
    }

    fn missed_if(nemesis: &str, seed: u64, change: fn(&mut Record)) -> Vec<String> {
        let test = format!(
            "{{cluster: {{on: sim, nodes: 3}}, load: {{rate: 5, time-limit: 6s}}, nemesis: {nemesis}}}"
        );
        let plan = RunPlan::new(&installed::parse("test", &test).unwrap(), seed).unwrap();
        let log = tempfile::NamedTempFile::new().unwrap();
        let (progress, interrupt) = (&Progress::new(true, log.path()), tokio::sync::watch::channel(false).1);
        let means = sim::Means { progress, interrupt, fail_fast: false, online: false, only: None };
        let (mut run, notes) = sim::execute_with_notes(&plan, means);
        change(&mut run.record);
        missed_steps(&plan, &run.record, &notes.misses).into_iter().map(|guard| guard.message).collect()
    }

    #[test]
    fn each_scripted_step_and_each_named_target_must_be_reached_once() {
        let step = |at, lasts, fault, target| {
            format!("{{at: {at}s, for: {lasts}ms, do: {{fault: {fault}, target: {target}}}}}")
        };
        let (pause, kill_all) = (step(1, 1500, "pause", "n1"), step(2, 200, "kill", "all"));
        let lane = |target| {
            format!(
                "start-after: 1s, lanes: [{{every: 1s, for: 100ms, faults: [{{fault: kill, target: {target}}}]}}]"
            )
        };
        let long_pause = step(1, 4800, "pause", "n1");
        for (plan, expected) in [
            (
                format!("steps: [{pause}, {kill_all}]"),
                Some("`kill all` at 2s did not happen as planned (it missed n1,"),
            ),
            (format!("steps: [{pause}, {kill_all}, {}]", step(4, 200, "kill", "all")), Some("at 2s")),
            (
                format!("steps: [{pause}, {}, {}]", step(2, 200, "kill", "n1"), step(4, 200, "kill", "n2")),
                Some("skipped"),
            ),
            (format!("steps: [{}, {kill_all}]", step(1, 1500, "kill", "n1")), None),
            (format!("steps: [{}, {kill_all}]", step(1, 1500, "kill", "all")), None),
            (format!("steps: [{pause}, {}]", step(2, 3000, "pause", "n1")), Some("skipped")),
            (format!("one-at-a-time: true, steps: [{pause}, {kill_all}]"), None),
            (
                format!("one-at-a-time: true, steps: [{long_pause}, {}]", step(2, 900, "pause", "n2")),
                Some("still waiting"),
            ),
            (format!("steps: [{pause}], {}", lane("all")), None),
            (format!("steps: [{long_pause}], {}", lane("all")), Some("it missed n1")),
            (format!("steps: [{long_pause}], {}", lane("majority")), None),
        ] {
            let found = missed(&format!("{{{plan}}}"), 1);
            assert_eq!(found.len(), usize::from(expected.is_some()), "{plan}: {found:?}");
            assert!(expected.is_none_or(|text| found[0].contains(text)), "{plan}: {found:?}");
        }
    }

    #[test]
    fn the_effect_of_one_step_does_not_count_for_another() {
        for (fault, guards) in [("pause", 1), ("power-failure", 0)] {
            let [a, b] =
                [1, 3].map(|it| format!("{{at: {it}s, for: 1s, do: {{fault: {fault}, target: n{it}}}}}"));
            let only_first =
                |it: &mut Record| (it.faults[0].effect.seen, it.faults[1].effect.seen) = (true, false);
            assert_eq!(missed_if(&format!("{{steps: [{a}, {b}]}}"), 1, only_first).len(), guards, "{fault}");
        }
    }

    #[test]
    fn without_a_known_leader_a_fault_that_is_for_it_must_reach_every_node() {
        let guards = |nemesis: &str, hit: &[&str], is_known: bool| {
            let test = format!(
                "{{system: {{name: kv, client: [cat], start: [cat]}}, cluster: {{nodes: 3}}, nemesis: {nemesis}}}"
            );
            let (plan, mut record) =
                (RunPlan::new(&installed::parse("test", &test).unwrap(), 1).unwrap(), Record::default());
            let receipt = serde_json::json!({
                "step": 0, "kind": "pause", "fault": "", "on": "", "targets": [], "links": [], "start_ns": 0, "end_ns": 1,
                "effect": {"seen": true, "what": ""}, "healed": {"seen": true, "what": ""}, "majority": true, "unhealed": false,
            });
            record.add_fault(serde_json::from_value(receipt).unwrap());
            let leader = || serde_json::from_value(serde_json::json!({"since_ns": 0, "node": "n1"})).unwrap();
            record.leaders.extend(is_known.then(leader));
            let stand_ins =
                Vec::from_iter(hit.iter().map(|node| (FaultKind::Pause.into(), NodeName::from(*node))));
            missed_leader(&plan, &record, &stand_ins).len()
        };
        for nemesis in ["{steps: [{at: 1s, for: 1s, do: {fault: pause, target: leader}}]}", "leader-pause"] {
            assert_eq!(guards(nemesis, &["n1", "n3", "n1"], false), 1, "{nemesis}");
            assert_eq!([guards(nemesis, &["n1", "n3", "n2"], false), guards(nemesis, &[], true)], [0, 0]);
        }
        assert_eq!(guards("chaos", &["n1"], false), 0);
    }

    #[test]
    fn the_overlaps_of_built_in_plans_prevent_no_pass() {
        for plan in ["storm", "leader-churn", "promise-churn", "'kill-all,leader-churn'"] {
            (0..3).for_each(|seed| assert_eq!(missed(plan, seed), [""; 0], "{plan}, seed {seed}"));
        }
    }
}
