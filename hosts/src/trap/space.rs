//! The free space of one data directory, as its trapped calls see it.
//!
//! ```text
//! fill at a call ─▶ each call that needs space is cut short or fails with ENOSPC ─▶ free
//! ```
//! Nodes that share a directory share one [`Space`]. `request` reads what a call asks for, `extents` asks the real
//! file system which blocks a file has, and `blocks` decides where the space ends.

mod blocks;
mod extents;
mod request;

use super::{
    errors::{self, NO_SPACE},
    files::{Arguments, Syscall},
};
use blocks::Demand;
use extents::Extents;
use nemesis::{Call, FullDisk};
use parking_lot::Mutex;
use request::{FileId, Request, Target};
use std::{collections::BTreeMap, ops::Range, path::Path};

#[derive(Default)]
pub(crate) struct Space(Mutex<State>);

#[derive(Default)]
struct State {
    /// The bytes that `fallocate` has promised. Extents do not show a promise that ends within a block.
    reserved: BTreeMap<FileId, Range<u64>>,
    shortage: Option<Shortage>,
    /// How many calls have been cut short or have failed since the disk was filled.
    refused: u64,
}

/// What a full disk lacks. That depends on the call at which it became full.
#[derive(Clone, Copy, PartialEq)]
enum Shortage {
    Blocks,
    /// The last block of this file is also taken to end at this offset.
    BlocksFrom(FileId, u64),
    /// Directories have no room for another name either.
    BlocksAndEntries,
}

impl State {
    /// Applies a rule of `blocks` to a file.
    fn with_blocks<T>(&self, file: &Target, rule: impl FnOnce(&blocks::Blocks<'_>) -> T) -> T {
        let (extents, reserved) =
            (Extents::of(file), self.reserved.get(&file.id).cloned().unwrap_or_default());
        rule(&blocks::Blocks { len: file.len, reserved, extent_end: &|offset| extents.end_of(offset) })
    }

    /// The shortage with which a request would be the first to fail, and how many of its bytes still fit.
    fn exhaustion(&self, request: &Request) -> Option<(Shortage, u64)> {
        match request {
            Request::Entry => Some((Shortage::BlocksAndEntries, 0)),
            Request::Directory => Some((Shortage::Blocks, 0)),
            Request::Bytes(file, demand) => {
                let end = self.with_blocks(file, |blocks| blocks.end_of_space(demand))?;
                let shortage = if blocks::is_boundary(end) {
                    Shortage::Blocks
                } else {
                    Shortage::BlocksFrom(file.id, end)
                };
                Some((shortage, end - demand.bytes.start))
            }
            Request::Shrink(..) => None,
        }
    }

    /// How many bytes of a request fit on the full disk. `None` if it succeeds.
    fn room(&self, request: &Request) -> Option<u64> {
        match (request, self.shortage?) {
            (Request::Directory, _) | (Request::Entry, Shortage::BlocksAndEntries) => Some(0),
            (Request::Bytes(file, Demand { bytes, .. }), shortage) => {
                let limit = match shortage {
                    Shortage::BlocksFrom(id, end) if id == file.id && end < bytes.end => Some(end),
                    _ => None,
                };
                let hole = self.with_blocks(file, |blocks| blocks.first_hole(bytes.clone()));
                hole.into_iter().chain(limit).min().map(|end| end.saturating_sub(bytes.start))
            }
            (Request::Entry | Request::Shrink(..), _) => None,
        }
    }

    fn refuse(&mut self, call: &Arguments, syscall: &Syscall, room: u64) -> i64 {
        self.refused += 1;
        (room > 0).then(|| errors::write_part(call, syscall, room)).flatten().unwrap_or(NO_SPACE)
    }

    fn update_reservations(&mut self, request: Request) {
        match request {
            Request::Bytes(file, Demand { bytes, is_reservation: true, .. }) => {
                let known = self.reserved.entry(file.id).or_insert(bytes.clone());
                *known = known.start.min(bytes.start)..known.end.max(bytes.end);
            }
            Request::Shrink(id, len) => {
                self.reserved.entry(id).and_modify(|known| known.end = known.end.min(len));
            }
            _ => {}
        }
    }
}

impl Space {
    /// Counts the present files of a directory as allocated. A crash image does not tell a hole from preallocated space.
    pub(crate) fn reserve_files_in(&self, directory: &Path) {
        let files = walkdir::WalkDir::new(directory)
            .into_iter()
            .flatten()
            .filter_map(|it| Target::at(it.into_path()));
        self.0.lock().reserved.extend(files.map(|file| (file.id, 0..file.len)));
    }

    /// Whether a call can be the one at which the space runs out.
    pub(crate) fn is_needed_by(&self, call: &Arguments, syscall: &Syscall) -> bool {
        Request::of(call, syscall).is_some_and(|request| self.0.lock().exhaustion(&request).is_some())
    }

    /// Makes the disk full from this call on. Returns the call's result, unless it needs no space.
    pub(crate) fn fill(&self, call: &Arguments, syscall: &Syscall) -> Option<i64> {
        let mut state = self.0.lock();
        let exhaustion = Request::of(call, syscall).and_then(|request| state.exhaustion(&request));
        (state.shortage, state.refused) = (Some(exhaustion.map_or(Shortage::Blocks, |it| it.0)), 0);
        exhaustion.map(|(_, room)| state.refuse(call, syscall, room))
    }

    /// Must see each call that is about to go on. Returns what it gets instead if the disk is too full for it: a
    /// count, or a negative error number.
    pub(crate) fn intercept(&self, call: &Arguments, syscall: &Syscall) -> Option<i64> {
        let mut state = self.0.lock();
        if state.shortage.is_none() && !matches!(syscall.class, Call::Truncate | Call::Create) {
            return None;
        }
        let request = Request::of(call, syscall)?;
        let result = state.room(&request).map(|room| state.refuse(call, syscall, room));
        if result.is_none() {
            state.update_reservations(request);
        }
        result
    }
}

impl FullDisk for Space {
    fn free(&self) -> u64 {
        let mut state = self.0.lock();
        state.shortage = None;
        state.refused
    }
}
