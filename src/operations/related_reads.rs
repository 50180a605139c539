//! Finds arguments with which a declared read may show a given write: `has 7` after `add 7`, or `get a` after
//! `set {field: a}`.

use super::{Declared, argument::Values};
use checkers::Op;
use rand::{Rng, SeedableRng, seq::IndexedRandom};
use serde_json::Value as Json;

/// How many arguments are drawn for each read.
const DRAWS: usize = 200;

/// The scalars in the argument of a write, which stand in for `earlier`.
struct Parts(Vec<Json>);

impl Values for Parts {
    fn unique(&mut self) -> Json {
        Json::Null
    }

    fn earlier(&mut self, rng: &mut dyn Rng) -> Json {
        self.0.choose(rng).cloned().unwrap_or_default()
    }

    fn result_of(&mut self, _: &str, _: &mut dyn Rng) -> Json {
        Json::Null
    }

    fn drawn(&mut self, _: &Json) {}
}

fn scalars(value: &Json) -> Vec<Json> {
    match value {
        Json::Array(items) => items.iter().flat_map(scalars).collect(),
        Json::Object(fields) => fields.values().flat_map(scalars).collect(),
        _ => vec![value.clone()],
    }
}

impl Declared {
    /// Reads of the model that the load could send after this write. Those that need a new value or the result of
    /// another operation are left out.
    pub(crate) fn reads_after(&self, key: i64, write: &Op) -> Vec<Op> {
        let Op::Custom { value, .. } = write else { return Vec::new() };
        let (mut parts, mut rng) = (Parts(scalars(value)), rand_chacha::ChaCha8Rng::seed_from_u64(0));
        let mut all = Vec::new();
        for rule in self.rules.iter().filter(|rule| self.is_read(rule.name)) {
            let draws = if rule.sources.is_empty() && !rule.argument.is_unique() { DRAWS } else { 0 };
            for value in (0..draws).map(|_| rule.argument.generate(&mut parts, &mut rng)) {
                let read = Op::Custom { f: rule.name.into(), key: Some(key.into()), value };
                if !all.contains(&read) {
                    all.push(read);
                }
            }
        }
        all
    }
}
