//! Judges that decide the same never contradict each other.
//!
//! ```text
//! rw-register, strict serializable             linearizable, model multi-register
//! rw-register, single operations               linearizable, model register; strong-session-serializable: sequential
//! list-append, single operations               linearizable, model kv
//! ```
//!
//! On small histories of correct systems and of broken ones, with answers that were tampered with.
//! A judge may not know; where it does, it says what the other one says.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use crate::simulator::{Isolation, Recorded, Simulator, Step, history};
use checkers::{
    Budget, Checker, Event, History, Kind, ModelName, Mop, Op, ReadMode, Ret, SequentialOptions, Validity,
    Value, Verdict, linearizable, sequential,
    transactions::{Datatype, Options, list_append, rw_register},
};
use proptest::prelude::*;

fn histories(mops: usize) -> impl Strategy<Value = Vec<Recorded>> {
    let isolation = prop_oneof![
        Just(Isolation::StrictSerializable),
        Just(Isolation::OldSnapshots),
        Just(Isolation::LostUpdates),
        Just(Isolation::ReadCommitted),
    ];
    let spoil = prop::collection::vec((0usize..12, 0u8..3), 0..3);
    (any::<u64>(), isolation, 2usize..6, 1usize..4, spoil).prop_map(
        move |(seed, isolation, processes, keys, spoil)| {
            let simulator = Simulator {
                seed,
                isolation,
                processes,
                keys,
                mops,
                transactions: 12,
                info: 60,
                fail: 60,
                ..Simulator::default()
            };
            let mut all = simulator.run();
            for (txn, how) in spoil {
                for step in &mut all[txn].steps {
                    match (step, how) {
                        (Step::Read(_, found), 0) => drop(found.pop()),
                        (Step::Read(_, found), 1) => found.reverse(),
                        (Step::Read(_, found), _) => found.truncate(1),
                        _ => {}
                    }
                }
            }
            all
        },
    )
}

/// Transactions of one operation as that operation.
fn single(history: &History) -> History {
    let events = history.events.iter().map(|event| {
        let Op::Txn { mops } = &event.op else { return event };
        let op = match &mops[0] {
            Mop::Read { key } => Op::Read { key: key.clone(), mode: ReadMode::Default },
            Mop::Write { key, value } => Op::Write { key: key.clone(), value: value.clone() },
            Mop::Append { key, value } => Op::Append { key: key.clone(), value: value.clone() },
        };
        let ret = match &event.ret {
            // A list without appends is no list yet.
            Some(Ret::Txn(found)) if found.first() == Some(&Value::List([].into())) => {
                Some(Ret::Value(Value::Nil))
            }
            Some(Ret::Txn(found)) if !found.is_empty() => Some(Ret::Value(found[0].clone())),
            _ => (event.kind == Kind::Ok).then_some(Ret::Done),
        };
        Event { op, ret, ..event }
    });
    History::new(history.header.clone(), events)
}

/// By pair, how many histories both found valid, and how many invalid.
static AGREED: [[AtomicUsize; 2]; 4] = [const { [const { AtomicUsize::new(0) }; 2] }; 4];

fn agree(pair: usize, one: &Verdict, other: &Verdict) -> Result<(), TestCaseError> {
    let known = |verdict: &Verdict| verdict.validity != Validity::Unknown;
    if known(one) && known(other) {
        AGREED[pair][usize::from(one.validity == Validity::Invalid)].fetch_add(1, Relaxed);
    }
    prop_assert!(!known(one) || !known(other) || one.validity == other.validity, "{one:#?}\n{other:#?}");
    Ok(())
}

#[test]
fn judges_of_the_same_agree() {
    transactions_over_registers();
    single_operations();
    for (pair, counts) in AGREED.iter().enumerate() {
        assert!(counts.iter().all(|count| count.load(Relaxed) > 30), "pair {pair}: {counts:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    fn transactions_over_registers(recorded in histories(3)) {
        let history = history(Datatype::RwRegister, &recorded);
        let transactions = rw_register(Options::default()).check(&history, &Budget::unlimited());
        let searched = linearizable(ModelName::MultiRegister).check(&history, &Budget::unlimited());
        agree(0, &transactions, &searched)?;
    }

    fn single_operations(recorded in histories(1)) {
        let judged = |datatype| single(&history(datatype, &recorded));
        let registers = judged(Datatype::RwRegister);
        let strict = rw_register(Options::default()).check(&registers, &Budget::unlimited());
        agree(1, &strict, &linearizable(ModelName::Register).check(&registers, &Budget::unlimited()))?;
        let by_session = Options::new("strong-session-serializable".parse().unwrap());
        let in_order = rw_register(by_session).check(&registers, &Budget::unlimited());
        agree(2, &in_order, &sequential(SequentialOptions::default()).check(&registers, &Budget::unlimited()))?;
        let lists = judged(Datatype::ListAppend);
        let appended = list_append(Options::default()).check(&lists, &Budget::unlimited());
        agree(3, &appended, &linearizable(ModelName::Kv).check(&lists, &Budget::unlimited()))?;
    }
}
