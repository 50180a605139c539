//! The keys of queues and logs. They have no read of a whole key, but they can fetch a message.

use super::{
    Allocator,
    first_write::{FirstWrite, PATIENCE},
    probe::{Probe, Sent},
    way_to_small_keys,
};
use crate::{
    adapter::exchange::Status, exit::Refused, operations::normalized, runner::worker::HOLD_BACK,
    scenario::Test, time::sleep,
};
use checkers::{Op, Ret, Value};
use std::ops::Range;
use workloads::Outcome;

/// The operation that fetches a message from a key, and its result if there is none.
pub(super) fn fetch(test: &Test, key: i64) -> Option<(Op, Ret)> {
    let (number, key, kinds) = (key, key.into(), test.operations());
    match test.own_operations() {
        // As a `pop` does, it takes no argument, has a known result, and leaves an empty key as it is.
        Some(own) if own.has_model() => own.script(number, &mut 0).into_iter().find_map(|op| {
            let takes_nothing = matches!(&op, Op::Custom { value: serde_json::Value::Null, .. });
            let is_idle = own.next(own.initial(), &op).is_ok_and(|next| next == *own.initial());
            let nothing = own.returns(own.initial(), &op).ok()?.filter(|_| takes_nothing && is_idle)?;
            Some((op, Ret::Custom(nothing)))
        }),
        None if kinds.contains(&"dequeue") => Some((Op::Dequeue { key }, Ret::Value(Value::Nil))),
        None if kinds.contains(&"poll") => {
            let poll = Op::Custom { f: "poll".into(), key: Some(key), value: 0.into() };
            Some((poll, Ret::Custom(serde_json::json!([]))))
        }
        _ => None,
    }
}

/// Whether a result is another than the expected one.
pub(super) fn differ(result: &Ret, expected: &Ret) -> bool {
    match (result, expected) {
        (Ret::Custom(result), Ret::Custom(expected)) => normalized(result) != *expected,
        _ => result != expected,
    }
}

/// Whether a fetch has given a message. The test cannot read one of another shape.
fn has_message(sent: &Sent, nothing: &Ret) -> bool {
    match &sent.outcome {
        Outcome::Ok(ret, _) => differ(ret, nothing),
        Outcome::Info(_) => sent.exchange.status == Some(Status::Success),
        Outcome::Fail(_) => false,
    }
}

/// The response to a fetch, apart from its key.
fn response(sent: &Sent) -> String {
    let key = sent.op.key().map(ToString::to_string).unwrap_or_default();
    sent.exchange.response.as_deref().unwrap_or_default().replace(&key, "")
}

impl Allocator<'_> {
    /// A message that lacks the field which the test reads gives nil, but unlike an empty queue not always with the same
    /// response.
    fn refuse_unreadable_message(&self, sent: &Sent) -> Result<(), Refused> {
        if sent.result().is_none() {
            return Ok(());
        }
        let first = self.empty_fetch.get_or_init(|| sent.clone());
        let lacking = sent.exchange.lacking.as_ref().or(first.exchange.lacking.as_ref());
        match lacking.filter(|_| response(first) != response(sent)) {
            None => Ok(()),
            Some(value) => Err(Refused(format!(
                "`{}` gets different responses in which `{value}` finds nothing, so it may have taken messages that this \
                 test has not sent. They are not shown. Give the test queues of its own, and check `value`. If an empty \
                 queue responds like that, recognise it by one of its fields, as in `value: none if body.empty else {value}`",
                sent.op.f()
            ))),
        }
    }

    fn other_message(&self, fetch: &Op) -> Refused {
        Refused(format!(
            "`{fetch}` has returned a message that this test has not sent{}. It is not shown, since it may be your data. \
             Give the test queues of its own, as with `test-{{{{ key }}}}`, and check that `value` selects what was sent, \
             and nil if the queue is empty{}",
            if fetch.f() == "poll" { "" } else { ", and which it has now taken" },
            way_to_small_keys(self.test)
        ))
    }

    /// Refuses the run at the first of these keys that has a message, since the load would consume all of them. `proof` has
    /// had a message delivered, and has left another at its key.
    pub(super) async fn refuse_other_messages(
        &self,
        keys: Range<i64>,
        proof: Option<&mut FirstWrite<'_>>,
    ) -> Result<(), Refused> {
        let home = self.shared.spare.lock().as_ref().map_or(0, |(node, _)| *node);
        let (mut probe, until) = (Probe::new(self.shared, home), self.shared.clock.now() + PATIENCE);
        // The fetch of an empty queue may wait for a message, so the keys that the load takes later get a time limit.
        let has_time =
            |key: &i64| key - keys.start < self.demand.least as i64 || self.shared.clock.now() < until;
        for key in keys.clone().take_while(has_time).filter(|_| self.trial.image.is_none()) {
            let Some((op, nothing)) = fetch(self.test, key) else { break };
            let sent = probe.send(op).await;
            let result = sent.result().map(Ret::to_string).unwrap_or_default();
            match &proof {
                Some(proof) if proof.has_own_value(&result) == Some(true) => {
                    return Err(self.refusal(format!(
                        "the key {key} returns what was sent to the key {}; check that the requests pass the whole key",
                        proof.key
                    )));
                }
                _ if has_message(&sent, &nothing) => return Err(self.other_message(&sent.op)),
                Some(_) => {}
                None => self.refuse_unreadable_message(&sent)?,
            }
        }
        Ok(())
    }

    /// Fetches the first write, if it is a message. A new message then replaces it, so that the key is as the caller has left
    /// it, and must not show at the other keys.
    pub(super) async fn prove_delivery(&self, first: &mut FirstWrite<'_>) -> Result<(), Refused> {
        let Some((op, nothing)) = fetch(self.test, first.key) else { return Ok(()) };
        let message = self.await_message(first, &op, &nothing).await?;
        if first.has_own_value(&message.to_string()) == Some(false) {
            return Err(self.other_message(&op));
        }
        first.advance(&op, &message);
        first.prove(None, None).await;
        // A single queue is every key's.
        let count = if self.demand.least > 1 { self.demand.wanted as i64 } else { 1 };
        self.refuse_other_messages(first.key + 1..first.key + count, Some(first)).await
    }

    /// A broker may accept a message for a queue that nothing has declared, and drop it.
    async fn await_message(
        &self,
        first: &mut FirstWrite<'_>,
        fetch: &Op,
        nothing: &Ret,
    ) -> Result<Ret, Refused> {
        let clock = self.shared.clock;
        let until = clock.now().saturating_add(self.test.bounds.set_up.ns());
        let mut sent_at = clock.now();
        while clock.now() < until {
            let sent = first.send(fetch.clone()).await;
            if has_message(&sent, nothing) {
                return sent.result().cloned().ok_or_else(|| self.other_message(fetch));
            }
            if first.has_own_value(&response(&sent)) != Some(true) {
                self.refuse_unreadable_message(&sent)?;
            }
            sleep(HOLD_BACK).await;
            // The loss of a single message is for the checker to report.
            if clock.now() - sent_at >= PATIENCE {
                first.prove(None, None).await;
                sent_at = clock.now();
            }
        }
        let last =
            first.sent.iter().rfind(|sent| sent.op.f() == fetch.f()).map(Sent::quoted).unwrap_or_default();
        Err(self.refusal(self.mistake().unwrap_or(format!(
            "messages are accepted, but none has arrived within `bounds.set-up`; check that both requests name the same \
             queue{last}"
        ))))
    }
}
