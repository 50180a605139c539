//! Tests the checkers of transactions against brute force, on small histories.
//!
//! ```text
//! serializable            some order explains every read
//! snapshot-isolation      some order of starts and commits does; of two that overlap and write the same key one aborts
//! strict-…, strong-…      … that agrees with real time
//! ```
//!
//! Verdicts must agree where all that was appended is read at last. Elsewhere, and for registers,
//! no valid history may be found invalid.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use crate::simulator::{Isolation, Recorded, Simulator, Step, load};
use checkers::{
    Budget, Validity,
    transactions::{Datatype, Options, TxnOutcome, list_append, rw_register},
};
use proptest::prelude::*;

type State = BTreeMap<i64, Vec<i64>>;

/// Does the transaction read what it read, from this state? Then what it appends.
fn replay(txn: &Recorded, state: &State, datatype: Datatype) -> Option<State> {
    let mut own = state.clone();
    for step in &txn.steps {
        match step {
            Step::Write(key, value) => own.entry(*key).or_default().push(*value),
            Step::Read(key, found) if txn.outcome == TxnOutcome::Ok => {
                let there = own.get(key).map_or(&[][..], |list| list);
                let same = match datatype {
                    Datatype::ListAppend => there == found,
                    Datatype::RwRegister => there.last() == found.last(),
                };
                if !same {
                    return None;
                }
            }
            Step::Read(..) => {}
        }
    }
    Some(own)
}

/// Which order in time a model keeps.
#[derive(Clone, Copy)]
enum Time {
    None,
    OfProcesses,
    Real,
}

fn before(a: &Recorded, b: &Recorded, time: Time) -> bool {
    let real = a.outcome == TxnOutcome::Ok && a.ret < b.call;
    match time {
        Time::None => false,
        Time::OfProcesses => real && a.process == b.process,
        Time::Real => real,
    }
}

fn serial(txns: &[&Recorded], done: &mut Vec<bool>, state: &State, time: Time, datatype: Datatype) -> bool {
    if done.iter().all(|done| *done) {
        return true;
    }
    (0..txns.len()).any(|i| {
        let blocked = |j: usize| !done[j] && before(txns[j], txns[i], time);
        if done[i] || (0..txns.len()).any(blocked) {
            return false;
        }
        let Some(next) = replay(txns[i], state, datatype) else { return false };
        done[i] = true;
        let found = serial(txns, done, &next, time, datatype);
        done[i] = false;
        found
    })
}

/// 0 not started, 1 running, 2 committed.
fn snapshots(
    txns: &[&Recorded],
    phase: &mut Vec<u8>,
    state: &State,
    versions: &mut Vec<BTreeMap<i64, usize>>,
    time: Time,
    datatype: Datatype,
) -> bool {
    if phase.iter().all(|phase| *phase == 2) {
        return true;
    }
    for i in 0..txns.len() {
        let writes: Vec<(i64, i64)> = txns[i]
            .steps
            .iter()
            .filter_map(|step| if let Step::Write(key, value) = step { Some((*key, *value)) } else { None })
            .collect();
        match phase[i] {
            0 => {
                let blocked = |j: usize| phase[j] != 2 && before(txns[j], txns[i], time);
                if (0..txns.len()).any(blocked) || replay(txns[i], state, datatype).is_none() {
                    continue;
                }
                versions[i] =
                    writes.iter().map(|(key, _)| (*key, state.get(key).map_or(0, Vec::len))).collect();
                phase[i] = 1;
                if snapshots(txns, phase, state, versions, time, datatype) {
                    return true;
                }
                phase[i] = 0;
            }
            1 => {
                let newer = |(key, _): &(i64, i64)| state.get(key).map_or(0, Vec::len) != versions[i][key];
                if writes.iter().any(newer) {
                    continue;
                }
                let mut next = state.clone();
                writes.iter().for_each(|(key, value)| next.entry(*key).or_default().push(*value));
                phase[i] = 2;
                if snapshots(txns, phase, &next, versions, time, datatype) {
                    return true;
                }
                phase[i] = 1;
            }
            _ => {}
        }
    }
    false
}

/// Some way to spoil a read.
#[derive(Clone, Debug)]
struct Spoil {
    txn: usize,
    step: usize,
    how: u8,
}

fn histories() -> impl Strategy<Value = Vec<Recorded>> {
    let isolation = prop_oneof![
        Just(Isolation::StrictSerializable),
        Just(Isolation::Snapshot),
        Just(Isolation::OldSnapshots),
        Just(Isolation::LostUpdates),
        Just(Isolation::ReadCommitted),
    ];
    let spoil = (0usize..5, 0usize..4, 0u8..4).prop_map(|(txn, step, how)| Spoil { txn, step, how });
    (any::<u64>(), isolation, 2usize..5, 1usize..4, prop::collection::vec(spoil, 0..2), any::<bool>())
        .prop_map(|(seed, isolation, processes, keys, spoil, last)| {
            let simulator = Simulator {
                seed,
                isolation,
                processes,
                keys,
                transactions: 4,
                mops: 3,
                info: 60,
                fail: 60,
                ..Simulator::default()
            };
            let mut all = simulator.run();
            for Spoil { txn, step, how } in spoil {
                let steps = &mut all[txn % 4].steps;
                let step = step % steps.len();
                let Step::Read(_, found) = &mut steps[step] else { continue };
                match how {
                    0 => drop(found.pop()),
                    1 => found.reverse(),
                    2 => found.clear(),
                    _ => found.extend(found.last().map(|last| last + 1)),
                }
            }
            if last {
                read_all(&mut all);
            }
            all
        })
}

/// Who reads every key at last.
const LAST: u64 = 1000;

/// Reads every key at last: the longest list that was read, and what was never read behind it. So
/// the order is known.
fn read_all(all: &mut Vec<Recorded>) {
    let mut last: State = State::new();
    for txn in all.iter() {
        for step in &txn.steps {
            match step {
                Step::Read(key, found) if txn.outcome == TxnOutcome::Ok => {
                    let list = last.entry(*key).or_default();
                    if found.len() > list.len() {
                        list.clone_from(found);
                    }
                }
                Step::Read(key, _) | Step::Write(key, _) => drop(last.entry(*key).or_default()),
            }
        }
    }
    for txn in all.iter().filter(|txn| txn.outcome == TxnOutcome::Ok) {
        for step in &txn.steps {
            if let Step::Write(key, value) = step
                && !last[key].contains(value)
            {
                last.entry(*key).or_default().push(*value);
            }
        }
    }
    let time = all.iter().map(|txn| txn.ret).max().unwrap_or(0) + 1;
    let steps = last.into_iter().map(|(key, list)| Step::Read(key, list)).collect();
    all.push(Recorded { process: LAST, call: time, ret: time + 1, outcome: TxnOutcome::Ok, steps });
}

/// So many histories were possible and impossible, by model.
static SEEN: [[AtomicUsize; 2]; 6] = [const { [const { AtomicUsize::new(0) }; 2] }; 6];

/// Where all is read at last, the order of the versions is known, and so both must agree (Adya for
/// serializability; Cerone and Gotsman, PODC 2016, theorem 9, for snapshots).
#[test]
fn verdicts_are_those_of_brute_force() {
    agrees();
    for (model, [impossible, possible]) in SEEN.iter().enumerate() {
        let (impossible, possible) = (impossible.load(Relaxed), possible.load(Relaxed));
        assert!(
            impossible > 250 && possible > 250,
            "model {model}: {impossible} impossible, {possible} possible"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(6000))]

    fn agrees(all in histories()) {
        let was_read = |value: &(i64, i64)| all.iter().filter(|txn| txn.outcome == TxnOutcome::Ok).any(|txn| {
            txn.steps.iter().any(|step| matches!(step, Step::Read(key, found) if *key == value.0 && found.contains(&value.1)))
        });
        // An unknown one happened if something of it was read; otherwise it changes nothing.
        let happened = |txn: &&Recorded| match txn.outcome {
            TxnOutcome::Ok => true,
            TxnOutcome::Fail => false,
            TxnOutcome::Info => txn.steps.iter().any(|step| match step {
                Step::Write(key, value) => was_read(&(*key, *value)),
                Step::Read(..) => false,
            }),
        };
        let txns: Vec<&Recorded> = all.iter().filter(happened).collect();
        // Of an unknown one all must have been read for the order to be known.
        let known = |si: bool| txns.iter().all(|txn| txn.steps.iter().all(|step| match step {
            Step::Write(key, value) => match si {
                false => txn.outcome == TxnOutcome::Ok || was_read(&(*key, *value)),
                true => all.last().is_some_and(|last| last.process == LAST) && was_read(&(*key, *value)),
            },
            Step::Read(..) => true,
        }));
        let [lists, values] = [Datatype::ListAppend, Datatype::RwRegister].map(|datatype| load(datatype, &all));
        for (i, (model, time, si)) in [
            ("serializable", Time::None, false),
            ("strong-session-serializable", Time::OfProcesses, false),
            ("strict-serializable", Time::Real, false),
            ("snapshot-isolation", Time::None, true),
            ("strong-session-snapshot-isolation", Time::OfProcesses, true),
            ("strong-snapshot-isolation", Time::Real, true),
        ].into_iter().enumerate() {
            let options = Options::new(model.parse().unwrap());
            let possible = |datatype| {
                let n = txns.len();
                if si {
                    let mut versions = vec![BTreeMap::new(); n];
                    snapshots(&txns, &mut vec![0; n], &State::new(), &mut versions, time, datatype)
                } else {
                    serial(&txns, &mut vec![false; n], &State::new(), time, datatype)
                }
            };
            let verdict = rw_register(options).judge(&values, &Budget::unlimited());
            let (invalid, possible_values) = (verdict.validity == Validity::Invalid, possible(Datatype::RwRegister));
            prop_assert!(!(possible_values && invalid), "wrongly accused of not being {model}: {verdict:#?}");
            prop_assert!(possible_values || invalid, "{model}: nothing found in the registers of {all:#?}");
            let verdict = list_append(options).judge(&lists, &Budget::unlimited());
            let (invalid, possible) = (verdict.validity == Validity::Invalid, possible(Datatype::ListAppend));
            prop_assert!(!(possible && invalid), "wrongly accused of not being {model}: {verdict:#?}");
            if known(si) {
                SEEN[i][usize::from(possible)].fetch_add(1, Relaxed);
                prop_assert!(possible || invalid, "{model}: nothing found in {all:#?}");
            }
        }
    }
}
