//! Operations that interpret the content of a string: as a number, a bitmap or a HyperLogLog.

use bytes::Bytes;

use crate::codec::wire;
use crate::refusal::{Refusal, check_value};
use crate::string::bitmap::{BitField, BitFieldAction, BitRange};
use crate::string::operation::Expiry;

/// A write that depends on the content of a string. All but `SetIfEqual` create a missing string,
/// and keep the expiry.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StringWrite {
    /// Replaces the expected value. Returns an `Array` of `Ok` (`Nil` if the value was another) and
    /// the old value (or `Nil`).
    SetIfEqual { expected: Bytes, value: Bytes, expiry: Expiry } = 1,
    /// Adds the decimal text `by` to a floating-point counter. Returns `Bytes`: the sum.
    IncrementFloat { by: Bytes } = 2,
    /// Reads and writes integers in a bitmap. Returns an `Array` with `Int` or `Nil` for each.
    BitFields(Vec<(BitField, BitFieldAction)>) = 3,
    /// Adds elements to a HyperLogLog, as the results of `HyperLogLog::hash` for them. Returns
    /// `Int`: 1 if it changed, else 0.
    AddToHyperLogLog { hashes: Vec<u64> } = 4,
}

/// A read of a string as a bitmap.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BitmapRead {
    /// Returns an `Array` of `Int`: the values of the fields.
    Fields(Vec<BitField>) = 1,
    /// Returns `Int`: the number of ones.
    Count(BitRange) = 2,
    /// Returns `Int`: the position of the first such bit, or -1.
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
