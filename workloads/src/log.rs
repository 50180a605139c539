//! The log workload: values have offsets, and readers pass none by.
//!
//! Operations: `send k v`, which answers the offset of the value, and `poll k n`, which answers
//! what is in the log from offset n on. Each process reads on where it has stopped. After healing,
//! each log is read from its beginning, and from the last offset that was acknowledged.
//!
//! `watch` is the same for systems that tell what changes: each node tells it by itself, and may be
//! behind, but must not leave anything out. Every second process only polls: what it has seen does
//! not end with a `send` that is never answered.
//!
//! Judged by `log`.

use crate::{Asker, Generator, Workload, WorkloadSpec, keys::Keys};
use checkers::{Key, Op, Ret, Value};
use rand::{Rng, RngExt};
use std::{collections::BTreeMap, time::Duration};

/// The log workload.
pub const LOG: Log =
    Log { name: "log", doc: "values are sent to logs, and read in their order without gaps" };
/// The same, of what nodes tell by themselves.
pub const WATCH: Log = Log { name: "watch", doc: "each node reports changes, in order and without gaps" };

/// One of the two.
#[derive(Debug)]
pub struct Log {
    name: &'static str,
    doc: &'static str,
}

impl Workload for Log {
    fn name(&self) -> &'static str {
        self.name
    }

    fn doc(&self) -> &'static str {
        self.doc
    }

    fn checkers(&self) -> &'static [&'static str] {
        &["log"]
    }

    fn operations(&self, spec: &WorkloadSpec) -> Vec<&'static str> {
        spec.mix.named(["poll", "send"])
    }

    fn rest(&self) -> Duration {
        // Each node tells by itself what it has heard of.
        if self.name == WATCH.name { Duration::from_secs(2) } else { Duration::ZERO }
    }

    fn generator(&self, spec: &WorkloadSpec) -> Box<dyn Generator> {
        let shares = [spec.mix.read, spec.mix.write];
        let (watches, keys) = (self.name == WATCH.name, Keys::new(spec));
        Box::new(Logs { shares, watches, keys, read: BTreeMap::new(), sent: BTreeMap::new() })
    }
}

struct Logs {
    /// The shares of polls and sends.
    shares: [u32; 2],
    /// Whether some processes only poll.
    watches: bool,
    keys: Keys,
    /// Where each process reads on in each log.
    read: BTreeMap<(u64, Key), i64>,
    /// The last offset of each log that was acknowledged.
    sent: BTreeMap<Key, i64>,
}

fn poll(key: Key, from: i64) -> Op {
    Op::Custom { f: "poll".into(), key: Some(key), value: from.into() }
}

impl Generator for Logs {
    fn keys(&mut self) -> Option<&mut Keys> {
        Some(&mut self.keys)
    }

    fn next(&mut self, asker: &Asker<'_>, rng: &mut dyn Rng) -> Op {
        let [read, write] = self.shares;
        let key = Key::Int(self.keys.pick(rng));
        // Before the load a single process asks everything.
        let only_polls = self.watches && asker.due_ns > 0 && asker.process.is_multiple_of(2);
        if only_polls || rng.random_range(0..read + write) < read {
            let from = self.read.get(&(asker.process, key.clone())).copied().unwrap_or(0);
            return poll(key, from);
        }
        let value = match self.keys.fresh() {
            Value::Int(value) => value.into(),
            other => other.to_string().into(),
        };
        Op::Custom { f: "send".into(), key: Some(key), value }
    }

    fn completed(&mut self, process: u64, op: &Op, ret: &Ret) {
        let (Op::Custom { f, key: Some(key), .. }, Ret::Custom(answer)) = (op, ret) else { return };
        if &**f == "send" {
            let last = self.sent.entry(key.clone()).or_insert(0);
            *last = answer.as_i64().unwrap_or(0).max(*last);
        } else if let Some(last) = answer.as_array().and_then(|pairs| pairs.last()?[0].as_i64()) {
            self.read.insert((process, key.clone()), last + 1);
        }
    }

    fn final_ops(&self) -> Vec<Op> {
        let from = |(key, last): (&Key, &i64)| [poll(key.clone(), 0), poll(key.clone(), *last)];
        self.sent.iter().flat_map(from).collect()
    }

    fn lags(&self, _: &Op, ret: &Ret) -> bool {
        matches!(ret, Ret::Custom(shown) if shown.as_array().is_some_and(Vec::is_empty))
    }
}
