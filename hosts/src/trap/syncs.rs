//! Carries out a trapped `sync` or `syncfs` on a disk that can fail.
//!
//! Linux passes neither call to an ordinary FUSE mount, so a power failure would undo writes that they
//! made durable. Both promise as much as an `fsync` of every file and directory, which the disk does see.

use super::{Call, Filter, Reply};
use rustix::io::Errno;
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    os::unix::fs::{DirEntryExt, MetadataExt},
    path::Path,
    sync::Arc,
};

pub(super) const SYSCALLS: [libc::c_long; 2] = [libc::SYS_sync, libc::SYS_syncfs];

/// Answers the call from a thread of its own: a fault may hold the syncs, but not the node's other calls.
pub(super) fn handle(call: Call, filter: &Arc<Filter>, disk: &Path) {
    let (shared, disk) = (filter.clone(), disk.to_owned());
    let spawned = std::thread::Builder::new().name("trap-sync".to_owned()).spawn(move || {
        let is_on_disk = || {
            let file = fs::read_link(format!("/proc/{}/fd/{}", call.thread, call.arguments[0] as i32));
            file.is_ok_and(|file| disk.canonicalize().is_ok_and(|disk| file.starts_with(disk)))
        };
        let reply = match call.number {
            libc::SYS_syncfs if is_on_disk() => Reply::Return(sync_all(&disk)),
            libc::SYS_sync => {
                // It cannot report an error, and goes on to the other file systems.
                let _ = sync_all(&disk);
                Reply::Continue
            }
            _ => Reply::Continue,
        };
        shared.answer(&call, reply);
    });
    if spawned.is_err() {
        filter.answer(&call, Reply::Return(Err(Errno::IO)));
    }
}

fn sync_all(disk: &Path) -> Result<(), Errno> {
    let mut done = BTreeSet::new();
    // The second pass finds a file that was renamed during the first.
    let synced = (0..2).try_for_each(|_| sync_below(disk, &mut done));
    synced.map_err(|error| Errno::from_io_error(&error).unwrap_or(Errno::IO))
}

/// Syncs the files and directories whose inodes are not `done` yet. A directory comes after its entries, so
/// that its sync covers the removal of one that vanished before its turn.
fn sync_below(directory: &Path, done: &mut BTreeSet<u64>) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let synced = entry.file_type().and_then(|kind| {
            if kind.is_dir() {
                sync_below(&entry.path(), done)?;
            } else if kind.is_file() && !done.contains(&entry.ino()) {
                File::open(entry.path())?.sync_all()?;
                done.insert(entry.ino());
            }
            Ok(())
        });
        synced.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })?;
    }
    let directory = File::open(directory)?;
    if done.insert(directory.metadata()?.ino()) {
        directory.sync_all()?;
    }
    Ok(())
}
