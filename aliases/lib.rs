//! Re-exports a `tribunal-*` package under its old name.

pub use current::*;
