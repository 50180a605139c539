//! Tests every checker that reports loss against a simulated system whose real losses are known.

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::json;

use super::{BankOptions, FINAL_READS_CUT_SHORT, bank, final_counter, log, set, set_full, total_queue};
use crate::{Budget, Checker, Event, Header, History, Kind, Meta, Mop, Op, Process, Ret, Validity, Value};

/// The final reads are repeated so often. Reads that change in their last third are still changing.
const ROUNDS: u64 = 9;
const NEVER: u64 = u64::MAX;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Store {
    Set,
    Counter,
    Queue,
    Log,
    Bank,
}

/// Writes 0, 1, … are acknowledged, and reach each node in order.
#[derive(Debug)]
struct System {
    /// By node and write, the first round of final reads that shows it.
    arrivals: Vec<Vec<u64>>,
    /// A node, and the round from which on its reads fail.
    outage: Option<(usize, u64)>,
    interrupted: bool,
}

impl System {
    fn draw(rng: &mut ChaCha8Rng, nodes: usize) -> System {
        let writes = rng.random_range(3..7);
        let node = |_| {
            let mut later: Vec<u64> =
                (1..writes).map(|_| [0, 0, 0, 1, 3, 7, 8, NEVER][rng.random_range(0..8)]).collect();
            later.sort_unstable();
            [vec![0], later].concat()
        };
        let arrivals = (0..nodes).map(node).collect();
        let outage = rng.random_bool(0.2).then(|| (rng.random_range(0..nodes), rng.random_range(0..ROUNDS)));
        System { arrivals, outage, interrupted: rng.random_bool(0.1) }
    }

    fn lacks_a_write(&self) -> bool {
        self.arrivals.iter().flatten().any(|round| *round == NEVER)
    }

    fn is_changing(&self) -> bool {
        self.arrivals.iter().flatten().any(|round| (7..ROUNDS).contains(round))
    }

    fn history(&self, store: Store) -> History {
        let (mut events, key) = (Vec::<Event>::new(), || Value::from(1));
        let mut record = |round: Option<u64>, node: usize, op: Op, ret: Option<Ret>| {
            let phase = Some(if round.is_some() { "final" } else { "warm-up" }.into());
            let error = ret.is_none().then(|| "connection refused".into());
            let meta = Meta { node: Some(format!("n{node}").into()), phase, error, ..Meta::default() };
            for (kind, ret) in
                [(Kind::Invoke, None), (if ret.is_some() { Kind::Ok } else { Kind::Fail }, ret)]
            {
                let index = events.len() as u64;
                let time = round.map_or(0, |round| (round + 1) * 1_000_000) + index;
                events.push(Event {
                    index,
                    time,
                    process: Process::Client(0),
                    kind,
                    op: op.clone(),
                    ret,
                    meta: meta.clone(),
                });
            }
        };
        let custom = |f: &str, value: i64| Op::Custom { f: f.into(), key: Some(key()), value: value.into() };
        let writes = self.arrivals[0].len() as i64;
        for write in 0..writes {
            let (op, ret) = match store {
                Store::Set => (Op::Add { key: key(), value: write.into() }, Ret::Done),
                Store::Counter => (Op::Add { key: key(), value: 1.into() }, Ret::Done),
                Store::Queue => (Op::Enqueue { key: key(), value: write.into() }, Ret::Done),
                Store::Log => (custom("send", write), Ret::Custom(write.into())),
                Store::Bank => (Op::Transfer { from: 0.into(), to: key(), amount: 1 }, Ret::Done),
            };
            record(None, 0, op, Some(ret));
        }
        let mut dequeued = 0;
        for round in 0..ROUNDS {
            for (node, arrivals) in self.arrivals.iter().enumerate() {
                let held = arrivals.iter().filter(|arrival| **arrival <= round).count() as i64;
                let read = Op::Read { key: key(), mode: Default::default() };
                let poll = |from| {
                    (custom("poll", from), Ret::Custom((from..held).map(|at| json!([at, at])).collect()))
                };
                let reads = match store {
                    Store::Set => vec![(read, Ret::Value((0..held).rev().map(Value::Int).collect()))],
                    Store::Counter => vec![(read, Ret::Value(held.into()))],
                    Store::Log => vec![poll(0), poll(writes - 1)],
                    Store::Bank => vec![(
                        Op::Txn { mops: [Mop::Read { key: key() }].into() },
                        Ret::Txn([held.into()].into()),
                    )],
                    Store::Queue => {
                        let taken = (std::mem::replace(&mut dequeued, held)..held)
                            .map(Value::Int)
                            .chain([Value::Nil]);
                        taken.map(|element| (Op::Dequeue { key: key() }, Ret::Value(element))).collect()
                    }
                };
                let is_up = self.outage.is_none_or(|(down, since)| down != node || round < since);
                reads.into_iter().for_each(|(op, ret)| record(Some(round), node, op, is_up.then_some(ret)));
            }
        }
        if let Some(last) = events.last().filter(|_| self.interrupted) {
            let op = Op::Custom { f: FINAL_READS_CUT_SHORT.into(), key: None, value: json!(null) };
            let (index, time, meta) = (last.index + 1, last.time, Meta::default());
            events.push(Event {
                index,
                time,
                process: Process::Observer,
                kind: Kind::Info,
                op,
                ret: None,
                meta,
            });
        }
        History::new(Header::new("", 0, "", vec![]), events)
    }
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_loss_is_reported_exactly_if_complete_and_settled_final_reads_show_it() {
    let mut counts = std::collections::BTreeMap::new();
    for seed in 0..3000 {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let store = [Store::Set, Store::Counter, Store::Queue, Store::Log, Store::Bank][seed as usize % 5];
        let nodes = if store == Store::Queue { 1 } else { rng.random_range(1..3) };
        let system = System::draw(rng, nodes);
        let total = Some(system.arrivals[0].len() as i64);
        let checkers: Vec<Box<dyn Checker>> = match store {
            Store::Set => vec![Box::new(set()), Box::new(set_full(false))],
            Store::Counter => vec![Box::new(final_counter())],
            Store::Queue => vec![Box::new(total_queue())],
            Store::Log => vec![Box::new(log())],
            Store::Bank => vec![Box::new(bank(BankOptions { total, end: true, negative: false }))],
        };
        let is_complete = system.outage.is_none() && !system.interrupted;
        let allowed: &[Validity] = match (system.lacks_a_write(), is_complete, system.is_changing()) {
            (true, true, false) => &[Validity::Invalid],
            (true, ..) => &[Validity::Unknown],
            (false, true, _) => &[Validity::Valid],
            (false, false, _) => &[Validity::Valid, Validity::Unknown],
        };
        for checker in checkers {
            let verdict = checker.check(&system.history(store), &Budget::unlimited());
            assert!(allowed.contains(&verdict.validity), "seed {seed}: {system:?}: {verdict:?}");
            *counts.entry((verdict.checker, verdict.validity)).or_insert(0) += 1;
        }
    }
    assert!(counts.len() == 6 * 3 && counts.values().all(|count| *count >= 20), "{counts:?}");
}

#[test]
fn an_unacknowledged_element_is_not_lost_while_a_node_has_it() {
    let check = |first_final: &[i64], linearizable| {
        let add =
            |value: i64, ret| (value as u64, 0, 5, Op::Add { key: Value::Nil, value: value.into() }, ret);
        let read = |at: u64, all: &[i64]| {
            let op = Op::Read { key: Value::Nil, mode: Default::default() };
            (at, at, at + 5, op, Some(Ret::Value(all.iter().copied().map(Value::Int).collect())))
        };
        let rows =
            [add(1, Some(Ret::Done)), add(2, None), read(10, &[1, 2]), read(20, first_final), read(30, &[1])];
        let mut events: Vec<Event> = super::tests::history(&rows).events.iter().collect();
        events
            .iter_mut()
            .filter(|event| event.time >= 20)
            .for_each(|event| event.meta.phase = Some("final".into()));
        super::tests::check(&set_full(linearizable), &History::new(Header::new("", 0, "", vec![]), events)).1
    };
    assert_eq!(check(&[1, 2], false), [""; 0]);
    assert_eq!(check(&[1, 2], true), ["stale"]);
    assert_eq!(check(&[1], false), ["lost"]);
}
