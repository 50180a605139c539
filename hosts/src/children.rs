//! Nodes as child processes of the tester, on this machine. A node that ends by itself is noticed.
//!
//! A prefix can be put before each node's command, which must replace itself by it (`nsenter`), so
//! that the child's process id is the node's.

use super::{
    Part,
    processes::{NO_COMMAND, NO_TWINS, Processes},
    spawner,
    twins::Twins,
};
use crate::{
    deaths::Deaths,
    node_traps::NodeTraps,
    process_tree::{self, ProcessTree},
    program::ended,
    proxy::Detours,
    trap,
};
use async_trait::async_trait;
use nemesis::{Capability, NodeName, NodeState};
use parking_lot::{Mutex, MutexGuard};
use rustix::process::Signal;
use std::{
    ffi::OsString,
    path::PathBuf,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

/// How long a node may take to end when it is asked to.
const GRACE: Duration = Duration::from_secs(5);

/// How long the kernel may take to tear down a node that was killed.
const REAP: Duration = Duration::from_secs(30);

/// One child.
#[derive(Debug)]
pub struct Place {
    /// Its name.
    pub name: NodeName,
    /// Where its output goes.
    pub log: PathBuf,
    /// What stands before its command.
    pub prefix: Vec<OsString>,
    /// Where its connections to other nodes are led, if not to where it wants.
    pub detours: Option<Arc<Detours>>,
}

/// The children. Dropping them kills them.
pub struct Children {
    /// Marks their environment, so that they can be found if the tester is gone.
    run: String,
    places: Vec<Place>,
    slots: Vec<Mutex<Slot>>,
    excused: Vec<AtomicBool>,
    /// Nodes that were told to end: once they have, they did not do it by themselves.
    asked: Vec<AtomicBool>,
    deaths: Deaths,
    /// What a second process of a node needs, if there may be one.
    twins: Option<Twins>,
    /// One for each node, or none if file system calls are not trapped.
    traps: Vec<NodeTraps>,
}

#[derive(Debug)]
enum Slot {
    Never,
    Running(ProcessTree),
    Dead(String),
}

impl Children {
    /// None is started yet.
    pub fn new(run: &str, places: Vec<Place>) -> Self {
        Children {
            run: run.to_owned(),
            slots: places.iter().map(|_| Mutex::new(Slot::Never)).collect(),
            excused: places.iter().map(|_| AtomicBool::new(false)).collect(),
            asked: places.iter().map(|_| AtomicBool::new(false)).collect(),
            deaths: Deaths::default(),
            twins: None,
            traps: vec![],
            places,
        }
    }

    /// With what they need to run twice.
    #[must_use]
    pub fn with_twins(mut self, twins: Option<Twins>) -> Self {
        self.twins = twins;
        self
    }

    pub(crate) fn with_traps(mut self, traps: Vec<NodeTraps>) -> Self {
        self.traps = traps;
        self
    }

    fn slot(&self, i: usize) -> MutexGuard<'_, Slot> {
        let mut slot = self.slots[i].lock();
        // Each look first finds out whether the node ended by itself.
        if let Slot::Running(child) = &mut *slot
            && let Ok(Some(status)) = child.try_wait()
        {
            let how = ended(status);
            if !self.asked[i].load(Relaxed) {
                let place = &self.places[i];
                let is_interruptible = self.traps.get(i).is_some_and(|it| it.is_interruptible.load(Relaxed));
                let is_excused = self.excused[i].load(Relaxed);
                self.deaths.child_exited(&place.name, status, &place.log, is_excused, is_interruptible);
            }
            *slot = Slot::Dead(how);
        }
        slot
    }

    /// Whether a node that was asked to end has ended. Not by [`Children::slot`]: this end is no
    /// death by itself.
    fn ended_as_asked(&self, i: usize) -> Result<bool, String> {
        let mut slot = self.slots[i].lock();
        let Slot::Running(child) = &mut *slot else { return Ok(true) };
        let Some(status) = child.try_wait().map_err(|e| e.to_string())? else { return Ok(false) };
        *slot = Slot::Dead(ended(status));
        Ok(true)
    }

    fn signal(&self, i: usize, send: fn(&mut ProcessTree) -> std::io::Result<()>) -> Result<(), String> {
        match &mut *self.slot(i) {
            Slot::Running(tree) => send(tree).map_err(|e| e.to_string()),
            Slot::Never | Slot::Dead(_) => Err("it is not running".to_owned()),
        }
    }

    /// Signals a node to exit, if it is running.
    fn end(&self, i: usize, send: fn(&mut ProcessTree) -> std::io::Result<()>) -> Result<(), String> {
        let Slot::Running(tree) = &mut *self.slot(i) else { return Ok(()) };
        self.asked[i].store(true, Relaxed);
        send(tree).map_err(|e| e.to_string())
    }
}

/// The same command with something before it. Its environment and folder stay.
pub(super) fn prefixed(command: Command, prefix: &[OsString]) -> Command {
    let [program, arguments @ ..] = prefix else { return command };
    let mut out = Command::new(program);
    out.args(arguments).arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => out.env(name, value),
            None => out.env_remove(name),
        };
    }
    if let Some(folder) = command.get_current_dir() {
        out.current_dir(folder);
    }
    out
}

#[async_trait]
impl Part for Children {
    fn supports(&self, capability: Capability) -> Option<Result<(), String>> {
        let can = || self.twins.as_ref().map(|_| ()).ok_or_else(|| NO_TWINS.to_owned());
        (capability == Capability::Twin).then(can)
    }

    async fn tear_down(&self) -> Vec<String> {
        // Nodes that ended by themselves are noticed here, before all are ended.
        for i in 0..self.places.len() {
            drop(self.slot(i));
        }
        let mut errors = Vec::new();
        for i in 0..self.places.len() {
            errors.extend(self.kill(i).await.err());
            errors.extend(self.end_twin(i).await.err());
        }
        errors
    }
}

#[async_trait]
impl Processes for Children {
    async fn start(&self, i: usize, command: Option<Command>) -> Result<(), String> {
        if matches!(*self.slot(i), Slot::Running(_)) {
            return Ok(());
        }
        let command = command.ok_or(NO_COMMAND)?;
        let program = command.get_program().to_string_lossy().into_owned();
        let mut command = prefixed(command, &self.places[i].prefix);
        let log = process_tree::prepare(&mut command, &self.run, &self.places[i].log)?;
        if self.traps.get(i).is_some_and(|traps| traps.skips_syncs) {
            trap::skip_syncs(&mut command);
        }
        if let Some(recorder) = self.traps.get(i).and_then(|traps| traps.recorder.as_ref()) {
            recorder
                .trace(&mut command, self.traps[i].caller.clone())
                .map_err(|e| format!("cannot trace `{program}`: {e}"))?;
        }
        let child = match (&self.places[i].detours, self.traps.get(i).filter(|traps| !traps.is_empty())) {
            (detours, Some(traps)) => trap::spawn_watched(command, detours.clone(), traps.clone()).await,
            (Some(detours), None) => {
                trap::spawn_redirected(command, detours, self.traps.get(i).cloned().unwrap_or_default()).await
            }
            (None, None) => spawner::spawn(command).await,
        };
        let child = child.map_err(|e| format!("cannot run `{program}`: {e}"))?;
        let mut slot = self.slot(i);
        self.asked[i].store(false, Relaxed);
        *slot = Slot::Running(ProcessTree::new(child, log));
        Ok(())
    }

    async fn strike(&self, i: usize) -> Result<(), String> {
        // Finding a node's processes takes milliseconds. Nodes that are killed together all stop first.
        self.end(i, |tree| tree.signal_group(Signal::STOP))?;
        tokio::task::yield_now().await;
        self.end(i, ProcessTree::kill)
    }

    async fn reap(&self, i: usize) -> Result<(), String> {
        // SIGKILL cannot be refused, so this takes as long as the kernel needs to tear a process
        // down; only a disk that does not answer can hold that up.
        let deadline = tokio::time::Instant::now() + REAP;
        while !self.ended_as_asked(i)? {
            if tokio::time::Instant::now() > deadline {
                return Err(format!("it was killed and is still there after {REAP:?}"));
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        Ok(())
    }

    async fn stop(&self, i: usize) -> Result<(), String> {
        self.end(i, ProcessTree::terminate)?;
        let deadline = tokio::time::Instant::now() + GRACE;
        while tokio::time::Instant::now() < deadline {
            if self.ended_as_asked(i)? {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        self.kill(i).await
    }

    async fn pause(&self, i: usize) -> Result<(), String> {
        self.signal(i, ProcessTree::pause)?;
        // The signal is delivered to each thread in turn.
        for _ in 0..200 {
            if self.state(i).await == NodeState::Paused {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        Ok(())
    }

    async fn resume(&self, i: usize) -> Result<(), String> {
        self.signal(i, ProcessTree::resume)
    }

    async fn twin(&self, i: usize, theirs: &[usize], command: Command) -> Result<(), String> {
        let twins = self.twins.as_ref().ok_or(NO_TWINS)?;
        twins.start(&self.run, &self.places[i], i, theirs, command).await
    }

    async fn end_twin(&self, i: usize) -> Result<(), String> {
        match &self.twins {
            Some(twins) => twins.end(i, &self.places[i]).await,
            None => Ok(()),
        }
    }

    async fn state(&self, i: usize) -> NodeState {
        match &mut *self.slot(i) {
            Slot::Never => NodeState::Dead("never started".to_owned()),
            Slot::Dead(how) => NodeState::Dead(how.clone()),
            // What the kernel says, not what we asked for.
            Slot::Running(child) => match child.is_paused() {
                true => NodeState::Paused,
                false => NodeState::Running,
            },
        }
    }

    fn excuse(&self, i: usize, excused: bool) {
        self.excused[i].store(excused, Relaxed);
    }

    async fn deaths(&self) -> Vec<String> {
        for i in 0..self.places.len() {
            drop(self.slot(i));
        }
        self.deaths.all()
    }

    fn forget_run(&self, exits: usize) {
        self.deaths.forget(exits);
    }

    fn exits(&self, skip: usize) -> Vec<crate::Exit> {
        self.deaths.exits(skip)
    }

    fn death_of(&self, node: &NodeName) -> Option<String> {
        self.deaths.of(node)
    }

    fn refused_io_uring(&self) -> bool {
        self.traps.iter().any(|traps| traps.refused_io_uring.load(Relaxed))
    }

    fn traps_syncs(&self, i: usize) -> bool {
        self.traps.get(i).is_some_and(|traps| traps.faulty_disk.is_some())
    }

    async fn pid(&self, i: usize) -> Option<i32> {
        match &*self.slot(i) {
            Slot::Running(child) => Some(child.pid()),
            Slot::Never | Slot::Dead(_) => None,
        }
    }
}
