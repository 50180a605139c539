//! Gives a call that waits the result of an I/O error.
//!
//! A seccomp listener cannot change the arguments of a call. So for a short write the tester writes the first
//! part itself, through a duplicate of the descriptor, which shares its position and flags.

use super::{
    files::{Arguments, Syscall},
    memory,
    redirect::duplicate,
    space::Space,
};
use crate::durability::page::PAGE;
use nemesis::IoError;
use std::{
    fs::File,
    io::{Seek, Write},
    os::unix::fs::FileExt,
};

pub(super) const NO_SPACE: i64 = -(libc::ENOSPC as i64);
/// The most bytes that a short write stores.
const LONGEST: u64 = 1 << 20;

/// How many bytes a short write of `count` at `offset` stores, in a file of size `len`. Linux ends a write
/// early at a page boundary, or anywhere if it meets the limit of the file's size. It never divides an
/// overwrite within one page, and programs rely on that for their headers.
pub(crate) fn short_count(offset: u64, count: u64, len: u64, is_direct: bool) -> Option<u64> {
    let boundaries = offset / PAGE + 1..(offset + count.min(LONGEST)).div_ceil(PAGE);
    match boundaries.is_empty() {
        false => Some(boundaries.start.midpoint(boundaries.end - 1) * PAGE - offset),
        true => (offset >= len && count > 1 && !is_direct).then_some(count / 2),
    }
}

/// The data of a write.
pub(super) struct Buffers {
    /// Addresses and lengths in the caller's memory.
    parts: Vec<(u64, u64)>,
    pub(super) count: u64,
    /// `None` for the descriptor's own position.
    pub(super) offset: Option<u64>,
}

/// `None` unless the call writes from memory.
pub(super) fn buffers(call: &Arguments, syscall: &Syscall) -> Option<Buffers> {
    let [_, address, length, offset, ..] = call.values;
    let vector = || {
        let part = |at| Some((call.word(address + 16 * at)?, call.word(address + 16 * at + 8)?));
        (0..length.min(libc::UIO_MAXIOV as u64)).map(part).collect::<Option<Vec<_>>>()
    };
    let (parts, offset) = match syscall.number {
        libc::SYS_write => (vec![(address, length)], None),
        libc::SYS_pwrite64 => (vec![(address, length)], Some(offset)),
        libc::SYS_writev => (vector()?, None),
        libc::SYS_pwritev => (vector()?, Some(offset)),
        libc::SYS_pwritev2 => (vector()?, Some(offset).filter(|it| *it != u64::MAX)),
        _ => return None,
    };
    let count = parts.iter().try_fold(0u64, |sum, (_, length)| sum.checked_add(*length))?;
    Some(Buffers { parts, count, offset })
}

/// The part of a write that is carried out.
struct ShortWrite {
    file: File,
    buffers: Buffers,
    count: u64,
}

impl ShortWrite {
    /// Without a `count`, the write ends near its middle.
    fn of(call: &Arguments, syscall: &Syscall, count: Option<u64>) -> Option<ShortWrite> {
        let [fd, .., own_flags] = call.values;
        let buffers =
            buffers(call, syscall).filter(|_| syscall.number != libc::SYS_pwritev2 || own_flags == 0)?;
        let mut file = File::from(duplicate(call.thread, fd as i32)?);
        let flags = rustix::fs::fcntl_getfl(&file).ok()?.bits() as i32;
        let len = file.metadata().ok().filter(|about| about.is_file())?.len();
        let start =
            if flags & libc::O_APPEND != 0 { len } else { buffers.offset.or(file.stream_position().ok())? };
        let middle = short_count(start.min(i64::MAX as u64), buffers.count, len, flags & libc::O_DIRECT != 0);
        Some(ShortWrite { file, buffers, count: count.or(middle)? })
    }

    fn carry_out(mut self, thread: u32) -> Option<i64> {
        // `O_DIRECT` needs an aligned buffer.
        let mut space = vec![0; (self.count + PAGE) as usize];
        let aligned = space.as_ptr().align_offset(PAGE as usize);
        let (bytes, memory) = (&mut space[aligned..][..self.count as usize], memory(thread).ok()?);
        let mut filled = 0;
        for (address, length) in self.buffers.parts {
            let end = bytes.len().min(filled + length as usize);
            memory.read_exact_at(&mut bytes[filled..end], address).ok()?;
            filled = end;
        }
        let written = match self.buffers.offset {
            Some(offset) => self.file.write_at(bytes, offset),
            None => self.file.write(bytes),
        };
        written.ok().map(|count| count as i64)
    }
}

/// Stores the first `count` bytes of a write, and returns its result. `None` if the call cannot be divided.
pub(super) fn write_part(call: &Arguments, syscall: &Syscall, count: u64) -> Option<i64> {
    ShortWrite::of(call, syscall, Some(count))?.carry_out(call.thread)
}

/// Whether an error can begin at a call. A disk can also become full at a call that needs no space itself.
pub(crate) fn is_possible(call: &Arguments, syscall: &Syscall, error: IoError, space: &Space) -> bool {
    error.calls().contains(&syscall.class)
        && match error {
            IoError::ShortWrite => ShortWrite::of(call, syscall, None).is_some(),
            IoError::DiskFull => space.is_needed_by(call, syscall),
            _ => true,
        }
}

/// What the call returns instead of being carried out: a count, or a negative error number. `None` if it
/// must go on after all.
pub(crate) fn inject(call: &Arguments, syscall: &Syscall, error: IoError, space: &Space) -> Option<i64> {
    match error {
        IoError::ShortWrite => ShortWrite::of(call, syscall, None)?.carry_out(call.thread),
        IoError::DiskFull => Some(NO_SPACE),
        IoError::DiskStaysFull => space.fill(call, syscall),
        _ => Some(-i64::from(libc::EIO)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_short_only_where_linux_can_end_it_early() {
        for (offset, count, len, is_direct, expected) in [
            (100, 20, 100, false, Some(10)),
            (100, 1, 100, false, None),
            (0, 296, 8192, false, None),
            (4090, 20, 8192, false, Some(6)),
            (8192, 8192, 1 << 20, true, Some(4096)),
            (4096, 4096, 4096, true, None),
        ] {
            assert_eq!(short_count(offset, count, len, is_direct), expected, "{count} at {offset} of {len}");
        }
    }
}
