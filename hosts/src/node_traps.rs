//! Which file system calls of a node are trapped, and why.

use crate::{file_watch::FileWatch, images::Recorder};
use std::{
    path::PathBuf,
    sync::{Arc, atomic::AtomicBool},
};

/// The warning of a run in which [`TestedCluster::refused_io_uring`](crate::TestedCluster::refused_io_uring) holds.
#[doc(hidden)]
pub const IO_URING_REFUSED: &str = "a node asked for io_uring, which is disabled while Tribunal intercepts its system \
    calls, so the code that uses io_uring was not tested";

/// What the tester does with the file system calls of one node.
#[derive(Clone, Default)]
#[cfg_attr(not(target_os = "linux"), allow(dead_code))]
pub(crate) struct NodeTraps {
    /// Receives the calls that change files, if the plan has a trigger for those.
    pub(crate) files: Option<FileWatch>,
    /// The node's data directory, if it is a disk that can fail. FUSE is not told of `sync` and `syncfs`,
    /// so the tester carries them out.
    pub(crate) faulty_disk: Option<PathBuf>,
    /// Traces the node, if the run is recorded for crash images, or has power failures without FUSE.
    pub(crate) recorder: Option<Arc<Recorder>>,
    /// Names the node for that recorder, if its directory may not tell.
    pub(crate) caller: Option<crate::sharing::Caller>,
    /// Whether it only recovers from a crash image, so that its syncs need not reach the disk.
    pub(crate) skips_syncs: bool,
    /// Whether the node may be traced. A process has one tracer, and clock faults need to be it.
    pub(crate) may_trace: bool,
    /// Set once a process with `files` runs untraced, so that a signal can make its calls fail.
    pub(crate) is_interruptible: Arc<AtomicBool>,
    /// Set once a process has asked for io_uring, and was refused.
    pub(crate) refused_io_uring: Arc<AtomicBool>,
}

impl NodeTraps {
    #[cfg(target_os = "linux")]
    pub(crate) fn traps_reads(&self) -> bool {
        self.files.as_ref().is_some_and(|watch| watch.tripwire.traps_reads())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.files.is_none() && self.faulty_disk.is_none()
    }
}

#[cfg(all(test, target_os = "linux", target_arch = "x86_64"))]
mod tests {
    use super::*;
    use crate::{
        children::{Children, Place},
        images::{CallRecord, Capture, Observer},
        processes::Processes,
    };
    use nemesis::NodeState;
    use std::{process::Command, time::Duration};

    struct NoSnapshots;

    impl Observer for NoSnapshots {
        fn wants(&mut self, _: &CallRecord) -> Option<Duration> {
            None
        }
        fn captured(&mut self, _: Capture) {}
    }

    #[tokio::test]
    async fn each_kind_of_trap_refuses_io_uring_and_says_so() {
        const ASKS: &str = "import ctypes as c, sys; c.CDLL(None, use_errno=True).syscall(425, 0, 0); sys.exit(c.get_errno())";
        for (sockets, files, traced) in
            [(true, false, false), (false, true, false), (false, false, true), (true, false, true)]
        {
            let directory = tempfile::tempdir().unwrap();
            let (name, data) = (nemesis::NodeName::from("n1"), directory.path().join("data"));
            std::fs::create_dir(&data).unwrap();
            let recorder = Arc::new(Recorder::new(Default::default(), Box::new(NoSnapshots)));
            let traps = NodeTraps {
                files: files.then(|| FileWatch::new(name.clone(), &data, Arc::default()).unwrap()),
                recorder: traced.then(|| recorder.clone()),
                refused_io_uring: recorder.refused_io_uring(),
                ..NodeTraps::default()
            };
            let node = crate::Node {
                name: name.clone(),
                host: None,
                id: 1,
                ports: Default::default(),
                peers: vec![],
                data,
            };
            recorder.watch(&[node]).unwrap();
            let place = Place {
                name,
                log: directory.path().join("log"),
                prefix: vec![],
                detours: sockets.then(Arc::default),
            };
            let children = Children::new("io-uring", vec![place]).with_traps(vec![traps]);
            for (script, code) in [("pass", 0), (ASKS, libc::ENOSYS)] {
                let mut command = Command::new("python3");
                command.args(["-SBc", script]);
                children.start(0, Some(command)).await.unwrap();
                while !matches!(children.state(0).await, NodeState::Dead(_)) {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                assert_eq!(children.exits(0).last().unwrap().ending, crate::Ending::Code(code));
                assert_eq!(children.refused_io_uring(), code != 0, "{sockets} {files} {traced}");
            }
            assert!(recorder.finish().unwrap().refused_io_uring);
        }
    }
}
