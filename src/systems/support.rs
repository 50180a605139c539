//! Code that the clients of several systems share.

pub(crate) mod http;
pub(crate) mod versioned;
