//! A declaration as a [`Model`]. The engines memoise its steps by state and operation.

use super::{Declared, effect};
use checkers::{Effect, Key, Model, Op, Ret, Value};
use serde_json::Value as Json;
use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

#[derive(Clone)]
pub(super) struct DeclaredModel {
    declared: Declared,
    error: Arc<OnceLock<String>>,
    /// The keys that do not begin in the initial state.
    starts: Arc<BTreeMap<Key, Json>>,
    /// Whether it hides the effects of operations, so that the checker omits none.
    is_opaque: bool,
}

impl DeclaredModel {
    pub(super) fn new(declared: Declared) -> Self {
        DeclaredModel { declared, error: Arc::default(), starts: Arc::default(), is_opaque: false }
    }

    /// The model for counterexamples that are reduced already, and start from these states.
    pub(super) fn for_reductions(self, starts: BTreeMap<Key, Json>) -> Self {
        DeclaredModel { starts: Arc::new(starts), is_opaque: true, ..self }
    }

    fn is_checked(&self, op: &Op) -> bool {
        self.declared.rule(op.f()).is_some_and(|rule| rule.is_checked())
    }
}

fn result(ret: Option<&Ret>) -> Option<&Json> {
    match ret? {
        Ret::Custom(result) => Some(result),
        _ => None,
    }
}

impl Model for DeclaredModel {
    type State = Json;

    fn name(&self) -> &str {
        "declared"
    }

    fn init(&self) -> Json {
        self.declared.initial.clone()
    }

    fn step(&self, state: &Json, op: &Op, ret: Option<&Ret>) -> Option<Json> {
        self.declared.step(state, op, result(ret)).unwrap_or_else(|why| {
            self.error.get_or_init(|| why);
            None
        })
    }

    fn error(&self) -> Option<String> {
        self.error.get().cloned()
    }

    fn caveat(&self) -> Option<String> {
        self.declared.caveat()
    }

    fn fit(&self, calls: &[(&Op, Option<&Ret>)]) -> Result<Self, String> {
        for (op, ret) in calls {
            let rule = self.declared.rule(op.f()).filter(|_| matches!(op, Op::Custom { .. }));
            let rule = rule.ok_or_else(|| format!("{op} is not a declared operation"))?;
            if rule.is_checked() && ret.is_some() && result(*ret).is_none() {
                return Err(format!("{op} has no result to compare with `returns`"));
            }
        }
        let mut fitted = self.clone();
        if let Some(start) = calls.first().and_then(|(op, _)| self.starts.get(op.key()?)) {
            fitted.declared.initial = start.clone();
        }
        Ok(fitted)
    }

    fn effect<'a>(&self, op: &'a Op, ret: Option<&'a Ret>) -> Effect<&'a Value> {
        if self.is_opaque {
            return Effect::Opaque;
        }
        match effect::of(&self.declared, op, result(ret)) {
            // An operation that succeeded cannot be left out in the states in which it does nothing.
            Effect::Swap { .. } if ret.is_some() && !self.is_checked(op) => Effect::Opaque,
            effect => effect,
        }
    }

    fn describe(&self, state: &Json) -> String {
        if state.is_null() { "nil".to_owned() } else { state.to_string() }
    }

    fn to_json(&self, state: &Json) -> Json {
        state.clone()
    }

    fn weight(&self, state: &Json) -> usize {
        weight(state)
    }
}

/// About how many bytes a state takes.
pub(super) fn weight(state: &Json) -> usize {
    size_of::<Json>()
        + match state {
            Json::String(text) => text.len(),
            Json::Array(items) => items.iter().map(|item| 2 * weight(item)).sum(),
            Json::Object(fields) => {
                fields.iter().map(|(name, field)| 2 * (64 + name.len() + weight(field))).sum()
            }
            _ => 0,
        }
}
