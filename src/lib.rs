//! A Jepsen-style black-box tester: concurrent clients, faults, a recorded history, a verdict.
//!
//! Start with [`Tribunal`]. It takes your own parts next to the built-in ones, and then runs the
//! whole command line ([`Tribunal::main`]) or one test ([`Tribunal::run`]).
//!
//! | Part | Traits | Example |
//! |---|---|---|
//! | System under test | [`Adapter`] and [`Client`]; [`System`] for settings and claims | `own-cluster`, `own-service` |
//! | Workload | [`Workload`] and [`Generator`] | `own-workload` |
//! | Sequential specification | [`Model`] | `own-workload` |
//! | Any other property | [`Checker`] | `own-workload` |
//! | Fault | [`Fault`] | `own-fault` |
//!
//! The crates that these traits mention are re-exported, so one dependency is enough.

// Some helpers serve only the slow tests.
#![cfg_attr(all(test, not(feature = "slow-tests")), allow(unused))]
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
mod bench;
mod builder;
mod campaign;
mod compare;
mod compat;
mod diagnostic;
mod explore;
mod expression;
mod fault;
mod file_kinds;
mod file_names;
mod idempotency;
mod installed;
mod isolation;
mod lab;
mod operations;
mod padding;
mod passwords;
mod pods;
mod portable;
mod reduce;
mod runner;
mod shards;
mod shell;
mod shrink;
mod sort;
mod task;
mod time;
mod user_system;
mod version;
mod warning;

pub use adapter::{Adapter, Claim, Looker, Node, Session, Wanted};
pub use analysis::judge::Results;
pub use async_trait::async_trait;
pub use builder::{Error, Tribunal};
pub use checkers::{
    self, Anomaly, Budget, Checker, History, Key, Model, Mop, Op, OpOutcome, Operation, ReadMode, Ret,
    Validity, Value, Verdict, node_state::NodeState,
};
#[doc(hidden)]
pub use compat::{agent, clean, cluster, machine, owner, run, store};
pub use compat::{functions::put_on_trial, scenario::Scenario};
pub use diagnostic::Diagnostic;
pub use fault::{Fault, FaultContext, FaultError, FaultOptions, Observation};
pub use hosts::Role;
pub use idempotency::idempotency_key;
pub use nemesis::{self, FaultKind, Span};
pub use scenario::{
    registry::RegistryError,
    system::{Data, Given, Profile, RunContext},
};
pub use trial::Options;
pub use trial::helper::serve_if_asked;
pub use user_system::System;
pub use workloads::{
    self, Asker, Client, Config, ConfigError, Generator, Outcome, Served, SharedWorkload, Workload,
    WorkloadSpec,
};
#[doc(hidden)]
pub use {
    analysis::{guards, judge, objectives},
    runner::{clock, journal, logs, node_watch, progress, worker},
    scenario::plan,
    sim::bugs,
    trial::doctor,
};
pub use {rand, serde_json, tokio};

/// The whole command line of Tribunal, with a system of your own on trial: `my-program run`.
///
/// All flags, test files, exit codes and reports are those of `tribunal`. Agents are this very
/// program, started again, so that `main` should do nothing else.
pub fn main(adapter: impl Adapter + 'static) -> std::process::ExitCode {
    let system = std::sync::Arc::new(systems::adapted::Adapted::new(std::sync::Arc::new(adapter)));
    // Unlike `Tribunal::system`, this accepts any name, including that of a built-in system.
    let tribunal = Tribunal::new().register(|registry| {
        registry.systems.replace(system.adapter.name(), "", system.clone());
        Ok(())
    });
    tribunal.main()
}
