//! `durability`: what transactions wrote and had acknowledged is in the final state.
//!
//! Serializability and the weaker models let a reader see an old state, so their checkers accept a store that has
//! lost its last commits. Once the final reads have stopped changing, there is no newer state left to see.

mod accounts;
mod items;
#[cfg(test)]
mod oracle;
mod rows;

use self::{accounts::Accounts, items::Items, rows::Rows};
use super::{
    Findings, checker_within,
    final_reads::{FinalReads, Reader, is_final},
};
use crate::{
    Anomaly, Budget, Checker, History, Key, Mop, Op, OpOutcome, Operation, Operations, Ret, Value,
    transactions::{ConsistencyModel, Phenomenon, final_state::FinalState, predicate},
};
use rustc_hash::FxHashSet;
use serde_json::json;

/// The name of the checker [`durability`].
pub const DURABILITY: &str = "durability";

/// Checks that the final reads show every acknowledged write that nothing may have replaced under `model`. It
/// knows lists, registers, rows and bank accounts, and finds nothing in a history without final reads.
pub fn durability(model: ConsistencyModel) -> impl Checker {
    checker_within(DURABILITY, move |history, operations, budget, findings| {
        if !has_final_reads(history) {
            return Some(());
        }
        let writes = AcknowledgedWrites::of(operations, model, budget)?;
        let (phases, mut reported) = (final_phases(history, operations), FxHashSet::default());
        for (age, finals) in phases.iter().rev().enumerate() {
            for key in finals.keys() {
                budget.proceed()?;
                // Later final reads replace these, unless a write between them hides what was missing.
                if age == 0 || finals.last(key).all(|read| writes.items.is_overwritten_after(key, read.call))
                {
                    report(&writes, finals, key, &mut reported, findings);
                }
            }
        }
        for finals in &phases {
            if findings.found == 0 {
                report_state(
                    writes.state_anomaly(operations, finals, finals.are_all_stable(), budget),
                    finals,
                    findings,
                );
            }
        }
        phases.last().inspect(|finals| finals.doubt_missing(findings));
        Some(())
    })
}

/// Whether any operation belongs to the phase `final`.
pub fn has_final_reads(history: &History) -> bool {
    history.paired().is_ok_and(|all| (0..all.len()).rev().any(|id| all.phase(id) == Some("final")))
}

/// What a read lacks.
enum Gap {
    /// `write` is the id of an operation, and `what` says what it did.
    Lost {
        write: usize,
        value: Value,
        what: String,
    },
    /// Only real time says that this write came last, and the model does not promise that order.
    Overtaken {
        what: String,
    },
    Balance {
        what: String,
    },
}

/// The writes of a history of transactions. The tester repeats a final read while it lacks one.
#[doc(hidden)]
pub struct AcknowledgedWrites {
    items: Items,
    rows: Rows,
    accounts: Accounts,
}

impl AcknowledgedWrites {
    /// `None` if the budget is cancelled.
    pub fn of(operations: Operations<'_>, model: ConsistencyModel, budget: &Budget) -> Option<Self> {
        let (mut items, mut rows, mut accounts) = (Items::new(model), Rows::default(), Accounts::default());
        for operation in operations.iter().filter(|it| it.outcome != OpOutcome::Fail) {
            budget.proceed()?;
            items.note(&operation);
            rows.note(&operation);
            accounts.note(&operation);
        }
        Some(AcknowledgedWrites { items, rows, accounts })
    }

    /// Whether [`durability`] would object to this response, as the last one to a final read.
    pub fn are_missing_from(&self, read: &Op, response: &Ret) -> bool {
        keys_read(read).into_iter().any(|key| !self.gaps(key, read, response, u64::MAX).is_empty())
    }

    /// Whether the last reads can be wrong together although each is right. If the model forbids old reads, its own
    /// checker sees that, except for a transaction of unknown outcome, which may have committed between two reads.
    pub fn need_whole_state(&self) -> bool {
        self.items.datatype().is_some() && (self.allow_old_reads() || self.items.has_unknown_outcomes())
    }

    fn allow_old_reads(&self) -> bool {
        !self.items.model.forbids(Phenomenon::GSingleRealtime)
    }

    /// Whether [`durability`] would object to the latest final reads as a whole, if they did not change any more.
    pub fn contradict_final_state(&self, history: &History) -> bool {
        let Ok(operations) = history.paired() else { return false };
        let anomaly = |finals| self.state_anomaly(operations, &finals, true, &Budget::unlimited());
        matches!(final_phases(history, operations).pop().map(anomaly), Some(Ok(Some(_))))
    }

    /// Unless the reads `are_stable`, a transaction of unknown outcome may have committed between two of them.
    fn state_anomaly(
        &self,
        operations: Operations<'_>,
        finals: &FinalReads,
        are_stable: bool,
        budget: &Budget,
    ) -> Result<Option<Anomaly>, String> {
        let is_needed = self.need_whole_state() && (are_stable || self.allow_old_reads());
        let Some(datatype) = self.items.datatype().filter(|_| is_needed) else {
            return Ok(None);
        };
        let reads = || finals.keys().flat_map(|key| finals.last(key).map(move |read| (read, key)));
        if reads().flat_map(|(read, key)| self.gaps_of(key, read)).any(|gap| matches!(gap, Gap::Lost { .. }))
        {
            return Ok(None);
        }
        let (model, reads) = (self.items.model, reads().map(|(read, key)| (read.id, key)).collect());
        let includes_observed = are_stable && model.forbids(Phenomenon::G1a);
        FinalState { operations, datatype, reads, includes_observed }.anomaly(model, budget)
    }

    fn gaps_of(&self, key: &Key, read: &Operation) -> Vec<Gap> {
        match &read.outcome {
            OpOutcome::Ok(response) => self.gaps(key, &read.op, response, read.call),
            _ => vec![],
        }
    }

    /// What a read that was invoked at `call` lacks of one key.
    fn gaps(&self, key: &Key, read: &Op, response: &Ret, call: u64) -> Vec<Gap> {
        let found = match (read, response) {
            (Op::Txn { mops }, Ret::Txn(found)) => {
                mops.iter().zip(&found[..]).find(|(mop, _)| mop.key() == key).map(|(_, found)| found)
            }
            (Op::Read { .. }, Ret::Value(found)) => Some(found),
            _ => return self.rows.gaps(key, read, response, call),
        };
        let gaps =
            |found| self.items.gaps(key, found, call).into_iter().chain(self.accounts.gap(key, found, call));
        found.into_iter().flat_map(gaps).collect()
    }
}

/// The keys of an operation that only reads.
fn keys_read(op: &Op) -> Vec<&Key> {
    match op {
        Op::Txn { mops } if op.class() != Op::WRITING_TXN => mops.iter().map(Mop::key).collect(),
        Op::Read { key, mode } if mode.claims_linearizability() => vec![key],
        Op::Custom { f, key: Some(key), .. } if **f == *predicate::READ => vec![key],
        _ => vec![],
    }
}

/// A run has one phase of final reads. The check of a crash image has two, with writes between them.
fn final_phases(history: &History, operations: Operations<'_>) -> Vec<FinalReads> {
    let (mut phases, mut has_ended) = (Vec::new(), true);
    for id in 0..operations.len() {
        has_ended |= operations.phase(id) == Some("settle");
        let Some(read) = operations.phase(id).map(|_| operations.get(id)).filter(is_final) else { continue };
        if std::mem::take(&mut has_ended) {
            let mut finals = FinalReads::of(history);
            finals.note_phase(&operations.get(0));
            phases.push(finals);
        }
        if let Some(finals) = phases.last_mut() {
            finals.note_read(&read, keys_read(&read.op));
        }
    }
    phases
}

fn report_state(anomaly: Result<Option<Anomaly>, String>, finals: &FinalReads, findings: &mut Findings) {
    match anomaly {
        Ok(None) => {}
        Ok(Some(anomaly)) => match finals.why_not_one_state() {
            None => {
                findings.wait = finals.wait();
                findings.guilty(&anomaly.name, anomaly.operations, anomaly.message, json!({}));
            }
            Some(why) => {
                findings.doubt(format!("the final reads contradict each other, but may be old: {why}"))
            }
        },
        Err(why) => findings.doubt(format!("the final state could not be checked: {why}")),
    }
}

/// `reported` has the operations that are already known to be lost.
fn report(
    writes: &AcknowledgedWrites,
    finals: &FinalReads,
    key: &Key,
    reported: &mut FxHashSet<usize>,
    findings: &mut Findings,
) {
    let all = Vec::from_iter(finals.last(key).map(|read| (read, writes.gaps_of(key, read))));
    let complete = all.iter().filter(|(_, gaps)| gaps.is_empty()).count();
    if complete == all.len() || !finals.prove_loss(key, findings) {
        return;
    }
    if complete > 0 && finals.were_not_repeated() {
        return findings
            .doubt(format!("key {key} lacks writes at some nodes, and the run did not wait for them"));
    }
    for (read, gap) in all.into_iter().flat_map(|(read, gaps)| gaps.into_iter().map(move |gap| (read, gap))) {
        let place = format!("the final read of {} (operation {})", Reader::of(read), read.id);
        match gap {
            Gap::Lost { write, value, what } if reported.insert(write) => {
                let message =
                    format!("{what} by operation {write} and acknowledged, but {place} does not show it");
                findings.guilty("lost", vec![write, read.id], message, json!({"key": key, "value": value}));
            }
            Gap::Balance { what } if reported.insert(read.id) => {
                findings.guilty(
                    "wrong-balance",
                    vec![read.id],
                    format!("in {place}, {what}"),
                    json!({"key": key}),
                );
            }
            Gap::Overtaken { what } => findings.doubt(what),
            Gap::Lost { .. } | Gap::Balance { .. } => {}
        }
    }
}
