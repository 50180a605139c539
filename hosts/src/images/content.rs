//! The bytes of a file, as pages that versions of the file share.

use sha2::{Digest as _, Sha256};
use std::{
    collections::BTreeMap,
    sync::{
        Arc, LazyLock, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

/// The unit in which Linux writes a file back.
pub(super) const PAGE: u64 = 4096;
/// The unit that a disk writes atomically.
pub(super) const SECTOR: usize = 512;

pub(super) type Digest = [u8; 32];
pub(super) type Bytes = [u8; PAGE as usize];

static PAGES: AtomicU64 = AtomicU64::new(0);
static ZEROS: LazyLock<Arc<Page>> = LazyLock::new(|| Page::allocate(&[0; PAGE as usize]));

/// The bytes that all pages of this process take.
pub(super) fn memory() -> u64 {
    PAGES.load(Relaxed) * PAGE
}

pub(super) struct Page {
    pub(super) bytes: Bytes,
    digest: OnceLock<Digest>,
}

impl Page {
    pub(super) fn new(bytes: &Bytes) -> Arc<Page> {
        if *bytes == ZEROS.bytes { Page::zeros() } else { Page::allocate(bytes) }
    }

    pub(super) fn zeros() -> Arc<Page> {
        ZEROS.clone()
    }

    fn allocate(bytes: &Bytes) -> Arc<Page> {
        PAGES.fetch_add(1, Relaxed);
        Arc::new(Page { bytes: *bytes, digest: OnceLock::new() })
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        PAGES.fetch_sub(1, Relaxed);
    }
}

/// A missing page is a hole. Bytes beyond the length are zero.
#[derive(Clone, Default)]
pub(super) struct Content {
    len: u64,
    pages: BTreeMap<u64, Arc<Page>>,
    digest: OnceLock<Digest>,
}

impl Content {
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    pub(super) fn pages(&self) -> &BTreeMap<u64, Arc<Page>> {
        &self.pages
    }

    /// The bytes of a page, which are zero in a hole.
    pub(super) fn page(&self, index: u64) -> &Bytes {
        &self.pages.get(&index).unwrap_or(&ZEROS).bytes
    }

    pub(super) fn set_page(&mut self, index: u64, page: Arc<Page>) {
        self.digest.take();
        self.pages.insert(index, page);
    }

    pub(super) fn resize(&mut self, len: u64) {
        self.digest.take();
        if len < self.len {
            self.pages.split_off(&len.div_ceil(PAGE));
            if let Some(last) = self.pages.get_mut(&(len / PAGE)) {
                let mut bytes = last.bytes;
                bytes[(len % PAGE) as usize..].fill(0);
                *last = Page::new(&bytes);
            }
        }
        self.len = len;
    }

    /// Equal for equal bytes, wherever the holes are.
    pub(super) fn digest(&self) -> Digest {
        *self.digest.get_or_init(|| {
            let mut all = self.len.to_le_bytes().to_vec();
            for (index, page) in self.pages.iter().filter(|(_, page)| !Arc::ptr_eq(page, &ZEROS)) {
                all.extend_from_slice(&index.to_le_bytes());
                all.extend_from_slice(page.digest.get_or_init(|| digest(&page.bytes)));
            }
            digest(&all)
        })
    }
}

pub(super) fn digest(bytes: &[u8]) -> Digest {
    Sha256::digest(bytes).into()
}
