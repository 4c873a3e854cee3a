//! How a transaction copies a value of any size, for `RENAME`, `MOVE` and `COPY`.
//!
//! The changes of a transaction travel in its `Prepare`. A large value would not fit there, and all other keys of its group would
//! wait for that entry. So the workspace copies only the record, and the coordinator sends the elements ahead, one page in each
//! entry. The target's partition collects them under a [staging key](super::staging), which no client can see.
//!
//! ```text
//! source's partition             coordinator             target's partition
//!   writers wait          <------   Lock    ------>   writers wait
//!   a page                ------>
//!   keeps its lock        <------   Stage   ------>   appends the page to the staging key     (for each page)
//!   is it unchanged?      <------  Prepare  ------>   is it unchanged, and are all elements staged?
//!   removes the source    <------  Finish   ------>   the target takes the namespace of the staging key
//! ```
//!
//! Up to `Prepare` nothing has happened that a client can see, and both keys can be read. From there on it is an ordinary
//! transaction, of which the last two steps take constant work. Two invariants make it safe:
//!
//! - **A record is installed with all its elements or not at all.** Each page comes with the record that the transaction has
//!   read, pages are staged without a gap, and `Prepare` counts them. The locks only keep writers from starving the copy.
//! - **A staging key lives no longer than its transaction's entry in the table of the partition.** Whatever ends the transaction
//!   there removes the key in the same log entry. The leader ends a transaction that has stopped sending pages.
//!
//! An interrupted copy is not resumed: the next attempt begins with the first page. A transaction has at most one such copy, and
//! if it uses the target again, it fetches the elements after all, with the limits of any other change.

use bytes::Bytes;

use crate::keys::Record;
use crate::limits::PAGE_BYTES_MAX;
use crate::transaction::fetch::{Fetch, Rows};
use crate::transaction::operation::Page;
use crate::transaction::remote::Abort;
use flin_storage::merge::Direction;

/// The elements that a transaction has to stage before it prepares.
#[derive(Clone, Debug)]
pub struct PagedCopy {
    /// The key that has them.
    pub from: Bytes,
    /// The key that gets them.
    pub to: Bytes,
    /// The record of `from`, as the transaction has read it.
    pub(super) record: Record,
    page_elements: u32,
    /// Where the next page begins; `None` after the last one.
    next: Option<Bytes>,
    /// How many elements the pages so far had.
    copied: u64,
}

impl PagedCopy {
    /// `None` if the elements of `record` fit into one page.
    pub(super) fn new(
        from: &Bytes,
        to: &Bytes,
        record: &Record,
        page_elements: u32,
    ) -> Option<Self> {
        let extent = record.extent();
        let is_large =
            extent.count > u64::from(page_elements) || extent.bytes > PAGE_BYTES_MAX as u64;
        is_large.then(|| PagedCopy {
            from: from.clone(),
            to: to.clone(),
            record: record.clone(),
            page_elements,
            next: Some(Bytes::new()),
            copied: 0,
        })
    }

    /// What to fetch of the source next; `None` after the last page.
    pub fn next_fetch(&self) -> Option<Fetch> {
        let (from, limit) = (self.next.clone()?, self.page_elements);
        Some(Fetch::Range { from, to: None, direction: Direction::Ascending, limit })
    }

    /// The page in the reply to [`PagedCopy::next_fetch`].
    ///
    /// # Errors
    /// [`Abort::Conflict`] if the source has changed or expired.
    pub fn next_page(&mut self, Rows { record, page, .. }: Rows) -> Result<Page, Abort> {
        if record.as_ref() != Some(&self.record) {
            return Err(Abort::Conflict);
        }
        let offset = self.copied;
        self.copied += page.pairs.len() as u64;
        self.next = page.next.map(|last| [&last[..], b"\0"].concat().into());
        Ok(Page { offset, elements: page.pairs })
    }
}
