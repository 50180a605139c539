//! Clients of the bundled cluster under Byzantine agreement: they sign their commands, ask all
//! nodes, and believe what F + 1 of them say alike.
//!
//! ```text
//! client ── Execute(Command { client_id, seq, op, seal }) ──▶ all nodes ──▶ equal answers
//! ```

use super::{
    grpc::ask,
    words::{answer, encode},
};
use crate::{
    adapter::{
        Session,
        agreed::agreed,
        attempts::{Attempt, Attempts, PAUSE},
    },
    systems::{ClientKey, Protocol, sign},
};
use async_trait::async_trait;
use checkers::Op;
use paxos_kv::proto::v1::{self as pb, ReadMode, command, kv_client::KvClient};
use tonic::transport::Channel;
use workloads::{Client, Outcome};

/// A client of one process.
pub(crate) struct SigningClient {
    session: Session,
    key: ClientKey,
    /// Connections to the members, opened when needed.
    channels: Vec<Option<KvClient<Channel>>>,
    seq: u64,
}

impl SigningClient {
    pub(crate) fn new(session: &Session) -> Self {
        let key = ClientKey::new(&format!("{}-{}", session.run, session.process));
        let channels = session.members.iter().map(|_| None).collect();
        SigningClient { session: session.clone(), key, channels, seq: 0 }
    }

    async fn attempt(&mut self, op: &Op, command: &pb::Command) -> Attempt {
        let Session { members, home, attempt_timeout, .. } = &self.session;
        let one = command.op.as_ref().is_some_and(is_of_one_node);
        let enough = if one { 1 } else { Protocol::Bft.liars_at_most(members.len()) + 1 };
        let asked = members.iter().zip(&mut self.channels).filter(|(node, _)| !one || node.id == home.id);
        let ask = async |node, channel| match ask(node, channel, *attempt_timeout, command.clone()).await {
            Ok(reply) => answer(op, reply),
            Err(attempt) => attempt,
        };
        agreed(asked.map(|(node, channel)| ask(node, channel)), enough).await
    }
}

/// Whether a command asks what this very node holds.
pub(crate) fn is_of_one_node(op: &command::Op) -> bool {
    matches!(op, command::Op::Get(get) if get.mode == ReadMode::Stale as i32)
}

#[async_trait]
impl Client for SigningClient {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        let Some(encoded) = encode(op, self.session.workload) else {
            return Outcome::Fail(format!("paxos-kv has no operation `{}`", op.f()));
        };
        self.seq += 1;
        let mut command = pb::Command {
            client_id: self.key.client(),
            seq: self.seq,
            op: Some(encoded),
            deadline_ms: self.session.op_timeout.as_millis() as u32,
            ..pb::Command::default()
        };
        sign(&self.key, &mut command);
        let mut attempts = Attempts::default();
        for attempt in 0..=self.session.retries {
            if attempt > 0 {
                tokio::time::sleep(PAUSE).await;
            }
            if let Some(outcome) = attempts.note(self.attempt(op, &command).await) {
                return outcome;
            }
        }
        attempts.outcome()
    }
}
