//! Builds the pages of a scan in hash order, for both the keys of a partition and the members of a
//! collection.
//!
//! Because the scan follows hash order, it returns every item that exists for the whole duration of
//! the scan, regardless of concurrent writes.

use std::ops::ControlFlow;

use crate::arena::Arena;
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
    arena: Arena,
}

impl PageBuilder {
    /// Creates an empty page that examines about `count` items. Returns `None` if `position` is
    /// past the last possible hash.
    pub fn new(position: u64, count: u32) -> Option<Self> {
        (position < 1 << HASH_BITS).then(|| PageBuilder {
            page: KeyPage::default(),
            examined_max: count.clamp(1, SCAN_COUNT_MAX),
            examined: 0,
            bytes: 0,
            last_hash: None,
            arena: Arena::default(),
        })
    }

    /// Counts the next item, or ends the page before that item. Items with the same hash are never
    /// split across pages, because a page's start position is a hash.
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

    /// Counts `bytes` towards the page's size limit.
    pub fn add_bytes(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    /// Adds a result.
    pub fn push(&mut self, result: &[u8]) {
        self.page.keys.push(self.arena.copy(result));
    }

    pub fn finish(self) -> KeyPage {
        self.page
    }
}
