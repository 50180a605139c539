//! The bank workload: transfers keep the total of all accounts.
//!
//! Operations: `transfer a b n` with n from 1 to 5, and `txn [[r a] [r b] …]` of all accounts. The
//! bank is opened by a `cas` that puts 100 into the first account. Finds transactions that are seen
//! in halves.
//!
//! Judged by `bank`.

use crate::{Asker, Generator, Workload, WorkloadSpec};
use checkers::{Key, Mop, Op, Ret, Value};
use rand::{Rng, RngExt};

/// The bank workload.
#[derive(Debug)]
pub struct Bank;

impl Workload for Bank {
    fn name(&self) -> &'static str {
        "bank"
    }

    fn doc(&self) -> &'static str {
        "transfers between accounts, which must preserve the total balance"
    }

    fn checkers(&self) -> &'static [&'static str] {
        &["bank"]
    }

    fn mistake(&self, spec: &WorkloadSpec) -> Option<String> {
        (spec.keys < 2).then(|| "a bank needs two accounts at least: `keys: 2`".to_owned())
    }

    fn operations(&self, spec: &WorkloadSpec) -> Vec<&'static str> {
        spec.mix.named(["txn", "transfer"])
    }

    fn generator(&self, spec: &WorkloadSpec) -> Box<dyn Generator> {
        let shares = [spec.mix.read, spec.mix.write];
        Box::new(Transfers { shares, accounts: i64::from(spec.keys), open: false })
    }
}

/// What is in the bank.
const TOTAL: i64 = 100;

struct Transfers {
    /// The shares of reads and transfers.
    shares: [u32; 2],
    accounts: i64,
    /// Whether the money is there.
    open: bool,
}

impl Transfers {
    fn read(&self) -> Op {
        Op::Txn { mops: (0..self.accounts).map(|key| Mop::Read { key: Key::Int(key) }).collect() }
    }
}

impl Generator for Transfers {
    fn next(&mut self, _: &Asker<'_>, rng: &mut dyn Rng) -> Op {
        if !self.open {
            // Done once, however often it is asked for: the account is never absent again.
            return Op::Cas { key: Key::Int(0), expected: Value::Nil, new: TOTAL.into() };
        }
        let [read, transfer] = self.shares;
        if rng.random_range(0..read + transfer) < read {
            return self.read();
        }
        let from = rng.random_range(0..self.accounts);
        let to = (from + rng.random_range(1..self.accounts)) % self.accounts;
        Op::Transfer { from: Key::Int(from), to: Key::Int(to), amount: rng.random_range(1..=5) }
    }

    fn completed(&mut self, _: u64, op: &Op, _: &Ret) {
        self.open |= matches!(op, Op::Cas { .. });
    }

    fn final_ops(&self) -> Vec<Op> {
        vec![self.read()]
    }

    fn lags(&self, _: &Op, ret: &Ret) -> bool {
        let Ret::Txn(balances) = ret else { return false };
        let amount = |balance: &Value| if let Value::Int(amount) = balance { i128::from(*amount) } else { 0 };
        balances.iter().map(amount).sum::<i128>() != i128::from(TOTAL)
    }
}
