//! [`Scenario`], the released description of a test, and its conversion to and from [`Test`].

use super::sections::{Bounds, ClusterSpec, Load, LogsSpec, Matrix, NemesisSpec, Objectives, On, SystemSpec};
use crate::{
    adapter::Adapter,
    diagnostic::Diagnostic,
    installed,
    scenario::{Document, SystemSection, Test, TestFile},
    systems::{BUNDLED, Bundled},
};
use nemesis::{AnyFault, NodeName, Plan};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::{
    panic::{RefUnwindSafe, UnwindSafe},
    path::PathBuf,
    sync::Arc,
};
use workloads::WorkloadSpec;

/// A test file. `tribunal run` without arguments runs the default.
///
/// It also keeps the keys that are not among its fields, such as `workload.options`. They travel with
/// `system`, so change the fields of `system` instead of replacing it.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// Names the folder in the store.
    pub name: String,
    /// One line for `tribunal list`.
    pub doc: String,
    /// What the clients ask.
    pub workload: WorkloadSpec,
    /// The system under test.
    pub system: SystemSpec,
    /// Where its nodes live.
    pub cluster: ClusterSpec,
    /// How hard and how long.
    pub load: Load,
    /// What is done to the cluster.
    pub nemesis: NemesisSpec,
    /// What must be achieved beside being correct.
    pub objectives: Objectives,
    /// Settings that `tribunal run` tries each with each.
    pub matrix: Matrix,
    /// Ends the run at the first violation instead of at the time limit.
    pub fail_fast: bool,
    /// Judges linearizability while the run goes on: for soaks, whose history is more than memory
    /// holds.
    pub online: bool,
    /// What must not be in the nodes' logs.
    pub logs: LogsSpec,
    /// Fixes the plan. Drawn at random, and printed, if it is left out.
    pub seed: Option<u64>,
    /// How long each phase may take.
    pub bounds: Bounds,
}

/// The test that a [`Scenario`] was made from. Only [`SystemSpec`] can have a private field without breaking
/// struct literals.
#[derive(Clone, Debug, Default)]
pub(super) struct Whole(Option<Arc<Test>>);

// It is never modified.
impl UnwindSafe for Whole {}
impl RefUnwindSafe for Whole {}

impl Whole {
    /// The system, unless the public fields of [`SystemSpec`] describe it.
    fn system(&self) -> Option<&SystemSection> {
        Some(&self.0.as_ref()?.system).filter(|system| !system.is_bundled() && !system.is_unregistered())
    }
}

impl PartialEq for Whole {
    fn eq(&self, other: &Self) -> bool {
        self.system() == other.system()
    }
}

impl From<&Test> for Scenario {
    fn from(test: &Test) -> Self {
        let (name, claims) = (test.system.name.clone(), test.system.claims.clone());
        let whole = Whole(Some(Arc::new(test.clone())));
        Scenario {
            name: test.name.clone(),
            doc: test.doc.clone(),
            workload: test.workload.spec(),
            system: SystemSpec { name, claims, whole, ..SystemSpec::of(&Bundled::of(test)) },
            cluster: ClusterSpec::of(&test.cluster),
            load: Load::of(&test.load),
            nemesis: (&test.nemesis).into(),
            objectives: Objectives::of(&test.objectives),
            matrix: Matrix::of(&test.matrix),
            fail_fast: test.fail_fast,
            online: test.online,
            logs: LogsSpec::of(&test.logs),
            seed: test.seed,
            bounds: Bounds::of(&test.bounds),
        }
    }
}

impl From<&Scenario> for Test {
    fn from(scenario: &Scenario) -> Self {
        let mut test = scenario.system.whole.0.as_deref().cloned().unwrap_or_else(installed::default_test);
        (test.name, test.doc) = (scenario.name.clone(), scenario.doc.clone());
        (test.fail_fast, test.online, test.seed) = (scenario.fail_fast, scenario.online, scenario.seed);
        test.workload.set_spec(scenario.workload.clone());
        test.system = scenario.system.resolved();
        scenario.load.write_to(&mut test.load);
        scenario.objectives.write_to(&mut test.objectives);
        scenario.matrix.write_to(&mut test.matrix);
        scenario.logs.write_to(&mut test.logs);
        scenario.bounds.write_to(&mut test.bounds);
        // `On` and `NemesisSpec` cannot express every value, so they count only if they were changed.
        let environment = test.cluster.on;
        scenario.cluster.write_to(&mut test.cluster);
        if scenario.cluster.on == On::from(environment) {
            test.cluster.on = environment;
        }
        if scenario.nemesis != NemesisSpec::from(&test.nemesis) {
            test.nemesis = (&scenario.nemesis).into();
        }
        test
    }
}

impl Default for Scenario {
    fn default() -> Self {
        (&installed::default_test()).into()
    }
}

impl PartialEq for Scenario {
    fn eq(&self, other: &Self) -> bool {
        let compared = |scenario: &Scenario| Test { working_directory: None, ..scenario.into() };
        compared(self) == compared(other)
    }
}

impl Serialize for Scenario {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Serialize::serialize(&Test::from(self), serializer)
    }
}

impl<'de> Deserialize<'de> for Scenario {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let document = Document::of(Deserialize::deserialize(deserializer)?);
        let file = TestFile::new(document, installed::registry()).map_err(de::Error::custom)?;
        Ok((&file.scenario).into())
    }
}

impl Scenario {
    /// Reads a test file, or takes the built-in test or the workload of that name.
    pub fn load(name_or_file: &str) -> Result<Scenario, Diagnostic> {
        Ok((&installed::load(name_or_file)?).into())
    }

    /// Reads a test from text. `file` is for messages.
    pub fn parse(file: &str, text: &str) -> Result<Scenario, Diagnostic> {
        Ok((&installed::parse(file, text)?).into())
    }

    /// What is wrong with its keys, if anything, apart from what depends on the machine.
    pub fn mistake(&self) -> Option<String> {
        Test::from(self).mistake()
    }

    /// What the system cannot do, if anything.
    pub fn bundled_mistake(&self) -> Option<String> {
        Test::from(self).bundled_mistake()
    }

    /// The fault plan, wherever it is written, without what the system does not claim to survive.
    pub fn full_plan(&self) -> Result<Plan<AnyFault>, String> {
        Test::from(self).plan()
    }

    /// The built-in faults of [`Scenario::full_plan`].
    pub fn plan(&self) -> Result<Plan, String> {
        self.full_plan().map(|plan| plan.built_in())
    }

    /// `n1`, `n2`, …; learners are the last. With roles, the names of their nodes.
    pub fn node_names(&self) -> Vec<String> {
        Test::from(self).node_names()
    }
}

impl SystemSpec {
    fn resolved(&self) -> SystemSection {
        let mut system = match self.whole.system() {
            Some(system) => system.clone(),
            None if self.name == BUNDLED => {
                let settings = self.whole.0.as_deref().map(Bundled::of);
                let mut settings = settings.unwrap_or_default();
                self.write_to(&mut settings);
                settings.into()
            }
            None => SystemSection::unregistered(&self.name),
        };
        (system.name, system.claims) = (self.name.clone(), self.claims.clone());
        system.file_system = self.whole.0.as_ref().map(|test| test.system.file_system).unwrap_or_default();
        system
    }

    /// A system that has no settings here.
    pub fn named(name: &str) -> Self {
        SystemSpec { name: name.to_owned(), ..SystemSpec::default() }
    }

    /// What is wrong with it, if anything.
    pub fn mistake(&self) -> Option<String> {
        self.resolved().definition().mistake()
    }

    /// How long a healthy system may need until it serves again without its leader, in nanoseconds.
    pub fn failover_ns(&self) -> u64 {
        self.resolved().failover_ns()
    }

    /// The adapter for the run of this name, whose bundled nodes are started by `program`.
    pub fn adapter(&self, program: PathBuf, run: String, seed: u64, nodes: &[NodeName]) -> Arc<dyn Adapter> {
        self.resolved().adapter(program, run, seed, nodes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::{Environment, TESTS};

    const NEWER_KEYS: &str = "{system: {name: etcd, claims: sequential}, workload: {value-size: 64}, drawn-plan: true, \
        cluster: {on: kubernetes, context: c, namespace: n, tribunal-image: t}, \
        nemesis: {steps: [{at: 1s, do: {fault: restart, target: all, rolling: 1s}}]}}";

    #[test]
    fn a_test_is_the_same_after_a_round_trip() {
        let texts = TESTS.iter().chain(workloads::files::ZOO).map(|(_, text)| *text);
        for text in texts.chain([NEWER_KEYS]) {
            let test = installed::file("test", text).unwrap().with_defaults();
            let scenario = Scenario::from(&test);
            assert_eq!(Test::from(&scenario), test, "{text}");
            let stored = serde_yaml::to_string(&scenario).unwrap();
            assert_eq!(stored, serde_yaml::to_string(&test).unwrap());
            let read: Scenario = serde_json::from_value(serde_json::json!(scenario)).unwrap();
            assert_eq!(serde_json::json!(read), serde_json::json!(scenario), "{text}");
        }
    }

    #[test]
    fn changed_fields_apply_and_newer_keys_stay() {
        let mut scenario = Scenario::from(&installed::file("test", NEWER_KEYS).unwrap().scenario);
        (scenario.load.clients, scenario.workload.keys, scenario.cluster.nodes) = (7, 2, 3);
        let test = Test::from(&scenario);
        assert_eq!((test.load.clients, test.workload.keys, test.cluster.nodes), (7, 2, 3));
        assert!(test.workload.value_size.is_some() && test.has_drawn_plan());
        assert_eq!(test.cluster.on, Environment::Kubernetes);

        (scenario.cluster.on, scenario.nemesis) = (On::Docker, NemesisSpec::default());
        let test = Test::from(&scenario);
        assert_eq!((test.cluster.on, test.has_drawn_plan()), (Environment::Docker, false));

        let mut bundled = Scenario::default();
        bundled.system.learners = 2;
        assert_eq!(bundled.node_names().len(), 7);
        bundled.system.name = "other".to_owned();
        assert!(bundled.system.mistake().unwrap().contains("no system `other`"));
    }

    #[test]
    fn a_section_refuses_a_key_that_it_would_lose() {
        assert_eq!(serde_yaml::from_str::<ClusterSpec>("nodes: 3").unwrap().nodes, 3);
        assert!(serde_yaml::from_str::<ClusterSpec>("on: kubernetes").is_err());
        assert!(serde_yaml::from_str::<ClusterSpec>("namespace: n").is_err());
    }
}
