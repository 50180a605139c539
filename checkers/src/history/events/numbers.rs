//! `Asked` and `Told`: what an event says, as numbers that a table of [`Values`] knows.
//!
//! ```text
//! Op::Cas { key: 3, expected: 1, new: "a" }      Asked { f: Cas, key: 3, a: 1, b: place 7 }
//! Ret::Value(5)                                  Told::Value(5)
//! ```
//!
//! Without strangers' operations, which may say anything.

use crate::{
    Key, Mop, Op, ReadMode, Ret,
    history::{
        datum::{Datum, Values},
        op::BUILT_IN,
    },
};

/// The built-in operations as rows know them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum F {
    Read,
    Write,
    Cas,
    Append,
    Delete,
    Add,
    Remove,
    Contains,
    Enqueue,
    Dequeue,
    Drain,
    Push,
    Pop,
    Acquire,
    Release,
    Generate,
    Transfer,
    Txn,
    /// Kept whole.
    Custom,
}

impl F {
    /// In the order of [`BUILT_IN`], whose names they have.
    const ALL: [F; BUILT_IN.len()] = [
        F::Read,
        F::Write,
        F::Cas,
        F::Append,
        F::Delete,
        F::Add,
        F::Remove,
        F::Contains,
        F::Enqueue,
        F::Dequeue,
        F::Drain,
        F::Push,
        F::Pop,
        F::Acquire,
        F::Release,
        F::Generate,
        F::Transfer,
        F::Txn,
    ];

    /// The one of this name.
    pub(in crate::history) fn named(name: &[u8]) -> Option<F> {
        BUILT_IN.iter().position(|known| known.as_bytes() == name).map(|at| F::ALL[at])
    }

    /// Its name.
    pub(in crate::history) fn name(self) -> &'static str {
        BUILT_IN.get(self as usize).copied().unwrap_or("custom")
    }

    /// What an operation is.
    pub(super) fn of(op: &Op) -> F {
        match op {
            Op::Read { .. } => F::Read,
            Op::Write { .. } => F::Write,
            Op::Cas { .. } => F::Cas,
            Op::Append { .. } => F::Append,
            Op::Delete { .. } => F::Delete,
            Op::Add { .. } => F::Add,
            Op::Remove { .. } => F::Remove,
            Op::Contains { .. } => F::Contains,
            Op::Enqueue { .. } => F::Enqueue,
            Op::Dequeue { .. } => F::Dequeue,
            Op::Drain { .. } => F::Drain,
            Op::Push { .. } => F::Push,
            Op::Pop { .. } => F::Pop,
            Op::Acquire { .. } => F::Acquire,
            Op::Release { .. } => F::Release,
            Op::Generate { .. } => F::Generate,
            Op::Transfer { .. } => F::Transfer,
            Op::Txn { .. } => F::Txn,
            Op::Custom { .. } => F::Custom,
        }
    }
}

/// An operation as numbers: `key`, `a` and `b` are what the operation says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Asked {
    pub(crate) f: F,
    /// The key; of a transfer, who pays.
    pub(crate) key: Datum,
    /// The value; of a cas the expected one; of a transfer, who is paid; of a transaction, f, key
    /// and value of each part in a row; of a read its mode.
    pub(crate) a: Datum,
    /// Of a cas the new value; of a transfer the amount.
    pub(crate) b: Datum,
}

impl Asked {
    /// The operation, if it has a form in numbers.
    pub(super) fn op(self, values: &Values) -> Op {
        let of = |datum| values.get(datum);
        let key: Key = of(self.key);
        match self.f {
            F::Read => Op::Read { key, mode: self.mode() },
            F::Write => Op::Write { key, value: of(self.a) },
            F::Cas => Op::Cas { key, expected: of(self.a), new: of(self.b) },
            F::Append => Op::Append { key, value: of(self.a) },
            F::Delete => Op::Delete { key },
            F::Add => Op::Add { key, value: of(self.a) },
            F::Remove => Op::Remove { key, value: of(self.a) },
            F::Contains => Op::Contains { key, value: of(self.a) },
            F::Enqueue => Op::Enqueue { key, value: of(self.a) },
            F::Dequeue => Op::Dequeue { key },
            F::Drain => Op::Drain { key },
            F::Push => Op::Push { key, value: of(self.a) },
            F::Pop => Op::Pop { key },
            F::Acquire => Op::Acquire { key, owner: of(self.a) },
            F::Release => Op::Release { key, owner: of(self.a) },
            F::Generate => Op::Generate { key },
            F::Transfer => {
                let amount = values.number(self.b).unwrap_or_default();
                Op::Transfer { from: key, to: of(self.a), amount }
            }
            F::Txn | F::Custom => {
                let mop = |(f, key, value)| match f {
                    F::Read => Mop::Read { key: of(key) },
                    F::Write => Mop::Write { key: of(key), value: of(value) },
                    _ => Mop::Append { key: of(key), value: of(value) },
                };
                Op::Txn { mops: self.mops(values).map(mop).collect() }
            }
        }
    }

    /// Of a transaction the micro-operations: read, write or append, the key, and the value.
    pub(crate) fn mops(self, values: &Values) -> impl ExactSizeIterator<Item = (F, Datum, Datum)> {
        let parts = values.elements(self.a).unwrap_or_default();
        parts.chunks_exact(3).map(|part| {
            let f = [F::Read, F::Write, F::Append][part[0].bits() as usize];
            (f, part[1], part[2])
        })
    }

    /// How a read asks to be served.
    pub(crate) fn mode(self) -> ReadMode {
        ReadMode::ALL.get(self.a.bits() as usize).copied().unwrap_or_default()
    }
}

/// An answer as numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Told {
    /// None at all.
    Nothing,
    /// [`Ret::Done`].
    Done,
    /// [`Ret::Value`].
    Value(Datum),
    /// [`Ret::Swapped`].
    Swapped(bool, Option<Datum>),
    /// [`Ret::Txn`], as a list. It is [loose](Values::loose), and so are lists that were found:
    /// look into them.
    Txn(Datum),
}

impl Told {
    /// The answer, if there is one.
    pub(super) fn ret(self, values: &Values) -> Option<Ret> {
        Some(match self {
            Told::Nothing => return None,
            Told::Done => Ret::Done,
            Told::Value(datum) => Ret::Value(values.get(datum)),
            Told::Swapped(swapped, found) => {
                Ret::Swapped { swapped, found: found.map(|found| values.get(found)) }
            }
            Told::Txn(found) => {
                let found = values.elements(found).unwrap_or_default();
                Ret::Txn(found.iter().map(|datum| values.get(*datum)).collect())
            }
        })
    }

    /// As two numbers.
    pub(crate) fn encode(self) -> (u8, u32) {
        match self {
            Told::Nothing => (0, 0),
            Told::Done => (1, 0),
            Told::Value(datum) => (2, datum.bits()),
            Told::Txn(list) => (3, list.bits()),
            Told::Swapped(swapped, None) => (4 + u8::from(swapped), 0),
            Told::Swapped(swapped, Some(found)) => (6 + u8::from(swapped), found.bits()),
        }
    }

    /// What [`Told::encode`] gave.
    pub(crate) fn decode(code: u8, a: u32) -> Told {
        let datum = Datum::from_bits(a);
        match code {
            0 => Told::Nothing,
            1 => Told::Done,
            2 => Told::Value(datum),
            3 => Told::Txn(datum),
            4 | 5 => Told::Swapped(code == 5, None),
            _ => Told::Swapped(code == 7, Some(datum)),
        }
    }
}
