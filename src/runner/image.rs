//! A crash image: the nodes' files after a crash, with all that is needed to check a recovery from them.

mod stored;
pub(crate) mod tape;

use super::{explanations::HarmlessLines, key_layout::KeyLayout};
use crate::scenario::Test;
use checkers::Event;
use hosts::images::{Image, Recorder, Site};
use nemesis::{IoError, NodeName, Receipt, Trigger};
use serde::{Deserialize, Serialize};
use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64},
    },
    time::Duration,
};
use tape::{Step, Tape};

#[derive(Clone, Default)]
pub(crate) struct CrashImage {
    pub(crate) files: Image,
    /// Up to the crash. Operations that were open then have no completion.
    pub(crate) history: Vec<Event>,
    pub(crate) manifest: Manifest,
}

/// `image.json`, which is a stored format.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub(crate) schema: u32,
    /// The name and the seed of the recorded run. Nodes may have stored either.
    pub(crate) run: String,
    pub(crate) seed: u64,
    pub(crate) workload: String,
    pub(crate) nodes: Vec<String>,
    /// The last one left the image. An earlier one left the image that the recorded run started from.
    pub(crate) crashes: Vec<Receipt>,
    /// The call at which each of them happened, unless the nodes were at rest.
    pub(crate) triggers: Vec<Option<Trigger>>,
    /// Whether any operation had succeeded.
    pub(crate) had_served: bool,
    /// The length of the history and a hash of the files, which tell a damaged image from a failure.
    pub(crate) events: usize,
    pub(crate) digest: String,
    /// In milliseconds since 1970. Leases of the crashed nodes may have lasted beyond it.
    pub(crate) recorded_ms: u64,
    /// Whether the nodes are known to hold none.
    #[serde(default)]
    pub(crate) has_no_leases: bool,
    /// The error of the one among `crashes` that is the failure of a call.
    #[serde(default)]
    pub(crate) io_error: Option<IoError>,
    /// For how many milliseconds that error kept the disk full.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) full_ms: Option<u64>,
    /// Where it was recorded, if it cannot be recovered anywhere else.
    pub(crate) site: Option<Location>,
    /// Whether secrets in its files have been overwritten.
    pub(crate) is_masked: bool,
    /// From the successful starts of the recording, and from the images that recovered.
    #[serde(default, skip_serializing_if = "HarmlessLines::is_empty")]
    pub(crate) harmless_lines: HarmlessLines,
    /// For a workload that no longer follows `generator`.
    pub(crate) final_reads: Vec<serde_json::Map<String, serde_json::Value>>,
    pub(crate) generator: Vec<Step>,
    #[serde(default, skip_serializing_if = "KeyLayout::is_default")]
    pub(crate) keys: KeyLayout,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Location {
    pub(crate) directory: PathBuf,
    pub(crate) ports: Vec<u16>,
}

/// A run whose nodes start from an image, which may be empty.
#[derive(Clone)]
pub(crate) struct ImageRun {
    pub(crate) image: Arc<CrashImage>,
    /// Where the nodes live, if not in the run's directory.
    pub(crate) site: Option<Arc<Site>>,
    /// Whether the site has the files already, because the image was taken from them.
    pub(crate) is_in_place: bool,
    pub(crate) task: Task,
}

#[derive(Clone)]
pub(crate) enum Task {
    /// Reads, writes and reads again. A node that exits is started again until this much time has passed.
    Check { leases_ns: u64 },
    /// Runs a load, of which further images are taken.
    Record(Arc<Recording>),
}

/// What a run shares with those who take images of it.
pub(crate) struct Recording {
    pub(crate) recorder: Arc<Recorder>,
    pub(crate) tape: Tape,
    /// The names of the actions that run beside the load.
    pub(crate) actions: Vec<String>,
    pub(crate) is_acting: Arc<AtomicBool>,
    /// For how long calls have been held. The load is longer by that much.
    pub(crate) held_ns: Arc<AtomicU64>,
    /// Whether all keys are read before the load, whose writes would hide what the recovery has lost.
    pub(crate) reads_first: bool,
    /// Ends the load early.
    pub(crate) is_done: Box<dyn Fn() -> bool + Send + Sync>,
    /// Called when the load has ended. Returns `None` unless a call has been made to fail.
    pub(crate) end: Box<dyn Fn() -> Option<AfterError> + Send + Sync>,
}

/// How a recording with an I/O error has ended.
pub(crate) struct AfterError {
    /// The node whose call has failed.
    pub(crate) node: NodeName,
    pub(crate) serves_reads: bool,
}

/// Whether a correct system may refuse every write after a recovery. For example, a lock may still be held by a client
/// that is gone.
pub(crate) fn may_refuse_writes(test: &Test) -> bool {
    !test.has_built_in_workload()
        || test.operations().contains(&"acquire")
        || test.expected_refusals().is_some()
}

impl Manifest {
    /// How long the leases of the crashed nodes may still last.
    pub(crate) fn lease_time(&self, test: &Test, now_ms: u64) -> Duration {
        let age = Duration::from_millis(now_ms.saturating_sub(self.recorded_ms));
        Duration::from_nanos(if self.has_no_leases { 0 } else { test.system.failover_ns() })
            .saturating_sub(age)
    }

    /// What has left the image, in order and in words.
    pub(crate) fn faults(&self) -> Vec<String> {
        self.crashes.iter().map(|crash| crash.fault.clone()).collect()
    }
}

impl CrashImage {
    /// When the last crash happened, on the clock of its history.
    pub(crate) fn crash_ns(&self) -> u64 {
        self.manifest.crashes.last().map_or(0, |crash| crash.start_ns)
    }
}
