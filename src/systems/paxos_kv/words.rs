//! Operations and answers in the words of the bundled cluster's protocol.
//!
//! ```text
//! write 3 = 5        Put { "3", "5" }
//! append 3, 5        Append { "3", "5\n" }           an element is a line: a list is told from a register
//! txn                Txn { steps }, one command of the log; so are dequeue, transfer, acquire and send
//! ```
//! What this must get right is the classification of errors: see [`answer`].

use crate::{
    adapter::attempts::Attempt,
    systems::support::encoding::{from_bytes, since, to_bytes},
};
use checkers::{Mop, Op, ReadMode, Ret, Value};
use paxos_kv::proto::v1::{self as pb, command, error::Code, reply, step::Step};
use serde::Deserialize;
use std::sync::Arc;
use workloads::{Outcome, Served, counter::is_counter};

/// The operations that the cluster speaks.
pub(crate) const OPERATIONS: &[&str] = &[
    "read", "write", "cas", "delete", "append", "add", "txn", "enqueue", "dequeue", "generate", "transfer",
    "acquire", "release", "send", "poll",
];

/// The command that an operation is, for a workload of this name. `None` if the cluster has none.
pub(crate) fn encode(op: &Op, workload: &str) -> Option<command::Op> {
    let put = |key: &Value, value: &Value| pb::Put { key: key.to_string(), value: to_bytes(value).into() };
    let line = |key: &Value, value: &Value| pb::Append {
        key: key.to_string(),
        value: format!("{}\n", to_bytes(value)).into(),
    };
    let more = |key: &Value, amount, least| Step::Add(pb::Add { key: key.to_string(), amount, least });
    let steps = |steps: Vec<Step>| {
        let steps = steps.into_iter().map(|step| pb::Step { step: Some(step) });
        command::Op::Txn(pb::Txn { steps: steps.collect() })
    };
    Some(match op {
        Op::Read { key, mode } => {
            let mode = match mode {
                ReadMode::Default | ReadMode::Lease => pb::ReadMode::Lease,
                ReadMode::Log => pb::ReadMode::Log,
                ReadMode::Stale => pb::ReadMode::Stale,
                ReadMode::ReadIndex => pb::ReadMode::ReadIndex,
                ReadMode::Quorum => pb::ReadMode::Quorum,
                _ => return None,
            };
            command::Op::Get(pb::Get { key: key.to_string(), mode: mode as i32 })
        }
        Op::Write { key, value } => command::Op::Put(put(key, value)),
        Op::Cas { key, expected, new } => command::Op::Cas(pb::Cas {
            key: key.to_string(),
            expected: (*expected != Value::Nil).then(|| to_bytes(expected).into()),
            new: to_bytes(new).into(),
        }),
        Op::Delete { key } => command::Op::Delete(pb::Delete { key: key.to_string() }),
        Op::Add { key, value: Value::Int(amount) } if is_counter(workload) => {
            steps(vec![more(key, *amount, None)])
        }
        Op::Append { key, value } | Op::Add { key, value } | Op::Enqueue { key, value } => {
            command::Op::Append(line(key, value))
        }
        Op::Dequeue { key } => steps(vec![Step::Take(key.to_string())]),
        Op::Generate { key } => steps(vec![more(key, 1, None), Step::Get(key.to_string())]),
        // Of each lock there is one, and a counter of its tokens.
        Op::Acquire { key, .. } => {
            let tokens = Value::from(format!("{key}.tokens"));
            steps(vec![more(key, -1, Some(-1)), more(&tokens, 1, None), Step::Get(tokens.to_string())])
        }
        Op::Release { key, .. } => steps(vec![more(key, 1, None)]),
        Op::Custom { f, key: Some(key), value } => match &**f {
            "send" => {
                let value = Value::deserialize(value).ok()?;
                steps(vec![Step::Append(line(key, &value)), Step::Get(key.to_string())])
            }
            // What a node tells of changes is what it has itself.
            "poll" => {
                let mode = if workload == "watch" { pb::ReadMode::Stale } else { pb::ReadMode::Lease };
                command::Op::Get(pb::Get { key: key.to_string(), mode: mode as i32 })
            }
            _ => return None,
        },
        Op::Transfer { from, to, amount } => {
            steps(vec![more(from, -amount, Some(0)), more(to, *amount, None)])
        }
        Op::Txn { mops } => steps(
            mops.iter()
                .map(|mop| match mop {
                    Mop::Read { key } => Step::Get(key.to_string()),
                    Mop::Write { key, value } => Step::Put(put(key, value)),
                    Mop::Append { key, value } => Step::Append(line(key, value)),
                })
                .collect(),
        ),
        _ => return None,
    })
}

/// How clients want to be served, in the protocol's numbers.
#[derive(Clone, Copy, Debug, Default)]
pub struct Terms {
    /// How many copies a write waits for, where copies agree later.
    pub write: i32,
    /// How many copies a read waits for.
    pub read: i32,
    /// How transactions over several groups keep their promise.
    pub style: i32,
    /// Whether those that may turn to another node do so for each request.
    pub roaming: bool,
    /// Whether they forget the newest stamp that they were shown.
    pub forgetful: bool,
}

impl Terms {
    /// The level of an operation.
    pub(crate) fn level(&self, op: &Op) -> i32 {
        if matches!(op, Op::Read { .. }) { self.read } else { self.write }
    }

    /// Keeps the newest stamp that a client was shown. Greater ones are newer.
    pub(crate) fn see(&self, seen: &mut Option<pb::Stamp>, reply: &pb::Reply) {
        let shown = reply.served.as_ref().and_then(|served| served.stamp);
        let order = |stamp: &Option<pb::Stamp>| stamp.map(|stamp| (stamp.time, stamp.node, stamp.epoch));
        if !self.forgetful && order(&shown) > order(seen) {
            *seen = shown;
        }
    }
}

/// What an operation was told.
pub(crate) fn answer(op: &Op, reply: pb::Reply) -> Attempt {
    let served = reply.served.map(served).unwrap_or_default();
    let ret = match reply.result {
        Some(reply::Result::Value(read)) => from_bytes(read.value.as_deref()).map(|found| match op {
            Op::Custom { value, .. } => Ret::Custom(since(&found, value.as_i64().unwrap_or(0))),
            _ => Ret::Value(found),
        }),
        Some(reply::Result::Cas(cas)) => {
            let found = from_bytes(cas.found.as_deref());
            found.map(|found| Ret::Swapped { swapped: cas.swapped, found: Some(found) })
        }
        Some(reply::Result::Done(_)) => Ok(Ret::Done),
        Some(reply::Result::Txn(pb::TxnResult { done: false, .. })) if matches!(op, Op::Acquire { .. }) => {
            Ok(Ret::Value(false.into()))
        }
        Some(reply::Result::Txn(pb::TxnResult { done: false, .. })) => {
            return Attempt::Refused("there is not enough".to_owned());
        }
        Some(reply::Result::Txn(txn)) => {
            let found = txn.found.iter().map(|found| from_bytes(found.value.as_deref()));
            found.collect::<Result<Vec<_>, _>>().map(|found| match (op, &found[..]) {
                (Op::Txn { .. }, _) => Ret::Txn(found.into()),
                // What was taken is the one line of a list.
                (Op::Dequeue { .. }, [Value::List(taken)]) => {
                    Ret::Value(taken.first().cloned().unwrap_or_default())
                }
                (Op::Dequeue { .. } | Op::Generate { .. } | Op::Acquire { .. }, [value]) => {
                    Ret::Value(value.clone())
                }
                // A value is at the end of its log when it has just been sent.
                (Op::Custom { .. }, [Value::List(log)]) => Ret::Custom((log.len() - 1).into()),
                _ => Ret::Done,
            })
        }
        Some(reply::Result::Error(error)) => {
            return match error.code() {
                Code::Invalid => Attempt::Refused(error.message),
                Code::NotLeader | Code::Overloaded => Attempt::NotTaken(error.message),
                Code::Unknown | Code::StaleSeq | Code::Unspecified => Attempt::Unclear(error.message),
            };
        }
        Some(reply::Result::Voted(_)) | None => Err("the cluster answered nothing".to_owned()),
    };
    match ret {
        Ok(ret) if op.accepts(&ret) => Attempt::Answered(Outcome::Ok(ret, served)),
        // An answer to something else proves nothing about this.
        Ok(ret) => Attempt::Unclear(format!("it was answered with {ret}")),
        Err(why) => Attempt::Unclear(why),
    }
}

fn served(s: pb::Served) -> Served {
    Served {
        path: (!s.path.is_empty()).then(|| Arc::from(s.path)),
        forwarded: Some(s.forwarded),
        commit_ns: (s.commit_ns > 0).then_some(s.commit_ns),
        slot: (s.slot > 0).then_some(s.slot),
        ballot: s.ballot.filter(|b| b.round > 0).map(|b| Arc::from(format!("{}.{}", b.round, b.node))),
        rounds: (s.rounds > 0).then_some(s.rounds),
    }
}
