//! Searches a system for violations without a hand-written plan, and shrinks what it finds.
//!
//! ```text
//! scope ─▶ choose ─▶ execute ─▶ record ─▶ conclude ─▶ report
//!             ▲───────── open requirements ──┘
//! ```
//! Every execution enters one ledger, of which the verdict is a pure function. `execute` is the only part that
//! starts nodes, and it drives the others.

mod choose;
mod conclude;
mod execute;
mod record;
pub(crate) mod report;
mod scope;
#[cfg(test)]
mod tests;

pub(crate) use conclude::{saved::SavedState, summary::Summary};
pub(crate) use execute::explore;
pub(crate) use scope::{
    FINDINGS, Phase, Settings, Subject, earlier, predecessor, saved, tolerated_faults, without_faults,
};
