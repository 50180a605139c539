//! What a group of nodes does in a transaction that other groups take part in.
//!
//! ```text
//!          the vote                      committed              aborted
//! rigid    locks the keys, reads         writes, unlocks        unlocks
//! tcc      takes money (try)             gives it (confirm)     puts it back (cancel)
//! saga     does everything                                      does the opposite (compensates)
//! ```
//!
//! A transaction is committed if every group has voted yes; nothing else decides: Paxos Commit
//! (Gray and Lamport, TODS 2006) with groups in place of acceptors. A vote is an entry of the
//! group's log, and is never changed.

use prost::bytes::Bytes;
use std::collections::BTreeMap;

use super::{Machine, Output};
use crate::bugs::Hooks;
use crate::core::NodeId;
use crate::core::command::{EntryId, Op, Part, Step, Style, Voted};

/// What a group knows of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Row {
    Yes { with: Vec<u32>, style: Style, steps: Vec<Step>, found: Vec<Option<Bytes>> },
    No,
    Over { commit: bool, found: Vec<Option<Bytes>> },
}

/// The votes of a group, and the keys that they lock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Votes {
    rows: BTreeMap<EntryId, Row>,
    locks: BTreeMap<String, EntryId>,
    /// Transactions of an incarnation up to this number are over everywhere.
    forgotten: BTreeMap<(NodeId, u64), u64>,
}

/// Money that is taken, and what is only looked at.
fn takes(step: &Step) -> bool {
    matches!(step, Step::Get { .. }) || matches!(step, Step::Add { amount, .. } if *amount < 0)
}

/// The opposite of what was done. Never "the old value": others may have changed it since.
fn undone<'a>(steps: impl Iterator<Item = &'a Step>) -> Vec<Step> {
    let opposite = |step: &Step| match step {
        Step::Add { key, amount, .. } => Some(Step::Add { key: key.clone(), amount: -amount, least: None }),
        _ => None,
    };
    steps.filter_map(opposite).collect()
}

impl Machine {
    /// Takes part in a transaction.
    pub(super) fn take_part(&mut self, part: &Part, hooks: Hooks) -> Voted {
        match part {
            Part::Vote { txn, with, style, steps } => {
                self.known(*txn).unwrap_or_else(|| self.vote(*txn, with, (*style, steps), hooks))
            }
            Part::Refuse { txn } => self.known(*txn).unwrap_or_else(|| {
                self.votes.rows.insert(*txn, Row::No);
                Voted::No
            }),
            Part::Finish { txn, commit } => {
                self.finish(*txn, *commit);
                Voted::Noted
            }
            Part::Forget { upto } => {
                let last = EntryId { n: 0, ..*upto };
                let gone: Vec<EntryId> = self.votes.rows.range(last..=*upto).map(|(txn, _)| *txn).collect();
                gone.iter().for_each(|txn| drop(self.votes.rows.remove(txn)));
                let known = self.votes.forgotten.entry((upto.node, upto.epoch)).or_default();
                *known = (*known).max(upto.n);
                Voted::Noted
            }
        }
    }

    /// What was said of a transaction, if anything was.
    fn known(&self, txn: EntryId) -> Option<Voted> {
        match self.votes.rows.get(&txn) {
            Some(Row::Yes { found, .. }) => Some(Voted::Yes(found.clone())),
            Some(Row::No) => Some(Voted::No),
            Some(Row::Over { commit, found }) => Some(Voted::Over { commit: *commit, found: found.clone() }),
            // It is over, and how is not known any more: that is no "no".
            None => {
                let forgotten = self.votes.forgotten.get(&(txn.node, txn.epoch));
                forgotten.is_some_and(|upto| txn.n <= *upto).then_some(Voted::Gone)
            }
        }
    }

    fn vote(&mut self, txn: EntryId, with: &[u32], (style, steps): (Style, &[Step]), hooks: Hooks) -> Voted {
        let locked = steps.iter().any(|step| self.votes.locks.contains_key(step.key()));
        let output = match style {
            _ if locked => Output::Done,
            // On a copy: nothing is seen of it yet.
            Style::Rigid => self.map.clone().transact(steps),
            Style::Tcc => {
                let taken: Vec<Step> = steps.iter().filter(|step| takes(step)).cloned().collect();
                self.map.transact(&taken)
            }
            Style::Saga => self.map.transact(steps),
        };
        let Output::Txn { done: true, found } = output else {
            self.votes.rows.insert(txn, Row::No);
            return Voted::No;
        };
        if style == Style::Rigid && hooks.keeps_locks() {
            self.votes.locks.extend(steps.iter().map(|step| (step.key().to_owned(), txn)));
        }
        let row = Row::Yes { with: with.to_vec(), style, steps: steps.to_vec(), found: found.clone() };
        self.votes.rows.insert(txn, row);
        Voted::Yes(found)
    }

    fn finish(&mut self, txn: EntryId, commit: bool) {
        let (style, steps, found) = match self.votes.rows.get(&txn).cloned() {
            Some(Row::Yes { style, steps, found, .. }) => (style, steps, found),
            Some(Row::Over { .. } | Row::No) => return,
            // A vote that comes after the end must not be given.
            None if self.known(txn).is_some() => return,
            None => {
                self.votes.rows.insert(txn, Row::Over { commit: false, found: vec![] });
                return;
            }
        };
        let then = match (style, commit) {
            (Style::Rigid, true) => steps,
            (Style::Rigid, false) | (Style::Saga, true) => vec![],
            (Style::Tcc, true) => steps.into_iter().filter(|step| !takes(step)).collect(),
            (Style::Tcc, false) => undone(steps.iter().filter(|step| takes(step))),
            (Style::Saga, false) => undone(steps.iter()),
        };
        self.map.transact(&then);
        self.votes.locks.retain(|_, by| *by != txn);
        self.votes.rows.insert(txn, Row::Over { commit, found });
    }

    /// Whether a transaction whose end is open has locked a key that this needs.
    pub(super) fn is_locked(&self, op: &Op, hooks: Hooks) -> bool {
        if self.votes.locks.is_empty() {
            return false;
        }
        let locked = |key: &str| self.votes.locks.contains_key(key);
        let looks = |step: &Step| matches!(step, Step::Get { .. });
        let reads = match op {
            Op::Txn { steps } => steps.iter().all(looks),
            op => op.is_read(),
        };
        match op {
            _ if reads && !hooks.reads_heed_locks() => false,
            Op::Txn { steps } => steps.iter().any(|step| locked(step.key())),
            _ => locked(op.key()),
        }
    }

    /// Transactions that this group has voted for, and whose end it does not know; each with the
    /// groups that take part.
    pub(crate) fn open_votes(&self) -> impl Iterator<Item = (EntryId, &[u32])> {
        self.votes.rows.iter().filter_map(|(txn, row)| match row {
            Row::Yes { with, .. } => Some((*txn, &with[..])),
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TXN: EntryId = EntryId { node: 1, epoch: 1, n: 5 };

    fn add(key: &str, amount: i64) -> Step {
        Step::Add { key: key.to_owned(), amount, least: (amount < 0).then_some(0) }
    }

    fn vote(style: Style, steps: Vec<Step>) -> Part {
        Part::Vote { txn: TXN, with: vec![0, 1], style, steps }
    }

    /// A bank with ten in account `a`.
    fn bank() -> Machine {
        let mut machine = Machine::default();
        machine.map.transact(&[add("a", 10)]);
        machine
    }

    fn balance(machine: &Machine, account: &str) -> i64 {
        super::super::number(machine.map.get(account).map(|digits| &digits[..]))
    }

    #[test]
    fn each_style_shows_its_halves_and_ends_alike() {
        // What accounts `a` (which gives) and `b` (which gets) hold after the vote.
        for (style, meanwhile) in [(Style::Rigid, (10, 0)), (Style::Tcc, (7, 0)), (Style::Saga, (7, 3))] {
            for commit in [true, false] {
                let mut machine = bank();
                let part = vote(style, vec![add("a", -3), add("b", 3)]);
                let yes = Voted::Yes(vec![]);
                assert_eq!(machine.take_part(&part, Hooks::default()), yes);
                assert_eq!(machine.take_part(&part, Hooks::default()), yes, "the first vote stands");
                assert_eq!((balance(&machine, "a"), balance(&machine, "b")), meanwhile, "{style:?}");
                assert_eq!(machine.open_votes().count(), 1);
                assert_eq!(machine.votes.locks.is_empty(), style != Style::Rigid);
                for _ in 0..2 {
                    machine.take_part(&Part::Finish { txn: TXN, commit }, Hooks::default());
                    let end = if commit { (7, 3) } else { (10, 0) };
                    assert_eq!((balance(&machine, "a"), balance(&machine, "b")), end, "{style:?} {commit}");
                }
                assert_eq!(machine.open_votes().count(), 0);
            }
        }
    }

    #[test]
    fn what_is_refused_ended_or_forgotten_is_not_voted_for_later() {
        let late = vote(Style::Saga, vec![add("a", -3)]);
        for (before, answer) in [
            (Part::Refuse { txn: TXN }, Voted::No),
            (Part::Finish { txn: TXN, commit: false }, Voted::Over { commit: false, found: vec![] }),
            (Part::Forget { upto: TXN }, Voted::Gone),
        ] {
            let mut machine = bank();
            machine.take_part(&before, Hooks::default());
            assert_eq!(machine.take_part(&late, Hooks::default()), answer, "{before:?}");
            assert_eq!(balance(&machine, "a"), 10);
        }
    }

    #[test]
    fn a_locked_key_is_neither_read_nor_written_until_the_end() {
        let mut machine = bank();
        machine.take_part(&vote(Style::Rigid, vec![add("a", -3)]), Hooks::default());
        let read = Op::Txn { steps: vec![Step::Get { key: "a".to_owned() }] };
        assert!(machine.is_locked(&read, Hooks::default()));
        let other = Part::Vote {
            txn: EntryId { n: 6, ..TXN },
            with: vec![0, 1],
            style: Style::Rigid,
            steps: vec![add("a", 1)],
        };
        assert_eq!(machine.take_part(&other, Hooks::default()), Voted::No);
        machine.take_part(&Part::Finish { txn: TXN, commit: true }, Hooks::default());
        assert!(!machine.is_locked(&read, Hooks::default()));
    }

    /// A late end must not turn a committed transaction into an aborted one.
    #[test]
    fn a_forgotten_transaction_stays_forgotten() {
        let mut machine = bank();
        let (finish, forget) =
            (Part::Finish { txn: TXN, commit: true }, Part::Forget { upto: EntryId { n: 9, ..TXN } });
        for part in [&vote(Style::Saga, vec![add("a", -3)]), &finish, &forget, &finish] {
            machine.take_part(part, Hooks::default());
        }
        assert_eq!(machine.known(TXN), Some(Voted::Gone));
    }
}
