//! The flags of a campaign.

use super::{
    earlier::{Earlier, Identity},
    saved::Saved,
};
use crate::lab::MOST_CLUSTERS;
use std::{path::PathBuf, time::Duration};

#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) budget: Duration,
    pub(crate) seed: u64,
    /// The clusters at once. `None` for as many as the machine has room for.
    pub(crate) jobs: Option<usize>,
    /// This shard, from 0, and the number of shards.
    pub(crate) shard: (usize, usize),
    /// The checkers and anomalies that are no findings.
    pub(crate) ignore: Vec<String>,
    /// Ends it once a finding has been shrunk.
    pub(crate) fail_fast: bool,
    /// Whether a failure to recover from the first start decides the verdict.
    pub(crate) fail_on_first_start: bool,
    pub(crate) has_default_budget: bool,
    /// The campaign's directory.
    pub(crate) directory: PathBuf,
    pub(crate) identity: Identity,
    /// The campaign that it continues.
    pub(crate) earlier: Option<Earlier>,
    /// The directory in which new findings are saved.
    pub(crate) findings: Option<PathBuf>,
    /// The findings that it replays first.
    pub(crate) saved: Vec<Saved>,
}

impl Settings {
    /// The most clusters at once.
    pub(crate) fn workers(&self) -> usize {
        self.jobs.unwrap_or(MOST_CLUSTERS)
    }

    /// Crash images keep a core busy instead of waiting, and each job has to make its own recordings.
    pub(crate) fn image_jobs(&self) -> usize {
        self.jobs.unwrap_or(1)
    }

    /// The name of its directory, which is the time at which it began.
    pub(crate) fn campaign_id(&self) -> String {
        self.directory.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// How many campaigns it continues.
    pub(crate) fn predecessors(&self) -> u32 {
        self.earlier.as_ref().map_or(0, |earlier| earlier.progress.campaigns)
    }
}
