//! Sends the allocator's operations. They stay out of the history unless it is known that they belong there.

use crate::{
    adapter::{
        Session,
        exchange::{self, Exchange},
    },
    runner::worker::{Connection, Shared, WARM_UP},
    time::timeout,
};
use async_trait::async_trait;
use checkers::{Meta, Op, Ret};
use std::time::Duration;
use workloads::{Client, Outcome};

/// An operation, and what came of it.
#[derive(Clone)]
pub(crate) struct Sent {
    pub(crate) op: Op,
    pub(crate) outcome: Outcome,
    pub(crate) exchange: Exchange,
    /// The index of the node.
    pub(crate) node: usize,
    /// `None` if no client could connect.
    pub(crate) process: Option<u64>,
    pub(crate) took: Duration,
}

impl Sent {
    pub(crate) fn result(&self) -> Option<&Ret> {
        if let Outcome::Ok(ret, _) = &self.outcome { Some(ret) } else { None }
    }

    /// Whether the system has said that it will not serve this request, whoever sends it.
    pub(super) fn is_rejected(&self) -> bool {
        const FORBIDDEN: u16 = 403;
        matches!(self.exchange.status, Some(exchange::Status::Rejection(code)) if code != FORBIDDEN)
    }

    /// The operation and its response, for a message.
    pub(crate) fn quoted(&self) -> String {
        let response = match (&self.exchange.response, &self.outcome) {
            (Some(response), _) => response.clone(),
            (None, Outcome::Ok(ret, _)) => ret.to_string(),
            (None, Outcome::Fail(why) | Outcome::Info(why)) => why.clone(),
        };
        format!("\n  operation  {}\n  response   {response}", self.op)
    }

    /// Adds it to the history. Nothing else may have been sent since, so that the order stays true.
    pub(in crate::runner::run) async fn record(&self, shared: &Shared) {
        let Some(process) = self.process else { return };
        let node = Some(shared.members[self.node].name.clone());
        let meta = Meta { node, phase: Some(WARM_UP.into()), ..Meta::default() };
        shared.ask(&mut self.clone(), process, self.op.clone(), meta).await;
    }
}

/// Responds as the system did.
#[async_trait]
impl Client for Sent {
    async fn invoke(&mut self, _: &Op) -> Outcome {
        exchange::restore(self.exchange.clone());
        self.outcome.clone()
    }
}

/// A client that sends one operation at a time.
pub(crate) struct Probe<'a> {
    shared: &'a Shared,
    node: usize,
    workload: &'static str,
    open: Option<Connection>,
    /// Whether it helps to choose keys. Its connection then serves the next phase too, and it may meet a user's records.
    is_choosing: bool,
}

impl<'a> Probe<'a> {
    pub(crate) fn new(shared: &'a Shared, node: usize) -> Self {
        let open = shared.spare.lock().take_if(|(home, _)| *home == node).map(|(_, connection)| connection);
        Probe { shared, node, workload: shared.workload, open, is_choosing: true }
    }

    /// One for data that Tribunal has written. It has a new connection, whose client is that of this workload.
    pub(crate) fn of_workload(shared: &'a Shared, workload: &'static str, node: usize) -> Self {
        Probe { shared, node, workload, open: None, is_choosing: false }
    }

    /// Turns to the next node, since a follower may refuse what its leader serves.
    pub(crate) fn next_node(&mut self) {
        if self.shared.voters > 1 {
            (self.node, self.open) = ((self.node + 1) % self.shared.voters, None);
        }
    }

    pub(crate) async fn send(&mut self, op: Op) -> Sent {
        let (shared, node) = (self.shared, self.node);
        let (process, mut client) = match self.open.take() {
            Some(open) => open,
            None => {
                let session =
                    Session { workload: self.workload, ..shared.session(shared.new_process(), node, false) };
                match shared.connect(&session).await {
                    Ok(client) => (session.process, client),
                    Err(why) => {
                        let (outcome, exchange) = (Outcome::Fail(why), Exchange::default());
                        return Sent { op, outcome, exchange, node, process: None, took: Duration::ZERO };
                    }
                }
            }
        };
        let limit =
            shared.sender.as_ref().map_or(shared.op_timeout, |it| it.deadline(&op, shared.op_timeout));
        let began = shared.clock.now();
        let (outcome, mut exchange) = exchange::capture(timeout(limit, client.invoke(&op))).await;
        let took = Duration::from_nanos(shared.clock.now() - began);
        let outcome = outcome.unwrap_or_else(|| Outcome::Info(format!("timed out after {limit:?}")));
        match &outcome {
            Outcome::Ok(..) => shared.notes.lock().has_served = true,
            Outcome::Fail(why) | Outcome::Info(why) => {
                let error = format!("{op} at {}: {why}", shared.members[node].name);
                shared.errors.lock().insert(op.f().to_owned(), (shared.clock.now(), error));
            }
        }
        if !self.is_choosing {
            self.note_damage(&op, &exchange, began);
        }
        if !matches!(outcome, Outcome::Info(_)) && exchange.refusal != Some(exchange::Refusal::Disconnected) {
            self.open = Some((process, client));
        }
        exchange.refusal = None;
        Sent { op, outcome, exchange, node, process: Some(process), took }
    }

    /// No checker sees these responses, and a retry that succeeds must not make up for a damaged one.
    fn note_damage(&self, op: &Op, exchange: &Exchange, began: u64) {
        let (now, notes) = (self.shared.clock.now(), &mut *self.shared.notes.lock());
        if let Some(why) = &exchange.uninterpretable {
            notes.uninterpretable.note(op, why.clone(), began..now, !exchange.is_unframed);
        }
        if let Some(corruption) = &exchange.corruption {
            let why = || format!("`{op}` has met damaged data: {}", corruption.error);
            notes.damaged_old_data.get_or_insert_with(why);
        }
    }
}

/// Leaves the connection to the next phase, since a client program takes time to start.
impl Drop for Probe<'_> {
    fn drop(&mut self) {
        if let Some(connection) = self.open.take().filter(|_| self.is_choosing) {
            *self.shared.spare.lock() = Some((self.node, connection));
        }
    }
}
