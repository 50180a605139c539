//! Executes a plan: drives the clients and the nemesis, and records the history. Start with [`run`].

mod client_threads;
pub mod clock;
pub(crate) mod crashes;
pub(crate) mod doubt;
mod excuses;
pub(crate) mod executed;
pub(crate) mod explanations;
mod fault_warnings;
pub(crate) mod hangs;
pub(crate) mod image;
pub mod journal;
pub(crate) mod log_times;
pub mod logs;
pub mod node_watch;
pub(crate) mod notes;
pub(crate) mod options;
mod pacer;
pub mod progress;
pub(crate) mod record;
pub(crate) mod resources;
pub(crate) mod responses;
pub(crate) mod restarts;
pub(crate) mod run;
pub(crate) mod service;
mod starts;
pub(crate) mod triggers;
pub mod worker;
