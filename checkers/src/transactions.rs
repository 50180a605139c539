//! Judges the isolation of transactions on lists and registers, as Elle does.
//!
//! ```text
//! T1  [append x 1; r y -> []]      T1 < T2: it did not observe T2's append to y
//! T2  [append y 1; r x -> []]      T2 < T1: it did not observe T1's append to x        G2-item: write skew
//! ```
//!
//! Dependencies between transactions follow from what was read. A cycle of them is an anomaly, and
//! the consistency model says whether it is allowed. [`TransactionChecker`] says how far to trust a
//! verdict.

mod atomic;
mod components;
mod cycles;
mod explain;
pub(crate) mod final_state;
mod findings;
mod graph;
mod input;
mod judge;
mod keys;
mod list_append;
mod models;
mod orders;
pub mod predicate;
mod reasons;
mod rw_register;
pub(crate) mod scc;
mod search;
mod verdict;
mod words;
mod writers;

#[cfg(test)]
mod tests;

pub use self::{
    graph::EdgeKind,
    input::{Builder, Datatype, Transactions, TxnOutcome},
    models::{
        Boundary, CONSISTENCY_MODELS, ConsistencyModel, ModelEntry, PHENOMENA, Phenomenon, PhenomenonEntry,
    },
    rw_register::KeyAssumptions,
};
use crate::{
    Budget, Checker, History, Undecided, Value, Verdict,
    registry::{Entry, Setting, Settings},
};

/// What to judge by.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The model that the system claims.
    pub consistency_model: ConsistencyModel,
    /// For registers: what may be assumed of each key, over and above what the model promises.
    pub keys: KeyAssumptions,
}

impl Options {
    /// By this model, and nothing more assumed of single keys.
    pub fn new(consistency_model: ConsistencyModel) -> Self {
        Options { consistency_model, keys: KeyAssumptions::default() }
    }
}

impl Default for Options {
    fn default() -> Self {
        Options::new(ConsistencyModel::strict_serializable())
    }
}

const LIST_APPEND: &str = "list-append";
const RW_REGISTER: &str = "rw-register";

pub(crate) const APPENDS: Entry = Entry::with(
    LIST_APPEND,
    "transactions that append to lists satisfy their consistency model",
    &[Setting::ConsistencyModel],
    |settings| Ok(Box::new(list_append(settings.into()))),
);
pub(crate) const REGISTERS: Entry = Entry::with(
    RW_REGISTER,
    "transactions that overwrite registers satisfy their consistency model",
    &[Setting::ConsistencyModel, Setting::Keys, Setting::Initial],
    |settings| {
        Ok(Box::new(Registers { checker: rw_register(settings.into()), initial: settings.initial.clone() }))
    },
);

/// [`rw_register`] for keys that hold `initial` until they are first written.
struct Registers {
    checker: TransactionChecker,
    initial: Value,
}

impl Checker for Registers {
    fn name(&self) -> &str {
        RW_REGISTER
    }

    fn check(&self, history: &History, budget: &Budget) -> Verdict {
        match Transactions::of_history(history, Datatype::RwRegister) {
            Ok(txns) => self.checker.judge(&txns.starting_at(&self.initial), budget),
            Err(reason) => Verdict::unknown(RW_REGISTER, reason),
        }
    }
}

impl From<&Settings> for Options {
    fn from(settings: &Settings) -> Self {
        let usual = Options::default();
        Options {
            consistency_model: settings.consistency_model.unwrap_or(usual.consistency_model),
            keys: settings.keys,
        }
    }
}

/// Judges transactions that append to lists and read them.
pub fn list_append(options: Options) -> TransactionChecker {
    TransactionChecker { datatype: Datatype::ListAppend, options }
}

/// Judges transactions that overwrite registers and read them. Written values should be distinct,
/// and not nil.
pub fn rw_register(options: Options) -> TransactionChecker {
    TransactionChecker { datatype: Datatype::RwRegister, options }
}

/// One of the two checkers.
///
/// The steps are:
///
/// ```text
/// Transactions ─ by key ─> order of versions ─> dependencies ─> components ─> shortest cycles ─> Verdict
/// ```
///
/// The method is that of Kingsbury and Alvaro, "Elle: Inferring Isolation Anomalies from
/// Experimental Observations" (VLDB 2020), with anomalies and levels after Adya's thesis (MIT,
/// 1999). Every anomaly is looked for. The consistency model only decides which of them make the
/// verdict `Invalid`; the others are in `stats.findings`. G2 has no name of its own here: its part
/// without predicates is G2-item.
///
/// Judged are the reads of committed transactions. A failed transaction did not happen; one of
/// unknown outcome counts if it was seen.
///
/// * **Sound**, as Elle is: a reported anomaly is in every history that agrees with what was seen
///   (for registers: if the assumptions on keys hold).
/// * **Not complete**: what was never read says nothing.
///
/// The time is linear in micro-operations, elements read and dependencies until something is found.
/// Then the search in a component is bounded by counted steps.
#[derive(Clone, Copy, Debug)]
pub struct TransactionChecker {
    datatype: Datatype,
    options: Options,
}

/// Bytes that the search needs for each transaction and each micro-operation, about.
const BYTES: (u64, u64) = (96, 56);

impl TransactionChecker {
    /// Judges what is loaded already. It must have been loaded for this checker's datatype.
    pub fn judge(&self, txns: &Transactions, budget: &Budget) -> Verdict {
        let name = self.name();
        if txns.datatype != self.datatype {
            return Verdict::unknown(name, "the transactions were loaded for another datatype");
        }
        let needed = txns.len() as u64 * BYTES.0 + txns.mops.len() as u64 * BYTES.1;
        if needed > budget.bytes() {
            return Undecided::OverBudget
                .verdict(name, format!("it needs about {} MB of memory", needed >> 20));
        }
        let index = keys::KeyIndex::new(txns);
        let found = judge::judge(txns, &index, &self.options, budget);
        verdict::verdict(name, txns, &index, self.options.consistency_model, found)
    }
}

impl Checker for TransactionChecker {
    fn name(&self) -> &str {
        match self.datatype {
            Datatype::ListAppend => LIST_APPEND,
            Datatype::RwRegister => RW_REGISTER,
        }
    }

    fn check(&self, history: &History, budget: &Budget) -> Verdict {
        match Transactions::of_history(history, self.datatype) {
            Ok(txns) => self.judge(&txns, budget),
            Err(reason) => Verdict::unknown(self.name(), reason),
        }
    }
}
