//! Read and write operations on lists. Index 0 is the first value. Negative indexes count from the
//! end, so -1 is the last value.

use bytes::Bytes;

use crate::codec::wire;
use crate::refusal::{Refusal, check_key, check_value};

/// One end of a list.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The end at index 0, which Redis calls left.
    Front = 0,
    /// The end at index -1, which Redis calls right.
    Back = 1,
}

/// A write to a list. A list is created with its first value and removed with its last.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListWrite {
    /// Pushes the values one at a time, so that the last value ends up outermost. Returns `Int`:
    /// the new length. With `if_present`, a missing list is not created and the length is 0.
    Push { values: Vec<Bytes>, end: End, if_present: bool } = 1,
    /// Removes at most `count` values from one end. Returns an `Array` of the values, outermost
    /// first, or `Nil` if the list does not exist.
    Pop { count: u32, end: End } = 2,
    /// Moves a value from this list to the list `to`, which must be in the same partition. `from`
    /// is the end to pop from, and `into` is the end to push to. If `to` is the same list, the list
    /// is rotated. Returns the value as `Bytes`, or `Nil`.
    Move { to: Bytes, from: End, into: End } = 3,
    /// Removes at most `count` values that equal `value`, starting from the front, or from the back
    /// if `count` is negative. A `count` of 0 removes all matches. Returns `Int`: the number of
    /// removed values.
    Remove { count: i64, value: Bytes } = 4,
    /// Replaces the value at an index. Returns `Ok`.
    Set { index: i64, value: Bytes } = 5,
    /// Inserts a value before or after the first value that equals `pivot`. Returns `Int`: the new
    /// length, -1 if the pivot is not found, or 0 if the list does not exist.
    Insert { pivot: Bytes, value: Bytes, before: bool } = 6,
    /// Keeps only the values from `start` to `stop`, inclusive. Returns `Ok`.
    Trim { start: i64, stop: i64 } = 7,
}

/// A read from a list. A missing list is treated as empty.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListRead {
    /// Returns `Int`: the number of values.
    Length = 1,
    /// Returns `Bytes`: the value at an index, or `Nil`.
    Get { index: i64 } = 2,
    /// Returns an `Array` of the values from `start` to `stop`, inclusive.
    Range { start: i64, stop: i64 } = 3,
    /// Returns an `Array` with the indexes of the values that equal `value`, in the order in which
    /// they are found.
    Find {
        /// The end at which the search starts.
        from: End,
        value: Bytes,
        /// The number of initial matches to skip.
        skip: u64,
        /// The maximum number of indexes to return.
        count: u64,
        /// The maximum number of values to compare.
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
