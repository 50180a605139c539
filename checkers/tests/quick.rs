//! The quick tests of the public API.

mod common;
mod corpus;
mod formats;
mod formats_transactions;
mod imports;
mod jsonl;
mod pairing;
mod simulator;
mod transactions;
