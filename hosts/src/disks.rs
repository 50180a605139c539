//! The disks below the nodes' data folders: plain folders, or, if the plan asks for it, a file
//! system of our own on top of them that can fail; see [`crate::agent::disk`].

use super::{Part, agents::Agent};
use crate::{
    FileSystem,
    agent::Request,
    images::{Recorder, Syncs},
};
use async_trait::async_trait;
use nemesis::{Capability, Damage, DiskStats, DiskTrouble};
use parking_lot::Mutex;
use serde::Deserialize;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// How long syncs are held up before the power fails, at most: until something has been written
/// that is not synced.
const BROWNOUT: Duration = Duration::from_millis(400);

/// One node's data folder.
#[derive(Clone)]
pub struct Folder {
    /// Where the bytes are.
    pub backing: PathBuf,
    /// Where the file system is mounted, if there is one: what the node sees.
    pub mount: Option<PathBuf>,
    /// Who mounted it, and who does surgery on the backing folder.
    pub agent: Option<Arc<Agent>>,
}

/// The data folders of all nodes.
pub struct Disks {
    folders: Vec<Folder>,
    /// Why there is no file system, if there is none.
    why_not: Option<String>,
    damaged: Vec<Mutex<Option<Request>>>,
    /// For each node, the one whose directory it is known to use. `None` if no node can reach another's.
    owners: Option<Vec<usize>>,
    /// Traces the nodes, if the folders are plain ones that can lose power all the same.
    recorder: Option<Arc<Recorder>>,
}

/// What an agent says of a disk.
#[derive(Deserialize)]
struct Stats {
    writes: u64,
    syncs: u64,
    delayed_syncs: u64,
    delayed_ns: u64,
    errors: u64,
    refused_full: u64,
    #[serde(default)]
    writers: Vec<i32>,
}

/// What a power failure took.
#[derive(Default, Deserialize)]
pub struct Loss {
    /// Files that lost something.
    pub files: u64,
    /// Bytes that were lost.
    pub lost_bytes: u64,
    /// Bytes that were not synced and are there all the same, after a torn write.
    pub kept_bytes: u64,
}

impl Loss {
    /// In words.
    pub fn words(&self, torn: bool) -> String {
        let kept = if torn { format!(" and kept {}", self.kept_bytes) } else { String::new() };
        format!("{} bytes that were not synced, of {} files{kept}", self.lost_bytes, self.files)
    }
}

/// What a power failure took of files and of directories.
#[derive(Default, Deserialize)]
pub(crate) struct Undone {
    #[serde(flatten)]
    data: Loss,
    /// Creations, renames, links and deletions.
    entries: u64,
    file_system: FileSystem,
}

impl Undone {
    pub(crate) fn new(data: Loss, entries: u64, file_system: FileSystem) -> Undone {
        Undone { data, entries, file_system }
    }

    pub(crate) fn and(mut self, other: Undone) -> Undone {
        self.data.files += other.data.files;
        self.data.lost_bytes += other.data.lost_bytes;
        self.data.kept_bytes += other.data.kept_bytes;
        Undone { entries: self.entries + other.entries, ..self }
    }

    /// Bytes and changes to directories together.
    pub(crate) fn amount(&self) -> u64 {
        self.data.lost_bytes + self.entries
    }

    pub(crate) fn words(&self, torn: bool) -> String {
        let (data, Undone { entries, file_system, .. }) = (self.data.words(torn), self);
        let plural = if *entries == 1 { "" } else { "s" };
        match file_system {
            FileSystem::DurableEntries => data,
            _ => format!("{entries} directory change{plural} (file-system: {file_system}) and {data}"),
        }
    }
}

impl Disks {
    /// Folders whose file systems, if any, are mounted already.
    pub fn new(folders: Vec<Folder>, why_not: Option<String>) -> Self {
        let damaged = folders.iter().map(|_| Mutex::default()).collect();
        Disks { damaged, folders, why_not, owners: None, recorder: None }
    }

    pub(crate) fn with_recorder(self, recorder: Option<Arc<Recorder>>) -> Self {
        Disks { recorder, ..self }
    }

    pub(crate) fn is_traced(&self) -> bool {
        self.recorder.is_some()
    }

    /// A warning if traced nodes have written files that no power failure reaches.
    pub(crate) fn outside_warning(&self) -> Option<String> {
        let files = self.recorder.as_ref()?.outside_files();
        let (first, others) =
            (files.first()?.display(), if files.len() > 1 { " and other files" } else { "" });
        Some(format!("nodes wrote {first}{others} outside `node.data`, where power failures undo nothing"))
    }

    /// Whether there is no file system that can fail, although the plan asks for one.
    pub(crate) fn lacks_fuse(&self) -> bool {
        self.why_not.is_some()
    }

    /// For nodes that are processes on this machine.
    pub(crate) fn with_owners(self, owners: Vec<usize>) -> Self {
        Disks { owners: Some(owners), ..self }
    }

    pub(crate) fn owners(&self) -> Option<&[usize]> {
        self.owners.as_deref()
    }

    /// One of these nodes for each of their disks.
    pub(crate) fn distinct(&self, nodes: impl IntoIterator<Item = usize>) -> Vec<usize> {
        let mut seen = BTreeSet::new();
        let path = |i: usize| (self.owners.is_none().then_some(i), &self.folders[i].backing);
        nodes.into_iter().filter(|i| seen.insert(path(*i))).collect()
    }

    /// The process groups that have opened a file on a node's disk for writing, if it is one that can fail.
    pub(crate) async fn writers(&self, i: usize) -> Vec<i32> {
        if let Some(recorder) = &self.recorder {
            return recorder.writers(&self.folders[i].backing);
        }
        self.ask_stats(i).await.map(|stats| stats.writers).unwrap_or_default()
    }

    /// The sums of [`Disks::stats`] over the disks of these nodes.
    pub(crate) async fn total_stats(&self, nodes: BTreeSet<usize>) -> DiskStats {
        let mut total = DiskStats::default();
        for i in self.distinct(nodes) {
            let stats = self.stats(i).await;
            total.writes += stats.writes;
            total.syncs += stats.syncs;
            total.delayed_syncs += stats.delayed_syncs;
            total.delayed_ns += stats.delayed_ns;
            total.errors += stats.errors;
            total.refused_full += stats.refused_full;
        }
        total
    }

    /// The folder that a node sees.
    pub fn folder(&self, i: usize) -> PathBuf {
        let folder = &self.folders[i];
        folder.mount.clone().unwrap_or_else(|| folder.backing.clone())
    }

    fn mounted(&self, i: usize) -> Result<(&Arc<Agent>, &Path), String> {
        let folder = &self.folders[i];
        match (&folder.agent, &folder.mount) {
            (Some(agent), Some(mount)) => Ok((agent, mount)),
            _ => {
                Err(self.why_not.clone().unwrap_or_else(|| "the disk was not prepared for faults".to_owned()))
            }
        }
    }

    /// Calls fsync on every file and directory of the disks that can fail.
    pub async fn sync_all(&self) {
        self.recorder.iter().for_each(|recorder| recorder.write_back());
        let syncs = (0..self.folders.len()).map(|i| async move {
            let Ok((agent, at)) = self.mounted(i) else { return };
            for kind in ["f", "d"] {
                let find =
                    ["find", &at.to_string_lossy(), "-depth", "-type", kind, "-exec", "sync", "{}", "+"];
                // The nodes are running: a file may be gone before its turn. The others are still synced.
                let _ = agent.run(&find, None).await;
            }
        });
        futures_util::future::join_all(syncs).await;
    }

    /// Sets what goes wrong from now on.
    pub async fn trouble(&self, i: usize, trouble: DiskTrouble) -> Result<(), String> {
        if trouble == DiskTrouble::default() && self.mounted(i).is_err() {
            return Ok(());
        }
        let (agent, at) = self.mounted(i)?;
        agent
            .ask(Request::TroubleDisk {
                at: at.to_owned(),
                sync_delay_ms: trouble.sync_delay.0.as_millis() as u64,
                fail: trouble.fail,
                full_after_bytes: trouble.space_bytes,
            })
            .await
    }

    async fn ask_stats(&self, i: usize) -> Result<Stats, String> {
        let (agent, at) = self.mounted(i)?;
        agent.ask(Request::DiskStats { at: at.to_owned() }).await
    }

    /// Counters since the mount.
    pub async fn stats(&self, i: usize) -> DiskStats {
        self.ask_stats(i).await.map_or_else(
            |_| DiskStats::default(),
            |s| DiskStats {
                writes: s.writes,
                syncs: s.syncs,
                delayed_syncs: s.delayed_syncs,
                delayed_ns: s.delayed_ns,
                errors: s.errors,
                refused_full: s.refused_full,
            },
        )
    }

    /// Holds up syncs until the node waits for one, so that a power failure has something to take.
    /// A disk that is slow for a moment before the power goes is nothing that a node may complain
    /// of. Returns whether a sync is held.
    pub async fn hold_syncs(&self, i: usize) -> Result<bool, String> {
        if self.is_traced() {
            return Ok(self.hold_traced_syncs(i, Syncs::All).await);
        }
        let slow = DiskTrouble { sync_delay: nemesis::Span(BROWNOUT * 4), ..DiskTrouble::default() };
        let before = self.ask_stats(i).await?.delayed_syncs;
        self.trouble(i, slow).await?;
        let mut held = false;
        for _ in 0..BROWNOUT.as_millis() / 5 {
            held = self.ask_stats(i).await.is_ok_and(|s| s.delayed_syncs > before);
            if held {
                break;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(held)
    }

    /// The same for these syncs of a node, if it is traced.
    pub(crate) async fn hold_traced_syncs(&self, i: usize, syncs: Syncs) -> bool {
        let Some(recorder) = &self.recorder else { return false };
        for _ in 0..BROWNOUT.as_millis() / 5 {
            if recorder.hold_syncs(&self.folders[i].backing, syncs) {
                return true;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        false
    }

    /// From now on nothing is written or synced any more, and syncs that are held fail: a process
    /// cannot end while the kernel waits for one.
    pub async fn cut_power(&self, i: usize) -> Result<(), String> {
        // A traced call that is held does not keep its process from ending.
        if self.is_traced() {
            return Ok(());
        }
        let (agent, at) = self.mounted(i)?;
        agent.ask(Request::CutPower { at: at.to_owned() }).await
    }

    /// The power is back. If the node is gone, what was not synced is taken first.
    pub async fn restore_power(&self, i: usize, gone: bool, torn: Option<u64>) -> Result<Loss, String> {
        self.undo_and_restore_power(i, gone, torn).await.map(|undone| undone.data)
    }

    /// [`Disks::restore_power`], which also reports on directories.
    pub(crate) async fn undo_and_restore_power(
        &self,
        i: usize,
        gone: bool,
        torn: Option<u64>,
    ) -> Result<Undone, String> {
        if let Some(recorder) = self.recorder.clone() {
            let folder = self.folders[i].backing.clone();
            let undo = move || {
                let undone = if gone { recorder.undo_unsynced(&folder, torn) } else { Ok(Undone::default()) };
                recorder.release_syncs(&folder);
                undone
            };
            return tokio::task::spawn_blocking(undo).await.map_err(|error| error.to_string())?;
        }
        let (agent, at) = self.mounted(i)?;
        // Before the undo, which makes the kernel write what it still has, to be undone like the
        // rest.
        self.trouble(i, DiskTrouble::default()).await?;
        match gone {
            true => agent.ask(Request::PowerFailure { at: at.to_owned(), torn }).await,
            false => Ok(Undone::default()),
        }
    }

    /// Damages synced bytes of a node that is not running.
    pub async fn damage(&self, i: usize, damage: Damage, seed: u64) -> Result<String, String> {
        self.damage_file(i, damage, None, seed).await
    }

    /// The same for a file that matches a pattern, if there is one.
    pub(crate) async fn damage_file(
        &self,
        i: usize,
        damage: Damage,
        pattern: Option<String>,
        seed: u64,
    ) -> Result<String, String> {
        let folder = &self.folders[i];
        let agent = folder.agent.as_ref().ok_or("no agent reaches its data directory")?;
        if damage == Damage::Wipe {
            // Through the file system of ours, if there is one: it would go on knowing what is gone
            // below it.
            return agent.ask(Request::Wipe { folder: self.folder(i) }).await;
        }
        let (folder, truncate) = (folder.backing.clone(), damage == Damage::Truncate);
        let (words, undo): (String, Request) = match pattern {
            Some(pattern) => {
                agent.send(crate::agent::Extension::DamageFile { folder, pattern, truncate, seed }).await?
            }
            None => agent.ask(Request::Damage { folder, truncate, seed }).await?,
        };
        *self.damaged[i].lock() = Some(undo);
        Ok(words)
    }

    /// Puts back what was damaged.
    pub async fn repair(&self, i: usize) -> Result<(), String> {
        let undo = self.damaged[i].lock().take();
        match (undo, &self.folders[i].agent) {
            (Some(undo), Some(agent)) => agent.ask(undo).await,
            _ => Ok(()),
        }
    }
}

#[async_trait]
impl Part for Disks {
    fn supports(&self, capability: Capability) -> Option<Result<(), String>> {
        match capability {
            Capability::PowerFailure if self.is_traced() => Some(Ok(())),
            Capability::Disk | Capability::PowerFailure => {
                Some((0..self.folders.len()).try_for_each(|i| self.mounted(i).map(|_| ())))
            }
            Capability::Damage => Some(match self.folders.iter().all(|f| f.agent.is_some()) {
                true => Ok(()),
                false => Err("the tester cannot reach the nodes' data directories".to_owned()),
            }),
            _ => None,
        }
    }

    async fn tear_down(&self) -> Vec<String> {
        let mut left = Vec::new();
        for i in self.distinct(0..self.folders.len()) {
            let folder = &self.folders[i];
            if let (Some(agent), Some(mount)) = (&folder.agent, &folder.mount) {
                left.extend(agent.ask::<()>(Request::Unmount { at: mount.clone() }).await.err());
            }
        }
        left
    }
}
