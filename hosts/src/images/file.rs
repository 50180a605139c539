//! What a power failure can leave of one file. Pure.
//!
//! The model stays within what ext4 does by default:
//! - Changes of the size reach the disk in order, and the size never covers appended bytes that are
//!   not there. An append can end early at a page boundary.
//! - Below that size, each page holds any of its versions since the last sync. A page can be torn
//!   between sectors.

use super::content::{Content, PAGE, Page, SECTOR};
use rand::{Rng, RngExt};
use std::{collections::VecDeque, sync::Arc};

/// Older changes count as written back, as they would be by the kernel.
const MOST_PENDING: usize = 4096;

/// Orders the changes and syncs of one disk.
pub(super) type Sequence = u64;

#[derive(Clone, Default)]
pub(super) struct File {
    durable: Arc<Content>,
    current: Arc<Content>,
    pending: VecDeque<Change>,
}

#[derive(Clone)]
struct Change {
    sequence: Sequence,
    /// The size of the file afterwards.
    len: u64,
    /// The pages that it wrote, as they were afterwards.
    pages: Arc<[(u64, Arc<Page>)]>,
    /// Whether it was made durable by itself, as `O_DSYNC` does.
    is_durable: bool,
}

impl Change {
    fn apply(&self, content: &mut Content) {
        content.resize(self.len);
        self.pages.iter().for_each(|(index, page)| content.set_page(*index, page.clone()));
    }

    /// Applies it to a disk that has its size, with only some of the pages that it overwrote.
    fn apply_partly(&self, content: &mut Content, mut rng: Option<&mut (dyn Rng + '_)>, share: f64) {
        let old_len = content.len();
        content.resize(self.len);
        for (index, page) in self.pages.iter() {
            if self.is_durable || self.len > old_len && (index + 1) * PAGE > old_len {
                content.set_page(*index, page.clone());
            } else if let Some(rng) = &mut rng
                && rng.random_bool(share)
            {
                let torn = rng.random_ratio(1, 4).then(|| {
                    let mut bytes = *content.page(*index);
                    let at = SECTOR * rng.random_range(1..bytes.len() / SECTOR);
                    let written = if rng.random() { 0..at } else { at..bytes.len() };
                    bytes[written.clone()].copy_from_slice(&page.bytes[written]);
                    Page::new(&bytes)
                });
                content.set_page(*index, torn.unwrap_or_else(|| page.clone()));
            }
        }
    }
}

impl File {
    /// A file with nothing left to sync.
    pub(super) fn durable(content: Content) -> File {
        let content = Arc::new(content);
        File { durable: content.clone(), current: content, pending: VecDeque::new() }
    }

    pub(super) fn current(&self) -> &Arc<Content> {
        &self.current
    }

    /// Records a write, or without `pages` a truncation.
    pub(super) fn change(&mut self, sequence: Sequence, len: u64, pages: Vec<(u64, Arc<Page>)>) {
        let change = Change { sequence, len, pages: pages.into(), is_durable: false };
        change.apply(Arc::make_mut(&mut self.current));
        self.pending.push_back(change);
        if self.pending.len() > MOST_PENDING {
            self.sync(self.pending[0].sequence);
        }
    }

    pub(super) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Makes the changes up to `sequence` durable.
    pub(super) fn sync(&mut self, sequence: Sequence) {
        if self.pending.back().is_none_or(|last| last.sequence <= sequence) {
            self.pending.clear();
            self.durable = self.current.clone();
        }
        while let Some(change) = self.pending.pop_front_if(|it| it.sequence <= sequence || it.is_durable) {
            change.apply(Arc::make_mut(&mut self.durable));
        }
    }

    /// Makes the last write durable, but not the earlier ones to other pages.
    pub(super) fn sync_last(&mut self) {
        self.pending.back_mut().into_iter().for_each(|last| last.is_durable = true);
        self.sync(0);
    }

    /// The content after a power failure: as little as possible, or with what `rng` draws.
    pub(super) fn after_power_failure(&self, mut rng: Option<&mut (dyn Rng + '_)>) -> Arc<Content> {
        if self.pending.is_empty() {
            return self.current.clone();
        }
        let (least, all) =
            (self.pending.iter().rposition(|it| it.is_durable).map_or(0, |at| at + 1), self.pending.len());
        let (reached, share) = rng.as_mut().map_or((least, 0.0), |rng| {
            let reached = match rng.random_range(0..4) {
                0 => rng.random_range(least..=all),
                1 => least.max(all - 1),
                _ => all,
            };
            (reached, [0.1, 0.5, 0.5, 0.9][rng.random_range(0..4)])
        });
        let mut content = Content::clone(&self.durable);
        for change in self.pending.iter().take(reached) {
            change.apply_partly(&mut content, rng.as_deref_mut(), share);
        }
        if let Some((next, rng)) = self.pending.get(reached).zip(rng) {
            let boundaries = next.pages.iter().skip(1).map(|(index, _)| index * PAGE);
            let ends: Vec<u64> = boundaries.filter(|end| *end > content.len()).collect();
            if !ends.is_empty() {
                let len = ends[rng.random_range(0..ends.len())];
                let pages = next.pages.iter().filter(|(index, _)| index * PAGE < len).cloned().collect();
                Change { len, pages, ..next.clone() }.apply_partly(&mut content, Some(rng), share);
            }
        }
        Arc::new(content)
    }
}
