//! The reads and writes of hashes and sets. A set is stored as a hash whose members have empty values.

use bytes::Bytes;

use crate::codec::{
    Decoder, Malformed, put_byte_strings, put_bytes, put_optional, put_signed, put_varint,
};
use crate::limits::PATTERN_BYTES_MAX;
use crate::refusal::{Refusal, check_value};
use crate::reply::Reply;
use crate::string::float::LongDouble;
use crate::string::operation::{ExpireCondition, ExpireTime};

/// What operations on expiries return for a field that is absent, and for one without an expiry.
pub(super) const NO_FIELD: Reply = Reply::Int(-2);
pub(super) const NO_EXPIRY: Reply = Reply::Int(-1);

/// A write of a hash or a set, which is created with its first member and removed with its last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembersWrite {
    /// Puts members with their values (empty for a set). Returns `Int`: how many are new.
    Put {
        /// Members and values; the last value of a member counts.
        members: Vec<(Bytes, Bytes)>,
        /// Whether existing members keep their values.
        if_absent: bool,
    },
    /// Removes members. Returns `Int`: how many existed.
    Remove {
        /// The members.
        members: Vec<Bytes>,
    },
    /// Adds to a decimal counter, which begins at zero. Returns `Int`: the sum.
    Increment {
        /// The counter's member.
        member: Bytes,
        /// What to add.
        by: i64,
    },
    /// Adds to a floating-point counter, which begins at zero. Returns `Bytes`: the sum.
    IncrementFloat {
        /// The counter's member.
        member: Bytes,
        /// What to add, as decimal text.
        by: Bytes,
    },
    /// Sets when fields of a hash expire. Returns an `Array` with an `Int` for each: 1 if that was done, 2 if it was removed
    /// because the time has passed, 0 if the condition does not hold, -2 if it is absent.
    Expire {
        /// The fields.
        members: Vec<Bytes>,
        /// When they expire.
        at: ExpireTime,
        /// The condition for each field.
        condition: ExpireCondition,
    },
    /// Removes the expiries of fields. Returns an `Array` with an `Int` for each: 1, -1 if it has none, -2 if it is absent.
    Persist {
        /// The fields.
        members: Vec<Bytes>,
    },
    /// Removes random members. Returns an `Array` of them.
    Pop {
        /// The most members to remove.
        count: u32,
        /// The seed of the random choice: an unpredictable number from the node that proposes the write.
        dice: u64,
    },
}

/// Which part of each member to return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberPart {
    /// The member.
    Member,
    /// Its value.
    Value,
    /// The member, then its value.
    Both,
}

/// A read of a hash or a set. A missing one is read as an empty one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembersRead {
    /// Returns `Int`: the number of members.
    Count,
    /// Returns `Bytes`: the value of a member, or `Nil`.
    Get {
        /// The member.
        member: Bytes,
    },
    /// Returns an `Array` with a value or `Nil` for each member.
    GetMany {
        /// The members.
        members: Vec<Bytes>,
    },
    /// Returns an `Array` of `Int`: 1 for each member that exists, else 0.
    Has {
        /// The members.
        members: Vec<Bytes>,
    },
    /// Returns `Int`: the length of a member's value, 0 if absent.
    Length {
        /// The member.
        member: Bytes,
    },
    /// Returns an `Array` with an `Int` for each field: the milliseconds until it expires, -1 if it does not, -2 if it is absent.
    Ttl {
        /// The fields.
        members: Vec<Bytes>,
        /// Whether they count from the Unix epoch instead of now.
        absolute: bool,
    },
    /// Returns an `Array` of every member.
    All {
        /// Which part of each member to return.
        part: MemberPart,
    },
    /// Returns an `Array` of random members.
    Random {
        /// At most this many different members; if negative, exactly as many as the absolute value, and some may be repeated.
        count: i64,
        /// The seed of the random choice.
        dice: u64,
        /// Which part of each member to return.
        part: MemberPart,
    },
    /// Returns `Keys`: the matching members from a hash `position` on, as [`Read::ScanByHash`](crate::operation::Read::ScanByHash) does
    /// for keys.
    Scan {
        /// Where the page begins; 0 for the first.
        position: u64,
        /// How many members to examine before the page ends.
        count: u32,
        /// A glob pattern for members, as in Redis.
        pattern: Option<Bytes>,
        /// Which part of each member to return.
        part: MemberPart,
    },
}

impl MembersWrite {
    /// The members that it names.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Bytes> {
        let (pairs, members): (&[(Bytes, Bytes)], &[Bytes]) = match self {
            MembersWrite::Put { members, .. } => (members, &[]),
            MembersWrite::Remove { members }
            | MembersWrite::Expire { members, .. }
            | MembersWrite::Persist { members } => (&[], members),
            MembersWrite::Increment { member, .. }
            | MembersWrite::IncrementFloat { member, .. } => (&[], std::slice::from_ref(member)),
            MembersWrite::Pop { .. } => (&[], &[]),
        };
        pairs.iter().map(|(member, _)| member).chain(members)
    }

    pub(crate) fn grows(&self) -> bool {
        matches!(
            self,
            MembersWrite::Put { .. }
                | MembersWrite::Expire { .. }
                | MembersWrite::IncrementFloat { .. }
                | MembersWrite::Increment { .. }
        )
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            MembersWrite::Put { members, .. } => members
                .iter()
                .try_for_each(|(member, value)| check_value(member).and(check_value(value))),
            MembersWrite::Remove { members }
            | MembersWrite::Expire { members, .. }
            | MembersWrite::Persist { members } => members.iter().try_for_each(check_value),
            MembersWrite::Increment { member, .. } => check_value(member),
            MembersWrite::IncrementFloat { member, by } => match LongDouble::parse(by) {
                Some(by) if by.is_finite() => check_value(member),
                Some(_) => Err(Refusal::InfiniteIncrement),
                None => Err(Refusal::NotAFloat),
            },
            MembersWrite::Pop { .. } => Ok(()),
        }
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        match self {
            MembersWrite::Put { members, if_absent } => {
                out.push(1);
                put_varint(out, members.len() as u64);
                for (member, value) in members {
                    put_bytes(out, member);
                    put_bytes(out, value);
                }
                out.push(u8::from(*if_absent));
            }
            MembersWrite::Remove { members } => {
                out.push(2);
                put_byte_strings(out, members);
            }
            MembersWrite::Increment { member, by } => {
                out.push(3);
                put_bytes(out, member);
                put_signed(out, *by);
            }
            MembersWrite::IncrementFloat { member, by } => {
                out.push(5);
                put_bytes(out, member);
                put_bytes(out, by);
            }
            MembersWrite::Expire { members, at, condition } => {
                out.push(40);
                put_byte_strings(out, members);
                at.put(out);
                out.push(condition.number());
            }
            MembersWrite::Persist { members } => {
                out.push(41);
                put_byte_strings(out, members);
            }
            MembersWrite::Pop { count, dice } => {
                out.push(4);
                put_varint(out, u64::from(*count));
                put_varint(out, *dice);
            }
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("write of members");
        Ok(match input.byte()? {
            1 => {
                let members = input.items(|input| Ok((input.bytes()?, input.bytes()?)))?;
                MembersWrite::Put { members, if_absent: input.flag()? }
            }
            2 => MembersWrite::Remove { members: input.byte_strings()? },
            3 => MembersWrite::Increment { member: input.bytes()?, by: input.signed()? },
            4 => MembersWrite::Pop { count: input.small()?, dice: input.varint()? },
            5 => MembersWrite::IncrementFloat { member: input.bytes()?, by: input.bytes()? },
            40 => MembersWrite::Expire {
                members: input.byte_strings()?,
                at: ExpireTime::take(input)?,
                condition: ExpireCondition::of(input.byte()?).ok_or(error)?,
            },
            41 => MembersWrite::Persist { members: input.byte_strings()? },
            _ => return Err(error),
        })
    }

    pub(crate) fn size_hint(&self) -> usize {
        match self {
            MembersWrite::Put { members, .. } => {
                members.iter().map(|(member, value)| member.len() + value.len() + 8).sum()
            }
            MembersWrite::Remove { members }
            | MembersWrite::Expire { members, .. }
            | MembersWrite::Persist { members } => {
                members.iter().map(|member| member.len() + 4).sum()
            }
            MembersWrite::Increment { member, .. } => member.len() + 10,
            MembersWrite::IncrementFloat { member, by } => member.len() + by.len() + 8,
            MembersWrite::Pop { .. } => 14,
        }
    }
}

impl MemberPart {
    const ALL: [MemberPart; 3] = [MemberPart::Member, MemberPart::Value, MemberPart::Both];

    fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("part of a member");
        MemberPart::ALL.get(usize::from(input.byte()?)).copied().ok_or(error)
    }
}

impl MembersRead {
    /// The members that it names.
    pub(crate) fn members(&self) -> &[Bytes] {
        match self {
            MembersRead::Get { member } | MembersRead::Length { member } => {
                std::slice::from_ref(member)
            }
            MembersRead::GetMany { members }
            | MembersRead::Has { members }
            | MembersRead::Ttl { members, .. } => members,
            _ => &[],
        }
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            MembersRead::Scan { pattern: Some(pattern), .. }
                if pattern.len() > PATTERN_BYTES_MAX =>
            {
                Err(Refusal::PatternTooLong)
            }
            _ => self.members().iter().try_for_each(check_value),
        }
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        match self {
            MembersRead::Count => out.push(1),
            MembersRead::Get { member } => {
                out.push(2);
                put_bytes(out, member);
            }
            MembersRead::GetMany { members } => {
                out.push(3);
                put_byte_strings(out, members);
            }
            MembersRead::Has { members } => {
                out.push(4);
                put_byte_strings(out, members);
            }
            MembersRead::Length { member } => {
                out.push(5);
                put_bytes(out, member);
            }
            MembersRead::Ttl { members, absolute } => {
                out.push(40);
                put_byte_strings(out, members);
                out.push(u8::from(*absolute));
            }
            MembersRead::All { part } => out.extend_from_slice(&[6, *part as u8]),
            MembersRead::Random { count, dice, part } => {
                out.push(7);
                put_signed(out, *count);
                put_varint(out, *dice);
                out.push(*part as u8);
            }
            MembersRead::Scan { position, count, pattern, part } => {
                out.push(8);
                put_varint(out, *position);
                put_varint(out, u64::from(*count));
                put_optional(out, pattern.as_ref());
                out.push(*part as u8);
            }
        }
    }

    pub(crate) fn take(input: &mut Decoder) -> Result<Self, Malformed> {
        let error = input.expected("read of members");
        Ok(match input.byte()? {
            1 => MembersRead::Count,
            2 => MembersRead::Get { member: input.bytes()? },
            3 => MembersRead::GetMany { members: input.byte_strings()? },
            4 => MembersRead::Has { members: input.byte_strings()? },
            5 => MembersRead::Length { member: input.bytes()? },
            6 => MembersRead::All { part: MemberPart::take(input)? },
            7 => {
                let (count, dice) = (input.signed()?, input.varint()?);
                MembersRead::Random { count, dice, part: MemberPart::take(input)? }
            }
            8 => {
                let (position, count, pattern) =
                    (input.varint()?, input.small()?, input.optional()?);
                MembersRead::Scan { position, count, pattern, part: MemberPart::take(input)? }
            }
            40 => MembersRead::Ttl { members: input.byte_strings()?, absolute: input.flag()? },
            _ => return Err(error),
        })
    }

    pub(crate) fn size_hint(&self) -> usize {
        match self {
            MembersRead::Get { member } | MembersRead::Length { member } => member.len() + 4,
            MembersRead::GetMany { members }
            | MembersRead::Has { members }
            | MembersRead::Ttl { members, .. } => {
                members.iter().map(|member| member.len() + 4).sum()
            }
            MembersRead::Scan { pattern, .. } => 20 + pattern.as_ref().map_or(0, Bytes::len),
            MembersRead::Count | MembersRead::All { .. } | MembersRead::Random { .. } => 20,
        }
    }
}
