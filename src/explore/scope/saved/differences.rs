//! What the search and its flags have changed in a test, apart from its faults. Pure.

use crate::{explore::scope::Subject, scenario::Test};
use hosts::FileSystem;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_yaml::{Mapping, Value};
use std::collections::BTreeMap;

/// The keys that a search may change. A finding never overrides any other.
const WORKLOAD: &[&str] = &["keys", "ops-per-key", "mix", "value-size", "preload", "distribution", "options"];
const LOAD: &[&str] = &["time-limit", "rate", "clients", "op-timeout", "attempt-timeout", "retries"];
const BOUNDS: &[&str] = &["set-up"];

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct Differences {
    /// The size of each role, or of the cluster.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    nodes: Vec<usize>,
    #[serde(skip_serializing_if = "Mapping::is_empty")]
    load: Mapping,
    #[serde(skip_serializing_if = "Mapping::is_empty")]
    workload: Mapping,
    /// The declared operations that are left out.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    without: Vec<String>,
    #[serde(skip_serializing_if = "Mapping::is_empty")]
    bounds: Mapping,
    /// The settings that `vary` has changed.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) settings: BTreeMap<String, Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    forms: Option<Vec<String>>,
    /// What `--claims` has asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    claims: Option<String>,
    /// The model of its power failures, unless that is the default.
    #[serde(skip_serializing_if = "Option::is_none")]
    file_system: Option<FileSystem>,
}

/// A key that a flag has set counts as changed, since a later command may lack that flag.
fn changed_keys<T: Serialize>(
    base: &T,
    new: &T,
    keys: &[&str],
    is_flagged: impl Fn(&str) -> bool,
) -> Mapping {
    let [base, new] = [base, new].map(|section| serde_yaml::to_value(section).unwrap_or_default());
    // The time limit belongs to the faults.
    let changed = keys.iter().filter(|key| {
        base[**key] != new[**key] || **key == "time-limit" || is_flagged(key) && !new[**key].is_null()
    });
    changed.map(|key| ((*key).into(), new[*key].clone())).collect()
}

fn with_keys<T: Serialize + DeserializeOwned>(
    section: &T,
    changes: &Mapping,
    keys: &[&str],
) -> Result<T, String> {
    let mut value = serde_yaml::to_value(section).map_err(|why| why.to_string())?;
    for (key, new) in changes {
        let key = key.as_str().unwrap_or_default();
        if !keys.contains(&key) {
            return Err(format!("`differs` cannot set `{key}`"));
        }
        value[key] = new.clone();
    }
    serde_yaml::from_value(value).map_err(|why| format!("in `differs`: {why}"))
}

fn sizes(test: &Test) -> Vec<usize> {
    test.node_groups().iter().map(Vec::len).collect()
}

impl Differences {
    pub(super) fn between(base: &Test, test: &Test, subject: &Subject, cuts_power: bool) -> Differences {
        let (settings, forms) = (test.system.definition().settings(), test.system.definition().forms());
        let usual = base.system.definition().settings();
        let varied = settings.iter().filter(|(name, value)| {
            subject.age.variations.contains_key(*name) && !usual.iter().any(|it| it == (*name, *value))
        });
        let mut without = base.operations();
        without.retain(|name| base.own_operations().is_some() && !test.operations().contains(name));
        let is_flagged =
            |section: &str, key: &str| base.context.flagged.contains(&format!("{section}.{key}"));
        let mut bounds = changed_keys(&base.bounds, &test.bounds, BOUNDS, |_| false);
        bounds.retain(|_, _| test.bounds.set_up > base.bounds.set_up);
        Differences {
            nodes: if sizes(base) == sizes(test) && !is_flagged("cluster", "nodes") {
                Vec::new()
            } else {
                sizes(test)
            },
            load: changed_keys(&base.load, &test.load, LOAD, |key| is_flagged("load", key)),
            workload: changed_keys(&base.workload, &test.workload, WORKLOAD, |key| {
                is_flagged("workload", key)
            }),
            without: without.into_iter().map(str::to_owned).collect(),
            bounds,
            settings: varied
                .filter_map(|(name, it)| Some((name.to_owned(), serde_yaml::to_value(it).ok()?)))
                .collect(),
            forms: (forms != base.system.definition().forms())
                .then(|| forms.iter().map(ToString::to_string).collect()),
            claims: test.system.claims().filter(|_| is_flagged("system", "claims")),
            file_system: Some(test.system.file_system())
                .filter(|it| cuts_power && *it != FileSystem::default()),
        }
    }

    /// Why no test could have these changes.
    pub(super) fn mistake(&self) -> Option<String> {
        self.with_sections(Test::default()).err()
    }

    fn with_sections(&self, test: Test) -> Result<Test, String> {
        Ok(Test {
            load: with_keys(&test.load, &self.load, LOAD)?,
            workload: with_keys(&test.workload, &self.workload, WORKLOAD)?,
            bounds: with_keys(&test.bounds, &self.bounds, BOUNDS)?,
            ..test
        })
    }

    pub(super) fn apply(&self, base: Test, subject: &Subject) -> Result<Test, String> {
        if let Some(needed) = self.file_system.filter(|it| *it > base.system.file_system()) {
            return Err(format!("it shows only with `--file-system {needed}`"));
        }
        let has_own_claim = base.context.flagged.iter().any(|key| key == "system.claims");
        let mut test = self.with_sections(base)?;
        if let Some(claim) = self.claims.as_ref().filter(|_| !has_own_claim) {
            test.system.claim(claim)?;
        }
        if !self.nodes.is_empty() && self.nodes != sizes(&test) {
            let resized =
                (self.nodes.len() == sizes(&test).len()).then(|| test.with_nodes(&self.nodes)).flatten();
            test = resized.ok_or(format!("the test cannot have {:?} nodes", self.nodes))?;
        }
        for name in &self.without {
            test = test.without_operation(name).unwrap_or(test);
        }
        // A setting that the test or a flag now fixes keeps that value, since the change may be the fix.
        for (name, value) in &self.settings {
            let Some(allowed) = subject.age.variations.get(name) else { continue };
            let value = serde_json::to_value(value).ok().filter(|it| allowed.contains(it));
            test = test
                .with_setting(name, &value.ok_or(format!("`vary` no longer has its value of `{name}`"))?)?;
        }
        if let Some(forms) = &self.forms {
            let names = Vec::from_iter(forms.iter().map(String::as_str));
            test = test.with_forms(&names).ok_or("the system has no forms of SQL")?;
        }
        test.mistake().or_else(|| test.bundled_mistake()).map_or(Ok(test), Err)
    }
}
