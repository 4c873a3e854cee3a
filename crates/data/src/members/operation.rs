//! The reads and writes of hashes and sets. A set is stored as a hash whose members have empty
//! values.

use bytes::Bytes;

use crate::codec::{Decoder, Encoder, Malformed, Wire, wire};
use crate::keys::Kind;
use crate::refusal::{Refusal, check_pattern, check_value};
use crate::reply::Reply;
use crate::string::float::LongDouble;
use crate::string::operation::{ExpireCondition, ExpireTime};

/// What operations on expiries return for a field that is absent, and for one without an expiry.
pub(super) const NO_FIELD: Reply = Reply::Int(-2);
pub(super) const NO_EXPIRY: Reply = Reply::Int(-1);

/// A write of a hash or a set, which is created with its first member and removed with its last.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembersWrite {
    /// Puts members with their values (empty for a set); the last value of a member counts. With
    /// `if_absent`, existing members keep their values. Returns `Int`: how many are new.
    Put { members: Vec<(Bytes, Bytes)>, if_absent: bool } = 1,
    /// Removes members. Returns `Int`: how many existed.
    Remove { members: Vec<Bytes> } = 2,
    /// Adds to a decimal counter, which begins at zero. Returns `Int`: the sum.
    Increment { member: Bytes, by: i64 } = 3,
    /// Adds the decimal text `by` to a floating-point counter, which begins at zero. Returns
    /// `Bytes`: the sum.
    IncrementFloat { member: Bytes, by: Bytes } = 5,
    /// Sets when fields of a hash expire. Returns an `Array` with an `Int` for each: 1 if that was
    /// done, 2 if it was removed because the time has passed, 0 if the condition does not hold, -2
    /// if it is absent.
    Expire { members: Vec<Bytes>, at: ExpireTime, condition: ExpireCondition } = 40,
    /// Removes the expiries of fields. Returns an `Array` with an `Int` for each: 1, -1 if it has
    /// none, -2 if it is absent.
    Persist { members: Vec<Bytes> } = 41,
    /// Removes at most `count` random members. Returns an `Array` of them. `dice` is the seed of
    /// the choice: an unpredictable number from the node that proposes the write.
    Pop { count: u32, dice: u64 } = 4,
}

/// Which part of each member to return.
#[wire]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberPart {
    /// The member.
    Member = 0,
    /// Its value.
    Value = 1,
    /// The member, then its value.
    Both = 2,
}

/// A read of a hash or a set. A missing one is read as an empty one.
#[wire]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembersRead {
    /// Returns `Int`: the number of members.
    Count = 1,
    /// Returns `Bytes`: the value of a member, or `Nil`.
    Get { member: Bytes } = 2,
    /// Returns an `Array` with a value or `Nil` for each member.
    GetMany { members: Vec<Bytes> } = 3,
    /// Returns an `Array` of `Int`: 1 for each member that exists, else 0.
    Has { members: Vec<Bytes> } = 4,
    /// Returns `Int`: the length of a member's value, 0 if absent.
    Length { member: Bytes } = 5,
    /// Returns an `Array` with an `Int` for each field: the milliseconds until it expires, -1 if it
    /// does not, -2 if it is absent. If `absolute`, they count from the Unix epoch.
    Ttl { members: Vec<Bytes>, absolute: bool } = 40,
    /// Returns an `Array` of every member.
    All { part: MemberPart } = 6,
    /// Returns an `Array` of at most `count` different members, chosen with the seed `dice`. If
    /// `count` is negative, it has exactly as many as the absolute value, and some may be repeated.
    Random { count: i64, dice: u64, part: MemberPart } = 7,
    /// Returns `Keys`: the matching members from a hash `position` on, as
    /// [`Read::ScanByHash`](crate::operation::Read::ScanByHash) does for keys.
    Scan { position: u64, count: u32, pattern: Option<Bytes>, part: MemberPart } = 8,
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
        !matches!(self, Self::Remove { .. } | Self::Persist { .. } | Self::Pop { .. })
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        match self {
            MembersWrite::Put { members, .. } => members
                .iter()
                .try_for_each(|(member, value)| check_value(member).and(check_value(value))),
            MembersWrite::IncrementFloat { member, by } => match LongDouble::parse(by) {
                Some(by) if by.is_finite() => check_value(member),
                Some(_) => Err(Refusal::InfiniteIncrement),
                None => Err(Refusal::NotAFloat),
            },
            _ => self.members().try_for_each(check_value),
        }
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
            MembersRead::Scan { pattern: Some(pattern), .. } => check_pattern(pattern),
            _ => self.members().iter().try_for_each(check_value),
        }
    }
}

/// The form of the data type in a read or write of members, which has to be a hash or a set.
pub(crate) struct HashOrSet;

impl HashOrSet {
    pub fn put(kind: &Kind, out: &mut impl Encoder) {
        kind.put(out);
    }

    pub fn take(input: &mut Decoder) -> Result<Kind, Malformed> {
        input.take_as("hash or set", |kind: Kind| kind.has_members().then_some(kind))
    }
}
