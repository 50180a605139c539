//! Demonstrations.

pub mod bugs;
pub(super) mod lies;
pub(super) mod paths;
pub(super) mod repairs;
pub(super) mod transactions;
pub(super) mod zoo;
