//! The reads and writes of lists. An index counts from the first value at 0, a negative one from the last at -1.

use bytes::Bytes;

use crate::codec::{Decoder, Malformed, put_byte_strings, put_bytes, put_signed, put_varint};
use crate::refusal::{Refusal, check_key, check_value};

/// An end of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// Where index 0 is; Redis calls it left.
    Front,
    /// Where index -1 is; Redis calls it right.
    Back,
}

/// A write of a list, which is created with its first value and removed with its last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListWrite {
    /// Adds values one after the other, so that the last one is outermost. Returns `Int`: the length.
    Push {
        /// The values.
        values: Vec<Bytes>,
        /// The end to add them to.
        end: End,
        /// Only if the list exists; otherwise returns 0.
        if_present: bool,
    },
    /// Removes values from an end. Returns an `Array` of them, the outermost first, or `Nil` if there is no list.
    Pop {
        /// The most values to remove.
        count: u32,
        /// The end to remove them from.
        end: End,
    },
    /// Moves a value from an end of this list to an end of another one. Returns `Bytes`: the value, or `Nil`.
    Move {
        /// The end to take it from.
        from: End,
        /// The other list, in the same partition; the same list is rotated.
        to: Bytes,
        /// The end to add it to.
        into: End,
    },
    /// Removes values that are equal to `value`. Returns `Int`: how many.
    Remove {
        /// The most to remove, from the front on or, if negative, from the back; 0: all.
        count: i64,
        /// The value.
        value: Bytes,
    },
    /// Replaces the value at an index. Returns `Ok`.
    Set {
        /// The index.
        index: i64,
        /// The new value.
        value: Bytes,
    },
    /// Inserts a value before or after the first one that is equal to `pivot`. Returns `Int`: the length, -1 if there is no such value,
    /// 0 if there is no list.
    Insert {
        /// The value to search for.
        pivot: Bytes,
        /// The value.
        value: Bytes,
        /// Whether to insert before the pivot.
        before: bool,
    },
    /// Keeps only the values from `start` to `stop`, both included. Returns `Ok`.
    Trim {
        /// The first value to keep.
        start: i64,
        /// The last value to keep.
        stop: i64,
    },
}

/// A read of a list. A missing list is read as an empty one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListRead {
    /// Returns `Int`: the number of values.
    Length,
    /// Returns `Bytes`: the value at an index, or `Nil`.
    Get {
        /// The index.
        index: i64,
    },
    /// Returns an `Array` of the values from `start` to `stop`, both included.
    Range {
        /// The first.
        start: i64,
        /// The last.
        stop: i64,
    },
    /// Returns an `Array` of the indexes of values that are equal to `value`, in the order in which they are found.
    Find {
        /// The value to search for.
        value: Bytes,
        /// Where the search begins.
        from: End,
        /// How many matches are left out first.
        skip: u64,
        /// The most indexes.
        count: u64,
        /// The most values to compare.
        within: u64,
    },
}

impl End {
    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        Ok(if input.flag()? { End::Back } else { End::Front })
    }
}

impl ListWrite {
    pub(crate) fn grows(&self) -> bool {
        match self {
            ListWrite::Push { .. } | ListWrite::Set { .. } | ListWrite::Insert { .. } => true,
            ListWrite::Pop { .. }
            | ListWrite::Move { .. }
            | ListWrite::Remove { .. }
            | ListWrite::Trim { .. } => false,
        }
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            ListWrite::Push { values, .. } => values.iter().try_for_each(check_value),
            ListWrite::Set { value, .. } | ListWrite::Insert { value, .. } => check_value(value),
            ListWrite::Move { to, .. } => check_key(to),
            ListWrite::Pop { .. } | ListWrite::Remove { .. } | ListWrite::Trim { .. } => Ok(()),
        }
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        match self {
            ListWrite::Push { values, end, if_present } => {
                out.push(1);
                put_byte_strings(out, values);
                out.extend_from_slice(&[*end as u8, u8::from(*if_present)]);
            }
            ListWrite::Pop { count, end } => {
                out.push(2);
                put_varint(out, u64::from(*count));
                out.push(*end as u8);
            }
            ListWrite::Move { from, to, into } => {
                out.push(3);
                put_bytes(out, to);
                out.extend_from_slice(&[*from as u8, *into as u8]);
            }
            ListWrite::Remove { count, value } => {
                out.push(4);
                put_signed(out, *count);
                put_bytes(out, value);
            }
            ListWrite::Set { index, value } => {
                out.push(5);
                put_signed(out, *index);
                put_bytes(out, value);
            }
            ListWrite::Insert { pivot, value, before } => {
                out.push(6);
                put_bytes(out, pivot);
                put_bytes(out, value);
                out.push(u8::from(*before));
            }
            ListWrite::Trim { start, stop } => {
                out.push(7);
                put_signed(out, *start);
                put_signed(out, *stop);
            }
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("write of a list");
        Ok(match input.byte()? {
            1 => {
                let (values, end) = (input.byte_strings()?, End::take(input)?);
                ListWrite::Push { values, end, if_present: input.flag()? }
            }
            2 => ListWrite::Pop { count: input.small()?, end: End::take(input)? },
            3 => {
                let (to, from) = (input.bytes()?, End::take(input)?);
                ListWrite::Move { from, to, into: End::take(input)? }
            }
            4 => ListWrite::Remove { count: input.signed()?, value: input.bytes()? },
            5 => ListWrite::Set { index: input.signed()?, value: input.bytes()? },
            6 => {
                let (pivot, value) = (input.bytes()?, input.bytes()?);
                ListWrite::Insert { pivot, value, before: input.flag()? }
            }
            7 => ListWrite::Trim { start: input.signed()?, stop: input.signed()? },
            _ => return Err(error),
        })
    }

    pub(crate) fn size_hint(&self) -> usize {
        match self {
            ListWrite::Push { values, .. } => values.iter().map(|value| value.len() + 4).sum(),
            ListWrite::Remove { value, .. } | ListWrite::Set { value, .. } => value.len() + 10,
            ListWrite::Insert { pivot, value, .. } => pivot.len() + value.len() + 8,
            ListWrite::Move { to, .. } => to.len() + 4,
            ListWrite::Pop { .. } | ListWrite::Trim { .. } => 20,
        }
    }
}

impl ListRead {
    pub(crate) fn size_hint(&self) -> usize {
        20 + if let ListRead::Find { value, .. } = self { value.len() } else { 0 }
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        match self {
            ListRead::Length => out.push(1),
            ListRead::Get { index } => {
                out.push(2);
                put_signed(out, *index);
            }
            ListRead::Range { start, stop } => {
                out.push(3);
                put_signed(out, *start);
                put_signed(out, *stop);
            }
            ListRead::Find { value, from, skip, count, within } => {
                out.extend([4, *from as u8]);
                put_bytes(out, value);
                for number in [skip, count, within] {
                    put_varint(out, *number);
                }
            }
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("read of a list");
        Ok(match input.byte()? {
            1 => ListRead::Length,
            2 => ListRead::Get { index: input.signed()? },
            3 => ListRead::Range { start: input.signed()?, stop: input.signed()? },
            4 => ListRead::Find {
                from: End::take(input)?,
                value: input.bytes()?,
                skip: input.varint()?,
                count: input.varint()?,
                within: input.varint()?,
            },
            _ => return Err(error),
        })
    }
}
