//! [`Test`]: the one description of a test that the rest of the crate reads.

use super::{
    BoundsSection, ClusterSection, LoadSection, MatrixSection, NemesisSection, ObjectivesSection,
    SystemSection, WorkloadSection, faults, logs::LogsSection, recovery::NodeAnomaly, registry::Registry,
    system::Profile,
};
use crate::operations::Declared;
use nemesis::{AnyFault, Plan};
use serde::{Deserialize, Serialize, Serializer};
use std::{fmt, ops::Not, path::PathBuf, sync::Arc};

/// Every key of a test file, each in the struct of its section.
///
/// Its `Default` has the default of each key, but no system and no parts. A usable test comes from a
/// [`TestFile`](super::TestFile).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(remote = "Self", default, deny_unknown_fields, rename_all = "kebab-case", expecting = "a test")]
pub(crate) struct Test {
    /// Names the directory in the store.
    pub(crate) name: String,
    /// One line for `tribunal list`.
    pub(crate) doc: String,
    pub(crate) workload: WorkloadSection,
    /// Its keys depend on the system, so [`Registry::read_system`] reads it in a second pass.
    #[serde(deserialize_with = "SystemSection::skip")]
    pub(crate) system: SystemSection,
    pub(crate) cluster: ClusterSection,
    pub(crate) load: LoadSection,
    pub(crate) nemesis: NemesisSection,
    /// The directory of a crash image. The run recovers from it, and has no load and no faults.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) recover_from: Option<PathBuf>,
    /// Set only while a file is read or written; see [`Test::has_drawn_plan`].
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) drawn_plan: bool,
    #[serde(skip_serializing_if = "ObjectivesSection::is_none")]
    pub(crate) objectives: ObjectivesSection,
    #[serde(skip_serializing_if = "MatrixSection::is_empty")]
    pub(crate) matrix: MatrixSection,
    /// Ends the run at the first violation instead of at the time limit.
    pub(crate) fail_fast: bool,
    /// Checks linearizability during the run, for histories that would not fit into memory.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) online: bool,
    #[serde(skip_serializing_if = "LogsSection::is_default")]
    pub(crate) logs: LogsSection,
    /// The anomalies about nodes that make a run unknown instead of invalid.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) ignore: Vec<NodeAnomaly>,
    /// Fixes the plan. Drawn at random, and printed, if it is left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) seed: Option<u64>,
    pub(crate) bounds: BoundsSection,
    /// Where a stored test was run from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) working_directory: Option<PathBuf>,
    #[serde(skip)]
    pub(crate) context: Context,
}

/// Where a test comes from, and what is derived from its keys. It is neither stored nor compared, so nothing in it
/// may change a verdict unless a key restores it.
#[derive(Clone, Default)]
pub(crate) struct Context {
    /// Where its names are looked up.
    pub(crate) registry: Arc<Registry>,
    /// Whether its file has a `system` section.
    pub(crate) names_system: bool,
    /// Whether the user chose its `nemesis`.
    pub(crate) names_nemesis: bool,
    /// Whether a search has chosen its partitions, and the user has not asked for any.
    pub(crate) has_unasked_partitions: bool,
    /// The keys that flags have set, such as `workload.keys`.
    pub(crate) flagged: Vec<String>,
    /// Whether the number of its nodes was chosen.
    pub(crate) names_nodes: bool,
    /// What its runs have found out about the expiry of data.
    pub(crate) retention: Arc<parking_lot::Mutex<super::retention::Retention>>,
    /// Its time limit, if the user has not given one. A built-in plan may then extend the load.
    pub(crate) default_time_limit: Option<nemesis::Span>,
    /// Whether a built-in plan keeps its times too, so that two runs can be compared.
    pub(crate) keeps_times: bool,
    /// Whether its seed drew it, so that another seed gives another test.
    pub(crate) drawn: bool,
    /// Its `nemesis`, if that was drawn at random. A plan that replaces it is not.
    pub(crate) drawn_plan: Option<NemesisSection>,
    /// The known violation that it was loaded as.
    pub(crate) exhibit: Option<&'static super::zoo::Exhibit>,
    /// `workload.operations`, compiled.
    pub(super) declared: Option<Result<Declared, String>>,
}

impl PartialEq for Context {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context").finish_non_exhaustive()
    }
}

impl Serialize for Test {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut stored = Test { drawn_plan: self.has_drawn_plan(), ..self.clone() };
        // So that a program without these checkers refuses the test.
        stored.workload.checkers = self.extra_checkers();
        Test::serialize(&stored, serializer)
    }
}

impl Test {
    pub(crate) fn registry(&self) -> &Arc<Registry> {
        &self.context.registry
    }

    pub(crate) fn profile(&self) -> Profile {
        self.system.definition().profile(self)
    }

    /// Whether its seed drew its settings and load.
    pub(crate) fn is_drawn(&self) -> bool {
        self.context.drawn
    }

    /// Whether nobody asked for its particular faults, so that a pass needs only one to take effect.
    pub(crate) fn has_drawn_plan(&self) -> bool {
        self.context.drawn_plan.as_ref() == Some(&self.nemesis)
    }

    /// Replaces `nemesis` by another form of the same plan, which is drawn if that was.
    pub(crate) fn restate_plan(&mut self, nemesis: NemesisSection) {
        self.context.drawn_plan = self.has_drawn_plan().then(|| nemesis.clone());
        self.nemesis = nemesis;
    }

    /// The fault plan, wherever it is written, without what the system does not claim to survive.
    pub(crate) fn plan(&self) -> Result<Plan<AnyFault>, String> {
        faults::resolve(self).map(|(plan, _)| plan)
    }

    /// The name in a form that is safe in paths, URLs and configuration files.
    pub(crate) fn slug(&self) -> String {
        let plain = |c: char| if c.is_ascii_alphanumeric() || "-_.".contains(c) { c } else { '_' };
        if self.name.is_empty() { "test".to_owned() } else { self.name.chars().map(plain).collect() }
    }

    /// `n1`, `n2`, …; learners are the last. With roles, the names of their nodes.
    pub(crate) fn node_names(&self) -> Vec<String> {
        let roles = self.roles();
        if !roles.is_empty() {
            return roles.iter().flat_map(hosts::Role::node_names).map(|name| name.to_string()).collect();
        }
        (1..=self.cluster.nodes + self.system.learners()).map(|i| format!("n{i}")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        installed,
        scenario::{TESTS, TestFile},
        systems::shipped::SYSTEMS,
    };

    #[test]
    fn the_tests_that_ship_are_right() {
        for (name, text) in TESTS {
            let scenario = installed::parse(name, text).unwrap_or_else(|e| panic!("{e}"));
            assert_eq!(&scenario.name, name);
            assert!(!scenario.doc.is_empty());
        }
    }

    #[test]
    fn the_systems_that_ship_are_right() {
        for shipped in SYSTEMS {
            let system = TestFile::of_system(shipped.name, installed::registry())
                .unwrap_or_else(|e| panic!("{e}"))
                .scenario
                .system;
            assert!(!system.definition().doc().is_empty());
            // What a run saves can be run again.
            let saved = serde_yaml::to_string(&Test { system: system.clone(), ..installed::default_test() });
            assert_eq!(installed::parse("saved.yaml", &saved.unwrap()).unwrap().system, system);
        }
    }

    #[test]
    fn what_is_written_out_reads_back_the_same() {
        let mut scenario = installed::load("register").unwrap();
        scenario.nemesis = NemesisSection::of(&scenario.plan().unwrap());
        scenario.seed = Some(7);
        let text = serde_yaml::to_string(&scenario).unwrap();
        assert_eq!(installed::parse("test.yaml", &text).unwrap(), scenario);
    }
}
