//! Tribunal puts a replicated system on trial.
//!
//! ```text
//! scenario (YAML) ─▶ plan ─▶ run ─────────────▶ history.jsonl ─▶ judge ─▶ results ─▶ report
//!                            workers · nemesis                    checkers · guards
//! ```
//! Reading order: [`scenario`], [`plan`], [`trial`] (one trial from end to end), `run`,
//! [`adapter`], [`systems`], [`hosts`], `judge`, `guards`, [`report`], [`cli`]; then `time` and
//! [`sim`] (virtual time). To put your own service on trial, implement [`Adapter`] and [`Client`]
//! and call [`main()`]: see `examples/own-service.rs`.

// What is printed goes through `console`.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

#[macro_use]
extern crate hosts;

pub mod exit;
pub mod report;

// Internals, public because releases exposed them. New programs should not need them.
#[doc(hidden)]
pub mod adapter;
#[doc(hidden)]
pub mod cli;
#[doc(hidden)]
pub mod scenario;
#[doc(hidden)]
pub mod sim;
#[doc(hidden)]
pub mod systems;
#[doc(hidden)]
pub mod trial;

mod analysis;
mod compat;
mod diagnostic;
mod runner;
mod time;

pub use adapter::{Adapter, Claim, Looker, Node, Session, Wanted};
pub use analysis::judge::Results;
pub use async_trait::async_trait;
pub use checkers::{Op, Ret, Validity, Value, node_state::NodeState};
#[doc(hidden)]
pub use compat::{agent, clean, cluster, machine, owner, store};
pub use scenario::Scenario;
pub use trial::helper::serve_if_asked;
pub use trial::{Options, put_on_trial};
pub use workloads::{Client, Outcome, Served};
#[doc(hidden)]
pub use {
    analysis::{guards, judge, objectives},
    runner::{clock, journal, logs, node_watch, progress, run, worker},
    scenario::plan,
    sim::bugs,
    trial::doctor,
};

/// The whole command line of Tribunal, with a system of your own on trial: `my-program run`.
///
/// All flags, test files, exit codes and reports are those of `tribunal`. Agents are this very
/// program, started again, so that `main` should do nothing else.
pub fn main(adapter: impl Adapter + 'static) -> std::process::ExitCode {
    systems::set_own(std::sync::Arc::new(adapter));
    cli::main()
}
