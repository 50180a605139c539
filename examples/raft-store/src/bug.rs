//! The switchable bugs. README.md names the public report on which each is modelled.

use anyhow::{Context, Error};
use serde::Deserialize;
use std::str::FromStr;

#[derive(Clone, Copy, Debug, Deserialize, PartialEq)]
#[serde(rename_all = "kebab-case")]
pub enum Bug {
    None,
    /// When the leader changes, writes that were already proposed are answered with "not executed".
    FailAfterPropose,
    /// A leader answers a write with the outcome of whichever entry is committed at its index.
    ReplyByIndex,
    /// Recovery keeps the first entry that was written at an index, rather than the last.
    OverwrittenEntriesReturn,
    /// A read is answered as soon as its read index is known, even if that has not been applied.
    ReadBeforeApply,
    /// Recovery does not expect a snapshot that was saved without the hard state that belongs to it.
    SnapshotWithoutState,
    /// Appends to the log are never synced.
    LogNotSynced,
    /// A follower acknowledges entries, and then saves them.
    AckBeforeSync,
    /// The directory is not synced after a rename.
    RenameNotSynced,
    /// A snapshot is renamed into place without being synced.
    SnapshotNotSynced,
    /// A received snapshot is added to the old values, so deleted keys stay.
    SnapshotMerged,
    /// Recovery takes a torn last record for corruption.
    TornTailFatal,
    /// A write that was proposed again is applied again.
    RetryAppliedTwice,
    /// A leader answers reads without asking whether it still leads.
    LeaderReadsLocally,
    /// The commit index is saved before the entries that it covers.
    CommitBeforeEntries,
    /// The log is cleared before the received snapshot that replaces it is saved.
    LogClearedFirst,
}

impl FromStr for Bug {
    type Err = Error;

    fn from_str(name: &str) -> Result<Bug, Error> {
        serde_json::from_value(name.into()).context("there is no such bug")
    }
}
