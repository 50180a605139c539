//! What the operations of a workload do to a key, as far as witnesses need to know it. Pure.

use crate::{
    adapter::hooks::is_read,
    operations::{Declared, normalized, rehearsal},
    runner::key_layout::{keys_of, map_keys},
    scenario::Test,
};
use checkers::{Key, Mop, Op, Ret, Value};
use workloads::WorkloadSpec;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    None,
    /// If it succeeds, its key holds something.
    Fills,
    /// It may leave its key as if nothing had been written.
    MayEmpty,
}

pub(crate) struct Effects {
    declared: Option<Declared>,
    /// The operation that shows what a key holds, if there is one.
    read: Option<Op>,
}

impl Effects {
    pub(crate) fn of(test: &Test) -> Effects {
        let declared = test.own_operations().cloned();
        let mut reads =
            test.workload().generator(&WorkloadSpec { keys: 1, ..test.workload.spec() }).final_ops();
        // A read with an argument shows only a part of the state.
        reads.retain(|op| !matches!(op, Op::Custom { value, .. } if !value.is_null()));
        let modelled = reads.iter().find(|op| declared.as_ref().is_some_and(|own| own.is_read(op.f())));
        let dequeue = test.operations().contains(&"dequeue") && declared.is_none();
        let read =
            modelled.or(reads.first()).cloned().or(dequeue.then_some(Op::Dequeue { key: Key::Int(0) }));
        Effects { declared, read }
    }

    pub(crate) fn read(&self, key: i64) -> Option<Op> {
        self.read.clone().map(|read| map_keys(read, |_| key))
    }

    /// The same, or else a read whose argument makes it show this write, such as that of the written field.
    pub(crate) fn read_of(&self, key: i64, write: &Op) -> Option<Op> {
        let shows = |read: &Op| self.result_if_empty(read, write).is_some();
        self.read(key).or_else(|| self.declared.as_ref()?.reads_after(key, write).into_iter().find(shows))
    }

    /// Whether the model says what this operation returns, and that it changes nothing.
    pub(crate) fn is_modelled_read(&self, f: &str) -> bool {
        self.declared.as_ref().is_some_and(|own| own.is_read(f))
    }

    pub(crate) fn effect(&self, op: &Op) -> Effect {
        let Some(own) = &self.declared else {
            return match op {
                _ if is_read(op) || op.f() == "poll" => Effect::None,
                Op::Delete { .. } | Op::Dequeue { .. } => Effect::MayEmpty,
                _ => Effect::Fills,
            };
        };
        let Some(rule) = own.rule(op.f()).filter(|_| !own.is_final_read(op.f())) else { return Effect::None };
        let fills = match rule.writes() {
            true => {
                own.next(own.initial(), op).is_ok_and(|state| state != *own.initial()) && self.is_shown(op)
            }
            false if own.has_model() => return Effect::None,
            false => rule.has_unique_value(),
        };
        if fills { Effect::Fills } else { Effect::MayEmpty }
    }

    /// Without a model, an operation that [`Effect::MayEmpty`] a key need not remove anything.
    pub(super) fn knows_removals(&self) -> bool {
        self.declared.as_ref().is_none_or(Declared::has_model)
    }

    /// Whether `removal` can change what `write` has stored. The cancellation of another value cannot.
    pub(super) fn may_undo(&self, removal: &Op, write: &Op) -> bool {
        let keeps = |own: &Declared| {
            let state = own.next(own.initial(), write).ok()?;
            Some(own.next(&state, removal).ok()? == state)
        };
        self.declared.as_ref().and_then(keeps) != Some(true)
    }

    /// Whether the read can tell a key with this write from an empty one.
    fn is_shown(&self, write: &Op) -> bool {
        let read = keys_of(write).first().and_then(|key| self.read(*key));
        read.filter(|read| self.is_modelled_read(read.f()))
            .is_none_or(|read| self.result_if_empty(&read, write).is_some())
    }

    /// What the model returns for `op` on an empty key, unless it returns the same after `write`.
    fn result_if_empty(&self, op: &Op, write: &Op) -> Option<serde_json::Value> {
        let own = self.declared.as_ref()?;
        let empty = own.returns(own.initial(), op).ok()??;
        let filled = own.returns(&own.next(own.initial(), write).ok()?, op).ok()??;
        (empty != filled).then_some(empty)
    }

    /// The keys to which an operation that [`Effect::Fills`] has written.
    pub(crate) fn written(op: &Op, ret: &Ret) -> Vec<i64> {
        match (op, ret) {
            (_, Ret::Swapped { swapped: false, .. }) => Vec::new(),
            (Op::Txn { mops }, _) => {
                let writes = mops.iter().filter(|mop| !matches!(mop, Mop::Read { .. }));
                keys_of(&Op::Txn { mops: writes.cloned().collect() })
            }
            _ => keys_of(op),
        }
    }

    /// Whether an operation has certainly stored something in a key. A declared one may have been refused, like the
    /// reservation of a seat that is taken, so it must have the result that it has on an empty key.
    pub(crate) fn has_stored(&self, op: &Op, ret: &Ret, key: i64) -> bool {
        let is_as_on_empty_key = match (&self.declared, ret) {
            (Some(own), Ret::Custom(result)) => {
                own.returns(own.initial(), op).ok().flatten().is_none_or(|it| it == normalized(result))
            }
            _ => true,
        };
        Effects::written(op, ret).contains(&key) && is_as_on_empty_key && self.effect(op) == Effect::Fills
    }

    /// Whether a result shows that a key is empty, although `write` has filled it. `None` if it does not tell.
    pub(crate) fn shows_empty(&self, op: &Op, ret: &Ret, write: &Op) -> Option<bool> {
        let is_empty = |value: &Value| {
            matches!(value, Value::Nil | Value::Int(0)) || matches!(value, Value::List(all) if all.is_empty())
        };
        match (op, ret, &self.declared) {
            (Op::Read { .. } | Op::Dequeue { .. }, Ret::Value(value), _) => Some(is_empty(value)),
            (Op::Txn { mops }, Ret::Txn(values), _) if mops.len() == 1 => values.first().map(is_empty),
            (_, Ret::Custom(result), Some(own)) if own.rule(op.f()).is_some_and(|rule| rule.is_checked()) => {
                self.result_if_empty(op, write).map(|empty| empty == normalized(result))
            }
            (_, Ret::Custom(result), Some(own)) if own.is_final_read(op.f()) => {
                Some(rehearsal::is_empty(result))
            }
            _ => None,
        }
    }
}
