//! The balances that the transfers of a bank can leave. A transfer that is lost as a whole keeps the total right.

use super::Gap;
use crate::{Key, Op, OpOutcome, Operation, Ret, Value};
use rustc_hash::{FxHashMap, FxHashSet};

/// With more possible balances than this, any between the lowest and the highest is accepted.
const MOST_SUMS: usize = 256;

#[derive(Default)]
pub(super) struct Accounts {
    /// The account that got the money, and the amount. Without it the initial balances are unknown.
    opening: Option<(Key, i64)>,
    /// The first operation that found the bank open or opened it, and when it returned.
    opened: Option<(usize, u64)>,
    /// What each transfer adds to an account, and when it was acknowledged.
    changes: FxHashMap<Key, Vec<(i128, Option<u64>)>>,
    has_other_writes: bool,
}

impl Accounts {
    pub(super) fn note(&mut self, operation: &Operation) {
        match &operation.op {
            Op::Transfer { from, to, amount } => {
                let is_refused = operation.outcome == OpOutcome::Ok(Ret::Value(false.into()));
                for (account, sign) in [(from, -1), (to, 1)] {
                    let change = (sign * i128::from(*amount), operation.ret.filter(|_| !is_refused));
                    self.changes.entry(account.clone()).or_default().push(change);
                }
            }
            Op::Cas { key, expected: Value::Nil, new: Value::Int(total) } => {
                if !matches!(operation.outcome, OpOutcome::Ok(Ret::Swapped { swapped: false, .. })) {
                    let opening = (key.clone(), *total);
                    self.has_other_writes |=
                        self.opening.replace(opening.clone()).is_some_and(|it| it != opening);
                }
                self.opened = self.opened.or(operation.ret.map(|ret| (operation.id, ret)));
            }
            op => self.has_other_writes |= super::keys_read(op).is_empty(),
        }
    }

    pub(super) fn gap(&self, account: &Key, found: &Value, call: u64) -> Option<Gap> {
        let (first, total) = self.opening.as_ref().filter(|_| !self.has_other_writes)?;
        let (write, _) = self.opened.filter(|(_, at)| *at < call)?;
        let (mut expected, mut uncertain) =
            (i128::from(if account == first { *total } else { 0 }), Vec::new());
        for (change, acknowledged) in self.changes.get(account).into_iter().flatten() {
            match acknowledged.is_some_and(|at| at < call) {
                true => expected += change,
                false => uncertain.push(*change),
            }
        }
        let balance = match found {
            Value::Int(balance) => *balance,
            Value::Nil => 0,
            _ => return None,
        };
        if may_sum_to(&uncertain, i128::from(balance) - expected) {
            return None;
        }
        if account == first && *found == Value::Nil {
            let what = format!("account {account} was opened with {total}");
            return Some(Gap::Lost { write, value: (*total).into(), what });
        }
        let what = format!(
            "account {account} has {balance}. Its acknowledged transfers leave {expected}, and the {} of unknown \
             outcome do not explain the difference: a transfer was lost, repeated, or applied although it failed",
            uncertain.len()
        );
        Some(Gap::Balance { what })
    }
}

/// Whether some of these changes may add up to `sum`.
fn may_sum_to(changes: &[i128], sum: i128) -> bool {
    let mut sums = FxHashSet::from_iter([0]);
    for change in changes {
        if sums.len() > MOST_SUMS {
            let total = |sign| changes.iter().filter(|it| it.signum() == sign).sum::<i128>();
            return (total(-1)..=total(1)).contains(&sum);
        }
        sums.extend(Vec::from_iter(sums.iter().map(|it| it + change)));
    }
    sums.contains(&sum)
}
