//! The systems that ship with the program: how their nodes start, as a test file would declare it,
//! and a client where HTTP does not do.

use super::{
    etcd::ETCD,
    maelstrom::MAELSTROM,
    mysql::MYSQL,
    nats::NATS,
    postgres::POSTGRES,
    redis::REDIS,
    sql::{Database, Dialect},
    support::{access::Access, space::Space},
    zookeeper::ZOOKEEPER,
};
use crate::adapter::readiness::NotReady;
use crate::adapter::{
    Node, Session,
    life_cycle::{Action, LifeCycle, ReplicaState},
};
use async_trait::async_trait;
use nemesis::NodeName;
use serde_json::Value as Json;
use std::{collections::BTreeMap, net::SocketAddr, sync::Arc};
use workloads::Client;

/// All of them. A new one is a file, and a line here.
pub(crate) const SYSTEMS: &[Shipped] = &[ETCD, REDIS, POSTGRES, MYSQL, NATS, ZOOKEEPER, MAELSTROM];

/// One of them.
#[derive(Debug)]
pub(crate) struct Shipped {
    /// Its name.
    pub(crate) name: &'static str,
    /// The section `system` of a test file, without the name.
    pub(crate) spec: &'static str,
    /// What speaks to its nodes, if not the requests that `spec` declares.
    pub(crate) speaker: Option<&'static dyn Speaker>,
}

impl Shipped {
    /// The system of this name.
    pub(crate) fn find(name: &str) -> Option<&'static Shipped> {
        SYSTEMS.iter().find(|system| system.name == name)
    }
}

/// Speaks the protocol of a system.
#[async_trait]
pub(crate) trait Speaker: std::fmt::Debug + Send + Sync {
    /// The operations that it speaks.
    fn operations(&self) -> &'static [&'static str];

    /// Its dialect, if it speaks SQL.
    fn dialect(&self) -> Option<Dialect> {
        None
    }

    /// The numbers that its ports usually have, by name.
    fn usual_ports(&self) -> &'static [(&'static str, u16)] {
        &[]
    }

    /// Whether it supports logins, TLS and servers that already run.
    fn supports_access(&self) -> bool {
        false
    }

    /// The environment of the servers that the tester starts. Secrets go here, not into arguments.
    fn environment(&self, _access: &Access) -> Vec<(&'static str, Option<String>)> {
        vec![]
    }

    /// A warning if, with these settings, the system does not promise what it is checked for.
    fn disclaimer(&self, _settings: &BTreeMap<String, Json>) -> Option<&'static str> {
        None
    }

    /// Whether a read in the mode `stale` shows what the node at hand holds.
    fn shows_replicas(&self) -> bool {
        false
    }

    /// Whether its nodes are written to learn from. A run then asks little and breaks nothing,
    /// unless it is told to.
    fn is_for_learning(&self) -> bool {
        false
    }

    /// Whether a node can serve clients, and if not, why.
    async fn ready(&self, at: &Reached<'_>) -> Result<(), NotReady>;

    /// The limit that the run's data shares with all other data of a node, if it has one.
    async fn space(&self, _at: &Reached<'_>) -> Result<Option<Space>, String> {
        Ok(None)
    }

    /// The term of a node that claims to lead.
    async fn leads(&self, at: &Reached<'_>) -> Option<u64>;

    /// Whether its replicas never replace their primary by themselves.
    fn lacks_failover(&self) -> bool {
        false
    }

    /// How a node is told to lead, if it can be.
    fn promotion(&self) -> Option<&dyn Promoter> {
        None
    }

    /// How members are removed and added, if they can be.
    fn membership(&self) -> Option<&dyn MemberChanger> {
        None
    }

    fn life_cycle(&self) -> LifeCycle {
        LifeCycle::default()
    }

    /// Carries out one of its actions, at the leader if only that can.
    async fn act(&self, action: Action, _at: &Reached<'_>) -> Result<(), String> {
        Err(action.unsupported())
    }

    /// The settings that have no default. Each comes with the environment variable that passes it to a node, and the text
    /// before its value there.
    fn optional_settings(&self) -> &'static [(&'static str, &'static str, &'static str)] {
        &[]
    }

    /// How replicas are compared, if they can be.
    fn hashes(&self) -> Option<&dyn StateHasher> {
        None
    }

    /// How many messages the nodes of a run have sent each other so far, where that is counted.
    fn messages(&self, _run: &str) -> Option<u64> {
        None
    }

    /// Connects a client. An error means that nothing was sent.
    async fn connect(&self, at: &Reached<'_>) -> Result<Box<dyn Client>, String>;
}

/// The part of a protocol that makes a node the leader.
#[async_trait]
pub(crate) trait Promoter: Sync {
    async fn promote(&self, at: &Reached<'_>) -> Result<(), String>;
}

/// See [`AgreementProbe`](crate::adapter::life_cycle::AgreementProbe).
#[async_trait]
pub(crate) trait StateHasher: Sync {
    async fn state(&self, at: &Reached<'_>) -> Result<ReplicaState, String>;

    async fn earlier_state(&self, at: &Reached<'_>, current: &Json, wanted: &Json) -> Option<ReplicaState>;
}

/// The part of a protocol that removes and adds members.
#[async_trait]
pub(crate) trait MemberChanger: Sync {
    /// The pattern of a log line that a node may write when it is removed, and that is no finding.
    fn removal_noise(&self) -> Option<&'static str>;

    /// What is added to the command of a node that joins a running cluster, as one of `members`.
    fn join_flags(&self, at: &Reached<'_>, members: &[NodeName]) -> Vec<String>;

    /// See [`Membership::set_member`](crate::adapter::Membership::set_member).
    async fn set_member(&self, via: &Reached<'_>, node: &Node, member: bool) -> Result<(), String>;
}

/// A node, as a speaker reaches it.
pub(crate) struct Reached<'a> {
    pub(crate) node: &'a Node,
    /// For whom; none while a node is only asked how it is.
    pub(crate) session: Option<&'a Session>,
    pub(crate) settings: &'a BTreeMap<String, Json>,
    pub(crate) access: &'a Arc<Access>,
    /// What the clients of a SQL system share.
    pub(crate) database: Option<&'a Arc<Database>>,
}

impl Reached<'_> {
    pub(crate) fn database(&self) -> Result<&Arc<Database>, String> {
        self.database.ok_or_else(|| "the system has no SQL dialect".to_owned())
    }

    /// One of the node's addresses.
    pub(crate) fn own(&self, port: &str) -> SocketAddr {
        self.node.port(port)
    }

    /// `HOST:PORT` of the node, which may be a server that already runs.
    pub(crate) fn address(&self, port: &str) -> String {
        let running = self.access.running.get(self.node.id as usize - 1);
        running.cloned().unwrap_or_else(|| self.own(port).to_string())
    }

    /// `HOST:PORT` of every node, in a ring that begins with this one.
    pub(crate) fn addresses(&self, port: &str) -> Vec<String> {
        let peers =
            self.node.peers.iter().filter_map(|peer| Some((peer.id, peer.ports.get(port)?.to_string())));
        let mut all: BTreeMap<u32, String> = peers.chain((1..).zip(self.access.running.clone())).collect();
        all.insert(self.node.id, self.address(port));
        all.split_off(&self.node.id).into_values().chain(all.into_values()).collect()
    }

    /// Whether the servers ran before the test, and may hold the user's data.
    pub(crate) fn is_external(&self) -> bool {
        !self.access.running.is_empty()
    }

    /// How many nodes there are.
    pub(crate) fn nodes(&self) -> u64 {
        self.node.peers.len() as u64 + 1
    }

    /// One of the settings; null if there is none of this name.
    pub(crate) fn setting(&self, name: &str) -> &Json {
        self.settings.get(name).unwrap_or(&Json::Null)
    }

    /// The workload's name.
    pub(crate) fn workload(&self) -> &'static str {
        self.session.map_or("register", |session| session.workload)
    }
}
