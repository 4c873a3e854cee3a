//! The reads and writes of lists. An index counts from the first value at 0, a negative one from
//! the last at -1.

use bytes::Bytes;

use crate::codec::wire;
use crate::refusal::{Refusal, check_key, check_value};

/// An end of a list.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// Where index 0 is; Redis calls it left.
    Front = 0,
    /// Where index -1 is; Redis calls it right.
    Back = 1,
}

/// A write of a list, which is created with its first value and removed with its last.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListWrite {
    /// Adds values one after the other, so that the last one is outermost. Returns `Int`: the
    /// length. With `if_present` a missing list is not created, and the length is 0.
    Push { values: Vec<Bytes>, end: End, if_present: bool } = 1,
    /// Removes at most `count` values from an end. Returns an `Array` of them, the outermost first,
    /// or `Nil` if there is no list.
    Pop { count: u32, end: End } = 2,
    /// Moves a value from the end `from` of this list to the end `into` of the list `to`, which is
    /// in the same partition; the same list is rotated. Returns `Bytes`: the value, or `Nil`.
    Move { to: Bytes, from: End, into: End } = 3,
    /// Removes at most `count` values that are equal to `value`, from the front on or, if `count`
    /// is negative, from the back; 0 removes all. Returns `Int`: how many.
    Remove { count: i64, value: Bytes } = 4,
    /// Replaces the value at an index. Returns `Ok`.
    Set { index: i64, value: Bytes } = 5,
    /// Inserts a value before or after the first one that is equal to `pivot`. Returns `Int`: the
    /// length, -1 if there is no such value, 0 if there is no list.
    Insert { pivot: Bytes, value: Bytes, before: bool } = 6,
    /// Keeps only the values from `start` to `stop`, both included. Returns `Ok`.
    Trim { start: i64, stop: i64 } = 7,
}

/// A read of a list. A missing list is read as an empty one.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListRead {
    /// Returns `Int`: the number of values.
    Length = 1,
    /// Returns `Bytes`: the value at an index, or `Nil`.
    Get { index: i64 } = 2,
    /// Returns an `Array` of the values from `start` to `stop`, both included.
    Range { start: i64, stop: i64 } = 3,
    /// Returns an `Array` of the indexes of values that are equal to `value`, in the order in which
    /// they are found.
    Find {
        /// Where the search begins.
        from: End,
        value: Bytes,
        /// How many matches are left out first.
        skip: u64,
        /// The most indexes.
        count: u64,
        /// The most values to compare.
        within: u64,
    } = 4,
}

impl ListWrite {
    pub(crate) fn grows(&self) -> bool {
        matches!(self, ListWrite::Push { .. } | ListWrite::Set { .. } | ListWrite::Insert { .. })
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            ListWrite::Push { values, .. } => values.iter().try_for_each(check_value),
            ListWrite::Set { value, .. } | ListWrite::Insert { value, .. } => check_value(value),
            ListWrite::Move { to, .. } => check_key(to),
            ListWrite::Pop { .. } | ListWrite::Remove { .. } | ListWrite::Trim { .. } => Ok(()),
        }
    }
}
