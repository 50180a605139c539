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
enum Operand {
    Descriptor(usize),
    Path(usize),
    /// A directory's descriptor, followed by a path.
    At(usize),
}

use Operand::{At, Descriptor, Path};

/// A system call that changes files.
pub(super) struct Syscall {
    pub(super) number: libc::c_long,
    /// The argument with the flags of an `open`, which is trapped only if they have any of [`CREATES`].
    pub(super) flags: Option<usize>,
    class: Class,
    file: Operand,
    source: Option<Operand>,
}

pub(super) const CREATES: u32 = (libc::O_CREAT | libc::O_TRUNC) as u32;

const fn on(number: libc::c_long, class: Class, file: Operand) -> Syscall {
    Syscall { number, flags: None, class, file, source: None }
}

pub(super) const SYSCALLS: &[Syscall] = &[
    on(libc::SYS_write, Write, Descriptor(0)),
    on(libc::SYS_writev, Write, Descriptor(0)),
    on(libc::SYS_pwrite64, Write, Descriptor(0)),
    on(libc::SYS_pwritev, Write, Descriptor(0)),
    on(libc::SYS_pwritev2, Write, Descriptor(0)),
    on(libc::SYS_fsync, Sync, Descriptor(0)),
    on(libc::SYS_fdatasync, Sync, Descriptor(0)),
    on(libc::SYS_truncate, Truncate, Path(0)),
    on(libc::SYS_ftruncate, Truncate, Descriptor(0)),
    on(libc::SYS_fallocate, Truncate, Descriptor(0)),
    on(libc::SYS_unlinkat, Unlink, At(0)),
    on(libc::SYS_mkdirat, Create, At(0)),
    Syscall { flags: Some(2), ..on(libc::SYS_openat, Create, At(0)) },
    Syscall { source: Some(At(0)), ..on(libc::SYS_renameat2, Rename, At(2)) },
    #[cfg(target_arch = "x86_64")]
    Syscall { source: Some(At(0)), ..on(libc::SYS_renameat, Rename, At(2)) },
    // `renameat`, which the crate `libc` does not name for every C library.
    #[cfg(target_arch = "aarch64")]
    Syscall { source: Some(At(0)), ..on(38, Rename, At(2)) },
    #[cfg(target_arch = "x86_64")]
    Syscall { source: Some(Path(0)), ..on(libc::SYS_rename, Rename, Path(1)) },
    #[cfg(target_arch = "x86_64")]
    Syscall { flags: Some(1), ..on(libc::SYS_open, Create, Path(0)) },
    #[cfg(target_arch = "x86_64")]
    on(libc::SYS_creat, Create, Path(0)),
    #[cfg(target_arch = "x86_64")]
    on(libc::SYS_mkdir, Create, Path(0)),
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
    let name = |operand| watch.name(&locate(&waiting.call, operand)?);
    // Start scripts make sure that the data directory exists, which it does.
    let Some(file) = name(syscall.file).filter(|file| file != "." || syscall.class != Create) else { return };
    let source = syscall.source.and_then(name);
    // A call of a process that has been killed meanwhile must not trigger a fault on its successor.
    if filter.waits(&waiting.call) {
        watch.tripwire.call(&watch.node, syscall.class, &file, source.as_deref(), Box::new(waiting));
    }
}

/// The path of a call's file. `None` if the file is deleted, or the arguments are invalid.
fn locate(call: &Call, operand: Operand) -> Option<PathBuf> {
    let descriptor = |fd: i32| {
        let link = if fd == libc::AT_FDCWD { "cwd".to_owned() } else { format!("fd/{fd}") };
        let path = std::fs::read_link(format!("/proc/{}/{link}", call.thread)).ok()?;
        (!path.as_os_str().as_bytes().ends_with(b" (deleted)")).then_some(path)
    };
    let (directory, address) = match operand {
        Descriptor(at) => return descriptor(call.arguments[at] as i32),
        Path(at) => (libc::AT_FDCWD, call.arguments[at]),
        At(at) => (call.arguments[at] as i32, call.arguments[at + 1]),
    };
    let mut bytes = [0; libc::PATH_MAX as usize];
    // The read ends early at an unmapped page.
    let length = memory(call.thread).ok()?.read_at(&mut bytes, address).ok()?;
    let path = PathBuf::from(OsStr::from_bytes(&bytes[..memchr::memchr(0, &bytes[..length])?]));
    Some(if path.is_absolute() { path } else { descriptor(directory)?.join(path) })
}
