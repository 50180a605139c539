//! Bugs that release `9abe0e2` had, each with the most similar one in today's catalogue.

const REMOVED: [(&str, &str); 29] = [
    ("promise-omits-votes", "ignore-accepted"),
    ("first-vote", "lowest-vote"),
    ("vote-is-no-promise", "accept-below-promise"),
    ("ballots-by-round", "accept-below-promise"),
    ("ballot-reused", "promise-not-written"),
    ("leads-unprepared", "ignore-accepted"),
    ("chosen-by-one", "quorum-off-by-one"),
    ("votes-of-any-ballot", "counts-replies"),
    ("prefix-only", "ignore-accepted"),
    ("inherited-is-chosen", "learns-any-vote"),
    ("commit-is-newest", "apply-skips-holes"),
    ("retry-answered-anew", "retry-applied-twice"),
    ("retry-checked-once", "retry-applied-twice"),
    ("reads-without-lease", "lease-from-ack"),
    ("lease-of-one", "lease-from-ack"),
    ("grant-too-short", "lease-not-waited-out"),
    ("restart-forgets-lease", "lease-not-waited-out"),
    ("hand-over-keeps-lease", "lease-not-waited-out"),
    ("quorum-read-unapplied", "quorum-read-applied"),
    ("dirty-reads", "undecided-is-shown"),
    ("apply-depends-on-node", "apply-skips-holes"),
    ("promise-hides-commit", "decided-slots-forgotten"),
    ("snapshot-ahead", "truncated-too-early"),
    ("snapshot-behind", "snapshot-without-sessions"),
    ("older-snapshot-installed", "snapshot-without-sessions"),
    ("own-vote-not-synced", "accept-not-synced"),
    ("rename-not-synced", "truncated-too-early"),
    ("disk-error-ignored", "damage-taken-for-end"),
    ("snapshot-forgets-promise", "promise-not-written"),
];

pub(super) fn replacement(name: &str) -> Option<&'static str> {
    REMOVED.iter().find(|(removed, _)| *removed == name).map(|(_, replacement)| *replacement)
}
