//! A node that lies, to try what the others make of it. Only a trial may ask for one.
//!
//! ```text
//! input ─→ honest core ─→ effects ─→ liar ─→ other effects        it signs, and speaks, as itself only
//! ```
//! Where two stories are told, half of the other nodes hear the one and half the other.

use std::collections::VecDeque;
use std::sync::Arc;

use super::ballot::{Ballot, Mono, NodeId, Slot};
use super::command::{Command, Entry, Op, Output};
use super::message::{Message, RaftMessage, Vote};
use super::{Core, Effect, Input};

/// How a node lies.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    clap::ValueEnum,
    serde::Serialize,
    serde::Deserialize,
)]
#[serde(rename_all = "kebab-case")]
pub enum Lie {
    /// Sends half of the nodes a different value for the same slot.
    Equivocate,
    /// Grants every prepare and accept, and stores nothing.
    YesMan,
    /// Forges votes and client commands.
    Forge,
    /// Runs as two instances, each connected to half of the nodes.
    Twin,
    /// Sends clients wrong responses.
    WrongAnswers,
    /// Sends nothing to half of the nodes.
    Mute,
    /// Replays old messages.
    Replay,
}

impl Lie {
    /// Name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Lie::Equivocate => "equivocate",
            Lie::YesMan => "yes-man",
            Lie::Forge => "forge",
            Lie::Twin => "twin",
            Lie::WrongAnswers => "wrong-answers",
            Lie::Mute => "mute",
            Lie::Replay => "replay",
        }
    }
}

/// What stands between an honest core and the world.
#[derive(Clone, Debug)]
pub(super) struct Liar {
    lie: Lie,
    twin: Option<Core>,
    old: VecDeque<(NodeId, Message)>,
    told: u64,
}

/// Messages that may be said again.
const OLD: usize = 200;
/// By so many slots a forged commit index is ahead.
const AHEAD: Slot = 3;

impl Liar {
    pub(super) fn new(lie: Lie) -> Box<Liar> {
        Box::new(Liar { lie, twin: None, old: VecDeque::new(), told: 0 })
    }

    /// How many messages and answers were not what an honest node would have said.
    pub(super) fn told(&self) -> u64 {
        self.told
    }

    pub(super) fn wakeup(&self) -> Option<Mono> {
        self.twin.as_ref().and_then(Core::wakeup)
    }

    pub(super) fn step(&mut self, core: &mut Core, now: Mono, input: Input, effects: &mut Vec<Effect>) {
        if core.joining_wakeup() != Mono::NEVER {
            // Only one that the others know can mislead them.
            return core.take(now, input, effects);
        }
        if let Input::Message { from, message } = &input
            && self.lie == Lie::YesMan
            && let Some(yes) = agree(message)
        {
            self.told += 1;
            return effects.push(Effect::Send { to: *from, message: yes, after: None });
        }
        if self.lie == Lie::Twin && self.twin.is_none() {
            let mut twin = core.clone();
            let written = Input::Persisted(twin.issued);
            run_twin(&mut twin, now, written, &mut Vec::new());
            self.twin = Some(twin);
        }
        let for_twin = match &input {
            Input::Message { message: Message::Hello { .. } | Message::Welcome { .. }, .. } => false,
            Input::Message { from, .. } => core.is_far(*from),
            Input::Client { call, .. } => call % 2 == 1,
            _ => false,
        };
        if let Some(twin) = &mut self.twin {
            if for_twin || matches!(input, Input::Tick) {
                self.told += run_twin(twin, now, input.clone(), effects);
            }
            if for_twin {
                return;
            }
        }
        let mut honest = Vec::new();
        core.take(now, input, &mut honest);
        for effect in honest {
            match effect {
                Effect::Send { to, message, after } => {
                    for message in self.say(core, to, message) {
                        effects.push(Effect::Send { to, message, after });
                    }
                }
                Effect::Reply { call, mut reply } => {
                    if self.lie == Lie::WrongAnswers
                        && let Ok(output) = &mut reply.result
                    {
                        self.told += u64::from(falsify(output));
                    }
                    effects.push(Effect::Reply { call, reply });
                }
                other => effects.push(other),
            }
        }
    }

    /// What is said in place of a message.
    fn say(&mut self, core: &Core, to: NodeId, message: Message) -> Vec<Message> {
        let far = core.is_far(to);
        let said = match self.lie {
            _ if matches!(message, Message::Hello { .. } | Message::Welcome { .. }) => return vec![message],
            Lie::Mute | Lie::Twin if far => vec![],
            Lie::Replay => {
                self.old.push_back((to, message.clone()));
                self.old.truncate(OLD);
                let again = self.old.iter().rev().nth(OLD / 2).or(self.old.front());
                let again = again.filter(|(whom, _)| *whom == to).map(|(_, old)| old.clone());
                if self.old.len() == OLD {
                    self.old.pop_front();
                }
                [message.clone()].into_iter().chain(again).collect()
            }
            lie => match message.clone() {
                Message::Bft(message) => {
                    core.lie_to(lie, far, message).into_iter().map(Message::Bft).collect()
                }
                message if lie == Lie::Equivocate && far => vec![with_another_value(message)],
                message if lie == Lie::Forge => forge(core, message),
                message => vec![message],
            },
        };
        self.told += u64::from(said != [message]);
        said
    }
}

/// Steps the second core, whose disk is its memory. Returns how much it has said.
fn run_twin(twin: &mut Core, now: Mono, input: Input, effects: &mut Vec<Effect>) -> u64 {
    let (mut inputs, mut said) = (VecDeque::from([input]), 0);
    while let Some(input) = inputs.pop_front() {
        for effect in twin.step(now, input) {
            match effect {
                Effect::Persist { token, .. } | Effect::Truncate { token, .. } => {
                    inputs.push_back(Input::Persisted(token));
                }
                Effect::Snapshot(snapshot) => inputs.push_back(Input::SnapshotSaved(snapshot.slot)),
                Effect::Send { to, message, .. } if twin.is_far(to) => {
                    said += 1;
                    effects.push(Effect::Send { to, message, after: None });
                }
                reply @ Effect::Reply { .. } => effects.push(reply),
                _ => {}
            }
        }
    }
    said
}

impl Core {
    /// Whether a node is of those that are told the second story.
    fn is_far(&self, node: NodeId) -> bool {
        let others = self.config.others().count();
        self.config.others().skip(others.div_ceil(2)).any(|other| other == node)
    }
}

fn another(entry: &Arc<Entry>) -> Arc<Entry> {
    Arc::new(Entry { id: entry.id, command: None })
}

fn with_another_value(message: Message) -> Message {
    let other = |vote: Vote| Vote { entry: another(&vote.entry), ..vote };
    match message {
        Message::Accept { ballot, slot, entry, commit } => {
            Message::Accept { ballot, slot, entry: another(&entry), commit }
        }
        Message::Chosen { entries, commit, last } => {
            let entries = entries.iter().map(|(slot, entry)| (*slot, another(entry))).collect();
            Message::Chosen { entries, commit, last }
        }
        Message::Raft(RaftMessage::AppendEntries { ballot, after, entries, commit }) => {
            let entries = entries.into_iter().map(other).collect();
            Message::Raft(RaftMessage::AppendEntries { ballot, after, entries, commit })
        }
        other => other,
    }
}

/// The answer of a node that agrees to everything.
fn agree(message: &Message) -> Option<Message> {
    Some(match message {
        Message::Prepare { ballot, scope } => {
            Message::Promise { ballot: *ballot, scope: *scope, commit: 0, votes: vec![] }
        }
        Message::Accept { ballot, slot, .. } => Message::Accepted { ballot: *ballot, slot: *slot },
        Message::Raft(RaftMessage::RequestVote { pre, ballot, .. }) => {
            Message::Raft(RaftMessage::Vote { pre: *pre, ballot: *ballot, promised: *ballot, granted: true })
        }
        Message::Raft(RaftMessage::AppendEntries { ballot, after, entries, .. }) => {
            let slot = entries.last().map_or(after.1, |vote| vote.slot);
            Message::Raft(RaftMessage::Appended { ballot: *ballot, taken: true, slot })
        }
        _ => return None,
    })
}

/// A command of a client that there is not.
pub(super) fn made_up(entry: &Entry) -> Option<Command> {
    let Command { client, seq, op } = entry.command.clone()?;
    let op = match op {
        Op::Cas { key, new, .. } => Op::Put { key, value: new },
        other => other,
    };
    Some(Command { client: client ^ 1 << 40, seq: seq + 1, op })
}

fn forge(core: &Core, message: Message) -> Vec<Message> {
    vec![match message {
        Message::Heartbeat { ballot, commit, round, lease, any } => {
            Message::Heartbeat { ballot, commit: commit + AHEAD, round, lease, any }
        }
        Message::Accept { ballot, slot, entry, commit } => {
            Message::Accept { ballot, slot, entry, commit: commit + AHEAD }
        }
        // What any node may say: that the next slot was decided.
        acknowledged @ Message::HeartbeatAck { .. } => {
            let applied = core.learner.applied();
            let old = core.learner.chosen(applied).and_then(|entry| made_up(entry));
            let Some(command) = old else { return vec![acknowledged] };
            let id = super::EntryId { node: core.config.id, epoch: core.epoch, n: u64::MAX - applied };
            let entry = Arc::new(Entry { id, command: Some(command) });
            let chosen = Message::Chosen {
                entries: vec![(applied + 1, entry)],
                commit: applied + 1,
                last: Ballot::ZERO,
            };
            return vec![acknowledged, chosen];
        }
        Message::Raft(RaftMessage::RequestVote { pre, ballot, .. }) => {
            let last = (Ballot { round: ballot.round, node: NodeId::MAX }, Slot::MAX / 2);
            Message::Raft(RaftMessage::RequestVote { pre, ballot, last })
        }
        Message::Raft(RaftMessage::Appended { ballot, slot, .. }) => {
            Message::Raft(RaftMessage::Appended { ballot, taken: true, slot: slot + AHEAD })
        }
        Message::Raft(RaftMessage::AppendEntries { ballot, after, entries, commit }) => {
            Message::Raft(RaftMessage::AppendEntries { ballot, after, entries, commit: commit + AHEAD })
        }
        other => other,
    }]
}

/// Makes an output wrong, if it says anything.
fn falsify(output: &mut Output) -> bool {
    match output {
        Output::Value(value) => *value = None,
        Output::Cas { swapped, found } => (*swapped, *found) = (!*swapped, None),
        Output::Txn { found, .. } if !found.is_empty() => found.fill(None),
        Output::Txn { .. } | Output::Voted(_) | Output::Done => return false,
    }
    true
}
