//! Computes unions, intersections and differences of sets.
//!
//! A large set is stored in the order of its members' hashes. The operators keep that order, so
//! they can merge their inputs in one pass with one page of each in memory, and a stored result is
//! written sequentially.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::{mem, vec};

use bytes::Bytes;
use flin_data::keys::hash_of;
use flin_data::operation::PAGE_BYTES_MAX;

use crate::redis::pages::{PAGE_ELEMENTS_MAX, Pages};
use crate::reply::check_size;
use crate::{Result, Tx};

/// The approximate number of members that can be read sequentially for the cost of one lookup.
const MEMBERS_PER_LOOKUP: usize = 16;

/// The maximum size of a result that is returned in alphabetical order. Sets have no guaranteed
/// order, but a stable one makes small results easier to read.
const ALPHABETICAL_MEMBERS_MAX: usize = 512;

/// The number of members that the pages of all inputs contain together, and the least number in the
/// page of one input.
const BUFFERED_MEMBERS: usize = 4 * PAGE_ELEMENTS_MAX;
const PAGE_MEMBERS_MIN: usize = 16;

/// A member with its hash, by which members are ordered.
type Member = (u64, Bytes);

/// What a command does with the result of an operator.
#[derive(Clone, Copy)]
pub(super) enum Purpose {
    Reply,
    Store,
    /// The members are only counted, and the operator may stop once it has this many.
    Count(usize),
}

/// The result of an operator.
pub(super) struct Members {
    purpose: Purpose,
    pages: Vec<Page>,
    count: usize,
    bytes: usize,
}

/// Consecutive members of a result. They are copied into one buffer, so that they keep no page of
/// an input in memory.
struct Page {
    members: Bytes,
    lengths: Vec<u32>,
}

/// A position in an input set.
struct Cursor<'k> {
    pages: Pages<'k>,
    page: vec::IntoIter<Member>,
}

/// The way in which an input set is searched for candidates.
enum Filter<'k> {
    Merge(Cursor<'k>),
    LookUp(&'k Bytes),
}

pub(super) fn intersection(tx: &mut Tx, keys: &[Bytes], purpose: Purpose) -> Result<Members> {
    // Start with the smallest set, because the cost depends on the number of candidates.
    let mut inputs = sizes(tx, keys)?;
    inputs.sort_unstable();
    inputs.dedup();
    filter(tx, &inputs, true, purpose)
}

pub(super) fn difference(tx: &mut Tx, keys: &[Bytes], purpose: Purpose) -> Result<Members> {
    let inputs = sizes(tx, keys)?;
    filter(tx, &inputs, false, purpose)
}

pub(super) fn union(tx: &mut Tx, keys: &[Bytes], purpose: Purpose) -> Result<Members> {
    let inputs = sizes(tx, keys)?;
    tx.expect_elements(inputs.iter().map(|(size, _)| size).sum())?;

    // The heap contains the next member of each input.
    let mut cursors: Vec<_> = keys.iter().map(|key| Cursor::new(pages(key, keys.len()))).collect();
    let mut heap = BinaryHeap::with_capacity(cursors.len());
    for (input, cursor) in cursors.iter_mut().enumerate() {
        heap.extend(cursor.next(tx)?.map(|member| Reverse((member, input))));
    }

    let mut result = Members::new(purpose);
    let mut page: Vec<Member> = Vec::new();
    let mut page_bytes = 0;
    while let Some(Reverse((member, input))) = heap.pop() {
        heap.extend(cursors[input].next(tx)?.map(|next| Reverse((next, input))));
        if page.last() == Some(&member) {
            continue;
        }

        if page.len() == PAGE_ELEMENTS_MAX || page_bytes >= PAGE_BYTES_MAX {
            result.add(tx, &mem::take(&mut page))?;
            page_bytes = 0;
        }
        page_bytes += member.1.len();
        page.push(member);
    }
    result.add(tx, &page)?;
    Ok(result)
}

/// Returns each of `keys` with the size of its set.
fn sizes<'k>(tx: &mut Tx, keys: &'k [Bytes]) -> Result<Vec<(usize, &'k Bytes)>> {
    keys.iter().map(|key| Ok((tx.set_size(key)?, key))).collect()
}

/// Returns the reader for one of this many `inputs`.
fn pages(key: &Bytes, inputs: usize) -> Pages<'_> {
    Pages::of_set(key).at_most(PAGE_MEMBERS_MIN.max(BUFFERED_MEMBERS / inputs))
}

/// Returns the members of the first input that are in all other inputs if `keeps_found` is set, and
/// in none of them otherwise.
fn filter(
    tx: &mut Tx,
    inputs: &[(usize, &Bytes)],
    keeps_found: bool,
    purpose: Purpose,
) -> Result<Members> {
    let limit = if let Purpose::Count(limit) = purpose { limit } else { usize::MAX };
    let cursor = |key| Cursor::new(pages(key, inputs.len()).starting_with(limit));
    let (candidates, first) = inputs[0];
    tx.expect_elements(candidates.min(limit))?;

    // The cost of a filter depends on the number of candidates, however large its set is.
    let mut filters = Vec::new();
    for &(size, key) in &inputs[1..] {
        if size < candidates * MEMBERS_PER_LOOKUP {
            filters.push(Filter::Merge(cursor(key)));
        } else {
            filters.push(Filter::LookUp(key));
        }
    }

    let mut result = Members::new(purpose);
    let mut first = cursor(first);
    while result.count < limit
        && let Some(mut page) = first.next_page(tx)?
    {
        for filter in &mut filters {
            let mut found = filter.find(tx, &page)?.into_iter();
            page.retain(|_| found.next() == Some(keeps_found));
        }
        result.add(tx, &page)?;
    }
    Ok(result)
}

impl Members {
    fn new(purpose: Purpose) -> Self {
        Members { purpose, pages: Vec::new(), count: 0, bytes: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.count
    }

    fn add(&mut self, tx: &mut Tx, members: &[Member]) -> Result<()> {
        self.count += members.len();
        if members.is_empty() || matches!(self.purpose, Purpose::Count(_)) {
            return Ok(());
        }

        let page = Page::new(members);
        self.bytes += page.members.len();
        if let Purpose::Reply = self.purpose {
            check_size(self.bytes)?;
        }
        tx.hold(page.members.len() + members.len() * size_of::<Bytes>())?;
        self.pages.push(page);
        Ok(())
    }

    /// Returns the members page by page, in the order in which they are stored or sent to the
    /// client. The caller must [release](Tx::release) a page's members and handles.
    pub(super) fn into_pages(self) -> impl Iterator<Item = Vec<Bytes>> {
        let mut pages = self.pages.into_iter().map(Page::into_members);
        let mut sorted = None;
        if self.count <= ALPHABETICAL_MEMBERS_MAX {
            let mut members: Vec<_> = pages.by_ref().flatten().collect();
            members.sort_unstable();
            sorted = Some(members);
        }
        sorted.into_iter().chain(pages)
    }
}

impl Page {
    fn new(members: &[Member]) -> Self {
        let lengths: Vec<_> = members.iter().map(|(_, member)| member.len() as u32).collect();
        let mut buffer = Vec::with_capacity(lengths.iter().map(|length| *length as usize).sum());
        for (_, member) in members {
            buffer.extend_from_slice(member);
        }
        Page { members: buffer.into(), lengths }
    }

    fn into_members(mut self) -> Vec<Bytes> {
        self.lengths.iter().map(|length| self.members.split_to(*length as usize)).collect()
    }
}

impl<'k> Cursor<'k> {
    fn new(pages: Pages<'k>) -> Self {
        Cursor { pages, page: Vec::new().into_iter() }
    }

    /// Reads the next page, whatever is left of the current one.
    fn next_page(&mut self, tx: &mut Tx) -> Result<Option<Vec<Member>>> {
        let Some(page) = self.pages.next(tx)? else { return Ok(None) };
        let mut members: Vec<_> =
            page.into_iter().map(|(member, _)| (hash_of(&member), member)).collect();
        // This takes linear time for a large set, which is already in order.
        members.sort_unstable();
        Ok(Some(members))
    }

    fn peek(&mut self, tx: &mut Tx) -> Result<Option<&Member>> {
        while self.page.as_slice().is_empty()
            && let Some(page) = self.next_page(tx)?
        {
            self.page = page.into_iter();
        }
        Ok(self.page.as_slice().first())
    }

    fn next(&mut self, tx: &mut Tx) -> Result<Option<Member>> {
        self.peek(tx)?;
        Ok(self.page.next())
    }

    /// Skips the members before `member`, and returns whether the set contains it.
    fn seek(&mut self, tx: &mut Tx, member: &Member) -> Result<bool> {
        while let Some(next) = self.peek(tx)? {
            if next >= member {
                return Ok(next == member);
            }
            self.page.next();
        }
        Ok(false)
    }
}

impl Filter<'_> {
    /// Returns, for each of `members`, whether the set contains it. The members must follow those
    /// of earlier calls.
    fn find(&mut self, tx: &mut Tx, members: &[Member]) -> Result<Vec<bool>> {
        match self {
            _ if members.is_empty() => Ok(Vec::new()),
            Filter::Merge(cursor) => members.iter().map(|member| cursor.seek(tx, member)).collect(),
            Filter::LookUp(key) => {
                let members = members.iter().map(|(_, member)| member.clone()).collect();
                tx.transiently(|tx| tx.set_has(key, members))
            }
        }
    }
}
