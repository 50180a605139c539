//! What unique values of ten digits do to a model that computes with them. Pure.

use super::{Declared, generator::Calls};
use rand::SeedableRng;
use serde_json::Value as Json;
use std::collections::BTreeSet;
use workloads::{Asker, Generator, WorkloadSpec};

/// How many operations are applied to the model.
const DRAWS: usize = 200;
const LARGE: i64 = 1_000_000_000;

/// What a series of operations has done to the state of a key.
#[derive(Default)]
struct Effects {
    /// The operations that have changed it.
    writers: BTreeSet<String>,
    magnitude: u64,
}

impl Declared {
    /// Whether its state outgrows 32 bits with such values.
    pub(crate) fn adds_up_values(&self) -> bool {
        self.effects(LARGE).magnitude > self.effects(0).magnitude.max(u32::MAX.into())
    }

    /// An operation that changes the state only with small values, as a withdrawal from a small balance does.
    pub(crate) fn needs_small_values(&self) -> Option<String> {
        self.effects(0).writers.difference(&self.effects(LARGE).writers).next().cloned()
    }

    fn effects(&self, values_above: i64) -> Effects {
        let spec = WorkloadSpec { keys: 1, ops_per_key: u32::MAX, ..WorkloadSpec::default() };
        let mut calls = Calls::new(self.clone(), &spec).after_unique(values_above);
        let mut rng = rand_chacha::ChaCha8Rng::seed_from_u64(0);
        let (mut state, mut effects) = (self.initial.clone(), Effects::default());
        for _ in 0..DRAWS {
            let op = calls.next(&Asker { process: 0, node: "", due_ns: 0 }, &mut rng);
            if let Some(next) = self.next(&state, &op).ok().filter(|next| *next != state) {
                effects.writers.insert(op.f().to_owned());
                effects.magnitude = effects.magnitude.max(magnitude(&next));
                state = next;
            }
        }
        effects
    }
}

/// The greatest absolute value of its integers.
pub(crate) fn magnitude(value: &Json) -> u64 {
    match value {
        Json::Array(items) => items.iter().map(magnitude).max().unwrap_or(0),
        Json::Object(fields) => fields.values().map(magnitude).max().unwrap_or(0),
        _ => value.as_i64().map_or(0, i64::unsigned_abs),
    }
}
