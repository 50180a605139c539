//! Reads a test file into a `Test`, validates it, and plans its run.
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
pub(crate) mod bounds;
pub(crate) mod brief;
pub(crate) mod claims;
mod cluster;
pub(crate) mod compose;
pub(crate) mod existing;
pub(crate) mod faults;
mod file;
pub(crate) mod keyspace;
pub(crate) mod kubernetes;
mod late_effects;
pub(crate) mod legacy;
pub(crate) mod life_cycle;
pub(crate) mod limits;
mod load;
pub(crate) mod logs;
mod matrix;
mod nemesis_section;
mod objectives;
mod operations;
pub(crate) mod pacing;
pub mod plan;
pub(crate) mod recovery;
pub(crate) mod registry;
pub(crate) mod retention;
mod roles;
pub(crate) mod rounds;
pub(crate) mod secrets;
pub(crate) mod system;
pub(crate) mod system_section;
mod test;
pub(crate) mod triggers;
pub(crate) mod untrapped;
mod unused;
mod validation;
mod variants;
mod working_directory;
mod workload;
mod yaml;
mod yaml_scan;
pub(crate) mod zoo;

pub use crate::diagnostic::Diagnostic;
#[doc(hidden)]
pub use crate::{
    compat::{
        scenario::Scenario,
        sections::{Bounds, ClusterSpec, Load, Matrix, NemesisSpec, Objectives, On},
    },
    systems::Fsync,
};
pub(crate) use bounds::BoundsSection;
pub(crate) use cluster::{ClusterSection, Environment};
pub(crate) use file::TestFile;
pub(crate) use load::LoadSection;
pub(crate) use matrix::MatrixSection;
pub(crate) use nemesis_section::NemesisSection;
pub(crate) use objectives::ObjectivesSection;
pub use paxos_kv::core::Protocol;
pub(crate) use system_section::SystemSection;
pub(crate) use test::Test;
pub(crate) use workload::WorkloadSection;
pub(crate) use yaml::{Document, ambiguous_duration, read as read_text};

/// The path of these items in release `9abe0e2`.
pub mod diagnostic {
    pub use crate::diagnostic::{Diagnostic, did_you_mean};
}

pub use workloads::files::TESTS;

/// The name of the test that each seed draws anew.
pub(crate) const ANY: &str = "any";
