//! The store behind an `Adapter`, with a digest. The Rust guide adds this program to the crate, and shows parts of it.

mod library;

use anyhow::Context;
use library::{Error, call};
use serde_json::{Value as Json, from_value, json};
use std::{
    net::SocketAddr,
    process::{Command, ExitCode},
};
use tribunal::{
    Adapter, Claim, Client, Looker, Node, NodeState, Op, Outcome, Ret, Session, Tribunal, Wanted, async_trait,
};

fn main() -> ExitCode {
    Tribunal::new().adapter(Store).main()
}

struct Store;

#[async_trait]
impl Adapter for Store {
    fn name(&self) -> &str {
        "raft-store"
    }
    fn operations(&self) -> &[&str] {
        &["read", "write", "cas", "delete"]
    }
    fn ports(&self) -> &[&'static str] {
        &["peer", "main"]
    }
    fn command(&self, node: &Node) -> Option<Command> {
        let mut peers: Vec<_> = node.peers.iter().map(|peer| peer.address.to_string()).collect();
        peers.insert(node.id as usize - 1, node.port("peer").to_string());
        let mut command = Command::new(env!("CARGO_BIN_EXE_raft-store"));
        command.arg(node.id.to_string()).arg(&node.data).arg(node.port("main").to_string());
        // A snapshot after every 100 entries, so that short runs have some.
        command.args([&peers.join(","), "100", &std::env::var("BUG").unwrap_or("none".into())]);
        Some(command)
    }
    async fn ready(&self, node: &Node) -> Result<(), String> {
        Ok(call(node.port("main"), "GET /kv/ready", Json::Null).await.map(drop)?)
    }
    async fn leader_claim(&self, node: &Node) -> Option<Claim> {
        let status = call(node.port("main"), "GET /status", Json::Null).await.ok()?;
        let claim = Claim { rank: (status["term"].as_u64()?, 0), node: node.name.clone() };
        (status["leader"] == true).then_some(claim)
    }
    fn looker(&self, node: &Node) -> Option<Box<dyn Looker>> {
        Some(Box::new(Replica(node.clone())))
    }
    async fn connect(&self, session: &Session) -> Result<Box<dyn Client>, String> {
        Ok(Box::new(StoreClient(session.home.port("main"))))
    }
}

struct StoreClient(SocketAddr);

#[async_trait]
impl Client for StoreClient {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        let (request, body) = match op {
            Op::Read { key, .. } => (format!("GET /kv/{key}"), Json::Null),
            Op::Write { key, value } => (format!("PUT /kv/{key}"), json!({"value": value})),
            Op::Delete { key } => (format!("DELETE /kv/{key}"), Json::Null),
            Op::Cas { key, expected, new } => {
                (format!("POST /kv/{key}/swap"), json!({"expected": expected, "value": new}))
            }
            other => return Outcome::Fail(format!("no operation `{}`", other.f())),
        };
        match call(self.0, &request, body).await {
            Ok(body) => result(op, body).map_or_else(|error| Outcome::Info(error.to_string()), Outcome::ok),
            Err(Error::NotExecuted(why)) => Outcome::Fail(why),
            Err(Error::Unknown(why)) => Outcome::Info(why),
        }
    }
}

/// A response that lacks a field is an error, and not a value of nil.
fn result(op: &Op, body: Json) -> anyhow::Result<Ret> {
    let field = |name| body.get(name).cloned().with_context(|| format!("the response has no `{name}`"));
    Ok(match op {
        Op::Read { .. } => Ret::Value(from_value(field("value")?)?),
        Op::Cas { .. } => Ret::Swapped {
            swapped: from_value(field("changed")?)?,
            found: Some(from_value(field("found")?)?),
        },
        _ => Ret::Done,
    })
}

struct Replica(Node);

#[async_trait]
impl Looker for Replica {
    async fn look(&mut self, _: Wanted) -> Result<NodeState, String> {
        let status = call(self.0.port("main"), "GET /status", Json::Null).await?;
        let applied = status["applied"].as_u64().ok_or("no applied index")?;
        let digest = status["digest"].as_u64().ok_or("no digest")?;
        let (node, state) = (self.0.name.to_string(), digest.to_string());
        let (durable, commit, last) = (applied, applied, applied);
        Ok(NodeState { node, state, applied, durable, commit, last, ..NodeState::default() })
    }
}
