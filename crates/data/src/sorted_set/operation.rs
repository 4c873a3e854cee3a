//! Defines the read and write operations on sorted sets. Use
//! [`scored_members`](super::score::scored_members) and [`Score::from_reply`] to parse their
//! replies.

use bytes::Bytes;

use crate::codec::wire;
use crate::refusal::{Refusal, check_pattern, check_value};
use crate::sorted_set::score::Score;
use flin_storage::merge::Direction;

/// A write operation on a sorted set. A sorted set is created with its first member and removed
/// with its last.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SortedSetWrite {
    /// Sets the score of each member for which the condition is met. Returns an `Array` of two
    /// `Int`s: the number of members added and the number of scores changed.
    Add { members: Vec<(Bytes, Score)>, condition: AddCondition } = 1,
    /// Adds to a member's score, which starts at zero. Returns the new score, or `Nil` if the
    /// condition was not met.
    Increment { member: Bytes, by: Score, condition: AddCondition } = 2,
    /// Removes members. Returns `Int`: the number of members that existed.
    Remove { members: Vec<Bytes> } = 3,
    /// Removes a range of members. Returns `Int`: the number of members removed.
    RemoveRange { range: SortedRange } = 4,
    /// Removes the first `count` members in `direction` and returns them as scored members.
    /// Ascending order starts with the lowest score.
    Pop { count: u32, direction: Direction } = 5,
}

/// The condition under which a score is set. By default, the score is always set.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AddCondition {
    /// Only sets the score if the member is new.
    pub if_absent: bool,
    /// Only sets the score if the member exists.
    pub if_present: bool,
    /// Only replaces an existing score with a higher one.
    pub if_greater: bool,
    /// Only replaces an existing score with a lower one.
    pub if_less: bool,
}

/// A read operation on a sorted set. A missing sorted set is treated as empty.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SortedSetRead {
    /// Returns `Int`: the number of members in a range.
    Count { range: SortedRange } = 1,
    /// Returns an `Array` with a score or `Nil` for each member.
    Scores { members: Vec<Bytes> } = 2,
    /// Returns an `Array` of a member's rank (counted in `direction`) and its score, or `Nil` if
    /// the member does not exist.
    Rank { member: Bytes, direction: Direction } = 3,
    /// Returns the scored members in a range, ordered by `direction`. Skips the first `offset`
    /// members and returns at most `limit`.
    Range { range: SortedRange, direction: Direction, offset: u64, limit: u64 } = 4,
    /// Returns up to `count` distinct scored members, chosen at random. If `count` is negative,
    /// returns exactly `-count` members, which may include duplicates.
    Random { count: i64, seed: u64 } = 5,
    /// Returns an `Array` of the next page's position (0 after the last page) and the matching
    /// scored members.
    Scan {
        /// The position at which the page starts, or 0 for the first page.
        position: u64,
        /// The number of members to examine for this page. A small set is always returned in a
        /// single page.
        count: u32,
        /// A Redis-style glob pattern that the members must match.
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
    /// Creates a read that returns the scored members in `range` in ascending order.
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

/// A range of consecutive members in a sorted set.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SortedRange {
    /// An inclusive range of ranks. The member with the lowest score has rank 0, and -1 refers to
    /// the member with the highest score.
    Rank(i64, i64) = 1,
    /// A range of scores, given as a lower and an upper boundary.
    Score(Boundary<Score>, Boundary<Score>) = 2,
    /// A lexicographic range of members, given as a lower and an upper boundary. The result is
    /// unspecified unless all scores are equal.
    Lex(Boundary<Bytes>, Boundary<Bytes>) = 3,
}

/// A position between values.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Boundary<T> {
    /// Before all values.
    Start = 1,
    /// Just before the given value.
    Before(T) = 2,
    /// Just after the given value.
    After(T) = 3,
    /// After all values.
    End = 4,
}

impl SortedRange {
    /// The range that covers all members.
    pub const ALL: SortedRange = SortedRange::Rank(0, -1);
}
