//! Power failures of running nodes without FUSE. The recorder knows what each node has not synced, and undoes that in
//! its real data directory once the node is dead.
//!
//! ```text
//! hold its syncs ─▶ kill it ─▶ compare the directory with the model ─▶ rewrite what was not synced
//! ```
//! A seccomp listener would get each call before the tracer does, so the tracer also reports them to the triggers.

#[cfg(target_os = "linux")]
use super::entered::Entered;
use super::{Crash, Recorder, Snapshot, disk::Id, obstacles, recorder::State};
use crate::{
    disks::{Loss, Undone},
    durability::Sequence,
};
use nemesis::Tripwire;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::Path,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

/// How long the tracer may take to notice that the threads of a killed node are gone.
const CATCH_UP: Duration = Duration::from_secs(10);

/// How often a torn write is drawn, for one that neither keeps nor loses everything.
const TEARS: u64 = 16;

/// A call waits for as long as its gate has a strong reference.
pub(super) type Gate = Weak<()>;

/// The syncs that are held before a power failure.
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) enum Syncs {
    #[default]
    All,
    /// Those that begin while there is a write to tear. A short append usually lies within one page.
    Tearable,
}

/// What a recorder of a live run has in place of an observer. Directories are identified by their position.
#[derive(Default)]
pub(super) struct Live {
    pub(super) tripwire: Option<Arc<Tripwire>>,
    /// The gate of each directory whose syncs are held, and which of them.
    held_syncs: BTreeMap<usize, (Arc<()>, Syncs)>,
    directories: BTreeMap<usize, Directory>,
    /// For each node, the directory that the test gives it.
    owners: Vec<usize>,
    /// The process group of each thread that has made a call.
    pub(super) groups: BTreeMap<i32, i32>,
    /// The calls whose effect has yet to be read back: a rising number for each thread.
    unfinished: BTreeMap<i32, u64>,
    begun: u64,
}

/// What is known about a data directory beside its model.
#[derive(Default)]
pub(super) struct Directory {
    /// The process groups that have changed it.
    writers: BTreeSet<i32>,
    /// The renames into it or out of it, and the hard links into it.
    pub(super) moves: Vec<Sequence>,
    /// The inodes that had extended attributes when they lost a name.
    pub(super) with_attributes: BTreeSet<Id>,
}

impl Live {
    pub(super) fn directory(&mut self, at: usize) -> &mut Directory {
        self.directories.entry(at).or_default()
    }

    #[cfg(target_os = "linux")]
    fn group_of(&mut self, call: &Entered) -> i32 {
        let thread = call.arguments.thread as i32;
        *self
            .groups
            .entry(thread)
            .or_insert_with(|| crate::process_table::entry(thread).map_or(0, |it| it.group))
    }

    pub(super) fn begin_call(&mut self, thread: i32) {
        self.begun += 1;
        self.unfinished.insert(thread, self.begun);
    }

    pub(super) fn end_call(&mut self, thread: i32) {
        self.unfinished.remove(&thread);
    }

    pub(super) fn sync_gate(&self, directory: usize, disk: &super::disk::Disk) -> Option<Gate> {
        let (gate, syncs) = self.held_syncs.get(&directory)?;
        (*syncs == Syncs::All || disk.can_tear()).then(|| Arc::downgrade(gate))
    }
}

#[cfg(target_os = "linux")]
impl State {
    /// Reports a call to the triggers. Returns the gate at which it has to wait, if any.
    pub(super) fn admit(&mut self, call: &Entered) -> Option<Gate> {
        let (directory, class, name) = self.live.as_ref().and_then(|_| self.name_call(call).ok())?;
        let (source, group) = (self.source_of(call, directory).1, self.note_writer(directory, call)?);
        let live = self.live.as_ref()?;
        let node = self.callers.get(&group).map_or(&self.watches[directory].node, |caller| &caller.node);
        let of_trigger = live.tripwire.as_ref().map(|tripwire| {
            let held = Arc::new(());
            let gate = Arc::downgrade(&held);
            tripwire.call(node, class, &name, source.as_deref(), Box::new(held));
            gate
        });
        let disk = &self.files.mirrors[directory].disk;
        let of_sync = || (class == nemesis::Call::Sync).then(|| live.sync_gate(directory, disk)).flatten();
        of_trigger.filter(|gate| gate.strong_count() > 0).or_else(of_sync)
    }

    /// Notes that the process group of a call changes a directory, and returns that group.
    pub(super) fn note_writer(&mut self, directory: usize, call: &Entered) -> Option<i32> {
        let live = self.live.as_mut()?;
        let group = live.group_of(call);
        live.directory(directory).writers.insert(group);
        Some(group)
    }

    /// Reads what no traced call tells about a file that may lose its name, since a power failure may bring it back.
    pub(super) fn note_losing_name(&mut self, directory: usize, path: &Path) -> io::Result<()> {
        let Some(about) = self.live.as_ref().and_then(|_| std::fs::symlink_metadata(path).ok()) else {
            return Ok(());
        };
        if about.is_file() {
            self.files.open(path)?;
        }
        let id =
            self.files.mirrors[directory].id(&about).filter(|_| obstacles::has_extended_attributes(path));
        self.live.iter_mut().for_each(|live| live.directory(directory).with_attributes.extend(id));
        Ok(())
    }

    /// The directories that a `sync` or a `syncfs` saves. Each node stands for a machine, which has only its own disks.
    pub(super) fn directories_of_sync(&mut self, call: &Entered) -> Option<Vec<usize>> {
        let live = self.live.as_mut()?;
        let (group, all) = (live.group_of(call), 0..self.watches.len());
        // Nothing tells whose machine a process is on that has left the group of its node.
        let caller = all
            .clone()
            .find(|at| self.callers.get(&group).is_some_and(|it| it.node == self.watches[*at].node));
        let about = (call.number == libc::SYS_syncfs)
            .then(|| std::fs::metadata(call.descriptor(call.argument(0))).ok());
        let is_saved = |at: &usize| {
            let (mirror, about) = (&self.files.mirrors[*at], about.as_ref().and_then(Option::as_ref));
            let is_own = caller.is_none_or(|node| live.owners[node] == *at)
                || live.directory(*at).writers.contains(&group);
            about.map_or(is_own, |it| {
                mirror.id(it).is_some() || is_own && mirror.has_device(super::inode::number(it).0)
            })
        };
        Some(all.filter(is_saved).collect())
    }
}

impl State {
    /// The position of a data directory. It must still be the directory that was there when the recording began.
    fn position(&self, directory: &Path) -> io::Result<usize> {
        let (real, about) = (directory.canonicalize()?, std::fs::symlink_metadata(directory)?);
        let is_it = |mirror: &super::mirror::Mirror| mirror.root == real && mirror.id(&about).is_some();
        self.files.mirrors.iter().position(is_it).ok_or_else(|| io::Error::other("it has been replaced"))
    }

    fn undo(&mut self, directory: &Path, torn: Option<u64>) -> io::Result<Undone> {
        if let Some(error) = &self.error {
            return Err(io::Error::other(error.to_string()));
        }
        let at = self.position(directory)?;
        let resized = self.files.resized_mapping(at);
        self.files.audit_one(at, true)?;
        let mirror = &self.files.mirrors[at];
        let (root, model) = (mirror.root.clone(), mirror.disk.model());
        // With an empty name, the paths of the images are relative to the directory.
        let snapshot = Snapshot(vec![("".into(), mirror.disk.clone())]);
        let (now, least) = (snapshot.image(Crash::Kill), snapshot.image(Crash::PowerFailure));
        if let Some(file) = resized.as_ref().or(now.unexplained().first()) {
            return Err(io::Error::other(format!(
                "{} was changed by a process that is not traced",
                file.display()
            )));
        }
        let most = least.lost_bytes(&now);
        let left = torn.map_or(least, |seed| {
            let draw = |nth| snapshot.image(Crash::Torn(seed.wrapping_add(nth)));
            (0..TEARS)
                .map(draw)
                .find(|it| (1..most).contains(&it.lost_bytes(&now)))
                .unwrap_or_else(|| draw(0))
        });
        let known = self.live.as_mut().map(|live| std::mem::take(live.directory(at))).unwrap_or_default();
        let obstacle = obstacles::find((mirror, &known), (&now, &left), &self.outside);
        if let Some(live) = &mut self.live {
            // The rest is about inodes of the old model.
            *live.directory(at) = if obstacle.is_some() {
                known
            } else {
                Directory { writers: known.writers, ..Directory::default() }
            };
        }
        obstacle.map_or(Ok(()), |why| Err(io::Error::other(why)))?;
        let rewritten = left.replace(&now, &root).and_then(|loss| self.files.watch_again(at).map(|()| loss));
        // The model no longer describes the directory.
        let (files, lost_bytes) =
            rewritten.inspect_err(|why| self.error = Some(io::Error::other(why.to_string())))?;
        let loss = Loss { files, lost_bytes, kept_bytes: most.saturating_sub(lost_bytes) };
        Ok(Undone::new(loss, left.undone_entries() as u64, model))
    }
}

impl Recorder {
    /// A recorder that takes no snapshots, and reports calls to `tripwire`. `owners` has the directory of each node.
    pub(crate) fn live(
        model: crate::FileSystem,
        tripwire: Option<Arc<Tripwire>>,
        owners: Vec<usize>,
    ) -> Recorder {
        Recorder::with_state(model, State::of_live(Live { tripwire, owners, ..Live::default() }))
    }

    fn with_live<T>(&self, directory: &Path, work: impl FnOnce(&mut Live, usize) -> T) -> Option<T> {
        let mut state = self.state.lock();
        let at = state.position(directory).ok()?;
        Some(work(state.live.as_mut()?, at))
    }

    /// The process groups that have changed a data directory.
    pub(crate) fn writers(&self, directory: &Path) -> Vec<i32> {
        let writers = |live: &mut Live, at| Vec::from_iter(live.directory(at).writers.iter().copied());
        self.with_live(directory, writers).unwrap_or_default()
    }

    /// Holds these syncs of a data directory from now on. Returns whether one is waiting.
    pub(crate) fn hold_syncs(&self, directory: &Path, syncs: Syncs) -> bool {
        let is_waiting = |live: &mut Live, at| {
            let (gate, held) = live.held_syncs.entry(at).or_default();
            *held = syncs;
            Arc::weak_count(gate) > 0
        };
        self.with_live(directory, is_waiting).unwrap_or(false)
    }

    pub(crate) fn release_syncs(&self, directory: &Path) {
        self.with_live(directory, |live, at| live.held_syncs.remove(&at));
    }

    /// Undoes what was not synced in the data directory of nodes that are dead. It changes nothing unless the model
    /// explains all that is there.
    pub(crate) fn undo_unsynced(&self, directory: &Path, torn: Option<u64>) -> Result<Undone, String> {
        let is_quiet = self.await_calls().and_then(|()| obstacles::await_no_writer(directory));
        let undone = is_quiet.and_then(|()| self.state.lock().undo(directory, torn));
        undone.map_err(|why| format!("what it would do to {} is not known: {why}", directory.display()))
    }

    /// The files outside the data directories that nodes have written, and that still exist.
    pub(crate) fn outside_files(&self) -> Vec<std::path::PathBuf> {
        self.state.lock().outside.iter().filter(|path| path.is_file()).cloned().collect()
    }

    /// Waits until the calls that are under way have been applied to the model.
    fn await_calls(&self) -> io::Result<()> {
        let (last, deadline) =
            (self.state.lock().live.as_ref().map_or(0, |it| it.begun), Instant::now() + CATCH_UP);
        while self.state.lock().live.iter().flat_map(|it| it.unfinished.values()).any(|call| *call <= last) {
            if Instant::now() > deadline {
                return Err(io::Error::other("a system call has not returned"));
            }
            self.wake_tracer();
            std::thread::sleep(Duration::from_millis(2));
        }
        Ok(())
    }
}
