//! etcd, over its JSON gateway: bytes are base64, numbers of 64 bits are texts, and what is false,
//! 0 or empty is left out.

mod auth;
mod maintenance;
mod members;
mod quota;
mod watch;

use super::{
    etcd::watch::Watcher,
    shipped::{MemberChanger, Reached, Shipped, Speaker, StateHasher},
    support::{
        access::Access,
        http::{Http, Unanswered},
        space::Space,
        versioned::{self, Held, Store, Versioned},
    },
};
use crate::adapter::{
    Node,
    life_cycle::{Action, LifeCycle},
    readiness::{NotReady, Obstacle},
};
use async_trait::async_trait;
use base64::{Engine, engine::general_purpose::STANDARD};
use http::Request;
use nemesis::{FaultKind, NodeName};
use serde_json::{Value as Json, json};
use std::sync::Arc;
use workloads::{Client, Outcome};

pub(super) const ETCD: Shipped = Shipped {
    name: "etcd",
    spec: r#"
doc: "etcd; with `settings: {serializable: true}` members serve reads locally"
settings: {serializable: false, snapshot-count: 100000}
ports: [peer, client]
start:
  - etcd
  - "--name={{ node.name }}"
  - "--data-dir={{ node.data }}/data"
  - "--initial-cluster-token={{ run }}"
  - "--initial-cluster-state=new"
  - "--listen-peer-urls=http{{ 's' if settings.tls }}://{{ node.peer }}"
  - "--initial-advertise-peer-urls=http{{ 's' if settings.tls }}://{{ node.peer }}"
  - "--listen-client-urls=http{{ 's' if settings.tls }}://{{ node.client }}"
  - "--advertise-client-urls=http{{ 's' if settings.tls }}://{{ node.client }}"
  - "--snapshot-count={{ settings['snapshot-count'] }}"
  - "--initial-cluster={% for n in nodes %}{{ n.name }}=http{{ 's' if settings.tls }}://{{ n.peer }}{{ ',' if not loop.last }}{% endfor %}"
  - "--logger=zap"
  - "{{ ['--cert-file', node.data ~ '/tls/cert.pem', '--key-file', node.data ~ '/tls/key.pem'] if settings.tls else [] }}"
  - "{{ ['--peer-cert-file', node.data ~ '/tls/cert.pem', '--peer-key-file', node.data ~ '/tls/key.pem'] if settings.tls else [] }}"
  - "{{ ['--peer-trusted-ca-file', node.data ~ '/tls/ca.pem'] if settings.tls else [] }}"
  - "{{ ['--trusted-ca-file', node.data ~ '/tls/ca.pem'] if settings['tls-cert'] else [] }}"
  - "{{ ['--bcrypt-cost=4'] if settings.password else [] }}"
"#,
    speaker: Some(&Etcd),
};

#[derive(Debug)]
struct Etcd;

#[async_trait]
impl MemberChanger for Etcd {
    fn removal_noise(&self) -> Option<&'static str> {
        // It panics on a request in the second between its own removal and its exit. The kill that follows a removal can
        // cut that line short, and the next start then continues it.
        Some(r#"^panic: (failed to find local ID in cluster members|\{"level":|$)"#)
    }

    fn join_flags(&self, at: &Reached<'_>, members: &[NodeName]) -> Vec<String> {
        let peers = at.node.peers.iter().filter(|peer| members.contains(&peer.name));
        let all = peers.map(|peer| (&peer.name, peer.ports["peer"])).chain([(&at.node.name, at.own("peer"))]);
        let all: Vec<String> =
            all.map(|(name, address)| format!("{name}={}://{address}", at.access.scheme())).collect();
        vec!["--initial-cluster-state=existing".to_owned(), format!("--initial-cluster={}", all.join(","))]
    }

    async fn set_member(&self, via: &Reached<'_>, node: &Node, member: bool) -> Result<(), String> {
        Member::new(via)?.set_member(node, member).await
    }
}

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

    fn supports_access(&self) -> bool {
        true
    }

    fn environment(&self, _: &Access) -> Vec<(&'static str, Option<String>)> {
        // Otherwise it refuses to change members until 5 s after any disconnection, and so under faults.
        vec![("ETCD_STRICT_RECONFIG_CHECK", Some("false".to_owned()))]
    }

    fn membership(&self) -> Option<&dyn MemberChanger> {
        Some(self)
    }

    fn life_cycle(&self) -> LifeCycle {
        LifeCycle {
            actions: &[Action::Compact, Action::Defragment, Action::TransferLeader],
            variations: [("snapshot-count".to_owned(), vec![100.into(), 10.into()])].into(),
            preload: 500,
            further_faults: vec![FaultKind::RemoveMember, FaultKind::SlowDisk],
            ..LifeCycle::default()
        }
    }

    async fn act(&self, action: Action, at: &Reached<'_>) -> Result<(), String> {
        maintenance::act(action, at).await
    }

    fn hashes(&self) -> Option<&dyn StateHasher> {
        Some(self)
    }

    async fn ready(&self, at: &Reached<'_>) -> Result<(), NotReady> {
        let own = Member::new(at)?.cluster_id().await?;
        if let Some(first) = at.access.running.first().filter(|_| at.node.id > 1)
            && (Member { address: first.clone(), ..Member::new(at)? }).cluster_id().await? != own
        {
            return Err(Obstacle::Misconfigured.because(format!("it is not in the same cluster as {first}")));
        }
        Ok(())
    }

    async fn space(&self, at: &Reached<'_>) -> Result<Option<Space>, String> {
        Member::new(at)?.space().await
    }

    async fn leads(&self, at: &Reached<'_>) -> Option<u64> {
        let status = Member::new(at).ok()?.ask("maintenance/status", json!({})).await.ok()?;
        (status["leader"] == status["header"]["member_id"]).then(|| number(&status["raftTerm"]) as u64)
    }

    async fn connect(&self, at: &Reached<'_>) -> Result<Box<dyn Client>, String> {
        let member = Member::new(at)?;
        let dialled = tokio::net::TcpStream::connect(&member.address).await;
        dialled.map_err(|e| format!("cannot connect to {}: {e}", at.node.name))?;
        match at.workload() {
            "watch" => {
                let next = at.addresses("client").into_iter().nth(1);
                let other = Member { address: next.unwrap_or(member.address.clone()), ..Member::new(at)? };
                Ok(Box::new(Watcher::new(member, other)))
            }
            workload => Ok(Box::new(Versioned { store: member, workload })),
        }
    }
}

/// A member of the cluster.
pub(super) struct Member {
    pub(super) http: Http,
    address: String,
    access: Arc<Access>,
    /// Whether the tester started it with the built-in command, and so creates its accounts.
    managed: bool,
    /// Whether it answers all reads by itself.
    serializable: bool,
}

impl Member {
    fn new(at: &Reached<'_>) -> Result<Self, String> {
        Ok(Member {
            http: Http::new(at.access.tls.as_deref())?,
            address: at.address("client"),
            access: at.access.clone(),
            // A compose service has a host name, and a command of its own.
            managed: at.access.managed && at.node.host.is_none(),
            serializable: at.setting("serializable").as_bool().unwrap_or(false),
        })
    }

    /// A workload's key as the gateway takes it.
    fn key(&self, key: &str) -> String {
        STANDARD.encode(format!("{}{key}", self.access.key_prefix))
    }

    async fn cluster_id(&self) -> Result<Json, NotReady> {
        // A linearizable read: there is a leader, and this member hears of it.
        match self.ask("kv/range", json!({"key": self.key("ready")})).await.map_err(reason) {
            Ok(response) => Ok(response["header"]["cluster_id"].clone()),
            Err(why) if why.contains("HTTPS server") => {
                Err(Obstacle::TlsFailed.because(format!("set `tls: true`: {why}")))
            }
            Err(why) if auth::is_rejection(&why) => Err(self.access.rejected(&why)),
            Err(why) => Err(self.access.diagnose(&self.address, why.into()).await),
        }
    }

    fn request(&self, method: &str, body: &Json, token: Option<String>) -> Result<Request<String>, Outcome> {
        let mut request = Request::post(format!("{}://{}/v3/{method}", self.access.scheme(), self.address));
        if let Some(token) = token {
            request = request.header("authorization", token);
        }
        request.body(body.to_string()).map_err(|e| Outcome::Fail(e.to_string()))
    }

    pub(super) async fn ask(&self, method: &str, body: Json) -> Result<Json, Outcome> {
        self.send(method, body, self.token().await?).await
    }

    async fn send(&self, method: &str, body: Json, token: Option<String>) -> Result<Json, Outcome> {
        let answer =
            self.http.ask(self.request(method, &body, token)?).await.map_err(
                |unanswered| match unanswered {
                    Unanswered::Unsent(why) => Outcome::Fail(why),
                    Unanswered::Unclear(why) => Outcome::Info(why),
                },
            )?;
        let said = || format!("{} {}", answer.status.as_u16(), String::from_utf8_lossy(&answer.body));
        if answer.status == 401 || answer.status != 200 && said().contains("revision of auth store is old") {
            // The token has expired, or the member has restarted: the next request logs in again.
            self.access.tokens.lock().remove(&self.address);
        }
        match answer.status.as_u16() {
            200 => serde_json::from_slice(&answer.body)
                .map_err(|_| Outcome::Info(crate::adapter::exchange::uninterpretable(said()))),
            // What it refuses before it proposes anything. "request timed out" (503) is unknown.
            400 | 401 => Err(Outcome::Fail(said())),
            // As well "database space exceeded", which may come after the write.
            429 if said().contains("too many requests") => Err(Outcome::Fail(said())),
            _ => Err(Outcome::Info(said())),
        }
    }
}

fn reason(outcome: Outcome) -> String {
    match outcome {
        Outcome::Fail(why) | Outcome::Info(why) => why,
        Outcome::Ok(..) => String::new(),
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
        let range =
            |key: &String| json!({"request_range": {"key": self.key(key), "serializable": serializable}});
        let ranges: Vec<Json> = keys.iter().map(range).collect();
        let answer = self.ask("kv/txn", json!({"success": ranges})).await?;
        let held = |at: usize| {
            let found = &answer["responses"][at]["response_range"]["kvs"][0];
            let Some(value) = found["value"].as_str() else { return Ok(Held::default()) };
            let text = STANDARD.decode(value).ok().and_then(|bytes| String::from_utf8(bytes).ok());
            let text = text.ok_or_else(|| {
                Outcome::Info(crate::adapter::exchange::uninterpretable(format!("{value} was never written")))
            })?;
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
            json!({"key": self.key(key), "target": "MOD", "mod_revision": version.to_string()})
        };
        let put = |(key, text): &(String, String)| json!({"request_put": {"key": self.key(key), "value": STANDARD.encode(text)}});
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

#[cfg(test)]
mod tests {
    use super::{super::support::mock::Mock, *};

    #[tokio::test]
    async fn a_write_is_not_repeated_after_a_lost_response_or_an_expired_token() {
        for expired in [false, true] {
            let server = Mock::start(move |request, _| match request.contains("authenticate") {
                true => Some("HTTP/1.1 200 X\r\nContent-Length: 13\r\n\r\n{\"token\":\"t\"}".into()),
                false => expired.then(|| "HTTP/1.1 401 X\r\nContent-Length: 0\r\n\r\n".into()),
            })
            .await;
            let access = &Arc::new(Access { password: Some("p".to_owned()), ..Access::default() });
            let at = Reached {
                node: &server.node(),
                session: None,
                settings: &Default::default(),
                access,
                database: None,
            };
            let write = checkers::Op::Write { key: 1.into(), value: 1.into() };
            let outcome = Etcd.connect(&at).await.unwrap().invoke(&write).await;
            assert!(
                matches!((&outcome, expired), (Outcome::Fail(_), true) | (Outcome::Info(_), false)),
                "{outcome:?}"
            );
            assert_eq!(server.counts("kv/txn").iter().sum::<usize>(), 1);
            assert_eq!(access.tokens.lock().is_empty(), expired);
        }
    }
}
