//! Campaigns that are split with `--shard K/N`, and merged again.
//!
//! ```text
//! each shard writes a `record` ─▶ `gather` reads the stores and copies their runs ─▶ `tally` ─▶ `junit`
//! ```

pub(crate) mod campaign;
pub(crate) mod gather;
pub(crate) mod junit;
pub(crate) mod record;
pub(crate) mod tally;
