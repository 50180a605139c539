//! paxos-kv, the bundled cluster.

pub mod grpc;
pub mod http;
mod look;
pub(crate) mod signed;
pub(crate) mod words;
