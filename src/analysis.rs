//! Turns a recorded run into a verdict: checkers, guards and objectives. Start with [`judge`].

pub(crate) mod accesses;
pub(crate) mod anomalies;
pub(crate) mod coverage;
pub(crate) mod damage;
mod declared_guards;
mod digest;
pub(crate) mod durability;
pub(crate) mod errors;
pub(crate) mod expiry;
pub(crate) mod finding;
mod full_totals;
pub mod guards;
pub(crate) mod integrity;
pub mod judge;
pub mod objectives;
mod partial_reads;
pub(crate) mod program;
pub(crate) mod recovery;
pub(crate) mod restarts;
pub(crate) mod stream;
pub(crate) mod throughput;
mod triggers;
pub(crate) mod verdict;
pub(crate) mod ways;
