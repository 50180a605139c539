//! The guards on small histories and records.

use super::*;
use crate::systems::FAILOVER;
use checkers::{Event, Header, History, Kind, Meta, Mop, Process, ReadMode, Ret, Validity, Value};
use nemesis::{Effect, FaultKind, Receipt};
use serde_json::json;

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
    let (operations, schedule) = (history(ops), Schedule { steps: steps.collect(), ..Schedule::default() });
    let planned = planned.iter().map(|name| serde_yaml::from_str(name).unwrap()).collect();
    let verdict = guards(&Evidence { planned, drawn, ..evidence(&operations, record, &schedule) });
    assert_eq!(verdict.validity == Validity::Valid, verdict.reason.is_none());
    verdict
}

fn evidence<'a>(operations: &'a [Operation], record: &'a Record, schedule: &'a Schedule) -> Evidence<'a> {
    Evidence {
        operations,
        record,
        coverage: None,
        failover_ns: FAILOVER,
        left_out: vec![],
        custom: BTreeMap::new(),
        kinds: KINDS.to_vec(),
        replicas: false,
        needs_overlap: true,
        planned: Set::new(),
        drawn: false,
        schedule,
    }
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
    assert_eq!(judge(&gap(20, 70), &no_majority, &["kill"]), "", "without a majority nothing need succeed");
}

#[test]
fn a_request_from_before_a_long_fault_shows_no_service_during_it() {
    let mut ops: Vec<_> = busy().into_iter().filter(|o| o.3 < 20 || o.2 > 70 || o.1 == 'w').collect();
    ops.push((2, 'r', 19, 21));
    let record = with(fault(FaultKind::Kill, 20, 70, true));
    assert!(judge(&ops, &record, &["kill"]).contains("no read succeeded during the 5.0 s"));
}

#[test]
fn a_node_without_a_majority_does_not_serve_in_place_of_one() {
    // n1 always serves. The other nodes are asked during the fault if `others` says with which outcome.
    let reason = |kind: FaultKind, links: &str, others: Option<bool>| {
        let mut ops = busy();
        ops.extend((2..4).flat_map(|process| [(process, 'w', 2, 3), (process, 'r', 4, 5)]));
        ops.extend(others.into_iter().flat_map(|_| [(2, 'w', 50, 51), (3, 'r', 50, 51)]));
        let mut operations = history(&ops);
        for o in &mut operations {
            o.meta.node = Some(format!("n{}", o.process.max(1)).into());
            if o.call == 50 * UNIT && o.process > 1 && others == Some(false) {
                o.outcome = OpOutcome::Fail;
            }
        }
        let links = links.split(' ').map(str::to_owned).collect();
        let leaders = vec![crate::runner::record::Leader { since_ns: 0, node: "n1".into() }];
        let record = Record { leaders, ..with(Receipt { links, ..fault(kind, 20, 70, true) }) };
        guards(&evidence(&operations, &record, &Schedule::default())).reason.unwrap_or_default()
    };
    let isolation = "n1→n2 n1→n3 n2→n1 n3→n1";
    for links in [isolation, "n1→n2 n1→n3", "n2→n1 n3→n1"] {
        let why = reason(FaultKind::Partition, links, Some(false));
        assert!(why.contains("no write succeeded during the 5.0 s") && why.contains("except at n1"), "{why}");
        assert_eq!(reason(FaultKind::Partition, links, Some(true)), "");
        assert_eq!(reason(FaultKind::Partition, links, None), "", "nobody asked the majority");
    }
    for links in ["n1→n2 n2→n1", "n1→n2 clients→n1", "n2→n1 n2→n3"] {
        assert_eq!(reason(FaultKind::Partition, links, Some(false)), "", "n1 has a majority despite {links}");
    }
    assert_eq!(reason(FaultKind::Slow, isolation, Some(false)), "");
}

#[test]
fn each_long_loss_of_a_minority_needs_service_of_its_own() {
    use FaultKind::{Kill, Partition, Pause, Slow};
    // Reads fail from 20 to 75.
    let mut operations = history(&busy());
    let is_lost = |o: &&mut Operation| o.op.f() == "read" && (20 * UNIT..75 * UNIT).contains(&o.call);
    operations.iter_mut().filter(is_lost).for_each(|o| o.outcome = OpOutcome::Fail);
    let is_unserved = |faults: &[Receipt]| {
        let record = Record { faults: faults.to_vec(), ..Record::default() };
        long_faults::unserved_fault(&evidence(&operations, &record, &Schedule::default()), FAILOVER).is_some()
    };
    let kill = fault(Kill, 20, 72, true);
    assert!(is_unserved(&[fault(Slow, 5, 25, true), kill.clone()]), "the reads under `slow` do not count");
    assert!(is_unserved(&[kill.clone(), fault(Pause, 75, 140, true)]), "nor do those under a later fault");
    assert!(!is_unserved(&[fault(Kill, 20, 90, true)]), "it served in the end");
    assert!(!is_unserved(&[fault(Kill, 35, 72, true)]), "it is too short");
    assert!(!is_unserved(&[fault(Slow, 20, 72, true)]), "no node is lost");
    let cut = |links: &str| Receipt {
        links: links.split(' ').map(str::to_owned).collect(),
        ..fault(Partition, 20, 72, true)
    };
    assert!(is_unserved(&[cut("n1→n2 n1→n3 n2→n1 n3→n1")]));
    assert!(!is_unserved(&[cut("n2→n1 n3→n1")]), "n1 can still send heartbeats");
    assert!(!is_unserved(&[kill.clone(), fault(Pause, 45, 50, true)]), "another failover may have begun");
    assert!(!is_unserved(&[Receipt { majority: false, ..fault(Pause, 5, 30, true) }, kill]));
}

#[test]
fn service_at_the_start_of_a_long_fault_does_not_make_up_for_an_outage_after_it() {
    // n1 is killed from 20 to 90. From 25 on, `failures` reads go to `node`, and fail.
    let is_unserved = |node: &str, failures: u64| {
        let mut ops = vec![(0, 'r', 21, 22)];
        ops.extend((0..failures).map(|i| (1, 'r', 88 - 2 * i, 89 - 2 * i)));
        let mut operations = history(&ops);
        for o in operations.iter_mut().filter(|o| o.process == 1) {
            (o.outcome, o.meta.node) = (OpOutcome::Fail, Some(node.into()));
        }
        let record = with(Receipt { targets: vec!["n1".into()], ..fault(FaultKind::Kill, 20, 90, true) });
        long_faults::unserved_fault(&evidence(&operations, &record, &Schedule::default()), FAILOVER).is_some()
    };
    assert_eq!([is_unserved("n2", 12), is_unserved("n2", 3), is_unserved("n1", 12)], [true, false, false]);
}

#[test]
fn a_stretched_fault_demands_a_failover_of_a_system_that_has_shown_one() {
    let test = crate::installed::parse("test", "{system: {name: etcd, failover: 3s}}").unwrap();
    let mut operations = history(&busy());
    operations.iter_mut().filter(|o| o.call >= 20 * UNIT).for_each(|o| o.outcome = OpOutcome::Fail);
    for (leaders, expected) in [(&["n1"][..], 0), (&["n1", "n2"][..], 1)] {
        let leader = |node: &&str| crate::runner::record::Leader { since_ns: 0, node: (*node).into() };
        // It was planned for 5 s.
        let kill = fault(FaultKind::Kill, 20, 69, true);
        let (record, schedule) =
            (Record { leaders: leaders.iter().map(leader).collect(), ..with(kill) }, Schedule::default());
        let (stretched, mut guards) =
            (Evidence { failover_ns: 70 * UNIT, ..evidence(&operations, &record, &schedule) }, vec![]);
        demand_failover(&test, &stretched, &mut guards);
        assert_eq!(guards.len(), expected);
    }
}

/// A lease may outlast each of them.
#[test]
fn short_faults_are_not_added_up() {
    let faults: Vec<Receipt> =
        (0..4).map(|i| fault(FaultKind::Pause, 10 + i * 20, 28 + i * 20, true)).collect();
    let between = |o: &(u64, char, u64, u64)| {
        !faults.iter().any(|f| o.3 * UNIT >= f.start_ns && o.3 * UNIT <= f.end_ns)
    };
    let turns =
        (0..100).flat_map(|i| [(0, 'w', i, i + 1), (1, 'r', i, i + 1)]).filter(between).collect::<Vec<_>>();
    assert_eq!(judge(&turns, &Record { faults, ..Record::default() }, &["pause"]), "");
}

#[test]
fn a_tester_that_stands_still_tests_nothing_meanwhile() {
    let record =
        |still| Record { load_end_ns: 100 * UNIT, stood_still_ns: still * UNIT, ..Record::default() };
    assert_eq!(judge(&busy(), &record(10), &[]), "");
    assert_eq!(judge(&busy(), &record(20), &[]), "the tester itself stalled for 2.0 s of 10.0 s");
    let stats = verdict_on(&busy(), &record(20), &[]).stats;
    assert_eq!(stats["underserved"], stats["other"]);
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
    let evidence = evidence(&alone, &record, &schedule);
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
        let evidence = Evidence { replicas, ..evidence(operations, &record, &schedule) };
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
    assert!(why.contains("no `pause` had an observable effect") && why.contains("what was seen"), "{why}");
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
    let both = stats(&record, &["kill", "pause"]);
    assert_eq!(
        [&both["unseen"], &both["other"]],
        [&json!(["kill", "pause"]), &json!(["n3 ended; by itself"])]
    );
    assert_eq!(both["tripped"][0], json!({"kind": "trouble", "message": "n3 ended; by itself"}));
    assert_eq!([&both["tripped"][1]["kind"], &both["tripped"][1]["fault"]], ["fault-without-effect", "kill"]);
    let neither = json!({"tripped": [], "unseen": [], "other": []});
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

#[test]
fn transactions_that_read_and_that_write_must_both_succeed() {
    let (record, schedule) = (with(fault(FaultKind::DiskError, 30, 40, true)), Schedule::default());
    let tripped_if_writes_end_at = |end: u64| {
        let mut operations = history(&busy());
        for o in &mut operations {
            let mop = match o.op.clone() {
                Op::Write { key, value } => Mop::Write { key, value },
                _ => Mop::Read { key: 1.into() },
            };
            if matches!(mop, Mop::Write { .. }) && o.call >= end * UNIT {
                o.outcome = OpOutcome::Fail;
            }
            o.op = Op::Txn { mops: [mop].into() };
        }
        let evidence = Evidence { kinds: vec!["txn"], ..evidence(&operations, &record, &schedule) };
        Vec::from_iter(tripped(&evidence, vec![]).into_iter().map(|guard| (guard.kind, guard.operation)))
    };
    let writing = Some(Op::WRITING_TXN.to_owned());
    assert_eq!(tripped_if_writes_end_at(100), []);
    assert_eq!(tripped_if_writes_end_at(30), [(GuardKind::NoSuccessAfterFaults, writing.clone())]);
    assert_eq!(tripped_if_writes_end_at(0), [(GuardKind::NoSuccess, writing)]);
}
