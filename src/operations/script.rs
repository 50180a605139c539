//! A short sequence of operations on one key that shows each kind of result, for `tribunal try` and the warm-up.

use super::{Declared, Rule, generator::Calls, rehearsal::kind, results::is_usable};
use checkers::{Key, Op, Ret};
use rand::SeedableRng;
use serde_json::Value as Json;
use std::collections::BTreeSet;
use workloads::{Asker, Generator, WorkloadSpec};

/// How many operations are drawn in one state, in search of a new kind of result.
const DRAWS: usize = 40;
/// How many operations may be sent only to reach another state.
const DETOURS: usize = 3;
/// How often an operation is sent in search of a result for another.
const ATTEMPTS: usize = 6;

impl Declared {
    /// The next operation after the [script](Declared::script) and whatever followed it, which are given with
    /// their results. It has a `result-of` and was not yet sent, or may give the result that one needs.
    pub(crate) fn follow_up(&self, key: i64, values_above: i64, sent: &[(&Op, Option<&Json>)]) -> Option<Op> {
        let spec = WorkloadSpec { keys: 1, ops_per_key: u32::MAX, ..WorkloadSpec::default() };
        // Its unique values are above those of every earlier draw.
        let mut calls =
            Calls::new(self.clone(), &spec).after_unique(values_above + 100_000 * sent.len() as i64);
        let mut rng = rand_chacha::ChaCha8Rng::seed_from_u64(sent.len() as u64);
        let asker = Asker { process: 0, node: "", due_ns: 0 };
        for (op, result) in sent.iter().filter_map(|(op, result)| Some((*op, (*result)?))) {
            calls.completed(0, &with_key(op.clone(), 0), &Ret::Custom(result.clone()));
        }
        let is_wanted = |rule: &Rule| {
            let results: Vec<_> = sent.iter().filter(|(op, _)| op.f() == rule.name).map(|it| it.1).collect();
            let lacks_result = rule.is_source && !results.iter().flatten().any(|result| is_usable(result));
            lacks_result && results.len() < ATTEMPTS || !rule.sources.is_empty() && results.is_empty()
        };
        let finals = calls.final_ops();
        let mut drawn = (0..DRAWS * DRAWS).map(|_| calls.next(&asker, &mut rng)).chain(finals);
        drawn.find(|op| self.rule(op.f()).is_some_and(is_wanted)).map(|op| with_key(op, key))
    }

    /// The reads come first, and after every change of the state. Its values are above `last_value`, which becomes
    /// its own last one.
    pub(crate) fn script(&self, key: i64, last_value: &mut i64) -> Vec<Op> {
        let spec = WorkloadSpec { keys: 1, ops_per_key: u32::MAX, ..WorkloadSpec::default() };
        let (mut calls, mut state) =
            (Calls::new(self.clone(), &spec).after_unique(*last_value), self.initial.clone());
        let mut rng = rand_chacha::ChaCha8Rng::seed_from_u64(0);
        let on_key = |op: Op| with_key(op, key);
        let mut script: Vec<Op> = calls.final_ops().into_iter().map(on_key).collect();
        let (mut shown, mut idle, mut detours, mut needed) = (BTreeSet::new(), 0, 0, script.len());
        while idle < 2 * DRAWS {
            idle += 1;
            let drawn = calls.next(&Asker { process: 0, node: "", due_ns: 0 }, &mut rng);
            let op = on_key(drawn.clone());
            let (Ok(result), Ok(next)) = (self.returns(&state, &op), self.next(&state, &op)) else { break };
            let is_read = self.rule(op.f()).is_some_and(|rule| rule.is_final_read());
            let changes = next != state;
            let is_new = !is_read && shown.insert((op.f().to_owned(), result.as_ref().map(kind), changes));
            if !(is_new || changes && idle > DRAWS && detours < DETOURS) {
                continue;
            }
            calls.completed(0, &drawn, &result.map_or(Ret::Done, Ret::Custom));
            script.push(op);
            *last_value = calls.keys().map_or(*last_value, |keys| keys.last_value());
            script.extend(calls.final_ops().into_iter().filter(|_| changes || !self.has_model()).map(on_key));
            (state, idle) = (next, 0);
            match is_new {
                true => needed = script.len(),
                false => detours += 1,
            }
        }
        script.truncate(needed);
        script
    }
}

fn with_key(op: Op, key: i64) -> Op {
    match op {
        Op::Custom { f, value, .. } => Op::Custom { f, key: Some(Key::Int(key)), value },
        op => op,
    }
}
