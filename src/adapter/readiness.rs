//! The readiness errors that no retry can fix.

/// The server wants a login, and none is configured.
pub(crate) const NEEDS_CREDENTIALS: &str = "the server requires a password";
/// The server refuses the configured login.
pub(crate) const LOGIN_REJECTED: &str = "the server rejected the login";
/// A certificate is not trusted, or only one side uses TLS.
pub(crate) const TLS_FAILED: &str = "TLS negotiation failed";
/// The servers do not match the test's configuration in another way.
pub(crate) const MISCONFIGURED: &str = "the system cannot be tested as configured";

/// Whether no retry can fix a readiness error.
pub(crate) fn is_permanent(why: &str) -> bool {
    [NEEDS_CREDENTIALS, LOGIN_REJECTED, TLS_FAILED, MISCONFIGURED].iter().any(|part| why.contains(part))
}
