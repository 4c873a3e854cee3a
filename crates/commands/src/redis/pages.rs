//! Reads a collection one page at a time, for commands whose inputs may be larger than a reply.

use std::ops::Range;

use bytes::Bytes;
use flin_data::operation::{
    Kind, ListRead, MemberPart, MembersRead, PAGE_BYTES_MAX, Read, Refusal, Reply, Score,
    SortedRange, SortedSetRead, scored_members,
};
use flin_storage::merge::Direction;

use crate::{HandlerStop, Result, Tx};

/// The maximum number of elements in a page that is read or written.
pub(super) const PAGE_ELEMENTS_MAX: usize = 4_096;
/// The default number of elements in the first page. The size of the elements is not known yet.
const FIRST_PAGE_ELEMENTS: usize = 512;
/// The factor by which pages grow, until they have about [`PAGE_BYTES_MAX`].
const GROWTH: usize = 4;

/// An element and its score. The elements of sets and lists have the score 1.
pub(super) type Element = (Bytes, Score);

/// A reader that [holds](Tx::hold) only its latest page.
pub(super) struct Pages<'k> {
    key: &'k Bytes,
    /// The elements that have not been read, or `None` after the last page.
    rest: Option<Rest>,
    page_elements: usize,
    page_elements_max: usize,
    held_bytes: usize,
}

enum Rest {
    /// The members of a set from this hash on.
    Set(u64),
    /// The values of a list at these indexes.
    List(Range<u64>),
    /// The members of a sorted set at these `offsets` within `range`.
    SortedSet { range: SortedRange, direction: Direction, offsets: Range<u64> },
}

impl<'k> Pages<'k> {
    /// Reads a set. The members of a later page have greater hashes, but a page is not sorted.
    pub(super) fn of_set(key: &'k Bytes) -> Self {
        Pages::new(key, Rest::Set(0))
    }

    /// Reads the values of a list at `indexes`.
    pub(super) fn of_list(key: &'k Bytes, indexes: Range<u64>) -> Self {
        Pages::new(key, Rest::List(indexes))
    }

    /// Reads the members of a sorted set at `offsets` within `range`, counted in `direction`.
    pub(super) fn of_sorted_set(
        key: &'k Bytes,
        range: SortedRange,
        direction: Direction,
        offsets: Range<u64>,
    ) -> Self {
        Pages::new(key, Rest::SortedSet { range, direction, offsets })
    }

    fn new(key: &'k Bytes, rest: Rest) -> Self {
        Pages {
            key,
            rest: Some(rest),
            page_elements: FIRST_PAGE_ELEMENTS,
            page_elements_max: PAGE_ELEMENTS_MAX,
            held_bytes: 0,
        }
    }

    /// Starts with a small page if the caller may need no more than `elements`.
    pub(super) fn starting_with(self, elements: usize) -> Self {
        Pages { page_elements: elements.clamp(1, self.page_elements), ..self }
    }

    /// Limits all pages to about `elements`.
    pub(super) fn at_most(self, elements: usize) -> Self {
        let page_elements_max = elements.clamp(1, PAGE_ELEMENTS_MAX);
        Pages { page_elements_max, ..self.starting_with(elements) }
    }

    /// Returns the next page, which may be empty, or `None` after the last page.
    pub(super) fn next(&mut self, tx: &mut Tx) -> Result<Option<Vec<Element>>> {
        tx.release(std::mem::take(&mut self.held_bytes))?;

        let page = loop {
            match tx.transiently(|tx| self.read(tx)) {
                Ok(Some(page)) => break page,
                Ok(None) => return Ok(None),
                Err(HandlerStop::Refused(Refusal::ReplyTooLarge)) if self.page_elements > 1 => {
                    self.page_elements = self.page_elements.div_ceil(GROWTH * GROWTH);
                }
                Err(stop) => return Err(stop),
            }
        };

        self.held_bytes = memory_bytes(&page);
        tx.hold(self.held_bytes)?;
        if self.held_bytes * GROWTH <= PAGE_BYTES_MAX {
            self.page_elements = self.page_elements_max.min(self.page_elements * GROWTH);
        } else if self.held_bytes > PAGE_BYTES_MAX * GROWTH {
            self.page_elements = self.page_elements.div_ceil(GROWTH);
        }
        Ok(Some(page))
    }

    /// Reads all remaining elements, and holds them.
    pub(super) fn collect(mut self, tx: &mut Tx) -> Result<Vec<Element>> {
        let mut elements = Vec::new();
        while let Some(page) = self.next(tx)? {
            tx.hold(self.held_bytes)?;
            elements.extend(page);
        }
        Ok(elements)
    }

    fn read(&mut self, tx: &mut Tx) -> Result<Option<Vec<Element>>> {
        let Some(rest) = &mut self.rest else { return Ok(None) };
        let key = self.key.clone();
        let count = self.page_elements as u64;
        let one = Score::new(1.0).expect("1 is a number");

        let (page, is_last): (Vec<Element>, _) = match rest {
            Rest::Set(position) => {
                let part = MemberPart::Member;
                let count = count as u32;
                let read = MembersRead::Scan { position: *position, count, pattern: None, part };
                let Reply::Keys(page) = tx.read(Read::Members { key, kind: Kind::Set, read })?
                else {
                    unreachable!("a scan returns a page")
                };
                *position = page.next.unwrap_or_default();
                (page.keys.into_iter().map(|member| (member, one)).collect(), page.next.is_none())
            }
            Rest::List(indexes) if indexes.is_empty() => return Ok(None),
            Rest::List(indexes) => {
                let end = indexes.end.min(indexes.start + count);
                let read = ListRead::Range { start: indexes.start as i64, stop: end as i64 - 1 };
                let values: Vec<Bytes> = tx.read(Read::List { key, read })?.parse()?;
                indexes.start = end;
                (values.into_iter().map(|value| (value, one)).collect(), false)
            }
            Rest::SortedSet { range, direction, offsets } => {
                let limit = count.min(offsets.end - offsets.start);
                let read = SortedSetRead::Range {
                    range: range.clone(),
                    direction: *direction,
                    offset: offsets.start,
                    limit,
                };
                let page = scored_members(tx.read(Read::SortedSet { key, read })?);
                offsets.start += limit;
                let is_last = (page.len() as u64) < limit || offsets.is_empty();
                (page, is_last)
            }
        };

        if is_last {
            self.rest = None;
        }
        Ok(Some(page))
    }
}

/// Returns the memory that `elements` occupy.
pub(super) fn memory_bytes(elements: &[Element]) -> usize {
    elements.iter().map(|(element, _)| size_of::<Element>() + element.len()).sum()
}
