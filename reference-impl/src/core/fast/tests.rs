//! Fast rounds, collisions and their recovery, message by message. Five nodes: four equal votes
//! choose a value.

use super::*;
use crate::core::testing::{self, ask, ballot, entry, hear, heartbeat, ms, put, reply, sent, tell};
use crate::core::{Durable, Effect, Failure, Input, Machine};

/// The leader of the followers here is node 2.
const LEADER: Ballot = Ballot { round: 4, node: 2 };
const FAST: Ballot = Ballot { round: 5, node: 2 };

fn opens(ballot: Ballot, any: Slot) -> Message {
    Message::Heartbeat { ballot, commit: 0, round: 1, lease: Duration::ZERO, any }
}

/// Node 1 in a fast round that begins at slot `any`.
fn follower(any: Slot) -> Core {
    let mut core = testing::node(5, Protocol::FastPaxos, Durable::default());
    tell(&mut core, 2, opens(LEADER, any));
    core
}

/// Node 1 as the leader, 50 ms after its election. Nodes up to `present` answer its heartbeats;
/// nodes up to `voters` have accepted its barrier, slot 1.
fn leader(present: NodeId, voters: NodeId) -> Core {
    let mut core = testing::node(5, Protocol::FastPaxos, Durable::default());
    let ballot = testing::elect(&mut core);
    (2..=present).for_each(|from| drop(tell(&mut core, from, Message::HeartbeatAck { ballot, round: 1 })));
    (2..=voters).for_each(|from| drop(tell(&mut core, from, Message::Accepted { ballot, slot: 1 })));
    tick(&mut core, 50);
    core
}

fn tick(core: &mut Core, millis: u64) -> Vec<Effect> {
    testing::step(core, ms(millis), Input::Tick)
}

/// Tells the leader of a vote for the value `n` in its fast round.
fn voted(core: &mut Core, from: NodeId, slot: Slot, n: u64) -> Vec<Effect> {
    hear(core, ms(50), from, Message::Voted(Vote { slot, ballot: ballot(5, 1), entry: entry(n, None) }))
}

fn proposed(effects: Vec<Effect>) -> Option<Vote> {
    sent(effects).into_iter().find_map(|(_, message)| match message {
        Message::Accept { ballot, slot, entry, .. } => Some(Vote { slot, ballot, entry }),
        _ => None,
    })
}

/// The nodes that the leader asks about slot 2.
fn asked(effects: Vec<Effect>) -> Vec<NodeId> {
    let prepare = Message::Prepare { ballot: ballot(6, 1), scope: Scope::Only(2) };
    sent(effects).into_iter().filter(|(_, message)| *message == prepare).map(|(to, _)| to).collect()
}

fn offer(ballot: Ballot, slot: Slot, n: u64) -> Message {
    Message::Accept { ballot, slot, entry: entry(n, None), commit: 0 }
}

fn chosen(slot: Slot, entry: Arc<Entry>, commit: Slot) -> Message {
    Message::Chosen { entries: vec![(slot, entry)], commit, last: Ballot::ZERO }
}

fn write(core: &mut Core) -> Vote {
    proposed(testing::step(core, ms(0), ask(put(1)))).expect("the node proposes")
}

#[test]
fn a_fast_round_opens_when_a_fast_quorum_answers_and_no_slot_is_open() {
    let any = |present, voters| FastPaxos.any_from(&leader(present, voters));
    assert_eq!([any(4, 3), any(3, 3), any(4, 2)], [Some(2), None, None]);
}

#[test]
fn a_node_votes_once_for_a_slot_and_only_within_the_open_round() {
    let mut core = follower(2);
    assert_eq!(tell(&mut core, 3, offer(FAST, 1, 7)), [], "the slot is the leader's");
    assert_eq!(tell(&mut core, 3, offer(ballot(9, 3), 2, 7)), [], "that round was not opened");
    let first = [Message::Voted(Vote { slot: 2, ballot: FAST, entry: entry(7, None) })];
    assert_eq!(tell(&mut core, 3, offer(FAST, 2, 7)), first);
    assert_eq!(tell(&mut core, 4, offer(FAST, 2, 8)), first);
    tell(&mut core, 2, chosen(1, entry(9, None), 1));
    assert_eq!(tell(&mut core, 3, offer(FAST, 1, 7)), [chosen(1, entry(9, None), 1)]);
}

#[test]
fn a_command_moves_to_the_next_free_slot_only_after_it_has_lost_its_own() {
    let mut core = follower(1);
    tell(&mut core, 3, offer(FAST, 1, 7));
    let own = write(&mut core);
    assert_eq!((own.slot, own.ballot), (2, FAST));
    assert_eq!(proposed(tick(&mut core, 150)), Some(own.clone()));
    let mut learns = |slot, entry| hear(&mut core, ms(150), 2, chosen(slot, entry, 0));
    assert_eq!(proposed(learns(2, entry(8, None))), Some(Vote { slot: 3, ..own.clone() }));
    assert_eq!(proposed(learns(3, own.entry)), None);
    let served = reply(learns(1, entry(7, None))).unwrap().served;
    assert_eq!((served.slot, served.rounds), (3, 2));
}

#[test]
fn a_command_that_has_lost_its_slot_goes_to_the_leader_if_the_round_is_closed() {
    let mut core = follower(1);
    write(&mut core);
    tell(&mut core, 2, heartbeat(ballot(8, 2)));
    assert!(matches!(tell(&mut core, 2, chosen(1, entry(7, None), 1))[..], [Message::Forward { .. }]));
}

#[test]
fn the_outcome_of_a_command_is_unknown_if_a_snapshot_covers_its_slot() {
    for slot in [1, 2] {
        let mut core = follower(2);
        write(&mut core);
        let snapshot =
            Snapshot { slot, hash: 0, promised: LEADER, ballot: LEADER, machine: Machine::default() };
        FastPaxos.installed(&mut core, &snapshot);
        let result = reply(core.effects).map(|reply| reply.result);
        assert_eq!(matches!(result, Some(Err(Failure::Unknown(_)))), slot == 2);
    }
}

#[test]
fn only_votes_of_the_open_round_count() {
    let mut core = follower(1);
    let own = write(&mut core);
    tell(&mut core, 2, Message::Voted(Vote { ballot: ballot(1, 2), ..own.clone() }));
    for from in 3..=5 {
        assert_eq!(core.status().applied, 0);
        tell(&mut core, from, Message::Voted(own.clone()));
    }
    assert_eq!(core.status().applied, 1);
}

#[test]
fn the_leader_picks_the_most_frequent_value_as_soon_as_none_can_have_a_fast_quorum() {
    let mut core = leader(5, 3);
    for (from, n) in [(2, 7), (3, 8), (4, 7)] {
        assert_eq!(sent(voted(&mut core, from, 2, n)), []);
    }
    let (slot, ballot) = (2, ballot(6, 1));
    assert_eq!(proposed(voted(&mut core, 5, 2, 9)), Some(Vote { slot, ballot, entry: entry(7, None) }));
    tell(&mut core, 2, Message::Accepted { ballot, slot });
    assert_eq!(tell(&mut core, 3, Message::Accepted { ballot, slot }), [chosen(2, entry(7, None), 2)]);
    assert_eq!(core.fast, State { any: core.fast.any, ..State::default() }, "the slot is forgotten");
}

#[test]
fn the_leader_asks_the_nodes_whose_votes_are_late() {
    let mut core = leader(5, 3);
    voted(&mut core, 2, 2, 7);
    assert_eq!(asked(tick(&mut core, 90)), [3, 4, 5]);
    let mut promises = |round| {
        let promise =
            Message::Promise { ballot: ballot(round, 1), scope: Scope::Only(2), commit: 1, votes: vec![] };
        proposed(hear(&mut core, ms(90), 3, promise)).map(|vote| vote.entry)
    };
    assert_eq!(promises(2), None, "the answer to an earlier question");
    assert_eq!(promises(6), Some(entry(7, None)));
}

#[test]
fn the_leader_recovers_a_gap() {
    let mut core = leader(5, 3);
    (2..=5).for_each(|from| drop(voted(&mut core, from, 3, 7)));
    tick(&mut core, 100);
    assert_eq!(asked(tick(&mut core, 140)), [2, 3, 4, 5]);
}

/// Another proposer may have answered a write that the leader has not learned yet.
#[test]
fn the_leader_does_not_read_from_its_memory() {
    let read = |mode| testing::step(&mut leader(5, 3), ms(50), ask(Op::Get { key: "a".to_owned(), mode }));
    assert!(proposed(read(ReadMode::Lease)).is_some());
    assert!(matches!(sent(read(ReadMode::Quorum))[0], (_, Message::ReadQuery { .. })));
}

#[test]
fn a_promise_to_a_later_leader_refuses_the_heartbeats_of_an_earlier_one() {
    let mut core = testing::node(5, Protocol::FastPaxos, Durable::default());
    tell(&mut core, 3, Message::Prepare { ballot: ballot(8, 3), scope: Scope::From(1) });
    assert!(matches!(tell(&mut core, 2, opens(LEADER, 1))[..], [Message::Nack { .. }]));
    assert_eq!(core.fast.any, None);
}

#[test]
fn only_a_member_that_keeps_greeting_holds_up_fast_rounds() {
    let holds_up = |from, epoch, greetings: &[u64], now| {
        let mut core = follower(1);
        for at in greetings {
            hear(&mut core, ms(*at), from, Message::Hello { epoch, nonce: 0 });
        }
        core.member_lacks_vote(ms(now))
    };
    let series = [0, 500, 1_000, 1_500];
    assert!(holds_up(3, 1, &series, 2_499));
    assert!(!holds_up(3, 1, &series, 2_500), "the member has its vote, or is down");
    assert!(!holds_up(3, 1, &[0, 100, 1_100, 1_200], 1_200), "some answers were lost");
    assert!(!holds_up(3, 0, &series, 1_500), "the member still waits for the answers of all");
    assert!(!holds_up(6, 1, &series, 1_500), "a learner greets for ever");
}
