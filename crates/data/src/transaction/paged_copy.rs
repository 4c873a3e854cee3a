//! Lets a transaction copy a value of any size (for `RENAME`, `MOVE` and `COPY`) or store a large
//! result.
//!
//! A transaction's changes are sent in its `Prepare`. A large value would not fit there, and that
//! entry would block all other keys in the Raft group. The optimistic transaction therefore only
//! copies the record, and the coordinator sends the elements in advance, one page per entry. The
//! target's partition collects them under a [staging key](super::staging), which is invisible to
//! clients.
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
//! Until `Prepare`, nothing has happened that is visible to clients, and both keys remain readable.
//! After that point, the copy is an ordinary transaction whose last two steps take constant time.
//! Two invariants make it safe:
//!
//! - **A record is installed with all of its elements or not at all.** Each page is fetched
//!   together with the source's record, which must match the record that the transaction read.
//!   Pages are staged without gaps, and `Prepare` counts the staged elements. The locks only exist
//!   to keep writers from starving the copy.
//! - **A staging key never outlives its transaction's entry in the partition's transaction table.**
//!   Any step that ends the transaction there removes the key in the same log entry. The leader
//!   aborts a transaction that has stopped sending pages.
//!
//! An interrupted copy is not resumed, so the next attempt starts again with the first page. A
//! transaction can have at most one paged copy. If the transaction accesses the target key after
//! the copy, it has to fetch the elements itself, and the copy is then subject to the same limits
//! as any other change.
//!
//! A large value that the transaction computes, as `SUNIONSTORE` does, is staged in the same way,
//! except that its pages come from the transaction's own changes. Each partition has one staging
//! key per transaction, so a second large value in the same partition stays in the `Prepare`.

use std::{iter, mem, vec};

use bytes::Bytes;

use crate::keys::{Kind, Record, successor};
use crate::limits::PAGE_BYTES_MAX;
use crate::transaction::change::KeyChange;
use crate::transaction::fetch::{Fetch, Rows};
use crate::transaction::operation::Page;
use crate::transaction::remote::Abort;
use flin_storage::merge::Direction;

/// The elements that a transaction must stage before it prepares.
#[derive(Clone, Debug)]
pub struct PagedCopy {
    /// The source key.
    pub from: Bytes,
    /// The target key.
    pub to: Bytes,
    /// The record of `from` as the transaction read it.
    pub(super) record: Record,
    page_elements: u32,
    /// The element at which the next page starts, or `None` after the last page.
    next: Option<Bytes>,
    /// The number of elements copied so far.
    copied: u64,
}

impl PagedCopy {
    /// Creates a paged copy, or returns `None` if the elements of `record` fit in a single page.
    pub(super) fn new(
        from: &Bytes,
        to: &Bytes,
        record: &Record,
        page_elements: u32,
    ) -> Option<Self> {
        exceeds_page(record, page_elements).then(|| PagedCopy {
            from: from.clone(),
            to: to.clone(),
            record: record.clone(),
            page_elements,
            next: Some(Bytes::new()),
            copied: 0,
        })
    }

    /// Returns the request for the source's next page, or `None` after the last page.
    pub fn next_fetch(&self) -> Option<Fetch> {
        let from = self.next.clone()?;
        let limit = self.page_elements;
        Some(Fetch::Range { from, to: None, direction: Direction::Ascending, limit })
    }

    /// Extracts the page from the reply to [`PagedCopy::next_fetch`].
    ///
    /// # Errors
    /// Returns [`Abort::Conflict`] if the source has changed or expired.
    pub fn next_page(&mut self, Rows { record, page, .. }: Rows) -> Result<Page, Abort> {
        if record.as_ref() != Some(&self.record) {
            return Err(Abort::Conflict);
        }
        let offset = self.copied;
        self.copied += page.pairs.len() as u64;
        self.next = page.next.map(|last| successor(&last).into());
        Ok(Page { offset, elements: page.pairs })
    }
}

/// An iterator over the pages of a value that a transaction has computed.
#[derive(Debug)]
pub struct PagedResult {
    /// The target key.
    pub to: Bytes,
    elements: vec::IntoIter<(Bytes, Option<Bytes>)>,
    page_elements: u32,
    offset: u64,
}

impl PagedResult {
    /// Finds the largest of `changes` that creates a new value of more than one page, and takes the
    /// elements out of it. Returns `None` if there is no such change.
    pub(super) fn take(changes: &mut [KeyChange], page_elements: u32) -> Option<Self> {
        let is_large = |change: &&mut KeyChange| {
            let record = change.record.as_ref().filter(|record| is_staged(record, page_elements));
            let puts = || change.elements.iter().filter(|(_, value)| value.is_some()).count();
            change.clears && record.is_some_and(|record| record.extent().count == puts() as u64)
        };
        let change =
            changes.iter_mut().filter(is_large).max_by_key(|change| change.elements.len())?;
        let elements = mem::take(&mut change.elements).into_iter();
        Some(PagedResult { to: change.key.clone(), elements, page_elements, offset: 0 })
    }
}

impl Iterator for PagedResult {
    type Item = Page;

    fn next(&mut self) -> Option<Page> {
        let mut bytes = 0;
        let next = || {
            let mut rest =
                self.elements.by_ref().filter_map(|(element, value)| Some((element, value?)));
            let (element, value) = (bytes < PAGE_BYTES_MAX).then(|| rest.next())??;
            bytes += element.len() + value.len();
            Some((element, value))
        };
        let elements: Vec<_> = iter::from_fn(next).take(self.page_elements as usize).collect();
        let offset = self.offset;
        self.offset += elements.len() as u64;
        (!elements.is_empty()).then_some(Page { offset, elements })
    }
}

/// Returns whether a new value with this `record` is staged in pages. Queues and topics never are,
/// because they cannot be copied.
pub(super) fn is_staged(record: &Record, page_elements: u32) -> bool {
    exceeds_page(record, page_elements) && !matches!(record.kind, Kind::Queue | Kind::Topic)
}

fn exceeds_page(record: &Record, page_elements: u32) -> bool {
    let extent = record.extent();
    extent.count > u64::from(page_elements) || extent.bytes > PAGE_BYTES_MAX as u64
}
