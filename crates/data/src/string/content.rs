//! Operations that interpret the content of a string: as a number, a bitmap or a HyperLogLog.

use bytes::Bytes;

use crate::codec::{Decoder, Malformed, put_bytes, put_varint};
use crate::refusal::{Refusal, check_value};
use crate::string::bitmap::{BitField, BitFieldAction, BitRange};
use crate::string::operation::Expiry;

/// A write that depends on the content of a string. All but `SetIfEqual` create a missing string, and keep the expiry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StringWrite {
    /// Replaces the expected value. Returns an `Array` of `Ok` (`Nil` if the value was another) and the old value (or `Nil`).
    SetIfEqual {
        /// The value that the key must have.
        expected: Bytes,
        /// Its new value.
        value: Bytes,
        /// Its new time to live.
        expiry: Expiry,
    },
    /// Adds to a floating-point counter. Returns `Bytes`: the sum.
    IncrementFloat {
        /// What to add, as decimal text.
        by: Bytes,
    },
    /// Reads and writes integers in a bitmap. Returns an `Array` with `Int` or `Nil` for each.
    BitFields(Vec<(BitField, BitFieldAction)>),
    /// Adds elements to a HyperLogLog. Returns `Int`: 1 if it changed, else 0.
    AddToHyperLogLog {
        /// The results of `HyperLogLog::hash` for them.
        hashes: Vec<u64>,
    },
}

/// A read of a string as a bitmap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BitmapRead {
    /// Returns an `Array` of `Int`: the values of the fields.
    Fields(Vec<BitField>),
    /// Returns `Int`: the number of ones.
    Count(BitRange),
    /// Returns `Int`: the position of the first such bit, or -1.
    Find(bool, BitRange),
}

impl StringWrite {
    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            StringWrite::SetIfEqual { value, .. } => check_value(value),
            _ => Ok(()),
        }
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        match self {
            StringWrite::SetIfEqual { expected, value, expiry } => {
                out.push(1);
                put_bytes(out, expected);
                put_bytes(out, value);
                expiry.put(out);
            }
            StringWrite::IncrementFloat { by } => {
                out.push(2);
                put_bytes(out, by);
            }
            StringWrite::BitFields(actions) => {
                out.push(3);
                put_varint(out, actions.len() as u64);
                for (field, action) in actions {
                    field.put(out);
                    action.put(out);
                }
            }
            StringWrite::AddToHyperLogLog { hashes } => {
                out.push(4);
                put_varint(out, hashes.len() as u64);
                hashes.iter().for_each(|hash| put_varint(out, *hash));
            }
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("write of a string");
        Ok(match input.byte()? {
            1 => {
                let (expected, value) = (input.bytes()?, input.bytes()?);
                StringWrite::SetIfEqual { expected, value, expiry: Expiry::take(input)? }
            }
            2 => StringWrite::IncrementFloat { by: input.bytes()? },
            3 => StringWrite::BitFields(
                input.items(|input| Ok((BitField::take(input)?, BitFieldAction::take(input)?)))?,
            ),
            4 => StringWrite::AddToHyperLogLog { hashes: input.items(Decoder::varint)? },
            _ => return Err(error),
        })
    }

    pub(crate) fn size_hint(&self) -> usize {
        match self {
            StringWrite::SetIfEqual { expected, value, .. } => expected.len() + value.len() + 10,
            StringWrite::IncrementFloat { by } => by.len(),
            StringWrite::BitFields(actions) => actions.len() * 20,
            StringWrite::AddToHyperLogLog { hashes } => hashes.len() * 10,
        }
    }
}

impl BitmapRead {
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        match self {
            BitmapRead::Fields(fields) => {
                out.push(1);
                put_varint(out, fields.len() as u64);
                fields.iter().for_each(|field| field.put(out));
            }
            BitmapRead::Count(range) => {
                out.push(2);
                range.put(out);
            }
            BitmapRead::Find(bit, range) => {
                out.extend([3, u8::from(*bit)]);
                range.put(out);
            }
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("read of a bitmap");
        Ok(match input.byte()? {
            1 => BitmapRead::Fields(input.items(BitField::take)?),
            2 => BitmapRead::Count(BitRange::take(input)?),
            3 => BitmapRead::Find(input.flag()?, BitRange::take(input)?),
            _ => return Err(error),
        })
    }

    pub(crate) fn size_hint(&self) -> usize {
        if let BitmapRead::Fields(fields) = self { fields.len() * 7 } else { 24 }
    }
}
