//! The expiry and condition options of SET and EXPIRE.

use crate::codec::{Decoder, Encoder, Malformed, Wire, wire};

/// The expiry that a key has after its value is written. Times are in milliseconds.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Expiry {
    /// No expiry.
    #[default]
    None = 0,
    /// Keeps the existing expiry (KEEPTTL).
    Keep = 1,
    /// Expires this long after the command's timestamp. The duration must be positive.
    In(i64) = 2,
    /// Expires at this time since the Unix epoch, which must be positive. If the time has already
    /// passed, the key is removed.
    At(i64) = 3,
}

/// The time at which a key expires, in milliseconds. A time in the past removes the key
/// immediately.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpireTime {
    /// A duration relative to the command's timestamp, which may be negative.
    In(i64) = 2,
    /// A time since the Unix epoch, which may be negative.
    At(i64) = 3,
}

/// The condition of a `Set`. The discriminants are persisted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, strum::FromRepr)]
#[repr(u8)]
pub enum Condition {
    /// No condition.
    #[default]
    Always = 0,
    /// Only if the key does not exist (NX).
    IfAbsent = 1,
    /// Only if the key exists (XX).
    IfPresent = 2,
}

/// The condition of an `Expire`. A key without an expiry is treated as having an infinitely late
/// one.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ExpireCondition {
    /// No condition.
    #[default]
    Always = 0,
    /// Only if the key has no expiry.
    Nx = 1,
    /// Only if the key has an expiry.
    Xx = 2,
    /// Only if the new expiry is later than the old one. Combining XX with GT has the same effect.
    Gt = 3,
    /// Only if the new expiry is earlier than the old one.
    Lt = 4,
    /// XX and LT together: only if the key has an expiry and the new one is earlier.
    XxLt = 5,
}

/// The encoding of a `Set`'s condition and its `return_old` flag, which share one byte.
pub(crate) struct SetFlags;

impl SetFlags {
    const RETURN_OLD: u8 = 0x80;

    pub fn put(condition: &Condition, return_old: &bool, out: &mut impl Encoder) {
        let flag = if *return_old { Self::RETURN_OLD } else { 0 };
        (*condition as u8 | flag).put(out);
    }

    pub fn take(input: &mut Decoder) -> Result<(Condition, bool), Malformed> {
        input.take_as("condition", |byte: u8| {
            let condition = Condition::from_repr(byte & !Self::RETURN_OLD)?;
            Some((condition, byte & Self::RETURN_OLD != 0))
        })
    }
}
