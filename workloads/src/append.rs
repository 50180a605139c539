//! The append workload: transactions over lists.
//!
//! Operations: `txn [[append k v] [r k] …]`, one to four parts. Every value is appended once in a
//! run, and the order in which a list shows them is the order of their transactions (Kingsbury and
//! Alvaro, *Elle*, VLDB 2020): that makes this the sharpest test of isolation.
//!
//! Judged by `list-append`, by what the system claims.

use crate::{Asker, Generator, Workload, WorkloadSpec, keys::Keys};
use checkers::{Key, Mop, Op, Ret, Value};
use rand::{Rng, RngExt};

/// The append workload.
#[derive(Debug)]
pub struct Append;

impl Workload for Append {
    fn name(&self) -> &'static str {
        "append"
    }

    fn doc(&self) -> &'static str {
        "transactions that append to lists and read them"
    }

    fn checkers(&self) -> &'static [&'static str] {
        &["list-append"]
    }

    fn operations(&self, _: &WorkloadSpec) -> Vec<&'static str> {
        vec!["txn"]
    }

    fn generator(&self, spec: &WorkloadSpec) -> Box<dyn Generator> {
        Box::new(Transactions::new(spec, |key, value| Mop::Append { key, value }))
    }
}

/// The most micro-operations in a transaction, by default.
pub(crate) const MAX_LENGTH: u32 = 4;

/// The write of a workload that consists of [`Transactions`].
pub(crate) fn write_of(workload: &str) -> Option<fn(Key, Value) -> Mop> {
    match workload {
        "append" => Some(|key, value| Mop::Append { key, value }),
        "wr" => Some(|key, value| Mop::Write { key, value }),
        _ => None,
    }
}

/// Transactions that read, and write in one way.
pub(crate) struct Transactions {
    /// The shares of reads and writes.
    shares: [u32; 2],
    keys: Keys,
    write: fn(Key, Value) -> Mop,
    max_length: u32,
}

impl Transactions {
    pub(crate) fn new(spec: &WorkloadSpec, write: fn(Key, Value) -> Mop) -> Self {
        Transactions {
            shares: [spec.mix.read, spec.mix.write],
            keys: Keys::new(spec),
            write,
            max_length: MAX_LENGTH,
        }
    }

    /// With at most this many micro-operations each.
    pub(crate) fn up_to(self, max_length: u32) -> Self {
        Transactions { max_length, ..self }
    }
}

impl Generator for Transactions {
    fn keys(&mut self) -> Option<&mut Keys> {
        Some(&mut self.keys)
    }

    fn next(&mut self, _: &Asker<'_>, rng: &mut dyn Rng) -> Op {
        let [read, write] = self.shares;
        let parts = (0..rng.random_range(1..=self.max_length)).map(|_| {
            let key = Key::Int(self.keys.pick(rng));
            match rng.random_range(0..read + write) < read {
                true => Mop::Read { key },
                false => (self.write)(key, self.keys.fresh()),
            }
        });
        Op::Txn { mops: parts.collect() }
    }

    fn completed(&mut self, _: u64, _: &Op, _: &Ret) {}

    fn final_ops(&self) -> Vec<Op> {
        self.keys.all().map(|key| Op::Txn { mops: [Mop::Read { key }].into() }).collect()
    }
}
