//! Declared models against the built-in ones, and against themselves without pruning.

mod reductions;

use super::*;
use crate::installed;
use checkers::{
    Budget, Checker, Event, Header, History, Kind, Meta, Model, ModelName, Process, Ret, Validity, Value,
    Verdict, jsonl, linearizable, linearizable_by,
};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use serde_json::json;

const REGISTER: &str = "
    read: {returns: state}
    write: {value: VALUE, next: value}
    cas: {value: [earlier, VALUE], returns: 'state == value[0]', next: 'value[1] if state == value[0] else state'}";
const SEATS: &str = "
    reserve: {value: unique, returns: state is none, next: value if state is none else state}
    cancel: {value: earlier, returns: state == value, next: none if state == value else state}
    holder: {returns: state}";

fn declare(operations: &str) -> Declared {
    let text = format!("workload:\n  operations:{operations}");
    let test = installed::file("test", &text).unwrap_or_else(|error| panic!("{error}")).scenario;
    test.try_workload().map(drop).unwrap();
    test.own_operations().unwrap().clone()
}

/// Four clients on one key of a system that follows the model, but forgets one write in `forgets`.
fn simulate(declared: &Declared, seed: u64, length: usize, forgets: u32) -> Vec<Event> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut calls =
        declared.generator(&WorkloadSpec { keys: 1, ops_per_key: u32::MAX, ..Default::default() });
    let (mut state, mut events) = (declared.initial.clone(), Vec::new());
    let mut clients: Vec<(u64, Option<Op>, Option<Ret>)> =
        (0..4).map(|process| (process, None, None)).collect();
    while events.len() < 2 * length {
        let (process, open, applied) = &mut clients[rng.random_range(0..4)];
        let (op, kind, ret) = match (open.take(), applied.take()) {
            (None, _) => {
                let op = calls.next(&Asker { process: *process, node: "", due_ns: 0 }, &mut rng);
                (open.insert(op).clone(), Kind::Invoke, None)
            }
            (Some(op), _) if rng.random_ratio(1, 20) => (op, Kind::Info, None),
            (Some(op), None) if rng.random_ratio(1, 20) => (op, Kind::Fail, None),
            (Some(op), None) => {
                *applied = Some(declared.returns(&state, &op).unwrap().map_or(Ret::Done, Ret::Custom));
                if !rng.random_ratio(1, forgets) {
                    state = declared.next(&state, &op).unwrap();
                }
                *open = Some(op);
                continue;
            }
            (Some(op), Some(ret)) => {
                calls.completed(*process, &op, &ret);
                (op, Kind::Ok, Some(ret))
            }
        };
        let (index, who) = (events.len() as u64, Process::Client(*process));
        events.push(Event { index, time: index, process: who, kind, op, ret, meta: Meta::default() });
        *process += if kind == Kind::Info { 4 } else { 0 };
    }
    events
}

/// The events after a round trip through the file format.
fn stored(events: &[Event]) -> History {
    let mut file = Vec::new();
    jsonl::write_header(&mut file, &Header::new("test", 0, "", vec![])).unwrap();
    events.iter().for_each(|event| jsonl::write_event(&mut file, event).unwrap());
    jsonl::read(&file[..]).unwrap()
}

fn check(declared: &Declared, events: &[Event]) -> Verdict {
    declared.checked_by().checker().check(&stored(events), &Budget::unlimited())
}

fn check_online(declared: &Declared, events: &[Event]) -> Verdict {
    let mut online = declared.checked_by().online(Budget::unlimited());
    events.iter().for_each(|event| online.see(event));
    online.finish()
}

fn as_built_in(event: &Event) -> Event {
    let op = jsonl::operation(jsonl::words(&event.op)).unwrap();
    let ret = event.ret.clone().map(|ret| match (&op, ret) {
        (Op::Cas { .. }, Ret::Custom(swapped)) => Ret::Swapped { swapped: swapped == true, found: None },
        (_, Ret::Custom(read)) => Ret::Value(serde_json::from_value::<Value>(read).unwrap()),
        (_, ret) => ret,
    });
    Event { op, ret, ..event.clone() }
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_declared_register_gets_the_verdicts_of_the_built_in_one() {
    let registers = ["unique", "0..2"].map(|values| declare(&REGISTER.replace("VALUE", values)));
    let mut invalid = 0;
    for seed in 0..400 {
        let declared = &registers[seed as usize % 2];
        let events = simulate(declared, seed, 40, 12);
        let built_in: Vec<Event> = events.iter().map(as_built_in).collect();
        let expected = linearizable(ModelName::CasRegister).check(&stored(&built_in), &Budget::unlimited());
        let verdict = check(declared, &events);
        assert_eq!(verdict.validity, expected.validity, "seed {seed}");
        assert_eq!(check_online(declared, &events).validity, expected.validity, "seed {seed}");
        let evidence =
            |verdict: &Verdict| verdict.anomalies.first().map(|anomaly| anomaly.operations.clone());
        // With repeated values, a cas from 1 to 1 has no derived effect and stays in the evidence.
        if seed % 2 == 0 {
            assert_eq!(evidence(&verdict), evidence(&expected), "seed {seed}");
        }
        invalid += usize::from(expected.validity == Validity::Invalid);
    }
    assert!((40..360).contains(&invalid), "{invalid} of 400 histories are invalid");
}

/// The model's steps and nothing else.
#[derive(Clone)]
struct Unpruned(DeclaredModel);

impl Model for Unpruned {
    type State = Json;
    fn name(&self) -> &str {
        "unpruned"
    }
    fn init(&self) -> Json {
        self.0.init()
    }
    fn step(&self, state: &Json, op: &Op, ret: Option<&Ret>) -> Option<Json> {
        self.0.step(state, op, ret)
    }
}

#[cfg(feature = "slow-tests")]
#[test]
fn derived_effects_change_no_verdict() {
    let models = [
        SEATS,
        // Results that are not checked, and results that are the state.
        "
    claim: {value: 1..3, next: value if state is none else state}
    swap: {value: 1..3, returns: state, next: value}
    take: {returns: state, next: null}
    is: {value: earlier, returns: state != value}",
        "
    lock: {returns: state != true, next: true}
    one: {returns: state == 1, next: 0 if state == 1 else state}
    add: {value: 1..2, next: (state or 0) + value}
    read: {returns: state}",
    ];
    for (which, declared) in models.map(declare).iter().enumerate() {
        let mut invalid = 0;
        for seed in 0..200 {
            let events = simulate(declared, seed, 30, 12);
            let unpruned = linearizable_by(Unpruned(DeclaredModel::new(declared.clone())));
            let expected = unpruned.check(&stored(&events), &Budget::unlimited()).validity;
            assert_eq!(check(declared, &events).validity, expected, "model {which}, seed {seed}");
            assert_eq!(check_online(declared, &events).validity, expected, "model {which}, seed {seed}");
            invalid += usize::from(expected == Validity::Invalid);
        }
        assert!((10..190).contains(&invalid), "{invalid} of 200 histories of model {which} are invalid");
    }
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_counterexample_omits_bookings_that_were_cancelled() {
    let declared = declare(SEATS);
    let sizes = (0..60).filter_map(|seed| {
        let events = simulate(&declared, seed, 300, 60);
        let verdict = check(&declared, &events);
        let kept = &verdict.anomalies.first()?.operations;
        let operations = stored(&events).operations().unwrap();
        let is_kept = |event: &&Event| {
            kept.iter().any(|id| {
                [Some(operations[*id].call_index), operations[*id].ret_index].contains(&Some(event.index))
            })
        };
        let evidence: Vec<Event> = events.iter().filter(is_kept).cloned().collect();
        assert_eq!(check(&declared, &evidence).validity, Validity::Invalid, "seed {seed}");
        Some(kept.len())
    });
    let mut sizes: Vec<usize> = sizes.collect();
    sizes.sort_unstable();
    assert!(sizes.len() > 10 && sizes[sizes.len() / 2] <= 4, "{sizes:?}");
}

#[test]
fn an_expression_that_fails_gives_unknown() {
    let events = simulate(&declare(SEATS), 1, 60, u32::MAX);
    let broken = declare(&SEATS.replace("returns: state == value", "returns: state - value == 0"));
    for verdict in [check(&broken, &events), check_online(&broken, &events)] {
        assert_eq!(verdict.validity, Validity::Unknown);
        assert!(verdict.reason.unwrap().contains("`state - value == 0` (returns of cancel"));
    }
    assert!(broken.failing_expression().unwrap().contains("fails in the state null"));
}

#[test]
fn earlier_often_meets_the_state() {
    let events = simulate(&declare(SEATS), 7, 3000, u32::MAX);
    let cancels = |result: bool| {
        events.iter().filter(|e| e.op.f() == "cancel" && e.ret == Some(Ret::Custom(result.into()))).count()
    };
    assert!(cancels(true) > 100 && cancels(false) > 100, "{} and {}", cancels(true), cancels(false));
}

#[test]
fn a_transfer_can_be_declared() {
    let text = "
workload:
  initial: {a: 5, b: 5}
  operations:
    balances: {returns: {a: state.a, b: state.b}}
    transfer:
      value: {from: {one-of: [a, b]}, to: {one-of: [a, b]}, amount: 1..4, currency: EUR}
      returns: value.from != value.to and state[value.from] >= value.amount
      next: >-
        state|with(value.from, state[value.from] - value.amount)|with(value.to, state[value.to] + value.amount)
        if value.from != value.to and state[value.from] >= value.amount else state";
    let test = installed::file("test", text).unwrap().scenario;
    let declared = test.own_operations().unwrap();
    let op = Op::Custom {
        f: "transfer".into(),
        key: Some(1.into()),
        value: json!({"from": "a", "to": "b", "amount": 2}),
    };
    assert_eq!(declared.next(declared.initial(), &op), Ok(json!({"a": 3, "b": 7})));
    assert_eq!(check(declared, &simulate(declared, 1, 100, u32::MAX)).validity, Validity::Valid);
    assert_eq!(check(declared, &simulate(declared, 1, 100, 3)).validity, Validity::Invalid);
}
