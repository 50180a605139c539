//! What a node does right, question by question; each is answered `true` unless the bug of that
//! name was planted.
//!
//! ```text
//! if self.config.hooks.honours_lease() { … }        a correct node always does
//! ```
//!
//! The only type of this module that the rest of the crate meets.

use std::collections::BTreeSet;

use super::Bug;
use crate::core::NodeId;

/// What a node does right. Empty (the default) is a correct node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Hooks(u128);

impl Hooks {
    /// Hooks of a node with these bugs planted.
    pub fn planted(bugs: impl IntoIterator<Item = Bug>) -> Self {
        Hooks(bugs.into_iter().fold(0, |bits, bug| bits | (1 << bug as u128)))
    }

    /// Names of the planted bugs.
    pub fn names(self) -> Vec<&'static str> {
        super::catalogue().iter().filter(|info| !self.lacks(info.bug)).map(|info| info.name).collect()
    }

    fn lacks(self, bug: Bug) -> bool {
        self.0 & (1 << bug as u128) == 0
    }

    /// A promise is written before it is answered, and what a vote promised is known again after a
    /// restart.
    pub fn writes_promises(self) -> bool {
        self.lacks(Bug::PromiseNotWritten)
    }

    /// A promise is synced before it is answered, and what a vote promised is known again after a
    /// power failure.
    pub fn syncs_promises(self) -> bool {
        self.lacks(Bug::PromiseNotFsynced)
    }

    /// A promise outlives its node's process and power, in whatever file it is.
    pub fn keeps_promises(self) -> bool {
        self.writes_promises() && self.syncs_promises()
    }

    /// Time is measured on a clock that only ever grows, whatever the time of day.
    pub fn measures_monotonic_time(self) -> bool {
        self.lacks(Bug::LeaseOnWallClock)
    }

    /// An acceptance is synced before it is answered.
    pub fn syncs_acceptances(self) -> bool {
        self.lacks(Bug::AcceptNotSynced)
    }

    /// An acceptor refuses to accept below its promise.
    pub fn heeds_promise(self) -> bool {
        self.lacks(Bug::AcceptBelowPromise)
    }

    /// A new leader proposes the values that its quorum reported.
    pub fn heeds_reported_votes(self) -> bool {
        self.lacks(Bug::IgnoreAccepted)
    }

    /// How many of `voters` nodes are a quorum.
    pub fn quorum(self, voters: usize) -> usize {
        let main = voters / 2 + 1;
        if !self.lacks(Bug::QuorumOffByOne) {
            return (voters / 2).max(1);
        }
        if self.lacks(Bug::AuxiliariesNotCounted) { main } else { main / 2 + 1 }
    }

    /// How many of `voters` nodes grant a lease.
    pub fn lease_quorum(self, voters: usize) -> usize {
        let main = voters / 2 + 1;
        if self.lacks(Bug::LeaseFromMainMembers) { self.quorum(voters) } else { main / 2 + 1 }
    }

    /// A follower sends linearizable reads to the leader.
    pub fn forwards_reads(self) -> bool {
        self.lacks(Bug::FollowerReads)
    }

    /// A granted lease keeps an acceptor, and a would-be candidate, from helping anyone else.
    pub fn honours_lease(self) -> bool {
        self.lacks(Bug::LeaseNotWaitedOut)
    }

    /// A lease is counted from the send time of its heartbeat, less the drift of the clocks.
    pub fn counts_lease_from_send(self) -> bool {
        self.lacks(Bug::LeaseFromAck)
    }

    /// Duplicates are answered from the session table.
    pub fn consults_sessions(self) -> bool {
        self.lacks(Bug::RetryAppliedTwice)
    }

    /// A replica waits for the slots that it does not have.
    pub fn waits_for_holes(self) -> bool {
        self.lacks(Bug::ApplySkipsHoles)
    }

    /// The leader answers when the command is chosen and applied.
    pub fn answers_after_quorum(self) -> bool {
        self.lacks(Bug::AckBeforeQuorum)
    }

    /// Of the reported votes the one with the highest ballot counts.
    pub fn picks_highest_vote(self) -> bool {
        self.lacks(Bug::LowestVote)
    }

    /// The ballot of a vote stays what it was voted under when a higher one is promised.
    pub fn keeps_two_ballots(self) -> bool {
        self.lacks(Bug::OneBallotField)
    }

    /// Voters are counted, not their messages.
    pub fn counts_voters(self) -> bool {
        self.lacks(Bug::CountsReplies)
    }

    /// A follower takes its own vote for chosen only if it is one under the leader's ballot.
    pub fn matches_ballot_when_learning(self) -> bool {
        self.lacks(Bug::LearnsAnyVote)
    }

    /// What may still happen is not called a failure.
    pub fn admits_doubt(self) -> bool {
        self.lacks(Bug::DoubtIsFailure)
    }

    /// A new leader reads when the first entry of its own is applied.
    pub fn waits_for_barrier(self) -> bool {
        self.lacks(Bug::ReadsBeforeBarrier)
    }

    /// A read-index read is confirmed by a round that was sent after it had arrived.
    pub fn confirms_after_arrival(self) -> bool {
        self.lacks(Bug::ReadIndexUnconfirmed)
    }

    /// A read-index read waits until its index is applied.
    pub fn waits_for_index(self) -> bool {
        self.lacks(Bug::ReadIndexUnapplied)
    }

    /// A quorum read asks for the newest slot voted for.
    pub fn asks_for_votes(self) -> bool {
        self.lacks(Bug::QuorumReadApplied)
    }

    /// A compare-and-set that fails has gone through the log.
    pub fn decides_every_cas(self) -> bool {
        self.lacks(Bug::CasAnsweredLocally)
    }

    /// A proposer that was outbid waits before it tries again.
    pub fn backs_off(self) -> bool {
        self.lacks(Bug::NeverBacksOff)
    }

    /// A snapshot holds the sessions as well.
    pub fn snapshots_sessions(self) -> bool {
        self.lacks(Bug::SnapshotWithoutSessions)
    }

    /// The log is truncated when the snapshot that covers it is on the disk.
    pub fn truncates_after_snapshot(self) -> bool {
        self.lacks(Bug::TruncatedTooEarly)
    }

    /// An unreadable record with readable ones behind it is damage, and not the end of the log.
    pub fn tells_damage_from_end(self) -> bool {
        self.lacks(Bug::DamageTakenForEnd)
    }

    /// A node that has lost its disk has no vote at first.
    pub fn waits_after_wipe(self) -> bool {
        self.lacks(Bug::WipedNodeVotes)
    }

    /// An acceptor remembers its promise and vote for a slot after it is decided.
    pub fn remembers_decided_slots(self) -> bool {
        self.lacks(Bug::DecidedSlotsForgotten)
    }

    /// A new leader proposes a no-op where nothing was reported.
    pub fn fills_gaps(self) -> bool {
        self.lacks(Bug::GapsNotFilled)
    }

    /// An update is computed from the state that it meets in the log.
    pub fn computes_in_order(self) -> bool {
        self.lacks(Bug::ComputedOnArrival)
    }

    /// A transaction reads what is decided, at its place in the log.
    pub fn decides_every_transaction(self) -> bool {
        self.lacks(Bug::UndecidedIsShown)
    }

    /// A node asks for the chosen values that it has missed.
    pub fn fetches_what_is_missing(self) -> bool {
        self.lacks(Bug::NeverCatchesUp)
    }

    /// Fast Paxos: how many of `voters` choose in a fast round. Two sets of so many nodes and any
    /// majority have a node in common.
    pub fn fast_quorum(self, voters: usize) -> usize {
        if self.lacks(Bug::FastQuorumTooSmall) {
            (voters * 3).div_ceil(4)
        } else {
            (voters * 3 / 4).max(voters / 2 + 1)
        }
    }

    /// Fast Paxos: the votes of a fast round are counted by value.
    pub fn counts_fast_votes(self) -> bool {
        self.lacks(Bug::RecoveryTakesAnyVote)
    }

    /// Fast Paxos: a node votes once in a round.
    pub fn votes_once_a_round(self) -> bool {
        self.lacks(Bug::VotesAgainInAFastRound)
    }

    /// Fast Paxos: the leader proposes what may have been chosen.
    pub fn heeds_fast_votes(self) -> bool {
        self.lacks(Bug::AnyValueAfterCollision)
    }

    /// Fast Paxos: reads are entries of the log.
    pub fn reads_through_the_log(self) -> bool {
        self.lacks(Bug::LeaseReadInFastRound)
    }

    /// Fast Paxos: a command waits until its slot is decided.
    pub fn waits_for_its_slot(self) -> bool {
        self.lacks(Bug::NextSlotTooEarly)
    }

    /// A leader that has proposed a change of the members proposes nothing behind it.
    pub fn stops_at_a_change(self) -> bool {
        self.lacks(Bug::ProposesBehindAChange)
    }

    /// Cheap Paxos: an auxiliary member keeps what it votes for.
    pub fn auxiliaries_keep_entries(self) -> bool {
        self.lacks(Bug::AuxiliaryVotesBlank)
    }

    /// Cheap Paxos: a change of the members is an entry of the log.
    pub fn changes_members_by_the_log(self) -> bool {
        self.lacks(Bug::RemovedByTimeout)
    }

    /// Cheap Paxos: an auxiliary member forgets nothing before it is a member no more.
    pub fn auxiliaries_remember(self) -> bool {
        self.lacks(Bug::AuxiliaryForgetsEarly)
    }

    /// Raft: a vote goes to a log that is as new as the own.
    pub fn compares_logs(self) -> bool {
        self.lacks(Bug::LogNotCompared)
    }

    /// Raft: the newer of two logs is the one with the newer last term, and only then the longer.
    pub fn compares_terms_first(self) -> bool {
        self.lacks(Bug::LongestLogWins)
    }

    /// Raft: entries are taken if the one before them is here.
    pub fn checks_previous_entry(self) -> bool {
        self.lacks(Bug::PreviousEntryNotChecked)
    }

    /// Raft: entries that are here already stay, and so does what is behind them.
    pub fn keeps_what_agrees(self) -> bool {
        self.lacks(Bug::SuffixAlwaysCut)
    }

    /// Raft: an entry that differs goes, and so does what is behind it.
    pub fn cuts_the_tail(self) -> bool {
        self.lacks(Bug::TailNotCut)
    }

    /// Raft: a refused message is none that was taken.
    pub fn tells_refusals(self) -> bool {
        self.lacks(Bug::RefusalCounts)
    }

    /// Byzantine agreement: how many of `voters` decide if `liars` of them lie. Any two sets of so
    /// many have an honest node in common.
    pub fn bft_quorum(self, voters: usize, liars: usize) -> usize {
        if self.lacks(Bug::QuorumOf2fAnd1) { (voters + liars) / 2 + 1 } else { 2 * liars + 1 }
    }

    /// Byzantine agreement: how many nodes of a later round prove that an honest one is there.
    pub fn nodes_that_move_all(self, liars: usize) -> usize {
        if self.lacks(Bug::OneNodeMovesAll) { liars + 1 } else { 1 }
    }

    /// Byzantine agreement: how many nodes have signed a proof.
    pub fn count_voters(self, voters: &[NodeId]) -> usize {
        let different = voters.iter().collect::<BTreeSet<_>>().len();
        if self.lacks(Bug::CountsSignatures) { different } else { voters.len() }
    }

    /// Byzantine agreement: a proposal that rests on an earlier vote comes with its proof.
    pub fn checks_proofs(self) -> bool {
        self.lacks(Bug::UnlockNotProven)
    }

    /// Byzantine agreement: a command is its client's.
    pub fn checks_clients(self) -> bool {
        self.lacks(Bug::ClientsNotChecked)
    }

    /// Copies that agree later: how many of them are a quorum.
    pub fn copies_in_a_quorum(self, copies: usize) -> usize {
        if self.lacks(Bug::HalfIsQuorum) { copies / 2 + 1 } else { (copies / 2).max(1) }
    }

    /// Copies that agree later: a node's note of a write is no copy of it.
    pub fn tells_notes_from_copies(self) -> bool {
        self.lacks(Bug::FallbackCounts)
    }

    /// Copies that agree later: a write that some copies may have did not fail.
    pub fn admits_partial_writes(self) -> bool {
        self.lacks(Bug::PartialIsFailure)
    }

    /// Copies that agree later: what a copy confirms or shows is on its disk.
    pub fn answers_after_disk(self) -> bool {
        self.lacks(Bug::AnswersBeforeDisk)
    }

    /// Copies that agree later: a read is answered when copies that were behind have its value.
    pub fn awaits_repairs(self) -> bool {
        self.lacks(Bug::RepairNotAwaited)
    }

    /// Copies that agree later: of how many copies the newest stamp is asked for, to write above
    /// it.
    pub fn copies_asked_for_a_stamp(self, quorum: usize) -> usize {
        if self.lacks(Bug::StampOfOne) { quorum } else { 1 }
    }

    /// Copies that agree later: of two versions all copies keep the same one.
    pub fn breaks_ties(self) -> bool {
        self.lacks(Bug::TiesByArrival)
    }

    /// Copies that agree later: a digest tells two versions apart.
    pub fn digests_stamps(self) -> bool {
        self.lacks(Bug::DigestOfKeys)
    }

    /// Copies that agree later: what was deleted leaves a mark that is as new as the deletion.
    pub fn remembers_deletes(self) -> bool {
        self.lacks(Bug::DeleteForgets)
    }

    /// Copies that agree later: a write that copies lack is noted on the disk.
    pub fn writes_notes(self) -> bool {
        self.lacks(Bug::NotesInMemory)
    }

    /// Copies that agree later: notes are read at a start.
    pub fn reads_notes(self) -> bool {
        self.lacks(Bug::NotesNotRead)
    }

    /// Copies that agree later: a note stays until every copy has confirmed it.
    pub fn keeps_notes(self) -> bool {
        self.lacks(Bug::NotesGivenUp)
    }

    /// Transactions over several groups: how many of them must vote yes.
    pub fn groups_that_commit(self, groups: usize) -> usize {
        if self.lacks(Bug::CommitsBySome) { groups } else { groups - 1 }
    }

    /// Transactions over several groups: keys stay locked until the end is known.
    pub fn keeps_locks(self) -> bool {
        self.lacks(Bug::UnlocksAfterVote)
    }

    /// Transactions over several groups: a locked key is not read.
    pub fn reads_heed_locks(self) -> bool {
        self.lacks(Bug::ReadsPastLocks)
    }

    /// Transactions over several groups: the end is told until each group has noted it.
    pub fn repeats_the_end(self) -> bool {
        self.lacks(Bug::EndToldOnce)
    }

    /// Transactions over several groups: a group sees to the end of what it has voted for.
    pub fn ends_what_others_left(self) -> bool {
        self.lacks(Bug::LeftToTheCarrier)
    }

    /// Byzantine agreement: a vote is on the disk before it is told.
    pub fn remembers_signed_votes(self) -> bool {
        self.lacks(Bug::SignedVoteForgotten)
    }
}
