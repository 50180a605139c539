//! A store that serves every built-in workload, with one switchable defect. It is deterministic, does no I/O, and
//! needs only the crates `checkers` and `serde_json`.

use checkers::{
    Key, Mop, Op, Ret, Value,
    transactions::predicate::{Statement, WRITE},
};
use serde_json::{Value as Json, json};
use std::collections::{BTreeMap, VecDeque};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Defect {
    /// A write is acknowledged and dropped.
    Loses,
    /// A write is applied twice in a row.
    Duplicates,
    /// A write is put before the previous one of its key, which may have been read already.
    Reorders,
    /// After a write, the first write of its key is applied again.
    Resurrects,
    /// A read sees the state of [`LAG`] operations ago, so it catches up once the writes stop.
    Stale,
    /// A result has a value that nobody wrote.
    Invents,
    Panics,
    Hangs,
    Refuses,
}

impl Defect {
    pub(crate) const ALL: [Defect; 9] = {
        use Defect::*;
        [Loses, Duplicates, Reorders, Resurrects, Stale, Invents, Panics, Hangs, Refuses]
    };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum When {
    Always,
    /// At one in [`RARITY`] of the operations that it could affect.
    Rarely,
    /// Always, once [`Store::recover`] has been called.
    AfterRecovery,
    /// At every operation that is sent to [`BAD_NODE`].
    OnOneNode,
}

impl When {
    pub(crate) const ALL: [When; 4] = [When::Always, When::Rarely, When::AfterRecovery, When::OnOneNode];
}

/// A row of the matrix. `None` is the correct store.
pub(crate) type Flaw = Option<(Defect, When)>;

/// All rows, the correct store first.
pub(crate) fn flaws() -> impl Iterator<Item = Flaw> {
    [None].into_iter().chain(Defect::ALL.into_iter().flat_map(|it| When::ALL.map(|when| Some((it, when)))))
}

const LAG: usize = 12;
const RARITY: u64 = 13;
/// Nodes count from 0.
const BAD_NODE: usize = 1;
const INVENTED: i64 = 987_654;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Reply {
    Ok(Ret),
    /// The operation had no effect. Neither has it in the other two cases, but there the client cannot know.
    Refused,
    Hang,
    Panic,
}

pub(crate) type State = BTreeMap<Key, Value>;

/// All nodes share one state, so the correct store is strictly serializable.
#[derive(Clone, Debug, Default)]
pub(crate) struct Store {
    /// What must survive a crash.
    pub(crate) state: State,
    flaw: Flaw,
    has_counters: bool,
    has_recovered: bool,
    opportunities: u64,
    past: VecDeque<State>,
    first_writes: BTreeMap<Key, Op>,
    /// Each with the value that it found.
    last_writes: BTreeMap<Key, (Op, Value)>,
}

impl Store {
    /// The name of the workload says whether `add` means a set or a counter.
    pub(crate) fn new(workload: &str, flaw: Flaw) -> Store {
        Store { flaw, has_counters: workload.ends_with("counter"), ..Store::default() }
    }

    /// Tells it that it has started again after a crash.
    pub(crate) fn recover(&mut self) {
        self.has_recovered = true;
    }

    pub(crate) fn invoke(&mut self, node: usize, op: &Op) -> Reply {
        self.past.push_back(self.state.clone());
        if self.past.len() > LAG {
            self.past.pop_front();
        }
        let mut next = self.state.clone();
        let mut ret = self.apply(&mut next, op);
        if breaks_constraint(&next, op) {
            return Reply::Refused;
        }
        let changed =
            Vec::from_iter(next.keys().filter(|key| get(&next, key) != get(&self.state, key)).cloned());
        match self.defect(node, op, !changed.is_empty()) {
            None => {}
            Some(Defect::Loses) => return Reply::Ok(ret),
            Some(Defect::Duplicates) => drop(self.apply(&mut next, op)),
            Some(Defect::Reorders) => {
                for (key, (last, found)) in changed.iter().filter_map(|it| self.last_writes.get_key_value(it))
                {
                    let mut swapped = State::from([(key.clone(), found.clone())]);
                    self.apply(&mut swapped, op);
                    self.apply(&mut swapped, last);
                    next.insert(key.clone(), get(&swapped, key));
                }
            }
            Some(Defect::Resurrects) => {
                for first in changed.iter().filter_map(|key| self.first_writes.get(key)) {
                    self.apply(&mut next, first);
                }
            }
            Some(Defect::Stale) => ret = self.apply(&mut self.past[0].clone(), op),
            Some(Defect::Invents) => ret = invented(op, ret),
            Some(Defect::Panics) => return Reply::Panic,
            Some(Defect::Hangs) => return Reply::Hang,
            Some(Defect::Refuses) => return Reply::Refused,
        }
        for key in changed {
            self.first_writes.entry(key.clone()).or_insert_with(|| op.clone());
            self.last_writes.insert(key.clone(), (op.clone(), get(&self.state, &key)));
        }
        self.state = next;
        Reply::Ok(ret)
    }

    /// The defect that affects this operation.
    fn defect(&mut self, node: usize, op: &Op, changes_state: bool) -> Option<Defect> {
        let (defect, when) = self.flaw.filter(|(defect, _)| match defect {
            Defect::Loses | Defect::Duplicates | Defect::Reorders | Defect::Resurrects => changes_state,
            Defect::Stale => ["read", "poll", "predicate-read", "txn"].contains(&op.f()) && !changes_state,
            Defect::Invents | Defect::Panics | Defect::Hangs | Defect::Refuses => true,
        })?;
        self.opportunities += 1;
        let is_due = match when {
            When::Always => true,
            When::Rarely => self.opportunities.is_multiple_of(RARITY),
            When::AfterRecovery => self.has_recovered,
            When::OnOneNode => node == BAD_NODE,
        };
        is_due.then_some(defect)
    }

    /// What a correct store does.
    fn apply(&self, state: &mut State, op: &Op) -> Ret {
        let key = op.key().cloned().unwrap_or_default();
        let old = get(state, &key);
        let (new, ret) = match op {
            Op::Read { .. } if self.has_counters => return Ret::Value(number(&old).into()),
            Op::Read { .. } => return Ret::Value(old),
            Op::Write { value, .. } => (value.clone(), Ret::Done),
            Op::Delete { .. } => (Value::Nil, Ret::Done),
            Op::Cas { expected, new, .. } => {
                let swapped = old == *expected;
                (if swapped { new } else { &old }.clone(), Ret::Swapped { swapped, found: Some(old) })
            }
            Op::Add { value, .. } if self.has_counters => ((number(&old) + number(value)).into(), Ret::Done),
            Op::Add { value, .. } | Op::Enqueue { value, .. } => (pushed(&old, value.clone()), Ret::Done),
            Op::Dequeue { .. } => match elements(&old) {
                [] => return Ret::Value(Value::Nil),
                [first, rest @ ..] => (rest.iter().cloned().collect(), Ret::Value(first.clone())),
            },
            // A lock has its last token, which is negative while it is free.
            Op::Acquire { .. } if number(&old) > 0 => return Ret::Value(false.into()),
            Op::Acquire { .. } | Op::Generate { .. } => {
                let next = Value::Int(number(&old).abs() + 1);
                (next.clone(), Ret::Value(next))
            }
            Op::Release { .. } => (Value::Int(-number(&old).abs()), Ret::Done),
            Op::Transfer { from, to, amount } => {
                for (account, change) in [(from, -amount), (to, *amount)] {
                    state.insert(account.clone(), (number(&get(state, account)) + change).into());
                }
                return Ret::Done;
            }
            Op::Txn { mops } => {
                return Ret::Txn(mops.iter().filter_map(|mop| apply_mop(state, mop)).collect());
            }
            Op::Custom { f, value, .. } => match &**f {
                "echo" => return Ret::Custom(value.clone()),
                "send" => {
                    (pushed(&old, value.as_i64().unwrap().into()), Ret::Custom(elements(&old).len().into()))
                }
                "poll" => {
                    let entries = elements(&old).iter().enumerate().skip(value.as_u64().unwrap() as usize);
                    return Ret::Custom(entries.map(|entry| json!(entry)).collect());
                }
                _ => {
                    let (mut rows, all) =
                        (rows(&old), Statement::all_of(op).expect("the operation is known"));
                    let results = all.into_iter().map(|it| apply_statement(&mut rows, it)).collect();
                    let new = if rows.is_empty() { Json::Null } else { json!(rows) };
                    (serde_json::from_value(new).unwrap(), Ret::Custom(results))
                }
            },
            other => panic!("no built-in workload sends {other}"),
        };
        state.insert(key, new);
        ret
    }
}

fn get(state: &State, key: &Key) -> Value {
    state.get(key).cloned().unwrap_or_default()
}

fn number(value: &Value) -> i64 {
    if let Value::Int(number) = value { *number } else { 0 }
}

fn elements(value: &Value) -> &[Value] {
    if let Value::List(all) = value { all } else { &[] }
}

fn pushed(list: &Value, element: Value) -> Value {
    elements(list).iter().cloned().chain([element]).collect()
}

/// Returns the result of a read.
fn apply_mop(state: &mut State, mop: &Mop) -> Option<Value> {
    let old = get(state, mop.key());
    let new = match mop {
        Mop::Read { .. } => return Some(old),
        Mop::Write { value, .. } => value.clone(),
        Mop::Append { value, .. } => pushed(&old, value.clone()),
    };
    state.insert(mop.key().clone(), new);
    None
}

/// The table, the columns `k`, `sk` and `u`, and the writes.
type Row = (u8, [i64; 3], Vec<i64>);

fn rows(value: &Value) -> Vec<Row> {
    serde_json::from_value(json!(elements(value))).unwrap()
}

fn apply_statement(rows: &mut Vec<Row>, statement: Statement) -> Json {
    if let Statement::Insert(table, k, sk, u) = statement {
        rows.retain(|row| row.1[0] != k);
        rows.push((table as u8, [k, sk, u], vec![k]));
        return json!([]);
    }
    let ((column, low, high), mut found) = (statement.filter().unwrap(), Vec::new());
    rows.retain_mut(|(table, columns, writes)| {
        if *table != statement.table() as u8 || !(low..=high).contains(&columns[column as usize]) {
            return true;
        }
        if let Statement::Update(_, _, number, sk) = statement {
            writes.push(number);
            columns[1] = sk.unwrap_or(columns[1]);
        }
        found.push(json!([columns[0], columns[1], columns[2], writes]));
        !matches!(statement, Statement::Delete(..))
    });
    found.into()
}

/// Whether an operation has overdrawn an account, or repeated a value of the unique column.
fn breaks_constraint(state: &State, op: &Op) -> bool {
    match op {
        Op::Transfer { from, .. } => number(&get(state, from)) < 0,
        Op::Custom { f, key: Some(key), .. } if **f == *WRITE => {
            let unique = Vec::from_iter(rows(&get(state, key)).iter().map(|row| (row.0, row.1[2])));
            (0..unique.len()).any(|at| unique[..at].contains(&unique[at]))
        }
        _ => false,
    }
}

fn invented(op: &Op, ret: Ret) -> Ret {
    let other = |value: &Value| match value {
        Value::Int(_) => INVENTED.into(),
        Value::List(_) => pushed(value, INVENTED.into()),
        _ => value.clone(),
    };
    match ret {
        Ret::Value(value) => Ret::Value(other(&value)),
        Ret::Txn(values) => Ret::Txn(values.iter().map(other).collect()),
        Ret::Custom(mut result) => {
            let place = match op.f() {
                "echo" => "",
                "poll" => "/0/1",
                _ => "/0/0/2",
            };
            result.pointer_mut(place).into_iter().for_each(|value| *value = INVENTED.into());
            Ret::Custom(result)
        }
        Ret::Done | Ret::Swapped { .. } => ret,
    }
}
