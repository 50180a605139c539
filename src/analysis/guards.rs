//! When a pass would mean nothing.
//!
//! ```text
//! too little succeeded · nothing overlapped · no read could have seen a write · a fault never bit · a phase hit its bound
//! the tester itself stood still
//! ```
//! Each of these turns a pass into `Unknown`, with the reason. None can turn an `Invalid` into
//! anything else. Pure: judged from the operations, the receipts of the faults and the plan.

mod guard;
mod long_faults;
mod slow_starts;
mod steps;
#[cfg(test)]
mod tests;

use crate::{
    analysis::coverage::{Coverage, STANDSTILL},
    runner::{record::Record, worker::SAMPLE},
    scenario::{faults::removes_leader, plan::RunPlan},
};
use checkers::{Op, OpOutcome, Operation, Verdict};
pub(crate) use guard::{Guard, GuardKind, NAME};
use long_faults::LongFaults;
pub(super) use long_faults::demand_failover;
use nemesis::{AnyKind, FaultKind, Planned, Schedule};
pub(super) use slow_starts::blame_slow_starts;
use sorted::Set;
use std::collections::BTreeMap;
pub(super) use steps::{missed_leader, missed_steps};

/// What is left of all faults that lasted longer must add up to this, in nanoseconds, before
/// something must have succeeded meanwhile.
pub const LONG_ENOUGH: u64 = 2_000_000_000;
/// So many operations of several clients are a test even if none overlapped: then the system
/// answers too fast for that.
const MANY: usize = 100;

/// What the guards look at.
pub struct Evidence<'a> {
    /// All operations of the history.
    pub operations: &'a [Operation],
    /// What the run left behind.
    pub record: &'a Record,
    /// How much of the load was answered, if there is an account of it.
    pub coverage: Option<&'a Coverage>,
    /// How long a healthy system may need until it serves again under a fault that lasts, in
    /// nanoseconds.
    pub failover_ns: u64,
    /// The operations that the workload asks for.
    pub kinds: Vec<&'static str>,
    /// Whether stale reads are judged, too: replicas are watched.
    pub replicas: bool,
    /// Whether a pass needs operations that overlap.
    pub needs_overlap: bool,
    /// The kinds of faults that the plan names.
    pub planned: Set<FaultKind>,
    /// Whether the faults were drawn at random: then one that bit is enough.
    pub drawn: bool,
    /// Scripted faults that did not fit into the load.
    pub left_out: Vec<String>,
    /// The faults that were scheduled.
    pub schedule: &'a Schedule,
    /// The user-defined faults and surges that the plan names, each with the number of its scheduled steps.
    pub custom: BTreeMap<AnyKind, usize>,
}

impl<'a> Evidence<'a> {
    /// The evidence of a run of this plan. `built_in` are the built-in faults of its schedule.
    pub(crate) fn of(
        plan: &RunPlan,
        built_in: &'a Schedule,
        operations: &'a [Operation],
        record: &'a Record,
        coverage: Option<&'a Coverage>,
    ) -> Evidence<'a> {
        let scheduled =
            |kind: AnyKind| plan.schedule.steps.iter().filter(|step| step.fault.kind() == kind).count();
        let surges = plan.faults.faults().filter_map(Planned::surge).map(Planned::kind);
        Evidence {
            operations,
            record,
            coverage,
            // A system without automatic failover need not serve during a fault that the user did not
            // ask to be that long: `leader_never_replaced` reports it.
            failover_ns: plan
                .scenario
                .system
                .failover_ns()
                .max(plan.stretched.map_or(0, |long| long.ns() + LONG_ENOUGH)),
            left_out: plan.left_out(),
            kinds: plan.scenario.operations(),
            replicas: plan.scenario.samples_replicas(),
            needs_overlap: plan.scenario.profile().needs_overlap,
            planned: plan.faults.built_in().kinds(),
            drawn: plan.scenario.has_drawn_plan(),
            schedule: built_in,
            custom: plan
                .faults
                .custom()
                .map(Planned::kind)
                .chain(surges)
                .map(|kind| (kind.clone(), scheduled(kind)))
                .collect(),
        }
    }
}

/// All guards as one verdict, `Valid` or `Unknown`. Its stats list those that tripped.
pub fn guards(evidence: &Evidence<'_>) -> Verdict {
    Guard::verdict(&tripped(evidence, vec![]))
}

/// The guards that a run trips. `of_test` are its doubts, and those of its own operations and triggers.
pub(super) fn tripped(evidence: &Evidence<'_>, of_test: Vec<Guard>) -> Vec<Guard> {
    use GuardKind::*;
    let record = evidence.record;
    if record.stopped_early {
        // What was not reached cannot be demanded.
        return vec![Guard::new(StoppedEarly, "the run was ended early, at the first violation")];
    }
    let mut all = of_record(record, of_test);
    for f in record.all_faults().into_iter().filter(|f| f.unhealed) {
        let message = format!("`{}` ({}) could not be healed: {}", f.fault, f.on, f.healed.what);
        all.push(Guard::new(FaultUnhealed, message).of_fault(f.kind));
    }
    all.extend(custom_faults_that_failed(record));
    all.extend(power_failure_that_failed(record));
    all.extend(evidence.coverage.into_iter().flat_map(Coverage::guards));
    all.extend(the_tester_stood_still(record).map(|why| Guard::new(TesterStalled, why)));
    all.extend(nothing_succeeded(evidence));
    let sequential = nothing_overlapped(evidence).filter(|_| evidence.needs_overlap);
    all.extend(sequential.map(|why| Guard::new(NoOverlap, why)));
    all.extend(nothing_seen(evidence).map(|why| Guard::new(NoWriteObserved, why)));
    if record.links.is_some_and(|l| l.measured_ns < l.asked_ns) {
        all.push(Guard::new(NoLinkDelay, "the links did not have the configured delay"));
    }
    let unseen = faults_that_never_bit(evidence);
    if unseen.is_empty() && !evidence.drawn {
        all.extend(evidence.left_out.iter().map(|why| Guard::new(StepLeftOut, why)));
    }
    all.extend(unseen);
    all
}

/// The guards that say that a run did not end as planned, around `of_test`.
pub(super) fn of_record(record: &Record, of_test: Vec<Guard>) -> Vec<Guard> {
    use GuardKind::*;
    let mut all: Vec<Guard> = record.troubles.iter().map(|trouble| Guard::new(Trouble, trouble)).collect();
    all.extend(of_test);
    if record.journal_failed {
        all.push(Guard::new(JournalFailed, "the history could not be written to its end: is the disk full?"));
    }
    if record.interrupted {
        all.push(Guard::new(Interrupted, "the run was interrupted"));
    }
    all
}

/// The first error of each user-defined fault. After one, it is unknown what the fault did.
fn custom_faults_that_failed(record: &Record) -> impl Iterator<Item = Guard> {
    let errors = record.custom_faults.iter().rev().filter_map(|f| Some((&f.kind, f.error.as_ref()?)));
    let first: BTreeMap<_, _> = errors.collect();
    first.into_iter().map(|(kind, error)| {
        Guard::new(GuardKind::FaultFailed, format!("the fault `{kind}` failed: {error}"))
            .of_fault(kind.clone())
    })
}

/// The first power failure that could not undo what was not synced. The others do not make up for it, since the part
/// of the data that it could not account for has not been tested.
fn power_failure_that_failed(record: &Record) -> Option<Guard> {
    let (receipt, error) =
        record.faults.iter().find_map(|f| Some(f).zip(f.error.as_ref().filter(|_| f.kind.cuts_power())))?;
    Some(Guard::new(GuardKind::FaultFailed, error).of_fault(receipt.kind.into()))
}

/// A warning if faults were aimed at the leader and no other node was ever seen to lead.
pub(crate) fn leader_never_replaced(plan: &RunPlan, record: &Record) -> Option<String> {
    let [leader] = &record.leaders[..] else { return None };
    let aimed = |step: usize| plan.schedule.steps.get(step).is_some_and(|step| removes_leader(&step.fault));
    let lengths = record.faults.iter().filter(|f| aimed(f.step)).map(|f| f.end_ns.saturating_sub(f.start_ns));
    let (longest, failover) =
        (lengths.max().filter(|_| plan.voters > 1)?, plan.scenario.system.failover_ns());
    let advice = match longest < failover {
        true => "use a longer time limit or longer faults",
        false => "raise `failover` if elections take longer",
    };
    Some(format!(
        "faults targeted the leader, but no leader was replaced, so failover was not tested ({} led throughout; \
         the longest such fault lasted {}, and `failover` is {}: {advice})",
        leader.node,
        seconds(longest),
        seconds(failover)
    ))
}

/// The operations of the load, without those that the tester made around it.
fn load<'a>(e: &Evidence<'a>) -> impl Iterator<Item = &'a Operation> {
    e.operations.iter().filter(|o| o.meta.phase.is_none())
}

fn ok(op: &Operation) -> bool {
    matches!(op.outcome, OpOutcome::Ok(_))
}

/// What happened while the tester itself was stopped or starved was not tested.
fn the_tester_stood_still(record: &Record) -> Option<String> {
    let (still, load) = (record.stood_still_ns, record.load_end_ns.saturating_sub(record.load_start_ns));
    let too_long = still as f64 > load as f64 * STANDSTILL;
    too_long.then(|| format!("the tester itself stalled for {} of {}", seconds(still), seconds(load)))
}

/// Each kind must have succeeded during the load, before the first fault, after the last one, and
/// while faults were in force that left a majority connected.
fn nothing_succeeded(e: &Evidence<'_>) -> Vec<Guard> {
    let mut out = Vec::new();
    if !load(e).any(ok) {
        return vec![Guard::new(GuardKind::NoSuccess, "no operation succeeded")];
    }
    let faults = e.record.all_faults();
    let in_force: Vec<(u64, u64)> =
        faults.iter().filter(|f| f.end_ns > f.start_ns).map(|f| (f.start_ns, f.end_ns)).collect();
    let long_faults = LongFaults::of(e, &faults);
    let first = in_force.iter().map(|f| f.0).min();
    let last = in_force.iter().map(|f| f.1).max();
    for kind in classes(e) {
        // What the tester samples by itself says nothing about clients.
        let sample = |o: &Operation| o.meta.phase.as_deref() == Some(SAMPLE);
        let asked =
            || e.operations.iter().filter(|o| (o.op.f() == kind || o.op.class() == kind) && !sample(o));
        let done: Vec<&Operation> = asked().filter(|o| ok(o)).collect();
        let any =
            |test: &dyn Fn(u64, u64) -> bool| done.iter().any(|o| o.ret.is_some_and(|ret| test(o.call, ret)));
        let mut trip = |guard: GuardKind, when: String| {
            out.push(Guard::new(guard, format!("no {kind} succeeded{when}")).of_operation(kind));
        };
        if !done.iter().any(|o| o.meta.phase.is_none()) {
            trip(GuardKind::NoSuccess, String::new());
            continue;
        }
        // Warm-up sends every kind, but not every class of transaction.
        let was_due =
            |first: u64| e.kinds.contains(&kind) || asked().any(|o| o.ret.is_some_and(|ret| ret <= first));
        if let Some(first) = first.filter(|&first| was_due(first) && !any(&|_, ret| ret <= first)) {
            trip(GuardKind::NoSuccessBeforeFaults, format!(" before the first fault, at {}", seconds(first)));
        }
        if let Some(last) = last.filter(|&last| !any(&|call, _| call >= last)) {
            trip(
                GuardKind::NoSuccessAfterFaults,
                format!(" after the last fault was healed, at {}", seconds(last)),
            );
        }
        if let Some(when) = long_faults.lack_of_service(&Vec::from_iter(asked())) {
            trip(GuardKind::NoSuccessDuringFaults, when);
        }
    }
    out
}

/// The workload's kinds of operation, with transactions split if the load has both classes.
fn classes(e: &Evidence<'_>) -> Vec<&'static str> {
    let both = [Op::READ_ONLY_TXN, Op::WRITING_TXN];
    let is_mixed = || both.iter().all(|class| load(e).any(|o| o.op.class() == *class));
    e.kinds
        .iter()
        .flat_map(|&kind| if kind == "txn" && is_mixed() { both.to_vec() } else { vec![kind] })
        .collect()
}

/// Two operations of the load by different processes, under way at the same time, must exist,
/// unless several clients asked many. The final reads do not count: the tester makes those overlap
/// itself, however little the load did.
fn nothing_overlapped(e: &Evidence<'_>) -> Option<String> {
    // A client goes by several numbers in turn.
    let alone = e.record.clients.iter().filter(|client| client.ok > 0).count() == 1;
    let answered: Vec<u64> = load(e).filter(|o| ok(o)).map(|o| o.process).collect();
    if !alone && answered.len() >= MANY && answered.iter().any(|process| *process != answered[0]) {
        return None;
    }
    let mut intervals: Vec<(u64, u64, u64)> =
        load(e).map(|o| (o.call, o.ret.unwrap_or(u64::MAX), o.process)).collect();
    intervals.sort_unstable();
    let mut latest: Option<(u64, u64)> = None;
    for (call, ret, process) in intervals {
        if !alone && latest.is_some_and(|(end, p)| call <= end && p != process) {
            return None;
        }
        if latest.is_none_or(|(end, _)| ret > end) {
            latest = Some((ret, process));
        }
    }
    let advice =
        if alone { "more `load.clients`" } else { "a higher `load.rate` or a longer `load.time-limit`" };
    Some(format!(
        "no two operations of different clients ever overlapped, so nothing was tested concurrently; try {advice}"
    ))
}

/// Some read must have returned after a write to its key was asked for.
fn nothing_seen(e: &Evidence<'_>) -> Option<String> {
    // Declared operations have a guard of their own.
    let declared = |o: &Operation| o.op.f() == "read" && matches!(o.op, Op::Custom { .. });
    if !e.kinds.contains(&"read") || e.kinds.len() < 2 || e.operations.iter().any(declared) {
        return None;
    }
    let mut written: BTreeMap<_, u64> = BTreeMap::new();
    for o in e
        .operations
        .iter()
        .filter(|o| !matches!(o.op, Op::Read { .. }) && !matches!(o.outcome, OpOutcome::Fail))
    {
        if let Some(key) = o.op.key() {
            let first = written.entry(key.clone()).or_insert(o.call);
            *first = (*first).min(o.call);
        }
    }
    let could_see = |o: &&Operation| {
        let Op::Read { key, mode } = &o.op else { return false };
        (mode.claims_linearizability() || e.replicas)
            && ok(o)
            && written.get(key).is_some_and(|w| o.ret.is_some_and(|r| r >= *w))
    };
    // Where replicas are watched, what they are asked at the end is judged as well.
    let none = !e.operations.iter().filter(|o| e.replicas || o.meta.phase.is_none()).any(|o| could_see(&o));
    none.then(|| "no checked read could have seen a write".to_owned())
}

/// The planned kinds of faults of which none was seen to bite, and why.
fn faults_that_never_bit(e: &Evidence<'_>) -> Vec<Guard> {
    let faults = e.record.all_faults();
    if e.drawn && faults.iter().any(|f| f.effect.seen) {
        return vec![];
    }
    let mut out = Vec::new();
    let scheduled = |kind| e.schedule.steps.iter().filter(|s| s.fault.fault == kind).count();
    let built_in = e.planned.iter().map(|&kind| (AnyKind::from(kind), scheduled(kind)));
    for (kind, scheduled) in built_in.chain(e.custom.clone()) {
        let of_kind: Vec<_> = faults.iter().filter(|f| f.kind == kind).collect();
        if of_kind.iter().any(|f| f.effect.seen) {
            continue;
        }
        let why = match (scheduled, of_kind.first()) {
            (0, _) => format!("the plan names the fault `{kind}`, but the run was too short for one"),
            (_, None) => format!("no `{kind}` was injected before the run ended"),
            (_, Some(f)) if f.on == nemesis::grudge::CLIENTS => {
                format!("`{}` was not delivered: {}", f.fault, f.effect.what)
            }
            (_, Some(f)) => {
                format!("no `{kind}` had an observable effect (the first: {})", f.effect.what)
            }
        };
        out.push(Guard::new(GuardKind::FaultWithoutEffect, why).of_fault(kind));
    }
    out
}

fn seconds(ns: u64) -> String {
    format!("{:.1} s", ns as f64 / 1e9)
}
