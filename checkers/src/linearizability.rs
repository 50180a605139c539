//! Judges whether a history is linearizable: each key by itself, by two engines that take turns.
//!
//! ```text
//! operations ── by key ──> values all different? ──> a specialist: at once
//!                      └─> Calls ──> Frontier, Wgl, Frontier, … ── invalid ──> shrink ──> explain ──> Anomaly
//! ```
//!
//! Each operation of a linearizable history seems to take effect at one instant between its call
//! and its return. [`Linearizable`] has the definition, and says which operations are judged.

mod calls;
mod elements;
mod elementwise;
mod episodes;
mod evidence;
mod explain;
mod flat;
mod frontier;
mod judge;
#[cfg(test)]
mod models_oracle;
pub(crate) mod online;
#[cfg(test)]
mod oracle;
mod orders;
#[cfg(test)]
mod orders_oracle;
mod outcome;
mod prune;
mod queue;
mod record;
mod register;
#[cfg(test)]
mod register_oracle;
mod set;
mod shrink;
mod space;
mod stack;
mod thin_air;
mod trees;
mod usage;
mod wgl;

use serde_json::{Map, json};

use self::{
    judge::{KeyResult, KeyVerdict, judge},
    record::Keys,
};
use crate::{
    Budget, Checker, History, Operations, Undecided, Validity, Value, Verdict,
    model::{AnyModel, Model, ModelName},
    registry::{Entry, Setting},
};

/// How many invalid keys are explained; the others are only named.
const MAX_EXPLAINED: usize = 8;

/// Judges by a built-in model; every key is absent at first, every queue empty, every lock free.
pub fn linearizable(model: ModelName) -> impl Checker {
    Linearizable { model: model.plain() }
}

/// The same with another state at the start: the value of a register (of each key), the number of a
/// counter, the elements of a collection as a list, `true` for a lock that is held, the number of
/// permits of a semaphore.
///
/// # Errors
/// If the model cannot begin with that.
pub fn linearizable_from(model: ModelName, initial: Value) -> Result<impl Checker, String> {
    Ok(Linearizable { model: model.from(&initial)? })
}

/// Judges by any model: one of [`models`](mod@crate::models) with other initial values, or a
/// stranger's own.
pub fn linearizable_by(model: impl Model) -> impl Checker {
    Linearizable { model: AnyModel::new(model) }
}

/// A [`Model`] whose type is erased, so that models can be chosen by name.
#[derive(Clone)]
pub struct DynModel(AnyModel);

impl DynModel {
    /// Erases the type.
    pub fn new(model: impl Model) -> Self {
        DynModel(AnyModel::new(model))
    }

    /// A checker of whole histories.
    pub fn checker(&self) -> impl Checker + use<> {
        Linearizable { model: self.0.clone() }
    }

    /// A checker that follows a run.
    pub fn online(&self, budget: Budget) -> online::Online {
        online::Online::by(self.0.clone(), budget)
    }
}

impl From<ModelName> for DynModel {
    fn from(name: ModelName) -> Self {
        DynModel(name.plain())
    }
}

pub(crate) const NAME: &str = "linearizable";

pub(crate) const ENTRY: Entry = Entry::with(
    NAME,
    "linearizability: each operation takes effect atomically between its invocation and its response",
    &[Setting::Model, Setting::Initial],
    |settings| {
        let model = settings.model.unwrap_or(ModelName::CasRegister);
        Ok(Box::new(linearizable_from(model, settings.initial.clone())?))
    },
);

/// Why there is no verdict on a history of which no operation that is judged was answered.
const NOTHING: &str = "there is no operation to check";

/// The verdict if a step of the model could not be computed.
fn model_failure(model: &AnyModel) -> Option<Verdict> {
    model.error().map(|why| Verdict::unknown(NAME, format!("the model failed: {why}")))
}

/// The verdict, unless it is a violation of a model that may be at fault itself.
fn heed_caveat(model: &AnyModel, verdict: Verdict) -> Verdict {
    match (verdict.validity == crate::Validity::Invalid).then(|| model.caveat()).flatten() {
        Some(why) => Verdict::unknown(NAME, format!("the history violates the model, but {why}")),
        None => verdict,
    }
}

/// The checker. A history is linearizable if every operation can be thought to take effect at one
/// instant between its call and its return, so that the answers are those of a system with one
/// thread (Herlihy and Wing, 1990). Keys are judged apart, since linearizability is local (ibid.,
/// theorem 1).
///
/// The problem is NP-complete (Gibbons and Korach, 1997), hence the budget, and hence two engines:
/// the frontier is fast at proving that there is no linearization, the depth-first search at
/// finding one. They take turns by counting steps instead of racing threads, so that the same
/// history has the same answer everywhere.
///
/// Not judged are failed operations, which did not happen; reads of unknown outcome; and reads of a
/// mode that does not claim linearizability. Other operations of unknown outcome stay open forever.
struct Linearizable {
    model: AnyModel,
}

impl Checker for Linearizable {
    fn name(&self) -> &str {
        NAME
    }

    fn check(&self, history: &History, budget: &Budget) -> Verdict {
        let operations = match history.paired() {
            Ok(operations) => operations,
            Err(error) => return Verdict::unknown(NAME, format!("the history is malformed: {error}")),
        };
        let keys = match Keys::of(&operations, self.model.is_local()) {
            Ok(keys) => keys,
            Err(reason) => return Verdict::unknown(NAME, reason),
        };
        let verdicts = self.in_turns(&operations, &keys, budget);
        // Asked before shrinking, which tries states that the history does not reach.
        model_failure(&self.model)
            .unwrap_or_else(|| heed_caveat(&self.model, self.summarise(&operations, &keys, verdicts, budget)))
    }
}

impl Linearizable {
    /// Judges every key. Hard keys take turns with growing budgets, so that none of them keeps the
    /// others from being looked at. Once a key is found guilty the history is, and what is still
    /// open stays so.
    fn in_turns(&self, operations: &Operations<'_>, keys: &Keys, budget: &Budget) -> Vec<KeyVerdict> {
        let mut open = vec![true; keys.len()];
        let mut verdicts: Vec<Option<KeyVerdict>> = (0..keys.len()).map(|_| None).collect();
        // Each turn of a key begins anew. It is allowed four times the steps of the last, so that
        // this costs a third.
        for turns in (1..).step_by(2) {
            let left = open.iter().filter(|open| **open).count();
            let turns = if left == 1 { u32::MAX } else { turns };
            let share = budget.split(rayon::current_num_threads().min(left));
            let judged =
                keys.map(operations, |key| open[key], |records| judge(&self.model, &records, turns, &share));
            for (key, verdict) in judged {
                open[key] = verdict.open;
                verdicts[key] = Some(verdict);
            }
            let guilty = |verdict: &KeyVerdict| matches!(verdict.result, KeyResult::Invalid(_));
            let decided = !open.contains(&true) || verdicts.iter().flatten().any(guilty);
            if decided || budget.is_cancelled() {
                break;
            }
        }
        verdicts.into_iter().flatten().collect()
    }

    fn summarise(
        &self,
        operations: &Operations<'_>,
        keys: &Keys,
        verdicts: Vec<KeyVerdict>,
        budget: &Budget,
    ) -> Verdict {
        let mut verdict = Verdict::valid(NAME);
        let (mut invalid, mut unknown) = (Vec::new(), Vec::new());
        let sum = |of: fn(&KeyVerdict) -> u64| verdicts.iter().map(of).sum::<u64>();
        verdict.stats = Map::from_iter([
            ("model".into(), self.model.name().into()),
            ("keys".into(), keys.len().into()),
            ("operations".into(), operations.len().into()),
            ("judged".into(), sum(|v| v.judged as u64).into()),
            ("unobservable".into(), sum(|v| v.unobservable as u64).into()),
            ("steps".into(), sum(|v| v.steps).into()),
            (
                "largest_frontier".into(),
                verdicts.iter().map(|v| v.largest_frontier).max().unwrap_or(0).into(),
            ),
            ("depth_first_keys".into(), sum(|v| u64::from(v.depth_first)).into()),
            ("specialist_keys".into(), sum(|v| u64::from(v.special)).into()),
        ]);
        let (local, values) = (self.model.is_local(), operations.values());
        for (&key, found) in keys.keys.iter().zip(verdicts) {
            match found.result {
                KeyResult::Valid => {}
                KeyResult::Unknown(reason) => unknown.push((values.get(key), reason)),
                KeyResult::Invalid(guilt) => {
                    if invalid.len() < MAX_EXPLAINED {
                        let anomaly = explain::explain(
                            &self.model,
                            operations,
                            local.then_some(key),
                            &guilt,
                            found.unobservable,
                            budget,
                        );
                        verdict.anomalies.push(anomaly);
                    }
                    invalid.push(values.get(key));
                }
            }
        }
        verdict.stats.insert("invalid_keys".into(), json!(invalid));
        verdict.stats.insert("unknown_keys".into(), unknown.iter().map(|(key, _)| json!(key)).collect());
        let mut reasons = Vec::new();
        if !invalid.is_empty() {
            let names: Vec<String> = invalid.iter().take(MAX_EXPLAINED).map(|key| key.to_string()).collect();
            let more = if invalid.len() > names.len() { ", …" } else { "" };
            reasons.push(format!(
                "{} of {} keys not linearizable: {}{more}",
                invalid.len(),
                keys.len(),
                names.join(", ")
            ));
        }
        if !unknown.is_empty() {
            let shown: Vec<String> =
                unknown.iter().take(3).map(|(key, why)| format!("key {key}: {why}")).collect();
            let more = if unknown.len() > shown.len() { "; …" } else { "" };
            reasons.push(format!(
                "{} of {} keys undecided: {}{more}",
                unknown.len(),
                keys.len(),
                shown.join("; ")
            ));
        }
        if !keys.answered {
            reasons.push(NOTHING.into());
        }
        verdict.validity = match (invalid.is_empty(), unknown.is_empty() && keys.answered) {
            (false, _) => Validity::Invalid,
            (true, false) => Validity::Unknown,
            (true, true) => Validity::Valid,
        };
        match (verdict.validity, unknown.is_empty()) {
            (Validity::Unknown, true) => Undecided::TooLittle.mark(&mut verdict),
            (Validity::Unknown, false) if budget.is_cancelled() => Undecided::OverBudget.mark(&mut verdict),
            _ => {}
        }
        verdict.reason = (!reasons.is_empty()).then(|| reasons.join("; "));
        verdict
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Event, Header, Kind, Meta, Op, Process, Ret};
    use std::sync::Arc;

    /// Four keys that no engine decides soon, and behind them one that is refuted at once.
    #[cfg(feature = "slow-tests")]
    #[test]
    fn hard_keys_do_not_starve_an_easy_one() {
        let mut events = Vec::new();
        let mut add = |process: u64, kind: Kind, op: &Op, ret: Option<Ret>| {
            let (index, process) = (events.len() as u64, Process::Client(process));
            events.push(Event {
                index,
                time: index,
                process,
                kind,
                op: op.clone(),
                ret,
                meta: Meta::default(),
            });
        };
        for key in 0..4i64 {
            // What goes in all at once comes out in one of very many possible orders.
            let values = || (0..26i64).map(|i| Value::Int(i % 13));
            let enqueue = |value| Op::Enqueue { key: key.into(), value };
            for kind in [Kind::Invoke, Kind::Ok] {
                for (process, value) in (0..).zip(values()) {
                    add(process, kind, &enqueue(value), (kind == Kind::Ok).then_some(Ret::Done));
                }
            }
            for i in 0..26i64 {
                let dequeue = Op::Dequeue { key: key.into() };
                add(50, Kind::Invoke, &dequeue, None);
                add(50, Kind::Ok, &dequeue, Some(Ret::Value((i * 7 % 13).into())));
            }
        }
        let (enqueue, dequeue) =
            (Op::Enqueue { key: 9.into(), value: 5.into() }, Op::Dequeue { key: 9.into() });
        add(0, Kind::Invoke, &enqueue, None);
        add(0, Kind::Ok, &enqueue, Some(Ret::Done));
        for _ in 0..2 {
            add(0, Kind::Invoke, &dequeue, None);
            add(0, Kind::Ok, &dequeue, Some(Ret::Value(5.into())));
        }
        let history = History::new(Header::new("keys", 0, "", vec![]), events);
        let budget = Budget::new(Arc::default(), 256 << 20);
        let verdict = linearizable(ModelName::FifoQueue).check(&history, &budget);
        assert_eq!(verdict.validity, Validity::Invalid, "{:?}", verdict.reason);
        assert_eq!(verdict.stats["invalid_keys"], json!([9]));
        assert_eq!(verdict.stats["unknown_keys"], json!([0, 1, 2, 3]), "they are as hard as they should be");
        assert!(verdict.stats["steps"].as_u64() < Some(20_000_000), "{}", verdict.stats["steps"]);
    }
}
