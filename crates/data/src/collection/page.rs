//! Pages of a scan in hash order, of the keys of a partition as well as of the members of a
//! collection.
//!
//! The order is that of the hashes, so a scan returns everything that is there all the while,
//! whatever is written meanwhile.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::keys::HASH_BITS;
use crate::limits::{PAGE_BYTES_MAX, SCAN_COUNT_MAX};
use crate::reply::KeyPage;

/// A page that is being filled.
pub(crate) struct PageBuilder {
    page: KeyPage,
    examined_max: u32,
    examined: u32,
    bytes: usize,
    last_hash: Option<u64>,
}

impl PageBuilder {
    /// An empty page that examines about `count` items; `None` if `position` is behind the last
    /// hash.
    pub fn new(position: u64, count: u32) -> Option<Self> {
        (position < 1 << HASH_BITS).then(|| PageBuilder {
            page: KeyPage::default(),
            examined_max: count.clamp(1, SCAN_COUNT_MAX),
            examined: 0,
            bytes: 0,
            last_hash: None,
        })
    }

    /// Counts the next item, or ends the page before it. Items of one hash are never split between
    /// two pages, because a page begins with a hash.
    pub fn examine(&mut self, hash: u64) -> ControlFlow<()> {
        let is_full = self.examined >= self.examined_max || self.bytes >= PAGE_BYTES_MAX;
        if is_full && self.last_hash != Some(hash) {
            self.page.next = Some(hash);
            return ControlFlow::Break(());
        }
        self.examined += 1;
        self.last_hash = Some(hash);
        ControlFlow::Continue(())
    }

    /// Counts bytes against the limit of the page.
    pub fn add_bytes(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    /// Adds a result.
    pub fn push(&mut self, result: &[u8]) {
        self.page.keys.push(Bytes::copy_from_slice(result));
    }

    pub fn finish(self) -> KeyPage {
        self.page
    }
}
