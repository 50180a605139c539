//! Asks the real file system which parts of a file have blocks.

use super::request::Target;
use std::{fs::File, os::fd::AsRawFd};

const FS_IOC_FIEMAP: u32 = 0xc020_660b;

/// `struct fiemap`, followed by room for one `struct fiemap_extent`.
#[repr(C)]
#[derive(Default)]
struct Query {
    start: u64,
    length: u64,
    flags: u32,
    found: u32,
    capacity: u32,
    padding: u32,
    extent_start: u64,
    extent_address: u64,
    extent_length: u64,
    extent_rest: [u64; 4],
}

pub(super) struct Extents {
    file: Option<File>,
    /// Where a file system that reports no extents, such as tmpfs, is assumed to have stopped allocating.
    assumed_end: u64,
}

impl Extents {
    pub(super) fn of(target: &Target) -> Extents {
        Extents { file: File::open(&target.path).ok(), assumed_end: target.len.max(target.allocated) }
    }

    /// The end of an allocated range that contains the offset. Delayed and unwritten extents count too.
    pub(super) fn end_of(&self, offset: u64) -> Option<u64> {
        match self.first_from(offset) {
            Some(it) => {
                (it.found > 0 && it.extent_start <= offset).then_some(it.extent_start + it.extent_length)
            }
            None => (offset < self.assumed_end).then_some(self.assumed_end),
        }
    }

    #[allow(unsafe_code)]
    fn first_from(&self, start: u64) -> Option<Query> {
        let (file, mut query) =
            (self.file.as_ref()?, Query { start, length: 1 << 30, capacity: 1, ..Query::default() });
        // SAFETY: the kernel reads the header, and writes it and at most `capacity` extents.
        let result = unsafe { libc::ioctl(file.as_raw_fd(), FS_IOC_FIEMAP as libc::Ioctl, &raw mut query) };
        (result == 0).then_some(query)
    }
}
