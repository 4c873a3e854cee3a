//! The options of SET and EXPIRE: expiry and conditions.

use crate::codec::{Decoder, Encoder, Malformed, Wire, wire};

/// The expiry of a key after a write of its value, in milliseconds.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Expiry {
    /// No expiry.
    #[default]
    None = 0,
    /// The old expiry (KEEPTTL).
    Keep = 1,
    /// This long after the command's timestamp; must be positive.
    In(i64) = 2,
    /// At this time since the Unix epoch; must be positive. If it has passed, the key is removed.
    At(i64) = 3,
}

/// When a key expires, in milliseconds. A time that has passed removes the key at once.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpireTime {
    /// This long after the command's timestamp; may be negative.
    In(i64) = 2,
    /// At this time since the Unix epoch; may be negative.
    At(i64) = 3,
}

/// The condition of a `Set`. The numbers are persisted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, strum::FromRepr)]
#[repr(u8)]
pub enum Condition {
    /// None.
    #[default]
    Always = 0,
    /// Only if the key does not exist (NX).
    IfAbsent = 1,
    /// Only if the key exists (XX).
    IfPresent = 2,
}

/// The condition of an `Expire`. A key without an expiry counts as one that expires later than any
/// other.
#[wire]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ExpireCondition {
    /// None.
    #[default]
    Always = 0,
    /// Only if the key has no expiry.
    Nx = 1,
    /// Only if the key has an expiry.
    Xx = 2,
    /// Only if the new expiry is later than the old one. XX and GT together mean the same.
    Gt = 3,
    /// Only if the new expiry is earlier than the old one.
    Lt = 4,
    /// XX and LT together: only if the key has an expiry and the new one is earlier.
    XxLt = 5,
}

/// The form of the condition of a `Set` and its flag `return_old`, which share one byte.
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
