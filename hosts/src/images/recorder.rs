//! Records the file system calls of one run, and takes snapshots at some of them.

use super::{image::Snapshot, inode::Number, live::Live, readback::MOST_MEMORY, tracked::Tracked};
use crate::{FileSystem, Node, durability::page, file_watch::FileWatch, sharing::Caller};
use anyhow::{Context, Result, anyhow};
use nemesis::{After, Call, IoError, NodeName, Tripwire};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

/// Later calls are neither listed nor imaged.
const MOST_CALLS: usize = 500_000;
/// The most names in each of the lists of a [`Trace`].
const MOST_NAMES: usize = 100;

/// A call that changes a data directory, or a read that the observer has asked for.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct CallRecord {
    /// Whose directory it changes.
    pub node: NodeName,
    /// The role that has made it, if several roles share that directory.
    pub role: Option<String>,
    /// Its class.
    pub call: Call,
    /// Its file, relative to that directory.
    pub path: String,
    /// The old path of a file that is renamed. It is absolute if it lies outside that directory.
    pub source: Option<String>,
    /// `path` as a crash point has it, with generated parts masked.
    pub file: String,
    /// The previous call on that file.
    pub after: After,
    /// The offset and the length of a write.
    pub bytes: Option<(u64, u64)>,
    /// What its class does not tell, such as `fdatasync` or `to 0 bytes`.
    pub detail: Option<String>,
    /// Whether it opens its file with `O_TRUNC`.
    pub is_truncating_open: bool,
    /// The error that was injected into it.
    pub error: Option<IoError>,
    /// Whether it would fail on a full disk.
    pub needs_space: bool,
    /// The position of its node.
    pub(super) watch: usize,
    pub(super) can_fail: bool,
    pub(super) can_be_short: bool,
}

impl CallRecord {
    /// A call of a node on this path, for tests of what uses recordings.
    pub fn new(node: NodeName, call: Call, path: &str, after: After) -> CallRecord {
        let (file, path) = (nemesis::masked(path), path.to_owned());
        CallRecord {
            node,
            call,
            path,
            role: None,
            source: None,
            file,
            after,
            bytes: None,
            detail: None,
            is_truncating_open: false,
            error: None,
            needs_space: true,
            watch: 0,
            can_fail: true,
            can_be_short: false,
        }
    }

    /// Whether the call could have been made to fail in this way.
    pub fn admits(&self, error: IoError) -> bool {
        self.can_fail
            && error.calls().contains(&self.call)
            && (error != IoError::ShortWrite || self.can_be_short)
            && (!error.is_lack_of_space() || self.needs_space)
    }

    pub(super) fn abandons_pages(&self) -> bool {
        self.error == Some(IoError::SyncError)
    }
}

/// Chooses the calls at which snapshots are taken. It runs while the nodes wait.
pub trait Observer: Send {
    /// Whether to take a snapshot before this call, and for how long to hold the call first. Meanwhile
    /// the nodes can answer their clients, but not change their files.
    fn wants(&mut self, call: &CallRecord) -> Option<Duration>;
    /// A snapshot has been taken, and the disks are still as in it.
    fn captured(&mut self, capture: Capture);
    /// Makes a call fail instead, by calling `fail`. That returns whether the call can fail in this way.
    fn inject(&mut self, _call: &CallRecord, _fail: &mut dyn FnMut(IoError) -> bool) {}
    /// Whether a disk that it has filled is still full. It is asked before each call.
    fn keeps_disk_full(&self) -> bool {
        false
    }
    /// Whether reads are listed too. They can be only if this was so when their node started.
    fn wants_reads(&self) -> bool {
        false
    }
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
    /// The files that were written through shared mappings, with generated parts masked.
    pub unseen: BTreeSet<String>,
    /// The files outside the data directories that were written.
    pub outside: BTreeSet<PathBuf>,
    /// Whether a node has asked for io_uring, and was refused.
    pub refused_io_uring: bool,
}

/// Traces the nodes of one run. They are killed when it is dropped.
pub struct Recorder {
    model: FileSystem,
    pub(super) state: Arc<Mutex<State>>,
    #[cfg(target_os = "linux")]
    tracer: Mutex<Option<super::tracer::Tracer>>,
}

/// What the tracer and the run share.
#[derive(Default)]
pub(super) struct State {
    /// One for each node, as are the mirrors of `files`.
    pub(super) watches: Vec<FileWatch>,
    /// By process group.
    pub(super) callers: BTreeMap<i32, Caller>,
    pub(super) files: Tracked,
    snapshots: u64,
    pub(super) observer: Option<Box<dyn Observer>>,
    /// If this is set, no calls are listed.
    pub(super) live: Option<Live>,
    pub(super) calls: Vec<CallRecord>,
    pub(super) unseen: BTreeSet<String>,
    pub(super) outside: BTreeSet<PathBuf>,
    /// Whether a file has had a shared mapping, which could be made writable.
    pub(super) has_mappings: bool,
    pub(super) refused_io_uring: Arc<AtomicBool>,
    /// Why the model may differ from the directories. No snapshot is taken after that.
    pub(super) error: Option<io::Error>,
}

impl Recorder {
    /// A recorder without nodes; see [`Blueprint::with_site`](crate::Blueprint::with_site).
    pub fn new(model: FileSystem, observer: Box<dyn Observer>) -> Recorder {
        Recorder::with_state(model, State { observer: Some(observer), ..State::default() })
    }

    pub(super) fn with_state(model: FileSystem, state: State) -> Recorder {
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
            let mut state = self.state.lock();
            let watch = FileWatch::new(node.name.clone(), &node.data, names.clone());
            let watch = watch.and_then(|watch| state.files.watch(&node.data, self.model).map(|()| watch));
            #[cfg(target_os = "linux")]
            if let Ok(watch) = &watch {
                watch.space.reserve_files_in(&node.data);
            }
            state.watches.push(watch.with_context(|| format!("cannot read {}", node.data.display()))?);
        }
        Ok(())
    }

    /// The flag behind [`Trace::refused_io_uring`]. A node's other trap must set it too, since that gets the call first.
    pub(crate) fn refused_io_uring(&self) -> Arc<AtomicBool> {
        self.state.lock().refused_io_uring.clone()
    }

    /// Has a node's command traced from its first instruction.
    #[cfg(target_os = "linux")]
    pub(crate) fn trace(
        &self,
        command: &mut std::process::Command,
        caller: Option<Caller>,
    ) -> io::Result<()> {
        let tripwire = self.state.lock().live.as_ref().and_then(|live| live.tripwire.clone());
        tripwire.zip(caller.as_ref()).inspect(|(tripwire, caller)| tripwire.starting(&caller.node));
        let mut tracer = self.tracer.lock();
        let running = tracer.take().map_or_else(|| super::tracer::Tracer::start(self.state.clone()), Ok)?;
        let reads = self.state.lock().wants_reads();
        tracer.insert(running).adopt(command, reads, caller)
    }

    #[cfg(not(target_os = "linux"))]
    pub(crate) fn trace(&self, _: &mut std::process::Command, _: Option<Caller>) -> io::Result<()> {
        Err(io::Error::other("crash images need Linux"))
    }

    pub(super) fn wake_tracer(&self) {
        #[cfg(target_os = "linux")]
        self.tracer.lock().iter().for_each(super::tracer::Tracer::wake);
    }

    /// Takes all that has been written for durable, as if the kernel had written it back.
    pub fn write_back(&self) {
        let mut state = self.state.lock();
        if let Err(error) = state.files.write_back() {
            state.error.get_or_insert(error);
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
        let end = state.error.take().map_or_else(|| state.snapshot(true), Err);
        let end = end.map_err(|error| anyhow!("the nodes' files cannot be recorded: {error}"))?;
        let refused_io_uring = state.refused_io_uring.load(Relaxed);
        let State { calls, unseen, outside, .. } = &mut *state;
        outside.retain(|path| path.is_file());
        use std::mem::take;
        Ok(Trace { calls: take(calls), end, unseen: take(unseen), outside: take(outside), refused_io_uring })
    }
}

impl State {
    pub(super) fn of_live(live: Live) -> State {
        State { live: Some(live), ..State::default() }
    }

    pub(super) fn wants_reads(&self) -> bool {
        self.observer.as_ref().is_some_and(|observer| observer.wants_reads())
    }

    pub(super) fn is_full(&self) -> bool {
        self.error.is_some() || self.calls.len() >= MOST_CALLS || page::memory() > MOST_MEMORY / 2
    }

    pub(super) fn note_polled(&mut self, number: Number) {
        if let Some((_, name)) = self.files.name(number) {
            State::note(&mut self.unseen, nemesis::masked(&name.to_string_lossy()));
        }
    }

    pub(super) fn note<T: Ord>(names: &mut BTreeSet<T>, name: T) {
        if names.len() < MOST_NAMES {
            names.insert(name);
        }
    }

    /// No node may be able to write. The last snapshot and ever fewer of the others compare every byte.
    pub(super) fn snapshot(&mut self, is_last: bool) -> io::Result<Snapshot> {
        self.snapshots += 1;
        self.files.audit(is_last || self.snapshots.is_power_of_two())?;
        let disks = self.watches.iter().zip(&self.files.mirrors);
        Ok(Snapshot(disks.map(|(watch, mirror)| (watch.node.clone(), mirror.disk.clone())).collect()))
    }
}
