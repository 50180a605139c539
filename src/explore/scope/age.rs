//! How a campaign makes a new cluster behave like an old one: with preloaded data, and with settings that bring
//! snapshots and compactions within reach of a short run.

use super::Skipped;
use crate::{
    adapter::life_cycle::Variations,
    scenario::{Test, TestFile},
};
use serde_json::Value as Json;

#[derive(Default)]
pub(crate) struct Age {
    pub(crate) variations: Variations,
    /// Whether the test lists those itself.
    pub(crate) is_declared: bool,
    preload: Option<u32>,
}

impl Age {
    /// Leaves out what the user has fixed, and what would not reach the nodes. The error is a mistake in `vary`.
    pub(super) fn new(file: &TestFile, test: &Test, skipped: &mut Vec<Skipped>) -> Result<Age, String> {
        let life_cycle = test.life_cycle();
        let (mut variations, is_declared) = (life_cycle.variations, life_cycle.has_own_variations);
        let is_own = !test.shares_servers();
        if !is_own || test.is_deployed() && !test.profile().configures_nodes_by_env {
            skipped.extend(
                is_declared.then(|| Skipped::new("`vary`", "the test does not configure these nodes")),
            );
            variations.clear();
        }
        variations.retain(|name, _| {
            let keys = [format!("system.settings.{name}"), format!("system.{name}")];
            !keys.iter().any(|key| if is_declared { file.flag_sets(key) } else { file.sets(key) })
        });
        for (name, values) in &mut variations {
            match values.iter().find_map(|value| test.with_setting(name, value).err()) {
                Some(why) if is_declared => return Err(format!("in `vary`: {why}")),
                Some(_) => values.clear(),
                None => {}
            }
        }
        variations.retain(|_, values| !values.is_empty());
        let preload =
            Some(life_cycle.preload).filter(|count| *count > 0 && is_own && test.workload.preload.is_none());
        Ok(Age { is_declared: is_declared && !variations.is_empty(), variations, preload })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.variations.is_empty() && self.preload.is_none()
    }

    /// The test with one value of each setting. `choose` gives its position, which wraps around.
    pub(crate) fn configured(&self, test: &Test, mut choose: impl FnMut() -> usize) -> Test {
        self.variations.iter().fold(test.clone(), |test, (name, values)| {
            test.with_setting(name, &values[choose() % values.len()]).unwrap_or(test)
        })
    }

    /// The same with preloaded data.
    pub(crate) fn applied(&self, test: &Test, choose: impl FnMut() -> usize) -> Test {
        self.preloaded(self.configured(test, choose))
    }

    pub(crate) fn preloaded(&self, mut test: Test) -> Test {
        test.workload.preload = test.workload.preload.or(self.preload);
        test
    }

    /// Each value as `NAME=VALUE`, with its setting and its position.
    pub(crate) fn values(&self) -> impl Iterator<Item = (String, &str, usize)> {
        let text = |value: &Json| value.as_str().map_or(value.to_string(), str::to_owned);
        self.variations.iter().flat_map(move |(name, values)| {
            values.iter().enumerate().map(move |(at, value)| (format!("{name}={}", text(value)), &**name, at))
        })
    }

    /// Those that a test has.
    pub(crate) fn values_of(&self, test: &Test) -> Vec<String> {
        let settings = test.system.definition().settings();
        let has = |name: &str, at: usize| settings.iter().any(|it| it == (name, &self.variations[name][at]));
        self.values().filter(|(_, name, at)| has(name, *at)).map(|(text, ..)| text).collect()
    }

    pub(crate) fn in_words(&self) -> String {
        let preload = self.preload.map(|count| format!("{count} preloaded keys"));
        Vec::from_iter(self.values().map(|(text, ..)| text).chain(preload)).join(", ")
    }
}
