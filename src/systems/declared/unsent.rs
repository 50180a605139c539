//! Finds requests that leave out an argument of their operation, such as `/kv/{key}` with single braces.
//! The system would get another operation than the history records, and a checker would blame it.

use super::Declared;
use crate::scenario::Test;
use rand::SeedableRng;
use workloads::Asker;

/// Built-in operations that are correct on one object for all keys, or have their keys in `value`.
const KEYLESS: [&str; 6] = ["generate", "acquire", "release", "echo", "txn", "transfer"];
/// How many operations are drawn to see whether a run has a second key.
const DRAWS: f64 = 200_000.0;

impl Declared {
    /// Whether it has requests, and none of them sends the key.
    pub(super) fn ignores_keys(&self) -> bool {
        let steps = self.requests.values().flat_map(|steps| &steps.all);
        let mut templates = steps.flat_map(|step| self.sent(step).chain(step.after()));
        !self.requests.is_empty() && !templates.any(|template| template.wants("key"))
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
