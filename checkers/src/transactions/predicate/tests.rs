//! Textbook histories, and random ones against a search through all serial orders.

use super::*;
use crate::{Event, Header, Kind as EventKind, Meta, Op, Process, Ret};
use rand::{RngExt, SeedableRng, seq::IndexedRandom};
use rand_chacha::ChaCha8Rng;
use serde_json::Value as Json;

#[derive(Clone, Debug)]
struct Sent {
    statements: Vec<Statement>,
    results: Json,
    outcome: EventKind,
    span: (u64, u64),
}

fn history(all: &[Sent]) -> History {
    let mut events = Vec::new();
    for (process, sent) in (0..).zip(all) {
        for (time, kind) in [(sent.span.0, EventKind::Invoke), (sent.span.1, sent.outcome)] {
            let (op, process) = (Statement::operation(7.into(), &sent.statements), Process::Client(process));
            let ret = (kind == EventKind::Ok).then(|| Ret::Custom(sent.results.clone()));
            events.push(Event { index: 0, time, process, kind, op, ret, meta: Meta::default() });
        }
    }
    events.sort_by_key(|event| event.time);
    History::new(Header::new("", 0, "", vec![]), (0..).zip(events).map(|(index, it)| Event { index, ..it }))
}

fn verdict_of(all: &[Sent], model: &str) -> Verdict {
    Predicates(model.parse().unwrap()).check(&history(all), &Budget::unlimited())
}

/// Concurrent transactions after one that inserts and reads row 1. Each is `STATEMENTS => RESULTS`, `fail` or `info`.
fn written(lines: &[&str]) -> Vec<Sent> {
    let list = |text: &str| serde_json::from_str::<Json>(&format!("[{}]", text.replace('\'', "\"")));
    let first = "['insert','a',1,0,0], ['select','a',['k',1,1]] => [], [[1,0,0,[1]]]";
    let sent = |line: &&str| {
        let (statements, results) = line.split_once(" => ").unwrap();
        let op = Op::Custom { f: WRITE.into(), key: None, value: list(statements).unwrap() };
        Sent {
            statements: Statement::all_of(&op).unwrap(),
            results: list(results).unwrap_or_default(),
            outcome: serde_json::from_value(results.into()).unwrap_or(EventKind::Ok),
            span: (0, 1),
        }
    };
    [first].iter().chain(lines).map(sent).collect()
}

#[test]
fn each_anomaly_violates_the_models_that_forbid_it_and_no_weaker_one() {
    let (insert, delete) = ("['insert','a',2,1,1] => []", "['delete','a',['k',1,1],2] => [[1,0,0,[1]]]");
    let cases: [(&[&str], &str, &str, &[&str]); 9] = [
        (
            &[
                "['select','a',['sk',1,1]], ['insert','b',2,1,1] => [], []",
                "['delete','b',['sk',1,1],3], ['insert','a',4,1,1] => [], []",
            ],
            "G2",
            "serializable",
            &["snapshot-isolation", "repeatable-read"],
        ),
        (
            &[
                "['insert','a',2,1,1], ['insert','b',3,1,1] => [], []",
                "['select','a',['sk',1,1]], ['select','b',['u',1,1]] => [], [[3,1,1,[3]]]",
            ],
            "G-single-predicate",
            "consistent-view",
            &["repeatable-read"],
        ),
        (
            &[insert, "['select','a',['sk',1,1]], ['lock','a',['sk',1,1]] => [], [[2,1,1,[2]]]"],
            "PMP",
            "snapshot-isolation",
            &["repeatable-read"],
        ),
        (
            &[delete, "['select','a',['sk',0,0]], ['update','a',['sk',0,0],3,null] => [[1,0,0,[1]]], []"],
            "PMP",
            "snapshot-isolation",
            &["read-committed"],
        ),
        (
            &["['insert','a',2,1,1], ['select','a',['sk',1,1]] => [], []"],
            "internal",
            "serializable",
            &["read-committed"],
        ),
        (
            &["['insert','a',2,1,1] => fail", "['select','a',['sk',1,1]] => [[2,1,1,[2]]]"],
            "G1a",
            "read-committed",
            &["read-uncommitted"],
        ),
        (
            &[delete, "['delete','a',['k',1,1],3] => [[1,0,0,[1]]]"],
            "incompatible-order",
            "read-committed",
            &[],
        ),
        (&["['select','a',['sk',1,1]] => [[1,0,0,[1]]]"], "wrong-row", "read-uncommitted", &[]),
        (
            &["['insert','a',2,1,0] => []", "['select','a',['u',0,0]] => [[1,0,0,[1]],[2,1,0,[2]]]"],
            "unique-violation",
            "read-uncommitted",
            &[],
        ),
    ];
    for (lines, name, violated, kept) in cases {
        let verdict = verdict_of(&written(lines), violated);
        let names = Vec::from_iter(verdict.anomalies.iter().map(|it| &*it.name));
        assert_eq!((verdict.validity, names), (Validity::Invalid, vec![name]), "{verdict:?}");
        for model in kept {
            assert_eq!(verdict_of(&written(lines), model).validity, Validity::Valid, "{name} {model}");
        }
    }
}

#[test]
fn an_absence_proves_nothing_if_a_delete_may_explain_it() {
    for (end, expected) in
        [("fail", Validity::Invalid), ("info", Validity::Valid), ("[[2,1,1,[2]]]", Validity::Valid)]
    {
        let all = written(&[
            "['insert','a',2,1,1], ['insert','b',3,1,1] => [], []",
            "['select','a',['sk',1,1]], ['select','b',['u',1,1]] => [], [[3,1,1,[3]]]",
            &format!("['delete','a',['sk',1,1],4] => {end}"),
        ]);
        assert_eq!(verdict_of(&all, "serializable").validity, expected, "{end}");
    }
}

#[test]
fn a_history_that_cannot_be_read_has_no_verdict() {
    for line in [
        "['insert','a',1,0,0] => []",
        "['select','a',['k',1,1]] => [1]",
        "['select','a',['k',1,1]] => [], []",
    ] {
        assert_eq!(verdict_of(&written(&[line]), "serializable").validity, Validity::Unknown, "{line}");
    }
}

#[test]
fn predicate_dependencies_count_against_the_budget() {
    let inserts = (2..100).map(|k| format!("['insert','a',{k},1,{k}] => []"));
    let lines = Vec::from_iter(inserts.chain(vec!["['select','a',['sk',1,1]] => []".to_owned(); 100]));
    let history = history(&written(&Vec::from_iter(lines.iter().map(String::as_str))));
    let within = |is_cancelled: bool, bytes| {
        let budget = Budget::new(std::sync::Arc::new(is_cancelled.into()), bytes);
        let verdict = Predicates("serializable".parse().unwrap()).check(&history, &budget);
        (verdict.validity, verdict.stats.get("edges").map(|edges| edges["predicate"] == 9800))
    };
    assert_eq!(within(false, 5_000_000), (Validity::Valid, Some(true)));
    assert_eq!(within(false, 500_000), (Validity::Unknown, Some(false)));
    assert_eq!(within(true, 5_000_000), (Validity::Unknown, None));
}

/// By `k`: the table, `sk`, `u` and the writes.
type State = BTreeMap<i64, (Table, i64, i64, Vec<i64>)>;

fn apply(state: &mut State, statement: Statement) -> Json {
    if let Statement::Insert(table, k, sk, u) = statement {
        state.insert(k, (table, sk, u, vec![k]));
        return json!([]);
    }
    let ((column, low, high), mut rows) = (statement.filter().unwrap(), Vec::new());
    state.retain(|k, (table, sk, u, writes)| {
        if *table != statement.table() || !(low..=high).contains(&[*k, *sk, *u][column as usize]) {
            return true;
        }
        if let Statement::Update(_, _, number, new) = statement {
            writes.push(number);
            *sk = new.unwrap_or(*sk);
        }
        rows.push(json!([k, sk, u, writes]));
        !matches!(statement, Statement::Delete(..))
    });
    rows.into()
}

fn has_serial_order(state: &State, left: &[&Sent]) -> bool {
    left.iter().all(|it| it.outcome != EventKind::Ok)
        || (0..left.len()).filter(|at| left[*at].outcome != EventKind::Fail).any(|at| {
            let (mut state, mut rest) = (state.clone(), left.to_vec());
            let next = rest.remove(at);
            let results: Json = next.statements.iter().map(|it| apply(&mut state, *it)).collect();
            (next.outcome == EventKind::Info || results == next.results) && has_serial_order(&state, &rest)
        })
}

fn draw(rng: &mut ChaCha8Rng, number: i64) -> Statement {
    let (table, sk) = (*[Table::A, Table::A, Table::B].choose(rng).unwrap(), rng.random_range(0..2));
    let low = rng.random_range(0..2);
    let filter =
        *[(Column::Sk, low, low), (Column::Sk, 0, 1), (Column::K, number / 3, number)].choose(rng).unwrap();
    match rng.random_range(0..8) {
        0..3 => Statement::Insert(table, number, sk, number),
        3 => Statement::Update(table, filter, number, rng.random_bool(0.8).then_some(sk)),
        4 => Statement::Delete(table, filter, number),
        _ => Statement::Select(table, filter),
    }
}

/// Six transactions that commit in turn, where the first committer wins. Each reads one snapshot, or one for
/// each statement. Also returns, for each statement, how many transactions its snapshot holds.
fn execution(rng: &mut ChaCha8Rng, has_one_snapshot: bool) -> (Vec<Sent>, Vec<Vec<usize>>) {
    let (mut states, mut all, mut snapshots) = (vec![State::new()], Vec::new(), Vec::new());
    for id in 0..6 {
        let statements = Vec::from_iter((0..rng.random_range(1..=3)).map(|at| draw(rng, 3 * id as i64 + at)));
        let (first, mut own, mut conflicts) = (rng.random_range(0..=id), BTreeMap::new(), false);
        let with_own = |state: &State, own: &BTreeMap<i64, Option<_>>| -> State {
            let others = state.clone().into_iter().filter(|(k, _)| !own.contains_key(k));
            others.chain(own.iter().filter_map(|(k, row)| Some((*k, row.clone()?)))).collect()
        };
        let (mut results, mut seen) = (Vec::new(), Vec::new());
        for statement in &statements {
            seen.push(if has_one_snapshot { first } else { rng.random_range(first..=id) });
            let before = with_own(&states[seen[seen.len() - 1]], &own);
            let mut after = before.clone();
            results.push(apply(&mut after, *statement));
            for k in before.keys().chain(after.keys()).filter(|k| before.get(k) != after.get(k)) {
                conflicts |=
                    own.insert(*k, after.get(k).cloned()).is_none() && states[id].get(k) != before.get(k);
            }
        }
        let commits = !conflicts && rng.random_bool(0.9);
        states.push(if commits { with_own(&states[id], &own) } else { states[id].clone() });
        let outcome = match commits {
            _ if rng.random_bool(0.1) => EventKind::Info,
            true => EventKind::Ok,
            false => EventKind::Fail,
        };
        // Calls ascend, so that operations have these ids.
        let span = (10 * id as u64, 10 * id as u64 + rng.random_range(1..40));
        all.push(Sent { statements, results: results.into(), outcome, span });
        snapshots.push(seen);
    }
    (all, snapshots)
}

/// The same transactions, all at once. The search for a serial order knows no times.
fn at_once(all: &[Sent]) -> Vec<Sent> {
    all.iter().map(|sent| Sent { span: (0, 1), ..sent.clone() }).collect()
}

#[test]
fn every_edge_is_true_and_no_history_with_a_serial_order_is_rejected() {
    let (mut edges, mut wrong, mut rejected) = (0, 0, 0);
    for seed in 0..3000 {
        let has_one_snapshot = seed % 2 == 0;
        let (all, snapshots) = execution(&mut ChaCha8Rng::seed_from_u64(seed), has_one_snapshot);
        let budget = Budget::unlimited();
        for ((reader, writer), absence) in
            absences::all(&Loaded::of(&history(&all), &budget).unwrap(), &budget).0
        {
            assert!(snapshots[reader as usize][absence.at] <= writer as usize, "seed {seed}: {absence:?}");
            edges += 1;
        }
        let kept = verdict_of(&all, if has_one_snapshot { "snapshot-isolation" } else { "read-committed" });
        assert_ne!(kept.validity, Validity::Invalid, "seed {seed}: {kept:?}");
        let is_rejected = verdict_of(&at_once(&all), "serializable").validity == Validity::Invalid;
        let is_wrong = !has_serial_order(&State::new(), &Vec::from_iter(&all));
        assert!(is_wrong || !is_rejected, "seed {seed}: {all:?}");
        wrong += u32::from(is_wrong);
        rejected += u32::from(is_rejected);
    }
    // The benchmarks quote these figures.
    assert!(edges > 7000 && wrong == 540 && rejected >= 482, "{edges} {wrong} {rejected}");
}
