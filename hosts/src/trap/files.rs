//! Handles one trapped call on a file, and reports it if the file is in the node's data
//! directory.

use super::{Call, Filter, Reply, errors, memory, rules::Condition, space::Space};
use crate::file_watch::FileWatch;
use nemesis::{
    Call::{self as Class, Create, Read, Rename, Sync, Truncate, Unlink, Write},
    FullDisk, IoError, TrappedCall,
};
use std::{
    ffi::OsStr,
    os::unix::{ffi::OsStrExt, fs::FileExt},
    path::PathBuf,
    sync::Arc,
};

/// Which arguments of a system call name its file.
#[derive(Clone, Copy)]
pub(crate) enum Operand {
    Descriptor(usize),
    Path(usize),
    /// A directory's descriptor, followed by a path.
    At(usize),
    /// An address in a shared mapping.
    Mapping(usize),
}

use Operand::{At, Descriptor, Mapping, Path};

/// A system call that changes or reads files.
pub(crate) struct Syscall {
    pub(crate) number: libc::c_long,
    /// What an argument must be for it to be trapped.
    pub(super) condition: Option<Condition>,
    pub(crate) class: Class,
    pub(crate) file: Operand,
    pub(crate) source: Option<Operand>,
}

const CREATES: u32 = (libc::O_CREAT | libc::O_TRUNC) as u32;
/// `FICLONE` and `FICLONERANGE`, which make reflinks.
pub(super) const CLONES: [u32; 2] = [0x4004_9409, 0x4020_940d];

#[cfg(not(target_arch = "aarch64"))]
pub(crate) const SENDFILE: libc::c_long = libc::SYS_sendfile;
/// The crate `libc` does not name it for every C library.
#[cfg(target_arch = "aarch64")]
pub(crate) const SENDFILE: libc::c_long = 71;

const fn on(number: libc::c_long, class: Class, file: Operand) -> Syscall {
    Syscall { number, condition: None, class, file, source: None }
}

impl Syscall {
    pub(crate) fn numbered(number: libc::c_long) -> Option<&'static Syscall> {
        SYSCALLS.iter().chain(READS).find(|syscall| syscall.number == number)
    }

    /// Whether a trapped call neither changes nor reads a file after all. Seccomp cannot read the flags of `openat2`.
    pub(crate) fn spares_the_disk(&self, call: &Arguments) -> bool {
        match self.class {
            Read => !call.reads_data(self.number),
            _ => call.open_flags(self.number).is_some_and(|flags| flags as u32 & CREATES == 0),
        }
    }
}

/// These are trapped only in runs that may make a read fail.
pub(super) const READS: &[Syscall] = &[
    on(libc::SYS_read, Read, Descriptor(0)),
    on(libc::SYS_readv, Read, Descriptor(0)),
    on(libc::SYS_pread64, Read, Descriptor(0)),
    on(libc::SYS_preadv, Read, Descriptor(0)),
    on(libc::SYS_preadv2, Read, Descriptor(0)),
];

pub(crate) const SYSCALLS: &[Syscall] = &[
    on(libc::SYS_write, Write, Descriptor(0)),
    on(libc::SYS_writev, Write, Descriptor(0)),
    on(libc::SYS_pwrite64, Write, Descriptor(0)),
    on(libc::SYS_pwritev, Write, Descriptor(0)),
    on(libc::SYS_pwritev2, Write, Descriptor(0)),
    on(libc::SYS_copy_file_range, Write, Descriptor(2)),
    on(SENDFILE, Write, Descriptor(0)),
    Syscall {
        condition: Some(Condition::AnyBit(2, libc::MS_SYNC as u32)),
        ..on(libc::SYS_msync, Sync, Mapping(0))
    },
    on(libc::SYS_fsync, Sync, Descriptor(0)),
    on(libc::SYS_fdatasync, Sync, Descriptor(0)),
    on(libc::SYS_truncate, Truncate, Path(0)),
    on(libc::SYS_ftruncate, Truncate, Descriptor(0)),
    on(libc::SYS_fallocate, Truncate, Descriptor(0)),
    on(libc::SYS_unlinkat, Unlink, At(0)),
    on(libc::SYS_mkdirat, Create, At(0)),
    on(libc::SYS_linkat, Create, At(2)),
    on(libc::SYS_symlinkat, Create, At(1)),
    Syscall { condition: Some(Condition::AnyBit(2, CREATES)), ..on(libc::SYS_openat, Create, At(0)) },
    on(libc::SYS_openat2, Create, At(0)),
    Syscall { condition: Some(Condition::OneOf(1, &CLONES)), ..on(libc::SYS_ioctl, Write, Descriptor(0)) },
    Syscall { source: Some(At(0)), ..on(libc::SYS_renameat2, Rename, At(2)) },
    #[cfg(target_arch = "x86_64")]
    Syscall { source: Some(At(0)), ..on(libc::SYS_renameat, Rename, At(2)) },
    // `renameat`, which the crate `libc` does not name for every C library.
    #[cfg(target_arch = "aarch64")]
    Syscall { source: Some(At(0)), ..on(38, Rename, At(2)) },
    #[cfg(target_arch = "x86_64")]
    Syscall { source: Some(Path(0)), ..on(libc::SYS_rename, Rename, Path(1)) },
    #[cfg(target_arch = "x86_64")]
    Syscall { condition: Some(Condition::AnyBit(1, CREATES)), ..on(libc::SYS_open, Create, Path(0)) },
    #[cfg(target_arch = "x86_64")]
    on(libc::SYS_creat, Create, Path(0)),
    #[cfg(target_arch = "x86_64")]
    on(libc::SYS_mkdir, Create, Path(0)),
    #[cfg(target_arch = "x86_64")]
    on(libc::SYS_link, Create, Path(1)),
    #[cfg(target_arch = "x86_64")]
    on(libc::SYS_symlink, Create, Path(1)),
    #[cfg(target_arch = "x86_64")]
    on(libc::SYS_unlink, Unlink, Path(0)),
    #[cfg(target_arch = "x86_64")]
    on(libc::SYS_rmdir, Unlink, Path(0)),
];

/// A call that goes on when this is dropped.
struct Waiting {
    filter: Arc<Filter>,
    call: Call,
    syscall: &'static Syscall,
    arguments: Arguments,
    space: Arc<Space>,
    /// What it returns instead, if it is made to fail.
    result: Option<i64>,
}

impl TrappedCall for Waiting {
    fn can_fail(&self, error: IoError) -> bool {
        errors::is_possible(&self.arguments, self.syscall, error, &self.space)
    }

    fn fail(mut self: Box<Self>, error: IoError) -> bool {
        if !self.filter.waits(&self.call) {
            return false;
        }
        self.result = errors::inject(&self.arguments, self.syscall, error, &self.space);
        self.result.is_some() || error == IoError::DiskStaysFull
    }

    fn disk(&self) -> Option<Arc<dyn FullDisk>> {
        Some(self.space.clone())
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        if self.result.is_none() && self.filter.waits(&self.call) {
            self.result = self.space.intercept(&self.arguments, self.syscall);
        }
        self.filter.answer(&self.call, self.result.map_or(Reply::Continue, Reply::Raw));
    }
}

/// Lets the call go on, at once or when the fault that it has triggered allows.
pub(super) fn handle(call: Call, syscall: &'static Syscall, filter: &Arc<Filter>, watch: &FileWatch) {
    let arguments = Arguments { thread: call.thread, values: call.arguments };
    let name = |operand| watch.name(&locate(&arguments, operand)?);
    // Start scripts make sure that the data directory exists, which it does.
    let is_relevant =
        |file: &String| (file != "." || syscall.class != Create) && !syscall.spares_the_disk(&arguments);
    let Some(file) = name(syscall.file).filter(is_relevant) else {
        return filter.answer(&call, Reply::Continue);
    };
    let waiting = Waiting {
        filter: filter.clone(),
        call,
        syscall,
        arguments,
        space: watch.space.clone(),
        result: None,
    };
    let source = syscall.source.and_then(name);
    // A call of a process that has been killed meanwhile must not trigger a fault on its successor.
    if filter.waits(&waiting.call) {
        watch.tripwire.trapped(&watch.node, syscall.class, &file, source.as_deref(), Box::new(waiting));
    }
}

/// The arguments of a call, and the thread that waits in it.
#[derive(Clone, Copy)]
pub(crate) struct Arguments {
    pub(crate) thread: u32,
    pub(crate) values: [u64; 6],
}

impl Arguments {
    /// Reads eight bytes of the thread's memory.
    pub(crate) fn word(&self, address: u64) -> Option<u64> {
        let mut bytes = [0; 8];
        memory(self.thread).ok()?.read_exact_at(&mut bytes, address).ok()?;
        Some(u64::from_ne_bytes(bytes))
    }

    /// The shared mappings of files within a range of the thread's memory.
    pub(crate) fn mapped(&self, address: u64, length: u64) -> Vec<Mapped> {
        let maps = std::fs::read(format!("/proc/{}/maps", self.thread)).unwrap_or_default();
        let mapping = |line: &[u8]| {
            let (fields, path) = line.split_at(memchr::memchr(b'/', line)?);
            let mut fields = str::from_utf8(fields).ok()?.split_whitespace();
            let [addresses, permissions, offset, _, inode] = [(); 5].map(|()| fields.next());
            let hexadecimal = |text| u64::from_str_radix(text, 16).ok();
            let (first, last) = addresses?.split_once('-')?;
            let (first, last, offset) = (hexadecimal(first)?, hexadecimal(last)?, hexadecimal(offset?)?);
            let (start, end) = (first.max(address), last.min(address.saturating_add(length)));
            let (permissions, inode) = (permissions?, inode?.parse().ok()?);
            (start < end && permissions.ends_with('s')).then(|| Mapped {
                path: (!path.ends_with(DELETED)).then(|| OsStr::from_bytes(path).into()),
                inode,
                bytes: offset + (start - first)..offset + (end - first),
                is_writable: permissions.contains('w'),
            })
        };
        maps.split(|byte| *byte == b'\n').filter_map(mapping).collect()
    }
}

/// A part of a file that is mapped.
pub(crate) struct Mapped {
    /// `None` if the name under which it was opened is gone.
    pub(crate) path: Option<PathBuf>,
    pub(crate) inode: u64,
    pub(crate) bytes: std::ops::Range<u64>,
    pub(crate) is_writable: bool,
}

/// What the kernel adds to the path of a file that has none any more.
const DELETED: &[u8] = b" (deleted)";

/// The path of a call's file. `None` if the file is deleted, or the arguments are invalid.
pub(crate) fn locate(call: &Arguments, operand: Operand) -> Option<PathBuf> {
    let descriptor = |fd: i32| {
        let link = if fd == libc::AT_FDCWD { "cwd".to_owned() } else { format!("fd/{fd}") };
        let path = std::fs::read_link(format!("/proc/{}/{link}", call.thread)).ok()?;
        (!path.as_os_str().as_bytes().ends_with(DELETED)).then_some(path)
    };
    let (directory, address) = match operand {
        Descriptor(at) => return descriptor(call.values[at] as i32),
        Mapping(at) => return call.mapped(call.values[at], 1).pop()?.path,
        Path(at) => (libc::AT_FDCWD, call.values[at]),
        At(at) => (call.values[at] as i32, call.values[at + 1]),
    };
    let mut bytes = [0; libc::PATH_MAX as usize];
    // The read ends early at an unmapped page.
    let length = memory(call.thread).ok()?.read_at(&mut bytes, address).ok()?;
    let path = PathBuf::from(OsStr::from_bytes(&bytes[..memchr::memchr(0, &bytes[..length])?]));
    Some(if path.is_absolute() { path } else { descriptor(directory)?.join(path) })
}
