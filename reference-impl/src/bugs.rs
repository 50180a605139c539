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
/// what it breaks. `docs/paxos-kv/injected-bugs.md` has their stories.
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
        "a Paxos promise is sent but never logged, so a restart loses it (P1)";
    AcceptNotSynced = "accept-not-synced", "durability", "hunt", "kill-all",
        "an accept is acknowledged before its record is synced";
    AcceptBelowPromise = "accept-below-promise", "acceptor", "hunt-basic", "duel",
        "an acceptor accepts a ballot below its Paxos promise (P2)";
    IgnoreAccepted = "ignore-accepted", "proposer", "hunt", "kill-all",
        "a new leader ignores the accepted values that acceptors report (P3)";
    QuorumOffByOne = "quorum-off-by-one", "quorum", "hunt", "split-leader",
        "N/2 nodes count as a majority, so quorums need not intersect";
    FollowerReads = "follower-reads", "read", "hunt", "chaos",
        "followers serve linearizable reads from local state";
    LeaseNotWaitedOut = "lease-not-waited-out", "lease", "hunt-reads", "split-long",
        "an acceptor supports a new leader before the lease it granted has expired";
    LeaseFromAck = "lease-from-ack", "lease", "hunt-reads", "split-long",
        "a lease runs from the acknowledgement instead of from the heartbeat, and twice as long";
    RetryAppliedTwice = "retry-applied-twice", "session", "hunt-retry", "leader-pause",
        "the session table is not consulted, so a retried command is applied twice";
    ApplySkipsHoles = "apply-skips-holes", "learner", "hunt-wide", "flaky",
        "entries are applied despite gaps in the log";
    AckBeforeQuorum = "ack-before-quorum", "proposer", "hunt", "leader-churn",
        "the leader acknowledges a command as soon as it has proposed it";
    PromiseNotFsynced = "promise-not-fsynced", "durability", "hunt-three", "promise-power",
        "a Paxos promise is written but never synced, so a power failure loses it (P1)";
    LeaseOnWallClock = "lease-on-wall-clock", "lease", "hunt-reads", "skewed-split",
        "leases are measured on the wall clock instead of a monotonic clock";
    LowestVote = "lowest-vote", "proposer", "hunt-three", "storm",
        "a new leader proposes the value of the lowest reported ballot instead of the highest (P3)";
    OneBallotField = "one-ballot-field", "acceptor", "hunt-basic", "duel",
        "a Paxos promise overwrites the ballot of earlier votes (P3)";
    CountsReplies = "counts-replies", "quorum", "hunt", "storm",
        "a duplicated acceptance counts twice towards a quorum; harmless with three nodes";
    LearnsAnyVote = "learns-any-vote", "learner", "hunt-wide", "split-leader",
        "a follower commits its own vote for a slot, even if the leader's value differs";
    DoubtIsFailure = "doubt-is-failure", "client", "hunt", "leader-churn",
        "a command with an unknown outcome is reported as failed";
    ReadsBeforeBarrier = "reads-before-barrier", "read", "hunt-reads", "leader-churn",
        "a new leader serves reads before it has learned all that its predecessor committed";
    ReadIndexUnconfirmed = "read-index-unconfirmed", "read", "hunt-index", "split-long",
        "a read-index read reuses a leadership confirmation that is older than the read";
    ReadIndexUnapplied = "read-index-unapplied", "read", "hunt-index", "leader-churn",
        "a new leader serves read-index reads before its barrier is applied";
    QuorumReadApplied = "quorum-read-applied", "read", "hunt-quorum", "chaos",
        "in a quorum read, nodes report their applied index instead of their highest vote";
    CasAnsweredLocally = "cas-answered-locally", "read", "hunt", "split-long",
        "a failed compare-and-set is served from local state";
    NeverBacksOff = "never-backs-off", "proposer", "register-basic", "none",
        "proposers never back off, and livelock";
    SnapshotWithoutSessions = "snapshot-without-sessions", "snapshot", "hunt-snapshots", "storm",
        "snapshots omit the session table, so a retried command is applied twice";
    TruncatedTooEarly = "truncated-too-early", "snapshot", "hunt-snapshots", "kill-all",
        "the log is truncated before the snapshot that covers it is on disk";
    DamageTakenForEnd = "damage-taken-for-end", "durability", "hunt-three", "bit-churn",
        "a corrupt record in the middle of the log is taken for a torn tail, and the rest is truncated";
    WipedNodeVotes = "wiped-node-votes", "acceptor", "hunt-three", "wipe",
        "a node that has lost its disk votes immediately";
    DecidedSlotsForgotten = "decided-slots-forgotten", "acceptor", "hunt-basic", "storm",
        "an acceptor forgets its Paxos promise and vote once a slot is decided (P1, P2)";
    GapsNotFilled = "gaps-not-filled", "proposer", "hunt-wide", "flaky",
        "a new leader leaves gaps in the log, which block all later slots";
    ComputedOnArrival = "computed-on-arrival", "client", "append", "none",
        "an update is computed from the receiving node's state instead of at its position in the log";
    UndecidedIsShown = "undecided-is-shown", "read", "long-fork", "partition",
        "transactions read local state, including the node's uncommitted writes";
    NeverCatchesUp = "never-catches-up", "learner", "convergence", "kill",
        "a replica never fetches the entries that it has missed";
    FastQuorumTooSmall = "fast-quorum-too-small", "fast", "hunt-fast", "flaky",
        "the fast quorum of 3N/4 is rounded down";
    RecoveryTakesAnyVote = "recovery-takes-any-vote", "fast", "hunt-fast", "flaky",
        "recovery of a fast round takes any vote instead of the most frequent one";
    VotesAgainInAFastRound = "votes-again-in-a-fast-round", "fast", "hunt-fast", "none",
        "a second proposer's value replaces a vote in the same fast round";
    AnyValueAfterCollision = "any-value-after-collision", "fast", "hunt-fast", "flaky",
        "after a collision the leader ignores the value that may have been chosen";
    LeaseReadInFastRound = "lease-read-in-fast-round", "fast", "hunt-fast", "flaky",
        "the leader serves lease reads while other nodes commit in a fast round";
    NextSlotTooEarly = "next-slot-too-early", "fast", "hunt-fast-plain", "flaky",
        "after a timeout, a command is proposed for another slot while its first is undecided";
    AuxiliaryVotesBlank = "auxiliary-votes-blank", "cheap", "hunt-cheap", "kill",
        "an auxiliary member votes without storing the entry";
    RemovedByTimeout = "removed-by-timeout", "cheap", "hunt-cheap", "partition",
        "the leader removes a suspected member without consensus";
    AuxiliaryForgetsEarly = "auxiliary-forgets-early", "cheap", "hunt-cheap", "cut-off",
        "an auxiliary member discards its votes when a reconfiguration is proposed, before it is chosen";
    ProposesBehindAChange = "proposes-behind-a-change", "cheap", "hunt-cheap-five", "kill",
        "the old members keep deciding slots that follow a reconfiguration";
    AuxiliariesNotCounted = "auxiliaries-not-counted", "cheap", "hunt-cheap-five", "split-leader",
        "a majority of the main members counts as a quorum";
    LeaseFromMainMembers = "lease-from-main-members", "cheap", "hunt-cheap-five", "split-long",
        "a majority of the main members is enough to grant a lease";
    LogNotCompared = "log-not-compared", "raft", "hunt-raft", "leader-churn",
        "a node votes for a candidate without comparing logs";
    LongestLogWins = "longest-log-wins", "raft", "hunt-raft", "none",
        "elections compare logs by length instead of by last term";
    PreviousEntryNotChecked = "previous-entry-not-checked", "raft", "hunt-raft", "leader-churn",
        "entries are appended without checking the previous entry";
    SuffixAlwaysCut = "suffix-always-cut", "raft", "hunt-raft", "flaky",
        "every append truncates the log, even a stale one without a conflict";
    TailNotCut = "tail-not-cut", "raft", "hunt-raft", "none",
        "a conflicting entry is replaced, but the entries after it are kept";
    RefusalCounts = "refusal-counts", "raft", "hunt-raft", "split-leader",
        "a rejected append advances the follower's match index";
    QuorumOf2fAnd1 = "quorum-of-2f-and-1", "bft", "hunt-bft-six", "partition",
        "2F + 1 nodes count as a quorum even with more than 3F + 1 nodes";
    SignedVoteForgotten = "signed-vote-forgotten", "bft", "hunt-bft", "kill-all",
        "a signed vote is not persisted, so a node votes again after a restart";
    UnlockNotProven = "unlock-not-proven", "bft", "hunt-liar", "storm",
        "a node releases its lock without proof of a quorum's votes";
    CountsSignatures = "counts-signatures", "bft", "hunt-liar", "none",
        "repeated signatures of one node count towards a quorum certificate";
    ClientsNotChecked = "clients-not-checked", "bft", "hunt-liar", "none",
        "client signatures are not verified, so a proposer can forge commands";
    OneNodeMovesAll = "one-node-moves-all", "bft", "hunt-liar", "none",
        "one node instead of F + 1 can move all nodes to a later round";
    HalfIsQuorum = "half-is-quorum", "copies", "hunt-eventual", "partition",
        "half of the replicas count as a quorum";
    FallbackCounts = "fallback-counts", "copies", "hunt-eventual-wide", "partition",
        "a hint on a node that is not a replica counts towards the consistency level";
    PartialIsFailure = "partial-is-failure", "client", "hunt-eventual", "partition",
        "a timed-out write is reported as failed, although some replicas have it";
    AnswersBeforeDisk = "answers-before-disk", "durability", "hunt-eventual", "kill-all",
        "a replica acknowledges and serves a write before it is on disk";
    RepairNotAwaited = "repair-not-awaited", "read", "hunt-eventual", "storm",
        "a read returns before read repair has reached a quorum";
    StampOfOne = "stamp-of-one", "copies", "hunt-eventual", "partition",
        "a write's timestamp is based on the first replica to respond instead of on a quorum";
    TiesByArrival = "ties-by-arrival", "copies", "eventual", "none",
        "versions within 20 ms of each other are ordered by arrival";
    DigestOfKeys = "digest-of-keys", "repair", "eventual-digests", "storm",
        "anti-entropy digests cover keys but not versions";
    DeleteForgets = "delete-forgets", "repair", "eventual", "partition",
        "a delete leaves no tombstone, so a stale replica resurrects the key";
    NotesInMemory = "notes-in-memory", "repair", "eventual-notes", "storm",
        "hints are kept in memory only";
    NotesNotRead = "notes-not-read", "repair", "eventual-notes", "storm",
        "hints are persisted, but not loaded on restart";
    NotesGivenUp = "notes-given-up", "repair", "eventual-notes", "partition",
        "hints are dropped once their replica has been unreachable for a second";
    ReadsPastLocks = "reads-past-locks", "transaction", "hunt-groups", "none",
        "reads ignore the locks of cross-shard transactions";
    UnlocksAfterVote = "unlocks-after-vote", "transaction", "hunt-groups", "none",
        "a shard releases its locks when it votes, before the outcome is known";
    CommitsBySome = "commits-by-some", "transaction", "hunt-groups", "none",
        "a transaction commits with one shard's vote missing";
    EndToldOnce = "end-told-once", "transaction", "bank-saga", "storm",
        "a transaction's outcome is not resent to a shard that missed it";
    LeftToTheCarrier = "left-to-the-carrier", "transaction", "hunt-groups", "storm",
        "shards wait forever for a crashed transaction coordinator";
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
            || format!(" (available: {})", names()),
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
    fn every_bug_is_found_by_its_name() {
        for (index, info) in catalogue().iter().enumerate() {
            assert_eq!(info.bug as usize, index);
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
