//! Nodes that speak Maelstrom's protocol by standard input and output, unchanged.
//!
//! ```text
//! client ─TCP─▶ tribunal line (one process a node) ─stdin─▶ the node ─stdout─▶ line ─TCP─▶ other lines, services, clients
//! ```
//! See `doc/protocol.md` of jepsen-io/maelstrom. Its network is ours: links between nodes are cut
//! and slowed as for any system. `docs/systems/maelstrom.md` describes what a node can expect.

mod client;
pub(crate) mod command;
mod faults;
pub(crate) mod hub;
pub(crate) mod line;
mod services;
pub(crate) mod settings;
pub(crate) mod test;
mod transport;
mod wire;

use super::shipped::{Reached, Shipped, Speaker};
use crate::adapter::readiness::NotReady;
use async_trait::async_trait;
use wire::{Connection, Frame};
use workloads::Client;

pub(super) use hub::address as services;

pub(crate) const MAELSTROM: Shipped = Shipped {
    name: "maelstrom",
    spec: r#"
doc: "any node that implements Maelstrom's protocol: `--bin './node'`"
settings:
  bin: ""
  latency: 0
  latency-dist: constant
  topology: grid
  availability: null
  max-txn-length: 4
  log-stderr: false
  log-net-send: false
  log-net-recv: false
start:
  - "{{ program }}"
  - line
  - "--name=n{{ node.id - 1 }}"
  - "--run={{ run }}"
  - "--listen={{ node.main }}"
  - "--nodes={% for n in nodes %}n{{ n.id - 1 }}={{ n.main }}{{ ',' if not loop.last }}{% endfor %}"
  - "--services={{ services }}"
  - "--"
  - "{{ settings.bin }}"
"#,
    speaker: Some(&Maelstrom),
};

#[derive(Debug)]
struct Maelstrom;

#[async_trait]
impl Speaker for Maelstrom {
    fn operations(&self) -> &'static [&'static str] {
        &["read", "write", "cas", "add", "txn", "generate", "echo", "send", "poll", "acquire", "release"]
    }

    fn is_for_learning(&self) -> bool {
        true
    }

    async fn ready(&self, at: &Reached<'_>) -> Result<(), NotReady> {
        let unreachable = |error| format!("it has not responded to `init` ({error})");
        let mut line = Connection::open(at.own("main")).await.map_err(unreachable)?;
        match line.reader.next().await {
            Some(Frame::Greeting { ready: true, .. }) => Ok(()),
            Some(_) => Err("it has not responded to `topology`".into()),
            None => Err("it has not responded to `init`".into()),
        }
    }

    async fn leads(&self, _: &Reached<'_>) -> Option<u64> {
        None
    }

    fn messages(&self, run: &str) -> Option<u64> {
        Some(hub::messages(run))
    }

    async fn connect(&self, at: &Reached<'_>) -> Result<Box<dyn Client>, String> {
        Ok(Box::new(client::MaelstromClient::connect(at).await.map_err(|error| error.to_string())?))
    }
}
