//! Derives the [`Effect`] of a declared operation, which lets the engines drop operations of unknown
//! outcome that nothing can have seen, and shrink counterexamples.

use super::Declared;
use checkers::{Effect, Op, Value};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value as Json;
use std::collections::HashSet;

/// Stands for every state that the expressions do not tell apart.
const OTHER: &str = "\0any other state";
/// Beyond this many values, operations on further ones are opaque.
const MAX_VALUES: usize = 1 << 21;

/// An effect borrows its values from its operation, which has them only as JSON, if at all.
static VALUES: Mutex<Option<HashSet<&'static Value>>> = Mutex::new(None);

pub(super) fn of(declared: &Declared, op: &Op, result: Option<&Json>) -> Effect<&'static Value> {
    let reads = declared.rule(op.f()).is_some_and(|rule| !rule.writes());
    derive(declared, op, result).unwrap_or(if reads { Effect::Observe(None) } else { Effect::Opaque })
}

fn derive(declared: &Declared, op: &Op, result: Option<&Json>) -> Option<Effect<&'static Value>> {
    let rule = declared.rule(op.f())?;
    let result = result.filter(|_| rule.is_checked());
    let mut states = vec![Json::from(OTHER)];
    let other = states[0].clone();
    for (formula, compared) in
        [rule.next.as_ref().zip(Some(&other)), rule.returns.as_ref().zip(result)].into_iter().flatten()
    {
        for state in formula.distinguished(op, compared)? {
            if !states.contains(&state) {
                states.push(state);
            }
        }
    }
    let mut possible = Vec::new();
    for state in &states {
        possible.extend(declared.step(state, op, result).ok()?.map(|next| (state, next)));
    }
    let changes: Vec<_> = possible.iter().filter(|(state, next)| *state != next).collect();
    let everywhere = possible.len() == states.len();
    // A state that only compares equal takes the same branch, and may change where the other does not.
    let mut twins = Vec::new();
    for twin in states.iter().map(twin).filter(|twin| !states.contains(twin)) {
        twins.extend(declared.step(&twin, op, result).ok()?.map(|next| (twin, next)));
    }
    match (&possible[..], &changes[..]) {
        (_, []) if twins.iter().any(|(twin, next)| twin != next) => None,
        ([(state, _)], []) if **state != OTHER => Some(Effect::Observe(identity(state))),
        (_, []) => Some(Effect::Observe(None)),
        ([(_, to), rest @ ..], _)
            if everywhere
                && *to != OTHER
                && rest.iter().all(|(_, next)| next == to)
                && twins.iter().all(|(_, next)| next == to) =>
        {
            Some(Effect::Set { to: identity(to)? })
        }
        // With a result it is impossible in every other state; without, it has no effect there.
        (_, [(from, to)]) if **from != OTHER && (possible.len() == 1 || result.is_none()) => {
            Some(Effect::Swap { from: identity(from)?, to: identity(to)? })
        }
        _ => None,
    }
}

/// The state with `true` and 1 exchanged, and `false` and 0, which expressions take for equal.
fn twin(state: &Json) -> Json {
    match state {
        Json::Bool(truth) => u8::from(*truth).into(),
        Json::Array(items) => items.iter().map(twin).collect(),
        Json::Object(fields) => fields.iter().map(|(name, field)| (name, twin(field))).collect(),
        _ if *state == 0 || *state == 1 => (*state == 1).into(),
        _ => state.clone(),
    }
}

/// The state as a value. Booleans have none, since expressions take `true` for equal to 1.
fn identity(state: &Json) -> Option<&'static Value> {
    fn is_exact(value: &Value) -> bool {
        match value {
            Value::Bool(_) => false,
            Value::List(items) => items.iter().all(is_exact),
            _ => true,
        }
    }
    let value = Value::deserialize(state).ok().filter(is_exact)?;
    let mut values = VALUES.lock();
    let values = values.get_or_insert_default();
    if !values.contains(&value) && values.len() < MAX_VALUES {
        values.insert(Box::leak(Box::new(value.clone())));
    }
    values.get(&value).copied()
}
