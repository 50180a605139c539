//! The stream of declared operations, over a few hot keys.

use super::{Declared, Rule, argument::Values, results::Results};
use checkers::{Key, Op, Ret};
use rand::{Rng, RngExt, SeedableRng};
use serde_json::Value as Json;
use std::collections::{BTreeMap, VecDeque};
use workloads::{Asker, Generator, Keys, WorkloadSpec};

/// How many recent values of a key `earlier` chooses from.
const RECENT: usize = 8;

pub(super) struct Calls {
    declared: Declared,
    keys: Keys,
    last_unique: i64,
    /// Of the keys in use.
    known: BTreeMap<i64, Known>,
    results: Results,
}

/// What makes `earlier` meet the state often.
#[derive(Clone)]
struct Known {
    /// The state, as far as the responses so far suggest it.
    state: Json,
    values: VecDeque<Json>,
    /// The values of operations that have not succeeded, and may have taken effect.
    pending: VecDeque<Json>,
}

struct Draw<'a> {
    known: &'a mut Known,
    last_unique: &'a mut i64,
    results: &'a Results,
    key: i64,
    /// Whether `earlier` repeats values of ranges and choices, for lack of unique ones.
    recalls_any: bool,
}

impl Known {
    fn new(declared: &Declared) -> Self {
        Known { state: declared.initial.clone(), values: VecDeque::new(), pending: VecDeque::new() }
    }

    fn add(&mut self, value: &Json) {
        // What the state still holds is kept, however old it is.
        let old = self.values.iter().position(|old| !contains(&self.state, old));
        if self.values.len() >= RECENT {
            self.values.remove(old.filter(|at| *at < RECENT / 2).unwrap_or(0));
        }
        if self.pending.len() >= RECENT {
            self.pending.pop_front();
        }
        self.values.push_back(value.clone());
        self.pending.push_back(value.clone());
    }
}

fn contains(whole: &Json, part: &Json) -> bool {
    match whole {
        _ if whole == part => true,
        Json::Array(items) => items.iter().any(|item| contains(item, part)),
        Json::Object(fields) => fields.values().any(|field| contains(field, part)),
        _ => false,
    }
}

impl Values for Draw<'_> {
    fn unique(&mut self) -> Json {
        *self.last_unique += 1;
        self.known.add(&Json::from(*self.last_unique));
        Json::from(*self.last_unique)
    }

    fn earlier(&mut self, rng: &mut dyn Rng) -> Json {
        let Known { state, values, pending } = &*self.known;
        let held: Vec<&Json> = values.iter().chain(pending).filter(|value| contains(state, value)).collect();
        let choices = match rng.random_range(0..5) {
            0..3 if !held.is_empty() => held,
            0..4 if !pending.is_empty() => pending.iter().collect(),
            _ => values.iter().collect(),
        };
        if choices.is_empty() {
            // A value that nothing has used, so that the argument still has its usual type.
            *self.last_unique += 1;
            return Json::from(*self.last_unique);
        }
        choices[rng.random_range(0..choices.len())].clone()
    }

    fn result_of(&mut self, operation: &str, rng: &mut dyn Rng) -> Json {
        self.results.pick(operation, self.key, rng)
    }

    fn drawn(&mut self, value: &Json) {
        if self.recalls_any {
            self.known.add(value);
        }
    }
}

impl Calls {
    pub(super) fn new(declared: Declared, spec: &WorkloadSpec) -> Self {
        Calls {
            declared,
            keys: Keys::new(spec),
            last_unique: 0,
            known: BTreeMap::new(),
            results: Results::default(),
        }
    }

    pub(super) fn after_unique(self, last_unique: i64) -> Self {
        Calls { last_unique, ..self }
    }
}

fn call(
    (declared, results): (&Declared, &Results),
    rule: &Rule,
    key: i64,
    known: &mut Known,
    last_unique: &mut i64,
    rng: &mut dyn Rng,
) -> Op {
    let recalls_any = !declared.rules.iter().any(Rule::has_unique_value);
    let value = rule.argument.generate(&mut Draw { known, last_unique, results, key, recalls_any }, rng);
    Op::Custom { f: rule.name.into(), key: Some(key.into()), value }
}

impl Generator for Calls {
    fn keys(&mut self) -> Option<&mut Keys> {
        Some(&mut self.keys)
    }

    fn next(&mut self, _: &Asker<'_>, rng: &mut dyn Rng) -> Op {
        self.last_unique = self.last_unique.max(self.keys.last_value());
        let mut key = self.keys.pick(rng);
        let is_ready = |rule: &&Rule| rule.sources.is_empty() || self.results.keys_for(rule).next().is_some();
        let rules = || self.declared.rules.iter().filter(is_ready);
        let mut draw = rng.random_range(0..rules().map(|rule| u64::from(rule.weight)).sum::<u64>());
        let rule =
            rules().find(|rule| draw.checked_sub(rule.weight.into()).map(|rest| draw = rest).is_none());
        let rule = rule.expect("the draw is below the sum of the weights");
        if !rule.sources.is_empty() {
            let keys: Vec<i64> = self.results.keys_for(rule).collect();
            key = keys[rng.random_range(0..keys.len())];
        }
        let known = self.known.entry(key).or_insert_with(|| Known::new(&self.declared));
        let op = call((&self.declared, &self.results), rule, key, known, &mut self.last_unique, rng);
        self.keys.skip_values(self.last_unique);
        if !self.keys.is_in_use(key) {
            self.known.remove(&key);
        }
        op
    }

    fn completed(&mut self, _: u64, op: &Op, ret: &Ret) {
        let Op::Custom { key: Some(Key::Int(key)), value, .. } = op else { return };
        if let (Some(rule), Ret::Custom(result)) = (self.declared.rule(op.f()), ret) {
            self.results.add(rule, *key, result);
        }
        let Some(known) = self.known.get_mut(key) else { return };
        if !self.declared.rules.iter().any(|rule| rule.argument.recalls()) {
            return;
        }
        known.pending.retain(|pending| !contains(value, pending));
        let result = if let Ret::Custom(result) = ret { Some(result) } else { None };
        // A result that surprises comes from a state that it shows, or that a pending operation left.
        let states = [&known.state].into_iter().chain(result).chain(&known.pending);
        let next = { states }.find_map(|state| self.declared.step(state, op, result).ok()?);
        if let Some(next) = next {
            known.state = next;
        }
    }

    fn final_ops(&self) -> Vec<Op> {
        let (mut rng, mut last_unique) = (rand_chacha::ChaCha8Rng::seed_from_u64(0), self.last_unique);
        let mut all = Vec::new();
        for key in self.keys.all() {
            let Key::Int(key) = key else { continue };
            let mut known = self.known.get(&key).cloned().unwrap_or_else(|| Known::new(&self.declared));
            for rule in self
                .declared
                .rules
                .iter()
                .filter(|rule| rule.is_final_read() && self.results.suffice(rule, key))
            {
                all.push(call(
                    (&self.declared, &self.results),
                    rule,
                    key,
                    &mut known,
                    &mut last_unique,
                    &mut rng,
                ));
            }
        }
        all
    }
}
