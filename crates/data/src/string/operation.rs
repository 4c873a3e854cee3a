//! The options of SET and EXPIRE: expiry and conditions.

use crate::codec::{Decoder, Malformed, put_signed};

/// The expiry of a key after a write of its value, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Expiry {
    /// No expiry.
    #[default]
    None,
    /// The old expiry (KEEPTTL).
    Keep,
    /// This long after the command's timestamp; must be positive.
    In(i64),
    /// At this time since the Unix epoch; must be positive. If it has passed, the key is removed.
    At(i64),
}

/// When a key expires, in milliseconds. A time that has passed removes the key at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpireTime {
    /// This long after the command's timestamp; may be negative.
    In(i64),
    /// At this time since the Unix epoch; may be negative.
    At(i64),
}

/// The condition of a `Set`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// None.
    #[default]
    Always,
    /// Only if the key does not exist (NX).
    IfAbsent,
    /// Only if the key exists (XX).
    IfPresent,
}

/// The condition of an `Expire`. A key without an expiry counts as one that expires later than any other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ExpireCondition {
    /// None.
    #[default]
    Always,
    /// Only if the key has no expiry.
    Nx,
    /// Only if the key has an expiry.
    Xx,
    /// Only if the new expiry is later than the old one. XX and GT together mean the same.
    Gt,
    /// Only if the new expiry is earlier than the old one.
    Lt,
    /// XX and LT together: only if the key has an expiry and the new one is earlier.
    XxLt,
}

impl Expiry {
    pub(crate) fn put(self, out: &mut Vec<u8>) {
        match self {
            Expiry::None => out.push(0),
            Expiry::Keep => out.push(1),
            Expiry::In(ms) => {
                out.push(2);
                put_signed(out, ms);
            }
            Expiry::At(ms) => {
                out.push(3);
                put_signed(out, ms);
            }
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("expiry");
        Ok(match input.byte()? {
            0 => Expiry::None,
            1 => Expiry::Keep,
            2 => Expiry::In(input.signed()?),
            3 => Expiry::At(input.signed()?),
            _ => return Err(error),
        })
    }
}

impl ExpireTime {
    pub(crate) fn put(self, out: &mut Vec<u8>) {
        let (number, ms) = match self {
            ExpireTime::In(ms) => (2, ms),
            ExpireTime::At(ms) => (3, ms),
        };
        out.push(number);
        put_signed(out, ms);
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("expiry time");
        Ok(match input.byte()? {
            2 => ExpireTime::In(input.signed()?),
            3 => ExpireTime::At(input.signed()?),
            _ => return Err(error),
        })
    }
}

impl Condition {
    pub(crate) fn number(self) -> u8 {
        match self {
            Condition::Always => 0,
            Condition::IfAbsent => 1,
            Condition::IfPresent => 2,
        }
    }

    pub(crate) fn of(number: u8) -> Option<Self> {
        [Condition::Always, Condition::IfAbsent, Condition::IfPresent]
            .get(usize::from(number))
            .copied()
    }
}

impl ExpireCondition {
    const ALL: [ExpireCondition; 6] = [
        ExpireCondition::Always,
        ExpireCondition::Nx,
        ExpireCondition::Xx,
        ExpireCondition::Gt,
        ExpireCondition::Lt,
        ExpireCondition::XxLt,
    ];

    pub(crate) fn number(self) -> u8 {
        match self {
            ExpireCondition::Always => 0,
            ExpireCondition::Nx => 1,
            ExpireCondition::Xx => 2,
            ExpireCondition::Gt => 3,
            ExpireCondition::Lt => 4,
            ExpireCondition::XxLt => 5,
        }
    }

    pub(crate) fn of(number: u8) -> Option<Self> {
        Self::ALL.get(usize::from(number)).copied()
    }
}
