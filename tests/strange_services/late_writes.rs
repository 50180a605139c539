//! Stores that apply their writes late or never, or stop taking them.

use super::{unknown, valid};
use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex},
};
use tribunal::{
    Adapter, Client, Key, Mop, Op, Options, Outcome, Results, Ret, Scenario, Session, Validity, Value,
    async_trait, put_on_trial,
};

/// Acknowledges a write at once, and applies it later. Progress depends on requests, not on time.
#[derive(Clone, Default)]
struct Store {
    /// What happens to the n-th write.
    fate: Option<fn(usize) -> Fate>,
    /// How many writes of the backlog each read applies.
    pace: usize,
    state: Arc<Mutex<State>>,
}

enum Fate {
    Late,
    Dropped,
    Refused,
}

#[derive(Default)]
struct State {
    writes: usize,
    backlog: VecDeque<(Key, Value)>,
    applied: BTreeMap<Key, Vec<Value>>,
}

struct Connection(Store, &'static str);

#[async_trait]
impl Adapter for Store {
    fn name(&self) -> &str {
        "late"
    }
    fn operations(&self) -> &[&str] {
        &["read", "add", "enqueue", "dequeue", "txn"]
    }
    async fn connect(&self, session: &Session) -> Result<Box<dyn Client>, String> {
        Ok(Box::new(Connection(self.clone(), session.workload)))
    }
}

#[async_trait]
impl Client for Connection {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        let Connection(Store { fate, pace, state }, workload) = self;
        let state = &mut *state.lock().unwrap();
        let is_write = matches!(op.class(), "add" | "enqueue" | Op::WRITING_TXN);
        state.writes += usize::from(is_write);
        match (op, fate.filter(|_| is_write).map_or(Fate::Late, |fate| fate(state.writes))) {
            (_, Fate::Refused) => Outcome::Fail(format!("read-only since write {}", state.writes)),
            (_, Fate::Dropped) => Outcome::ok(Ret::Done),
            (Op::Add { key, value } | Op::Enqueue { key, value }, _) => {
                state.backlog.push_back((key.clone(), value.clone()));
                Outcome::ok(Ret::Done)
            }
            (Op::Txn { mops }, _) => {
                let step = |mop: &Mop| {
                    let list = state.applied.entry(mop.key().clone()).or_default();
                    let Mop::Append { value, .. } = mop else { return Some(list.clone().into()) };
                    list.push(value.clone());
                    None
                };
                Outcome::ok(Ret::Txn(mops.iter().filter_map(step).collect()))
            }
            _ => {
                for (key, value) in state.backlog.drain(..state.backlog.len().min(*pace)) {
                    state.applied.entry(key).or_default().push(value);
                }
                let held = state.applied.entry(op.key().unwrap().clone()).or_default();
                let amount = |value: &Value| value.to_string().parse::<i64>().unwrap();
                Outcome::ok(Ret::Value(match *workload {
                    "queue" => held.pop().unwrap_or_default(),
                    "counter" => held.iter().map(amount).sum::<i64>().into(),
                    _ => held.clone().into(),
                }))
            }
        }
    }
}

fn run(store: Store, workload: &str, final_reads: &str) -> Results {
    let folder = tempfile::tempdir().unwrap();
    let options = Options { quiet: true, ..Options::new(folder.path()).unwrap() };
    let claims = if workload.contains("counter") { "claims: eventual" } else { "" };
    let test = format!(
        "{{name: late, system: {{{claims}}}, nemesis: none, seed: 1, workload: {workload}, cluster: {{nodes: 1}}, load: {{rate: 200, time-limit: 1s}}, \
         bounds: {{heal: 1s, final-reads: {final_reads}}}}}"
    );
    let scenario: Scenario = serde_yaml::from_str(&test).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(put_on_trial(&scenario, Arc::new(store), &options)).unwrap()
}

/// All of its writes are still in the backlog when the final reads begin.
fn without_reads(workload: &str) -> String {
    format!("{{name: {workload}, keys: 1, ops-per-key: 1000, mix: {{read: 0}}}}")
}

#[test]
fn a_backlog_that_drains_is_no_loss() {
    for workload in ["set", "counter"] {
        valid(&run(Store { pace: 50, ..Store::default() }, &without_reads(workload), "30s"));
    }
}

#[test]
fn a_backlog_that_outlasts_the_final_reads_is_unknown() {
    let results = run(Store { pace: 1, ..Store::default() }, &without_reads("set"), "2s");
    assert_eq!(results.valid, Validity::Unknown, "{results}");
    assert!(
        results.checkers["set-full"].reason.as_ref().unwrap().contains("`bounds.final-reads`"),
        "{results}"
    );
}

#[test]
fn writes_that_never_arrive_are_lost() {
    let fate = |write| if write % 10 == 0 { Fate::Dropped } else { Fate::Late };
    for workload in [&without_reads("set"), &without_reads("counter"), "{name: queue}"] {
        let results = run(Store { fate: Some(fate), pace: 500, ..Store::default() }, workload, "3s");
        assert_eq!(results.valid, Validity::Invalid, "{workload}: {results}");
    }
}

#[test]
fn a_database_that_turns_read_only_is_no_pass_and_its_error_is_shown() {
    let fate = |write| if write > 110 { Fate::Refused } else { Fate::Late };
    let results = run(Store { fate: Some(fate), ..Store::default() }, "{name: append}", "3s");
    unknown(&results, "trouble", "no writing txn succeeded within 1s");
    assert!(results.to_string().contains("× read-only since write 111"), "{results}");
}
