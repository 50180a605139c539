//! A test file: everything that a run can be told, each with its default beside it.
//!
//! ```yaml
//! name: register
//! workload: {name: register, keys: 5}
//! system: {name: paxos-kv, protocol: multi-paxos}
//! cluster: {on: process, nodes: 5}
//! load: {clients: 10, rate: 400, time-limit: 30s}
//! nemesis: chaos
//! ```
//! Unknown fields are refused, with their place in the file; see `diagnostic`.

pub(crate) mod aliases;
mod brief;
pub(crate) mod claims;
mod cluster;
pub(crate) mod compose;
pub(crate) mod existing;
mod extensions;
pub(crate) mod faults;
mod file;
pub(crate) mod kubernetes;
pub(crate) mod legacy;
pub(crate) mod limits;
pub(crate) mod logs;
mod matrix;
mod objectives;
mod operations;
pub mod plan;
pub(crate) mod registry;
mod roles;
pub(crate) mod system;
pub(crate) mod system_spec;
pub(crate) mod triggers;
mod unused;
mod variants;
mod working_directory;
mod written;
mod yaml;
mod yaml_scan;
pub(crate) mod zoo;

pub use crate::diagnostic::Diagnostic;
pub use cluster::{ClusterSpec, On};
pub(crate) use file::TestFile;
pub(crate) use kubernetes::Environment;
use logs::LogsSpec;
pub use matrix::Matrix;
use nemesis::{AnyFault, Plan, Span};
pub use objectives::Objectives;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::{fmt, time::Duration};
use system_spec::SystemSpec;
pub use system_spec::{Fsync, Protocol};
use workloads::{Pace, WorkloadSpec};
pub(crate) use yaml::ambiguous_duration;

/// The path of these items in release `9abe0e2`.
pub mod diagnostic {
    pub use crate::diagnostic::{Diagnostic, did_you_mean};
}

pub use workloads::files::TESTS;

/// The name of the test that each seed draws anew.
pub(crate) const ANY: &str = "any";

/// A test file. `tribunal run` without arguments runs the default.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "written::Written", into = "written::Written")]
pub struct Scenario {
    /// Names the folder in the store.
    pub name: String,
    /// One line for `tribunal list`.
    pub doc: String,
    /// What the clients ask.
    pub workload: WorkloadSpec,
    /// Who is on trial.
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

/// How hard and how long.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Load {
    /// Clients at work at the same time. Half of them stick to their node, half fail over.
    pub clients: u32,
    /// Operations that become due per second, over all clients. They do not wait for answers. 0:
    /// closed loop, each client asks again as soon as it has its answer.
    pub rate: f64,
    /// How arrivals are spread.
    pub pace: Pace,
    /// How long load and faults last.
    pub time_limit: Span,
    /// After this an operation is given up, its outcome unknown.
    pub op_timeout: Span,
    /// How long one attempt of an operation may take, if there are retries.
    pub attempt_timeout: Span,
    /// How often a client repeats an unanswered operation, under the same identity.
    pub retries: u32,
    /// Whether operations have an identity at all (of the bundled cluster: a client and a number),
    /// so that one that arrives twice is applied once.
    pub sessions: bool,
    /// An arrival that has waited this long for a free client is dropped, counted and reported.
    pub max_wait: Span,
}

impl Default for Load {
    fn default() -> Self {
        Load {
            clients: 10,
            rate: 400.0,
            pace: Pace::Poisson,
            time_limit: Span::ms(30_000),
            op_timeout: Span::ms(1_000),
            attempt_timeout: Span::ms(1_000),
            retries: 0,
            sessions: true,
            max_wait: Span::ms(5_000),
        }
    }
}

impl Load {
    /// What one attempt of an operation gets. The only one gets all the time of its operation: if
    /// its client left earlier, a node with more to do than it can would spend itself on requests
    /// that have been given up.
    pub fn attempt(&self) -> Duration {
        if self.retries == 0 { self.op_timeout.0 } else { self.attempt_timeout.0.min(self.op_timeout.0) }
    }
}

/// How long each phase may take. A bound that is hit is reported, and is never a pass.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Bounds {
    /// Until every node can serve clients.
    pub set_up: Span,
    /// Until every node can serve clients again after the faults.
    pub heal: Span,
    /// The final reads.
    pub final_reads: Span,
    /// How long replicas must have stood still, and differed, to have diverged for good. Within the
    /// final reads.
    #[serde(alias = "stable-for")]
    pub stand_still: Span,
    /// Judging.
    pub check: Span,
    /// What the judges may keep in memory, in mebibytes.
    pub check_memory_mb: u64,
    /// What the history and the nodes' logs may take on the disk, in mebibytes. The load ends when
    /// they take more.
    pub store_mb: u64,
}

impl Default for Bounds {
    fn default() -> Self {
        Bounds {
            set_up: Span::ms(30_000),
            heal: Span::ms(30_000),
            final_reads: Span::ms(30_000),
            stand_still: Span::ms(10_000),
            check: Span::ms(120_000),
            check_memory_mb: 4096,
            store_mb: 16_384,
        }
    }
}

/// A fault plan by name, or in full.
#[derive(Clone, Debug, PartialEq)]
pub enum NemesisSpec {
    /// A built-in plan, a user-defined fault or a file's path; several are separated by commas. Text
    /// in braces is a plan itself, which unlike `Inline` may have user-defined faults.
    Named(String),
    /// Written out.
    Inline(Box<Plan>),
}

impl NemesisSpec {
    /// A plan that is written out.
    pub(crate) fn of(plan: &Plan<AnyFault>) -> Self {
        match plan.faults().all(|fault| matches!(fault, AnyFault::BuiltIn(_))) {
            true => NemesisSpec::Inline(Box::new(plan.built_in())),
            false => NemesisSpec::Named(serde_json::json!(plan).to_string()),
        }
    }
}

impl Default for NemesisSpec {
    fn default() -> Self {
        NemesisSpec::Named("chaos".to_owned())
    }
}

impl Serialize for NemesisSpec {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        match self {
            NemesisSpec::Named(name) => match faults::literal(name) {
                Some(Ok(plan)) => plan.serialize(s),
                _ => s.serialize_str(name),
            },
            NemesisSpec::Inline(plan) => plan.serialize(s),
        }
    }
}

impl<'de> Deserialize<'de> for NemesisSpec {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct Either;
        impl<'de> de::Visitor<'de> for Either {
            type Value = NemesisSpec;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("the name of a fault plan, or a plan")
            }
            fn visit_str<E: de::Error>(self, s: &str) -> Result<NemesisSpec, E> {
                Ok(NemesisSpec::Named(s.to_owned()))
            }
            fn visit_seq<A: de::SeqAccess<'de>>(self, list: A) -> Result<NemesisSpec, A::Error> {
                let names = Vec::<String>::deserialize(de::value::SeqAccessDeserializer::new(list))?;
                if names.is_empty() {
                    return Err(de::Error::custom(
                        "the list of fault plans is empty; write `none` for no faults",
                    ));
                }
                Ok(NemesisSpec::Named(names.join(",")))
            }
            fn visit_map<A: de::MapAccess<'de>>(self, map: A) -> Result<NemesisSpec, A::Error> {
                let plan = Plan::deserialize(de::value::MapAccessDeserializer::new(map))?;
                Ok(NemesisSpec::of(&plan))
            }
        }
        d.deserialize_any(Either)
    }
}

impl Scenario {
    /// Reads a test from a file, or takes one that ships with the program, or a workload with the
    /// default of all else: what there is first.
    pub fn load(name_or_file: &str) -> Result<Scenario, Diagnostic> {
        TestFile::load(name_or_file)?.finish()
    }

    /// Reads a test from text. `file` is for messages.
    pub fn parse(file: &str, text: &str) -> Result<Scenario, Diagnostic> {
        TestFile::parse(file, text)?.finish()
    }

    /// The name in a form that is safe in paths, URLs and configuration files.
    pub(crate) fn slug(&self) -> String {
        let plain = |c: char| if c.is_ascii_alphanumeric() || "-_.".contains(c) { c } else { '_' };
        if self.name.is_empty() { "test".to_owned() } else { self.name.chars().map(plain).collect() }
    }

    /// What does not fit together, if anything, apart from what needs the machine to be looked at.
    /// The thing that is wrong stands in backticks first.
    pub fn mistake(&self) -> Option<String> {
        if let Some(mistake) = limits::exceeded(self).or_else(|| self.workload_mistake()) {
            return Some(mistake);
        }
        let unsafe_char = |c: char| c == '/' || c.is_control();
        if self.name == "latest" || self.name.starts_with('.') || self.name.contains(unsafe_char) {
            return Some(format!(
                "the name `{}` cannot be a directory in the store; use letters, digits and dashes, and not `latest`",
                self.name
            ));
        }
        if self.system.learners > 15 {
            return Some(format!("`learners` is {}; it must be 0 to 15", self.system.learners));
        }
        if self.load.clients == 0 || self.load.clients > 10_000 {
            return Some(format!("`clients` is {}; it must be 1 to 10000", self.load.clients));
        }
        for (name, span) in [
            ("time-limit", self.load.time_limit),
            ("op-timeout", self.load.op_timeout),
            ("attempt-timeout", self.load.attempt_timeout),
            ("max-wait", self.load.max_wait),
        ] {
            if span.ns() == 0 {
                return Some(format!("`{name}` is zero; nothing would happen"));
            }
        }
        if self.load.retries > 0 && !self.load.sessions && self.system.definition().deduplicates() {
            return Some(
                "`retries` without `sessions` may apply an operation twice: a retry cannot be told from a new request".to_owned(),
            );
        }
        if self.samples_replicas() {
            let (stand_still, bound) = (self.bounds.stand_still, self.bounds.final_reads);
            if stand_still >= bound || stand_still.is_zero() {
                return Some(format!(
                    "`stand-still` is {stand_still}; it must be more than 0, and less than `final-reads`, {bound}"
                ));
            }
            if self.load.retries > 0 {
                return Some(
                    "`retries` could send a read to a node other than the sampled replica".to_owned(),
                );
            }
        }
        if let Some(mistake) = self.objectives.mistake(self) {
            return Some(mistake);
        }
        if let Some(mistake) =
            self.system.definition().deployment_mistake(self).or_else(|| self.roles_mistake())
        {
            return Some(mistake);
        }
        let (nodes, has_roles) = (self.node_names().len(), !self.roles().is_empty());
        if let Some(mistake) = self
            .cluster
            .mistake(self.environment(), nodes, has_roles)
            .or_else(|| self.kubernetes_mistake())
            .or_else(|| self.logs.mistake())
        {
            return Some(mistake);
        }
        self.plan().err()
    }

    /// What the system cannot do, if anything.
    pub fn bundled_mistake(&self) -> Option<String> {
        if let Some(mistake) = self.system.mistake().or_else(|| self.try_workload().err()) {
            return Some(mistake);
        }
        let has_image =
            self.cluster.compose.is_some() || self.cluster.image.is_some() || !self.roles().is_empty();
        match self.cluster.on {
            _ if self.profile().embedded => {}
            On::Sim => return Some("`on: sim` simulates the bundled cluster only".to_owned()),
            On::Docker if !has_image => {
                let why = "`on: docker` needs a `compose` file whose services are the nodes, or an `image` that has the program";
                return Some(why.to_owned());
            }
            _ => {}
        }
        let refused = self.system.definition().validate(self).err();
        refused.map(|why| why.to_string()).or_else(|| claims::mistake(self)).or_else(|| self.run_mistake())
    }

    /// The fault plan, wherever it is written, without what the protocol does not claim to survive.
    pub fn full_plan(&self) -> Result<Plan<AnyFault>, String> {
        faults::resolve(self).map(|(plan, _)| plan)
    }

    /// The built-in faults of [`Scenario::full_plan`].
    pub fn plan(&self) -> Result<Plan, String> {
        self.full_plan().map(|plan| plan.built_in())
    }

    /// `n1`, `n2`, …; learners are the last. With roles, the names of their nodes.
    pub fn node_names(&self) -> Vec<String> {
        let roles = self.roles();
        if !roles.is_empty() {
            return roles.iter().flat_map(hosts::Role::node_names).map(|name| name.to_string()).collect();
        }
        (1..=self.cluster.nodes + self.system.learners).map(|i| format!("n{i}")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::systems::shipped::SYSTEMS;

    #[test]
    fn the_tests_that_ship_are_right() {
        for (name, text) in TESTS {
            let scenario = Scenario::parse(name, text).unwrap_or_else(|e| panic!("{e}"));
            assert_eq!(&scenario.name, name);
            assert!(!scenario.doc.is_empty());
        }
    }

    #[test]
    fn the_systems_that_ship_are_right() {
        for shipped in SYSTEMS {
            let system = TestFile::of_system(shipped.name).unwrap_or_else(|e| panic!("{e}")).scenario.system;
            assert!(!system.definition().doc().is_empty());
            // What a run saves can be run again.
            let saved = serde_yaml::to_string(&Scenario { system: system.clone(), ..Scenario::default() });
            assert_eq!(Scenario::parse("saved.yaml", &saved.unwrap()).unwrap().system, system);
        }
    }

    #[test]
    fn what_is_written_out_reads_back_the_same() {
        let mut scenario = Scenario::load("register").unwrap();
        scenario.nemesis = NemesisSpec::Inline(Box::new(scenario.plan().unwrap()));
        scenario.seed = Some(7);
        let text = serde_yaml::to_string(&scenario).unwrap();
        assert_eq!(Scenario::parse("test.yaml", &text).unwrap(), scenario);
    }
}
