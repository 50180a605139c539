//! Decides when each step of a built-in plan begins. Pure: times are arguments, in nanoseconds since the load began.
//!
//! ```text
//! planned   ··[kill]··[pause]··[kill]··[partition]··|
//! actual    ··[kill]~~ starts ~~··rest··[pause]··[partition]·[again]··|
//! ```
//! A system that keeps up with the plan gets the planned times.

use crate::scenario::{
    faults::removes_leader,
    plan::{RunPlan, adaptation::Adapted},
};
use nemesis::{AnyFault, AnyKind, FaultKind, Planned, Receipt, Span, Step, inject::aims_at_leader};
use std::{collections::VecDeque, time::Duration};

const MS: u64 = 1_000_000;
/// A start that takes this long is slower than the built-in plans assume.
pub(crate) const SLOW_START: u64 = 1_000 * MS;
/// The least time for which a node serves after a slow start, before the next fault.
const GAP: u64 = 500 * MS;
/// The shortest fault that can be expected to show an effect.
const SHORTEST: u64 = 300 * MS;
/// The time that is kept free after a fault which may have to be tried again.
const RETRY_ROOM: u64 = 800 * MS;
/// The time between the end of the last fault and the end of the load.
const TAIL: u64 = 100 * MS;
/// A kind is tried again until it has been injected so often.
const ATTEMPTS: usize = 3;
/// The load is extended for so many restarts, until it is twice as long as planned.
const RESTARTS: usize = 3;

pub(super) struct Timetable<'a> {
    plan: &'a RunPlan,
    /// Whether faults wait for nodes that start. The plans are timed for the bundled cluster, so its faults do not.
    awaits_starts: bool,
    may_extend: bool,
    /// What a restart is expected to take in a load of fixed length, until one has been seen.
    first_start: u64,
    pending: VecDeque<Step<AnyFault>>,
    open: Vec<Open>,
    /// The kind of each fault that has ended, and whether it had an effect.
    ended: Vec<(AnyKind, bool)>,
    /// By how much the plan is behind.
    shift: u64,
    not_before: u64,
    /// For how long faults have left the system unable to serve.
    outage: u64,
    /// Whether the last restart did so.
    restarts_stop_service: bool,
    restarts: usize,
    end: u64,
    adapted: Adapted,
}

/// A fault that is in force, or whose nodes do not serve yet.
struct Open {
    id: usize,
    planned_until: u64,
    is_needed: bool,
}

impl<'a> Timetable<'a> {
    pub(super) fn new(plan: &'a RunPlan, may_extend: bool, set_up_ns: u64) -> Self {
        let (steps, length) = (plan.schedule.steps.clone(), plan.scenario.load.time_limit);
        let awaits_starts = !plan.scenario.profile().embedded;
        Timetable {
            plan,
            awaits_starts,
            may_extend,
            // A set-up may do much more than a restart.
            first_start: if awaits_starts && !may_extend { set_up_ns.min(length.ns() / 4) } else { 0 },
            pending: steps.iter().cloned().collect(),
            open: vec![],
            ended: vec![],
            shift: 0,
            not_before: 0,
            outage: 0,
            restarts_stop_service: false,
            restarts: 0,
            end: length.ns(),
            adapted: Adapted { steps, length, slowest_start_ns: 0, has_given_up: false, has_no_links: false },
        }
    }

    /// When the load ends, as far as is known.
    pub(super) fn end(&self) -> u64 {
        self.end
    }

    pub(super) fn is_done(&self, now: u64) -> bool {
        self.pending.is_empty() && self.open.is_empty() && !(self.extends() && now < self.rested())
    }

    pub(super) fn finish(self) -> Adapted {
        Adapted { length: Span::ms(self.end / MS), ..self.adapted }
    }

    /// Whether the next fault waits until the targets of this step serve again.
    pub(super) fn awaits(&self, step: &Step<AnyFault>) -> bool {
        self.awaits_starts && step.fault.kind().built_in().is_some_and(FaultKind::ends_process)
    }

    /// The step that begins now, at its actual times. `is_useless` says that a step would find nothing to act on.
    pub(super) fn next(
        &mut self,
        now: u64,
        is_useless: impl Fn(&Step<AnyFault>) -> bool,
    ) -> Option<Step<AnyFault>> {
        self.extend(now);
        loop {
            let step = self.pending.front()?.clone();
            if self.is_blocked(&step, now) {
                let earlier = self.open_steps().filter(|(open, _)| open.planned_until <= step.at.ns());
                let free = earlier.map(|(_, earlier)| earlier.until.ns()).fold(now, u64::max);
                self.not_before = self.not_before.max(free);
                return None;
            }
            let at = Some(self.due(&step)).filter(|at| *at <= now)?;
            let (is_needed, length) = (self.is_needed(&step, now), self.length(&step, at));
            self.pending.pop_front();
            let Some(length) = length.filter(|_| !is_useless(&step)) else {
                // The next step takes its place.
                self.shift =
                    self.shift.min(self.pending.front().map_or(0, |it| at.saturating_sub(it.at.ns())));
                continue;
            };
            let is_retry = self.is_retry(&step);
            if !is_retry {
                self.shift = at.saturating_sub(step.at.ns());
            }
            let planned_until = if is_retry { 0 } else { step.until.ns() };
            self.open.push(Open { id: step.id, planned_until, is_needed });
            let [at, until] = [at, at + length].map(|ns| Span(Duration::from_nanos(ns)));
            self.adapted.steps[step.id] = Step { at, until, ..step };
            return Some(self.adapted.steps[step.id].clone());
        }
    }

    /// When it is worth asking for the next step at the latest.
    pub(super) fn next_due(&self) -> Option<u64> {
        self.pending.front().map(|step| self.due(step))
    }

    /// Notes that a step has been healed, and that its nodes serve again or were given up on.
    pub(super) fn note_end(&mut self, now: u64, id: usize, receipt: Option<&Receipt<AnyKind>>, serves: bool) {
        let step = self.adapted.steps[id].clone();
        self.open.retain(|open| open.id != id);
        let Some(receipt) = receipt else { return };
        if self.awaits(&step) {
            let start = now.saturating_sub(step.until.ns());
            self.adapted.slowest_start_ns = self.adapted.slowest_start_ns.max(start);
            self.not_before = self.not_before.max(if start >= SLOW_START { now + GAP } else { now });
            (self.restarts, self.restarts_stop_service) = (self.restarts + 1, !receipt.majority);
        }
        if !serves {
            // Healing decides what that means. The rest of the plan does not wait again.
            (self.awaits_starts, self.may_extend, self.outage) = (false, false, 0);
            self.adapted.has_given_up = receipt.healed.seen;
        }
        // The guards ask less of a run with a stretched fault.
        let is_stretched = Some(Span(step.until.0 - step.at.0)) == self.plan.stretched;
        if self.awaits_starts && !receipt.majority && !is_stretched && receipt.kind.built_in().is_some() {
            let until = if self.awaits(&step) { now } else { step.until.ns() };
            self.outage += until.saturating_sub(step.at.ns());
        }
        self.ended.push((receipt.kind.clone(), receipt.effect.seen));
        let is_last = self.pending.iter().all(|later| later.fault.kind() != receipt.kind);
        if is_last && self.is_untested(&step) && receipt.error.is_none() && receipt.kind.built_in().is_some()
        {
            self.not_before = self.not_before.max(now);
            self.retry(step);
        }
    }

    /// Queues the fault of this kind that is most likely to meet traffic.
    fn retry(&mut self, failed: Step<AnyFault>) {
        let again = Step { id: self.adapted.steps.len(), choice: failed.choice.wrapping_add(1), ..failed };
        let of_kind = self.plan.faults.faults().filter(|fault| fault.kind() == again.fault.kind());
        let steps = of_kind.map(|fault| again.with_fault(fault.clone()));
        let reach = |step: &Step<AnyFault>| {
            (step.fault != again.fault, removes_leader(&step.fault), step.cut(self.plan.voters(), None).len())
        };
        let step = steps.max_by_key(reach).unwrap_or(again);
        self.adapted.steps.push(step.clone());
        self.pending.push_front(step);
    }

    fn is_retry(&self, step: &Step<AnyFault>) -> bool {
        step.id >= self.plan.schedule.steps.len()
    }

    fn open_steps(&self) -> impl Iterator<Item = (&Open, &Step<AnyFault>)> {
        self.open.iter().map(|open| (open, &self.adapted.steps[open.id]))
    }

    /// Whether a node is starting, or a fault that was to end before this one is still in force.
    fn is_blocked(&self, step: &Step<AnyFault>, now: u64) -> bool {
        self.open_steps().any(|(open, earlier)| match now < earlier.until.ns() {
            _ if self.is_retry(step) => true,
            true => open.planned_until <= step.at.ns(),
            false => self.awaits(earlier),
        })
    }

    /// Whether no fault of its kind has had an effect, and another attempt is worthwhile.
    fn is_untested(&self, step: &Step<AnyFault>) -> bool {
        let kind = step.fault.kind();
        let effects = Vec::from_iter(self.ended.iter().filter(|it| it.0 == kind).map(|it| it.1));
        !effects.contains(&true)
            && effects.len() < ATTEMPTS
            && self.open_steps().all(|(_, open)| open.fault.kind() != kind)
    }

    /// Whether the load is extended for it: for each kind, for the turn of each role or node, and for a few restarts.
    fn is_needed(&self, step: &Step<AnyFault>, now: u64) -> bool {
        let made = self.ended.iter().filter(|it| it.0 == step.fault.kind()).count();
        self.is_untested(step)
            || self.is_turn_of_node(step)
            || made < self.plan.scenario.roles().len()
            || self.awaits(step) && self.restarts < RESTARTS && now < 2 * self.limit()
    }

    /// Whether it is among the first steps that take the nodes in turn, in place of an unknown leader.
    fn is_turn_of_node(&self, step: &Step<AnyFault>) -> bool {
        let kind = self.plan.adaptation.as_ref().and_then(|it| it.for_each_node.as_ref());
        let is_turn = |it: &&Step<AnyFault>| Some(&it.fault.kind()) == kind && aims_at_leader(&it.fault);
        self.plan.schedule.steps.iter().filter(is_turn).take(self.plan.voters).any(|it| it.id == step.id)
    }

    fn limit(&self) -> u64 {
        self.plan.scenario.load.time_limit.ns()
    }

    /// How long a restart is expected to take.
    fn start(&self) -> u64 {
        self.adapted.slowest_start_ns.max(if self.restarts == 0 { self.first_start } else { 0 })
    }

    fn is_behind(&self) -> bool {
        self.shift > 0
            || self.start() >= SLOW_START
            || self.adapted.steps.len() > self.plan.schedule.steps.len()
    }

    fn extends(&self) -> bool {
        self.may_extend && self.is_behind()
    }

    /// When the system will have served for half of the time. A run in which too little succeeds has no verdict.
    fn rested(&self) -> u64 {
        2 * self.outage
    }

    fn extend(&mut self, now: u64) {
        let starting = self.open_steps().filter(|(_, step)| self.awaits(step));
        let start = starting.map(|(_, step)| now.saturating_sub(step.until.ns())).max().unwrap_or(0);
        self.adapted.slowest_start_ns = self.adapted.slowest_start_ns.max(start);
        // Clients take their operations in advance, and leave once none is left.
        let load = &self.plan.scenario.load;
        let ahead = if load.rate > 0.0 { (3e9 * f64::from(load.clients) / load.rate) as u64 } else { 0 };
        let end = now.saturating_add(ahead).saturating_add(2_000 * MS);
        let has_work = || {
            start >= SLOW_START
                || now < self.rested()
                || self.open.iter().any(|open| open.is_needed)
                || self.pending.iter().any(|step| self.is_needed(step, now))
        };
        if end > self.end && self.extends() && has_work() {
            self.end = end.next_multiple_of(1_000 * MS);
        }
    }

    /// From its injection until the next fault may begin.
    fn cost(&self, step: &Step<AnyFault>) -> u64 {
        let start = if self.awaits(step) { self.start() } else { 0 };
        step.until.ns() - step.at.ns() + start + if start >= SLOW_START { GAP } else { 0 }
    }

    /// The time that the untested kinds need, other than that of `step`.
    fn reserve(&self, step: &Step<AnyFault>) -> u64 {
        let others = self.plan.faults.kinds().into_iter().filter(|kind| *kind != step.fault.kind());
        let firsts = others.filter_map(|kind| self.pending.iter().find(|later| later.fault.kind() == kind));
        firsts.filter(|first| self.is_untested(first)).map(|first| self.cost(first) + TAIL).sum()
    }

    fn due(&self, step: &Step<AnyFault>) -> u64 {
        let planned = if self.is_retry(step) { 0 } else { step.at.ns() + self.shift };
        let wanted = planned.max(self.rested());
        let is_sure = |kind: FaultKind| kind.ends_process() && !kind.cuts_power() || kind == FaultKind::Pause;
        let room = if step.fault.kind().built_in().is_none_or(is_sure) { 0 } else { RETRY_ROOM };
        let latest = || match self.is_behind() || wanted > planned {
            true => self.end.saturating_sub(self.cost(step) + room + TAIL + self.reserve(step)),
            false => self.end.saturating_sub(self.cost(step) + room),
        };
        let is_urgent = self.is_untested(step) && !self.extends();
        let due =
            if is_urgent { wanted.min(latest().max(self.plan.faults.start_after.ns())) } else { wanted };
        due.max(self.not_before)
    }

    /// How long a step lasts if it begins at this time. `None` if there is no room for it.
    fn length(&self, step: &Step<AnyFault>, at: u64) -> Option<u64> {
        let planned = step.until.ns() - step.at.ns();
        if at <= step.at.ns() && !self.is_behind() || self.extends() && self.is_needed(step, at) {
            return Some(planned);
        }
        let left = self.limit().saturating_sub(at + TAIL);
        let room = left.saturating_sub(self.reserve(step));
        if self.is_untested(step) || self.is_turn_of_node(step) && room >= SHORTEST + self.start() {
            return Some(planned.min(room.max(SHORTEST)).min(left)).filter(|it| *it >= SHORTEST.min(planned));
        }
        let stops_service = self.awaits(step) && self.restarts_stop_service;
        let leaves_enough = !stops_service || self.rested() + 2 * self.cost(step) <= self.limit();
        (self.cost(step) <= room && leaves_enough).then_some(planned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::installed;
    use nemesis::Effect;

    const SECOND: u64 = 1_000 * MS;

    fn plan(test: &str, seed: u64) -> RunPlan {
        RunPlan::new(&installed::parse("test", &format!("{{{test}}}")).unwrap(), seed).unwrap()
    }

    fn server(nodes: u32, more: &str, seed: u64) -> RunPlan {
        let system = "system: {name: kv, client: [cat], start: [cat]}";
        plan(&format!("{system}, cluster: {{nodes: {nodes}}}, {more}"), seed)
    }

    /// Each fault with the time at which its nodes served again, and the end of the load.
    fn play(
        plan: &RunPlan,
        may_extend: bool,
        start: u64,
        has_effect: impl Fn(&Step<AnyFault>) -> bool,
    ) -> (Vec<(Step<AnyFault>, u64)>, u64) {
        let (mut table, mut made, mut now) = (Timetable::new(plan, may_extend, start), Vec::new(), 0);
        while now < table.end() {
            now += 20 * MS;
            while let Some(step) = table.next(now, |_| false) {
                let served = step.until.ns() + if table.awaits(&step) { start } else { 0 };
                made.push((step, served));
            }
            for (step, _) in made.iter().filter(|(_, served)| (now - 20 * MS..now).contains(served)) {
                let receipt = Receipt {
                    step: step.id,
                    kind: step.fault.kind(),
                    fault: String::new(),
                    targets: vec![],
                    links: vec![],
                    on: String::new(),
                    start_ns: 0,
                    end_ns: 0,
                    effect: Effect { seen: has_effect(step), what: String::new() },
                    healed: Effect::default(),
                    majority: plan.voters > 2,
                    error: None,
                    unhealed: false,
                };
                table.note_end(now, step.id, Some(&receipt), true);
            }
        }
        (made, table.end())
    }

    fn count(made: &[(Step<AnyFault>, u64)], kind: FaultKind) -> usize {
        made.iter().filter(|(step, _)| step.fault.kind() == kind).count()
    }

    #[test]
    fn a_cluster_that_keeps_up_gets_the_planned_times() {
        for seed in 0..5 {
            for plan in [plan("nemesis: leader-churn", seed), plan("", seed), server(3, "", seed)] {
                let (made, end) = play(&plan, true, 100 * MS, |_| true);
                assert_eq!(Vec::from_iter(made.into_iter().map(|(step, _)| step)), plan.schedule.steps);
                assert_eq!(end, plan.scenario.load.time_limit.ns());
            }
        }
    }

    #[test]
    fn a_slow_server_gets_every_kind_and_serves_for_half_of_the_load() {
        for (seed, start) in (0..4).flat_map(|seed| [0, 3, 10, 25].map(|start| (seed, start * SECOND))) {
            for nemesis in ["chaos", "kill", "kill-all", "hand-over"] {
                let plan = server(1, &format!("nemesis: {nemesis}"), seed);
                let (made, end) = play(&plan, true, start, |_| true);
                let case = format!("{nemesis}, seed {seed}, a start of {start}: {made:?} until {end}");
                assert!(made.windows(2).all(|pair| pair[0].1 <= pair[1].0.at.ns()), "{case}");
                let down: u64 = made.iter().map(|(step, served)| served - step.at.ns()).sum();
                assert!(down <= end * 55 / 100 && end <= 130 * SECOND, "{case}");
                assert!(plan.faults.built_in().kinds().iter().all(|kind| count(&made, *kind) > 0), "{case}");
                assert!(count(&made, FaultKind::Kill) + count(&made, FaultKind::Stop) >= 2, "{case}");
            }
        }
    }

    #[test]
    fn a_given_time_limit_is_kept_and_goes_to_the_untested_kinds() {
        for (seed, nodes) in (0..20).flat_map(|seed| [(seed, 1), (seed, 3)]) {
            let plan = server(nodes, "load: {time-limit: 15s}", seed);
            let (made, end) = play(&plan, false, 3 * SECOND, |_| true);
            assert!(end == 15 * SECOND && made.iter().all(|(step, _)| step.until.ns() < end), "{made:?}");
            let kinds = plan.faults.built_in().kinds();
            assert!(kinds.iter().all(|kind| count(&made, *kind) > 0), "seed {seed}: {made:?}");
        }
    }

    #[test]
    fn a_kind_without_an_effect_is_tried_again_within_the_time_limit() {
        for seed in (0..50).chain([1_387_961_872]) {
            let plan = plan("load: {time-limit: 12s}", seed);
            let is_partition = |step: &&Step<AnyFault>| step.fault.kind() == FaultKind::Partition;
            let first = plan.schedule.steps.iter().find(is_partition).unwrap().id;
            let (made, end) = play(&plan, false, 0, |step| step.id != first);
            assert!(count(&made, FaultKind::Partition) > 1, "seed {seed}: {made:?}");
            assert!(count(&made, FaultKind::Kill) > 0 && count(&made, FaultKind::Pause) > 0, "{made:?}");
            assert!(made.windows(2).all(|pair| pair[0].1 <= pair[1].0.at.ns()), "seed {seed}: {made:?}");
            assert!(end == 12 * SECOND && made.iter().all(|(step, _)| step.until.ns() < end), "{made:?}");
        }
        let (made, _) = play(&plan("nemesis: partition, load: {time-limit: 5s}", 1), true, 0, |_| false);
        assert_eq!(made.len(), ATTEMPTS);
    }
}
