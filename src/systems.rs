//! The implementations of `Definition`: the bundled cluster, the built-in servers, Maelstrom nodes,
//! systems that a test file declares, and plain adapters.

pub(crate) mod adapted;
pub(crate) mod declared;
mod etcd;
pub(crate) mod maelstrom;
mod mysql;
mod nats;
pub mod null;
pub(crate) mod paxos_kv;
mod postgres;
mod redis;
pub(crate) mod section;
pub(crate) mod shipped;
pub(crate) mod sql;
pub(crate) mod support;
mod zookeeper;

#[doc(hidden)]
pub use crate::compat::sections::SystemSpec;
pub(crate) use crate::scenario::claims::EVENTUAL;
pub use crate::scenario::system_section::BUNDLED;
pub(crate) use ::paxos_kv::{codec::sign, core::ClientKey};
pub use ::paxos_kv::{
    core::{Backoff, Lie, Protocol, Style},
    eventual::{Level, Repair, Stamps},
};
pub(crate) use paxos_kv::Bundled;
pub use paxos_kv::{FAILOVER, Fsync, Interface, grpc as paxos_kv_grpc, http as paxos_kv_http};
