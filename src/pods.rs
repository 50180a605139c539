//! `--pods N`: runs the shards of a campaign in the pods of a Kubernetes Job.
//!
//! ```text
//! tester                                                      pod
//! dispatch ─ creates the Job of `manifest` ─────────────────▶ worker::hold
//!    └ link ─ kubectl exec ─ the order, inputs, heartbeats ─▶ worker::serve ─▶ tribunal run --shard K/N
//!           ◀─────────────── each run as it ends, heartbeats ─┘
//! ```
//! Both directions use the formats of `wire`. Each side gives up when the other goes silent.

pub(crate) mod dispatch;
pub(crate) mod inputs;
mod link;
pub(crate) mod manifest;
pub(crate) mod wire;
pub(crate) mod worker;

/// A pod's volume.
const HOME: &str = "/tribunal";
/// A pod has the tester's file `/a/b` at this path plus `/a/b`, so relative paths stay valid.
const INPUTS: &str = "/tribunal/inputs";
/// A pod's store.
const STORE: &str = "/tribunal/store";
