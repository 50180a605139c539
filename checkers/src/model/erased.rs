//! Any model as one type, so that the engines are compiled once instead of once a model.
//!
//! ```text
//! Register, Kv, Stack, …  ─→  AnyModel { step(AnyState, …), … }  ─→  judges
//! ```
//!
//! Searches know states by number and keep what each operation makes of each, so a model is seldom
//! asked.

use std::{any::Any, fmt, hash::Hash, hash::Hasher, sync::Arc};

use super::{Effect, Model, Special};
use crate::{Op, Ret, Value};

/// Any model.
#[derive(Clone)]
pub(crate) struct AnyModel(Arc<dyn Behaviour>);

impl AnyModel {
    pub(crate) fn new<M: Model>(model: M) -> Self {
        AnyModel(Arc::new(model))
    }
}

/// A state of some model.
#[derive(Clone)]
pub(crate) struct AnyState(Arc<dyn Opaque>);

impl AnyState {
    fn new(state: impl Opaque) -> Self {
        AnyState(Arc::new(state))
    }

    /// The state as the model knows it that made it.
    fn inner<M: Model>(&self) -> &M::State {
        let any: &dyn Any = &*self.0;
        any.downcast_ref().expect("a state is given to the model that made it")
    }
}

impl PartialEq for AnyState {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0.equals(&*other.0)
    }
}

impl Eq for AnyState {}

impl Hash for AnyState {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.0.hash_into(hasher);
    }
}

impl fmt::Debug for AnyState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// What is asked of a state.
trait Opaque: Any + fmt::Debug + Send + Sync {
    fn equals(&self, other: &dyn Opaque) -> bool;
    fn hash_into(&self, hasher: &mut dyn Hasher);
}

impl<S: Any + Eq + Hash + fmt::Debug + Send + Sync> Opaque for S {
    fn equals(&self, other: &dyn Opaque) -> bool {
        let other: &dyn Any = other;
        other.downcast_ref() == Some(self)
    }

    fn hash_into(&self, mut hasher: &mut dyn Hasher) {
        self.hash(&mut hasher);
    }
}

/// [`Model`], for states of any type.
trait Behaviour: Send + Sync {
    fn name(&self) -> &str;
    fn init(&self) -> AnyState;
    fn step(&self, state: &AnyState, op: &Op, ret: Option<&Ret>) -> Option<AnyState>;
    fn fit(&self, calls: &[(&Op, Option<&Ret>)]) -> Result<AnyModel, String>;
    fn effect<'a>(&self, op: &'a Op, ret: Option<&'a Ret>) -> Effect<&'a Value>;
    fn special(&self) -> Option<Special<'_>>;
    fn is_local(&self) -> bool;
    fn error(&self) -> Option<String>;
    fn caveat(&self) -> Option<String>;
    fn has_owners(&self) -> bool;
    fn describe(&self, state: &AnyState) -> String;
    fn situation(&self, state: &AnyState) -> String;
    fn to_json(&self, state: &AnyState) -> serde_json::Value;
    fn weight(&self, state: &AnyState) -> usize;
}

impl<M: Model> Behaviour for M {
    fn name(&self) -> &str {
        Model::name(self)
    }
    fn init(&self) -> AnyState {
        AnyState::new(Model::init(self))
    }
    fn step(&self, state: &AnyState, op: &Op, ret: Option<&Ret>) -> Option<AnyState> {
        Model::step(self, state.inner::<M>(), op, ret).map(AnyState::new)
    }
    fn fit(&self, calls: &[(&Op, Option<&Ret>)]) -> Result<AnyModel, String> {
        Model::fit(self, calls).map(AnyModel::new)
    }
    fn effect<'a>(&self, op: &'a Op, ret: Option<&'a Ret>) -> Effect<&'a Value> {
        Model::effect(self, op, ret)
    }
    fn special(&self) -> Option<Special<'_>> {
        Model::special(self)
    }
    fn error(&self) -> Option<String> {
        Model::error(self)
    }
    fn caveat(&self) -> Option<String> {
        Model::caveat(self)
    }
    fn is_local(&self) -> bool {
        Model::is_local(self)
    }
    fn has_owners(&self) -> bool {
        Model::has_owners(self)
    }
    fn describe(&self, state: &AnyState) -> String {
        Model::describe(self, state.inner::<M>())
    }
    fn situation(&self, state: &AnyState) -> String {
        Model::situation(self, state.inner::<M>())
    }
    fn to_json(&self, state: &AnyState) -> serde_json::Value {
        Model::to_json(self, state.inner::<M>())
    }
    fn weight(&self, state: &AnyState) -> usize {
        Model::weight(self, state.inner::<M>())
    }
}

impl Model for AnyModel {
    type State = AnyState;

    fn name(&self) -> &str {
        self.0.name()
    }
    fn init(&self) -> AnyState {
        self.0.init()
    }
    fn step(&self, state: &AnyState, op: &Op, ret: Option<&Ret>) -> Option<AnyState> {
        self.0.step(state, op, ret)
    }
    fn fit(&self, calls: &[(&Op, Option<&Ret>)]) -> Result<Self, String> {
        self.0.fit(calls)
    }
    fn effect<'a>(&self, op: &'a Op, ret: Option<&'a Ret>) -> Effect<&'a Value> {
        self.0.effect(op, ret)
    }
    fn special(&self) -> Option<Special<'_>> {
        self.0.special()
    }
    fn error(&self) -> Option<String> {
        self.0.error()
    }
    fn caveat(&self) -> Option<String> {
        self.0.caveat()
    }
    fn is_local(&self) -> bool {
        self.0.is_local()
    }
    fn has_owners(&self) -> bool {
        self.0.has_owners()
    }
    fn describe(&self, state: &AnyState) -> String {
        self.0.describe(state)
    }
    fn situation(&self, state: &AnyState) -> String {
        self.0.situation(state)
    }
    fn to_json(&self, state: &AnyState) -> serde_json::Value {
        self.0.to_json(state)
    }
    fn weight(&self, state: &AnyState) -> usize {
        self.0.weight(state)
    }
}
