//! etcd, over its JSON gateway: bytes are base64, numbers of 64 bits are texts, and what is false,
//! 0 or empty is left out.

mod watch;

use super::{
    etcd::watch::Watcher,
    shipped::{Reached, Shipped, Speaker},
    support::{
        http::{Http, Unanswered},
        versioned::{self, Held, Store, Versioned},
    },
};
use crate::adapter::readiness::NEEDS_CREDENTIALS;
use async_trait::async_trait;
use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value as Json, json};
use std::net::SocketAddr;
use tonic::codegen::http::Request;
use workloads::{Client, Outcome};

pub(super) const ETCD: Shipped = Shipped {
    name: "etcd",
    spec: r#"
doc: "etcd; with `settings: {serializable: true}` members answer reads by themselves"
settings: {serializable: false, snapshot-count: 100000}
ports: [peer, client]
start:
  - etcd
  - "--name={{ node.name }}"
  - "--data-dir={{ node.data }}/data"
  - "--initial-cluster-token={{ run }}"
  - "--initial-cluster-state=new"
  - "--listen-peer-urls=http://{{ node.peer }}"
  - "--initial-advertise-peer-urls=http://{{ node.peer }}"
  - "--listen-client-urls=http://{{ node.client }}"
  - "--advertise-client-urls=http://{{ node.client }}"
  - "--snapshot-count={{ settings['snapshot-count'] }}"
  - "--initial-cluster={% for n in nodes %}{{ n.name }}=http://{{ n.peer }}{{ ',' if not loop.last }}{% endfor %}"
  - "--logger=zap"
"#,
    speaker: Some(&Etcd),
};

#[derive(Debug)]
struct Etcd;

#[async_trait]
impl Speaker for Etcd {
    fn operations(&self) -> &'static [&'static str] {
        versioned::OPERATIONS
    }

    fn shows_replicas(&self) -> bool {
        true
    }

    fn usual_ports(&self) -> &'static [(&'static str, u16)] {
        &[("peer", 2380), ("client", 2379)]
    }

    async fn ready(&self, at: &Reached<'_>) -> Result<(), String> {
        // A linearizable read: there is a leader, and this member hears of it.
        let asked = Member::new(at).ask("kv/range", json!({"key": STANDARD.encode("ready")})).await;
        asked.map(|_| ()).map_err(|outcome| match outcome {
            Outcome::Fail(why) if why.contains("user name is empty") || why.contains("HTTPS server") => {
                format!("{NEEDS_CREDENTIALS}: {why}")
            }
            Outcome::Fail(why) | Outcome::Info(why) => why,
            Outcome::Ok(..) => String::new(),
        })
    }

    async fn leads(&self, at: &Reached<'_>) -> Option<u64> {
        let status = Member::new(at).ask("maintenance/status", json!({})).await.ok()?;
        (status["leader"] == status["header"]["member_id"]).then(|| number(&status["raftTerm"]) as u64)
    }

    async fn connect(&self, at: &Reached<'_>) -> Result<Box<dyn Client>, String> {
        let member = Member::new(at);
        let dialled = tokio::net::TcpStream::connect(member.address).await;
        dialled.map_err(|e| format!("cannot connect to {}: {e}", at.node.name))?;
        match at.workload() {
            "watch" => {
                let (own, peers) = (at.node.id, &at.node.peers);
                let next = peers.iter().find(|peer| peer.id > own).or(peers.first());
                let next = next.and_then(|peer| peer.ports.get("client").copied());
                let other = Member { address: next.unwrap_or(member.address), ..Member::new(at) };
                Ok(Box::new(Watcher::new(member, other)))
            }
            workload => Ok(Box::new(Versioned { store: member, workload })),
        }
    }
}

/// A member of the cluster.
pub(super) struct Member {
    pub(super) http: Http,
    address: SocketAddr,
    /// Whether it answers all reads by itself.
    serializable: bool,
}

impl Member {
    fn new(at: &Reached<'_>) -> Self {
        let serializable = at.setting("serializable").as_bool().unwrap_or(false);
        Member { http: Http::new(), address: at.own("client"), serializable }
    }

    pub(super) fn request(&self, method: &str, body: &Json) -> Result<Request<String>, Outcome> {
        let request = Request::post(format!("http://{}/v3/{method}", self.address)).body(body.to_string());
        request.map_err(|e| Outcome::Fail(e.to_string()))
    }

    pub(super) async fn ask(&self, method: &str, body: Json) -> Result<Json, Outcome> {
        let answer =
            self.http.ask(self.request(method, &body)?).await.map_err(|unanswered| match unanswered {
                Unanswered::Unsent(why) => Outcome::Fail(why),
                Unanswered::Unclear(why) => Outcome::Info(why),
            })?;
        let said = || format!("{} {}", answer.status.as_u16(), String::from_utf8_lossy(&answer.body));
        match answer.status.as_u16() {
            200 => serde_json::from_slice(&answer.body).map_err(|_| Outcome::Info(said())),
            // What it refuses before it proposes anything. "request timed out" (503) is unknown.
            400 => Err(Outcome::Fail(said())),
            // As well "database space exceeded", which may come after the write.
            429 if said().contains("too many requests") => Err(Outcome::Fail(said())),
            _ => Err(Outcome::Info(said())),
        }
    }
}

/// A number of 64 bits.
pub(super) fn number(json: &Json) -> i64 {
    json.as_str().and_then(|text| text.parse().ok()).unwrap_or(0)
}

#[async_trait]
impl Store for Member {
    async fn get(&mut self, keys: &[String], stale: bool) -> Result<Vec<Held>, Outcome> {
        let serializable = stale || self.serializable;
        let range = |key: &String| json!({"request_range": {"key": STANDARD.encode(key), "serializable": serializable}});
        let ranges: Vec<Json> = keys.iter().map(range).collect();
        let answer = self.ask("kv/txn", json!({"success": ranges})).await?;
        let held = |at: usize| {
            let found = &answer["responses"][at]["response_range"]["kvs"][0];
            let Some(value) = found["value"].as_str() else { return Ok(Held::default()) };
            let text = STANDARD.decode(value).ok().and_then(|bytes| String::from_utf8(bytes).ok());
            let text = text.ok_or_else(|| Outcome::Info(format!("{value} was never written")))?;
            Ok(Held { text: Some(text), version: number(&found["mod_revision"]) })
        };
        (0..keys.len()).map(held).collect()
    }

    async fn commit(
        &mut self,
        read: &[(String, Held)],
        writes: &[(String, String)],
    ) -> Result<bool, Outcome> {
        let unchanged = |(key, held): &(String, Held)| {
            // That of an absent key is 0.
            let version = held.text.as_ref().map_or(0, |_| held.version);
            json!({"key": STANDARD.encode(key), "target": "MOD", "mod_revision": version.to_string()})
        };
        let put = |(key, text): &(String, String)| json!({"request_put": {"key": STANDARD.encode(key), "value": STANDARD.encode(text)}});
        let compare: Vec<Json> = read.iter().map(unchanged).collect();
        let success: Vec<Json> = writes.iter().map(put).collect();
        let answer = self.ask("kv/txn", json!({"compare": compare, "success": success})).await?;
        Ok(answer["succeeded"] == true)
    }

    fn settles(&self, _keys: usize) -> bool {
        // Or is not asked to.
        true
    }
}
