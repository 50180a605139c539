//! The released structs of the sections of a test file. They are exhaustive, so they keep the keys that
//! they had when they were released, and a new key needs no change here.

use super::scenario::Whole;
use crate::{
    scenario::{
        BoundsSection, ClusterSection, Environment, LoadSection, MatrixSection, NemesisSection,
        ObjectivesSection, Protocol, logs::LogsSection,
    },
    systems::{Bundled, Fsync, Interface, Level, Lie, Repair, Stamps, Style},
};
use checkers::properties::{AvailabilityOptions, LatencyObjectives};
use nemesis::{AnyFault, Plan, Range, Span};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use sorted::Map;
use std::{fmt, path::PathBuf, time::Duration};
use workloads::Pace;

/// Declares a released struct as some of the fields of a section. Its defaults and its serialized form are
/// those of the section.
macro_rules! section {
    (
        $(#[$attribute:meta])*
        $name:ident = $section:ident { $($visibility:vis $field:ident: $type:ty,)* } $(+ $extra:ident: $extra_type:ty)?
    ) => {
        $(#[$attribute])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {
            $(#[doc = concat!("The key `", stringify!($field), "`; see the reference of test files.")]
            $visibility $field: $type,)*
            $(pub(super) $extra: $extra_type,)?
        }

        impl $name {
            pub(super) fn of(section: &$section) -> Self {
                $name { $($field: section.$field.clone().into(),)* $($extra: Default::default(),)? }
            }

            /// Overwrites the keys that it has, and leaves the others.
            pub(super) fn write_to(&self, section: &mut $section) {
                $(section.$field = self.$field.clone().into();)*
            }

            pub(super) fn section(&self) -> $section {
                let mut section = $section::default();
                self.write_to(&mut section);
                section
            }
        }

        impl Default for $name {
            fn default() -> Self {
                $name::of(&$section::default())
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                self.section().serialize(serializer)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let section = $section::deserialize(deserializer)?;
                let lost = concat!("a key is not a field of `", stringify!($name), "`; read the whole test");
                Some($name::of(&section)).filter(|it| it.section() == section).ok_or_else(|| de::Error::custom(lost))
            }
        }
    };
}

section! {
    /// The section `load`.
    Load = LoadSection {
        pub clients: u32,
        pub rate: f64,
        pub pace: Pace,
        pub time_limit: Span,
        pub op_timeout: Span,
        pub attempt_timeout: Span,
        pub retries: u32,
        pub sessions: bool,
        pub max_wait: Span,
    }
}

impl Load {
    /// How long one attempt of an operation may take.
    pub fn attempt(&self) -> Duration {
        self.section().attempt()
    }
}

section! {
    /// The section `bounds`.
    Bounds = BoundsSection {
        pub set_up: Span,
        pub heal: Span,
        pub final_reads: Span,
        pub stand_still: Span,
        pub check: Span,
        pub check_memory_mb: u64,
        pub store_mb: u64,
    }
}

section! {
    /// The section `objectives`.
    Objectives = ObjectivesSection {
        pub converge_within: Option<Span>,
        pub availability: AvailabilityOptions,
        pub latency: LatencyObjectives,
        pub answers_per_second: Option<f64>,
        pub messages_per_operation: Option<f64>,
    }
}

impl Objectives {
    /// Whether there is no objective.
    pub fn is_none(&self) -> bool {
        self.section().is_none()
    }
}

section! {
    /// The section `matrix`.
    Matrix = MatrixSection {
        pub system: Vec<String>,
        pub protocol: Vec<Protocol>,
        pub nemesis: Vec<String>,
        pub nodes: Vec<u32>,
    }
}

impl Matrix {
    /// Whether nothing varies.
    pub fn is_empty(&self) -> bool {
        self.section().is_empty()
    }
}

section! {
    /// The section `logs`.
    #[derive(Eq)]
    LogsSpec = LogsSection {
        pub patterns: Vec<String>,
        pub ignore: Vec<String>,
    }
}

impl LogsSpec {
    /// Whether it has the default patterns.
    pub fn is_default(&self) -> bool {
        self.section().is_default()
    }

    /// What is wrong with it, if anything.
    pub fn mistake(&self) -> Option<String> {
        self.section().mistake()
    }
}

section! {
    /// The section `system`. All fields but the name are settings of the bundled cluster.
    SystemSpec = Bundled {
        pub name: String,
        pub interface: Interface,
        pub protocol: Protocol,
        pub fsync: Fsync,
        pub bug: Option<String>,
        pub learners: u32,
        pub lies: Map<String, Lie>,
        pub heartbeat: Span,
        pub lease: Span,
        pub election: Range,
        pub snapshot_every: u64,
        pub keep: u64,
        pub groups: Option<u32>,
        pub style: Option<Style>,
        pub copies: Option<u32>,
        pub repair: Option<Vec<Repair>>,
        pub sync: Option<Span>,
        pub stamps: Option<Stamps>,
        pub write_level: Option<Level>,
        pub read_level: Option<Level>,
        pub roaming: Option<bool>,
        pub forgetful: Option<bool>,
        pub(super) claims: Option<String>,
    } + whole: Whole
}

section! {
    /// The section `cluster`, without the keys of Kubernetes.
    ClusterSpec = ClusterSection {
        pub on: On,
        pub nodes: u32,
        pub base_port: Option<u16>,
        pub image: Option<String>,
        pub compose: Option<PathBuf>,
        pub services: Vec<String>,
        pub ports: Map<String, u16>,
        pub hosts: Vec<String>,
        pub ssh_key: Option<PathBuf>,
        pub ssh_options: Vec<String>,
    }
}

impl ClusterSpec {
    /// The keys that say where the nodes run.
    pub fn hosts(&self) -> hosts::HostSpec {
        self.section().hosts()
    }
}

/// Where the nodes run. A test on Kubernetes shows `Ssh` here.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum On {
    /// Child processes on loopback.
    #[default]
    Process,
    /// Processes in network namespaces (Linux, root).
    Netns,
    /// Containers.
    Docker,
    /// Hosts reached over OpenSSH.
    Ssh,
    /// Deterministic simulation (the bundled cluster only).
    Sim,
}

impl From<On> for Environment {
    fn from(on: On) -> Self {
        match on {
            On::Process => Environment::Process,
            On::Netns => Environment::Netns,
            On::Docker => Environment::Docker,
            On::Ssh => Environment::Ssh,
            On::Sim => Environment::Sim,
        }
    }
}

impl From<Environment> for On {
    fn from(environment: Environment) -> Self {
        match environment {
            Environment::Process => On::Process,
            Environment::Netns => On::Netns,
            Environment::Docker => On::Docker,
            Environment::Ssh | Environment::Kubernetes => On::Ssh,
            Environment::Sim => On::Sim,
        }
    }
}

impl fmt::Display for On {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Environment::from(*self).fmt(f)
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

impl From<&NemesisSection> for NemesisSpec {
    fn from(section: &NemesisSection) -> Self {
        match section {
            NemesisSection::Named(names) => NemesisSpec::Named(names.clone()),
            NemesisSection::Inline(plan)
                if plan.faults().all(|fault| matches!(fault, AnyFault::BuiltIn(_))) =>
            {
                NemesisSpec::Inline(Box::new(plan.built_in()))
            }
            written => NemesisSpec::Named(serde_json::json!(written).to_string()),
        }
    }
}

impl From<&NemesisSpec> for NemesisSection {
    fn from(spec: &NemesisSpec) -> Self {
        match spec {
            NemesisSpec::Named(names) => NemesisSection::Named(names.clone()),
            NemesisSpec::Inline(plan) => NemesisSection::Inline(Box::new(plan.clone().into_any())),
        }
    }
}

impl Default for NemesisSpec {
    fn default() -> Self {
        (&NemesisSection::default()).into()
    }
}

impl Serialize for NemesisSpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        NemesisSection::from(self).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for NemesisSpec {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        NemesisSection::deserialize(deserializer).map(|section| (&section).into())
    }
}
