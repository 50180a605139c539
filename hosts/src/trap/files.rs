//! Handles one trapped call that may change a file, and reports it if the file is in the node's data
//! directory.

use super::{Call, Filter, Reply, memory};
use crate::file_watch::FileWatch;
use nemesis::Call::{self as Class, Create, Rename, Sync, Truncate, Unlink, Write};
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

/// A system call that changes files.
pub(crate) struct Syscall {
    pub(crate) number: libc::c_long,
    /// The argument with its flags, if it is trapped only with any of these.
    pub(super) flags: Option<(usize, u32)>,
    pub(crate) class: Class,
    pub(crate) file: Operand,
    pub(crate) source: Option<Operand>,
}

const CREATES: u32 = (libc::O_CREAT | libc::O_TRUNC) as u32;

#[cfg(not(target_arch = "aarch64"))]
const SENDFILE: libc::c_long = libc::SYS_sendfile;
/// The crate `libc` does not name it for every C library.
#[cfg(target_arch = "aarch64")]
const SENDFILE: libc::c_long = 71;

const fn on(number: libc::c_long, class: Class, file: Operand) -> Syscall {
    Syscall { number, flags: None, class, file, source: None }
}

pub(crate) const SYSCALLS: &[Syscall] = &[
    on(libc::SYS_write, Write, Descriptor(0)),
    on(libc::SYS_writev, Write, Descriptor(0)),
    on(libc::SYS_pwrite64, Write, Descriptor(0)),
    on(libc::SYS_pwritev, Write, Descriptor(0)),
    on(libc::SYS_pwritev2, Write, Descriptor(0)),
    on(libc::SYS_copy_file_range, Write, Descriptor(2)),
    on(SENDFILE, Write, Descriptor(0)),
    Syscall { flags: Some((2, libc::MS_SYNC as u32)), ..on(libc::SYS_msync, Sync, Mapping(0)) },
    on(libc::SYS_fsync, Sync, Descriptor(0)),
    on(libc::SYS_fdatasync, Sync, Descriptor(0)),
    on(libc::SYS_truncate, Truncate, Path(0)),
    on(libc::SYS_ftruncate, Truncate, Descriptor(0)),
    on(libc::SYS_fallocate, Truncate, Descriptor(0)),
    on(libc::SYS_unlinkat, Unlink, At(0)),
    on(libc::SYS_mkdirat, Create, At(0)),
    on(libc::SYS_linkat, Create, At(2)),
    on(libc::SYS_symlinkat, Create, At(1)),
    Syscall { flags: Some((2, CREATES)), ..on(libc::SYS_openat, Create, At(0)) },
    Syscall { source: Some(At(0)), ..on(libc::SYS_renameat2, Rename, At(2)) },
    #[cfg(target_arch = "x86_64")]
    Syscall { source: Some(At(0)), ..on(libc::SYS_renameat, Rename, At(2)) },
    // `renameat`, which the crate `libc` does not name for every C library.
    #[cfg(target_arch = "aarch64")]
    Syscall { source: Some(At(0)), ..on(38, Rename, At(2)) },
    #[cfg(target_arch = "x86_64")]
    Syscall { source: Some(Path(0)), ..on(libc::SYS_rename, Rename, Path(1)) },
    #[cfg(target_arch = "x86_64")]
    Syscall { flags: Some((1, CREATES)), ..on(libc::SYS_open, Create, Path(0)) },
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
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.filter.answer(&self.call, Reply::Continue);
    }
}

/// Lets the call go on, at once or when the fault that it has triggered allows.
pub(super) fn handle(call: Call, syscall: &Syscall, filter: &Arc<Filter>, watch: &FileWatch) {
    let waiting = Waiting { filter: filter.clone(), call };
    let arguments = Arguments { thread: call.thread, values: call.arguments };
    let name = |operand| watch.name(&locate(&arguments, operand)?);
    // Start scripts make sure that the data directory exists, which it does.
    let Some(file) = name(syscall.file).filter(|file| file != "." || syscall.class != Create) else { return };
    let source = syscall.source.and_then(name);
    // A call of a process that has been killed meanwhile must not trigger a fault on its successor.
    if filter.waits(&waiting.call) {
        watch.tripwire.call(&watch.node, syscall.class, &file, source.as_deref(), Box::new(waiting));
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

    /// The files that have a shared mapping within a range of the thread's memory.
    pub(crate) fn mapped(&self, address: u64, length: u64) -> Vec<PathBuf> {
        let maps = std::fs::read(format!("/proc/{}/maps", self.thread)).unwrap_or_default();
        let file = |line: &[u8]| {
            let (fields, path) = line.split_at(memchr::memchr(b'/', line)?);
            let mut fields = str::from_utf8(fields).ok()?.split(['-', ' ']);
            let mut bound = || u64::from_str_radix(fields.next()?, 16).ok();
            let overlaps = bound()? < address.saturating_add(length) && address < bound()?;
            let is_shared = fields.any(|field| field.ends_with('s'));
            (overlaps && is_shared && !path.ends_with(DELETED)).then(|| OsStr::from_bytes(path).into())
        };
        maps.split(|byte| *byte == b'\n').filter_map(file).collect()
    }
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
        Mapping(at) => return call.mapped(call.values[at], 1).pop(),
        Path(at) => (libc::AT_FDCWD, call.values[at]),
        At(at) => (call.values[at] as i32, call.values[at + 1]),
    };
    let mut bytes = [0; libc::PATH_MAX as usize];
    // The read ends early at an unmapped page.
    let length = memory(call.thread).ok()?.read_at(&mut bytes, address).ok()?;
    let path = PathBuf::from(OsStr::from_bytes(&bytes[..memchr::memchr(0, &bytes[..length])?]));
    Some(if path.is_absolute() { path } else { descriptor(directory)?.join(path) })
}
