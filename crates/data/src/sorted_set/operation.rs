//! The reads and writes of sorted sets. [`scored_members`](super::score::scored_members) and [`Score::from_reply`] read their replies.

use bytes::Bytes;

use crate::codec::{
    Decoder, Malformed, put_byte_strings, put_bytes, put_optional, put_signed, put_varint,
};
use crate::limits::PATTERN_BYTES_MAX;
use crate::refusal::{Refusal, check_value};
use crate::sorted_set::range::SortedRange;
use crate::sorted_set::score::Score;
use flin_storage::merge::Direction;

/// A write of a sorted set, which is created with its first member and removed with its last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SortedSetWrite {
    /// Sets scores. Returns an `Array` of two `Int`: how many members are new, and how many scores changed.
    Add {
        /// Members and their scores.
        members: Vec<(Bytes, Score)>,
        /// Which of them take effect.
        condition: AddCondition,
    },
    /// Adds to a score, which begins at zero. Returns the sum, or `Nil` if the condition did not hold.
    Increment {
        /// The member.
        member: Bytes,
        /// What to add.
        by: Score,
        /// Whether the sum takes effect.
        condition: AddCondition,
    },
    /// Removes members. Returns `Int`: how many existed.
    Remove {
        /// The members.
        members: Vec<Bytes>,
    },
    /// Removes a range. Returns `Int`: the number of its members.
    RemoveRange {
        /// The range.
        range: SortedRange,
    },
    /// Removes the first members. Returns them as scored members.
    Pop {
        /// The most members to remove.
        count: u32,
        /// Ascending begins with the lowest score.
        direction: Direction,
    },
}

/// When a score is set. The default is always.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AddCondition {
    /// Only if the member is new.
    pub if_absent: bool,
    /// Only if the member exists.
    pub if_present: bool,
    /// An existing score is replaced only by a greater one.
    pub if_greater: bool,
    /// An existing score is replaced only by a lesser one.
    pub if_less: bool,
}

/// A read of a sorted set. A missing one is read as an empty one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SortedSetRead {
    /// Returns `Int`: the number of members in a range.
    Count {
        /// The range.
        range: SortedRange,
    },
    /// Returns an `Array` with a score or `Nil` for each member.
    Scores {
        /// The members.
        members: Vec<Bytes>,
    },
    /// Returns an `Array` of a member's rank and score, or `Nil`.
    Rank {
        /// The member.
        member: Bytes,
        /// The order in which ranks are counted.
        direction: Direction,
    },
    /// Returns the scored members of a range.
    Range {
        /// The range.
        range: SortedRange,
        /// The order of the reply.
        direction: Direction,
        /// How many members to skip, in that order.
        offset: u64,
        /// The most members to return.
        limit: u64,
    },
    /// Returns random scored members.
    Random {
        /// At most this many different members; if negative, exactly as many as the absolute value, and some may be repeated.
        count: i64,
        /// The seed of the random choice.
        seed: u64,
    },
    /// Returns an `Array` of the next page's position (0 after the last page) and the matching scored members.
    Scan {
        /// Where the page begins; 0 for the first.
        position: u64,
        /// How many members to examine before the page ends. A small set is one page.
        count: u32,
        /// A glob pattern for members, as in Redis.
        pattern: Option<Bytes>,
    },
}

impl AddCondition {
    pub(super) fn allows(self, old: Option<Score>, new: Score) -> bool {
        let Some(old) = old else { return !self.if_present };
        !(self.if_absent || (self.if_greater && new <= old) || (self.if_less && new >= old))
    }

    fn put(self, out: &mut Vec<u8>) {
        out.extend([self.if_absent, self.if_present, self.if_greater, self.if_less].map(u8::from));
    }

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        Ok(AddCondition {
            if_absent: input.flag()?,
            if_present: input.flag()?,
            if_greater: input.flag()?,
            if_less: input.flag()?,
        })
    }
}

impl SortedSetWrite {
    pub(crate) fn grows(&self) -> bool {
        matches!(self, Self::Add { .. } | Self::Increment { .. })
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            Self::Add { members, .. } => {
                members.iter().try_for_each(|(member, _)| check_value(member))
            }
            Self::Increment { member, .. } => check_value(member),
            Self::Remove { members } => members.iter().try_for_each(check_value),
            Self::RemoveRange { .. } | Self::Pop { .. } => Ok(()),
        }
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Add { members, condition } => {
                out.push(1);
                put_varint(out, members.len() as u64);
                for (member, score) in members {
                    put_bytes(out, member);
                    score.put(out);
                }
                condition.put(out);
            }
            Self::Increment { member, by, condition } => {
                out.push(2);
                put_bytes(out, member);
                by.put(out);
                condition.put(out);
            }
            Self::Remove { members } => {
                out.push(3);
                put_byte_strings(out, members);
            }
            Self::RemoveRange { range } => {
                out.push(4);
                range.put(out);
            }
            Self::Pop { count, direction } => {
                out.push(5);
                put_varint(out, u64::from(*count));
                put_direction(out, *direction);
            }
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("write of a sorted set");
        Ok(match input.byte()? {
            1 => Self::Add {
                members: input.items(|input| Ok((input.bytes()?, Score::take(input)?)))?,
                condition: AddCondition::take(input)?,
            },
            2 => Self::Increment {
                member: input.bytes()?,
                by: Score::take(input)?,
                condition: AddCondition::take(input)?,
            },
            3 => Self::Remove { members: input.byte_strings()? },
            4 => Self::RemoveRange { range: SortedRange::take(input)? },
            5 => Self::Pop { count: input.small()?, direction: take_direction(input)? },
            _ => return Err(error),
        })
    }

    pub(crate) fn size_hint(&self) -> usize {
        match self {
            Self::Add { members, .. } => members.iter().map(|(member, _)| member.len() + 14).sum(),
            Self::Increment { member, .. } => member.len() + 14,
            Self::Remove { members } => members.iter().map(|member| member.len() + 4).sum(),
            Self::RemoveRange { range } => range.size_hint(),
            Self::Pop { .. } => 6,
        }
    }
}

impl SortedSetRead {
    /// Returns all scored members in ascending order.
    pub const ALL: Self = Self::ascending(SortedRange::ALL);

    /// Returns the scored members of `range` in ascending order.
    pub const fn ascending(range: SortedRange) -> Self {
        Self::Range { range, direction: Direction::Ascending, offset: 0, limit: u64::MAX }
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            Self::Scan { pattern: Some(pattern), .. } if pattern.len() > PATTERN_BYTES_MAX => {
                Err(Refusal::PatternTooLong)
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Count { range } => {
                out.push(1);
                range.put(out);
            }
            Self::Scores { members } => {
                out.push(2);
                put_byte_strings(out, members);
            }
            Self::Rank { member, direction } => {
                out.push(3);
                put_bytes(out, member);
                put_direction(out, *direction);
            }
            Self::Range { range, direction, offset, limit } => {
                out.push(4);
                range.put(out);
                put_direction(out, *direction);
                put_varint(out, *offset);
                put_varint(out, *limit);
            }
            Self::Random { count, seed } => {
                out.push(5);
                put_signed(out, *count);
                put_varint(out, *seed);
            }
            Self::Scan { position, count, pattern } => {
                out.push(6);
                put_varint(out, *position);
                put_varint(out, u64::from(*count));
                put_optional(out, pattern.as_ref());
            }
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("read of a sorted set");
        Ok(match input.byte()? {
            1 => Self::Count { range: SortedRange::take(input)? },
            2 => Self::Scores { members: input.byte_strings()? },
            3 => Self::Rank { member: input.bytes()?, direction: take_direction(input)? },
            4 => Self::Range {
                range: SortedRange::take(input)?,
                direction: take_direction(input)?,
                offset: input.varint()?,
                limit: input.varint()?,
            },
            5 => Self::Random { count: input.signed()?, seed: input.varint()? },
            6 => Self::Scan {
                position: input.varint()?,
                count: input.small()?,
                pattern: input.optional()?,
            },
            _ => return Err(error),
        })
    }

    pub(crate) fn size_hint(&self) -> usize {
        20 + match self {
            Self::Count { range } | Self::Range { range, .. } => range.size_hint(),
            Self::Scores { members } => members.iter().map(|member| member.len() + 4).sum(),
            Self::Rank { member, .. } => member.len(),
            Self::Random { .. } => 0,
            Self::Scan { pattern, .. } => pattern.as_ref().map_or(0, Bytes::len),
        }
    }
}

fn put_direction(out: &mut Vec<u8>, direction: Direction) {
    out.push(u8::from(direction == Direction::Descending));
}

fn take_direction(input: &mut Decoder) -> Result<Direction, Malformed> {
    Ok(if input.flag()? { Direction::Descending } else { Direction::Ascending })
}
