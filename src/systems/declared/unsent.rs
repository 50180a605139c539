//! Finds requests that leave out an argument of their operation, such as `/kv/{key}` with single braces.
//! The system would get another operation than the history records, and a checker would blame it.

use super::{
    Declared,
    request::Request,
    template::{Template, known},
    words,
};
use crate::scenario::Test;
use minijinja::value::merge_maps;
use rand::SeedableRng;
use serde_json::json;
use std::collections::HashSet;
use workloads::Asker;

/// Built-in operations that are correct on one object for all keys, or have their keys in `value`.
const KEYLESS: [&str; 6] = ["generate", "acquire", "release", "echo", "txn", "transfer"];
/// How many operations are drawn to see whether a run has a second key.
const DRAWS: f64 = 200_000.0;
/// For how many keys a template must give different texts.
const COMPARED_KEYS: i64 = 2_048;

impl Declared {
    /// False if the requests of an operation leave out the key, or only send a part of it, as `{{ key % 8 }}` does.
    pub(super) fn passes_key(&self, f: &str) -> bool {
        let Some(steps) = self.requests.get(f) else { return true };
        let rest = self.scope(&self.sample(3), "run", words::scope(json!({"f": f, "value": [1, 2]})));
        let scope = |key: i64| merge_maps([rest.clone(), known(json!({"key": key}))]);
        let is_whole = |template: &Template| {
            let mut texts = HashSet::new();
            // The differences between squares include multiples of every usual divisor.
            let mut keys = (0..COMPARED_KEYS).map(|index| 1_000_000_000 + index * index);
            // One that needs a response cannot be evaluated here.
            template.unknown_name(&rest).is_some()
                || keys.all(|key| template.render(&scope(key)).map_or(true, |text| texts.insert(text)))
        };
        let (mut has_key, is_key) =
            (false, |template: &Template| template.wants("key") && is_whole(template));
        for (index, step) in steps.all.iter().enumerate() {
            has_key |= self.sent(step).any(is_key);
            // To select by the key afterwards is too late for a request that has the operation's effect.
            let is_last = index + 1 == steps.all.len();
            let has_effect = if self.is_safe(step) {
                is_last && self.is_write(f)
            } else {
                is_last || step.result().is_some()
            };
            if has_effect && !has_key || self.replaces_all_keys(step) {
                return false;
            }
            has_key |= step.after().into_iter().any(is_key);
        }
        has_key
    }

    /// Whether an operation replaces, changes or removes the object at a URL that has its argument, and not its key.
    pub(super) fn changes_object_of_value(&self, f: &str) -> bool {
        let mut lines =
            self.requests.get(f).into_iter().flat_map(|steps| &steps.all).filter_map(Request::line);
        lines.any(|(method, path)| {
            ["PUT", "PATCH", "DELETE"].contains(&method)
                && path.written.wants("value")
                && !path.written.wants("key")
        })
    }

    /// Whether a request is a PUT to the URL of a document that has all keys.
    fn replaces_all_keys(&self, step: &Request) -> bool {
        let Some(("PUT", path)) = step.line() else { return false };
        let mut reads = self.requests.values().flat_map(|steps| &steps.all).filter(|it| it.reads_all_keys());
        reads.any(|read| read.line() == Some(("GET", path)))
    }

    pub(crate) fn unsent_argument(&self, test: &Test) -> Option<String> {
        let own = test.own_operations();
        if own.is_none() && !test.has_built_in_workload() {
            return None;
        }
        test.all_operations().into_iter().find_map(|f| {
            let steps = &self.requests.get(f)?.all;
            // A response may hold all keys, of which `value` selects one.
            let uses = |name: &str| {
                steps.iter().flat_map(|step| self.sent(step).chain(step.after())).any(|t| t.wants(name))
            };
            let (needs_key, arguments): (bool, &[&str]) = match (own, f) {
                (Some(own), _) => (own.has_model() && own.rule(f)?.needs_key(), &[]),
                (None, "write") => (true, &["value"]),
                (None, "cas") => (true, &["expected", "new"]),
                (None, _) => (!KEYLESS.contains(&f), &[]),
            };
            if needs_key && !uses("key") && has_several_keys(test) {
                return Some(format!(
                    "`{f}` never uses `key`, so all keys would be one: write it as `{{{{ key }}}}`, with double \
                     braces; for a service with a single object, set `keys: 1` and an `ops-per-key` that the run \
                     does not reach"
                ));
            }
            let name = arguments.iter().find(|name| !uses(name) && !uses("value"))?;
            Some(format!("`{f}` never uses `{name}`: send it as `{{{{ {name} }}}}`, with double braces"))
        })
    }
}

fn has_several_keys(test: &Test) -> bool {
    let load = &test.load;
    let planned = if load.rate > 0.0 { load.rate * load.time_limit.0.as_secs_f64() } else { DRAWS };
    let (mut generator, mut rng) = (test.generator(), rand_chacha::ChaCha8Rng::seed_from_u64(0));
    let asker = Asker { process: 0, node: "", due_ns: 0 };
    let mut keys =
        (0..=planned.min(DRAWS) as u32).filter_map(|_| generator.next(&asker, &mut rng).key().cloned());
    keys.next().is_some_and(|first| keys.any(|key| key != first))
}
