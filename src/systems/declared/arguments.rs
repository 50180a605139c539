//! The variables that an operation gives to the templates of its requests.

use super::{template::known, words};
use checkers::{Op, ReadMode, jsonl};
use minijinja::{
    Value,
    value::{Enumerator, Object, Serde},
};
use std::sync::Arc;

/// A few variables. Unlike a map, it needs no allocation for their names.
#[derive(Debug)]
struct Variables<const N: usize>([(&'static str, Value); N]);

impl<const N: usize> Object for Variables<N> {
    fn get_value(self: &Arc<Self>, name: &Value) -> Option<Value> {
        let name = name.as_str()?;
        self.0.iter().find(|(known, _)| *known == name).map(|(_, value)| value.clone())
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Values(self.0.iter().map(|(name, _)| Value::from(*name)).collect())
    }
}

pub(super) fn variables<const N: usize>(all: [(&'static str, Value); N]) -> Value {
    Value::from_object(Variables(all))
}

/// [`words::scope`] of an operation. The most frequent ones skip the detour through JSON.
pub(super) fn of(op: &Op) -> Value {
    let convert = |value: &checkers::Value| match value {
        checkers::Value::Int(number) => Value::from(*number),
        other => Value::from(Serde(other)),
    };
    let (f, nil) = (("f", Value::from(op.f())), || Value::from(()));
    match op {
        Op::Read { key, mode } => {
            let mode = if *mode == ReadMode::Default { nil() } else { mode.name().into() };
            variables([f, ("key", convert(key)), ("mode", mode), ("value", nil())])
        }
        Op::Write { key, value } | Op::Add { key, value } => {
            variables([f, ("key", convert(key)), ("mode", nil()), ("value", convert(value))])
        }
        Op::Cas { key, expected, new } => {
            let (expected, new) = (convert(expected), convert(new));
            let both = ("value", Value::from(vec![expected.clone(), new.clone()]));
            variables([("expected", expected), f, ("key", convert(key)), ("mode", nil()), ("new", new), both])
        }
        _ => known(words::scope(jsonl::words(op).into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortcut_gives_the_words_of_the_history() {
        let (key, list) = (|| checkers::Value::Int(1), checkers::Value::from_iter([2.into(), "x".into()]));
        for op in [
            Op::Read { key: key(), mode: ReadMode::Default },
            Op::Read { key: "k".into(), mode: ReadMode::Stale },
            Op::Write { key: key(), value: list },
            Op::Add { key: key(), value: (-3).into() },
            Op::Cas { key: key(), expected: checkers::Value::Nil, new: "text".into() },
        ] {
            assert_eq!(
                serde_json::to_value(of(&op)).unwrap(),
                words::scope(jsonl::words(&op).into()),
                "{op}"
            );
        }
    }
}
