//! The matrix of defects. A row is a defect of one small store, and a column is a workload with a claim, a command
//! or a phase of `explore`. Each cell says what the verdict must be, and why if the defect may pass.

mod cell;
mod claims;
mod commands;
mod history;
mod process;
mod reuse;
mod starters;
mod store;

use crate::common;
