//! `holds`: an invariant of each result of an operation, and its checker.

use super::{Declared, formula::Formula, last_reads::LastReads, normalized, search::result};
use crate::expression::excerpt;
use checkers::{Anomaly, Budget, Checker, History, Op, Operation, Undecided, Verdict, properties::Ending};
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;

pub(crate) const NAME: &str = "holds";
/// The most violations that are listed. All are counted.
const LISTED: usize = 20;

pub(super) struct Invariant {
    whole: Formula,
    /// The sides that depend on the result, if it is one comparison.
    sides: Vec<Formula>,
}

impl Invariant {
    pub(super) fn new(written: &Json) -> Result<Invariant, String> {
        let whole = Formula::of_result(written)?;
        let source = whole.source();
        if !whole.uses_subject() {
            return Err(format!("`{source}` does not use `result`"));
        }
        let is_compound = source.split_whitespace().any(|word| ["and", "or", "not", "if"].contains(&word));
        let splits =
            ["==", "!=", "<=", ">=", "<", ">"].into_iter().filter_map(|sign| source.split_once(sign));
        let side = |side: &str| Formula::of_result(&side.trim().into()).ok();
        let sides =
            splits.filter(|_| !is_compound).find_map(|(left, right)| Some([side(left)?, side(right)?]));
        let sides =
            sides.into_iter().flatten().filter(|side| side.uses_subject() && side.source() != "result");
        Ok(Invariant { sides: sides.collect(), whole })
    }

    pub(super) fn formula(&self) -> &Formula {
        &self.whole
    }

    /// What a result that violates it does wrong. An error if the expression cannot tell.
    pub(super) fn violation(&self, op: &Op, result: &Json) -> Result<Option<String>, String> {
        let (source, result) = (self.whole.source(), &normalized(result));
        let returned = || format!("{op} returned {}", excerpt(&result.to_string()));
        match self.whole.evaluate(result, op) {
            Ok(Json::Bool(true)) => Ok(None),
            Ok(Json::Bool(false)) => {
                let value = |side: &Formula| {
                    Some(format!(
                        "; `{}` is {}",
                        side.source(),
                        excerpt(&side.evaluate(result, op).ok()?.to_string())
                    ))
                };
                let sides: String = self.sides.iter().filter_map(value).collect();
                Ok(Some(format!("{}, for which `{source}` does not hold{sides}", returned())))
            }
            Ok(other) => {
                let other = excerpt(&other.to_string());
                Err(format!("{}, for which `{source}` is {other}, neither true nor false", returned()))
            }
            Err(why) => Err(format!("{}, for which `{source}` fails: {why}", returned())),
        }
    }
}

impl Declared {
    pub(crate) fn has_invariants(&self) -> bool {
        self.rules.iter().any(|rule| rule.holds.is_some())
    }

    /// How a result violates the `holds` of its operation, or why that cannot be told.
    pub(crate) fn broken_invariant(&self, op: &Op, result: &Json) -> Option<String> {
        self.rule(op.f())?.holds.as_ref()?.violation(op, result).unwrap_or_else(Some)
    }
}

/// Evaluates every `holds`.
pub(crate) struct Invariants {
    pub(crate) declared: Declared,
    /// Whether a read counts only at the end.
    pub(crate) is_eventual: bool,
}

impl Checker for Invariants {
    fn name(&self) -> &str {
        NAME
    }

    fn check(&self, history: &History, budget: &Budget) -> Verdict {
        let all = match history.paired() {
            Ok(all) => all,
            Err(error) => return Verdict::unknown(NAME, format!("the history is malformed: {error}")),
        };
        let (ending, last) = (Ending::of(history), self.is_eventual.then(|| LastReads::of(all.iter())));
        let (mut anomalies, mut violated, mut doubt) = (Vec::new(), 0, None);
        let mut evaluated: BTreeMap<&str, u64> = BTreeMap::new();
        // By operation and key, the last one whose result was right.
        let mut held: BTreeMap<_, (usize, Option<u64>)> = BTreeMap::new();
        let mut is_final_state = false;
        for o in all.iter().take_while(|_| !budget.is_cancelled()) {
            let Some(rule) = self.declared.rule(o.op.f()) else { continue };
            let Some((invariant, result)) = rule.holds.as_ref().zip(result(&o)) else { continue };
            let at_end = last.as_ref().filter(|_| rule.is_final_read());
            if at_end.is_some_and(|last| !last.contains(&o)) {
                continue;
            }
            let slot = (rule.name, o.op.key().cloned());
            match (invariant.violation(&o.op, result), at_end.and(ending.why_no_proof())) {
                (Ok(None), _) => drop(held.insert(slot, (o.id, o.ret))),
                (Err(why), _) => drop(doubt.get_or_insert(why)),
                (Ok(Some(what)), Some(why)) => drop(doubt.get_or_insert(format!("{what}, but {why}"))),
                (Ok(Some(what)), None) => {
                    (violated, is_final_state) = (violated + 1, is_final_state || at_end.is_some());
                    let before = held.get(&slot).filter(|(_, ret)| *ret < Some(o.call)).map(|(id, _)| *id);
                    anomalies.extend((violated <= LISTED).then(|| anomaly(&o, before, what, violated == 1)));
                }
            }
            *evaluated.entry(rule.name).or_default() += u64::from(o.meta.phase.as_deref() != Some("warm-up"));
        }
        let mut rules = self.declared.rules.iter().filter(|rule| rule.holds.is_some());
        let unevaluated = rules
            .find(|rule| evaluated.get(rule.name).is_none_or(|count| *count == 0))
            .map(|rule| format!("no result of `{}` was checked by its `holds`", rule.name));
        let cancelled = budget.is_cancelled().then(|| "not all results were checked".to_owned());
        let evaluated: u64 = evaluated.values().sum();
        let reason = if doubt.is_some() { Undecided::Suspicious } else { Undecided::TooLittle };
        let mut verdict = match cancelled.or(doubt).or(unevaluated) {
            Some(why) if violated == 0 => reason.verdict(NAME, why),
            _ => Verdict::from_anomalies(NAME, anomalies),
        };
        if violated > 0 {
            let wait = ending.wait().filter(|_| is_final_state).map(|wait| format!(". {wait}."));
            verdict.reason = Some(format!("results that violate it: {violated}{}", wait.unwrap_or_default()));
            verdict.stats.insert("anomaly_counts".into(), json!({"invariant-violated": violated}));
        }
        verdict.stats.insert("results".into(), evaluated.into());
        verdict
    }
}

/// Only the first violation is shown with the last result that was right, since the others may follow from it.
fn anomaly(o: &Operation, before: Option<usize>, what: String, is_first: bool) -> Anomaly {
    let before = before.filter(|_| is_first);
    let last = before.map(|id| format!(" It still held for operation {id}.")).unwrap_or_default();
    let details = json!({"operation": o.id, "first": is_first});
    Anomaly {
        details,
        ..Anomaly::new("invariant-violated", format!("{what}.{last}"), before.into_iter().chain([o.id]))
    }
}
