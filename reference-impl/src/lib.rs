//! A replicated key-value store over Multi-Paxos, or over Basic Paxos for each command.
//!
//! ```text
//!  client ── gRPC / HTTP ──→ server, http ── Event ──→ driver ── step(now, Input) → Effects ──→ core
//!                                                        ├──→ wal         synced before anything that relies on it is said
//!                                                        └──→ transport   one stream for each pair of nodes
//! ```
//! Reading order: [`core`] (what is decided, and how), [`wal`], [`driver`], [`transport`],
//! [`server`] and [`http`], [`node`]; then [`sim`], a cluster in virtual time, and [`bugs`],
//! planted on purpose.

// Some helpers serve only the slow tests.
#![cfg_attr(all(test, not(feature = "slow-tests")), allow(unused))]

// Clients may talk to any node; see `proto/paxos_kv.proto` for what may be asked. TLS is missing.
// Three nodes on one machine, and a client:
//
// $ for i in 1 2 3; do
//     peers=""; for j in 1 2 3; do [ $j = $i ] || peers="$peers --peer $j=127.0.0.1:700$j"; done
//     paxos-kv --id $i --data /tmp/paxos-$i --peer-listen 127.0.0.1:700$i --client-listen 127.0.0.1:600$i \
//              --http-listen 127.0.0.1:800$i $peers &
//   done
// $ curl -X PUT -d 1 localhost:8001/v1/kv/a
// {"result":{"done":true},"served":{"path":"1-rtt",…}}
// $ curl 'localhost:8002/v1/kv/a?mode=lease'
// {"result":{"value":"1"},"served":{"path":"lease-read","forwarded":true,…}}
// $ curl -H 'content-type: application/json' localhost:8003/v1/execute \
//        -d '{"client_id":1,"seq":1,"op":{"cas":{"key":"a","expected":"1","new":"2"}}}'
// {"result":{"found":"1","swapped":true},"served":{…}}
// $ curl localhost:8001/status

pub mod bugs;
pub mod clock;
pub mod codec;
pub mod core;
pub mod driver;
pub mod events;
pub mod eventual;
pub mod groups;
pub mod http;
pub mod kernel;
pub mod links;
mod logging;
pub mod metrics;
#[cfg(test)]
pub mod model;
pub mod node;
pub mod observe;
pub mod proto;
pub mod server;
pub mod sim;
pub mod transport;
pub mod wal;

/// The version of this library, which the binary of the old package name reports too.
#[doc(hidden)]
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
