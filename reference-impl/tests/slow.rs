//! The long simulations and crash tests, which the stage `campaigns` of `.ci/run` runs.

mod common;
mod eventual;
mod killed;
mod members;
mod simulated;
