//! A client of a Maelstrom node: operations as requests, and responses as outcomes.

use super::{
    settings::is_gossip,
    wire::{Connection, Frame, write},
};
use crate::systems::shipped::Reached;
use async_trait::async_trait;
use checkers::{Mop, Op, Ret, Value, jsonl};
use serde::Deserialize;
use serde_json::{Map, Value as Json, json};
use std::{collections::HashSet, time::Duration};
use workloads::{Client, Outcome};

/// The errors after which nothing has happened, by their codes. All others are in doubt.
const DEFINITE: [u64; 9] = [1, 10, 11, 12, 14, 20, 21, 22, 30];
/// Of these: the key does not exist.
const NO_KEY: u64 = 20;
/// Of these: a cas found another value.
const PRECONDITION: u64 = 22;

pub(super) struct MaelstromClient {
    line: Connection,
    name: String,
    node: String,
    workload: &'static str,
    asked: u64,
    /// The request for the lock that was not answered yet.
    queued: Option<u64>,
}

/// So long a client waits for the lock before it says that another has it.
const QUEUED: Duration = Duration::from_millis(300);

/// An answer of the type `error`, or none at all.
struct Refusal {
    /// 0 if there was no answer.
    code: u64,
    text: String,
}

impl Refusal {
    /// One that leaves the outcome unknown.
    fn indefinite(text: String) -> Refusal {
        Refusal { code: 0, text }
    }
}

impl MaelstromClient {
    pub(super) async fn connect(at: &Reached<'_>) -> std::io::Result<Self> {
        Ok(MaelstromClient {
            line: Connection::open(at.own("main")).await?,
            // `c0` sends `init`.
            name: format!("c{}", at.session.map_or(0, |session| session.process) + 1),
            node: format!("n{}", at.node.id - 1),
            workload: at.workload(),
            asked: 0,
            queued: None,
        })
    }

    async fn ask(&mut self, body: Json) -> Result<Json, Refusal> {
        let expected = format!("{}_ok", body["type"].as_str().unwrap_or_default());
        let asked = self.send(body).await?;
        self.answer(asked, &expected).await
    }

    /// Sends a message and returns its number.
    async fn send(&mut self, mut body: Json) -> Result<u64, Refusal> {
        self.asked += 1;
        body["msg_id"] = self.asked.into();
        let message = json!({"src": self.name, "dest": self.node, "body": body});
        let sent = write(&mut self.line.writer, &[Frame::Message(message)]).await;
        sent.map_err(|error| Refusal::indefinite(error.to_string()))?;
        Ok(self.asked)
    }

    /// The body of the response to a request, if it has the expected type.
    async fn answer(&mut self, asked: u64, expected: &str) -> Result<Json, Refusal> {
        loop {
            let frame = self.line.reader.next().await;
            let frame = frame.ok_or_else(|| Refusal::indefinite("the node ended".to_owned()))?;
            let Frame::Message(mut message) = frame else { continue };
            let body = message["body"].take();
            if body["in_reply_to"] != asked {
                continue;
            }
            if body["type"] == "error" {
                let text = format!("{} {}", body["code"], body["text"].as_str().unwrap_or_default());
                return Err(Refusal { code: body["code"].as_u64().unwrap_or(0), text });
            }
            if body["type"] != expected {
                return Err(Refusal::indefinite(format!(
                    "expected a response of type {expected}, got {body}"
                )));
            }
            return Ok(body);
        }
    }

    /// Sends a request. Like Maelstrom's client, commits the offsets that a poll returns.
    async fn perform(&mut self, op: &Op, request: Json) -> Result<Ret, Refusal> {
        let body = self.ask(request).await?;
        let malformed = || Refusal::indefinite(format!("malformed response to {op}: {body}"));
        let ret = response(self.workload, op, &body).ok_or_else(malformed)?;
        let logs = body["msgs"].as_object().filter(|_| op.f() == "poll").into_iter().flatten();
        let last = |pairs: &Json| pairs.as_array()?.iter().filter_map(|pair| pair[0].as_i64()).max();
        let offsets: Map<_, _> =
            logs.filter_map(|(log, pairs)| Some((log.clone(), last(pairs)?.into()))).collect();
        if !offsets.is_empty() {
            let committed = self.ask(json!({"type": "commit_offsets", "offsets": offsets})).await;
            committed.map_err(|refusal| Refusal::indefinite(format!("commit_offsets: {}", refusal.text)))?;
        }
        Ok(ret)
    }

    /// Waits for the lock, of which there is one for all keys. Nodes do not refuse it, but answer
    /// when it is free: a client that has waited for long has not got it, and stays in the queue.
    async fn lock(&mut self) -> Result<Ret, Refusal> {
        let asked = match self.queued.take() {
            Some(asked) => asked,
            None => self.send(json!({"type": "lock"})).await?,
        };
        match tokio::time::timeout(QUEUED, self.answer(asked, "lock_ok")).await {
            Ok(given) => given.map(|_| Ret::Done),
            Err(_) => {
                self.queued = Some(asked);
                Ok(Ret::Value(false.into()))
            }
        }
    }

    /// The message that an operation is. A set is one for all keys: only key 0 is served.
    fn message(&self, op: &Op) -> Option<Json> {
        let words = jsonl::words(op);
        let (key, value) = (&words.get("key"), words.get("value"));
        let gossips = is_gossip(self.workload);
        if gossips && op.key() != Some(&Value::Int(0)) {
            return None;
        }
        // Logs are named by texts.
        let log = || op.key().map(Value::to_string).unwrap_or_default();
        Some(match op {
            Op::Read { .. } if gossips => json!({"type": "read"}),
            Op::Read { .. } => json!({"type": "read", "key": key}),
            Op::Write { .. } => json!({"type": "write", "key": key, "value": value}),
            // There is no way to say that a key must be absent.
            Op::Cas { expected: Value::Nil, .. } => return None,
            Op::Cas { expected, new, .. } => json!({"type": "cas", "key": key, "from": expected, "to": new}),
            Op::Add { .. } if self.workload == "broadcast" => json!({"type": "broadcast", "message": value}),
            Op::Add { .. } if self.workload == "g-set" => json!({"type": "add", "element": value}),
            Op::Add { .. } => json!({"type": "add", "delta": value}),
            Op::Txn { .. } => json!({"type": "txn", "txn": value}),
            Op::Generate { .. } => json!({"type": "generate"}),
            Op::Release { .. } => json!({"type": "unlock"}),
            Op::Custom { f, .. } => match &**f {
                "echo" => json!({"type": "echo", "echo": value}),
                "send" => json!({"type": "send", "key": log(), "msg": value}),
                "assign" => json!({"type": "list_committed_offsets", "keys": value}),
                "poll" if op.key().is_none() => json!({"type": "poll", "offsets": value}),
                "poll" => json!({"type": "poll", "offsets": {log(): value}}),
                _ => return None,
            },
            _ => return None,
        })
    }
}

#[async_trait]
impl Client for MaelstromClient {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        if let Op::Acquire { .. } = op {
            return match self.lock().await {
                Ok(ret) => Outcome::ok(ret),
                Err(refusal) => Outcome::Info(refusal.text),
            };
        }
        let Some(message) = self.message(op) else {
            return Outcome::Fail(format!("Maelstrom has no message for this {}", op.f()));
        };
        match self.perform(op, message).await {
            Ok(ret) => Outcome::ok(ret),
            Err(refusal) => match (op, refusal.code) {
                (Op::Read { .. }, NO_KEY) if !is_gossip(self.workload) => Outcome::ok(Ret::Value(Value::Nil)),
                (Op::Cas { .. }, NO_KEY) => {
                    Outcome::ok(Ret::Swapped { swapped: false, found: Some(Value::Nil) })
                }
                (Op::Cas { .. }, PRECONDITION) => Outcome::ok(Ret::Swapped { swapped: false, found: None }),
                (_, code) if DEFINITE.contains(&code) => Outcome::Fail(refusal.text),
                _ => Outcome::Info(refusal.text),
            },
        }
    }
}

fn value(json: &Json) -> Option<Value> {
    Value::deserialize(json).ok()
}

fn integer(json: &Json) -> Option<i64> {
    if let Value::Int(number) = value(json)? { Some(number) } else { None }
}

/// The items of a list. Go writes an empty slice as `null`.
fn items(json: &Json) -> Option<&[Json]> {
    if json.is_null() { Some(&[]) } else { json.as_array().map(Vec::as_slice) }
}

/// The fields of an object, each converted; `null` has none.
fn fields(json: &Json, convert: impl Fn(&Json) -> Option<Json>) -> Option<Json> {
    let fields = if json.is_null() { &Map::new() } else { json.as_object()? };
    fields.iter().map(|(name, field)| Some((name, convert(field)?))).collect()
}

/// What the body of a response says; `None` if it does not have the form that the protocol demands.
fn response(workload: &str, op: &Op, body: &Json) -> Option<Ret> {
    Some(match op {
        Op::Read { .. } if matches!(workload, "broadcast" | "g-set") => {
            let list = body.get(if workload == "broadcast" { "messages" } else { "value" })?;
            let mut elements: Vec<Value> = items(list)?.iter().map(value).collect::<Option<_>>()?;
            // Maelstrom accepts an element that is listed twice.
            let mut seen = HashSet::new();
            elements.retain(|element| seen.insert(element.clone()));
            Ret::Value(elements.into())
        }
        Op::Read { .. } if is_gossip(workload) => Ret::Value(integer(&body["value"])?.into()),
        Op::Read { .. } => Ret::Value(value(body.get("value")?)?),
        Op::Cas { .. } => Ret::Swapped { swapped: true, found: None },
        Op::Txn { mops } => Ret::Txn(reads(mops, body["txn"].as_array()?)?.into()),
        Op::Generate { .. } => {
            // Ids may be anything.
            let id = body.get("id")?;
            Ret::Value(value(id).unwrap_or_else(|| id.to_string().into()))
        }
        Op::Custom { f, key, .. } => Ret::Custom(match &**f {
            "send" => integer(&body["offset"])?.into(),
            "assign" => fields(body.get("offsets")?, |offset| Some(integer(offset)?.into()))?,
            "poll" => {
                let pair = |pair: &Json| Some(json!([integer(&pair[0])?, pair.get(1)?]));
                let logs = fields(body.get("msgs")?, |pairs| items(pairs)?.iter().map(pair).collect())?;
                match key {
                    // A log that is not named has nothing new.
                    Some(key) => logs.get(key.to_string()).cloned().unwrap_or_else(|| json!([])),
                    None => logs,
                }
            }
            _ => body["echo"].clone(),
        }),
        _ => Ret::Done,
    })
}

/// What the reads of a transaction found, if the response repeats all its micro-operations.
fn reads(mops: &[Mop], completed: &[Json]) -> Option<Vec<Value>> {
    let mut found = Vec::new();
    for (mop, step) in mops.iter().zip(completed) {
        let result = value(step.get(2)?)?;
        if step[0] != mop.f() || value(&step[1])? != *mop.key() {
            return None;
        }
        match mop {
            Mop::Read { .. } => found.push(result),
            Mop::Write { value, .. } | Mop::Append { value, .. } if *value == result => {}
            _ => return None,
        }
    }
    (mops.len() == completed.len()).then_some(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_counts_only_in_the_form_that_the_protocol_demands() {
        let read = json!({"f": "read", "key": 0});
        let txn = json!({"f": "txn", "value": [["w", 1, 2], ["r", 1, null]]});
        let poll = json!({"f": "poll", "value": {"1": 0}});
        for (workload, op, body, expected) in [
            ("broadcast", &read, json!({"messages": [1.0, 2, 1]}), Some("[1 2]")),
            ("broadcast", &read, json!({"messages": null}), Some("[]")),
            ("broadcast", &read, json!({"value": [1]}), None),
            ("g-counter", &read, json!({"value": 3}), Some("3")),
            ("g-counter", &read, json!({"value": null}), None),
            ("register", &read, json!({}), None),
            ("unique-ids", &json!({"f": "generate"}), json!({}), None),
            ("wr", &txn, json!({"txn": [["w", 1, 2], ["r", 1, 2]]}), Some("[2]")),
            ("wr", &txn, json!({"txn": [["r", 1, 2]]}), None),
            ("wr", &txn, json!({"txn": [["w", 1, 2]]}), None),
            ("wr", &txn, json!({"txn": [["w", 1, 3], ["r", 1, 2]]}), None),
            ("wr", &txn, json!({"txn": [["w", 1, 2], ["r", 9, 2]]}), None),
            ("log", &poll, json!({"msgs": {"1": [[0, 7]], "2": null}}), Some(r#"{"1":[[0,7]],"2":[]}"#)),
            ("log", &poll, json!({"msgs": {"1": [7]}}), None),
        ] {
            let op = jsonl::operation(op.as_object().unwrap().clone()).unwrap();
            assert_eq!(
                response(workload, &op, &body).map(|ret| ret.to_string()).as_deref(),
                expected,
                "{body}"
            );
        }
    }
}
