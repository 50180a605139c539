//! Reads from the arguments of a trapped call what it asks of the disk's space.

use super::blocks::Demand;
use crate::trap::{
    errors::buffers,
    files::{Arguments, Operand, SENDFILE, Syscall, locate},
};
use nemesis::Call;
use std::{fs, os::unix::fs::MetadataExt, path::PathBuf, time::SystemTime};

/// An inode number, with a time of birth because numbers are reused.
pub(super) type FileId = (u64, Option<SystemTime>);

/// A regular file.
pub(super) struct Target {
    pub(super) path: PathBuf,
    pub(super) id: FileId,
    pub(super) len: u64,
    /// The size of all its blocks.
    pub(super) allocated: u64,
}

impl Target {
    pub(super) fn at(path: PathBuf) -> Option<Target> {
        let about = fs::metadata(&path).ok().filter(fs::Metadata::is_file)?;
        Some(Target {
            path,
            id: (about.ino(), about.created().ok()),
            len: about.len(),
            allocated: 512 * about.blocks(),
        })
    }
}

pub(super) enum Request {
    /// A new name in a directory.
    Entry,
    /// A new directory, which needs a block of its own.
    Directory,
    Bytes(Target, Demand),
    /// A file gives up all space beyond this length.
    Shrink(FileId, u64),
}

impl Request {
    /// `None` if the call does not concern space, or if the kernel would reject it for another reason first.
    pub(super) fn of(call: &Arguments, syscall: &Syscall) -> Option<Request> {
        match (syscall.class, syscall.file) {
            (Call::Write, Operand::Descriptor(at)) => write(call, syscall, call.values[at]),
            (Call::Truncate, _) if syscall.number == libc::SYS_fallocate => reservation(call),
            (Call::Truncate, operand) => {
                let (file, len) = (Target::at(locate(call, operand)?)?, call.values[1]);
                (len <= file.len).then_some(Request::Shrink(file.id, len))
            }
            (Call::Create | Call::Rename, _) => entry(call, syscall),
            _ => None,
        }
    }
}

fn write(call: &Arguments, syscall: &Syscall, fd: u64) -> Option<Request> {
    let own_flags = if syscall.number == libc::SYS_pwritev2 { call.values[5] as i32 } else { 0 };
    let manner = call.manner(fd, own_flags).filter(|it| it.is_writable)?;
    let file = Target::at(call.descriptor(fd))?;
    // A copy ends with its source.
    let available = |source, pointer| {
        let from = call.word(pointer).or_else(|| Some(call.manner(source, 0)?.position))?;
        Target::at(call.descriptor(source))?.len.checked_sub(from)
    };
    let (count, offset) = match (syscall.number, call.values) {
        (libc::SYS_copy_file_range, [source, from, _, to, count, _]) => {
            (count.min(available(source, from)?), call.word(to))
        }
        (SENDFILE, [_, source, from, count, ..]) => (count.min(available(source, from)?), None),
        _ => buffers(call, syscall).map(|it| (it.count, it.offset))?,
    };
    let start = if manner.appends { file.len } else { offset.unwrap_or(manner.position) };
    let demand = Demand { bytes: range(start, count)?, is_reservation: false, is_direct: manner.is_direct };
    Some(Request::Bytes(file, demand))
}

fn reservation(call: &Arguments) -> Option<Request> {
    let [fd, mode, start, count, ..] = call.values;
    let allocates = mode as i32 & !(libc::FALLOC_FL_KEEP_SIZE | libc::FALLOC_FL_ZERO_RANGE) == 0;
    call.manner(fd, 0).filter(|it| it.is_writable && allocates)?;
    let demand = Demand { bytes: range(start, count)?, is_reservation: true, is_direct: false };
    Some(Request::Bytes(Target::at(call.descriptor(fd))?, demand))
}

fn range(start: u64, count: u64) -> Option<std::ops::Range<u64>> {
    start.checked_add(count).filter(|end| count > 0 && i64::try_from(*end).is_ok()).map(|end| start..end)
}

fn entry(call: &Arguments, syscall: &Syscall) -> Option<Request> {
    let (path, flags) = (locate(call, syscall.file)?, call.open_flags(syscall.number));
    if path.symlink_metadata().is_ok() {
        flags.filter(|flags| flags & (libc::O_TRUNC | libc::O_EXCL) == libc::O_TRUNC)?;
        return Some(Request::Shrink(Target::at(path)?.id, 0));
    }
    let (request, source) = match syscall.number {
        libc::SYS_renameat2 if call.values[4] as u32 & libc::RENAME_EXCHANGE != 0 => return None,
        libc::SYS_mkdirat => (Request::Directory, None),
        libc::SYS_linkat => (Request::Entry, Some(Operand::At(0))),
        #[cfg(target_arch = "x86_64")]
        libc::SYS_mkdir => (Request::Directory, None),
        #[cfg(target_arch = "x86_64")]
        libc::SYS_link => (Request::Entry, Some(Operand::Path(0))),
        _ => (Request::Entry, syscall.source),
    };
    let has_source =
        source.is_none_or(|it| locate(call, it).is_some_and(|path| path.symlink_metadata().is_ok()));
    let creates = flags.is_none_or(|flags| flags & libc::O_CREAT != 0);
    (creates && has_source && path.parent()?.is_dir()).then_some(request)
}
