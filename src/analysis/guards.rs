//! When a pass would mean nothing.
//!
//! ```text
//! too little succeeded · nothing overlapped · no read could have seen a write · a fault never bit · a phase hit its bound
//! the tester itself stood still
//! ```
//! Each of these turns a pass into `Unknown`, with the reason. None can turn an `Invalid` into
//! anything else. Pure: judged from the operations, the receipts of the faults and the plan.

use crate::{
    analysis::coverage::{Coverage, STANDSTILL},
    runner::{record::Record, worker::SAMPLE},
    scenario::{ANY, faults::removes_leader, plan::TestPlan},
};
use checkers::{Op, OpOutcome, Operation, Validity, Verdict};
use nemesis::{AnyKind, FaultKind, Planned, Schedule};
use serde_json::json;
use sorted::Set;
use std::collections::BTreeMap;

/// What is left of all faults that lasted longer must add up to this, in nanoseconds, before
/// something must have succeeded meanwhile.
pub const LONG_ENOUGH: u64 = 2_000_000_000;
/// So many operations of several clients are a test even if none overlapped: then the system
/// answers too fast for that.
const MANY: usize = 100;

/// In the guards' stats: those of the reasons in `other` that say that too little of the load was served.
pub(crate) const UNDERSERVED: &str = "underserved";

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
    /// The user-defined faults that the plan names, each with the number of its scheduled steps.
    pub custom: BTreeMap<AnyKind, usize>,
}

impl<'a> Evidence<'a> {
    /// The evidence of a run of this plan.
    pub(crate) fn of(
        plan: &'a TestPlan,
        operations: &'a [Operation],
        record: &'a Record,
        coverage: Option<&'a Coverage>,
    ) -> Evidence<'a> {
        let scheduled =
            |kind: AnyKind| plan.full_schedule.steps.iter().filter(|step| step.fault.kind() == kind).count();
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
            planned: plan.faults.kinds(),
            drawn: plan.scenario.name == ANY,
            schedule: &plan.schedule,
            custom: plan.full_plan.custom().map(|fault| (fault.kind(), scheduled(fault.kind()))).collect(),
        }
    }
}

/// All guards as one verdict, `Valid` or `Unknown`. In its stats: the kinds of faults that never
/// bit, for a command that runs the test again because of them, and all other reasons.
pub fn guards(evidence: &Evidence<'_>) -> Verdict {
    if evidence.record.stopped_early {
        // What was not reached cannot be demanded.
        return verdict(vec!["the run was ended early, at the first violation".to_owned()], vec![]);
    }
    let mut reasons = Vec::new();
    reasons.extend(evidence.record.troubles.iter().cloned());
    if evidence.record.journal_failed {
        reasons.push("the history could not be written to its end: is the disk full?".to_owned());
    }
    if evidence.record.interrupted {
        reasons.push("the run was interrupted".to_owned());
    }
    for f in evidence.record.all_faults().iter().filter(|f| f.unhealed) {
        reasons.push(format!("`{}` ({}) could not be healed: {}", f.fault, f.on, f.healed.what));
    }
    reasons.extend(custom_faults_that_failed(evidence.record));
    let mut underserved: Vec<String> = evidence.coverage.into_iter().flat_map(Coverage::too_little).collect();
    underserved.extend(the_tester_stood_still(evidence.record));
    reasons.extend(underserved.iter().cloned());
    reasons.extend(nothing_succeeded(evidence));
    reasons.extend(nothing_overlapped(evidence).filter(|_| evidence.needs_overlap));
    reasons.extend(nothing_seen(evidence));
    if evidence.record.links.is_some_and(|l| l.measured_ns < l.asked_ns) {
        reasons.push("the links did not have the configured delay".to_owned());
    }
    let unseen = faults_that_never_bit(evidence);
    if unseen.is_empty() && !evidence.drawn {
        reasons.extend(evidence.left_out.iter().cloned());
    }
    let mut verdict = verdict(reasons, unseen);
    verdict.stats.extend((!underserved.is_empty()).then(|| (UNDERSERVED.to_owned(), json!(underserved))));
    verdict
}

/// The first error of each user-defined fault. After one, it is unknown what the fault did.
fn custom_faults_that_failed(record: &Record) -> impl Iterator<Item = String> {
    let errors = record.custom_faults.iter().rev().filter_map(|f| Some((&f.kind, f.error.as_ref()?)));
    let first: BTreeMap<_, _> = errors.collect();
    first.into_iter().map(|(kind, error)| format!("the fault `{kind}` failed: {error}"))
}

/// A warning if faults were aimed at the leader and no other node was ever seen to lead.
pub(crate) fn leader_never_replaced(plan: &TestPlan, record: &Record) -> Option<String> {
    let [leader] = &record.leaders[..] else { return None };
    let aimed =
        |step: usize| plan.full_schedule.steps.get(step).is_some_and(|step| removes_leader(&step.fault));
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

/// The verdict, from kinds of faults that never bit, each with the reason, and from what else there
/// is.
fn verdict(other: Vec<String>, unseen: Vec<(AnyKind, String)>) -> Verdict {
    let mut verdict = Verdict::valid("guards");
    let kinds: Vec<&str> = unseen.iter().map(|(kind, _)| kind.name()).collect();
    verdict.stats.insert("unseen".into(), json!(kinds));
    verdict.stats.insert("other".into(), json!(other));
    let reasons: Vec<String> = other.into_iter().chain(unseen.into_iter().map(|(_, why)| why)).collect();
    if !reasons.is_empty() {
        verdict.validity = Validity::Unknown;
        verdict.reason = Some(reasons.join("; "));
    }
    verdict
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
fn nothing_succeeded(e: &Evidence<'_>) -> Vec<String> {
    let mut out = Vec::new();
    if !load(e).any(ok) {
        return vec!["no operation succeeded".to_owned()];
    }
    let faults = e.record.all_faults();
    let in_force: Vec<(u64, u64)> =
        faults.iter().filter(|f| f.end_ns > f.start_ns).map(|f| (f.start_ns, f.end_ns)).collect();
    let with_majority = union(faults.iter().filter(|f| f.majority).map(|f| (f.start_ns, f.end_ns)).collect());
    let first = in_force.iter().map(|f| f.0).min();
    let last = in_force.iter().map(|f| f.1).max();
    for kind in &e.kinds {
        // What the tester samples by itself says nothing about clients.
        let sample = |o: &Operation| o.meta.phase.as_deref() == Some(SAMPLE);
        let done: Vec<&Operation> =
            e.operations.iter().filter(|o| o.op.f() == *kind && ok(o) && !sample(o)).collect();
        let any =
            |test: &dyn Fn(u64, u64) -> bool| done.iter().any(|o| o.ret.is_some_and(|ret| test(o.call, ret)));
        if !done.iter().any(|o| o.meta.phase.is_none()) {
            out.push(format!("no {kind} succeeded"));
            continue;
        }
        if let Some(first) = first.filter(|&first| !any(&|_, ret| ret <= first)) {
            out.push(format!("no {kind} succeeded before the first fault, at {}", seconds(first)));
        }
        if let Some(last) = last.filter(|&last| !any(&|call, _| call >= last)) {
            out.push(format!("no {kind} succeeded after the last fault was healed, at {}", seconds(last)));
        }
        let long: Vec<_> = with_majority.iter().filter(|(a, b)| b - a > e.failover_ns).collect();
        let served: u64 = long.iter().map(|(a, b)| b - a - e.failover_ns).sum();
        if served >= LONG_ENOUGH && !any(&|_, ret| long.iter().any(|(a, b)| (*a..=*b).contains(&ret))) {
            let (total, most) = (seconds(long.iter().map(|(a, b)| b - a).sum()), seconds(e.failover_ns));
            out.push(format!(
                "no {kind} succeeded during the {total} of faults that left a majority connected and lasted over {most}"
            ));
        }
    }
    out
}

fn union(mut intervals: Vec<(u64, u64)>) -> Vec<(u64, u64)> {
    intervals.sort_unstable();
    let mut out: Vec<(u64, u64)> = Vec::new();
    for (a, b) in intervals {
        match out.last_mut() {
            Some(last) if a <= last.1 => last.1 = last.1.max(b),
            _ => out.push((a, b)),
        }
    }
    out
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
    Some("no two operations of different clients ever overlapped: nothing was tested concurrently".to_owned())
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
fn faults_that_never_bit(e: &Evidence<'_>) -> Vec<(AnyKind, String)> {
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
            (_, Some(f)) => {
                format!("no `{kind}` had an observable effect (the first: {})", f.effect.what)
            }
        };
        out.push((kind, why));
    }
    out
}

fn seconds(ns: u64) -> String {
    format!("{:.1} s", ns as f64 / 1e9)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::systems::FAILOVER;
    use checkers::{Event, Header, History, Kind, Meta, Process, ReadMode, Ret, Value};
    use nemesis::{Effect, FaultKind, Receipt};

    const KINDS: &[&str] = &["read", "write"];
    /// Times in these tests are in units of 100 ms.
    const UNIT: u64 = 100_000_000;

    /// `(process, op, call, ret)`; all succeed.
    fn history(ops: &[(u64, char, u64, u64)]) -> Vec<Operation> {
        let mut events = Vec::new();
        for (i, &(process, f, call, ret)) in ops.iter().enumerate() {
            let key = Value::Int(1);
            let (op, value) = match f {
                'r' => (Op::Read { key, mode: ReadMode::Default }, Ret::Value(Value::Nil)),
                _ => (Op::Write { key, value: Value::Int(i as i64) }, Ret::Done),
            };
            let process = Process::Client(process);
            let event = |time, kind, ret| {
                (
                    time,
                    Event {
                        index: 0,
                        time: time * UNIT,
                        process,
                        kind,
                        op: op.clone(),
                        ret,
                        meta: Meta::default(),
                    },
                )
            };
            events.push(event(call, Kind::Invoke, None));
            events.push(event(ret, Kind::Ok, Some(value)));
        }
        events.sort_by_key(|e| e.0);
        let number = |(index, (_, event)): (usize, (u64, Event))| Event { index: index as u64, ..event };
        let events: Vec<_> = events.into_iter().enumerate().map(number).collect();
        History::new(Header::new("t", 0, "", vec![]), events).operations().unwrap()
    }

    /// Reads and writes of two clients that overlap, from time 0 to 100.
    fn busy() -> Vec<(u64, char, u64, u64)> {
        (0..10).flat_map(|i| [(0, 'w', i * 10, i * 10 + 6), (1, 'r', i * 10 + 1, i * 10 + 5)]).collect()
    }

    fn fault(kind: FaultKind, start_ns: u64, end_ns: u64, seen: bool) -> Receipt {
        Receipt {
            step: 0,
            kind,
            fault: kind.to_string(),
            targets: vec![],
            links: vec![],
            on: String::new(),
            start_ns: start_ns * UNIT,
            end_ns: end_ns * UNIT,
            effect: Effect { seen, what: "what was seen".to_owned() },
            healed: Effect::default(),
            majority: true,
            error: None,
            unhealed: false,
        }
    }

    fn judge(ops: &[(u64, char, u64, u64)], record: &Record, planned: &[&str]) -> String {
        verdict_on(ops, record, planned).reason.unwrap_or_default()
    }

    fn verdict_on(ops: &[(u64, char, u64, u64)], record: &Record, planned: &[&str]) -> Verdict {
        judged(ops, record, planned, false)
    }

    fn judged(ops: &[(u64, char, u64, u64)], record: &Record, planned: &[&str], drawn: bool) -> Verdict {
        let steps = record.faults.iter().map(|f| nemesis::Step {
            id: 0,
            at: nemesis::Span::ms(0),
            until: nemesis::Span::ms(0),
            fault: serde_yaml::from_str(&format!("{{fault: {}}}", f.kind)).unwrap(),
            choice: 0,
        });
        let verdict = guards(&Evidence {
            operations: &history(ops),
            record,
            coverage: None,
            failover_ns: FAILOVER,
            left_out: vec![],
            custom: BTreeMap::new(),
            kinds: KINDS.to_vec(),
            replicas: false,
            needs_overlap: true,
            planned: planned.iter().map(|name| serde_yaml::from_str(name).unwrap()).collect(),
            drawn,
            schedule: &Schedule { steps: steps.collect(), ..Schedule::default() },
        });
        assert_eq!(verdict.validity == Validity::Valid, verdict.reason.is_none());
        verdict
    }

    fn with(fault: Receipt) -> Record {
        Record { faults: vec![fault], ..Record::default() }
    }

    #[test]
    fn a_busy_run_with_a_fault_that_bit_passes() {
        assert_eq!(judge(&busy(), &with(fault(FaultKind::Kill, 30, 60, true)), &["kill"]), "");
        assert_eq!(
            judge(&busy(), &Record::default(), &[]),
            "",
            "a plan without faults is exempt from what concerns them"
        );
    }

    #[test]
    fn nothing_done_is_no_pass() {
        assert!(judge(&[], &Record::default(), &[]).contains("no operation succeeded"));
        let reads: Vec<_> = busy().into_iter().filter(|o| o.1 == 'r').collect();
        assert!(judge(&reads, &Record::default(), &[]).contains("no write succeeded"));
    }

    #[test]
    fn success_is_needed_before_during_and_after_faults() {
        let gap = |from: u64, to: u64| -> Vec<_> {
            busy().into_iter().filter(|o| o.3 < from || o.2 > to || o.1 == 'w').collect()
        };
        let record = with(fault(FaultKind::Kill, 20, 70, true));
        assert!(judge(&gap(0, 20), &record, &["kill"]).contains("no read succeeded before the first fault"));
        assert!(judge(&gap(20, 70), &record, &["kill"]).contains("no read succeeded during the 5.0 s"));
        assert!(judge(&gap(70, 100), &record, &["kill"]).contains("no read succeeded after the last fault"));
        let mut no_majority = record;
        no_majority.faults[0].majority = false;
        assert_eq!(
            judge(&gap(20, 70), &no_majority, &["kill"]),
            "",
            "without a majority nothing need succeed"
        );
    }

    /// A lease may outlast each of them.
    #[test]
    fn short_faults_are_not_added_up() {
        let faults: Vec<Receipt> =
            (0..4).map(|i| fault(FaultKind::Pause, 10 + i * 20, 28 + i * 20, true)).collect();
        let between = |o: &(u64, char, u64, u64)| {
            !faults.iter().any(|f| o.3 * UNIT >= f.start_ns && o.3 * UNIT <= f.end_ns)
        };
        let turns = (0..100)
            .flat_map(|i| [(0, 'w', i, i + 1), (1, 'r', i, i + 1)])
            .filter(between)
            .collect::<Vec<_>>();
        assert_eq!(judge(&turns, &Record { faults, ..Record::default() }, &["pause"]), "");
    }

    #[test]
    fn a_tester_that_stands_still_tests_nothing_meanwhile() {
        let record =
            |still| Record { load_end_ns: 100 * UNIT, stood_still_ns: still * UNIT, ..Record::default() };
        assert_eq!(judge(&busy(), &record(10), &[]), "");
        assert_eq!(judge(&busy(), &record(20), &[]), "the tester itself stalled for 2.0 s of 10.0 s");
        let stats = verdict_on(&busy(), &record(20), &[]).stats;
        assert_eq!(stats[UNDERSERVED], stats["other"]);
    }

    #[test]
    fn clients_that_never_meet_test_nothing() {
        let turns: Vec<_> =
            (0..10).map(|i| (i % 2, if i % 3 == 0 { 'w' } else { 'r' }, i * 10, i * 10 + 5)).collect();
        assert!(judge(&turns, &Record::default(), &[]).contains("overlapped"));
        let fast: Vec<_> =
            (0..200).map(|i| (i % 2, if i % 3 == 0 { 'w' } else { 'r' }, i * 10, i * 10 + 1)).collect();
        assert_eq!(judge(&fast, &Record::default(), &[]), "", "a system may answer too fast to overlap");
        let mut final_reads = history(&busy());
        for op in &mut final_reads {
            op.meta.phase = Some("final".into());
        }
        let alone: Vec<Operation> = history(&turns).into_iter().chain(final_reads).collect();
        let (record, schedule) = (Record::default(), Schedule::default());
        let evidence = Evidence {
            operations: &alone,
            record: &record,
            coverage: None,
            failover_ns: FAILOVER,
            left_out: vec![],
            custom: BTreeMap::new(),
            kinds: KINDS.to_vec(),
            replicas: false,
            needs_overlap: true,
            planned: Set::new(),
            drawn: false,
            schedule: &schedule,
        };
        let reason = guards(&evidence).reason.unwrap_or_default();
        assert!(reason.contains("overlapped"), "overlapping final reads do not count: {reason}");
    }

    #[test]
    fn reads_that_came_before_every_write_saw_nothing() {
        let ops = [(0, 'r', 0, 5), (1, 'r', 1, 6), (0, 'w', 10, 20), (1, 'w', 11, 21)];
        assert!(judge(&ops, &Record::default(), &[]).contains("could have seen a write"));
    }

    #[test]
    fn stale_reads_count_where_replicas_are_watched_and_samples_are_no_load() {
        let (record, schedule) = (Record::default(), Schedule::default());
        let why = |operations: &[Operation], replicas: bool| {
            let evidence = Evidence {
                operations,
                record: &record,
                coverage: None,
                failover_ns: FAILOVER,
                left_out: vec![],
                custom: BTreeMap::new(),
                kinds: KINDS.to_vec(),
                replicas,
                needs_overlap: true,
                planned: Set::new(),
                drawn: false,
                schedule: &schedule,
            };
            guards(&evidence).reason.unwrap_or_default()
        };
        let mut stale = history(&busy());
        for op in &mut stale {
            if let Op::Read { mode, .. } = &mut op.op {
                *mode = ReadMode::Stale;
            }
        }
        assert!(why(&stale, false).contains("no checked read could have seen a write"));
        assert_eq!(why(&stale, true), "");
        for op in stale.iter_mut().filter(|o| o.op.f() == "read") {
            op.meta.phase = Some(SAMPLE.into());
        }
        assert!(why(&stale, true).contains("no read succeeded"));
    }

    #[test]
    fn a_fault_that_never_bit_is_reported() {
        let why = judge(&busy(), &with(fault(FaultKind::Pause, 30, 60, false)), &["pause"]);
        assert!(
            why.contains("no `pause` had an observable effect") && why.contains("what was seen"),
            "{why}"
        );
        assert!(judge(&busy(), &Record::default(), &["kill"]).contains("too short"));
    }

    #[test]
    fn of_faults_drawn_at_random_one_must_bite() {
        let drawn = |bit| {
            let record = with(fault(FaultKind::Pause, 30, 60, bit));
            judged(&busy(), &record, &["kill", "pause"], true).validity
        };
        assert_eq!((drawn(true), drawn(false)), (Validity::Valid, Validity::Unknown));
    }

    #[test]
    fn what_never_bit_is_told_from_other_reasons_also_as_data() {
        let record = Record { troubles: vec!["n3 ended; by itself".to_owned()], ..Record::default() };
        let stats = |record: &Record, planned: &[&str]| verdict_on(&busy(), record, planned).stats;
        let both = json!({"unseen": ["kill", "pause"], "other": ["n3 ended; by itself"]});
        assert_eq!(serde_json::Value::Object(stats(&record, &["kill", "pause"])), both);
        let neither = json!({"unseen": [], "other": []});
        assert_eq!(serde_json::Value::Object(stats(&Record::default(), &[])), neither);
    }

    #[test]
    fn troubles_and_interruptions_are_no_pass() {
        let record = Record { troubles: vec!["n3 ended by itself".to_owned()], ..Record::default() };
        assert!(judge(&busy(), &record, &[]).contains("n3 ended by itself"));
        let mut stuck = with(fault(FaultKind::Kill, 30, 60, true));
        stuck.faults[0].unhealed = true;
        assert!(judge(&busy(), &stuck, &["kill"]).contains("could not be healed"));
        let record = Record { interrupted: true, ..Record::default() };
        assert!(judge(&busy(), &record, &[]).contains("interrupted"));
        let record = Record { journal_failed: true, ..Record::default() };
        assert!(judge(&busy(), &record, &[]).contains("disk full"));
        let links = Some(crate::runner::record::LinkDelay { asked_ns: 10, measured_ns: 3 });
        assert!(judge(&busy(), &Record { links, ..Record::default() }, &[]).contains("configured delay"));
    }
}
