//! `workload.operations`: a [`Workload`] and a [`Model`](checkers::Model) declared in a test file.
//!
//! ```yaml
//! reserve: {value: unique, returns: state is none, next: value if state is none else state}
//! cancel: {value: earlier, returns: state == value, next: none if state == value else state}
//! ```

pub(crate) mod anchor;
mod argument;
pub(crate) mod conflict;
mod effect;
pub(crate) mod eventual;
mod formula;
mod generator;
pub(crate) mod invariant;
pub(crate) mod large_values;
pub(crate) mod last_reads;
mod model;
pub(crate) mod rehearsal;
mod related_reads;
mod results;
mod script;
mod search;
mod uniform;

use self::{
    argument::Argument, formula::Formula, generator::Calls, invariant::Invariant, model::DeclaredModel,
};
use crate::expression::excerpt;
use checkers::{DynModel, Op};
pub(crate) use formula::normalized;
use rand::SeedableRng;
use serde_json::Value as Json;
use std::{collections::BTreeMap, sync::Arc};
use workloads::{Asker, Generator, OperationSpec, Workload, WorkloadSpec};

/// Client programs are asked these about their node.
const RESERVED: [&str; 3] = ["ready", "leader", "promote"];
/// How many operations the model is tried with before a run.
const TRIED: usize = 200;

/// The compiled declaration. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Declared {
    name: &'static str,
    initial: Json,
    rules: Arc<[Rule]>,
}

/// One declared operation.
pub(crate) struct Rule {
    pub(crate) name: &'static str,
    weight: u32,
    pub(crate) idempotent: bool,
    argument: Argument,
    returns: Option<Formula>,
    next: Option<Formula>,
    holds: Option<Invariant>,
    /// The operations whose results its argument takes.
    sources: Vec<String>,
    /// Whether another operation takes its results.
    is_source: bool,
}

impl Rule {
    fn new(name: &str, spec: &OperationSpec) -> Result<Rule, String> {
        if name.is_empty() || !name.chars().all(|c| c.is_alphanumeric() || "-_".contains(c)) {
            return Err(format!("`{name}` cannot name an operation: use letters, digits, - and _"));
        }
        if RESERVED.contains(&name) {
            return Err(format!("`{name}` is a question to a node; give the operation another name"));
        }
        let formula = |field: &str, source: &Option<Json>| {
            let compiled = source.as_ref().map(Formula::new).transpose();
            compiled.map_err(|why| format!("{why}, in `{field}` of `{name}`"))
        };
        let argument = Argument::new(&spec.value).map_err(|why| format!("{why}, in `value` of `{name}`"))?;
        let holds = spec.holds.as_ref().map(Invariant::new).transpose();
        let rule = Rule {
            // Names are as few as the test files that a program reads.
            name: name.to_owned().leak(),
            weight: spec.weight,
            idempotent: spec.idempotent,
            sources: argument.sources(),
            is_source: false,
            argument,
            returns: formula("returns", &spec.returns)?,
            next: formula("next", &spec.next)?,
            holds: holds.map_err(|why| format!("{why}, in `holds` of `{name}`"))?,
        };
        let formulas = rule.returns.iter().chain(&rule.next).chain(rule.holds.iter().map(Invariant::formula));
        match formulas.into_iter().find(|formula| formula.uses_value()) {
            Some(formula) if spec.value.is_null() => Err(format!(
                "`{}` uses `value`, but `{name}` has no argument; add one, such as `value: unique`",
                formula.source()
            )),
            _ => Ok(rule),
        }
    }

    /// Whether the model says what it returns.
    pub(crate) fn is_checked(&self) -> bool {
        self.returns.is_some()
    }

    /// Whether `returns` or `holds` checks its result.
    pub(crate) fn has_checked_result(&self) -> bool {
        self.is_checked() || self.holds.is_some()
    }

    /// The key of the declaration that needs its result, if one does.
    pub(crate) fn result_needed_by(&self) -> Option<&'static str> {
        let keys =
            [("returns", self.is_checked()), ("holds", self.holds.is_some()), ("result-of", self.is_source)];
        keys.into_iter().find_map(|(key, needs)| needs.then_some(key))
    }

    /// Whether its argument has a `result-of`.
    pub(crate) fn takes_results(&self) -> bool {
        !self.sources.is_empty()
    }

    /// Whether the model lets it change the state.
    pub(crate) fn writes(&self) -> bool {
        self.next.is_some()
    }

    /// Whether the state after it does not depend on the state before it.
    pub(crate) fn replaces_state(&self) -> bool {
        self.next.as_ref().is_some_and(|next| !next.uses_subject())
    }

    /// Whether it returns the whole state, and leaves it as it is.
    fn shows_state(&self) -> bool {
        !self.writes() && self.returns.as_ref().is_some_and(|returns| returns.source().trim() == "state")
    }

    /// Whether no two of its calls have the same argument.
    pub(crate) fn has_unique_value(&self) -> bool {
        self.argument.is_unique()
    }

    /// Whether its argument comes from the test file alone, as a range or a constant does.
    pub(crate) fn has_few_values(&self) -> bool {
        !self.has_unique_value() && !self.argument.recalls() && !self.takes_results()
    }

    /// Whether the model ties it to the state of its key, which its argument does not identify.
    pub(crate) fn needs_key(&self) -> bool {
        (self.writes() || self.returns.as_ref().is_some_and(Formula::uses_subject))
            && !self.argument.recalls()
            && !self.takes_results()
    }

    /// Whether it is sent for every key at the end. Without a model, only an argument, or a result that
    /// others take, shows that an operation writes.
    fn is_final_read(&self) -> bool {
        !self.writes()
            && !self.idempotent
            && (self.is_checked() || self.argument.is_absent() && !self.is_source)
    }

    /// Whether it is sent during the load.
    pub(crate) fn has_weight(&self) -> bool {
        self.weight > 0
    }
}

impl Declared {
    /// An error begins with the offending text in backticks.
    pub(crate) fn new(
        name: &str,
        operations: &BTreeMap<String, OperationSpec>,
        initial: &Json,
    ) -> Result<Declared, String> {
        let mut rules: Vec<Rule> =
            operations.iter().map(|(name, spec)| Rule::new(name, spec)).collect::<Result<_, _>>()?;
        let sources: Vec<String> = rules.iter().flat_map(|rule| rule.sources.clone()).collect();
        rules.iter_mut().for_each(|rule| rule.is_source = sources.iter().any(|source| source == rule.name));
        let sent = || rules.iter().filter(|rule| rule.has_weight());
        if sent().next().is_none() {
            return Err("`operations` needs at least one operation with a weight above 0".to_owned());
        }
        if sent().any(|rule| rule.argument.recalls()) && !sent().any(|rule| rule.argument.generates()) {
            return Err("`earlier` repeats a generated value, but no operation has one; add `value: unique` to another"
                .to_owned());
        }
        argument::refuse_spelled_nil(initial).map_err(|why| format!("{why}, in `initial`"))?;
        let declared =
            Declared { name: name.to_owned().leak(), initial: normalized(initial), rules: rules.into() };
        declared.missing_source().map_or(Ok(declared), Err)
    }

    pub(crate) fn rules(&self) -> &[Rule] {
        &self.rules
    }

    pub(crate) fn rule(&self, f: &str) -> Option<&Rule> {
        self.rules.iter().find(|rule| rule.name == f)
    }

    /// Whether there is anything for the linearizability checker to compare.
    pub(crate) fn has_model(&self) -> bool {
        self.rules.iter().any(Rule::is_checked)
    }

    /// Why a violation of this model may be the model's fault.
    pub(crate) fn caveat(&self) -> Option<String> {
        self.rules.iter().find_map(|rule| {
            let source = rule.next.as_ref().filter(|next| next.lacks_else())?.source();
            Some(format!(
                "`{source}` (next of `{}`) has an `if` without `else`, so the state becomes nil when the \
                 condition is false; add `else state`, or `else none` if that is meant",
                rule.name
            ))
        })
    }

    pub(crate) fn initial(&self) -> &Json {
        &self.initial
    }

    /// The model for one check: it remembers the first expression that failed.
    pub(crate) fn checked_by(&self) -> DynModel {
        DynModel::new(DeclaredModel::new(self.clone()))
    }

    /// Whether the model has an operation that reads and does nothing else.
    pub(crate) fn is_read(&self, f: &str) -> bool {
        self.rule(f).is_some_and(|rule| rule.is_final_read() && rule.is_checked())
    }

    /// Whether an operation is taken to change nothing, with or without a model.
    pub(crate) fn is_final_read(&self, f: &str) -> bool {
        self.rule(f).is_some_and(Rule::is_final_read)
    }

    /// What an operation returns in a state, if that is declared.
    pub(crate) fn returns(&self, state: &Json, op: &Op) -> Result<Option<Json>, String> {
        self.evaluate("returns", |rule| &rule.returns, state, op)
    }

    /// The state after an operation.
    pub(crate) fn next(&self, state: &Json, op: &Op) -> Result<Json, String> {
        Ok(self.evaluate("next", |rule| &rule.next, state, op)?.unwrap_or_else(|| state.clone()))
    }

    /// The state after an operation, or `None` if it cannot have had that result in this state.
    fn step(&self, state: &Json, op: &Op, result: Option<&Json>) -> Result<Option<Json>, String> {
        if let Some(result) = result
            && self.returns(state, op)?.is_some_and(|expected| expected != normalized(result))
        {
            return Ok(None);
        }
        self.next(state, op).map(Some)
    }

    fn evaluate(
        &self,
        field: &str,
        formula: fn(&Rule) -> &Option<Formula>,
        state: &Json,
        op: &Op,
    ) -> Result<Option<Json>, String> {
        let Some(formula) = self.rule(op.f()).and_then(|rule| formula(rule).as_ref()) else {
            return Ok(None);
        };
        formula.evaluate(state, op).map(Some).map_err(|why| {
            let hint =
                if state.is_null() { "; a key's state is nil at first unless `initial` is set" } else { "" };
            let state = excerpt(&state.to_string());
            format!("`{}` ({field} of {op}) fails in the state {state}: {why}{hint}", formula.source())
        })
    }

    /// An expression that fails when operations run one after another on one key.
    pub(crate) fn failing_expression(&self) -> Option<String> {
        self.simulate().err()
    }

    fn simulate(&self) -> Result<(), String> {
        let spec = WorkloadSpec { keys: 1, ops_per_key: u32::MAX, ..WorkloadSpec::default() };
        let (mut calls, mut state) = (self.generator(&spec), self.initial.clone());
        let mut rng = rand_chacha::ChaCha8Rng::seed_from_u64(0);
        for _ in 0..TRIED {
            let op = calls.next(&Asker { process: 0, node: "", due_ns: 0 }, &mut rng);
            let (result, next) = (self.returns(&state, &op)?, self.next(&state, &op)?);
            state = next;
            calls.completed(0, &op, &result.map_or(checkers::Ret::Done, checkers::Ret::Custom));
        }
        calls.final_ops().iter().try_for_each(|op| self.returns(&state, op).map(drop))
    }
}

impl Workload for Declared {
    fn name(&self) -> &'static str {
        self.name
    }

    fn doc(&self) -> &'static str {
        "the operations that the test file declares"
    }

    fn checkers(&self) -> &'static [&'static str] {
        if self.has_model() { &["linearizable"] } else { &[] }
    }

    fn operations(&self, _: &WorkloadSpec) -> Vec<&'static str> {
        self.rules.iter().filter(|rule| rule.has_weight()).map(|rule| rule.name).collect()
    }

    fn generator(&self, spec: &WorkloadSpec) -> Box<dyn Generator> {
        Box::new(Calls::new(self.clone(), spec))
    }

    fn is_relocatable(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests;
