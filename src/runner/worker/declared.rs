//! The client of a workload with declared operations: resends the idempotent ones.
//!
//! ```text
//! fail                    ─▶ fail
//! ok, resent, anything    ─▶ ok       with the first result
//! unknown, resent, ok     ─▶ ok
//! unknown, resent, else   ─▶ unknown  the first attempt may still take effect
//! ```
//! All attempts are one operation of the history, so the model applies it once.

use super::HOLD_BACK;
use crate::{
    adapter::{
        Adapter, Session,
        exchange::{self, Exchange},
    },
    idempotency::{fresh_key, with_key},
    operations::Declared,
    time::{sleep, timeout},
};
use async_trait::async_trait;
use checkers::{Op, Ret, jsonl};
use serde_json::json;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use workloads::{Client, Outcome};

/// The `path` in the history of an operation whose resend reached the system.
pub(crate) const RESENT: &str = "resent";
/// How often an operation of unknown outcome is resent.
const RESENDS: u32 = 2;
/// One in so many successes is resent.
const EVERY: u64 = 4;
/// How long a new connection may take, unless an operation may take longer.
const RECONNECT: Duration = Duration::from_secs(5);

/// What all clients of a run share.
pub(crate) struct Sender {
    declared: Declared,
    adapter: Arc<dyn Adapter>,
    /// Whether the clients take operations as JSON. Others know a name such as `read` only as the
    /// built-in operation.
    takes_json: bool,
    /// Process numbers for further connections, which appear in no history.
    next_process: AtomicU64,
}

impl Sender {
    pub(crate) fn new(declared: Declared, adapter: Arc<dyn Adapter>, takes_json: bool) -> Arc<Self> {
        Arc::new(Sender { declared, adapter, takes_json, next_process: AtomicU64::new(1 << 30) })
    }

    pub(crate) fn wrap(self: &Arc<Self>, client: Box<dyn Client>, session: &Session) -> Box<dyn Client> {
        let (sender, session) = (self.clone(), session.clone());
        Box::new(Resending { sender, session, connections: [Some(client), None], successes: BTreeMap::new() })
    }

    /// The time for all attempts of an operation, each of which has `op_timeout`.
    pub(crate) fn deadline(&self, op: &Op, op_timeout: Duration) -> Duration {
        match self.declared.rule(op.f()).is_some_and(|rule| rule.idempotent) {
            true => (op_timeout + op_timeout.max(RECONNECT) + HOLD_BACK) * (RESENDS + 2),
            false => op_timeout,
        }
    }

    async fn invoke(&self, client: &mut dyn Client, op: &Op) -> Outcome {
        let outcome = match self.takes_json {
            true => client.invoke(op).await,
            false => match jsonl::operation(jsonl::words(op)) {
                Ok(built_in) => client.invoke(&built_in).await,
                Err(why) => {
                    return Outcome::Fail(format!("this system knows only the built-in `{}`: {why}", op.f()));
                }
            },
        };
        let Outcome::Ok(ret, served) = outcome else { return outcome };
        let ret = match ret {
            Ret::Done => match self.declared.rule(op.f()).and_then(|rule| rule.result_needed_by()) {
                Some(key) => {
                    let purpose = if key == "returns" { "to compare with" } else { "for" };
                    return Outcome::Info(format!(
                        "the response to `{}` has no `value` {purpose} `{key}`",
                        op.f()
                    ));
                }
                None => ret,
            },
            Ret::Custom(_) => ret,
            Ret::Value(value) => Ret::Custom(json!(value)),
            Ret::Swapped { swapped, .. } => Ret::Custom(json!(swapped)),
            Ret::Txn(reads) => Ret::Custom(json!(reads)),
        };
        Outcome::Ok(ret, served)
    }
}

struct Resending {
    sender: Arc<Sender>,
    session: Session,
    /// To the client's own node, and to the next one if the client fails over.
    connections: [Option<Box<dyn Client>>; 2],
    successes: BTreeMap<String, u64>,
}

/// `false` says that the system declined, which it need not remember under the key: another attempt
/// may then take effect.
fn is_declined(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Ok(Ret::Custom(result), _) if *result == false)
}

impl Resending {
    async fn connection(&mut self, which: usize) -> Result<&mut Box<dyn Client>, String> {
        let slot = &mut self.connections[which];
        if let Some(client) = slot {
            return Ok(client);
        }
        let mut session =
            Session { process: self.sender.next_process.fetch_add(1, Relaxed), ..self.session.clone() };
        if which == 1 {
            std::mem::swap(&mut session.home, &mut session.others[0]);
        }
        let connected =
            timeout(session.op_timeout.max(RECONNECT), self.sender.adapter.connect(&session)).await;
        let client =
            connected.ok_or_else(|| format!("no client of {} was ready in time", session.home.name))??;
        Ok(slot.insert(client))
    }

    async fn attempt(&mut self, which: usize, op: &Op, key: &Arc<str>) -> (Outcome, Exchange) {
        let (sender, limit) = (self.sender.clone(), self.session.op_timeout);
        let client = match self.connection(which).await {
            Ok(client) => client,
            Err(why) => return (Outcome::Fail(why), Exchange::default()),
        };
        let attempt = with_key(key.clone(), timeout(limit, sender.invoke(&mut **client, op)));
        let (outcome, mut exchange) = exchange::capture(attempt).await;
        let outcome = outcome.unwrap_or_else(|| Outcome::Info(format!("timed out after {limit:?}")));
        if let Outcome::Info(_) = outcome {
            // A late response would be taken for that of the next request.
            self.connections[which] = None;
        }
        if which == 1 {
            exchange.node.get_or_insert_with(|| self.session.others[0].name.to_string());
        }
        (outcome, exchange)
    }

    async fn send_idempotent(&mut self, op: &Op) -> Outcome {
        let (key, other) = (fresh_key(), self.session.others.len().min(1));
        let (mut outcome, mut noted) = self.attempt(0, op, &key).await;
        let (mut responses, mut resent) = (vec![summary(&outcome, &noted)], false);
        if matches!(outcome, Outcome::Ok(..)) && !is_declined(&outcome) {
            let successes = self.successes.entry(op.f().to_owned()).or_default();
            *successes += 1;
            if *successes % EVERY == 1 {
                let (again, exchange) = self.attempt(other, op, &key).await;
                resent = matches!(again, Outcome::Ok(..)) || exchange.response.is_some();
                responses.push(summary(&again, &exchange));
            }
        }
        for which in [other, 0].into_iter().cycle().take(RESENDS as usize) {
            if !matches!(outcome, Outcome::Info(_)) {
                break;
            }
            sleep(HOLD_BACK).await;
            let (again, exchange) = self.attempt(which, op, &key).await;
            responses.push(summary(&again, &exchange));
            if is_declined(&again) {
                break;
            }
            // A 409 or a 202 may be about the first attempt, which then has yet to get its result.
            if matches!(again, Outcome::Ok(..)) && !exchange.may_be_in_progress {
                let (uninterpretable, is_unframed) = (noted.uninterpretable.take(), noted.is_unframed);
                (outcome, noted, resent) =
                    (again, Exchange { uninterpretable, is_unframed, ..exchange }, true);
            }
        }
        let several = responses.len() > 1;
        exchange::restore(noted);
        if several {
            exchange::response(|| format!("id {key}: {}", responses.join("; resent: ")));
        }
        if let Outcome::Ok(_, served) = &mut outcome {
            served.path = resent.then(|| RESENT.into()).or(served.path.take());
            // The next operation has no time for this. It tries again if this fails.
            let _ = self.connection(0).await;
        }
        outcome
    }
}

fn summary(outcome: &Outcome, exchange: &Exchange) -> String {
    let text = match (outcome, &exchange.response) {
        (_, Some(text)) | (Outcome::Fail(text) | Outcome::Info(text), None) => text.clone(),
        (Outcome::Ok(ret, _), None) => ret.to_string(),
    };
    text.trim().chars().take(120).collect()
}

#[async_trait]
impl Client for Resending {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        let sender = self.sender.clone();
        if sender.declared.rule(op.f()).is_some_and(|rule| rule.idempotent) {
            return self.send_idempotent(op).await;
        }
        match self.connection(0).await {
            Ok(client) => sender.invoke(&mut **client, op).await,
            Err(why) => Outcome::Fail(why),
        }
    }
}
