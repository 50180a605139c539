//! Unit tests of who may vote: a first start, a lost disk, and what other nodes say of themselves.

use super::*;
use crate::core::testing::{self, ballot, entry, tell};
use crate::core::{Config, Input, Member, Op, Protocol};

fn fresh() -> Core {
    Core::new(Config::new(1, 1..=3, Protocol::MultiPaxos), Durable::default(), Mono(0))
}

/// One that has lost its disk: incarnation 5, since node 2 knows of 4.
fn forgetful() -> Core {
    let mut core = fresh();
    tell(&mut core, 2, Message::Hello { epoch: 1, nonce: 5 });
    tell(&mut core, 2, welcome(0, 4, ballot(3, 2), None));
    tell(&mut core, 3, welcome(0, 0, ballot(7, 3), None));
    core
}

fn welcome(epoch: u64, known: u64, promised: Ballot, leading: Option<(Ballot, Slot)>) -> Message {
    Message::Welcome { epoch, nonce: 0, known, promised, slot: 0, leading, config: 0 }
}

#[test]
fn a_first_start_needs_the_word_of_all_others_and_of_this_start() {
    let mut core = fresh();
    tell(&mut core, 2, welcome(0, 0, Ballot::ZERO, None));
    let of_before = Message::Welcome {
        epoch: 0,
        nonce: 9,
        known: 0,
        promised: Ballot::ZERO,
        slot: 0,
        leading: None,
        config: 0,
    };
    tell(&mut core, 3, of_before);
    assert!(!core.votes() && core.is_asking());
    tell(&mut core, 3, welcome(0, 0, Ballot::ZERO, None));
    assert!(core.votes());
}

/// It can have voted for that slot as well.
#[test]
fn a_node_with_an_empty_disk_is_told_the_highest_slot_with_a_vote_or_a_value() {
    let mut core = fresh();
    [2, 3].into_iter().for_each(|from| drop(tell(&mut core, from, welcome(0, 0, Ballot::ZERO, None))));
    tell(&mut core, 2, Message::Hello { epoch: 1, nonce: 5 });
    let voted = Message::Accept { ballot: ballot(1, 2), slot: 1, entry: entry(1, None), commit: 0 };
    let entries = vec![(1, entry(1, None)), (2, entry(2, None))];
    let chosen = Message::Chosen { entries, commit: 0, last: Ballot::ZERO };
    for (message, highest) in [(voted, 1), (chosen, 2)] {
        tell(&mut core, 2, message);
        let answers = tell(&mut core, 3, Message::Hello { epoch: 0, nonce: 1 });
        assert!(matches!(answers[..], [Message::Welcome { slot, .. }] if slot == highest), "{answers:?}");
    }
}

/// It can have promised that ballot, and a leader can rest on its promise.
#[test]
fn a_node_with_an_empty_disk_is_told_of_a_candidate_that_its_own_grant_still_refuses() {
    let mut durable = Durable::default();
    (0..2).for_each(|_| drop(durable.begin_incarnation(Duration::from_millis(600))));
    let mut core = Core::new(Config::new(1, 1..=3, Protocol::MultiPaxos), durable, Mono(0));
    core.stand(Mono(0));
    let answers = tell(&mut core, 3, Message::Hello { epoch: 0, nonce: 1 });
    assert_eq!(core.acceptor().highest_promise(), Ballot::ZERO);
    let told = answers.iter().find_map(|answer| match answer {
        Message::Welcome { promised, .. } => Some(*promised),
        _ => None,
    });
    assert_eq!(told, Some(ballot(1, 1)));
}

#[test]
fn a_lost_disk_means_no_vote_before_all_is_applied_that_a_new_enough_leader_had_proposed() {
    let mut core = forgetful();
    assert_eq!((core.votes(), core.epoch), (false, 5), "node 2 knows incarnation 4");
    let prepare = Message::Prepare { ballot: ballot(9, 2), scope: Scope::From(1) };
    assert!(tell(&mut core, 2, prepare.clone()).is_empty(), "no promise");
    tell(&mut core, 2, welcome(5, 4, ballot(3, 2), Some((ballot(6, 2), 1))));
    assert!(!core.votes(), "a leader below what node 3 has promised proves nothing");
    tell(&mut core, 2, welcome(5, 4, ballot(8, 2), Some((ballot(8, 2), 3))));
    assert!(!core.votes(), "slots 1 and 2 are still unknown");
    tell(&mut core, 2, Message::Chosen { entries: vec![(1, entry(1, None))], commit: 1, last: Ballot::ZERO });
    tell(&mut core, 2, welcome(5, 4, ballot(8, 2), Some((ballot(8, 2), 4))));
    assert!(!core.votes());
    tell(&mut core, 2, Message::Chosen { entries: vec![(2, entry(2, None))], commit: 2, last: Ballot::ZERO });
    tell(&mut core, 2, welcome(5, 4, ballot(8, 2), Some((ballot(8, 2), 4))));
    assert!(core.votes(), "the least that one of them had proposed is applied");
    assert_eq!(core.acceptor().promised(3), ballot(8, 2));
}

/// Otherwise a log that is truncated between the decision and its record takes the vote away
/// again at the next start.
#[test]
fn a_log_truncated_while_a_node_regains_its_vote_does_not_say_that_it_has_none() {
    let mut core = forgetful();
    let forgets = |core: &Core| core.joining.records().any(|r| matches!(r, Record::Forgotten(_)));
    assert!(!core.votes() && forgets(&core));
    let message = welcome(5, 4, ballot(8, 2), Some((ballot(8, 2), 1)));
    core.step(Mono(0), Input::Message { from: 2, message });
    assert!(!core.votes() && core.joining.next.is_some(), "the record is on its way");
    assert!(!forgets(&core));
}

/// Until then only the members of the configuration before were asked, and the forgotten votes may
/// be of the new one.
#[test]
fn after_a_change_a_node_without_a_vote_asks_the_new_members_before_it_votes() {
    let mut core = forgetful();
    tell(&mut core, 2, welcome(5, 4, ballot(8, 2), Some((ballot(8, 2), 2))));
    let nodes = [1, 2, 4].map(|id| (id, Member { address: format!("n:{id}"), born: 0 })).into();
    let change = entry(1, Some(Op::Reconfigure { from: 0, nodes }));
    tell(&mut core, 2, Message::Chosen { entries: vec![(1, change)], commit: 1, last: Ballot::ZERO });
    assert_eq!((core.configuration(), core.votes()), (1, false));
    let of_now = |round| ballot(Ballot::first_round(1) + round, 2);
    for (from, promised, leader, votes) in [(2, 1, 1, false), (4, 3, 1, false), (2, 3, 3, true)] {
        let (promised, leading) = (of_now(promised), Some((of_now(leader), 2)));
        let welcome =
            Message::Welcome { epoch: 5, nonce: 0, known: 5, promised, slot: 1, leading, config: 1 };
        tell(&mut core, from, welcome);
        assert_eq!(core.votes(), votes, "leader {leader}, node {from} has promised {promised}");
    }
}

/// Else a vote that is lost with its disk could count, and no other node would know its giver.
#[test]
fn a_promise_counts_once_the_incarnation_that_gave_it_is_on_the_disk_here() {
    let mut durable = Durable::default();
    durable.begin_incarnation(Duration::ZERO);
    let mut core = Core::new(Config::new(1, 1..=3, Protocol::MultiPaxos), durable, Mono(0));
    core.stand(Mono(0));
    testing::step(&mut core, Mono(0), Input::Tick);
    let (ballot, scope) = (core.acceptor().highest_promise(), Scope::From(1));
    let promise = Message::Promise { ballot, scope, commit: 0, votes: vec![] };
    tell(&mut core, 2, promise.clone());
    core.step(Mono(0), Input::Message { from: 2, message: Message::Hello { epoch: 1, nonce: 5 } });
    tell(&mut core, 2, promise.clone());
    assert_eq!(core.status().leading, None);
    let issued = core.issued;
    testing::step(&mut core, Mono(0), Input::Persisted(issued));
    tell(&mut core, 2, promise);
    assert_eq!(core.status().leading, Some(ballot));
}

/// A log needs the term of each entry, which only its leader tells.
#[test]
fn under_raft_only_a_node_without_a_vote_learns_what_others_know_to_be_chosen() {
    for (lost, applied) in [(None, 0), (Some(Forgotten::default()), 1)] {
        let durable = [Record::Forgotten(lost)].into_iter().collect();
        let mut core = testing::node(3, Protocol::Raft, durable);
        let message = Message::Chosen { entries: vec![(1, entry(1, None))], commit: 1, last: ballot(1, 2) };
        tell(&mut core, 2, message);
        assert_eq!(core.learner().applied(), applied);
    }
}

/// No node sends it anything unasked.
#[test]
fn a_node_that_is_no_member_asks_one_member_after_the_other_for_news() {
    let start = Record::Start { epoch: 5, lease: Duration::ZERO };
    let durable = [start, Record::Forgotten(Some(Forgotten::default()))].into_iter().collect();
    let mut core = Core::new(Config::new(4, 1..=3, Protocol::MultiPaxos).joining(), durable, Mono(0));
    let mut asked = Vec::new();
    for ms in [0, 100, 200, 300] {
        let effects = testing::step(&mut core, Mono(0) + Duration::from_millis(ms), Input::Tick);
        let fetches = |(to, message)| matches!(message, Message::Fetch { from: 1 }).then_some(to);
        asked.extend(testing::sent(effects).into_iter().filter_map(fetches));
    }
    assert_eq!(asked, [1, 2, 3, 1]);
}

#[test]
fn under_basic_paxos_a_lost_disk_means_no_vote_before_the_highest_known_slot_is_applied() {
    let lost = Record::Forgotten(Some(Forgotten { slot: 2, ballot: Ballot::ZERO }));
    let mut core = testing::node(3, Protocol::BasicPaxos, [lost].into_iter().collect());
    for (slot, votes) in [(1, false), (2, true)] {
        let entries = vec![(slot, entry(slot, None))];
        tell(&mut core, 2, Message::Chosen { entries, commit: slot, last: Ballot::ZERO });
        tell(&mut core, 2, welcome(1, 1, Ballot::ZERO, None));
        assert_eq!(core.votes(), votes);
    }
}

/// A node that has lost its disk waits for that slot. Where any node may propose, the leader does
/// not know it.
#[test]
fn a_leader_tells_who_greets_it_which_slot_it_will_propose_next() {
    for (protocol, next) in [(Protocol::MultiPaxos, Some(2)), (Protocol::FastPaxos, None)] {
        let mut core = testing::node(3, protocol, Durable::default());
        let ballot = testing::elect(&mut core);
        for from in [2, 3] {
            tell(&mut core, from, Message::Accepted { ballot, slot: 1 });
            tell(&mut core, from, Message::HeartbeatAck { ballot, round: 1 });
        }
        testing::step(&mut core, Mono(0) + Duration::from_millis(50), Input::Tick);
        let answers = tell(&mut core, 3, Message::Hello { epoch: 0, nonce: 1 });
        let [Message::Welcome { leading, .. }] = answers[..] else { panic!("{answers:?}") };
        assert_eq!(leading, next.map(|next| (ballot, next)), "{protocol}");
    }
}

/// A node hears only those that have greeted it, and an empty disk has forgotten who has.
#[test]
fn a_node_with_another_disk_is_greeted_again() {
    let mut core = testing::node(3, Protocol::MultiPaxos, Durable::default());
    let mut at = Mono(0);
    let mut greets = |message| {
        tell(&mut core, 2, message);
        at = at + Duration::from_millis(100);
        let sent = testing::sent(testing::step(&mut core, at, Input::Tick));
        sent.into_iter().any(|(to, message)| to == 2 && matches!(message, Message::Hello { .. }))
    };
    for epoch in [0, 4, 0] {
        assert!(greets(Message::Hello { epoch, nonce: 5 }));
        assert!(!greets(welcome(1, 1, Ballot::ZERO, None)));
    }
}

/// The others have not written this incarnation down, and would never count its votes.
#[test]
fn a_late_answer_to_the_greeting_of_an_empty_disk_does_not_end_the_greetings() {
    for (epoch, greets) in [(0, true), (1, false)] {
        let mut core = testing::node(2, Protocol::MultiPaxos, Durable::default());
        let promised = Ballot::ZERO;
        let welcome =
            Message::Welcome { epoch, nonce: 0, known: 0, promised, slot: 0, leading: None, config: 0 };
        testing::tell(&mut core, 2, welcome);
        assert_eq!(core.joining_wakeup() != Mono::NEVER, greets);
    }
}
