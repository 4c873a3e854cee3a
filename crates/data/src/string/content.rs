//! Operations that interpret a string's content as a number, a bitmap or a HyperLogLog.

use bytes::Bytes;

use crate::codec::wire;
use crate::refusal::{Refusal, check_value};
use crate::string::bitmap::{BitField, BitFieldAction, BitRange};
use crate::string::operation::Expiry;

/// A write that depends on a string's content. All variants except `SetIfEqual` create the string
/// if it is missing, and preserve its expiry.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StringWrite {
    /// Replaces the value if it equals `expected`. Returns an `Array` of `Ok` (or `Nil` if the
    /// value differed) and the old value (or `Nil`).
    SetIfEqual { expected: Bytes, value: Bytes, expiry: Expiry } = 1,
    /// Adds the decimal number in `by` to a floating-point counter. Returns `Bytes`: the new value.
    IncrementFloat { by: Bytes } = 2,
    /// Reads and writes integers in a bitmap. Returns an `Array` with an `Int` or `Nil` for each
    /// field.
    BitFields(Vec<(BitField, BitFieldAction)>) = 3,
    /// Adds elements to a HyperLogLog, given their `HyperLogLog::hash` values. Returns `Int`: 1 if
    /// the HyperLogLog changed, and 0 otherwise.
    AddToHyperLogLog { hashes: Vec<u64> } = 4,
}

/// A read that treats a string as a bitmap.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BitmapRead {
    /// Returns an `Array` of `Int`: the values of the fields.
    Fields(Vec<BitField>) = 1,
    /// Returns `Int`: the number of set bits.
    Count(BitRange) = 2,
    /// Returns `Int`: the position of the first bit with the given value, or -1.
    Find(bool, BitRange) = 3,
}

impl StringWrite {
    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            StringWrite::SetIfEqual { value, .. } => check_value(value),
            _ => Ok(()),
        }
    }
}
