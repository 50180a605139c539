//! Reads how a thread that waits in a call has opened its files.

use super::files::Arguments;
use std::{fs, path::PathBuf};

/// Since Linux 6.9: the write ignores `O_APPEND`.
const RWF_NOAPPEND: i32 = 0x20;

/// How a write is made, by the flags of its descriptor and its own.
#[derive(Clone, Copy)]
pub(crate) struct Manner {
    pub(crate) appends: bool,
    pub(crate) is_synchronous: bool,
    pub(crate) is_direct: bool,
    pub(crate) is_writable: bool,
    /// The descriptor's.
    pub(crate) position: u64,
}

impl Arguments {
    pub(crate) fn descriptor(&self, fd: u64) -> PathBuf {
        format!("/proc/{}/fd/{}", self.thread, fd as i32).into()
    }

    /// `own` are the flags of `pwritev2` or of an asynchronous request.
    pub(crate) fn manner(&self, fd: u64, own: i32) -> Option<Manner> {
        let info = fs::read_to_string(format!("/proc/{}/fdinfo/{}", self.thread, fd as i32)).ok()?;
        let field = |name| info.lines().find_map(|line| Some(line.strip_prefix(name)?.trim()));
        let flags = i32::from_str_radix(field("flags:")?, 8).ok()?;
        Some(Manner {
            appends: flags & libc::O_APPEND != 0 && own & RWF_NOAPPEND == 0 || own & libc::RWF_APPEND != 0,
            // `O_SYNC` includes the bit of `O_DSYNC`.
            is_synchronous: flags & libc::O_DSYNC != 0 || own & (libc::RWF_DSYNC | libc::RWF_SYNC) != 0,
            is_direct: flags & libc::O_DIRECT != 0,
            is_writable: flags & libc::O_ACCMODE != libc::O_RDONLY,
            position: field("pos:")?.parse().ok()?,
        })
    }

    /// The flags of the call with this number, if it opens a file.
    pub(crate) fn open_flags(&self, number: libc::c_long) -> Option<i32> {
        match number {
            libc::SYS_openat => Some(self.values[2] as i32),
            libc::SYS_openat2 => self.word(self.values[2]).map(|flags| flags as i32),
            #[cfg(target_arch = "x86_64")]
            libc::SYS_open => Some(self.values[1] as i32),
            #[cfg(target_arch = "x86_64")]
            libc::SYS_creat => Some(libc::O_CREAT | libc::O_WRONLY | libc::O_TRUNC),
            _ => None,
        }
    }

    /// Whether the read with this number would get data from a regular file. At the end of a file, a read does no
    /// I/O that could fail.
    pub(super) fn reads_data(&self, number: libc::c_long) -> bool {
        let [fd, _, count, offset, ..] = self.values;
        let is_positional = ![libc::SYS_read, libc::SYS_readv].contains(&number) && offset != u64::MAX;
        let start = || if is_positional { Some(offset) } else { self.manner(fd, 0).map(|it| it.position) };
        let has_data =
            |about: fs::Metadata| about.is_file() && start().is_some_and(|start| start < about.len());
        count > 0 && fs::metadata(self.descriptor(fd)).is_ok_and(has_data)
    }
}
