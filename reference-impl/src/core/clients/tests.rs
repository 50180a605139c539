//! When a command is forwarded again, and what its client may be told.

use super::*;
use crate::core::testing::{self, ask, ballot, hear, heartbeat, ms, put, reply, sent, step};
use crate::core::{Durable, Input, Member, Part, Protocol};

fn node() -> Core {
    testing::node(3, Protocol::MultiPaxos, Durable::default())
}

/// Node 1, which follows node 2.
fn follower() -> Core {
    let mut core = node();
    hear(&mut core, ms(0), 2, heartbeat(ballot(1, 2)));
    core
}

fn call(seq: u64, op: Op, terms: Terms) -> Input {
    Input::Client { call: 1, command: Command { client: 7, seq, op }, terms, day: 0 }
}

fn get(mode: ReadMode) -> Op {
    Op::Get { key: "a".to_owned(), mode }
}

fn change() -> Op {
    Op::Reconfigure { from: 0, nodes: [(1, Member { address: "a:1".to_owned(), born: 0 })].into() }
}

/// A tick for the clients alone: no election begins.
fn tick(core: &mut Core, millis: u64) -> Vec<Effect> {
    core.clients_tick(ms(millis));
    std::mem::take(&mut core.effects)
}

fn forwarded_to(effects: Vec<Effect>) -> Option<NodeId> {
    sent(effects)
        .into_iter()
        .find(|(_, message)| matches!(message, Message::Forward { .. }))
        .map(|(to, _)| to)
}

fn failure(effects: Vec<Effect>) -> Option<Failure> {
    reply(effects)?.result.err()
}

#[test]
fn a_command_is_forwarded_again_only_if_it_cannot_be_applied_twice() {
    for (seq, op, again) in
        [(0, put(1), false), (1, put(1), true), (0, get(ReadMode::Log), true), (0, change(), true)]
    {
        let mut core = follower();
        assert_eq!(forwarded_to(step(&mut core, ms(0), call(seq, op, Terms::default()))), Some(2));
        for (at, due) in [(149, false), (150, true), (449, false), (450, true)] {
            assert_eq!(forwarded_to(tick(&mut core, at)), (again && due).then_some(2), "at {at} ms");
        }
        let new_leader = hear(&mut core, ms(700), 3, heartbeat(ballot(2, 3)));
        assert_eq!(forwarded_to(new_leader), again.then_some(3));
        assert_eq!(failure(tick(&mut core, 1_999)), None);
        assert!(matches!(failure(tick(&mut core, 2_000)), Some(Failure::Unknown(_))));
    }
}

/// Another copy of the command may have been applied.
#[test]
fn a_refusal_of_the_leader_is_definite_only_for_an_invalid_command_that_was_sent_once() {
    let refused = |seq, at, why| {
        let mut core = follower();
        step(&mut core, ms(0), call(seq, put(1), Terms::default()));
        tick(&mut core, at);
        let id = *core.clients.forwarded.keys().next().unwrap();
        let reply = Box::new(Reply { result: Err(why), served: Served::default(), leader_hint: 0 });
        let at_once = failure(hear(&mut core, ms(at), 2, Message::ForwardReply { id, reply }));
        (at_once, failure(tick(&mut core, 1_000)))
    };
    let invalid = || Failure::Invalid("why".to_owned());
    assert_eq!(refused(1, 10, invalid()), (Some(invalid()), None));
    assert_eq!(refused(1, 10, Failure::StaleSeq), (Some(Failure::StaleSeq), None));
    assert!(matches!(refused(0, 10, Failure::NotLeader), (Some(Failure::Unknown(_)), None)));
    // These wait for another leader first.
    assert!(matches!(refused(1, 10, Failure::NotLeader), (None, Some(Failure::Unknown(_)))));
    assert!(matches!(refused(1, 200, invalid()), (None, Some(Failure::Unknown(_)))));
}

#[test]
fn a_command_that_must_not_be_forwarded_is_refused_at_once() {
    for (mut core, leader) in [(node(), 0), (follower(), 2)] {
        let terms = Terms { no_forward: true, ..Terms::default() };
        let reply = reply(step(&mut core, ms(0), call(1, put(1), terms))).unwrap();
        assert_eq!((reply.result, reply.leader_hint), (Err(Failure::NotLeader), leader));
    }
}

#[test]
fn a_command_that_waits_in_the_queue_of_the_leader_fails_at_its_deadline() {
    let mut core = node();
    core.config.window = 1;
    testing::elect(&mut core);
    step(&mut core, ms(0), ask(put(1)));
    assert_eq!(failure(tick(&mut core, 1_999)), None);
    assert!(matches!(failure(tick(&mut core, 2_000)), Some(Failure::Overloaded(_))));
}

/// The latency histograms are drawn from these figures.
#[test]
fn an_answer_says_where_its_time_went() {
    let mut core = node();
    core.config.window = 2;
    let ballot = testing::elect(&mut core);
    let accepted = |slot| Input::Message { from: 2, message: Message::Accepted { ballot, slot } };
    core.route(Request::own(Command { client: 0, seq: 0, op: put(1) }, ms(0), ms(99)), ms(0));
    step(&mut core, ms(0), ask(put(1)));
    core.step(ms(1), accepted(1));
    core.step(ms(3), Input::Persisted(core.issued));
    core.step(ms(5), accepted(3));
    let served = reply(core.step(ms(13), accepted(2))).unwrap().served;
    let [queue, fsync, commit, apply] = [1, 2, 4, 8].map(Duration::from_millis);
    let place = Served { path: Path::OneRtt, slot: 3, ballot, node: 1, ..Served::default() };
    assert_eq!(served, Served { queue, fsync, commit, apply, ..place });

    let stale = reply(step(&mut core, ms(13), ask(get(ReadMode::Stale)))).unwrap();
    assert_eq!(stale.result, Ok(Output::Value(Some("x".into()))));
    assert_eq!(stale.served, Served { path: Path::StaleRead, ballot: Ballot::ZERO, ..place });
}

/// The state of a follower may be old.
#[test]
fn an_update_reaches_the_leader_as_the_client_wrote_it() {
    let append = Op::Append { key: "a".to_owned(), value: "1".into() };
    let swap = Op::Cas { key: "a".to_owned(), expected: Some("1".into()), new: "2".into() };
    for op in [append, swap] {
        let sent = sent(step(&mut follower(), ms(0), ask(op.clone())));
        assert!(matches!(&sent[..], [(2, Message::Forward { command, .. })] if command.op == op), "{sent:?}");
    }
}

#[test]
fn a_protocol_with_fixed_members_refuses_a_change() {
    let mut core = testing::node(3, Protocol::Raft, Durable::default());
    assert!(matches!(failure(step(&mut core, ms(0), ask(change()))), Some(Failure::Invalid(_))));
}

#[test]
fn keys_and_values_are_valid_up_to_their_limits() {
    let (key, value) = (|bytes| "k".repeat(bytes), |bytes| vec![0; bytes].into());
    for over in [0, 1] {
        let step = |key, value| Op::Txn { steps: vec![Step::Put { key, value }] };
        for op in [
            Op::Delete { key: key(1 - over) },
            Op::Delete { key: key((4 << 10) + over) },
            put((1 << 20) + over),
            Op::Cas { key: key(3), expected: Some(value(5)), new: value(VALUE_MAX - 5 + over) },
            step(key(KEY_MAX + over), value(0)),
            // A step counts with its key and 16 bytes more.
            step(key(3), value(VALUE_MAX - 19 + over)),
        ] {
            assert_eq!(validate(&op).is_ok(), over == 0, "{} bytes", op.size());
        }
    }
    assert!(validate(&Op::Txn { steps: vec![] }).is_err());
    assert_eq!(validate(&Op::Part(Part::Refuse { txn: EntryId::default() })), Ok(()));
}

#[test]
fn a_quorum_read_that_must_not_be_forwarded_waits_for_its_slot() {
    let mut core = follower();
    let terms = Terms { no_forward: true, ..Terms::default() };
    let asked = sent(step(&mut core, ms(0), call(0, get(ReadMode::Quorum), terms)));
    let (_, Message::ReadQuery { config, id }) = asked[0] else { panic!("{asked:?}") };
    hear(&mut core, ms(0), 2, Message::ReadAnswer { config, id, last: 1 });
    core.reads_tick(ms(1_000));
    assert_eq!(failure(core.effects), None);
}
