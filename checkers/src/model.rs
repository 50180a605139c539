//! `Model`: what the system would do if it had one thread.
//!
//! ```text
//! step(5, write 7, done)           = 7
//! step(7, read,    answered 5)     = none: not in this state
//! step(7, cas 7->8, unknown)       = 8      an unknown outcome is whatever would have happened
//! ```
//!
//! A model judges one key, and is deterministic: one operation in one state has one result.

mod cas_register;
mod collections;
mod counter;
mod erased;
mod kv;
mod locks;
mod multi_register;
mod nondeterministic;
pub(crate) mod register;

use std::{fmt, hash::Hash, str::FromStr};

pub(crate) use self::erased::AnyModel;
pub use self::{
    cas_register::CasRegister,
    collections::{FifoQueue, Set, Stack},
    counter::Counter,
    kv::Kv,
    locks::{Mutex, OwnedMutex, Semaphore},
    multi_register::MultiRegister,
    nondeterministic::{Nondeterministic, NondeterministicModel, UnorderedQueue},
    register::Register,
};
use crate::{Op, Ret, Value};

/// The models by themselves, for `use checkers::models::Kv`.
pub mod models {
    pub use super::{
        CasRegister, Counter, FifoQueue, Kv, MultiRegister, Mutex, Nondeterministic, NondeterministicModel,
        OwnedMutex, Register, Semaphore, Set, Stack, UnorderedQueue,
    };
}

/// A sequential specification over [`Op`] and [`Ret`].
pub trait Model: Clone + Send + Sync + 'static {
    /// Everything the future depends on. Equal states must behave equally.
    type State: Clone + Eq + Hash + fmt::Debug + Send + Sync + 'static;

    /// Its name, for messages.
    fn name(&self) -> &str;

    /// What it is, in one line, for `tribunal list`.
    fn doc(&self) -> &str {
        ""
    }

    /// The state of an untouched key.
    fn init(&self) -> Self::State;

    /// What `op` makes of `state`, or `None` if in this state it would not have answered `ret`.
    ///
    /// `ret` is `None` when the outcome is unknown: then any answer goes, and the result is that of
    /// the operation taking effect.
    fn step(&self, state: &Self::State, op: &Op, ret: Option<&Ret>) -> Option<Self::State>;

    /// Why a step could not be computed, if one could not. The verdict is then unknown, whatever that
    /// step returned.
    fn error(&self) -> Option<String> {
        None
    }

    /// Why the model may not say what its author meant. A history that violates it is then unknown, and
    /// one that satisfies it is still valid.
    fn caveat(&self) -> Option<String> {
        None
    }

    /// Looks at all operations of one key before they are judged; `None` stands for an unknown
    /// outcome. Returns the model to judge them by, which may be tuned to them.
    ///
    /// # Errors
    /// Why they are outside of what this model knows. The verdict is then unknown: never guess, and
    /// never cry wolf.
    fn fit(&self, calls: &[(&Op, Option<&Ret>)]) -> Result<Self, String> {
        let _ = calls;
        Ok(self.clone())
    }

    /// What is known of an operation without looking at a state. Lets the search drop and reorder
    /// operations; [`Effect::Opaque`] is always right, and slow.
    fn effect<'a>(&self, op: &'a Op, ret: Option<&'a Ret>) -> Effect<&'a Value> {
        let _ = (op, ret);
        Effect::Opaque
    }

    /// What the model is as long as certain operations only are asked for. With it, histories in
    /// which every value is written once are judged in the time that sorting takes.
    fn special(&self) -> Option<Special<'_>> {
        None
    }

    /// Whether each key can be judged by itself (Herlihy and Wing, 1990, theorem 1). Otherwise the
    /// whole history is, and operations may be about several keys.
    fn is_local(&self) -> bool {
        true
    }

    /// Whether it matters who asks: then an operation on a lock that names no owner is that of its
    /// process.
    fn has_owners(&self) -> bool {
        false
    }

    /// The state in words, for people.
    fn describe(&self, state: &Self::State) -> String {
        format!("{state:?}")
    }

    /// The state as the end of a sentence: `the key holds 5`.
    fn situation(&self, state: &Self::State) -> String {
        format!("the state is {}", self.describe(state))
    }

    /// The state as data, for reports.
    fn to_json(&self, state: &Self::State) -> serde_json::Value {
        serde_json::Value::String(self.describe(state))
    }

    /// About how many bytes a state takes, for the budget.
    fn weight(&self, state: &Self::State) -> usize {
        size_of_val(state)
    }
}

/// An object that a specialist knows, as long as all values are different.
#[derive(Clone, Copy, Debug)]
pub enum Special<'a> {
    /// Reads, writes and compare-and-sets.
    Register(RegisterLike<'a>),
    /// A queue that is empty at first: enqueues and dequeues; nil means that it was empty.
    Queue {
        /// Whether the first element in is the first out.
        fifo: bool,
    },
    /// A stack that is empty at first: pushes and pops; nil means that it was empty.
    Stack,
    /// A set that is empty at first: adds, and reads of the whole.
    Set,
}

/// A register, perhaps with compare-and-set.
#[derive(Clone, Copy, Debug)]
pub struct RegisterLike<'a> {
    /// What it holds before the first write.
    pub initial: &'a Value,
    /// Whether it knows compare-and-set.
    pub cas: bool,
}

/// What an operation may do to a state that is one [`Value`], whatever the state; `V` is how values
/// are told.
///
/// The first three promise something, and the search relies on it; see `linearizability::prune` for
/// the proofs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect<V> {
    /// Never changes the state. With `Some(v)` it is possible in the state `v` and in no other;
    /// with `None` in some.
    Observe(Option<V>),
    /// Possible in every state, and leaves `to`.
    Set {
        /// The value it leaves.
        to: V,
    },
    /// Turns `from` into `to`. In any other state it is impossible if its outcome is known, and
    /// without effect if not.
    Swap {
        /// The value that it needs.
        from: V,
        /// The value that it leaves.
        to: V,
    },
    /// Anything else.
    Opaque,
}

impl<V> Effect<V> {
    /// The same with other names for the values.
    pub(crate) fn map<W>(self, mut name: impl FnMut(V) -> W) -> Effect<W> {
        match self {
            Effect::Observe(value) => Effect::Observe(value.map(name)),
            Effect::Set { to } => Effect::Set { to: name(to) },
            Effect::Swap { from, to } => Effect::Swap { from: name(from), to: name(to) },
            Effect::Opaque => Effect::Opaque,
        }
    }
}

/// Makes [`ModelName`] from one row for each model: its name, one line, and how it is made from
/// what is there at first. An `Err` says what it begins with instead.
macro_rules! models {
    ($($(#[$doc:meta])* $model:ident = $name:literal, $line:literal, $begin:expr;)*) => {
        /// The built-in models by name.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum ModelName {
            $($(#[$doc])* $model,)*
        }

        impl ModelName {
            /// Every built-in model, in the order of the declaration.
            pub const ALL: &'static [ModelName] = &[$(ModelName::$model,)*];

            /// The name in test files and on the command line.
            pub const fn name(self) -> &'static str {
                match self {
                    $(ModelName::$model => $name,)*
                }
            }

            /// What it is, in one line.
            pub const fn doc(self) -> &'static str {
                match self {
                    $(ModelName::$model => $line,)*
                }
            }

            /// The model. With [`Value::Nil`] every key is absent at first, every collection empty,
            /// every lock free.
            ///
            /// # Errors
            /// If the model cannot begin with that.
            pub(crate) fn from(self, initial: &Value) -> Result<AnyModel, String> {
                let wrong = |begins| format!("the model {self} begins {begins}, not with {initial}");
                Ok(match self {
                    $(ModelName::$model => AnyModel::new(($begin)(initial).map_err(wrong)?),)*
                })
            }
        }
    };
}

models! {
    /// [`Register`].
    Register = "register", "one value per key; read and write",
        |initial: &Value| Ok(Register { initial: initial.clone() });
    /// [`CasRegister`].
    CasRegister = "cas-register", "a register that can also compare-and-set",
        |initial: &Value| Ok(CasRegister { initial: initial.clone() });
    /// [`MultiRegister`].
    MultiRegister = "multi-register",
        "registers that are read and written together; txn, read, write and compare-and-set",
        |initial: &Value| Ok(MultiRegister { initial: initial.clone() });
    /// [`Kv`].
    Kv = "kv", "a key-value store: read, write, compare-and-set, append and delete",
        |initial: &Value| Ok(Kv::new(initial.clone()));
    /// [`Counter`].
    Counter = "counter", "a number; add and read",
        |initial| Ok(Counter { initial: number(initial, 0)? });
    /// [`Set`].
    Set = "set", "a set; add, remove, contains and read",
        |initial| Ok(Set { initial: list(initial)?.into_iter().collect() });
    /// [`FifoQueue`].
    FifoQueue = "fifo-queue", "first in, first out; enqueue, dequeue and drain",
        |initial| Ok(FifoQueue { initial: list(initial)?.into() });
    /// [`UnorderedQueue`].
    UnorderedQueue = "unordered-queue", "an unordered queue; enqueue, dequeue and drain",
        |initial| Ok(Nondeterministic(UnorderedQueue::of(list(initial)?)));
    /// [`Stack`].
    Stack = "stack", "last in, first out; push and pop",
        |initial| Ok(Stack { initial: list(initial)? });
    /// [`Mutex`].
    Mutex = "mutex", "a lock that any process may release; acquire and release", Mutex::beginning;
    /// [`OwnedMutex::plain`].
    OwnedMutex = "owned-mutex", "a lock that only its owner may release",
        |initial| free(initial).map(|()| OwnedMutex::plain());
    /// [`OwnedMutex::reentrant`].
    ReentrantMutex = "reentrant-mutex", "a reentrant lock",
        |initial| free(initial).map(|()| OwnedMutex::reentrant());
    /// [`OwnedMutex::fenced`].
    FencedMutex = "fenced-mutex", "a lock that only its owner may release, with increasing fencing tokens",
        |initial| free(initial).map(|()| OwnedMutex::fenced());
    /// [`Semaphore`].
    Semaphore = "semaphore", "a semaphore (2 permits by default); acquire and release",
        Semaphore::beginning;
}

fn list(initial: &Value) -> Result<Vec<Value>, &'static str> {
    match initial {
        Value::Nil => Ok(Vec::new()),
        Value::List(values) => Ok(values.to_vec()),
        _ => Err("with a list of elements"),
    }
}

fn number(initial: &Value, default: i64) -> Result<i64, &'static str> {
    match initial {
        Value::Nil => Ok(default),
        Value::Int(number) => Ok(*number),
        _ => Err("with a number"),
    }
}

fn free(initial: &Value) -> Result<(), &'static str> {
    if *initial == Value::Nil { Ok(()) } else { Err("free") }
}

impl ModelName {
    /// The model whose keys are absent at first, and so on.
    pub(crate) fn plain(self) -> AnyModel {
        self.from(&Value::Nil).unwrap_or_else(|_| unreachable!("every model can begin with nothing"))
    }
}

impl fmt::Display for ModelName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for ModelName {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        ModelName::ALL.iter().copied().find(|model| model.name() == name).ok_or_else(|| {
            let names: Vec<_> = ModelName::ALL.iter().map(|model| model.name()).collect();
            format!("unknown model \"{name}\": use one of {}", names.join(", "))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_come_back() {
        for model in ModelName::ALL {
            assert_eq!(model.name().parse(), Ok(*model));
            assert_eq!(model.from(&Value::Nil).unwrap().name(), model.name());
        }
        let error = "heap".parse::<ModelName>().unwrap_err();
        assert!(error.starts_with("unknown model \"heap\": use one of register, cas-register,"), "{error}");
    }

    #[test]
    fn a_model_says_what_it_begins_with() {
        let begins = |model: ModelName, initial: Value| model.from(&initial).err().unwrap();
        let error = begins(ModelName::Counter, Value::Bool(true));
        assert_eq!(error, "the model counter begins with a number, not with true");
        let error = begins(ModelName::Semaphore, Value::Int(-1));
        assert_eq!(error, "the model semaphore begins with a number of permits, not with -1");
        let error = begins(ModelName::OwnedMutex, Value::Int(1));
        assert_eq!(error, "the model owned-mutex begins free, not with 1");
    }
}
