//! A node's log on standard error, filtered by `RUST_LOG`.

use tracing_subscriber::{EnvFilter, filter::ParseError};

/// Installs the subscriber. A malformed filter is reported, and does not stop the node.
pub(crate) fn init() {
    let directives = std::env::var_os("RUST_LOG").unwrap_or_default();
    let (filter, error) = match filter(&directives.to_string_lossy()) {
        Ok(filter) => (filter, None),
        Err(error) => (EnvFilter::new("info"), Some(error)),
    };
    // Someone who embeds the node may have set up logging already; then theirs is used.
    let installed = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_timer(tracing_subscriber::fmt::time::uptime())
        .with_target(false)
        .with_ansi(false)
        .compact()
        .try_init();
    if let (Ok(()), Some(error)) = (installed, error) {
        tracing::warn!("RUST_LOG={directives:?} is malformed, so the level is info: {error}");
    }
}

/// Targets that are not named stay at `info`: nodes inherit a filter that was meant for the tester.
fn filter(directives: &str) -> Result<EnvFilter, ParseError> {
    EnvFilter::try_new(format!("info,{directives}"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_filter_overrides_the_default_level() {
        let parsed = |directives| super::filter(directives).unwrap().to_string();
        assert_eq!(parsed(""), "info");
        assert_eq!(parsed("warn"), "warn");
        assert_eq!(parsed("paxos_kv=debug"), "paxos_kv=debug,info");
        assert!(super::filter("paxos_kv=loud").is_err());
    }
}
