//! The reads and writes of sorted sets. [`scored_members`](super::score::scored_members) and
//! [`Score::from_reply`] read their replies.

use bytes::Bytes;

use crate::codec::wire;
use crate::refusal::{Refusal, check_pattern, check_value};
use crate::sorted_set::score::Score;
use flin_storage::merge::Direction;

/// A write of a sorted set, which is created with its first member and removed with its last.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SortedSetWrite {
    /// Sets the scores that the condition allows. Returns an `Array` of two `Int`: how many members
    /// are new, and how many scores changed.
    Add { members: Vec<(Bytes, Score)>, condition: AddCondition } = 1,
    /// Adds to a score, which begins at zero. Returns the sum, or `Nil` if the condition did not
    /// hold.
    Increment { member: Bytes, by: Score, condition: AddCondition } = 2,
    /// Removes members. Returns `Int`: how many existed.
    Remove { members: Vec<Bytes> } = 3,
    /// Removes a range. Returns `Int`: the number of its members.
    RemoveRange { range: SortedRange } = 4,
    /// Removes the first `count` members; ascending begins with the lowest score. Returns them as
    /// scored members.
    Pop { count: u32, direction: Direction } = 5,
}

/// When a score is set. The default is always.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AddCondition {
    /// Only if the member is new.
    pub if_absent: bool,
    /// Only if the member exists.
    pub if_present: bool,
    /// An existing score is replaced only by a greater one.
    pub if_greater: bool,
    /// An existing score is replaced only by a lesser one.
    pub if_less: bool,
}

/// A read of a sorted set. A missing one is read as an empty one.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SortedSetRead {
    /// Returns `Int`: the number of members in a range.
    Count { range: SortedRange } = 1,
    /// Returns an `Array` with a score or `Nil` for each member.
    Scores { members: Vec<Bytes> } = 2,
    /// Returns an `Array` of a member's rank, counted in `direction`, and its score; or `Nil`.
    Rank { member: Bytes, direction: Direction } = 3,
    /// Returns the scored members of a range in `direction`. It skips the first `offset` of them,
    /// and returns at most `limit`.
    Range { range: SortedRange, direction: Direction, offset: u64, limit: u64 } = 4,
    /// Returns at most `count` different scored members at random. If `count` is negative, it
    /// returns exactly as many as the absolute value, and some may be repeated.
    Random { count: i64, seed: u64 } = 5,
    /// Returns an `Array` of the next page's position (0 after the last page) and the matching
    /// scored members.
    Scan {
        /// Where the page begins; 0 for the first.
        position: u64,
        /// How many members to examine before the page ends. A small set is one page.
        count: u32,
        /// A glob pattern for members, as in Redis.
        pattern: Option<Bytes>,
    } = 6,
}

impl AddCondition {
    pub(super) fn allows(self, old: Option<Score>, new: Score) -> bool {
        let Some(old) = old else { return !self.if_present };
        !(self.if_absent || (self.if_greater && new <= old) || (self.if_less && new >= old))
    }
}

impl SortedSetWrite {
    pub(crate) fn grows(&self) -> bool {
        matches!(self, Self::Add { .. } | Self::Increment { .. })
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            Self::Add { members, .. } => {
                members.iter().try_for_each(|(member, _)| check_value(member))
            }
            Self::Increment { member, .. } => check_value(member),
            Self::Remove { members } => members.iter().try_for_each(check_value),
            Self::RemoveRange { .. } | Self::Pop { .. } => Ok(()),
        }
    }
}

impl SortedSetRead {
    /// Returns all scored members in ascending order.
    pub const ALL: Self = Self::ascending(SortedRange::ALL);

    /// Returns the scored members of `range` in ascending order.
    pub const fn ascending(range: SortedRange) -> Self {
        Self::Range { range, direction: Direction::Ascending, offset: 0, limit: u64::MAX }
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            Self::Scan { pattern: Some(pattern), .. } => check_pattern(pattern),
            _ => Ok(()),
        }
    }
}

/// Consecutive members of a sorted set.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SortedRange {
    /// From one rank to another, both included. The lowest score has rank 0, the highest also -1.
    Rank(i64, i64) = 1,
    /// From a lower boundary of scores to a higher one.
    Score(Boundary<Score>, Boundary<Score>) = 2,
    /// From a lower boundary of members to a higher one. The result is unspecified unless all
    /// scores are equal.
    Lex(Boundary<Bytes>, Boundary<Bytes>) = 3,
}

/// A place between values.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Boundary<T> {
    /// Before all values.
    Start = 1,
    /// Just before this one.
    Before(T) = 2,
    /// Just after this one.
    After(T) = 3,
    /// After all values.
    End = 4,
}

impl SortedRange {
    /// Every member.
    pub const ALL: SortedRange = SortedRange::Rank(0, -1);
}
