//! Clients of stores that number the versions of what a key holds.
//!
//! ```text
//! read the keys ─▶ carry the operation out here ─▶ write if no version has changed ─▶ done, or once more
//! ```
//! So every workload runs on a store that knows neither lists nor transactions. This is optimistic
//! concurrency control (Kung and Robinson, ACM TODS 1981), as users of etcd and ZooKeeper do it.

use super::encoding::since;
use async_trait::async_trait;
use checkers::{Key, Mop, Op, ReadMode, Ret, Value};
use serde::Deserialize;
use std::collections::BTreeMap;
use workloads::{Client, Outcome, counter::is_counter};

/// The operations of such a client, if the store can change several keys at once.
pub(crate) const OPERATIONS: &[&str] = &[
    "read", "write", "cas", "append", "add", "txn", "enqueue", "dequeue", "generate", "transfer", "acquire",
    "release", "send", "poll",
];

/// Those that are about one key.
pub(crate) const OPERATIONS_OF_ONE_KEY: &[&str] = &[
    "read", "write", "cas", "append", "add", "enqueue", "dequeue", "generate", "acquire", "release", "send",
    "poll",
];

/// So often an operation is tried while others change what it has read.
const ATTEMPTS: u32 = 20;

/// What a key holds.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Held {
    /// JSON; nothing, if the key is absent.
    pub(crate) text: Option<String>,
    /// Its version. Without meaning if the key is absent.
    pub(crate) version: i64,
}

/// Such a store. Its errors are outcomes: `Fail` if nothing was written, `Info` if that is unknown
/// or the connection is of no more use.
#[async_trait]
pub(crate) trait Store: Send {
    /// What the keys hold, in their order; with `stale`, whatever the node at hand has.
    async fn get(&mut self, keys: &[String], stale: bool) -> Result<Vec<Held>, Outcome>;

    /// Writes, if all that was read is as it was. If not: nothing, and `false`.
    async fn commit(&mut self, read: &[(String, Held)], writes: &[(String, String)])
    -> Result<bool, Outcome>;

    /// Whether [`Store::get`] alone shows so many keys as they are now, or as its reads are meant
    /// to be, and all at one moment. Otherwise reads are committed as well.
    fn settles(&self, keys: usize) -> bool;
}

/// A client of one process.
pub(crate) struct Versioned<S> {
    pub(crate) store: S,
    pub(crate) workload: &'static str,
}

#[async_trait]
impl<S: Store> Client for Versioned<S> {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        self.attempts(op).await.unwrap_or_else(|outcome| outcome)
    }
}

impl<S: Store> Versioned<S> {
    async fn attempts(&mut self, op: &Op) -> Result<Outcome, Outcome> {
        let keys: Vec<String> = read_by(op).into_iter().map(Value::to_string).collect();
        // What a node tells of changes is what it has itself.
        let stale = matches!(op, Op::Read { mode: ReadMode::Stale, .. })
            || self.workload == "watch" && matches!(op, Op::Custom { f, .. } if &**f == "poll");
        for _ in 0..ATTEMPTS {
            let held = match keys.is_empty() {
                true => vec![],
                false => self.store.get(&keys, stale).await?,
            };
            let read: Vec<(String, Held)> = keys.iter().cloned().zip(held).collect();
            let mut state = State::new(&read)
                .map_err(crate::adapter::exchange::uninterpretable)
                .map_err(Outcome::Info)?;
            let ret = state.carry_out(op, self.workload).map_err(Outcome::Fail)?;
            let writes = state.written();
            let settled = writes.is_empty() && (stale || self.store.settles(keys.len()));
            if settled || self.store.commit(&read, &writes).await? {
                return Ok(Outcome::ok(ret));
            }
        }
        Err(Outcome::Fail("others changed it each time".to_owned()))
    }
}

/// The keys whose values an operation needs, each once.
fn read_by(op: &Op) -> Vec<&Key> {
    let mut keys: Vec<&Key> = match op {
        Op::Write { .. } => vec![],
        Op::Transfer { from, to, .. } => vec![from, to],
        Op::Txn { mops } => {
            mops.iter().filter(|mop| !matches!(mop, Mop::Write { .. })).map(Mop::key).collect()
        }
        _ => op.key().into_iter().collect(),
    };
    keys.sort_unstable();
    keys.dedup();
    keys
}

/// What the keys hold in the course of one operation.
struct State(BTreeMap<String, (Value, bool)>);

impl State {
    fn new(read: &[(String, Held)]) -> Result<State, String> {
        let parsed = read.iter().map(|(key, held)| {
            let wrong = |e| format!("the store returned a value that was never written: {e}");
            let value = held.text.as_deref().map(serde_json::from_str).transpose().map_err(wrong)?;
            Ok((key.clone(), (value.unwrap_or_default(), false)))
        });
        parsed.collect::<Result<_, String>>().map(State)
    }

    fn get(&self, key: &Key) -> Value {
        self.0.get(&key.to_string()).map(|(value, _)| value.clone()).unwrap_or_default()
    }

    fn set(&mut self, key: &Key, value: Value) {
        self.0.insert(key.to_string(), (value, true));
    }

    /// The list that a key holds.
    fn list(&self, key: &Key) -> Vec<Value> {
        if let Value::List(list) = self.get(key) { list.to_vec() } else { vec![] }
    }

    /// Adds to a list, and returns how long it was.
    fn push(&mut self, key: &Key, value: &Value) -> usize {
        let mut list = self.list(key);
        list.push(value.clone());
        self.set(key, list.iter().cloned().collect());
        list.len() - 1
    }

    fn number(&self, key: &Key) -> i64 {
        if let Value::Int(number) = self.get(key) { number } else { 0 }
    }

    fn add(&mut self, key: &Key, amount: i64) -> i64 {
        let sum = self.number(key) + amount;
        self.set(key, sum.into());
        sum
    }

    /// Does what the operation asks, and returns its answer.
    ///
    /// # Errors
    /// It cannot be done, and nothing shall be written.
    fn carry_out(&mut self, op: &Op, workload: &str) -> Result<Ret, String> {
        Ok(match op {
            Op::Read { key, .. } => Ret::Value(self.get(key)),
            Op::Write { key, value } => {
                self.set(key, value.clone());
                Ret::Done
            }
            Op::Cas { key, expected, new } => {
                let found = self.get(key);
                let swapped = found == *expected;
                if swapped {
                    self.set(key, new.clone());
                }
                Ret::Swapped { swapped, found: Some(found) }
            }
            Op::Add { key, value: Value::Int(amount) } if is_counter(workload) => {
                self.add(key, *amount);
                Ret::Done
            }
            Op::Append { key, value } | Op::Add { key, value } | Op::Enqueue { key, value } => {
                self.push(key, value);
                Ret::Done
            }
            Op::Dequeue { key } => {
                let list = self.list(key);
                if let [_, rest @ ..] = &list[..] {
                    self.set(key, rest.iter().cloned().collect());
                }
                Ret::Value(list.first().cloned().unwrap_or_default())
            }
            Op::Generate { key } => Ret::Value(self.add(key, 1).into()),
            Op::Transfer { from, to, amount } => {
                if self.number(from) < *amount {
                    return Err("there is not enough".to_owned());
                }
                self.add(from, -amount);
                self.add(to, *amount);
                Ret::Done
            }
            Op::Txn { mops } => {
                let mut found = vec![];
                for mop in mops.iter() {
                    match mop {
                        Mop::Read { key } => found.push(self.get(key)),
                        Mop::Write { key, value } => self.set(key, value.clone()),
                        Mop::Append { key, value } => drop(self.push(key, value)),
                    }
                }
                Ret::Txn(found.into())
            }
            // Free locks hold the last token, others a list of it.
            Op::Acquire { key, .. } => match self.get(key) {
                Value::List(_) => Ret::Value(false.into()),
                _ => {
                    let token = self.number(key) + 1;
                    self.set(key, [Value::Int(token)].into_iter().collect());
                    Ret::Value(token.into())
                }
            },
            Op::Release { key, .. } => {
                let token = self.list(key).pop().ok_or("the lock is free")?;
                self.set(key, token);
                Ret::Done
            }
            Op::Custom { f, key: Some(key), value } => match (&**f, Value::deserialize(value)) {
                ("send", Ok(value)) => Ret::Custom(self.push(key, &value).into()),
                ("poll", Ok(Value::Int(from))) => Ret::Custom(since(&self.get(key), from)),
                _ => return Err(format!("there is no operation `{f}`")),
            },
            _ => return Err(format!("there is no operation `{}`", op.f())),
        })
    }

    /// What is to be written.
    fn written(&self) -> Vec<(String, String)> {
        let changed = self.0.iter().filter(|(_, (_, written))| *written);
        changed
            .map(|(key, (value, _))| (key.clone(), serde_json::to_string(value).unwrap_or_default()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// What every workload may ask, one after the other, of a store in memory in which another
    /// client changes everything once.
    #[derive(Default)]
    struct Memory {
        held: BTreeMap<String, Held>,
        disturbed: bool,
    }

    #[async_trait]
    impl Store for Memory {
        async fn get(&mut self, keys: &[String], _: bool) -> Result<Vec<Held>, Outcome> {
            Ok(keys.iter().map(|key| self.held.get(key).cloned().unwrap_or_default()).collect())
        }
        async fn commit(
            &mut self,
            read: &[(String, Held)],
            writes: &[(String, String)],
        ) -> Result<bool, Outcome> {
            if !std::mem::replace(&mut self.disturbed, true) && !read.is_empty() {
                return Ok(false);
            }
            assert!(read.iter().all(|(key, held)| self.held.get(key).cloned().unwrap_or_default() == *held));
            for (key, text) in writes {
                let version = self.held.get(key).map_or(1, |held| held.version + 1);
                self.held.insert(key.clone(), Held { text: Some(text.clone()), version });
            }
            Ok(true)
        }
        fn settles(&self, _keys: usize) -> bool {
            true
        }
    }

    #[tokio::test]
    async fn every_operation_does_what_its_workload_means() {
        let mut client = Versioned { store: Memory::default(), workload: "register" };
        let key = || Value::Int(1);
        let custom =
            |f: &str, value: i64| Op::Custom { f: f.into(), key: Some(9.into()), value: value.into() };
        let list = |values: &[i64]| values.iter().copied().map(Value::Int).collect::<Value>();
        let swapped = |swapped, found| Ret::Swapped { swapped, found: Some(found) };
        let lock = |f: fn(Key, Value) -> Op| f(5.into(), Value::Nil);
        let acquire = |key, owner| Op::Acquire { key, owner };
        let release = |key, owner| Op::Release { key, owner };
        let transfer = |amount| Op::Transfer { from: 1.into(), to: 2.into(), amount };
        let mops = [
            Mop::Append { key: 3.into(), value: 7.into() },
            Mop::Read { key: 3.into() },
            Mop::Write { key: 4.into(), value: 8.into() },
            Mop::Read { key: 4.into() },
        ];
        for (op, expected) in [
            (Op::Cas { key: key(), expected: Value::Nil, new: 10.into() }, Some(swapped(true, Value::Nil))),
            (Op::Cas { key: key(), expected: 9.into(), new: 11.into() }, Some(swapped(false, 10.into()))),
            (transfer(11), None),
            (transfer(4), Some(Ret::Done)),
            (Op::Read { key: key(), mode: ReadMode::Default }, Some(Ret::Value(6.into()))),
            (Op::Txn { mops: mops.into() }, Some(Ret::Txn([list(&[7]), 8.into()].into()))),
            (Op::Enqueue { key: 6.into(), value: 1.into() }, Some(Ret::Done)),
            (Op::Dequeue { key: 6.into() }, Some(Ret::Value(1.into()))),
            (Op::Dequeue { key: 6.into() }, Some(Ret::Value(Value::Nil))),
            (Op::Generate { key: 7.into() }, Some(Ret::Value(1.into()))),
            (Op::Generate { key: 7.into() }, Some(Ret::Value(2.into()))),
            (lock(acquire), Some(Ret::Value(1.into()))),
            (lock(acquire), Some(Ret::Value(false.into()))),
            (lock(release), Some(Ret::Done)),
            (lock(acquire), Some(Ret::Value(2.into()))),
            (custom("send", 5), Some(Ret::Custom(0.into()))),
            (custom("send", 6), Some(Ret::Custom(1.into()))),
            (custom("poll", 1), Some(Ret::Custom(json!([[1, 6]])))),
        ] {
            let got = match client.invoke(&op).await {
                Outcome::Ok(ret, _) => Some(ret),
                Outcome::Fail(_) => None,
                Outcome::Info(why) => panic!("{op}: {why}"),
            };
            assert_eq!(got, expected, "{op}");
        }
    }
}
