//! What an operation says about each log, for the three forms in which operations are recorded.
//!
//! ```text
//!               value               response
//! one log       2                   [[2, 5]]
//! several       {"k": 2}            {"k": [[2, 5]]}
//! Jepsen's      [[:poll]]           [[:poll {"k" [[2 5]]}]]
//! ```

use rustc_hash::{FxHashMap, FxHashSet};
use serde_json::Value as Json;

use super::is_final;
use crate::{Key, Op, OpOutcome, Operation, Ret, history::value::with_integers};

/// What happened to one log.
pub(super) enum Access {
    Sent {
        offset: i64,
        value: Json,
    },
    /// The send of this value definitely failed.
    Refused(Json),
    Polled {
        from: i64,
        shown: Vec<(i64, Json)>,
    },
}

/// The state of Jepsen's consumers, whose polls continue where their previous poll ended.
#[derive(Default)]
pub(super) struct Consumers {
    /// By process: the next offset of each log, where it is known.
    positions: FxHashMap<u64, FxHashMap<Key, i64>>,
    /// Processes whose position a rebalance may change at any time.
    subscribed: FxHashSet<u64>,
    /// Processes that have rewound for the final polls.
    rewound: FxHashSet<u64>,
    used: bool,
    drained_at: Option<u64>,
}

/// The log of this name. Names of JSON fields are text, whatever the type of the key was.
fn named(name: &str) -> Key {
    let name = name.trim_start_matches("#edn ").trim_start_matches(':');
    name.parse().ok().filter(|number: &i64| number.to_string() == name).map_or_else(|| name.into(), Key::Int)
}

fn key_of(json: &Json) -> Key {
    json.as_str().map_or_else(|| named(&json.to_string()), named)
}

fn pair(pair: &Json) -> Option<(i64, Json)> {
    Some((pair[0].as_i64()?, pair.get(1)?.clone()))
}

fn pairs(list: &Json) -> Option<Vec<(i64, Json)>> {
    if list.is_null() { Some(Vec::new()) } else { list.as_array()?.iter().map(pair).collect() }
}

fn is_step(step: &Json, f: &str) -> bool {
    step[0].as_str().is_some_and(|name| name.trim_start_matches(':') == f)
}

impl Consumers {
    /// Whether the history has polls in Jepsen's form.
    pub(super) fn are_used(&self) -> bool {
        self.used
    }

    /// When the last final poll was called, if it returned nothing.
    pub(super) fn drained_at(&self) -> Option<u64> {
        self.drained_at
    }

    /// The accesses of the next operation; `None` if its response is malformed.
    pub(super) fn accesses(&mut self, operation: &Operation) -> Option<Vec<(Key, Access)>> {
        let Op::Custom { f, key, value } = &operation.op else { return Some(Vec::new()) };
        let process = operation.process;
        if matches!(&**f, "assign" | "subscribe") || !matches!(operation.outcome, OpOutcome::Ok(_)) {
            self.positions.remove(&process);
            self.subscribed.extend((&**f == "subscribe").then_some(process));
            self.rewound.extend(is_final(operation).then_some(process));
        }
        let value = with_integers(value);
        let has_steps = key.is_none() && (is_step(&value[0], "send") || is_step(&value[0], "poll"));
        let key = match key {
            Some(Key::Text(name)) => named(name),
            other => other.clone().unwrap_or_default(),
        };
        let response = match (&**f, &operation.outcome) {
            ("send" | "poll", OpOutcome::Ok(Ret::Custom(response))) => with_integers(response),
            ("send" | "poll", OpOutcome::Ok(_)) => return None,
            ("send", OpOutcome::Fail) if has_steps => {
                let refused = |step: &Json| (key_of(&step[1]), Access::Refused(step[2].clone()));
                return Some(value.as_array()?.iter().map(refused).collect());
            }
            ("send", OpOutcome::Fail) => return Some(vec![(key, Access::Refused(value))]),
            _ => return Some(Vec::new()),
        };
        let polled = |key, from: &Json, shown| {
            Some((key, Access::Polled { from: from.as_i64()?, shown: pairs(shown)? }))
        };
        match &value {
            _ if has_steps => self.steps(operation, response.as_array()?),
            _ if &**f == "send" => Some(vec![(key, Access::Sent { offset: response.as_i64()?, value })]),
            Json::Object(offsets) if response.is_object() => {
                offsets.iter().map(|(name, from)| polled(named(name), from, &response[name])).collect()
            }
            from if response.is_array() => Some(vec![polled(key, from, &response)?]),
            _ => None,
        }
    }

    /// The accesses of Jepsen's completed micro-operations.
    fn steps(&mut self, operation: &Operation, steps: &[Json]) -> Option<Vec<(Key, Access)>> {
        let mut positions = self.positions.remove(&operation.process).unwrap_or_default();
        let mut accesses = Vec::new();
        for step in steps {
            if is_step(step, "send") {
                let (offset, value) = pair(&step[2])?;
                accesses.push((key_of(&step[1]), Access::Sent { offset, value }));
                continue;
            }
            if !is_step(step, "poll") || !(step[1].is_object() || step[1].is_null()) {
                return None;
            }
            self.used = true;
            for (name, shown) in step[1].as_object().into_iter().flatten() {
                let (key, shown) = (named(name), pairs(shown)?);
                let (Some((first, _)), Some((last, _))) = (shown.first(), shown.last()) else { continue };
                let from = positions.insert(key.clone(), last.saturating_add(1)).unwrap_or(*first);
                accesses.push((key, Access::Polled { from, shown }));
            }
            if self.rewound.contains(&operation.process) {
                self.drained_at = accesses.is_empty().then_some(operation.call);
            }
        }
        if !self.subscribed.contains(&operation.process) {
            self.positions.insert(operation.process, positions);
        }
        Some(accesses)
    }
}
