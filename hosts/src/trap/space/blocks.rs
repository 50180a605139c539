//! Decides which bytes of a file need new blocks, and where a write ends when the disk becomes full. Pure.

use crate::{durability::page::PAGE, trap::errors::short_count};
use std::ops::Range;

/// The bytes that a call writes or preallocates.
pub(super) struct Demand {
    pub(super) bytes: Range<u64>,
    /// Whether the call is `fallocate`.
    pub(super) is_reservation: bool,
    pub(super) is_direct: bool,
}

/// The space that one file has.
pub(super) struct Blocks<'a> {
    pub(super) len: u64,
    pub(super) reserved: Range<u64>,
    /// The end of the allocated range that contains an offset, if there is one.
    pub(super) extent_end: &'a dyn Fn(u64) -> Option<u64>,
}

pub(super) fn is_boundary(offset: u64) -> bool {
    offset.is_multiple_of(PAGE)
}

impl Blocks<'_> {
    /// The first of these bytes that has no block.
    pub(super) fn first_hole(&self, bytes: Range<u64>) -> Option<u64> {
        let mut offset = bytes.start;
        while offset < bytes.end {
            let block = offset - offset % PAGE;
            let is_reserved = self.reserved.contains(&block) || self.reserved.contains(&offset);
            match is_reserved.then_some(self.reserved.end).or_else(|| (self.extent_end)(block)) {
                Some(end) => offset = end.max(offset + 1).next_multiple_of(PAGE),
                None => return Some(offset),
            }
        }
        None
    }

    /// The offset at which the space ends, if the disk becomes full at this call. `None` if it needs no space.
    pub(super) fn end_of_space(&self, demand: &Demand) -> Option<u64> {
        let Range { start, end } = demand.bytes;
        match self.first_hole(start..end) {
            // A write of several blocks gets the last free ones.
            Some(hole) if hole == start && !demand.is_reservation => {
                let part = short_count(start, end - start, u64::MAX, demand.is_direct);
                Some(start + part.unwrap_or(0))
            }
            Some(hole) => Some(hole),
            None => self.end_within_last_block(demand),
        }
    }

    /// A small append stands for the later one that would cross the end of the block, which a short test may never
    /// reach. Records that divide a block evenly never cross its end, so they are not torn.
    fn end_within_last_block(&self, demand: &Demand) -> Option<u64> {
        let (Range { start, end }, next_block) = (demand.bytes.clone(), self.len.next_multiple_of(PAGE));
        let (owned, count) = (self.len.max(self.reserved.end), end - start);
        let is_append = end > owned && (start >= self.len || demand.is_reservation);
        if !is_append || self.first_hole(next_block..next_block + 1).is_none() {
            return None;
        }
        let is_aligned = PAGE.is_multiple_of(count) && start.is_multiple_of(count);
        let is_whole = is_aligned || demand.is_reservation || demand.is_direct;
        Some(owned.max(if is_whole { start } else { start + count / 2 }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_space_ends_only_where_a_write_leaves_what_its_file_owns() {
        for (what, len, allocated, reserved, bytes, expected) in [
            ("an append across a boundary", 4080, 4096, 0, 4080..4120, Some(4096)),
            ("a small append", 100, 4096, 0, 100..120, Some(110)),
            ("an aligned record", 128, 4096, 0, 128..192, Some(128)),
            ("the first bytes", 0, 0, 0, 0..100, Some(0)),
            ("several new blocks", 0, 0, 0, 0..16384, Some(8192)),
            ("a hole", 65536, 4096, 0, 8200..8210, Some(8200)),
            ("an overwrite", 8192, 8192, 0, 4000..4200, None),
            ("a header that grows", 100, 4096, 0, 0..120, None),
            ("preallocated blocks", 100, 8192, 0, 100..120, None),
            ("a reservation within the block", 100, 4096, 120, 100..120, None),
            ("a reservation that an image has lost", 8192, 0, 8192, 100..120, None),
        ] {
            let extent_end = |offset| (offset < allocated).then_some(allocated);
            let blocks = Blocks { len, reserved: 0..reserved, extent_end: &extent_end };
            let demand = Demand { bytes, is_reservation: false, is_direct: false };
            assert_eq!(blocks.end_of_space(&demand), expected, "{what}");
        }
    }
}
