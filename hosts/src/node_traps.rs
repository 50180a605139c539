//! Which file system calls of a node are trapped, and why.

use crate::{file_watch::FileWatch, images::Recorder};
use std::{
    path::PathBuf,
    sync::{Arc, atomic::AtomicBool},
};

/// What the tester does with the file system calls of one node.
#[derive(Clone, Default)]
#[cfg_attr(not(target_os = "linux"), allow(dead_code))]
pub(crate) struct NodeTraps {
    /// Receives the calls that change files, if the plan has a trigger for those.
    pub(crate) files: Option<FileWatch>,
    /// The node's data directory, if it is a disk that can fail. FUSE is not told of `sync` and `syncfs`,
    /// so the tester carries them out.
    pub(crate) faulty_disk: Option<PathBuf>,
    /// Traces the node, if the run is recorded for crash images.
    pub(crate) recorder: Option<Arc<Recorder>>,
    /// Whether it only recovers from a crash image, so that its syncs need not reach the disk.
    pub(crate) skips_syncs: bool,
    /// Whether the node may be traced. A process has one tracer, and clock faults need to be it.
    pub(crate) may_trace: bool,
    /// Set once a process with `files` runs untraced, so that a signal can make its calls fail.
    pub(crate) is_interruptible: Arc<AtomicBool>,
}

impl NodeTraps {
    pub(crate) fn is_empty(&self) -> bool {
        self.files.is_none() && self.faulty_disk.is_none()
    }
}
