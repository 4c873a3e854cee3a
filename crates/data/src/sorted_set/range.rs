//! Ranges of a sorted set.

use bytes::Bytes;

use crate::codec::wire;
use crate::sorted_set::score::Score;

/// Consecutive members of a sorted set.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SortedRange {
    /// From one rank to another, both included. The lowest score has rank 0, the highest also -1.
    Rank(i64, i64) = 1,
    /// From a lower boundary of scores to a higher one.
    Score(Boundary<Score>, Boundary<Score>) = 2,
    /// From a lower boundary of members to a higher one. The result is unspecified unless all scores are equal.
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
