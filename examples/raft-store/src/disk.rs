//! The Raft log on disk, in the files `snapshot` and `wal`.
//!
//! Both consist of records with a length and a checksum. A record of `wal` has a hard state and entries, which are thus
//! saved together or not at all. After a snapshot and after recovery, `wal` is replaced by one that starts at the snapshot.

use crate::{bug::Bug, log::Log};
use anyhow::{Context, Result, ensure};
use protobuf::{CodedInputStream, Message};
use raft::prelude::{ConfState, Entry, HardState, Snapshot};
use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
};

const SNAPSHOT: &str = "snapshot";
const WAL: &str = "wal";

pub struct Disk {
    directory: PathBuf,
    wal: File,
    bug: Bug,
}

impl Disk {
    pub fn recover(directory: &Path, members: ConfState, bug: Bug) -> Result<(Disk, Log)> {
        // A killed process may have left a rename that is visible, but not yet durable.
        sync_directory(directory, bug)?;
        let mut log = replay(&read(&directory.join(WAL))?.unwrap_or_default(), bug)?;
        if let Some(bytes) = read(&directory.join(SNAPSHOT))? {
            let (record, _) = split_record(&bytes).context("the snapshot is corrupt")?;
            log.start_at(Snapshot::parse_from_bytes(record)?);
        }
        log.snapshot.mut_metadata().set_conf_state(members);
        let last = log.snapshot.get_metadata();
        let is_contiguous = log.entries.first().is_none_or(|first| first.index == last.index + 1);
        ensure!(is_contiguous, "entries are missing after the snapshot at {}", last.index);
        // A crash may have come after a snapshot was saved, and before the hard state was.
        if bug != Bug::SnapshotWithoutState {
            log.state.commit = log.state.commit.max(last.index);
            if log.state.term < last.term {
                (log.state.term, log.state.vote) = (last.term, raft::INVALID_ID);
            }
        }
        // This drops a torn record, and syncs what a killed process had only written.
        let wal = replace(directory, WAL, &wal_record(&log.state, &log.entries)?, bug)?;
        Ok((Disk { directory: directory.to_owned(), wal, bug }, log))
    }

    pub fn append(&mut self, state: &HardState, entries: &[Entry], must_sync: bool) -> Result<()> {
        if self.bug == Bug::CommitBeforeEntries && !entries.is_empty() {
            self.append(state, &[], must_sync)?;
        }
        self.wal.write_all(&wal_record(state, entries)?)?;
        if must_sync && self.bug != Bug::LogNotSynced {
            self.wal.sync_data()?;
        }
        Ok(())
    }

    pub fn save_snapshot(&self, log: &Log) -> Result<()> {
        replace(&self.directory, SNAPSHOT, &record(&log.snapshot.write_to_bytes()?), self.bug)?;
        Ok(())
    }

    /// Drops the entries that the log's snapshot covers.
    pub fn rewrite_wal(&mut self, log: &Log) -> Result<()> {
        self.wal = replace(&self.directory, WAL, &wal_record(&log.state, &log.entries)?, self.bug)?;
        Ok(())
    }
}

/// The entries and the hard state of a write-ahead log. Only its unsynced end can be torn, and that was never acknowledged.
fn replay(mut bytes: &[u8], bug: Bug) -> Result<Log> {
    let mut log = Log { snapshot: Snapshot::new(), entries: Vec::new(), state: HardState::new() };
    while let Some((record, rest)) = split_record(bytes) {
        let mut input = CodedInputStream::from_bytes(record);
        log.state = input.read_message()?;
        while !input.eof()? {
            let entry: Entry = input.read_message()?;
            let overwrites = log.entries.last().is_some_and(|last| entry.index <= last.index);
            if !(overwrites && bug == Bug::OverwrittenEntriesReturn) {
                log.append(&[entry]);
            }
        }
        bytes = rest;
    }
    ensure!(bytes.is_empty() || bug != Bug::TornTailFatal, "the last record of the log is corrupt");
    Ok(log)
}

fn wal_record(state: &HardState, entries: &[Entry]) -> Result<Vec<u8>> {
    let mut content = state.write_length_delimited_to_bytes()?;
    for entry in entries {
        content.extend(entry.write_length_delimited_to_bytes()?);
    }
    Ok(record(&content))
}

fn record(content: &[u8]) -> Vec<u8> {
    [&(content.len() as u32).to_le_bytes(), &crc32fast::hash(content).to_le_bytes(), content].concat()
}

/// The content of the first record and the bytes after it, if it is intact.
fn split_record(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, bytes) = bytes.split_first_chunk()?;
    let (checksum, bytes) = bytes.split_first_chunk()?;
    let (content, rest) = bytes.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    // No record is empty, but zeros would pass for one.
    (!content.is_empty() && crc32fast::hash(content).to_le_bytes() == *checksum).then_some((content, rest))
}

fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Replaces a file atomically and durably, and returns it for appending.
fn replace(directory: &Path, name: &str, bytes: &[u8], bug: Bug) -> io::Result<File> {
    let temporary = directory.join(format!("{name}.tmp"));
    let mut file = File::create(&temporary)?;
    file.write_all(bytes)?;
    if !(name == SNAPSHOT && bug == Bug::SnapshotNotSynced) {
        file.sync_all()?;
    }
    fs::rename(temporary, directory.join(name))?;
    sync_directory(directory, bug)?;
    Ok(file)
}

fn sync_directory(directory: &Path, bug: Bug) -> io::Result<()> {
    if bug == Bug::RenameNotSynced { Ok(()) } else { File::open(directory)?.sync_all() }
}
