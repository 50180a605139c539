//! Compares what was acknowledged before a crash with what was read first after it, key by key. Pure.
//!
//! This only describes a violation that a checker has found. It covers registers, lists and sets.

use crate::analysis::accesses::{Access, accesses};
use checkers::{Event, Key, Kind, Op, Process, Value};
use serde::Serialize;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Losses {
    /// The operations before the crash that changed something, and were acknowledged.
    pub(crate) acknowledged_writes: usize,
    /// The keys that those changed, and that were read afterwards.
    pub(crate) keys: usize,
    pub(crate) lost: Vec<LostKey>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct LostKey {
    pub(crate) key: Key,
    /// The last value, or all elements.
    pub(crate) acknowledged: Value,
    pub(crate) read: Value,
    /// An operation that reads it.
    #[serde(skip)]
    pub(crate) reader: Op,
}

/// What happened to one key, up to its first read after the crash.
#[derive(Default)]
struct Past {
    /// Each with when it was sent, and when it was acknowledged if that was before the crash.
    values: Vec<(Value, u64, Option<u64>)>,
    elements: Vec<Value>,
    read: Option<(Value, Op)>,
}

impl Past {
    /// What was acknowledged, and whether the read lacks it. `None` if the key tells nothing.
    fn judge(&self) -> Option<(Value, bool)> {
        let (read, _) = self.read.as_ref()?;
        let acknowledged = self.values.iter().filter(|(.., at)| at.is_some());
        match (acknowledged.max_by_key(|(_, sent, _)| *sent), read) {
            (Some((last, sent, _)), _) if self.elements.is_empty() => {
                let mut possible = self.values.iter().filter(|(.., at)| at.is_none_or(|at| at >= *sent));
                Some((last.clone(), possible.all(|(value, ..)| value != read)))
            }
            (None, Value::List(_) | Value::Nil) if !self.elements.is_empty() => {
                let has = |element| matches!(read, Value::List(all) if all.contains(element));
                Some((Value::List(self.elements.iter().cloned().collect()), !self.elements.iter().all(has)))
            }
            _ => None,
        }
    }
}

impl Losses {
    pub(crate) fn of(history: &[Event], crash_ns: u64) -> Losses {
        let (mut keys, mut losses) = (BTreeMap::<Key, Past>::new(), Losses::default());
        let mut invoked = BTreeMap::new();
        for event in history.iter().filter(|event| matches!(event.process, Process::Client(_))) {
            if event.kind == Kind::Invoke {
                invoked.insert(event.process, event.time);
                continue;
            }
            let Some(sent) = invoked.remove(&event.process).filter(|_| event.kind != Kind::Fail) else {
                continue;
            };
            let acknowledged = (event.kind == Kind::Ok && event.time < crash_ns).then_some(event.time);
            let all = accesses(&event.op, event.ret.as_ref());
            let writes = all.iter().any(|(_, access)| !matches!(access, Access::Read(_)));
            losses.acknowledged_writes += usize::from(writes && acknowledged.is_some());
            for (key, access) in all {
                let past = keys.entry(key).or_default();
                match access {
                    _ if past.read.is_some() => {}
                    Access::Set(value) => past.values.push((value, sent, acknowledged)),
                    Access::Add(element) => past.elements.extend(acknowledged.map(|_| element)),
                    Access::Read(value) if sent >= crash_ns && !writes => {
                        past.read = Some((value, event.op.clone()))
                    }
                    Access::Read(_) => {}
                }
            }
        }
        for (key, past) in keys {
            let Some(((acknowledged, is_lost), (read, reader))) = past.judge().zip(past.read) else {
                continue;
            };
            losses.keys += 1;
            losses.lost.extend(is_lost.then_some(LostKey { key, acknowledged, read, reader }));
        }
        losses
    }

    /// `3 of 8 keys lost acknowledged writes`, if any did.
    pub(crate) fn in_words(&self) -> Option<String> {
        let keys = if self.keys == 1 { "key" } else { "keys" };
        (!self.lost.is_empty())
            .then(|| format!("{} of {} {keys} lost acknowledged writes", self.lost.len(), self.keys))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use checkers::{Meta, Ret, jsonl};

    /// One operation after the other, each with its outcome and what it returns. The crash comes before `after`.
    fn losses(before: &[(&str, Kind)], after: &[(&str, Ret)]) -> Losses {
        let before = before.iter().map(|(op, kind)| (*op, *kind, (*kind == Kind::Ok).then_some(Ret::Done)));
        let crash = 2 * before.len() as u64;
        let mut history = Vec::new();
        for (text, kind, ret) in
            before.chain(after.iter().map(|(op, ret)| (*op, Kind::Ok, Some(ret.clone()))))
        {
            let op = jsonl::operation(serde_yaml::from_str(text).unwrap()).unwrap();
            for (kind, ret) in [(Kind::Invoke, None), (kind, ret)] {
                let (time, process, op) = (history.len() as u64, Process::Client(0), op.clone());
                history.push(Event { index: time, time, process, kind, op, ret, meta: Meta::default() });
            }
        }
        Losses::of(&history, crash)
    }

    #[test]
    fn a_register_is_lost_unless_it_has_its_last_value_or_one_that_may_be_later() {
        let writes = [
            ("{f: write, key: 1, value: 1}", Kind::Ok),
            ("{f: write, key: 1, value: 2}", Kind::Info),
            ("{f: write, key: 1, value: 3}", Kind::Ok),
            ("{f: write, key: 1, value: 4}", Kind::Fail),
        ];
        let is_lost = |read| !losses(&writes, &[("{f: read, key: 1}", Ret::Value(read))]).lost.is_empty();
        assert_eq!([1, 2, 3, 4].map(Value::Int).map(is_lost), [true, false, false, true]);
        let all = losses(
            &writes,
            &[("{f: read, key: 1}", Ret::Value(Value::Nil)), ("{f: read, key: 2}", Ret::Value(Value::Nil))],
        );
        assert_eq!((all.acknowledged_writes, &all.lost[0].acknowledged), (2, &Value::Int(3)));
        assert_eq!(all.in_words().unwrap(), "1 of 1 key lost acknowledged writes");
    }

    #[test]
    fn a_list_is_lost_if_it_lacks_an_acknowledged_element() {
        let appends = [
            ("{f: txn, value: [[append, 1, 7], [append, 2, 8]]}", Kind::Ok),
            ("{f: txn, value: [[append, 1, 9]]}", Kind::Info),
        ];
        let found = Ret::Txn([Value::List([Value::Int(7)].into()), Value::Nil].into());
        let all = losses(&appends, &[("{f: txn, value: [[r, 1, null], [r, 2, null]]}", found)]);
        assert_eq!((all.keys, all.lost.len(), &all.lost[0].key), (2, 1, &Value::Int(2)));
    }
}
