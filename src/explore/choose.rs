//! What a campaign tries next. Pure.
//!
//! The `scheduler` orders the live runs, which `probes`, `messages`, `life_cycle`, `swarm` and `patterns` describe.
//! `image_steps`, `image_order` and `injection` do the same for crash images and I/O errors.

mod goals;
pub(super) mod image_order;
pub(super) mod image_steps;
pub(super) mod injection;
mod life_cycle;
mod messages;
pub(super) mod patterns;
mod probes;
mod queue;
pub(super) mod rate;
pub(super) mod scheduler;
mod swarm;
pub(super) mod terrain;

pub(super) use goals::open_ledger;
