//! The catalogue of bugs that can be planted on purpose.
//!
//! ```text
//! $ TRIBUNAL_RUN=1 paxos-kv --bug accept-not-synced …
//! ```
//!
//! Each bug is a change of one or two lines at one place. A reader of the core can ignore all of
//! them: every method of [`Hooks`] states what a correct node does ("writes promises", "honours the
//! lease"), and answers `true` unless the bug of that name was planted. Bugs break the node's own
//! promises, never its environment.

mod removed;

mod hooks;

pub use hooks::Hooks;

/// What is known about a planted bug.
#[derive(Clone, Copy, Debug)]
pub struct BugInfo {
    /// Which one.
    pub bug: Bug,
    /// Name on the command line.
    pub name: &'static str,
    /// Kind of mistake: `durability`, `snapshot`, `acceptor`, `proposer`, `quorum`, `read`,
    /// `lease`, `session`, `learner`, `client`.
    pub family: &'static str,
    /// The test of the tester that shows it best.
    pub workload: &'static str,
    /// The fault plan that shows it best.
    pub plan: &'static str,
    /// The promise or invariant that it breaks.
    pub breaks: &'static str,
}

/// Makes [`Bug`] and the catalogue from one row for each bug: name, family, test, fault plan, and
/// what it breaks. `docs/bugs.md` has their stories.
macro_rules! bugs {
    ($($bug:ident = $name:literal, $family:literal, $workload:literal, $plan:literal, $breaks:literal;)*) => {
        /// One planted bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        #[allow(missing_docs)] // each is described in `catalogue`
        pub enum Bug {
            $($bug,)*
        }

        static CATALOGUE: &[BugInfo] = &[$(BugInfo {
            bug: Bug::$bug,
            name: $name,
            family: $family,
            workload: $workload,
            plan: $plan,
            breaks: $breaks,
        },)*];
    };
}

bugs! {
    PromiseNotWritten = "promise-not-written", "durability", "hunt-three", "promise-churn",
        "a promise is kept across a restart (P1): it is answered, but its record never enters the \
         log, and votes do not bring it back";
    AcceptNotSynced = "accept-not-synced", "durability", "hunt", "kill-all",
        "a chosen value is on the disks of a majority: an acceptance is answered before its \
         record is synced";
    AcceptBelowPromise = "accept-below-promise", "acceptor", "hunt-basic", "duel",
        "no acceptance below the promise (P2)";
    IgnoreAccepted = "ignore-accepted", "proposer", "hunt", "kill-all",
        "a new leader proposes the reported value of the highest ballot (P3)";
    QuorumOffByOne = "quorum-off-by-one", "quorum", "hunt", "split-leader",
        "any two quorums intersect: N/2 nodes count as a majority";
    FollowerReads = "follower-reads", "read", "hunt", "chaos",
        "a linearizable read is answered by the leader or through the log";
    LeaseNotWaitedOut = "lease-not-waited-out", "lease", "hunt-reads", "split-long",
        "no acceptor helps a new leader before the lease it has granted is over";
    LeaseFromAck = "lease-from-ack", "lease", "hunt-reads", "split-long",
        "a lease runs from the moment its heartbeat was sent, shortened by the clocks' drift: \
         here it runs from the acknowledgement, twice as long";
    RetryAppliedTwice = "retry-applied-twice", "session", "hunt-retry", "leader-pause",
        "a command (client, seq) is applied once: the session table is not consulted";
    ApplySkipsHoles = "apply-skips-holes", "learner", "hunt-wide", "flaky",
        "entries are applied in the order of their slots, without gaps";
    AckBeforeQuorum = "ack-before-quorum", "proposer", "hunt", "leader-churn",
        "OK means chosen: here the leader answers as soon as it has proposed";
    PromiseNotFsynced = "promise-not-fsynced", "durability", "hunt-three", "promise-power",
        "a promise is kept across a power failure (P1): it is written to a file of its own that \
         is never synced, and votes do not bring it back";
    LeaseOnWallClock = "lease-on-wall-clock", "lease", "hunt-reads", "skewed-split",
        "a lease is measured on a clock that only ever grows: here it is measured by the time of \
         day";
    LowestVote = "lowest-vote", "proposer", "hunt-three", "storm",
        "a new leader proposes the value of the highest reported ballot (P3): here of the lowest";
    OneBallotField = "one-ballot-field", "acceptor", "hunt-basic", "duel",
        "a vote is reported under the ballot that it was given under (P3): here promising a \
         ballot relabels the votes";
    CountsReplies = "counts-replies", "quorum", "hunt", "storm",
        "a quorum is a set of nodes: here a repeated acceptance counts twice. Harmless with three \
         nodes, where the own vote and any other are a majority";
    LearnsAnyVote = "learns-any-vote", "learner", "hunt-wide", "split-leader",
        "a commit index speaks of the leader's values: here of whatever the follower has voted \
         for";
    DoubtIsFailure = "doubt-is-failure", "client", "hunt", "leader-churn",
        "a failure means that the command was never applied: here one whose fate is unknown is \
         refused as if nothing had happened";
    ReadsBeforeBarrier = "reads-before-barrier", "read", "hunt-reads", "leader-churn",
        "leader completeness: here a new leader reads before it knows all that its predecessor \
         has answered";
    ReadIndexUnconfirmed = "read-index-unconfirmed", "read", "hunt-index", "split-long",
        "a confirmation must be newer than the read: here the last one that there was is enough";
    ReadIndexUnapplied = "read-index-unapplied", "read", "hunt-index", "leader-churn",
        "the state must contain the index: here a new leader answers before its barrier is \
         applied";
    QuorumReadApplied = "quorum-read-applied", "read", "hunt-quorum", "chaos",
        "one of any majority knows a chosen slot, but perhaps only as a vote: here nodes tell \
         what they have applied";
    CasAnsweredLocally = "cas-answered-locally", "read", "hunt", "split-long",
        "a failed compare-and-set is a read: here it is answered from local state";
    NeverBacksOff = "never-backs-off", "proposer", "register-basic", "none",
        "progress: two proposers outbid each other for ever";
    SnapshotWithoutSessions = "snapshot-without-sessions", "snapshot", "hunt-snapshots", "storm",
        "a command is applied once: here snapshots hold keys and values, and no sessions";
    TruncatedTooEarly = "truncated-too-early", "snapshot", "hunt-snapshots", "kill-all",
        "the log is truncated only when the snapshot that covers it is on the disk: here as soon \
         as it is begun";
    DamageTakenForEnd = "damage-taken-for-end", "durability", "hunt-three", "bit-churn",
        "what was synced is not forgotten: here an unreadable record in the middle of the log \
         passes for its torn end, and what is behind is cut off";
    WipedNodeVotes = "wiped-node-votes", "acceptor", "hunt-three", "wipe",
        "a majority that remembers: here a node that has lost its disk votes at once";
    DecidedSlotsForgotten = "decided-slots-forgotten", "acceptor", "hunt-basic", "storm",
        "a promise is kept for ever (P1, P2): here an acceptor forgets promise and vote of a slot \
         when that is decided";
    GapsNotFilled = "gaps-not-filled", "proposer", "hunt-wide", "flaky",
        "progress: a slot that no leader proposes for holds up all after it";
    ComputedOnArrival = "computed-on-arrival", "client", "append", "none",
        "an update is computed from the state that it meets in the log: here from what the node \
         that was asked has applied";
    UndecidedIsShown = "undecided-is-shown", "read", "long-fork", "partition",
        "a transaction reads what is decided: here a node answers with what it has applied, and \
         with what its own clients have just asked for";
    NeverCatchesUp = "never-catches-up", "learner", "convergence", "kill",
        "every replica comes to the same state: here a node never asks for what it has missed";
    FastQuorumTooSmall = "fast-quorum-too-small", "fast", "hunt-fast", "flaky",
        "two fast quorums and a majority have a node in common: here 3N/4 is rounded down";
    RecoveryTakesAnyVote = "recovery-takes-any-vote", "fast", "hunt-fast", "flaky",
        "after a fast round the most frequent value may have been chosen: here any of its votes \
         counts, as after a classic one";
    VotesAgainInAFastRound = "votes-again-in-a-fast-round", "fast", "hunt-fast", "none",
        "a node votes once in each round: here a second proposer's value replaces the first one's";
    AnyValueAfterCollision = "any-value-after-collision", "fast", "hunt-fast", "flaky",
        "what may have been chosen is proposed again: here the leader picks freely";
    LeaseReadInFastRound = "lease-read-in-fast-round", "fast", "hunt-fast", "flaky",
        "a leader that lets others propose does not know what they have answered: here it reads \
         from its memory";
    NextSlotTooEarly = "next-slot-too-early", "fast", "hunt-fast-plain", "flaky",
        "a command has one slot until that is known to have another value: here it is proposed \
         elsewhere when an answer is late";
    AuxiliaryVotesBlank = "auxiliary-votes-blank", "cheap", "hunt-cheap", "kill",
        "a vote is a copy: here an auxiliary member votes without keeping the entry";
    RemovedByTimeout = "removed-by-timeout", "cheap", "hunt-cheap", "partition",
        "only a chosen change removes a member: here the leader's own suspicion does";
    AuxiliaryForgetsEarly = "auxiliary-forgets-early", "cheap", "hunt-cheap", "cut-off",
        "only a chosen change releases an auxiliary member: here it forgets its votes when the change \
         is proposed";
    ProposesBehindAChange = "proposes-behind-a-change", "cheap", "hunt-cheap-five", "kill",
        "what is behind a change of the members is decided by the new ones: here the old ones go on";
    AuxiliariesNotCounted = "auxiliaries-not-counted", "cheap", "hunt-cheap-five", "split-leader",
        "any two quorums intersect: here a majority of the main members is one";
    LeaseFromMainMembers = "lease-from-main-members", "cheap", "hunt-cheap-five", "split-long",
        "a lease is granted by a majority, which then helps no other leader: here by one of the main \
         members";
    LogNotCompared = "log-not-compared", "raft", "hunt-raft", "leader-churn",
        "a leader has everything that was committed: here a node votes for any candidate";
    LongestLogWins = "longest-log-wins", "raft", "hunt-raft", "none",
        "of two logs the one with the newer last term is newer: here the longer one";
    PreviousEntryNotChecked = "previous-entry-not-checked", "raft", "hunt-raft", "leader-churn",
        "logs that have an entry in common are the same up to it: here entries are taken without a \
         look at the one before them";
    SuffixAlwaysCut = "suffix-always-cut", "raft", "hunt-raft", "flaky",
        "only a conflict cuts a log: here every message does, also an old one";
    TailNotCut = "tail-not-cut", "raft", "hunt-raft", "none",
        "a conflict cuts everything behind it: here the entry alone is replaced";
    RefusalCounts = "refusal-counts", "raft", "hunt-raft", "split-leader",
        "a copy counts once it was compared: here a refusal passes for a copy up to the slot that \
         it names";
    QuorumOf2fAnd1 = "quorum-of-2f-and-1", "bft", "hunt-bft-six", "partition",
        "two quorums have an honest node in common: 2F + 1 are enough for that only if there are \
         3F + 1 nodes";
    SignedVoteForgotten = "signed-vote-forgotten", "bft", "hunt-bft", "kill-all",
        "a node gives one vote where there is one: here it does not write it down, and gives another \
         one after a restart";
    UnlockNotProven = "unlock-not-proven", "bft", "hunt-liar", "storm",
        "a lock is given up for a quorum's votes only: here for a proposer's word that there are some";
    CountsSignatures = "counts-signatures", "bft", "hunt-liar", "none",
        "a proof has the votes of different nodes: here one node's vote counts as often as it is there";
    ClientsNotChecked = "clients-not-checked", "bft", "hunt-liar", "none",
        "a command is a client's, who has signed it: here a proposer can make some up";
    OneNodeMovesAll = "one-node-moves-all", "bft", "hunt-liar", "none",
        "progress: only F + 1 nodes prove that an honest one is in a later round: here one is enough";
    HalfIsQuorum = "half-is-quorum", "copies", "hunt-eventual", "partition",
        "any two quorums of copies have one in common: here half of the copies are enough";
    FallbackCounts = "fallback-counts", "copies", "hunt-eventual-wide", "partition",
        "a write is on as many copies as its level says: here the note of a node that has no copy \
         counts as one";
    PartialIsFailure = "partial-is-failure", "client", "hunt-eventual", "partition",
        "a failure means that nothing was written: here a write that ran out of time has failed, \
         though some copies have it";
    AnswersBeforeDisk = "answers-before-disk", "durability", "hunt-eventual", "kill-all",
        "what a copy confirms or shows is on its disk: here it answers at once";
    RepairNotAwaited = "repair-not-awaited", "read", "hunt-eventual", "storm",
        "what a read has shown is on a quorum: here it is answered before copies that were behind \
         are repaired";
    StampOfOne = "stamp-of-one", "copies", "hunt-eventual", "partition",
        "a write supersedes all that were acknowledged before it: its stamp is above a quorum's \
         newest; here above that of the first copy to answer";
    TiesByArrival = "ties-by-arrival", "copies", "eventual", "none",
        "of two versions all copies keep the same one: here, within 20 ms, the one that has come \
         last";
    DigestOfKeys = "digest-of-keys", "repair", "eventual-digests", "storm",
        "copies with the same digest hold the same: here digests leave out the versions";
    DeleteForgets = "delete-forgets", "repair", "eventual", "partition",
        "a deletion is a version like any other: here the key is gone, and comes back from a copy \
         that has missed it";
    NotesInMemory = "notes-in-memory", "repair", "eventual-notes", "storm",
        "a write reaches every copy in the end: here notes of those that lack it die with their node";
    NotesNotRead = "notes-not-read", "repair", "eventual-notes", "storm",
        "a write reaches every copy in the end: here notes are written, and not read at a start";
    NotesGivenUp = "notes-given-up", "repair", "eventual-notes", "partition",
        "a write reaches every copy in the end: here a copy that is silent for a second is given up";
    ReadsPastLocks = "reads-past-locks", "transaction", "hunt-groups", "none",
        "what is being changed is not read: here reads do not look at locks";
    UnlocksAfterVote = "unlocks-after-vote", "transaction", "hunt-groups", "none",
        "keys stay locked until the end is known: here until the vote is given";
    CommitsBySome = "commits-by-some", "transaction", "hunt-groups", "none",
        "a transaction is committed if all groups have voted yes: here one may be missing";
    EndToldOnce = "end-told-once", "transaction", "bank-saga", "storm",
        "what is committed is done, and what is aborted undone, by every group: here a group that \
         does not hear of the end is not told again";
    LeftToTheCarrier = "left-to-the-carrier", "transaction", "hunt-groups", "storm",
        "a transaction ends whichever node dies: here groups wait for the node that has begun it";
}

/// Every bug that can be planted, in the order in which they are best explained.
pub fn catalogue() -> &'static [BugInfo] {
    CATALOGUE
}

/// `--bug` named something that is not in the catalogue.
#[derive(Debug, thiserror::Error)]
#[error("there is no bug `{name}`{}", did_you_mean(.name))]
pub struct UnknownBug {
    /// What was asked for.
    pub name: String,
}

/// The bug called `name`.
///
/// # Errors
/// [`UnknownBug`] with the nearest name and the list of all.
pub fn find(name: &str) -> Result<Bug, UnknownBug> {
    CATALOGUE
        .iter()
        .find(|info| info.name == name)
        .map(|info| info.bug)
        .ok_or_else(|| UnknownBug { name: name.to_owned() })
}

fn names() -> String {
    CATALOGUE.iter().map(|info| info.name).collect::<Vec<_>>().join(", ")
}

fn did_you_mean(name: &str) -> String {
    if let Some(replacement) = removed::replacement(name) {
        return format!(": it was removed; its nearest replacement is `{replacement}` (docs/upgrading.md)");
    }
    CATALOGUE
        .iter()
        .map(|info| (strsim::jaro_winkler(name, info.name), info.name))
        .filter(|(likeness, _)| *likeness > 0.75)
        .max_by(|a, b| a.0.total_cmp(&b.0))
        .map_or_else(
            || format!(" (there is {})", names()),
            |(_, nearest)| format!("; did you mean `{nearest}`?"),
        )
}

impl Bug {
    /// Its entry in the catalogue.
    pub fn info(self) -> &'static BugInfo {
        &CATALOGUE[self as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bug_is_found_by_its_name_and_has_a_story() {
        let stories = include_str!("../../docs/bugs.md");
        for (index, info) in catalogue().iter().enumerate() {
            assert_eq!(info.bug as usize, index);
            assert!(stories.contains(&format!("| `{}` |", info.name)), "{} has no story", info.name);
            assert_eq!(find(info.name).unwrap(), info.bug);
            assert_eq!(Hooks::planted([info.bug]).names(), [info.name]);
        }
        assert!(Hooks::default().names().is_empty());
    }

    #[test]
    fn an_unknown_name_is_told_its_nearest() {
        let error = find("follower-read").unwrap_err().to_string();
        assert!(error.contains("did you mean `follower-reads`?"), "{error}");
        assert!(find("x").unwrap_err().to_string().contains("quorum-off-by-one"));
    }

    #[test]
    fn a_correct_quorum_is_a_majority_and_the_planted_one_is_not() {
        for voters in 1..10 {
            assert!(2 * Hooks::default().quorum(voters) > voters);
        }
        assert_eq!(Hooks::planted([Bug::QuorumOffByOne]).quorum(5), 2);
        assert_eq!(Hooks::planted([Bug::QuorumOffByOne]).quorum(3), 1);
    }
}
