//! The sorted set itself, which keeps the tree ordered and keeps the index and the long members in
//! sync with it.

use std::cmp::Ordering;
use std::ops::{ControlFlow, Range};

use bytes::Bytes;

use crate::apply::collection::Collection;
use crate::arena::Arena;
use crate::collection::{Elements, continue_if};
use crate::sorted_set::layout::{Entry, MemberKey, SCORE_BYTES, corruption_error, parse_score};
use crate::sorted_set::operation::{Boundary, SortedRange};
use crate::sorted_set::score::Score;
use crate::sorted_set::tree::Tree;
use flin_storage::engine::Result;
use flin_storage::merge::Direction;

/// The minimum set size at which removing all members clears the set in a single step. Clearing
/// scans the engine, which is too expensive for a small set that is used as a queue.
const CLEAR_THRESHOLD: u64 = 1024;

/// A set is rebuilt if it loses at least this many members for each member that it keeps, and the
/// kept members are small enough to be held in memory.
const REBUILD_RATIO: u64 = 2;
const REBUILT_BYTES_MAX: usize = 16 << 20;

pub(super) struct SortedSet<E> {
    pub tree: Tree<E>,
}

/// A member that an operation refers to, along with its key.
pub(super) struct Member<'a> {
    bytes: &'a Bytes,
    key: Vec<u8>,
}

impl<'a> Member<'a> {
    pub fn new(bytes: &'a Bytes) -> Self {
        Member { bytes, key: MemberKey::encode(bytes) }
    }

    fn key(&self) -> MemberKey<'_> {
        MemberKey(&self.key)
    }
}

impl<E: Elements> SortedSet<E> {
    pub fn open(metadata: Bytes, elements: E) -> Result<Self> {
        Ok(SortedSet { tree: Tree::open(metadata, elements)? })
    }

    pub fn score(&self, member: &Member<'_>) -> Result<Option<Score>> {
        if let Some(leaf) = self.tree.inline_leaf() {
            let mut entries = (0..leaf.slot_count()).map(|slot| leaf.entry(slot));
            return Ok(entries.find(|entry| entry.key == member.key()).map(|entry| entry.score));
        }
        let value = self.tree.elements.get(&member.key().index_element())?;
        value.map(|value| parse_score(&value).ok_or_else(corruption_error)).transpose()
    }

    /// Returns the rank that `member` has, or would have, with `score`.
    pub fn rank(&self, member: &Member<'_>, score: Score) -> Result<u64> {
        self.tree.partition_point(|entry| {
            Ok(entry.score < score
                || (entry.score == score
                    && entry.key != member.key()
                    && self.compare(entry.key, member.bytes)?.is_lt()))
        })
    }

    /// Returns the ranks of the members in `range`. The end is never less than the start.
    pub fn ranks(&self, range: &SortedRange) -> Result<Range<u64>> {
        let (start, end) = match range {
            SortedRange::Rank(start, stop) => {
                let count = self.tree.count() as i64;
                let absolute = |rank: i64| if rank < 0 { rank + count } else { rank };
                let clamp = |rank: i64| rank.clamp(0, count).unsigned_abs();
                (clamp(absolute(*start)), clamp(absolute(*stop).saturating_add(1)))
            }
            SortedRange::Score(min, max) => {
                let compare = |entry: Entry<'_>, score: &Score| Ok(entry.score.cmp(score));
                (self.count_before(min, compare)?, self.count_before(max, compare)?)
            }
            SortedRange::Lex(min, max) => {
                let compare = |entry: Entry<'_>, member: &Bytes| self.compare(entry.key, member);
                (self.count_before(min, compare)?, self.count_before(max, compare)?)
            }
        };
        Ok(start..end.max(start))
    }

    pub fn member(&self, key: MemberKey<'_>, arena: &mut Arena) -> Result<Bytes> {
        if key.is_long() { self.long_member(key) } else { Ok(arena.copy(key.prefix())) }
    }

    fn long_member(&self, key: MemberKey<'_>) -> Result<Bytes> {
        self.tree.elements.get(&key.long_member_element())?.ok_or_else(corruption_error)
    }

    fn count_before<T>(
        &self,
        boundary: &Boundary<T>,
        compare: impl Fn(Entry<'_>, &T) -> Result<Ordering>,
    ) -> Result<u64> {
        match boundary {
            Boundary::Start => Ok(0),
            Boundary::Before(value) => {
                self.tree.partition_point(|entry| Ok(compare(entry, value)?.is_lt()))
            }
            Boundary::After(value) => {
                self.tree.partition_point(|entry| Ok(compare(entry, value)?.is_le()))
            }
            Boundary::End => Ok(self.tree.count()),
        }
    }

    /// Compares a stored member with `other`. A long member is only loaded if its prefix does not
    /// settle the comparison.
    fn compare(&self, key: MemberKey<'_>, other: &[u8]) -> Result<Ordering> {
        if key.is_long() && other.starts_with(key.prefix()) {
            return Ok(self.long_member(key)?[..].cmp(other));
        }
        Ok(key.prefix().cmp(other))
    }

    fn has_index(&self) -> bool {
        self.tree.inline_leaf().is_none()
    }
}

impl SortedSet<Collection<'_>> {
    /// Sets a member's `score`. `old` is its current score, or `None` if the member is absent.
    pub fn put(&mut self, member: &Member<'_>, old: Option<Score>, score: Score) -> Result<()> {
        let key = member.key();
        let had_index = self.has_index();
        if let Some(old) = old {
            self.tree.remove(self.rank(member, old)?)?;
        } else if key.is_long() {
            self.tree.elements.insert_new(key.long_member_element(), member.bytes.clone());
        }

        let entry = Entry { score, key };
        self.tree.insert(self.rank(member, score)?, entry)?;

        if had_index && old.is_some() {
            self.tree.elements.replace(key.index_element(), SCORE_BYTES, entry.index_value());
        } else if had_index {
            self.tree.elements.insert_new(key.index_element(), entry.index_value());
        } else if self.has_index() {
            self.build_index()?;
        }
        Ok(())
    }

    pub fn remove(&mut self, ranks: Range<u64>) -> Result<()> {
        if ranks.end >= CLEAR_THRESHOLD && ranks == (0..self.tree.count()) {
            self.tree.clear();
            return Ok(());
        }

        let mut elements = Vec::new();
        for rank in ranks.rev() {
            let entry = self.tree.remove(rank)?;
            let key = Entry::parse(&entry).ok_or_else(corruption_error)?.key;
            if self.has_index() {
                elements.push((key.index_element(), SCORE_BYTES));
            }
            if key.is_long() {
                elements.push((key.long_member_element(), key.member_bytes()));
            }
        }

        self.tree.elements.remove_all_existing(elements);
        Ok(())
    }

    /// Removes the members at `ranks` by clearing the set and adding the other members again.
    /// Returns false without changing anything, unless that is cheaper than removing each member.
    pub fn rebuild_without(&mut self, ranks: &Range<u64>) -> Result<bool> {
        let count = self.tree.count();
        let removed = ranks.end - ranks.start;
        if removed < CLEAR_THRESHOLD || removed < REBUILD_RATIO * (count - removed) {
            return Ok(false);
        }

        let mut kept = Vec::new();
        let mut arena = Arena::default();
        let mut bytes = 0;
        for others in [0..ranks.start, ranks.end..count] {
            self.tree.visit(others, Direction::Ascending, &mut |entry| {
                bytes += entry.key.member_bytes();
                if bytes <= REBUILT_BYTES_MAX {
                    kept.push((self.member(entry.key, &mut arena)?, entry.score));
                }
                Ok(continue_if(bytes <= REBUILT_BYTES_MAX))
            })?;
        }
        if bytes > REBUILT_BYTES_MAX {
            return Ok(false);
        }

        self.tree.clear();
        for (member, score) in &kept {
            self.put(&Member::new(member), None, *score)?;
        }
        Ok(true)
    }

    fn build_index(&mut self) -> Result<()> {
        let mut index = Vec::new();
        self.tree.visit(0..self.tree.count(), Direction::Ascending, &mut |entry| {
            index.push((entry.key.index_element(), entry.index_value()));
            Ok(ControlFlow::Continue(()))
        })?;
        for (element, value) in index {
            self.tree.elements.insert_new(element, value);
        }
        Ok(())
    }
}
