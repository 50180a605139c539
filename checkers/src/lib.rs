//! Histories, and the judges of histories.
//!
//! ```text
//!   jsonl::read ──> History ── operations() ──> [Operation] ──> Checker::check ──> Verdict
//!                   (events)                    (closed          (a Model says       (data, words,
//!                                                intervals)       what is right)      a picture)
//! ```
//!
//! Pure: no async, no files, no clock, no randomness. A history goes in, a verdict comes out, the
//! same one every time; how long a judge may think is decided outside, through a [`Budget`].

// Some helpers serve only the slow tests.
#![cfg_attr(all(test, not(feature = "slow-tests")), allow(unused))]

mod budget;
pub mod convergence;
pub mod detect;
mod history;
mod linearizability;
mod model;
pub mod node_state;
pub mod performance;
pub mod properties;
mod registry;
mod sequential;
pub mod transactions;
mod verdict;

pub use budget::Budget;
pub use history::{
    Cut, Event, Events, Header, History, HistoryError, Key, Kind, Meta, Mop, Op, OpOutcome, Operation,
    Operations, Problem, Process, ReadMode, Ret, Value, edn, formats, json, jsonl, timeline,
};
pub use linearizability::{
    DynModel, linearizable, linearizable_by, linearizable_from,
    online::{MAX_KEYS as MAX_ONLINE_KEYS, Online},
};
pub use model::{Effect, Model, ModelName, RegisterLike, Special, models};
#[doc(hidden)]
pub use properties as bench;
pub use registry::{CHECKERS, Entry, Setting, Settings};
pub use sequential::{SequentialOptions, StillHolds, sequential, still_holds};
#[doc(hidden)]
pub use verdict::Undecided;
pub use verdict::{Anomaly, Validity, Verdict};

/// A judge: decides one property of a history.
pub trait Checker: Send + Sync {
    /// A short name, as in `results.json` and on the command line.
    fn name(&self) -> &str;

    /// What it checks, in one line, for `tribunal list`.
    fn doc(&self) -> &str {
        ""
    }

    /// Judges. Never panics on a malformed history and never guesses: what cannot be decided within
    /// the budget is [`Validity::Unknown`], with the reason.
    fn check(&self, history: &History, budget: &Budget) -> Verdict;
}

/// The name and description of each of [`CHECKERS`].
pub fn checkers() -> &'static [(&'static str, &'static str)] {
    static ALL: std::sync::OnceLock<Vec<(&str, &str)>> = std::sync::OnceLock::new();
    ALL.get_or_init(|| CHECKERS.iter().map(|entry| (entry.name, entry.doc)).collect())
}

/// [`Online::new`], under its name in release `9abe0e2`.
#[doc(hidden)]
pub fn online(model: ModelName, budget: Budget) -> Box<Online> {
    Box::new(Online::new(model, budget))
}
