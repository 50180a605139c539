//! The tester's diagnostic log: on stderr, filtered by `RUST_LOG`, and off without it.

use std::env::{self, VarError};
use tracing_subscriber::EnvFilter;

/// A malformed filter is only a warning: the variable may be meant for the system under test.
pub(super) fn init() {
    let filter = match env::var(EnvFilter::DEFAULT_ENV) {
        Err(VarError::NotPresent) => return,
        Err(error) => Err(error.to_string()),
        Ok(filter) => EnvFilter::builder().parse(&filter).map_err(|error| format!("`{filter}`: {error}")),
    };
    match filter {
        // A program that embeds the tester may have installed its own subscriber.
        Ok(filter) => drop(
            tracing_subscriber::fmt()
                .with_env_filter(filter)
                .with_writer(std::io::stderr)
                .log_internal_errors(false)
                .try_init(),
        ),
        Err(why) => errln!("warning: RUST_LOG is not a valid filter, so the tester logs nothing: {why}"),
    }
}
