//! `bank`: transfers keep the total of all accounts, and none is overdrawn.
//!
//! ```text
//! read -> [[0 40] [1 60]]     100, as it must be        read -> [[0 40] [1 70]]     wrong-total: 110
//! ```
//!
//! Jepsen's `workload.bank`: a snapshot of all accounts shows whether transfers are atomic and
//! isolated. A read answers pairs of account and balance, or is a transaction that reads each.
//! Blind to where the money is: only the sum is looked at.

use serde_json::json;

use super::{final_reads::is_final, loss_checker};
use crate::{Checker, Mop, Op, OpOutcome, Operations, Ret, Value, registry::Entry, transactions::Phenomenon};

const NAME: &str = "bank";
const FINAL_NAME: &str = "final-bank";

pub(crate) const ENTRY: Entry =
    Entry::with(NAME, "transfers preserve the total balance, and no account is overdrawn", &[], |settings| {
        let allows_old_reads =
            settings.consistency_model.is_some_and(|it| !it.forbids(Phenomenon::GSingleRealtime));
        Ok(Box::new(checker(BankOptions::default(), allows_old_reads)))
    });

pub(crate) const FINAL: Entry = Entry::new(
    FINAL_NAME,
    "the final read shows the original total balance, and no overdrawn account",
    || Box::new(bank(BankOptions { end: true, ..BankOptions::default() })),
);

/// What the bank holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BankOptions {
    /// The total of all accounts; `None` for that of the read that was called first.
    pub total: Option<i64>,
    /// Whether accounts may be overdrawn.
    pub negative: bool,
    /// Whether money may be on its way: only reads of the phase `final` are judged, by what the
    /// bank was opened with. How many of the others were wrong is counted.
    pub end: bool,
}

/// Judges reads of all accounts. Unknown if none succeeded, or if only one did and the total is not
/// told.
pub fn bank(options: BankOptions) -> impl Checker {
    checker(options, false)
}

/// With `allows_old_reads`, any read but a final one may see the bank before it was opened.
fn checker(options: BankOptions, allows_old_reads: bool) -> impl Checker {
    let known = &["read", "transfer", "txn", "cas"];
    loss_checker(
        if options.end { FINAL_NAME } else { NAME },
        known,
        move |operations, mut finals, findings| {
            if options.end {
                operations.iter().for_each(|operation| finals.note(&operation));
            }
            let put = if options.end { put_in(operations) } else { None };
            let mut total = options.total.or(put).map(|total| (i128::from(total), None));
            let (mut wrong, mut looked) = (0, 0);
            let mut accounts: Option<Vec<Value>> = None;
            let mut reads = 0;
            let opened = opened(operations);
            for operation in operations.iter() {
                let read = match (&operation.op, &operation.outcome) {
                    (Op::Read { .. }, OpOutcome::Ok(Ret::Value(read))) => read.clone(),
                    (Op::Txn { mops }, OpOutcome::Ok(Ret::Txn(found))) if found.len() == mops.len() => {
                        // Before the bank is opened there is nothing.
                        let may_be_early =
                            operation.call <= opened || allows_old_reads && !is_final(&operation);
                        if found.iter().all(|balance| *balance == Value::Nil) && may_be_early {
                            continue;
                        }
                        let balance =
                            |found: &Value| if *found == Value::Nil { 0.into() } else { found.clone() };
                        let pair =
                            |(mop, found): (&Mop, _)| Value::from(vec![mop.key().clone(), balance(found)]);
                        mops.iter().zip(&found[..]).map(pair).collect()
                    }
                    _ => continue,
                };
                let read = &read;
                let Some(balances) = balances(read) else {
                    findings.doubt(format!(
                        "operation {} read {read}, which is not a list of pairs of account and balance",
                        operation.id
                    ));
                    continue;
                };
                let key = operation.op.key().cloned().unwrap_or_default();
                // A final read is repeated while money is on its way.
                if options.end
                    && !(is_final(&operation) && finals.last(&key).any(|last| last.id == operation.id))
                {
                    let sum: i128 =
                        balances.iter().map(|(_, balance)| i128::from(balance.unwrap_or(0))).sum();
                    looked += 1;
                    wrong += u64::from(total.is_some_and(|(total, _)| total != sum));
                    continue;
                }
                reads += 1;
                let says = |what: String| {
                    format!("operation {} of process {} read {read}: {what}", operation.id, operation.process)
                };
                let details = || json!({"read": read});
                let names: Vec<Value> = balances.iter().map(|(account, _)| account.clone()).collect();
                match &accounts {
                    None => accounts = Some(names),
                    Some(known) if *known != names => findings.guilty(
                        "wrong-accounts",
                        vec![operation.id],
                        says(format!("the accounts are {}", known.iter().cloned().collect::<Value>())),
                        details(),
                    ),
                    Some(_) => {}
                }
                if let Some((account, _)) = balances.iter().find(|(_, balance)| balance.is_none()) {
                    let message = says(format!("account {account} has no balance"));
                    findings.guilty("nil-balance", vec![operation.id], message, details());
                    continue;
                }
                let sum: i128 = balances.iter().map(|(_, balance)| i128::from(balance.unwrap_or(0))).sum();
                match total {
                    None => total = Some((sum, Some(operation.id))),
                    Some((total, first))
                        if total != sum && (!options.end || finals.prove_loss(&key, findings)) =>
                    {
                        let message = says(format!("the total is {sum} instead of {total}"));
                        let evidence = first.into_iter().chain([operation.id]).collect();
                        findings.guilty("wrong-total", evidence, message, details());
                    }
                    Some(_) => {}
                }
                let overdrawn =
                    balances.iter().find(|(_, balance)| balance.is_some_and(|balance| balance < 0));
                if let Some((account, _)) = overdrawn.filter(|_| !options.negative) {
                    let message = says(format!("account {account} is overdrawn"));
                    findings.guilty("negative-value", vec![operation.id], message, details());
                }
            }
            findings.stat("reads", reads);
            if options.end {
                finals.doubt_missing(findings);
                findings.stat("reads_before", looked);
                findings.stat("wrong_before", wrong);
            }
            if reads == 0 || reads == 1 && options.total.or(put).is_none() {
                findings.too_little("the accounts were not read often enough to compare anything");
            }
        },
    )
}

/// What the bank was opened with, if that was acknowledged.
fn put_in(operations: Operations<'_>) -> Option<i64> {
    operations.iter().find_map(|operation| match (&operation.op, &operation.outcome) {
        (Op::Cas { new: Value::Int(new), .. }, OpOutcome::Ok(Ret::Swapped { swapped: true, .. })) => {
            Some(*new)
        }
        _ => None,
    })
}

/// When money was in the bank for certain: a transaction has seen it.
fn opened(operations: Operations<'_>) -> u64 {
    let seen = operations.iter().filter(|operation| match &operation.outcome {
        OpOutcome::Ok(Ret::Txn(found)) => found.iter().any(|balance| *balance != Value::Nil),
        _ => false,
    });
    seen.filter_map(|operation| operation.ret).min().unwrap_or(u64::MAX)
}

/// Accounts and balances in the order of the accounts.
fn balances(read: &Value) -> Option<Vec<(Value, Option<i64>)>> {
    let Value::List(pairs) = read else { return None };
    let pair = |pair: &Value| match pair {
        Value::List(pair) => match &pair[..] {
            [account, Value::Int(balance)] => Some((account.clone(), Some(*balance))),
            [account, Value::Nil] => Some((account.clone(), None)),
            _ => None,
        },
        _ => None,
    };
    let mut all: Vec<_> = pairs.iter().map(pair).collect::<Option<_>>()?;
    all.sort();
    Some(all)
}

#[cfg(test)]
mod tests {
    use super::super::tests::{check, history};
    use super::*;
    use crate::{Budget, Header, History, ReadMode, Validity::*};
    use proptest::{collection, prelude::*};

    #[test]
    fn money_neither_appears_nor_vanishes() {
        let read = |at: u64, all: &[(i64, Option<i64>)]| {
            let pair = |(account, balance): &(i64, Option<i64>)| {
                Value::from(vec![(*account).into(), balance.map_or(Value::Nil, Value::Int)])
            };
            let op = Op::Read { key: Value::Nil, mode: Default::default() };
            (0, at, at + 5, op, Some(Ret::Value(all.iter().map(pair).collect())))
        };
        let judge = |options, all: &[_]| check(&bank(options), &history(all));
        let (told, found) =
            (BankOptions { total: Some(100), ..BankOptions::default() }, BankOptions::default());
        let first = read(0, &[(0, Some(40)), (1, Some(60))]);
        assert_eq!(judge(found, &[]).0, Unknown);
        assert_eq!(judge(found, std::slice::from_ref(&first)).0, Unknown);
        assert_eq!(judge(told, std::slice::from_ref(&first)).0, Valid);
        for (second, name) in [
            (read(10, &[(1, Some(0)), (0, Some(100))]), None),
            (read(10, &[(0, Some(40)), (1, Some(70))]), Some("wrong-total")),
            (read(10, &[(0, Some(-1)), (1, Some(101))]), Some("negative-value")),
            (read(10, &[(0, None), (1, Some(100))]), Some("nil-balance")),
            (read(10, &[(0, Some(100))]), Some("wrong-accounts")),
        ] {
            let (validity, names) = judge(found, &[first.clone(), second]);
            assert_eq!(validity, if name.is_some() { Invalid } else { Valid });
            assert_eq!(names.first().map(String::as_str), name);
        }
        let txn = |at: u64, found: [Option<i64>; 2]| {
            let mops = [0, 1].map(|key| Mop::Read { key: key.into() });
            let found = found.map(|balance| balance.map_or(Value::Nil, Value::Int));
            (0, at, at + 5, Op::Txn { mops: mops.into() }, Some(Ret::Txn(found.into())))
        };
        let opened = [txn(0, [None, None]), txn(10, [Some(100), None]), txn(20, [Some(40), Some(60)])];
        assert_eq!(judge(found, &opened).0, Valid);
        let lost = [&opened[..], &[txn(30, [None, None])]].concat();
        assert_eq!(judge(found, &lost), (Invalid, vec!["wrong-total".to_owned()]));
        let overdrawn = [first, read(10, &[(0, Some(-1)), (1, Some(101))])];
        assert_eq!(judge(BankOptions { negative: true, ..told }, &overdrawn).0, Valid);
    }

    proptest! {
        #[test]
        fn in_the_end_the_total_is_what_the_bank_was_opened_with(
            on_its_way in collection::vec(0_i64..50, 1..10),
            lost in -2_i64..3,
        ) {
            let mode = ReadMode::default();
            let read = |at: u64, total: i64| {
                let all = [(0, total - 30), (1, 30)].map(|(of, has)| Value::from(vec![of.into(), has.into()]));
                let op = Op::Read { key: Value::Nil, mode };
                (0, at, at + 5, op, Some(Ret::Value(all.into_iter().collect())))
            };
            let open = Op::Cas { key: Value::Nil, expected: Value::Nil, new: 100.into() };
            let mut rows = vec![(0, 0, 5, open, Some(Ret::Swapped { swapped: true, found: None }))];
            rows.extend((1..).zip(&on_its_way).map(|(at, away)| read(at * 10, 100 - away)));
            rows.push(read(1_000, 100 - lost));
            let mut events: Vec<_> = history(&rows).events.iter().collect();
            events.iter_mut().filter(|e| e.time >= 1_000).for_each(|e| e.meta.phase = Some("final".into()));
            let history = History::new(Header::new("", 0, "", vec![]), events);
            let judge = bank(BankOptions { end: true, ..BankOptions::default() });
            let verdict = judge.check(&history, &Budget::unlimited());
            prop_assert_eq!(verdict.validity, if lost == 0 { Valid } else { Invalid });
            let wrong = on_its_way.iter().filter(|away| **away != 0).count();
            prop_assert_eq!(verdict.stats["wrong_before"].as_u64(), Some(wrong as u64));
        }
    }
}
