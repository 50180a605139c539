//! The operations that may have emptied a key, which decide whether its loss would be a violation. Pure.

use super::effects::Effects;
use checkers::{Op, Ret, Value};
use workloads::Outcome;

/// With so many pending removals, one of them is assumed to apply to any write.
const KEPT: usize = 16;

#[derive(Default)]
pub(super) struct Removals {
    open: usize,
    last_end: u64,
    /// Those that may take effect at any time, as one of unknown outcome does.
    pending: Vec<Op>,
    /// How many elements a queue must still hold.
    backlog: i64,
}

impl Removals {
    pub(super) fn sending(&mut self) {
        self.open += 1;
    }

    /// If the system `is_eventual`, it may apply an acknowledged removal after a later write.
    pub(super) fn ended(&mut self, removal: &Op, outcome: &Outcome, now: u64, is_eventual: bool) {
        (self.open, self.last_end) = (self.open.saturating_sub(1), now);
        let is_dequeue = matches!(removal, Op::Dequeue { .. });
        let (may_have_removed, is_pending) = match outcome {
            Outcome::Fail(_) => (false, false),
            Outcome::Info(_) => (true, true),
            Outcome::Ok(ret, _) => (*ret != Ret::Value(Value::Nil), is_eventual && !is_dequeue),
        };
        self.backlog -= i64::from(is_dequeue && may_have_removed);
        if is_pending && self.pending.len() < KEPT {
            self.pending.push(removal.clone());
        }
    }

    pub(super) fn enqueued(&mut self) {
        self.backlog += 1;
    }

    /// Whether one has overlapped with an operation that was sent at `call`.
    pub(super) fn overlap(&self, call: u64) -> bool {
        self.open > 0 || self.last_end >= call
    }

    pub(super) fn is_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Whether a checker would accept an empty key after `write`.
    pub(super) fn explain_loss_of(&self, write: &Op, effects: &Effects, is_eventual: bool) -> bool {
        if matches!(write, Op::Enqueue { .. }) {
            return self.is_pending() && self.backlog <= 0;
        }
        // In another order, a removal of an older value can follow a write that this value has made fail.
        let applies = |removal| is_eventual || self.pending.len() == KEPT || effects.may_undo(removal, write);
        effects.knows_removals() && self.pending.iter().any(applies)
    }
}
