//! The loop that drives Raft: it takes events, and then saves, sends and applies what Raft asks for.

use crate::{
    Options,
    bug::Bug,
    disk::Disk,
    log::Log,
    machine::Machine,
    peers::Peers,
    requests::{Client, Reply, Request, Requests, Status},
};
use anyhow::Result;
use raft::{
    Config, RawNode, Ready, SnapshotStatus, StateRole, Storage,
    prelude::{ConfState, Entry, Message, MessageType, Snapshot},
};
use std::{
    sync::mpsc::Receiver,
    time::{Duration, Instant},
};

const TICK: Duration = Duration::from_millis(50);
/// The most events that share one write to the disk.
const BATCH: usize = 256;

pub enum Event {
    Peer(Box<Message>),
    Client(Request, Client),
}

pub struct Node {
    raft: RawNode<Log>,
    disk: Disk,
    peers: Peers,
    requests: Requests,
    machine: Machine,
    applied: u64,
    snapshot_every: u64,
    bug: Bug,
}

impl Node {
    pub fn recover(options: &Options) -> Result<Node> {
        let &Options { id, snapshot_every, bug, .. } = options;
        let members = ConfState::from((1..=options.peers.len() as u64, []));
        let (disk, log) = Disk::recover(&options.directory, members, bug)?;
        let (mut machine, applied) = (Machine::default(), log.snapshot_index());
        if applied > 0 {
            machine.restore(&log.snapshot.data, bug)?;
        }
        eprintln!("recovered the snapshot at {applied} and {} entries", log.entries.len());
        let config = Config {
            id,
            applied,
            heartbeat_tick: 2,
            election_tick: 10,
            pre_vote: true,
            check_quorum: true,
            max_size_per_msg: 64 * 1024,
            ..Config::default()
        };
        let raft = RawNode::new(&config, log, &slog::Logger::root(slog::Discard, slog::o!()))?;
        let (peers, requests) = (Peers::new(&options.peers), Requests::new(bug));
        Ok(Node { raft, disk, peers, requests, machine, applied, snapshot_every, bug })
    }

    pub fn run(mut self, inbox: &Receiver<Event>) -> Result<()> {
        let mut ticked = Instant::now();
        loop {
            let first = inbox.recv_timeout(TICK.saturating_sub(ticked.elapsed()));
            for event in first.into_iter().chain(inbox.try_iter().take(BATCH)) {
                match event {
                    // Raft refuses messages that it cannot use, such as proposals without a leader.
                    Event::Peer(message) => drop(self.raft.step(*message)),
                    Event::Client(request, client) => self.take_request(request, client)?,
                }
            }
            if ticked.elapsed() >= TICK {
                ticked = Instant::now();
                self.raft.tick();
                self.requests.repeat_or_time_out(&mut self.raft);
            }
            while self.raft.has_ready() {
                self.handle_ready()?;
            }
            self.requests.answer_reads(&self.machine, self.applied);
            if self.applied - self.raft.store().snapshot_index() >= self.snapshot_every {
                self.take_snapshot()?;
            }
        }
    }

    fn take_request(&mut self, request: Request, client: Client) -> Result<()> {
        let reply = match request {
            Request::Read(key) => {
                self.requests.read(&mut self.raft, key, client);
                return Ok(());
            }
            Request::Write(key, change) => {
                self.requests.write(&mut self.raft, key, change, client);
                return Ok(());
            }
            Request::Status => Reply::Status(Status {
                leader: self.raft.raft.state == StateRole::Leader,
                term: self.raft.raft.term,
                applied: self.applied,
                digest: self.machine.digest(),
            }),
            Request::Snapshot => self.take_snapshot().map(|()| Reply::Done)?,
            Request::Lead if self.raft.raft.leader_id == raft::INVALID_ID => Reply::NotExecuted,
            Request::Lead => {
                self.raft.transfer_leader(self.raft.raft.id);
                Reply::Done
            }
        };
        // The client may have gone.
        let _ = client.send(reply);
        Ok(())
    }

    fn handle_ready(&mut self) -> Result<()> {
        let mut ready = self.raft.ready();
        if let Some(soft) = ready.ss() {
            eprintln!(
                "{:?} in term {}, with leader {}",
                soft.raft_state, self.raft.raft.term, soft.leader_id
            );
            self.requests.leader_changed();
        }
        // Only a leader has these. It may send entries while it saves them.
        self.send(ready.take_messages());
        let (early, late): (Vec<_>, _) = ready.take_persisted_messages().into_iter().partition(|message| {
            self.bug == Bug::AckBeforeSync && message.msg_type == MessageType::MsgAppendResponse
        });
        self.send(early);
        self.save(&ready)?;
        self.send(late);
        ready.read_states().iter().for_each(|state| self.requests.got_read_index(state));
        self.requests.answer_reads(&self.machine, self.applied);
        self.apply(ready.take_committed_entries())?;

        let mut rest = self.raft.advance(ready);
        if let Some(commit) = rest.commit_index() {
            self.raft.mut_store().state.commit = commit;
            self.disk.append(&self.raft.store().state, &[], false)?;
        }
        self.send(rest.take_messages());
        self.apply(rest.take_committed_entries())?;
        self.raft.advance_apply();
        Ok(())
    }

    fn save(&mut self, ready: &Ready) -> Result<()> {
        let log = self.raft.mut_store();
        if let Some(state) = ready.hs() {
            log.state = state.clone();
        }
        if !ready.snapshot().is_empty() {
            return self.install_snapshot(ready.snapshot(), ready.entries());
        }
        log.append(ready.entries());
        if ready.hs().is_some() || !ready.entries().is_empty() {
            self.disk.append(&log.state, ready.entries(), ready.must_sync())?;
        }
        Ok(())
    }

    fn send(&mut self, messages: Vec<Message>) {
        for message in messages {
            // If the snapshot is lost, the follower rejects the next entries and gets it again.
            if message.msg_type == MessageType::MsgSnapshot {
                self.raft.report_snapshot(message.to, SnapshotStatus::Finish);
            }
            self.peers.send(message);
        }
    }

    fn apply(&mut self, entries: Vec<Entry>) -> Result<()> {
        for entry in entries {
            self.applied = entry.index;
            // A new leader appends an empty entry.
            if entry.data.is_empty() {
                continue;
            }
            let command = serde_json::from_slice(&entry.data)?;
            if let Some(outcome) = self.machine.apply(&command, self.bug) {
                self.requests.applied(entry.index, &command, outcome);
            }
        }
        Ok(())
    }

    fn take_snapshot(&mut self) -> Result<()> {
        let log = self.raft.mut_store();
        if self.applied == log.snapshot_index() {
            return Ok(());
        }
        eprintln!("taking a snapshot at {}", self.applied);
        let mut snapshot = log.snapshot.clone();
        snapshot.data = self.machine.to_snapshot()?.into();
        snapshot.mut_metadata().index = self.applied;
        snapshot.mut_metadata().term = log.term(self.applied)?;
        log.start_at(snapshot);
        self.disk.save_snapshot(log)?;
        self.disk.rewrite_wal(log)
    }

    /// Replaces the log by the leader's snapshot and the entries that follow it.
    fn install_snapshot(&mut self, snapshot: &Snapshot, entries: &[Entry]) -> Result<()> {
        eprintln!("installing the leader's snapshot at {}", snapshot.get_metadata().index);
        let log = self.raft.mut_store();
        (log.snapshot, log.entries) = (snapshot.clone(), entries.to_vec());
        if self.bug == Bug::LogClearedFirst {
            self.disk.rewrite_wal(log)?;
            self.disk.save_snapshot(log)?;
        } else {
            self.disk.save_snapshot(log)?;
            self.disk.rewrite_wal(log)?;
        }
        self.applied = log.snapshot_index();
        self.machine.restore(&snapshot.data, self.bug)
    }
}
