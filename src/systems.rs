//! The implementations of [`System`]: the bundled cluster, the built-in servers, Maelstrom nodes,
//! systems that a test file declares, and plain adapters.

pub(crate) mod adapted;
pub(crate) mod declared;
mod etcd;
pub(crate) mod maelstrom;
mod nats;
pub mod null;
pub(crate) mod paxos_kv;
mod postgres;
mod redis;
pub(crate) mod section;
pub(crate) mod shipped;
mod support;
mod zookeeper;

pub(crate) use crate::scenario::claims::EVENTUAL;
pub use crate::scenario::system_spec::{BUNDLED, Fsync, Interface, SystemSpec};
use crate::scenario::{registry::Registry, system::System};
pub(crate) use ::paxos_kv::{codec::sign, core::ClientKey};
pub use ::paxos_kv::{
    core::{Backoff, Lie, Protocol, Style},
    eventual::{Level, Repair, Stamps},
};
pub use paxos_kv::{FAILOVER, grpc as paxos_kv_grpc, http as paxos_kv_http};
use std::sync::Arc;

impl Registry {
    /// The systems that every program has.
    pub(crate) fn built_in_systems() -> Vec<Arc<dyn System>> {
        let named = |name: &str| {
            SystemSpec::read_section(serde_json::json!({"name": name}))
                .expect("built-in systems are well-formed")
        };
        let names = [BUNDLED].into_iter().chain(shipped::SYSTEMS.iter().map(|system| system.name));
        names.map(|name| named(name).definition()).collect()
    }
}
