//! Schedules that are written down: what seeds find seldom, or never.

use super::*;
use crate::bugs::{Bug, Hooks};
use crate::core::testing::{self, ask, hear, heartbeat, ms, put, tell};
use crate::core::{Config, Durable, Effect, EntryId, Forgotten, Input, Machine, Protocol};

const LATER: Mono = Mono(5_000_000_000);

fn term(round: u64, node: NodeId) -> Ballot {
    Ballot { round, node }
}

/// An entry of a log: slot and term, whose leader was node 2.
fn entry(slot: Slot, round: u64) -> Vote {
    let id = EntryId { node: 2, epoch: round, n: slot };
    Vote { slot, ballot: term(round, 2), entry: Arc::new(Entry { id, command: None }) }
}

/// Node 1 of three, with this log.
fn node(log: &[Vote]) -> Core {
    with_bug(None, log)
}

fn with_bug(bug: Option<Bug>, log: &[Vote]) -> Core {
    let mut durable: Durable = log.iter().cloned().map(Record::Accepted).collect();
    durable.begin_incarnation(Duration::ZERO);
    durable.known = [(2, 1), (3, 1)].into();
    let mut config = Config::new(1, 1..=3, Protocol::Raft);
    config.hooks = Hooks::planted(bug);
    Core::new(config, durable, Mono(0))
}

/// Steps with a disk that is immediate; returns what is sent.
fn hears(core: &mut Core, at: Mono, from: NodeId, message: RaftMessage) -> Vec<RaftMessage> {
    let message = Message::Raft(message);
    said(testing::step(core, at, Input::Message { from, message }))
}

fn said(effects: Vec<Effect>) -> Vec<RaftMessage> {
    let raft = |(_, message)| if let Message::Raft(message) = message { Some(message) } else { None };
    testing::sent(effects).into_iter().filter_map(raft).collect()
}

fn asks(core: &mut Core, from: NodeId, round: u64, last: &Vote) -> bool {
    let (ballot, last) = (term(round, from), (last.ballot, last.slot));
    let answer = hears(core, LATER, from, RaftMessage::RequestVote { pre: false, ballot, last });
    matches!(answer[..], [RaftMessage::Vote { granted: true, .. }])
}

/// A snapshot that ends with `entry(slot, round)`.
fn snapshot(slot: Slot, round: u64) -> Arc<Snapshot> {
    let machine = Machine::default();
    Arc::new(Snapshot { slot, hash: 0, promised: Ballot::ZERO, ballot: term(round, 2), machine })
}

/// Node 1 after a restart with a snapshot up to slot 3, and a log of term 1 in these slots.
fn restarted(slots: std::ops::RangeInclusive<Slot>) -> Core {
    let mut disk: Durable = slots.clone().map(|slot| Record::Accepted(entry(slot, 1))).collect();
    (disk.snapshot, disk.truncated, disk.commit) = (Some(snapshot(3, 1)), slots.start() - 1, 3);
    testing::node(3, Protocol::Raft, disk)
}

fn grants(pre: bool, ballot: Ballot) -> RaftMessage {
    RaftMessage::Vote { pre, ballot, promised: ballot, granted: true }
}

fn stand(core: &mut Core) -> Ballot {
    Raft.stand(core, ms(0));
    testing::step(core, ms(0), Input::Persisted(core.issued));
    core.acceptor.highest_promise()
}

fn elected(mut core: Core) -> Core {
    let ballot = stand(&mut core);
    hears(&mut core, ms(0), 2, grants(false, ballot));
    core
}

/// The first and the last slot of the entries that are sent to node 2.
fn copied(effects: Vec<Effect>) -> Option<(Slot, Slot)> {
    testing::sent(effects).into_iter().find_map(|sent| match sent {
        (2, Message::Raft(RaftMessage::AppendEntries { entries, .. })) => {
            Some((entries[0].slot, entries.last()?.slot))
        }
        _ => None,
    })
}

/// Node 2 answers the leader.
fn appended(core: &mut Core, taken: bool, slot: Slot) -> Vec<Effect> {
    let ballot = core.status().leading.expect("the node leads");
    hear(core, ms(0), 2, Message::Raft(RaftMessage::Appended { ballot, taken, slot }))
}

#[test]
fn a_node_votes_once_a_term_and_for_no_older_log() {
    let log = [entry(1, 1), entry(2, 3)];
    assert!(!asks(&mut node(&log), 2, 4, &entry(9, 2)), "longer, but of an older term");
    assert!(asks(&mut with_bug(Some(Bug::LongestLogWins), &log), 2, 4, &entry(9, 2)));
    assert!(!asks(&mut node(&log), 2, 4, &entry(1, 3)), "of the same term, but shorter");
    let mut core = node(&log);
    assert!(asks(&mut core, 2, 4, &entry(2, 3)));
    assert!(!asks(&mut core, 3, 4, &entry(2, 3)), "it has voted");
    assert!(asks(&mut core, 2, 4, &entry(2, 3)), "the answer may have been lost");
    assert!(asks(&mut core, 3, 5, &entry(2, 3)));
}

/// Figure 8 of the paper: an old entry that is on a majority's disks can still be cut.
#[test]
fn entries_of_earlier_terms_are_committed_by_one_of_this_term() {
    let mut core = node(&[entry(1, 1)]);
    let asked = said(testing::step(&mut core, LATER, Input::Tick));
    let [RaftMessage::RequestVote { pre: true, ballot, .. }, _] = asked[..] else { panic!("{asked:?}") };
    let asked = hears(&mut core, LATER, 2, grants(true, ballot));
    let [RaftMessage::RequestVote { pre: false, ballot, .. }, _] = asked[..] else { panic!("{asked:?}") };
    hears(&mut core, LATER, 2, grants(false, ballot));
    assert_eq!(core.status().leading, Some(ballot));
    let appended = |slot| RaftMessage::Appended { ballot, taken: true, slot };
    hears(&mut core, LATER, 2, appended(1));
    assert_eq!(core.status().applied, 0, "two of three have the entry");
    hears(&mut core, LATER, 2, appended(2));
    assert_eq!(core.status().applied, 2);
}

/// Otherwise the old third entry would be taken for the new leader's.
#[test]
fn a_conflict_cuts_the_log_on_the_disk_too_and_only_what_was_compared_is_chosen() {
    assert_eq!(after_a_conflict(None), [entry(1, 1), entry(2, 2)]);
    assert_eq!(after_a_conflict(Some(Bug::TailNotCut)), [entry(1, 1), entry(2, 2), entry(3, 1)]);
}

fn after_a_conflict(bug: Option<Bug>) -> Vec<Vote> {
    let mut core = with_bug(bug, &[entry(1, 1), entry(2, 1), entry(3, 1)]);
    let ballot = term(2, 2);
    let append =
        RaftMessage::AppendEntries { ballot, after: (term(1, 2), 1), entries: vec![entry(2, 2)], commit: 3 };
    let effects = core.step(LATER, Input::Message { from: 2, message: Message::Raft(append) });
    let records = effects.into_iter().filter_map(|effect| match effect {
        Effect::Persist { records, .. } => Some(records),
        _ => None,
    });
    let mut disk: Durable = (1..=3).map(|slot| Record::Accepted(entry(slot, 1))).collect();
    records.flatten().for_each(|record| disk.apply(record));
    assert_eq!(core.status().applied, 2, "the leader's third entry is not here yet");
    disk.votes.into_values().collect()
}

/// Its log would otherwise pass for one that continues what it has never seen.
#[test]
fn a_log_that_does_not_continue_a_snapshot_is_dropped() {
    let ends = |round| {
        let mut core = node(&[entry(1, 1), entry(2, 1), entry(3, 1)]);
        Raft.installed(&mut core, &snapshot(2, round));
        core.log_end()
    };
    assert_eq!((ends(1), ends(2)), ((term(1, 2), 3), (term(2, 2), 2)));
}

/// With that term it compares its log with those of candidates once it has a vote again.
#[test]
fn a_node_without_a_vote_knows_the_term_of_what_it_has_learned() {
    let forgotten = Forgotten { ballot: term(3, 3), slot: 9 };
    let durable = [Record::Forgotten(Some(forgotten))].into_iter().collect();
    let mut core = testing::node(3, Protocol::Raft, durable);
    let log = [entry(1, 1), entry(2, 3)];
    let (first, second) = (term(1, 2), term(3, 2));
    // An answer may arrive twice, and from a node that does not know the term.
    for (slots, last, base) in [
        (1, first, (first, 1)),
        (2, second, (second, 2)),
        (1, first, (second, 2)),
        (2, Ballot::ZERO, (second, 2)),
    ] {
        let entries = log[..slots].iter().map(|vote| (vote.slot, vote.entry.clone())).collect();
        let message = Message::Chosen { entries, commit: 2, last };
        testing::step(&mut core, Mono(0), Input::Message { from: 2, message });
        assert_eq!(core.raft.base, base);
    }
}

/// No snapshot has an entry that is not committed. A leader that cannot send it commits nothing.
#[test]
fn after_a_restart_a_leader_can_send_the_first_entry_behind_its_snapshot() {
    let mut core = elected(restarted(4..=4));
    let sent = said(appended(&mut core, false, 3));
    let [RaftMessage::AppendEntries { after, .. }] = sent[..] else { panic!("{sent:?}") };
    assert_eq!(after, (term(1, 2), 3));
    // The term before slot 2 is forgotten, so slot 2 itself cannot be sent.
    assert_eq!(copied(appended(&mut elected(restarted(2..=4)), false, 1)), Some((3, 5)));
}

#[test]
fn a_member_that_is_behind_is_sent_one_batch_for_each_answer() {
    let log: Vec<Vote> = (1..=100).map(|slot| entry(slot, 1)).collect();
    let mut core = elected(node(&log));
    let write = |core: &mut Core| copied(testing::step(core, ms(0), ask(put(1))));
    assert_eq!(write(&mut core), Some((102, 102)));
    assert_eq!(copied(appended(&mut core, false, 20)), Some((21, 84)));
    assert_eq!(copied(appended(&mut core, false, 20)), None, "the refusal of an older message");
    assert_eq!(write(&mut core), None);
    assert_eq!(copied(appended(&mut core, false, 10)), Some((11, 74)));
    assert_eq!(copied(appended(&mut core, true, 84)), Some((85, 103)));
    assert_eq!(copied(testing::step(&mut core, ms(150), Input::Tick)), Some((85, 103)), "no answer came");
    assert_eq!(copied(appended(&mut core, true, 103)), None);
    assert_eq!((core.status().applied, core.open_bytes, core.raft.members[&2].due), (103, 0, Mono::NEVER));
}

#[test]
fn a_batch_of_large_entries_fits_into_a_message() {
    let large = |slot| Vote { entry: testing::entry(slot, Some(put(600 << 10))), ..entry(slot, 1) };
    assert_eq!(copied(appended(&mut elected(node(&[1, 2, 3].map(large))), false, 0)), Some((1, 2)));
}

/// §5.3 of the paper.
#[test]
fn entries_are_taken_only_behind_an_equal_or_a_committed_entry() {
    let ballot = term(3, 2);
    for ((slot, round), taken, up_to) in
        [((5, 1), true, 6), ((5, 2), false, 3), ((7, 1), false, 5), ((1, 1), true, 2)]
    {
        let (after, entries) = ((term(round, 2), slot), vec![entry(slot + 1, round)]);
        let append = RaftMessage::AppendEntries { ballot, after, entries, commit: 0 };
        let answer = hears(&mut restarted(4..=5), LATER, 2, append);
        assert_eq!(answer, [RaftMessage::Appended { ballot, taken, slot: up_to }]);
    }
}

#[test]
fn a_late_copy_of_the_last_entry_of_the_snapshot_does_not_cut_the_log() {
    let (mut core, ballot) = (restarted(4..=5), term(1, 2));
    let late =
        RaftMessage::AppendEntries { ballot, after: (ballot, 2), entries: vec![entry(3, 1)], commit: 0 };
    hears(&mut core, LATER, 2, late);
    assert_eq!(core.log_end(), (ballot, 5));
}

#[test]
fn the_leader_of_an_earlier_term_is_refused_and_steps_down() {
    let mut old = elected(node(&[]));
    let ballot = old.status().leading.unwrap();
    let append = RaftMessage::AppendEntries { ballot, after: End::default(), entries: vec![], commit: 0 };
    let refusal = tell(&mut node(&[entry(1, 3)]), 2, Message::Raft(append)).remove(0);
    tell(&mut old, 2, refusal);
    assert_eq!(old.status().leading, None);
}

#[test]
fn a_node_helps_no_candidate_while_its_leader_has_a_lease() {
    for (heard, helps) in [(ms(0), true), (LATER, false)] {
        let mut core = node(&[]);
        hear(&mut core, heard, 2, heartbeat(term(1, 2)));
        assert_eq!(asks(&mut core, 3, 2, &entry(1, 1)), helps);
    }
}

#[test]
fn a_candidate_counts_only_votes_for_its_term_and_only_while_it_stands() {
    let mut core = node(&[]);
    let (earlier, ballot) = (stand(&mut core), stand(&mut core));
    let leads = |mut core: Core, vote| {
        hears(&mut core, LATER, 2, vote);
        core.status().elections_won == 1
    };
    assert!(leads(core.clone(), grants(false, ballot)));
    assert!(!leads(core.clone(), grants(false, earlier)) && !leads(core.clone(), grants(true, ballot)));
    let mut follower = core.clone();
    tell(&mut follower, 3, heartbeat(term(9, 3)));
    assert!(!leads(follower, grants(false, ballot)));
    assert!(asks(&mut core, 3, 9, &entry(1, 1)));
    assert!(!leads(core, grants(false, ballot)));
}

#[test]
fn a_node_votes_again_with_its_last_entry_under_the_original_term() {
    let mut core = node(&[]);
    assert_eq!(Raft.votes_again(&mut core), Some(vec![]));
    core.learn(1, &entry(1, 3).entry, ms(0));
    core.apply(ms(0));
    assert_eq!(Raft.votes_again(&mut core), None, "the term is not known");
    Raft.learned(&mut core, (term(3, 2), 1));
    assert_eq!(Raft.votes_again(&mut core), Some(vec![Record::Accepted(entry(1, 3))]));
    assert_eq!(Raft.votes_again(&mut core), Some(vec![]), "the log has the entry");
}

#[test]
fn an_unanswered_entry_is_sent_again_with_the_term_of_the_entry_before_it() {
    let mut core = elected(node(&[entry(1, 1)]));
    appended(&mut core, true, 1);
    let again = testing::step(&mut core, ms(150), Input::Tick);
    assert_eq!(copied(again.clone()), Some((2, 2)));
    assert!(matches!(said(again)[0], RaftMessage::AppendEntries { after, .. } if after == (term(1, 2), 1)));
}

#[test]
fn an_answer_says_how_long_the_disk_of_the_leader_took() {
    let mut core = elected(node(&[]));
    core.step(ms(1), ask(put(1)));
    appended(&mut core, true, 2);
    let reply = testing::reply(core.step(ms(4), Input::Persisted(core.issued))).unwrap();
    assert_eq!(reply.served.fsync, Duration::from_millis(3));
}
