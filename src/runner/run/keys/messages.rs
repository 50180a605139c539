//! The keys of queues and logs. They have no read of a whole key, but they can fetch a message.

use super::{
    Allocator,
    first_write::{FirstWrite, PATIENCE},
    probe::Probe,
};
use crate::{
    adapter::exchange::Status, exit::Refused, operations::normalized, runner::worker::HOLD_BACK,
    scenario::Test, time::sleep,
};
use checkers::{Op, Ret, Value};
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

/// Fetches the first write, if it is a message. A broker may accept one for a queue that nothing has declared, and drop
/// it. A new message replaces it, so that the key is as the caller has left it. Returns whether a message has arrived.
pub(super) async fn is_delivered(test: &Test, first: &mut FirstWrite<'_>) -> bool {
    let Some((op, nothing)) = fetch(test, first.key) else { return true };
    let clock = first.shared.clock;
    let until = clock.now().saturating_add(test.bounds.set_up.ns());
    let mut sent_at = clock.now();
    while clock.now() < until {
        if let Some(ret) = first.send(op.clone()).await.result().filter(|ret| differ(ret, &nothing)) {
            first.advance(&op, ret);
            first.prove(None, None).await;
            return true;
        }
        sleep(HOLD_BACK).await;
        // The loss of a single message is for the checker to report.
        if clock.now() - sent_at >= PATIENCE {
            first.prove(None, None).await;
            sent_at = clock.now();
        }
    }
    false
}

impl Allocator<'_> {
    /// Refuses the run at the first small key that has a message, since the load would consume all of them.
    pub(super) async fn refuse_other_messages(&self) -> Result<(), Refused> {
        let (mut probe, until) = (Probe::new(self.shared, 0), self.shared.clock.now() + PATIENCE);
        // The fetch of an empty queue may wait for a message, so the keys that the load takes later get a time limit.
        let has_time = |key: &usize| *key < self.demand.least || self.shared.clock.now() < until;
        for key in (0..self.demand.wanted).take_while(has_time).filter(|_| self.trial.image.is_none()) {
            let Some((op, nothing)) = fetch(self.test, key as i64) else { break };
            let sent = probe.send(op).await;
            let has_message = match &sent.outcome {
                Outcome::Ok(ret, _) => differ(ret, &nothing),
                // The test cannot read a message of another shape.
                Outcome::Info(_) => sent.exchange.status == Some(Status::Success),
                Outcome::Fail(_) => false,
            };
            if has_message {
                let taken = self.test.own_operations().is_some() || matches!(sent.op, Op::Dequeue { .. });
                return Err(Refused(format!(
                    "the key {key} has a message that this test has not sent{}: give the test keys of its own, as with \
                     `test-{{{{ key }}}}`, or start the system without data",
                    if taken { ", and which it has now taken" } else { "" }
                )));
            }
        }
        Ok(())
    }
}
