//! The requests that ended without a success: how long each took, and whether a fault can explain that.

use super::{Span, due};
use crate::{History, OpOutcome, Operation, transactions::predicate};
use std::collections::BTreeMap;

/// What a history does not say about its timeouts.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Timeouts {
    /// After so many nanoseconds a client gives up.
    pub after_ns: u64,
    /// For how long a recovery may go on, once a node has served again.
    pub recovery_ns: u64,
}

impl Timeouts {
    /// With these values of its fields.
    pub fn new(after_ns: u64, recovery_ns: u64) -> Self {
        Timeouts { after_ns, recovery_ns }
    }
}

impl Default for Timeouts {
    fn default() -> Self {
        Timeouts { after_ns: u64::MAX, recovery_ns: 10_000_000_000 }
    }
}

pub(super) struct Unanswered<'a> {
    pub(super) operation: &'a Operation,
    /// From when it was sent.
    pub(super) took_ns: u64,
    has_timed_out: bool,
    /// Whether it is a transaction that has failed, which may be the system's answer to a conflict.
    pub(super) is_abort: bool,
    /// Whether it overlaps a fault or the recovery from one.
    pub(super) is_disturbed: bool,
}

impl Unanswered<'_> {
    /// An error that comes in time is a matter of availability. One that comes late may be a gateway's timeout.
    pub(super) fn exceeds(&self, limit: Span) -> bool {
        self.has_timed_out || self.took_ns > limit.0
    }
}

/// `in_force` are the times of the faults, in order.
pub(super) fn all<'a>(
    history: &History,
    load: &'a [Operation],
    in_force: &[(u64, u64)],
    timeouts: Timeouts,
) -> Vec<Unanswered<'a>> {
    let mut successes = BTreeMap::<_, Vec<&Operation>>::new();
    for success in load.iter().filter(|it| matches!(it.outcome, OpOutcome::Ok(_))) {
        successes.entry(&success.meta.node).or_default().push(success);
    }
    let recovered = |healed: u64, operation: &Operation| {
        let of_node = successes.get(&operation.meta.node)?;
        let first = of_node.get(of_node.partition_point(|it| it.call < healed))?;
        first.ret?.checked_add(timeouts.recovery_ns)
    };
    let unanswered = |operation: &'a Operation| {
        let end = match operation.outcome {
            OpOutcome::Ok(_) => return None,
            OpOutcome::Fail | OpOutcome::Info => time_of(history, operation.ret_index?)?,
        };
        let took_ns = end.saturating_sub(operation.call);
        let last_fault = in_force[..in_force.partition_point(|(since, _)| *since <= end)].last();
        Some(Unanswered {
            operation,
            took_ns,
            has_timed_out: took_ns >= timeouts.after_ns - timeouts.after_ns / 10,
            is_abort: matches!(operation.outcome, OpOutcome::Fail)
                && ["txn", "transfer", predicate::WRITE].contains(&operation.op.f()),
            is_disturbed: last_fault.is_some_and(|(_, healed)| {
                recovered(*healed, operation).is_none_or(|at| due(operation) <= at)
            }),
        })
    };
    load.iter().filter_map(unanswered).collect()
}

/// The time of the event with this index. Indexes increase, but may have gaps.
fn time_of(history: &History, index: u64) -> Option<u64> {
    let (mut from, mut to) = (0, history.events.len());
    while from < to {
        let middle = from.midpoint(to);
        let event = history.events.get(middle);
        match event.index.cmp(&index) {
            std::cmp::Ordering::Less => from = middle + 1,
            std::cmp::Ordering::Equal => return Some(event.time),
            std::cmp::Ordering::Greater => to = middle,
        }
    }
    None
}
