//! The changes of one file that are not durable yet, and which of them a sync makes durable.
//!
//! The size and the pages of a file reach the disk separately: the size through the file system's journal,
//! and each page when it is written back. So both have a history of their own. `rollback` combines them.

use super::{
    Sequence,
    page::{PAGE, Page},
};
use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    sync::Arc,
};

/// Beyond these bounds intermediate states are forgotten, which only makes some outcomes impossible.
const MOST_RESIZES: usize = 1024;
const MOST_VERSIONS: usize = 32;
/// With more dirty pages than this, each keeps only two earlier versions.
const MANY_PAGES: usize = 512;
/// Beyond this, the oldest truncation counts as committed by the journal.
const MOST_TRUNCATIONS: usize = 64;

/// Pages by their index, as they were before a change.
pub(crate) type Before = Vec<(u64, Arc<Page>)>;

#[derive(Clone, Debug, Default)]
pub(crate) struct Unsynced {
    pub(super) durable_len: u64,
    /// Oldest first.
    pub(super) resizes: VecDeque<Resize>,
    pub(super) pages: BTreeMap<u64, Dirty>,
    changed_bytes: u64,
}

/// A change of the size.
#[derive(Clone, Copy, Debug)]
pub(super) struct Resize {
    pub(super) sequence: Sequence,
    /// The size afterwards.
    pub(super) len: u64,
    pub(super) kind: ResizeKind,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum ResizeKind {
    Append,
    /// The first part of the next append, whose size can be committed without its data.
    Allocation,
    /// To a smaller or a larger size.
    Truncation,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Dirty {
    /// Oldest first. The present version is not among them.
    pub(super) earlier: Vec<Version>,
    /// Whether the kernel takes it for clean, although its writeback has failed.
    is_abandoned: bool,
}

/// What a page held until a change.
#[derive(Clone, Debug)]
pub(super) struct Version {
    pub(super) page: Arc<Page>,
    pub(super) until: Sequence,
    pub(super) by: Cause,
    /// The offsets in the file that the change has touched.
    pub(super) changed: Range<u64>,
    /// Whether it has bytes that a durable truncation has cut off.
    pub(super) is_stale: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Cause {
    Overwrite,
    /// A write beyond the end of the file, in the page that held the end.
    Append,
    /// A write to a page that lay wholly beyond the end.
    NewPage,
    Truncation,
    /// It got other blocks, as when a hole is punched or a range is cloned.
    Remap,
}

/// How many bytes `within` a range the changes that ended these versions have touched.
pub(super) fn touched(versions: &[Version], within: Range<u64>) -> u64 {
    let mut all: Vec<&Range<u64>> = versions.iter().map(|version| &version.changed).collect();
    all.sort_unstable_by_key(|range| range.start);
    let (mut at, mut sum) = (within.start, 0);
    for range in all {
        let end = range.end.min(within.end);
        sum += end.saturating_sub(at.max(range.start));
        at = at.max(end);
    }
    sum
}

impl Dirty {
    fn bytes(&self) -> u64 {
        touched(&self.earlier, 0..u64::MAX)
    }

    /// Forgets the oldest intermediate version that no truncation depends on.
    fn thin_out(&mut self) {
        let is_write = |it: &Version| matches!(it.by, Cause::Overwrite | Cause::Append | Cause::Remap);
        let follows_write = |it: &Version| is_write(it) || it.by == Cause::NewPage;
        if let Some(at) = self.earlier.windows(2).position(|it| follows_write(&it[0]) && is_write(&it[1])) {
            let (gone, kept) = (self.earlier.remove(at + 1), &mut self.earlier[at]);
            kept.changed = kept.changed.start.min(gone.changed.start)..kept.changed.end.max(gone.changed.end);
            kept.by = if kept.by == Cause::Overwrite { gone.by } else { kept.by };
        }
    }
}

impl Unsynced {
    /// A file of this size, all of which is durable.
    pub(crate) fn new(len: u64) -> Unsynced {
        Unsynced { durable_len: len, ..Unsynced::default() }
    }

    /// The present size.
    pub(crate) fn len(&self) -> u64 {
        self.resizes.back().map_or(self.durable_len, |last| last.len)
    }

    /// Whether there is nothing to lose.
    pub(crate) fn is_empty(&self) -> bool {
        self.resizes.is_empty() && self.pages.is_empty()
    }

    /// Whether the changes are in several pages, so that a disk which writes whole pages can keep a part of them.
    pub(crate) fn spans_pages(&self) -> bool {
        self.pages.len() > 1
    }

    pub(crate) fn changed_bytes(&self) -> u64 {
        self.changed_bytes
    }

    /// A write of `bytes`. `before` has every page that they touch.
    pub(crate) fn write(&mut self, sequence: Sequence, bytes: Range<u64>, before: Before) {
        let len = self.len();
        let cause = |index: u64| match index * PAGE {
            start if start >= len => Cause::NewPage,
            start if bytes.end > len && start + PAGE > len => Cause::Append,
            _ => Cause::Overwrite,
        };
        self.replace(sequence, &bytes, before, cause);
        if bytes.end > len {
            self.journal(Resize { sequence, len: bytes.end, kind: ResizeKind::Append });
        }
    }

    /// A change of the size. `before` has the pages that lose bytes, apart from holes.
    pub(crate) fn truncate(&mut self, sequence: Sequence, len: u64, before: Before) {
        if len != self.len() {
            self.replace(sequence, &(len..self.len()), before, |_| Cause::Truncation);
            self.journal(Resize { sequence, len, kind: ResizeKind::Truncation });
        }
    }

    /// `fallocate` has reserved blocks up to `end`. If that lies within an unsynced append, ext4 commits it as the
    /// size, with or without the data.
    pub(crate) fn allocate(&mut self, end: u64) {
        let first =
            self.resizes.iter().rposition(|it| it.kind == ResizeKind::Truncation).map_or(0, |at| at + 1);
        let base = first.checked_sub(1).map_or(self.durable_len, |last| self.resizes[last].len);
        let within = (first..self.resizes.len()).find(|at| base < end && end <= self.resizes[*at].len);
        if let Some(at) = within {
            self.resizes.insert(at, Resize { len: end, kind: ResizeKind::Allocation, ..self.resizes[at] });
        }
    }

    /// The pages in `before` get other blocks.
    pub(crate) fn remap(&mut self, sequence: Sequence, before: Before) {
        self.replace(sequence, &(0..self.len()), before, |_| Cause::Remap);
    }

    fn replace(&mut self, until: Sequence, bytes: &Range<u64>, before: Before, cause: impl Fn(u64) -> Cause) {
        let most = if self.pages.len() > MANY_PAGES { 2 } else { MOST_VERSIONS };
        for (index, page) in before {
            let changed = bytes.start.max(index * PAGE)..bytes.end.min((index + 1) * PAGE);
            let dirty = self.pages.entry(index).or_default();
            self.changed_bytes -= dirty.bytes();
            dirty.earlier.push(Version { page, until, by: cause(index), changed, is_stale: false });
            dirty.is_abandoned = false;
            if dirty.earlier.len() > most {
                dirty.thin_out();
            }
            self.changed_bytes += dirty.bytes();
        }
    }

    fn journal(&mut self, resize: Resize) {
        self.resizes.push_back(resize);
        let is_append = |resize: &Resize| resize.kind != ResizeKind::Truncation;
        if !is_append(&resize) && self.resizes.iter().filter(|it| !is_append(it)).count() > MOST_TRUNCATIONS {
            let oldest = self.resizes.iter().position(|it| !is_append(it)).unwrap_or(0);
            self.commit(oldest + 1);
        } else if self.resizes.len() > MOST_RESIZES {
            let mut pairs = self.resizes.iter().zip(self.resizes.iter().skip(1));
            let superseded = pairs.position(|(first, second)| is_append(first) && is_append(second));
            superseded.map(|at| self.resizes.remove(at));
        }
    }

    /// Makes the oldest resizes durable.
    fn commit(&mut self, count: usize) {
        for Resize { sequence, len, kind } in Vec::from_iter(self.resizes.drain(..count)) {
            self.durable_len = len;
            if kind != ResizeKind::Truncation {
                continue;
            }
            self.settle(len / PAGE..u64::MAX, |index, dirty| {
                dirty.earlier.retain_mut(|version| {
                    version.is_stale |= version.until <= sequence && version.page.exceeds(index, len);
                    version.until > sequence || index * PAGE < len
                });
            });
        }
    }

    /// Changes the histories of some pages, and forgets those that are left with one version.
    fn settle(&mut self, indices: Range<u64>, change: impl Fn(u64, &mut Dirty)) {
        let clean = self.pages.extract_if(indices, |index, dirty| {
            self.changed_bytes -= dirty.bytes();
            change(*index, dirty);
            self.changed_bytes += dirty.bytes();
            dirty.earlier.is_empty()
        });
        clean.for_each(drop);
    }

    /// A sync of the whole file that began at `sequence` has succeeded.
    pub(crate) fn sync(&mut self, sequence: Sequence) {
        self.sync_range(sequence, 0..u64::MAX);
    }

    /// The same for the pages that `bytes` touch, as `msync` and a write with `O_DSYNC` do it. The size
    /// becomes durable as far as those pages need it.
    pub(crate) fn sync_range(&mut self, sequence: Sequence, bytes: Range<u64>) {
        let indices = bytes.start / PAGE..bytes.end.div_ceil(PAGE);
        self.settle(indices.clone(), |_, dirty| {
            let is_abandoned = dirty.is_abandoned;
            dirty.earlier.retain(|version| is_abandoned || version.until > sequence);
        });
        let covered = self.resizes.partition_point(|resize| resize.sequence <= sequence);
        let journaled = self.resizes.range(..covered).rposition(|it| it.kind == ResizeKind::Truncation);
        let (journaled, end) = (journaled.map_or(0, |at| at + 1), indices.end.saturating_mul(PAGE));
        let whole = journaled + self.resizes.range(journaled..covered).take_while(|it| it.len <= end).count();
        self.commit(whole);
        if whole < covered {
            self.durable_len = self.durable_len.max(end);
        }
    }

    /// A sync has failed, and Linux has marked the dirty pages clean. No later sync writes one of them
    /// unless it is changed again.
    pub(crate) fn abandon(&mut self) {
        self.pages.values_mut().for_each(|dirty| dirty.is_abandoned = true);
    }
}
