//! Reads the arguments of a system call that a traced thread is about to make.

use crate::trap::{
    descriptors::Manner,
    files::{Arguments, Syscall},
    rules::{Condition, Selection},
};
use libc::c_long;
use nemesis::Call;
use std::{
    collections::BTreeSet,
    fs,
    io::{self, ErrorKind},
    os::unix::fs::MetadataExt,
    path::PathBuf,
};

/// The calls that matter besides each [`Syscall`].
pub(super) const OTHERS: &[Selection] = &[
    (libc::SYS_sync, None),
    (libc::SYS_syncfs, None),
    (libc::SYS_io_submit, None),
    (libc::SYS_splice, None),
    (libc::SYS_mmap, Some(Condition::AnyBit(3, libc::MAP_SHARED as u32))),
    (libc::SYS_mprotect, Some(Condition::AnyBit(2, libc::PROT_WRITE as u32))),
];

const NO_ACCESS: &str = "the tester may not look at the descriptors of a process that runs as another user, or that is \
    not dumpable. That needs the capability CAP_SYS_PTRACE; in Docker, add `--cap-add SYS_PTRACE`";

/// A thread that is about to make a system call.
#[derive(Clone, Copy)]
pub(super) struct Entered {
    pub(super) number: c_long,
    pub(super) arguments: Arguments,
}

impl Entered {
    pub(super) fn syscall(&self) -> Option<&'static Syscall> {
        Syscall::numbered(self.number)
    }

    pub(super) fn argument(&self, at: usize) -> u64 {
        self.arguments.values[at]
    }

    pub(super) fn descriptor(&self, fd: u64) -> PathBuf {
        self.arguments.descriptor(fd)
    }

    pub(super) fn is_truncating_open(&self) -> bool {
        self.arguments.open_flags(self.number).is_some_and(|flags| flags & libc::O_TRUNC != 0)
    }

    /// What a reader must know of it besides its class and its file.
    pub(super) fn detail(&self) -> Option<String> {
        let words = match self.number {
            libc::SYS_truncate | libc::SYS_ftruncate => {
                return Some(format!("to {} bytes", self.argument(1)));
            }
            libc::SYS_fallocate => {
                return Some(format!(
                    "fallocate of {} bytes at {}, mode {}",
                    self.argument(3),
                    self.argument(2),
                    self.argument(1)
                ));
            }
            libc::SYS_fsync => "fsync",
            libc::SYS_fdatasync => "fdatasync",
            libc::SYS_msync => "msync",
            libc::SYS_io_submit => "io_submit",
            libc::SYS_ioctl => "reflink",
            libc::SYS_mkdirat => "mkdir",
            libc::SYS_linkat => "link",
            libc::SYS_symlinkat => "symlink",
            #[cfg(target_arch = "x86_64")]
            libc::SYS_creat => "creat",
            #[cfg(target_arch = "x86_64")]
            libc::SYS_mkdir => "mkdir",
            #[cfg(target_arch = "x86_64")]
            libc::SYS_link => "link",
            #[cfg(target_arch = "x86_64")]
            libc::SYS_symlink => "symlink",
            _ if self.is_truncating_open() => "open with O_TRUNC",
            _ => return None,
        };
        Some(words.to_owned())
    }

    /// The descriptor that a write goes to.
    pub(super) fn written(&self) -> u64 {
        self.argument(if self.number == libc::SYS_copy_file_range { 2 } else { 0 })
    }

    /// Where a write of `count` bytes began, once it has returned.
    pub(super) fn placement(&self, count: u64, len_before: u64) -> Option<(u64, Manner)> {
        let own = if self.number == libc::SYS_pwritev2 { self.argument(5) as i32 } else { 0 };
        let manner = self.arguments.manner(self.written(), own)?;
        let offset = match self.number {
            _ if manner.appends => len_before,
            libc::SYS_pwrite64 | libc::SYS_pwritev | libc::SYS_pwritev2 if self.argument(3) != u64::MAX => {
                self.argument(3)
            }
            libc::SYS_copy_file_range if self.argument(3) != 0 => {
                self.arguments.word(self.argument(3))?.checked_sub(count)?
            }
            _ => manner.position.checked_sub(count)?,
        };
        Some((offset, manner))
    }

    /// Whether it is certain to touch no file, like most writes.
    ///
    /// # Errors
    /// If the thread's files are hidden from the tester.
    pub(super) fn is_irrelevant(&self) -> io::Result<bool> {
        if let Some(read) = self.syscall().filter(|syscall| syscall.class == Call::Read) {
            return Ok(read.spares_the_disk(&self.arguments));
        }
        let is_write = self.syscall().is_some_and(|syscall| syscall.class == Call::Write);
        let looked = match is_write {
            true => fs::metadata(self.descriptor(self.written())).map(|about| !about.is_file()),
            false => fs::read_link(format!("/proc/{}/cwd", self.arguments.thread))
                .map(|_| self.syscall().is_some_and(|syscall| syscall.spares_the_disk(&self.arguments))),
        };
        match looked {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => Err(io::Error::other(NO_ACCESS)),
            looked => Ok(looked.unwrap_or(is_write)),
        }
    }
}

/// The inode numbers of the files to which any of these threads can write through a shared mapping.
pub(super) fn writable_mappings(threads: impl Iterator<Item = i32>) -> BTreeSet<u64> {
    let (mut processes, mut inodes) = (BTreeSet::new(), BTreeSet::new());
    for thread in threads {
        let status = fs::read(format!("/proc/{thread}/status")).unwrap_or_default();
        let status = String::from_utf8_lossy(&status);
        let field = |name| status.lines().find(|line| line.starts_with(name)).map(str::to_owned);
        // A thread that has ended shows no mappings, although its process may have some.
        if field("VmSize:").is_none() || !processes.insert(field("Tgid:")) {
            continue;
        }
        let all = Arguments { thread: thread as u32, values: [0; 6] }.mapped(0, u64::MAX);
        for mapped in all.into_iter().filter(|mapped| mapped.is_writable) {
            // On an overlay the two numbers may differ.
            inodes.insert(mapped.inode);
            inodes.extend(mapped.path.and_then(|path| fs::metadata(path).ok()).map(|about| about.ino()));
        }
    }
    inodes
}
