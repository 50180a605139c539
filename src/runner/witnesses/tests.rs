//! Runs the real generators against a store that loses everything in an outage, in virtual time.

use super::*;
use crate::{runner::worker::Arrivals, scenario::plan::stream};
use checkers::{Key, Mop, Ret, Value};
use serde_json::{Value as Json, json};
use workloads::Pace;

const SECOND: u64 = 1_000_000_000;
const SEATS: &str = "{operations: {
    reserve: {value: unique, returns: state is none, next: value if state is none else state},
    cancel: {value: earlier, returns: state == value, next: none if state == value else state},
    holder: {returns: state}}}";
const WITH_DELETES: &str = "{name: register, mix: {read: 1, write: 4, cas: 0, delete: 4}}";

/// The values of each key, of which a register has at most one.
#[derive(Default)]
struct Store(BTreeMap<Key, VecDeque<Value>>);

impl Store {
    fn apply(&mut self, op: &Op) -> Ret {
        let held = |all: &VecDeque<Value>| all.front().cloned().unwrap_or(Value::Nil);
        if let Op::Txn { mops } = op {
            let reads = mops.iter().filter_map(|mop| match mop.clone() {
                Mop::Write { key, value } => self.0.insert(key, [value].into()).and(None),
                other => Some(held(self.0.entry(other.key().clone()).or_default())),
            });
            return Ret::Txn(reads.collect());
        }
        let all = self.0.entry(op.key().unwrap().clone()).or_default();
        match op {
            Op::Read { .. } => return Ret::Value(held(all)),
            Op::Dequeue { .. } => return Ret::Value(all.pop_front().unwrap_or(Value::Nil)),
            Op::Enqueue { value, .. } => all.push_back(value.clone()),
            Op::Write { value, .. } => *all = [value.clone()].into(),
            Op::Custom { f, value, .. } => {
                let holder = json!(held(all));
                let applies = holder == if &**f == "reserve" { Json::Null } else { value.clone() };
                match &**f {
                    "holder" => return Ret::Custom(holder),
                    "seat" => return Ret::Custom(if value == "a" { holder } else { Json::Null }),
                    "reserve" if applies => all.push_back(Value::Int(value.as_i64().unwrap())),
                    _ => all.retain(|_| !applies),
                }
                return Ret::Custom(applies.into());
            }
            _ => all.clear(),
        }
        Ret::Done
    }
}

/// What is sent in 8 s with an outage from 3 to 4 s, and with the witnesses that have vanished.
fn run(workload: &str, seed: u64, loses: bool) -> (Vec<(u64, Op)>, BTreeMap<i64, u64>) {
    run_on(
        if workload == SEATS { "{name: s, client: [cat], at: ['a:1']}" } else { "paxos-kv" },
        workload,
        seed,
        loses,
    )
}

fn run_on(system: &str, workload: &str, seed: u64, loses: bool) -> (Vec<(u64, Op)>, BTreeMap<i64, u64>) {
    let test =
        crate::installed::parse("test", &format!("{{workload: {workload}, system: {system}}}")).unwrap();
    let streams = (stream(seed, "operations"), stream(seed, "arrivals"));
    let arrivals = Arrivals::new(test.generator(), streams, (Pace::default(), 50.0), SECOND, None);
    let mut witnesses = Witnesses::new(&test, KeyLayout::default(), None).unwrap();
    witnesses.reserve(test.workload.keys.into(), 0);
    arrivals.keep_witnesses(witnesses);
    arrivals.open(0, 8 * SECOND);
    let mut phases = VecDeque::from([(3, "start"), (3, "started"), (4, "stop"), (4, "stopped")]);
    let (mut store, mut sent) = (Store::default(), Vec::new());
    // Like clients, it draws a few operations ahead.
    let mut drawn = VecDeque::from_iter((0..4).filter_map(|_| arrivals.next(0, 0, "n1")));
    while let Some((now, op)) = drawn.pop_front() {
        while let Some((_, phase)) = phases.pop_front_if(|(at, _)| *at * SECOND <= now) {
            arrivals.witnesses().unwrap().on_fault(0, &FaultKind::Kill.into(), phase, now);
            store.0.retain(|_, _| !loses);
        }
        let op = arrivals.admit((now, op), now, 0, "n1");
        arrivals.witnesses().unwrap().sending(&op);
        let outcome =
            if phases.len() == 2 { Outcome::Info(String::new()) } else { Outcome::ok(store.apply(&op)) };
        arrivals.witnesses().unwrap().ended(&op, &outcome, now..now + 1);
        if let Outcome::Ok(ret, _) = &outcome {
            arrivals.completed(0, &op, ret, now, false);
        }
        sent.push((now, op));
        drawn.extend(arrivals.next(now, 0, "n1"));
    }
    let vanished = arrivals.witnesses().unwrap().vanished();
    (sent, vanished)
}

fn changes(op: &Op, key: i64) -> bool {
    keys_of(op).contains(&key) && !crate::adapter::hooks::is_read(op) && !["holder", "seat"].contains(&op.f())
}

#[test]
fn a_total_loss_always_meets_a_key_that_nothing_has_touched() {
    for (workload, seed) in
        [SEATS, WITH_DELETES, "queue", "wr"].into_iter().flat_map(|it| (0..15).map(move |seed| (it, seed)))
    {
        let (sent, vanished) = run(workload, seed, true);
        let outage = || sent.iter().filter(|(at, _)| (3 * SECOND..4 * SECOND).contains(at));
        let is_untouched = |key: &i64| outage().all(|(_, op)| !changes(op, *key));
        assert!(vanished.keys().any(is_untouched), "{workload}, seed {seed}: {vanished:?}");
        let written = (0..20).filter(|key| outage().any(|(_, op)| changes(op, *key))).count();
        assert!(written >= 2, "{workload}, seed {seed}: only {written} keys stayed contended");
    }
}

#[test]
fn an_eventually_consistent_system_has_a_witness_that_was_never_removed() {
    let system = "{name: s, client: [cat], at: ['a:1'], claims: eventual}";
    for (keys, seed) in [2, 5].into_iter().flat_map(|keys| (0..15).map(move |seed| (keys, seed))) {
        let workload = SEATS.replacen('{', &format!("{{keys: {keys}, ops-per-key: 10000, "), 1);
        let (sent, vanished) = run_on(system, &workload, seed, true);
        let was_removed = |key: &i64| sent.iter().any(|(_, op)| op.f() == "cancel" && changes(op, *key));
        assert!(!vanished.keys().all(was_removed), "{keys} keys, seed {seed}: {vanished:?}");
    }
}

#[test]
fn a_read_gets_the_argument_that_shows_the_write() {
    let read = "seat: {value: {one-of: [a, b]}, returns: state if value == 'a' else none}";
    let workload = SEATS.replace("holder: {returns: state}", read);
    for seed in 0..15 {
        let (sent, vanished) = run_on("{name: s, client: [cat], at: ['a:1']}", &workload, seed, true);
        let is_kept = |key: &i64| sent.iter().all(|(at, op)| *at < 3 * SECOND || !changes(op, *key));
        assert!(vanished.keys().any(is_kept), "seed {seed}: {vanished:?}");
    }
}

#[test]
fn a_witness_outlasts_an_outage_of_over_half_of_its_lifetime() {
    for seed in 0..15 {
        let workload = "{name: register, mix: {read: 1, write: 9, cas: 0}, expires-after: 1900ms}";
        assert!(!run(workload, seed, true).1.is_empty(), "seed {seed}");
    }
}

#[test]
fn a_key_that_was_read_can_witness_the_next_fault_if_no_write_succeeds() {
    let test = crate::installed::parse("test", "{workload: register, cluster: {nodes: 1}}").unwrap();
    let mut witnesses = Witnesses::new(&test, KeyLayout::default(), None).unwrap();
    witnesses.ended(&Op::Write { key: 0.into(), value: Value::Int(1) }, &Outcome::ok(Ret::Done), 1..2);
    for phase in ["start", "started", "stop", "stopped"] {
        witnesses.on_fault(0, &FaultKind::Pause.into(), phase, 3);
    }
    witnesses.ended(&witnesses.effects.read(0).unwrap(), &Outcome::ok(Ret::Value(Value::Int(1))), 4..5);
    assert!(witnesses.all.is_empty());
    witnesses.on_fault(1, &FaultKind::Kill.into(), "started", 6);
    assert_eq!(witnesses.outages(), Outages::Witnessed);
}

#[test]
fn fixed_keys_stay_the_only_ones_and_are_all_written_again() {
    for (keys, seed) in [1, 2, 5].into_iter().flat_map(|keys| (0..10).map(move |seed| (keys, seed))) {
        let workload = format!("{{name: register, keys: {keys}, ops-per-key: 100000, mix: {{cas: 0}}}}");
        let (sent, vanished) = run(&workload, seed, false);
        assert!(vanished.is_empty() && sent.iter().all(|(_, op)| keys_of(op)[0] < keys));
        let later = || sent.iter().filter(|(at, _)| *at > 4 * SECOND);
        assert!((0..keys).all(|key| later().any(|(_, op)| changes(op, key))), "{keys} keys, seed {seed}");
        // Even a single key is read before a write can hide its loss.
        assert!(keys > 1 || later().next().unwrap().1.f() == "read");
    }
}

#[test]
fn a_test_that_cannot_hide_a_loss_or_keeps_no_data_has_none() {
    let has_any = |workload: &str| {
        let test = crate::installed::parse("test", &format!("workload: {workload}")).unwrap();
        Witnesses::new(&test, KeyLayout::default(), None).is_some()
    };
    let all = ["register", "{name: register, expires-after: 0s}", "set", "append", "bank"];
    assert_eq!(all.map(has_any), [true, false, false, false, false]);
}

#[test]
fn an_outage_is_witnessed_only_if_a_key_is_known_to_hold_a_value() {
    let test = crate::installed::parse(
        "test",
        &format!("workload: {}", WITH_DELETES.replacen('{', "{keys: 1, ", 1)),
    );
    let (write, delete) = (Op::Write { key: 0.into(), value: Value::Int(1) }, Op::Delete { key: 0.into() });
    for (sent, expected) in [
        (vec![], Outages::WithoutData),
        (vec![&write, &delete], Outages::WithoutWitness),
        (vec![&delete, &write], Outages::Witnessed),
    ] {
        let mut witnesses = Witnesses::new(test.as_ref().unwrap(), KeyLayout::default(), None).unwrap();
        for (op, at) in sent.into_iter().zip([10, 20]) {
            witnesses.sending(op);
            witnesses.ended(op, &Outcome::ok(Ret::Done), at..at + 1);
        }
        witnesses.on_fault(0, &FaultKind::Kill.into(), "started", 30);
        assert_eq!(witnesses.outages(), expected);
    }
}

#[test]
fn a_key_is_no_witness_if_an_earlier_removal_explains_its_loss() {
    let seat = |f: &str, value: i64| Op::Custom { f: f.into(), key: Some(0.into()), value: value.into() };
    let (write, delete) = (Op::Write { key: 0.into(), value: Value::Int(1) }, Op::Delete { key: 0.into() });
    let (enqueue, dequeue) =
        (Op::Enqueue { key: 0.into(), value: Value::Int(1) }, Op::Dequeue { key: 0.into() });
    let (done, lost) = (Outcome::ok(Ret::Done), Outcome::Info(String::new()));
    for (workload, claims, removal, outcome, writes, is_witnessed) in [
        (WITH_DELETES, "linearizable", &delete, &lost, vec![write.clone()], false),
        (WITH_DELETES, "linearizable", &delete, &Outcome::Fail(String::new()), vec![write], true),
        (SEATS, "linearizable", &seat("cancel", 1), &lost, vec![seat("reserve", 2)], true),
        (SEATS, "linearizable", &seat("cancel", 2), &lost, vec![seat("reserve", 2)], false),
        (SEATS, "eventual", &seat("cancel", 1), &done, vec![seat("reserve", 2)], false),
        ("queue", "eventual", &dequeue, &lost, vec![enqueue.clone()], false),
        ("queue", "eventual", &dequeue, &lost, vec![enqueue; 2], true),
    ] {
        let system = format!("{{name: s, client: [cat], at: ['a:1'], claims: {claims}}}");
        let test = crate::installed::parse("test", &format!("{{workload: {workload}, system: {system}}}"));
        let mut witnesses = Witnesses::new(&test.unwrap(), KeyLayout::default(), None).unwrap();
        witnesses.sending(removal);
        witnesses.ended(removal, outcome, 1..2);
        witnesses.expect(&[], 3);
        writes.iter().for_each(|write| witnesses.ended(write, &done, 4..5));
        witnesses.on_fault(0, &FaultKind::Kill.into(), "started", 6);
        assert_eq!(
            witnesses.outages() == Outages::Witnessed,
            is_witnessed,
            "{claims}: {removal:?}, {writes:?}"
        );
    }
}

#[test]
fn a_witness_is_not_replaced_by_the_operation_that_should_read_it() {
    let test =
        crate::installed::parse("test", "workload: {name: register, keys: 2, ops-per-key: 1}").unwrap();
    let mut keys = Keys::new(&test.workload.spec());
    let mut witnesses = Witnesses::new(&test, KeyLayout::default(), None).unwrap();
    let write = Op::Write { key: 0.into(), value: Value::Int(1) };
    witnesses.ended(&write, &Outcome::ok(Ret::Done), 1..2);
    for phase in ["start", "started", "stop", "stopped"] {
        witnesses.on_fault(0, &FaultKind::Kill.into(), phase, 3);
    }
    witnesses.update(&mut keys, 4);
    let mut rng = stream(1, "keys");
    while keys.pick(&mut rng) != 0 {}
    witnesses.update(&mut keys, 5);
    assert_eq!(witnesses.read_in_place_of(&write), witnesses.effects.read(0));
}
