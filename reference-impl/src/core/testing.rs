//! What unit tests of a core share: a node, and a disk that is immediate.

use std::{sync::Arc, time::Duration};

use super::{Ballot, Command, Config, Core, Durable, Effect, Entry, EntryId, Input, Message, Mono};
use super::{NodeId, Op, Protocol, Reply, Scope, Terms};

/// Node 1 of so many, which has met the others, with what its disk remembers.
pub(super) fn node(nodes: NodeId, protocol: Protocol, mut durable: Durable) -> Core {
    durable.begin_incarnation(Duration::ZERO);
    durable.known = (2..=nodes).map(|node| (node, 1)).collect();
    Core::new(Config::new(1, 1..=nodes, protocol), durable, Mono(0))
}

pub(super) fn ballot(round: u64, node: NodeId) -> Ballot {
    Ballot { round, node }
}

/// What node 2 proposes.
pub(super) fn entry(n: u64, op: Option<Op>) -> Arc<Entry> {
    let command = op.map(|op| Command { client: 0, seq: 0, op });
    Arc::new(Entry { id: EntryId { node: 2, epoch: 1, n }, command })
}

/// Makes the node a leader, whose barrier is slot 1: as many others promise as are needed.
pub(super) fn elect(core: &mut Core) -> Ballot {
    core.stand(Mono(0));
    step(core, Mono(0), Input::Tick);
    let ballot = core.acceptor().highest_promise();
    for from in 2..=core.config().quorum() as NodeId {
        let message = Message::Promise { ballot, scope: Scope::From(1), commit: 0, votes: vec![] };
        step(core, Mono(0), Input::Message { from, message });
    }
    assert_eq!(core.status().leading, Some(ballot));
    ballot
}

/// A client without a session asks for something.
pub(super) fn ask(op: Op) -> Input {
    let command = Command { client: 0, seq: 0, op };
    Input::Client { call: 1, command, terms: Terms::default(), day: 0 }
}

/// Steps, and has everything on the disk before anything else happens. Returns the other effects.
pub(super) fn step(core: &mut Core, at: Mono, input: Input) -> Vec<Effect> {
    step_with_disk(core, &mut Durable::default(), at, input)
}

/// Like [`step`], and keeps the written records in `disk` for a restart.
pub(super) fn step_with_disk(core: &mut Core, disk: &mut Durable, at: Mono, input: Input) -> Vec<Effect> {
    let (mut inputs, mut others) = (vec![input], Vec::new());
    while let Some(input) = inputs.pop() {
        for effect in core.step(at, input) {
            match effect {
                Effect::Persist { token, records } | Effect::Truncate { token, records } => {
                    records.into_iter().for_each(|record| disk.apply(record));
                    inputs.push(Input::Persisted(token));
                }
                Effect::Snapshot(snapshot) => inputs.push(Input::SnapshotSaved(snapshot.slot)),
                other => others.push(other),
            }
        }
    }
    others
}

/// What is sent, and to whom.
pub(super) fn sent(effects: Vec<Effect>) -> Vec<(NodeId, Message)> {
    let sent = |effect| match effect {
        Effect::Send { to, message, .. } => Some((to, message)),
        _ => None,
    };
    effects.into_iter().filter_map(sent).collect()
}

/// Feeds a message; returns what its sender is answered.
pub(super) fn tell(core: &mut Core, from: NodeId, message: Message) -> Vec<Message> {
    let sent = sent(step(core, Mono(0), Input::Message { from, message }));
    sent.into_iter().filter(|(to, _)| *to == from).map(|(_, message)| message).collect()
}

/// Feeds a message at the moment `at`; returns the effects.
pub(super) fn hear(core: &mut Core, at: Mono, from: NodeId, message: Message) -> Vec<Effect> {
    step(core, at, Input::Message { from, message })
}

/// The answer to a client, if there is one among the effects.
pub(super) fn reply(effects: Vec<Effect>) -> Option<Reply> {
    effects.into_iter().find_map(|effect| match effect {
        Effect::Reply { reply, .. } => Some(*reply),
        _ => None,
    })
}

/// A heartbeat of the leader of `ballot`, which has committed nothing.
pub(super) fn heartbeat(ballot: Ballot) -> Message {
    Message::Heartbeat { ballot, commit: 0, round: 1, lease: Duration::ZERO, any: 0 }
}

/// A write of a value of this length.
pub(super) fn put(bytes: usize) -> Op {
    Op::Put { key: "a".to_owned(), value: vec![b'x'; bytes].into() }
}

/// The moment so many milliseconds after the start.
pub(super) const fn ms(millis: u64) -> Mono {
    Mono(millis * 1_000_000)
}
