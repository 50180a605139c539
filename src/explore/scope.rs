//! What a campaign is asked to explore: the system, its faults, the flags, and the campaign that it continues.

mod age;
mod crashes;
pub(crate) mod earlier;
mod identity;
pub(crate) mod node_errors;
mod phase;
pub(crate) mod predecessor;
mod repertoire;
pub(crate) mod saved;
mod settings;
mod skipped;
mod subject;

pub(crate) use crashes::{AT_REST, ErrorPlan, ErrorTarget, Model, PointKey, Stage};
pub(crate) use phase::Phase;
pub(crate) use repertoire::tolerated_faults;
pub(crate) use settings::Settings;
pub(crate) use skipped::{Skipped, Unit};
pub(crate) use subject::{Subject, without_faults};

/// The directory of the findings' test files, within the campaign's.
pub(crate) const FINDINGS: &str = "findings";
