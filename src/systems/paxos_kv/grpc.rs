//! The bundled cluster over gRPC: the adapter to read first, and to copy.
//!
//! ```text
//! tribunal node --id 1 --peer-listen … --client-listen … --peer 2=… --data …      (one process a node)
//! client ── Execute(Command { client_id, seq, op }) ──▶ any node ──▶ Reply { result, served }
//! ```
//! It knows the cluster by its published protocol only; `paxos_kv_words` has the operations. What
//! an adapter must get right is the classification of errors: see `ask`.

use super::{
    look::PaxosKvLooker,
    signed::SigningClient,
    words::{OPERATIONS, Terms, answer, encode},
};
use crate::{
    adapter::{
        Adapter, Claim, Looker, Membership, Node, Session,
        attempts::{Attempt, Attempts, PAUSE},
    },
    systems::{Lie, Protocol, support::root_cause},
};
use async_trait::async_trait;
use checkers::Op;
use paxos_kv::proto::{
    connect,
    v1::{self as pb, kv_client::KvClient},
};
use sorted::Map;
use std::{
    path::PathBuf,
    process::Command,
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};
use tonic::transport::{Channel, Endpoint};
use workloads::{Client, Outcome};

/// How the nodes of the bundled cluster are started.
#[derive(Clone, Debug)]
pub struct PaxosKv {
    /// The program; `node` is its first argument. Defaults to this very program.
    pub program: PathBuf,
    /// Further arguments for every node: `--protocol`, `--bug`, `--fsync`, …
    pub arguments: Vec<String>,
    /// The run's id, which permits planted bugs.
    pub run: String,
    /// How the nodes agree: that decides how clients ask.
    pub protocol: Protocol,
    /// Nodes that are told to lie.
    pub lies: Map<String, Lie>,
    /// So many of the nodes vote; those behind them are learners.
    pub voters: u32,
    /// What clients say with each command.
    pub terms: Terms,
    /// Why some requests are refused that others would serve, if so.
    pub refuses: Option<&'static str>,
    /// Nodes have one log, which can be looked at.
    pub one_log: bool,
    names: Map<u32, nemesis::NodeName>,
    /// The newest configuration of members that any node has shown.
    pub(super) configuration: Arc<AtomicU64>,
}

impl PaxosKv {
    /// An adapter for nodes with these names, numbered from 1.
    pub fn new(program: PathBuf, arguments: Vec<String>, run: String, names: &[nemesis::NodeName]) -> Self {
        let (protocol, lies, voters) = (Protocol::default(), Map::new(), names.len() as u32);
        let names = (1..).zip(names.iter().cloned()).collect();
        PaxosKv {
            program,
            arguments,
            run,
            protocol,
            lies,
            voters,
            terms: Terms::default(),
            refuses: None,
            one_log: true,
            names,
            configuration: Arc::default(),
        }
    }

    /// The command that starts a node, common to both faces of the cluster.
    pub(crate) fn node_command(&self, node: &Node) -> Command {
        let mut command = Command::new(&self.program);
        command.arg("node").args(["--id", &node.id.to_string(), "--cluster-id", &self.run]);
        command.arg("--data").arg(&node.data).arg("--watch-stdin");
        for (flag, port) in
            [("--peer-listen", "peer"), ("--client-listen", "client"), ("--http-listen", "http")]
        {
            command.args([flag, &node.port(port).to_string()]);
        }
        if node.id > self.voters {
            command.arg("--join");
        }
        for peer in node.peers.iter().filter(|peer| peer.id <= self.voters) {
            command.args(["--peer", &format!("{}={}", peer.id, peer.address)]);
        }
        if let Some(lie) = self.lies.get(&*node.name) {
            command.args(["--lie", lie.name()]);
        }
        command.args(&self.arguments).env("TRIBUNAL_RUN", &self.run);
        command
    }

    /// What a node says of itself.
    pub async fn status(&self, node: &Node) -> Result<pb::StatusReply, String> {
        let channel = dial(node, Duration::from_millis(300)).await?;
        let reply = KvClient::new(channel).status(pb::StatusRequest {}).await;
        reply.map(tonic::Response::into_inner).map_err(|e| e.message().to_owned())
    }

    /// How many messages of each kind a node has sent to others since it started.
    pub async fn sent(&self, node: &Node) -> Result<Map<String, u64>, String> {
        let status = self.status(node).await?;
        Ok(status.sent.into_iter().map(|sent| (sent.kind, sent.count)).collect())
    }
}

pub(crate) async fn dial(node: &Node, timeout: Duration) -> Result<Channel, String> {
    let address = format!("http://{}", node.port("client"));
    let endpoint = Endpoint::from_shared(address).map_err(|e| e.to_string())?;
    let endpoint = endpoint.connect_timeout(timeout).tcp_nodelay(true);
    connect(endpoint).await.map_err(|e| format!("cannot connect to {}: {}", node.name, root_cause(&e)))
}

#[async_trait]
impl Adapter for PaxosKv {
    fn name(&self) -> &str {
        "paxos-kv-grpc"
    }

    fn operations(&self) -> &[&str] {
        OPERATIONS
    }

    fn refuses_by_design(&self) -> Option<&str> {
        self.refuses
    }

    fn ports(&self) -> &[&'static str] {
        &["peer", "client", "http"]
    }

    fn command(&self, node: &Node) -> Option<Command> {
        Some(self.node_command(node))
    }

    async fn ready(&self, node: &Node) -> Result<(), String> {
        let status = self.status(node).await?;
        // A learner hears of no leader.
        let learns = node.id > self.voters && status.role == "learner";
        if !learns && !["proposer", "replica"].contains(&&*status.role) && status.leader == 0 {
            return Err(format!("{} knows of no leader yet", node.name));
        }
        Ok(())
    }

    async fn leader_claim(&self, node: &Node) -> Option<Claim> {
        let status = self.status(node).await.ok()?;
        let ballot = status.leading.filter(|_| status.role == "leader")?;
        Some(Claim {
            rank: (ballot.round, u64::from(ballot.node)),
            node: self.names.get(&status.node)?.clone(),
        })
    }

    fn membership(&self) -> Option<&dyn Membership> {
        (self.protocol.changes_members() && self.one_log).then_some(self)
    }

    fn looker(&self, node: &Node) -> Option<Box<dyn Looker>> {
        // What a liar says of itself is no evidence.
        let nothing = self.lies.contains_key(&*node.name) || !self.one_log;
        (!nothing).then(|| Box::new(PaxosKvLooker::new(node.clone())) as Box<dyn Looker>)
    }

    async fn connect(&self, session: &Session) -> Result<Box<dyn Client>, String> {
        if !self.protocol.trusts() {
            return Ok(Box::new(SigningClient::new(session)));
        }
        let channel = dial(&session.home, session.op_timeout).await?;
        Ok(Box::new(PaxosKvClient {
            session: session.clone(),
            channels: vec![Some(KvClient::new(channel))],
            at: 0,
            seq: 0,
            terms: self.terms,
            seen: None,
        }))
    }
}

/// A client of one process. Retries, if the session allows them, repeat the command's
/// `(client_id, seq)`.
struct PaxosKvClient {
    session: Session,
    /// Connections to home and, opened when needed, to the others.
    channels: Vec<Option<KvClient<Channel>>>,
    at: usize,
    seq: u64,
    terms: Terms,
    /// The newest that any node has shown to this client.
    seen: Option<pb::Stamp>,
}

#[async_trait]
impl Client for PaxosKvClient {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        let Some(command) = encode(op, self.session.workload) else {
            return Outcome::Fail(format!("paxos-kv has no operation `{}`", op.f()));
        };
        // 0: no session.
        self.seq += u64::from(self.session.sessions);
        if self.terms.roaming {
            self.turn();
        }
        let command = pb::Command {
            client_id: client_id(&self.session),
            seq: self.seq,
            op: Some(command),
            deadline_ms: self.session.op_timeout.as_millis() as u32,
            level: self.terms.level(op),
            style: self.terms.style,
            seen: self.seen,
            ..pb::Command::default()
        };
        let mut attempts = Attempts::default();
        for attempt in 0..=self.session.retries {
            if attempt > 0 {
                self.turn();
                tokio::time::sleep(PAUSE).await;
            }
            if let Some(outcome) = attempts.note(self.attempt(op, command.clone()).await) {
                return outcome;
            }
        }
        attempts.outcome()
    }
}

impl PaxosKvClient {
    async fn attempt(&mut self, op: &Op, command: pb::Command) -> Attempt {
        let node = if self.at == 0 { &self.session.home } else { &self.session.others[self.at - 1] };
        match ask(node, &mut self.channels[self.at], self.session.attempt_timeout, command).await {
            Ok(reply) => {
                self.terms.see(&mut self.seen, &reply);
                answer(op, reply)
            }
            Err(attempt) => attempt,
        }
    }

    /// To the next node, for a client that may fail over.
    fn turn(&mut self) {
        self.at = (self.at + 1) % (1 + self.session.others.len());
        self.channels.resize_with(1 + self.session.others.len(), || None);
    }
}

/// Asks one node, by a connection that is opened if there is none. Returns its answer, or what came
/// of the attempt without one.
pub(crate) async fn ask(
    node: &Node,
    channel: &mut Option<KvClient<Channel>>,
    limit: Duration,
    command: pb::Command,
) -> Result<pb::Reply, Attempt> {
    let kv = match channel {
        Some(kv) => kv,
        None => match dial(node, limit).await {
            Ok(dialled) => channel.insert(KvClient::new(dialled)),
            Err(why) => return Err(Attempt::NotTaken(why)),
        },
    };
    match tokio::time::timeout(limit, kv.execute(command)).await {
        Err(_) => Err(Attempt::Unclear(format!("no answer within {} ms", limit.as_millis()))),
        // A broken connection may break after the request arrived: in doubt, unclear.
        Ok(Err(status)) => {
            *channel = None;
            Err(Attempt::Unclear(root_cause(&status)))
        }
        Ok(Ok(reply)) => Ok(reply.into_inner()),
    }
}

/// An id that no other process of this or another run has.
pub(crate) fn client_id(session: &Session) -> u64 {
    (session.run << 32) | (session.process + 1)
}
