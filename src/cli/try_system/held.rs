//! What the keys of `tribunal try` hold, and so what its built-in operations must return. Pure.

use checkers::{Key, Op, Ret, Value};
use std::collections::BTreeMap;
use workloads::Outcome;

enum Content {
    Register(Value),
    /// The key may be a set or a counter.
    Added(Value),
    /// An addition has had no result.
    MaybeAdded,
    Unknown,
}

/// A key without an entry has not been written.
#[derive(Default)]
pub(super) struct Held(BTreeMap<Key, Content>);

impl Held {
    /// Applies an operation. Returns what to fix if a run would take its result for a violation.
    pub(super) fn advance(&mut self, op: &Op, outcome: &Outcome) -> Option<String> {
        let key = op.key()?;
        let before = self.0.get(key);
        let (after, wrong) = match (op, outcome) {
            (Op::Read { .. }, Outcome::Ok(Ret::Value(read), _)) => {
                return Some(format!("{op}: {}", self.misread(before, read)?));
            }
            (Op::Read { .. }, _) => return None,
            (Op::Write { value, .. }, Outcome::Ok(..)) => (Content::Register(value.clone()), None),
            (Op::Add { value, .. }, Outcome::Ok(..)) => (Content::Added(value.clone()), None),
            (Op::Add { .. }, _) => (Content::MaybeAdded, None),
            (Op::Cas { expected, new, .. }, Outcome::Ok(Ret::Swapped { swapped, found }, _)) => {
                let held = match before {
                    Some(Content::Register(held)) => held.clone(),
                    None if *expected == Value::Nil => Value::Nil,
                    _ => return self.0.insert(key.clone(), Content::Unknown).and(None),
                };
                match found.as_ref().filter(|found| **found != held) {
                    _ if *swapped != (held == *expected) => {
                        (Content::Unknown, Some(format!("the key held {held}, but `swapped` is {swapped}")))
                    }
                    Some(found) => {
                        (Content::Unknown, Some(format!("the key held {held}, but `found` is {found}")))
                    }
                    None => (Content::Register(if *swapped { new.clone() } else { held }), None),
                }
            }
            (Op::Cas { .. }, Outcome::Fail(_)) => return None,
            _ => (Content::Unknown, None),
        };
        self.0.insert(key.clone(), after);
        wrong.map(|why| format!("{op}: {why}"))
    }

    fn misread(&self, content: Option<&Content>, read: &Value) -> Option<String> {
        match content {
            Some(Content::Register(written @ Value::Int(_)))
                if matches!(read, Value::Text(_) | Value::List(_)) =>
            {
                Some(format!("{written} was written and {read} was read: `value` must be a number"))
            }
            Some(Content::Register(written)) => (written != read)
                .then(|| format!("{written} was written and {read} was read: is `value` right?")),
            Some(Content::Added(value)) => {
                let seen = matches!(read, Value::List(all) if all.contains(value))
                    || matches!(read, Value::Int(1..));
                (!seen).then(|| format!("{value} was added and {read} was read: is `value` right? If so, the system has lost it"))
            }
            // Only after a write is the key of a read one that was chosen to be missing.
            None if !self.0.is_empty() => {
                let collects =
                    self.0.values().any(|content| matches!(content, Content::Added(_) | Content::MaybeAdded));
                let is_empty = *read == Value::Int(0) || matches!(read, Value::List(all) if all.is_empty());
                (*read != Value::Nil && !(collects && is_empty)).then(|| {
                    format!("a missing key reads as {read}, not nil: is `value` right, and does the request pass the key?")
                })
            }
            _ => None,
        }
    }
}
