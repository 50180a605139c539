//! Whether the final reads, taken together, show a state that the committed transactions can leave.
//!
//! ```text
//! T1 [w x 1; w y 2]    T2 [w x 3; w y 4]    in the end x = 1 and y = 4
//! ```
//!
//! Each of these values is legal alone, and an ordinary read may be old. But a final value comes after all other
//! committed writes of its key, which here closes a cycle.

use super::{
    ConsistencyModel, Datatype, Options, Transactions, TxnOutcome,
    input::{MopKind, NIL},
    keys::{Entry, KeyIndex},
    rw_register, words,
};
use crate::{Anomaly, Budget, Key, Operations, Validity, Value};
use rustc_hash::{FxHashMap, FxHashSet};

const NAME: &str = "wrong-final-state";
/// An anomaly that these models allow, such as write skew, keeps its own name. A user can then ignore it and still
/// learn of a torn transaction.
const WEAKER: [&str; 2] = ["read-committed", "read-uncommitted"];

pub(crate) struct FinalState<'a> {
    pub(crate) operations: Operations<'a>,
    pub(crate) datatype: Datatype,
    /// The operation of each node's last read of each key.
    pub(crate) reads: FxHashSet<(usize, &'a Key)>,
    /// Whether a transaction of unknown outcome has committed before these reads, if any of its writes was ever read.
    pub(crate) includes_observed: bool,
}

impl FinalState<'_> {
    /// One reason why `model` cannot leave this state. The error says why that could not be decided.
    pub(crate) fn anomaly(
        &self,
        model: ConsistencyModel,
        budget: &Budget,
    ) -> Result<Option<Anomaly>, String> {
        let count = self.reads.iter().map(|(read, _)| read + 1).max().unwrap_or(0);
        let mut txns = Transactions::of_first(count, self.operations, self.datatype)?;
        if self.datatype == Datatype::RwRegister {
            // 0 may be the initial value.
            txns = txns.starting_at(&Value::Int(0));
        }
        let (index, mut final_values) = (KeyIndex::new(&txns), FxHashMap::default());
        for item in (0..txns.keys.len() as u32).filter_map(|key| self.item(&txns, &index, key)) {
            if let Some(anomaly) = item.divergence().or_else(|| item.broken_transaction()) {
                return Ok(Some(anomaly));
            } else if self.datatype == Datatype::RwRegister {
                let last = item.states().next().map_or(item.reads[0], |(read, _)| read);
                let committed = item.committed.iter().map(|(_, value)| *value).collect();
                final_values.insert(item.key, (txns.mops[last.mop as usize].at, committed));
            }
        }
        if final_values.is_empty() {
            return Ok(None);
        }
        let weaker = WEAKER.into_iter().flat_map(str::parse).filter(|it| model.implies(*it) && *it != model);
        let mut found = Ok(None);
        for judged in [model].into_iter().chain(weaker) {
            let checker = rw_register(Options::new(judged));
            txns.final_values = final_values;
            let verdict = checker.judge(&txns, budget);
            final_values = std::mem::take(&mut txns.final_values);
            if verdict.validity == Validity::Valid {
                break;
            }
            // What is wrong without the final state is for the workload's own checker to report.
            if checker.judge(&txns, budget).validity == verdict.validity {
                continue;
            }
            match verdict.anomalies.into_iter().next() {
                Some(first) => {
                    let message =
                        format!("{model} cannot leave the final state ({}): {}", first.name, first.message);
                    let name = if WEAKER.contains(&judged.name()) { NAME } else { &first.name };
                    found = Ok(Some(Anomaly::new(name, message, first.operations)));
                }
                None if matches!(found, Ok(None)) => found = Err(verdict.reason.unwrap_or_default()),
                None => {}
            }
        }
        found
    }

    /// `None` if the key has no final read after its writes, or if their values are ambiguous.
    fn item<'a>(&self, txns: &'a Transactions, index: &KeyIndex, key: u32) -> Option<Item<'a>> {
        let of =
            |kind| index.of(key).iter().copied().filter(move |it| txns.mops[it.mop as usize].kind == kind);
        let is_last =
            |it: &Entry| self.reads.contains(&(txns.operation[it.txn as usize], &txns.keys[key as usize]));
        let reads = Vec::from_iter(of(MopKind::Read).filter(is_last));
        let began = txns.begin[reads.first()?.txn as usize];
        let (mut committed, mut uncertain, mut values) =
            (Vec::new(), FxHashSet::default(), FxHashSet::from_iter([NIL]));
        for Entry { txn, mop } in
            of(MopKind::Write).filter(|it| txns.outcome[it.txn as usize] != TxnOutcome::Fail)
        {
            let (value, times) =
                (txns.mops[mop as usize].at, if txns.is_ok(txn) { &txns.end } else { &txns.begin });
            if !values.insert(value) || times[txn as usize] >= began {
                return None;
            } else if txns.is_ok(txn) || self.includes_observed && index.certain[txn as usize] {
                committed.push((txn, value));
            } else {
                uncertain.insert(value);
            }
        }
        Some(Item { txns, key, reads, committed, uncertain })
    }
}

/// One key, with its final reads.
struct Item<'a> {
    txns: &'a Transactions,
    key: u32,
    reads: Vec<Entry>,
    /// Transactions and the values that they wrote, in the order of each.
    committed: Vec<(u32, u32)>,
    /// The values that any node may have or lack.
    uncertain: FxHashSet<u32>,
}

impl Item<'_> {
    /// What each read shows apart from uncertain values.
    fn states(&self) -> impl Iterator<Item = (Entry, Vec<u32>)> {
        self.reads.iter().filter_map(|read| {
            let (mop, is_certain) =
                (&self.txns.mops[read.mop as usize], |it: &u32| !self.uncertain.contains(it));
            match self.txns.datatype {
                Datatype::ListAppend => {
                    Some((*read, self.txns.list(mop).iter().copied().filter(is_certain).collect()))
                }
                Datatype::RwRegister => is_certain(&mop.at).then(|| (*read, vec![mop.at])),
            }
        })
    }

    fn divergence(&self) -> Option<Anomaly> {
        let (first, expected) = self.states().next()?;
        let (other, found) = self.states().find(|(_, state)| *state != expected)?;
        let [expected, found] = [expected, found].map(|state| match self.txns.datatype {
            Datatype::ListAppend => words::list(self.txns, &state),
            Datatype::RwRegister => words::short(&self.txns.values[state[0] as usize]),
        });
        let [first, other] = [first, other].map(|read| self.txns.operation[read.txn as usize]);
        let key = &self.txns.keys[self.key as usize];
        let message = format!(
            "the final reads of key {key} disagree: operation {first} shows {expected}, and operation {other} shows {found}"
        );
        Some(Anomaly::new(NAME, message, [first, other]))
    }

    /// A committed transaction whose appends are not all in the list, in their order.
    fn broken_transaction(&self) -> Option<Anomaly> {
        let (read, list) = self.states().next().filter(|_| self.txns.datatype == Datatype::ListAppend)?;
        let places = FxHashMap::from_iter(list.into_iter().zip(0_usize..));
        self.committed.chunk_by(|a, b| a.0 == b.0).find_map(|appends| {
            let flaw = match Option::<Vec<_>>::from_iter(appends.iter().map(|(_, value)| places.get(value))) {
                Some(places) if places.is_sorted() => return None,
                Some(_) => "shows them in another order",
                None => "does not show that, although a write of this transaction has been read",
            };
            let [write, read] = [appends[0].0, read.txn].map(|txn| self.txns.operation[txn as usize]);
            let values = words::list(self.txns, &Vec::from_iter(appends.iter().map(|(_, value)| *value)));
            let key = &self.txns.keys[self.key as usize];
            let message = format!("operation {write} appended {values} to key {key}, but the final read (operation {read}) {flaw}");
            Some(Anomaly::new(NAME, message, [write, read]))
        })
    }
}
