//! `durability` and `own-writes` against a search through all orders, and on textbook histories. `tests/matrix`
//! checks them on the histories of a store, with rows, accounts and lagging reads.

use super::*;
use crate::{
    Event, Header, Kind, Meta, Process,
    Validity::{self, Invalid, Unknown, Valid},
    jsonl,
    properties::{Ending, Waited, own_writes},
    transactions::{Options, rw_register},
};
use rand::{RngExt, SeedableRng, seq::IndexedRandom};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;

type State = BTreeMap<Key, Value>;

#[derive(Clone, Debug)]
struct Txn {
    mops: Vec<Mop>,
    results: Vec<Value>,
    outcome: Kind,
    span: (u64, u64),
}

fn apply(state: &mut State, mops: &[Mop]) -> Vec<Value> {
    let mut results = Vec::new();
    for mop in mops {
        let held = state.entry(mop.key().clone()).or_default();
        match (mop, held.clone()) {
            (Mop::Read { .. }, old) => results.push(old),
            (Mop::Write { value, .. }, _) => *held = value.clone(),
            (Mop::Append { value, .. }, Value::List(old)) => {
                *held = old.iter().chain([value]).cloned().collect()
            }
            (Mop::Append { value, .. }, _) => *held = vec![value.clone()].into(),
        }
    }
    results
}

/// Five transactions that commit in any order, and the final read. A lossy store drops some commits.
fn execution(rng: &mut ChaCha8Rng, has_lists: bool, is_lossy: bool) -> Vec<Txn> {
    let (mut state, mut all) = (State::new(), Vec::new());
    for id in 0..5 {
        let mops = Vec::from_iter((1..=rng.random_range(1..=3_i64)).map(|at| {
            let (key, value) = (Key::Int(rng.random_range(0..2)), Value::Int(3 * id + at));
            match (rng.random_bool(0.4), has_lists) {
                (true, _) => Mop::Read { key },
                (false, true) => Mop::Append { key, value },
                (false, false) => Mop::Write { key, value },
            }
        }));
        let (outcome, kept) =
            [(Kind::Fail, 0.0), (Kind::Info, 0.5), (Kind::Ok, if is_lossy { 0.6 } else { 1.0 })]
                [rng.random_range(0..7).min(2)];
        let mut next = state.clone();
        let results = apply(&mut next, &mops);
        if rng.random_bool(kept) {
            state = next;
        }
        let call = 10 * id as u64 + [0, 0, 0, 25].choose(rng).unwrap();
        all.push(Txn { mops, results, outcome, span: (call, call + rng.random_range(1..20)) });
    }
    let mops = Vec::from_iter((0..2).map(|key| Mop::Read { key: Key::Int(key) }));
    all.push(Txn { results: apply(&mut state, &mops), mops, outcome: Kind::Ok, span: (100, 101) });
    all
}

/// Whether some serial order gives all results, with the final read last.
fn has_order(state: &State, left: &[&Txn], last: &Txn, is_strict: bool) -> bool {
    let required = || left.iter().filter(|it| it.outcome == Kind::Ok);
    required().count() == 0 && apply(&mut state.clone(), &last.mops) == last.results
        || (0..left.len()).any(|at| {
            let (mut state, mut rest) = (state.clone(), left.to_vec());
            let next = rest.remove(at);
            let is_early = is_strict && required().any(|it| it.span.1 < next.span.0);
            let fits = apply(&mut state, &next.mops) == next.results || next.outcome == Kind::Info;
            next.outcome != Kind::Fail && !is_early && fits && has_order(&state, &rest, last, is_strict)
        })
}

fn history(all: &[Txn]) -> History {
    let mut events = Vec::new();
    for (id, txn) in all.iter().enumerate() {
        for (time, kind) in [(txn.span.0, Kind::Invoke), (txn.span.1, txn.outcome)] {
            let (op, process) = (Op::Txn { mops: txn.mops[..].into() }, Process::Client(id as u64));
            let ret = (kind == Kind::Ok).then(|| Ret::Txn(txn.results[..].into()));
            let meta = Meta { phase: (id + 1 == all.len()).then(|| "final".into()), ..Meta::default() };
            events.push(Event { index: 0, time, process, kind, op, ret, meta });
        }
    }
    events.sort_by_key(|event| event.time);
    History::new(Header::new("", 0, "", vec![]), (0..).zip(events).map(|(index, it)| Event { index, ..it }))
}

fn validity<C: Checker>(checker: fn(ConsistencyModel) -> C, model: &str, history: &History) -> Validity {
    checker(model.parse().unwrap()).check(history, &Budget::unlimited()).validity
}

#[test]
fn only_a_history_without_a_legal_order_has_a_loss() {
    // For registers and for lists: the histories without a serial order, and those among them with a loss.
    let mut counts = [(0, 0); 2];
    for seed in 0..3000 {
        let all = execution(&mut ChaCha8Rng::seed_from_u64(seed), seed % 2 == 1, seed % 3 > 0);
        let (history, (last, rest)) = (history(&all), all.split_last().unwrap());
        let [is_serial, is_strict] =
            [false, true].map(|it| has_order(&State::new(), &Vec::from_iter(rest), last, it));
        for model in ["read-uncommitted", "serializable", "strict-serializable"] {
            let found = validity(durability, model, &history);
            assert!(found == Valid || !is_strict, "seed {seed}, {model}: {all:?}");
            assert!(found != Invalid || !is_serial || model == "strict-serializable", "seed {seed}: {all:?}");
            assert_eq!(validity(own_writes, model, &history), Valid, "seed {seed}");
            let writes = AcknowledgedWrites::of(
                history.paired().unwrap(),
                model.parse().unwrap(),
                &Budget::unlimited(),
            );
            let (read, response) =
                (Op::Txn { mops: last.mops[..].into() }, Ret::Txn(last.results[..].into()));
            let writes = writes.unwrap();
            let is_awaited =
                writes.are_missing_from(&read, &response) || writes.contradict_final_state(&history);
            // Under a strict claim, reads that contradict each other count only once they have been repeated.
            let needs_repetition = is_awaited && model == "strict-serializable" && !is_serial;
            assert_eq!(is_awaited, found != Valid || needs_repetition, "seed {seed}, {model}");
        }
        if seed % 2 == 0 {
            let own = validity(|model| rw_register(Options::new(model)), "serializable", &history);
            let is_found = [own, validity(durability, "serializable", &history)].contains(&Invalid);
            assert_eq!(is_found, !is_serial, "seed {seed}: {all:?}");
        }
        let count = &mut counts[seed as usize % 2];
        count.0 += u32::from(!is_serial);
        count.1 += u32::from(validity(durability, "serializable", &history) == Invalid);
    }
    let [registers, lists] = counts;
    assert!(lists.0 > 500 && lists.0 == lists.1 && 4 * registers.1 > 3 * registers.0, "{counts:?}");
}

/// One operation after another, each as `OUTCOME NODE PHASE FIELDS`.
fn written(lines: &[&str]) -> History {
    let mut text = "{'format':'tribunal-history','version':1}\n".to_owned();
    for (process, line) in lines.iter().enumerate() {
        let [outcome, node, phase, fields] = Vec::from_iter(line.splitn(4, ' '))[..] else {
            panic!("{line}")
        };
        for (at, kind) in [(2 * process, "invoke"), (2 * process + 1, outcome)] {
            let fields = if kind == "ok" { fields } else { fields.split(", ").next().unwrap() };
            text += &format!(
                "{{'index':{at},'time':{at},'process':{process},'type':'{kind}','node':'{node}','phase':'{phase}',{fields}}}\n"
            );
        }
    }
    jsonl::read(text.replace('\'', "\"").as_bytes()).unwrap()
}

#[test]
fn an_older_value_in_a_register_is_a_loss_if_the_model_orders_the_writes() {
    let (first, last) =
        ("ok n1 load 'f':'txn','value':[['w',0,1]]", "ok n1 final 'f':'txn','value':[['r',0,1]]");
    for (second, expected) in [
        ("ok n1 load 'f':'txn','value':[['r',0,1],['w',0,2]]", [Unknown, Invalid, Invalid]),
        ("ok n1 load 'f':'txn','value':[['w',0,2]]", [Unknown, Unknown, Invalid]),
        ("ok n2 load 'f':'txn','value':[['w',0,2]]", [Valid, Valid, Invalid]),
        ("info n1 load 'f':'txn','value':[['w',0,2]]", [Valid; 3]),
    ] {
        let hiding =
            ["ok n1 settle 'f':'txn','value':[['w',0,3]]", "ok n1 final 'f':'txn','value':[['r',0,3]]"];
        for history in [&[][..], &hiding].map(|rest| written(&[&[first, second, last], rest].concat())) {
            let models = ["read-uncommitted", "serializable", "strong-read-committed"];
            assert_eq!(models.map(|model| validity(durability, model, &history)), expected, "{second}");
        }
    }
}

#[test]
fn final_reads_that_are_legal_alone_may_be_wrong_together() {
    // Each case has two writers at different nodes, and the final reads. Then come the verdicts under read uncommitted
    // and serializable if the reads were stable, and under serializable if they were taken once.
    let (torn, whole) = ("n1 ['r',0,1];n1 ['r',1,4]", "n1 ['r',0,1];n1 ['r',1,2]");
    for (first, second, reads, expected) in [
        ("['w',0,1],['w',1,2]", "ok ['w',0,3],['w',1,4]", torn, [Invalid, Invalid, Unknown]),
        ("['w',0,1],['w',1,2]", "ok ['w',0,3],['w',1,4]", whole, [Valid; 3]),
        ("['w',0,1],['w',1,2]", "info ['w',0,3],['w',1,4]", torn, [Valid, Invalid, Valid]),
        ("['r',1,null],['w',0,1]", "ok ['w',0,3],['w',1,4]", torn, [Valid, Invalid, Unknown]),
        ("['w',0,1]", "ok ['w',0,2]", "n1 ['r',0,1];n2 ['r',0,2]", [Invalid, Invalid, Unknown]),
        ("['w',0,1]", "info ['w',0,2]", "n1 ['r',0,1];n2 ['r',0,2]", [Valid, Invalid, Valid]),
        (
            "['append',0,1]",
            "ok ['append',0,2]",
            "n1 ['r',0,[1,2]];n2 ['r',0,[2,1]]",
            [Invalid, Invalid, Unknown],
        ),
        (
            "['append',0,1],['append',0,2]",
            "fail ['append',0,3]",
            "n1 ['r',0,[2,1]]",
            [Invalid, Invalid, Unknown],
        ),
        (
            "['append',0,1]",
            "info ['append',0,2],['append',1,3]",
            "n1 ['r',0,[1]];n1 ['r',1,[3]]",
            [Valid, Invalid, Valid],
        ),
    ] {
        let line = |how: String, mops: &str| format!("{how} 'f':'txn','value':[{mops}]");
        let (outcome, mops) = second.split_once(' ').unwrap();
        let writes = [line("ok n1 warm-up".into(), first), line(format!("{outcome} n2 load"), mops)];
        let round =
            Vec::from_iter(reads.split(';').map(|it| line(format!("ok {} final", &it[..2]), &it[3..])));
        let [once, twice] = [1, 2].map(|rounds| {
            let lines = writes.iter().chain(round.iter().cycle().take(rounds * round.len()));
            let mut events =
                Vec::from_iter(written(&Vec::from_iter(lines.map(String::as_str))).events.iter());
            let (op, index) =
                (Ending::Stable(Waited::new(false, 9, 9)).event().unwrap(), events.len() as u64);
            let (process, kind) = (Process::Observer, Kind::Info);
            events.push(Event { index, time: index, process, kind, op, ret: None, meta: Meta::default() });
            History::new(Header::new("", 0, "", vec![]), events)
        });
        let cases = [("read-uncommitted", &twice), ("serializable", &twice), ("serializable", &once)];
        assert_eq!(
            cases.map(|(model, it)| validity(durability, model, it)),
            expected,
            "{first}, {second}: {reads}"
        );
    }
}

#[test]
fn another_anomaly_does_not_hide_a_torn_transaction() {
    let write_skew = ["['r',2,null],['w',3,1]", "['r',3,null],['w',2,1]"];
    let intermediate_read = ["['w',2,1],['w',2,2]", "['r',2,1]"];
    for other in [write_skew, intermediate_read] {
        for (end, expected) in [("['r',0,1],['r',1,4]", Invalid), ("['r',0,1],['r',1,2]", Valid)] {
            let lines = [
                ("n1 load", other[0]),
                ("n1 load", other[1]),
                ("n1 load", "['w',0,1],['w',1,2]"),
                ("n2 load", "['w',0,3],['w',1,4]"),
                ("n1 final", end),
            ];
            let lines = lines.map(|(how, mops)| format!("ok {how} 'f':'txn','value':[{mops}]"));
            let history = written(&lines.each_ref().map(String::as_str));
            assert_eq!(validity(|model| rw_register(Options::new(model)), "serializable", &history), Invalid);
            assert_eq!(validity(durability, "serializable", &history), expected, "{other:?}, {end}");
        }
    }
}

#[test]
fn a_final_state_that_read_committed_can_leave_is_named_after_its_anomaly() {
    for (first, name) in
        [("['r',1,null],['w',0,1]", "G-single"), ("['w',1,2],['w',0,1]", "wrong-final-state")]
    {
        let history = written(&[
            &format!("ok n1 load 'f':'txn','value':[{first}]"),
            "ok n2 load 'f':'txn','value':[['w',0,3],['w',1,4]]",
            "ok n1 final 'f':'txn','value':[['r',0,1]]",
            "ok n1 final 'f':'txn','value':[['r',1,4]]",
        ]);
        let verdict = durability("serializable".parse().unwrap()).check(&history, &Budget::unlimited());
        assert!(verdict.anomalies[0].name.starts_with(name), "{verdict:?}");
    }
}

#[test]
fn a_missing_append_is_lost_only_if_the_final_state_was_seen() {
    let read = |how: &str, list: &str| format!("{how} 'f':'txn','value':[['r',0,{list}]]");
    let lacking = read("ok n1 final", "[]");
    for (phase, reads, expected) in [
        ("warm-up", [&lacking, &read("ok n2 final", "null")], Invalid),
        ("warm-up", [&lacking, &read("ok n1 final", "[1]")], Valid),
        ("warm-up", [&lacking, &read("info n2 final", "null")], Unknown),
        ("warm-up", [&lacking, &read("ok n2 final", "[1]")], Unknown),
        ("load", [&lacking, &read("ok n2 final", "[1]")], Invalid),
        ("load", [&read("ok n1 load", "[]"); 2], Valid),
    ] {
        let history =
            written(&[&format!("ok n1 {phase} 'f':'txn','value':[['append',0,1]]"), reads[0], reads[1]]);
        assert_eq!(validity(durability, "read-committed", &history), expected, "{reads:?}");
    }
}

#[test]
fn a_row_is_lost_unless_a_delete_explains_its_absence() {
    let (write, row) = ("n1 load 'f':'predicate-write','key':0,'value'", "[[[1,0,0,[1]]]]");
    let of = |outcome: &str, statements: &str, end: &str| {
        let history = written(&[
            &format!("ok {write}:[['insert','a',1,0,0]], 'ret':[[]]"),
            &format!("{outcome} {write}:[{statements}], 'ret':{row}"),
            &format!(
                "ok n1 final 'f':'predicate-read','key':0,'value':[['select','a',['k',0,9]]], 'ret':{end}"
            ),
        ]);
        validity(durability, "read-committed", &history)
    };
    let outcomes = |end| ["ok", "info", "fail"].map(|outcome| of(outcome, "['delete','a',['k',1,1],2]", end));
    assert_eq!([outcomes("[[]]"), outcomes(row)], [[Valid, Valid, Invalid], [Invalid, Valid, Valid]]);
    let moved = "['update','a',['k',1,1],3,1],['delete','a',['sk',1,1],2]";
    let deletes = ["['delete','b',['k',1,1],2]", "['delete','a',['sk',1,1],2]", moved];
    assert_eq!(deletes.map(|delete| of("info", delete, "[[]]")), [Invalid, Invalid, Valid]);
}

#[test]
fn a_missed_own_write_is_told_from_an_unrepeatable_read() {
    let rows = |first: &str, results: &str| {
        format!(
            "'f':'predicate-write','key':0,'value':[{first},['select','a',['sk',0,0]]], 'ret':[{results}]"
        )
    };
    let txn = |mops: &str| format!("'f':'txn','value':[{mops}]");
    for (fields, expected) in [
        (txn("['r',0,null],['r',0,9]"), [Valid; 2]),
        (txn("['w',0,1],['r',0,null]"), [Invalid; 2]),
        (txn("['w',0,1],['r',0,9]"), [Valid, Invalid]),
        (txn("['append',1,1],['r',1,[2,1,3]]"), [Valid; 2]),
        (txn("['append',1,1],['r',1,[2]]"), [Invalid; 2]),
        (rows("['insert','a',1,0,0]", "[],[]"), [Invalid; 2]),
        (rows("['insert','a',1,1,0]", "[],[]"), [Valid; 2]),
        (rows("['lock','a',['k',1,1]]", "[[1,0,0,[1]]],[]"), [Valid; 2]),
        (rows("['delete','a',['k',1,1],2]", "[[1,0,0,[1]]],[[1,0,0,[1]]]"), [Invalid; 2]),
    ] {
        let history =
            written(&[&format!("info n1 load {}", txn("['w',0,9]")), &format!("ok n1 load {fields}")]);
        let found = ["read-uncommitted", "read-committed"].map(|model| validity(own_writes, model, &history));
        assert_eq!(found, expected, "{fields}");
    }
}

#[test]
fn half_of_an_unanswered_transaction_is_read_again_under_a_strict_claim_too() {
    for (first, is_torn) in [("[]", true), ("[1]", false)] {
        let history = written(&[
            "info n1 load 'f':'txn','value':[['append',0,1],['append',1,2]]",
            &format!("ok n1 final 'f':'txn','value':[['r',0,{first}]]"),
            "ok n1 final 'f':'txn','value':[['r',1,[2]]]",
        ]);
        let model = ConsistencyModel::strict_serializable();
        let writes = AcknowledgedWrites::of(history.paired().unwrap(), model, &Budget::unlimited()).unwrap();
        assert_eq!(writes.contradict_final_state(&history), is_torn);
        assert_eq!(validity(durability, model.name(), &history), Valid);
    }
}
