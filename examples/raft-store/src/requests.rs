//! The reads and writes of clients, from their arrival to their reply.
//!
//! Any node takes both. A write is proposed, which a follower forwards to the leader, and is answered when this node
//! applies it. A read asks the leader for a read index, and is answered when this node has applied that. Messages may be
//! lost, so both are repeated until they time out.

use crate::{
    bug::Bug,
    log::Log,
    machine::{Change, Command, Machine, Outcome},
};
use raft::{RawNode, ReadState, StateRole};
use serde::Serialize;
use std::{
    collections::BTreeMap,
    hash::{BuildHasher, RandomState},
    sync::mpsc::Sender,
    time::{Duration, Instant},
};

const REPEAT_AFTER: Duration = Duration::from_millis(300);
const TIMEOUT: Duration = Duration::from_secs(2);

pub enum Request {
    Read(String),
    Write(String, Change),
    Status,
    Snapshot,
    /// Asks the leader to hand over to this node.
    Lead,
}

pub enum Reply {
    Value(Option<i64>),
    Written(Outcome),
    Status(Status),
    Done,
    /// The request will never take effect.
    NotExecuted,
    TimedOut,
}

#[derive(Serialize)]
pub struct Status {
    pub leader: bool,
    pub term: u64,
    pub applied: u64,
    pub digest: u32,
}

pub type Client = Sender<Reply>;

struct Waiting<T> {
    request: T,
    client: Client,
    arrived: Instant,
    sent: Instant,
    /// For a read, its read index. For a write that this node appended as the leader, its index in the log.
    index: Option<u64>,
}

impl<T> Waiting<T> {
    fn new(request: T, client: Client) -> Self {
        Waiting { request, client, arrived: Instant::now(), sent: Instant::now(), index: None }
    }

    fn reply(self, reply: Reply) {
        // The client may have gone.
        let _ = self.client.send(reply);
    }
}

pub struct Requests {
    /// Random, so that nothing that was meant for an earlier process is taken for an answer.
    session: u64,
    last_number: u64,
    reads: BTreeMap<u64, Waiting<String>>,
    writes: BTreeMap<u64, Waiting<Command>>,
    bug: Bug,
}

impl Requests {
    pub fn new(bug: Bug) -> Requests {
        let session = RandomState::new().hash_one(());
        Requests { session, last_number: 0, reads: BTreeMap::new(), writes: BTreeMap::new(), bug }
    }

    pub fn read(&mut self, raft: &mut RawNode<Log>, key: String, client: Client) {
        let mut read = Waiting::new(key, client);
        if raft.raft.leader_id == raft::INVALID_ID {
            return read.reply(Reply::NotExecuted);
        }
        if self.bug == Bug::LeaderReadsLocally && raft.raft.state == StateRole::Leader {
            read.index = Some(0);
        }
        self.ask_for_read_index(raft, read);
    }

    /// Each attempt has a new number, since a late confirmation of one would otherwise count for the next.
    fn ask_for_read_index(&mut self, raft: &mut RawNode<Log>, mut read: Waiting<String>) {
        self.last_number += 1;
        read.sent = Instant::now();
        if read.index.is_none() {
            raft.read_index([self.session.to_le_bytes(), self.last_number.to_le_bytes()].concat());
        }
        self.reads.insert(self.last_number, read);
    }

    pub fn write(&mut self, raft: &mut RawNode<Log>, key: String, change: Change, client: Client) {
        self.last_number += 1;
        let number = self.last_number;
        let oldest_awaited = self.writes.keys().next().copied().unwrap_or(number);
        let mut write =
            Waiting::new(Command { session: self.session, number, oldest_awaited, key, change }, client);
        if propose(raft, &mut write).is_err() {
            return write.reply(Reply::NotExecuted);
        }
        write.index = (raft.raft.state == StateRole::Leader).then(|| raft.raft.raft_log.last_index());
        self.writes.insert(number, write);
    }

    pub fn repeat_or_time_out(&mut self, raft: &mut RawNode<Log>) {
        time_out(&mut self.reads);
        time_out(&mut self.writes);
        for write in self.writes.values_mut().filter(|it| it.sent.elapsed() >= REPEAT_AFTER) {
            // Whatever happens to this attempt, an earlier one may still be committed.
            let _ = propose(raft, write);
        }
        let due = self.reads.extract_if(.., |_, it| it.index.is_none() && it.sent.elapsed() >= REPEAT_AFTER);
        for (_, read) in Vec::from_iter(due) {
            self.ask_for_read_index(raft, read);
        }
    }

    pub fn leader_changed(&mut self) {
        if self.bug == Bug::FailAfterPropose {
            std::mem::take(&mut self.writes).into_values().for_each(|it| it.reply(Reply::NotExecuted));
        }
    }

    pub fn got_read_index(&mut self, state: &ReadState) {
        let number = state.request_ctx.strip_prefix(&self.session.to_le_bytes());
        let number = number.and_then(|bytes| bytes.try_into().ok()).map(u64::from_le_bytes);
        if let Some(read) = number.and_then(|number| self.reads.get_mut(&number)) {
            read.index = Some(if self.bug == Bug::ReadBeforeApply { 0 } else { state.index });
        }
    }

    pub fn answer_reads(&mut self, machine: &Machine, applied: u64) {
        for (_, read) in self.reads.extract_if(.., |_, it| it.index.is_some_and(|index| index <= applied)) {
            let value = machine.get(&read.request);
            read.reply(Reply::Value(value));
        }
    }

    pub fn applied(&mut self, index: u64, command: &Command, outcome: Outcome) {
        let is_answered = |number: &u64, write: &mut Waiting<Command>| match write.index {
            Some(appended_at) if self.bug == Bug::ReplyByIndex => appended_at == index,
            _ => (self.session, *number) == (command.session, command.number),
        };
        self.writes.extract_if(.., is_answered).for_each(|(_, it)| it.reply(Reply::Written(outcome)));
    }
}

fn propose(raft: &mut RawNode<Log>, write: &mut Waiting<Command>) -> raft::Result<()> {
    write.sent = Instant::now();
    raft.propose(Vec::new(), serde_json::to_vec(&write.request).expect("a command is plain data"))
}

fn time_out<T>(all: &mut BTreeMap<u64, Waiting<T>>) {
    all.extract_if(.., |_, it| it.arrived.elapsed() >= TIMEOUT).for_each(|(_, it)| it.reply(Reply::TimedOut));
}
