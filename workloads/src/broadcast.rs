//! The broadcast workload: what is told to one node reaches all.
//!
//! Operations: `add 0 v`, `read 0`. There is one set, and it only grows. Before the last reads the
//! nodes are left alone for a while, to tell each other. `g-set` is the same under another name: in
//! Maelstrom the two are asked by different messages.
//!
//! Judged by `set-full`.

use crate::{Generator, Workload, WorkloadSpec, set::Sets};
use std::time::Duration;

/// The broadcast workload.
pub const BROADCAST: Broadcast =
    Broadcast { name: "broadcast", doc: "messages sent to one node must reach all nodes (Maelstrom)" };
/// The same for nodes that call it a set.
pub const G_SET: Broadcast =
    Broadcast { name: "g-set", doc: "one eventually consistent grow-only set (Maelstrom)" };

/// One of the two.
#[derive(Debug)]
pub struct Broadcast {
    name: &'static str,
    doc: &'static str,
}

impl Workload for Broadcast {
    fn name(&self) -> &'static str {
        self.name
    }

    fn doc(&self) -> &'static str {
        self.doc
    }

    fn checkers(&self) -> &'static [&'static str] {
        &["set-full"]
    }

    fn operations(&self, spec: &WorkloadSpec) -> Vec<&'static str> {
        spec.mix.named(["read", "add"])
    }

    fn generator(&self, spec: &WorkloadSpec) -> Box<dyn Generator> {
        let spec = WorkloadSpec { keys: 1, ops_per_key: u32::MAX, ..spec.clone() };
        Box::new(Sets::new(&spec))
    }

    fn rest(&self) -> Duration {
        Duration::from_secs(10)
    }
}
