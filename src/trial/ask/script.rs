//! The operations that `tribunal try` shows, on the keys that the allocator has chosen. Pure.

use crate::{
    runner::{
        key_layout::{keys_of, map_keys},
        run::keys::Allocation,
    },
    scenario::Test,
};
use checkers::{Mop, Op};
use std::{collections::BTreeMap, sync::Arc};

/// How many keys a script may need.
pub(super) const KEYS: usize = 8;
/// The key of the samples that nothing writes at first.
pub(super) const MISSING: i64 = 13;
/// The samples have no value above this.
const LAST_SAMPLE_VALUE: i64 = 4;

#[derive(Clone)]
pub(super) struct Step {
    pub(super) workload: &'static str,
    pub(super) op: Op,
    /// Whether the test's own workload sends such operations.
    pub(super) is_used: bool,
}

pub(super) struct Script {
    pub(super) steps: Vec<Step>,
    /// The key of declared operations.
    pub(super) key: i64,
    /// Whether the warm-up has other keys. A system with a single object has none.
    pub(super) is_separate: bool,
    /// The keys for the warm-up.
    pub(super) rest: Allocation,
}

/// `samples` has one operation of each built-in kind that the system supports, with its workload.
pub(super) fn script(test: &Test, keys: &Allocation, samples: Vec<(&'static str, Op)>) -> Script {
    let (layout, first) = (&keys.layout, usize::from(!keys.recorded.is_empty()));
    let is_separate = match layout.checked.len() {
        0 => test.workload.keys > 1 || keys.recorded.is_empty() && test.own_operations().is_none(),
        checked => checked >= first + KEYS + test.workload.keys as usize,
    };
    let first = if is_separate { first } else { 0 };
    let available = if is_separate { KEYS } else { layout.checked.len().max(1) };
    let (key, mut last_value) = (layout.key(first as i64), keys.last_value);
    let steps = match test.own_operations() {
        Some(own) => {
            let step = |op| Step { workload: test.workload().name(), op, is_used: true };
            own.script(key, &mut last_value).into_iter().map(step).collect()
        }
        None => {
            last_value += LAST_SAMPLE_VALUE;
            let own = |index: usize| (index < available).then(|| layout.key((first + index) as i64));
            place(test, samples, own, keys, is_separate)
        }
    };
    let rest = Allocation {
        layout: if is_separate { layout.skip(first + KEYS) } else { layout.clone() },
        last_value,
        recorded: if is_separate { Vec::new() } else { keys.recorded.clone() },
        ..Allocation::default()
    };
    Script { steps, key, is_separate, rest }
}

/// Gives the samples their keys and unused values. Those for which no key is left are dropped.
fn place(
    test: &Test,
    samples: Vec<(&'static str, Op)>,
    own_key: impl Fn(usize) -> Option<i64>,
    keys: &Allocation,
    is_separate: bool,
) -> Vec<Step> {
    let kinds = test.operations();
    // The sample of a transaction appends, which only one workload does.
    let is_sent = |workload: &str, op: &Op| {
        kinds.contains(&op.f()) && (op.f() != "txn" || workload == test.workload.name)
    };
    let is_own = |workload: &str| {
        samples.iter().any(|(its, op)| *its == workload && op.f() != "read" && is_sent(its, op))
    };
    let is_read = |workload: &str| samples.iter().any(|(its, op)| *its == workload && op.f() == "read");
    let mut placed: BTreeMap<(&str, i64), Option<i64>> = BTreeMap::new();
    let (mut own, mut others, mut steps) = (0.., keys.unused.., Vec::new());
    for (workload, op) in &samples {
        let is_used = is_own(workload) && (op.f() == "read" || is_sent(workload, op));
        if !is_used && !is_separate && *workload != "bank" {
            continue;
        }
        // The allocator has seen its keys to be empty only by the reads of the test's own workload.
        let is_checked = is_own(workload) || is_read(workload) && kinds.contains(&"read");
        for key in keys_of(op) {
            placed
                .entry((workload, key))
                .or_insert_with(|| if is_checked { own.next().and_then(&own_key) } else { others.next() });
        }
        if keys_of(op).iter().all(|key| placed[&(*workload, *key)].is_some()) {
            let op = map_keys(op.clone(), |key| placed[&(*workload, key)].unwrap_or(key));
            steps.push(Step { workload, op: with_values_after(op, keys.last_value), is_used });
        }
    }
    steps
}

/// A service may take a value for the id of an order, and a single set has the allocator's element already.
fn with_values_after(mut op: Op, last: i64) -> Op {
    use checkers::Value::Int;
    let values = match &mut op {
        Op::Write { value, .. } | Op::Add { value, .. } | Op::Enqueue { value, .. } => vec![value],
        Op::Remove { value, .. }
        | Op::Contains { value, .. }
        | Op::Append { value, .. }
        | Op::Push { value, .. } => vec![value],
        Op::Cas { expected, new, .. } => vec![expected, new],
        Op::Txn { mops } => Vec::from_iter(Arc::make_mut(mops).iter_mut().filter_map(|mop| match mop {
            Mop::Write { value, .. } | Mop::Append { value, .. } => Some(value),
            Mop::Read { .. } => None,
        })),
        Op::Custom { f, value, .. } if &**f == "send" => {
            *value = (last + 1).into();
            vec![]
        }
        _ => vec![],
    };
    for value in values {
        if let Int(number @ ..=LAST_SAMPLE_VALUE) = value {
            *number += last;
        }
    }
    op
}
