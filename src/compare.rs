//! Decides whether a new build performs worse than a base build.
//!
//! ```text
//! live ─▶ sample ─▶ pairs ─┐
//!              stored_runs ─┼▶ figure, with statistics ─▶ summary ─▶ report, page
//!        stored_benchmarks ─┘
//! ```
//! The unit of evidence is a run and not a request, because the requests of one run share the state of the machine.

mod figure;
pub(crate) mod live;
mod margins;
pub(crate) mod page;
mod pairs;
pub(crate) mod report;
mod sample;
mod statistics;
pub(crate) mod stored;
mod stored_benchmarks;
mod stored_runs;
pub(crate) mod summary;
pub(crate) mod variants;

pub(crate) use margins::{Margin, Margins};

/// Every array of two in this module is in this order.
pub(crate) const SIDES: [&str; 2] = ["base", "new"];
