//! The end-to-end tests that are quick and need no root.

mod check;
mod cli;
mod common;
mod compat;
mod custom_faults;
mod declared;
mod embedded;
mod inputs;
mod library;
mod readme;
mod roles;
mod strange_services;
mod tidy;
