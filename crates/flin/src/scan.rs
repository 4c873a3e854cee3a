//! Scans, which read keys in order, one page at a time.

use std::ops::{Bound, RangeBounds};
use std::vec;

use bytes::Bytes;
use flin_data::keys::{prefix_end, successor};
use flin_data::operation::{KEY_BYTES_MAX, Read, Reply};

use crate::error::Result;
use crate::handle::Flin;

/// The number of key-value pairs in the first page. The first page is small because some callers
/// need only a few pairs. Each subsequent page doubles in size.
const FIRST_PAGE_PAIRS: u32 = 16;

/// The maximum number of key-value pairs in a page.
const PAGE_PAIRS_MAX: u32 = 2_048;

/// A key range with an inclusive start and an exclusive end. An end of `None` means that the range
/// is unbounded.
type Range = (Bytes, Option<Bytes>);

/// An iterator over keys and values in key order. See [`Flin::scan`].
#[derive(Debug)]
#[must_use = "iterators are lazy: nothing is read before the first call of `next`"]
pub struct Scan {
    db: Flin,
    /// The range that has not been read yet, or `None` after the last page.
    rest: Option<Range>,
    page_pairs: u32,
    page: vec::IntoIter<(Bytes, Bytes)>,
}

impl Scan {
    fn new(db: Flin, range: Option<Range>) -> Self {
        Scan { db, rest: range, page_pairs: FIRST_PAGE_PAIRS, page: Vec::new().into_iter() }
    }

    fn read_page(&mut self, (from, to): Range) -> Result<()> {
        let read = Read::ScanRange { from, to: to.clone(), limit: self.page_pairs };
        self.page_pairs = PAGE_PAIRS_MAX.min(2 * self.page_pairs);
        if let Reply::Pairs(page) = self.db.database.read(&read)? {
            self.rest = page.next.map(|next| (next, to));
            self.page = page.pairs.into_iter();
        }
        Ok(())
    }
}

impl Flin {
    /// Returns the keys in `range` with their values, in lexicographic byte order.
    ///
    /// The iterator reads one page at a time and does not use a snapshot. Every key that exists
    /// throughout the scan is returned exactly once. A key that is added or deleted during the scan
    /// may or may not be returned.
    ///
    /// ```
    /// # fn main() -> flin::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a directory");
    /// # let db = flin::Flin::open(directory.path())?;
    /// for day in ["2026-01-30", "2026-02-01", "2026-02-02"] {
    ///     db.set(day, "sunny")?;
    /// }
    /// let february = db.scan("2026-02".."2026-03").collect::<flin::Result<Vec<_>>>()?;
    /// assert_eq!(february.len(), 2);
    /// # Ok(())
    /// # }
    /// ```
    pub fn scan<K: AsRef<[u8]>>(&self, range: impl RangeBounds<K>) -> Scan {
        Scan::new(self.clone(), range_of(&range))
    }

    /// Works like [`Flin::scan`], but returns the keys that start with `prefix`. The prefix `""`
    /// matches all keys.
    pub fn scan_prefix(&self, prefix: impl AsRef<[u8]>) -> Scan {
        Scan::new(self.clone(), prefix_range(prefix.as_ref()))
    }
}

impl Iterator for Scan {
    type Item = Result<(Bytes, Bytes)>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(pair) = self.page.next() {
                return Some(Ok(pair));
            }
            // An error ends the scan.
            let rest = self.rest.take()?;
            if let Err(error) = self.read_page(rest) {
                return Some(Err(error));
            }
        }
    }
}

/// Converts `range` to a half-open key range. Returns `None` if it starts after the last possible
/// key.
fn range_of<K: AsRef<[u8]>>(range: &impl RangeBounds<K>) -> Option<Range> {
    let from = match range.start_bound() {
        Bound::Unbounded => Some(Bytes::new()),
        Bound::Included(key) => Some(Bytes::copy_from_slice(key.as_ref())),
        Bound::Excluded(key) => next_key(key.as_ref()),
    };
    let to = match range.end_bound() {
        Bound::Unbounded => None,
        Bound::Included(key) => next_key(key.as_ref()),
        Bound::Excluded(key) => Some(Bytes::copy_from_slice(key.as_ref())),
    };
    from.map(|from| (from, to))
}

/// Returns the range of keys that start with `prefix`.
fn prefix_range(prefix: &[u8]) -> Option<Range> {
    Some((Bytes::copy_from_slice(prefix), prefix_end(prefix).map(Bytes::from)))
}

/// Returns the smallest possible key after `key`, or `None` if `key` is the last possible key.
fn next_key(key: &[u8]) -> Option<Bytes> {
    // No key is longer than `KEY_BYTES_MAX`, so a key of that length is never a prefix of another
    // key.
    let next = if key.len() >= KEY_BYTES_MAX { prefix_end(key)? } else { successor(key) };
    Some(next.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(text: &'static str) -> Bytes {
        Bytes::from(text)
    }

    #[test]
    fn inclusive_and_exclusive_bounds_are_respected() {
        assert_eq!(range_of(&("a".."c")), Some((key("a"), Some(key("c")))));
        assert_eq!(range_of(&("a"..="c")), Some((key("a"), Some(key("c\0")))));
        assert_eq!(range_of(&("a"..)), Some((key("a"), None)));
        assert_eq!(range_of::<&str>(&(..)), Some((key(""), None)));
        let after_a = (Bound::Excluded("a"), Bound::Unbounded);
        assert_eq!(range_of::<&str>(&after_a), Some((key("a\0"), None)));
    }

    #[test]
    fn successor_of_a_maximum_length_key_stays_within_the_length_limit() {
        let mut longest = vec![0xFF; KEY_BYTES_MAX];
        assert_eq!(next_key(&longest), None);
        longest[1] = 7;
        assert_eq!(next_key(&longest), Some(Bytes::from_static(&[0xFF, 8])));
    }

    #[test]
    fn prefix_range_ends_by_incrementing_the_last_byte_below_0xff() {
        assert_eq!(prefix_range(b"a\xFF"), Some((Bytes::from_static(b"a\xFF"), Some(key("b")))));
        assert_eq!(prefix_range(b"\xFF"), Some((Bytes::from_static(b"\xFF"), None)));
        assert_eq!(prefix_range(b""), Some((key(""), None)));
    }
}
