//! How a transaction copies a value of any size, for `RENAME`, `MOVE` and `COPY`, and how it stores
//! a large result.
//!
//! The changes of a transaction travel in its `Prepare`. A large value would not fit there, and all
//! other keys of its group would wait for that entry. So the workspace copies only the record, and
//! the coordinator sends the elements ahead, one page in each entry. The target's partition
//! collects them under a [staging key](super::staging), which no client can see.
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
//! Up to `Prepare` nothing has happened that a client can see, and both keys can be read. From
//! there on it is an ordinary transaction, of which the last two steps take constant work. Two
//! invariants make it safe:
//!
//! - **A record is installed with all its elements or not at all.** Each page comes with the record
//!   that the transaction has read, pages are staged without a gap, and `Prepare` counts them. The
//!   locks only keep writers from starving the copy.
//! - **A staging key lives no longer than its transaction's entry in the table of the partition.**
//!   Whatever ends the transaction there removes the key in the same log entry. The leader ends a
//!   transaction that has stopped sending pages.
//!
//! An interrupted copy is not resumed: the next attempt begins with the first page. A transaction
//! has at most one such copy, and if it uses the target again, it fetches the elements after all,
//! with the limits of any other change.
//!
//! A large value that the transaction has computed, as `SUNIONSTORE` does, takes the same way. Its
//! pages come from the workspace. Each partition has one staging key for a transaction, so a second
//! large value there stays in the `Prepare`.

use std::{iter, mem, vec};

use bytes::Bytes;

use crate::keys::{Kind, Record, successor};
use crate::limits::PAGE_BYTES_MAX;
use crate::transaction::change::KeyChange;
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
        exceeds_page(record, page_elements).then(|| PagedCopy {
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
        let from = self.next.clone()?;
        let limit = self.page_elements;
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
        self.next = page.next.map(|last| successor(&last).into());
        Ok(Page { offset, elements: page.pairs })
    }
}

/// The elements of a value that a transaction has computed, page by page.
#[derive(Debug)]
pub struct PagedResult {
    /// The key that gets them.
    pub to: Bytes,
    elements: vec::IntoIter<(Bytes, Option<Bytes>)>,
    page_elements: u32,
    offset: u64,
}

impl PagedResult {
    /// Takes the elements out of the largest of `changes`, if it makes a new value of more than one
    /// page.
    pub(super) fn take(changes: &mut [KeyChange], page_elements: u32) -> Option<Self> {
        let is_large = |change: &&mut KeyChange| {
            let record = change.record.as_ref().filter(|it| is_staged(it, page_elements));
            let puts = || change.elements.iter().filter(|(_, value)| value.is_some()).count();
            change.clears && record.is_some_and(|record| record.extent().count == puts() as u64)
        };
        let change = changes.iter_mut().filter(is_large).max_by_key(|it| it.elements.len())?;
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

/// Whether a new value with this `record` is stored in pages. Queues and topics are not, as they
/// are not copied.
pub(super) fn is_staged(record: &Record, page_elements: u32) -> bool {
    exceeds_page(record, page_elements) && !matches!(record.kind, Kind::Queue | Kind::Topic)
}

fn exceeds_page(record: &Record, page_elements: u32) -> bool {
    let extent = record.extent();
    extent.count > u64::from(page_elements) || extent.bytes > PAGE_BYTES_MAX as u64
}
