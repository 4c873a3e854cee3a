//! Scans a generation of dirty rows.
//!
//! Writers are blocked while a reader holds the generation's lock, so the cursor fetches one page
//! of rows at a time and holds no lock in between.

use std::ops::{Bound, ControlFlow, Range};

use flin_data::keys::indexes;
use flin_storage::merge::{Cursor, Direction};

use super::dirty::DirtyRows;
use super::row::{Row, Sequence};

/// The number of keys in the first page. It is small because most scans need only a few keys. Each
/// further page is twice as large.
const FIRST_PAGE_KEYS: usize = 16;
/// The maximum number of keys in a page, which blocks writers for about 10 microseconds.
const PAGE_KEYS_MAX: usize = 256;

/// A cursor over the changes to a range of keys.
pub(super) struct DirtyCursor<'a> {
    rows: &'a DirtyRows,
    from: &'a [u8],
    to: &'a [u8],
    direction: Direction,
    as_of: Sequence,
    page: Page,
    /// The position of the current change in the page.
    position: usize,
    page_keys: usize,
    /// The last key of the page, unless the page reaches the end of the range.
    resume_after: Option<Vec<u8>>,
}

#[derive(Default)]
struct Page {
    changes: Vec<Change>,
    /// The concatenated keys and values of the index rows.
    index_bytes: Vec<u8>,
}

enum Change {
    Row(Row),
    /// An index row that is derived from a record. The ranges refer to [`Page::index_bytes`].
    Index {
        key: Range<usize>,
        value: Option<Range<usize>>,
    },
}

impl<'a> DirtyCursor<'a> {
    /// Creates a cursor at the first change with `from <= key < to`. `from` must be less than `to`.
    pub(super) fn new(
        rows: &'a DirtyRows,
        (from, to): (&'a [u8], &'a [u8]),
        direction: Direction,
        as_of: Sequence,
    ) -> Self {
        let mut cursor = DirtyCursor {
            rows,
            from,
            to,
            direction,
            as_of,
            page: Page::default(),
            position: 0,
            page_keys: FIRST_PAGE_KEYS,
            resume_after: None,
        };
        cursor.fetch_page();
        cursor.skip_finished_pages();
        cursor
    }

    /// Fetches pages until one has a change. A page is empty if all its rows are invisible.
    fn skip_finished_pages(&mut self) {
        while self.position >= self.page.changes.len() && self.resume_after.is_some() {
            self.fetch_page();
        }
    }

    fn fetch_page(&mut self) {
        let last = self.resume_after.take();
        let rest = match (&last, self.direction) {
            (None, _) => (Bound::Included(self.from), self.to),
            (Some(last), Direction::Ascending) => (Bound::Excluded(&last[..]), self.to),
            (Some(last), Direction::Descending) => (Bound::Included(self.from), &last[..]),
        };

        self.page.changes.clear();
        self.page.index_bytes.clear();
        self.position = 0;

        let content = self.rows.read();
        let mut keys = 0;
        content.visit(rest, self.direction, self.as_of, |key, row| {
            if let Some(row) = row {
                self.page.push(key, row);
            }

            keys += 1;
            if keys < self.page_keys {
                return ControlFlow::Continue(());
            }
            self.resume_after = Some(key.to_vec());
            ControlFlow::Break(())
        });

        // Count pages that contain only tombstones, so that slow scans can trigger a flush.
        if self.resume_after.is_some() && !self.page.has_values() {
            content.note_passed_tombstones(keys);
        }
        self.page_keys = PAGE_KEYS_MAX.min(2 * self.page_keys);
    }
}

impl Cursor for DirtyCursor<'_> {
    fn current(&self) -> Option<(&[u8], Option<&[u8]>)> {
        self.page.changes.get(self.position).map(|change| self.page.pair(change))
    }

    fn advance(&mut self) {
        self.position += 1;
        self.skip_finished_pages();
    }
}

impl Page {
    /// Adds the change to `key`, which is the key of `row` or of one of its index rows.
    fn push(&mut self, key: &[u8], row: &Row) {
        if row.is_in_space_of(key) {
            return self.changes.push(Change::Row(row.clone()));
        }

        let entry = indexes::entry_of(row.value());
        let value = indexes::value_in(key, &entry).map(|value| self.append(value));
        let key = self.append(key);
        self.changes.push(Change::Index { key, value });
    }

    fn append(&mut self, bytes: &[u8]) -> Range<usize> {
        let start = self.index_bytes.len();
        self.index_bytes.extend_from_slice(bytes);
        start..self.index_bytes.len()
    }

    fn pair<'p>(&'p self, change: &'p Change) -> (&'p [u8], Option<&'p [u8]>) {
        let bytes = |range: &Range<usize>| &self.index_bytes[range.clone()];
        match change {
            Change::Row(row) => (row.key(), row.value()),
            Change::Index { key, value } => (bytes(key), value.as_ref().map(bytes)),
        }
    }

    fn has_values(&self) -> bool {
        self.changes.iter().any(|change| self.pair(change).1.is_some())
    }
}
