//! The first operations of a run, which show how a test file maps each case, and the rules for them. A random warm-up
//! may miss the missing key or the failed comparison, and leave a wrong mapping to the checker.

use super::keys::Sent;
use crate::{
    adapter::{exchange::Status, hooks::is_read},
    operations::Declared,
    runner::worker::Shared,
    scenario::Test,
};
use checkers::{Key, Op, Value};
use serde_json::Value as Json;
use std::collections::BTreeMap;
use workloads::Outcome;

/// A common reason for a rejected request.
pub(super) const NUMBERS: &str =
    " (in `json`, \"{{ key }}\" and \"{{ value }}\" are numbers; for text, write \"{{ value|string }}\")";
/// How many operations are drawn in search of unused values.
const DRAWS: usize = 200;

/// Empty unless the workload writes registers. Only kinds of operation that it has are used.
pub(super) fn of_register(shared: &Shared, kinds: &[&str], is_first_used: bool) -> Vec<Op> {
    if shared.workload != "register" || shared.rehearsal.is_some() {
        return vec![];
    }
    let mut reads = shared.arrivals.final_ops();
    // The first key may have been written already.
    reads.rotate_left(usize::from(is_first_used));
    // Values must be the generator's, so that none is used twice.
    let mut values = (0..DRAWS).filter_map(|_| match shared.arrivals.any(u64::MAX, "") {
        Op::Write { value, .. } | Op::Cas { new: value, .. } => Some(value),
        _ => None,
    });
    let (Some(read @ Op::Read { key, .. }), [Some(first), Some(second), Some(third), Some(fourth)]) =
        (reads.first(), [(); 4].map(|()| values.next()))
    else {
        return vec![];
    };
    let cas = |expected: &Value, new: &Value| Op::Cas {
        key: key.clone(),
        expected: expected.clone(),
        new: new.clone(),
    };
    let held = if kinds.contains(&"write") { &second } else { &first };
    let mut script =
        vec![cas(&Value::Nil, &first), Op::Write { key: key.clone(), value: second.clone() }, read.clone()];
    script.extend(reads.get(1).cloned());
    script.extend([cas(held, &third), read.clone(), cas(held, &fourth), read.clone()]);
    // The second one finds no key.
    script.extend([Op::Delete { key: key.clone() }, read.clone(), Op::Delete { key: key.clone() }]);
    script.retain(|op| op.f() == "read" || kinds.contains(&op.f()));
    script
}

/// A case that gives no result at a node that takes writes, so that no checker would see the system get it wrong.
/// The operations were sent one after the other, to keys that were empty. Pure.
pub(crate) fn unchecked_case(test: &Test, all: &[Sent]) -> Option<String> {
    let own = test.own_operations();
    let is_write = |op: &Op| own.map_or(!is_read(op), |own| !own.is_final_read(op.f()));
    let takes_writes =
        |node| all.iter().any(|it| it.node == node && it.result().is_some() && is_write(&it.op));
    let is_create = |op: &Op| matches!(op, Op::Cas { expected: Value::Nil, .. });
    // By key: the state in a declared model, or just that it is no longer missing. `None` if it is unknown.
    let mut states: BTreeMap<Option<&Key>, Option<Json>> = BTreeMap::new();
    for (index, sent @ Sent { op, outcome, .. }) in all.iter().enumerate() {
        let is_missing = !states.contains_key(&op.key());
        let state = states.get(&op.key()).cloned().unwrap_or_else(|| own.map(|own| own.initial().clone()));
        if is_write(op) && !matches!(outcome, Outcome::Fail(_)) {
            let next = own.zip(state.as_ref()).and_then(|(own, state)| own.next(state, op).ok());
            states.insert(op.key(), next.filter(|_| sent.result().is_some()));
        }
        let is_retried =
            all.get(index + 1).is_some_and(|next| next.op == *op || is_create(op) && is_create(&next.op));
        if !is_write(op) || !takes_writes(sent.node) || is_retried && matches!(outcome, Outcome::Fail(_)) {
            continue;
        }
        let (f, is_refused) =
            (op.f(), matches!(sent.exchange.status, Some(Status::Success | Status::Rejection(_))));
        let is_answered = is_refused || sent.exchange.status.is_none() && sent.exchange.response.is_some();
        let is_resent = own.and_then(|own| own.rule(f)).is_some_and(|rule| rule.idempotent);
        let why = match outcome {
            Outcome::Fail(_) if is_answered && is_missing && is_create(op) => Some(
                "a `cas` on a missing key always fails, so no key would be created by one: accept the response for a \
                 missing key in `ok`, and map that case, as with `If-None-Match: *`"
                    .to_owned(),
            ),
            Outcome::Fail(_) if is_answered => own.zip(state).and_then(|(own, state)| unchecked_refusal(own, &state, op)),
            Outcome::Info(_) if matches!(sent.exchange.status, Some(Status::Rejection(_))) && !is_resent => Some(format!(
                "a response to `{f}` is neither `ok` nor `fail`, and a write of unknown outcome can hide a loss: name \
                 the status in `ok` if it is a result, or in `fail` if the request has had no effect"
            )),
            _ => None,
        };
        if let Some(why) = why {
            return Some(why + &sent.quoted());
        }
    }
    None
}

/// What to change if an operation fails where the model expects it to be refused with a result.
pub(crate) fn unchecked_refusal(own: &Declared, state: &Json, op: &Op) -> Option<String> {
    let is_refused = own.rule(op.f())?.writes() && own.next(state, op).is_ok_and(|next| next == *state);
    let expected = own.returns(state, op).ok()?.filter(|_| is_refused)?;
    Some(format!(
        "{op}: the model expects the result {expected}; a refusal belongs under `ok`, since `fail` is not checked"
    ))
}
