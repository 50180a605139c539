//! Records the file system calls of one run, and takes snapshots at some of them.

use super::{
    content,
    image::Snapshot,
    mirror::{MOST_MEMORY, Mirror},
};
use crate::{FileSystem, Node, file_watch::FileWatch};
use anyhow::{Context, Result, anyhow};
use nemesis::{After, Call, NodeName, Tripwire};
use parking_lot::Mutex;
use std::{collections::BTreeSet, io, path::PathBuf, sync::Arc, time::Duration};

/// Later calls are neither listed nor imaged.
const MOST_CALLS: usize = 500_000;
/// The most names in each of the lists of a [`Trace`].
const MOST_NAMES: usize = 100;

/// A call that changes a data directory.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct CallRecord {
    /// Whose directory it changes.
    pub node: NodeName,
    /// Its class.
    pub call: Call,
    /// Its file, relative to that directory.
    pub path: String,
    /// The old path of a file that is renamed.
    pub source: Option<String>,
    /// `path` as a crash point has it, with generated parts masked.
    pub file: String,
    /// The previous call on that file.
    pub after: After,
    /// The offset and the length of a write.
    pub bytes: Option<(u64, u64)>,
}

/// Chooses the calls at which snapshots are taken. It runs while the nodes wait.
pub trait Observer: Send {
    /// Whether to take a snapshot before this call, and for how long to hold the call first. Meanwhile
    /// the nodes can answer their clients, but not change their files.
    fn wants(&mut self, call: &CallRecord) -> Option<Duration>;
    /// A snapshot has been taken, and the disks are still as in it.
    fn captured(&mut self, capture: Capture);
}

/// A snapshot, and its place among the calls.
#[non_exhaustive]
pub struct Capture {
    /// The position of its call in [`Trace::calls`].
    pub call: usize,
    /// Whether that call is a synchronous write that has been made but has not returned. Otherwise it has
    /// not begun.
    pub is_under_way: bool,
    /// The disks.
    pub snapshot: Snapshot,
}

/// What was recorded.
#[non_exhaustive]
pub struct Trace {
    /// In the order in which they were made.
    pub calls: Vec<CallRecord>,
    /// The disks as the nodes left them.
    pub end: Snapshot,
    /// The files whose writes cannot be seen, with generated parts masked.
    pub unseen: BTreeSet<String>,
    /// The files outside the data directories that were written.
    pub outside: BTreeSet<PathBuf>,
}

/// Traces the nodes of one run. They are killed when it is dropped.
pub struct Recorder {
    model: FileSystem,
    state: Arc<Mutex<State>>,
    #[cfg(target_os = "linux")]
    tracer: Mutex<Option<super::tracer::Tracer>>,
}

/// What the tracer and the run share.
#[derive(Default)]
pub(super) struct State {
    pub(super) nodes: Vec<(FileWatch, Mirror)>,
    pub(super) observer: Option<Box<dyn Observer>>,
    pub(super) calls: Vec<CallRecord>,
    pub(super) unseen: BTreeSet<String>,
    pub(super) outside: BTreeSet<PathBuf>,
    /// Whether a file has had a shared mapping, which could be made writable.
    pub(super) has_mappings: bool,
    /// Why the model may differ from the directories. No snapshot is taken after that.
    pub(super) error: Option<io::Error>,
}

impl Recorder {
    /// A recorder without nodes; see [`Blueprint::with_site`](crate::Blueprint::with_site).
    pub fn new(model: FileSystem, observer: Box<dyn Observer>) -> Recorder {
        let state = State { observer: Some(observer), ..State::default() };
        Recorder {
            model,
            state: Arc::new(Mutex::new(state)),
            #[cfg(target_os = "linux")]
            tracer: Mutex::default(),
        }
    }

    /// Reads the data directories, whose present contents count as durable.
    pub(crate) fn watch(&self, nodes: &[Node]) -> Result<()> {
        let names = Arc::new(Tripwire::default());
        for node in nodes {
            let watch = FileWatch::new(node.name.clone(), &node.data, names.clone());
            let both = watch.and_then(|watch| Ok((watch, Mirror::new(&node.data, self.model)?)));
            let both = both.with_context(|| format!("cannot read {}", node.data.display()))?;
            self.state.lock().nodes.push(both);
        }
        Ok(())
    }

    /// Has a node's command traced from its first instruction.
    #[cfg(target_os = "linux")]
    pub(crate) fn trace(&self, command: &mut std::process::Command) -> io::Result<()> {
        let mut tracer = self.tracer.lock();
        let running = tracer.take().map_or_else(|| super::tracer::Tracer::start(self.state.clone()), Ok)?;
        tracer.insert(running).adopt(command)
    }

    #[cfg(not(target_os = "linux"))]
    pub(crate) fn trace(&self, _: &mut std::process::Command) -> io::Result<()> {
        Err(io::Error::other("crash images need Linux"))
    }

    /// Takes all that has been written for durable, as if the kernel had written it back.
    pub fn write_back(&self) {
        for (_, mirror) in &mut self.state.lock().nodes {
            mirror.disk.sync_all(mirror.disk.sequence());
        }
    }

    /// Whether the recording should end, since it has failed or has used its share of memory.
    pub fn is_full(&self) -> bool {
        self.state.lock().is_full()
    }

    /// Takes no more snapshots.
    pub fn stop(&self) {
        self.state.lock().observer = None;
    }

    /// Call it when the nodes are gone.
    pub fn finish(&self) -> Result<Trace> {
        #[cfg(target_os = "linux")]
        self.tracer.lock().take();
        let mut state = self.state.lock();
        let end = state.error.take().map_or_else(|| state.snapshot(), Err);
        let end = end.map_err(|error| anyhow!("the nodes' files cannot be recorded: {error}"))?;
        state.note_unseen();
        let State { calls, unseen, outside, .. } = &mut *state;
        outside.retain(|path| path.is_file());
        use std::mem::take;
        Ok(Trace { calls: take(calls), end, unseen: take(unseen), outside: take(outside) })
    }
}

impl State {
    pub(super) fn is_full(&self) -> bool {
        self.error.is_some() || self.calls.len() >= MOST_CALLS || content::memory() > MOST_MEMORY / 2
    }

    pub(super) fn has_unseen(&self) -> bool {
        self.nodes.iter().any(|(_, mirror)| mirror.has_unseen())
    }

    pub(super) fn note_unseen(&mut self) {
        for name in self.nodes.iter().flat_map(|(_, mirror)| mirror.unseen_names()) {
            State::note(&mut self.unseen, name.clone());
        }
    }

    pub(super) fn note<T: Ord>(names: &mut BTreeSet<T>, name: T) {
        if names.len() < MOST_NAMES {
            names.insert(name);
        }
    }

    /// No node may be able to write, except through asynchronous requests that it has made already.
    pub(super) fn snapshot(&mut self) -> io::Result<Snapshot> {
        const SCANS: usize = 20;
        for (_, mirror) in &mut self.nodes {
            // Two scans that agree show a state that has existed.
            let mut scans = 0;
            while mirror.scan()? {
                scans += 1;
                if scans == SCANS {
                    return Err(io::Error::other("a process that is not part of a node keeps changing them"));
                }
            }
        }
        Ok(Snapshot(
            self.nodes.iter().map(|(watch, mirror)| (watch.node.clone(), mirror.disk.clone())).collect(),
        ))
    }
}
